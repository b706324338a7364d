"""Clears foreign intents that block a request.  The request holds no latch meanwhile, and is evaluated again afterwards.

    IntentConflict ─▶ push (`TxnPusher`, the port to txn records) ──────┬─ COMMITTED, ABORTED, GONE ─▶ resolve the intents here
                                                                        ├─ COMMITTED or ABORTED, with many intents ─▶ read through them
                                                                        ├─ PUSHED, or COMMITTED above ts ─▶ passable up to the reader's ts
                                                                        └─ PENDING ─▶ still running: the request meets it again

Invariants:
- No request waits here while it holds a latch, nor longer than `intent_wait_s` in total.
- A passable attempt stays passable: an attempt that was pushed above a timestamp never commits at or below it.
- An error means that the request had no effect: IntentInTheWay, or the reason why this replica does not serve.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TypeAlias

import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import AmbiguousResult, IntentInTheWay, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Pusher, ResolveItem, ResolveReply, TxnMeta, TxnStatus
from dsdb.kv.requests import Reply
from dsdb.storage.mvcc import Intent
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import intents
from dsdb.store.evaluation.obstacles import IntentConflict
from dsdb.store.evaluation.operation import Latched
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import PushResult
from dsdb.store.state.block_merging import MERGED_AT_ONCE, merge_items

READ_THROUGH_MIN = 64
"""Above so many intents of one ended attempt, a reader resolves none itself, because its gateway or a janitor does so.  A scan must meet
that many in its first chunk."""
PUSHED_AT_ONCE = 32
"""Attempts that one request pushes concurrently."""

_Lane: TypeAlias = tuple[AttemptId, bool]
"""The attempt, and whether to abort it.  Different kinds of pushes do not wait for each other."""


def resolution(replica: Replica, items: Sequence[ResolveItem], *, only_existing: bool) -> Latched:
    """Return the operation that resolves some intents with one command."""
    keys = sorted({key for item in items for key in item.keys})
    # A latch over the span of an exclusive block intent is needed, because reads there change once it is resolved.
    spans = [block.span for item in items for block in replica.machine.provisional.named(item.keys, item.attempt) if block.is_exclusive]
    return Latched(replica, partial(intents.resolve, replica, items, only_existing=only_existing), keys, spans, needs_low_water=False)


class IntentClearer:
    """Pushes transactions and resolves their intents.  propose: `Driver.propose`."""

    def __init__(self, context: StoreContext, propose: Callable[[Latched], Awaitable[Reply | Pending[Reply]]]) -> None:
        self._context, self._propose = context, propose
        self._pushes = MergedPushes(context)

    def deadline(self) -> float:
        """Return the time at which a request gives up that meets its first intent now."""
        return self._context.clock.now() + self._context.config.intent_wait_s

    async def running(self, met: IntentConflict, until: float) -> list[tuple[bytes, Intent]]:
        """Return the flushed intents, among those met, whose transactions have not ended.  Raises KvError IntentInTheWay."""
        flushed = {intent.attempt_id: [(key, intent)] for key, intent in met.intents if intent.sequence}
        if not flushed:
            return []
        with trio.move_on_after(max(until - self._context.clock.now(), 0.0)):
            # A push above the lowest timestamp changes nothing.
            probe = IntentConflict(met.intents, MIN_TIMESTAMP, is_write=False)
            chosen = list(flushed.values())[:PUSHED_AT_ONCE]
            results = await self._push_all(chosen, probe, Pusher(MIN_TIMESTAMP))
            attempts = {attempt for attempt, result in zip(flushed, results) if result.status is TxnStatus.PUSHED}
            return [(key, intent) for key, intent in met.intents if intent.attempt_id in attempts]
        raise KvError(IntentInTheWay(met.intents[0][0]))

    async def clear(self, replica: Replica, met: IntentConflict, pusher: Pusher, until: float, *, is_paced: bool = False) -> None:
        """Push the transactions of some intents, and resolve those that have ended.  Raises KvError.

        is_paced: no statement waits for this.
        """
        in_the_way = KvError(IntentInTheWay(met.intents[0][0]))
        is_cleared = False
        # The time may already be over, because the request may have met intents before and waited for latches since.
        with trio.move_on_after(max(until - self._context.clock.now(), 0.0)):
            try:
                await self._clear(replica, met, pusher, is_paced=is_paced)
            except KvError as error:
                if isinstance(error.detail, AmbiguousResult):
                    # Only the outcome of the intent is unknown; the request itself had no effect.
                    raise in_the_way from error
                raise
            is_cleared = True
        if not is_cleared:
            raise in_the_way

    async def _clear(self, replica: Replica, met: IntentConflict, pusher: Pusher, *, is_paced: bool) -> None:
        attempts: dict[bytes, list[tuple[bytes, Intent]]] = {}
        for key, intent in met.intents:
            attempts.setdefault(intent.attempt_id, []).append((key, intent))
        chosen = list(attempts.values())[:PUSHED_AT_ONCE]
        items: list[ResolveItem] = []
        for found, settled in zip(chosen, await self._push_all(chosen, met, pusher)):
            attempt = AttemptId(found[0][1].attempt_id)
            is_above = settled.status is TxnStatus.COMMITTED and settled.ts is not None and settled.ts > met.ts
            is_large_abort = settled.status is TxnStatus.ABORTED and met.is_read and len(found) > READ_THROUGH_MIN
            if settled.status is TxnStatus.PUSHED or (is_above and not met.is_write) or is_large_abort:
                replica.note_passable(attempt, met.ts)
            elif settled.status is TxnStatus.COMMITTED and settled.ts is not None and _reads_through(replica, met, attempt, found):
                replica.note_committed(attempt, settled.ts)
            elif settled.status is not TxnStatus.PENDING:
                # GONE: its record was removed after all of its intents were resolved, so an intent that still exists is a late copy.
                commit_ts = settled.ts if settled.status is TxnStatus.COMMITTED else None
                items.append(ResolveItem(attempt, tuple([key for key, _ in found]), commit_ts))
        if items:
            if is_paced:
                await self.compute_merge(replica, items[0])
            await self.resolve(replica, items, only_existing=True)

    async def _push_all(self, chosen: list[list[tuple[bytes, Intent]]], met: IntentConflict, pusher: Pusher) -> list[PushResult]:
        """Push some attempts concurrently.  Raises KvError IntentInTheWay."""
        results: dict[int, PushResult | KvError] = {}

        async def ask(number: int, key: bytes, intent: Intent) -> None:
            meta = TxnMeta(AttemptId(intent.attempt_id), intent.anchor, intent.first_ts, intent.start_ts)
            try:
                results[number] = await self._pushes.push(meta, met.ts, abort=met.is_write, pusher=pusher)
            except KvError as error:
                results[number] = KvError(IntentInTheWay(key))
                results[number].__cause__ = error  # type: ignore[union-attr]  # it is the error of the line before

        if len(chosen) == 1:
            await ask(0, *chosen[0][0])
        else:
            async with trio.open_nursery() as nursery:
                for number, found in enumerate(chosen):
                    nursery.start_soon(ask, number, *found[0])
        settled: list[PushResult] = []
        for number in range(len(chosen)):
            result = results[number]
            if isinstance(result, KvError):
                raise result
            settled.append(result)
        return settled

    async def resolve(self, replica: Replica, items: Sequence[ResolveItem], *, only_existing: bool = False) -> ResolveReply:
        """Resolve intents, and wait until that is applied; see `begin_resolving`.  Raises KvError."""
        for waiter in await self.begin_resolving(replica, items, only_existing=only_existing):
            await waiter.wait()
        return ResolveReply()

    async def compute_merge(self, replica: Replica, item: ResolveItem) -> None:
        """Wait until the merge of a block intent is computed, so that its resolution hardly delays other commands."""
        if replica.is_written and (ended := self._context.merges_ahead.begin(replica.machine, (item,))) is not None:
            await ended.wait()

    async def begin_resolving(self, replica: Replica, items: Sequence[ResolveItem], *, only_existing: bool = False) -> list[Pending[Reply]]:
        """Propose commands of limited size that resolve intents.  Return the waiters for their replies.  Raises KvError.

        only_existing: leave out keys whose intents are already resolved.
        """
        waiters: list[Pending[Reply]] = []
        for item in merge_items(replica.machine.provisional, items, 1 if self._context.traffic.is_steady else MERGED_AT_ONCE):
            # No other command of the range is applied during a merge, so each command has few block intents, and follows the one before.
            merged = await self._propose(resolution(replica, (item,), only_existing=True))
            if isinstance(merged, Pending):
                await merged.wait()
        for part in split_items(items):
            decided = await self._propose(resolution(replica, part, only_existing=only_existing))
            if isinstance(decided, Pending):
                waiters.append(decided)
        return waiters


def _reads_through(replica: Replica, met: IntentConflict, attempt: AttemptId, found: Sequence[tuple[bytes, Intent]]) -> bool:
    """Return whether a request reads the intents of a committed attempt as versions, because resolving them would take longer."""
    blocks = replica.machine.provisional.named([key for key, _ in found], attempt)
    if blocks:
        return met.sees_blocks and not any(block.is_exclusive for block in blocks)
    return met.is_read and len(found) > READ_THROUGH_MIN


def split_items(items: Sequence[ResolveItem]) -> list[list[ResolveItem]]:
    """Divide items into parts with at most `SLICE_KEYS` keys each."""
    parts: list[list[ResolveItem]] = []
    room = 0
    for item in items:
        done = 0
        while done < len(item.keys):
            if room == 0:
                parts.append([])
                room = intents.SLICE_KEYS
            keys = item.keys[done : done + room]
            parts[-1].append(ResolveItem(item.attempt, keys, item.commit_ts))
            done += len(keys)
            room -= len(keys)
    return parts


class _Push:
    """A push in progress."""

    __slots__ = ("error", "settled", "ts", "waiters", "wanted")

    def __init__(self, ts: Timestamp) -> None:
        self.ts = ts
        self.wanted = ts
        """Highest timestamp of the waiting requests.  The next push is for all of them."""
        self.waiters: list[Waiter[None]] = []
        self.settled: PushResult | None = None
        self.error: KvError | None = None


class MergedPushes:
    """Merges concurrent pushes of the same transaction: many blocked requests share one request to its record.

        push ─▶ a similar one in progress? ─ yes ─▶ wait for its answer ─▶ an outcome, or pushed high enough: use it
                            └─ no ─▶ send (`TxnPusher`)                     otherwise send, for all that wait

    Invariants:
    - A request uses the answer to another push only if its own would get the same: an outcome is final, and a push counts up to its
      timestamp.
    - If the sender is cancelled, one of the waiting requests sends again.
    """

    def __init__(self, context: StoreContext) -> None:
        self._context = context
        self._under_way: dict[_Lane, _Push] = {}
        self.merged = 0
        """Pushes answered by another one."""

    async def push(self, meta: TxnMeta, ts: Timestamp, *, abort: bool, pusher: Pusher) -> PushResult:
        """Find or decide the state of an attempt; see `TxnPusher.push`."""
        lane = (meta.attempt, abort)
        push_ts = ts
        while (push := self._under_way.get(lane)) is not None:
            waiter: Waiter[None] = Waiter()
            push.waiters.append(waiter)
            push.wanted = max(push.wanted, ts)
            await waiter.wait()
            if push.error is not None:
                self.merged += 1
                raise KvError(push.error.detail) from push.error
            if push.settled is not None and _holds_for(push.settled, push.ts, ts):
                self.merged += 1
                return push.settled
            push_ts = max(push_ts, push.wanted)
        push = self._under_way[lane] = _Push(push_ts)
        try:
            push.settled = await self._context.txn_pusher.push(meta, push_ts, abort=abort, pusher=pusher)
        except KvError as error:
            push.error = error
            raise
        finally:
            del self._under_way[lane]
            for waiter in push.waiters:
                waiter.settle(None)
        return push.settled


def _holds_for(settled: PushResult, pushed_ts: Timestamp, ts: Timestamp) -> bool:
    """Tell whether the answer to a push at one timestamp also answers a push at another."""
    return settled.status is not TxnStatus.PUSHED or ts <= pushed_ts
