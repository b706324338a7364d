"""A transaction at the gateway: it reads at a timestamp from the oracle, and buffers its writes until the commit.

`KvTransaction` has the operations that SQL execution calls.  Each puts some steps in order, which are functions of its `TxnState`:

    get, scan ──▶ `reads` ──▶ buffered writes over the rows of the ranges; read spans are recorded
    get_locked ──▶ `locked_reads` ──▶ locks, and a later timestamp if a row is newer
    put, insert, delete ──▶ `buffer` ── if full ──▶ `flushing`: intents and a PENDING record
    commit ──▶ `commit.steps` ──▶ the cheapest route that fits the writes ── if it declines ──▶ the next one

Invariants:
- A read sees all writes so far, and must end before the next flush.  A read through `reader` sees the writes before its mark, whatever is
  written or flushed meanwhile (rule 35).
- Flushed writes that were rolled back are overwritten before the next read, flush or commit (rule 29).
- A transaction that has flushed confirms its intents after each read, before it returns the rows (rule 68).
- An attempt that has sent a write or a commit passes its id to no other (rule 40).  It takes a new one if a lock has aborted its commit.
- The oracle issued every commit timestamp after the transaction began.
- Before `commit`, only flushed intents leave the gateway.  Nobody reads them unless the record becomes COMMITTED.

Not here: what the isolation levels do differently (`isolation.levels`).
"""

import contextlib
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from itertools import filterfalse
from operator import itemgetter
from typing import Self

from msgspec.structs import replace

from dsdb.kv.errors import KvError
from dsdb.kv.intent_requests import TxnMeta
from dsdb.kv.lock_requests import LockMode, LockWait, mode_of_write
from dsdb.sql.errors import InvalidTransactionStateError, SqlError
from dsdb.sql.ports.notifications import ChannelCommands, ListenChange, Notification
from dsdb.sql.ports.transactions import (
    CommitDisturbedError,
    DeadlineExceededError,
    Isolation,
    KeyParts,
    Latching,
    LockStrength,
    RowWait,
    TransactionState,
    VersionBatch,
    WriteBlockedError,
)
from dsdb.sql.resources.memory_budget import FREE_BYTES
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.keys import Span, key_after, point_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.txn.block_writer import BlockPlace, BlockWriter
from dsdb.txn.buffer import BufferPosition, Overlay
from dsdb.txn.change_reads import ChangesQuery
from dsdb.txn.commit.staged import READ_AGE_MAX_S
from dsdb.txn.commit.steps import (
    SPACED_WRITES_MAX,
    before_commit,
    commit_writes,
    fail_commit,
    note_blocked,
    raise_commit_ts,
    should_commit_in_parts,
    take_room,
)
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.levels import SERIALIZABLE, WeakLevel
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import ReadSnapshot, UnrecordedReads
from dsdb.txn.locked_reads import MODES, WAITS, Locked, LockOptions, lock_and_read, lock_weakly, lock_written, refresh_borrowed
from dsdb.txn.locking.query_locks import QueryLocks
from dsdb.txn.notifications.sending import COMMIT_MS, FIRST_TRY_MS
from dsdb.txn.port_errors import deadline_exceeded
from dsdb.txn.range_reads import Cursor, ExpectedLookups, ScanAsked
from dsdb.txn.reads import (
    CheckedReads,
    MarkedReader,
    expand_rows,
    expanded,
    fetch,
    read_versions,
    recall,
    record_first_rows,
    record_scans,
    run_scans,
    sample_keys,
)
from dsdb.txn.sender import BUDGET_S
from dsdb.txn.state import TxnState

STEP_KEYS = 512
"""Keys that one call of `write` adds at most, in about a millisecond."""
MANY_WRITES = 1_024
"""With at least so many writes, a commit first waits until this node has resolved its own large transactions."""

_value_of = itemgetter(1)
_NO_CONTEXT = contextlib.nullcontext()
_SERIALIZABLE, _READ_COMMITTED = Isolation.SERIALIZABLE, Isolation.READ_COMMITTED
_KEY_SHARE, _SKIP = LockStrength.KEY_SHARE, RowWait.SKIP


class KvTransaction(TxnState, eq=False):
    """One attempt of one transaction; implements `dsdb.sql.ports.transactions.Transaction`."""

    isolation: Isolation = Isolation.SERIALIZABLE
    """Others only read it."""
    has_size_limit: bool = True
    """Whether `TxnLimits.transaction_bytes_max` holds."""
    skipping_ts: Timestamp | None = None
    """The read timestamp at the first `note_skipping`."""
    relies_on_locks: bool = False
    """A query has locked rows."""
    is_speculative: bool = False
    """True only in a `SpeculativeTransaction`."""
    has_unchecked_reads: bool = False
    """Whether it has speculative reads that no check has confirmed."""
    _expected: ExpectedLookups = None
    """For the next read."""
    _query_locks: QueryLocks | None = None
    """The row locks that queries have taken."""
    _undos: list[tuple[int, Callable[[], None]]] | None = None
    """The functions of `on_rollback`, each with its sequence."""
    _is_disturbed: bool = False
    """Whether a split or a new lease has ended its last commit."""
    _was_late: bool = False
    """Whether a commit with notifications has missed the short deadline.  Each miss releases the locks, so it must not happen twice."""

    def describe(self) -> TransactionState:
        """Return the state of the transaction, for system tables and logs."""
        return TransactionState(
            attempt=self.attempt,
            read_timestamp=self.level.oldest_read(self.snapshot),
            writes=len(self.buffer.by_key) + self.flushed.writes,
            bytes=self.buffer.size_bytes + self.flushed.bytes,
            is_committing=self.is_committing,
        )

    @property
    def has_waited_long(self) -> bool:
        """Whether it has spent most of its budget on ranges or an oracle that did not answer."""
        return self.sender.budget_s < BUDGET_S / 2

    async def confirm_reads(self) -> None:
        """Do nothing, because this attempt does not speculate."""

    # ---- Isolation ----

    def set_isolation(self, level: Isolation) -> None:
        """Set the isolation level, before the first read.  A read of the past has one timestamp at every level, and stays serializable."""
        if level is self.isolation or self.past is not None:
            return
        current = self.level
        if not current.has_one_timestamp and level is _READ_COMMITTED:
            current.has_statement_snapshots = True
        elif self.snapshot.ts is not None or current.latest or current.borrowed:
            raise InvalidTransactionStateError("the isolation level cannot change after the transaction has read")
        else:
            self.level = SERIALIZABLE if level is _SERIALIZABLE else WeakLevel(level is _READ_COMMITTED, self.snapshot, self.buffer)
        self.isolation = level

    def end_snapshot(self) -> None:
        """Continue under READ COMMITTED if it is serializable and has not written.  Its reads so far become checked ones (rule 36)."""
        if not self.level.validates_reads or self.past is not None or self.buffer.by_key or self.flushed.has_begun:
            return
        level = WeakLevel(has_statement_snapshots=True, statement=self.snapshot, _buffer=self.buffer)
        self.isolation, self.level = _READ_COMMITTED, level
        if self.snapshot.ts is not None:
            level.checks = self.snapshot.conditions(())
            level.note_timestamp(self.snapshot.ts, self.snapshot.taken_at_s)
        self.begin_statement()

    def begin_statement(self) -> None:
        """Under READ COMMITTED, let the next read take a new timestamp.  Under REPEATABLE READ, note that the snapshot is final."""
        if not self.level.has_one_timestamp:
            assert self.snapshot is self.level.statement, "not within `checked`"
            self.earlier_start_ts = self.earlier_start_ts or self.snapshot.ts
            self.snapshot = self.level.begin_statement()
            if self.snapshot.ts is not None:
                self.own_locks().final_ts = self.snapshot.ts

    @contextlib.contextmanager
    def nested_statement(self) -> Iterator[None]:
        """Under READ COMMITTED, read at a new timestamp, and then return to the present one (rule 47).  Not within `checked`."""
        level = self.level
        if not level.has_statement_snapshots or self.snapshot is not level.statement:
            yield
            return
        self.earlier_start_ts = self.start_ts
        self.snapshot = level.begin_nested()
        try:
            yield
        finally:
            self.snapshot = level.end_nested()

    def checked(self) -> AbstractContextManager[None]:
        """Read at a fresh timestamp, and check these reads at the commit (rule 36).  Under SERIALIZABLE nothing changes."""
        if self.level.validates_reads:
            return _NO_CONTEXT
        return CheckedReads(self, self.level, ReadSnapshot(sequence=self.buffer.sequence), self.snapshot)

    @contextlib.contextmanager
    def unrecorded(self) -> Iterator[UnrecordedReads]:
        """Keep reads out of the read set, until the context ends."""
        snapshot = self.snapshot
        found, suspended = UnrecordedReads(snapshot.reads, ReadSet()), snapshot.suspended
        snapshot.reads, snapshot.suspended = found.reads, (*suspended, found.recorded)
        try:
            yield found
        except SqlError:
            # The error may depend on the rows, and the transaction may go on from a savepoint.
            if self.level.validates_reads:
                found.keep()
            raise
        finally:
            snapshot.reads, snapshot.suspended = found.recorded, suspended

    def note_skipping(self) -> None:
        """Note that a read has left rows out, which no refresh will cover."""
        if self.level.validates_reads and self.skipping_ts is None:
            self.skipping_ts = self.snapshot.ts

    # ---- The read timestamp ----

    @property
    def read_ts(self) -> Timestamp | None:
        """The timestamp of reads; None if the next read will fetch a new one."""
        return self.past if self.snapshot.ts is None else self.snapshot.ts

    def recent_timestamp(self) -> Timestamp | None:
        """Return an issued timestamp that is about a second old at most, if the node knows one."""
        return self.sender.oracle.recent()

    async def read_timestamp(self) -> Timestamp:
        """Return the timestamp of reads; the first call takes it from the oracle.  Raises RangeUnavailableError."""
        snapshot = self.snapshot
        return await self.take_timestamp(snapshot) if snapshot.ts is None else snapshot.ts

    async def advance(self) -> None:
        """Move the reads to a fresh timestamp, except under REPEATABLE READ.  Raises PortError."""
        if self.isolation is Isolation.REPEATABLE_READ:
            return
        try:
            await self.move_read_ts(self.snapshot, self.sender.oracle.latest, b"")
        except KvError as error:
            raise self.port_error(error) from error

    def end_latching(self) -> Latching | None:
        """End the query of `latch_until`, and forget the rows that it has read without a timestamp.  None: it has not tried that."""
        self.latch_until, self.first_rows = 0.0, {}
        if self.latched is None:
            return None
        latched, self.latched, counters = self.latched, None, self.services.counters
        if not latched.low:
            counters.fenced_queries_failed += latched.is_declined
            return Latching.DECLINED if latched.is_declined else None
        self.snapshot.forget_reads()
        if latched.has_timestamp or latched.low > latched.high:
            counters.fenced_queries_failed += 1
            return Latching.FAILED
        if not self.level.has_one_timestamp:
            self.level.borrowed = max(self.level.borrowed, latched.low)
        self.sender.oracle.observe(latched.high)
        counters.fenced_queries += 1
        return Latching.LATCHED

    # ---- Reading ----

    async def get(
        self, keys: Sequence[bytes], wanted: WantedColumns = None, mark: BufferPosition | None = None, *, is_recorded: bool = True
    ) -> list[bytes | None]:
        """Read values by key.  mark: see only the writes up to it.  is_recorded: the reads join those of the snapshot."""
        if self.past is not None:
            await self.read_timestamp()
        elif self.flushed.undo is not None:
            await self.flushed.apply_undo()
        expected, self._expected = self._expected, None
        if self.first_rows and not self.first_rows.keys().isdisjoint(keys):
            record_first_rows(self)
        if self.sample is not None:
            sample_keys(self, self.sample, keys, expected)
        if not (self.known.rows or self.buffer.by_key) or not (found := recall(self, keys, mark, is_recorded)):
            values = await fetch(self, keys, wanted, mark, expected, is_recorded)
        else:
            if len(found) < len(keys):
                asked = [key for key in keys if key not in found]
                found.update(zip(asked, await fetch(self, asked, wanted, mark, expected, is_recorded)))
            values = [found[key] for key in keys]
            if may_have_references(values):
                values = await expanded(self, keys, values, wanted)
        if self.flushed.has_begun:
            await self.flushed.confirm_intents()
        return values

    async def exist(self, keys: Sequence[bytes]) -> list[bool]:
        """Tell which keys have rows.  The commit checks that these still have one, and that the others are unchanged (rule 38)."""
        if self.flushed.has_begun and self.level.validates_reads:
            # A row may be one of its own, which a rollback to a savepoint removes.
            return [value is not None for value in await self.get(keys, NO_LARGE_VALUES)]
        with self.checked():
            if self.flushed.undo is not None:
                await self.flushed.apply_undo()
            reads, own = self.snapshot.reads, self.buffer.by_key
            asked = [key for key in keys if key not in own and key not in reads.present]
            found = {key: value is not None for key, value in zip(asked, await self.get(asked, NO_LARGE_VALUES, is_recorded=False))}
            reads.note_present([key for key in asked if found[key] and key not in reads.keys])
            reads.note_keys([key for key in asked if not found[key]])
        return [own[key].value is not None if key in own else found.get(key, True) for key in keys]

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read keys and values of a span, in ascending or descending key order."""
        return (await self.scan_many([(span, limit, reverse, False, None)]))[0]

    async def scan_many(self, scans: Sequence[ScanAsked], mark: BufferPosition | None = None) -> list[list[tuple[bytes, bytes]]]:
        """Read spans, each with a limit and a direction.  mark: see only the writes up to it."""
        if self.flushed.has_begun or self.past is not None:
            await self.begin_read([scan[0] for scan in scans])
        snapshot, expected, self._expected = self.snapshot, self._expected, None
        found, cursors = [], []
        for scan in scans:
            cursor = Cursor(self.buffer.overlay(scan[:1], mark), *scan)
            found.append(cursor.rows)
            if cursor.limit != 0 and cursor.span.start < cursor.span.end:
                cursors.append(cursor)
        if not cursors:
            return found
        if await run_scans(self, cursors, snapshot, None if mark is None else mark.sequence, expected) != snapshot.ts:
            return await self.scan_many(scans, mark)  # another read has set or moved the timestamp during a wait
        if self.flushed.has_begun:
            await self.flushed.confirm_intents()
        record_scans(self, cursors, snapshot, expected)
        for cursor in cursors:
            # Only buffered and prefetched rows may lack wanted large values.
            if (cursor.overlay.keys or self.known.has_prefetched) and may_have_references(map(_value_of, cursor.rows)):
                await expand_rows(self, cursor)
        return found

    def expect_lookups(self, lookups: ExpectedLookups) -> None:
        """Let the leaseholder of the next read add the rows that its rows lead to."""
        if self._expected is None and not self.flushed.has_begun and self.past is None and self.services.shortcuts.lookup_prefetch:
            self._expected = lookups

    def has_created(self, key: bytes) -> bool:
        """Tell whether the buffer has a row at a key that is known to have none below it."""
        write = self.buffer.by_key.get(key)
        if write is None or write.value is None or self.flushed.has_begun:
            return False
        if write.must_be_absent:
            return True
        if self.level.validates_reads:
            return self.has_read((key,)) and self.known.rows[key].value is None
        row = self.known.under_condition(key, self.level.checks.keys.get(key))
        return row is not None and row.value is None

    def has_written_row(self, key: bytes) -> bool:
        """Tell whether the buffer has a row at a key."""
        write = self.buffer.by_key.get(key)
        return write is not None and write.value is not None

    def has_read(self, keys: Sequence[bytes]) -> bool:
        """Tell whether these keys are in the read set, and `get` would return them without a request."""
        snapshot, distinct = self.snapshot, set(keys)
        return snapshot.reads.keys.keys() >= distinct and len(self.known.in_snapshot(distinct, snapshot)) == len(distinct)

    @contextlib.contextmanager
    def reader(self) -> Iterator[MarkedReader]:
        """Open a view of the transaction that reads the writes so far, and no later ones."""
        mark = self.buffer.open_mark()
        try:
            yield MarkedReader(self, mark)
        finally:
            self.buffer.marks.remove(mark)

    @property
    def unmarked(self) -> Self:
        """The transaction itself, whose reads see all its writes.  A `reader` returns the transaction behind it."""
        return self

    def changes(
        self, span: Span, after: Timestamp, until: Timestamp, *, with_base: bool = False, within: Sequence[Span] = ()
    ) -> AsyncGenerator[VersionBatch]:
        """Read the versions of a span with after < ts ≤ until."""
        return read_versions(self, span, ChangesQuery(after, until, with_base, within=within))

    async def version_of(self, key: bytes) -> tuple[Timestamp, bytes] | None:
        """Return the commit timestamp and value of a key's row."""
        asked = ChangesQuery(MIN_TIMESTAMP, await self.read_timestamp(), with_base=False, only_first=True)
        async with contextlib.aclosing(read_versions(self, point_span(key), asked)) as batches:
            batch = await anext(batches, None)
        return None if batch is None or (value := batch.values[0]) is None else (batch.timestamps[0], value)

    # ---- Reading by leaf stages ----

    async def begin_read(self, spans: Sequence[Span]) -> Timestamp:
        """Prepare a read of spans by a leaf stage, and return its timestamp.  Raises PortError.

        The stage calls `confirm_intents` before it passes on rows, their end, or an error.
        """
        await self.flushed.apply_undo()
        return await self.read_timestamp()

    def note_read(self, span: Span) -> None:
        """Record a span that a leaf stage reads for this transaction."""
        self.snapshot.reads.note_span(span)

    def overlay(self, spans: Sequence[Span], mark: BufferPosition | None = None) -> Overlay:
        """Return the writes that are buffered now, or were at a mark, in disjoint, ascending spans, for a leaf stage that reads them."""
        return self.buffer.overlay(spans, mark)

    async def confirm_intents(self) -> None:
        """Raise TransactionRetryError if the reads so far may have missed flushed writes (rule 68).  Raises other PortErrors too."""
        await self.flushed.confirm_intents()

    # ---- Locking ----

    async def get_locked(
        self,
        keys: Sequence[bytes],
        *,
        wait: RowWait = RowWait.WAIT,
        timeout_s: float | None = None,
        strength: LockStrength = LockStrength.UPDATE,
        wanted: WantedColumns = None,
    ) -> list[tuple[bool, bytes | None]]:
        """Lock keys, then read them.  A key that this transaction has written is only locked to strengthen a lock that it may have."""
        if self.past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot lock rows")
        if self.flushed.undo is not None:
            await self.flushed.apply_undo()
        level, written, ask = self.level, self.buffer.by_key, LockOptions(wait, timeout_s, strength, wanted)
        rest = sorted(set(keys).difference(written))
        try:
            if not rest and strength is _KEY_SHARE:
                found: Locked = {}
            elif level.has_one_timestamp or (self.snapshot is level.statement and strength is not _KEY_SHARE):
                found = await lock_and_read(self, rest, ask, self.snapshot)
            else:
                found = await lock_weakly(self, rest, ask, level, self.get)
            if len(rest) < len(keys):
                await lock_written(self, list(filterfalse(found.__contains__, keys)), ask, found)
        except KvError as error:
            raise self.port_error(error) from error
        if self.flushed.has_begun:
            await self.flushed.confirm_intents()
        if wait is _SKIP:
            self.note_skipping()
        rows = list(map(found.__getitem__, keys))
        if wanted != NO_LARGE_VALUES and may_have_references(map(_value_of, rows)):
            are_locked, values = zip(*rows)
            return list(zip(are_locked, await expanded(self, keys, values, wanted)))
        return rows

    async def lock_many(self, parts: KeyParts, *, wait: RowWait, timeout_s: float | None, strength: LockStrength, is_checked: bool) -> None:
        """Lock keys without reading them; see `dsdb.sql.ports.transactions.Transaction.lock_many`."""
        if self.past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot lock rows")
        await self.flushed.apply_undo()
        ts, newest, newer_key = await self.read_timestamp(), MIN_TIMESTAMP, b""
        try:
            async for keys in parts:
                locks, mode = self.own_locks(), MODES[strength]
                found = await locks.lock_many(keys, ts, WAITS[wait], timeout_s, mode, self.latest_savepoint)
                if found is None:
                    await self.get_locked(keys, wait=wait, timeout_s=timeout_s, strength=strength, wanted=NO_LARGE_VALUES)
                    continue
                if found > newest:
                    newest, newer_key = found, keys[0]
                if is_checked:
                    self.level.note_locked_many(keys, max(ts, found))
            for snapshot in self.level.snapshots_to_move(self.snapshot):
                if snapshot.ts is not None and newest > snapshot.ts:
                    await self.move_read_ts(snapshot, newest, newer_key)
        except KvError as error:
            raise self.port_error(error) from error
        finally:
            await parts.aclose()

    async def lock_writes(self, timeout_s: float | None = None) -> None:
        """Lock the keys of the buffered writes.  Raises PortError."""
        await self._lock_modes({key: mode_of_write(write.value) for key, write in self.buffer.by_key.items()}, LockWait.WAIT, timeout_s)

    async def lock_keys(self, strengths: Mapping[bytes, LockStrength], *, wait: RowWait, timeout_s: float | None) -> None:
        """Lock keys without reading them.  Raises PortError."""
        await self._lock_modes({key: LockMode(strength) for key, strength in strengths.items()}, LockWait(wait.value), timeout_s)

    async def _lock_modes(self, modes: Mapping[bytes, LockMode], wait: LockWait, timeout_s: float | None) -> None:
        locks = self.own_locks()
        locks.start_ts = self.start_ts
        try:
            await locks.lock(modes, wait, timeout_s, self.latest_savepoint)
        except KvError as error:
            raise self.port_error(error) from error

    def rely_on_locks(self, keys: Iterable[bytes], strength: LockStrength) -> None:
        """Note rows that a query has locked, for `confirm_locks`."""
        if self._query_locks is None:
            self._query_locks = QueryLocks(self.sender, self.attempt)
        self._query_locks.add(keys, strength, self.buffer.sequence)
        self.relies_on_locks = True

    async def confirm_locks(self) -> None:
        """Check that the locks of queries were not lost to others (rule 59).  Raises PortError."""
        if self._query_locks is not None and self._query_locks.may_be_lost(self.attempt):
            try:
                await self._query_locks.confirm(self.attempt, self.snapshot.ts, self.level, is_large=self.own_locks().is_large)
            except KvError as error:
                raise self.port_error(error) from error

    async def check_locks(self, savepoint: int | None) -> None:
        """Make the commit's checks of locked rows now; see `dsdb.sql.ports.transactions.Transaction.check_locks`."""
        if checks := self.level.checks_before(savepoint):
            try:
                await validation.refresh(self.sender, self.attempt, checks, await self.sender.fresh())
            except KvError as error:
                raise self.port_error(error) from error

    async def unlock(self, keys: Sequence[bytes], savepoint: int) -> None:
        """Turn the locking reads of some keys after a savepoint into plain reads (rule 36)."""
        level = self.level
        assert not level.validates_reads, "under SERIALIZABLE the reads would still count"
        if self.buffer.written_after(savepoint) or self.flushed.sequence > savepoint:
            return  # a function has written meanwhile, and may rely on these rows
        keys = sorted(set(keys))
        if level.borrowed:
            await refresh_borrowed(self, level, keys, savepoint)
        is_locked = level.checks.remove_after(keys, savepoint)
        # A refused request for one key has taken nothing.
        if (is_locked or len(keys) > 1) and self.locks is not None:
            await self.locks.unlock_keys(keys, savepoint)

    def unlock_after(self, savepoint: int) -> None:
        """Release the locks taken after a savepoint that is kept (rule 41)."""
        if self.locks is not None:
            self.locks.unlock_after(savepoint)

    # ---- Writing ----

    def put(self, key: bytes, value: bytes) -> None:
        """Buffer a write."""
        self.write(((key, value),))

    def insert(self, key: bytes, value: bytes) -> None:
        """Buffer a write of a key that must not exist."""
        self.write(((key, value),), (key,))

    def delete(self, key: bytes) -> None:
        """Buffer a deletion."""
        self.write(((key, None),))

    def write(self, writes: Iterable[tuple[bytes, bytes | None]], new: Container[bytes] = ()) -> bool:
        """Buffer the next writes; see `dsdb.sql.ports.transactions.Transaction.write`."""
        if self.past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        buffer, limits = self.buffer, self.services.limits
        keys_max, bytes_max = len(buffer.by_key) + STEP_KEYS, buffer.size_bytes + FREE_BYTES
        return buffer.put(writes, new, min(keys_max, limits.flush_keys), min(bytes_max, limits.flush_bytes))

    @property
    def buffered_writes(self) -> Mapping[bytes, object]:
        """The latest write of each key that is not flushed."""
        return self.buffer.by_key

    def defer(self, command: Notification | ListenChange) -> None:
        """Keep a LISTEN, UNLISTEN or NOTIFY for the commit."""
        self.channel_commands = self.channel_commands or ChannelCommands()
        self.channel_commands.add(command, self.buffer.savepoint())

    # ---- Savepoints ----

    def savepoint(self, *, is_kept: bool = True) -> int:
        """Create a savepoint after the writes so far, and return it.

        is_kept: the transaction may continue after a rollback to it, until `release`.  Otherwise a rollback may leave it unable to
        continue.
        """
        mark = self.buffer.savepoint()
        if is_kept:
            self.marks.append(mark)
        return mark

    def release(self, savepoint: int) -> None:
        """Remove a savepoint and all later ones; the writes stay."""
        del self.marks[bisect_left(self.marks, savepoint) :]

    def rollback_to(self, savepoint: int) -> None:
        """Discard the writes after a savepoint, and all later savepoints.  Below SERIALIZABLE, also the checks after it."""
        del self.marks[bisect_right(self.marks, savepoint) :]
        self.buffer.rollback_to(savepoint)
        if self._query_locks is not None:
            self._query_locks.rollback_to(savepoint)
        if self.channel_commands is not None:
            self.channel_commands.rollback_to(savepoint)
        while self._undos and self._undos[-1][0] > savepoint:
            self._undos.pop()[1]()
        self.flushed.note_rollback(savepoint, self.marks, self.buffer)
        self.level.rollback_to(savepoint)
        if self.flushed.undo is not None:
            self.known.clear()

    def on_rollback(self, undo: Callable[[], None]) -> None:
        """Call a function at a rollback to one of the savepoints so far."""
        self._undos = self._undos or []
        self._undos.append((self.buffer.sequence, undo))

    # ---- Flushes and blocks ----

    @property
    def has_flushed(self) -> bool:
        """The transaction has written intents, so it must be committed or rolled back."""
        return self.flushed.has_begun

    async def flush(self, timeout_s: float | None = None) -> None:
        """Flush the buffer as intents (rule 27).  After a PortError or SqlError the transaction can only be rolled back."""
        await self.wait_for_large()
        await self._flush(timeout_s)

    async def wait_for_large(self) -> None:
        """If the buffer has many writes, first wait for the clean-up of this node's large transactions that wrote in the same spans.

        Otherwise the leaseholders would resolve the same intents a second time, within the time limit of the request.
        """
        if len(self.buffer.by_key) >= MANY_WRITES:
            await self.services.cleaner.wait_for_large(write.key for write in self.buffer.writes())

    async def _flush(self, timeout_s: float | None = None) -> None:
        await self.flushed.apply_undo()
        if not self.buffer.by_key:
            return
        level = self.level
        snapshot = level.plain_snapshot(self.snapshot)
        ts = snapshot.ts or await self.take_timestamp(snapshot)
        snapshot.reads.note_written(self.buffer.by_key)
        try:
            await level.before_flush(self.sender, self.attempt, ts)
            marks = sorted([*self.marks, *[mark.sequence for mark in self.buffer.marks]])
            layers = self.buffer.layers(marks)
            flushed = self.flushed if self.flushed.has_begun else await self._begin_flushing(next(iter(layers[0].writes)), snapshot)
            await flushed.flush(layers, marks, ts, partial(self.lock_writes, timeout_s), is_checked=level.checks_writes)
        except KvError as error:
            raise self.port_error(error) from error
        level.after_flush()
        # From now on, reads must find these writes in the ranges.
        self.known.clear()
        self.buffer.clear()
        self.free_memory()

    async def _begin_flushing(self, anchor: bytes, snapshot: ReadSnapshot) -> FlushedWrites:
        """Fix the anchor and first_ts, before the first flush or block.  Raises KvError."""
        sender = self.sender
        first_ts = await sender.fresh() if sender.now() - snapshot.taken_at_s > READ_AGE_MAX_S else snapshot.ts
        assert first_ts is not None
        meta = TxnMeta(self.attempt, anchor, first_ts, self.start_ts or first_ts)
        shared = self.services
        limits = shared.limits if self.has_size_limit else replace(shared.limits, transaction_bytes_max=2**63)
        self.flushed = FlushedWrites(sender.router, sender.oracle, shared.counters, shared.cleaner, shared.heartbeats, limits, meta)
        self.own_locks().confirm_intents = self.flushed.confirm_intents
        return self.flushed

    def block_writer(self, layout: RowLayout) -> BlockWriter:
        """Return a writer that writes many rows at once, as columnar blocks."""
        services = self.services
        return BlockWriter(layout, self._begin_blocks, self.port_error, services.worker, services.cleaner.traffic)

    async def _begin_blocks(self, first_key: bytes, last_key: bytes) -> BlockPlace:
        if self.past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        await self.flushed.apply_undo()
        snapshot = self.level.plain_snapshot(self.snapshot)
        ts = snapshot.ts or await self.take_timestamp(snapshot)
        flushed = self.flushed if self.flushed.has_begun else await self._begin_flushing(first_key, snapshot)
        await flushed.register_span(span := Span(first_key, key_after(last_key)))
        self.known.clear()
        mark = max([self.latest_savepoint, *[mark.sequence for mark in self.buffer.marks]])
        prepare = partial(self._before_block, snapshot, ts)
        # A newer version of a row that was read would fail the commit, after all the other blocks.
        is_checked = self.level.checks_writes or snapshot.reads.covers(span)
        return BlockPlace(flushed, ts, self.buffer.savepoint(), mark, is_checked, prepare)

    async def _before_block(self, snapshot: ReadSnapshot, ts: Timestamp, keys: Sequence[bytes]) -> set[bytes]:
        """Do for the keys of a block what a flush does for its own (rules 37 and 38).  Return those with buffered writes."""
        self.known.clear()
        if snapshot.reads.present:
            snapshot.reads.note_written(set(keys))
        await self.level.before_block(self.sender, self.attempt, ts, keys)
        return self.buffer.by_key.keys() & keys if self.buffer.by_key else set()

    # ---- Committing ----

    async def commit(self, *, deadline: Timestamp | None = None, may_wait: bool = True) -> Timestamp:
        """Commit; see `dsdb.sql.ports.transactions.Transaction.commit`.

        Cancellation: waits for the outcome, within the transaction's budget, because a commit that may have taken effect must not be
        reported as cancelled.  A wait for the lock of another transaction ends at once.
        """
        if self.sample is not None:
            self.sample.note_commit(self.buffer.by_key)
        if self.channel_commands is not None and (notifications := self.channel_commands.take_notifications()):
            return await self._commit_notifying(notifications, deadline, may_wait)
        if not self.buffer.by_key and not self.flushed.has_begun:
            if self.locks is not None:
                self.locks.end()
                await self.locks.wait_released()
            ts = self.level.latest or self.snapshot.ts or await self.read_timestamp()
            if deadline is not None and ts >= deadline and self.past is None:
                raise deadline_exceeded()
            return ts
        if self._is_disturbed:
            # Another attempt takes over the reads and writes, above the low water of the new lease.
            self._is_disturbed = self.is_committing = False
            self.take_new_attempt()
            await before_commit(self, raise_commit_ts(self))
        if len(self.buffer.by_key) >= MANY_WRITES:
            await self.wait_for_large()
        if self.buffer.size_bytes >= self.services.limits.yielding_flush_bytes and may_wait and should_commit_in_parts(self):
            await before_commit(self, self._flush())
        if (self.flushed.has_begun or len(self.buffer.by_key) > SPACED_WRITES_MAX) and self.services.has_publications():
            await before_commit(self, take_room(self))
        if self.flushed.has_begun:
            # The last flush may wait for other transactions, so it must not delay a cancellation as the commit does.
            self.is_committing = True
            await before_commit(self, self._flush())
        while True:
            try:
                ts = await commit_writes(self, deadline)
                break
            except WriteBlockedError as error:
                note_blocked(self, error)
                if not may_wait:
                    raise
            except BaseException as error:
                self._is_disturbed = isinstance(error, CommitDisturbedError) and not self.flushed.has_begun
                fail_commit(self, error)
                raise
            await before_commit(self, self.lock_writes())
        if self.locks is not None:
            await self.locks.wait_released()
        if self.flushed.has_begun:
            await self.flushed.wait_merged()
        return ts

    async def _commit_notifying(self, notifications: list[Notification], deadline: Timestamp | None, may_wait: bool) -> Timestamp:
        while True:
            limit_ms = COMMIT_MS if self._was_late or self.flushed.has_begun else FIRST_TRY_MS
            await raise_commit_ts(self)
            before_row = self.buffer.savepoint()
            try:
                return await self.services.notifier.commit(self, notifications, deadline, limit_ms)
            except DeadlineExceededError:
                if limit_ms == COMMIT_MS:
                    raise
                # The attempt has ended without effect.  Another one takes over its reads and writes (rule 41).
                self.buffer.rollback_to(before_row)
                self.earlier_start_ts, self._was_late = self.start_ts, True
                self.attempt, self.locks, self.is_committing = self.services.new_attempt(), None, False
            except (WriteBlockedError, CommitDisturbedError) as error:
                # The key of the row has the deadline of this try, which a wait or a fail-over may outlast.
                self.buffer.rollback_to(before_row)
                if not may_wait or isinstance(error, CommitDisturbedError):
                    for notification in notifications:
                        self.defer(notification)
                    raise
                await before_commit(self, self.lock_writes())

    def repeat_commit(self, savepoint: int) -> None:
        """Go on as a new attempt, with the reads and writes up to a savepoint."""
        assert not self.flushed.has_begun, "its intents belong to the old attempt"
        self.rollback_to(savepoint)
        self._is_disturbed = self.is_committing = False
        self.take_new_attempt()

    # ---- Ending without a commit ----

    async def rollback(self) -> None:
        """Do as `give_up`, and wait until the locks are released."""
        self.give_up()
        await self.wait_unlocked()

    def give_up(self) -> None:
        """Discard the writes.  Locks are released, and flushed intents removed, in the background."""
        self.buffer.clear()
        self.free_memory()
        if self.locks is not None:
            self.locks.end()
        if self.flushed.has_begun:
            self.own_locks().note_release(self.flushed.abort_later())

    async def release_locks(self) -> None:
        """Release all locks; see `dsdb.sql.ports.transactions.Transaction.release_locks`."""
        if self.flushed.has_begun:
            self.give_up()
        elif self.locks is not None:
            self.locks.end()
        await self.wait_unlocked()

    async def wait_unlocked(self) -> None:
        """Wait, for a moment at most, until the locks that it has given up are released."""
        if self.locks is not None:
            await self.locks.wait_released()

    def pass_locks(self, successor: object) -> bool:
        """Exchange ids with another attempt, which so gets the locks, unless one of them has sent writes (rule 40)."""
        locks, self.earlier_start_ts = self.locks, self.start_ts
        if self.flushed.has_begun:
            self.give_up()
        elif locks is not None:
            if isinstance(successor, KvTransaction) and not (self._has_sent or successor._has_sent):
                self.attempt, self.locks, successor.attempt, successor.locks = successor.attempt, None, self.attempt, locks
                return locks.holds_any
            locks.end()
        return False

    @property
    def _has_sent(self) -> bool:
        """Whether a range may have got a write or a commit of this attempt, or may still get a late copy."""
        return self.is_committing or self.blocked_commits > 0 or self.flushed.has_begun


StageTransaction = KvTransaction | MarkedReader
"""The readers for which a node runs leaf stages."""
