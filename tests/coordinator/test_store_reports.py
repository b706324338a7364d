"""The coordinator's view from store reports: newest descriptors, leaseholders by highest term, and silent stores."""

from collections.abc import Awaitable, Callable

import msgspec
import pytest
import trio

from dsdb.coordinator.store_reports import Member, ReportCollector, ReportReply, ReportRequest
from dsdb.coordinator.view import NodeState, StoreState
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.rpc import NotSent
from dsdb.store.reports.replica_reports import ReplicaReport, StoreReport
from tests.sim.simulated_time import run_in_simulated_time

MEMBERS = [Member(store_id=StoreId(number), node_id=NodeId(number), locality=()) for number in (1, 2, 3)]
SEVEN = RangeId(7)


def a_range(generation: int, *stores: int) -> RangeDescriptor:
    replicas = tuple(ReplicaDescriptor(ReplicaId(number), NodeId(number), StoreId(number)) for number in stores)
    return RangeDescriptor(SEVEN, b"a", b"b", generation, replicas, ReplicaId(9))


def said(desc: RangeDescriptor, *, term: int = 0, load: float = 0.0) -> ReplicaReport:
    return ReplicaReport(desc, term, False, 0, load, 0.0)


class Stores:
    """Mock stores, and the report that each returns."""

    def __init__(self) -> None:
        self.reports: dict[int, StoreReport] = {}
        self.asked: list[tuple[int, ReportRequest]] = []

    def say(
        self,
        store: int,
        *replicas: ReplicaReport,
        life: int = 1,
        up_to: int = 1,
        gone: tuple[RangeId, ...] = (),
        up_to_date: dict[StoreId, int] | None = None,
    ) -> None:
        self.reports[store] = StoreReport(life=life, up_to=up_to, has_more=False, replicas=replicas, gone=gone, up_to_date=up_to_date)

    async def ask(self, node_id: NodeId, request: ReportRequest, timeout_s: float) -> ReportReply:
        await trio.lowlevel.checkpoint()
        self.asked.append((node_id, request))
        if node_id not in self.reports:
            raise NotSent(node_id, "gone")
        return ReportReply(self.reports[node_id], 0)


class Clock:
    def now(self) -> float:
        return trio.current_time()

    def wall_ms(self) -> int:
        return 0


def run(body: Callable[[Stores, ReportCollector], Awaitable[None]]) -> None:
    async def main() -> None:
        stores = Stores()
        await body(stores, ReportCollector(Clock(), stores.ask, dead_after_s=10.0))

    run_in_simulated_time(main)


def test_the_newest_descriptor_and_the_highest_term_win() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        stores.say(1, said(a_range(4, 1, 2), term=6))
        stores.say(2, said(a_range(5, 2, 3), term=7))
        stores.say(3, said(a_range(5, 2, 3)))
        await collector.collect(MEMBERS, {})
        found = collector.view.ranges[SEVEN]
        assert (found.desc.generation, found.leaseholder, found.lease_term) == (5, 2, 7)
        assert collector.is_complete
        stores.asked.clear()
        for number in (1, 2, 3):
            stores.say(number)
        await collector.collect(MEMBERS, {})
        assert {node_id: (request.life, request.since) for node_id, request in stores.asked} == {1: (1, 1), 2: (1, 1), 3: (1, 1)}
        strays = {node_id: [desc.generation for desc in request.strays] for node_id, request in stores.asked}
        assert strays == {1: [5], 2: [], 3: []}, "the first store has a replica that the newest descriptor does not name"

    run(body)


def test_every_store_learns_the_location_of_the_system_range() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        system = msgspec.structs.replace(a_range(6, 1, 2), range_id=SYSTEM_RANGE)
        stores.say(1, said(system, term=6))
        for number in (2, 3):
            stores.say(number)
        await collector.collect(MEMBERS, {})
        stores.asked.clear()
        await collector.collect(MEMBERS, {})
        assert [request.system_range for _, request in stores.asked] == [system] * 3

    run(body)


def test_a_silent_store_becomes_suspect_then_dead_and_its_report_stays() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        for number in (1, 2, 3):
            stores.say(number, said(a_range(4, 1, 2, 3), term=6 if number == 3 else 0))
        await collector.collect(MEMBERS, {})
        del stores.reports[3]
        states = []
        for _ in range(4):
            await trio.sleep(4)
            await collector.collect(MEMBERS, {})
            states.append(collector.view.stores[StoreId(3)].state)
        assert states == [StoreState.SUSPECT, StoreState.SUSPECT, StoreState.DEAD, StoreState.DEAD]
        assert len(collector.view.ranges[SEVEN].desc.replicas) == 3
        stores.say(3, said(a_range(4, 1, 2, 3)), life=2)
        await trio.sleep(2)
        await collector.collect(MEMBERS, {})
        assert collector.view.stores[StoreId(3)].state is StoreState.LIVE

    run(body)


def test_replicas_are_behind_unless_a_living_leaseholder_confirms_them() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        async def behind() -> list[int | None]:
            await collector.collect(MEMBERS, {})
            return [collector.behind(member.store_id) for member in MEMBERS]

        desc = a_range(4, 1, 2, 3)
        one, two, three = (member.store_id for member in MEMBERS)
        stores.say(1, said(desc), up_to_date={})
        stores.say(2, said(desc), up_to_date={})
        stores.say(3, said(desc, term=6), up_to_date={one: 1, three: 1})
        assert await behind() == [0, 1, 0]
        del stores.reports[3]
        assert await behind() == [1, 1, 1], "the range has no leaseholder"
        stores.say(2, said(desc, term=7))
        assert await behind() == [None] * 3, "store 2 runs an earlier version"
        stores.say(2, said(desc, term=7), up_to_date={one: 1, two: 1})
        assert await behind() == [0, 0, 1]
        del stores.reports[1]
        assert await behind() == [1, 0, 1], "store 1 does not answer"

    run(body)


def test_a_range_that_was_merged_is_forgotten_though_a_dead_store_reported_it() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        for number in (1, 2, 3):
            stores.say(number, said(a_range(5, 1, 2, 3)))
        await collector.collect(MEMBERS, {})
        del stores.reports[3]
        stores.say(1, gone=(SEVEN,))
        await collector.collect(MEMBERS, {})
        assert SEVEN in collector.view.ranges
        merged = msgspec.structs.replace(a_range(6, 1, 2, 3), range_id=RangeId(6), start_key=b"", end_key=b"b")
        stores.say(2, said(merged), gone=(SEVEN,))
        await collector.collect(MEMBERS, {})
        assert list(collector.view.ranges) == [RangeId(6)]

    run(body)


@pytest.mark.parametrize("is_stale_first", [False, True])
def test_a_store_that_missed_a_merge_is_told_until_its_replica_is_gone(is_stale_first: bool) -> None:
    """This coordinator never saw the range on any other store."""
    merged = msgspec.structs.replace(a_range(8, 2), range_id=RangeId(6), start_key=b"", end_key=b"c")

    async def strays(stores: Stores, collector: ReportCollector) -> dict[int, tuple[RangeDescriptor, ...]]:
        await collector.collect(MEMBERS, {})
        await collector.collect(MEMBERS, {})
        return {node_id: request.strays for node_id, request in stores.asked}

    async def body(stores: Stores, collector: ReportCollector) -> None:
        for number in (1, 2, 3):
            stores.say(number)
        reports = [(2, said(merged, term=6)), (1, said(a_range(4, 1, 2, 3)))]
        for store, report in reversed(reports) if is_stale_first else reports:
            stores.say(store, report)
            await collector.collect(MEMBERS, {})
        assert await strays(stores, collector) == {1: (merged,), 2: (), 3: ()}
        assert list(collector.view.ranges) == [RangeId(6)]
        stores.say(1, gone=(SEVEN,))
        assert await strays(stores, collector) == {1: (), 2: (), 3: ()}

    run(body)


def test_replicas_missing_after_a_store_restart_are_removed() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        stores.say(1, said(a_range(4, 1), term=6))
        stores.say(2)
        stores.say(3)
        await collector.collect(MEMBERS, {})
        assert SEVEN in collector.view.ranges
        stores.say(1, life=2)
        await collector.collect(MEMBERS, {})
        assert SEVEN not in collector.view.ranges

    run(body)


def test_a_moved_lease_keeps_its_load_until_the_new_leaseholder_has_measured_it() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        async def load(*replicas: ReplicaReport) -> tuple[int | None, float]:
            for number, replica in enumerate(replicas, 1):
                stores.say(number, replica)
            stores.say(3)
            await collector.collect(MEMBERS, {})
            found = collector.view.ranges[SEVEN]
            return found.leaseholder, found.requests_per_s

        desc = a_range(4, 1, 2)
        assert await load(said(desc, term=6, load=500.0), said(desc, load=3.0)) == (1, 500.0)
        assert await load(said(desc), said(desc)) == (None, 500.0), "the range has no leaseholder"
        assert await load(said(desc), said(desc, term=7)) == (2, 500.0)
        await trio.sleep(2)
        assert await load(said(desc), said(desc, term=7, load=800.0)) == (2, 800.0)
        assert await load(said(desc), said(desc, term=7, load=20.0)) == (2, 500.0)
        await trio.sleep(2.1)
        stores.say(1)
        stores.say(2)
        await collector.collect(MEMBERS, {})
        assert collector.view.ranges[SEVEN].requests_per_s == 20.0, "the load settles even without new reports"
        assert await load(said(desc), said(desc, term=7, load=0.0)) == (2, 0.0)

    run(body)


def test_a_store_becomes_reliable_after_some_time_and_stays_a_newcomer_for_longer() -> None:
    def tell(stores: Stores, number: int, *, up_s: float, age_s: float, is_full: bool = False) -> None:
        stores.say(number)
        stores.reports[number] = msgspec.structs.replace(stores.reports[number], up_s=up_s, age_s=age_s, is_full=is_full)

    async def body(stores: Stores, collector: ReportCollector) -> None:
        collector.dead_after_s = 300.0

        async def looks(number: int) -> tuple[StoreState, bool, bool]:
            await collector.collect(MEMBERS, {})
            store = collector.view.stores[StoreId(number)]
            return store.state, store.is_reliable, store.is_newcomer

        tell(stores, 1, up_s=5000.0, age_s=5000.0)
        tell(stores, 2, up_s=59.0, age_s=5000.0)
        tell(stores, 3, up_s=59.0, age_s=59.0)
        assert await looks(2) == (StoreState.LIVE, False, True), "it was restarted"
        assert await looks(3) == (StoreState.LIVE, False, True), "it has joined"
        assert collector.reliable_in_s(StoreId(3)) == 1.0
        tell(stores, 3, up_s=61.0, age_s=61.0)
        assert await looks(3) == (StoreState.LIVE, True, True)
        tell(stores, 3, up_s=601.0, age_s=601.0)
        assert await looks(3) == (StoreState.LIVE, True, False)
        del stores.reports[3]
        assert (await looks(3))[:2] == (StoreState.SUSPECT, False)
        await trio.sleep(2)
        tell(stores, 3, up_s=3000.0, age_s=3000.0)
        assert await looks(3) == (StoreState.LIVE, False, True), "its network fails sometimes"
        await trio.sleep(60)
        assert await looks(3) == (StoreState.LIVE, True, True)
        tell(stores, 3, up_s=3000.0, age_s=3000.0, is_full=True)
        assert (await looks(3))[:2] == (StoreState.SUSPECT, False)
        await trio.sleep(300)
        assert (await looks(3))[:2] == (StoreState.DEAD, False), "its disk has been full for long"

    run(body)


def test_the_first_stores_of_a_cluster_are_equally_reliable() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        for number, age_s in ((1, 12.0), (2, 9.0), (3, 2.0)):
            stores.say(number)
            stores.reports[number] = msgspec.structs.replace(stores.reports[number], up_s=age_s, age_s=age_s)
        await collector.collect(MEMBERS, {})
        assert [store.is_reliable for store in collector.view.stores.values()] == [True, True, False]
        assert [collector.reliable_in_s(store_id) for store_id in collector.view.stores] == [0.0, 0.0, 8.0], "10 s of the cluster's 20"
        assert [store.is_newcomer for store in collector.view.stores.values()] == [False, False, True]

    run(body)


def test_a_small_disk_differs_from_one_of_unknown_size() -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        capacities = {1: 0, 2: 7 << 20, 3: 100 << 30}

        async def ask(node_id: NodeId, request: ReportRequest, timeout_s: float) -> ReportReply:
            return ReportReply((await stores.ask(node_id, request, timeout_s)).report, capacities[node_id])

        for number in (1, 2, 3):
            stores.say(number)
        found = ReportCollector(Clock(), ask, dead_after_s=10.0)
        await found.collect(MEMBERS, {})
        assert [store.capacity_bytes for store in found.view.stores.values()] == [0, 1, 100 << 30]

    run(body)


def test_the_silence_of_a_decommissioned_node_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    async def body(stores: Stores, collector: ReportCollector) -> None:
        states = {NodeId(2): NodeState.DECOMMISSIONING, NodeId(3): NodeState.DECOMMISSIONED}
        for number in (1, 2, 3):
            stores.say(number)
        await collector.collect(MEMBERS, states)
        del stores.reports[2], stores.reports[3]
        for _ in range(4):
            await trio.sleep(4)
            await collector.collect(MEMBERS, states)

    with caplog.at_level("INFO", logger="dsdb.coordinator"):
        run(body)
    assert [line.partition(":")[0] for line in caplog.messages] == ["store 2 does not answer", "store 2 is suspect", "store 2 is dead"]
