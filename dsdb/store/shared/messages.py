"""Messages between stores, and the ports through which a store reaches other stores, the oracle and transaction records.

Invariants:
- A frame may be lost and is not repeated.  Frames that arrive from one store keep their order.
- New fields are added at the end only.
"""

import enum
from collections.abc import AsyncIterator
from typing import NamedTuple, Protocol

import msgspec

from dsdb.env.pending import Pending
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import AttemptId, RangeId, StoreId
from dsdb.kv.intent_requests import Pusher, TxnMeta, TxnStatus
from dsdb.kv.lock_requests import PassedLock
from dsdb.raft.messages import Message, ReplicaId, SnapshotMetadata
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, Timestamp
from dsdb.store.shared.index_copy import IndexCopy
from dsdb.store.state.open_intents import UNKNOWN
from dsdb.store.state.stored_state import MergeState


class RaftEnvelope(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A Raft message and the range that it belongs to."""

    range_id: RangeId
    message: Message


class SupportRequest(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Asks for a promise of support that starts when the request is received."""

    incarnation: int
    """Random number that the asking store draws at its start, so that grants to its earlier runs do not count for this one."""
    sent_at: float
    """Time on the asking store's clock; the grant returns it."""
    duration_s: float
    """Requested length of the promise."""
    may_wait: bool = False
    """The grant may wait for the next frame to the asking store, whose current promise still lasts a while."""
    will_pause: bool = False
    """Not used.  The field keeps its place for nodes of the last release."""
    is_far: bool = False
    """The sender has measured a long round trip to the receiver, which measures none unless it leads a range too."""
    grace_s: float = 0.0
    """The promise should last this much longer, but no lease counts on that.  Released versions ignore it."""


class SupportGrant(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A promise of support, in answer to one request."""

    incarnation: int
    sent_at: float
    """Both as in the request."""
    duration_s: float
    period: int
    """Random number, drawn anew after the previous promise had ended.  Acknowledgements from earlier periods may have been voted away."""
    held_s: float | None = None
    """How long the grant has waited for a frame.  None from nodes of dsdb 0.1."""
    grace_s: float = 0.0
    """How much longer than `duration_s` the promise lasts, unless the store restarts."""


class ReplicaNotice(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A notice about a replica of the receiving store (removed), or of the sending one (missing)."""

    range_id: RangeId
    replica_id: ReplicaId
    voters: tuple[StoreId, ...] = ()
    """In notices of removal: the stores of the range's voters as the sender knows them.  A majority of them must confirm the removal
    (`Replica.can_be_destroyed`)."""
    answers_vote: bool = False
    """The missing replica was asked for its vote, and takes a Raft snapshot from the candidate.  Released versions never set it."""


class ClosedUpdate(msgspec.Struct, frozen=True, array_like=True, gc=False, kw_only=True):
    """Closed timestamps of ranges that the sender leads and the receiver has replicas of (`closed_timestamps`)."""

    session: int
    number: int
    """Counts the updates of a session from 1.  A gap means that one was lost."""
    ts: Timestamp
    """Closed in every range that the session has named and not dropped."""
    changed: tuple[tuple[RangeId, int], ...] = ()
    """Ranges with a log index each: all writes at or below `ts` are in the log up to that index."""
    dropped: tuple[RangeId, ...] = ()


class ChecksumReport(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The checksum of one of the sender's replicas, for a check that the receiver runs (`consistency_check`)."""

    check: int
    range_id: RangeId
    replica_id: ReplicaId
    digest: bytes
    """Empty if there is none."""
    problem: str = ""
    """Why there is no checksum."""
    is_unfinished: bool = False
    """The replica is still being read, or waits for its turn; another report follows."""


class DamageNotice(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A replica that is out of service or has to be taken out of service, and why."""

    range_id: RangeId
    replica_id: ReplicaId
    reason: str
    takes_snapshot: bool = False
    """The log of the replica is sound, and a Raft snapshot replaces its data in place.  Released versions never set it."""


class ReadLeaseStep(enum.IntEnum):
    """The steps of `read_leases`."""

    ASK = 0
    PROMISE = 1
    REFUSE = 2
    REVOKE = 3
    RELEASE = 4


class ReadLeaseNote(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A step for the read lease on the keys with a prefix.  Released versions ignore it, so their ranges get no read leases."""

    step: ReadLeaseStep
    range_id: RangeId
    prefix: bytes
    token: int
    """A random number, which the answer repeats."""
    term: int = 0
    generation: int = 0
    """Both of the holder's replica, or of its copy.  A request with the term 0 asks the leaseholder for a copy."""
    index: int = 0
    """In the grant of the leaseholder: its log has all writes of these keys up to this index."""
    duration_s: float = 0.0
    """Of a grant; in a refusal, the least time until the next request."""
    copy: IndexCopy | None = None


class Delays(NamedTuple):
    """What has held up a store within a second (`slowness`)."""

    pause_s: float = 0.0
    """The longest time for which its event loop stood still without working."""
    lag_s: float = 0.0
    """How late most of its timers were, if its process used little processor time."""
    sync_s: float = 0.0
    """The longest sync."""


class HealthReport(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Whether the sender is fit for leases."""

    delays: Delays
    gross: Delays
    """With the lag and the time of syncs that its own work may explain.  A crowded machine may be their cause too."""
    is_writing: bool
    """It has lately synced often enough to know its disk."""
    is_slow: bool = False
    backlogs: tuple[RangeId, ...] = ()
    """Ranges with entries that it has known to be committed for a second, and has not applied."""


class StoreFrame(msgspec.Struct, frozen=True, array_like=True, kw_only=True, omit_defaults=True):
    """Everything that one store sends another at the end of a turn."""

    sender: StoreId
    messages: tuple[RaftEnvelope, ...] = ()
    """In the order in which they were created."""
    request: SupportRequest | None = None
    grant: SupportGrant | None = None
    removed: tuple[ReplicaNotice, ...] = ()
    """Replicas of the receiver that were removed according to the sender's applied descriptor."""
    missing: tuple[ReplicaNotice, ...] = ()
    """Replicas that the receiver sent messages to and that the sender does not have: they need a Raft snapshot."""
    inquiries: tuple[ReplicaNotice, ...] = ()
    """Replicas of the sender that have no leader and ask whether they were removed."""
    gossip: bytes = b""
    """Bytes that the node attached; the store does not read them."""
    issued: Timestamp = MIN_TIMESTAMP
    """The highest issued timestamp that the sender knows of.  Set in frames with a support request or grant."""
    closed: ClosedUpdate | None = None
    wants_closed: bool = False
    """The sender missed one of the receiver's closed timestamp updates: the receiver must start a new session."""
    checksums: tuple[ChecksumReport, ...] = ()
    damaged: tuple[DamageNotice, ...] = ()
    """Replicas of the sender that are out of service."""
    wrong: tuple[DamageNotice, ...] = ()
    """Replicas of the receiver whose data differs from that of most other replicas of their ranges."""
    refuses_writes: bool = False
    """The sender's disk accepts no writes: it can neither vote nor lead."""
    is_stopping: bool = False
    """The sender's node drains, is slow or is about to end, and wants no leases."""
    disk: int = 0
    """A `DiskState`: why the sender refuses writes, or how little space it has."""
    locks: tuple[tuple[RangeId, tuple[PassedLock, ...]], ...] = ()
    """Ranges whose leases the sender hands to the receiver, with their row locks."""
    installed: tuple[tuple[RangeId, ReplicaId, int], ...] = ()
    """Replicas that have taken a Raft snapshot from the sender, with its log index."""
    cuts: tuple[tuple[RangeId, bytes], ...] = ()
    """Ranges that the sender is about to split inside a block, with the keys.  This is only a hint."""
    read_leases: tuple[ReadLeaseNote, ...] = ()
    health: HealthReport | None = None
    """Set in frames with a support request or grant."""


class SnapshotHeader(msgspec.Struct, frozen=True, array_like=True, kw_only=True):
    """Sent before the chunks of each part of a Raft snapshot."""

    sender: StoreId
    descriptor: RangeDescriptor
    to: ReplicaId
    sender_replica: ReplicaId
    """The leader; NO_REPLICA if a candidate sends it to a missing replica."""
    term: int
    """The leader's term.  The receiver ignores that of a candidate."""
    metadata: SnapshotMetadata
    floor: Timestamp
    threshold: Timestamp
    mark: Timestamp
    size_bytes: int
    """The sender's estimate of the range's size."""
    closed: Timestamp = MIN_TIMESTAMP
    intents: int = UNKNOWN
    """Number of intents in the range."""
    snapshot_id: int = 0
    """Random number of this Raft snapshot.  Its parts arrive on separate streams and are acknowledged one by one."""
    first_chunk: int = 0
    """Number of the first chunk of this part."""
    part_chunks: int = 0
    """Number of chunks in this part."""
    is_last: bool = True
    """This is the last part: the receiver acknowledges it after the Raft snapshot is installed."""
    merge: MergeState | None = None
    oracle_starts: tuple[OracleStart, ...] = ()
    large_indexes: tuple[Span, ...] = ()
    sums_crcs: bool = False
    """The checksum of the stream covers only the CRCs of the chunks.  A node of 0.6 sets it once it has learned of format 6."""
    is_urgent: bool = False
    """The range lacks a copy."""


class TransportError(OSError):
    """A bulk connection failed, or the receiver refused what was sent."""


class Transport(Protocol):
    """The connection to the other stores."""

    def send(self, to: StoreId, frame: StoreFrame) -> None:
        """Send a frame: best effort, in order, without blocking."""

    async def send_snapshot(self, to: StoreId, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Stream a part of a Raft snapshot on its own connection.  Return when the receiver has acknowledged it.  Raises TransportError."""


class TimestampSource(Protocol):
    """The timestamp oracle, as the store uses it."""

    def fresh_nowait(self) -> Timestamp | None:
        """Return a timestamp issued after this call; None unless the oracle serves on this node."""

    def newest_nowait(self) -> Timestamp | None:
        """Return a timestamp at which a read sees everything acknowledged before this call; None unless the oracle serves on this node.

        The timestamp may already belong to a write that is still on its way; the read bumps that write (rule 6).
        """

    @property
    def latest(self) -> Timestamp:
        """Return the highest issued timestamp that this node knows of."""

    def observe(self, ts: Timestamp) -> None:
        """Note that a timestamp was issued, as another store reports."""

    def begin_fresh(self) -> Pending[Timestamp] | None:
        """Ask the oracle on another node once, if it is known.  The answer, or a failure, arrives within some seconds."""

    async def fresh(self) -> Timestamp:
        """Return a timestamp issued after this call.  Raises KvError(Unavailable)."""


class PushResult(msgspec.Struct, frozen=True, array_like=True):
    """The state of an attempt after a push.

    PENDING means that it is still running.  GONE means that the caller must look at the intent again.
    """

    status: TxnStatus
    ts: Timestamp | None = None
    """The commit timestamp, if the attempt is COMMITTED."""


class TxnPusher(Protocol):
    """Finds or decides the outcome of an intent's transaction.  `dsdb.txn` implements it, because it can reach every range."""

    async def push(self, meta: TxnMeta, ts: Timestamp, *, abort: bool, pusher: Pusher) -> PushResult:
        """Push the transaction of an intent (rule 16), and recover it if it is STAGING (rule 19).

        ts: timestamp of the blocked request.  abort: the request is a write, so the transaction must end.  pusher: the blocked transaction.
        Raises KvError if the record cannot be reached in time.  Cancellation: safe at any time.
        """

    def hurry(self, attempt: AttemptId) -> None:
        """Ask an attempt's gateway not to wait with its clean-up."""

    def clean_up(self, meta: TxnMeta, keys: tuple[bytes, ...], ts: Timestamp) -> None:
        """Clean up in the background after a certain commit at `ts`, wherever its keys (ascending) are now."""
