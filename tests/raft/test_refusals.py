"""The Raft core refuses wrong calls, and ignores messages that are stale or meant for others."""

import pytest

from dsdb.raft.joint_consensus import apply_change, check_change
from dsdb.raft.messages import Durable, Heartbeat, InstallSnapshot, Membership, MembershipChange, SnapshotMetadata, TimeoutNow, Vote
from dsdb.raft.raft_config import RaftConfig
from dsdb.raft.ready import Role
from tests.raft.script import Group


def led_group(*more: str) -> Group:
    """Return three voters and a learner, which replica 1 leads in term 1."""
    group = Group()
    for line in ("group voters=1,2,3 learners=4", "campaign 1", "settle", *more):
        group.run(line)
    return group


@pytest.mark.parametrize("values", [{"heartbeat_ticks": 10}, {"append_bytes_max": 0}])
def test_settings_that_cannot_work_are_refused(values: dict[str, int]) -> None:
    with pytest.raises(ValueError, match=f"{next(iter(values))} must be"):
        RaftConfig(**values)


@pytest.mark.parametrize(
    ("membership", "change", "reason"),
    [
        (Membership(voters=(1,)), MembershipChange(leave_joint=True), "nothing to leave"),
        (Membership(voters=(1,), voters_outgoing=(2, 3)), MembershipChange(add_voters=(4,)), "must be left before"),
        (Membership(voters=(1,), learners=(2,)), MembershipChange(add_learners=(2,)), "as learners: they are"),
    ],
)
def test_a_change_that_does_not_fit_changes_nothing(membership: Membership, change: MembershipChange, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        check_change(membership, change)
    assert apply_change(membership, change) == membership


def test_wrong_calls_have_no_effect() -> None:
    leader, follower, *_ = led_group().nodes.values()
    before = leader.status()
    with pytest.raises(ValueError, match="a proposal needs data"):
        leader.propose(b"")
    leader.forget_leader()
    leader.report_alive(9)
    assert not follower.read_index(b"read")
    assert (leader.status(), leader.has_ready, follower.has_ready) == (before, False, False)


def test_messages_for_others_and_of_old_terms_change_nothing() -> None:
    follower = led_group().nodes[2]
    before = follower.status()
    follower.step(Heartbeat(to=3, sender=1, term=7, commit=0))
    follower.step(Durable(to=2, sender=3, term=0, index=9))
    follower.step(InstallSnapshot(to=2, sender=3, term=0, snapshot=SnapshotMetadata(index=9, term=1, membership=before.membership)))
    assert follower.status() == before
    assert [(reply.to, reply.term, reply.rejected) for reply in follower.ready().messages_after_sync] == [(3, 1, True)]


def test_a_snapshot_of_entries_that_the_log_has_only_commits_them() -> None:
    follower = led_group("propose 1 a", "turn 1", "deliver 1>2", "turn 2", "sync 2").nodes[2]
    follower.step(InstallSnapshot(to=2, sender=1, term=1, snapshot=SnapshotMetadata(index=2, term=1, membership=follower.membership)))
    ready = follower.ready()
    assert (ready.snapshot, [entry.data for entry in ready.committed]) == (None, [b"a"])


def test_a_transfer_from_a_term_that_was_missed_takes_effect() -> None:
    leader, follower, _, learner = led_group().nodes.values()
    for node in (follower, learner):
        node.step(TimeoutNow(to=node.replica, sender=3, term=2))
    assert [(node.role, node.term) for node in (follower, learner)] == [(Role.CANDIDATE, 3), (Role.FOLLOWER, 2)]
    leader.step(Vote(to=1, sender=2, term=3, last_index=1, last_term=1, transfer=True))
    assert (leader.role, leader.term, leader.vote) == (Role.FOLLOWER, 3, 2)
