"""Serves requests about intents and transaction records.

Invariants:
- Every wait has a limit.  While a request holds a latch, it waits only for other latches and for its command to be applied.
- Every request may arrive twice.  Evaluation finds the effects of the first copy (`intents`, `flushed_intents`).
- The keys and bytes of a command are limited, and other tasks run between two commands.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import trio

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
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.requests import BumpReply, Reply
from dsdb.scheduler import turn
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import block_changes, block_intents, flushed_intents, intents
from dsdb.store.evaluation.evaluate import IntentConflict, Started, Starter
from dsdb.store.evaluation.intents import SLICE_KEYS, PushWait, Writes, record_latch
from dsdb.store.replica.cleanup_queue import CleanupKind
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.cold_requests import Need, warm
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.block_merging import MERGED_AT_ONCE
from dsdb.store.state.commands import IntentCommand, PrewriteCommand, StageCommand
from dsdb.store.transactions.cleanups import Cleanups, propose_step_of
from dsdb.store.transactions.conflicts import IntentClearer, evaluate_in_steps, evaluate_latched, evaluate_latched_nowait

SLICE_BYTES = 512 * 1024
"""Limit for the values of one command that lays intents.  A larger single value gets a command of its own."""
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


class IntentRequestServer:
    """One for each store."""

    def __init__(self, context: StoreContext, clearer: IntentClearer, cleanups: Cleanups) -> None:
        self._cleanups = cleanups
        self._context = context
        self._clearer = clearer
        self.handlers: dict[type, Callable[[Replica, Any], Awaitable[Reply]]] = {
            PrewriteRequest: self._prewrite,
            QueryIntentsRequest: self._query,
            ResolveRequest: self._resolve,
            StageRequest: self._stage,
            PushRequest: self._push,
            EndTxnRequest: self._end,
            RemoveRecordsRequest: self._remove,
            BeginTxnRequest: self._begin,
            RollBackRequest: self._roll_back,
            ResolveSpansRequest: self._resolve_spans,
            LayBlockRequest: self._lay_block,
            LayChangesRequest: self._lay_changes,
        }
        """Handlers by request type."""
        self.starters: dict[type, Starter] = {
            PrewriteRequest: _start_prewrite,
            StageRequest: _start_stage,
            EndTxnRequest: self._start_end,
            ResolveRequest: self._start_resolve,
            RemoveRecordsRequest: self._start_remove,
        }
        """The same for small requests that meet nothing to wait for."""

    async def _writable(self, replica: Replica) -> None:
        replica.require_lease()
        if replica.low_water_term != replica.lease_term:
            await replica.wait_low_water()

    # ---- Intents ----

    async def _prewrite(self, replica: Replica, request: PrewriteRequest) -> Reply:
        intents.check_prewrite(request)
        await self._writable(replica)
        answers: list[Waiter[Reply] | PrewriteReply] = []
        until = 0.0
        begin = 0
        while begin < len(request.keys):
            writes = _slice(request, begin)

            def decide(writes: Writes = writes) -> IntentCommand | PrewriteReply:
                return intents.prewrite(replica, request.meta, request.ts, writes)

            try:
                answers.append(await evaluate_latched(replica, writes.keys, decide))
            except IntentConflict as intents_met:
                met = intents_met
            else:
                begin += len(writes.keys)
                if begin < len(request.keys):
                    await turn(is_urgent=True)
                continue
            until = until or self._clearer.deadline()
            await self._clearer.clear(replica, met, pusher_of(request.meta), until)
        highest = MIN_TIMESTAMP
        for answer in answers:
            reply = await answer.wait() if isinstance(answer, Waiter) else answer
            assert isinstance(reply, PrewriteReply), reply
            highest = max(highest, reply.ts)
        return PrewriteReply(highest)

    async def _query(self, replica: Replica, request: QueryIntentsRequest) -> Reply:
        if not request.keys:
            raise KvError(InvalidRequest("a query for intents needs keys"))
        await self._writable(replica)
        keys = sorted(set(request.keys))
        return await self._answer(await evaluate_latched(replica, keys, lambda: intents.query(replica, request)))

    async def _resolve(self, replica: Replica, request: ResolveRequest) -> Reply:
        replica.require_lease()
        return await self._clearer.resolve(replica, request.items)

    # ---- Records ----

    async def _answer(self, decided: "Waiter[Reply] | Reply") -> Reply:
        return await decided.wait() if isinstance(decided, Waiter) else decided

    async def _stage(self, replica: Replica, request: StageRequest) -> Reply:
        intents.check_stage(request)
        latch_keys = (*request.laid, record_latch(request.meta.attempt))
        until = 0.0

        def decide() -> StageCommand | PrewriteCommand | RecordReply | BumpReply:
            return intents.stage(replica, request)

        while True:
            await self._writable(replica)
            try:
                decided: Waiter[Reply] | Reply = await evaluate_latched(replica, latch_keys, decide)
            except IntentConflict as intents_met:
                met = intents_met
            else:
                return _stage_reply(await self._answer(decided))
            until = until or self._clearer.deadline()
            await self._clearer.clear(replica, met, pusher_of(request.meta), until)

    async def _push(self, replica: Replica, request: PushRequest) -> Reply:
        config, clock = self._context.config, self._context.clock
        # A commit that was bumped needs more rounds.  A push that did not wait for them would bump it again, or abort it.
        rounds_s = min(config.commit_round_trips * self._context.liveness.round_trip_s(clock.now()), config.push_wait_s)
        writer_s = config.push_wait_short_s if request.pusher.rank < request.meta.rank else config.push_wait_s
        waits = {
            PushWait.RECORD: writer_s if request.abort else max(config.push_wait_short_s, rounds_s),
            PushWait.OUTCOME: max(config.staging_wait_s, rounds_s),
            PushWait.GATEWAY: config.gateway_wait_s,
        }
        until: dict[PushWait, float] = {}
        latch_keys = (record_latch(request.meta.attempt),)
        while True:
            await self._writable(replica)
            now = clock.now()
            patience = frozenset(awaited for awaited in PushWait if until.get(awaited, now + 1) > now)
            answer = await evaluate_latched(replica, latch_keys, lambda patience=patience: intents.push(replica, request, patience))  # type: ignore[misc]  # a default
            decided = await answer.wait() if isinstance(answer, Waiter) else answer
            if isinstance(decided, PushWait):
                propose_step_of(replica, request.meta.attempt)
                await replica.wait_for_news(request.meta.attempt, until.setdefault(decided, clock.now() + waits[decided]))
            else:
                assert isinstance(decided, RecordReply), decided
                return decided

    async def _end(self, replica: Replica, request: EndTxnRequest) -> Reply:
        await self._writable(replica)
        attempt = request.meta.attempt
        resolved = tuple(sorted(set(request.resolve)))
        part, rest = resolved[:SLICE_KEYS], resolved[SLICE_KEYS:]
        decided = await evaluate_latched(replica, (*part, record_latch(attempt)), lambda: intents.end(replica, request, part))
        if not isinstance(decided, Waiter):
            # The record had ended before, and its intents in this range may still be unresolved.
            rest = resolved
        reply = await self._answer(decided)
        assert isinstance(reply, RecordReply), reply
        if rest and intents.ended_as_asked(request, reply):
            await self._clearer.resolve(replica, (ResolveItem(attempt, rest, request.commit_ts),))
        return reply

    async def _remove(self, replica: Replica, request: RemoveRecordsRequest) -> Reply:
        await self._writable(replica)
        attempts = sorted(set(request.attempts))
        latch_keys = [record_latch(attempt) for attempt in attempts]
        decided = await evaluate_latched(replica, latch_keys, lambda: intents.remove(replica, attempts))
        return RemoveRecordsReply() if decided is None else await self._answer(decided)

    # ---- Clean-up without a task ----

    def _start_end(self, replica: Replica, request: EndTxnRequest) -> Started:
        attempt, resolved = request.meta.attempt, tuple(sorted(set(request.resolve)))
        record = replica.machine.records.get(attempt)
        # The intents of a record that has ended before may need a command of their own.
        if len(resolved) > SLICE_KEYS or record is None or record.is_final:
            return None
        if request.wait_s is None or record.ts != request.commit_ts:
            return evaluate_latched_nowait(replica, (*resolved, record_latch(attempt)), lambda: intents.end(replica, request, resolved))
        items, reply = [ResolveItem(attempt, resolved, record.ts)], RecordReply(TxnStatus.COMMITTED, record.ts)
        return self._cleanups.serve(replica, CleanupKind.END, items, request.wait_s, reply)

    def _start_resolve(self, replica: Replica, request: ResolveRequest) -> Started:
        keys = [key for item in request.items for key in item.keys]
        if not 0 < len(keys) <= SLICE_KEYS or replica.machine.provisional:
            return None
        if request.wait_s is not None:
            return self._cleanups.serve(replica, CleanupKind.RESOLVE, request.items, request.wait_s, ResolveReply())
        return evaluate_latched_nowait(replica, sorted(set(keys)), lambda: intents.resolve(replica, request.items, only_existing=False))

    def _start_remove(self, replica: Replica, request: RemoveRecordsRequest) -> Started:
        if request.wait_s is None:
            return None
        if (removal := intents.remove(replica, request.attempts)) is None:
            return RemoveRecordsReply()
        items = [ResolveItem(attempt, (), None) for attempt in removal.attempts]
        return self._cleanups.serve(replica, CleanupKind.REMOVE, items, request.wait_s, RemoveRecordsReply())

    # ---- Large transactions ----

    async def _begin(self, replica: Replica, request: BeginTxnRequest) -> Reply:
        await self._writable(replica)
        latch_keys = (record_latch(request.meta.attempt),)
        return await self._answer(await evaluate_latched(replica, latch_keys, lambda: flushed_intents.begin(replica, request)))

    async def _roll_back(self, replica: Replica, request: RollBackRequest) -> Reply:
        await self._writable(replica)
        highest = MIN_TIMESTAMP

        async def act(keys: list[bytes]) -> list[Waiter[Reply]]:
            nonlocal highest
            answer = await evaluate_latched(replica, keys, lambda: flushed_intents.roll_back(replica, request, keys))
            if isinstance(answer, Waiter):
                return [answer]
            highest = max(highest, answer.ts)
            return []

        until = self._context.clock.now() + SPANS_S
        for span in request.spans:
            replica.require_span(span)
            for block in replica.machine.provisional.own_in(span, request.meta.attempt):
                if request.to_sequence < block.sequence < request.sequence:
                    decided = await evaluate_latched(replica, (), partial(block_changes.roll_back, replica, request, block), (block.span,))
                    if isinstance(decided, Waiter):
                        await decided.wait()
                        if self._context.clock.now() > until:
                            return SpansReply(request.spans)
        rest, replies = await self._over_spans(replica, request.spans, request.meta.attempt, act)
        for reply in replies:
            assert isinstance(reply, PrewriteReply), reply
            highest = max(highest, reply.ts)
        return SpansReply(rest, highest)

    async def _resolve_spans(self, replica: Replica, request: ResolveSpansRequest) -> Reply:
        replica.require_lease()

        async def act(keys: list[bytes]) -> list[Waiter[Reply]]:
            return await self._clearer.begin_resolving(replica, (ResolveItem(request.attempt, tuple(keys), request.commit_ts),))

        # A request that meets one of the intents resolves it itself, so it does not wait for the pauses here.
        traffic, until = self._context.traffic, self._context.clock.now() + SPANS_S
        for span in request.spans:
            replica.require_span(span)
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

    async def _lay_block(self, replica: Replica, request: LayBlockRequest) -> Reply:
        block_intents.check_lay(request)
        await self._writable(replica)
        span = block_intents.span_of(request)
        return await self._answer(await evaluate_latched(replica, (), lambda: block_intents.lay(replica, request), (span,)))

    async def _lay_changes(self, replica: Replica, request: LayChangesRequest) -> Reply:
        keys, span = block_changes.check_changes(request), block_intents.span_of(request.block)
        if self._context.disk_reads.is_slow and RowAction.INSERT in request.actions:
            # So many keys share their pages, and a sample finds these.
            await warm(self._context, [(keys.key(row), Need.EXISTENCE) for row in range(0, keys.rows, keys.rows // SAMPLED_KEYS + 1)])
        running: set[bytes] = set()
        until = 0.0
        while True:
            await self._writable(replica)
            try:
                decided = await evaluate_in_steps(replica, span, block_changes.lay(replica, request, keys, running))
            except IntentConflict as intents_met:
                met = intents_met
            else:
                reply = await self._answer(decided)
                return LayChangesReply(reply.ts, b"") if isinstance(reply, LayBlockReply) and reply.ts is not None else reply
            until = until or self._clearer.deadline()
            if found := await self._clearer.running(met, until):
                running.update([intent.attempt_id for _, intent in found])
            else:
                await self._clearer.push_and_resolve(replica, met, pusher_of(request.block.meta), until)

    def _next_intents(self, replica: Replica, span: Span, attempt: AttemptId) -> tuple[list[tuple[bytes, mvcc.Intent]], bytes | None]:
        """Find an attempt's intents at the start of a span, in the current engine.  Also return the key to continue from, if any."""
        engine = self._context.engine
        # A write all over a large index would otherwise read all versions in its delta.
        if (keys := replica.machine.intents.few_in(span)) is not None:
            return [(key, intent) for key in keys if (intent := mvcc.get_intent(engine, key)) and intent.attempt_id == attempt], None
        return mvcc.intents_of(engine, span, attempt, rows_max=LOOKED_AT_ROWS)

    async def _over_spans(
        self, replica: Replica, spans: tuple[Span, ...], attempt: AttemptId, act: Callable[[list[bytes]], Awaitable[list[Waiter[Reply]]]]
    ) -> tuple[tuple[Span, ...], list[Reply]]:
        """Call `act` with the keys of an attempt's intents in spans, some at a time, and wait for all commands that it proposes.

        Return the spans that are left, and the replies.  Raises KvError.
        """
        for span in spans:
            replica.require_span(span)
        clock, until = self._context.clock, self._context.clock.now() + SPANS_S
        rest = list(reversed(spans))
        waiters: list[Waiter[Reply]] = []
        keys_done = rows_done = 0
        while rest and keys_done < SPANS_KEYS_MAX and rows_done < SPANS_ROWS_MAX and clock.now() <= until:
            span = rest.pop()
            keys: list[bytes] = []
            while len(keys) < SLICE_KEYS:
                # After a split or a move during a pause, the search would miss intents and report their spans as done.
                replica.require_lease()
                replica.require_span(span)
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


def _start_prewrite(replica: Replica, request: PrewriteRequest) -> Started:
    intents.check_prewrite(request)
    writes = _slice(request, 0)
    if len(writes.keys) < len(request.keys):
        return None
    return evaluate_latched_nowait(replica, writes.keys, lambda: intents.prewrite(replica, request.meta, request.ts, writes))


def _start_stage(replica: Replica, request: StageRequest) -> Started:
    intents.check_stage(request)
    decided = evaluate_latched_nowait(replica, (*request.laid, record_latch(request.meta.attempt)), lambda: intents.stage(replica, request))
    return decided.then(_stage_reply) if isinstance(decided, Waiter) else decided


def _stage_reply(reply: Reply) -> Reply:
    """Return the answer to a StageRequest.  If it could only lay its intents, above its timestamp, that is a bump."""
    return BumpReply(reply.ts) if type(reply) is PrewriteReply else reply


def pusher_of(meta: TxnMeta) -> Pusher:
    """Return the pusher of an attempt that lays intents."""
    return Pusher(meta.rank[0], meta.attempt)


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
