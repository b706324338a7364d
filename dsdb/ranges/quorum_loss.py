"""The message for users about a range that is unavailable because too many of its nodes are unreachable."""

from collections.abc import Callable, Iterable

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.rpc import Peers
from dsdb.rpc.errors import node_instead


def why_unavailable(descriptors: Iterable[RangeDescriptor], own: NodeId, peers: Peers) -> str | None:
    """Describe the first of some ranges that lacks a quorum, as seen from this node; None if all have one.

    Call it after every failed try.  A node is unreachable only if a recent attempt to connect has failed, and this starts such attempts.
    """
    found = None
    for descriptor in descriptors:
        for replica in descriptor.voters:
            if replica.node_id != own:
                peers.connect_nowait(replica.node_id)
        found = found or describe_quorum_loss(descriptor, lambda node_id: not peers.is_unreachable(node_id), peers.refusal_by)
    return found


def describe_quorum_loss(
    descriptor: RangeDescriptor, is_connected: Callable[[NodeId], bool], refusal_by: Callable[[NodeId], str | None] = lambda _: None
) -> str | None:
    """Return a sentence that names the range's missing nodes, None if it has a quorum.

    refusal_by: why a node that runs refuses this one.  Then that is the fault, and not the network, unless
    the refusal comes from another node that has its address now.
    """
    if descriptor.has_quorum(is_connected):
        return None
    voters = sorted({replica.node_id for replica in descriptor.voters})
    missing = [node_id for node_id in voters if not is_connected(node_id)]
    for node_id in missing:
        if (reason := refusal_by(node_id)) is not None and node_instead(reason) is None:
            return f'node {node_id} runs, but it and this node refuse each other: "{reason}"'
    name = "the system range" if descriptor.range_id == SYSTEM_RANGE else f"range {descriptor.range_id}"
    nodes = f"node{'s' if len(missing) > 1 else ''} {', '.join(map(str, missing))}"
    if len(voters) == 1:
        return f"the only replica of {name} is unreachable: {nodes}"
    return f"{len(missing)} of {len(voters)} replicas of {name} are unreachable: {nodes}"
