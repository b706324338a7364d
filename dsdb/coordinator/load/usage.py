"""What the nodes report about their load: processor time, and samples of the transactions for which they are the gateway.

Processor time depends on where ranges are, so its measurement restarts after moves.  Samples stay, unless clients follow leases.

Invariants:
- The readings and samples of a node have a bounded age and number.
"""

import math
import random
from collections import deque
from collections.abc import Collection, Mapping, Sequence

import msgspec

from dsdb.kv.ids import StoreId
from dsdb.txn.sampling import Access, TxnSample

AGE_MAX_S = 60.0
"""Older readings and samples are dropped."""
KEYS_MAX = 8000
"""Sampled keys that are kept of a node: some hundred transactions, which show the load of a node's ranges to about a twentieth."""
ONE_SESSION_PART = 0.8
"""A session with this part of all statements counts as the only one.  The rest is monitoring and the like."""
KEYS_EACH_MAX = 16
"""A sample counts as so many keys at most against the limit of a plan, which would otherwise see too few long transactions."""
FRESH_SAMPLES = 120
"""So many samples of a node count as fresh whatever their age, because a light load gives few."""
READING_S = 1.0
"""Least time between two readings that are kept."""


class NodeUsage(msgspec.Struct, frozen=True, array_like=True):
    """A node's `ProcessorTimes`, its samples since its last report, and its statements, lookups and transactions so far."""

    used_s: float
    busy_s: float
    samples: list[TxnSample]
    statements: int = 0
    of_busiest_session: int = 0
    leaseholder_lookups: int = 0
    transactions: int = 0
    cores: str = ""
    idle_s: float = 0.0
    """Both from `idle_cores`."""


class NodeLoad(msgspec.Struct, frozen=True):
    """The rates of the totals in a node's `NodeUsage`, and the time over which they were measured."""

    used: float = 0.0
    busy: float = 0.0
    statements: float = 0.0
    of_busiest_session: float = 0.0
    transactions: float = 0.0
    idle: float = 0.0
    seconds: float = 0.0
    cores: str = ""


def shared_cores(loads: Mapping[StoreId, NodeLoad]) -> dict[tuple[StoreId, ...], float]:
    """Return the stores that share their cores, and how many of these cores other programs leave them."""
    machines: dict[str, list[StoreId]] = {}
    for store_id, load in loads.items():
        if load.cores and load.used:
            machines.setdefault(load.cores, []).append(store_id)
    return {
        tuple(stores): max(loads[stores[0]].idle, 0.0) + sum([loads[one].used for one in stores])
        for stores in machines.values()
        if len(stores) > 1
    }


def is_one_session(loads: Collection[NodeLoad]) -> bool:
    """Say whether one session sends nearly all statements.  It waits for each answer, so spreading its load only adds messages."""
    statements = sum(load.statements for load in loads)
    return any(load.of_busiest_session > ONE_SESSION_PART * statements for load in loads)


class SampledTxn(msgspec.Struct, frozen=True):
    """A sampled transaction.  per_s: the rate of those that it stands for; is_recent: it is in the newer half of its gateway's samples."""

    gateway: StoreId
    per_s: float
    is_recent: bool
    accesses: Sequence[Access]
    is_retry: bool = False
    is_past: bool = False
    timestamps: int = 1
    age_s: float = 0.0
    routed_by: bytes | None = None
    """Its client goes to the leaseholder of this key."""


class _Batch(msgspec.Struct, frozen=True):
    """The samples of one report.  since: time of the report before it; until: its own."""

    since: float
    until: float
    samples: list[TxnSample]
    keys: int


class UsageHistory:
    """The recent usage of one node."""

    def __init__(self, store_id: StoreId, now: float) -> None:
        self._store_id = store_id
        self._readings: deque[tuple[float, ...]] = deque()
        """The time, and the totals in the order of `NodeLoad`."""
        self._batches: deque[_Batch] = deque()
        self._keys = 0
        """Keys in all batches."""
        self._cores = ""
        """The cores whose idle time is in the readings."""
        self._heard_at = now
        self._lookups: int | None = None
        self.looked_up_at = -math.inf
        """When a client last asked the node where leases are."""

    def add(self, usage: NodeUsage, now: float) -> None:
        """Add a report."""
        readings, batches = self._readings, self._batches
        if readings and (usage.used_s < readings[-1][1] or usage.cores != self._cores):
            self.restart()  # the node has restarted, or got other cores
        self._cores = usage.cores
        if not readings or now - readings[-1][0] >= READING_S:
            readings.append((now, usage.used_s, usage.busy_s, usage.statements, usage.of_busiest_session, usage.transactions, usage.idle_s))
        while now - readings[0][0] > AGE_MAX_S:
            readings.popleft()
        if usage.samples:
            batches.append(_Batch(self._heard_at, now, usage.samples, sum(map(_keys_of, usage.samples))))
            self._keys += batches[-1].keys
        while batches and (now - batches[0].since > AGE_MAX_S or self._keys - batches[0].keys >= KEYS_MAX):
            self._keys -= batches.popleft().keys
        if self._lookups is not None and usage.leaseholder_lookups > self._lookups:
            self.looked_up_at = now
        self._heard_at, self._lookups = now, usage.leaseholder_lookups

    def forget_samples(self) -> None:
        """Forget the samples so far."""
        self._batches.clear()
        self._keys = 0

    def restart(self) -> None:
        """Forget the processor time so far."""
        self._readings.clear()

    def load(self, seconds: float = AGE_MAX_S) -> NodeLoad:
        """Return the load over about the last `seconds`, or since the restart."""
        if len(self._readings) < 2:
            return NodeLoad()
        last = self._readings[-1]
        first = next((reading for reading in reversed(self._readings) if last[0] - reading[0] >= seconds), self._readings[0])
        length, *totals = (new - old for new, old in zip(last, first))
        used, busy, statements, of_busiest_session, transactions, idle = (total / length for total in totals)
        return NodeLoad(used, busy, statements, of_busiest_session, transactions, idle, length, self._cores)

    @property
    def sample_count(self) -> int:
        """The number of samples."""
        return sum([len(batch.samples) for batch in self._batches])

    def transactions(self, seconds: float, keys_max: int) -> list[SampledTxn]:
        """Return samples of the last `seconds`, with about `keys_max` keys at most.  Their rates add up to that of this time."""
        if not self._batches or self._heard_at - self._batches[-1].until >= seconds:
            return []
        recent = [batch for batch in self._batches if batch.since >= self._heard_at - seconds] or [self._batches[-1]]
        samples = [(sample, self._heard_at - batch.until) for batch in self._batches for sample in batch.samples]
        count = min(max(sum([len(batch.samples) for batch in recent]), FRESH_SAMPLES), len(samples))
        # A fixed step could match a period of the load.
        wanted = min(max(math.ceil(keys_max * len(samples) / self._keys), keys_max // KEYS_EACH_MAX), count)
        samples = [samples[-1 - at] for at in sorted(random.Random(0).sample(range(count), wanted))]
        per_s = sum([sample.weight for batch in recent for sample in batch.samples]) / max(self._heard_at - recent[0].since, READING_S)
        scale = per_s / sum([sample.weight for sample, _ in samples])
        return [
            SampledTxn(self._store_id, one.weight * scale, 2 * at < wanted, one.accesses, one.is_retry, one.is_past, _timestamps(one), age)
            for at, (one, age) in enumerate(samples)
        ]


def _timestamps(sample: TxnSample) -> int:
    return max(sample.timestamps, sample.accesses[-1].is_write)


def _keys_of(sample: TxnSample) -> int:
    return sum([len(access.keys) for access in sample.accesses])
