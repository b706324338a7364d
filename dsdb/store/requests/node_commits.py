"""Runs a small commit in all its ranges, if this store leads those that it writes (rule 51).

    latches ─▶ bumps ─▶ checks ─▶ locks ─┬─ writes in one range: its command, as in rule 8
    (all ranges, at one moment)          └─ in several: STAGING record and intents ─▶ all applied ─▶ reply, and `cleanups`

Invariants:
- Nothing is proposed before everything is checked.  So a bump, and any error but AmbiguousResult, leaves no intent and no record.
- The request joins the queues for latches in all its ranges at one moment, and holds none while it waits for another transaction.  So
  requests over several ranges cannot deadlock.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from operator import itemgetter

import msgspec

from dsdb.env.pending import Pending
from dsdb.kv.errors import AmbiguousResult, DeadlinePassed, InvalidRequest, KeyExists, KvError, LockNotAvailable, Unavailable
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.intent_requests import PrewriteReply, Pusher, RecordReply, TxnStatus
from dsdb.kv.requests import (
    NODE_COMMIT_ITEMS_MAX,
    BumpReply,
    CommitPart,
    CommitReply,
    NodeCommitRequest,
    RefuseRequest,
    Reply,
    key_of,
    value_of,
)
from dsdb.large_imports import deferrable_imports
from dsdb.storage.encoding.references import MARK, mark_of_row
from dsdb.storage.errors import StorageError
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import evaluate, validation
from dsdb.store.evaluation.intents import record_latch
from dsdb.store.evaluation.obstacles import Blocked, IntentConflict, Obstacle
from dsdb.store.evaluation.operation import Started
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import CommitCommand, PrewriteCommand, RefuseCommand, StageCommand
from dsdb.store.transactions.cleanups import Cleanups
from dsdb.store.transactions.conflicts import IntentClearer

with deferrable_imports():
    from dsdb.store.evaluation.written_values import checked_rows

WAITS_MAX = 8
"""Waits for writes and intents, after which the gateway commits with ordinary requests.  Those keep their place in a queue."""
FRESH_MAX = 2
"""Timestamps that a bumped commit fetches.  Then the gateway lays intents, which make readers wait."""
SEARCH_STEPS_MAX = 16
"""Steps in which the checks of one commit search spans for changes, some milliseconds in all.  The gateway refreshes longer spans."""


class NodeCommits:
    """Serves NodeCommitRequests for one store."""

    def __init__(
        self,
        context: StoreContext,
        replica_of: Callable[[RangeId], Replica],
        clearer: IntentClearer,
        cleanups: Cleanups,
        fresh: Callable[[], Awaitable[Timestamp]],
    ) -> None:
        self._context, self._replica_of, self._clearer, self._cleanups, self._fresh = context, replica_of, clearer, cleanups, fresh

    def _commit_of(self, home: Replica, request: NodeCommitRequest) -> "_Commit":
        parts: list[_Part] = []
        written: list[_Part] = []
        count = 0
        for asked in request.parts:
            replica = self._replica_of(asked.range_id) if parts else home
            parts.append(_Part(replica, asked, tuple(map(key_of, asked.writes)), tuple(map(value_of, asked.writes))))
            if asked.writes:
                written.append(parts[-1])
                count += len(asked.writes)
        if not parts or not parts[0].keys or count > NODE_COMMIT_ITEMS_MAX:
            raise KvError(InvalidRequest(f"a commit at a node needs writes in its first range, and {NODE_COMMIT_ITEMS_MAX} at most"))
        first_latched = tuple(sorted([*parts[0].keys, record_latch(request.meta.attempt)]))
        return _Commit(request, parts, written, self._cleanups, home, len(written), first_latched)

    def start(self, home: Replica, request: NodeCommitRequest) -> Started:
        """Propose the commit, if nothing has to be waited for.  Raises KvError."""
        commit = self._commit_of(home, request)
        try:
            if request.ts is not None:
                started = commit.propose(request.ts)
                if request.has_other_checks or type(started) is not BumpReply:
                    return started
            ts = self._context.timestamps.fresh_nowait()
            return None if ts is None else commit.propose(ts)
        except Obstacle:
            return None

    async def serve(self, home: Replica, request: NodeCommitRequest) -> Reply:
        """Commit.  Raises KvError."""
        commit, until, fetched = self._commit_of(home, request), self._clearer.deadline(), 0
        ts = request.ts
        for _ in range(WAITS_MAX):
            ts, latches = await commit.wait_latched(ts, self._fresh)
            try:
                started = commit.propose(ts, latches)
            except Obstacle as obstacle:
                await self._wait(commit.replica, obstacle, request, until)
                continue
            if isinstance(started, Waiter):
                return await started.wait()
            if request.has_other_checks or fetched == FRESH_MAX or type(started) is not BumpReply:
                return started
            ts, fetched = None, fetched + 1
        raise KvError(Unavailable("other transactions were in the way of a commit again and again"))

    async def _wait(self, replica: Replica, obstacle: Obstacle, request: NodeCommitRequest, until: float) -> None:
        if isinstance(obstacle, Blocked):
            await replica.wait_applied(obstacle.latch)
        else:
            assert isinstance(obstacle, IntentConflict), obstacle
            other = AttemptId(obstacle.intents[0][1].attempt_id)
            if (home := self._cleanups.unrecorded.get(other)) is None or self._context.clock.now() >= until:
                if obstacle.is_write and (running := await self._clearer.running(obstacle, until)):
                    raise KvError(LockNotAvailable(running[0][0]))
                await self._clearer.clear(replica, obstacle, Pusher(*request.meta.rank), until)
            else:
                # Once the record is ended, this commit can carry the resolution.
                self._cleanups.hurry(other)
                if other in self._cleanups.unrecorded:
                    await home.wait_for_news(other, until)


async def refuse_at_anchor(replica: Replica, request: RefuseRequest, anchor: bytes) -> Reply:
    """Return the record of an unanswered commit, or else its outcome, which is a refusal if it had none.  Raises KvError."""
    latch, waiter = replica.latches.acquire((record_latch(request.attempt),)), None
    await replica.wait_latch(latch)
    try:
        replica.require_lease()
        replica.require_keys(anchor, anchor)
        if (record := replica.machine.records.get(request.attempt)) is not None:
            return record.reply()
        waiter = replica.propose(RefuseCommand(replica.lease_term, request.attempt, request.first_ts), latch)
    finally:
        if waiter is None:
            replica.latches.release(latch)
    return await waiter.wait()


class _Part(msgspec.Struct, eq=False):
    """The share of one range in a commit."""

    replica: Replica
    asked: CommitPart
    keys: tuple[bytes, ...]
    """Of its writes, ascending; …"""
    values: tuple[bytes | None, ...]
    newest: dict[bytes, Timestamp] = {}
    """… and the timestamps of their newest versions, as evaluation has found them."""


class _Commit(msgspec.Struct, eq=False):
    """One request, from its evaluation until its commands are applied."""

    _request: NodeCommitRequest
    _parts: list[_Part]
    """That of the anchor first."""
    _written: list[_Part]
    _cleanups: Cleanups
    replica: Replica
    """The replica that was evaluated last, and has raised an exception if there was one."""
    _left: int
    """Commands that are not applied yet."""
    _first_latched: tuple[bytes, ...]
    """The written keys in the anchor's range, and the latch of the record, which a refusal of the attempt takes too."""
    _steps: int = 0
    """Steps in which it has searched spans."""

    async def wait_latched(self, ts: Timestamp | None, fresh: Callable[[], Awaitable[Timestamp]]) -> tuple[Timestamp, list[Latch]]:
        """Return a timestamp, a fresh one if there is none, and the granted latches.  Raises KvError.

        The latches come first: they keep new fences out, and the round to the oracle lifts the old ones.
        """
        latches, is_fenced = list[Latch](), False
        for part in self._written:
            latches.append(part.replica.latches.acquire(part.keys if latches else self._first_latched))
            is_fenced = is_fenced or part.replica.latches.is_fenced(latches[-1])
        try:
            if ts is None or (is_fenced and not self._request.has_other_checks):
                ts = await fresh()
            for part, latch in zip(self._written, latches):
                part.replica.require_lease()
                await part.replica.wait_latch(latch)
        except BaseException:
            for part, latch in zip(self._written, latches):
                part.replica.latches.release(latch)
            raise
        return ts, latches

    def propose(self, ts: Timestamp, granted: Sequence[Latch] = ()) -> Waiter[Reply] | CommitReply | BumpReply:
        """Evaluate at `ts`, and propose the commands.  granted: its latches, if it has them.  Raises Obstacle, KvError."""
        latches = list(granted)
        try:
            for part in () if granted else self._written:
                if (latch := part.replica.latches.acquire_nowait(part.keys if latches else self._first_latched)) is None:
                    raise Obstacle
                latches.append(latch)
            return self._evaluate(ts) or self._propose_all(ts, latches)
        except StorageError as error:
            raise self.replica.context.on_unreadable(self.replica.range_id, error) from error
        finally:
            for part, latch in zip(self._written, latches):
                if latch.evaluated_ts is None:
                    part.replica.latches.release(latch)

    def _evaluate(self, ts: Timestamp) -> CommitReply | BumpReply | None:
        """Make the steps of rule 8 in all ranges.  Return None if the commit may be proposed."""
        request, meta, home = self._request, self._request.meta, self._parts[0].replica
        for part in self._parts:
            part.replica.require_writable()
        home.require_keys(meta.anchor, meta.anchor)
        if len(self._written) > 1 and (meta.first_ts <= home.txn_state.low or home.txn_state.outcome(meta.attempt) is not None):
            # It may not get a record (rule 15).
            raise KvError(Unavailable(f"the lease of range {home.range_id} began after the commit"))
        if (recorded := evaluate.recorded_outcome(home, meta)) is not None:
            return recorded
        existing: bytes | None = None
        for part in self._written:
            self.replica = replica = part.replica
            replica.require_keys(part.keys[0], part.keys[-1])
            low = min(map(itemgetter(1), part.asked.unchanged), default=ts)
            bound, part.newest, key = evaluate.bound_of_writes(replica, part.keys, part.asked.writes, ts, meta.attempt, low)
            if bound or ts <= replica.machine.state.threshold:
                return BumpReply(max(bound, replica.machine.state.threshold))
            existing = existing or key
        for part in self._parts:
            self.replica = part.replica
            self._steps += validation.validate(part.replica, part.asked, meta.attempt, ts, part.newest, SEARCH_STEPS_MAX - self._steps)
        if existing is not None:
            for part in self._written:
                evaluate.note_refused(part.replica, part.keys, ts)
            raise KvError(KeyExists(existing))
        if request.deadline is not None and ts >= request.deadline:
            raise KvError(DeadlinePassed(ts))
        for part in self._parts:
            evaluate.require_unlocked(part.replica, meta.attempt, part.keys, part.values)
            if part.asked.last_locked:
                part.replica.require_keys(part.asked.last_locked, part.asked.last_locked)
        for part in self._written:
            if MARK in map(mark_of_row, filter(None, part.values)):
                self.replica = part.replica
                part.values = checked_rows(part.replica, part.keys, [write.value for write in part.asked.writes], ts)
        return None

    def _propose_all(self, ts: Timestamp, latches: list[Latch]) -> Waiter[Reply]:
        proposals: list[Waiter[Reply]] = []
        for part, latch in zip(self._written, latches):
            try:
                proposals.append(part.replica.propose(self._command(part, ts), latch))
            except KvError as error:
                if not proposals:
                    raise
                raise KvError(AmbiguousResult(str(error))) from error
            latch.evaluated_ts = ts
            if self._request.watcher is not None and (member := part.replica.descriptor.replica_on(self._request.watcher)) is not None:
                part.replica.raft.announce_durable(member.replica_id)
            if part.replica.sample is not None:
                part.replica.sample.note(part.asked)
        if len(self._parts) == 1:
            # The command releases all locks, and its reply is that of the commit.
            return proposals[0]
        answer: Waiter[Reply] = Waiter()
        self.replica.context.committing.add(self._request.meta.attempt)
        for proposal in proposals:
            proposal.when_settled(partial(self._applied, answer, ts))
        return answer

    def _command(self, part: _Part, ts: Timestamp) -> CommitCommand | StageCommand | PrewriteCommand:
        meta, replica = self._request.meta, part.replica
        generation, term, closed = replica.machine.state.descriptor.generation, replica.lease_term, replica.newly_closed()
        if part is not self._parts[0]:
            return PrewriteCommand(generation, term, meta, ts, part.keys, part.values, closed)
        floor = evaluate.next_floor(replica, ts)
        if len(self._written) == 1:
            return CommitCommand(generation, term, floor, meta.attempt, meta.first_ts, ts, part.keys, part.values, closed)
        promised = (meta.anchor, *[key for each in self._written for key in each.keys if key != meta.anchor])
        return StageCommand(generation, term, meta, ts, promised, False, part.keys, part.values, closed, floor=floor)

    def _applied(self, answer: Waiter[Reply], ts: Timestamp, result: Pending[Reply]) -> None:
        """Count an applied command.  With the last one the commit is certain (rule 14)."""
        meta, context, reply = self._request.meta, self.replica.context, result.peek()
        if type(reply) not in (CommitReply, PrewriteReply) and reply != RecordReply(TxnStatus.STAGING, ts):
            context.committing.discard(meta.attempt)
            answer.fail(AmbiguousResult(f"a command of a commit in range {self._request.range_id} may not be applied"))
            return
        self._left -= 1
        if self._left:
            return
        context.committing.discard(meta.attempt)
        if len(self._written) > 1:
            self._cleanups.after_commit(meta, ts, [(part.replica, part.keys) for part in self._written])
        for part in self._parts:
            if not part.keys:
                part.replica.locks.release(meta.attempt, context.clock.now())
        answer.settle(CommitReply(ts))
