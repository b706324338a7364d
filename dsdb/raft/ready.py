"""The effects of a RaftNode: one frozen `Ready`, whose fields say in which order the store carries them out.

    ready() ─▶ write hard_state, snapshot, entries ──▶ sync ──▶ synced(*ready.stable) ─▶ send messages_after_sync
       │               │ (written, not yet synced)
       │               └──▶ apply committed ──▶ applied(index)
       └──▶ send messages (at once)

Invariants:
- Every effect is returned exactly once.  `ready()` may be called again while earlier Readys are being synced.
- Readys are written in the order in which they were returned.  The `messages_after_sync` of a Ready are sent only when it and all earlier
  ones are durable.
- Log, hard state and applied state share one write-ahead log, so that a crash loses only the last writes, never one from the middle.
"""

import enum
from typing import TypeAlias

import msgspec

from dsdb.raft.messages import Entry, HardState, Message, ReplicaId, SnapshotMetadata


class Role(enum.Enum):
    """The role of a replica in its group."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class RoleChange(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Role, term and leaders after any of them changed."""

    role: Role
    term: int
    leader: ReplicaId  # NO_REPLICA while unknown
    followed: ReplicaId  # see `RaftNode.followed`; after a change the store calls `set_leader_supported`


class ReadState(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The answer to `read_index`.  Once `index` is applied, serve the reads that arrived before the request."""

    context: bytes  # as given to `read_index`
    index: int | None  # None: leadership was lost before a quorum confirmed the read; try another replica


StableMark: TypeAlias = tuple[int, int]
"""(last index returned for writing, generation of the log and hard state).  The store passes it back to `RaftNode.synced` as it is."""


class Ready(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The effects of the calls since the last Ready.  It never changes."""

    hard_state: HardState | None = None
    """Write it together with `entries`, in one batch.  A new commit index needs a write only if it may cover a membership change.
    Otherwise the applied index, which the store writes with the state, will do as a lower bound."""

    snapshot: SnapshotMetadata | None = None
    """Install the snapshot data that the store holds for this index, durably, before all other effects of this Ready.  It replaces the
    whole log and state, and makes entries from earlier Readys void.  Then call `applied(snapshot.index)`.  After
    `replace_state` the entries that follow the snapshot stay, and `committed` begins with them."""

    entries: tuple[Entry, ...] = ()
    """Write these to the log.  If entries[0].index was written before, they replace all entries from there on."""

    stable: StableMark | None = None
    """Set if this Ready must be synced, because it has entries, a snapshot, or a new term or vote.  Once this and all earlier Readys are
    durable, call `synced(*ready.stable)`.  A later mark covers the earlier ones, so marks may be skipped but not reordered."""

    messages: tuple[Message, ...] = ()
    """Send at once, even before `entries` are durable, so that a leader's Appends travel while its own sync runs."""

    messages_after_sync: tuple[Message, ...] = ()
    """Send only when this and all earlier Readys are durable, because these replies and votes claim that.  If `stable` is None and all
    earlier Readys are synced, send at once."""

    committed: tuple[Entry, ...] = ()
    """Apply in order, once the `entries` of this and earlier Readys are written (synced or not), then call `applied`.  Skip entries with
    empty data, and pass the change of a CONFIG entry to `apply_membership`.  A later Ready may bring more before these are applied."""

    read_states: tuple[ReadState, ...] = ()
    """Answers to `read_index`."""

    role_change: RoleChange | None = None
    """Set if role, term, leader or followed leader changed.  A replica that lost leadership must stop serving, and fail or re-route its
    proposals, before it sends any message of this Ready."""
