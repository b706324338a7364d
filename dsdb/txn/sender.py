"""Sends the requests of one transaction to ranges and to the oracle, within a common time limit, its *time budget*.

Invariants:
- All calls of a transaction together wait only so long for ranges that do not answer.  A call that takes longer than usual shortens the
  budget for the next ones.  Calls of one round wait together and count once.
- The budget recovers with the time between calls, so a transaction of many statements survives many slow ones.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from operator import itemgetter
from typing import TypeAlias, TypeVar

import msgspec
import trio

from dsdb.env.pending import Pending
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import AmbiguousResult, Conflict, KvError, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.kv.requests import Reply, Request
from dsdb.oracle import OracleClient
from dsdb.ranges import CachedRange, FirstTry, Router, SentCopies
from dsdb.scheduler import turn
from dsdb.storage.keys import KEY_MIN, Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

P = TypeVar("P", bytes, Span)
Groups: TypeAlias = Sequence[tuple[CachedRange, tuple[P, ...]]]
"""Keys or spans, by range."""
BUDGET_S = 10.0
"""Total time that a transaction waits for ranges and the oracle that do not answer."""
BUDGET_MIN_S = 1.0
"""Each call may take so long without spending the budget: this is work, not waiting."""
RETRY_BUDGET_MIN_S = 5.0
"""Least budget of a repeated attempt or of a flushed commit, however long earlier calls took.  It exceeds the time of any fail-over."""
PATIENCE_S = 120.0
"""Time for which a call of a bulk write is repeated while the nodes are only slow."""
FEW_ITEMS = 64
"""Requests for so few keys or spans all begin at once, without tasks: they take this node's own store less than a millisecond."""
CUTS_MAX = 10
"""Times that a request is divided by range again, because ranges were split."""


class Sender(msgspec.Struct, eq=False):
    """One for each transaction, and for each background job."""

    router: Router
    oracle: OracleClient
    now: Callable[[], float]
    """This node's monotonic clock, in seconds."""
    _budget_max_s: float
    budget_s: float
    """Remaining time for a range that does not answer."""
    _called_at: float = 0.0
    """End of the last call."""
    _rounds: int = 0
    """Rounds in progress.  Only a round as a whole costs budget, not its calls."""
    room: int = 0
    """Numbers that must stay unused below its timestamps, if the oracle's spacing is too small (rule 58)."""

    @classmethod
    def of(cls, router: Router, oracle: OracleClient, budget_s: float = BUDGET_S) -> "Sender":
        """Return a sender with a full budget."""
        return cls(router, oracle, router.clock.now, budget_s, budget_s, router.clock.now())

    def begin(self, key: bytes, make: Callable[[RangeDescriptor], Request]) -> FirstTry | None:
        """Begin a `send` of a round without waiting; see `Router.begin`."""
        return self.router.begin(key, make, self.budget_s)

    def begin_by_range(self, groups: Groups[P], ask: Callable[[RangeDescriptor, tuple[P, ...]], Request]) -> list[FirstTry | None]:
        """Begin the requests of `send_by_range` for a few items without waiting."""
        return [self.router.begin_at(entry, ask(entry.desc, group), self.budget_s) for entry, group in groups]

    def count_wait(self, began: float) -> None:
        """Count a wait that has just ended as a call."""
        self._spend_budget(self._begin(began))

    async def send(
        self, key: bytes, make: Callable[[RangeDescriptor], Request], copies: SentCopies | None = None, first: FirstTry | None = None
    ) -> Reply:
        """Send a request to the range that holds `key`; see `Router.send`.  Raises KvError."""
        if self._rounds:
            return await self.router.send(key, make, deadline_s=self.budget_s, copies=copies, first=first)
        began = self._begin(None if first is None else first.began)
        try:
            return await self.router.send(key, make, deadline_s=self.budget_s, copies=copies, first=first)
        finally:
            self._spend_budget(began)

    async def fresh(self, above: Timestamp = MIN_TIMESTAMP) -> Timestamp:
        """Take a timestamp above `above` from the oracle.  Raises KvError."""
        began = self._begin()
        try:
            while True:
                fresh = partial(self.oracle.fresh_with_room, self.room) if self.room else self.oracle.fresh
                ts = await fresh(timeout_s=self.budget_s)
                if ts > above:
                    return ts
        finally:
            self._spend_budget(began)

    async def lookup(self, key: bytes) -> CachedRange:
        """Return the range that holds a key.  Raises KvError."""
        return self.router.cache.lookup(key) or await self.router.lookup(key)

    async def round[T](self, asks: Sequence[Callable[[], Awaitable[T]]], *, are_begun: bool = False) -> list[T | KvError]:
        """Run calls concurrently, and return the result or the KvError of each, in their order.

        are_begun: all but the first are under way already (`begin`), so this task can wait for one after the other.
        """
        began = self._begin()
        self._rounds += 1
        try:
            return await run_all(asks, are_begun=are_begun)
        finally:
            self._rounds -= 1
            self._spend_budget(began)

    async def send_by_range(
        self,
        items: Sequence[P],
        cut: Callable[[Sequence[P]], Awaitable[list[tuple[CachedRange, tuple[P, ...]]]]],
        ask: Callable[[RangeDescriptor, tuple[P, ...]], Request],
        *,
        items_max: int,
        is_reading: bool = False,
        begun: tuple[Groups[P], Sequence[FirstTry | None]] | None = None,
    ) -> list[tuple[tuple[P, ...], Reply]]:
        """Divide items (keys or spans, ascending) by range, send one request for each group, and return the groups with their replies.

        A range gets several requests, one after the other, if it has more than `items_max` items.  If a range was split, its items are
        divided again.  is_reading: ranges that this node leads are read one after the other, too, so that its event loop can do other work
        in between.  begun: the groups of all items, and what `begin_by_range` has returned for them.

        Raises KvError after all have answered: a Conflict if there is one, else the first error.
        """
        found: list[tuple[tuple[P, ...], Reply]] = []
        rest = list(items)
        for _ in range(CUTS_MAX):
            if begun is not None:
                results = await self._send_few(*begun, ask)
            elif len(rest) <= min(FEW_ITEMS, items_max):
                groups = await cut(rest)
                results = await self._send_few(groups, self.begin_by_range(groups, ask), ask)
            else:
                results = await self._send_in_lanes(await cut(rest), ask, items_max, is_reading)
            rest, failed, begun = [], [], None
            for group, result in results:
                if not isinstance(result, KvError):
                    found.append((group, result))
                elif isinstance(result.detail, RangeKeyMismatch):
                    rest += group
                else:
                    failed.append(result)
            if failed:
                raise next((error for error in failed if isinstance(error.detail, Conflict)), failed[0])
            if not rest:
                return found
            rest.sort()
        raise KvError(Unavailable("ranges were split too often"))

    async def _send_few(
        self, groups: Groups[P], firsts: Sequence[FirstTry | None], ask: Callable[[RangeDescriptor, tuple[P, ...]], Request]
    ) -> Iterable[tuple[tuple[P, ...], Reply | KvError]]:
        """Finish one request for each group.  Only those whose first try fails, or was not made, need `send`."""
        began = self._begin()
        results = list[Reply | KvError](await first_replies(firsts) if all(firsts) else ())
        self._spend_budget(began)
        if rest := list(zip(groups, firsts))[len(results) :]:
            asks = [partial(self.send, *_request_of(*each, ask), None, first) for each, first in rest]
            results += await self.round(asks, are_begun=all(firsts[1:]))
        return zip(map(itemgetter(1), groups), results)

    async def _send_in_lanes(
        self,
        groups: Groups[P],
        ask: Callable[[RangeDescriptor, tuple[P, ...]], Request],
        items_max: int,
        is_reading: bool,
    ) -> Iterable[tuple[tuple[P, ...], Reply | KvError]]:
        """Send the groups in parts.  The parts of one lane follow each other, and lanes run concurrently."""
        lanes: dict[int, list[tuple[CachedRange, tuple[P, ...]]]] = {}
        for entry, group in groups:
            lane = lanes.setdefault(0 if is_reading and self.is_led_locally(entry) else entry.desc.range_id, [])
            lane += [(entry, group[at : at + items_max]) for at in range(0, len(group), items_max)]
        found: list[tuple[tuple[P, ...], Reply | KvError]] = []
        for results in await self.round([self._run_lane(lane, ask) for lane in lanes.values()]):
            assert not isinstance(results, KvError), "a lane catches them"
            found += results
        return found

    def is_led_locally(self, entry: CachedRange) -> bool:
        """Return whether the cache names this node as the leaseholder of a range."""
        replica = entry.on_store.get(entry.leaseholder)
        return replica is not None and replica.node_id == self.router.node_id

    def _run_lane(
        self, lane: Sequence[tuple[CachedRange, tuple[P, ...]]], ask: Callable[[RangeDescriptor, tuple[P, ...]], Request]
    ) -> Callable[[], Awaitable[list[tuple[tuple[P, ...], Reply | KvError]]]]:
        async def run() -> list[tuple[tuple[P, ...], Reply | KvError]]:
            found: list[tuple[tuple[P, ...], Reply | KvError]] = []
            for number, (entry, group) in enumerate(lane):
                if number:
                    await turn(is_urgent=True)
                found.append((group, await _catch(partial(self.send, *_request_of(entry, group, ask)))))
            return found

        return run

    def for_commit(self, kind: "type[Sender]") -> "Sender":
        """Return a sender for the commit of flushed writes.  It has the budget that is left, but enough for a fail-over."""
        sender = kind.of(self.router, self.oracle, max(min(self.budget_s + self.now() - self._called_at, BUDGET_S), RETRY_BUDGET_MIN_S))
        sender.room = self.room
        return sender

    def _begin(self, began: float | None = None) -> float:
        """Start a call, and return the time.  began: of a call that is under way already."""
        began = self.now() if began is None else began
        if not self._rounds:
            self.budget_s = min(self.budget_s + began - self._called_at, self._budget_max_s)
        return began

    def _spend_budget(self, began: float) -> None:
        if self._rounds:
            return
        self._called_at = self.now()
        slow_s = self._called_at - began - BUDGET_MIN_S
        if slow_s > 0:
            self.budget_s = max(self.budget_s - slow_s, BUDGET_MIN_S)


class PatientSender(Sender):
    """Sends the requests of a bulk write, which may itself overload the nodes, and would cost much to begin again.

    A call that has used up its budget is repeated, unless a quorum is out of reach.  So all requests must be idempotent.
    """

    async def send(
        self, key: bytes, make: Callable[[RangeDescriptor], Request], copies: SentCopies | None = None, first: FirstTry | None = None
    ) -> Reply:
        """Send a request to the range that holds `key`.  Raises KvError."""
        firsts = iter([first])
        return await self._patiently(key, lambda: Sender.send(self, key, make, copies, next(firsts, None)))

    async def fresh(self, above: Timestamp = MIN_TIMESTAMP) -> Timestamp:
        """Take a timestamp above `above` from the oracle.  Raises KvError."""
        return await self._patiently(KEY_MIN, partial(Sender.fresh, self, above))

    async def lookup(self, key: bytes) -> CachedRange:
        """Return the range that holds a key.  Raises KvError."""
        return self.router.cache.lookup(key) or await self._patiently(KEY_MIN, partial(self.router.lookup, key))

    async def _patiently[T](self, key: bytes, call: Callable[[], Awaitable[T]]) -> T:
        deadline = self.now() + PATIENCE_S
        while True:
            began = self.now()
            try:
                return await call()
            except KvError as error:
                # An error that comes sooner is no timeout: this node stops, for example.
                is_slow = isinstance(error.detail, AmbiguousResult | Unavailable) and began + BUDGET_MIN_S <= self.now() < deadline
                entry = self.router.cache.lookup(key)
                if not is_slow or self.router.lost_quorum(SYSTEM_RANGE if entry is None else entry.desc.range_id):
                    raise
            self.budget_s = self._budget_max_s


async def first_replies(firsts: Sequence[FirstTry | None], *, is_shielded: bool = False) -> list[Reply]:
    """Wait for the replies to first tries, up to one that has failed or was not made.  is_shielded: in spite of a cancellation."""
    replies: list[Reply] = []
    for first in firsts:
        answer = None if first is None else first.answer
        if isinstance(answer, Pending):
            await answer.wait_settled(is_shielded=is_shielded)
            answer = answer.peek()
        if answer is None:
            break
        replies.append(answer)
    return replies


def abandon(firsts: Sequence[FirstTry | None]) -> None:
    """Cancel the requests of a round that are not answered.  A cancellation by itself reaches only the one that its task waits for."""
    for first in firsts:
        if first is not None and isinstance(first.answer, Pending):
            first.answer.abandon()


def _request_of[P: (bytes, Span)](
    entry: CachedRange, group: tuple[P, ...], ask: Callable[[RangeDescriptor, tuple[P, ...]], Request]
) -> tuple[bytes, Callable[[RangeDescriptor], Request]]:
    """Return the key and the function with which to `send` the request for one group."""

    def make(desc: RangeDescriptor) -> Request:
        if desc is not entry.desc and not desc.span.covers(entry.desc.span):
            raise KvError(RangeKeyMismatch((desc,)))  # the range was split; it would refuse the request anyway
        return ask(desc, group)

    first = group[0]
    return first if isinstance(first, bytes) else first.start, make


async def run_all[T](asks: Sequence[Callable[[], Awaitable[T]]], *, are_begun: bool = False) -> list[T | KvError]:
    """Run calls concurrently, and return the result or the KvError of each, in their order.  are_begun: as in `Sender.round`."""
    if are_begun or len(asks) == 1:
        return [await _catch(ask) for ask in asks]
    found: dict[int, T | KvError] = {}

    async def run(number: int, ask: Callable[[], Awaitable[T]]) -> None:
        found[number] = await _catch(ask)

    async with trio.open_nursery() as nursery:
        for number, ask in enumerate(asks):
            nursery.start_soon(run, number, ask)
    return [found[number] for number in range(len(asks))]


async def _catch[T](ask: Callable[[], Awaitable[T]]) -> T | KvError:
    try:
        return await ask()
    except KvError as error:
        return error
