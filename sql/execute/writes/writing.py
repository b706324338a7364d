"""The state of one run of a write, and what the writes of one statement share.

    operators, engine ─▶ `Execution.txn`, under a `Snapshot` a reader of the transaction: the rows as they were before the statement
    writers           ─▶ `StatementWrites.txn`, the transaction itself: unique keys are checked against the newest rows

Rows are stored when a trigger's function is about to run a statement, which must see them, and else at the source's pace.  So a trigger
that only computes values leaves a write its batches.

Invariants:
- A row is replaced or deleted only as it is stored, so its index entries are those of the old row.  If a nested statement has changed it
  since the source was read, the write fails with 27000.
"""

from collections.abc import AsyncIterator, Awaitable, Collection, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from typing import NamedTuple, Protocol

import msgspec
import pyarrow as pa

from dsdb.sql.duckdb.engine.spool import Spool
from dsdb.sql.errors import SqlError, TriggeredChangeError
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Consumer, Producer, Run
from dsdb.sql.execute.writes.bulk_changes import TableChanges, open_changes
from dsdb.sql.execute.writes.triggers import TableTriggers
from dsdb.sql.plan.operators import Snapshot
from dsdb.sql.ports.transactions import LockStrength, Transaction
from dsdb.sql.session.context.counts import count_changes
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.partitions.levels import Numbers
from dsdb.sql.table.references import ChangedKeys
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import CHECKED_KEYS_MAX, IndexEntries, KeyChanges, TableWriter, WritingStatement


class _StoreError(Exception):
    """Carries the error of an earlier row through a trigger's function, whose handlers must not catch it."""

    def __init__(self, error: SqlError) -> None:
        self.error = error


class LaterWrite(Protocol):
    """A write that buffers its batches until the last one."""

    async def add(self, olds: pa.RecordBatch | None, rows: pa.RecordBatch, leaf_ids: Numbers) -> None:
        """Keep a batch, given the leaf of each row."""

    async def finish(self) -> None:
        """Write all rows."""


class Spooled(NamedTuple):
    """The batches of a write to a partitioned table.  stack: closes their files; writes: by the step that has added them."""

    spool: Spool
    stack: ExitStack
    writes: dict[object, LaterWrite]


class Writing(msgspec.Struct, eq=False):
    """One run of a write: gathers the rows that its steps give it, and stores them together."""

    writer: TableWriter
    triggers: TableTriggers | None
    run: Run
    statement: WritingStatement
    positions: Collection[int] = ()
    """Of the columns that its updates set."""
    reads_first: bool = False
    """Whether new keys are read before they are written, because the statement may have written them, or has decided by their absence."""
    source_rows: int = 0
    """Number of the source's rows before those that the steps now have."""
    count: int = 0
    """Number of the written rows."""
    inserted_count: int = 0
    deleted_count: int = 0
    """Numbers of the inserted and the deleted ones among them."""
    is_counted: bool = True
    """Whether pg_stat_all_tables shows them."""
    pending: KeyChanges = msgspec.field(default_factory=KeyChanges)
    """The writes that wait for `store`."""
    new_keys: list[bytes] = []
    """The primary keys of their rows, if other writes of the statement must know them."""
    changes: TableChanges | None = None
    """Within `by_columns`: takes the batches."""
    whole: "Writing | None" = None
    """Of a leaf's part in the write to a partitioned table: that write."""
    parts: "dict[int, Writing]" = {}
    waiting: "dict[Writing, None]" = {}
    """Of such a write: its parts by the ids of their leaves, and those that have rows to store."""
    spooled: "Spooled | None" = None
    """Within its `by_columns`: takes the batches."""
    _added_keys: set[bytes] = set()
    """Unique keys of the rows that it has inserted without reading them."""
    _is_watched: bool = False
    """Whether a trigger has run statements.  Then each row is stored immediately, so that its error comes before the next trigger."""

    async def fire_before(self, triggers: TableTriggers, command: str, old: Row | None, new: Row | None) -> Row | None:
        """Fire the BEFORE or INSTEAD OF triggers for a row.  Return the row to write or delete; None to skip it."""
        whole = self.whole or self
        if whole._is_watched:
            await whole.store()
        if old is not None and self.is_disturbed:
            await self._check_unchanged([old], "updated")
        try:
            return await triggers.before(command, old, new, self.run.execution, whole._store_for_trigger)
        except _StoreError as carrier:
            raise carrier.error from None

    @contextmanager
    def seen_by_functions(self) -> Iterator[None]:
        """Store the rows whenever a function that the write calls is about to run a statement."""
        execution = self.run.execution
        outside, execution.store_rows = execution.store_rows, self._store_for_trigger
        try:
            yield
        except _StoreError as carrier:
            raise carrier.error from None
        finally:
            execution.store_rows = outside

    async def _store_for_trigger(self) -> None:
        self._is_watched = True
        try:
            await self.store()
        except SqlError as error:
            raise _StoreError(error) from None

    async def store(self, known: Collection[IndexEntries] = ()) -> None:
        """Write the gathered rows.  known: as for `TableWriter.store`."""
        while self.waiting:
            del self.waiting[part := next(iter(self.waiting))]
            await part.store()
        if not (pending := self.pending).writes and not pending.referred:
            return
        self.pending = KeyChanges()
        if self.writer.table.table_id in self.run.execution.written_by_nested:
            await self._check_unchanged(pending.deleted, "deleted")
            await self._check_unchanged(pending.updated, "updated")
            known = ()
        # An AFTER trigger must not fire for a duplicate that only the commit would find.
        reads_first = self.reads_first or (self.triggers is not None and self.triggers.has_after)
        await self.writer.store(pending, self.statement, None if reads_first else self._added_keys, known)

    @asynccontextmanager
    async def by_columns(self, *, deletes: bool = False) -> AsyncIterator[None]:
        """Let the column forms store batches.  deletes: they may delete rows."""
        if self.writer.table.partition_key is not None:
            with ExitStack() as stack:
                spooled = self.spooled = Spooled(self.run.execution.services.engine.spool(), stack, {})
                yield
                self.spooled = None
                for write in spooled.writes.values():
                    await write.finish()
            return
        async with open_changes(
            self.writer, self.run.execution, self.positions, deletes=deletes, statement=self.statement, reads_first=self.reads_first
        ) as self.changes:
            yield
        self.changes = None

    async def finish(self) -> None:
        """Store the remaining rows, and queue the AFTER triggers for the statement."""
        await self.store()
        for part in self.parts.values():
            await part.finish()
        if self.writer.table.partition_key is not None:
            self.run.execution.attempt.written.add(self.writer.table.table_id)
        else:
            counts = self.count, self.inserted_count, self.deleted_count
            count_changes(self.run.execution, self.writer.table, *counts, is_shown=self.is_counted)
        if self.triggers is not None and self.triggers.has_after:
            await self.triggers.end(self.run.execution)

    @property
    def is_disturbed(self) -> bool:
        """Whether nested statements have changed rows of the table."""
        return self.writer.table.table_id in self.run.execution.written_by_nested and not self.writer.table.is_view

    async def _check_unchanged(self, olds: Sequence[Row], verb: str) -> None:
        rows = self.writer.rows
        for begin in range(0, len(olds), CHECKED_KEYS_MAX):
            some = olds[begin : begin + CHECKED_KEYS_MAX]
            for old, stored in zip(some, await self.statement.txn.get(list(map(rows.key, some)))):
                if stored is None or rows.value(rows.decode(stored)) != rows.value(old):
                    raise TriggeredChangeError(
                        f"tuple to be {verb} was already modified by an operation triggered by the current command",
                        hint="Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
                    )


class StatementWrites(msgspec.Struct, eq=False):
    """The writes of one run of a statement.  Implements `WritingStatement`."""

    _execution: Execution
    txn: Transaction
    is_in_block: bool
    row_count: int = 0
    """Rows that the statement itself has changed, without those of its WITH."""
    touched: set[bytes] = set()
    """Old and new primary keys of the changed rows, as far as a write may meet them again."""

    @property
    def changed_keys(self) -> ChangedKeys:
        """See `Execution.changed_keys`."""
        return self._execution.open_queue().keys

    @property
    def is_weak(self) -> bool:
        """See `Execution.is_weak`."""
        return self._execution.is_weak

    async def get_unique(self, keys: Sequence[bytes], strength: LockStrength = LockStrength.NO_KEY_UPDATE) -> list[bytes | None]:
        """Do what `Execution.get_unique` does, but always see the statement's own writes."""
        execution = self._execution
        reader, execution.txn = execution.txn, self.txn
        try:
            return await execution.get_unique(keys, strength)
        finally:
            execution.txn = reader

    def flush(self) -> Awaitable[None]:
        """See `Execution.flush`."""
        return self._execution.flush()

    async def get_for_update(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Do what `Execution.get_for_update` does, but always return the newest rows."""
        stored = await self._execution.get_for_update(keys)
        return stored if self.txn is self._execution.txn else await self.txn.get(keys)


def writes_of(run: Run) -> StatementWrites:
    """Return the writes of a run's statement."""
    writes: StatementWrites | None = run.shared.get(StatementWrites)
    if writes is None:
        writes = run.shared[StatementWrites] = StatementWrites(run.execution, run.execution.txn, run.execution.is_in_block)
    return writes


def compile_snapshot(snapshot: Snapshot, compile_: Compiler) -> Producer:
    """Compile the reads of a statement that could meet its own writes."""
    source = compile_(snapshot.source)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        execution, txn, inner = run.execution, writes_of(run).txn, run.fork()
        with txn.reader() as reader:
            inner.reader = execution.txn = reader
            try:
                return await source(inner, consume, wanted)
            finally:
                execution.txn = txn

    return produce
