"""ANALYZE, VACUUM and CHECKPOINT.

ANALYZE collects statistics of tables now.  VACUUM FULL removes the values of dropped columns.  VACUUM does nothing else, because nodes
remove old versions of rows by themselves.  CHECKPOINT only checks the user's right, because a commit returns when most replicas have its
writes on disk.

Not here: how statistics are collected (`dsdb.sql.statistics`), and shown (`dsdb.sql.pg_catalog.system.statistics`).
"""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.predefined_roles import CHECKPOINT
from dsdb.sql.ddl.core.objects import visible_column
from dsdb.sql.ddl.tables.online.chunks import ChangeGoneError
from dsdb.sql.ddl.tables.online.dropped_values import DroppedValueRemoval, layouts_with_dropped_columns
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.parse.admin.analyze import AnalyzeStatement
from dsdb.sql.parse.phrases import OnlyName
from dsdb.sql.ports.counters import Command, Progress
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result

_NOTHING_TO_DO = Notice("VACUUM has nothing to do: old versions of rows are removed in the background")


class AnalyzePlan:
    """A planned ANALYZE or VACUUM.  It works on committed rows only, and takes no part in a transaction."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: AnalyzeStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._tables: list[tuple[TableDescriptor, frozenset[int]]] = []
        """Tables, with the ids of the columns whose distinct values are counted."""
        self._skipped: list[Notice] = []
        for name, columns in statement.tables:
            table = find_table(name, binder.catalog, binder.session)
            if not binder.access.maintains(table):
                verb = "vacuum" if statement.is_vacuum else "analyze"
                self._skipped.append(_skipping(table, f"only its owner can {verb} it"))
                continue
            for each in [table] if isinstance(name, OnlyName) else binder.catalog.family(table.table_id):
                self._tables.append((each, frozenset(visible_column(each, column).column_id for column in columns) or _all_columns(each)))
        if not statement.tables:
            owned = [table for table in binder.catalog.tables(binder.database.database_id) if binder.access.maintains(table)]
            self._tables = [(table, _all_columns(table)) for table in owned]

    async def run(self, execution: Execution) -> Result:
        """Work on one table after the other."""
        statement, notices = self._statement, list(self._skipped)
        stored = [(table, counted) for table, counted in self._tables if table.partition_key is None]
        # A temporary table is not in the shared catalogue, and goes with its session anyway.
        lasting = [table for table, _ in stored if table.schema_id != execution.catalog.temporary_schema_id]
        bloated = [table for table in lasting if statement.is_full and layouts_with_dropped_columns(table)]
        if bloated or statement.collects:
            # This may take long, and must not delay schema changes.
            execution.release_catalog()
        else:
            notices.append(_NOTHING_TO_DO)
        for table in bloated:
            if obstacle := await _remove_dropped_values(table, execution):
                notices.append(_skipping(table, obstacle))
        for table, counted in stored if statement.collects else ():
            await _analyze(table, counted, execution)
        return Result("VACUUM" if statement.is_vacuum else "ANALYZE", row_count=None, notices=tuple(notices))


async def _remove_dropped_values(table: TableDescriptor, execution: Execution) -> str | None:
    """Remove the values of a table's dropped columns.  Return the reason if some may remain."""
    if execution.is_in_txn_block:
        # The transaction may have locked rows, for which the removal would wait forever.
        return "VACUUM FULL removes the values of dropped columns only outside a transaction block"
    try:
        await DroppedValueRemoval(table, execution.services).run()
    except ChangeGoneError:
        return "its schema is being changed"
    return None


async def _analyze(table: TableDescriptor, counted: frozenset[int], execution: Execution) -> None:
    statistics, counters = execution.services.statistics, execution.services.cluster.counters
    # A temporary table gets none, and a new one gets them in the background once it is committed.
    with counters.showing(Progress(Command.ANALYZE, execution.session.database, table.table_id, phase="acquiring sample rows")):
        await statistics.analyze(table, counted)
    if (made := statistics.peek(table)) is not None:
        counts = counters.of_table(table.table_id, table.database_id)
        counts.analyzes, counts.analyzed_us = counts.analyzes + 1, made.made_us


def _skipping(table: TableDescriptor, reason: str) -> Notice:
    return Notice(f'skipping "{table.name}" --- {reason}', "01000", "WARNING")


def _all_columns(table: TableDescriptor) -> frozenset[int]:
    return frozenset(column.column_id for column in table.columns)


class CheckpointPlan:
    """A planned CHECKPOINT."""

    is_writing = is_reading = False

    async def run(self, execution: Execution) -> Result:
        """Check that the user may run it."""
        if not execution.access.has_role(CHECKPOINT):
            raise InsufficientPrivilegeError("must be superuser or have privileges of pg_checkpoint to do CHECKPOINT")
        return Result("CHECKPOINT")
