"""Rules for the size and density of modules and functions, and for their names and docstrings."""

import ast
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Source, Tree, nodes_of

MODULE_LINES_MAX = 1000
FUNCTION_LINES_MAX = 70
OVERSIZED: dict[str, int] = {}
"""Exceptions: `path` or `path:function` → allowed number of lines.  Entries may only shrink."""

BRANCHES_MAX = 30
DENSE_BRANCHES = 20
DENSE_FUNCTIONS_MAX = 90
"""Functions of the source with more than DENSE_BRANCHES branches.  The number may only shrink."""
_DECISIONS = (ast.If, ast.IfExp, ast.For, ast.AsyncFor, ast.While, ast.ExceptHandler, ast.match_case)

VAGUE_NAMES = {"util", "utils", "common", "helper", "helpers", "manager", "misc"}


def files_are_short(tree: Tree) -> Iterator[Fault]:
    """Modules and functions keep to their maximum length.  An exception that is no longer needed is a fault, too."""
    needed = set()
    for source in tree.sources:
        if not source.is_product:
            continue
        found = [(source.path, 1, len(source.lines), MODULE_LINES_MAX, "cut the module where its concepts part")]
        for node in source.nodes:
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                length = (node.end_lineno or node.lineno) - node.lineno + 1
                found.append((f"{source.path}:{node.name}", node.lineno, length, FUNCTION_LINES_MAX, "name its steps as functions"))
        for name, line, length, most, do in found:
            if length > most:
                needed.add(name)
                if length > OVERSIZED.get(name, most):
                    yield source.fault(line, f"{name} has {length} lines of at most {OVERSIZED.get(name, most)}", do)
    for name in sorted(OVERSIZED.keys() - needed):
        yield Fault(name.split(":")[0], 1, f"{name} is short enough", "take it from OVERSIZED")


def functions_have_few_branches(tree: Tree) -> Iterator[Fault]:
    """No function has more than BRANCHES_MAX branches, and only so many have more than DENSE_BRANCHES."""
    do = "make its decisions a table, a `match` or named steps"
    dense: list[Fault] = []
    for source in tree.sources:
        for function in _outer_functions(source.syntax) if source.is_product else ():
            branches = sum(map(_branches_of, nodes_of(function)))
            said = f"{function.name} has {branches} branches"
            if branches > BRANCHES_MAX:
                yield source.fault(function, f"{said} of at most {BRANCHES_MAX}", do)
            if branches > DENSE_BRANCHES:
                dense.append(source.fault(function, f"{said}, and too many functions have more than {DENSE_BRANCHES}", do))
    if len(dense) > DENSE_FUNCTIONS_MAX:
        yield from dense


def _outer_functions(parent: ast.AST) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    """Yield the functions and methods.  Nested functions and lambdas count as parts of these."""
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield node
        elif not isinstance(node, ast.expr):
            yield from _outer_functions(node)


def _branches_of(node: ast.AST) -> int:
    """Count the branches that a node itself adds: a decision, the clauses of a comprehension, or each `and` and `or`."""
    if isinstance(node, ast.comprehension):
        return 1 + len(node.ifs)
    if isinstance(node, ast.BoolOp):
        return len(node.values) - 1
    return int(isinstance(node, _DECISIONS))


def everything_public_has_a_docstring(tree: Tree) -> Iterator[Fault]:
    """Public modules, classes, functions and methods have docstrings."""

    def walk(source: Source, body: list[ast.stmt], where: str) -> Iterator[Fault]:
        for node in body:
            if isinstance(node, (ast.If, ast.Try)):
                yield from walk(source, node.body + node.orelse, where)
            if not isinstance(node, (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)) or node.name.startswith("_"):
                continue
            decorators = {ast.unparse(decorator).rpartition(".")[2] for decorator in node.decorator_list}
            if not (ast.get_docstring(node) or "").strip() and not decorators & {"overload", "override", "setter"}:
                yield source.fault(node, f"{where}{node.name} has no docstring", "say in a sentence what it is, or what it does")
            if isinstance(node, ast.ClassDef):
                yield from walk(source, node.body, f"{where}{node.name}.")

    for source in tree.sources:
        if source.is_product:
            if not (ast.get_docstring(source.syntax) or "").strip():
                yield source.fault(1, "the module has no docstring", "say in a sentence what it is for")
            yield from walk(source, source.syntax.body, "")


def names_say_something(tree: Tree) -> Iterator[Fault]:
    """No module has a name that fits anything, such as `util`."""
    for source in tree.sources:
        for part in source.module.split("."):
            if VAGUE_NAMES & set(part.split("_")):
                yield source.fault(1, f"a module called {part}", "name the concept or the verb")
