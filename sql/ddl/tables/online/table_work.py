"""Backfills and validates the new indexes, columns and constraints of a table, which statements already maintain.

    Work (`catalog.transition`) ─┬ an index      `index_backfill`, `index_correction`
                                 ├ a column      `column_backfill`
                                 └ a constraint  its columns of all rows (`chunks`) ─▶ the error of a row that violates it

Invariants:
- Work may be repeated, and then changes nothing.
"""

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from functools import cached_property
from itertools import chain, pairwise
from operator import itemgetter

import pyarrow as pa

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_generated, bind_index
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyDescriptor,
    IndexDescriptor,
    IndexState,
    TableDescriptor,
)
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.catalog.transition import Work, WorkKind
from dsdb.sql.ddl.tables.online.chunks import ChunkRunner, positions_in, ranges_of, read_rows, read_span, sliced_rows
from dsdb.sql.ddl.tables.online.column_backfill import ColumnBackfill
from dsdb.sql.ddl.tables.online.index_backfill import load_index
from dsdb.sql.ddl.tables.online.index_correction import correct_index
from dsdb.sql.ddl.tables.online.violations import error_of_old_row
from dsdb.sql.errors import (
    CheckViolationError,
    FeatureNotSupportedError,
    InvalidParameterError,
    NotNullViolationError,
    SqlError,
    concerning,
)
from dsdb.sql.execute.writes.foreign_keys import check_parents
from dsdb.sql.execute.writes.unique_keys import all_duplicates, duplicate_entry
from dsdb.sql.ports.counters import Command, Counters, Progress
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.slices import pause
from dsdb.sql.session.context.port_failures import with_names_for_ids
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.column_changes import first_of_each
from dsdb.sql.table.exclusion.entries import ExclusionEntries
from dsdb.sql.table.exclusion.search import any_conflict
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.violations import unique_violation
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp

_BUILDING, _VALIDATING = "building index", "index validation: scanning table"
_PHASES = {WorkKind.LOAD_INDEX: _BUILDING, WorkKind.FILL_INDEX: _BUILDING, WorkKind.VALIDATE_INDEX: _VALIDATING}


class TableWork:
    """Does work on one version of a table."""

    def __init__(
        self,
        table: TableDescriptor,
        binder: StatementBinder,
        services: Services,
        runner: ChunkRunner,
        since: Timestamp | None = None,
        stored: Sequence[bytes] | None = None,
    ) -> None:
        """since: a timestamp before this node loaded the new indexes.

        stored: all rows, if they are few and a transaction block has read them.
        """
        self._since = since
        self._table = table
        self._binder = binder
        self._services = services
        self._runner = runner
        self._stored = stored

    @cached_property
    def _target(self) -> WriteTarget:
        return WriteTarget(self._table, self._binder.database.name)

    async def do(self, work: Work) -> None:
        """Do one piece of work.  Raises SqlErrors about the first row that is wrong, PortError."""
        with index_progress(work, self._binder.database.name, self._table.table_id, self._runner, self._services.cluster.counters):
            try:
                await self._do(work)
            except SqlError as error:
                # The new index will not be in the catalogue in which the statement ends.
                error.detail = error.detail and with_names_for_ids(error.detail, self._table, self._binder.catalog)
                raise

    async def _do(self, work: Work) -> None:
        runner = self._runner
        match work.kind:
            case WorkKind.LOAD_INDEX:
                if not runner.is_txn_block:  # there, the next work loads it
                    await load_index(self._target, int(work.object), self._binder, self._services, runner)
            case WorkKind.FILL_INDEX:
                if self._stored is not None and not self._index(int(work.object)).method:
                    await self._write_entries(self._index(int(work.object)), self._few_rows(self._stored))
                elif runner.is_txn_block:
                    await load_index(self._target, int(work.object), self._binder, self._services, runner)
                elif self._index(int(work.object)).refuses_rows:
                    # It must be complete before it is enforced.  Other indexes are corrected by their validation, which follows next.
                    await self._correct_index(int(work.object))
            case WorkKind.FILL_COLUMN:
                await ColumnBackfill(self._target, int(work.object), self._binder, self._services, runner).run()
            case WorkKind.VALIDATE_INDEX:
                if not runner.is_txn_block:
                    await self._correct_index(int(work.object))
                await self._validate_rule(self._index(int(work.object)))
            case WorkKind.VALIDATE_CHECK:
                await self._validate_check(next(check for check in self._table.checks if check.name == work.object))
            case WorkKind.VALIDATE_FOREIGN_KEY:
                await self._validate_foreign_key(next(key for key in self._table.foreign_keys if key.name == work.object))
            case _:
                raise FeatureNotSupportedError(f"{work.kind} is not supported")

    def _index(self, index_id: int) -> IndexDescriptor:
        index = self._table.index(index_id)
        assert index is not None, "work on an index of the table"
        return index

    def _few_rows(self, stored: Sequence[bytes]) -> list[Row]:
        self._runner.note(len(stored))
        return list(map(self._target.rows.decode, stored))

    async def _write_entries(self, index: IndexDescriptor, rows: Sequence[Row]) -> None:
        """Fill an ordered index from all rows of its table."""
        entries = bind_index(index, self._target, self._binder)
        keyed = sorted([(entries.rows.key(entry), entry) for row in rows for entry in entries.entries(row)], key=itemgetter(0))
        for (before, _), (key, entry) in pairwise(keyed):
            if key == before:
                raise error_of_old_row(unique_violation(entries.rows, [entry[at] for at in entries.rows.key_positions]))

        async def write(txn: Transaction) -> None:
            for key, entry in keyed:
                txn.put(key, entries.rows.value(entry))

        await self._runner.run(write)

    async def _correct_index(self, index_id: int) -> None:
        # An enforced index has been corrected before.
        since = self._since if self._index(index_id).state < IndexState.ENFORCED else None
        await correct_index(self._target, index_id, self._binder, self._services, self._runner, since)

    async def _validate_rule(self, index: IndexDescriptor) -> None:
        """Look for conflicts in the complete index of an EXCLUDE or DEFERRABLE constraint, which has taken them without an error."""
        if index.has_period:
            await self._validate_check(self._table.period_check(index))
        if index.exclusion:
            bound = bind_index(index, self._target, self._binder)
            assert isinstance(bound, ExclusionEntries), index
            if (conflict := await any_conflict(bound.rule, None, self._runner.reader())) is not None:
                raise error_of_old_row(bound.rule.violation(conflict.existing, conflict.new))
        elif index.is_deferrable:
            entries = bind_index(index, self._target, self._binder).rows
            if found := await all_duplicates(entries, self._runner.reader(), limit=1):
                raise error_of_old_row(duplicate_entry(entries, found[0]))

    async def _validate_check(self, check: CheckDescriptor) -> None:
        """Check all rows against one constraint."""
        table, target = self._table, self._target
        if check.not_null is not None:
            await self._validate_not_null(table.column_by_id(check.not_null))
            return
        holds = self._binder.compile(self._binder.bind_stored(check.expression, Use.CHECK, table, target.stored_scope), target.columns)

        def check_row(row: Row, values: Sequence[Datum]) -> None:
            if holds(row, values) is False:
                raise error_of_old_row(concerning(CheckViolationError("a row violates it"), table, constraint=check.name))

        await self.check_rows(check_row, positions_in(table, [check.expression]))

    async def _validate_not_null(self, column: ColumnDescriptor) -> None:
        position = self._table.columns.index(column)
        error = error_of_old_row(concerning(NotNullViolationError("a row has NULL"), self._table, column=column.name))
        if column.is_virtual and column.generated:
            compute = bind_generated(column, self._target, self._binder)

            def check_row(row: Row, values: Sequence[Datum]) -> None:
                if compute(row, values) is None:
                    raise error

            await self.check_rows(check_row, positions_in(self._table, [column.generated]))
            return
        async with aclosing(self._batches([position])) as batches:
            async for batch in batches:
                if batch.column(position).null_count:
                    raise error

    async def _batches(self, positions: Sequence[int]) -> AsyncGenerator[pa.RecordBatch]:
        """Yield all rows, as `read_rows` does."""
        if self._stored is not None:
            self._runner.note(len(self._stored))
            yield self._target.rows.decode_batch(self._stored)
            return
        async with aclosing(read_rows(self._target.rows, positions, self._services, self._runner)) as batches:
            async for batch in batches:
                yield batch

    async def check_rows(self, check: Callable[[Row, Sequence[Datum]], object], positions: Sequence[int]) -> None:
        """Call a function with each row of the table, and the statement's values.  positions: of the columns that it reads."""
        rows, values = self._target.rows, self._runner.values
        async with aclosing(self._batches(positions)) as batches:
            async for batch in batches:
                for part in sliced_rows(rows, batch, positions):
                    for row in part:
                        check(row, values)
                    await pause(part)

    async def _validate_foreign_key(self, key: ForeignKeyDescriptor) -> None:
        """Check the distinct values of each range, at the timestamp at which they were read."""
        rows, present = self._target.rows, set[bytes]()
        if self._stored is not None:
            await check_parents(self._table, key.name, self._few_rows(self._stored), self._binder.catalog, self._runner.reader(), present)
            return
        # An UPDATE checks only references that it changes.  With a timestamp for each range, it could move a row to one that was passed.
        snapshot = await self._snapshot()
        async with aclosing(ranges_of(rows, self._services, self._runner)) as ranges:
            async for span, _ in ranges:
                try:
                    await self._check_references(key, span, snapshot, present)
                except InvalidParameterError:
                    # A validation that outlasts `version_hold` goes on in the present, or else it could never end.
                    snapshot = await self._snapshot()
                    await self._check_references(key, span, snapshot, present)

    async def _snapshot(self) -> Transaction:
        """Return the block's transaction, or one that stays at the present timestamp."""
        txn = self._runner.reader()
        return txn if self._runner.is_txn_block else self._services.begin(read_ts=await txn.read_timestamp())

    async def _check_references(self, key: ForeignKeyDescriptor, span: Span, txn: Transaction, present: set[bytes]) -> None:
        rows, distinct = self._target.rows, list[pa.RecordBatch]()
        positions = [at for at, column in enumerate(self._table.columns) if column.column_id in key.columns]
        async with aclosing(read_span(rows, positions, span, self._services, txn)) as batches:
            async for batch in batches:
                self._runner.note(batch.num_rows)
                distinct.append(batch.take(first_of_each([batch.column(at) for at in positions])))
        for part in chain.from_iterable(sliced_rows(rows, batch, positions) for batch in distinct):
            await check_parents(self._table, key.name, part, self._binder.catalog, txn, present)
            await pause(part)


@contextmanager
def index_progress(work: Work, database: str, table_id: int, runner: ChunkRunner, counters: Counters) -> Iterator[None]:
    """Show a piece of work, if it concerns an index, with the rows that its chunks read."""
    if work.kind not in _PHASES:
        yield
        return
    note, progress = runner.note, Progress(Command.CREATE_INDEX, database, table_id, int(work.object), _PHASES[work.kind])

    def note_both(rows: int) -> None:
        progress.rows += rows
        note(rows)

    runner.note = note_both
    try:
        with counters.showing(progress):
            yield
    finally:
        runner.note = note
