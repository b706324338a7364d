"""Runs a small commit in all its ranges, if this store leads those that it writes (rule 51).

    latches ─▶ bumps ─▶ checks ─▶ locks ─┬─ writes in one range: its command, as in rule 8
    (all ranges, at one moment)          └─ in several: STAGING record and intents ─▶ all applied ─▶ reply, and `cleanups`

Invariants:
- Nothing is proposed before everything is checked.  So a bump, and any error but AmbiguousResult, leaves no intent and no record.
- The request holds no latch while it waits, so requests over several ranges cannot deadlock.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from dsdb.env.pending import Pending
from dsdb.kv.errors import AmbiguousResult, BelowThreshold, Conflict, DeadlinePassed, InvalidRequest, KeyExists, KvError, Unavailable
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.intent_requests import PrewriteReply, Pusher, RecordReply, TxnStatus
from dsdb.kv.requests import NODE_COMMIT_ITEMS_MAX, BumpReply, CommitPart, CommitReply, NodeCommitRequest, ReadRequest, RefuseRequest, Reply
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import IntentsFoundError, View
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import evaluate
from dsdb.store.evaluation.evaluate import Blocked, EvaluationBlocked, IntentConflict, Started
from dsdb.store.evaluation.intents import record_latch
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import CommitCommand, PrewriteCommand, RefuseCommand, StageCommand
from dsdb.store.transactions.cleanups import Cleanups
from dsdb.store.transactions.conflicts import IntentClearer

WAITS_MAX = 8
"""Waits for latches and intents, after which the gateway commits with ordinary requests.  Those keep their place in a queue."""
FRESH_MAX = 2
"""Timestamps that a bumped commit fetches.  Then the gateway lays intents, which make readers wait."""
SEARCH_STEPS_MAX = 16
"""Steps in which the checks of one commit search spans for changes, some milliseconds in all.  The gateway refreshes longer spans."""


class _Latched(EvaluationBlocked):
    """Another request has latched some of these keys."""

    def __init__(self, keys: tuple[bytes, ...]) -> None:
        super().__init__("waits for latches")
        self.keys = keys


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
        parts = request.parts
        if not parts or not parts[0].writes or sum([len(part.writes) for part in parts]) > NODE_COMMIT_ITEMS_MAX:
            raise KvError(InvalidRequest(f"a commit at a node needs writes in its first range, and {NODE_COMMIT_ITEMS_MAX} at most"))
        return _Commit(request, [home, *[self._replica_of(part.range_id) for part in parts[1:]]], self._cleanups)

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
        except EvaluationBlocked:
            return None

    async def serve(self, home: Replica, request: NodeCommitRequest) -> Reply:
        """Commit.  Raises KvError."""
        commit, until, fetched = self._commit_of(home, request), self._clearer.deadline(), 0
        ts = request.ts or await self._fresh()
        for _ in range(WAITS_MAX):
            try:
                started = commit.propose(ts)
            except EvaluationBlocked as obstacle:
                await self._wait(commit.replica, obstacle, request, until)
                continue
            if isinstance(started, Waiter):
                return await started.wait()
            if request.has_other_checks or fetched == FRESH_MAX or type(started) is not BumpReply:
                return started
            ts, fetched = await self._fresh(), fetched + 1
        raise KvError(Unavailable("other transactions were in the way of a commit again and again"))

    async def _wait(self, replica: Replica, obstacle: EvaluationBlocked, request: NodeCommitRequest, until: float) -> None:
        if isinstance(obstacle, Blocked):
            await replica.wait_applied(obstacle.latch)
        elif isinstance(obstacle, _Latched):
            latch = replica.latches.acquire(obstacle.keys)
            await replica.wait_latch(latch)
            replica.latches.release(latch)
        else:
            assert isinstance(obstacle, IntentConflict), obstacle
            other = AttemptId(obstacle.intents[0][1].attempt_id)
            if (home := self._cleanups.unrecorded.get(other)) is None or self._context.clock.now() >= until:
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


class _Commit:
    """One request, from its evaluation until its commands are applied."""

    __slots__ = ("_cleanups", "_left", "_parts", "_request", "_steps_left", "_written", "replica")

    def __init__(self, request: NodeCommitRequest, replicas: list[Replica], cleanups: Cleanups) -> None:
        self._request, self._cleanups = request, cleanups
        self._parts = [(replica, part, tuple([write.key for write in part.writes])) for replica, part in zip(replicas, request.parts)]
        self._written = [(replica, keys) for replica, _, keys in self._parts if keys]
        self._left = len(self._written)
        """Commands that are not applied yet."""
        self._steps_left = SEARCH_STEPS_MAX
        self.replica = replicas[0]
        """The replica that was evaluated last, and has raised an exception if there was one."""

    def propose(self, ts: Timestamp) -> Waiter[Reply] | CommitReply | BumpReply:
        """Evaluate at `ts`, and propose the commands.  Raises EvaluationBlocked, KvError."""
        latches: dict[Replica, Latch] = {}
        try:
            for replica, keys in self._written:
                # A refusal of the attempt takes the latch of its record too.
                self.replica, latched = replica, keys if latches else (*keys, record_latch(self._request.meta.attempt))
                if (latch := replica.latches.acquire_nowait(latched)) is None:
                    raise _Latched(latched)
                latches[replica] = latch
            return self._recorded() or self._evaluate(ts) or self._propose_all(ts, latches)
        except IntentsFoundError as error:
            raise IntentConflict(error.intents, ts, is_write=False) from None
        except StorageError as error:
            raise self.replica.context.on_unreadable(self.replica.range_id, error) from error
        finally:
            for replica, latch in latches.items():
                if latch.evaluated_ts is None:
                    replica.latches.release(latch)

    def _recorded(self) -> CommitReply | None:
        """Return the outcome of the attempt if it has one.  Raises KvError if it may not get a record (rules 8 and 15)."""
        home, meta = self._parts[0][0], self._request.meta
        home.require_writable()
        home.require_keys(meta.anchor, meta.anchor)
        if len(self._written) > 1 and (meta.first_ts <= home.txn_state.low or home.txn_state.outcome(meta.attempt) is not None):
            raise KvError(Unavailable(f"the lease of range {home.range_id} began after the commit"))
        return evaluate.recorded_outcome(home, meta)

    def _evaluate(self, ts: Timestamp) -> BumpReply | None:
        request, attempt = self._request, self._request.meta.attempt
        newest: list[Timestamp] = []
        existing: tuple[Replica, bytes] | None = None
        for replica, part, keys in self._parts:
            self.replica, newest_ts = replica, MIN_TIMESTAMP
            replica.require_writable()
            if keys:
                replica.require_keys(keys[0], keys[-1])
                bound, newest_ts, key = evaluate.bound_of_writes(replica, keys, part.writes, ts, attempt)
                if bound or ts <= replica.machine.state.threshold:
                    return BumpReply(max(bound, replica.machine.state.threshold))
                existing = existing or (None if key is None else (replica, key))
            newest.append(newest_ts)
        for (replica, part, keys), newest_ts in zip(self._parts, newest):
            self.replica = replica
            self._check(part, keys, newest_ts, ts)
        if existing is not None:
            # The error tells the client that the key exists at this timestamp, which makes it a read.
            existing[0].cache.note_key(existing[1], ts, None)
            raise KvError(KeyExists(existing[1]))
        if request.deadline is not None and ts >= request.deadline:
            raise KvError(DeadlinePassed(ts))
        for replica, part, keys in self._parts:
            evaluate.require_unlocked(replica, attempt, keys, [write.value for write in part.writes])
            if part.last_locked:
                replica.require_keys(part.last_locked, part.last_locked)
        return None

    def _check(self, part: CommitPart, keys: tuple[bytes, ...], newest_ts: Timestamp, ts: Timestamp) -> None:
        """Refresh the checks of one range up to `ts` (rules 7, 36 and 38).  newest_ts: of the newest version of its written keys."""
        replica, attempt, written = self.replica, self._request.meta.attempt, set(keys)
        threshold = replica.machine.state.threshold
        # Most checks are of written keys, whose newest versions have just been looked up.
        unchanged_since = max(newest_ts, threshold)
        points = [(point_span(key), low) for key, low in part.unchanged if low < unchanged_since or key not in written]
        for span, low in (*points, *part.spans):
            if low >= ts:
                continue
            if low < threshold:
                raise KvError(BelowThreshold(threshold))
            evaluate.check_span_read(replica, span, ts)
            replica.machine.provisional.check_refresh(span, ts, attempt, replica.passable)
            for found in replica.rows.changes(span, low, View(ts, attempt, replica.passable, replica.committed)):
                if found is not None:
                    raise KvError(Conflict(*found))
                self._steps_left -= 1
                if self._steps_left < 0:
                    raise KvError(Unavailable("the spans of a commit are too long for one step"))
            replica.cache.note_span(span, ts, attempt)
        if present := tuple([key for key, low in part.present if low < ts]):
            values = evaluate.read(replica, ReadRequest(part.range_id, present, ts, attempt), ts).values
            if None in values:
                raise KvError(Conflict(present[values.index(None)], ts))

    def _propose_all(self, ts: Timestamp, latches: dict[Replica, Latch]) -> Waiter[Reply]:
        answer: Waiter[Reply] = Waiter()
        applied = partial(self._applied, answer, ts)
        for replica, part, keys in self._parts:
            if not keys:
                continue
            try:
                waiter = replica.propose(self._command(replica, part, keys, ts), latches[replica])
            except KvError as error:
                if replica is self._parts[0][0]:
                    raise
                raise KvError(AmbiguousResult(str(error))) from error
            latches[replica].evaluated_ts = ts
            waiter.when_settled(applied)
            if replica.sample is not None:
                replica.sample.note(part)
        self.replica.context.committing.add(self._request.meta.attempt)
        return answer

    def _command(
        self, replica: Replica, part: CommitPart, keys: tuple[bytes, ...], ts: Timestamp
    ) -> CommitCommand | StageCommand | PrewriteCommand:
        meta, generation, term = self._request.meta, replica.descriptor.generation, replica.lease_term
        values, closed = tuple([write.value for write in part.writes]), replica.newly_closed()
        if replica is not self._parts[0][0]:
            return PrewriteCommand(generation, term, meta, ts, keys, values, closed)
        floor = evaluate.next_floor(replica, ts)
        if len(self._written) == 1:
            return CommitCommand(generation, term, floor, meta.attempt, meta.first_ts, ts, keys, values, closed)
        promised = (meta.anchor, *[key for _, some in self._written for key in some if key != meta.anchor])
        return StageCommand(generation, term, meta, ts, promised, False, keys, values, closed, floor=floor)

    def _applied(self, answer: Waiter[Reply], ts: Timestamp, result: Pending[Reply]) -> None:
        """Count an applied command.  With the last one the commit is certain (rule 14)."""
        meta, reply = self._request.meta, result.peek()
        if type(reply) not in (CommitReply, PrewriteReply) and reply != RecordReply(TxnStatus.STAGING, ts):
            self.replica.context.committing.discard(meta.attempt)
            answer.fail(AmbiguousResult(f"a command of a commit in range {self._request.range_id} may not be applied"))
            return
        self._left -= 1
        if self._left:
            return
        self.replica.context.committing.discard(meta.attempt)
        if len(self._written) > 1:
            self._cleanups.after_commit(meta, ts, self._written)
        for replica, _, keys in self._parts:
            if not keys:
                replica.locks.release(meta.attempt, replica.context.clock.now())
        answer.settle(CommitReply(ts))
