"""The leader's view of one member's log, with flow control.

    PROBE ──accepted──▶ REPLICATE ──rejected, unreachable──▶ PROBE
      └─ entries no longer in the log ─▶ SNAPSHOT ──reported, or caught up──▶ PROBE

Invariants:
- 0 ≤ match < next.  While replicating, the entries in (match, next) are in flight.
- While probing, one Append is in flight until the member answers it or a heartbeat.  While replicating, messages and bytes in flight are
  limited.
- `is_acknowledged` is true only after a reply in this term and in the current period of support (see `renew`).
"""

from dsdb.raft.messages import ReplicaId
from dsdb.raft.send_window import SendWindow
from dsdb.raft.status import ProgressState

_NO_WINDOW = SendWindow()
"""Stands in until a member is replicated to; nothing is counted in it."""


class Progress:
    """One member as seen by its leader.  Each term starts with new objects."""

    __slots__ = (
        "acked_round",
        "has_accepted",
        "inflight",
        "inflight_bytes",
        "is_acknowledged",
        "is_commit_wanted",
        "is_deferred",
        "is_heartbeat_due",
        "is_learner",
        "is_paused",
        "is_recently_active",
        "known_commit",
        "match",
        "next",
        "pending_snapshot",
        "renewed_round",
        "replica",
        "sent_commit",
        "state",
        "window",
    )

    def __init__(self, replica: ReplicaId, *, next_index: int, is_learner: bool) -> None:
        self.replica = replica
        self.is_learner = is_learner
        self.match = 0  # the member's log is durable and equal to the leader's up to here
        self.next = next_index  # the next index to send
        self.state = ProgressState.PROBE
        self.is_paused = False  # probing, with an Append in flight
        self.pending_snapshot = 0  # index of the snapshot in flight, or 0
        self.inflight: list[tuple[int, int]] = []  # (last index, bytes) of the Appends in flight while replicating, in order
        self.inflight_bytes = 0
        self.window = _NO_WINDOW  # counts these bytes too
        self.is_deferred = False  # new entries wait for `release_appends`
        self.is_commit_wanted = False  # a read at the member waits for the commit index
        self.sent_commit = 0  # the highest commit index sent that the member can use
        self.known_commit = 0  # the member's last reported commit index
        self.has_accepted = False  # new entries, since heartbeats were last due
        self.acked_round = 0  # the last heartbeat round that the member answered
        self.renewed_round = 0  # replies to earlier rounds do not acknowledge the leader; 0: every reply does
        self.is_acknowledged = False
        self.is_recently_active = False  # answered since the last check of the quorum
        self.is_heartbeat_due = False

    def become_probe(self) -> None:
        """Find the last entry that both logs share, with one Append at a time."""
        self.next = max(self.match, self.pending_snapshot) + 1
        self._reset(ProgressState.PROBE)
        self.sent_commit = min(self.sent_commit, self.match)

    def become_replicate(self, window: SendWindow) -> None:
        """Pipeline Appends from the last entry that both logs share."""
        self.next = self.match + 1
        self._reset(ProgressState.REPLICATE)
        self.window = window
        self.sent_commit = min(self.sent_commit, self.match)

    def become_snapshot(self, index: int) -> None:
        """Send nothing until the store reports the end of a snapshot stream."""
        self._reset(ProgressState.SNAPSHOT)
        self.pending_snapshot = index

    def _reset(self, state: ProgressState) -> None:
        self.state = state
        self.is_paused = False
        self.pending_snapshot = 0
        self.inflight.clear()
        self.window.used_bytes -= min(self.inflight_bytes, self.window.used_bytes)
        self.inflight_bytes = 0

    def sent(self, last: int, size: int) -> None:
        """Record an Append with entries up to `last` as in flight."""
        self.next = last + 1
        self.inflight.append((last, size))
        self.inflight_bytes += size
        self.window.used_bytes += size

    def accepted(self, index: int) -> bool:
        """Record that the member's log is durable up to `index`.  Return False if that was known."""
        inflight, window = self.inflight, self.window
        while inflight and inflight[0][0] <= index:
            size = inflight.pop(0)[1]
            self.inflight_bytes -= size
            window.used_bytes = window.used_bytes - size if window.used_bytes > size else 0
        if index <= self.match:
            return False
        self.match = index
        self.has_accepted = True
        if self.next <= index:
            self.next = index + 1
        return True

    def rejected(self, prev_index: int, hint: int) -> bool:
        """Record that the member rejected an Append after `prev_index`; the logs agree at most up to `hint`.  Return False if the rejection
        is stale."""
        if self.state is ProgressState.REPLICATE:
            if prev_index <= self.match:
                return False
            self.become_probe()
            return True
        # While probing, one Append is in flight.  A rejection at any other index answers an older one.
        if self.state is not ProgressState.PROBE or prev_index != self.next - 1:
            return False
        self.next = max(min(prev_index, hint + 1), self.match + 1)
        self.is_paused = False
        return True

    def answered(self) -> None:
        """Record a reply of this term to anything but a heartbeat."""
        self.is_recently_active = True
        if not self.renewed_round:
            self.is_acknowledged = True

    def answered_round(self, round_number: int) -> None:
        """Record a reply to a heartbeat round of this term."""
        self.is_recently_active = True
        self.acked_round = max(self.acked_round, round_number)
        if round_number >= self.renewed_round:
            self.is_acknowledged = True

    def renew(self, next_round: int) -> None:
        """Require an answer to a heartbeat sent from now on, because until now the member was free to vote for another leader."""
        self.is_acknowledged = False
        self.renewed_round = next_round
        self.is_recently_active = True
        self.is_heartbeat_due = True
