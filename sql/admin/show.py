"""SHOW, for settings, the objects of the catalogue, and the state of the cluster."""

from collections.abc import Awaitable, Callable, Sequence

import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import current_database, find_table, find_table_or_view
from dsdb.sql.bind.definitions.deparse.constraint_text import constraints_of
from dsdb.sql.bind.definitions.deparse.display import display_for_dumps
from dsdb.sql.bind.definitions.stored_texts import without_path
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.catalog.virtual.system_definitions import RANGE_NOTE_COLUMNS, STATISTICS_COLUMNS
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, SYSTEM_TABLES, system_table
from dsdb.sql.ddl.core.objects import place_of
from dsdb.sql.ddl.dump import STATEMENT_COLUMNS, statement_rows
from dsdb.sql.ddl.graph import ObjectGraph
from dsdb.sql.ddl.sequences import SEQUENCE_COLUMNS, sequence_rows
from dsdb.sql.ddl.tables.online.index_comparison import compare_indexes
from dsdb.sql.ddl.tables.text import create_index_text, create_table_text
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.pg_catalog.redaction import HIDDEN, Viewer
from dsdb.sql.pg_catalog.system.key_text import bound_text
from dsdb.sql.pg_catalog.system.statistics import statistics_of_table
from dsdb.sql.pg_catalog.system.tables import answers_of, job_rows, node_rows, replicas_text
from dsdb.sql.ports.cluster import NO_NOTE, ProblemInfo, RangeInfo
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.settings.kinds import OWN_SETTING, SETTINGS, SPELLINGS
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.session_state import is_plain_setting
from dsdb.sql.table.index_table import index_tables
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.types.sql_type import BIGINT, BOOL, DOUBLE, TEXT, TIMESTAMPTZ, SqlType
from dsdb.storage.keys import EVERYTHING, Span

_REPLICAS_ONLY = Notice("this compares replicas; SHOW CONSISTENCY FROM INDEXES compares indexes with their tables")
_RECHECK_S = 2.5
"""Time for a stalled node to return before its replicas are compared again."""


class ShowPlan:
    """A planned SHOW."""

    is_writing = False

    def __init__(self, statement: ShowStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._binder = binder
        # Answers from the catalogue need its lease, and so the oracle.  SHOW for the cluster must work without it, in an outage.
        is_virtual = statement.subject == "columns" and _is_virtual(statement.table or ())
        self.is_reading = (statement.subject not in _CLUSTER_SUBJECTS or statement.subject in _OF_CATALOG) and not is_virtual
        self.is_reading &= not is_plain_setting(statement.subject)
        if statement.table is not None and not is_virtual:
            find = find_table_or_view if statement.subject in _OF_VIEWS else find_table
            find(statement.table, binder.catalog, binder.session)

    async def run(self, execution: Execution) -> Result:
        """Return the rows."""
        statement = self._statement
        if statement.subject == "index consistency":
            columns, rows = await _index_consistency(execution, self._binder)
        elif statement.subject in _CLUSTER_SUBJECTS:
            columns, rows = await _CLUSTER_SUBJECTS[statement.subject](statement, execution)
        else:
            columns, rows = _SUBJECTS.get(statement.subject, _setting)(statement, execution)
        described = tuple(ResultColumn(name, type_) for name, type_ in columns)
        notices = (_REPLICAS_ONLY,) if statement.subject == "consistency" and statement.table is not None else ()
        return Result("SHOW", columns=described, rows=rows, row_count=len(rows), notices=notices)


_OF_CATALOG = ("create database", "sequences")
"""Subjects that need the catalogue's lease, and the cluster."""
_OF_VIEWS = frozenset({"columns", "create table"})
"""Subjects that views have, too."""
_Table = tuple[Sequence[tuple[str, SqlType]], list[Row]]


def _databases(statement: ShowStatement, execution: Execution) -> _Table:
    return [("database_name", TEXT)], [(database.name,) for database in execution.catalog.databases()]


def _schemas(statement: ShowStatement, execution: Execution) -> _Table:
    database = current_database(execution.catalog, execution.session)
    own = [schema.name for schema in users_own(execution.catalog, database.database_id, execution.catalog.schemas(database.database_id))]
    own += [PUBLIC_SCHEMA] if database.has_public else []
    return [("schema_name", TEXT)], [(name,) for name in sorted([SYSTEM_SCHEMA, *own])]


def _tables(statement: ShowStatement, execution: Execution) -> _Table:
    database = current_database(execution.catalog, execution.session)
    tables = users_own(execution.catalog, database.database_id, execution.catalog.tables(database.database_id))
    return [("schema_name", TEXT), ("table_name", TEXT)], [(schema_name(execution.catalog, table), table.name) for table in tables]


def _is_virtual(parts: Sequence[str]) -> bool:
    return len(parts) == 2 and parts[0] == SYSTEM_SCHEMA


def _columns(statement: ShowStatement, execution: Execution) -> _Table:
    parts = statement.table or ()
    table = system_table(parts[1]) if _is_virtual(parts) else find_table_or_view(parts, execution.catalog, execution.session)
    in_key, display = {part.column_id for part in table.primary.columns}, display_for_dumps(execution.catalog, table)
    described = [("column_name", TEXT), ("data_type", TEXT), ("is_nullable", BOOL), ("column_default", TEXT), ("is_primary_key", BOOL)]
    rows: list[Row] = [
        (column.name, str(column.type), column.nullable, display.listed_default(column, table), column.column_id in in_key)
        for column in table.columns
        if not column.hidden
    ]
    return described, rows


def _create_table(statement: ShowStatement, execution: Execution) -> _Table:
    table = find_table_or_view(statement.table or (), execution.catalog, execution.session)
    return [("table_name", TEXT), ("create_statement", TEXT)], [(table.name, create_table_text(table, execution.catalog))]


def _create_object(statement: ShowStatement, execution: Execution) -> _Table:
    assert statement.named is not None, statement
    place = place_of(execution.catalog, execution.session)
    found = ObjectGraph(place).find_any_relation(statement.named)
    found.place = place._replace(names=without_path(place.names))
    return [("object_name", TEXT), ("create_statement", TEXT)], [(found.name, found.definition())]


def _indexes(statement: ShowStatement, execution: Execution) -> _Table:
    described = [("table_name", TEXT), ("index_name", TEXT), ("is_unique", BOOL), ("is_primary_key", BOOL), ("state", TEXT)]
    described.append(("definition", TEXT))
    rows: list[Row] = [
        (
            table.name,
            index.name,
            index.refuses_duplicates,
            index is table.primary or index.is_key,
            index.state.name.lower(),
            create_index_text(table, index, execution.catalog),
        )
        for table in _chosen_tables(statement, execution)
        for index in (table.primary, *table.indexes)
        if not any(part.column_id == column.column_id for part in index.columns for column in table.columns if column.hidden)
    ]
    return described, rows


def _constraints(statement: ShowStatement, execution: Execution) -> _Table:
    described = [("table_name", TEXT), ("constraint_name", TEXT), ("constraint_type", TEXT), ("definition", TEXT), ("is_valid", BOOL)]
    rows: list[Row] = [
        (table.name, found.name, found.kind, found.definition, found.is_valid)
        for table in _chosen_tables(statement, execution)
        for found in constraints_of(table, execution.catalog)
    ]
    return described, rows


def _chosen_tables(statement: ShowStatement, execution: Execution) -> Sequence[TableDescriptor]:
    """Return the table that the statement names, or else all tables of the database."""
    if statement.table is not None:
        return [find_table(statement.table, execution.catalog, execution.session)]
    found = execution.catalog.tables(current_database(execution.catalog, execution.session).database_id)
    return [table for table in found if table.query is None or table.is_materialized]


def _all_settings(statement: ShowStatement, execution: Execution) -> _Table:
    rows: list[Row] = [
        (_spelled(name, execution), value, SETTINGS.get(name, OWN_SETTING).description or None)
        for name, value in execution.session.shown_settings()
    ]
    return [("name", TEXT), ("setting", TEXT), ("description", TEXT)], rows


def _setting(statement: ShowStatement, execution: Execution) -> _Table:
    return [(_spelled(statement.subject.lower(), execution), TEXT)], [(execution.session.setting(statement.subject),)]


def _spelled(name: str, execution: Execution) -> str:
    return SPELLINGS.get(name, name) if execution.session.is_postgres_client else name


_SUBJECTS: dict[str, Callable[[ShowStatement, Execution], _Table]] = {
    "all": _all_settings,
    "columns": _columns,
    "constraints": _constraints,
    "create object": _create_object,
    "create table": _create_table,
    "databases": _databases,
    "indexes": _indexes,
    "schemas": _schemas,
    "tables": _tables,
}


async def _ranges(statement: ShowStatement, execution: Execution) -> _Table:
    described = [("range_id", BIGINT), ("start_key", TEXT), ("end_key", TEXT), ("leaseholder", BIGINT), ("replicas", TEXT)]
    described += [("quarantined", TEXT), ("bytes", BIGINT), ("requests_per_s", DOUBLE), ("blocks", BIGINT)]
    found, notes = await _found_ranges(statement, execution), await execution.services.steering.range_notes()
    return [*described, *RANGE_NOTE_COLUMNS], [(*_range_row(info, Viewer(execution)), *notes.get(info.range_id, NO_NOTE)) for info in found]


async def _found_ranges(statement: ShowStatement, execution: Execution) -> Sequence[RangeInfo]:
    """Return the ranges with rows and index entries of the table that the statement names, or else all ranges."""
    cluster = execution.services.cluster
    if statement.table is None:
        return await cluster.ranges(EVERYTHING)
    tables = index_tables(find_table(statement.table, execution.catalog, execution.session))
    found = {info.range_id: info for table in tables for info in await cluster.ranges(rows_of(table).span)}
    return list(found.values())


def _range_row(info: RangeInfo, viewer: Viewer) -> Row:
    start, end = bound_text(info.start_key, viewer), bound_text(info.end_key, viewer)
    requests_per_s = None if info.requests_per_s is None else round(info.requests_per_s, 1)
    nodes = replicas_text(info.replicas), replicas_text(info.quarantined)
    return info.range_id, start, end, info.leaseholder, *nodes, info.size_bytes, requests_per_s, info.blocks


async def _consistency(statement: ShowStatement, execution: Execution) -> _Table:
    """Check the whole cluster, its structure only, a table, or one range.  Return a row for each problem."""
    check_superuser(execution.access, "check the cluster")
    cluster = execution.services.cluster
    found: list[ProblemInfo] = []
    if statement.range_id is not None:
        found += await cluster.check_range(statement.range_id)
    else:
        if statement.table is None:
            found += await cluster.check_structure()
        if statement.subject != "structure":
            found += await _compare_replicas(statement, execution, {each.node_id for each in found if each.range_id is None} - {None})
    execution.attempt.notices.extend([Notice(f"range {each.range_id}: {each.problem}") for each in found if each.is_harmless])
    return _PROBLEM, [(each.range_id, each.node_id, each.problem) for each in found if not each.is_harmless]


async def _compare_replicas(statement: ShowStatement, execution: Execution, silent_nodes: set[int | None]) -> list[ProblemInfo]:
    """Return the problems of the statement's ranges.  silent_nodes: those that are known not to answer.

    In a healthy cluster, a range may merge before its turn, or a node may stall.  So the keys of an inconclusive check get a second one.
    """
    cluster, found, unchecked = execution.services.cluster, list[ProblemInfo](), list[RangeInfo]()
    for info in await _found_ranges(statement, execution):
        problems = await cluster.check_range(info.range_id)
        if any(each.is_inconclusive and each.node_id not in silent_nodes for each in problems):
            unchecked.append(info)
            problems = [each for each in problems if not each.is_inconclusive]
        found += problems
    if unchecked:
        await trio.sleep(_RECHECK_S)
    for info in unchecked:
        for successor in await cluster.ranges(Span(info.start_key, info.end_key)):
            found += await cluster.check_range(successor.range_id)
    return list(dict.fromkeys(found))


async def _index_consistency(execution: Execution, binder: StatementBinder) -> _Table:
    """Compare all indexes of all databases with their tables.  Return a row for each difference."""
    check_superuser(execution.access, "check the cluster")
    catalog, binder = execution.catalog, binder.for_catalog(execution.catalog)
    await execution.check_and_release_catalog()
    rows: list[Row] = []
    for database in catalog.databases():
        own = binder.in_database(database)
        for table in catalog.tables(database.database_id):
            target = WriteTarget(table, database.name)
            rows += [(None, None, found.problem) for found in await compare_indexes(target, own, execution.services, execution.txn)]
    return _PROBLEM, rows


async def _sequences(_: ShowStatement, execution: Execution) -> _Table:
    return SEQUENCE_COLUMNS, await sequence_rows(execution)


async def _create_database(_: ShowStatement, execution: Execution) -> _Table:
    return STATEMENT_COLUMNS, await statement_rows(execution)


async def _nodes(_: ShowStatement, execution: Execution) -> _Table:
    return [(column.name, column.type) for column in SYSTEM_TABLES["nodes"].columns], await node_rows(execution)


async def _jobs(_: ShowStatement, execution: Execution) -> _Table:
    return [(column.name, column.type) for column in SYSTEM_TABLES["jobs"].columns], await job_rows(execution)


async def _statistics(statement: ShowStatement, execution: Execution) -> _Table:
    table = find_table(statement.table or (), execution.catalog, execution.session)
    execution.access.check(table, Right.SELECT)
    return STATISTICS_COLUMNS, await statistics_of_table(execution, table)


async def _statements(_: ShowStatement, execution: Execution) -> _Table:
    """Return the statements that run now, except for this one, the oldest first."""
    described = [("pid", BIGINT), ("user_name", TEXT), ("database_name", TEXT), ("started_at", TIMESTAMPTZ), ("statement", TEXT)]
    found = await answers_of(execution.services.cluster.sessions(), execution)
    running = sorted(
        (info for info in found if info.state == "active" and info.pid != execution.session.pid), key=lambda info: info.since_us
    )
    viewer = Viewer(execution)
    shown = [info.statement if viewer.may_watch(info.user) else HIDDEN for info in running]
    return described, [(info.pid, info.user, info.database, info.since_us, text) for info, text in zip(running, shown)]


_PROBLEM = [("range_id", BIGINT), ("node_id", BIGINT), ("problem", TEXT)]
_CLUSTER_SUBJECTS: dict[str, Callable[[ShowStatement, Execution], Awaitable[_Table]]] = {
    "consistency": _consistency,
    "create database": _create_database,
    "jobs": _jobs,
    "nodes": _nodes,
    "ranges": _ranges,
    "sequences": _sequences,
    "statements": _statements,
    "statistics": _statistics,
    "structure": _consistency,
}
