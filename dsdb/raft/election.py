"""Leader election: pre-votes, votes, campaigns and leadership transfer.

    FOLLOWER ──timeout──▶ PRE_CANDIDATE ──quorum──▶ CANDIDATE ──quorum──▶ LEADER
        ▲                       │                       │                   │
        └── a leader, a newer term, a lost vote ────────┴── transfer, no quorum, removed, newer term

Stores promise each other support for a limited time (`dsdb.store.shared.liveness`).  While a store's promise to a leader's store holds, its
replica helps to elect no other leader.

Invariants:
- A replica votes once per term, and the vote is durable before it is sent.  A candidate's own vote counts only when it is durable too.
- A replica neither votes nor campaigns while its store's promise to the followed leader's store holds, or while a forgotten promise may
  hold.  Two events end this early, because each proves that the leader stepped down: a vote request from that leader itself, and a
  transfer.
- A leader steps down before it tells another replica to campaign, so that their terms of leadership cannot overlap.
- A replica answers vote requests even if it does not know yet that it is a voter.  The candidate decides whose votes count.

Not here: the work of a leader (`leading`).
"""

from dsdb.raft.leading import Leading
from dsdb.raft.messages import NO_REPLICA, EntryKind, ReplicaId, TimeoutNow, Vote, VoteReply
from dsdb.raft.quorum import Outcome, is_quorum, vote_outcome
from dsdb.raft.ready import Role


class Election(Leading):
    """Votes and campaigns."""

    def _must_not_vote(self) -> bool:
        """Whether a promise that holds, or may hold since before the last start, forbids to vote and campaign."""
        return self._is_barred or (self._is_supported and self.followed != NO_REPLICA)

    def _may_campaign(self) -> bool:
        """Whether this replica is a voter and knows the current voters."""
        return self.role is not Role.LEADER and self.membership.is_voter(self.replica) and not self._has_unapplied_membership()

    # --- campaigning --------------------------------------------------------------------------------------------------------------------

    def _pre_campaign(self) -> None:
        """Ask the voters whether a campaign would win, without starting a new term."""
        self.role = Role.PRE_CANDIDATE
        self.leader = NO_REPLICA
        self._is_role_dirty = True
        self._votes = {self.replica: True}
        self._is_campaign_transfer = self._resigned_term == self.term
        self._ask_votes(pre=True)
        self._count_votes()

    def _start_campaign(self, *, is_transfer: bool) -> None:
        """Start a campaign in the next term.  The candidate's own vote counts once it is durable (`_own_vote_synced`)."""
        self._set_hard(self.term + 1, self.replica)
        self.role = Role.CANDIDATE
        self.leader = NO_REPLICA
        self._is_role_dirty = True
        self._votes = {}
        self._elapsed = 0
        self._draw_timeout()
        self._is_campaign_transfer = is_transfer
        self._ask_votes(pre=False)

    def _ask_votes(self, *, pre: bool) -> None:
        """Send vote requests.  Those of a real campaign wait for the sync, because they claim a durable term and log; pre-votes claim
        nothing."""
        term = self.term + 1 if pre else self.term
        membership = self.membership
        commit, commit_term = self.log.commit, self.log.term(self.log.commit)
        votes = [
            Vote(
                to=voter,
                sender=self.replica,
                term=term,
                last_index=self.log.last_index,
                last_term=self.log.last_term,
                pre=pre,
                transfer=self._is_campaign_transfer,
                commit=commit,
                commit_term=commit_term,
            )
            for voter in sorted({*membership.voters, *membership.voters_outgoing})
            if voter != self.replica
        ]
        if pre:
            self._messages += tuple(votes)
        else:
            self._after_sync += tuple(votes)

    def _own_vote_synced(self) -> None:
        """Count the candidate's own vote, now durable."""
        if self.replica not in self._votes:
            self._votes[self.replica] = True
            self._count_votes()

    def _count_votes(self) -> None:
        outcome = vote_outcome(self.membership, self._votes)
        if outcome is Outcome.WON:
            if self.role is Role.PRE_CANDIDATE:
                self._start_campaign(is_transfer=self._is_campaign_transfer)
            else:
                self._become_leader()
        elif outcome is Outcome.LOST:
            self._become_follower(self.term, NO_REPLICA)

    def _become_leader(self) -> None:
        """Become leader and append the first entry of the term, which commits the remaining entries of earlier terms."""
        assert self.role is Role.CANDIDATE, self.role
        self.role = Role.LEADER
        self.deposed, self._last_leader = NO_REPLICA if self._is_campaign_transfer else self._last_leader, NO_REPLICA
        self.leader = self.replica
        self.followed = self.replica
        self.followed_term = self.term
        self._is_supported = False
        self._is_role_dirty = True
        self._votes = {}
        self._elapsed = 0
        self._heartbeat_elapsed = 0
        self._round = 0
        self._uncommitted_bytes = 0
        # A change that an earlier leader appended may still be unapplied.
        self._pending_membership = self.log.last_index
        self._track_members()
        for progress in self._peers:
            progress.is_recently_active = False
        self._first_own_index, _ = self._append_own(EntryKind.NORMAL, b"")

    # --- voting -------------------------------------------------------------------------------------------------------------------------

    def _on_vote(self, message: Vote) -> None:
        if message.term < self.term:
            self._refuse(message)
            return
        if self._proves_step_down(message):
            self._unfollow()
        is_ignored = self._must_ignore(message)
        if not is_ignored or self.role is not Role.LEADER:
            # Learn the commit index even from an ignored request, because it may show that the protected leader was removed.  A leader
            # computes its own.
            self._learn_commit(message)
        if is_ignored:
            return
        if message.term > self.term and not message.pre:
            self._become_follower(message.term, NO_REPLICA)
        can_vote = self.vote == message.sender or (self.vote == NO_REPLICA and self.leader == NO_REPLICA) or message.term > self.term
        if not can_vote or not self.log.is_up_to_date(message.last_index, message.last_term):
            self._refuse(message)
            if can_vote and message.pre and self.role is Role.PRE_CANDIDATE and message.sender not in self._votes:
                # The rival has a shorter log.  It may have ignored our request because of a promise that has ended since.
                self._ask_votes(pre=True)
            return
        self._grant_vote(message)

    def _proves_step_down(self, message: Vote) -> bool:
        """Tell whether a request for votes proves that the followed leader no longer leads."""
        if message.term <= self.followed_term:
            return False
        if message.sender == self.followed and message.sender != self.replica:
            return True  # that leader asks for votes itself
        # In a transfer the leader of the previous term stepped down, and all earlier leaderships ended with its election.
        return message.transfer and self.role is not Role.LEADER

    def _grant_vote(self, message: Vote) -> None:
        if message.pre and self.role is Role.PRE_CANDIDATE and message.sender < self.replica:
            # If the requests of two replicas cross, both would win the pre-vote, and then split the votes.
            self._become_follower(self.term, NO_REPLICA)
        if not message.pre:
            if self.vote == NO_REPLICA:
                self._set_hard(self.term, message.sender)
            self._elapsed = 0
        self._answer(message, message.term, granted=True)

    def _must_ignore(self, message: Vote) -> bool:
        """Whether to ignore the request because of a promise or a live leader."""
        if self.role is Role.LEADER:
            if message.transfer and message.term > self.term + 1:
                return False
            # The sender has lost its leader, so send it a heartbeat.  If it has a newer term, its reply deposes this leader.
            progress = self._progress.get(message.sender)
            if progress is not None:
                progress.is_heartbeat_due = True
                self._heartbeats_due = True
            return True
        if message.transfer:
            return False
        if self._must_not_vote():
            return True
        return self.leader not in (NO_REPLICA, message.sender) and self._elapsed < self.config.election_ticks

    def _refuse(self, message: Vote) -> None:
        self._answer(message, self.term, granted=False)

    def _answer(self, message: Vote, term: int, *, granted: bool) -> None:
        """Reply with the vote and with this replica's commit index, which may tell the candidate that a protected leader was removed."""
        log = self.log
        reply = VoteReply(
            to=message.sender,
            sender=self.replica,
            term=term,
            pre=message.pre,
            granted=granted,
            commit=log.commit,
            commit_term=log.term(log.commit),
        )
        if message.pre and granted:
            # It promises nothing.  If it waited for a sync, our own request could overtake it, and both replicas would become candidates.
            self._messages += (reply,)
        else:
            self._after_sync += (reply,)

    def _learn_commit(self, message: Vote | VoteReply) -> None:
        """Advance the commit index to that of another replica, if this log has the same entry there."""
        if message.commit > self.log.commit and self.log.matches(message.commit, message.commit_term):
            self.log.commit_to(message.commit)

    def _on_vote_reply(self, message: VoteReply) -> None:
        """Count a reply to the current campaign.  Replies to earlier ones differ in kind or term."""
        if self.role is Role.PRE_CANDIDATE:
            is_mine = message.pre and message.term == (self.term + 1 if message.granted else self.term)
        else:
            is_mine = self.role is Role.CANDIDATE and not message.pre and message.term == self.term
        if is_mine and message.sender not in self._votes:
            self._votes[message.sender] = message.granted
            if message.pre or not message.granted:
                # Not from a granted real vote: the leader that it elects commits earlier entries with the first one of its own term.
                self._learn_commit(message)
            if self._has_unapplied_membership():
                # The replicas that were asked may no longer be voters.  Campaign again once the change is applied.
                self._become_follower(self.term, NO_REPLICA)
            else:
                self._count_votes()

    # --- transfer -----------------------------------------------------------------------------------------------------------------------

    def _hand_over_when_due(self) -> None:
        """Step down and tell the target of the transfer to campaign, once it has the whole log."""
        if self._is_departing:
            self._depart_when_due()
            return
        target = self._progress.get(self._transfer_to)
        if target is not None and target.match == self.log.last_index:
            self._hand_over(target.replica)

    def _hand_over(self, target: ReplicaId) -> None:
        """Step down and tell a voter to campaign at once."""
        if self._appends_due:
            self._send_appends()
        self._messages += (TimeoutNow(to=target, sender=self.replica, term=self.term),)
        self.handed_over_term = self.term
        self._become_follower(self.term, NO_REPLICA)

    def _depart_when_due(self) -> None:
        """Step down as a leader that is no longer a voter, once a quorum of the voters knows that.  Tell the most up-to-date voter to
        campaign.

        Until then it leads without counting itself.  Voters that do not know of the change could not elect a leader without it.
        """
        progress = self._progress
        if is_quorum(self.membership, lambda voter: progress[voter].known_commit >= self._pending_membership):
            best = max(self._incoming, key=lambda voter: (voter.match, -voter.replica))
            self._hand_over(best.replica)

    def _on_timeout_now(self, message: TimeoutNow) -> None:
        if message.sender == self.followed:
            self._unfollow()
        if self._may_campaign():
            self._start_campaign(is_transfer=True)
        elif self._has_unapplied_membership():
            self._early_timeout = message
