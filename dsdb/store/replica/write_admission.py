"""Decides whether the disks of a range have room for a command, and which replicas can take over its lease.

Invariants:
- Rows are refused only if no quorum has room.  A single disk that fills up costs its store the leases, and stops no writes.
- The system range may use the reserve, and so may every command that only ends, resolves or clears something.
"""

from collections.abc import Mapping

from dsdb.kv.errors import DiskTrouble, KvErrorDetail, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.raft.messages import Membership, ReplicaId
from dsdb.raft.node import RaftNode
from dsdb.raft.quorum import is_quorum
from dsdb.raft.status import Status
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_health import DiskState
from dsdb.store.state.commands import Command, CommitCommand, LayBlockCommand, LayChangesCommand, PrewriteCommand, StageCommand

TRANSFER_LAG_MAX, TRANSFER_LAG_BYTES_MAX = 1_000, 1 << 20
"""Entries and bytes that may be on their way to a replica that gets the lease.  Its range serves nothing until they are applied."""

_WITHOUT_ROOM_FOR_DELETIONS = (DiskState.LOWEST, DiskState.FULL)
_WITHOUT_ROOM_FOR_ROWS = (DiskState.LOW, *_WITHOUT_ROOM_FOR_DELETIONS)
_RESERVE_ONLY = (
    "the disk is full: only its reserve is left, which is kept for DROP and TRUNCATE. "
    "Their rows leave the disk after version_age; SET CLUSTER SETTING version_age = '10s' shortens that"
)


def refusal_by_disks(
    context: StoreContext, range_id: RangeId, raft: RaftNode, stores: Mapping[ReplicaId, StoreId], command: Command
) -> KvErrorDetail | None:
    """Return why a leader must not propose a command; None if it may.  stores: the store of each replica of the range."""
    health = context.disk_health
    if health.full is not None:
        if successors_of(context, raft.status(), stores):
            return Unavailable(f"range {range_id} is getting another leaseholder, because {health.full}")
        return DiskTrouble(health.full)
    if range_id == SYSTEM_RANGE or not (health.space or health.peer_states):
        return None
    states, refusing = {**health.peer_states, context.store_id: health.space}, _refusing_states(command)

    def has_room(replica_id: ReplicaId) -> bool:
        return replica_id not in stores or states.get(stores[replica_id]) not in refusing

    # Where full disks alone are the cause, the leader reports that it lacks a quorum.
    is_at_reserve = any(state in refusing and state is not DiskState.FULL for state in states.values())
    return DiskTrouble(_RESERVE_ONLY) if is_at_reserve and not is_quorum(raft.membership, has_room) else None


def _refusing_states(command: Command) -> tuple[DiskState, ...]:
    """Return the states of a disk in which it has no room for a command."""
    if isinstance(command, (CommitCommand, PrewriteCommand, StageCommand)) and command.values:
        adds_rows = any(value is not None for value in command.values)
    elif isinstance(command, LayChangesCommand):
        adds_rows = RowAction.PUT in command.actions or RowAction.INSERT in command.actions
    elif isinstance(command, LayBlockCommand):
        adds_rows = True
    else:
        return ()
    return _WITHOUT_ROOM_FOR_ROWS if adds_rows else _WITHOUT_ROOM_FOR_DELETIONS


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
    if 0 < context.liveness.supported_until(to) <= context.clock.now():
        return f"while store {to} does not answer"
    if context.slowness.is_peer_slow(to):
        return f"while store {to} is slow"
    return f"while the node of store {to} stops or drains" if to in context.stopping_peers else None


def _can_write(context: StoreContext, store: StoreId | None) -> bool:
    return store is not None and store not in context.disk_health.peers and context.liveness.supported_until(store) > context.clock.now()
