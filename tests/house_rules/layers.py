"""The layers of the source, and the rules that keep imports going down."""

import ast
import graphlib
from collections.abc import Iterator

from tests.house_rules.tree import Fault, Source, Tree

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
    (("dsdb.load_control",), "chooses the slots of admission and the share of long work"),
    (("dsdb.timeline",), "all layers mark what a statement waits for"),
    (("dsdb.thread_frames",), "the watchdog and cancellations look at other threads"),
    (("dsdb.interrupt_safe_lock",), "for the driver's Ctrl-C and the node's cancellations"),
    (("dsdb.chance",), "random numbers apart from those of the program"),
    (("dsdb.sqlglot_copy", "dsdb.large_imports"), "these load the modules of sqlglot and of a node"),
    (("dsdb.low_level",), "the switches of optimisations, which all layers read"),
)
"""Layers from top to bottom, with reasons.  A module imports lower layers only, and no other room of its own layer."""

LAZY_IMPORTS = {
    ("dsdb.driver", "dsdb.node"): "an embedded node is started by connect() when a directory or nothing is named",
}
"""Allowed upward imports inside functions, with reasons."""


def floor_of(module: str) -> tuple[int, str] | None:
    """Return a module's layer, counted from the top, and its room: the longest name in FLOORS that is a prefix of the module's name."""
    parts = module.split(".")
    for length in range(len(parts), min(len(parts), 2) - 1, -1):
        room = ".".join(parts[:length])
        for number, (rooms, _) in enumerate(FLOORS):
            if room in rooms:
                return number, room
    return None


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
