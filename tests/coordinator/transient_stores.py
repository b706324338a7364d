"""Simulate a cluster of permanent stores (residents) that others (visitors) join and leave, with the real report collector and planner.

    python -m tests.coordinator.transient_stores --seeds 100 --minutes 60      --first sets the first seed

Residents are the first stores.  They restart sometimes, one at a time, and their disks are full for short times.  Visitors stop after
seconds or minutes, and return with their data, or empty under a new store id.  Their disks fill too.  A visitor always leaves before it
stops counting as a newcomer, and stays no longer than the cluster existed before it.

After each step in which all residents are healthy, every range must have a quorum of live replicas.
"""

import argparse
import random
import time
from collections import Counter

import msgspec
import trio

from dsdb.coordinator.moves import ChangeReplicas, Move, TransferLease
from dsdb.coordinator.plan import plan
from dsdb.coordinator.store_reports import NEWCOMER_S, Member, ReportCollector, ReportReply, ReportRequest
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.rpc import NotSent
from dsdb.store.reports.replica_reports import ReplicaReport, StoreReport

DEAD_AFTER_S = 300.0
STAYS_S = (3.0, 10.0, 30.0, 70.0, 150.0, 500.0)
"""Possible times for which a visitor stays."""
AWAY_S = (1.0, 5.0, 30.0, 200.0, 400.0)
"""Possible times before a visitor returns."""
VISITORS_MAX = 3
"""The greatest number of visitors at a time."""
RESTART_S = 20.0
"""The longest restart of a resident, and the longest time for which its disk is full."""


class SimulatedStore:
    """A store, and the time of its next change of state."""

    def __init__(self, store_id: int, now: float, *, is_resident: bool) -> None:
        self.store_id = StoreId(store_id)
        self.created_at = self.up_since = now
        self.is_resident = is_resident
        self.is_up = True
        self.is_full = False
        self.changes_at = 0.0
        self.life = 0
        self.told: tuple[ReplicaReport, ...] = ()

    @property
    def is_healthy(self) -> bool:
        return self.is_up and not self.is_full


class TransientStores:
    """A simulated cluster of residents and visitors."""

    def __init__(self, seed: int, *, residents: int = 3, ranges: int = 8, visitors_max: int = VISITORS_MAX) -> None:
        self.chance = random.Random(seed)
        self.time = 1000.0
        self.founded_at = self.time
        self.visitors_max = visitors_max
        self.stores = {StoreId(number): SimulatedStore(number, self.time, is_resident=True) for number in range(1, residents + 1)}
        self.events: Counter[str] = Counter()
        first = (ReplicaDescriptor(ReplicaId(1), NodeId(1), StoreId(1)),)
        self.ranges = {
            RangeId(number): RangeDescriptor(RangeId(number), b"%04d" % number, b"%04d" % (number + 1), 1, first, ReplicaId(2))
            for number in range(1, ranges + 1)
        }
        self.leaders = dict.fromkeys(self.ranges, StoreId(1))
        self.terms = dict.fromkeys(self.ranges, 6)
        self.underway: list[tuple[float, Move]] = []
        """(end time, move) of each move in progress."""
        self.lives = 0
        self.collector = ReportCollector(self, self.ask, dead_after_s=DEAD_AFTER_S)

    # ---- Clock and store reports ----

    def now(self) -> float:
        return self.time

    def wall_ms(self) -> int:
        return int(self.time * 1000)

    async def ask(self, node_id: NodeId, request: ReportRequest, timeout_s: float) -> ReportReply:
        await trio.lowlevel.checkpoint()
        store = self.stores[StoreId(node_id)]
        if not store.is_up:
            raise NotSent(node_id, "it does not run")
        replicas = tuple(
            ReplicaReport(desc, self.terms[range_id] if self.leaders[range_id] == store.store_id else 0, False, 1 << 20, 0.0, 0.0)
            for range_id, desc in self.ranges.items()
            if desc.replica_on(store.store_id) is not None
        )
        up_s, age_s = self.time - store.up_since, self.time - store.created_at
        if replicas == store.told and request.life == store.life:
            replicas = ()
        else:
            # The first report after a restart is complete: replicas missing from it no longer exist.
            self.lives += 1
            store.life, store.told = self.lives, replicas
        report = StoreReport(store.life, 1, has_more=False, replicas=replicas, gone=(), up_s=up_s, age_s=age_s, is_full=store.is_full)
        return ReportReply(report, 0)

    # ---- Steps ----

    async def run(self, seconds: int) -> None:
        """Advance the simulated time.  Raises AssertionError if visitors cost a range its quorum."""
        end = self.time + seconds
        while self.time < end:
            # Like the coordinator, plan often while moves are in progress, and otherwise every five seconds.
            self.time += 1.0 if self.underway else 5.0
            self._change_stores()
            self._elect()
            self._end_moves()
            members = [Member(store_id=store_id, node_id=NodeId(store_id), locality=()) for store_id in self.stores]
            await self.collector.collect(members, {})
            moves = plan(self.collector.view, [move for _, move in self.underway])
            self.underway += [(self.time + self.chance.choice((1.0, 1.0, 3.0, 20.0)), move) for move in moves]
            self.check()

    def _change_stores(self) -> None:
        age = self.time - self.founded_at
        for store in list(self.stores.values()):
            if self.time >= store.changes_at:
                (self._change_resident if store.is_resident else self._change_visitor)(store, age)
        visitors = sum(store.is_up and not store.is_resident for store in self.stores.values())
        if age > 60 and visitors < self.visitors_max and self.chance.random() < 0.1:
            self._join(age)

    def _change_resident(self, store: SimulatedStore, age: float) -> None:
        if not store.is_healthy:
            if not store.is_up:
                store.up_since = self.time
            store.is_up, store.is_full = True, False
            store.changes_at = self.time + self.chance.uniform(10.0, 900.0)
        elif age > 20 and self._are_residents_well() and self.chance.random() < 0.5:
            self.events["residents that were away"] += 1
            store.is_up = self.chance.random() < 0.3
            store.is_full = store.is_up
            store.changes_at = self.time + self.chance.uniform(1.0, RESTART_S)
        else:
            store.changes_at = self.time + 30.0

    def _change_visitor(self, store: SimulatedStore, age: float) -> None:
        if store.is_up and not store.is_full and self.chance.random() < 0.2:
            self.events["full disks"] += 1
            store.is_full = True
            store.changes_at = self.time + self.chance.choice(STAYS_S)
        elif store.is_up:
            self.events["visitors that left"] += 1
            store.is_up = store.is_full = False
            store.changes_at = self.time + self.chance.choice(AWAY_S)
        elif self.chance.random() < 0.3:
            # Its directory was deleted, so it can only return as a new store.
            store.changes_at = float("inf")
        elif sum(other.is_up and not other.is_resident for other in self.stores.values()) < self.visitors_max:
            self.events["visitors that returned"] += 1
            store.is_up, store.up_since = True, self.time
            store.changes_at = self.time + self._stay(age)

    def _join(self, age: float) -> None:
        self.events["visitors that joined"] += 1
        store = SimulatedStore(max(self.stores) + 1, self.time, is_resident=False)
        store.changes_at = self.time + self._stay(age)
        self.stores[store.store_id] = store

    def _stay(self, age: float) -> float:
        return min(self.chance.choice(STAYS_S), 0.9 * age, NEWCOMER_S)

    def _are_residents_well(self) -> bool:
        return all(store.is_healthy for store in self.stores.values() if store.is_resident)

    # ---- Ranges ----

    def _live(self, desc: RangeDescriptor) -> list[StoreId]:
        return [member.store_id for member in desc.voters if self.stores[member.store_id].is_healthy]

    def has_quorum(self, desc: RangeDescriptor) -> bool:
        return 2 * len(self._live(desc)) > len(desc.voters)

    def _elect(self) -> None:
        for range_id, desc in self.ranges.items():
            live = self._live(desc)
            if self.leaders[range_id] not in live and self.has_quorum(desc):
                self.leaders[range_id] = self.chance.choice(live)
                self.terms[range_id] += 1

    def _end_moves(self) -> None:
        ended = [move for at, move in self.underway if at <= self.time]
        self.underway = [(at, move) for at, move in self.underway if at > self.time]
        for move in ended:
            desc = self.ranges[move.range_id]
            if desc.generation != move.desc.generation or self.leaders[move.range_id] != move.leaseholder or not self.has_quorum(desc):
                self.events["moves that failed"] += 1
            elif isinstance(move, TransferLease):
                if self.stores[move.to].is_healthy:
                    self.leaders[move.range_id] = move.to
                    self.terms[move.range_id] += 1
            elif isinstance(move, ChangeReplicas):
                self._change_replicas(desc, move)

    def _change_replicas(self, desc: RangeDescriptor, move: ChangeReplicas) -> None:
        """Apply a replica change, unless a new replica cannot receive the data."""
        if not all(self.stores[target.store_id].is_healthy for target in move.add):
            self.events["moves that failed"] += 1
            return
        self.events["replicas that moved"] += 1
        first = desc.next_replica_id
        added = tuple(ReplicaDescriptor(ReplicaId(first + at), to.node_id, to.store_id) for at, to in enumerate(move.add))
        kept = tuple(member for member in desc.replicas if member.store_id not in move.remove)
        self.ranges[desc.range_id] = msgspec.structs.replace(
            desc, generation=desc.generation + 1, replicas=(*kept, *added), next_replica_id=ReplicaId(first + len(added))
        )

    def check(self) -> None:
        if not self._are_residents_well():
            return
        for desc in self.ranges.values():
            on = [member.store_id for member in desc.voters]
            assert self.has_quorum(desc), f"{self.time - self.founded_at:.0f} s: range {desc.range_id} on {on} has lost its quorum"


def simulate(seed: int, seconds: int, *, residents: int = 3, visitors_max: int = VISITORS_MAX) -> Counter[str]:
    """Run one seed and return the number of each event.  Raises AssertionError if a range lost its quorum."""
    cluster = TransientStores(seed, residents=residents, visitors_max=visitors_max)
    trio.run(cluster.run, seconds)
    return cluster.events


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--minutes", type=int, default=60)
    parser.add_argument("--residents", type=int, default=3)
    parser.add_argument("--visitors", type=int, default=VISITORS_MAX)
    options = parser.parse_args()
    events: Counter[str] = Counter()
    began = time.perf_counter()
    for seed in range(options.first, options.first + options.seeds):
        try:
            events += simulate(seed, 60 * options.minutes, residents=options.residents, visitors_max=options.visitors)
        except AssertionError as error:
            events["seeds that failed"] += 1
            print(f"seed {seed}: {error}")
    print(
        f"{options.seeds * options.minutes * 60} simulated seconds in {time.perf_counter() - began:.0f} s: {dict(sorted(events.items()))}"
    )


if __name__ == "__main__":
    main()
