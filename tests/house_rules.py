"""House rules for the source: imports between layers, lengths, names, docstrings, and forbidden constructs.

Each rule is a function that yields faults: where, what, and how to mend it.  `test_house` runs them.
"""

import ast
import fnmatch
import graphlib
import re
import sys
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from tests.module_names import ModuleNames

ROOT = Path(__file__).resolve().parent.parent

FLOORS: tuple[tuple[tuple[str, ...], str], ...] = (
    (("dsdb.__main__",), "`python -m dsdb`"),
    (("dsdb.testing",), "nodes for the tests of applications; nobody imports them"),
    (("dsdb.cli",), "the commands, and the processes that run them"),
    (("dsdb.sqlalchemy",), "SQLAlchemy's dialect over the driver"),
    (("dsdb",), "what `import dsdb` gives: the driver's names"),
    (("dsdb.node", "dsdb.driver"), "the two ends: a node's composition root, and the client library"),
    (("dsdb.session",), "the gateway: one session a client"),
    (("dsdb.publishing",), "the stream of a replication slot, which a session sends"),
    (("dsdb.flow",), "stages of a query across nodes; runs below sessions, above the ranges that it reads"),
    (("dsdb.coordinator", "dsdb.jobs", "dsdb.backup", "dsdb.audit"), "decide what becomes of ranges, and run what outlives a session"),
    (("dsdb.txn",), "transactions: take timestamps from the oracle and send to ranges"),
    (("dsdb.oracle",), "timestamps: its client finds the system range through the router"),
    (("dsdb.ranges",), "which node serves a key"),
    (("dsdb.files",), "files of rows, which clients and backups read and write"),
    (("dsdb.postgres_client",), "connections to a PostgreSQL, for subscriptions and `dsdb migrate`"),
    (("dsdb.store", "dsdb.rpc", "dsdb.protocol"), "replicas on a disk; calls between nodes; the clients' protocol"),
    (("dsdb.kv",), "requests, errors and descriptors of ranges; names Raft's replica ids"),
    (("dsdb.raft", "dsdb.config"), "the consensus core, which knows nothing; the limits of each layer"),
    (("dsdb.env", "dsdb.worker"), "ports to the world; the program of the processes that run users' Python"),
    (("dsdb.rows",), "the row factories that users give to the driver"),
    (("dsdb.errors",), "the exceptions of PEP 249, which the driver and files raise"),
    (("dsdb.tls",), "certificates and encryption without a socket, for nodes and for the driver"),
    (("dsdb.sql.statements",), "takes a statement through planning, attempts and the commit; sql knows no node, range or socket"),
    (("dsdb.sql.admin",), "SHOW, ANALYZE, schedules, changefeeds and commands for the cluster"),
    (("dsdb.sql.large_objects",), "the functions and statements of large objects"),
    (("dsdb.sql.pg_catalog.functions",), "the functions that read the catalogue"),
    (("dsdb.sql.pg_catalog",), "the rows of pg_catalog, information_schema and system"),
    (("dsdb.sql.ddl.planning", "dsdb.sql.ddl.dump"), "choose the plan of a schema change; SHOW CREATE DATABASE"),
    (("dsdb.sql.ddl.generic", "dsdb.sql.ddl.roles"), "the statements about objects of all kinds"),
    (("dsdb.sql.ddl.graph",), "the list of kinds, and the dependencies between objects"),
    (("dsdb.sql.ddl",), "defines, alters, drops and shows objects: one file or folder for each kind"),
    (("dsdb.sql.ddl.tables",), "tables and their parts"),
    (("dsdb.sql.ddl.tables.online",), "jobs, backfills and validations of schema changes"),
    (("dsdb.sql.ddl.routines", "dsdb.sql.ddl.sequences"), "the kinds that tables use"),
    (("dsdb.sql.ddl.core",), "what all schema changes share"),
    (("dsdb.sql.routines",), "the bodies of functions and procedures in SQL, PL/pgSQL and Python"),
    (("dsdb.sql.cursors", "dsdb.sql.replication"), "DECLARE and FETCH; replication slots, and the writes of subscriptions"),
    (("dsdb.sql.execute",), "runs queries and writes"),
    (("dsdb.sql.execute.plans",), "compiles and runs the plans of queries, writes and COPY"),
    (("dsdb.sql.execute.writes",), "the steps that write rows"),
    (("dsdb.sql.execute.operators",), "the row executor"),
    (("dsdb.sql.execute.duckdb_queries",), "runs the stages of a query in DuckDB"),
    (("dsdb.sql.history",), "reads of the past"),
    (("dsdb.sql.session",), "a session and the context of its statements"),
    (("dsdb.sql.session.commands",), "the statements and functions that act on a session"),
    (("dsdb.sql.session.locks",), "how statements take advisory locks and table locks"),
    (("dsdb.sql.session.context",), "what a running plan gets: the node's services, and its execution"),
    (("dsdb.sql.session.state",), "what lasts for a session, a transaction or an attempt"),
    (("dsdb.sql.session.settings",), "the kinds of settings, and their values"),
    (("dsdb.sql.locks", "dsdb.sql.sequences", "dsdb.sql.duckdb.runtime"), "replicated locks; counters; DuckDB and the workers for Python"),
    (("dsdb.sql.plan",), "decides how queries run, and runs nothing"),
    (("dsdb.sql.plan.explain",), "prints plans"),
    (("dsdb.sql.plan.tree",), "builds the tree of operators, and chooses the executor of each part"),
    (("dsdb.sql.plan.operators",), "the operators that execution runs"),
    (("dsdb.sql.plan.strategy",), "decides how one run in DuckDB goes"),
    (("dsdb.sql.plan.exchanges",), "plans a large query as a graph of stages"),
    (("dsdb.sql.plan.runs",), "the stages of one run in DuckDB"),
    (("dsdb.sql.plan.estimates",), "rows, by statistics and samples"),
    (("dsdb.sql.plan.duckdb_plans",), "divides a query between leaves and the gateway"),
    (("dsdb.sql.plan.access",), "spans of keys, and paths by indexes"),
    (("dsdb.sql.plan.rewrites",), "brings equal questions to one form"),
    (("dsdb.sql.plan.assumptions",), "what a plan has concluded from the values of parameters"),
    (("dsdb.sql.duckdb",), "prints and runs DuckDB's SQL"),
    (("dsdb.sql.bind",), "resolves names, types and functions"),
    (("dsdb.sql.ir",), "the immutable nodes of bound queries and scalars"),
    (("dsdb.sql.functions",), "all overloads; one of them parses the names of types"),
    (("dsdb.sql.parse", "dsdb.sql.rows", "dsdb.sql.statistics"), "the binder's sources, each without the others"),
    (("dsdb.sql.table",), "how rows of tables and entries of indexes are stored and written"),
    (("dsdb.sql.catalog",), "descriptors as they are stored, leased and changed"),
    (("dsdb.sql.catalog.port",), "the Protocol of the catalogue, in terms of descriptors"),
    (("dsdb.sql.catalog.descriptors",), "plain data about tables"),
    (("dsdb.sql.catalog.policies", "dsdb.sql.catalog.code", "dsdb.sql.catalog.partitioning"), "plain data about parts of tables"),
    (("dsdb.sql.catalog.code.member", "dsdb.sql.catalog.code.named_types"), "what the descriptors of routines and types have in common"),
    (("dsdb.sql.catalog.roles", "dsdb.sql.catalog.references"), "plain data about roles, and about the names in stored queries"),
    (("dsdb.sql.ports",), "the Protocols of the layers below sql"),
    (("dsdb.sql",), "types, errors, limits and names"),
    (("dsdb.storage.columnar",), "columnar blocks over the versions of keys"),
    (("dsdb.storage",), "bytes and versions; knows nothing above"),
    (("dsdb.scheduler",), "decides when long work runs, in every layer"),
    (("dsdb.timeline",), "all layers mark what a statement waits for"),
    (("dsdb.chance",), "random numbers apart from those of the program"),
    (("dsdb.sqlglot_copy", "dsdb.large_imports"), "these load the modules of sqlglot and of a node"),
)
"""Layers from top to bottom, with reasons.  A module imports lower layers only, and no other room of its own layer."""

LAZY_IMPORTS = {
    ("dsdb.driver", "dsdb.node"): "an embedded node is started by connect() when a directory or nothing is named",
}
"""Allowed upward imports inside functions, with reasons."""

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

ATTRIBUTES_OF_DSDB = {"__version__"}
"""Names that every layer may import from the package itself."""

TOP_LEVEL = {"pyproject.toml", "README.md", "Makefile", "LICENSE", "mkdocs.yml", "dsdb", "sql", "storage", "tests", "bench", "docs"}
"""All top-level entries that do not begin with a dot."""

MODULE_LINES_MAX = 1000
FUNCTION_LINES_MAX = 70
OVERSIZED: dict[str, int] = {}
"""Exceptions: `path` or `path:function` → allowed number of lines.  Entries may only shrink."""

VAGUE_NAMES = {"util", "utils", "common", "helper", "helpers", "manager", "misc"}

PURE = (
    *("dsdb.raft", "dsdb.protocol", "dsdb.kv", "dsdb.sql.ir", "dsdb.sql.bind", "dsdb.sql.plan"),
    *(
        "dsdb.coordinator.plan",
        "dsdb.coordinator.view",
        "dsdb.coordinator.repair",
        "dsdb.coordinator.balance",
        "dsdb.coordinator.plan_context",
    ),
    "dsdb.coordinator.placement",
    *(
        "dsdb.store.concurrency.latches",
        "dsdb.store.concurrency.lock_table",
        "dsdb.store.concurrency.timestamp_cache",
        "dsdb.store.concurrency.wait_graph",
        "dsdb.store.shared.liveness",
        "dsdb.store.evaluation.evaluate",
    ),
    *("dsdb.store.state.state_machine", "dsdb.store.state.commands", "dsdb.store.shared.messages"),
    *("dsdb.store.evaluation.intents", "dsdb.store.state.txn_records", "dsdb.store.replica.volatile_txn_state"),
)
"""Cores without I/O.  They get time and randomness as arguments."""
IMPURE_MODULES = {"asyncio", "logging", "secrets", "socket", "threading", "time", "trio"}

WITH_SQLGLOT = ("sql/parse/", "sql/bind/", "dsdb/sqlglot_copy.py")
WITHOUT_PARSE_TREES = ("sql/ir/", "sql/plan/", "sql/duckdb/", "sql/functions/", "sql/catalog/", "sql/table/", "sql/types/")
CARRIERS_OF_PARSE_TREES = (
    *("sql/execute/", "sql/ddl/", "sql/routines/", "sql/statements/", "sql/session/", "sql/pg_catalog/", "sql/admin/"),
    *("sql/cursors/", "sql/replication/"),
)
"""Folders that may hand parse trees on, unread."""
FACT_KEEPER = "dsdb.sql.parse.trees"
TREE_ATTRIBUTES = {"args", "bfs", "dfs", "find_all", "find_ancestor", "meta", "named_selects", "this", "unalias", "unnest", "walk"}
"""The ways into a tree."""

TYPE_TESTERS_MAX = 70
"""Modules outside `sql/types` that name a member of TypeName.  The number may only shrink."""

READERS = (
    *("sql/types/", "sql/session/state/", "sql/session/settings/", "dsdb/protocol/postgres/"),
    *("sql/functions/json/", "sql/functions/numbers/", "sql/functions/texts/", "sql/functions/times/"),
)
"""Folders that read texts as PostgreSQL does."""
UNICODE_READERS = ("sql/functions/texts/patterns/", "sql/types/search/trigrams.py")
"""Those among them whose classes of characters are Unicode's."""
WITH_UNICODE_TABLES = {
    "unicodedata": ("sql/text/unicode.py", "sql/passwords/scram.py"),
    "regex": ("sql/functions/texts/patterns/",),
    "re2": ("sql/functions/texts/patterns/",),
    "icu": ("sql/types/collation.py",),
}
"""Libraries with tables of Unicode, and the only modules of `sql` that may import them, because they fix or record the version."""
KEY_MAKERS = (
    *("sql/table/", "sql/types/search/trigrams.py", "sql/types/builtin/strings.py", "sql/types/builtin/citext.py"),
    *("sql/functions/search/tokens.py", "sql/functions/search/dictionaries.py", "sql/functions/extensions/citext.py"),
    *("sql/functions/texts/strings.py", "sql/functions/texts/letter_cases.py", "sql/functions/texts/collated_patterns.py"),
)
"""Modules that change the case of users' texts, or split them into words."""

BLOCKING_ROOMS = ("dsdb.testing", "dsdb.cli", "dsdb.driver")
"""Rooms without an event loop, where waiting may block the thread."""

ROOT_COMMENT = re.compile(r"\broots?\b|raises bare Exception")
"""Valid reasons for catching everything: the root of a task, thread or statement, or a library that raises nothing narrower."""

IMPORT_PROGRAM = "import sys; import dsdb, dsdb.driver; print('\\n'.join(sys.modules))"
SERVER_MODULES = re.compile(
    r"dsdb\.(cli|node|session|flow|coordinator|jobs|txn|oracle|ranges|store|rpc|kv|raft|env|sql\.(ir|bind|plan|execute|parse)|storage\.(engine|mvcc))\b"
    r"|(trio|pyarrow|duckdb|rocksdict|sqlglot|dsdb_sqlglot|numpy|pandas|polars|click|rich)$"
)
"""Modules that importing the driver must not load."""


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
                continue  # rglob follows no links before Python 3.13, and their targets are read anyway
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


def floor_of(module: str) -> tuple[int, str] | None:
    """Return a module's layer, counted from the top, and its room: the longest name in FLOORS that is a prefix of the module's name."""
    parts = module.split(".")
    for length in range(len(parts), min(len(parts), 2) - 1, -1):
        room = ".".join(parts[:length])
        for number, (rooms, _) in enumerate(FLOORS):
            if room in rooms:
                return number, room
    return None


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


def imports_go_down(tree: Tree) -> Iterator[Fault]:
    """Layers import only lower layers, also inside functions."""
    for source in tree.sources:
        if not source.is_product:
            continue
        here = floor_of(source.module)
        if here is None:
            yield source.fault(1, f"{source.module} is on no floor", "give its room a place and a reason in FLOORS")
            continue
        for node, module, is_early in source.imports:
            there = floor_of(module) if module.split(".")[0] == "dsdb" else None
            if there is None or there[1] == here[1] or there[0] > here[0]:
                continue
            if not is_early and (here[1], there[1]) in LAZY_IMPORTS:
                continue
            do = "let the lower room have a Protocol, given in by dsdb/node"
            yield source.fault(node, f"{here[1]} imports {module}, which is not below it", do)


def imports_have_no_circle(tree: Tree) -> Iterator[Fault]:
    """No module imports itself through others, not even inside functions or only for types."""
    sources = {source.module: source for source in tree.sources if source.is_product}
    graph: dict[str, set[str]] = {}
    for source in sources.values():
        found = graph.setdefault(source.module, set())
        for node, module, _ in source.imports:
            names = [f"{module}.{alias.name}" for alias in node.names] if isinstance(node, ast.ImportFrom) else []
            inner = [name for name in names if name in sources]
            found.update(inner)
            if len(inner) < max(len(names), 1) and module in sources:
                found.add(module)
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        circle = error.args[1]
        do = "move what both need into a module below them"
        yield sources[circle[0]].fault(1, f"import circle {' → '.join(reversed(circle))}", do)


def sibling_folders_have_no_circle(tree: Tree) -> Iterator[Fault]:
    """No two source folders with the same parent import each other, not even through a third."""
    folders = {source.module: f"dsdb/{source.path.removeprefix('dsdb/')}".split("/")[:-1] for source in tree.sources if source.is_product}
    graph: dict[str, dict[str, Source]] = {}
    for source in tree.sources:
        here = folders.get(source.module, [])
        for _, module, _ in source.imports:
            there = folders.get(module, [])
            if depth := next((at for at, (one, other) in enumerate(zip(here, there), 1) if one != other), 0):
                graph.setdefault("/".join(here[:depth]), {})["/".join(there[:depth])] = source
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        circle = error.args[1][::-1]
        yield graph[circle[0]][circle[1]].fault(1, f"folders import each other: {' → '.join(circle)}", "move what both need below them")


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


IMPORT_NAMES = {"google_re2": "re2", "opentelemetry_sdk": "opentelemetry", "pyicu_wheels": "icu"}
"""Libraries whose import name differs from their package name."""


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


def only_the_binder_reads_parse_trees(tree: Tree) -> Iterator[Fault]:
    """sqlglot's trees end at the binder.  Other code takes the nodes of `sql/ir`, or hands a parse tree on unread."""
    do = "read the tree in sql/bind, and pass a typed value"
    for source in tree.sources:
        if not source.is_product or source.path.startswith(WITH_SQLGLOT):
            continue
        for node, module, _ in source.imports:
            names = [alias.name for alias in node.names] if isinstance(node, ast.ImportFrom) else []
            is_of_trees = FACT_KEEPER in (module, *[f"{module}.{name}" for name in names])
            is_of_sqlglot = module.split(".")[0] == "sqlglot" or module == "dsdb.sqlglot_copy"
            if is_of_sqlglot or (is_of_trees and source.path.startswith(WITHOUT_PARSE_TREES)):
                yield source.fault(node, f"import of {module}", do)
            elif is_of_trees and names != ["ParseTree"]:
                yield source.fault(node, f"import of more than ParseTree from {FACT_KEEPER}", do)
        for use in source.nodes if source.path.startswith(CARRIERS_OF_PARSE_TREES) else ():
            if isinstance(use, ast.Attribute) and use.attr in TREE_ATTRIBUTES:
                yield source.fault(use, f"{spelled(use)} looks into a tree", do)


def facts_are_declared(tree: Tree) -> Iterator[Fault]:
    """Only `Fact` touches the `meta` of a node.  mypy cannot check its keys, and the copies of a node share it."""
    for source in tree.sources:
        has_trees = source.module.startswith("dsdb.sql.") or any("sqlglot" in module for _, module, _ in source.imports)
        for node in source.nodes if has_trees and source.module != FACT_KEEPER else ():
            if isinstance(node, ast.Attribute) and node.attr in ("meta", "_meta", "meta_get", "update_positions"):
                yield source.fault(node, f"{spelled(node)} has untyped keys", "declare a Fact in sql/bind/facts.py")


def printed_sql_is_not_parsed(tree: Tree) -> Iterator[Fault]:
    """A template reads the fields of its operands.  It never searches or cuts their SQL, and the printer has no regular expressions."""
    do = "read `Operand.value` or `Operand.type`, or add a field (sql/types/duckdb_operands.py)"
    for source in tree.sources:
        if source.module.rpartition(".")[0] == "dsdb.sql.duckdb":
            yield from (source.fault(node, "the printer imports re", do) for node, module, _ in source.imports if module == "re")
        if not any(module == "dsdb.sql.types.duckdb_operands" for _, module, _ in source.imports):
            continue
        for function in [node for node in source.nodes if isinstance(node, ast.FunctionDef)]:
            nodes = list(ast.walk(function))
            names = {arg.arg for arg in function.args.args if getattr(arg.annotation, "id", "") == "Operand"}
            for node in nodes:
                if isinstance(node, ast.Assign) and spelled(node.value) == "call.operands":
                    names |= {each.id for each in ast.walk(node.targets[0]) if isinstance(each, ast.Name)}
            for node in [read for each in nodes for read in searched_by(each)]:
                if getattr(node, "id", None) in names or (isinstance(node, ast.Subscript) and spelled(node.value) == "call.operands"):
                    yield source.fault(node, "searches the SQL of an operand", do)


def searched_by(node: ast.AST) -> list[ast.expr]:
    """Return the texts that a node searches: by `in`, by a method of str, or by a regular expression."""
    if isinstance(node, ast.Compare) and isinstance(node.ops[0], ast.In | ast.NotIn):
        return node.comparators
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
        if node.func.attr in ("match", "fullmatch", "search", "findall", "sub"):
            return node.args
        if re.fullmatch(r"(starts|ends)with|remove(pre|suf)fix|[lr]?(strip|split|partition|find|index)|lower|replace", node.func.attr):
            return [node.func.value]
    return []


def types_are_asked_not_named(tree: Tree) -> Iterator[Fault]:
    """Generic code asks a type's definition, so the number of modules that test for single types does not grow."""
    found: list[Fault] = []
    for source in tree.sources:
        members = [node for node in source.nodes if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == "TypeName"]
        if members and not source.module.startswith("dsdb.sql.types."):
            do = "ask `type_.definition` or a property of SqlType, here or in another of them"
            found.append(source.fault(members[0], "one of too many modules that name members of TypeName", do))
    if len(found) > TYPE_TESTERS_MAX:
        yield from found


def cores_have_no_clock(tree: Tree) -> Iterator[Fault]:
    """Cores without I/O import no clock, thread, socket, log or event loop.  Randomness comes from a given random.Random."""
    for source in tree.sources:
        if source.module in PURE or source.module.startswith(tuple(f"{name}." for name in PURE)):
            for node, module, _ in source.imports:
                if module.split(".")[0] in IMPURE_MODULES:
                    yield source.fault(node, f"a core without I/O imports {module}", "let the shell pass in what it needs")
            for use in source.nodes:
                if isinstance(use, ast.Attribute) and re.match(r"random\.(?!Random$)", spelled(use)):
                    yield source.fault(use, f"{spelled(use)} in a core without I/O", "use the Random that was passed in")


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


def nothing_is_pickled(tree: Tree) -> Iterator[Fault]:
    """Data from peers and disks is never unpickled, because that could run code."""
    for source in tree.sources:
        for node, module, _ in source.imports:
            if module.split(".")[0] in ("pickle", "cPickle", "cloudpickle", "dill", "marshal", "shelve"):
                yield source.fault(node, f"import of {module}", "use a msgspec Struct")


def errors_are_ascii(tree: Tree) -> Iterator[Fault]:
    """Errors and notices of SQL are written in ASCII, because psycopg2 decodes those of a COMMIT as ASCII."""
    for source in tree.sources:
        for node in source.nodes if source.module.startswith(("dsdb.sql.", "dsdb.session.")) else ():
            is_message = isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id.endswith(("Error", "Notice"))
            if is_message and any(isinstance(part, ast.Constant) and not str(part.value).isascii() for part in nodes_of(node)):
                yield source.fault(node, "a message that is not ASCII", 'write "..." for an omission')


_UNGUARDED_REPETITION = re.compile(r"(?<!\(\?!\))(?<!\()\)[*+]\+")


def possessive_groups_are_guarded(tree: Tree) -> Iterator[Fault]:
    """A possessive group of a regular expression ends in `|(?!)`, or Python before 3.11.5 keeps a repetition that fails halfway."""
    for source in tree.sources:
        for node in source.nodes if source.is_product else ():
            if isinstance(node, ast.Constant) and _UNGUARDED_REPETITION.search(str(node.value)):
                yield source.fault(node, "a possessive group", "add the alternative |(?!) at its end")


def readers_know_only_ascii(tree: Tree) -> Iterator[Fault]:
    """Readers of text do not leave it to Python what a blank or a digit is.  Tables that a module splits when it is loaded may."""
    for source in tree.sources:
        if not source.path.startswith(READERS) or source.path.startswith(UNICODE_READERS):
            continue
        functions = [node for node in source.nodes if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda))]
        for node in source.nodes:
            if not isinstance(node, ast.Call):
                continue
            if getattr(getattr(node.func, "value", node.func), "id", "") in ("re", "deferrable_pattern"):
                text = ast.unparse(node)
                if _UNICODE_CLASS.search(text) and not re.search(r"re\.(ASCII|UNICODE)", text):
                    yield source.fault(node, "a pattern with Unicode's classes", "add re.ASCII, or use dsdb.sql.text.unicode")
            elif isinstance(node.func, ast.Attribute) and node.func.attr in _UNICODE_METHODS and not node.args:
                is_in_function = any(each.lineno <= node.lineno <= (each.end_lineno or 0) for each in functions)
                if is_in_function and not _ONLY_ASCII.search(source.lines[node.lineno - 1]):
                    yield source.fault(node, f"{node.func.attr}() knows all of Unicode", "use dsdb.sql.text.characters")


_UNICODE_METHODS = {"strip", "lstrip", "rstrip", "split", "splitlines", "isspace", "isdigit", "isdecimal", "isnumeric"}
_ONLY_ASCII = re.compile(r"isascii\(\)|\bdata\.")
"""The line has checked its text, or reads bytes."""
_UNICODE_CLASS = re.compile(r"(?<!\\)\\\\[sdwSDW]|IGNORECASE")


def unicode_has_one_version(tree: Tree) -> Iterator[Fault]:
    """Nothing that a key may hold depends on the version of Unicode that the interpreter or a library has."""
    for source in tree.sources:
        if not source.path.startswith(("sql/", "storage/")) or source.path == "sql/text/unicode.py":
            continue
        for statement, module, _ in source.imports:
            if not source.path.startswith(WITH_UNICODE_TABLES.get(module.partition(".")[0], "")):
                yield source.fault(statement, f"{module} has its own version of Unicode", "use dsdb.sql.text.unicode")
        methods = _LETTER_METHODS if source.path.startswith(KEY_MAKERS) else ()
        for node in source.nodes:
            is_method = isinstance(node, ast.Call) and getattr(node.func, "attr", "") in methods
            if is_method or (isinstance(node, ast.Attribute) and _BY_UNICODE_TABLES.fullmatch(node.attr)):
                yield source.fault(node, f"{ast.unparse(node)} depends on the version of Unicode", "use dsdb.sql.text.unicode")


_LETTER_METHODS = ("lower", "upper", "title", "capitalize", "isalpha", "isalnum", "islower", "isupper", "isprintable", "isdigit")
_BY_UNICODE_TABLES = re.compile(r"casefold|swapcase|UNICODE|utf8_(lower|upper|title|capitalize|swapcase|normalize|is_\w+)")


def errors_are_caught_by_name(tree: Tree) -> Iterator[Fault]:
    """`except Exception` needs a root of a task and a comment that says so.  `except BaseException` raises again, or is at a root, too."""
    for source in tree.sources:
        if not source.is_product:
            continue
        for node in source.nodes:
            if not isinstance(node, ast.ExceptHandler):
                continue
            caught = ast.unparse(node.type) if node.type else "BaseException"
            if not re.search(r"\b(Base)?Exception\b", caught):
                continue
            if "BaseException" in caught and any(isinstance(inner, ast.Raise) for inner in nodes_of(node)):
                continue
            if not ROOT_COMMENT.search(_comment_at(source, node.lineno)):
                do = "catch what can happen by name, or say in a comment of which task it is the root"
                yield source.fault(node, f"except {caught} without its reason", do)


def _comment_at(source: Source, line: int) -> str:
    """Return the comment on a line and on the comment lines around it."""
    said = [source.lines[line - 1].partition("#")[2]]
    for step, start in ((-1, line - 2), (1, line)):
        number = start
        while 0 <= number < len(source.lines) and source.lines[number].lstrip().startswith("#"):
            said.append(source.lines[number])
            number += step
    return " ".join(said)


def no_event_loop_sleeps(tree: Tree) -> Iterator[Fault]:
    """No code on an event loop uses a blocking sleep, which would stop every range of a node."""
    for source in tree.sources:
        if not source.is_product or source.module.startswith(BLOCKING_ROOMS):
            continue
        for node in source.nodes:
            is_call = isinstance(node, ast.Attribute) and spelled(node) == "time.sleep"
            is_import = isinstance(node, ast.ImportFrom) and node.module == "time" and "sleep" in {alias.name for alias in node.names}
            if is_call or is_import:
                yield source.fault(node, "time.sleep", "await trio.sleep, or let the caller decide when to come again")


_LIVE_TYPES = {"Reader", "Engine", "Blocks", "Rows"}
_LIVE_READERS = re.compile(r"(context\.(engine|blocks|delta_rows|folded_rows)|replica\.rows|self\._engine)$")
_NO_READS = {"snapshot", "new_batch", "write", "sync", "compact", "flush", "table_files", "disk_bytes"}


def pauses_read_snapshots(tree: Tree) -> Iterator[Fault]:
    """A function of the store that awaits reads only engine snapshots, because the engine changes during each pause."""
    advice = "read `context.snapshot()`, or read in a function that does not await"
    for source in tree.sources:
        for function in source.nodes if source.module.startswith("dsdb.store") else ():
            nodes = nodes_of(function) if isinstance(function, ast.AsyncFunctionDef) else []
            if not any(isinstance(node, ast.Await) for node in nodes):
                continue
            harmless = [node.value for node in nodes if isinstance(node, ast.Attribute) and node.attr in _NO_READS]
            for node in nodes:
                if isinstance(node, ast.Name) and node.id in _LIVE_TYPES:
                    yield source.fault(node, f"{node.id} may be the live engine, in a function that awaits", advice)
                elif isinstance(node, ast.Attribute) and node not in harmless and _LIVE_READERS.search(ast.unparse(node)):
                    yield source.fault(node, f"{ast.unparse(node)} reads the live engine in a function that awaits", advice)


_UNGUARDED_TYPES = re.compile(r"Services|StatementExecutor|Transaction|SessionServer|CatalogLeases|Router")


def jobs_work_through_their_claims(tree: Tree) -> Iterator[Fault]:
    """The `work` of a job reaches transactions, sessions and threads only through its claim, so a former owner has no effect."""
    advice = "use `claim.services`, `claim.executor` or `claim.perform`"
    for source in tree.sources:
        is_of_job = source.module.startswith("dsdb.jobs.") and source.module != "dsdb.jobs.job_claim"
        for node in source.nodes:
            if isinstance(node, ast.ClassDef) and any("JobRunner" in ast.unparse(base) for base in node.bases):
                for found in _unguarded_uses(node):
                    yield source.fault(found, f"the job's work uses {ast.unparse(found)}, which no claim guards", advice)
            elif is_of_job and isinstance(node, ast.Attribute) and node.attr == "to_thread":
                yield source.fault(node, "a job starts a thread, whose effects no claim confirms", advice)


def _unguarded_uses(runner: ast.ClassDef) -> Iterator[ast.AST]:
    """Yield the uses of the node's own services, and of the whole runner, in `work` and in the methods that it reaches."""
    methods = {each.name: nodes_of(each) for each in runner.body if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)}
    unguarded, reached = _unguarded_fields(methods.get("__init__", [])), ["work"]
    for name in reached:
        nodes = methods.get(name, [])
        fields = [node for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "self"]
        yield from [field for field in fields if field.attr in unguarded]
        yield from [node for node in nodes if isinstance(node, ast.Name) and node.id == "self" and all(node is not f.value for f in fields)]
        reached += sorted({field.attr for field in fields}.intersection(methods).difference(reached))


def _unguarded_fields(init: list[ast.AST]) -> set[str]:
    """Return the fields that a runner's constructor makes from parameters which can begin transactions."""
    parameters = {node.arg for node in init if isinstance(node, ast.arg) and _UNGUARDED_TYPES.search(ast.unparse(node))}
    fields = {"_services"}
    for node in init:
        if isinstance(node, ast.Assign | ast.AnnAssign):
            parts = nodes_of(node)
            if any(isinstance(part, ast.Name) and part.id in parameters for part in parts):
                fields |= {part.attr for part in parts if isinstance(part, ast.Attribute) and isinstance(part.ctx, ast.Store)}
    return fields


def sets_are_sorted_before_use(tree: Tree) -> Iterator[Fault]:
    """No loop, list or dict takes its order from a set, as far as the syntax shows."""
    for source in tree.sources:
        if source.is_product:
            yield from _unordered_loops(source)


_SET_TYPES = ("set", "frozenset")
_ORDER_FREE = {"sorted", "any", "all", "sum", "min", "max", "len", "set", "frozenset"}


def _unordered_loops(source: Source) -> Iterator[Fault]:
    annotated = [node for node in source.nodes if isinstance(node, ast.AnnAssign)]
    attributes = {ast.unparse(node.target) for node in annotated if _says_set(node.annotation) and isinstance(node.target, ast.Attribute)}
    scopes: dict[int, set[str]] = {}
    sets = [node for node in source.nodes if type(node) in (ast.Set, ast.SetComp) or (type(node) is ast.Name and node.id in _SET_TYPES)]
    if not sets:
        return
    for function in source.nodes:
        if isinstance(function, (ast.FunctionDef, ast.AsyncFunctionDef)):
            has_sets = attributes or any(function.lineno <= node.lineno <= (function.end_lineno or 0) for node in sets)
            if not has_sets and id(function) not in scopes:
                continue
            arguments = [node for node in nodes_of(function.args) if isinstance(node, ast.arg)]
            names = {argument.arg for argument in arguments if _says_set(argument.annotation)}
            within = nodes_of(function)
            for node in within:
                if isinstance(node, ast.AnnAssign) and _says_set(node.annotation):
                    names.add(spelled(node.target))
                elif isinstance(node, ast.Assign) and _is_set(node.value, names | attributes):
                    names.update(spelled(target) for target in node.targets)
            scopes.update(dict.fromkeys(map(id, within), names))
    excused = {
        id(inner)
        for node in source.nodes
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in _ORDER_FREE
        for inner in node.args
    }
    for node in source.nodes:
        taken: list[ast.expr] = []
        if isinstance(node, ast.For):
            taken = [node.iter]
        elif isinstance(node, (ast.ListComp, ast.DictComp, ast.GeneratorExp)) and id(node) not in excused:
            taken = [generator.iter for generator in node.generators]
        elif isinstance(node, ast.Call) and id(node) not in excused and getattr(node.func, "id", "") in ("list", "tuple", "enumerate"):
            taken = node.args[:1]
        for iterated in taken:
            if _is_set(iterated, scopes.get(id(node), set()) | attributes):
                yield source.fault(node, f"the order of the set {ast.unparse(iterated)[:40]} is used", "sort it")


def spelled(node: ast.expr) -> str:
    """Return the text of a name or attribute directly, which is faster than ast.unparse, and use that for others."""
    if isinstance(node, ast.Name):
        return node.id
    return f"{spelled(node.value)}.{node.attr}" if isinstance(node, ast.Attribute) else ast.unparse(node)


def _says_set(annotation: ast.expr | None) -> bool:
    """Tell whether an annotation begins with `set` or `frozenset`."""
    while isinstance(annotation, (ast.Subscript, ast.BinOp)):
        annotation = annotation.value if isinstance(annotation, ast.Subscript) else annotation.left
    return isinstance(annotation, ast.Name) and annotation.id in _SET_TYPES


def _is_set(node: ast.expr, names: set[str]) -> bool:
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr | ast.BitAnd | ast.Sub | ast.BitXor):
        return _is_set(node.left, names) or _is_set(node.right, names)
    if isinstance(node, ast.Call):
        return isinstance(node.func, ast.Name) and node.func.id in _SET_TYPES
    return isinstance(node, (ast.Set, ast.SetComp)) or (isinstance(node, (ast.Name, ast.Attribute)) and spelled(node) in names)


UNFINISHED_WORDS = ("TO" + "DO", "FIX" + "ME", "XX" + "X")
UNFINISHED = re.compile(rf"\b({'|'.join(UNFINISHED_WORDS)})\b")
MACHINE_PATH = re.compile(r"/(?<![\w.]/)(work|home|root|Users)/\w")
"""It begins with a literal, which makes its search much faster."""
TEXT_SUFFIXES = {".py", ".md", ".toml", ".txt", ".sql", ".test", ".yml", ".yaml", ""}


def text_is_finished(tree: Tree) -> Iterator[Fault]:
    """The source has no notes of unfinished work, and no paths of a developer's machine."""
    for room in sorted((*TOP_LEVEL - {"LICENSE"}, ".ci")):
        start = tree.root / room
        for path in sorted(start.rglob("*")) if start.is_dir() else [start]:
            if not path.is_file() or path.suffix not in TEXT_SUFFIXES or "__pycache__" in path.parts:
                continue
            name = path.relative_to(tree.root).as_posix()
            text = path.read_text(errors="replace")
            if not any(word in text for word in UNFINISHED_WORDS) and not MACHINE_PATH.search(text):
                continue
            for number, line in enumerate(text.splitlines(), 1):
                if found := UNFINISHED.search(line):
                    yield Fault(name, number, f"a {found[1]}", "finish it, or refuse what is not supported with an error")
                if found := MACHINE_PATH.search(line):
                    yield Fault(name, number, f"the path {found[0]}…", "derive it from the file's own place, or take it as an argument")


def prose_names_modules_that_exist(tree: Tree) -> Iterator[Fault]:
    """Modules and folders that docstrings and comments name exist.  The programs of releases are frozen, and exempt."""
    sources = [source for source in tree.sources if not re.match(r"tests/released/[0-9a-f]{7}", source.path)]
    rooms = [tree.root / room for room in ("dsdb", "tests", "bench", "docs")]
    files = {path.relative_to(tree.root).as_posix() for room in rooms for path in room.rglob("*")}
    libraries = {module.split(".")[0] for source in sources for _, module, _ in source.imports} - TOP_LEVEL
    names = ModuleNames({source.module: "\n".join(source.lines) for source in sources}, files, libraries)
    for source in sources:
        for line, name in names.stale(source.module):
            yield source.fault(line, f"there is no {name}", "name the module that has it now")


LINK = re.compile(r"\]\(([^)#:]*)(?:#([^)]*))?\)")
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)
NAMED_FILE = re.compile(r"`((?:dsdb|sql|storage|tests|bench|docs)/[\w./-]+)`")

NAMED_TEST = re.compile(r"`([\w/]+\.py)::(\w+)`")


def pages_name_what_is_there(tree: Tree) -> Iterator[Fault]:
    """Links, headings, files, folders and tests that README.md and docs/ name exist."""
    for path in (tree.root / "README.md", *sorted((tree.root / "docs").rglob("*.md"))):
        name = path.relative_to(tree.root).as_posix()
        for number, line in enumerate(path.read_text().splitlines(), 1):
            links = [(target, path.parent / target if target else path, anchor) for target, anchor in LINK.findall(line)]
            for target, page, anchor in links:
                if anchor and page.exists() and anchor not in _anchors(page):
                    yield Fault(name, number, f"{target}#{anchor} is no heading", "name what there is")
            targets = [(target, page) for target, page, _ in links]
            targets += [(target, tree.root / target) for target in NAMED_FILE.findall(line)]
            for target, found in targets:
                if not found.exists():
                    yield Fault(name, number, f"{target} is not there", "name what there is")
            for file, test in NAMED_TEST.findall(line):
                module = tree.root / "tests" / file
                if not module.exists() or not re.search(rf"^(?:async def |def )?{test}\b", module.read_text(), re.MULTILINE):
                    yield Fault(name, number, f"there is no test {file}::{test}", "name what there is")


def _anchors(page: Path) -> set[str]:
    """Return the headings of a page as links name them."""
    return {re.sub(r"[^\w -]", "", heading).strip().lower().replace(" ", "-") for heading in HEADING.findall(page.read_text())}


HOME_MADE_WORDS = {
    r"(?:un)?fenc(?:e[sd]?|ing)": "read latch, schema barrier or write freeze",
    r"(?:the|query) engine": "DuckDB or storage engine",
    r"outside a block": "outside a transaction block",
    r"guessed (?:read|row|scan|value)s?": "speculative read",
    r"vouch\w*": "read index",
    r"(?:lays?|laid|laying) (?:\w+ )?intents?": "write an intent",
    r"promised (?:intent|write|key)s?": "in-flight write",
    r"rights": "privileges",
    r"read(?:s|ing)? (?:of )?the past": "historical read",
    r"way back": "reverse replication",
    r"at once": "immediately, concurrently or atomically",
}
"""Patterns that have no other meaning in the manual, and the field's terms for them."""
_HOME_MADE = re.compile(rf"\b(?:{'|'.join(f'({words})' for words in HOME_MADE_WORDS)})\b", re.IGNORECASE)
_NO_PROSE = re.compile(r"```.*?```|`[^`\n]*`|\]\([^)\n]*\)|Executor: [^\n]*", re.DOTALL)
"""Code, targets of links and the output of EXPLAIN, which keep their released names."""


def pages_use_standard_terms(tree: Tree) -> Iterator[Fault]:
    """The prose of README.md and docs/ has no home-made word for which the field has a term."""
    for path in (tree.root / "README.md", *sorted((tree.root / "docs").rglob("*.md"))):
        prose = _NO_PROSE.sub(lambda code: "`" + "\n" * code[0].count("\n"), path.read_text())
        for found in _HOME_MADE.finditer(prose):
            term = list(HOME_MADE_WORDS.values())[found.groups().index(found[0])]
            line = prose.count("\n", 0, found.start()) + 1
            yield Fault(path.relative_to(tree.root).as_posix(), line, f'the home-made "{found[0]}"', f"write {term}")


def the_top_level_is_complete(tree: Tree) -> Iterator[Fault]:
    """The top level has exactly the listed entries.  Ignored files do not count."""
    ignored = (tree.root / ".gitignore").read_text().split() if (tree.root / ".gitignore").exists() else []
    entries = {path.name for path in tree.root.iterdir() if not path.name.startswith(".")}
    entries = {name for name in entries if not any(fnmatch.fnmatch(name, pattern.rstrip("/")) for pattern in ignored)}
    for name in sorted(entries - TOP_LEVEL):
        yield Fault(name, 1, "not an entry of the top level", "put it into the room it belongs to, or let git ignore it")
    for name in sorted(TOP_LEVEL | {".ci"}):
        if not (tree.root / name).exists():
            yield Fault(name, 1, "missing at the top level", "restore it")


RULES: tuple[Rule, ...] = (
    imports_go_down,
    imports_have_no_circle,
    sibling_folders_have_no_circle,
    deferred_names_are_only_called,
    imports_are_spelled_in_full,
    no_file_imports_a_test,
    libraries_are_declared,
    only_the_binder_reads_parse_trees,
    facts_are_declared,
    printed_sql_is_not_parsed,
    types_are_asked_not_named,
    cores_have_no_clock,
    files_are_short,
    everything_public_has_a_docstring,
    names_say_something,
    nothing_is_pickled,
    errors_are_ascii,
    possessive_groups_are_guarded,
    readers_know_only_ascii,
    unicode_has_one_version,
    errors_are_caught_by_name,
    no_event_loop_sleeps,
    pauses_read_snapshots,
    jobs_work_through_their_claims,
    sets_are_sorted_before_use,
    text_is_finished,
    prose_names_modules_that_exist,
    pages_name_what_is_there,
    pages_use_standard_terms,
    the_top_level_is_complete,
)
