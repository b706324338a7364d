"""Fills the virtual tables of schema `system`.

Invariants:
- Their rows need neither the oracle nor a lease of the catalogue, so they can be read in an outage.  The catalogue only supplies names,
  which may be outdated.
- If a node does not answer, its rows are missing, and a notice says so.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.jobs.migrations import migration_state_of, migration_statuses, unfollowed_tables
from dsdb.sql.catalog.jobs.subscriptions import all_progress
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.catalog.virtual.system_definitions import TIME_COLUMNS
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, virtual_schema
from dsdb.sql.pg_catalog.postgres.subscription_rows import lsn_or_null
from dsdb.sql.pg_catalog.redaction import HIDDEN, Viewer
from dsdb.sql.pg_catalog.system.key_text import TableNames, bound_text, event_text
from dsdb.sql.pg_catalog.system.placements import placement_rows, range_settings_rows, survival_rows
from dsdb.sql.pg_catalog.system.statistics import statistics_rows
from dsdb.sql.ports.cluster import NO_NOTE, RangeInfo, process_id
from dsdb.sql.ports.transactions import LockStrength, PortError
from dsdb.sql.replication.slots import existing_slots
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.commands.sequences import sequence_position
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.settings.kinds import SETTINGS
from dsdb.sql.session.state.result import Notice
from dsdb.sql.table.table_rows import Row
from dsdb.storage.keys import EVERYTHING, KEY_MIN, Span, prefix_span, table_prefix
from dsdb.storage.timestamp import to_milliseconds
from dsdb.timeline import StageProgress, Times

PAUSE_ROWS = 200
"""Ranges after which other tasks may run, some milliseconds."""


async def system_rows(execution: Execution, table: TableDescriptor) -> Sequence[Row]:
    """Return the rows of one of these tables, or the row of a sequence that is read as a table.  Raises PortError."""
    if virtual_schema(table) == SYSTEM_SCHEMA:
        return await _TABLES[table.name](execution)
    sequence = execution.catalog.sequence_by_id(-table.table_id)
    assert sequence is not None, "the statement was planned for this version of the catalogue"
    last_value, is_called = await sequence_position(execution, sequence)
    return [(last_value, 0, is_called)]


async def answers_of[T](question: Awaitable[tuple[T, Sequence[str]]], execution: Execution) -> T:
    """Return the answers of all nodes to a question, and warn the client of each node that has not answered."""
    found, missing = await question
    execution.attempt.notices += [Notice(sentence, "01000", "WARNING") for sentence in missing]
    return found


async def cluster_settings(execution: Execution) -> dict[str, float]:
    """Return the values of cluster settings that differ from their defaults, and the version of the cluster.  Raises PortError."""
    return {**await execution.services.steering.settings(), "version": execution.catalog.format}


async def cluster_setting_rows(execution: Execution) -> list[Row]:
    """Return name, value, default and description of each cluster setting."""
    values = await cluster_settings(execution)
    rows: list[Row] = []
    for name, setting in sorted(CLUSTER_SETTINGS.items()):
        value = setting.spelled(values.get(name, setting.default))
        # Programs list the changed settings by `value <> default_value`, and nobody can change a read-only one.
        default = value if setting.name == "version" else setting.spelled(setting.default)
        rows.append((name, value, default, setting.description))
    return rows


async def job_rows(execution: Execution) -> list[Row]:
    """Return a row for each job."""
    viewer = Viewer(execution)
    return [
        (job.kind, job.range_id, job.node_id, what, job.started_us, job.left, job.unit, job.job_id, job.state, job.done, why, job.ended_us)
        for job in await execution.services.steering.jobs()
        for what, why in [viewer.job_texts(job)]
    ]


async def store_rows(execution: Execution) -> list[Row]:
    """Return a row for each store."""
    return [
        (
            info.store_id,
            info.node_id,
            info.liveness,
            info.silence_s,
            info.replicas,
            info.leases,
            info.used_bytes,
            info.capacity_bytes,
            info.requests_per_s,
            info.waits_for,
            info.broken_links,
            info.bytes_left,
            info.seconds_left,
            info.why_slow,
        )
        for info in await execution.services.steering.stores()
    ]


async def subscription_rows(execution: Execution) -> list[Row]:
    """Return the rows of system.subscriptions.  Like the other tables there, it can be read in an outage."""
    rows: list[Row] = []
    try:
        listed = await all_progress(execution.services.begin(), execution.catalog)
    except PortError as failure:
        execution.attempt.notices.append(Notice(f"the subscriptions are missing: {failure}", "01000", "WARNING"))
        return rows
    for found in listed:
        row, now_us = found.subscription, execution.services.now()
        database = execution.catalog.database_by_id(row.database_id)
        missing = unfollowed_tables(row.report.unpublished)
        why = row.why or (f"{missing.finding} {missing.next_step}" if row.report.unpublished else "")
        error = (why if execution.access.role.is_superuser else HIDDEN) if why else None
        copy = (found.copied_rows, len(found.tables), sum(not each.needs_copy for each in found.tables))
        lag = (lsn_or_null(found.origin.lsn), found.lag_bytes(now_us), round(found.lag_s(now_us), 3))
        rows.append((row.name, None if database is None else database.name, found.state.value, error, *copy, *lag))
    return rows


async def migration_rows(execution: Execution) -> list[Row]:
    """Return the rows of system.migrations: one for each topic of each migration.  In an outage there are none."""
    catalog, txn = execution.catalog, execution.services.begin()
    if not any(map(migration_state_of, catalog.databases())):
        return []
    try:
        listed, (slots, _), ts = await all_progress(txn, catalog), await existing_slots(txn), await txn.read_timestamp()
    except PortError as failure:
        execution.attempt.notices.append(Notice(f"the migrations are missing: {failure}", "01000", "WARNING"))
        return []
    rows, now_us, is_shown = list[Row](), execution.services.now(), execution.access.role.is_superuser
    for found in migration_statuses(catalog, listed, [(slot, ts) for slot, pid in slots if pid is not None], now_us):
        for point, at_us in found.points(now_us):
            texts = (point.finding, point.next_step or None) if is_shown else (HIDDEN, None)
            leader = "dsdb" if found.course.dsdb_leads else "PostgreSQL"
            rows.append((found.database.name, leader, point.topic.value, point.verdict.value, *texts, at_us))
    return rows


async def node_rows(execution: Execution) -> list[Row]:
    """Return a row for each node, as SHOW NODES does."""
    nodes = await execution.services.cluster.nodes()
    return [
        (node.node_id, node.address, node.is_live, node.ranges, node.leases, node.locality, node.state, node.behind, node.version)
        for node in nodes
    ]


def replicas_text(replicas: Sequence[int]) -> str:
    """Return a list of node ids, spelled as an array in PostgreSQL."""
    return "{" + ",".join(map(str, replicas)) + "}"


async def _range_rows(execution: Execution, row_of: Callable[[RangeInfo, str | None, str | None, str, str], Row]) -> list[Row]:
    """Return a row for each range.  Lets other tasks run, because there may be thousands.

    row_of: makes a row of a range, its database, its table, and its bounds as texts.
    """
    viewer = Viewer(execution)
    names = TableNames(viewer)
    rows = []
    end_key, end = KEY_MIN, "/min"
    for number, info in enumerate(await execution.services.cluster.ranges(EVERYTHING), start=1):
        start = end if info.start_key == end_key else bound_text(info.start_key, viewer)
        end_key, end = info.end_key, bound_text(info.end_key, viewer)
        rows.append(row_of(info, *names.only_one(Span(info.start_key, info.end_key)), start, end))
        if number % PAUSE_ROWS == 0:
            await turn()
    return rows


async def _ranges(execution: Execution) -> list[Row]:
    notes = await execution.services.steering.range_notes()

    def row_of(info: RangeInfo, database: str | None, table: str | None, start: str, end: str) -> Row:
        requests_per_s = None if info.requests_per_s is None else round(info.requests_per_s, 1)
        replicas, quarantined = replicas_text(info.replicas), replicas_text(info.quarantined)
        load = (info.size_bytes, requests_per_s, info.blocks, *notes.get(info.range_id, NO_NOTE))
        return (info.range_id, database, table, start, end, info.leaseholder, replicas, quarantined, *load)

    return await _range_rows(execution, row_of)


async def _table_ranges(execution: Execution) -> list[Row]:
    """Count the ranges of each table with its indexes.  The bytes are those of the ranges that it does not share."""
    catalog, ranges = execution.catalog, await execution.services.cluster.ranges(EVERYTHING)
    starts = [info.start_key for info in ranges]
    tables = [(database, table) for database in catalog.databases() for table in catalog.tables(database.database_id) if not table.is_view]
    spans = [prefix_span(table_prefix(table.database_id, table.table_id)) for _, table in tables]
    places = [range(max(bisect_right(starts, span.start) - 1, 0), bisect_left(starts, span.end)) for span in spans]
    users = Counter([0, *(at for place in places for at in place)])  # the first range also has the cluster's own data
    rows: list[Row] = []
    for (database, table), place in zip(tables, places):
        own = [ranges[at].size_bytes or 0 for at in place if users[at] == 1]
        rows.append((database.name, schema_name(catalog, table), table.name, len(place), len(place) - len(own), sum(own) if own else None))
    return rows


async def _settings(execution: Execution) -> list[Row]:
    own: list[Row] = []
    for name, value in execution.session.shown_settings():
        kind = SETTINGS.get(name)
        description, default = (None, None) if kind is None else (kind.description, kind.shown(kind.default))
        own.append((name, value, description, "session", default))
    try:
        shared = await cluster_setting_rows(execution)
    except PortError as error:
        execution.attempt.notices.append(Notice(f"the settings of the cluster are missing: {error}", "01000", "WARNING"))
        return own
    return own + [(name, value, description, "cluster", default) for name, value, default, description in shared]


async def _leases(execution: Execution) -> list[Row]:
    def row_of(info: RangeInfo, database: str | None, table: str | None, start: str, end: str) -> Row:
        requests_per_s = None if info.requests_per_s is None else round(info.requests_per_s, 1)
        return (info.range_id, database, table, info.leaseholder, start, end, requests_per_s)

    return [row for row in await _range_rows(execution, row_of) if row[3] is not None]


async def _transactions(execution: Execution) -> list[Row]:
    found = await answers_of(execution.services.cluster.transactions(), execution)
    viewer = Viewer(execution)
    return [
        (
            info.node_id,
            info.session_id,
            None if info.attempt is None else info.attempt.hex(),
            info.started_us,
            info.state,
            info.statement if viewer.may_watch(info.user) else HIDDEN,
            None if info.read_timestamp is None else to_milliseconds(info.read_timestamp) * 1000,
            info.writes,
            info.bytes,
            process_id(info.node_id, info.session_id),
        )
        for info in found
    ]


async def _sessions(execution: Execution) -> list[Row]:
    found = await answers_of(execution.services.cluster.sessions(), execution)
    viewer = Viewer(execution)
    return [
        (
            info.pid,
            info.node_id,
            info.session_id,
            info.user,
            info.database,
            info.application,
            info.opened_us,
            info.state,
            info.since_us,
            info.statement if viewer.may_watch(info.user) else HIDDEN,
            *_time_values(info.times, info.user, viewer),
            *_progress_values(info.progress if viewer.may_watch(info.user) else None),
        )
        for info in found
    ]


def _progress_values(progress: StageProgress | None) -> Row:
    if progress is None or not progress.stages:
        return (None,) * 5
    return progress.stages, progress.stages_done, progress.tasks, progress.tasks_done, progress.rows_read


async def _slow_statements(execution: Execution) -> list[Row]:
    found = await answers_of(execution.services.cluster.slow_statements(), execution)
    viewer = Viewer(execution)
    return [
        (
            info.node_id,
            info.user,
            info.database,
            *((info.statement, info.parameters) if viewer.may_watch(info.user) else (HIDDEN, None)),
            info.runs,
            info.worst_ms,
            info.mean_ms,
            info.last_us,
            *_time_values(info.times, info.user, viewer),
        )
        for info in found
    ]


def _time_values(times: Times | None, user: str, viewer: Viewer) -> Row:
    """Return TIME_COLUMNS for a statement of a user."""
    values: Row = ()
    if times is not None and viewer.may_watch(user):
        values = (*[round(seconds * 1000, 3) for seconds in times.parts().values()], times.round_trips)
        for each, _ in viewer.shown_times(times).blockers[:1]:
            values += (each.lock_type, each.pid, *((each.user, each.application, each.statement) if each.user else ()))
    return (*values, *[None] * (len(TIME_COLUMNS) - len(values)))


async def _statement_statistics(execution: Execution) -> list[Row]:
    found = await answers_of(execution.services.cluster.statements(), execution)
    viewer = Viewer(execution)
    return [
        (
            info.node_id,
            info.user,
            info.database,
            info.statement if viewer.may_watch(info.user) else HIDDEN,
            info.runs,
            info.errors,
            info.total_ms,
            info.mean_ms,
            info.worst_ms,
            info.last_us,
            *((info.example, info.parameters) if viewer.may_watch(info.user) else (None, None)),
        )
        for info in found
    ]


async def _node_history(execution: Execution) -> list[Row]:
    found = await answers_of(execution.services.cluster.history(), execution)
    return [
        (
            *(sample.node_id, sample.ended_us, round(sample.seconds, 3)),
            *(sum([count for _, _, count in sample.latencies]), msgspec.json.encode(sample.latencies).decode()),
            *(sample.conflicts, sample.restarts, round(sample.processor_s, 4), sample.memory_bytes, sample.disk_bytes, sample.free_bytes),
        )
        for sample in found
    ]


async def _audit(execution: Execution) -> list[Row]:
    check_superuser(execution.access, "read the audit log")
    found = await answers_of(execution.services.cluster.audit(), execution)
    return [msgspec.structs.astuple(event) for event in found]


async def _events(execution: Execution) -> list[Row]:
    events, viewer = await execution.services.cluster.events(), Viewer(execution)
    # Reasons for splits contain keys.
    return [
        (
            event.event_id,
            event.at_us,
            event.kind,
            event.range_id,
            event_text(event.what, viewer) if viewer.sees_all else HIDDEN,
            event.is_done,
        )
        for event in events
    ]


async def _locks(execution: Execution) -> list[Row]:
    found = await answers_of(execution.services.cluster.locks(), execution)
    names = TableNames(Viewer(execution))
    return [
        (info.range_id, *names.of_row(info.key), info.holder.hex(), info.holder_node, info.since_us, info.waiters, _words(info.strength))
        for info in found
    ]


def _words(strength: LockStrength) -> str:
    return strength.name.lower().replace("_", " ")


_TABLES: dict[str, Callable[[Execution], Awaitable[Sequence[Row]]]] = {
    "audit": _audit,
    "events": _events,
    "jobs": job_rows,
    "leases": _leases,
    "locks": _locks,
    "migrations": migration_rows,
    "node_history": _node_history,
    "nodes": node_rows,
    "placements": placement_rows,
    "range_settings": range_settings_rows,
    "ranges": _ranges,
    "region_survival": survival_rows,
    "sessions": _sessions,
    "settings": _settings,
    "slow_statements": _slow_statements,
    "statement_statistics": _statement_statistics,
    "stores": store_rows,
    "subscriptions": subscription_rows,
    "table_ranges": _table_ranges,
    "table_statistics": statistics_rows,
    "transactions": _transactions,
}
