"""The work of a leader: replicate and commit entries, send heartbeats, confirm reads, and check that a quorum is alive.

Calls only mark Appends and heartbeats as due.  `ready()` builds them, so that all messages of one turn travel together.

Invariants:
- A majority commits only entries of the leader's own term (Raft paper, section 5.4.2).  Earlier entries commit with them.
- The leader counts its own log only up to the last durable entry, and only while it is a voter.
- Learners receive all entries and never count towards a quorum.
- Deferring only delays messages.  No Append is deferred during a membership change or a transfer of leadership.
- Only replies of this term to heartbeats sent after a read request confirm that read.
"""

from collections.abc import Callable, Sequence

from dsdb.raft.following import Following
from dsdb.raft.joint_consensus import apply_change
from dsdb.raft.messages import (
    NO_REPLICA,
    Append,
    AppendReply,
    ConfigEntry,
    Durable,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    Membership,
    MembershipChange,
    ReplicaId,
    SnapshotMetadata,
    encode_config_entry,
)
from dsdb.raft.progress import Progress
from dsdb.raft.quorum import is_quorum, majority_value
from dsdb.raft.ready import ReadState, Role
from dsdb.raft.send_window import SendWindow
from dsdb.raft.status import ProgressState

SILENT_ROUNDS = 20
"""A member that has not answered so many rounds of heartbeats has probably dropped its entries in flight."""


class Leading(Following):
    """The leader's side of replication."""

    # --- the log ----------------------------------------------------------------------------------------------------------------------

    def _append_own(self, kind: EntryKind, data: bytes) -> tuple[int, int]:
        """Append an entry of this term to the leader's log, to be written and sent with the next Ready."""
        index = self.log.last_index + 1
        self.log.append((Entry(index=index, term=self.term, kind=kind, data=data),))
        self._uncommitted_bytes += len(data)
        self._appends_due = bool(self._peers)
        if self._deferred_commit is not None:
            self._deferred_bytes += len(data)
            if kind is EntryKind.CONFIG or self._deferred_bytes > self.config.deferred_bytes_max:
                self.release_appends()
        return index, self.term

    def _track_members(self) -> None:
        """Keep one Progress per member.  Members that stay keep theirs."""
        membership = self.membership
        previous = self._progress
        self._progress = {}
        for replica in membership.members():
            progress = previous.get(replica)
            if progress is None:
                progress = Progress(replica, next_index=self.log.last_index + 1, is_learner=False)
                progress.is_recently_active = True  # one election timeout of grace before it can count against the quorum
                if replica == self.replica:
                    progress.match = self.log.stable
            progress.is_learner = not membership.is_voter(replica)
            self._progress[replica] = progress
        self._peers = tuple([progress for replica, progress in self._progress.items() if replica != self.replica])
        self._incoming = tuple([self._progress[replica] for replica in membership.voters])
        self._outgoing = tuple([self._progress[replica] for replica in membership.voters_outgoing])

    def _own_log_synced(self) -> None:
        """Count the leader's own log up to its last durable entry."""
        own = self._progress.get(self.replica)
        if own is not None and self.log.stable > own.match:
            own.match = self.log.stable
            self._advance_commit()
            if self._durable_wanted:
                self._send_durable(own.match)

    def _advance_commit(self) -> None:
        """Commit the entries that a quorum has made durable, and tell the followers."""
        index = majority_value([progress.match for progress in self._incoming])
        if self._outgoing:
            index = min(index, majority_value([progress.match for progress in self._outgoing]))
        if index > self.log.commit and self._is_own_term(index):
            self.log.commit_to(index)
            if self._peers and self._deferred_commit is None:
                self._appends_due = True
            if self._reads_waiting:
                waiting, self._reads_waiting = self._reads_waiting, ()
                for context in waiting:
                    self._confirm_read(context)

    def _is_own_term(self, index: int) -> bool:
        """Whether the entry is of the leader's own term, as all entries from its first one on are."""
        return index >= self._first_own_index

    # --- to one follower ----------------------------------------------------------------------------------------------------------------

    def _send_appends(self) -> None:
        """Send each follower the entries it lacks, within the limits of flow control."""
        self._appends_due = False
        log = self.log
        for progress in self._peers:
            if progress.state is ProgressState.REPLICATE:
                if progress.is_deferred:
                    continue
                while progress.next <= log.last_index and not self._is_full(progress):
                    if not self._send_append(progress):
                        break
                else:
                    usable = log.commit if log.commit < progress.next else progress.next - 1
                    if usable > progress.sent_commit and (self.config.announces_commit or progress.is_commit_wanted):
                        self._send_append(progress, is_empty=True)
                    progress.is_commit_wanted = False
            elif progress.state is ProgressState.PROBE and not progress.is_paused:
                self._send_append(progress)
                progress.is_paused = True

    def announce_commit(self, to: ReplicaId) -> None:
        """Send a follower the commit index with the next Ready, unless it knows it.  A read waits for it there."""
        progress = self._progress.get(to)
        if progress is not None and progress.known_commit < self.log.commit:
            self.release_appends()
            progress.is_commit_wanted = self._appends_due = True

    def announce_durable(self, to: ReplicaId) -> None:
        """Send a follower the new entries without deferring, and tell it when they are durable here.  A client waits for them there."""
        if to != self.replica and self._is_quorum_with(to):
            self._progress[to].is_deferred = False
            self._durable_wanted += ((to, self.log.last_index),)

    def _is_quorum_with(self, other: ReplicaId) -> bool:
        """Whether this replica leads, and can commit its whole log with one other.  A later membership acts only after that commit."""
        is_settled = other in self._progress and self.log.applied >= self._pending_membership
        return is_settled and is_quorum(self.membership, lambda voter: voter in (self.replica, other))

    def _send_durable(self, durable: int) -> None:
        for to in filter(self._is_quorum_with, sorted({to for to, index in self._durable_wanted if index <= durable})):
            self._messages += (Durable(to=to, sender=self.replica, term=self.term, index=durable),)
        self._durable_wanted = tuple([wanted for wanted in self._durable_wanted if wanted[1] > durable])

    def defer_appends(self, quickest: Sequence[ReplicaId]) -> bool:
        """Send new entries only to as many followers as a quorum needs, until `release_appends`.  Return whether any are deferred.

        quickest: the other voters, the preferred ones first.  Meanwhile Appends announce no new commit index, so that the preferred
        followers too apply entries in batches.  The caller must release soon, because a preferred follower may have failed.
        """
        if self.role is not Role.LEADER or self._transfer_to != NO_REPLICA or self._is_departing or self._outgoing:
            return False
        if self.log.applied < self._pending_membership:
            return False
        if any(progress.state is not ProgressState.REPLICATE or not progress.is_acknowledged for progress in self._peers):
            return False
        self.release_appends()
        later = quickest[len(self._incoming) // 2 :]
        for replica in later:
            self._progress[replica].is_deferred = True
        if later:
            self._deferred_commit, self._deferred_bytes, self._has_deferred = self.log.commit, 0, True
        return bool(later)

    def release_appends(self) -> None:
        """Send the deferred entries with the next Ready, and defer no more."""
        if self._deferred_commit is not None:
            self._deferred_commit = None
            self._appends_due = True
            for progress in self._peers:
                progress.is_deferred = False

    def _is_full(self, progress: Progress) -> bool:
        """Whether a member must wait for further entries.  If its store's window is the cause, queue it there."""
        config, window = self.config, progress.window
        if len(progress.inflight) >= config.inflight_messages_max or progress.inflight_bytes >= config.inflight_bytes_max:
            return True
        if window.used_bytes < window.bytes_max and not window.waiting:
            return False
        if progress.next > self.log.commit and max(self._uncommitted_bytes, progress.inflight_bytes) <= config.small_bytes_max:
            return False
        self.windows.wait(progress.replica, window)
        return True

    def send_waiting(self, to: ReplicaId) -> None:
        """Send one Append to a member whose turn in its window has come."""
        progress = self._progress.get(to)
        if progress is not None and progress.state is ProgressState.REPLICATE and progress.next <= self.log.last_index:
            self._send_append(progress)
            self._appends_due = True

    def awaited_bytes(self) -> list[tuple[SendWindow, int]]:
        """Return the window and the bytes in flight of each member that answers."""
        return [(each.window, each.inflight_bytes) for each in self._peers if self._round - each.acked_round < SILENT_ROUNDS]

    def _send_append(self, progress: Progress, *, is_empty: bool = False) -> bool:
        """Send one Append, or a snapshot if the log was truncated too far.  Return False if no other Append may follow now."""
        log = self.log
        prev_index = progress.next - 1
        if prev_index < log.base_index:
            self._send_snapshot(progress)
            return False
        entries: tuple[Entry, ...] = ()
        last = prev_index
        if not is_empty and last < log.last_index:
            is_probe = progress.state is ProgressState.PROBE
            bytes_max = min(self.config.small_bytes_max, self.config.append_bytes_max) if is_probe else self.config.append_bytes_max
            entries = log.entries(progress.next, log.last_index + 1, bytes_max)
            # No window counts probes, and a store that returns gets one from each range.
            if is_probe and len(entries[0].data) > self.config.small_bytes_max:
                entries = ()
            else:
                last = entries[-1].index
        commit = log.commit if self._deferred_commit is None else self._deferred_commit
        self._messages += (
            Append(
                to=progress.replica,
                sender=self.replica,
                term=self.term,
                prev_index=prev_index,
                prev_term=log.term(prev_index),
                entries=entries,
                commit=commit,
            ),
        )
        if progress.state is ProgressState.REPLICATE:
            if entries:
                progress.sent(last, len(entries[0].data) if len(entries) == 1 else sum(len(entry.data) for entry in entries))
            progress.sent_commit = commit if commit < last else last
        return True

    def _send_snapshot(self, progress: Progress) -> None:
        """Ask the store to stream a snapshot.  A member that has not answered recently could not take it, and gets none."""
        if not progress.is_recently_active:
            return
        applied = self.log.applied
        progress.become_snapshot(applied)
        snapshot = SnapshotMetadata(index=applied, term=self.log.term(applied), membership=self.membership)
        self._messages += (InstallSnapshot(to=progress.replica, sender=self.replica, term=self.term, snapshot=snapshot),)

    def _on_append_reply(self, message: AppendReply) -> None:
        progress = self._progress.get(message.sender)
        # A rejection at index 0 answers a message of an earlier term, so its sender may not follow this leader.
        if progress is None or (message.rejected and not message.index):
            return
        progress.answered()
        if message.commit > progress.known_commit:
            progress.known_commit = message.commit
        if message.rejected:
            hint_index = message.hint_index
            if message.hint_term and self.log.base_index <= hint_index:
                hint_index, _ = self.log.conflict_hint(hint_index, message.hint_term)
            if progress.rejected(message.index, hint_index):
                self.release_appends()
                self._appends_due = True
            return
        is_news = progress.accepted(message.index)
        if progress.state is not ProgressState.REPLICATE:
            self._caught_up(progress, message.index)
        elif progress.next <= self.log.last_index and not progress.is_deferred:
            self._appends_due = True
        if is_news and message.index > self.log.commit:
            self._advance_commit()

    def _caught_up(self, progress: Progress, index: int) -> None:
        """Resume replication to a member that accepted entries while it was being probed or sent a snapshot."""
        if progress.state is ProgressState.PROBE and index >= progress.match:
            progress.become_replicate(self.windows.window_of(progress.replica))
            self._appends_due = True
        elif progress.state is ProgressState.SNAPSHOT and progress.match >= self.log.base_index:
            # The log reaches back to its last entry, whichever snapshot it installed.
            progress.become_replicate(self.windows.window_of(progress.replica))
            self._appends_due = True

    # --- heartbeats, reads, quorum ------------------------------------------------------------------------------------------------------

    def _heartbeat_all(self) -> None:
        """Mark a heartbeat to every member as due."""
        for progress in self._peers:
            progress.is_heartbeat_due = True
        self._heartbeats_due = True

    def _heartbeat_idle(self) -> None:
        """Mark a heartbeat as due to every member, unless a stream of Appends has done the same work."""
        is_streaming, self._has_deferred = self._has_deferred and not self._reads, False
        self._heartbeats_due = True
        for progress in self._peers:
            if not (is_streaming and progress.has_accepted and progress.is_acknowledged):
                progress.is_heartbeat_due = True
            progress.has_accepted = False

    def _send_heartbeats(self) -> None:
        self._heartbeats_due = False
        self._round += 1
        for progress in self._peers:
            if progress.is_heartbeat_due:
                progress.is_heartbeat_due = False
                commit = min(progress.match, self.log.commit)
                self._messages += (Heartbeat(to=progress.replica, sender=self.replica, term=self.term, commit=commit, round=self._round),)

    def _on_heartbeat_reply(self, message: HeartbeatReply) -> None:
        progress = self._progress.get(message.sender)
        if progress is None:
            return
        progress.answered_round(message.round)
        if message.commit > progress.known_commit:
            progress.known_commit = message.commit
        if self._reads:
            self._release_reads()
        # The member is alive, so entries that it still lacks may have been lost on the way.  If it rejects this Append, the leader probes
        # it.
        progress.is_paused = False
        if progress.match < self.log.last_index:
            if progress.state is ProgressState.REPLICATE and (progress.next > self.log.last_index or self._is_full(progress)):
                self._send_append(progress, is_empty=True)
            else:
                self._appends_due = True

    def _confirm_read(self, context: bytes) -> None:
        """Let a read at the current commit index wait for a quorum to answer the next round of heartbeats."""
        self._reads += ((self._round + 1, self.log.commit, context),)
        self._heartbeat_all()
        self._release_reads()

    def _release_reads(self) -> None:
        """Answer the reads whose round of heartbeats a quorum has answered.  The leader itself counts as having answered every round."""
        next_round = self._round + 1
        confirmed = majority_value([next_round if p.replica == self.replica else p.acked_round for p in self._incoming])
        if self._outgoing:
            outgoing = majority_value([next_round if p.replica == self.replica else p.acked_round for p in self._outgoing])
            confirmed = min(confirmed, outgoing)
        released = 0
        for round_number, index, context in self._reads:
            if round_number > confirmed:
                break
            self._read_states += (ReadState(context=context, index=index),)
            released += 1
        self._reads = self._reads[released:]

    def _has_active_quorum(self) -> bool:
        """Whether a quorum of voters has answered since the last check."""
        return is_quorum(self.membership, lambda voter: voter == self.replica or self._progress[voter].is_recently_active)

    def _is_changing(self) -> bool:
        """Whether this leader has not yet applied a committed membership change.  The new voters may already decide without it."""
        return self.log.applied < self._pending_membership <= self.log.commit

    def followers_up_to_date(self, lag_max: int, lag_bytes_max: int) -> list[ReplicaId]:
        """Return the members that get all committed entries, and have yet to confirm at most so many entries and bytes."""
        commit = self.log.commit
        least = max(commit - lag_max, self.log.base_index)
        return [
            progress.replica
            for progress in self._peers
            if progress.state is ProgressState.REPLICATE
            and progress.is_acknowledged
            and progress.match >= least
            and (progress.next > commit or progress.is_deferred)
            and progress.inflight_bytes <= lag_bytes_max
        ]

    def followers_behind(self, due: int, lag_max: int, lag_bytes_max: int) -> list[ReplicaId]:
        """Return the members that lack the entry `due`, or lack a committed one and are not among `followers_up_to_date`."""
        lacking = [progress for progress in self._peers if progress.match < self.log.commit]
        close = self.followers_up_to_date(lag_max, lag_bytes_max) if lacking else ()
        return [progress.replica for progress in lacking if progress.match < due or progress.replica not in close]

    def quorum_active(self, active: Callable[[ReplicaId], bool]) -> bool:
        """Whether this replica leads, and a quorum of the voters (of both halves, if joint) is active and has acknowledged it in this term.

        If `active(r)` tells whether the store of r currently supports this store, the result tells whether this replica holds the lease.
        `active` is called for this replica too.
        False during a transfer, while a committed membership change is not applied here, and if this replica is not a voter.
        """
        if self.role is not Role.LEADER or self._transfer_to != NO_REPLICA or self._is_departing or self._is_changing():
            return False
        own = self.replica
        progress = self._progress
        return is_quorum(self.membership, lambda voter: (voter == own or progress[voter].is_acknowledged) and active(voter))

    def _is_leader_quiet(self, is_dead: Callable[[ReplicaId], bool]) -> bool:
        """Whether every member on a live store has the whole log and knows the commit index, and no request waits."""
        log = self.log
        if (
            log.applied < log.last_index
            or self._reads
            or self._reads_waiting
            or self._transfer_to != NO_REPLICA
            or self._is_departing
            or self.membership.is_joint
        ):
            return False
        return all(
            (progress.match == log.last_index and progress.known_commit == log.commit and progress.is_acknowledged)
            or is_dead(progress.replica)
            for progress in self._peers
        )

    # --- membership ---------------------------------------------------------------------------------------------------------------------

    def _leave_joint_when_due(self) -> None:
        """Propose to leave a joint membership once it is applied here.  The limit on uncommitted data does not apply."""
        if self.membership.is_joint and self.log.applied >= self._pending_membership and self._transfer_to == NO_REPLICA:
            entry = ConfigEntry(change=MembershipChange(leave_joint=True))
            self._pending_membership, _ = self._append_own(EntryKind.CONFIG, encode_config_entry(entry))

    def is_membership_unconfirmed(self) -> bool:
        """Whether this replica leads, and fewer than a quorum of the voters know that its last membership change is committed."""
        if self.role is not Role.LEADER:
            return False
        own, progress = self.replica, self._progress
        return not is_quorum(self.membership, lambda voter: voter == own or progress[voter].known_commit >= self._membership_commit)

    def _adopt_membership(self, change: MembershipChange) -> None:
        self._adopt(apply_change(self.membership, change))

    def _adopt(self, membership: Membership) -> None:
        """Adopt a membership.  A leader then tracks the new members, and may commit more entries if the quorum became smaller."""
        self.release_appends()
        self.membership = membership
        if self.role is Role.LEADER:
            self._is_departing = not self.membership.is_voter(self.replica)
            self._track_members()
            # A change acts when it is applied.  Until the others learn that it is committed, they may need this leader's vote.
            self._membership_commit = self.log.commit
            for progress in self._peers:
                progress.is_commit_wanted = True
            self._appends_due = True
            self._advance_commit()
            if self._reads:
                self._release_reads()
