"""The event log tells when nodes fall silent, return, join, or take no writes."""

import trio

from dsdb.coordinator.coordinator import HealthEvents
from dsdb.coordinator.view import NodeState, StoreState, StoreView
from dsdb.env import Address
from dsdb.kv.ids import NodeId, RangeId, StoreId
from tests.node.hosts import Host, Hosts, simulate


class Sink(list[str]):
    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True) -> None:
        self.append(what)


def test_changes_of_health_are_recorded_once() -> None:
    sink = Sink()
    health = HealthEvents(sink)

    def note(silent: dict[int, float], *, nodes: int = 2, dead: int = 0, full: int = 0, now: float = 6.0) -> list[str]:
        """Return what is recorded of a round."""
        stores = [
            StoreView(
                store_id=StoreId(number),
                node_id=NodeId(number),
                state=StoreState.DEAD if number == dead else StoreState.LIVE,
                is_full=number == full,
            )
            for number in range(1, nodes + 1)
        ]
        begun = len(sink)
        health.note(stores, lambda store_id: silent.get(store_id, 0.0), now)
        return sink[begun:]

    assert note({}) == note({1: 2.0}) == note({}) == []
    assert note({1: 6.0}) == ["node 1 does not answer"]
    assert note({1: 300.0}, dead=1) == ["node 1 is taken for lost: its replicas are replaced"]
    assert note({1: 311.0}, dead=1) == []
    assert note({}, full=2, now=320) == ["node 1 answers again, after 320 s", "node 2 takes no writes: its disk is full"]
    assert note({}, nodes=3) == ["node 2 takes writes again", "node 3 has joined"]
    # A new coordinator does not know when a silence began.
    health = HealthEvents(sink)
    assert note({1: 6.0}) + note({}, now=8) == ["node 1 does not answer", "node 1 answers again, after at least 8 s"]


def test_a_decommissioned_node_stops_without_an_event() -> None:
    sink = Sink()
    stores = [
        StoreView(store_id=StoreId(1), node_id=NodeId(1), state=StoreState.DEAD, node_state=NodeState.DECOMMISSIONED),
        StoreView(store_id=StoreId(2), node_id=NodeId(2), state=StoreState.DEAD, node_state=NodeState.DECOMMISSIONING),
    ]
    HealthEvents(sink).note(stores, lambda _: 300.0, 300.0)
    assert sink == ["node 2 does not answer", "node 2 is taken for lost: its replicas are replaced"]


def test_a_change_that_two_coordinators_see_is_written_once() -> None:
    full, well, other = "node 2 takes no writes: its disk is full", "node 2 takes writes again", "node 3 does not answer"

    async def body(hosts: Hosts) -> None:
        parts = (await hosts.start(Host("h1", Address("10.0.0.1", 7432)))).parts
        for at_s, batch in {1: [full, other], 2: [full], 3: [well, full], 100: [other]}.items():
            for what in batch:
                parts.events.record("node", RangeId(0), what, at_ms=1000 * at_s)
            await trio.sleep(1)
        assert [event.what for event in await parts.cluster.events() if event.kind == "node"] == [full, other, well, full, other]

    simulate(body)
