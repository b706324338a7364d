"""Names the nodes whose disks take no writes, for the errors of statements.

Such a node still answers, so a range that lacks a quorum because of it only seems slow or without a leader to the router.
"""

from dsdb.kv.ids import NodeId
from dsdb.node.cluster.node_directory import Directory
from dsdb.rpc import Peers
from dsdb.store.store import Store


def describe_full_disks(store: Store, directory: Directory, peers: Peers) -> str | None:
    """Return sentences that name this node and those with which it shares ranges, if their disks are full or hang; else None.

    They also name the unreachable nodes among those, because a range of three keeps its quorum beside one full disk.
    """
    nodes = sorted(entry.node_id for store_id in store.stores_refusing_writes() if (entry := directory.of_store(store_id)) is not None)
    # A node may have stopped since its report.  Store liveness cannot tell, because it lapses while no range has a leader.
    nodes = [node_id for node_id in nodes if node_id == store.identity.node_id or peers.is_connected(node_id)]
    if not nodes:
        return None
    voters = {voter.node_id for descriptor in store.descriptors() for voter in descriptor.voters}
    down = sorted(filter(peers.is_unreachable, voters))
    return f"{_full(nodes)} {_unreachable(down)}" if down else _full(nodes)


def _full(nodes: list[NodeId]) -> str:
    if len(nodes) == 1:
        return f"The disk of node {nodes[0]} is full or hangs. Its replicas do not count towards a quorum until it takes writes again."
    names = ", ".join(map(str, nodes))
    return f"The disks of nodes {names} are full or hang. Their replicas do not count towards a quorum until they take writes again."


def _unreachable(nodes: list[NodeId]) -> str:
    return f"Node {nodes[0]} does not answer." if len(nodes) == 1 else f"Nodes {', '.join(map(str, nodes))} do not answer."
