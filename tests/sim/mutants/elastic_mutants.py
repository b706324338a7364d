"""Planted faults in Raft snapshots, membership and repair, that the protocol simulator must find on four hosts: `make mutants`.

Not here, because the faults of `protocol_members` do not show them within seconds: a split that loses outcomes or intents, learners that
count towards a quorum, and a joint configuration that needs only one majority.
"""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from dsdb.coordinator.decommission import Decommissions
from dsdb.kv.requests import ChangeReplicasRequest
from dsdb.raft.leading import Leading
from dsdb.store import store
from dsdb.store.maintenance import consistency_check
from dsdb.store.maintenance.range_checksum import Judgement
from dsdb.store.maintenance.replica_repair import ReplicaRepair
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.range_changes.replica_changes import MembershipChanges
from dsdb.store.replica.replica import Replica
from dsdb.store.snapshots import receiver
from dsdb.store.snapshots.receiver import put_end
from dsdb.store.state import chunks
from dsdb.store.state.stored_state import ReplicaKeys, read_installing
from tests.sim.mutants.node_mutants import _snapshots_without
from tests.sim.mutants.protocol_mutants import Mutant
from tests.sim.protocol.protocol_coordinated import RETIRING, SINGLE
from tests.sim.protocol.protocol_members import DEPARTURE

# ---- Raft snapshots ----


def snapshots_lack_records(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot lacks the transaction records."""
    _snapshots_without(patch, chunks.RECORDS)


def snapshots_lack_outcomes(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot lacks the outcomes of one-range commits (rule 25)."""
    _snapshots_without(patch, chunks.OUTCOMES)


def snapshots_are_not_summed(patch: pytest.MonkeyPatch) -> None:
    """The receiver checks no checksum of a Raft snapshot."""

    patch.setattr(chunks, "zlib", SimpleNamespace(crc32=lambda body: 0))


def snapshots_leave_what_was_there(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot is installed over the replica's old rows without deleting them."""
    patch.setattr(receiver, "clear_keys", lambda batch, span: None)


def installations_are_not_repeated(patch: pytest.MonkeyPatch) -> None:
    """A restarted store does not finish an installation that a crash interrupted, so part of a Raft snapshot is in place."""

    def forget(engine: Any, range_ids: Any) -> None:
        for range_id in range_ids:
            if read_installing(engine, ReplicaKeys(range_id)) is not None:
                batch = engine.new_batch()
                put_end(batch, ReplicaKeys(range_id), range_id)
                engine.write(batch)

    patch.setattr(store, "finish_installations", forget)


# ---- Membership ----


def removed_leaders_go_at_once(patch: pytest.MonkeyPatch) -> None:
    """A removed leader deletes its replica before the others know of the removal."""
    _removed_go_at_once(patch, lambda replica: replica.is_leader)


def removed_followers_go_at_once(patch: pytest.MonkeyPatch) -> None:
    """A removed follower deletes its replica at the first notice, while voters that do not know of the removal may need its vote."""
    patch.setattr(Replica, "can_be_destroyed", property(lambda self: bool(self.removal_notices)))
    _removed_go_at_once(patch, lambda replica: not replica.is_leader)


def _removed_go_at_once(patch: pytest.MonkeyPatch, whom: Callable[[Any], bool]) -> None:
    apply_config = RaftLoop._apply_config

    def gone(self: RaftLoop, replica: Any, entry: Any) -> None:
        apply_config(self, replica, entry)
        if whom(replica) and not replica.is_destroyed and replica.descriptor.replica(replica.replica_id) is None:
            self._after_write.append(self._events.on_removed(replica, self._batch))

    patch.setattr(RaftLoop, "_apply_config", gone)


def joint_changes_are_not_left(patch: pytest.MonkeyPatch) -> None:
    """A range never leaves a joint configuration."""
    patch.setattr(Leading, "_leave_joint_when_due", lambda self: None)


def replacements_come_last(patch: pytest.MonkeyPatch) -> None:
    """A replacement removes the old replica before it adds the new one."""
    change = MembershipChanges._change

    async def removed_first(self: MembershipChanges, replica: Any, request: ChangeReplicasRequest) -> Any:
        if request.add and request.remove:
            await self._finish_change(replica, [], list(request.remove))
            request = msgspec.structs.replace(request, remove=())
        return await change(self, replica, request)

    patch.setattr(MembershipChanges, "_change", removed_first)


# ---- Damage ----


def damage_is_only_told(patch: pytest.MonkeyPatch) -> None:
    """A damaged replica is reported but stays in service."""
    patch.setattr(ReplicaRepair, "quarantine", lambda self, replica, reason: None)


def the_minority_is_right(patch: pytest.MonkeyPatch) -> None:
    """When replicas differ, the majority is taken out of service."""
    judge = consistency_check.judge

    def inverted(voters: int, digests: Any) -> Judgement:
        judged = judge(voters, digests)
        others = tuple(sorted(set(digests) - set(judged.wrong)))
        return Judgement(others, is_undecided=False) if judged.wrong else judged

    patch.setattr(consistency_check, "judge", inverted)


def checks_leave_out_values(patch: pytest.MonkeyPatch) -> None:
    """The consistency check compares keys but not values."""
    add = consistency_check.RangeChecksum._add
    patch.setattr(consistency_check.RangeChecksum, "_add", lambda self, what, keys, values: add(self, what, keys, [b""] * len(values)))


def damaged_replicas_are_not_replaced(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder does not replace a replica that is reported as damaged."""
    patch.setattr(ReplicaRepair, "_on_damage_notice", lambda self, sender, notice: None)


# ---- Decommissioning ----


def silent_ranges_confirm(patch: pytest.MonkeyPatch) -> None:
    """A range that does not answer counts as one that does not need a leaving node."""
    ask = Decommissions._ask

    async def trusting(self: Decommissions, node_id: Any, key: bytes, known: Any) -> Any:
        answer = await ask(self, node_id, key, known)
        return known if isinstance(answer, str) and "no leaseholder" in answer else answer

    patch.setattr(Decommissions, "_ask", trusting)


def leaving_nodes_get_votes(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder obeys a late request to add a replica on a decommissioned node."""

    async def accept(self: MembershipChanges, request: ChangeReplicasRequest) -> None:
        pass

    patch.setattr(MembershipChanges, "_check_staying", accept)


def removals_are_told_before_the_sync(patch: pytest.MonkeyPatch) -> None:
    """A removed replica is told so, and deleted, while a power failure can still undo its removal."""

    def at_once(self: RaftLoop, to: Any, notice: Any) -> None:
        self.outbox.add([(to, notice)])
        self.schedule()

    patch.setattr(RaftLoop, "tell_removed", at_once)


SNAPSHOTS = ("snapshots", "members")
MEMBERS = ("members", "transfer")
MUTANTS = (
    Mutant(snapshots_lack_records, (*SNAPSHOTS, "orphan"), ("lists", "bank"), seconds=40.0),
    Mutant(snapshots_lack_outcomes, SNAPSHOTS, seconds=40.0),
    Mutant(snapshots_are_not_summed, SNAPSHOTS, seconds=40.0),
    Mutant(installations_are_not_repeated, SNAPSHOTS, seconds=40.0),
    Mutant(snapshots_leave_what_was_there, SNAPSHOTS, seconds=40.0),
    Mutant(removed_leaders_go_at_once, MEMBERS, seconds=40.0),
    Mutant(removed_followers_go_at_once, (DEPARTURE,), seconds=40.0),
    Mutant(joint_changes_are_not_left, MEMBERS, seconds=40.0),
    Mutant(replacements_come_last, MEMBERS, seconds=40.0),
    Mutant(silent_ranges_confirm, (RETIRING, SINGLE)),
    Mutant(leaving_nodes_get_votes, (RETIRING,)),
    Mutant(removals_are_told_before_the_sync, (SINGLE,)),
    Mutant(damage_is_only_told, ("damage",), seconds=40.0),
    Mutant(the_minority_is_right, ("damage",), seconds=40.0),
    Mutant(checks_leave_out_values, ("damage",), seconds=40.0),
    Mutant(damaged_replicas_are_not_replaced, ("damage",), seconds=40.0),
)
