"""The state that all roles of a replica share: term and vote, log, membership, and effects that `ready()` has not returned yet.

The classes of the core, each a subclass of the next:

    node         public calls, dispatch, Ready
    election     votes, campaigns, transfers
    leading      replication, heartbeats, reads and quorum at the leader
    following    log and snapshots at a follower
    state        this file

Invariants:
- Every change of term or vote marks the hard state for writing, and invalidates earlier durability marks (`RaftLog.generation`).
- `followed` survives a change of term.  It changes only when this replica acknowledges another leader, or learns that the followed leader
  no longer leads, or that its store has restarted.
"""

import random

from dsdb.raft.log import RaftLog
from dsdb.raft.messages import NO_REPLICA, HardState, Message, ReplicaId, TimeoutNow
from dsdb.raft.progress import Progress
from dsdb.raft.raft_config import RaftConfig
from dsdb.raft.ready import ReadState, Role
from dsdb.raft.send_window import GroupWindows
from dsdb.raft.storage import LogStorage


class RaftState:
    """The fields of a replica, and the transitions that all roles share."""

    def __init__(self, replica: ReplicaId, config: RaftConfig, storage: LogStorage, chance: random.Random, tail_bytes_max: int = 0) -> None:
        """tail_bytes_max: how much of the log may stay in memory after it was applied."""
        hard, membership, applied = storage.initial_state()
        self.replica = replica
        self.config = config
        self.membership = membership  # as applied
        self.term = hard.term
        self.vote = hard.vote  # in this term
        self.role = Role.FOLLOWER
        self.leader = NO_REPLICA  # of this term, while known
        self.followed = NO_REPLICA  # the last acknowledged leader, which a promise of this replica's store may protect
        self.followed_term = 0  # term in which `followed` was last acknowledged
        self.deposed = NO_REPLICA  # the leader that this one has replaced without a transfer, when it last became leader
        self._last_leader = NO_REPLICA  # the last acknowledged leader, unless this replica has led since
        self.handed_over_term = 0  # the last term in which this replica led and then told a successor to campaign
        self.log = RaftLog(storage, commit=hard.commit, applied=applied, tail_bytes_max=tail_bytes_max)
        self.windows = GroupWindows()  # a store replaces them before the first call
        self._chance = chance
        self._leader_durable: tuple[int, int] | None = None  # term and index of the last `Durable`, until this log is durable as far

        # Elections.
        self._is_supported = False  # the promise to the store of `followed` holds
        self._is_barred = False  # a promise from before the last start may hold
        self._resigned_term = -1  # the last term in which this replica led and stepped down
        self._is_left_alone = False  # the change that is being applied makes this follower the only voter
        self._early_timeout: TimeoutNow | None = None  # it came before a committed change of membership was applied
        self._votes: dict[ReplicaId, bool] = {}  # answers to the present campaign
        self._is_campaign_transfer = False  # the former leader requested this campaign, or is this replica
        self._elapsed = 0  # ticks since the leader was heard (follower), the campaign began (candidate), the quorum was checked (leader)
        self._timeout = 0  # ticks until the next campaign
        self._draw_timeout()

        # Leading. Empty for other roles.
        self._progress: dict[ReplicaId, Progress] = {}  # of every member, this replica included
        self._peers: tuple[Progress, ...] = ()  # the same without this replica, sorted
        self._incoming: tuple[Progress, ...] = ()  # of the voters
        self._outgoing: tuple[Progress, ...] = ()  # of the outgoing voters
        self._first_own_index = 0  # index of the first entry of the leader's own term
        self._pending_membership = 0  # no change is proposed before this index is applied
        self._membership_commit = 0  # the commit index when this replica, as leader, last adopted a membership
        self._uncommitted_bytes = 0  # of own proposals
        self._deferred_commit: int | None = None  # the commit index when Appends were deferred; None while none are
        self._has_deferred = False  # since heartbeats were last due
        self._deferred_bytes = 0  # of the entries proposed since then
        self._durable_wanted: tuple[tuple[ReplicaId, int], ...] = ()  # followers that get a `Durable` once an index is durable here
        self._transfer_to = NO_REPLICA
        self._is_departing = False  # this leader is no longer a voter, but not all voters know it yet
        self._heartbeat_elapsed = 0  # ticks
        self._round = 0  # of heartbeats in this term
        self._reads: tuple[tuple[int, int, bytes], ...] = ()  # (round that confirms it, index, context), in order
        self._reads_waiting: tuple[bytes, ...] = ()  # contexts that wait for the first own entry to commit

        # Effects that `ready()` has not returned yet.  Tuples, here and above, because eight empty lists would be most of an idle group's
        # memory.
        self._messages: tuple[Message, ...] = ()
        self._after_sync: tuple[Message, ...] = ()
        self._read_states: tuple[ReadState, ...] = ()
        self._is_hard_dirty = False
        self._hard_commit = hard.commit  # the commit index last returned for writing
        self._is_role_dirty = False
        self._appends_due = False
        self._heartbeats_due = False

    @property
    def commit(self) -> int:
        """The highest index known to be committed."""
        return self.log.commit

    def _draw_timeout(self) -> None:
        """Draw a new random election timeout, so that two campaigns seldom collide twice."""
        ticks = self.config.election_ticks
        self._timeout = ticks + self._chance.randrange(ticks)

    def _set_hard(self, term: int, vote: ReplicaId) -> None:
        """Set term and vote.  They must be durable before any message that depends on them is sent."""
        self.term = term
        self.vote = vote
        self._is_hard_dirty = True
        self.log.generation += 1

    def _become_follower(self, term: int, leader: ReplicaId) -> None:
        """Become a follower in this term or a later one."""
        assert term >= self.term, f"term {self.term} cannot go back to {term}"
        if self.role is Role.LEADER:
            self._resign()
        if term > self.term:
            self._set_hard(term, NO_REPLICA)
        self.role = Role.FOLLOWER
        self.leader = leader
        self._votes = {}
        self._elapsed = 0
        self._draw_timeout()
        self._is_role_dirty = True
        if leader != NO_REPLICA:
            self._follow(leader)

    def _follow(self, leader: ReplicaId) -> None:
        """Acknowledge a leader.  Assume that this store's promise to the leader's store holds, until the store reports otherwise."""
        self.followed_term, self._last_leader = self.term, leader
        if self._has_left(leader):
            self._unfollow()
        elif self.followed != leader:
            self.followed = leader
            self._is_supported = True
            self._is_role_dirty = True

    def _has_left(self, leader: ReplicaId) -> bool:
        """Whether the leader of `followed_term` is known to be no voter any more, so that it holds no lease and will step down soon.

        It was a voter when it was elected.  If an entry of its own term is applied here, the applied membership is newer than its election.
        Otherwise the membership may be from before it became a voter, and its lease may rest on this replica.
        """
        return not self.membership.is_voter(leader) and self.log.term(self.log.applied) >= self.followed_term

    def _unfollow(self) -> None:
        """Forget the followed leader, which no longer leads, so that a promise to its store protects nothing here."""
        if self.followed != NO_REPLICA:
            self.followed = NO_REPLICA
            self._is_supported = False
            self._is_role_dirty = True

    def _resign(self) -> None:
        """Clear the leader's state.  No replica becomes leader twice in one term, so this term's leadership is over."""
        self._resigned_term = self.term
        for _, _, context in self._reads:
            self._read_states += (ReadState(context=context, index=None),)
        for context in self._reads_waiting:
            self._read_states += (ReadState(context=context, index=None),)
        self._reads = ()
        self._reads_waiting = ()
        self._progress = {}
        self._peers = ()
        self._incoming = ()
        self._outgoing = ()
        self._deferred_commit = None
        self._durable_wanted = ()
        self._transfer_to = NO_REPLICA
        self._is_departing = False
        self._appends_due = False
        self._heartbeats_due = False
        self._unfollow()

    def _has_unapplied_membership(self) -> bool:
        """Whether a committed membership change is not applied yet.  A campaign would then ask the wrong voters."""
        index = self.log.applied + 1
        while index <= self.log.commit:
            entries = self.log.entries(index, self.log.commit + 1, self.config.apply_bytes_max)
            if any(entry.kind != 0 for entry in entries):
                return True
            index = entries[-1].index + 1
        return False

    def _hard_state(self) -> HardState:
        self._is_hard_dirty = False
        self._hard_commit = self.log.commit
        return HardState(term=self.term, vote=self.vote, commit=self.log.commit)
