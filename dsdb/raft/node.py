"""One replica's Raft state machine: the public class `RaftNode`.

The store calls methods such as `step`, `tick` and `propose`.  Then, once per turn of its loop, it takes the effects with `ready()` and
carries them out in the order that `Ready` states.

Invariants:
- No call blocks.  No call has an effect outside this object until `ready()` returns that effect.
- Stale, unknown and untimely messages are ignored.  An AssertionError means that a peer or a disk broke the protocol: two leaders in one
  term, a committed entry replaced, or an acknowledged entry lost.  The store then stops the replica.
- A quiet group needs no ticks.  All calls work without them, except that elections, retries of lost messages and check-quorum wait for a
  tick.

Not here: the roles (`following`, `leading`, `election`).
"""

from collections.abc import Callable

from msgspec.structs import replace

from dsdb.raft.election import Election
from dsdb.raft.joint_consensus import check_change
from dsdb.raft.messages import (
    NO_REPLICA,
    Append,
    AppendReply,
    ConfigEntry,
    Durable,
    EntryKind,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    Membership,
    MembershipChange,
    Message,
    ReplicaId,
    SnapshotMetadata,
    TimeoutNow,
    Vote,
    VoteReply,
    encode_config_entry,
)
from dsdb.raft.ready import Ready, Role, RoleChange
from dsdb.raft.status import ProgressState, ProgressStatus, Status

_HANDLERS: dict[type, str] = {
    Append: "_on_append",
    AppendReply: "_on_append_reply",
    Durable: "_on_durable",
    Heartbeat: "_on_heartbeat",
    HeartbeatReply: "_on_heartbeat_reply",
    InstallSnapshot: "_on_install_snapshot",
    TimeoutNow: "_on_timeout_now",
    Vote: "_on_vote",
    VoteReply: "_on_vote_reply",
}
"""Names of the handlers by message type.  Bound methods would cost each of the many groups ten objects in a reference cycle."""
SUPPORTED_TIMEOUTS = 6
"""Election timeouts for which a leader waits for replies from stores that support it."""


class RaftNode(Election):
    """One replica's part in the consensus of its group.

    Attributes to read: `replica`, `role`, `term`, `leader` (NO_REPLICA while unknown), `membership` (as applied), `commit`, and `followed`,
    the last leader that this replica acknowledged.  `followed` survives a change of term: a promise of this store may still protect that
    leader, and `set_leader_supported` refers to it.  It is NO_REPLICA after a start, when `set_votes_barred` covers the earlier promises.
    """

    # --- input ------------------------------------------------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Handle a message to this replica.  Ignore it if it is stale, unknown or untimely."""
        if message.to != self.replica:
            return
        kind = type(message)
        if message.term != self.term and kind in _OWN_TERM_ONLY:
            if message.term < self.term:
                return
            # A granted pre-vote carries the term that the candidate asked about.  Any other reply from a newer term deposes this leader or
            # candidate.
            if not (isinstance(message, VoteReply) and message.pre and message.granted):
                self._become_follower(message.term, NO_REPLICA)
                if kind is not TimeoutNow:
                    return
        getattr(self, _HANDLERS[kind])(message)
        if (self._transfer_to != NO_REPLICA or self._is_departing) and self.role is Role.LEADER:
            self._hand_over_when_due()

    def tick(self, is_supported: bool = False) -> None:
        """Count one interval for the election timeout, heartbeats, check-quorum and the time limit of a transfer.

        is_supported: the stores of a quorum support this leader.  It then waits longer for their replies, which follow their syncs.
        """
        self._elapsed += 1
        if self.role is Role.LEADER:
            self._tick_leader(is_supported)
        elif self._elapsed >= self._timeout:
            self._elapsed = 0
            self._draw_timeout()
            if self._must_not_vote() or not self._may_campaign():
                self.seek_leader()
            else:
                self._pre_campaign()

    def _tick_leader(self, is_supported: bool) -> None:
        self._heartbeat_elapsed += 1
        if self._elapsed >= self.config.election_ticks:
            self._transfer_to = NO_REPLICA
            if self._has_active_quorum():
                self._elapsed = 0
                for progress in self._peers:
                    progress.is_recently_active = False
                self._leave_joint_when_due()
            elif not is_supported or self._elapsed >= SUPPORTED_TIMEOUTS * self.config.election_ticks:
                self._elapsed = 0
                self._become_follower(self.term, NO_REPLICA)
                return
        if self._heartbeat_elapsed >= self.config.heartbeat_ticks:
            self._heartbeat_elapsed = 0
            self._heartbeat_idle()

    def seek_leader(self) -> None:
        """Send pre-votes only to find the current leader, from a replica that knows none and may not campaign.

        A leader answers a member's pre-vote with a heartbeat.  A removed former leader also sends them, because voters that missed the
        removal would otherwise keep their votes for it as long as its store lives.
        """
        is_concerned = self.replica in self.membership.members() or self._resigned_term >= 0
        if self.leader == NO_REPLICA and self.role is Role.FOLLOWER and is_concerned:
            self._is_campaign_transfer = False
            self._ask_votes(pre=True)

    def propose(self, data: bytes) -> tuple[int, int] | None:
        """Append a command to the leader's log and return its (index, term).

        Returns None if this replica is not the leader, is transferring leadership, or has too much uncommitted data.  The command is
        committed when `Ready.committed` contains an entry with this index *and* term.  If that index appears with another term, the command
        will never commit.
        Raises ValueError on empty data, which marks the first entry of a leader's term.
        """
        if not data:
            raise ValueError("a proposal needs data: empty entries are the leader's own")
        if self.role is not Role.LEADER or self._transfer_to != NO_REPLICA or self._is_departing:
            return None
        if self._uncommitted_bytes and self._uncommitted_bytes + len(data) > self.config.uncommitted_bytes_max:
            return None
        return self._append_own(EntryKind.NORMAL, data)

    def propose_membership(self, change: MembershipChange, context: bytes = b"") -> tuple[int, int] | None:
        """Propose a membership change as a CONFIG entry and return its (index, term).

        Returns None if this replica is not the leader or is transferring leadership.  Also returns None while an earlier change is not
        applied or the membership is joint, because only one change runs at a time.  The leader leaves a joint membership with another
        CONFIG entry, which has an empty context.
        Raises ValueError if the change does not fit the current membership.
        """
        if self.role is not Role.LEADER or self._transfer_to != NO_REPLICA or self._is_departing:
            return None
        if self.log.applied < self._pending_membership or (self.membership.is_joint and not change.leave_joint):
            return None
        check_change(self.membership, change)
        entry = ConfigEntry(change=change, context=context)
        self._pending_membership, term = self._append_own(EntryKind.CONFIG, encode_config_entry(entry))
        return self._pending_membership, term

    def apply_membership(self, change: MembershipChange) -> Membership:
        """Apply a change at its place in the log.  Return the membership to store with the applied state and in snapshots.

        Call it for every CONFIG entry of `Ready.committed`, in order, before reporting the entry as applied.  Pass the entry's change, or
        an empty `MembershipChange()` if the store rejected the command in its context.  That rejection must be the same on every replica.
        A leader that is no longer a voter refuses proposals.  It steps down once a quorum of the voters knows of the change, so keep it
        running until then.
        """
        self._adopt_membership(change)
        self._is_left_alone = self.role is Role.FOLLOWER and self.membership.voters == (self.replica,) and not self.membership.is_joint
        return self.membership

    def commit_without_quorum(self, entry: ConfigEntry) -> None:
        """Commit the whole log and one more entry without a quorum.  When that entry is applied, the store calls `become_only_member`.

        This breaks all guarantees of Raft except that entries applied here stay.  Use it only if the majority of the group is lost and can
        never return.
        """
        self._become_follower(self.term + 1, NO_REPLICA)
        self._append_own(EntryKind.CONFIG, encode_config_entry(entry))
        self.log.commit_to(self.log.last_index)

    def become_only_member(self) -> Membership:
        """Make this replica the only member.  Return the membership to store, as `apply_membership` does."""
        self._adopt(Membership(voters=(self.replica,)))
        return self.membership

    def campaign(self, *, is_new: bool = False) -> None:
        """Start a pre-vote now, if this replica is a voter, has applied all committed membership changes, and no promise forbids it to
        campaign.  is_new: the group has just been created, so no pre-vote has to protect a leader."""
        if self._may_campaign() and not self._must_not_vote():
            if is_new:
                self._start_campaign(is_transfer=False)
                return
            self._elapsed = 0
            self._draw_timeout()
            self._pre_campaign()

    def transfer_leadership(self, to: ReplicaId) -> bool:
        """Begin a transfer of leadership to another voter.

        The leader refuses proposals and brings the target up to date.  Then it steps down and tells the target to campaign.
        Returns False if this replica is not the leader or `to` is not another voter.  From this call on `quorum_active` is False, until the
        leader gives up because the target did not catch up within `election_ticks` ticks.  Once told to campaign, the target may do so at
        any time, so stop serving reads and writes before this call.
        """
        if self.role is not Role.LEADER or to == self.replica or to not in self.membership.voters:
            return False
        self.release_appends()
        self._transfer_to = to
        self._elapsed = 0
        self._hand_over_when_due()
        return True

    def step_down(self) -> RoleChange:
        """Step down at once, even if no other voter has the whole log.  Return the new role.

        For a store whose disk takes no more writes: stepping down needs none.  Afterwards tell a voter to campaign (`TimeoutNow`).
        """
        assert self.role is Role.LEADER, self.role
        self._become_follower(self.term, NO_REPLICA)
        return self._take_role_change()

    def read_index(self, context: bytes) -> bool:
        """Request an index at which a read that arrives now is current.  The answer is a `ReadState` with this context.

        Returns False if this replica is not the leader or too many requests wait.  The answer takes one round of heartbeats to a quorum, or
        none in a group of one.  A new leader first commits an entry of its own term, because only then does it know the commit index.
        """
        if self.role is not Role.LEADER or len(self._reads) + len(self._reads_waiting) >= self.config.reads_pending_max:
            return False
        if self.log.commit < self._first_own_index:
            self._reads_waiting += (context,)
        else:
            self._confirm_read(context)
        return True

    # --- effects ----------------------------------------------------------------------------------------------------------------------

    @property
    def has_ready(self) -> bool:
        """Whether `ready()` may return any effects."""
        log = self.log
        return bool(
            log.writing != log.last_index
            or log.applying < log.commit
            or self._appends_due
            or self._after_sync
            or self._messages
            or self._heartbeats_due
            or self._is_hard_dirty
            or self._is_role_dirty
            or self._read_states
            or log.snapshot is not None
        )

    def ready(self, with_committed: bool = True) -> Ready:
        """Return the effects since the last Ready.  `Ready` says how to carry them out; earlier Readys may still be in progress.

        with_committed: False leaves the entries to apply to a later Ready.
        """
        log = self.log
        if self._appends_due:
            self._send_appends()
        if self._heartbeats_due:
            self._send_heartbeats()
        entries = log.take_unwritten() if log.writing != log.last_index else ()
        committed = log.take_committed(self.config.apply_bytes_max) if with_committed and log.applying < log.commit else ()
        for entry in committed if self._uncommitted_bytes else ():
            self._uncommitted_bytes = max(0, self._uncommitted_bytes - len(entry.data))
        ready = Ready(
            entries=entries,
            stable=(log.last_index, log.generation) if entries else None,
            messages=self._messages,
            messages_after_sync=self._after_sync,
            committed=committed,
        )
        self._messages = self._after_sync = ()
        if self._is_hard_dirty or self._is_role_dirty or self._read_states or log.snapshot or self._hard_commit < log.last_change:
            return self._with_state(ready)
        return ready

    def _with_state(self, ready: Ready) -> Ready:
        """Add the effects that plain replication does not have."""
        log, hard_state, stable = self.log, None, None
        snapshot, log.snapshot = log.snapshot, None
        if ready.entries or self._is_hard_dirty or snapshot is not None:
            # Entries go with the commit index until that covers all membership changes.  A replica that holds an entry then knows, even
            # after a crash, those that were committed before the entry was proposed, and does not campaign before it has applied them.
            if self._is_hard_dirty or log.commit != self._hard_commit:
                hard_state = self._hard_state()
            stable = (log.last_index, log.generation)
        read_states, self._read_states = self._read_states, ()
        role_change = self._take_role_change() if self._is_role_dirty else None
        return replace(ready, hard_state=hard_state, snapshot=snapshot, stable=stable, read_states=read_states, role_change=role_change)

    def _take_role_change(self) -> RoleChange:
        self._is_role_dirty = False
        return RoleChange(role=self.role, term=self.term, leader=self.leader, followed=self.followed)

    def synced(self, index: int, generation: int) -> bool:
        """Report that the writes up to a `Ready.stable` mark are durable.  Return whether that may have effects.

        Marks from before a truncation or a change of term or vote are ignored.  The mark of a later Ready covers the entries that remain.
        """
        if not self.log.synced(index, generation):
            return False
        if self.role is Role.FOLLOWER:
            return self._leader_durable is not None and self._commit_durable(*self._leader_durable)
        if self.role is Role.LEADER:
            commit = self.log.commit
            self._own_log_synced()
            return self.log.commit > commit or bool(self._messages)
        if self.role is Role.CANDIDATE:
            self._own_vote_synced()
        return True

    def applied(self, index: int) -> None:
        """Report that all entries up to `index` are applied."""
        self.log.applied_to(index)
        if self.followed not in (NO_REPLICA, self.replica) and self._has_left(self.followed):
            self._unfollow()
        if self._early_timeout is not None:
            # As if the network had delayed it.  Otherwise the successor of a removed leader would wait for its election timeout.
            message, self._early_timeout = self._early_timeout, None
            self.step(message)
        if self._is_left_alone:
            # The removed leader may be destroyed before it names its successor.  It has held no lease since it committed the change.
            self._is_left_alone = False
            if self.role is Role.FOLLOWER:
                self.campaign()
        if self.role is Role.LEADER and self.membership.is_joint:
            self._leave_joint_when_due()

    def compacted(self) -> None:
        """Report that the storage's first index moved up, at most to applied + 1.  The core reads no entry before it again."""
        self.log.compacted()

    # --- the network ------------------------------------------------------------------------------------------------------------------

    def report_alive(self, replica: ReplicaId) -> None:
        """Report that a replica lives although it cannot answer, so that the leader does not step down for its silence."""
        if (progress := self._progress.get(replica)) is not None:
            progress.is_recently_active = True

    def start_from(self, snapshot: SnapshotMetadata) -> None:
        """Give a replica that has never had any state the applied state of another member, so that it can vote.  It follows nobody."""
        assert self.log.last_index == 0, f"replica {self.replica} is not empty"
        self._become_follower(max(self.term, snapshot.term), NO_REPLICA)
        self.log.restore(snapshot)
        self.membership = snapshot.membership

    def replace_state(self, snapshot: SnapshotMetadata) -> None:
        """Give a follower with damaged data the state of a snapshot, although its log has these entries.  Step InstallSnapshot first.

        The follower keeps its vote and all later entries, so it forgets nothing that it has acknowledged.  Nothing happens if it has
        applied entries after the snapshot, or if those up to it are not durable here.
        """
        log = self.log
        is_in_log = log.applied <= snapshot.index <= log.stable and log.matches(snapshot.index, snapshot.term)
        if self.role is Role.FOLLOWER and log.snapshot is None and is_in_log:
            log.replace_applied(snapshot)
            self.membership = snapshot.membership

    def report_snapshot(self, replica: ReplicaId, ok: bool) -> None:
        """Report the end of the snapshot stream that an InstallSnapshot started.  After a failure, a later tick requests another one."""
        progress = self._progress.get(replica)
        if progress is None or progress.state is not ProgressState.SNAPSHOT:
            return
        if not ok:
            progress.pending_snapshot = 0
        progress.become_probe()
        # The follower's answer to the snapshot or to a heartbeat resumes sending.
        progress.is_paused = True

    # --- store-level liveness ---------------------------------------------------------------------------------------------------------

    def set_leader_supported(self, supported: bool) -> None:
        """Set whether this store's promise of support to the store of `followed` holds.

        While it holds, this replica does not campaign, and ignores votes and pre-votes except those of a transfer or of `followed` itself.
        Call this when the promise changes, and when `Ready.role_change` reports another `followed`.  Until then a newly followed leader
        counts as supported.  When support ends, the leader counts as silent for `election_ticks` ticks at once.
        """
        if self._is_supported and not supported:
            self._elapsed = max(self._elapsed, self.config.election_ticks)
        self._is_supported = supported and self.followed != NO_REPLICA and self.followed != self.replica

    def forget_leader(self) -> None:
        """Forget the followed leader, whose store has restarted.  No promise protects it until this replica acknowledges it again.

        Call this only when no lease can count an earlier acknowledgement: at the start of a new period of support.
        """
        if self.role is not Role.LEADER:
            self._unfollow()
            self.leader = NO_REPLICA
            self._is_role_dirty = True

    def set_votes_barred(self, barred: bool) -> None:
        """Forbid this replica to vote and campaign, except in a transfer.  A store does so after a start, for as long as a promise from
        before the start may hold."""
        self._is_barred = barred

    def renew_support(self, replica: ReplicaId) -> None:
        """Report that a follower's store began a *new* period of support for this store: the first, one after a lapse by that store's
        clock, or one after its restart.

        The follower may have voted for another leader in between, so `quorum_active` ignores its earlier acknowledgements.  A new heartbeat
        asks for a fresh one.  Do not call this if support never lapsed at the follower's store, even if the news arrived late.
        """
        progress = self._progress.get(replica)
        if progress is not None and replica != self.replica:
            progress.renew(self._round + 1)
            self._heartbeats_due = True

    # --- views ------------------------------------------------------------------------------------------------------------------------

    @property
    def is_quiet(self) -> bool:
        """Whether ticks may stop.  A leader is quiet if every member has the whole log and knows the commit index, and no request waits.  A
        follower is quiet if it knows a leader and has applied all committed entries.  A replica without a leader is quiet only if it is not
        a member."""
        return self.is_quiet_ignoring(lambda replica: False)

    def is_quiet_ignoring(self, is_dead: Callable[[ReplicaId], bool]) -> bool:
        """Whether ticks may stop, if a leader ignores members on dead stores.

        When such a store supports this one again, tick the leader until it is quiet with that member included.
        """
        if self.has_ready:
            return False
        if self.role is Role.LEADER:
            return self._is_leader_quiet(is_dead)
        if self.leader == NO_REPLICA:
            return self.replica not in self.membership.members()
        return self.log.applied == self.log.commit

    def status(self) -> Status:
        """Return a frozen view of this node."""
        log = self.log
        return Status(
            replica=self.replica,
            role=self.role,
            term=self.term,
            vote=self.vote,
            leader=self.leader,
            followed=self.followed,
            commit=log.commit,
            applied=log.applied,
            first_index=log.base_index + 1,
            last_index=log.last_index,
            stable_index=log.stable,
            membership=self.membership,
            transfer_to=self._transfer_to,
            is_supported=self._is_supported,
            is_barred=self._is_barred,
            progress=tuple(
                ProgressStatus(
                    replica=progress.replica,
                    match=progress.match,
                    next=progress.next,
                    state=progress.state,
                    is_learner=progress.is_learner,
                    is_recently_active=progress.is_recently_active,
                    is_acknowledged=progress.is_acknowledged or progress.replica == self.replica,
                )
                for progress in self._progress.values()
            ),
        )


_OWN_TERM_ONLY = frozenset({AppendReply, HeartbeatReply, VoteReply, TimeoutNow})
"""Messages that are valid only in the term in which they were sent."""
