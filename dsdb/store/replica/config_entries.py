"""Apply CONFIG entries: the Raft core adopts a membership, and the range the matching descriptor."""

import msgspec

from dsdb.kv.descriptor import RangeDescriptor, ReplicaKind
from dsdb.raft.messages import Entry, MembershipChange, ReplicaId, decode_config_entry
from dsdb.storage.engine.port import WriteBatch
from dsdb.store.replica.replica import Replica
from dsdb.store.state.commands import BecomeOnlyMemberCommand, ChangeReplicasCommand, Command, decode_command
from dsdb.store.state.merging import is_frozen
from dsdb.store.state.state_machine import Result
from dsdb.store.state.stored_state import META

JUMP = 1_000
"""Added to generation and next replica id when a replica becomes the only member: lost members may have used the next ones."""


def apply_config_entry(replica: Replica, batch: WriteBatch, entry: Entry) -> Result:
    """Apply a membership change.  If its descriptor no longer fits the range, every replica refuses it, and the entry changes nothing."""
    config = decode_config_entry(entry.data)
    command: Command | None = decode_command(config.context) if config.context else None
    if isinstance(command, BecomeOnlyMemberCommand):
        return _apply_alone(replica, batch, entry, command)
    machine, change = replica.machine, config.change
    if command is not None:
        assert isinstance(command, ChangeReplicasCommand), command
        if command.generation != machine.descriptor.generation or is_frozen(machine.state):
            command, change = None, MembershipChange()
    membership = replica.raft.apply_membership(change)
    descriptor = machine.descriptor
    if command is not None:
        descriptor = command.descriptor
    elif machine.state.membership.is_joint and not membership.is_joint:
        # The leader has left the joint configuration with an entry that carries no descriptor.
        descriptor = _leave_joint(descriptor)
    return machine.apply_change(batch, entry.index, entry.term, membership, descriptor)


def _leave_joint(descriptor: RangeDescriptor) -> RangeDescriptor:
    """Return a descriptor after its range has left a joint configuration."""
    replicas = tuple(
        msgspec.structs.replace(replica, kind=ReplicaKind.VOTER) if replica.kind is ReplicaKind.VOTER_INCOMING else replica
        for replica in descriptor.replicas
        if replica.kind is not ReplicaKind.VOTER_OUTGOING
    )
    return msgspec.structs.replace(descriptor, generation=descriptor.generation + 1, replicas=replicas)


def _apply_alone(replica: Replica, batch: WriteBatch, entry: Entry, command: BecomeOnlyMemberCommand) -> Result:
    """Make one replica the only member of its range (`quorum_recovery`)."""
    before, machine = replica.descriptor, replica.machine
    after = msgspec.structs.replace(
        before,
        generation=before.generation + JUMP,
        replicas=(command.replica,),
        next_replica_id=ReplicaId(max(before.next_replica_id, command.replica.replica_id + 1) + JUMP),
    )
    batch.delete(META, replica.keys.departing)
    membership = replica.raft.become_only_member()
    mark = max(machine.state.mark, command.mark)
    return machine.apply_change(batch, entry.index, entry.term, membership, after, mark)
