"""Rows of the pg_stat and pg_statio views that show counters or progress, summed over all nodes.

Invariants:
- A notice names each node whose counts are missing.
- A count of something that never happens in dsdb is 0.  One that dsdb does not keep, such as that of pages, is NULL.
- Views that are not listed here are empty: those of replication, of functions, and of the tables of the catalogue.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial

from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import index_oids, object_oid
from dsdb.sql.catalog.predefined_roles import READ_ALL_STATS
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Index, Wanted, relation_oid
from dsdb.sql.pg_catalog.postgres.activity_rows import all_sessions, warn
from dsdb.sql.pg_catalog.redaction import Viewer
from dsdb.sql.ports.counters import PRIMARY, Command, CountsRequest, DatabaseCounts, IndexCounts, NodeCounts, Progress, TableCounts
from dsdb.sql.session.context.counts import base_of

_View = Callable[[CatalogView, Wanted], Awaitable[list[Fields]]]


async def _reports(view: CatalogView, *, has_tables: bool = False) -> list[NodeCounts]:
    request = CountsRequest(database_id=view.database.database_id if has_tables else None)
    reports, missing = await view.execution.services.cluster.counts(request)
    warn(view, missing)
    return reports


def _zeros(names: str) -> Fields:
    return dict.fromkeys(names.split(), 0)


# ---- Databases ----


async def _database_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    sessions, reports = Counter(info.database for info in await all_sessions(view)), await _reports(view)
    started_us, stored = max([report.started_us for report in reports], default=0), view.catalog.databases()
    databases = stored if view.database in stored else (*stored, view.database)
    sums = {database.database_id: DatabaseCounts(database.database_id, started_us) for database in databases}
    for counts in [counts for report in reports for counts in report.databases if counts.database_id in sums]:
        sums[counts.database_id].add(counts)
    return [
        {"datid": object_oid(each.database_id), "datname": each.name, "numbackends": sessions[each.name], **_work(sums[each.database_id])}
        for each in databases
    ]


def _work(counts: DatabaseCounts) -> Fields:
    return {
        "xact_commit": counts.commits,
        "xact_rollback": counts.rollbacks,
        "tup_returned": counts.returned,
        "tup_fetched": counts.fetched,
        "tup_inserted": counts.inserted,
        "tup_updated": counts.updated,
        "tup_deleted": counts.deleted,
        "conflicts": 0,  # with the recovery of a standby
        "deadlocks": counts.deadlocks,
        "blk_read_time": 0.0,  # as without track_io_timing
        "blk_write_time": 0.0,
        "session_time": round(counts.session_s * 1000, 3),
        "active_time": round(counts.active_s * 1000, 3),
        "idle_in_transaction_time": round(counts.idle_in_transaction_s * 1000, 3),
        "sessions": counts.sessions,
        "sessions_abandoned": counts.abandoned,
        "sessions_fatal": counts.fatal,
        "sessions_killed": counts.killed,
        **_zeros("parallel_workers_to_launch parallel_workers_launched"),
        "stats_reset": counts.since_us,
    }


async def _conflict_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    none = _zeros("confl_tablespace confl_lock confl_snapshot confl_bufferpin confl_deadlock confl_active_logicalslot")
    return [none | {"datid": object_oid(each.database_id), "datname": each.name} for each in view.catalog.databases()]


# ---- Tables, indexes and sequences ----


def _tables(view: CatalogView, wanted: Wanted) -> Iterator[TableDescriptor]:
    found = view.wanted_relations(wanted, "relid", "relname")
    return (table for table in found if isinstance(table, TableDescriptor) and not is_virtual(table) and not table.is_view)


def _names(view: CatalogView, relation: TableDescriptor | SequenceDescriptor) -> Fields:
    return {"relid": relation_oid(relation), "schemaname": view.schema_name(relation), "relname": relation.name}


def _index_names(view: CatalogView, found: Index) -> Fields:
    return _names(view, found.table) | {"indexrelid": found.oid, "indexrelname": found.index.name}


async def _counted_tables(view: CatalogView, wanted: Wanted) -> Iterator[tuple[TableDescriptor, list[TableCounts]]]:
    """Return the tables, each with the counts of the nodes that have used it."""
    found: dict[int, list[TableCounts]] = {}
    for report in await _reports(view, has_tables=True):
        for counts in report.tables:
            found.setdefault(counts.table_id, []).append(counts)
    return ((table, found.get(table.table_id, [])) for table in _tables(view, wanted))


def _sum(table: TableDescriptor, parts: Sequence[TableCounts]) -> TableCounts:
    total = TableCounts(table.table_id, table.database_id)
    for counts in parts:
        total.add(counts)
    return total


def _of_index(counts: TableCounts, found: Index) -> IndexCounts:
    return counts.indexes.get(PRIMARY if found.is_primary else found.index.index_id) or IndexCounts()


def _uses(view: CatalogView, table: TableDescriptor, counts: TableCounts) -> Fields:
    indexes = [_of_index(counts, found) for found in view.indexes_of(table)]
    return _names(view, table) | {
        "seq_scan": counts.scans,
        "seq_tup_read": counts.scanned_rows,
        "idx_scan": sum([index.scans for index in indexes]) if indexes else None,
        "idx_tup_fetch": sum([index.rows for index in indexes]) if indexes else None,
        "n_tup_ins": counts.inserted,
        "n_tup_upd": counts.updated,
        "n_tup_del": counts.deleted,
        "n_tup_hot_upd": 0,
        "n_tup_newpage_upd": 0,
    }


async def _table_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    rows: list[Fields] = []
    for table, parts in await _counted_tables(view, wanted):
        counts, known = _sum(table, parts), view.execution.services.statistics.peek(table)
        since = [part for part in parts if part.base == base_of(table, known)]
        estimates: Fields = {
            "n_live_tup": max((0 if known is None else known.rows) + sum([part.added for part in since]), 0),
            "n_mod_since_analyze": sum([part.changed for part in since]),
            "last_analyze": counts.analyzed_us or None,
            "last_autoanalyze": None if known is None or known.made_us <= counts.analyzed_us else known.made_us,
            "analyze_count": counts.analyzes,
            "autoanalyze_count": counts.renewals,
            "total_vacuum_time": 0.0,
            "total_autovacuum_time": 0.0,
        }
        rows.append(_uses(view, table, counts) | estimates | _zeros("vacuum_count autovacuum_count"))
    return rows


async def _transaction_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    transaction = view.execution.session.transaction
    known = {} if transaction is None else transaction.counts
    if transaction is not None:
        transaction.scans.move_to(known)
    return [_uses(view, table, known.get(table.table_id) or _sum(table, ())) for table in _tables(view, wanted)]


async def _index_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    rows: list[Fields] = []
    for table, parts in await _counted_tables(view, wanted):
        counts = _sum(table, parts)
        for found in view.indexes_of(table):
            own = _of_index(counts, found)
            rows.append(_index_names(view, found) | {"idx_scan": own.scans, "idx_tup_read": own.entries, "idx_tup_fetch": own.rows})
    return rows


async def _table_page_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    return [_names(view, table) for table in _tables(view, wanted)]


async def _index_page_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    return [_index_names(view, found) for table in _tables(view, wanted) for found in view.indexes_of(table)]


async def _sequence_page_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    return [_names(view, found) for found in view.wanted_relations(wanted, "relid", "relname") if isinstance(found, SequenceDescriptor)]


# ---- Progress ----


async def _progress_rows(commands: Sequence[Command], view: CatalogView, _: Wanted) -> list[Fields]:
    """Return the running commands of some kinds.  As in PostgreSQL, a user sees no details of those of others."""
    running = [progress for report in await _reports(view) for progress in report.running if progress.command in commands]
    viewer, sees_all = Viewer(view.execution), view.access.has_role(READ_ALL_STATS)
    own = {info.pid for info in await all_sessions(view) if viewer.may_watch(info.user)} if running and not sees_all else set()
    rows: list[Fields] = []
    for progress in running:
        database = view.catalog.database(progress.database)
        oid = None if database is None else object_oid(database.database_id)
        place: Fields = {"pid": progress.pid, "datid": oid, "datname": progress.database}
        rows.append(place | _details(view, progress) if sees_all or progress.pid in own else place)
    return rows


def _details(view: CatalogView, progress: Progress) -> Fields:
    """Return the columns of all three views of progress."""
    table = view.catalog.table_by_id(progress.table_id)
    known = None if table is None else view.execution.services.statistics.peek(table)
    # An index outside a transaction block is in the catalogue during its build, which blocks no writer.
    index_oid = 0 if table is None else index_oids(table).get(progress.index_id, 0)
    return _zeros(_ABSENT_PARTS) | {
        "relid": progress.table_id and object_oid(progress.table_id),
        "index_relid": index_oid,
        "command": f"{progress.command} CONCURRENTLY" if index_oid else progress.command,
        "phase": progress.phase,
        "type": "PIPE",
        "tuples_total": 0 if known is None else known.rows,
        "tuples_done": progress.rows,
        "tuples_processed": progress.rows,
    }


_ABSENT_PARTS = """
    lockers_total lockers_done current_locker_pid blocks_total blocks_done partitions_total partitions_done bytes_total tuples_excluded
    sample_blks_total sample_blks_scanned ext_stats_total ext_stats_computed child_tables_total child_tables_done current_child_table_relid
"""


# ---- Processes that dsdb lacks ----


def _one_row(row: Fields) -> _View:
    async def rows(view: CatalogView, _: Wanted) -> list[Fields]:
        return [row | {"stats_reset": view.execution.services.started_us}]

    return rows


_BUFFERS = "buffers_checkpoint buffers_clean maxwritten_clean buffers_backend buffers_backend_fsync buffers_alloc"
_CHECKPOINTS = "num_timed num_requested num_done restartpoints_timed restartpoints_req restartpoints_done buffers_written slru_written"
_NO_TIMES: Fields = {"checkpoint_write_time": 0.0, "checkpoint_sync_time": 0.0, "write_time": 0.0, "sync_time": 0.0}


COUNTER_VIEWS: Mapping[str, _View] = {
    "pg_stat_archiver": _one_row(_zeros("archived_count failed_count")),
    "pg_stat_bgwriter": _one_row(_zeros(f"checkpoints_timed checkpoints_req {_BUFFERS}") | _NO_TIMES),
    "pg_stat_checkpointer": _one_row(_zeros(_CHECKPOINTS) | _NO_TIMES),
    "pg_stat_database": _database_rows,
    "pg_stat_database_conflicts": _conflict_rows,
    "pg_stat_progress_analyze": partial(_progress_rows, [Command.ANALYZE]),
    "pg_stat_progress_copy": partial(_progress_rows, [Command.COPY_FROM, Command.COPY_TO]),
    "pg_stat_progress_create_index": partial(_progress_rows, [Command.CREATE_INDEX]),
    "pg_stat_recovery_prefetch": _one_row(_zeros("prefetch hit skip_init skip_new skip_fpw skip_rep wal_distance block_distance io_depth")),
    "pg_stat_wal": _one_row({}),
    **{
        name.format(scope): rows
        for scope in ("all", "user")
        for name, rows in {
            "pg_stat_{}_indexes": _index_rows,
            "pg_stat_{}_tables": _table_rows,
            "pg_stat_xact_{}_tables": _transaction_rows,
            "pg_statio_{}_indexes": _index_page_rows,
            "pg_statio_{}_sequences": _sequence_page_rows,
            "pg_statio_{}_tables": _table_page_rows,
        }.items()
    },
}
"""By name."""
