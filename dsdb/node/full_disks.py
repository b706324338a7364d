"""Names the nodes that take no writes, and the causes, for the errors of statements and for /health.

Such a node still answers, so a range that lacks a quorum because of it only seems slow or without a leader to the router.
"""

from dsdb.kv.ids import NodeId
from dsdb.node.cluster.node_directory import Directory
from dsdb.rpc import Peers
from dsdb.sql.ports.transactions import FREE_SPACE_HINT
from dsdb.store.shared.disk_health import DiskState
from dsdb.store.store import Store

_CAUSES = {
    DiskState.FULL: "The disk of node {} is full.",
    DiskState.SLOW: "Node {} has waited for its disk for seconds: the disk is slow or hangs, or the machine is overloaded.",
    DiskState.OVERLOADED: "Node {} is overloaded: its storage engine takes no writes until it has caught up.",
}
_UNKNOWN_CAUSE = "Node {} takes no writes; its log says why."
"""Released versions report no cause."""


def describe_refusal(node_id: NodeId, state: DiskState) -> str:
    """Return a sentence that says why a node takes no writes."""
    return _CAUSES.get(state, _UNKNOWN_CAUSE).format(node_id)


def describe_full_disks(store: Store, directory: Directory, peers: Peers) -> tuple[str | None, str | None]:
    """Return the detail and the hint of an error, if this node or one with which it shares ranges takes no writes.

    The detail also names the unreachable nodes among those, because a range of three keeps its quorum beside one full disk.
    """
    found = store.stores_refusing_writes()
    states = {entry.node_id: found[entry.store_id] for entry in directory.entries() if entry.store_id in found}
    # A node may have stopped since its report.  Store liveness cannot tell, because it lapses while no range has a leader.
    states = {node_id: state for node_id, state in states.items() if node_id == store.identity.node_id or peers.is_connected(node_id)}
    if not states:
        return None, None
    sentences = [describe_refusal(node_id, state) for node_id, state in states.items()]
    sentences.append("Replicas there do not count towards a quorum until they take writes again.")
    voters = {voter.node_id for descriptor in store.descriptors() for voter in descriptor.voters}
    if down := sorted(filter(peers.is_unreachable, voters)):
        sentences.append(_unreachable(down))
    return " ".join(sentences), FREE_SPACE_HINT if DiskState.FULL in states.values() else None


def _unreachable(nodes: list[NodeId]) -> str:
    return f"Node {nodes[0]} does not answer." if len(nodes) == 1 else f"Nodes {', '.join(map(str, nodes))} do not answer."
