"""A node is not ready if another node, which it cannot reach, leads a range.  `make link-sim` tries that on whole nodes."""

from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from dsdb.flow.leaders import LeadersReply
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.node.cut_off import CutOffWatch

OWN, LOST = 2, 5
LISTED = RangeDescriptor(101, b"a", b"b", 1, tuple(ReplicaDescriptor(node, node, node) for node in (OWN, 3, LOST)), 6)


class Peers:
    """Nodes 1, 3 and 4 answer.  leaders: the store that each names for the range."""

    def __init__(self, leaders: dict[int, int]) -> None:
        self.leaders, self.asked = leaders, set()

    def lost_nodes(self):
        return {LOST: 2.0}

    def connected_nodes(self):
        return [1, 3, 4]

    def is_connected(self, node_id):
        return node_id != LOST

    def connect_nowait(self, node_id):
        pass

    async def call(self, node_id, method, request, timeout_s):
        self.asked.add(node_id)
        return LeadersReply((self.leaders.get(node_id, 0),))


@pytest.mark.parametrize(
    ("leaders", "is_cut_off", "asked"),
    [
        pytest.param({3: LOST}, True, {3}, id="a listed replica names the lost node"),
        pytest.param({3: 3}, False, {3}, id="another node has taken over"),
        pytest.param({1: LOST}, True, {1, 3, 4}, id="the listed replica has moved to node 1"),
        pytest.param({}, False, {1, 3, 4}, id="the range has no leader"),
    ],
)
def test_all_nodes_are_asked_only_if_the_listed_replicas_know_no_leader(leaders: dict[int, int], is_cut_off: bool, asked: set[int]) -> None:
    async def listed_ranges(key, count, deadline_s):
        return [LISTED]

    async def main() -> None:
        with trio.move_on_after(2):
            await watch.run()

    peers, router = Peers(leaders), SimpleNamespace(listed_ranges=listed_ranges, cache=SimpleNamespace(by_id=lambda _: None))
    watch = CutOffWatch(OWN, peers, router, SimpleNamespace(now=trio.current_time))
    trio.run(main, clock=MockClock(autojump_threshold=0))
    assert (watch.reason() is not None, peers.asked) == (is_cut_off, asked)
