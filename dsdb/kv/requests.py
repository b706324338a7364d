"""Requests to a range, and their replies.

Every request names its range.  The leaseholder compares the keys with its applied descriptor under the latch, and returns RangeKeyMismatch
or NotLeaseholder (`errors`) if the request is in the wrong place.  Rule numbers refer to docs/internals/rules.md.

Invariants:
- If `ts` is None, the leaseholder takes a fresh oracle timestamp after the request has arrived, and returns it.
- A commit is one command of one range.  It takes effect completely, at one timestamp, or not at all.
- The class name is the tag of a message on the wire.  New fields go to the end.
- A commit may be sent again under the same attempt id.  It is applied once, and each copy gets the same answer (rules 8 to 11).
"""

from collections.abc import Callable, Sequence
from hashlib import blake2b
from operator import attrgetter
from typing import TypeAlias

import msgspec

from dsdb.kv.change_requests import ChangesReply, ChangesRequest
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import AttemptId, RangeId, StoreId
from dsdb.kv.intent_requests import IntentReply, IntentRequest, TxnMeta
from dsdb.kv.lock_requests import LockMode, LockReply, LockRequest
from dsdb.kv.merge_requests import MergeReply, MergeRequest, MergeStepReply, MergeStepRequest, ReadFrozenReply, ReadFrozenRequest
from dsdb.storage.encoding.lookups import Lookups
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, Timestamp
from dsdb.storage.versions import Intent
from dsdb.storage.wanted_columns import WantedColumns

NODE_COMMIT_ITEMS_MAX = 512
"""Writes of a NodeCommitRequest, and its checks.  The leaseholder evaluates them without a pause, in some milliseconds."""
NODE_COMMIT_BYTES_MAX = 512 * 1024
"""Bytes of its writes."""


class ReadRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Read keys at a timestamp (rules 3 to 5)."""

    range_id: RangeId
    keys: tuple[bytes, ...]
    ts: Timestamp | None
    attempt: AttemptId | None = None
    any_replica: bool = False
    """Read the past at `ts`.  A replica without the lease may answer, too, if the timestamp is resolved there (rule 23)."""
    may_cut: bool = False
    """If the values are large, the reply may have only the first ones."""
    sequence: int | None = None
    """The attempt's flushed writes above this sequence are hidden (rule 35)."""
    lookups: Lookups | None = None
    """Which keys the gateway will read next, given these rows."""
    known_ts: Timestamp = MIN_TIMESTAMP
    """If it is set, and `ts` is None, the reply may be latched (rule 62).  Any issued timestamp will do."""
    wanted: WantedColumns = None
    is_large: bool = False
    """The keys are names of large values.  The reply has their payloads, or None for one that was collected."""


class ReadAhead(msgspec.Struct, frozen=True, array_like=True):
    """Values by key, and all keys that have rows in some spans, ascending."""

    values: dict[bytes, bytes | None] = {}
    spans: dict[Span, tuple[bytes, ...]] = {}


class ReadReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Values in the order of the keys; None if a key does not exist."""

    ts: Timestamp
    values: tuple[bytes | None, ...]
    ahead: ReadAhead | None = None
    """Some of the rows at `ts` that the request's lookups lead to."""
    valid_to: Timestamp = MIN_TIMESTAMP
    """Set in a latched reply.  Its rows hold from `ts` up to this timestamp and beyond, but neither is a fresh one."""


class ScanRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Read the live rows of a span.  The whole span must lie in the range.

    The scan stops after `rows_max` rows or `bytes_max` bytes of values, whichever comes first.
    """

    range_id: RangeId
    span: Span
    ts: Timestamp | None
    rows_max: int
    bytes_max: int
    reverse: bool = False
    attempt: AttemptId | None = None
    any_replica: bool = False
    """As in ReadRequest."""
    sequence: int | None = None
    """As in ReadRequest."""
    more: tuple[tuple[Span, int, bool], ...] = ()
    """Span, `rows_max` and `reverse` of further scans, which share `bytes_max`."""
    only_keys: bool = False
    """Whether the values in the reply may be empty, which saves building them from blocks."""
    lookups: Lookups | None = None
    known_ts: Timestamp = MIN_TIMESTAMP
    """Both as in ReadRequest."""
    wanted: WantedColumns = None


class ScanReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Keys and values in scan order."""

    ts: Timestamp
    keys: tuple[bytes, ...]
    values: tuple[bytes, ...]
    resume: Span | None = None
    """The part of the span that is left, or None if the scan is complete."""
    more: "tuple[ScanReply, ...]" = ()
    """The replies to the first of the further scans.  The caller asks again for the others."""
    ahead: ReadAhead | None = None
    valid_to: Timestamp = MIN_TIMESTAMP
    """Both as in ReadReply."""


class VouchRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Ask the leaseholder to prepare a read of a span at `ts` by the replica on `store` (rule 34)."""

    range_id: RangeId
    span: Span
    ts: Timestamp
    attempt: AttemptId | None
    store: StoreId
    met: tuple[tuple[bytes, Intent], ...] = ()
    """Foreign intents that blocked the read on that replica.  The leaseholder resolves or pushes them first."""


class VouchReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A replica that has applied `index` has all versions of the span at or below the timestamp, and no more will be added."""

    index: int
    passable: dict[AttemptId, Timestamp]
    """Attempts that will not commit at or below a timestamp, so that reads there may ignore their intents (`storage.versions.View`)."""
    committed: dict[AttemptId, Timestamp]
    """Commit timestamps of attempts whose intents are not resolved yet."""


class Write(msgspec.Struct, frozen=True, array_like=True):
    """One write of a commit.  Value None deletes the key."""

    key: bytes
    value: bytes | None
    must_be_absent: bool = False
    """If the key has a live version, the commit fails with KeyExists."""


key_of: Callable[[Write], bytes] = attrgetter("key")
value_of: Callable[[Write], bytes | None] = attrgetter("value")


class CommitRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Commit a transaction whose writes all lie in this range (rules 8 to 10)."""

    range_id: RangeId
    attempt: AttemptId
    first_ts: Timestamp
    """Issued before any message of the attempt's commit was sent."""
    ts: Timestamp | None
    """The proposed commit timestamp, or None to let the leaseholder take a fresh one."""
    writes: tuple[Write, ...]
    read_ts: Timestamp | None = None
    """The timestamp of the transaction's reads, or None if it has read nothing."""
    reads: tuple[Span, ...] = ()
    """The spans that it read in this range."""
    has_other_reads: bool = False
    """It also read in other ranges.  The gateway must refresh those if the timestamp changes, so the leaseholder may not choose one."""
    deadline: Timestamp | None = None
    """The commit timestamp must lie below it."""
    start_ts: Timestamp | None = None
    """The first timestamp of the transaction's first attempt, or None if this is the first."""
    holds_locks: bool = False
    """Other transactions may be waiting for this one (rule 30)."""
    lows: tuple[tuple[bytes, Timestamp], ...] = ()
    """Not used.  The field keeps its place in the message."""
    last_locked: bytes = b""
    """The highest unwritten key whose lock the commit is to release.  If a split has taken it away, the error is RangeKeyMismatch."""


class ScanDigest(msgspec.Struct, frozen=True, array_like=True):
    """All rows of a span, as a speculative attempt has read them."""

    span: Span
    rows: int
    only_keys: bool
    digest: bytes


class ReadDigests(msgspec.Struct, frozen=True, array_like=True):
    """What a speculative attempt has assumed of one range (rule 65)."""

    keys: tuple[bytes, ...]
    """Ascending."""
    digest: bytes
    """Of the list of their values."""
    locks: list[tuple[bytes, LockMode]]
    """Locks that must be free."""
    scans: list[ScanDigest]


def digest_of(items: Sequence[object]) -> bytes:
    """Return a collision-resistant hash of values or rows."""
    return blake2b(msgspec.msgpack.encode(items), digest_size=32).digest()


def scan_digest(span: Span, rows: Sequence[tuple[bytes, bytes]], only_keys: bool) -> ScanDigest:
    """Describe the rows of a span, which ascend."""
    return ScanDigest(span, len(rows), only_keys, digest_of([key for key, _ in rows] if only_keys else rows))


class CommitPart(msgspec.Struct, frozen=True, array_like=True):
    """The writes and checks of a commit in one range.  Each check has the timestamp of its read."""

    range_id: RangeId
    writes: list[Write] = []
    """By ascending key."""
    unchanged: list[tuple[bytes, Timestamp]] = []
    """Keys that must have no later version."""
    spans: list[tuple[Span, Timestamp]] = []
    """The same for spans."""
    present: list[tuple[bytes, Timestamp]] = []
    """Keys that must still have rows (rule 38)."""
    last_locked: bytes = b""
    """As in CommitRequest."""
    digests: ReadDigests | None = None


class NodeCommitRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Commit a transaction in several ranges that one store leads (rule 51); for the range of the anchor.

    The reply is a CommitReply or a BumpReply.  After AmbiguousResult or a lost reply, send a RefuseRequest, never this one again.
    """

    range_id: RangeId
    meta: TxnMeta
    ts: Timestamp | None
    """As in CommitRequest."""
    parts: tuple[CommitPart, ...]
    """That of the anchor first."""
    has_other_checks: bool
    """The gateway has refreshed further checks up to `ts`, so the leaseholder may not choose another timestamp."""
    deadline: Timestamp | None
    watcher: StoreId | None = None
    """The gateway's store, if it waits for the commands in its own logs (rule 66)."""


class CommitReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The transaction is committed, applied on the leaseholder and durable on a quorum."""

    ts: Timestamp


class BumpReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The commit must lie above `bound`.  The gateway takes a fresh timestamp, refreshes the other ranges and sends again (rule 6)."""

    bound: Timestamp


class RefreshRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Check that nothing in the spans changed in (low, high], and record them as read at `high` (rule 7)."""

    range_id: RangeId
    attempt: AttemptId
    spans: tuple[Span, ...]
    low: Timestamp
    high: Timestamp
    lows: tuple[Timestamp, ...] = ()
    """For each span its own low, at or above `low`; or empty (rule 36)."""
    is_filtered: bool = False
    """Reply with the rows that have changed, if they are few, in place of a conflict (rule 61)."""

    def unchanged(self) -> list[tuple[Span, Timestamp]]:
        """Return each span with its low."""
        return list(zip(self.spans, self.lows or [self.low] * len(self.spans)))


class RefreshReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The spans are unchanged, except for the keys of `changed`."""

    changed: tuple[tuple[bytes, Timestamp, bytes], ...] = ()
    """Each row that a changed key had at `low`, or got later: its key, the timestamp of a change, and its value."""


class RefuseRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Record a refusal of an attempt, after which it cannot commit, unless the log already has an outcome (rule 10)."""

    range_id: RangeId
    attempt: AttemptId
    first_ts: Timestamp
    anchor: bytes | None = None
    """A written key, which the range must hold.  If the attempt has a record, that is the reply, and nothing is recorded."""


class OutcomeReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The outcome of an attempt: its commit timestamp, or None if it was refused."""

    ts: Timestamp | None


class RaiseMarkRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Raise the oracle's high-water mark.  Only the system range accepts it, from its own leaseholder."""

    range_id: RangeId
    mark: Timestamp
    start: OracleStart | None = None
    """With the first mark of a lease."""


class RaiseMarkReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The committed mark, and the latest starts of oracles."""

    mark: Timestamp
    starts: tuple[OracleStart, ...] = ()


class SplitRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Split a range at a key.  The right side becomes `right_range_id`, with the same stores and replica ids as the left."""

    range_id: RangeId
    key: bytes
    right_range_id: RangeId


class SplitReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The two ranges after the split."""

    left: RangeDescriptor
    right: RangeDescriptor


class ChangeReplicasRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Change the replicas of a range, provided that it is at `expected_generation`.

    The reply comes when the leaseholder has applied the final configuration.
    """

    range_id: RangeId
    expected_generation: int
    add: tuple[ReplicaDescriptor, ...] = ()
    """Replicas to add.  Each starts as a learner, gets a Raft snapshot and becomes a voter."""
    remove: tuple[StoreId, ...] = ()
    """Stores that lose their replicas."""


class ChangeReplicasReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The descriptor after the change."""

    descriptor: RangeDescriptor


class TransferLeaseRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Transfer leadership, and with it the lease, to the replica on another store."""

    range_id: RangeId
    to: StoreId


class TransferLeaseReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The transfer has started.  It may still fail."""


class DescribeRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Ask any replica for its descriptor, whether or not it is the leaseholder.  Released versions ignore both options."""

    range_id: RangeId
    needs_lease: bool = False
    """Only the leaseholder answers, so the descriptor is the current one."""
    needs_sync: bool = False
    """The replica answers once no crash can take it back to an older descriptor."""


class DescribeReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The applied descriptor, and the size and load of the range."""

    descriptor: RangeDescriptor
    leaseholder: StoreId | None
    """The store whose replica leads, if known."""
    size_bytes: int = 0
    """Keys and values of all versions."""
    requests_per_s: float | None = None
    """Average over some seconds; None if another replica leads."""
    quarantined: tuple[StoreId, ...] = ()
    """Stores whose replicas are out of service, as far as the leaseholder knows."""
    blocks: int = 0
    """Columnar blocks of this replica.  Each replica folds its rows for itself, so the numbers differ."""


class ClearSpanRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Remove all data of a span that no transaction reads any more, such as a dropped table.  The whole span must lie in the range."""

    range_id: RangeId
    span: Span


class ClearSpanReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The span is empty."""


class CollectGarbageRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Remove versions that no read at or above `threshold` can see.  The range refuses reads below it from then on."""

    range_id: RangeId
    threshold: Timestamp
    is_one_step: bool = False
    """Stop after the first step, which raises the threshold.  All steps may take minutes."""


class CollectGarbageReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The threshold in force, and the number of removed versions."""

    threshold: Timestamp
    removed: int


class ChecksumReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The log index at which the replicas compute their checksums.  Stays within a store; no request on the wire returns it."""

    index: int


Request: TypeAlias = (
    ReadRequest
    | ScanRequest
    | VouchRequest
    | CommitRequest
    | NodeCommitRequest
    | RefreshRequest
    | RefuseRequest
    | RaiseMarkRequest
    | SplitRequest
    | ChangeReplicasRequest
    | TransferLeaseRequest
    | DescribeRequest
    | ClearSpanRequest
    | CollectGarbageRequest
    | IntentRequest
    | LockRequest
    | ChangesRequest
    | MergeStepRequest
    | ReadFrozenRequest
    | MergeRequest
)
Reply: TypeAlias = (
    ReadReply
    | ScanReply
    | VouchReply
    | CommitReply
    | BumpReply
    | RefreshReply
    | OutcomeReply
    | RaiseMarkReply
    | SplitReply
    | ChangeReplicasReply
    | TransferLeaseReply
    | DescribeReply
    | ClearSpanReply
    | CollectGarbageReply
    | IntentReply
    | LockReply
    | ChecksumReply
    | ChangesReply
    | MergeStepReply
    | ReadFrozenReply
    | MergeReply
)
