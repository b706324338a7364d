"""A transaction at the gateway: it reads at a timestamp from the oracle, and buffers its writes until the commit.

    get, scan (`reads`) ──▶ read_ts ──▶ leaseholders; buffered writes are merged in; read spans are recorded
    put, insert, delete (`writes`) ──▶ buffer ── if full ──▶ `flushing`: intents and a PENDING record
    commit ──▶ the cheapest route that fits the writes ──▶ `commit.committer` ── if the route declines ──▶ the next one

Invariants:
- An attempt that has sent a write or a commit passes its id to no other (rule 40).  It takes a new one if a lock has aborted its commit.
- The oracle issued every commit timestamp after the transaction began.
- Before `commit`, only flushed intents leave the gateway.  Nobody reads them unless the record becomes COMMITTED.

Not here: what a commit checks below SERIALIZABLE (`isolation.levels`).
"""

from collections.abc import Awaitable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.intent_requests import TxnMeta
from dsdb.kv.lock_requests import LockMode, LockWait, mode_of_write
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
from dsdb.storage.timestamp import MIN_TIMESTAMP, SPACING, Timestamp
from dsdb.txn.block_writer import BlockPlace, BlockWriter
from dsdb.txn.commit.committer import CLEAN, CommitPlan, Committer, Route
from dsdb.txn.commit.delegated import NodeRoute, RangeRoute
from dsdb.txn.commit.staged import READ_AGE_MAX_S, FlushedRoute, StagedRoute
from dsdb.txn.flushing import BLOCKED_MAX, MARKS_MAX, FlushedWrites
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from dsdb.txn.locked_reads import TxnLockedReads
from dsdb.txn.locking.query_locks import QueryLocks
from dsdb.txn.marked_reader import MarkedReader
from dsdb.txn.notifications.sending import COMMIT_MS, FIRST_TRY_MS
from dsdb.txn.port_errors import deadline_exceeded
from dsdb.txn.sender import FEW_ITEMS
from dsdb.txn.speculation.sources import RECENT_BYTES_MAX

T = TypeVar("T")

MANY_WRITES = 1_024
"""With at least so many writes, a commit first waits until this node has resolved its own large transactions."""
SPACED_WRITES_MAX = SPACING // 2 - 8
"""Writes whose positions fit below any timestamp.  An update may be sent as two changes, and Begin and Truncate have positions too."""
ROOM_PER_WRITE = 6
"""Numbers for each write of a larger transaction, whose positions take only every second one (`dsdb.publishing.positions`)."""
ROOM_MAX = 1 << 28
"""One second of timestamps, which the oracle's mark always covers."""


class KvTransaction(TxnLockedReads, eq=False):
    """One attempt of one transaction; implements `dsdb.sql.ports.transactions.Transaction`."""

    _is_committing: bool = False
    _is_disturbed: bool = False
    """Whether a split or a new lease has ended its last commit."""
    _blocked: int = 0
    """Commits that have met a lock."""
    _was_late: bool = False
    """Whether a commit with notifications has missed the short deadline.  Each miss releases the locks, so it must not happen twice."""
    relies_on_locks: bool = False
    """A query has locked rows."""
    is_speculative: bool = False
    """True only in a `SpeculativeTransaction`."""
    has_unchecked_reads: bool = False
    """Whether it has speculative reads that no check has confirmed."""

    async def confirm_reads(self) -> None:
        """Do nothing, because this attempt does not speculate."""

    def describe(self) -> TransactionState:
        """Return the state of the transaction, for system tables and logs."""
        return TransactionState(
            attempt=self.attempt,
            read_timestamp=self._level.oldest_read(self._snapshot),
            writes=len(self._buffer.by_key) + self._flushed.writes,
            bytes=self._buffer.size_bytes + self._flushed.bytes,
            is_committing=self._is_committing,
        )

    @property
    def _has_sent(self) -> bool:
        """Whether a range may have got a write or a commit of this attempt, or may still get a late copy."""
        return self._is_committing or self._blocked > 0 or self._flushed.has_begun

    def pass_locks(self, successor: object) -> bool:
        """Exchange ids with another attempt, which so gets the locks, unless one of them has sent writes (rule 40)."""
        locks, self._start_ts = self._locks, self.start_ts
        if self._flushed.has_begun:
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
                await self._query_locks.confirm(self.attempt, self._snapshot.ts, self._level, is_large=self._own_locks().is_large)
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
        await self._flushed.apply_undo()
        if not self._buffer.by_key:
            return
        level = self._level
        snapshot = level.plain_snapshot(self._snapshot)
        ts = snapshot.ts or await self._take_timestamp(snapshot)
        snapshot.reads.note_written(self._buffer.by_key)
        try:
            await level.before_flush(self._sender, self.attempt, ts)
            marks = sorted([*self._marks, *[mark.sequence for mark in self._buffer.marks]])
            layers = self._buffer.layers(marks)
            flushed = self._flushed if self._flushed.has_begun else await self._begin_flushing(next(iter(layers[0].writes)), snapshot)
            await flushed.flush(layers, marks, ts, partial(self.lock_writes, timeout_s), is_checked=level.checks_writes)
        except KvError as error:
            raise self.port_error(error) from error
        level.after_flush()
        # From now on, reads must find these writes in the ranges.
        self._known.clear()
        self._buffer.clear()
        self._free_memory()

    async def _begin_flushing(self, anchor: bytes, snapshot: ReadSnapshot) -> FlushedWrites:
        """Fix the anchor and first_ts, before the first flush or block.  Raises KvError."""
        sender = self._sender
        first_ts = await sender.fresh() if sender.now() - snapshot.taken_at_s > READ_AGE_MAX_S else snapshot.ts
        assert first_ts is not None
        meta = TxnMeta(self.attempt, anchor, first_ts, self.start_ts or first_ts)
        shared = self._services
        limits = shared.limits if self.has_size_limit else replace(shared.limits, transaction_bytes_max=2**63)
        self._flushed = FlushedWrites(sender.router, sender.oracle, shared.counters, shared.cleaner, shared.heartbeats, limits, meta)
        self._own_locks().confirm_intents = self._flushed.confirm_intents
        return self._flushed

    # ---- Blocks ----

    def block_writer(self, layout: RowLayout) -> BlockWriter:
        """Return a writer that writes many rows at once, as columnar blocks."""
        services = self._services
        return BlockWriter(layout, self._begin_blocks, self.port_error, services.worker, services.cleaner.traffic)

    async def _begin_blocks(self, first_key: bytes, last_key: bytes) -> BlockPlace:
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        await self._flushed.apply_undo()
        snapshot = self._level.plain_snapshot(self._snapshot)
        ts = snapshot.ts or await self._take_timestamp(snapshot)
        flushed = self._flushed if self._flushed.has_begun else await self._begin_flushing(first_key, snapshot)
        await flushed.register_span(span := Span(first_key, key_after(last_key)))
        self._known.clear()
        mark = max([self._latest_savepoint, *[mark.sequence for mark in self._buffer.marks]])
        prepare = partial(self._before_block, snapshot, ts)
        # A newer version of a row that was read would fail the commit, after all the other blocks.
        is_checked = self._level.checks_writes or snapshot.reads.covers(span)
        return BlockPlace(flushed, ts, self._buffer.savepoint(), mark, is_checked, prepare)

    async def _before_block(self, snapshot: ReadSnapshot, ts: Timestamp, keys: Sequence[bytes]) -> set[bytes]:
        """Do for the keys of a block what a flush does for its own (rules 37 and 38).  Return those with buffered writes."""
        self._known.clear()
        if snapshot.reads.present:
            snapshot.reads.note_written(set(keys))
        await self._level.before_block(self._sender, self.attempt, ts, keys)
        return self._buffer.by_key.keys() & keys if self._buffer.by_key else set()

    # ---- Committing ----

    async def check_locks(self, savepoint: int | None) -> None:
        """Make the commit's checks of locked rows now; see `dsdb.sql.ports.transactions.Transaction.check_locks`."""
        if checks := self._level.checks_before(savepoint):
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
        if not self._buffer.by_key and not self._flushed.has_begun:
            if self._locks is not None:
                self._locks.end()
                await self._locks.wait_released()
            ts = self._level.latest or self._snapshot.ts or await self.read_timestamp()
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
        if (self._flushed.has_begun or len(self._buffer.by_key) > SPACED_WRITES_MAX) and self._services.has_publications():
            await self._before_commit(self._take_room())
        if self._flushed.has_begun:
            # The last flush may wait for other transactions, so it must not delay a cancellation as the commit does.
            self._is_committing = True
            await self._before_commit(self._flush())
        while True:
            try:
                ts = await self._commit_writes(deadline)
                break
            except WriteBlockedError as error:
                self._note_blocked(error)
                if not may_wait:
                    raise
            except BaseException as error:
                self._is_disturbed = isinstance(error, CommitDisturbedError) and not self._flushed.has_begun
                self._fail_commit(error)
                raise
            await self._before_commit(self.lock_writes())
        if self._locks is not None:
            await self._locks.wait_released()
        if self._flushed.has_begun:
            await self._flushed.wait_merged()
        return ts

    def _should_commit_in_parts(self) -> bool:
        """Return whether small commits would wait behind a large buffer, and a flush can divide it."""
        # The deadline of notifications was chosen for a buffered commit.
        may_flush = self.channel_commands is None and len(self._marks) + len(self._buffer.marks) <= MARKS_MAX
        return may_flush and len(self._buffer.by_key) > 1 and self._services.cleaner.traffic.has_company

    async def _commit_notifying(self, notifications: list[Notification], deadline: Timestamp | None, may_wait: bool) -> Timestamp:
        while True:
            limit_ms = COMMIT_MS if self._was_late or self._flushed.has_begun else FIRST_TRY_MS
            await self._raise_commit_ts()
            before_row = self._buffer.savepoint()
            try:
                return await self._services.notifier.commit(self, notifications, deadline, limit_ms)
            except DeadlineExceededError:
                if limit_ms == COMMIT_MS:
                    raise
                # The attempt has ended without effect.  Another one takes over its reads and writes (rule 41).
                self._buffer.rollback_to(before_row)
                self._start_ts, self._was_late = self.start_ts, True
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
            if self._level.has_one_timestamp:
                await self._move_read_ts(self._snapshot, self._sender.oracle.latest, b"")
            else:
                self._level.note_timestamp(await self._sender.fresh(), self._sender.now())
        except KvError as error:
            found = self.port_error(error)
            self._services.counters.note_end(found)
            raise found from error

    async def _take_room(self) -> None:
        """Move to a timestamp with room for the positions of all changes, if that cannot fail the commit (rule 58).  Raises PortError."""
        sender = self._sender
        sender.room = min(ROOM_PER_WRITE * (self.describe().writes + SPACING), ROOM_MAX)
        try:
            if not self._level.has_one_timestamp:
                self._level.note_timestamp(await sender.fresh(), sender.now())
            elif not self._snapshot.conditions(self._buffer.by_key).spans:
                await self._move_unless_changed(await sender.fresh())
        except KvError as error:
            raise self.port_error(error) from error

    async def _move_unless_changed(self, ts: Timestamp) -> None:
        """Move reads of single keys to a timestamp, unless a key has changed that the transaction does not write.  Raises KvError."""
        others, flushed_spans = self._snapshot.conditions(self._buffer.by_key), self._flushed.spans
        written = others.of_keys(
            [key for key in others.keys if key in self._buffer.by_key or any(span.contains(key) for span in flushed_spans)]
        )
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
            self._fail_commit(error)
            raise

    def _fail_commit(self, error: BaseException) -> None:
        self._is_committing = True
        if self._locks is not None:
            self._locks.end()
        self._flushed.abort_later()
        if isinstance(error, PortError):
            self._services.counters.note_end(error)

    def _note_blocked(self, error: WriteBlockedError) -> None:
        """Prepare another commit after one that has met a lock (rule 41).  Raises TransactionRetryError."""
        self._is_committing = False
        self._services.counters.blocked_commits += 1
        self._blocked += 1
        if self._blocked == BLOCKED_MAX:
            self._fail_commit(error)
            raise TransactionRetryError("other transactions locked its rows again and again", error.key) from error
        self._start_ts = self.start_ts
        if error.is_aborted:
            self._take_new_attempt()

    async def release_locks(self) -> None:
        """Release all locks; see `dsdb.sql.ports.transactions.Transaction.release_locks`."""
        if self._flushed.has_begun:
            self.give_up()
        elif self._locks is not None:
            self._locks.end()
        await self.wait_unlocked()

    def repeat_commit(self, savepoint: int) -> None:
        """Go on as a new attempt, with the reads and writes up to a savepoint."""
        assert not self._flushed.has_begun, "its intents belong to the old attempt"
        self.rollback_to(savepoint)
        self._is_disturbed = self._is_committing = False
        self._take_new_attempt()

    def _take_new_attempt(self) -> None:
        # The reads stay valid.  To the timestamp caches they are now another attempt's, which only causes a bump and a refresh.
        self._start_ts = self.start_ts
        if self._locks is not None:
            self._locks.end()
        self.attempt, self._locks = self._services.new_attempt(), None

    # ---- Routes ----

    async def _commit_writes(self, deadline: Timestamp | None) -> Timestamp:
        """Take the routes that fit, the cheapest first.  After WriteBlockedError the transaction keeps its locks for another commit."""
        self._is_committing, sender, level, flushed = True, self._sender, self._level, self._flushed
        reads, read_ts = level.commit_reads(self._snapshot, self._buffer.by_key, sender, flushed.has_begun)
        plan = self._plan(deadline, reads, read_ts)
        if flushed.has_begun:
            plan = replace(await self._at_one_timestamp(plan), sender=sender.for_commit(flushed.sender_type))
            return await self._commit_staged(FlushedRoute(plan, flushed=flushed))
        in_range = RangeRoute.of(plan, sender.router.cache.lookup(plan.keys[0])) if level.has_one_timestamp else None
        if in_range is None or not in_range.carries_all():
            if (at_node := NodeRoute.of(plan, self._buffer.size_bytes)) and (ts := await self._commit_by(at_node)):
                return ts
            lows = _lows_for_intents(plan) if level.checks_writes else {}
            plan = await self._at_one_timestamp(replace(plan, attempt=self.attempt, locks=self._locks), lows)
            try:
                in_range = None if lows else RangeRoute.of(plan, await sender.lookup(plan.keys[0]))
            except KvError as error:
                raise self.port_error(error) from error
            if in_range is None:
                return await self._commit_staged(StagedRoute(plan, lows=lows))
        return await self._commit_by(in_range) or await self._commit_staged(StagedRoute(plan, in_range.ts or MIN_TIMESTAMP))

    def _plan(self, deadline: Timestamp | None, reads: ReadSet, read_ts: Timestamp | None) -> CommitPlan:
        services, sender, writes, at_s = self._services, self._sender, self._buffer.by_key, self._snapshot.taken_at_s
        return CommitPlan(
            services, sender, self.attempt, self.start_ts, writes, sorted(writes), self._locks, deadline, reads, read_ts, at_s, self.guard
        )

    async def _at_one_timestamp(self, plan: CommitPlan, carried: Collection[bytes] = ()) -> CommitPlan:
        """Refresh the conditions of a weaker level up to one timestamp, but for some keys (rule 36).  Raises PortError, SqlError."""
        if self._level.has_one_timestamp:
            return plan
        try:
            snapshot = await self._level.settle(self._sender, self._services.counters, self.attempt, carried)
        except KvError as error:
            raise self.port_error(error) from error
        return replace(plan, reads=snapshot.conditions(plan.writes), read_ts=snapshot.ts, read_at_s=snapshot.taken_at_s)

    async def _commit_staged(self, route: StagedRoute) -> Timestamp:
        try:
            ts = await self._commit_by(route)
        except KeyExistsError:
            if route.lows:
                await self._at_one_timestamp(route.plan)  # a conflict goes first, because the next attempt may write another key
            raise
        assert ts is not None, "it never declines"
        return ts

    async def _commit_by(self, route: Route) -> Timestamp | None:
        """Commit, and end the transaction.  Return None if the route has declined."""
        if (ts := await Committer(route).run()) is None:
            self._services.counters.node_commits_declined += isinstance(route, NodeRoute)
            if route.state is not CLEAN:
                self._take_new_attempt()
            return None
        self._sender.oracle.observe(ts)
        self._is_committing = False
        self._free_memory()
        if self._locks is not None:
            route.release_locks(self._locks, ts)
        if self._buffer.size_bytes <= RECENT_BYTES_MAX:
            self._services.recent_writes.commits.append((ts, [*self._buffer.by_key.values()]))
        return ts


def _lows_for_intents(plan: CommitPlan) -> dict[bytes, Timestamp]:
    """Return the lows of written keys, if the requests that write their intents can validate them, which saves a round (rule 36)."""
    if len(plan.keys) > FEW_ITEMS or len(plan.sender.router.cached_groups(plan.keys) or ()) < 2:
        return {}
    unchanged = plan.reads.keys
    return {key: unchanged[key].low for key in plan.keys if key in unchanged}


StageTransaction = KvTransaction | MarkedReader
"""The readers for which a node runs leaf stages."""
