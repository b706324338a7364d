"""Planted faults in the rules of Raft, which the simulation of one group must find: `make mutants`."""

from dataclasses import dataclass

from dsdb.raft.messages import HardState, ReplicaId
from dsdb.raft.node import RaftNode
from tests.sim.raft.raft_world import Rules

SECONDS = 12.0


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
