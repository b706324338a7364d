"""Which replicas of a range can write and lead, by the disks and the liveness of their stores."""

from collections.abc import Mapping

from dsdb.kv.ids import StoreId
from dsdb.raft.messages import Membership, ReplicaId
from dsdb.raft.quorum import is_quorum
from dsdb.raft.status import Status
from dsdb.store.context import StoreContext


def successors_of(context: StoreContext, status: Status, stores: Mapping[ReplicaId, StoreId]) -> list[tuple[ReplicaId, StoreId]]:
    """Return the voters that can lead instead of the leader here, the most complete log first; none if they would be no quorum.

    stores: the store of each replica of the range.
    """

    def can_write(replica_id: ReplicaId) -> bool:
        return replica_id != status.replica and _can_write(context, stores.get(replica_id))

    if not is_quorum(status.membership, can_write):
        return []
    able = [one for one in status.progress if one.replica in status.membership.voters and can_write(one.replica)]
    return [(one.replica, stores[one.replica]) for one in sorted(able, key=lambda one: (-one.match, one.replica))]


def has_writing_quorum(context: StoreContext, membership: Membership, own: ReplicaId, stores: Mapping[ReplicaId, StoreId]) -> bool:
    """Return whether the leader here and the followers that can write are a quorum."""
    return is_quorum(membership, lambda replica_id: replica_id == own or _can_write(context, stores.get(replica_id)))


def why_no_transfer(context: StoreContext, to: StoreId) -> str | None:
    """Return why a lease cannot be handed to a store now, as in "while …"; None if it can."""
    if context.disk_health.refuses_writes or to in context.disk_health.peers:
        return "while a disk takes no writes"
    return f"while the node of store {to} stops" if to in context.stopping_peers else None


def _can_write(context: StoreContext, store: StoreId | None) -> bool:
    return store is not None and store not in context.disk_health.peers and context.liveness.supported_until(store) > context.clock.now()
