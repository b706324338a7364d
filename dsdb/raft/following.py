"""The work of a follower: accept Appends, heartbeats and snapshots of its leader.

Invariants:
- Every reply claims durability, so it is sent after the sync that makes it true (`Ready.messages_after_sync`).
- A follower accepts only a leader of its own term or a newer one.  It tells an older leader the newer term, which makes that leader step
  down.
"""

from dsdb.raft.messages import Append, AppendReply, Durable, Heartbeat, HeartbeatReply, InstallSnapshot
from dsdb.raft.ready import Role
from dsdb.raft.state import RaftState


class Following(RaftState):
    """The follower's side of replication."""

    def _accept_leader(self, message: Append | Heartbeat | InstallSnapshot) -> bool:
        """Follow the sender if it leads this term or a newer one.  Return False and reject the message if it is an older leader."""
        if message.term == self.term and message.sender == self.leader:
            self._elapsed = 0
            return True
        if message.term < self.term:
            self._after_sync += (
                AppendReply(to=message.sender, sender=self.replica, term=self.term, index=0, rejected=True, commit=self.log.commit),
            )
            return False
        assert message.term > self.term or self.role is not Role.LEADER, f"{message.sender} and {self.replica} both lead term {self.term}"
        self._become_follower(message.term, message.sender)
        return True

    def _on_append(self, message: Append) -> None:
        if not self._accept_leader(message):
            return
        log = self.log
        prev_index = message.prev_index
        if prev_index < log.commit:
            # Logs never differ at or below the commit index, so report a match up to there.
            index = log.commit
        elif log.merge(prev_index, message.prev_term, message.entries):
            index = prev_index + len(message.entries)
            if message.commit > log.commit:
                log.commit_to(message.commit if message.commit < index else index)
        else:
            hint_index, hint_term = log.conflict_hint(prev_index, message.prev_term)
            self._after_sync += (
                AppendReply(
                    to=message.sender,
                    sender=self.replica,
                    term=self.term,
                    index=prev_index,
                    rejected=True,
                    hint_index=hint_index,
                    hint_term=hint_term,
                    commit=log.commit,
                ),
            )
            return
        self._after_sync += (AppendReply(to=message.sender, sender=self.replica, term=self.term, index=index, commit=log.commit),)

    def _on_durable(self, message: Durable) -> None:
        if message.term == self.term:
            self._leader_durable = message.term, message.index
            self._commit_durable(message.term, message.index)

    def _commit_durable(self, term: int, leader_index: int) -> bool:
        """Commit the entries that are durable both here and at the leader of a term (rule 66).  Return whether there are new ones."""
        log, index = self.log, min(leader_index, self.log.stable)
        if index == leader_index or term != self.term:
            self._leader_durable = None
        # Only an entry of that term is sure to be the leader's, and to be committed by a quorum (Raft paper, section 5.4.2).
        return index > log.commit and log.term(index) == term == self.term and log.commit_to(index)

    def _on_heartbeat(self, message: Heartbeat) -> None:
        if not self._accept_leader(message):
            return
        self.log.commit_to(message.commit)
        self._after_sync += (
            HeartbeatReply(to=message.sender, sender=self.replica, term=self.term, round=message.round, commit=self.log.commit),
        )

    def _on_install_snapshot(self, message: InstallSnapshot) -> None:
        if not self._accept_leader(message):
            return
        snapshot = message.snapshot
        log = self.log
        if snapshot.index > log.commit and self.replica in snapshot.membership.members():
            if log.matches(snapshot.index, snapshot.term):
                # The log already has all these entries; only the commit index was unknown.
                log.commit_to(snapshot.index)
            else:
                log.restore(snapshot)
                self.membership = snapshot.membership
        self._after_sync += (AppendReply(to=message.sender, sender=self.replica, term=self.term, index=log.commit, commit=log.commit),)
