"""Recovery of a range that has lost its quorum for good: one of the surviving replicas becomes its only member.

    log of the survivor    │ applied │ in the log, perhaps not committed │ BecomeOnlyMemberCommand │
                                       └── all of this now counts as committed ────────────────────┘─▶ only member ─▶ leader ─▶ replicated

Only an operator can know that the other replicas never return, so this happens on request only (`dsdb debug recover`).

Invariants:
- The command is an entry of the survivor's own log, written together with the hard state that commits it.  After a crash, either both exist
  or neither.
- A replica refuses if its range has a leader, if it is damaged, or if its log has changed since the operator looked at it.
- Generations and replica ids skip some numbers, because the lost replicas may have used the next ones.  None is ever used twice.
- Entries that only the lost replicas had are lost.  The caller must make sure that those replicas never rejoin the cluster.
"""

import logging

import msgspec

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import NodeId, RangeId
from dsdb.raft.messages import ConfigEntry, MembershipChange
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import BecomeOnlyMemberCommand, encode_command

log = logging.getLogger("dsdb.store")


class ReplicaState(msgspec.Struct, frozen=True, array_like=True, kw_only=True):
    """A replica on this store, for the choice among survivors."""

    descriptor: RangeDescriptor
    replica: ReplicaDescriptor
    last_term: int
    """Term of its last log entry."""
    last_index: int
    """Index of its last log entry."""
    applied: int
    complete_ts: Timestamp
    """The replica has everything that was ever written at or below this timestamp."""
    size_bytes: int
    is_led: bool
    """A replica somewhere serves the range."""
    damage: str
    """Why the replica is out of service, or empty."""


class QuorumRecovery:
    """One for each store."""

    def __init__(self, node_id: NodeId, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop) -> None:
        self._node_id = node_id
        self._context = context
        self._replicas = replicas
        self._loop = loop

    def states(self) -> list[ReplicaState]:
        """Return the state of each replica here, by range."""
        return [self._state(self._replicas[range_id]) for range_id in sorted(self._replicas)]

    def _state(self, replica: Replica) -> ReplicaState:
        descriptor, raft_log = replica.descriptor, replica.raft.log
        member = descriptor.replica(replica.replica_id) or self._member(replica)
        return ReplicaState(
            descriptor=descriptor,
            replica=member,
            last_term=raft_log.last_term,
            last_index=raft_log.last_index,
            applied=replica.machine.applied.index,
            complete_ts=replica.resolved_ts(),
            size_bytes=replica.machine.applied.size_bytes,
            is_led=self._is_led(replica),
            damage=replica.damage or ("" if replica.is_readable else "its data is incomplete"),
        )

    def _is_led(self, replica: Replica) -> bool:
        if replica.is_leader:
            return replica.holds_lease(self._context.clock.now())
        leader = replica.leader_store
        return leader is not None and self._context.liveness.promises(leader)

    def _member(self, replica: Replica) -> ReplicaDescriptor:
        # The replica was removed from its range, so no descriptor has it, but it may be the only survivor.
        return ReplicaDescriptor(replica.replica_id, self._node_id, self._context.store_id)

    def read_stale(self, range_id: RangeId, span: Span, view: View) -> list[tuple[bytes, bytes]]:
        """Read from the replica here, without a lease.  Empty if there is no replica.  Raises StorageError."""
        replica = self._replicas.get(range_id)
        if replica is None:
            return []
        return [row for keys, values in replica.rows.scan(span, view) for row in zip(keys, values)]

    def become_only_member(self, range_id: RangeId, last_term: int, last_index: int, mark: Timestamp) -> None:
        """Make the replica here the only member of its range.  It is durable, and serves the range, a moment later.

        last_term, last_index: end of its log when it was chosen.  mark: for the system range, the oracle issues no timestamp below it.
        Raises KvError(InvalidRequest).
        """
        replica = self._replicas.get(range_id)
        if replica is None:
            raise KvError(InvalidRequest(f"range {range_id} has no replica on this node"))
        state = self._state(replica)
        if state.is_led:
            raise KvError(InvalidRequest(f"range {range_id} is served: it has a quorum"))
        if state.damage:
            raise KvError(InvalidRequest(f"the replica of range {range_id} cannot be used: {state.damage}"))
        if (state.last_term, state.last_index) != (last_term, last_index):
            raise KvError(InvalidRequest(f"range {range_id} has changed since its replicas were listed"))
        log.warning("range %d: replica %d becomes the only member, at an operator's request", range_id, replica.replica_id)
        command = BecomeOnlyMemberCommand(msgspec.structs.replace(state.replica, kind=ReplicaKind.VOTER), mark)
        replica.raft.commit_without_quorum(ConfigEntry(change=MembershipChange(), context=encode_command(command)))
        self._loop.mark(range_id)
