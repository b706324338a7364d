"""A transaction at the gateway: it reads at one timestamp from the oracle, and buffers its writes until the commit.

    get (`key_reads`), scan (`span_scans`) ──▶ read_ts ──▶ leaseholders; buffered writes are merged in; read spans are recorded
    put, insert, delete ──▶ buffer ── if full ──▶ `flushing`: intents and a PENDING record
    commit ──▶ all writes in one range ──▶ `one_range_commit`: one request
          ├──▶ writes in several ranges ─▶ `parallel_commit`: one round; intents are resolved after the client has its answer
          └──▶ intents were flushed    ──▶ `flushed_commit`: flush the rest, then commit the record

Invariants:
- Attempt ids are never reused.  A transaction that runs again takes a new one.
- The oracle issued read_ts and every commit timestamp after the transaction began.  A read of the past is an exception: it writes nothing,
  has no owner in the timestamp cache, and lies below an issued timestamp (rule 3).
- Before `commit`, only flushed intents leave the gateway.  Nobody reads them unless the record becomes COMMITTED.
- A read sees all writes so far, and must end before the next flush.  A read through `reader` sees the writes before its mark, whatever is
  written or flushed meanwhile (rule 35).
- Flushed writes that were rolled back are overwritten before the next read, flush or commit (rule 29).
"""

import contextlib
import operator
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence
from itertools import compress
from typing import Any

import msgspec

from dsdb.env.disk import Offload
from dsdb.kv.errors import BelowThreshold, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import TxnMeta
from dsdb.kv.lock_requests import LockWait, NewerReply
from dsdb.sql.errors import FeatureNotSupportedError, InvalidTransactionStateError, SqlError
from dsdb.sql.memory_budget import FREE_BYTES, Holding
from dsdb.sql.ports import LockStrength, PortError, RowWait, TransactionRetryError, TransactionState, VersionBatch
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.keys import Span, key_after, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.after_commit import TxnCleaner
from dsdb.txn.block_writer import BlockPlace, BlockWriter
from dsdb.txn.buffer import Mark, Overlay, WriteBuffer
from dsdb.txn.buffered_commit import BufferedCommit, finish_commit
from dsdb.txn.change_reads import ChangesAsked, read_changes
from dsdb.txn.commit_plan import CommitPlan, refresh
from dsdb.txn.counters import TxnCounters
from dsdb.txn.flushed_commit import FlushedCommit
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.key_reads import KeyReads, read_in_one_range
from dsdb.txn.limits import TxnLimits
from dsdb.txn.locking.row_locks import LockHeartbeats, TxnLocks
from dsdb.txn.marked_reader import MarkedReader
from dsdb.txn.port_errors import (
    below_threshold_error,
    changes_collected_error,
    deadline_exceeded,
    future_read_error,
    port_error,
)
from dsdb.txn.read_spans import ReadSpans, UnrecordedReadSpans
from dsdb.txn.sender import FEW_ITEMS, Sender
from dsdb.txn.span_scans import Cursor, SpanScans
from dsdb.txn.value_cache import CACHED_KEYS_MAX, ValueCache

MOVES_MAX = 20
"""Times that one locking read may move the read timestamp before the transaction must run again."""
FIRST_TS_AGE_MAX_S = 1.0
"""If the last read is older, the record gets a fresh first_ts.  An old one restarts the transaction if the lease has moved since."""
WRITE_BYTES = 400
"""Memory that a buffered write takes beside its key and value."""
MANY_WRITES = 1_024
"""With at least so many writes, a commit first waits until this node has resolved its own large transactions."""


class TxnServices(msgspec.Struct, frozen=True, kw_only=True):
    """What the transactions of a node share.  worker: a thread for long computations; without one they run on the event loop."""

    counters: TxnCounters
    cleaner: TxnCleaner
    heartbeats: LockHeartbeats
    limits: TxnLimits
    worker: Offload | None
    has_older_nodes: Callable[[], bool]


class KvTransaction(msgspec.Struct, eq=False):
    """One attempt of one transaction; implements `dsdb.sql.ports.Transaction`."""

    _services: TxnServices
    _sender: Sender
    attempt: AttemptId
    _past: Timestamp | None
    """Timestamp of a read-only transaction that reads the past."""
    _start_ts: Timestamp | None
    """Age of the transaction, from its first attempt."""
    _reads: ReadSpans = msgspec.field(default_factory=ReadSpans)
    _value_cache: ValueCache = msgspec.field(default_factory=ValueCache)
    """Values of single keys that were read.  They stay valid when the read timestamp moves, because the move refreshes all reads."""
    _buffer: WriteBuffer = msgspec.field(default_factory=WriteBuffer)
    _flushed: FlushedWrites | None = None
    """Intents laid before the commit, if any."""
    _read_ts: Timestamp | None = None
    _read_at_s: float = 0.0
    """Time at which read_ts was taken, by this node's clock."""
    _holding: Holding | None = None
    """Memory of the buffer, once that is large."""
    _locks: TxnLocks | None = None
    """Row locks, from the first lock or flush on."""
    _marks: Sequence[int] = ()
    """Sequences of open savepoints, ascending.  Flushed intents keep the writes that a rollback to them needs."""
    _undo_to: int | None = None
    """Savepoint to which flushed writes were rolled back, while their intents still have to be overwritten."""
    _undo_sequence: int = 0
    """Sequence of the intents that overwrite them.  It is taken at the rollback, so that all later writes have a higher one."""
    _is_undo_lossy: bool = False
    """The savepoint `_undo_to` was not kept, so the writes before it are unknown, and the transaction can only be rolled back."""
    _is_committing: bool = False

    @property
    def start_ts(self) -> Timestamp | None:
        """The age of the transaction, for locks and intents: the first timestamp of its first attempt."""
        return (self._start_ts if self._locks is None else self._locks.start_ts) or self._read_ts

    def _own_locks(self) -> TxnLocks:
        if self._locks is None:
            self._locks = TxnLocks(self._services.heartbeats, self._sender, self.attempt, self._start_ts)
        return self._locks

    @property
    def owner(self) -> AttemptId | None:
        """The attempt that owns the reads in the timestamp cache; None if it reads the past."""
        return self.attempt if self._past is None else None

    # ---- Reading ----

    @property
    def read_ts(self) -> Timestamp | None:
        """The timestamp of all reads; None if the first read will fetch a new one."""
        return self._past if self._read_ts is None else self._read_ts

    async def read_timestamp(self) -> Timestamp:
        """Return the timestamp of all reads; the first call takes it from the oracle.  Raises RangeUnavailableError."""
        if self._read_ts is None:
            if self._past is not None and self._past <= self._sender.oracle.latest:
                self._set_read_ts(self._past)
                return self._past
            try:
                ts = await self._sender.fresh()
            except KvError as error:
                raise self.port_error(error) from error
            if self._past is not None:
                if self._past > ts:
                    raise future_read_error()
                ts = self._past
            self._set_read_ts(ts)
            return ts
        return self._read_ts

    def note_read(self, span: Span) -> None:
        """Record a span that a leaf stage reads for this transaction."""
        self._reads.add(span)

    def overlay(self, spans: Sequence[Span], mark: Mark | None = None) -> Overlay:
        """Return the writes that are buffered now, or were at a mark, in disjoint, ascending spans, for a leaf stage that reads them."""
        return self._buffer.overlay(spans, mark)

    async def begin_read(self, spans: Sequence[Span]) -> Timestamp:
        """Prepare a read of spans by a leaf stage, and return its timestamp.  Raises PortError."""
        await self._undo_flushed()
        await self._unpack(spans)
        return await self.read_timestamp()

    def get(self, keys: Sequence[bytes], mark: Mark | None = None) -> Coroutine[Any, Any, list[bytes | None]]:
        """Read values by key.  mark: see only the writes up to it."""
        written = self._buffer.by_key
        if self._flushed is None and (not written or (mark is None and written.keys().isdisjoint(keys))):
            return self._get_stored(keys, mark)
        return self._get_with_writes(keys, mark)

    async def _get_with_writes(self, keys: Sequence[bytes], mark: Mark | None) -> list[bytes | None]:
        if self._flushed is not None:
            await self._undo_flushed()
            await self._unpack_at(keys)
        own = {key: write for key in keys if (write := self._buffer.get(key, mark)) is not None}
        below = iter(await self._get_stored([key for key in keys if key not in own], mark))
        return [own[key].value if key in own else next(below) for key in keys]

    async def get_locked(
        self,
        keys: Sequence[bytes],
        *,
        wait: RowWait = RowWait.WAIT,
        timeout_s: float | None = None,
        strength: LockStrength = LockStrength.UPDATE,
    ) -> list[tuple[bool, bytes | None]]:
        """Lock keys, then read them.  Keys that this transaction has written need no lock."""
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot lock rows")
        if self._flushed is not None:
            await self._undo_flushed()
            await self._unpack_at(keys)
        found: dict[bytes, tuple[bool, bytes | None]] = {}
        rest = sorted({key for key in keys if self._buffer.get(key) is None})
        until = None if timeout_s is None else self._sender.now() + timeout_s
        moves = 0
        try:
            while rest:
                count, reply = await self._own_locks().read(rest, self._read_ts, LockWait(wait.value), until)
                if isinstance(reply, NewerReply):
                    moves += 1
                    if moves > MOVES_MAX:
                        raise TransactionRetryError("other transactions changed locked rows too often", rest[0])
                    await self._move_read_ts(reply.ts)
                    continue
                if self._read_ts is None:
                    self._set_read_ts(reply.ts)
                group, rest = rest[:count], rest[count:]
                found.update(zip(group, zip(reply.locked, reply.values)))
                locked = list(compress(group, reply.locked))
                self._reads.add_keys(locked)
                self._value_cache.keep(locked, compress(reply.values, reply.locked))
        except KvError as error:
            raise self.port_error(error) from error
        return [found[key] if (own := self._buffer.get(key)) is None else (True, own.value) for key in keys]

    def has_read(self, keys: Sequence[bytes]) -> bool:
        """Tell whether `get` would return these keys from the cache, without a request."""
        return all(map(self._value_cache.__contains__, keys))

    @contextlib.contextmanager
    def unrecorded(self) -> Iterator[UnrecordedReadSpans]:
        """Keep reads out of the spans that the commit refreshes, until the context ends."""
        reads = self._reads
        found = UnrecordedReadSpans(reads)
        self._reads = found.spans
        cached, self._value_cache = self._value_cache, ValueCache()
        try:
            yield found
        finally:
            self._reads, self._value_cache = reads, cached

    async def _move_read_ts(self, above: Timestamp) -> None:
        """Move read_ts above a timestamp, after a refresh of all earlier reads (rules 5 and 7).  Raises KvError."""
        ts = await self._sender.fresh(above=above)
        if self._read_ts is not None:
            await refresh(self._sender, self._services.counters, self._plan(None, has_writes=False), self._reads.merged(), ts)
        self._set_read_ts(ts)

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read keys and values of a span, in ascending or descending key order."""
        return (await self.scan_many([(span, limit, reverse)]))[0]

    async def scan_many(self, scans: Sequence[tuple[Span, int | None, bool]], mark: Mark | None = None) -> list[list[tuple[bytes, bytes]]]:
        """Read spans, each with a limit and a direction.  mark: see only the writes up to it."""
        if self._flushed is not None or self._past is not None:
            await self.begin_read([span for span, _, _ in scans])
        overlay, ts = self._buffer.overlay, self._read_ts
        cursors = [Cursor(span, limit, reverse, overlay((span,), mark)) for span, limit, reverse in scans]
        if wanted := [cursor for cursor in cursors if cursor.limit != 0 and cursor.span.start < cursor.span.end]:
            try:
                ts = await SpanScans(self._sender, self.owner, ts, None if mark is None else mark.sequence).run(wanted)
            except KvError as error:
                raise self.port_error(error) from error
            if self._read_ts is None:
                self._set_read_ts(ts)
            elif self._read_ts != ts:
                # Another read of the transaction has set the timestamp meanwhile.
                return await self.scan_many(scans, mark)
            for cursor in wanted:
                self._reads.add(cursor.covered())
        return [cursor.rows for cursor in cursors]

    @contextlib.contextmanager
    def reader(self) -> Iterator[MarkedReader]:
        """Open a view of the transaction that reads the writes so far, and no later ones."""
        mark = self._buffer.open_mark()
        try:
            yield MarkedReader(self, mark)
        finally:
            self._buffer.marks.remove(mark)

    async def changes(self, span: Span, after: Timestamp, until: Timestamp, *, with_base: bool = False) -> AsyncIterator[VersionBatch]:
        """Read the versions of a span with after < ts ≤ until."""
        try:
            if until > self._sender.oracle.latest and until > await self._sender.fresh():
                raise future_read_error()
            async for batch in read_changes(self._sender, span, ChangesAsked(after, until, with_base)):
                yield batch
        except KvError as error:
            if isinstance(error.detail, BelowThreshold):
                raise changes_collected_error(after, error.detail.threshold) from error
            raise self.port_error(error) from error

    # ---- Writing ----

    def put(self, key: bytes, value: bytes) -> None:
        """Buffer a write."""
        self._write(key, value)

    def insert(self, key: bytes, value: bytes) -> None:
        """Buffer a write of a key that must not exist."""
        self._write(key, value, must_be_absent=True)

    def delete(self, key: bytes) -> None:
        """Buffer a deletion."""
        self._write(key, None)

    def _write(self, key: bytes, value: bytes | None, *, must_be_absent: bool = False) -> None:
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        self._buffer.put(key, value, must_be_absent=must_be_absent)

    def savepoint(self, *, is_kept: bool = True) -> int:
        """Create a savepoint after the writes so far, and return it.

        is_kept: the transaction may continue after a rollback to it, until `release`.  Otherwise a rollback may leave it unable to
        continue.
        """
        mark = self._buffer.savepoint()
        if is_kept:
            self._marks = [*self._marks, mark]
        return mark

    def release(self, savepoint: int) -> None:
        """Remove a savepoint and all later ones; the writes stay."""
        self._marks = [mark for mark in self._marks if mark < savepoint]

    def rollback_to(self, savepoint: int) -> None:
        """Discard the writes after a savepoint, and all later savepoints."""
        self._marks = [mark for mark in self._marks if mark <= savepoint]
        self._buffer.rollback_to(savepoint)
        if self._flushed is not None and self._flushed.sequence > savepoint and (self._undo_to is None or savepoint < self._undo_to):
            self._undo_to, self._is_undo_lossy = savepoint, savepoint not in self._marks
            self._undo_sequence = self._buffer.savepoint()

    def describe(self) -> TransactionState:
        """Return the state of the transaction, for system tables and logs."""
        flushed = self._flushed
        return TransactionState(
            attempt=self.attempt,
            read_timestamp=self._read_ts,
            writes=len(self._buffer.by_key) + (0 if flushed is None else flushed.writes),
            bytes=self._buffer.size_bytes + (0 if flushed is None else flushed.bytes),
            is_committing=self._is_committing,
        )

    async def rollback(self) -> None:
        """Do as `give_up`."""
        self.give_up()

    def give_up(self) -> None:
        """Discard the writes.  Locks are released, and flushed intents removed, in the background."""
        self._buffer.clear()
        self._free_memory()
        if self._locks is not None:
            self._locks.end()
        if self._flushed is not None:
            self._flushed.abort_later()

    # ---- Flushing ----

    @property
    def is_full(self) -> bool:
        """The buffer is so large, or its node so short of memory, that it should be flushed before more writes."""
        keys, size, limits = len(self._buffer.by_key), self._buffer.size_bytes, self._services.limits
        if size >= limits.flush_bytes or keys >= limits.flush_keys:
            return True
        if size + keys * WRITE_BYTES <= FREE_BYTES:
            return False
        self._holding = self._holding or Holding()
        return not self._holding.cover(size + keys * WRITE_BYTES)

    def _free_memory(self) -> None:
        if self._holding is not None:
            self._holding.close()

    @property
    def has_flushed(self) -> bool:
        """The transaction has laid intents, so it must be committed or rolled back."""
        return self._flushed is not None

    async def flush(self) -> None:
        """Flush the buffer as intents (rule 27).  After a PortError or SqlError the transaction can only be rolled back."""
        await self.wait_for_large()
        await self._flush()

    async def wait_for_large(self) -> None:
        """If the buffer has many writes, first wait for the clean-up of this node's large transactions that wrote in the same spans.

        Otherwise the leaseholders would resolve the same intents a second time, within the time limit of the request.
        """
        if len(self._buffer.by_key) >= MANY_WRITES:
            await self._services.cleaner.wait_for_large(write.key for write in self._buffer.writes())

    async def _flush(self) -> None:
        await self._undo_flushed()
        if not self._buffer.by_key:
            return
        if self._buffer.marks and self._services.has_older_nodes():
            # They would ignore the mark of a read, and return the newest writes.
            raise FeatureNotSupportedError("this statement cannot write so many rows until all nodes run the new version of dsdb")
        # A prewrite finds rows in blocks for keys that must be absent, so only the other keys need unpacking.
        await self._unpack_at([write.key for write in self._buffer.writes() if not write.must_be_absent])
        ts = await self.read_timestamp()
        try:
            marks = sorted([*self._marks, *[mark.sequence for mark in self._buffer.marks]])
            layers = self._buffer.layers(marks)
            if self._flushed is None:
                self._flushed = await self._new_flushed_writes(next(iter(layers[0].writes)))
                self._own_locks().has_laid = True
            await self._flushed.flush(layers, marks, ts)
        except KvError as error:
            raise self.port_error(error) from error
        # From now on, reads must find these writes in the ranges.
        self._value_cache.clear()
        self._buffer.clear()
        self._free_memory()

    async def _new_flushed_writes(self, anchor: bytes) -> FlushedWrites:
        sender = self._sender
        first_ts = await sender.fresh() if sender.now() - self._read_at_s > FIRST_TS_AGE_MAX_S else self._read_ts
        assert first_ts is not None
        meta = TxnMeta(self.attempt, anchor, first_ts, self.start_ts or first_ts)
        shared = self._services
        return FlushedWrites(sender.router, sender.oracle, shared.counters, shared.cleaner, shared.heartbeats, shared.limits, meta)

    async def _undo_flushed(self) -> None:
        """Overwrite flushed writes that were rolled back.  Raises PortError."""
        if self._undo_to is None or self._flushed is None:
            return
        async with self._flushed.read_lock:
            if (to := self._undo_to) is None:
                return  # another read has done it
            if self._is_undo_lossy:
                # The writes before this savepoint are lost, so the transaction must not continue.
                self._flushed.is_lost = True
            try:
                if self._flushed.block_sequence > to:
                    await self._flushed.unpack(self._flushed.block_spans)
                await self._flushed.roll_back(to, self._undo_sequence)
            except KvError as error:
                raise self.port_error(error) from error
            self._undo_to = None
            self._value_cache.clear()

    # ---- Blocks ----

    def block_writer(self, layout: RowLayout) -> BlockWriter | None:
        """Return a writer that lays many rows at once, as columnar blocks.  None while a reader is open: its scans could not pass them."""
        return None if self._buffer.marks else BlockWriter(layout, self._begin_blocks, self.port_error, self._services.worker)

    async def _begin_blocks(self, first_key: bytes, last_key: bytes) -> BlockPlace:
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        await self._undo_flushed()
        ts = await self.read_timestamp()
        if self._flushed is None:
            self._flushed = await self._new_flushed_writes(first_key)
            self._own_locks().has_laid = True
        await self._flushed.register_span(Span(first_key, key_after(last_key)))
        self._value_cache.clear()
        return BlockPlace(self._flushed, ts, self._buffer.savepoint())

    async def _unpack_at(self, keys: Iterable[bytes]) -> None:
        if self._flushed is not None and self._flushed.block_spans:
            spans = self._flushed.block_spans
            await self._unpack([point_span(key) for key in keys if any(span.contains(key) for span in spans)])

    async def _unpack(self, spans: Sequence[Span]) -> None:
        """Replace blocks of this transaction by single rows before it reads or changes them.  Raises PortError, SqlError."""
        if self._flushed is not None and self._flushed.block_spans:
            try:
                async with self._flushed.read_lock:
                    await self._flushed.unpack(spans)
            except KvError as error:
                raise self.port_error(error) from error

    # ---- Committing ----

    async def commit(self, *, deadline: Timestamp | None = None) -> Timestamp:
        """Commit; see `dsdb.sql.ports.Transaction.commit`.

        Cancellation: waits for the outcome, within the transaction's patience, because a commit that may have taken effect must not be
        reported as cancelled.
        """
        if not self._buffer.by_key and self._flushed is None:
            if self._locks is not None:
                self._locks.end()
            ts = await self.read_timestamp()
            if deadline is not None and ts >= deadline and self._past is None:
                raise deadline_exceeded()
            return ts
        if len(self._buffer.by_key) >= MANY_WRITES:
            await self.wait_for_large()
        if self._flushed is None:
            return await self._begin_commit(deadline).finish()
        self._is_committing = True
        try:
            committed_at = await finish_commit(self._commit_flushed(deadline), self._services.counters)
        except BaseException:
            self._end_commit(False)
            raise
        self._sender.oracle.observe(committed_at)
        self._end_commit(True)
        return committed_at

    def _begin_commit(self, deadline: Timestamp | None) -> BufferedCommit:
        self._is_committing = True
        commit = BufferedCommit(self._sender, self._services.counters, self._services.cleaner, self._end_commit)
        commit.begin(self._plan(deadline))
        return commit

    def _end_commit(self, is_committed: bool) -> None:
        self._is_committing = not is_committed
        if self._locks is not None and self._locks.keys:
            # The outcome itself releases the locks in the ranges that were written.
            self._locks.end([write.key for write in self._buffer.writes()] if is_committed else ())

    def _plan(self, deadline: Timestamp | None, *, has_writes: bool = True) -> CommitPlan:
        return CommitPlan(
            attempt=self.attempt,
            writes=self._buffer.writes() if has_writes else (),
            read_ts=self._read_ts,
            read_age_s=0.0 if self._read_ts is None else self._sender.now() - self._read_at_s,
            reads=self._reads.merged(),
            deadline=deadline,
            start_ts=self.start_ts,
            holds_locks=self._locks is not None and self._locks.holds_any,
        )

    async def _commit_flushed(self, deadline: Timestamp | None) -> Timestamp:
        flushed = self._flushed
        assert flushed is not None
        try:
            await self._flush()
        except BaseException:
            flushed.abort_later()
            raise
        return await FlushedCommit(flushed, self._services.counters, self._plan(deadline, has_writes=False)).run()

    # ---- Reads, range by range ----

    async def _get_stored(self, keys: Sequence[bytes], mark: Mark | None) -> list[bytes | None]:
        if not keys:
            return []
        # The cache has the newest flushed writes, which a reader at a mark may not see.
        if self._value_cache and (mark is None or self._flushed is None) and self.has_read(keys):
            return list(map(self._value_cache.__getitem__, keys))
        sequence, reply = None if mark is None else mark.sequence, None
        try:
            if self._past is None and len(keys) <= FEW_ITEMS and (len(keys) == 1 or all(map(operator.lt, keys, keys[1:]))):
                reply = await read_in_one_range(self._sender, self.attempt, tuple(keys), self._read_ts, sequence)
            if reply is not None:
                ts, values = reply.ts, list(reply.values)
            else:
                known = self._read_ts if self._past is None else await self.read_timestamp()
                reads = KeyReads(self._sender, self.owner, keys, known, sequence)
                ts, values = reads.peek() or await reads.finish()
        except KvError as error:
            raise self.port_error(error) from error
        if self._read_ts is None:
            self._set_read_ts(ts)
        self._reads.add_keys(keys)
        if mark is not None and self._flushed is not None:
            self._value_cache.clear()
        elif len(keys) <= CACHED_KEYS_MAX:
            self._value_cache.keep(keys, values)
        return values

    def _set_read_ts(self, ts: Timestamp) -> None:
        # Another node may have issued it.  Later transactions of this gateway must still count as younger (rule 30).
        self._sender.oracle.observe(ts)
        self._read_ts = ts
        self._read_at_s = self._sender.now()

    def port_error(self, error: KvError) -> PortError | SqlError:
        """Translate an error of a range for SQL execution."""
        if self._past is not None and isinstance(error.detail, BelowThreshold):
            return below_threshold_error(error.detail.threshold)
        return port_error(error)


StageTransaction = KvTransaction | MarkedReader
"""The readers for which a node runs leaf stages."""
