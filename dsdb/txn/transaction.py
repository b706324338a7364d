"""A transaction at the gateway: it reads at a timestamp from the oracle, and buffers its writes until the commit.

    get, scan (`reads`) ──▶ read_ts ──▶ leaseholders; buffered writes are merged in; read spans are recorded
    put, insert, delete (`writes`) ──▶ buffer ── if full ──▶ `flushing`: intents and a PENDING record
    commit ──▶ all writes in one range ──▶ `one_range_commit`: one request
          ├──▶ all writes at one node ───▶ `node_commit`: one request, with the checks in that node's ranges
          ├──▶ writes at several nodes ──▶ `parallel_commit`: one round; intents are resolved after the client has its answer
          └──▶ intents were flushed    ──▶ `flushed_commit`: flush the rest, then commit the record

Invariants:
- An attempt that has sent a write or a commit passes its id to no other (rule 40).  It takes a new one if a lock has aborted its commit.
- The oracle issued every commit timestamp after the transaction began.
- Before `commit`, only flushed intents leave the gateway.  Nobody reads them unless the record becomes COMMITTED.

Not here: what a commit checks below SERIALIZABLE (`isolation.weak_level`).
"""

from collections.abc import Awaitable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.intent_requests import TxnMeta
from dsdb.kv.lock_requests import LockMode, LockWait, mode_of_write
from dsdb.kv.requests import NODE_COMMIT_ITEMS_MAX
from dsdb.ranges import CachedRange
from dsdb.sql.errors import InvalidTransactionStateError
from dsdb.sql.ports.notifications import Notification
from dsdb.sql.ports.transactions import (
    CommitDisturbedError,
    DeadlineExceededError,
    KeyExistsError,
    LockStrength,
    PortError,
    RowWait,
    TransactionRetryError,
    TransactionState,
    WriteBlockedError,
)
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import SPACING, Timestamp
from dsdb.txn.block_writer import BlockPlace, BlockWriter
from dsdb.txn.buffered_commit import BufferedCommit, finish_commit
from dsdb.txn.flushed_commit import FlushedCommit
from dsdb.txn.flushing import BLOCKED_MAX, MARKS_MAX, FlushedWrites
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from dsdb.txn.isolation.weak_level import WeakLevel
from dsdb.txn.locking.query_locks import QueryLocks
from dsdb.txn.marked_reader import MarkedReader
from dsdb.txn.node_commit import NodeCommit
from dsdb.txn.notifications.sending import COMMIT_MS, FIRST_TRY_MS
from dsdb.txn.optimistic.guesses import RECENT_BYTES_MAX
from dsdb.txn.port_errors import deadline_exceeded
from dsdb.txn.reads import TxnReads
from dsdb.txn.sender import FEW_ITEMS

T = TypeVar("T")

FIRST_TS_AGE_MAX_S = 1.0
"""If the last read is older, the record gets a fresh first_ts.  An old one restarts the transaction if the lease has moved since."""
MANY_WRITES = 1_024
"""With at least so many writes, a commit first waits until this node has resolved its own large transactions."""
SPACED_WRITES_MAX = SPACING // 2 - 8
"""Writes whose positions fit below any timestamp.  An update may be sent as two changes, and Begin and Truncate have positions too."""
ROOM_PER_WRITE = 6
"""Numbers for each write of a larger transaction, whose positions take only every second one (`dsdb.publishing.positions`)."""
ROOM_MAX = 1 << 28
"""One second of timestamps, which the oracle's mark always covers."""


class KvTransaction(TxnReads, eq=False):
    """One attempt of one transaction; implements `dsdb.sql.ports.transactions.Transaction`."""

    _is_committing: bool = False
    _is_disturbed: bool = False
    """Whether a split or a new lease has ended its last commit."""
    _blocked: int = 0
    """Commits that have met a lock."""
    relies_on_locks: bool = False
    """A query has locked rows."""
    is_optimistic: bool = False
    """True only in an `OptimisticTransaction`."""
    has_guesses: bool = False
    """Whether it has guessed rows that no check has confirmed."""

    async def confirm_guesses(self) -> None:
        """Do nothing, because this attempt does not guess."""

    def describe(self) -> TransactionState:
        """Return the state of the transaction, for system tables and logs."""
        flushed = self._flushed
        return TransactionState(
            attempt=self.attempt,
            read_timestamp=self._snapshot.ts if self._weak is None else self._weak.oldest,
            writes=len(self._buffer.by_key) + (0 if flushed is None else flushed.writes),
            bytes=self._buffer.size_bytes + (0 if flushed is None else flushed.bytes),
            is_committing=self._is_committing,
        )

    @property
    def _has_sent(self) -> bool:
        """Whether a range may have got a write or a commit of this attempt, or may still get a late copy."""
        return self._is_committing or self._blocked > 0 or self._flushed is not None

    def pass_locks(self, successor: object) -> bool:
        """Exchange ids with another attempt, which so gets the locks, unless one of them has sent writes (rule 40)."""
        locks, self._start_ts = self._locks, self.start_ts
        if self._flushed is not None:
            self.give_up()
        elif locks is not None:
            if isinstance(successor, KvTransaction) and not (self._has_sent or successor._has_sent):
                self.attempt, self._locks, successor.attempt, successor._locks = successor.attempt, None, self.attempt, locks
                return locks.holds_any
            locks.end()
        return False

    async def lock_writes(self, timeout_s: float | None = None) -> None:
        """Lock the keys of the buffered writes.  Raises PortError."""
        await self._lock_modes({key: mode_of_write(write.value) for key, write in self._buffer.by_key.items()}, LockWait.WAIT, timeout_s)

    async def lock_keys(self, strengths: Mapping[bytes, LockStrength], *, wait: RowWait, timeout_s: float | None) -> None:
        """Lock keys without reading them.  Raises PortError."""
        await self._lock_modes({key: LockMode(strength) for key, strength in strengths.items()}, LockWait(wait.value), timeout_s)

    async def _lock_modes(self, modes: Mapping[bytes, LockMode], wait: LockWait, timeout_s: float | None) -> None:
        locks = self._own_locks()
        locks.start_ts = self.start_ts
        try:
            await locks.lock(modes, wait, timeout_s, self._latest_savepoint)
        except KvError as error:
            raise self.port_error(error) from error

    def rely_on_locks(self, keys: Iterable[bytes], strength: LockStrength) -> None:
        """Note rows that a query has locked, for `confirm_locks`."""
        if self._query_locks is None:
            self._query_locks = QueryLocks(self._sender, self.attempt)
        self._query_locks.add(keys, strength, self._buffer.sequence)
        self.relies_on_locks = True

    async def confirm_locks(self) -> None:
        """Check that the locks of queries were not lost to others (rule 59).  Raises PortError."""
        if self._query_locks is not None and self._query_locks.may_be_lost(self.attempt):
            try:
                await self._query_locks.confirm(self.attempt, self._snapshot.ts, self._weak, is_large=self._own_locks().is_large)
            except KvError as error:
                raise self.port_error(error) from error

    # ---- Flushing ----

    async def flush(self, timeout_s: float | None = None) -> None:
        """Flush the buffer as intents (rule 27).  After a PortError or SqlError the transaction can only be rolled back."""
        await self.wait_for_large()
        await self._flush(timeout_s)

    async def wait_for_large(self) -> None:
        """If the buffer has many writes, first wait for the clean-up of this node's large transactions that wrote in the same spans.

        Otherwise the leaseholders would resolve the same intents a second time, within the time limit of the request.
        """
        if len(self._buffer.by_key) >= MANY_WRITES:
            await self._services.cleaner.wait_for_large(write.key for write in self._buffer.writes())

    async def _flush(self, timeout_s: float | None = None) -> None:
        await self._undo_flushed()
        if not self._buffer.by_key:
            return
        weak = self._weak
        snapshot = self._snapshot if weak is None else weak.statement
        ts = snapshot.ts or await self._take_timestamp(snapshot)
        snapshot.reads.note_written(self._buffer.by_key)
        try:
            if weak is not None:
                await weak.before_flush(self._sender, self.attempt, ts)
            marks = sorted([*self._marks, *[mark.sequence for mark in self._buffer.marks]])
            layers = self._buffer.layers(marks)
            if self._flushed is None:
                self._flushed = await self._new_flushed_writes(next(iter(layers[0].writes)), snapshot)
                self._own_locks().has_laid = True
            await self._flushed.flush(layers, marks, ts, partial(self.lock_writes, timeout_s), is_checked=weak is not None)
        except KvError as error:
            raise self.port_error(error) from error
        if weak is not None:
            weak.after_flush()
        # From now on, reads must find these writes in the ranges.
        self._known.clear()
        self._buffer.clear()
        self._free_memory()

    async def _new_flushed_writes(self, anchor: bytes, snapshot: ReadSnapshot) -> FlushedWrites:
        sender = self._sender
        first_ts = await sender.fresh() if sender.now() - snapshot.taken_at_s > FIRST_TS_AGE_MAX_S else snapshot.ts
        assert first_ts is not None
        meta = TxnMeta(self.attempt, anchor, first_ts, self.start_ts or first_ts)
        shared = self._services
        limits = shared.limits if self.has_size_limit else replace(shared.limits, transaction_bytes_max=2**63)
        return FlushedWrites(sender.router, sender.oracle, shared.counters, shared.cleaner, shared.heartbeats, limits, meta)

    # ---- Blocks ----

    def block_writer(self, layout: RowLayout) -> BlockWriter:
        """Return a writer that lays many rows at once, as columnar blocks."""
        services = self._services
        return BlockWriter(layout, self._begin_blocks, self.port_error, services.worker, services.cleaner.traffic, self.may_detach)

    async def _begin_blocks(self, first_key: bytes, last_key: bytes) -> BlockPlace:
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        await self._undo_flushed()
        snapshot = self._snapshot if self._weak is None else self._weak.statement
        ts = snapshot.ts or await self._take_timestamp(snapshot)
        if self._flushed is None:
            self._flushed = await self._new_flushed_writes(first_key, snapshot)
            self._own_locks().has_laid = True
        await self._flushed.register_span(span := Span(first_key, key_after(last_key)))
        self._known.clear()
        mark = max([self._latest_savepoint, *[mark.sequence for mark in self._buffer.marks]])
        prepare = partial(self._before_block, snapshot, ts)
        # A newer version of a row that was read would fail the commit, after all the other blocks.
        is_checked = self._weak is not None or snapshot.reads.covers(span)
        return BlockPlace(self._flushed, ts, self._buffer.savepoint(), mark, is_checked, prepare)

    async def _before_block(self, snapshot: ReadSnapshot, ts: Timestamp, keys: Sequence[bytes]) -> set[bytes]:
        """Do for the keys of a block what a flush does for its own (rules 37 and 38).  Return those with buffered writes."""
        self._known.clear()
        if snapshot.reads.present:
            snapshot.reads.note_written(set(keys))
        if self._weak is not None:
            await self._weak.before_block(self._sender, self.attempt, ts, keys)
        return self._buffer.by_key.keys() & keys if self._buffer.by_key else set()

    # ---- Committing ----

    async def check_locks(self, savepoint: int | None) -> None:
        """Make the commit's checks of locked rows now; see `dsdb.sql.ports.transactions.Transaction.check_locks`."""
        if self._weak is not None and (checks := self._weak.checks.of_keys_before(savepoint)):
            try:
                await validation.refresh(self._sender, self.attempt, checks, await self._sender.fresh())
            except KvError as error:
                raise self.port_error(error) from error

    async def commit(self, *, deadline: Timestamp | None = None, may_wait: bool = True) -> Timestamp:
        """Commit; see `dsdb.sql.ports.transactions.Transaction.commit`.

        Cancellation: waits for the outcome, within the transaction's budget, because a commit that may have taken effect must not be
        reported as cancelled.  A wait for the lock of another transaction ends at once.
        """
        if self._sample is not None:
            self._sample.note_commit(self._buffer.by_key)
        if self.channel_commands is not None and (notifications := self.channel_commands.take_notifications()):
            return await self._commit_notifying(notifications, deadline, may_wait)
        if not self._buffer.by_key and self._flushed is None:
            if self._locks is not None:
                self._locks.end()
                await self._locks.wait_released()
            ts = (None if self._weak is None else self._weak.latest) or self._snapshot.ts or await self.read_timestamp()
            if deadline is not None and ts >= deadline and self._past is None:
                raise deadline_exceeded()
            return ts
        if self._is_disturbed:
            # Another attempt takes over the reads and writes, above the low water of the new lease.
            self._is_disturbed = self._is_committing = False
            self._take_new_attempt()
            await self._before_commit(self._raise_commit_ts())
        if len(self._buffer.by_key) >= MANY_WRITES:
            await self.wait_for_large()
        if self._buffer.size_bytes >= self._services.limits.yielding_flush_bytes and may_wait and self._should_commit_in_parts():
            await self._before_commit(self._flush())
        if (self._flushed is not None or len(self._buffer.by_key) > SPACED_WRITES_MAX) and self._services.has_publications():
            await self._before_commit(self._take_room())
        while self._flushed is None:
            try:
                committed_at = await self._commit_buffer(deadline)
                if self._buffer.size_bytes <= RECENT_BYTES_MAX:
                    self._services.recent_writes.commits.append((committed_at, [*self._buffer.by_key.values()]))
                if self._locks is not None:
                    await self._locks.wait_released()
                return committed_at
            except WriteBlockedError as error:
                self._note_blocked(error)
                if not may_wait:
                    raise
            except CommitDisturbedError:
                self._is_disturbed = True
                raise
            await self._before_commit(self.lock_writes())
        self._is_committing = True
        # The last flush may wait for other transactions, so it must not delay a cancellation as the commit does.
        await self._before_commit(self._flush())
        snapshot = self._snapshot if self._weak is None else await self._before_commit(self._settle(self._weak))
        plan = self._plan(snapshot, deadline, has_writes=False)
        commit = FlushedCommit(self._flushed, self._services.counters, plan, self._sender.for_commit(self._flushed.sender_type))
        try:
            committed_at = await finish_commit(commit.run(), self._services.counters)
        except BaseException:
            self._end_commit(False)
            raise
        self._sender.oracle.observe(committed_at)
        self._end_commit(True)
        await self.wait_unlocked()
        await self._flushed.wait_merged()
        return committed_at

    def _should_commit_in_parts(self) -> bool:
        """Return whether small commits would wait behind a large buffer, and a flush can divide it."""
        # The deadline of notifications was chosen for a buffered commit.
        may_flush = self.channel_commands is None and len(self._marks) + len(self._buffer.marks) <= MARKS_MAX
        return may_flush and len(self._buffer.by_key) > 1 and self._services.cleaner.traffic.has_company

    async def _commit_notifying(self, notifications: list[Notification], deadline: Timestamp | None, may_wait: bool) -> Timestamp:
        limit_ms = FIRST_TRY_MS if self._flushed is None else COMMIT_MS
        while True:
            await self._raise_commit_ts()
            before_row = self._buffer.savepoint()
            try:
                return await self._services.notifier.commit(self, notifications, deadline, limit_ms)
            except DeadlineExceededError:
                if limit_ms == COMMIT_MS:
                    raise
                # The attempt has ended without effect.  Another one takes over its reads and writes (rule 41).
                self._buffer.rollback_to(before_row)
                self._start_ts, limit_ms = self.start_ts, COMMIT_MS
                self.attempt, self._locks, self._is_committing = self._services.new_attempt(), None, False
            except (WriteBlockedError, CommitDisturbedError) as error:
                # The key of the row has the deadline of this try, which a wait or a fail-over may outlast.
                self._buffer.rollback_to(before_row)
                if not may_wait or isinstance(error, CommitDisturbedError):
                    for notification in notifications:
                        self.defer(notification)
                    raise
                await self._before_commit(self.lock_writes())

    async def _raise_commit_ts(self) -> None:
        """Make the commit lie above all that has ended so far, also a LISTEN or another notifier (rule 45).  Raises PortError, SqlError."""
        try:
            if self._weak is None:
                await self._move_read_ts(self._snapshot, self._sender.oracle.latest, b"")
            else:
                self._weak.note_timestamp(await self._sender.fresh(), self._sender.now())
        except KvError as error:
            found = self.port_error(error)
            self._services.counters.note_end(found)
            raise found from error

    async def _take_room(self) -> None:
        """Move to a timestamp with room for the positions of all changes, if that cannot fail the commit (rule 58).  Raises PortError."""
        sender = self._sender
        sender.room = min(ROOM_PER_WRITE * (self.describe().writes + SPACING), ROOM_MAX)
        try:
            if self._weak is not None:
                self._weak.note_timestamp(await sender.fresh(), sender.now())
            elif not self._read_set().spans:
                await self._move_unless_changed(await sender.fresh())
        except KvError as error:
            raise self.port_error(error) from error

    async def _move_unless_changed(self, ts: Timestamp) -> None:
        """Move reads of single keys to a timestamp, unless a key has changed that the transaction does not write.  Raises KvError."""
        others, laid = self._read_set(), () if self._flushed is None else self._flushed.spans
        written = others.of_keys([key for key in others.keys if key in self._buffer.by_key or any(span.contains(key) for span in laid)])
        others.remove(written.keys)
        try:
            # These come first, because a refresh of written keys keeps the commit from its read timestamp, also if it fails.
            await self._refresh(others, ts)
        except KvError as error:
            if isinstance(error.detail, Conflict):
                return
            raise
        await self._refresh(written, ts)
        self._set_read_ts(self._snapshot, ts)

    async def _before_commit(self, step: Awaitable[T]) -> T:
        """Take a step after whose failure nothing is committed, and others need not wait any longer."""
        try:
            return await step
        except BaseException as error:
            self._end_commit(False)
            if self._flushed is not None:
                self._flushed.abort_later()
            if isinstance(error, PortError):
                self._services.counters.note_end(error)
            raise

    def _note_blocked(self, error: WriteBlockedError) -> None:
        """Prepare another commit after one that has met a lock (rule 41).  Raises TransactionRetryError."""
        self._is_committing = False
        self._services.counters.blocked_commits += 1
        self._blocked += 1
        if self._blocked == BLOCKED_MAX:
            self._end_commit(False)
            raise TransactionRetryError("other transactions locked its rows again and again", error.key) from error
        self._start_ts = self.start_ts
        if error.is_aborted:
            self._take_new_attempt()

    async def release_locks(self) -> None:
        """Release all locks; see `dsdb.sql.ports.transactions.Transaction.release_locks`."""
        if self._flushed is not None:
            self.give_up()
        elif self._locks is not None:
            self._locks.end()
        await self.wait_unlocked()

    def repeat_commit(self, savepoint: int) -> None:
        """Go on as a new attempt, with the reads and writes up to a savepoint."""
        assert self._flushed is None, "its intents belong to the old attempt"
        self.rollback_to(savepoint)
        self._is_disturbed = self._is_committing = False
        self._take_new_attempt()

    def _take_new_attempt(self) -> None:
        # The reads stay valid.  To the timestamp caches they are now another attempt's, which only causes a bump and a refresh.
        self._start_ts = self.start_ts
        if self._locks is not None:
            self._locks.end()
        self.attempt, self._locks = self._services.new_attempt(), None

    async def _settle(self, weak: WeakLevel, carried: Collection[bytes] = ()) -> ReadSnapshot:
        """Return the reads that the commit must refresh, all at one timestamp.  Raises PortError, SqlError."""
        try:
            return await weak.settle(self._sender, self._services.counters, self.attempt, carried)
        except KvError as error:
            raise self.port_error(error) from error

    async def _commit_buffer(self, deadline: Timestamp | None) -> Timestamp:
        """Commit writes that were not flushed.  After WriteBlockedError the transaction keeps its locks for another commit."""
        services, weak = self._services, self._weak
        try:
            if (at_node := self._node_commit()) is not None:
                self._is_committing = True
                first_try = self._snapshot.ts if weak is None else weak.commit_ts(self._sender.now())
                try:
                    ts = await at_node.run(self.attempt, self.start_ts, first_try, deadline)
                except KvError as error:
                    found = self.port_error(error)
                    services.counters.note_end(found)
                    raise found from error
                if ts is not None:
                    self._sender.oracle.observe(ts)
                    self._end_commit(True, None if at_node.is_recovered else at_node.unreleased)
                    return ts
                if at_node.is_refused:
                    self._take_new_attempt()
            lows = {} if weak is None else self._lows_for_intents(weak)
            snapshot = self._snapshot if weak is None else await self._before_commit(self._settle(weak, lows))
            self._is_committing = True
            commit = BufferedCommit(self._sender, services.counters, services.cleaner)
            try:
                ts = await commit.run(replace(self._plan(snapshot, deadline), lows=lows))
            except KeyExistsError:
                if weak is not None and lows:
                    await self._settle(weak)  # a conflict goes first, because the next attempt may write another key
                raise
        except WriteBlockedError:
            raise
        except BaseException:
            self._end_commit(False)
            raise
        self._sender.oracle.observe(ts)
        if self._locks is not None and commit.many is not None:
            self._locks.announce_commit(self._buffer.by_key, ts)
        self._end_commit(True, None if self._locks is None else self._locks.keys_outside(self._buffer.by_key))
        return ts

    def _lows_for_intents(self, weak: WeakLevel) -> dict[bytes, Timestamp]:
        """Return the checks of written keys, if the requests that lay their intents can make them, which saves a round (rule 36)."""
        writes = self._buffer.by_key
        if len(writes) > FEW_ITEMS:
            return {}
        if len(self._sender.router.cached_groups(sorted(writes)) or ()) < 2:
            return {}
        checks = weak.complete_checks().keys
        return {key: checks[key].low for key in writes if key in checks}

    def _node_commit(self, checks: ReadSet | None = None) -> NodeCommit | None:
        """Prepare a commit at one node.  None if the transaction is too large or too widely spread, or one range can check all of it."""
        writes, services, sender = self._buffer.by_key, self._services, self._sender
        is_small = len(writes) <= NODE_COMMIT_ITEMS_MAX and self._buffer.size_bytes <= services.limits.node_commit_bytes_max
        if not is_small or sender.room or not (groups := sender.router.cached_groups(sorted(writes))):
            return None
        anchor, home = next(iter(writes)), groups[0][0]
        for entry, _ in groups:
            if entry.leaseholder is None or entry.leaseholder != home.leaseholder:
                return None
            if entry.start_key <= anchor:
                home = entry
        if checks is None:
            checks = self._checks_of_reads(home if len(groups) == 1 else None) if self._weak is None else self._weak.complete_checks()
        if checks is None or checks.packed or len(checks.keys) + len(checks.spans) + len(checks.present) > NODE_COMMIT_ITEMS_MAX:
            return None
        commit = NodeCommit(sender, services.counters, services.cleaner, groups, anchor, home)
        commit.divide(writes, checks, () if self._locks is None else self._locks.keys_besides(writes))
        return commit

    def _checks_of_reads(self, only: CachedRange | None) -> ReadSet | None:
        """Return the reads of a serializable transaction as checks.  None if its only written range has them all."""
        reads = self._snapshot.reads
        if only is not None and not reads.present:
            spans = reads.all_spans()
            if not spans or (only.start_key <= spans[0].start and spans[-1].end <= only.end_key):
                return None
        return self._read_set()

    def _end_commit(self, is_committed: bool, unreleased: Sequence[bytes] | None = None) -> None:
        """unreleased: as in `TxnLocks.end`."""
        self._is_committing = not is_committed
        if is_committed and self._holding is not None:
            self._holding.close()
        if self._locks is not None:
            self._locks.end(unreleased)


StageTransaction = KvTransaction | MarkedReader
"""The readers for which a node runs leaf stages."""
