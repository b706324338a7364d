"""Measure the load of a store's ranges, and find ranges to split because they are too busy, too large, or shared with a large table.

    request ─▶ replica.requests, read_bytes ─ once a second, or every CALM_S ─▶ RangeLoad: averages ─▶ reports, SHOW RANGES
                                                               ├─ above half of its limit ─▶ KeySample
                                                               ├─ may share a large table ─▶ KeySample ─ `large_tables` ─▶ SplitCandidate
                                                               └─ hot for LOAD_SUSTAINED_S, or too large ─▶ SplitCandidate

Only leaseholders suggest splits.  Their measurements need not survive: a new leaseholder soon has its own.

Invariants:
- An idle range costs nothing: only ranges with new requests, and those already in use, are visited.
- A range far below its limits is visited only every CALM_S, so very many of them may be in use.
- Keys are sampled only for ranges that are in use and led here.
- After a split both sides have a cooldown, and so does a range without a useful split key.  So ranges are not split into ever smaller ones.
  Splits at the bounds of large tables need no cooldown, because a table has only two.
- Load splits a range only if the load can move: to other replicas, or to other processes of the machine.
"""

import enum
from collections.abc import Iterable, Iterator

import msgspec

from dsdb.env.beats import sleep_to_beat
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.scheduler import turn
from dsdb.storage.engine.port import EngineSnapshot
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import Span
from dsdb.store.load.key_sample import KeySample
from dsdb.store.load.large_tables import WRITES_MIN, LargeTables, find_large, is_of_one_table
from dsdb.store.load.load_averages import LONE_BYTES_MAX, Counters, RangeLoad
from dsdb.store.load.range_settings import RangeSettings, SplitLimits
from dsdb.store.load.range_size import find_middle, has_rows, stored_key_from
from dsdb.store.replica.replica import Replica
from dsdb.store.reports.cold_ranges import ColdRanges
from dsdb.store.shared.context import StoreContext

LOOK_S = 1.0
LOOKED_AT_ONCE = 256
"""Ranges visited between two checkpoints: a few milliseconds."""
LOAD_SUSTAINED_S = 5.0
"""A range is split after it has been hot for this long."""
CALM = 0.05
"""A range is calm below this part of its limit."""
CALM_S = 5.0
"""Time between two looks at a calm range.  If it suddenly becomes hot, its split is delayed by this much."""
SAMPLED = 0.5
"""Keys of a range are sampled above this part of its limit."""
REST_S = 8.0
"""Cooldown of both sides of a split, so that each gets its own sample."""
VAIN_REST_S = 60.0
"""Cooldown of a range without a useful split key."""
ROWS_LEAST = 64
"""Least rows on each side of a split by load."""
PROCESSES_LEAST = 3
"""Load splits a range with one replica only on a machine of so many processes.  With two, the added messages cost more than it gains."""


class SplitKind(enum.Enum):
    """Why a range should be split."""

    SIZE = "size"
    LOAD = "load"
    TABLE = "table"


class SplitCandidate(msgspec.Struct, frozen=True, kw_only=True):
    """A range led here that should be split."""

    range_id: RangeId
    kind: SplitKind
    reason: str


class LoadMonitor:
    """Measures the load of one store's ranges."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica]) -> None:
        self._context = context
        self._replicas = replicas
        self.cold_ranges = ColdRanges(context, replicas)
        self._limits = SplitLimits({})
        self._busy: set[RangeId] = set()
        """Ranges in use that are visited every time."""
        self._calm: dict[RangeId, float] = {}
        """Other ranges in use, and when to visit them next, ascending."""
        self._large: set[RangeId] = set()
        """Ranges that were too large at the last look."""
        self._shared: dict[RangeId, LargeTables | None] = {}
        """Ranges in use and led here that may have a large table beside others, with their last measurement."""
        self._resting: dict[RangeId, float] = {}
        """Ranges that must not be split yet, and until when."""
        self._looked_at = context.clock.now()
        self._looks_at_all = True
        self._is_sampling = False
        """The coordinator samples transactions, and its plans replace the default limit of requests."""

    async def run(self) -> None:
        """Measure until cancelled."""
        while True:
            await sleep_to_beat(LOOK_S)
            for _ in self._steps():
                await turn(is_urgent=True)

    def use(self, limits: SplitLimits) -> None:
        """Set the split limits, and check the size of all ranges against them."""
        self._limits = limits
        self._looks_at_all = True

    def defer(self, range_ids: Iterable[RangeId], *, is_sampling: bool) -> None:
        """Leave the bounds of some ranges to the coordinator: do not merge them, nor split them at the default limit of requests."""
        self._is_sampling = is_sampling
        self.cold_ranges.held = frozenset(range_ids)

    def in_use(self) -> list[RangeId]:
        """Return the ranges that have a load."""
        return sorted({*self._busy, *self._calm})

    # ---- Looking ----

    def _steps(self) -> Iterator[None]:
        """Measure all ranges that are in use or had requests since the last look, in steps of a few milliseconds."""
        context = self._context
        now = context.clock.now()
        seconds = now - self._looked_at
        if seconds < LOOK_S / 2:
            return
        self._looked_at = now
        ranges, context.to_measure = context.to_measure, set()
        ranges.update(self._busy)
        for range_id, due in self._calm.items():
            if due > now:
                break
            ranges.add(range_id)
        if self._looks_at_all:
            self._looks_at_all = False
            ranges.update(self._replicas)
        for number, range_id in enumerate(sorted(ranges), 1):
            replica = self._replicas.get(range_id)
            if replica is None or replica.is_destroyed:
                self._forget(range_id)
            else:
                self._look_at(replica, seconds, now)
            if number % LOOKED_AT_ONCE == 0:
                yield

    def _look_at(self, replica: Replica, seconds: float, now: float) -> None:
        range_id, load = replica.range_id, replica.load
        settings = self._limits.of(replica.descriptor.span)
        is_large = 0 < settings.max_bytes < replica.machine.applied.size_bytes
        is_heavy = replica.read_bytes > LONE_BYTES_MAX
        is_single = load is None and replica.requests <= 1 and not is_heavy
        is_led = (is_large or not is_single) and range_id != SYSTEM_RANGE and replica.holds_lease(now)
        if is_led and is_large:
            self._large.add(range_id)
        else:
            self._large.discard(range_id)
        if is_single:
            # Still idle.  If a single request counted as load, each of many rarely used ranges would have one request per second, and the
            # coordinator would move leases for it.
            replica.clear_load()
            return
        if load is None:
            load = replica.load = RangeLoad(replica.machine.applied.size_bytes, now - seconds, seen=0 if is_heavy else 1)
        self._context.to_report.add(range_id)
        was_elsewhere, load.is_elsewhere = load.is_elsewhere, replica.leader_store not in (None, self._context.store_id)
        if was_elsewhere and not load.is_elsewhere:
            load.restart(_counters(replica), now)
            self._mark_busy(range_id)
            return
        if not load.age(_counters(replica), now):
            self._forget_load(range_id)
            self._shared.pop(range_id, None)
            replica.clear_load()
            return
        self._review_sample(replica, load, settings, seconds, is_led=is_led)
        if load.heat(settings) >= CALM:
            self._mark_busy(range_id)
        else:
            self._forget_load(range_id)
            self._calm[range_id] = now + CALM_S

    def _review_sample(self, replica: Replica, load: RangeLoad, settings: RangeSettings, seconds: float, *, is_led: bool) -> None:
        """Sample the keys of a range while it may have to be split: by load, or between a large table and others."""
        range_id = replica.range_id
        if is_led and (len(replica.descriptor.voters) > 1 or self._context.config.machine_processes >= PROCESSES_LEAST):
            load.note_heat(settings, seconds)
            is_warm = load.heat(settings) >= SAMPLED
        else:
            load.hot_s, is_warm = 0.0, False
        if is_led and 0 < settings.large_table_bytes <= replica.machine.applied.size_bytes and not is_of_one_table(replica.descriptor.span):
            self._shared.setdefault(range_id)
        else:
            self._shared.pop(range_id, None)
        if is_warm or range_id in self._shared:
            self._keep_sample(replica, load)
        else:
            replica.sample = None

    def _keep_sample(self, replica: Replica, load: RangeLoad) -> None:
        if replica.sample is None:
            replica.sample = KeySample(self._context.chance)
        replica.sample.pace(load.recent[0])

    def _mark_busy(self, range_id: RangeId) -> None:
        self._calm.pop(range_id, None)
        self._busy.add(range_id)

    def _forget_load(self, range_id: RangeId) -> None:
        self._busy.discard(range_id)
        self._calm.pop(range_id, None)

    def _forget(self, range_id: RangeId) -> None:
        self._forget_load(range_id)
        self._large.discard(range_id)
        self._shared.pop(range_id, None)
        self._resting.pop(range_id, None)

    # ---- Split candidates ----

    def split_candidates(self) -> list[SplitCandidate]:
        """Return the ranges led here that should be split now, those that are too large first."""
        now = self._context.clock.now()
        self._resting = {range_id: until for range_id, until in self._resting.items() if until > now}
        return [*self._splits_by_size(now), *self._splits_by_load(now), *self._splits_by_table(now)]

    def _splits_by_size(self, now: float) -> Iterator[SplitCandidate]:
        for range_id in sorted(self._large.difference(self._resting)):
            replica = self._ready(range_id, now)
            if replica is None:
                continue
            size, limit = replica.machine.applied.size_bytes, self._limits.of(replica.descriptor.span).max_bytes
            # A range that was just split is still listed until it is measured again.
            if size > limit:
                yield SplitCandidate(range_id=range_id, kind=SplitKind.SIZE, reason=f"it has {size} bytes, more than {limit}")

    def _splits_by_load(self, now: float) -> Iterator[SplitCandidate]:
        for range_id in sorted(self._busy.difference(self._resting)):
            replica = self._ready(range_id, now)
            if replica is None or replica.load is None or replica.load.hot_s < LOAD_SUSTAINED_S or range_id in self._large:
                continue
            requests, used_bytes = replica.load.recent
            settings = self._limits.of(replica.descriptor.span)
            # A cut in the middle of the requests may divide most commits, which only the coordinator's samples show.
            is_deferred = (self._is_sampling and not settings.is_load_requests_set) or range_id in self.cold_ranges.held
            if is_deferred and not settings.has_own_load_limits and used_bytes < settings.load_bytes:
                continue
            reason = f"it serves {requests:.0f} requests and {used_bytes:.0f} bytes a second"
            yield SplitCandidate(range_id=range_id, kind=SplitKind.LOAD, reason=reason)

    def _splits_by_table(self, now: float) -> Iterator[SplitCandidate]:
        for range_id in sorted(self._shared.keys() - self._resting.keys()):
            replica = self._ready(range_id, now)
            if replica is None or replica.sample is None or len(replica.sample.small_writes()) < WRITES_MIN:
                continue
            if (large := self._large_tables(replica)) is None or _table_bound(replica, large) is not None:
                yield SplitCandidate(range_id=range_id, kind=SplitKind.TABLE, reason="busy tables share it with a large one")

    def _large_tables(self, replica: Replica) -> LargeTables | None:
        """Return the large tables of a range; None if they must be measured."""
        large = self._shared.get(replica.range_id)
        return large if large is not None and large.is_current(replica.descriptor.span, replica.machine.applied.size_bytes) else None

    def _ready(self, range_id: RangeId, now: float) -> Replica | None:
        """Return the replica if its range may be split now."""
        replica = self._replicas.get(range_id)
        if replica is None or not replica.holds_lease(now):
            return None
        if replica.is_changing or replica.raft.membership.is_joint or replica.low_water_term != replica.lease_term:
            return None
        return replica

    async def find_split_key(self, candidate: SplitCandidate) -> bytes | None:
        """Return a key to split a range at, the start of a row or table.  None if no key helps; then its cooldown begins."""
        replica = self._replicas.get(candidate.range_id)
        if replica is None:
            return None
        try:
            with self._context.snapshot() as snapshot:
                key = await self._look_for_key(replica, candidate.kind, snapshot)
        except StorageError as error:
            self._context.on_unreadable(candidate.range_id, error)
            key = None
        if key is None and candidate.kind is not SplitKind.TABLE:
            self.start_cooldown(candidate.range_id, VAIN_REST_S)
        return key

    async def _look_for_key(self, replica: Replica, kind: SplitKind, snapshot: EngineSnapshot) -> bytes | None:
        span, size_bytes = replica.descriptor.span, replica.machine.applied.size_bytes
        settings, key = self._limits.of(span), None
        intents = [(block.span, block.size_bytes) for block in replica.machine.provisional.overlapping(span)]
        if kind is SplitKind.TABLE:
            if (large := self._large_tables(replica)) is None:
                large = LargeTables(await find_large(snapshot, span, intents, settings.large_table_bytes), span, size_bytes)
            if replica.range_id in self._shared:
                self._shared[replica.range_id] = large
                key = _table_bound(replica, large)
        elif kind is SplitKind.SIZE:
            middle = await find_middle(snapshot, span, size_bytes=size_bytes, intents=intents)
            # The counted size is exact; the replica's is an estimate.
            if middle is not None and middle.total_bytes > settings.max_bytes:
                key = middle.key
        elif replica.sample is not None:
            key = replica.sample.split_key(span, lambda from_key: stored_key_from(snapshot, Span(from_key, span.end)))
            if key is not None and not (
                has_rows(snapshot, Span(span.start, key), ROWS_LEAST) and has_rows(snapshot, Span(key, span.end), ROWS_LEAST)
            ):
                key = None
        while key is not None and (blocks := replica.machine.provisional.cut_by(key)):
            # A block intent is never split.  It may be newer than the search, or the sampled requests may point into it.
            key = blocks[0].first_key if blocks[0].first_key > span.start else None
        return key

    def start_cooldown(self, range_id: RangeId, seconds: float) -> None:
        """Do not suggest a split of a range for a while."""
        self._resting[range_id] = self._context.clock.now() + seconds

    def on_split(self, replica: Replica, made: Replica, key: bytes) -> None:
        """Divide the load of a range that was split, and start the cooldown of both sides."""
        if replica.load is not None:
            left_part = 0.5 if replica.sample is None else replica.sample.left_part(key)
            left_bytes, right_bytes = replica.machine.applied.size_bytes, made.machine.applied.size_bytes
            made.load = replica.load.divide(left_part, left_bytes, right_bytes)
            self._mark_busy(made.range_id)
            replica.sample = None
        for side in (replica, made):
            self._context.to_measure.add(side.range_id)
            # Ranges that are still too large are split again at once.
            if side.range_id not in self._large:
                self.start_cooldown(side.range_id, REST_S)


def _table_bound(replica: Replica, large: LargeTables) -> bytes | None:
    """Return the bound of a large table at which a range should and can be split now."""
    keys = large.split_keys([] if replica.sample is None else replica.sample.small_writes(), replica.machine.provisional)
    return next((key for key in keys if not replica.locks.has_packs_in(Span(key, large.span.end))), None)


def _counters(replica: Replica) -> Counters:
    return Counters(replica.requests, replica.read_bytes, replica.machine.applied.size_bytes)
