"""Rules for how imports are written, what they may name, and when they run."""

import ast
import re
import sys
import tomllib
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Tree

DEFERRED_FACTORIES = {
    *(
        "AlterPartitionsPlan",
        "CallPlan",
        "CompositePlan",
        "CopyPlan",
        "CreateRoutinePlan",
        "DoPlan",
        "DomainPlan",
        "ReindexAllPlan",
        "ShowPlan",
        "UpsertPlan",
    ),
    *("NestedFrame", "NodeBackups", "ObjectGraph", "VirtualTables"),
}
"""Deferred classes that may be passed on like functions, because their receivers only call them, or give them to `isinstance`."""

OPTIONAL_ROOMS = (
    "dsdb.driver.partitions.dask_frames",
    "dsdb.driver.partitions.polars_frames",
    "dsdb.driver.aio",
    "dsdb.sqlalchemy",
    "dsdb.testing.plugin",
)
"""Rooms that exist for an optional library, and import it at their top.  Nobody imports them early."""

IMPORT_PROGRAM = "import sys; import dsdb, dsdb.driver; print('\\n'.join(sys.modules))"
SERVER_MODULES = re.compile(
    r"dsdb\.(cli|node|session|flow|coordinator|jobs|txn|oracle|ranges|store|rpc|kv|raft|env|sql\.(ir|bind|plan|execute|parse)|storage\.(engine|mvcc))\b"
    r"|(trio|pyarrow|duckdb|rocksdict|sqlglot|dsdb_sqlglot|numpy|pandas|polars|click|rich)$"
)
"""Modules that importing the driver must not load."""

IMPORT_NAMES = {"google_re2": "re2", "opentelemetry_sdk": "opentelemetry", "pyicu_wheels": "icu"}
"""Libraries whose import name differs from their package name."""


def deferred_names_are_only_called(tree: Tree) -> Iterator[Fault]:
    """The names of `deferrable_imports` are used only in ways that their stand-ins support, and that import nothing too early."""
    functions = {
        (each.module, node.name)
        for each in tree.sources
        for node in each.syntax.body
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))
    }
    for source in tree.sources:
        blocks = [node for node in source.syntax.body if isinstance(node, ast.With) and "deferrable_imports" in ast.unparse(node.items[0])]
        may_be_passed = {
            alias.asname or alias.name: (getattr(node, "module", ""), alias.name) in functions or alias.name in DEFERRED_FACTORIES
            for block in blocks
            for node in block.body
            for alias in getattr(node, "names", ())
        }
        for node, use in _uses(source.syntax, "top") if blocks else ():
            if node.id in may_be_passed and use != "supported" and not (use == "value" and may_be_passed[node.id]):
                yield source.fault(node, f"{node.id} may be a stand-in", "import it outside the block, or defer its module and name that")


def _uses(parent: ast.AST, place: str) -> Iterator[tuple[ast.Name, str]]:
    """Yield the names below a node, each with its use: supported, value, or unsupported.  place: top, function or annotation."""
    for field, part in ast.iter_fields(parent):
        is_function = isinstance(parent, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda))
        if field in ("annotation", "returns") and isinstance(parent, ast.AnnAssign) and place == "function":
            continue  # never evaluated
        is_signature = field in ("annotation", "returns") and not isinstance(parent, ast.AnnAssign)
        here = "annotation" if is_signature else "function" if is_function and field == "body" else place
        for node in part if isinstance(part, list) else [part]:
            if isinstance(node, ast.Name):
                yield node, _use(parent, field, node, here)
            elif isinstance(node, ast.AST):
                yield from _uses(node, here)


def _use(parent: ast.AST, field: str, node: ast.Name, place: str) -> str:
    match parent, field:
        case (
            (ast.Call(), "func") | (ast.Attribute() | ast.Subscript(), "value") | (ast.Compare(ops=[ast.In() | ast.NotIn()]), "comparators")
        ):
            return "supported" if place == "function" else "unsupported"
        case ast.Call(func=ast.Name("isinstance"), args=[_, second]), "args" if second is node:
            return "supported"
        case _ if place == "annotation":
            return "supported"
        case (ast.Call() | ast.keyword() | ast.IfExp() | ast.Tuple() | ast.Assign() | ast.Return(), _) | (ast.Dict(), "values"):
            return "value"
    return "unsupported"


def imports_are_spelled_in_full(tree: Tree) -> Iterator[Fault]:
    """Imports name `dsdb.sql…` and `dsdb.storage…` in full.  Other spellings load a module twice, and relative ones hide the layer."""
    for source in tree.sources:
        for node, module, _ in source.imports:
            first = module.split(".")[0]
            if module.startswith("."):
                yield source.fault(node, "relative import", "spell it dsdb.…")
            elif first in ("sql", "storage"):
                yield source.fault(node, f"import of {module}", f"spell it dsdb.{module}")
            elif first in ("tests", "bench") and source.is_product:
                yield source.fault(node, f"the product imports {module}", "move what it needs into dsdb/")


def no_file_imports_a_test(tree: Tree) -> Iterator[Fault]:
    """Nothing imports a `test_` file, so that each can be changed or deleted without a look at the others."""
    for source in tree.sources:
        for node, module, _ in source.imports:
            names = [alias.name for alias in node.names] if isinstance(node, ast.ImportFrom) else []
            if tests := [name for name in (*module.split("."), *names) if name.startswith("test_")]:
                yield source.fault(node, f"import of {tests[0]}", "move what is shared into a module that is named for what it holds")


def libraries_are_declared(tree: Tree) -> Iterator[Fault]:
    """Libraries that a file imports at its top are runtime dependencies.  Optional ones are imported inside functions."""
    project = tomllib.loads((tree.root / "pyproject.toml").read_text())["project"]

    def names(requirements: list[str]) -> set[str]:
        found = {re.split(r"[^\w-]", requirement)[0].replace("-", "_") for requirement in requirements}
        return {IMPORT_NAMES.get(name, name) for name in found}

    always = names(project["dependencies"])
    sometimes = always.union(*(names(group) for extra, group in project.get("optional-dependencies", {}).items() if extra != "dev"))
    for source in tree.sources:
        if not source.is_product:
            continue
        at_top = sometimes if source.module.startswith(OPTIONAL_ROOMS) else always
        for node, module, is_early in source.imports:
            name = module.split(".")[0]
            if name in ("", "dsdb", "sql", "storage") or name in sys.stdlib_module_names or name in (at_top if is_early else sometimes):
                continue
            do = "declare it, or import an optional one inside the function that needs it"
            yield source.fault(node, f"import of {name}, which pyproject.toml does not declare for this", do)


def nothing_is_pickled(tree: Tree) -> Iterator[Fault]:
    """Data from peers and disks is never unpickled, because that could run code."""
    for source in tree.sources:
        for node, module, _ in source.imports:
            if module.split(".")[0] in ("pickle", "cPickle", "cloudpickle", "dill", "marshal", "shelve"):
                yield source.fault(node, f"import of {module}", "use a msgspec Struct")
