"""A scan finds the leader of a range whose first voter does not know it, as when that voter's disk is full."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio

from dsdb.flow.gather import Gatherer
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.kv.requests import DescribeReply
from dsdb.raft.messages import ReplicaId
from dsdb.ranges.router import Router
from dsdb.rpc import NotSent

VOTERS = tuple(ReplicaDescriptor(ReplicaId(number), NodeId(number), StoreId(number)) for number in (1, 2, 3))
RANGE = RangeDescriptor(RangeId(7), b"x", b"z", 1, VOTERS, ReplicaId(4))


@pytest.mark.parametrize(("hints", "serving"), [({2: 3, 3: 3}, 3), ({2: None, 3: 3}, 3), ({3: 3}, 3), ({2: None}, 1)])
def test_the_other_voters_are_asked_for_the_leader(hints: dict[int, StoreId | None], serving: int) -> None:
    async def call(node: NodeId, *_: object, **__: object) -> DescribeReply:
        if node not in hints:
            raise NotSent("connection refused")
        return DescribeReply(RANGE, hints[node])

    parts: Any = SimpleNamespace(try_serve=lambda _: DescribeReply(RANGE, None), call=call, now=lambda: 0.0)
    router = Router(node_id=NodeId(1), local=parts, peers=parts, clock=parts)
    unused: dict[str, Any] = dict.fromkeys(("peers", "runner", "clock", "leaders", "local_reader", "graphs"))
    unused["nodes"] = SimpleNamespace(machines=None, is_outdated=None)
    assert trio.run(Gatherer(router=router, **unused).serving_node, router.cache.update(RANGE)) == serving
