"""Runs a commit in ranges that this store leads (rules 8 and 51).  A commit has one *part* for each range; a CommitRequest is one part.

    recorded outcome ─▶ latches ─▶ bumps ─▶ conditions ─▶ locks ─┬─ one part writes: a command with the versions and the outcome
    (all parts, at one moment)                                   └─ several: STAGING record and intents ─▶ all applied ─▶ `cleanups`

Invariants:
- Nothing is proposed before everything is checked.  So a bump, and any error but AmbiguousResult, leaves no intent and no record.
- A commit joins the queues for latches in all its ranges at one moment, so commits over several ranges cannot deadlock.
- Of a commit and its refusal, the first in the anchor's log wins.  Applying a CommitCommand checks that (rule 9).  Applying a record does
  not, so a commit that stages one holds the record's latch, as the refusal does.

Not here: the gateway's side (`dsdb.txn.commit`).
"""

import sys
from collections.abc import Callable, Sequence, Set
from contextlib import closing
from functools import partial
from operator import itemgetter
from typing import ClassVar

import msgspec

from dsdb.env.pending import Pending
from dsdb.kv.errors import AmbiguousResult, Conflict, DeadlinePassed, Gone, InvalidRequest, KeyExists, KvError, Refused, Unavailable
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.intent_requests import PrewriteReply, Pusher, RecordReply, TxnMeta, TxnStatus
from dsdb.kv.lock_requests import mode_of_write
from dsdb.kv.requests import (
    NODE_COMMIT_ITEMS_MAX,
    BumpReply,
    CommitPart,
    CommitReply,
    CommitRequest,
    NodeCommitRequest,
    OutcomeReply,
    RefuseRequest,
    Reply,
    key_of,
    value_of,
)
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import COUNTER_BITS, MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, after, before, from_milliseconds
from dsdb.store.concurrency.lock_table import LockClaim
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import validation
from dsdb.store.evaluation.evaluate import require_unlocked
from dsdb.store.evaluation.intents import record_latch
from dsdb.store.evaluation.obstacles import IntentConflict, LatchQueued, NoTimestamp, Obstacle
from dsdb.store.evaluation.operation import Decided, Evaluated, Latched, Operation
from dsdb.store.replica.replica import Replica
from dsdb.store.state.commands import CommitCommand, PrewriteCommand, RefuseCommand, StageCommand
from dsdb.store.transactions.driver import Driver

with deferrable_imports():
    from dsdb.store.evaluation.written_values import checked_rows

SLICE_KEYS = 128
"""Keys of a large commit whose newest versions are looked up without a pause: 1 ms, and 3 ms or more if they are in columnar blocks."""
READ_TS_AGE_MAX = from_milliseconds(100)
"""A commit at an older read timestamp would make its rows seem older than they are."""

_first = itemgetter(0)


class Part(msgspec.Struct, eq=False):
    """The share of one range in a commit."""

    replica: Replica
    asked: CommitPart
    keys: tuple[bytes, ...]
    """Of its writes, ascending."""
    values: tuple[bytes | None, ...] = ()
    """Of its writes, as they are proposed."""
    newest: dict[bytes, Timestamp] = {}
    """The timestamp of each key's newest version, as far as it matters."""
    existing: bytes | None = None
    """The first key that `look_up` has found to exist, and that must be absent."""
    floor: Timestamp = MIN_TIMESTAMP
    """The lookup may have missed versions up to here, so the commit must lie above it."""

    def begin_lookup(self, ts: Timestamp) -> tuple[Sequence[bytes], Timestamp, Set[bytes]]:
        """Return the arguments of `look_up` for a commit at or above `ts`.  Raises IntentConflict for block intents."""
        replica, asked, machine = self.replica, self.asked, self.replica.machine
        self.existing, self.floor, self.newest = None, before(ts), dict.fromkeys(self.keys, MIN_TIMESTAMP)
        since, absent = min([self.floor, *[low for _, low in asked.unchanged]]), {each.key for each in asked.writes if each.must_be_absent}
        if machine.provisional.blocks and (met := machine.provisional.foreign_at(self.keys, None)):
            raise IntentConflict(met, since, is_write=True)
        if len(absent) == len(self.keys):
            return self.keys, since, absent
        conditional = absent.union(map(_first, asked.unchanged)) if since < machine.newest_ts else absent
        return replica.keys_in_doubt(self.keys, ts, conditional), since, absent

    def look_up(self, keys: Sequence[bytes], since: Timestamp, absent: Set[bytes], *, is_atomic: bool) -> None:
        """Look up some written keys.  Versions at or below `since` may be missed, unless the key must be absent.  Raises IntentConflict.

        is_atomic: the proposal follows without a pause.  Only then may it count on a queued step to resolve an intent (rule 52).
        """
        replica, newest, met = self.replica, self.newest, []
        for key, stored in zip(keys, replica.rows.key_states(keys, since, absent) if keys else ()):
            state = stored
            if stored.intent is not None:
                if not is_atomic or (resolved := replica.state_after_cleanup(key, stored.intent)) is None:
                    met.append((key, stored.intent))
                    continue
                state = resolved
            newest[key] = state.ts
            if key in absent and state.is_there:
                self.existing = self.existing or key
        if met:
            raise IntentConflict(met, since, is_write=True)


class Commit(Operation[Reply]):
    """One commit, from its first evaluation until its commands are applied."""

    waits_max: ClassVar[int] = 8
    """Waits for writes and intents, after which the gateway takes another route, whose requests keep their place in a queue."""
    search_steps_max: ClassVar[int] = 16
    """Steps in which it searches spans for changes, some milliseconds in all.  The gateway refreshes longer spans."""

    _driver: Driver
    _meta: TxnMeta
    _commit_ts: Timestamp | None
    """The timestamp to try; None for a fresh one."""
    _is_ts_fixed: bool
    """Some conditions are known to hold only up to that timestamp, so a bump is the reply (rule 8c)."""
    _deadline: Timestamp | None
    _parts: Sequence[Part] = ()
    """That of the anchor first."""
    _written: Sequence[Part] = ()
    """Those of them that have writes."""
    _watcher: StoreId | None = None
    """As in NodeCommitRequest."""
    _latched_reads: Sequence[Span] = ()
    """Spans in the anchor's range in which the latch keeps writers out."""
    _searched_to: Timestamp = MIN_TIMESTAMP
    """They are unchanged up to here, as a search under the present latch has found."""
    _bumps: int = 0
    """Under the present latches."""
    _applied: int = 0
    """Commands that are applied."""

    def evaluate(self) -> Evaluated[Reply]:
        """Take the steps of rule 8 in all parts."""
        return self._admit() or self._decide()

    def pusher(self, met: IntentConflict) -> Pusher:
        """Push in the name of the transaction."""
        return Pusher(*self._meta.rank)

    def _admit(self) -> CommitReply | None:
        """Return the recorded outcome, or else hold all leases and latches."""
        meta, home = self._meta, self._parts[0].replica
        self.replica = home
        if self.conflicts >= self.waits_max:
            raise KvError(Unavailable("other transactions were in the way of a commit again and again"))
        self.require_low_water()
        for part in self._parts:
            part.replica.require_writable()
        if len(self._written) > 1 and (meta.first_ts <= home.txn_state.low or home.txn_state.outcome(meta.attempt) is not None):
            # It may not get a record (rule 15).
            raise KvError(Unavailable(f"the lease of range {home.range_id} began after the commit"))
        # The outcome comes before the keys, so that the left side of a split still answers a duplicate.
        if (recorded := recorded_outcome(home, meta)) is not None:
            return recorded
        for part in self._written:
            part.replica.require_keys(part.keys[0], part.keys[-1])
        if not self.latches:
            self._queue_latches()
        self.require_latches()
        return None

    def _queue_latches(self) -> None:
        home, *others = self._written
        self.queue_latch(home.replica, (*home.keys, record_latch(self._meta.attempt)) if others else home.keys, (), self._latched_reads)
        for part in others:
            self.queue_latch(part.replica, part.keys)
        self._bumps = 0
        if self.has_task and not self._is_ts_fixed and any(replica.latches.waits_for_read_latch(latch) for replica, latch in self.latches):
            # A read latch bumps every earlier timestamp.  One round to the oracle ends it, and brings a later one (rule 62).
            self._commit_ts = None
            raise NoTimestamp

    def _decide(self) -> Decided[Reply]:
        """Find a timestamp that is not bumped, check the commit there, and propose it."""
        while True:
            ts = self._commit_ts = self._commit_ts or self.fresh()
            if not (bound := self._bound(ts)):
                break
            self._bumps += 1
            if self._is_ts_fixed or self._bumps == self.replica.context.config.fresh_timestamps_max:
                return BumpReply(bound)
            self._commit_ts = None
        self._validate(ts)
        self._check_writes(ts)
        return self._propose_all(ts)

    def _bound(self, ts: Timestamp) -> Timestamp:
        """Return a timestamp that the commit must exceed, or 0 if `ts` is high enough (rules 6 and 31)."""
        for part in self._written:
            self.replica = replica = part.replica
            if len(part.keys) <= NODE_COMMIT_ITEMS_MAX:  # `RangeCommit` has looked up a larger part
                part.look_up(*part.begin_lookup(ts), is_atomic=True)
            cached = replica.cache.bound(part.keys, ts, self._meta.attempt)
            bound = max(cached, replica.machine.state.threshold, part.floor, *part.newest.values())
            if bound >= ts:
                return bound
        return MIN_TIMESTAMP

    def _validate(self, ts: Timestamp) -> None:
        """Validate the conditions of the read set (rule 8d)."""
        attempt, steps = self._meta.attempt, self.search_steps_max
        try:
            for part in self._parts:
                self.replica = part.replica
                steps -= validation.validate(part.replica, part.asked, attempt, ts, part.newest, steps, self._searched_to)
        except KvError as error:
            if isinstance(error.detail, Conflict):
                # The attempt is lost, so its waiters need not wait for the gateway.
                self._unlock(self._parts)
            raise

    def _check_writes(self, ts: Timestamp) -> None:
        """Check duplicate keys, the deadline, locks and large values.  A conflict comes first: the next attempt may write other keys."""
        for part in self._written:
            if part.existing is not None:
                # The client learns that the key exists at ts.  So its reads of the written keys must hold there, without new versions.
                for each in self._written:
                    each.replica.cache.note_keys(each.keys, ts, None)
                raise KvError(KeyExists(part.existing))
        if self._deadline is not None and ts >= self._deadline:
            raise KvError(DeadlinePassed(ts))
        for part in self._parts:
            self.replica = replica = part.replica
            part.values = values = tuple(map(value_of, part.asked.writes))
            require_unlocked(replica, self._meta.attempt, part.keys, values)
            if part.asked.last_locked:
                replica.require_keys(part.asked.last_locked, part.asked.last_locked)
            if may_have_references(values):
                part.values = checked_rows(replica, part.keys, values, ts)

    def _propose_all(self, ts: Timestamp) -> Waiter[Reply]:
        proposals: list[Waiter[Reply]] = []
        for part in self._written:
            try:
                proposals.append(self.propose(self._command(part, ts)))
            except KvError as error:
                if not proposals:
                    raise
                raise KvError(AmbiguousResult(str(error))) from error
            if self._watcher is not None and (member := part.replica.descriptor.replica_on(self._watcher)) is not None:
                part.replica.raft.announce_durable(member.replica_id)
            # The server samples a CommitRequest itself, with its reads.
            if part.replica.sample is not None and not isinstance(self, RangeCommit):
                part.replica.sample.note(part.asked)
        if len(self._parts) == 1:
            # The command releases all locks, and its reply is that of the commit.
            return proposals[0]
        answer: Waiter[Reply] = Waiter()
        self.replica.context.committing.add(self._meta.attempt)
        for proposal in proposals:
            proposal.when_settled(partial(self._count_applied, answer, ts))
        return answer

    def _command(self, part: Part, ts: Timestamp) -> CommitCommand | StageCommand | PrewriteCommand:
        meta, replica = self._meta, part.replica
        generation, term, closed = replica.machine.state.descriptor.generation, replica.lease_term, replica.newly_closed()
        if part is not self._parts[0]:
            return PrewriteCommand(generation, term, meta, ts, part.keys, part.values, closed)
        floor = next_floor(replica, ts)
        if len(self._written) == 1:
            return CommitCommand(generation, term, floor, meta.attempt, meta.first_ts, ts, part.keys, part.values, closed)
        in_flight = (meta.anchor, *[key for each in self._written for key in each.keys if key != meta.anchor])
        return StageCommand(generation, term, meta, ts, in_flight, False, part.keys, part.values, closed, floor=floor)

    def _count_applied(self, answer: Waiter[Reply], ts: Timestamp, result: Pending[Reply]) -> None:
        """With the last command the commit is certain (rule 14)."""
        meta, context, reply = self._meta, self.replica.context, result.peek()
        if type(reply) not in (CommitReply, PrewriteReply) and reply != RecordReply(TxnStatus.STAGING, ts):
            context.committing.discard(meta.attempt)
            answer.fail(AmbiguousResult(f"a command of a commit in range {self._parts[0].replica.range_id} may not be applied"))
            return
        self._applied += 1
        if self._applied < len(self._written):
            return
        context.committing.discard(meta.attempt)
        if len(self._written) > 1:
            self._driver.cleanups.after_commit(meta, ts, [(part.replica, part.keys) for part in self._written])
        self._unlock([part for part in self._parts if not part.keys])
        answer.settle(CommitReply(ts))

    def _unlock(self, parts: Sequence[Part]) -> None:
        for part in parts:
            part.replica.locks.release(self._meta.attempt, part.replica.context.clock.now())


def node_commit(driver: Driver, replica_of: Callable[[RangeId], Replica], home: Replica, request: NodeCommitRequest) -> Commit:
    """Return the operation for a NodeCommitRequest.  Raises KvError."""
    parts: list[Part] = []
    written, count = [], 0
    for asked in request.parts:
        parts.append(part := Part(replica_of(asked.range_id) if parts else home, asked, tuple(map(key_of, asked.writes))))
        if asked.writes:
            written.append(part)
            count += len(asked.writes)
    if not parts or request.meta.anchor not in parts[0].keys or count > NODE_COMMIT_ITEMS_MAX:
        raise KvError(InvalidRequest(f"a commit at a node writes its anchor in its first range, and {NODE_COMMIT_ITEMS_MAX} keys at most"))
    return Commit(home, driver, request.meta, request.ts, request.has_other_checks, request.deadline, parts, written, request.watcher)


# ---- One part of any size ----


class RangeCommit(Commit, kw_only=True):
    """A commit with one part, which may be large.  It latches its reads too, so it can examine keys and spans ahead, with pauses."""

    waits_max: ClassVar[int] = sys.maxsize
    search_steps_max: ClassVar[int] = sys.maxsize

    request: CommitRequest
    _is_long: bool = False
    """It has many writes, or must refresh spans."""
    _examined_in: int = 0
    """The term of the lease in which it has examined them under its present latch; 0 if it has not."""

    def evaluate(self) -> Evaluated[Reply]:
        """Take the steps of rule 8."""
        if not self._parts:
            self._begin()
        return self._evaluate_with_pauses() if self._is_long else self._admit() or self._decide()

    def write_claim(self) -> LockClaim:
        """Wait briefly for the locks of the written keys (rule 41)."""
        part, (start_ts, attempt) = self._parts[0], self._meta.rank
        return LockClaim(attempt, start_ts, part.keys, [mode_of_write(write.value) for write in part.asked.writes])

    def _begin(self) -> None:
        """Turn the request into a part, and choose the first timestamp to try."""
        request, read_ts = self.request, self.request.read_ts
        if len(request.writes) > NODE_COMMIT_ITEMS_MAX and not self.has_task:
            raise Obstacle  # before the sort, which the task would repeat
        asked = CommitPart(request.range_id, sorted(request.writes, key=key_of), last_locked=request.last_locked)
        keys = tuple(map(key_of, asked.writes))
        if not keys or len(set(keys)) != len(keys):
            raise KvError(InvalidRequest("a commit needs writes, and one of each key"))
        self._parts = self._written = [Part(self.replica, asked, keys)]
        if read_ts is not None:
            self._latched_reads = request.reads
            for span in request.reads:
                if span.end == span.start + b"\x00":
                    asked.unchanged.append((span.start, read_ts))
                else:
                    asked.spans.append((span, read_ts))
        self._is_long = len(keys) > NODE_COMMIT_ITEMS_MAX or (bool(asked.spans) and request.ts != read_ts)
        if request.ts is None and read_ts is not None:
            self._consider_read_ts(read_ts)

    def _consider_read_ts(self, read_ts: Timestamp) -> None:
        """Try the commit at the timestamp of its reads first, where that pays."""
        part, replica, context = self._parts[0], self.replica, self.replica.context
        if not self.has_task and not self._is_long:
            # It saves the round to an oracle on another node.
            timestamps = context.timestamps
            self._commit_ts = timestamps.fresh_nowait() or (read_ts if timestamps.latest - read_ts < READ_TS_AGE_MAX else None)
        elif self.has_task and part.asked.spans:
            # It saves the refresh, in which steady writes to a table would fail each attempt of a statement that scans it.
            if read_ts <= replica.closed_here:
                context.late_commits.note(read_ts, context.timestamps.latest, context.clock.now())
            elif not replica.cache.bound(part.keys, read_ts, self._meta.attempt):
                self._commit_ts, self._is_ts_fixed, self._latched_reads = read_ts, True, ()

    async def _evaluate_with_pauses(self) -> Decided[Reply]:
        if not self.latches:
            self._examined_in, self._searched_to = 0, MIN_TIMESTAMP
            if not self._is_ts_fixed:
                # Keep only a timestamp above which intents were pushed.  Another old one would be bumped after the search.
                self._commit_ts = self.ts or self.request.ts
        # If the lease has been elsewhere, the latch has not kept writers out.
        while (recorded := self._admit()) is None and self._examined_in != self.replica.lease_term:
            self._examined_in, self._searched_to = self.replica.lease_term, MIN_TIMESTAMP
            await self._look_up_writes()
            await self._search_reads()
        decided = recorded or self._decide()
        if type(decided) is BumpReply and self._is_ts_fixed and not self.request.has_other_reads:
            # The try at the timestamp of the reads has failed.  Queue again, with a latch on the reads.
            self._is_ts_fixed, self._latched_reads = False, self.request.reads
            self.release_latches()
            raise LatchQueued
        return decided

    async def _look_up_writes(self) -> None:
        part = self._parts[0]
        if len(part.keys) > NODE_COMMIT_ITEMS_MAX:
            # A fresh timestamp will lie above all versions so far.
            keys, since, absent = part.begin_lookup(self._commit_ts or after(self.replica.machine.newest_ts))
            await self._pause()
            for at in range(0, len(keys), SLICE_KEYS):
                part.look_up(keys[at : at + SLICE_KEYS], since, absent, is_atomic=False)
                await self._pause()

    async def _search_reads(self) -> None:
        """Search the latched reads for changes.  Without a timestamp it searches up to the newest version, which serves for any."""
        low, high = self.request.read_ts, self._commit_ts or MAX_TIMESTAMP
        if low is None or high <= low or not self._parts[0].asked.spans:
            return
        search = validation.search_snapshot(self.replica, [(span, low) for span in self.request.reads], self._meta.attempt, high)
        try:
            with closing(search):
                for is_due in search:
                    if is_due:
                        await self._pause()
        except IntentConflict as met:
            met.ts = self._commit_ts or await self._driver.fresh()
            raise
        self._searched_to = high

    async def _pause(self) -> None:
        await turn(is_urgent=True)
        self.replica.require_lease()
        if self.replica.lease_term != self._examined_in:
            # A change that it finds now could be that of its own duplicate, at another leaseholder.
            raise KvError(self.replica.lease_error())


def range_commit(driver: Driver, replica: Replica, request: CommitRequest) -> Commit:
    """Return the operation for a CommitRequest.  Raises KvError."""
    if request.has_other_reads and request.ts is None:
        raise KvError(InvalidRequest("a commit with reads in other ranges must say at which timestamp they hold"))
    # It gets no record, and so needs no anchor.
    meta = TxnMeta(request.attempt, b"", request.first_ts, request.start_ts or request.read_ts or request.first_ts)
    return RangeCommit(replica, driver, meta, request.ts, request.has_other_reads, request.deadline, request=request)


# ---- Outcomes ----


def recorded_outcome(replica: Replica, meta: TxnMeta) -> CommitReply | None:
    """Return the recorded outcome of an attempt (rule 8a), or None.  Raises KvError: Refused, or Gone (rule 8b)."""
    if (outcome := replica.machine.outcomes.get(meta.attempt)) is not None:
        if outcome.ts is None:
            raise KvError(Refused())
        return CommitReply(outcome.ts)
    if meta.first_ts <= replica.machine.state.floor:
        raise KvError(Gone())
    return None


def refusal(replica: Replica, request: RefuseRequest) -> Latched:
    """Return the operation that answers with the record of an attempt, or its outcome, or else records a refusal (rule 10)."""

    def decide() -> Decided[Reply]:
        if request.anchor is not None:
            replica.require_keys(request.anchor, request.anchor)
            if (record := replica.machine.records.get(request.attempt)) is not None:
                return record.reply()
        if (outcome := replica.machine.outcomes.get(request.attempt)) is not None:
            return OutcomeReply(outcome.ts)
        return RefuseCommand(replica.lease_term, request.attempt, request.first_ts)

    return Latched(replica, decide, (record_latch(request.attempt),), needs_low_water=False)


def next_floor(replica: Replica, ts: Timestamp) -> Timestamp:
    """Return the floor for a command at `ts`: the current one, or a higher one from time to time (rule 11)."""
    config = replica.context.config
    machine = replica.machine
    floor = machine.state.floor
    keep = config.outcome_keep_ms << COUNTER_BITS
    if len(machine.outcomes) > config.outcomes_max and ts > floor:
        # Drop the older half of the time span that the outcomes cover.
        oldest = max(floor, machine.oldest_first_ts())
        return Timestamp(max(floor, oldest + (ts - oldest) // 2)) if ts > oldest else floor
    wanted = ts - keep
    if wanted > floor + (config.outcome_floor_step_ms << COUNTER_BITS):
        return Timestamp(wanted)
    return floor
