"""Notices that this node cannot reach a leaseholder that other nodes do reach, not even by a detour.  It is then not ready.

    no connection to node B for LOST_S ─▶ ask other replicas of B's ranges who leads them ─▶ B does: cut off, until there is a connection

That happens if no node relays, because several links are broken.  If the listed replicas name no leader, the watch asks all nodes to which
it has a connection.

Invariants:
- A dead node or a lost quorum never counts, because clients would find no better node.  A replica names a leader only while that store asks
  it for support, so it has forgotten a dead one before LOST_S is over.
- While all connections stand, the watch sends nothing.

Not here: ranges with one replica, for which nobody else can speak.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress

import trio

from dsdb.env import Clock, beats
from dsdb.flow.leaders import LEADERS, LeadersRequest
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.ranges import Router
from dsdb.rpc import Peers, RpcError

log = logging.getLogger("dsdb.node")

LOST_S = 1.25
"""Time without a connection after which a node is looked into: longer than a promise of support, and than the search for a detour."""
LOOK_S = 0.5
"""Time between two looks at the connections, and the time limit of a call."""
ASK_PAUSE_PART, ASK_PAUSE_MAX_S = 0.1, 5.0
"""Other nodes are asked again after this part of the time for which the node has been lost, because it is probably dead."""
RANGES_MAX = 256
"""Ranges that one round asks about.  The next round takes the following ones."""


class CutOffWatch:
    """Watches the connections of one node."""

    def __init__(self, node_id: NodeId, peers: Peers, router: Router, clock: Clock) -> None:
        self._node_id = node_id
        self._peers = peers
        self._router = router
        self._clock = clock
        self._found: tuple[NodeId, RangeDescriptor] | None = None
        """A node that this one cannot reach, and a range that it leads."""
        self._next_key = b""
        """Where among the ranges the next round begins."""

    def reason(self) -> str | None:
        """Return why this node cannot serve a range that others serve, or None.  Other threads may call it."""
        found = self._found
        if found is None or self._peers.is_connected(found[0]):
            return None
        return f"it cannot reach node {found[0]}, which runs and leads range {found[1].range_id}: check the network between the two"

    async def run(self) -> None:
        """Watch until cancelled."""
        asked_at = self._clock.now()
        while True:
            await beats.sleep_to_beat(LOOK_S)
            lost = {node_id: lost_s for node_id, lost_s in self._peers.lost_nodes().items() if lost_s >= LOST_S}
            if not lost:
                self._found = None
            elif self._found or self._clock.now() - asked_at >= min(min(lost.values()) * ASK_PAUSE_PART, ASK_PAUSE_MAX_S):
                asked_at, before = self._clock.now(), self._found
                self._found = await self._find(sorted(lost))
                if before is None and (reason := self.reason()) is not None:
                    log.warning("this node is not ready: %s", reason)

    async def _find(self, lost: list[NodeId]) -> tuple[NodeId, RangeDescriptor] | None:
        """Return one of the lost nodes and a range that it leads, if another replica says so."""
        ranges = [desc for desc in await self._next_ranges() if any(voter.node_id in lost for voter in desc.voters)]
        by_witness: dict[NodeId, list[RangeDescriptor]] = {}
        for desc in ranges:
            for node_id in [voter.node_id for voter in desc.voters if voter.node_id != self._node_id]:
                self._peers.connect_nowait(node_id)  # perhaps nothing else has needed it lately
                if self._peers.is_connected(node_id):
                    by_witness.setdefault(node_id, []).append(desc)
        leaders = await self._ask_for_leaders(by_witness)
        # A leaseholder that is cut off cannot publish a change of its replicas, so the listed ones may have moved to other nodes.
        named = {desc.range_id for _, desc in leaders}
        if unknown := [desc for desc in ranges if desc.range_id not in named and len(desc.voters) > 1]:
            leaders += await self._ask_for_leaders(dict.fromkeys(self._peers.connected_nodes(), unknown))
        return min([(node_id, desc) for node_id, desc in leaders if node_id in lost], key=lambda each: each[1].range_id, default=None)

    async def _ask_for_leaders(self, by_witness: Mapping[NodeId, list[RangeDescriptor]]) -> list[tuple[NodeId, RangeDescriptor]]:
        """Ask each of some nodes about some ranges.  Return the leaders that they name, with their ranges."""
        found: list[tuple[NodeId, RangeDescriptor]] = []

        async def ask(witness: NodeId, ranges: list[RangeDescriptor]) -> None:
            with suppress(RpcError):
                request = LeadersRequest(tuple([desc.range_id for desc in ranges]))
                reply = await self._peers.call(witness, LEADERS, request, timeout_s=LOOK_S)
                leaders = [(desc.replica_on(store_id), desc) for desc, store_id in zip(ranges, reply.stores)]
                found.extend([(leader.node_id, desc) for leader, desc in leaders if leader is not None])

        async with trio.open_nursery() as nursery:
            for witness, ranges in sorted(by_witness.items()):
                nursery.start_soon(ask, witness, ranges)
        return found

    async def _next_ranges(self) -> list[RangeDescriptor]:
        """Return the range that was found last, the system range, and the next ones that it lists.  The cache may lack them."""
        listed: list[RangeDescriptor] = []
        with trio.move_on_after(LOOK_S), suppress(KvError):
            listed = await self._router.listed_ranges(self._next_key, RANGES_MAX, deadline_s=LOOK_S)
            self._next_key = listed[-1].start_key if len(listed) == RANGES_MAX else b""
        system = self._router.cache.by_id(SYSTEM_RANGE)
        return ([] if self._found is None else [self._found[1]]) + ([] if system is None else [system.desc]) + listed
