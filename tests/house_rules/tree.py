"""Reads the files that the rules check, and says what a rule and a fault are."""

import ast
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]

ATTRIBUTES_OF_DSDB = {"__version__"}
"""Names that every layer may import from the package itself."""

TOP_LEVEL = {"pyproject.toml", "README.md", "Makefile", "LICENSE", "mkdocs.yml", "dsdb", "sql", "storage", "tests", "bench", "docs"}
"""All top-level entries that do not begin with a dot."""


class Fault(NamedTuple):
    """A broken rule."""

    path: str
    line: int
    what: str
    do: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.what}; {self.do}"


class Source(NamedTuple):
    """A Python file."""

    path: str
    """Path from the root, with slashes."""
    module: str
    """Module name as in imports.  Tests and benchmarks have their path with dots."""
    lines: list[str]
    syntax: ast.Module
    nodes: list[ast.AST]
    """All syntax nodes, outer ones first.  Empty for files outside the product, which have fewer rules."""
    imports: list[tuple[ast.stmt, str, bool]]
    """Each imported module with its statement, and whether importing the file imports it."""

    @property
    def is_product(self) -> bool:
        return self.module.split(".")[0] == "dsdb"

    def fault(self, node: ast.AST | int, what: str, do: str) -> Fault:
        return Fault(self.path, node if isinstance(node, int) else getattr(node, "lineno", 1), what, do)


class Tree(NamedTuple):
    """All files that the rules check."""

    root: Path
    sources: list[Source]


Rule = Callable[[Tree], Iterator[Fault]]


def read_tree(root: Path) -> Tree:
    """Read every Python file of dsdb/, sql/, storage/ (by their real folders), tests/ and bench/."""
    sources = []
    for room in ("dsdb", "sql", "storage", "tests", "bench"):
        for path in sorted((root / room).rglob("*.py")):
            name = path.relative_to(root).as_posix()
            if "__pycache__" in name or name.startswith(("dsdb/sql/", "dsdb/storage/")):
                continue  # the targets of these links are read anyway
            module = name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            module = f"dsdb.{module}" if room in ("sql", "storage") else module
            text = path.read_text()
            syntax = ast.parse(text, name)
            nodes = nodes_of(syntax) if room in ("dsdb", "sql", "storage") else []
            imports = list(imports_of(syntax.body))
            if not nodes and "deferrable_imports" not in text:
                syntax.body.clear()  # no rule reads it, and the next file can use its memory
            sources.append(Source(name, module, text.splitlines(), syntax, nodes, imports))
    return Tree(root, sources)


def nodes_of(root: ast.AST) -> list[ast.AST]:
    """Return the nodes of `ast.walk` without the marks Load, Store and Del, in a third of its time."""
    nodes = [root]
    for node in nodes:
        for name in node._fields:
            part = getattr(node, name, None)
            if type(part) is list:
                nodes += [each for each in part if isinstance(each, ast.AST)]
            elif name != "ctx" and isinstance(part, ast.AST):
                nodes.append(part)
    return nodes


def imports_of(body: list[ast.stmt], is_early: bool = True) -> Iterator[tuple[ast.stmt, str, bool]]:
    """Yield the items of `Source.imports`.  is_early: whether the body runs when the file is imported."""
    for node in body:
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield node, alias.name, is_early
        elif isinstance(node, ast.ImportFrom):
            if node.level:
                yield node, "." * node.level + (node.module or ""), is_early
            elif node.module == "dsdb":
                for alias in node.names:
                    if alias.name not in ATTRIBUTES_OF_DSDB:
                        yield node, f"dsdb.{alias.name}", is_early
            else:
                yield node, node.module or "", is_early
        is_for_types = isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING"
        is_late = is_for_types or isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))
        for part in ("body", "handlers", "cases", "orelse", "finalbody"):
            if inner := getattr(node, part, None):
                yield from imports_of(inner, is_early and not is_late)


def spelled(node: ast.expr) -> str:
    """Return the text of a name or attribute directly, which is faster than ast.unparse, and use that for others."""
    if isinstance(node, ast.Name):
        return node.id
    return f"{spelled(node.value)}.{node.attr}" if isinstance(node, ast.Attribute) else ast.unparse(node)
