"""One run of a write: gathers the keys that its steps give it, checks the unique ones, and puts them into the transaction.

    steps ─▶ `Writing.writes` ─▶ `store`: lock ▸ check unique keys ▸ the transaction's buffer ▸ queue the keys that the rows refer to

Rows are stored when a trigger's function is about to run a statement, which must see them, and else at the source's pace.  So a trigger
that only computes values leaves a write its batches.

A statement checks unique indexes over all its rows: `UPDATE t SET id = id + 1` works.  Outside a transaction block, the commit
checks that new keys are new.  Within one, the keys are read first, because the block goes on after the statement.  Below
SERIALIZABLE, these keys and removed ones are also locked, so that a second writer of a key waits for the outcome of the first.  Keys that
cannot exist are left to the commit in a block too: a hidden row id, and a key that refers to a parent which the transaction has created.

Invariants:
- Two rows that claim the same unique key raise 23505.
- Under a `Snapshot`, operators see the rows as they were before the statement.  Constraints read `Transaction.unmarked`.
- A row is replaced or deleted only as it is stored, so its index entries are those of the old row.  If a nested statement has changed it
  since the source was read, the write fails with 27000.
"""

import enum
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence, Set
from contextlib import ExitStack, asynccontextmanager, contextmanager
from itertools import chain, compress
from typing import TypeAlias

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.duckdb.runtime.spool import Spool, SpoolPart
from dsdb.sql.errors import SqlError, TriggeredChangeError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Consumer, Producer, Run, with_counted
from dsdb.sql.execute.writes.bulk_changes import TableChanges, open_changes, write_keys
from dsdb.sql.execute.writes.touched_keys import TouchedKeys
from dsdb.sql.execute.writes.triggers import TableTriggers
from dsdb.sql.plan.operators import Snapshot
from dsdb.sql.ports.transactions import LockStrength
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.session.context.counts import count_changes
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.partitions.levels import Numbers
from dsdb.sql.table.references import LATEST_KEYS_MAX, NULL, ChangedKeys, Reference
from dsdb.sql.table.skipped_rows import check_not_missed
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import CHECKED_KEYS_MAX, IndexEntries, TableWriter
from dsdb.storage.encoding import references

with deferrable_imports():
    from dsdb.sql.execute.writes.entry_blocks import write_entries
    from dsdb.sql.table.detaching import detach_writes

_WriteLeaf: TypeAlias = "Callable[[int, pa.Table, Writing], Awaitable[None]]"
"""Takes the id of a leaf, and all its rows."""


class _StoreError(Exception):
    """Carries the error of an earlier row through a trigger's function, whose handlers must not catch it."""

    def __init__(self, error: SqlError) -> None:
        self.error = error


class LeafTurn(enum.IntEnum):
    """The order in which spooled rows are written, so that each finds the unique keys that others give up."""

    LEAVING = enum.auto()
    STAYING = enum.auto()
    ARRIVING = enum.auto()


class Spooled:
    """The batches of a write to a partitioned table, by their step and their leaf.  files: closes their files."""

    def __init__(self, spool: Spool, files: ExitStack) -> None:
        self._spool, self._files = spool, files
        self._kept: dict[_WriteLeaf, tuple[SpoolPart, dict[int, list[slice]]]] = {}
        """For each step its rows, and where those of each leaf are."""
        self._counts, self._turns = Counter[_WriteLeaf](), dict[_WriteLeaf, LeafTurn]()

    async def add(self, write: _WriteLeaf, own_turn: LeafTurn, arrays: Sequence[pa.Array], leaf_ids: Numbers) -> None:
        """Keep a batch, given the leaf of each row."""
        self._turns[write] = own_turn
        batch = pa.record_batch(arrays, names=list(map(str, range(len(arrays)))))
        if write not in self._kept:
            self._kept[write] = self._files.enter_context(self._spool.part(batch.schema)), {}
        (part, pieces), (ids, counts) = self._kept[write], np.unique(leaf_ids, return_counts=True)
        await part.add(batch if len(ids) == 1 else batch.take(np.argsort(leaf_ids, kind="stable")))
        for table_id, count in zip(ids.tolist(), counts.tolist()):
            pieces.setdefault(table_id, []).append(slice(self._counts[write], self._counts[write] + count))
            self._counts[write] += count

    async def finish(self, writing: "Writing") -> None:
        """Write all rows."""
        for write in sorted(self._kept, key=self._turns.__getitem__):
            part, pieces = self._kept[write]
            table = await part.finish()
            for table_id in sorted(pieces):
                await write(table_id, pa.concat_tables([table[piece] for piece in pieces[table_id]]), writing)


class Writing(msgspec.Struct, eq=False):
    """The state of the run.  Its steps fill it."""

    writer: TableWriter
    triggers: TableTriggers | None
    positions: Set[int]
    """Of the columns that its updates set."""
    reads_first: bool
    """Whether new keys are read before they are written, because the statement may have written them, or has decided by their absence."""
    run: Run
    source_rows: int = 0
    """Number of the source's rows before those that the steps now have."""
    count: int = 0
    """Number of the written rows."""
    inserted_count: int = 0
    deleted_count: int = 0
    """Numbers of the inserted and the deleted ones among them."""
    is_counted: bool = True
    """Whether pg_stat_all_tables shows them."""
    returned: list[Row] = []
    """The rows for RETURNING."""
    touched: TouchedKeys = msgspec.field(default_factory=TouchedKeys)
    """Old and new primary keys of the rows that the statement has changed, as far as a write may meet them again."""
    held: list[Row] = []
    """Of a write that stores all its changes together: the rows of its source, which count in the statement's memory."""

    # The changes that wait for `store`.
    proposed: list[Row] = []
    """Rows that ON CONFLICT has yet to decide on."""
    writes: dict[bytes, bytes | None] = {}
    """The new value of each key; None deletes it."""
    size_bytes: int = 0
    """Of the new rows among them."""
    claimed: dict[bytes, tuple[IndexEntries, Row, Row | None]] = {}
    """The new unique keys, each with its index, its entry, and its row if that is inserted."""
    freed: dict[bytes, tuple[bytes, ...]] = {}
    """The old unique keys, each with the keys to lock for it below SERIALIZABLE: foreign keys share them, and inserts wait for them."""
    referred: dict[tuple[Reference, bytes], Row] = {}
    """For `ChangedKeys.added`."""
    olds: list[Row] = []
    """The replaced and deleted rows."""
    new_keys: list[bytes] = []
    """The primary keys of the new rows, if other writes of the statement must know them."""

    changes: TableChanges | None = None
    """Within `by_columns`: takes the batches."""
    whole: "Writing | None" = None
    """The write to the partitioned table, if this is the write to one of its leaves."""
    parts: "dict[int, Writing]" = {}
    """The writes to the leaves of a partitioned table, by the ids of the leaves."""
    waiting: "dict[Writing, None]" = {}
    """The parts that have rows to store."""
    spooled: Spooled | None = None
    """Takes the batches of a partitioned table within `by_columns`."""
    of_rules: "dict[str, Writing]" = {}
    """The INSERTs of the table's rules, by the names of these."""
    counts_for_statement: bool = False
    """Whether it is such an INSERT, and takes the place of the statement."""
    lock_found: Callable[[], Awaitable[None]] | None = None
    """While the source is streamed: locks the rows that it has given so far, before their changes are stored."""
    _is_watched: bool = False
    """Whether a trigger has run statements.  Then each row is stored immediately, so that its error comes before the next trigger."""

    async def fire_before(self, triggers: TableTriggers, command: str, old: Row | None, new: Row | None) -> Row | None:
        """Fire the BEFORE or INSTEAD OF triggers for a row.  Return the row to write or delete; None to skip it."""
        whole = self.whole or self
        if whole._is_watched:
            await whole.store()
        if old is not None and self.is_disturbed:
            await self._check_unchanged([old])
        try:
            return await triggers.before(command, old, new, self.run.execution, whole._store_for_trigger)
        except _StoreError as carrier:
            raise carrier.error from None

    @contextmanager
    def seen_by_functions(self, *, is_lazy: bool) -> Iterator[None]:
        """Store the rows whenever a function that the write calls is about to run a statement.

        is_lazy: not for plain queries of other tables.
        """
        execution = self.run.execution
        outside = execution.store_rows, execution.lazily_stored
        execution.store_rows, execution.lazily_stored = self._store_for_trigger, self.writer.table if is_lazy else None
        try:
            yield
        except _StoreError as carrier:
            raise carrier.error from None
        finally:
            execution.store_rows, execution.lazily_stored = outside

    async def _store_for_trigger(self) -> None:
        self._is_watched = True
        try:
            await self.store()
        except SqlError as error:
            raise _StoreError(error) from None

    async def store(self, known: Collection[IndexEntries] = ()) -> None:
        """Check the gathered changes against the rows that remain, and write them.  Raises UniqueViolationError.

        known: indexes in which the statement has found the inserted keys absent.
        """
        if (lock_found := (self.whole or self).lock_found) is not None:
            await lock_found()
        while self.waiting:
            del self.waiting[part := next(iter(self.waiting))]
            await part.store()
        execution = self.run.execution
        if self.writes:
            if execution.written_by_nested and self.is_disturbed:
                await self._check_unchanged(self.olds)
                known = ()
            if self.freed and (locked := sorted(set(chain.from_iterable(self.freed.values())))) and execution.is_weak:
                for begin in range(0, len(locked), CHECKED_KEYS_MAX):
                    await execution.get_unique(locked[begin : begin + CHECKED_KEYS_MAX], LockStrength.UPDATE)
            # All keys are read before any is written, because a read would also find these writes.
            unread = await self._check_claims(known) if self.claimed else ()
            if self.size_bytes > references.ROW_BYTES_MIN:
                await detach_writes(self.writer.rows, self.writes)
            if len(self.writes) >= bulk_limits.ENTRIES_MIN and self._is_large_transaction():
                await write_entries(self.writer, self.writes, execution)
            await write_keys(iter(self.writes.items()), unread, execution)
            self.writes.clear()
            self.freed.clear()
            self.olds.clear()
            self.size_bytes = 0
        if self.referred:
            self._queue_referred(execution)

    def _is_large_transaction(self) -> bool:
        """Tell whether the gathered changes are likely to become intents, and no block of this write is in flight."""
        txn = self.run.execution.txn
        return self.changes is None and (txn.has_flushed or len(txn.buffered_writes) + len(self.writes) > bulk_limits.COMMITTED_KEYS_MAX)

    async def _check_claims(self, known: Collection[IndexEntries]) -> Collection[bytes]:
        """Check that the claimed keys are free.  Return those that the commit must check.  The reads of the others are recorded."""
        execution, claimed, freed, writer = self.run.execution, self.claimed, self.freed, self.writer
        txn, is_read = execution.txn, execution.is_in_txn_block or self.reads_first or writer.hides_values
        unread: set[bytes] = set()
        read: list[bytes] = []
        for number, (key, (index, _, inserted)) in enumerate(claimed.items(), 1):
            if not number % SLICE_ROWS_MAX:
                await turn()
            if key in freed or (index in known and inserted is not None):
                continue
            if inserted is None or key in txn.buffered_writes or (is_read and not writer.is_new(index, inserted, txn)):
                read.append(key)
            else:
                unread.add(key)
        while read:
            some, read = read[:CHECKED_KEYS_MAX], read[CHECKED_KEYS_MAX:]
            for key in compress(some, await execution.get_unique(some)):
                await check_not_missed([key], txn)
                raise claimed[key][0].duplicate(claimed[key][1])
        claimed.clear()
        return unread

    def _queue_referred(self, execution: Execution) -> None:
        """Queue the checks of the keys that the stored rows refer to.

        A row that the transaction has written needs none: only the transaction can remove it, and then it finds the rows that refer to it.
        """
        for referred, row in self.referred.items():
            if referred[0].foreign_key.is_deferrable or not execution.txn.has_written_row(referred[1]):
                added = execution.open_queue().keys.added
                added.latest.setdefault(referred, referred[0].narrow_child(row + NULL))
                if len(added.latest) > LATEST_KEYS_MAX:
                    added.spill()
        self.referred.clear()

    def give_back(self, rows: Sequence[Row]) -> None:
        """Keep rows for RETURNING.  Raises OutOfMemoryError."""
        if len(rows) == 1 and not self.returned:
            self.returned += rows
        else:
            self.returned = with_counted(self.returned, rows, "the written rows need")

    @asynccontextmanager
    async def by_columns(self, *, deletes: bool = False) -> AsyncIterator[None]:
        """Let the column forms store batches.  deletes: they may delete rows."""
        if self.writer.table.partition_key is not None:
            with ExitStack() as stack:
                spooled = self.spooled = Spooled(self.run.execution.services.duckdb.spool(), stack)
                yield
                self.spooled = None
                await spooled.finish(self)
            return
        async with open_changes(self.writer, self.run.execution, self.positions, deletes, self.reads_first) as self.changes:
            yield
        self.changes = None

    async def finish(self) -> None:
        """Store the remaining rows, count all, and queue the AFTER triggers for the statement."""
        await self.store()
        execution, table = self.run.execution, self.writer.table
        if table.partition_key is None:
            count_changes(execution, table, self.count, self.inserted_count, self.deleted_count, is_shown=self.is_counted)
        else:
            for part in self.parts.values():
                await part.finish()
            execution.attempt.written.add(table.table_id)
        if self.triggers is not None and self.triggers.has_after:
            await self.triggers.end(execution)
        for name in self.of_rules:
            await (own := self.of_rules[name]).finish()
            self.count += own.count if own.counts_for_statement else 0

    @property
    def changed_keys(self) -> ChangedKeys:
        """The keys that the statement checks at its end."""
        return self.run.execution.open_queue().keys

    @property
    def is_disturbed(self) -> bool:
        """Whether nested statements have changed rows of the table."""
        return self.writer.table.table_id in self.run.execution.written_by_nested and not self.writer.table.is_view

    async def _check_unchanged(self, olds: Sequence[Row]) -> None:
        rows = self.writer.rows
        for begin in range(0, len(olds), CHECKED_KEYS_MAX):
            some = olds[begin : begin + CHECKED_KEYS_MAX]
            for old, stored in zip(some, await self.run.execution.txn.unmarked.get(list(map(rows.key, some)))):
                if stored is None or not rows.is_stored_as(old, stored):
                    verb = "deleted" if self.deleted_count and self.writes.get(rows.key(old), b"") is None else "updated"
                    raise TriggeredChangeError(
                        f"tuple to be {verb} was already modified by an operation triggered by the current command",
                        hint="Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
                    )


def compile_snapshot(snapshot: Snapshot, compile_: Compiler) -> Producer:
    """Compile the reads of a statement that could meet its own writes."""
    source = compile_(snapshot.source)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        execution, txn, inner = run.execution, run.execution.txn, run.fork()
        with txn.reader() as reader:
            inner.reader = execution.txn = reader
            try:
                return await source(inner, consume, wanted)
            finally:
                execution.txn = txn

    return produce
