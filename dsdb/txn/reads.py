"""The reads of a transaction: at a timestamp from the oracle, under its own writes, and recorded for the refresh at its commit.

    get, scan ──▶ buffered writes ──▶ `KnownRows` ──▶ this node's store ──▶ leaseholders (`range_reads`) ──▶ the snapshot's `ReadSet`
                  at the timestamp of the `ReadSnapshot`; before `latch_until` without one, in a `LatchedSnapshot`

Invariants:
- The oracle issued every read timestamp after the transaction began.  A read of the past is an exception: it writes nothing, has no owner
  in the timestamp cache, and lies below an issued timestamp (rule 3).
- A read sees all writes so far, and must end before the next flush.  A read through `reader` sees the writes before its mark, whatever is
  written or flushed meanwhile (rule 35).
- A transaction that has flushed confirms its intents after each read, before it returns the rows (rule 68).
- Buffered and cached rows may have references in place of any large values.  A read expands those that it wants before it returns them.

Not here: `locked_reads`; what a commit checks below SERIALIZABLE (`isolation.levels`).
"""

import contextlib
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import AbstractContextManager
from functools import partial
from itertools import zip_longest
from operator import call, itemgetter
from typing import Self

import msgspec

from dsdb.kv.errors import BelowThreshold, KvError
from dsdb.kv.ids import AttemptId
from dsdb.scheduler import turn
from dsdb.sql.errors import InvalidTransactionStateError, SqlError
from dsdb.sql.ports.transactions import (
    Isolation,
    Latching,
    TransactionRetryError,
    VersionBatch,
)
from dsdb.storage.encoding.references import expand, has_references, may_have_references, missing_names
from dsdb.storage.keys import TABLE_PREFIX, Span, point_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.txn.buffer import BufferPosition, Overlay
from dsdb.txn.change_reads import ChangesQuery, read_changes
from dsdb.txn.isolation.known_rows import KnownRows
from dsdb.txn.isolation.levels import SERIALIZABLE, Level, WeakLevel
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import LatchedSnapshot, ReadSnapshot, UnrecordedReads
from dsdb.txn.marked_reader import MarkedReader
from dsdb.txn.port_errors import changes_collected_error, future_read_error
from dsdb.txn.range_reads import FEW_SCANS, SCAN_ROWS_MAX, Cursor, ExpectedLookups, RangeReads, ScanAsked
from dsdb.txn.sampling import TxnSample
from dsdb.txn.sender import FEW_ITEMS
from dsdb.txn.writes import TxnWrites

FIRST_ROWS_MAX = 8
"""Rows that a pure query holds without recording them.  They may be large."""
EXPANDED_BYTES_MAX = 2 << 20
"""Bytes of rows that are expanded without a pause."""

_key_of, _value_of = itemgetter(0), itemgetter(1)
_NO_CONTEXT = contextlib.nullcontext()
_SERIALIZABLE, _READ_COMMITTED = Isolation.SERIALIZABLE, Isolation.READ_COMMITTED


class TxnReads(TxnWrites, eq=False):
    """The part of `KvTransaction` that reads."""

    _snapshot: ReadSnapshot = msgspec.field(default_factory=ReadSnapshot)
    """The snapshot that reads use now."""
    isolation: Isolation = Isolation.SERIALIZABLE
    """Others only read it."""
    _level: Level = SERIALIZABLE
    """Does all that depends on the isolation level."""
    _expected: ExpectedLookups = None
    """For the next read."""
    _known: KnownRows = msgspec.field(default_factory=KnownRows)
    """Emptied whenever flushed writes change."""
    skipping_ts: Timestamp | None = None
    """The read timestamp at the first `note_skipping`."""
    latch_until: float = 0.0
    """Set during a pure query with a snapshot of its own; see `dsdb.sql.ports.transactions.Transaction`."""
    latched: LatchedSnapshot | None = None
    """Set while that query reads without a timestamp."""
    _first_rows: dict[bytes, bytes | None] = msgspec.field(default_factory=dict)
    """The first rows of that query.  No commit validates them, so they are recorded only if it reads one of them again."""

    @property
    def start_ts(self) -> Timestamp | None:
        """The age of the transaction, for locks and intents: the first timestamp of its first attempt."""
        return (None if self._locks is None else self._locks.start_ts) or self._start_ts or self._snapshot.ts

    @property
    def owner(self) -> AttemptId | None:
        """The attempt that owns the reads in the timestamp cache; None if it reads the past."""
        return self.attempt if self._past is None else None

    # ---- Isolation ----

    def set_isolation(self, level: Isolation) -> None:
        """Set the isolation level, before the first read.  A read of the past has one timestamp at every level, and stays serializable."""
        if level is self.isolation or self._past is not None:
            return
        current = self._level
        if not current.has_one_timestamp and level is _READ_COMMITTED:
            current.has_statement_snapshots = True
        elif self._snapshot.ts is not None or current.latest or current.borrowed:
            raise InvalidTransactionStateError("the isolation level cannot change after the transaction has read")
        else:
            self._level = SERIALIZABLE if level is _SERIALIZABLE else WeakLevel(level is _READ_COMMITTED, self._snapshot, self._buffer)
        self.isolation = level

    def end_snapshot(self) -> None:
        """Continue under READ COMMITTED if it is serializable and has not written.  Its reads so far become checked ones (rule 36)."""
        if not self._level.validates_reads or self._past is not None or self._buffer.by_key or self._flushed.has_begun:
            return
        level = WeakLevel(has_statement_snapshots=True, statement=self._snapshot, _buffer=self._buffer)
        self.isolation, self._level = _READ_COMMITTED, level
        if self._snapshot.ts is not None:
            level.checks = self._snapshot.conditions(())
            level.note_timestamp(self._snapshot.ts, self._snapshot.taken_at_s)
        self.begin_statement()

    def begin_statement(self) -> None:
        """Under READ COMMITTED, let the next read take a new timestamp.  Under REPEATABLE READ, note that the snapshot is final."""
        if not self._level.has_one_timestamp:
            assert self._snapshot is self._level.statement, "not within `checked`"
            self._start_ts = self._start_ts or self._snapshot.ts
            self._snapshot = self._level.begin_statement()
            if self._snapshot.ts is not None:
                self._own_locks().final_ts = self._snapshot.ts

    @contextlib.contextmanager
    def nested_statement(self) -> Iterator[None]:
        """Under READ COMMITTED, read at a new timestamp, and then return to the present one (rule 47).  Not within `checked`."""
        level = self._level
        if not level.has_statement_snapshots or self._snapshot is not level.statement:
            yield
            return
        self._start_ts = self.start_ts
        self._snapshot = level.begin_nested()
        try:
            yield
        finally:
            self._snapshot = level.end_nested()

    def checked(self) -> AbstractContextManager[None]:
        """Read at a fresh timestamp, and check these reads at the commit (rule 36).  Under SERIALIZABLE nothing changes."""
        if self._level.validates_reads:
            return _NO_CONTEXT
        return _CheckedReads(self, self._level, ReadSnapshot(sequence=self._buffer.sequence), self._snapshot)

    def rollback_to(self, savepoint: int) -> None:
        """Discard the writes after a savepoint, and all later savepoints.  Below SERIALIZABLE, also the checks after it."""
        super().rollback_to(savepoint)
        self._level.rollback_to(savepoint)
        if self._flushed.undo is not None:
            self._known.clear()

    # ---- Reading ----

    @property
    def read_ts(self) -> Timestamp | None:
        """The timestamp of reads; None if the next read will fetch a new one."""
        return self._past if self._snapshot.ts is None else self._snapshot.ts

    def recent_timestamp(self) -> Timestamp | None:
        """Return an issued timestamp that is about a second old at most, if the node knows one."""
        return self._sender.oracle.recent()

    async def read_timestamp(self) -> Timestamp:
        """Return the timestamp of reads; the first call takes it from the oracle.  Raises RangeUnavailableError."""
        snapshot = self._snapshot
        return await self._take_timestamp(snapshot) if snapshot.ts is None else snapshot.ts

    async def _take_timestamp(self, snapshot: ReadSnapshot) -> Timestamp:
        ts = self._past
        if ts is None or ts > self._sender.oracle.latest:
            try:
                fresh = await self._sender.fresh()
            except KvError as error:
                raise self.port_error(error) from error
            if ts is not None and ts > fresh:
                raise future_read_error()
            ts = fresh if ts is None else ts
        if snapshot.ts is not None:
            return snapshot.ts  # another read has set it meanwhile
        self._set_read_ts(snapshot, ts)
        return ts

    def note_read(self, span: Span) -> None:
        """Record a span that a leaf stage reads for this transaction."""
        self._snapshot.reads.note_span(span)

    def overlay(self, spans: Sequence[Span], mark: BufferPosition | None = None) -> Overlay:
        """Return the writes that are buffered now, or were at a mark, in disjoint, ascending spans, for a leaf stage that reads them."""
        return self._buffer.overlay(spans, mark)

    async def begin_read(self, spans: Sequence[Span]) -> Timestamp:
        """Prepare a read of spans by a leaf stage, and return its timestamp.  Raises PortError.

        The stage calls `confirm_intents` before it passes on rows, their end, or an error.
        """
        await self._flushed.apply_undo()
        return await self.read_timestamp()

    async def get(
        self, keys: Sequence[bytes], wanted: WantedColumns = None, mark: BufferPosition | None = None, *, is_recorded: bool = True
    ) -> list[bytes | None]:
        """Read values by key.  mark: see only the writes up to it.  is_recorded: the reads join those of the snapshot."""
        if self._past is not None:
            await self.read_timestamp()
        elif self._flushed.undo is not None:
            await self._flushed.apply_undo()
        expected, self._expected = self._expected, None
        if self._first_rows and not self._first_rows.keys().isdisjoint(keys):
            self._record_first_rows()
        if self._sample is not None:
            self._sample_keys(self._sample, keys, expected)
        if not (self._known.rows or self._buffer.by_key) or not (found := self._recall(keys, mark, is_recorded)):
            values = await self._fetch(keys, wanted, mark, expected, is_recorded)
        else:
            if len(found) < len(keys):
                asked = [key for key in keys if key not in found]
                found.update(zip(asked, await self._fetch(asked, wanted, mark, expected, is_recorded)))
            values = [found[key] for key in keys]
            if may_have_references(values):
                values = await self._expanded(keys, values, wanted)
        if self._flushed.has_begun:
            await self._flushed.confirm_intents()
        return values

    def _record_first_rows(self) -> None:
        rows, self._first_rows = self._first_rows, {}
        self._snapshot.reads.note_keys(rows)
        self._known.add(rows, rows.values(), self._snapshot.tag, self._snapshot.ts)

    def _sample_keys(self, sample: TxnSample, keys: Sequence[bytes], expected: ExpectedLookups) -> None:
        """Sample the keys that are neither buffered nor in the read set.  Prefetched ones count: another layout may not prefetch them."""
        written, read = self._buffer.by_key, self._snapshot.reads.keys
        if (written or read) and (old := written.keys() & keys | read.keys() & keys):
            keys = [key for key in keys if key not in old]
        if keys:
            sample.note_read(keys, expected is not None, is_lookup=True)

    def _recall(self, keys: Sequence[bytes], mark: BufferPosition | None, is_recorded: bool) -> dict[bytes, bytes | None]:
        """Read those keys that need no range, because they are buffered or known."""
        written = self._buffered_values(keys, mark) if self._buffer.by_key else {}
        # Known rows include the newest flushed writes, which a reader at a mark may not see.
        if self._known.rows.keys().isdisjoint(keys) or (mark is not None and self._flushed.has_begun):
            return written
        known = self._known.in_snapshot([key for key in keys if key not in written] if written else keys, self._snapshot)
        if is_recorded:
            self._snapshot.reads.note_keys(known)
        return known | written

    def _buffered_values(self, keys: Sequence[bytes], mark: BufferPosition | None) -> dict[bytes, bytes | None]:
        found = {}
        for key in self._buffer.by_key.keys() & keys:
            if (write := self._buffer.get(key, mark)) is not None:
                found[key] = write.value
        return found

    async def _fetch(
        self, keys: Sequence[bytes], wanted: WantedColumns, mark: BufferPosition | None, expected: ExpectedLookups, is_recorded: bool
    ) -> list[bytes | None]:
        """Read keys from their ranges: a few from this node's own store if it can answer without a wait, else by requests."""
        if not keys:
            return []
        snapshot, local, sequence = self._snapshot, self._services.local, None if mark is None else mark.sequence
        latched = None if snapshot.ts else self._begin_snapshot(snapshot)
        ts, values = snapshot.ts, None
        if len(keys) <= FEW_ITEMS:
            if latched is not None:
                values = await self._read_latched(keys, wanted, latched)
            elif ts or local.serves(keys[0]):
                ts = ts or await self._take_timestamp(snapshot)
                if local.disk.is_slow:
                    values = await local.disk.run(partial(local.read, ts=ts, attempt=self.owner, sequence=sequence, wanted=wanted), keys)
                else:
                    values = local.read(keys, ts, self.owner, sequence, wanted)
        # Another read may set or move the timestamp during any wait.
        while values is None or snapshot.ts != ts:
            reads = RangeReads(self._sender, self.owner, snapshot.ts, sequence, expected, latched, self._services.prefetch_trials)
            try:
                stored = await reads.get(keys, wanted)
            except KvError as error:
                raise self.port_error(error) from error
            ts, values = self._adopt(reads, snapshot), [stored[key] for key in keys]
        if self.latch_until and mark is None and len(self._first_rows) + len(keys) <= FIRST_ROWS_MAX:
            self._first_rows.update(zip(keys, values))
        elif is_recorded:
            snapshot.reads.note_keys(keys)
            if mark is None or not self._flushed.has_begun:
                self._known.add(keys, values, snapshot.tag, ts)
        return values

    async def _read_latched(self, keys: Sequence[bytes], wanted: WantedColumns, latched: LatchedSnapshot) -> list[bytes | None] | None:
        """Read a few keys from this node's own store, without a timestamp (rule 62).  Return None if they need a request."""
        local = self._services.local
        read = partial(local.read_latched, known_ts=latched.high, wanted=wanted)
        if (reply := await local.disk.run(read, keys) if local.disk.is_slow else read(keys)) is None:
            return None
        latched.add(reply)
        return list(reply.values)

    async def _expanded(self, keys: Sequence[bytes], values: Sequence[bytes | None], wanted: WantedColumns) -> list[bytes | None]:
        """Return the rows at some keys with their wanted large values.  These never change, so no timestamp matters.  Raises PortError."""
        found = list(values)
        if wanted == NO_LARGE_VALUES:
            return found
        rows = {at: row for at, row in enumerate(values) if row and keys[at] >= TABLE_PREFIX and has_references(row)}
        names = [name for row in rows.values() for name in missing_names(row, wanted)]
        try:
            stored = await RangeReads(self._sender, self.owner, self._past or MIN_TIMESTAMP).get(names, is_large=True) if names else {}
        except KvError as error:
            raise self.port_error(error) from error
        payloads, size = {name: payload for name, payload in stored.items() if payload is not None}, 0
        if len(payloads) < len(stored):
            self.stop_speculating()
            raise TransactionRetryError("garbage collection has removed a large value of a row that this transaction had read")
        for at, row in rows.items():
            found[at] = whole = expand(row, payloads, wanted)
            if (size := size + len(whole)) > EXPANDED_BYTES_MAX:
                size = 0
                await turn()
        return found

    async def _expand_rows(self, cursor: Cursor) -> None:
        """Do the same for the rows of a finished scan."""
        if not cursor.only_keys:
            keys, values = zip(*cursor.rows)
            cursor.rows[:] = [(key, value or b"") for key, value in zip(keys, await self._expanded(keys, values, cursor.wanted))]

    def stop_speculating(self) -> None:
        """Do nothing, because this attempt does not speculate."""

    def _adopt(self, reads: RangeReads, snapshot: ReadSnapshot) -> Timestamp | None:
        """Give a snapshot the timestamp and the prefetched rows of a finished read, unless it has another timestamp.  Return the read's."""
        if snapshot.ts is None and reads.ts is not None:
            self._set_read_ts(snapshot, reads.ts)
        for ahead in reads.ahead:
            if snapshot.ts == reads.ts and not self._flushed.has_begun:
                self._known.add_prefetched(ahead, snapshot)
        return reads.ts

    def _begin_snapshot(self, snapshot: ReadSnapshot) -> LatchedSnapshot | None:
        """Give a snapshot its timestamp if that needs no wait.  Otherwise return the state of reads without one, if these are allowed."""
        if (ts := self._sender.oracle.fresh_nowait()) is not None:
            self._set_read_ts(snapshot, ts)
            return None
        if not self.latch_until:
            return None
        may_begin = self.latched is None and self._services.shortcuts.latched_reads and not self._flushed.has_begun
        if may_begin and self._sender.now() < self.latch_until and (known_ts := self._sender.oracle.latest):
            self.latched = LatchedSnapshot(known_ts)
        return self.latched

    def end_latching(self) -> Latching | None:
        """End the query of `latch_until`, and forget the rows that it has read without a timestamp.  None: it has not tried that."""
        self.latch_until, self._first_rows = 0.0, {}
        if self.latched is None:
            return None
        latched, self.latched, counters = self.latched, None, self._services.counters
        if not latched.low:
            counters.fenced_queries_failed += latched.is_declined
            return Latching.DECLINED if latched.is_declined else None
        self._snapshot.forget_reads()
        if latched.has_timestamp or latched.low > latched.high:
            counters.fenced_queries_failed += 1
            return Latching.FAILED
        if not self._level.has_one_timestamp:
            self._level.borrowed = max(self._level.borrowed, latched.low)
        self._sender.oracle.observe(latched.high)
        counters.fenced_queries += 1
        return Latching.LATCHED

    async def exist(self, keys: Sequence[bytes]) -> list[bool]:
        """Tell which keys have rows.  The commit checks that these still have one, and that the others are unchanged (rule 38)."""
        if self._flushed.has_begun and self._level.validates_reads:
            # A row may be one of its own, which a rollback to a savepoint removes.
            return [value is not None for value in await self.get(keys, NO_LARGE_VALUES)]
        with self.checked():
            if self._flushed.undo is not None:
                await self._flushed.apply_undo()
            reads, own = self._snapshot.reads, self._buffer.by_key
            asked = [key for key in keys if key not in own and key not in reads.present]
            found = {key: value is not None for key, value in zip(asked, await self.get(asked, NO_LARGE_VALUES, is_recorded=False))}
            reads.note_present([key for key in asked if found[key] and key not in reads.keys])
            reads.note_keys([key for key in asked if not found[key]])
        return [own[key].value is not None if key in own else found.get(key, True) for key in keys]

    def expect_lookups(self, lookups: ExpectedLookups) -> None:
        """Let the leaseholder of the next read add the rows that its rows lead to."""
        if self._expected is None and not self._flushed.has_begun and self._past is None and self._services.shortcuts.lookup_prefetch:
            self._expected = lookups

    def has_created(self, key: bytes) -> bool:
        """Tell whether the buffer has a row at a key that is known to have none below it."""
        write = self._buffer.by_key.get(key)
        if write is None or write.value is None or self._flushed.has_begun:
            return False
        if write.must_be_absent:
            return True
        if self._level.validates_reads:
            return self.has_read((key,)) and self._known.rows[key].value is None
        row = self._known.under_condition(key, self._level.checks.keys.get(key))
        return row is not None and row.value is None

    def has_written_row(self, key: bytes) -> bool:
        """Tell whether the buffer has a row at a key."""
        write = self._buffer.by_key.get(key)
        return write is not None and write.value is not None

    def has_read(self, keys: Sequence[bytes]) -> bool:
        """Tell whether these keys are in the read set, and `get` would return them without a request."""
        snapshot, distinct = self._snapshot, set(keys)
        return snapshot.reads.keys.keys() >= distinct and len(self._known.in_snapshot(distinct, snapshot)) == len(distinct)

    @contextlib.contextmanager
    def unrecorded(self) -> Iterator[UnrecordedReads]:
        """Keep reads out of the read set, until the context ends."""
        snapshot = self._snapshot
        found, suspended = UnrecordedReads(snapshot.reads, ReadSet()), snapshot.suspended
        snapshot.reads, snapshot.suspended = found.reads, (*suspended, found.recorded)
        try:
            yield found
        except SqlError:
            # The error may depend on the rows, and the transaction may go on from a savepoint.
            if self._level.validates_reads:
                found.keep()
            raise
        finally:
            snapshot.reads, snapshot.suspended = found.recorded, suspended

    def note_skipping(self) -> None:
        """Note that a read has left rows out, which no refresh will cover."""
        if self._level.validates_reads and self.skipping_ts is None:
            self.skipping_ts = self._snapshot.ts

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read keys and values of a span, in ascending or descending key order."""
        return (await self.scan_many([(span, limit, reverse, False, None)]))[0]

    async def scan_many(self, scans: Sequence[ScanAsked], mark: BufferPosition | None = None) -> list[list[tuple[bytes, bytes]]]:
        """Read spans, each with a limit and a direction.  mark: see only the writes up to it."""
        if self._flushed.has_begun or self._past is not None:
            await self.begin_read([scan[0] for scan in scans])
        snapshot, expected, self._expected = self._snapshot, self._expected, None
        found, cursors = [], []
        for scan in scans:
            cursor = Cursor(self._buffer.overlay(scan[:1], mark), *scan)
            found.append(cursor.rows)
            if cursor.limit != 0 and cursor.span.start < cursor.span.end:
                cursors.append(cursor)
        if not cursors:
            return found
        if await self._run_scans(cursors, snapshot, None if mark is None else mark.sequence, expected) != snapshot.ts:
            return await self.scan_many(scans, mark)  # another read has set or moved the timestamp during a wait
        if self._flushed.has_begun:
            await self._flushed.confirm_intents()
        self._record_scans(cursors, snapshot, expected)
        for cursor in cursors:
            # Only buffered and prefetched rows may lack wanted large values.
            if (cursor.overlay.keys or self._known.has_prefetched) and may_have_references(map(_value_of, cursor.rows)):
                await self._expand_rows(cursor)
        return found

    def _record_scans(self, cursors: list[Cursor], snapshot: ReadSnapshot, expected: ExpectedLookups) -> None:
        """Add finished scans to the read set and to the sample."""
        for cursor in cursors:
            snapshot.reads.note_span(cursor.covered())
        if self._sample is not None:
            keys: list[bytes] = []
            for cursor in cursors:
                keys += map(_key_of, cursor.rows)
            self._sample.note_read(keys or [cursors[0].span.start], expected is not None)

    async def _run_scans(
        self, cursors: list[Cursor], snapshot: ReadSnapshot, sequence: int | None, expected: ExpectedLookups
    ) -> Timestamp | None:
        """Run scans to their ends: from this node's own store or from prefetched spans, then by requests.  Return their timestamp."""
        local, latched = self._services.local, None if snapshot.ts else self._begin_snapshot(snapshot)
        if (ts := snapshot.ts) is None and latched is None and local.serves(cursors[0].span.start):
            ts = await self._take_timestamp(snapshot)
        calls, unfinished, is_many = [], [], len(cursors) > FEW_SCANS
        for cursor in cursors:
            terms = cursor.limit or SCAN_ROWS_MAX, cursor.reverse, cursor.only_keys, cursor.wanted
            if latched is not None:
                calls.append(partial(local.scan_latched, cursor.span, latched.high, *terms))
            elif ts:
                calls.append(partial(local.scan, cursor.span, ts, self.owner, sequence, *terms))
        for cursor, reply in zip_longest(cursors, await local.disk.gather(calls) if local.disk.is_slow else map(call, calls)):
            if latched is not None and reply is not None:
                latched.add(reply)
            elif reply is None and self._known.spans:
                reply = self._known.scan(cursor.span, cursor.limit, cursor.reverse, snapshot)
            if reply is None or cursor.take(cursor.span, reply):
                unfinished.append(cursor)
            if local.disk.is_slow:
                calls.clear()  # if this scan has shown that, the others become requests, which wait in threads
            if is_many:
                await turn()
        if not unfinished:
            return ts
        reads = RangeReads(self._sender, self.owner, ts, sequence, expected, latched, self._services.prefetch_trials)
        try:
            await reads.scan(unfinished)
        except KvError as error:
            raise self.port_error(error) from error
        return self._adopt(reads, snapshot)

    @contextlib.contextmanager
    def reader(self) -> Iterator[MarkedReader]:
        """Open a view of the transaction that reads the writes so far, and no later ones."""
        mark = self._buffer.open_mark()
        try:
            yield MarkedReader(self, mark)
        finally:
            self._buffer.marks.remove(mark)

    @property
    def unmarked(self) -> Self:
        """The transaction itself, whose reads see all its writes.  A `reader` returns the transaction behind it."""
        return self

    def changes(
        self, span: Span, after: Timestamp, until: Timestamp, *, with_base: bool = False, within: Sequence[Span] = ()
    ) -> AsyncGenerator[VersionBatch]:
        """Read the versions of a span with after < ts ≤ until."""
        return self._versions(span, ChangesQuery(after, until, with_base, within=within))

    async def version_of(self, key: bytes) -> tuple[Timestamp, bytes] | None:
        """Return the commit timestamp and value of a key's row."""
        asked = ChangesQuery(MIN_TIMESTAMP, await self.read_timestamp(), with_base=False, only_first=True)
        async with contextlib.aclosing(self._versions(point_span(key), asked)) as batches:
            batch = await anext(batches, None)
        return None if batch is None or (value := batch.values[0]) is None else (batch.timestamps[0], value)

    async def _versions(self, span: Span, asked: ChangesQuery) -> AsyncGenerator[VersionBatch]:
        try:
            if asked.until > self._sender.oracle.latest and asked.until > await self._sender.fresh():
                raise future_read_error()
            async with contextlib.aclosing(read_changes(self._sender, span, asked)) as batches:
                async for batch in batches:
                    yield batch
        except KvError as error:
            if isinstance(error.detail, BelowThreshold) and not asked.only_first:
                raise changes_collected_error(asked.after, error.detail.threshold) from error
            raise self.port_error(error) from error

    # ---- Snapshots ----

    def _set_read_ts(self, snapshot: ReadSnapshot, ts: Timestamp) -> None:
        if snapshot.ts is not None:
            self._known.keep_refreshed(snapshot)
        snapshot.ts, snapshot.taken_at_s = ts, self._sender.now()
        if not self._level.has_one_timestamp:
            self._level.note_timestamp(ts, snapshot.taken_at_s)
        if self._sample is not None and not self.latch_until and self._past is None:
            self._sample.timestamps += 1
        if self.latched is not None:
            self.latched.note_timestamp()


class _CheckedReads(msgspec.Struct):
    """The context of `TxnReads.checked`."""

    txn: TxnReads
    level: WeakLevel
    inner: ReadSnapshot
    outer: ReadSnapshot

    def __enter__(self) -> None:
        self.txn._snapshot = self.inner
        self.level.checked.append(self.inner)

    def __exit__(self, *_: object) -> None:
        self.txn._snapshot = self.outer
        self.level.checked.remove(self.inner)
        self.level.close(self.inner)
