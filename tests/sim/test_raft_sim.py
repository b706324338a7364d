"""Short runs of the Raft simulation, which must also see rare events and find planted faults."""

from collections import Counter
from dataclasses import dataclass

import pytest

from dsdb.raft.messages import HardState, Message, ReplicaId, VoteReply
from dsdb.raft.node import RaftNode
from dsdb.raft.state import Role
from tests.sim.raft_checker import Violation
from tests.sim.raft_sim import Simulation, simulate
from tests.sim.raft_world import Host, Rules

SEEDS = range(1, 41)
SECONDS = 12.0

AT_LEAST = {
    "acknowledged": 1500,
    "appends deferred": 100,
    "committed first by a follower": 25,
    "crash": 400,
    "joint entered": 10,
    "leader elected": 200,
    "lease checked": 20000,
    "log compacted": 300,
    "log truncated": 15,
    "membership applied": 150,
    "membership proposed": 50,
    "message doubled": 2000,
    "message late": 1000,
    "message lost": 20000,
    "message muted": 3000,
    "newcomer led a returning follower": 3,
    "one-way partition": 25,
    "partition": 60,
    "read confirmed": 200,
    "snapshot installed": 50,
    "stale sync reported": 5,
    "support renewed": 400,
    "swap proposed": 2,
    "tick spared": 10000,
    "transfer": 15,
    "usurped by cut": 30,
    "usurped by mute": 30,
    "usurped by restart": 30,
    "usurped by transfer": 30,
    "write lost in a crash": 150,
}


def test_properties_hold_under_faults_and_rare_events_happen() -> None:
    counts: Counter[str] = Counter()
    for seed in SEEDS:
        counts.update(simulate(seed, SECONDS).counts)
        if not (too_few := {name: counts[name] for name, least in AT_LEAST.items() if counts[name] < least}):
            break
    assert not too_few, too_few


class DelayedVote(Simulation):
    """Pauses the first candidate that gets a vote, until the leader of a later term has committed.  Then the vote arrives."""

    vote: VoteReply | None = None

    def _is_paused(self, host: Host) -> bool:
        if self.vote is None or self._is_healed:
            return False
        return host.replica == self.vote.to and max(self.checker._commits, default=0) <= self.vote.term

    def _deliver(self, host: Host, message: Message) -> None:
        if self.vote is None and isinstance(message, VoteReply) and host.node.role is Role.CANDIDATE:
            self.vote = message
        if not self._is_paused(host):
            super()._deliver(host, message)
        elif isinstance(message, VoteReply):
            self._after(1, lambda: host.node and self._deliver(host, message))

    def _tick(self, host: Host, incarnation: int) -> None:
        if self._is_paused(host):
            self._after(10, lambda: self._tick(host, incarnation))
        else:
            super()._tick(host, incarnation)


def test_a_delayed_vote_may_elect_the_leader_of_an_old_term() -> None:
    for seed in SEEDS:
        (simulation := DelayedVote(seed)).run(SECONDS)
        if (terms := list(simulation.checker._leaders)) != sorted(terms):
            return
    pytest.fail("all leaders were elected in the order of their terms")


# --- planted faults -----------------------------------------------------------------------------------------------------------------------


class ForgetsVote(RaftNode):
    """Term and vote do not reach the disk."""

    def _hard_state(self) -> HardState:
        return HardState(term=super()._hard_state().term, commit=self.commit)


class CountsStaleSync(RaftNode):
    """A fsync completion counts although the log was truncated since."""

    def synced(self, index: int, generation: int) -> bool:
        return super().synced(min(index, self.log.last_index), self.log.generation)


class CountsOldTerms(RaftNode):
    """Entries of earlier terms commit by counting."""

    def _is_own_term(self, index: int) -> bool:
        return True


class CountsLearners(RaftNode):
    """Learners count towards the commit quorum."""

    def _track_members(self) -> None:
        super()._track_members()
        self._incoming = self._incoming + tuple([progress for progress in self._peers if progress.is_learner])


class CountsUnsynced(RaftNode):
    """The leader counts its own entries before its disk has them."""

    def _own_log_synced(self) -> None:
        if (own := self._progress.get(self.replica)) is not None:
            own.match = self.log.last_index
            self._advance_commit()


class VotesWhilePromised(RaftNode):
    """A replica votes and campaigns while it supports a leader."""

    def _must_not_vote(self) -> bool:
        return self._is_barred


class TrustsOldMembership(RaftNode):
    """A follower takes its leader for removed by a membership from before that leader's election."""

    def _has_left(self, leader: ReplicaId) -> bool:
        return leader in self.membership.learners or super()._has_left(leader)


class HandsOverWithoutSteppingDown(RaftNode):
    """The leader does not step down after it has told another replica to campaign."""

    def _become_follower(self, term: int, leader: ReplicaId) -> None:
        if self._transfer_to and term == self.term:
            self._transfer_to = ReplicaId(0)
        else:
            super()._become_follower(term, leader)


class ReadsWithoutRound(RaftNode):
    """Read index answers without a heartbeat round."""

    def _release_reads(self) -> None:
        for progress in self._peers:
            progress.acked_round = self._round + 1
        super()._release_reads()


class IgnoresOutgoingVoters(RaftNode):
    """A joint configuration commits with a majority of the incoming voters only."""

    def _track_members(self) -> None:
        super()._track_members()
        self._outgoing = []


class AnnouncesUnsynced(RaftNode):
    """The leader tells a follower that entries are durable before its disk has them."""

    def announce_durable(self, to: ReplicaId) -> None:
        super().announce_durable(to)
        self._send_durable(self.log.last_index)


class AnnouncesWithoutQuorum(RaftNode):
    """Any follower commits what it and its leader have synced, also a learner or one of five voters."""

    def _is_quorum_with(self, other: ReplicaId) -> bool:
        return other in self._progress


class FollowerCountsUnsynced(RaftNode):
    """A follower commits what its leader has synced before its own disk has it."""

    def _commit_durable(self, term: int, leader_index: int) -> bool:
        return self.commit < leader_index and self.log.matches(leader_index, term) and self.log.commit_to(leader_index)


@dataclass(frozen=True)
class Mutant:
    name: str
    rules: Rules
    seed: int  # the first seed that finds it
    note: str = ""

    @property
    def does(self) -> str:
        """Say what it does."""
        return self.note or self.rules.node_class.__doc__ or ""


MUTANTS = (
    Mutant("vote not persisted", Rules(node_class=ForgetsVote), 299),
    Mutant("stale sync counted", Rules(node_class=CountsStaleSync), 33),
    Mutant("old terms commit by counting", Rules(node_class=CountsOldTerms), 2),
    Mutant("learners counted", Rules(node_class=CountsLearners), 2),
    Mutant("unsynced counted", Rules(node_class=CountsUnsynced), 2),
    Mutant("votes while promised", Rules(node_class=VotesWhilePromised), 13),
    Mutant("old membership trusted", Rules(node_class=TrustsOldMembership), 74),
    Mutant("hands over without stepping down", Rules(node_class=HandsOverWithoutSteppingDown), 1),
    Mutant("reads without a round", Rules(node_class=ReadsWithoutRound), 25),
    Mutant("outgoing voters ignored", Rules(node_class=IgnoresOutgoingVoters), 2),
    Mutant("unsynced announced", Rules(node_class=AnnouncesUnsynced), 1),
    Mutant("announced without a quorum", Rules(node_class=AnnouncesWithoutQuorum), 1),
    Mutant("follower counts unsynced", Rules(node_class=FollowerCountsUnsynced), 1),
    Mutant("acknowledged before the sync", Rules(acks_after_sync=False), 1, "Replicas send acknowledgements before their disk has synced"),
    Mutant("no sitting out after a restart", Rules(sits_out=False), 1, "A restarted host votes before its old promises have expired"),
    Mutant("support renewed silently", Rules(renews_support=False), 8, "A leader does not learn that support has lapsed and begun anew"),
)
SEEDS_MAX = 100


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_planted_fault_is_found(mutant: Mutant) -> None:
    # A change of the core changes the runs.  Then one of the next seeds finds the fault.
    for seed in range(mutant.seed, mutant.seed + SEEDS_MAX):
        try:
            simulate(seed, SECONDS, mutant.rules)
        except Violation:
            return
    pytest.fail(f"not found within {SEEDS_MAX} seeds")


def test_a_pre_candidate_may_commit_what_is_durable_at_its_former_leader() -> None:
    assert simulate(952944578, 20.0).counts["committed first by a pre_candidate"]
