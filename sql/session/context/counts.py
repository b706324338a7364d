"""Counts the reads and writes of statements, for the pg_stat views: at their node, and for pg_stat_xact_* in their transaction block.

Invariants:
- Work counts when it is done, also if it is then rolled back or repeated.  Only the estimates of a table's rows wait for the commit.
- A short speculative attempt or latched run that fails takes its counts back, because it may fail without any other client.

Not here: the counters (`dsdb.sql.ports.counters`), and the times of sessions (`dsdb.session.session`).
"""

from collections.abc import Sequence

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.published_cuts import note_write
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.counters import PRIMARY, DatabaseCounts, TableCounts
from dsdb.sql.ports.transactions import DeadlockError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.attempt import SPECULATION_PAUSES_MAX
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statistics.table import TableStatistics

_DEADLOCK = "40P01"


def _counts_of(table: TableDescriptor, execution: Execution) -> Sequence[TableCounts]:
    """Return the counts of a table at the node, and in the open transaction if there is one."""
    counters, transaction = execution.services.cluster.counters, execution.session.transaction
    of_node = counters.tables.get(table.table_id) or counters.of_table(table.table_id, table.database_id)
    if transaction is None:
        return (of_node,)
    known = transaction.counts
    return of_node, known.get(table.table_id) or known.setdefault(table.table_id, TableCounts(table.table_id, table.database_id))


class ScanCounter:
    """Counts the reads of a table by some of its indexes, which may be the primary one; without any, its sequential scans.

    is_covering: they fetch no rows from the table.
    """

    __slots__ = ("_path",)

    def __init__(self, table: TableDescriptor, indexes: Sequence[IndexDescriptor], *, is_covering: bool = False) -> None:
        # Users do not know the primary index of a table without a primary key.
        shown = [index.index_id for index in indexes if index.index_id != table.rows_id or not table.has_hidden_key(table.primary)]
        index_ids = tuple([PRIMARY if index_id == table.rows_id else index_id for index_id in dict.fromkeys(shown)])
        self._path = table.table_id, table.database_id, index_ids, is_covering

    def note(self, execution: Execution, scans: int, rows: int) -> None:
        """Count scans that begin, and rows or entries that were read."""
        counts = execution.services.cluster.counters.scans[self._path]
        counts.scans += scans
        counts.entries += rows
        tentative = execution.session.tentative_counts if execution.attempt.pauses < SPECULATION_PAUSES_MAX else None
        if tentative is not None:
            tentative += (counts, "scans", scans), (counts, "entries", rows)
        if (transaction := execution.session.transaction) is not None:
            counts = transaction.scans[self._path]
            counts.scans += scans
            counts.entries += rows
            if tentative is not None:
                tentative += (counts, "scans", scans), (counts, "entries", rows)


def count_changes(
    execution: Execution, table: TableDescriptor, rows: int, inserted: int = 0, deleted: int = 0, *, is_shown: bool = True
) -> None:
    """Note that a statement has changed rows of a table.  Those that it has neither inserted nor deleted are updated.

    is_shown: False for the rows of a rewrite or a restore, which count only for the table's statistics.
    """
    if rows and is_shown and execution.draft is not None:
        note_write(execution.draft, table)
    execution.attempt.written.add(table.table_id)
    if execution.caller is not None:
        for outer in execution.caller.outwards():
            outer.written_by_nested |= {table.table_id}
    if execution.attempt.is_replay or table.is_view:
        return
    execution.services.statistics.note_changes(table.table_id, rows)
    if rows and table.schema_id != execution.catalog.temporary_schema_id:
        execution.session.added_rows.add(table, rows, inserted - deleted)
    elif rows:
        execution.session.added_rows.add_temporary(table, inserted - deleted)
    updated, tentative = rows - inserted - deleted, execution.session.tentative_counts
    for counts in _counts_of(table, execution) if is_shown else ():
        counts.inserted += inserted
        counts.updated += updated
        counts.deleted += deleted
        if tentative is not None and execution.attempt.pauses < SPECULATION_PAUSES_MAX:
            tentative += (counts, "inserted", inserted), (counts, "updated", updated), (counts, "deleted", deleted)


def undo_tentative_counts(session: SessionState) -> None:
    """Take back the counts of a failed speculative attempt or latched run.  Scans that a view has shown meanwhile stay."""
    for counts, field, amount in session.tentative_counts or ():
        setattr(counts, field, getattr(counts, field) - amount)
    session.tentative_counts = None


def note_job_rows(execution: Execution, rows: int) -> None:
    """Count rows that were read, if a job runs the statement."""
    transaction = execution.session.transaction
    if transaction is not None and transaction.job is not None:
        transaction.job.note(rows)


def base_of(table: TableDescriptor, known: TableStatistics | None) -> tuple[int, int]:
    """Return `TableCounts.base` for a table and its statistics."""
    return table.rows_id, 0 if known is None else known.made_us


def report_committed(session: SessionState, services: Services) -> None:
    """Hand over the rows that a session's commit has changed, for the statistics of their tables, and end its id."""
    if session.open_ids:
        services.end_ids(session)
    for table, changed, added in session.added_rows.take():
        if added:
            services.growth.note_growth(table, added)
        counts = services.cluster.counters.of_table(table.table_id, table.database_id)
        base = base_of(table, services.statistics.peek(table))
        if counts.base != base:
            counts.base, counts.changed, counts.added = base, 0, 0
        counts.changed += changed
        counts.added += added


def database_counts(session: SessionState, services: Services) -> DatabaseCounts | None:
    """Return the counts of a session's database, None if that does not exist.  Forget those of dropped objects if they are many."""
    counters, catalog = services.cluster.counters, services.catalogs.newest
    if catalog is None or (database := catalog.database(session.database)) is None:
        return None
    if counters.is_crowded:
        counters.forget_dropped(catalog.table_by_id, lambda number: catalog.descriptor("database", number))
    return counters.of_database(database.database_id)


def count_transaction(session: SessionState, services: Services, is_committed: bool) -> None:
    """Count the end of a client's transaction, or of its statement outside one."""
    session.ended_transactions += 1
    if (counts := session.epoch.counts or database_counts(session, services)) is not None:
        if is_committed:
            counts.commits += 1
        else:
            counts.rollbacks += 1


def count_error(session: SessionState, services: Services, error: SqlError) -> None:
    """Count the error of a statement if it is due to a deadlock, whichever SQLSTATE the session's mode gives that."""
    is_deadlock = error.sqlstate == _DEADLOCK or isinstance(error.__cause__, DeadlockError)
    if is_deadlock and (counts := database_counts(session, services)) is not None:
        counts.deadlocks += 1
