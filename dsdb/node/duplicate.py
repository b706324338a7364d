"""Refuses to start a copy of a store while the original runs, because the copy would vote a second time in every range.

    start ─▶ ask known nodes for this node's last address ─▶ does a node with the same id answer there? ─▶ refuse to start

The replies also carry the new addresses of nodes that have moved, even if two nodes have swapped theirs.

Invariants:
- The check runs before the store sends any message.  It waits at most ANSWER_S for other nodes, because all nodes of a cluster may start
  at the same time.
- Only a node with the same id and another start time is a duplicate.  An old address may lead back to this node itself.
- If the two nodes could not reach each other at the start, the older one stops as soon as it learns of the other.  For that, a node that
  learns of a move also sends it to the old address.
"""

from collections.abc import Callable

import trio

from dsdb.env import Address
from dsdb.kv.ids import NodeId
from dsdb.node.cluster.joining import MEET, UPGRADE_STOPPED, MeetReply, MeetRequest
from dsdb.node.cluster.node_directory import NodeEntry
from dsdb.node.node_config import StartError
from dsdb.rpc import Peers, Refused, RpcError
from dsdb.rpc.server import GIVEN_UP, TOO_OLD
from dsdb.storage import formats

ANSWER_S = 1.0
"""Time limit for the answers of other nodes."""
_EMPTY_MEET = MeetRequest((), None)


class DuplicateSearch:
    """Looks for another process that runs as this node.

    peers: calls nodes by id; peers_of: returns connections to whichever node listens at an address.
    """

    def __init__(self, peers: Peers, peers_of: Callable[[Address], Peers]) -> None:
        self._peers = peers
        self._peers_of = peers_of

    async def check_before_start(self, own: NodeEntry, others: list[NodeId], former: Address | None, store_format: int) -> list[MeetReply]:
        """Return what other nodes know of the cluster.  former: the address of this node before its restart.

        Raises StartError if this node runs already, if the cluster has given it up, or if its store is too old for a rolling upgrade.
        """
        replies: list[MeetReply] = []
        refusals: list[str] = []
        places = set() if former is None else {former}

        async def ask(node_id: NodeId) -> None:
            try:
                replies.append(await self._peers.call(node_id, MEET, _EMPTY_MEET, timeout_s=ANSWER_S))
            except Refused as error:
                refusals.append(error.detail)
            except RpcError:
                pass  # that node is down, or starting too

        with trio.move_on_after(ANSWER_S):
            async with trio.open_nursery() as nursery:
                for node_id in others:
                    nursery.start_soon(ask, node_id)
        for refusal in refusals:
            if GIVEN_UP in refusal:
                raise StartError(f"{refusal}.")
            if TOO_OLD in refusal and store_format < formats.CLUSTER_OF_LAST_RELEASE:
                raise StartError(
                    f"this store has version {store_format}, and {refusal.partition(',')[0]}.  {UPGRADE_STOPPED}  The store is unchanged."
                )
        for reply in replies:
            places |= {entry.address for entry in reply.nodes if entry.node_id == own.node_id}
        for address in sorted(places - {own.address}):
            replies += await self.check_address(own, address)
        return replies

    async def check_address(self, own: NodeEntry, address: Address) -> list[MeetReply]:
        """Ask the node at an address what it knows of the cluster.  Raises StartError if it is a duplicate of this node."""
        reply = await self._ask(address, own.node_id)
        if isinstance(reply, MeetReply):
            found = next((entry for entry in reply.nodes if entry.node_id == own.node_id), None)
            if found is not None and found.started_ms != own.started_ms:
                raise StartError(
                    f"another process runs as node {own.node_id} at {address}: its store and this one are copies of one directory, "
                    "and a node must run only once. Remove the copy; to add a node, start it with --join and an empty directory."
                )
        elif reply:
            reply = await self._ask(address, NodeId(0))  # another node has this address now
        return [reply] if isinstance(reply, MeetReply) else []

    async def send_known(self, node_id: NodeId, address: Address, known: MeetRequest) -> None:
        """Send what this node knows to the old address of a node, where an old process may still run."""
        await self._ask(address, node_id, known)

    async def _ask(self, address: Address, node_id: NodeId, request: MeetRequest = _EMPTY_MEET) -> MeetReply | bool:
        """Return the node's reply; without one, whether another node has the address."""
        peers = self._peers_of(address)
        answer: MeetReply | bool = False
        with trio.move_on_after(ANSWER_S):
            async with trio.open_nursery() as nursery:
                await nursery.start(peers.run)
                try:
                    answer = await peers.call(node_id, MEET, request, timeout_s=ANSWER_S)
                except Refused:
                    answer = True
                except RpcError:
                    pass  # no node listens there
                nursery.cancel_scope.cancel()
        return answer
