"""Merges ranges that have been small and idle for long into their left neighbours.  Each node does so for the ranges that it leads.

    `ColdRanges` ─▶ left neighbour, from the addressing entries ─▶ do they fit? ─▶ `RangeMerges` ─▶ event

So a table that shrank, and what DROP and TRUNCATE leave, ends with few ranges.  The cluster setting `merge_after` says how long ranges rest
before; 0 switches merging off.  UNSPLIT merges at once, whatever the load.

Invariants:
- A merged range stays far below the size at which it would be split, and its left part has little load.  So ranges are not merged and split
  in turns.
- Two ranges merge only if the same settings and placement hold for both, and no table between them has a placement.
- A bound between tables stays if either range may have a large table (`dsdb.store.load.large_tables`).
- A node merges one range at a time.  A range that cannot be merged rests before the next try, longer each time.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence

import msgspec
import trio

from dsdb.coordinator.desired_state import PlacementReader, read_range_settings
from dsdb.coordinator.events import EventSink
from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.coordinator.placement import Placements
from dsdb.env.beats import sleep_to_beat
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, Unavailable, sentence
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import DescribeReply, DescribeRequest
from dsdb.ranges import Router
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import RefusedError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import SYSTEM_END, Span, meta_key
from dsdb.store.load.range_settings import SplitLimits, table_of
from dsdb.store.range_changes.merge import CONTENTS_BYTES_MAX
from dsdb.store.reports.cold_ranges import ColdRange
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.coordinator")

INTERVAL_S = 5.0
"""Time between two searches."""
SIZE_PART = 0.25
"""A merged range is at most this part of the size at which it would be split."""
LOAD_PART = 0.1
"""The left range has at most this part of the load at which it would be split."""
BACKOFF_S, BACKOFF_MAX_S = 30.0, 3600.0
"""Bounds of a range's rest after it could not be merged.  It doubles each time."""
UNSPLIT_S, UNSPLIT_PAUSE_S = 10.0, 0.1
"""How long UNSPLIT tries one merge, and its pauses.  A range cannot be merged while it moves or takes part in transactions."""

_DECODE = msgspec.msgpack.Decoder(RangeDescriptor).decode


class Merger:
    """Merges the ranges that this node leads.  One for each node."""

    def __init__(
        self,
        *,
        find_cold: Callable[[], Awaitable[list[ColdRange]]],
        are_held_alike: Callable[[Span, Span], Awaitable[bool]],
        merges: RangeMerges,
        router: Router,
        transactions: TransactionFactory,
        events: EventSink,
    ) -> None:
        """find_cold: returns the ranges led here that have rested for long enough.  are_held_alike: see `dsdb.jobs.version_holds`."""
        self._are_held_alike = are_held_alike
        self._find_cold = find_cold
        self._merges = merges
        self._router = router
        self._transactions = transactions
        self._events = events
        self._placements = PlacementReader(transactions)
        self._resting: dict[RangeId, tuple[float, float]] = {}
        """Range that could not be merged → end of its rest, and its length."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Merge ranges until cancelled."""
        task_status.started()
        while True:
            await sleep_to_beat(INTERVAL_S)
            await self.merge_cold()

    async def merge_cold(self) -> None:
        """Merge the ranges led here that have rested for long enough, one after another."""
        now = self._router.clock.now()
        cold = [one for one in await self._find_cold() if self._resting.get(one.descriptor.range_id, (0.0, 0.0))[0] <= now]
        self._resting = {range_id: rest for range_id, rest in self._resting.items() if now < rest[0] + BACKOFF_MAX_S}
        if not cold:
            return
        try:
            stored = await read_range_settings(self._router)
            limits, placements = SplitLimits(stored), await self._placements.resolve(stored)
        except (KvError, PortError, SqlError) as error:
            log.info("the settings of ranges were not read: %s", error)
            return
        for one in cold:
            try:
                do_fit = await self._merge(one, limits, placements)
            except (KvError, PortError, SqlError) as error:
                log.info("range %d was not merged: %s", one.descriptor.range_id, error)
                do_fit = False
            if not do_fit:
                self._let_rest(one.descriptor.range_id)

    def _let_rest(self, range_id: RangeId) -> None:
        rest_s = min(2 * self._resting.get(range_id, (0.0, BACKOFF_S / 2))[1], BACKOFF_MAX_S)
        self._resting[range_id] = self._router.clock.now() + rest_s, rest_s

    async def _merge(self, cold: ColdRange, limits: SplitLimits, placements: Placements) -> bool:
        """Merge a range into its left neighbour unless old versions are held.  Return whether they fit.

        Raises KvError, PortError, SqlError.
        """
        right = cold.descriptor
        if right.start_key <= SYSTEM_END:
            return False
        reply = await self._describe_left(right.start_key)
        if reply is None or not _fit(reply, cold, limits, placements):
            return False
        left = reply.descriptor
        if not await self._are_held_alike(left.span, right.span):
            return True  # a hold soon ends, so the next search tries again
        await self._merges.merge(left, right)
        what = f"range {left.range_id}: merged with range {right.range_id}: both were idle, with {reply.size_bytes + cold.size_bytes} bytes"
        self._events.record("merge", left.range_id, what)
        return True

    async def _describe_left(self, key: bytes) -> DescribeReply | None:
        """Describe the range that ends at a key; None if the addressing entries are behind.  Raises KvError, PortError, SqlError."""
        (value,) = await self._transactions.begin().get([meta_key(key)])
        reply = None if value is None else await self._describe(_DECODE(value).start_key)
        return reply if reply is not None and reply.descriptor.end_key == key else None

    async def _describe(self, key: bytes) -> DescribeReply:
        reply = await self._router.send(key, lambda desc: DescribeRequest(desc.range_id, needs_lease=True))
        assert isinstance(reply, DescribeReply), reply
        self._router.cache.update(reply.descriptor)
        return reply

    async def unsplit(self, keys: Sequence[bytes]) -> None:
        """Merge the ranges that begin at some keys into their left neighbours now.  Raises RefusedError, PortError, SqlError."""
        for key in sorted(set(keys)):
            until, reason = self._router.clock.now() + UNSPLIT_S, "their addresses are not written yet"
            while True:
                try:
                    if await self._try_unsplit(key):
                        break
                except KvError as error:
                    reason = sentence(error.detail)
                if self._router.clock.now() > until:
                    raise RefusedError(f"two ranges were not merged: {reason}")
                await trio.sleep(UNSPLIT_PAUSE_S)

    async def _try_unsplit(self, key: bytes) -> bool:
        """Return whether no range begins at a key any more.  Raises KvError, RefusedError, PortError, SqlError."""
        reply = await self._describe(key)
        right = reply.descriptor
        if right.start_key != key:
            return right.span.contains(key)
        if reply.size_bytes > CONTENTS_BYTES_MAX:
            raise RefusedError(f"range {right.range_id} has {reply.size_bytes} bytes, and only up to {CONTENTS_BYTES_MAX} can be merged")
        if (left := await self._describe_left(key)) is None:
            return False
        placements = await self._placements.resolve(await read_range_settings(self._router))
        if placements.of(left.descriptor) != placements.of(right):
            raise RefusedError(f"range {right.range_id} has another placement than the range before it")
        if not await self._are_held_alike(left.descriptor.span, right.span):
            raise KvError(Unavailable("a transaction in another database, or at a silent node, may need the old versions of one of them"))
        merged = await self._merges.merge(left.descriptor, right)
        self._events.record("merge", merged.range_id, f"range {merged.range_id}: merged with range {right.range_id} on request")
        return True


def _fit(left: DescribeReply, right: ColdRange, limits: SplitLimits, placements: Placements) -> bool:
    """Say whether two neighbours may be one range."""
    first, second = left.descriptor, right.descriptor
    both = msgspec.structs.replace(first, end_key=second.end_key)
    settings, table = limits.of(both.span), table_of(second.start_key)
    if 0 < settings.large_table_bytes <= max(left.size_bytes, right.size_bytes) and table is not None and table.start == second.start_key:
        return False
    is_small = not settings.max_bytes or left.size_bytes + right.size_bytes <= SIZE_PART * settings.max_bytes
    is_calm = not settings.load_requests or (left.requests_per_s or 0.0) <= LOAD_PART * settings.load_requests
    is_same = limits.of(first.span) == limits.of(second.span) == settings and placements.of(first) == placements.of(second)
    return is_small and is_calm and is_same and placements.split_key_of(both) is None
