"""Merges concurrent pushes of the same transaction: many blocked requests share one request to its record.

    push ─▶ a similar one in progress? ─ yes ─▶ wait for its answer ─▶ an outcome, or pushed high enough: use it
                        └─ no ─▶ send (`txn_pusher`)                    otherwise send, for all that wait

Invariants:
- A request uses the answer to another push only if its own would get the same: an outcome is final, and a push counts up to its timestamp.
- If the sender is cancelled, one of the waiting requests sends again.
"""

from typing import TypeAlias

from dsdb.kv.errors import KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Pusher, TxnMeta, TxnStatus
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.context import StoreContext
from dsdb.store.transactions.txn_pusher import PushResult

_Lane: TypeAlias = tuple[AttemptId, bool]
"""The attempt, and whether to abort it.  Different kinds of pushes do not wait for each other."""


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
    """One for each store."""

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
