"""The operations on intents and transaction records.  A request about spans is a series of operations.

Invariants:
- Every request may arrive twice.  Evaluation finds the effects of the first copy (`intents`, `flushed_intents`).
- The keys and bytes of a command are limited, and other tasks run between two commands.
"""

import math
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any

import msgspec
import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import (
    BeginTxnRequest,
    EndTxnRequest,
    LayBlockReply,
    LayBlockRequest,
    LayChangesReply,
    LayChangesRequest,
    PrewriteReply,
    PrewriteRequest,
    Pusher,
    PushRequest,
    QueryIntentsRequest,
    RecordReply,
    RemoveRecordsReply,
    RemoveRecordsRequest,
    ResolveItem,
    ResolveReply,
    ResolveRequest,
    ResolveSpansRequest,
    RollBackRequest,
    SpansReply,
    StageRequest,
    TxnStatus,
)
from dsdb.kv.lock_requests import mode_of_write
from dsdb.kv.requests import BumpReply, Reply
from dsdb.load_control import Pacing
from dsdb.scheduler import SLICE_S, turn
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.format.key_run import KeyRun
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.lock_table import LockClaim
from dsdb.store.evaluation import block_changes, block_intents, flushed_intents, intents
from dsdb.store.evaluation.intents import SLICE_KEYS, PushWait, Writes, record_latch
from dsdb.store.evaluation.obstacles import IntentConflict, TxnUndecided
from dsdb.store.evaluation.operation import Decided, Evaluated, Latched, Operation, Unlatched
from dsdb.store.replica.cleanup_queue import CleanupKind
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.cold_requests import Need, warm
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.block_merging import MERGED_AT_ONCE
from dsdb.store.state.commands import EndTxnCommand, PrewriteCommand
from dsdb.store.transactions.cleanups import propose_step_of
from dsdb.store.transactions.conflicts import resolution
from dsdb.store.transactions.driver import Driver

SLICE_BYTES = 512 * 1024
"""Limit for the values of one command that writes intents.  A larger single value gets a command of its own."""
LOOKED_AT_ROWS = 2_048
"""Entries of a span searched for intents without a pause: some milliseconds."""
SAMPLED_KEYS = 128
"""Keys of a block of changes whose pages are loaded from a slow disk."""
BLOCKS_AT_ONCE = 16
"""Exclusive block intents resolved by one command, which takes a millisecond or two to apply."""
SPANS_KEYS_MAX = 8_192
SPANS_ROWS_MAX = 200_000
"""Intents and entries processed by one request about spans, half a second of work.  The reply lists the spans that are left."""
SPANS_S = 1.0
"""Time after which such a request begins nothing more, because the work takes longer on a busy node.  A request that exceeds the time limit
of a call (`dsdb.ranges.router`) would be repeated, and might never end."""
UNDER_LATCH = Pacing(rest_max_s=SLICE_S)
"""Rest between two steps under a latch: enough for the loop iterations of a small request, which would else each wait for a step."""


class IntentRequestServer:
    """One for each store."""

    def __init__(self, context: StoreContext, driver: Driver) -> None:
        self._context, self._driver, self._clearer, self._cleanups = context, driver, driver.clearer, driver.cleanups
        self.operations: dict[type, Callable[[Replica, Any], Operation[Reply]]] = {
            PrewriteRequest: _Prewrite,
            StageRequest: _Stage,
            PushRequest: _Push,
            QueryIntentsRequest: _query,
            BeginTxnRequest: _begin,
            EndTxnRequest: partial(_End, driver=driver),
            ResolveRequest: self._resolve,
            RemoveRecordsRequest: self._remove,
        }
        self.handlers: dict[type, Callable[[Replica, Any], Coroutine[Any, Any, Reply]]] = {
            RollBackRequest: self._roll_back,
            ResolveSpansRequest: self._resolve_spans,
            LayBlockRequest: self._write_block,
            LayChangesRequest: self._write_changes,
        }
        """Both as in `RequestServer`."""

    # ---- Clean-up: with `wait_s`, another command carries it (rule 52) ----

    def _resolve(self, replica: Replica, request: ResolveRequest) -> Operation[Reply]:
        replica.require_lease()
        items = request.items
        if not 0 < sum([len(item.keys) for item in items]) <= SLICE_KEYS or replica.machine.provisional:
            return Unlatched(replica, partial(self._clearer.resolve, replica, items))
        if request.wait_s is None:
            return resolution(replica, [item for item in items if item.keys], only_existing=False)
        return Unlatched(replica, partial(self._cleanups.serve, replica, CleanupKind.RESOLVE, items, request.wait_s, ResolveReply()))

    def _remove(self, replica: Replica, request: RemoveRecordsRequest) -> Operation[Reply]:
        attempts = sorted(set(request.attempts))

        def decide() -> Decided[Reply]:
            if (removal := intents.remove(replica, attempts)) is None or request.wait_s is None:
                return removal or RemoveRecordsReply()
            items = [ResolveItem(attempt, (), None) for attempt in removal.attempts]
            return self._cleanups.serve(replica, CleanupKind.REMOVE, items, request.wait_s, RemoveRecordsReply())

        return Latched(replica, decide, [record_latch(attempt) for attempt in attempts] if request.wait_s is None else ())

    # ---- Large transactions ----

    async def _roll_back(self, replica: Replica, request: RollBackRequest) -> Reply:
        await replica.wait_low_water()

        async def act(keys: list[bytes]) -> list[Pending[Reply]]:
            answer = await self._driver.propose(Latched(replica, partial(flushed_intents.roll_back, replica, request, keys), keys))
            return [answer] if isinstance(answer, Pending) else []

        until = self._context.clock.now() + SPANS_S
        for span in request.spans:
            replica.require_authority(*span)
            for block in replica.machine.provisional.own_in(span, request.meta.attempt):
                if request.to_sequence < block.sequence < request.sequence:
                    operation = Latched(replica, partial(block_changes.roll_back, replica, request, block), (), (block.span,))
                    if isinstance(decided := await self._driver.propose(operation), Pending):
                        await decided.wait()
                        if self._context.clock.now() > until:
                            return SpansReply(request.spans)
        rest, replies = await self._over_spans(replica, request.spans, request.meta.attempt, act)
        return SpansReply(rest, _highest(replies))

    async def _resolve_spans(self, replica: Replica, request: ResolveSpansRequest) -> Reply:
        replica.require_lease()

        async def act(keys: list[bytes]) -> list[Pending[Reply]]:
            return await self._clearer.begin_resolving(replica, (ResolveItem(request.attempt, tuple(keys), request.commit_ts),))

        # A request that meets one of the intents resolves it itself, so it does not wait for the pauses here.
        traffic, until = self._context.traffic, self._context.clock.now() + SPANS_S
        for span in request.spans:
            replica.require_authority(*span)
            while blocks := replica.machine.provisional.own_in(span, request.attempt)[:BLOCKS_AT_ONCE]:
                if self._context.clock.now() > until:
                    return SpansReply(request.spans)
                named = [block for block in blocks if block.is_exclusive] or blocks[: 1 if traffic.is_steady else MERGED_AT_ONCE]
                item = ResolveItem(request.attempt, tuple(sorted({block.first_key for block in named})), request.commit_ts)
                with trio.move_on_after(SPANS_S) as computing:
                    await self._clearer.compute_merge(replica, item)
                replica.require_lease()
                if not computing.cancelled_caught:
                    await self._clearer.resolve(replica, (item,), only_existing=True)
                    replica.require_lease()
        await turn(is_urgent=True)  # the step for which it may have to rest begins here
        replica.require_lease()
        left, _ = await self._over_spans(replica, request.spans, request.attempt, act)
        if left:
            with trio.move_on_after(SPANS_S / 2):
                await turn(is_long=True)
        return SpansReply(left)

    # ---- Block intents ----

    async def _write_block(self, replica: Replica, request: LayBlockRequest) -> Reply:
        block_intents.check_request(request)
        return await self._driver.run(
            Latched(replica, partial(block_intents.evaluate, replica, request), (), (block_intents.span_of(request),))
        )

    async def _write_changes(self, replica: Replica, request: LayChangesRequest) -> Reply:
        keys = block_changes.check_changes(request)
        if self._context.disk_reads.is_slow and RowAction.INSERT in request.actions:
            # So many keys share their pages, and a sample finds these.
            await warm(self._context, [(keys.key(row), Need.EXISTENCE) for row in range(0, keys.rows, keys.rows // SAMPLED_KEYS + 1)])
        reply = await self._driver.run(_WriteChanges(replica, request, keys))
        return LayChangesReply(reply.ts, b"") if isinstance(reply, LayBlockReply) and reply.ts is not None else reply

    def _next_intents(self, replica: Replica, span: Span, attempt: AttemptId) -> tuple[list[tuple[bytes, mvcc.Intent]], bytes | None]:
        """Find an attempt's intents at the start of a span, in the current engine.  Also return the key to continue from, if any."""
        engine = self._context.engine
        # A write all over a large index would otherwise read all versions in its delta.
        if (keys := replica.machine.intents.few_in(span)) is not None:
            return [(key, intent) for key in keys if (intent := mvcc.get_intent(engine, key)) and intent.attempt_id == attempt], None
        return mvcc.intents_of(engine, span, attempt, rows_max=LOOKED_AT_ROWS)

    async def _over_spans(
        self, replica: Replica, spans: tuple[Span, ...], attempt: AttemptId, act: Callable[[list[bytes]], Awaitable[list[Pending[Reply]]]]
    ) -> tuple[tuple[Span, ...], list[Reply]]:
        """Call `act` with the keys of an attempt's intents in spans, some at a time, and wait for all commands that it proposes.

        Return the spans that are left, and the replies.  Raises KvError.
        """
        for span in spans:
            replica.require_authority(*span)
        clock, until = self._context.clock, self._context.clock.now() + SPANS_S
        rest = list(reversed(spans))
        waiters: list[Pending[Reply]] = []
        keys_done = rows_done = 0
        while rest and keys_done < SPANS_KEYS_MAX and rows_done < SPANS_ROWS_MAX and clock.now() <= until:
            span = rest.pop()
            keys: list[bytes] = []
            while len(keys) < SLICE_KEYS:
                # After a split or a move during a pause, the search would miss intents and report their spans as done.
                replica.require_authority(*span)
                found, resume = self._next_intents(replica, span, attempt)
                keys += [key for key, _ in found]
                rows_done += LOOKED_AT_ROWS if resume is not None else max(len(found), 1)
                if resume is not None:
                    span = Span(resume, span.end)
                elif rest:
                    span = rest.pop()
                else:
                    break
                if rows_done >= SPANS_ROWS_MAX or clock.now() > until:
                    rest.append(span)
                    break
                await turn(is_urgent=True)
            else:
                rest.append(span)
            for begin in range(0, len(keys), SLICE_KEYS):
                waiters += await act(keys[begin : begin + SLICE_KEYS])
                replica.require_lease()
            keys_done += len(keys)
        replies = [await waiter.wait() for waiter in waiters]
        return tuple([span for span in reversed(rest) if not span.is_empty]), replies


# ---- Intents ----


class _Prewrite(Operation[Reply]):
    """Writes intents, with one command for each slice of the keys."""

    request: PrewriteRequest
    _done: int = 0
    """Keys of the slices that are evaluated, …"""
    _answers: tuple[Reply | Pending[Reply], ...] = ()
    """… and their replies."""

    def evaluate(self) -> Evaluated[Reply]:
        if not self._done:
            intents.check_prewrite(self.request)
        writes = _slice(self.request, 0)
        return self._write(writes) if len(writes.keys) == len(self.request.keys) else self._write_slices()

    def _write(self, writes: Writes) -> PrewriteCommand | PrewriteReply:
        self.latch(writes.keys)
        return intents.prewrite(self.replica, self.request.meta, self.request.ts, writes)

    async def _write_slices(self) -> Reply:
        while True:
            decided = self._write(writes := _slice(self.request, self._done))
            self._answers += (self.propose(decided) if isinstance(decided, PrewriteCommand) else decided,)
            self.release_latches()
            self._done += len(writes.keys)
            if self._done == len(self.request.keys):
                return PrewriteReply(_highest([await each.wait() if isinstance(each, Pending) else each for each in self._answers]))
            await turn(is_urgent=True)

    def pusher(self, met: IntentConflict) -> Pusher:
        return Pusher(*self.request.meta.rank)

    def write_claim(self) -> LockClaim:
        return _claim_of(self.request, self.request.keys)


class _WriteChanges(Operation[Reply]):
    """Writes a block intent among other rows (rule 48)."""

    request: LayChangesRequest
    keys: KeyRun
    _running: frozenset[bytes] = frozenset()
    """Attempts that have not ended.  It leaves out the rows that meet their intents."""

    async def evaluate(self) -> Decided[Reply]:
        self.latch((), (block_intents.span_of(self.request.block),))
        context, steps = self.replica.context, block_changes.evaluate(self.replica, self.request, self.keys, self._running)
        try:
            while True:
                began = context.clock.now()
                next(steps)
                if (step_s := context.clock.now() - began) > SLICE_S:
                    await context.traffic.rest(UNDER_LATCH, step_s)
                await turn(is_urgent=True)
        except StopIteration as end:
            decided: Decided[Reply] = end.value
            return decided

    def pusher(self, met: IntentConflict) -> Pusher:
        return Pusher(*self.request.block.meta.rank)

    def meet_running(self, met: IntentConflict) -> None:
        self._running |= {intent.attempt_id for _, intent in met.intents}


def _query(replica: Replica, request: QueryIntentsRequest) -> Latched:
    if not request.keys:
        raise KvError(InvalidRequest("a query for intents needs keys"))
    return Latched(replica, partial(intents.query, replica, request), sorted(set(request.keys)))


def _claim_of(request: PrewriteRequest | StageRequest, keys: Sequence[bytes]) -> LockClaim:
    return LockClaim(request.meta.attempt, request.meta.rank[0], keys, [mode_of_write(value) for value in request.values])


def _highest(replies: Sequence[Reply]) -> Timestamp:
    """Return the highest timestamp at which some commands have written intents."""
    highest = MIN_TIMESTAMP
    for reply in replies:
        assert isinstance(reply, PrewriteReply), reply
        highest = max(highest, reply.ts)
    return highest


def _slice(request: PrewriteRequest, begin: int) -> Writes:
    """Return the writes from `begin` on that fit into one command."""
    end = min(begin + SLICE_KEYS, len(request.keys))
    values = request.values[begin:end]
    if sum([len(value) for value in values if value is not None]) > SLICE_BYTES:
        end, taken = begin, 0
        for value in values:
            taken += len(value or b"")
            if end > begin and taken > SLICE_BYTES:
                break
            end += 1
    keys, absent, lows = request.keys[begin:end], request.absent[begin:end], request.lows[begin:end]
    return Writes(keys, request.values[begin:end], request.sequence, request.marks, absent, request.read_ts, request.is_checked, lows)


# ---- Records ----


def _begin(replica: Replica, request: BeginTxnRequest) -> Latched:
    return Latched(replica, partial(flushed_intents.begin, replica, request), (record_latch(request.meta.attempt),))


class _Stage(Operation[Reply]):
    """Stages a record, and writes some of its intents."""

    request: StageRequest

    def evaluate(self) -> Decided[Reply]:
        request = self.request
        intents.check_stage(request)
        self.latch((*request.laid, record_latch(request.meta.attempt)))
        if isinstance(decided := intents.stage(self.replica, request), PrewriteCommand):
            # It could only write its intents, above its timestamp.
            return self.propose(decided).then(lambda reply: BumpReply(reply.ts) if isinstance(reply, PrewriteReply) else reply)
        return decided

    def pusher(self, met: IntentConflict) -> Pusher:
        return Pusher(*self.request.meta.rank)

    def write_claim(self) -> LockClaim:
        return _claim_of(self.request, self.request.laid)


class _Push(Operation[Reply]):
    """Finds or decides the state of an attempt, after giving its gateway some time."""

    request: PushRequest
    _until: dict[PushWait, float] = msgspec.field(default_factory=dict)
    """When each wait ends that has begun."""

    def evaluate(self) -> Decided[Reply]:
        replica, attempt, now = self.replica, self.request.meta.attempt, self.replica.context.clock.now()
        self.latch((record_latch(attempt),))
        patience = frozenset([awaited for awaited in PushWait if self._until.get(awaited, math.inf) > now])
        if not isinstance(decided := intents.push(replica, self.request, patience), PushWait):
            return decided
        propose_step_of(replica, attempt)
        raise TxnUndecided(attempt, self._until.setdefault(decided, now + self._wait_s(decided, now)))

    def _wait_s(self, awaited: PushWait, now: float) -> float:
        request, config = self.request, self.replica.context.config
        if awaited is PushWait.GATEWAY:
            return config.gateway_wait_s
        if awaited is PushWait.RECORD and request.abort:
            return config.push_wait_short_s if request.pusher.rank < request.meta.rank else config.push_wait_s
        # A commit that was bumped needs more rounds.  A push that did not wait for them would bump it again, or abort it.
        rounds_s = min(config.commit_round_trips * self.replica.context.liveness.round_trip_s(now), config.push_wait_s)
        return max(config.staging_wait_s if awaited is PushWait.OUTCOME else config.push_wait_short_s, rounds_s)


class _End(Operation[Reply]):
    """Ends a record, and resolves its intents in this range."""

    request: EndTxnRequest
    driver: Driver

    def evaluate(self) -> Evaluated[Reply]:
        replica, request, attempt = self.replica, self.request, self.request.meta.attempt
        self.require_low_water()
        keys, record = tuple(sorted(set(request.resolve))), replica.machine.records.get(attempt)
        if request.wait_s is not None and len(keys) <= SLICE_KEYS and record and not record.is_final and record.ts == request.commit_ts:
            items, reply = [ResolveItem(attempt, keys, record.ts)], RecordReply(TxnStatus.COMMITTED, record.ts)
            return self.driver.cleanups.serve(replica, CleanupKind.END, items, request.wait_s, reply)
        self.latch((*keys[:SLICE_KEYS], record_latch(attempt)))
        decided = intents.end(replica, request, keys[:SLICE_KEYS])
        # If the record had ended before, all its intents here may still be unresolved.
        rest = keys[SLICE_KEYS:] if isinstance(decided, EndTxnCommand) else keys
        return self._resolve_after(decided, rest) if rest else decided

    async def _resolve_after(self, decided: EndTxnCommand | RecordReply, keys: tuple[bytes, ...]) -> Reply:
        reply = await self.propose(decided).wait() if isinstance(decided, EndTxnCommand) else decided
        assert isinstance(reply, RecordReply), reply
        self.release_latches()
        if intents.ended_as_asked(self.request, reply):
            await self.driver.clearer.resolve(self.replica, (ResolveItem(self.request.meta.attempt, keys, self.request.commit_ts),))
        return reply
