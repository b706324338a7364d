"""Raft's data types: log entries, durable state, memberships and messages.

    leader                          follower
      │ ── Append(prev, entries, commit) ─▶ │   replicates entries and announces the commit index
      │ ◀─ AppendReply(index | rejected) ── │
      │ ── Durable(index) ────────────────▶ │   lets a follower commit a round trip before it would hear of it
      │ ── Heartbeat(commit, round) ──────▶ │   asks "am I still your leader?" (ticks, read index, lease)
      │ ◀─ HeartbeatReply(round) ────────── │
      │ ── InstallSnapshot(metadata) ─────▶ │   the store streams the data separately
      │ ── TimeoutNow ────────────────────▶ │   leadership transfer: campaign at once
    candidate                       voter
      │ ── Vote(pre, last, transfer) ─────▶ │
      │ ◀─ VoteReply(pre, granted) ──────── │

Invariants:
- Every type is frozen, compares by value, and encodes as an array.  New fields are added only at the end.
- Indexes and terms start at 1; 0 means "before the log".  A `ReplicaId` is positive; `NO_REPLICA` (0) means none.
- Tuples of replica ids are sorted and have no duplicates.

Not here: the group of a message (the store's frame names it), and the node of a replica id (the range descriptor names it).
"""

import enum
from typing import NewType, TypeAlias

import msgspec

ReplicaId = NewType("ReplicaId", int)
"""The id of one replica in its group.  A group never reuses an id, so a replica that is removed and added again gets a new one."""

NO_REPLICA = ReplicaId(0)
"""No replica: an unknown leader, or a vote not given."""


class EntryKind(enum.IntEnum):
    """The kind of a log entry."""

    NORMAL = 0  # data is the store's command; empty data marks the first entry of a leader's term, which apply skips
    CONFIG = 1  # data is an encoded `ConfigEntry`


class Entry(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """One entry of the log."""

    index: int
    term: int
    kind: EntryKind = EntryKind.NORMAL
    data: bytes = b""


class HardState(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The durable state beside the log.  A replica that forgot its term or vote could vote twice in one term."""

    term: int = 0
    vote: ReplicaId = NO_REPLICA
    commit: int = 0  # a lower bound of the commit index


class Membership(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The replicas of the group.  While `voters_outgoing` is not empty, the membership is joint: every decision needs a majority of both
    halves."""

    voters: tuple[ReplicaId, ...] = ()
    voters_outgoing: tuple[ReplicaId, ...] = ()  # the voters before a joint change; empty when not joint
    learners: tuple[ReplicaId, ...] = ()  # receive the log, never vote and never count
    learners_next: tuple[ReplicaId, ...] = ()  # outgoing voters that become learners when the joint membership is left

    @property
    def is_joint(self) -> bool:
        """Whether decisions need both the incoming and the outgoing majority."""
        return bool(self.voters_outgoing)

    def is_voter(self, replica: ReplicaId) -> bool:
        """Whether the replica votes, in either half of a joint membership."""
        return replica in self.voters or replica in self.voters_outgoing

    def members(self) -> tuple[ReplicaId, ...]:
        """Every replica that receives the log, sorted."""
        return tuple(sorted({*self.voters, *self.voters_outgoing, *self.learners, *self.learners_next}))


class MembershipChange(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """A step from one membership to the next. It goes through a joint membership when it touches more than one voter.

    A replica named in `add_voters` may be new or a learner (promotion); one in `add_learners` may be new or a voter (demotion).
    """

    add_voters: tuple[ReplicaId, ...] = ()
    add_learners: tuple[ReplicaId, ...] = ()
    remove: tuple[ReplicaId, ...] = ()
    leave_joint: bool = False  # leave the joint membership; proposed by the leader itself, alone in its change


class ConfigEntry(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The data of a `CONFIG` entry."""

    change: MembershipChange
    context: bytes = b""  # the store's own command, opaque here; empty when the leader proposes to leave a joint membership


class SnapshotMetadata(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The last log entry that a snapshot contains, and the membership there."""

    index: int
    term: int
    membership: Membership


class Vote(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=1, gc=False):
    """Requests a vote.  With `pre` it only asks whether a real campaign could win, and changes no term."""

    to: ReplicaId
    sender: ReplicaId
    term: int  # the term to be led; for `pre`, the sender's term + 1
    last_index: int
    last_term: int
    pre: bool = False
    transfer: bool = False  # the leader of term − 1 has stepped down, so a promise to it does not count
    commit: int = 0  # the sender's commit index …
    commit_term: int = 0  # … and the term of that entry


class VoteReply(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=2, gc=False):
    """Answers a `Vote`.  A granted pre-vote carries the requested term, a refusal the voter's own.

    Both sides send their commit index.  A candidate may not know yet that a membership change is committed, and would then ask replicas
    that are no longer voters.
    """

    to: ReplicaId
    sender: ReplicaId
    term: int
    pre: bool
    granted: bool
    commit: int = 0  # the voter's commit index …
    commit_term: int = 0  # … and the term of that entry


class Append(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=3, gc=False):
    """Appends entries after (prev_index, prev_term), and announces the leader's commit index.  Without entries it probes the follower's
    log, or only announces."""

    to: ReplicaId
    sender: ReplicaId
    term: int
    prev_index: int
    prev_term: int
    entries: tuple[Entry, ...]
    commit: int


class AppendReply(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=4, gc=False):
    """Confirms that all entries up to `index` are durable, or rejects an Append after `index` with a hint where the logs may agree."""

    to: ReplicaId
    sender: ReplicaId
    term: int
    index: int
    rejected: bool = False
    hint_index: int = 0  # the logs can agree at most up to here …
    hint_term: int = 0  # … where the follower's log has this term
    commit: int = 0  # the follower's commit index


class Heartbeat(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=5, gc=False):
    """Asserts leadership of a term.  The commit index is at most the last entry that the receiver is known to share."""

    to: ReplicaId
    sender: ReplicaId
    term: int
    commit: int
    round: int = 0  # the leader's count of heartbeat rounds in its term


class HeartbeatReply(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=6, gc=False):
    """Confirms that the sender followed the leader of `term` when it answered heartbeat round `round`."""

    to: ReplicaId
    sender: ReplicaId
    term: int
    round: int = 0
    commit: int = 0  # the follower's commit index


class InstallSnapshot(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=7, gc=False):
    """Tells a follower to install a snapshot, because the leader's log no longer has the entries that it lacks.

    The leader's store finds this message in its Ready, takes an engine snapshot at or above `snapshot.index`, and streams it.  Once all
    data has arrived, it delivers the message to the follower's core, with the metadata of the snapshot that it sent.  The core then sets
    `Ready.snapshot`.  If the follower has caught up meanwhile, `Ready.snapshot` stays None and the store drops the data.
    """

    to: ReplicaId
    sender: ReplicaId
    term: int
    snapshot: SnapshotMetadata


class TimeoutNow(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=8, gc=False):
    """Tells the best voter to campaign at once.  The sender has stepped down and will not lead again in `term`."""

    to: ReplicaId
    sender: ReplicaId
    term: int


class Durable(msgspec.Struct, frozen=True, kw_only=True, array_like=True, tag=9, gc=False):
    """Tells a voter that the leader's log is durable up to `index`, and that the two of them are a quorum.  It has no reply."""

    to: ReplicaId
    sender: ReplicaId
    term: int
    index: int


Message: TypeAlias = Vote | VoteReply | Append | AppendReply | Heartbeat | HeartbeatReply | InstallSnapshot | TimeoutNow | Durable

_config_entry_encoder = msgspec.msgpack.Encoder()
_config_entry_decoder = msgspec.msgpack.Decoder(ConfigEntry)


def encode_config_entry(entry: ConfigEntry) -> bytes:
    """Encode the data of a `CONFIG` entry."""
    return _config_entry_encoder.encode(entry)


def decode_config_entry(data: bytes) -> ConfigEntry:
    """Decode the data of a `CONFIG` entry. Raises msgspec.DecodeError when it is not one."""
    return _config_entry_decoder.decode(data)
