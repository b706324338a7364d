"""Requests about intents and transaction records, which commit a transaction over many ranges.

    gateway       prewrite (each range) ──┐
                  stage (anchor's range) ─┴▶ all intents at or below the staged timestamp: committed ─▶ end ▸ resolve ▸ remove
    other txns    push (anchor's range) ─ STAGING? ─▶ query (each key) ▸ end ─▶ resolve
    large txn     begin (anchor's range: PENDING) ▸ prewrite, roll back, … ─▶ final stage: committed ─▶ resolve spans ▸ remove
    bulk writes   as a large txn, with a LayBlockRequest or LayChangesRequest in place of many prewrites

The *anchor* is the first key that the transaction writes.  Its range keeps the transaction record.  Rule numbers refer to
docs/internals/rules.md.

Invariants:
- All requests may arrive twice, late and in any order.  The record and the intents decide, not the order of requests.
- A range creates a record only if the attempt's first_ts lies above the range's low water (rule 15).
"""

from enum import StrEnum
from typing import TypeAlias

import msgspec

from dsdb.kv.ids import AttemptId, RangeId
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

STAGED_KEYS_MAX = 1024
"""Keys that a STAGING record may list.  A larger transaction commits in two rounds (`StageRequest.is_final`)."""


STAGED_VALUES_MAX = 512
"""Writes whose intents a StageRequest may write itself; they take the leaseholder a millisecond or two."""
RECORD_SPANS_MAX = 1_024
"""Spans that a record may list: some 60 KB of one command."""
CLEANUP_WAIT_S = 0.25
"""Time for which a step of clean-up waits for another command to carry it.  Intents should be gone before their timestamp is closed."""

Rank: TypeAlias = tuple[Timestamp, AttemptId]
"""The age of a transaction: its first timestamp, then its attempt id.  A lower rank is older and goes first (rule 30)."""


class TxnMeta(msgspec.Struct, frozen=True, array_like=True):
    """Identifies an attempt in its intents and in every message of its commit."""

    attempt: AttemptId
    anchor: bytes
    """The first key that the transaction writes; its range keeps the record."""
    first_ts: Timestamp
    """Issued before any message of the commit was sent; never changes."""
    start_ts: Timestamp = MIN_TIMESTAMP
    """The first timestamp of the transaction's first attempt; 0 stands for first_ts."""

    @property
    def rank(self) -> Rank:
        """The age of the transaction, by which locks and intents order transactions."""
        return (self.start_ts or self.first_ts, self.attempt)


class Pusher(msgspec.Struct, frozen=True, array_like=True):
    """The transaction that pushes another one."""

    start_ts: Timestamp
    attempt: AttemptId = AttemptId(b"")
    wounds: bool = False
    """Not used.  The field keeps its place for nodes of the last release."""

    @property
    def rank(self) -> Rank:
        """The age of the transaction."""
        return (self.start_ts, self.attempt)


class TxnStatus(StrEnum):
    """The state of an attempt, as the range of its anchor knows it."""

    PENDING = "pending"
    """The transaction flushes intents before its commit, and only its gateway can commit it (rule 28)."""
    STAGING = "staging"
    """The transaction is committed if every in-flight write has an intent at or below `ts`."""
    COMMITTED = "committed"
    ABORTED = "aborted"
    PUSHED = "pushed"
    """The attempt has no outcome yet, and will not commit at or below the timestamp of the push."""
    GONE = "gone"
    """There is no record, and there may have been one.  The caller must look at the intent again."""


class RecordReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The state of an attempt."""

    status: TxnStatus
    ts: Timestamp | None = None
    """The staged or committed timestamp."""
    keys: tuple[bytes, ...] = ()
    """The keys that a STAGING record lists."""
    spans: tuple[Span, ...] = ()
    """The spans in which a large transaction may have intents; for clean-up."""


class PrewriteRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Write intents at `ts`, or higher where a read or a newer version demands it (rule 13).

    The leaseholder first removes foreign intents, as a writer (`PushRequest.abort`).
    """

    range_id: RangeId
    meta: TxnMeta
    ts: Timestamp
    keys: tuple[bytes, ...]
    """Ascending."""
    values: tuple[bytes | None, ...]
    """None deletes the key."""
    sequence: int = 0
    """Orders the writes of the attempt.  An intent with the same or a higher sequence stays."""
    marks: tuple[int, ...] = ()
    """Sequences of open savepoints, ascending.  A replaced intent keeps the writes that a rollback to them needs."""
    absent: bytes = b""
    """One byte for each key, 1 if it must be absent; or empty.

    If the key exists, the error is KeyExists if it already existed at `read_ts`, else Conflict.
    """
    read_ts: Timestamp | None = None
    is_checked: bool = False
    """A key with a version above `read_ts` is a Conflict (rule 37)."""
    lows: tuple[Timestamp | None, ...] = ()
    """One for each key, or empty.  A key with a version above its low is a Conflict (rule 36)."""


class PrewriteReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """All intents are applied on the leaseholder and durable on a quorum."""

    ts: Timestamp
    """The highest timestamp of these intents."""


class BeginTxnRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Create the transaction record as PENDING, or add spans to it (rule 28); for the range of the anchor.

    The reply is a RecordReply.  A status other than PENDING is the outcome of the attempt.
    """

    range_id: RangeId
    meta: TxnMeta
    spans: tuple[Span, ...]


class RollBackRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Overwrite the attempt's intents above `to_sequence` with the writes before them, or with nothing, under a new sequence (rule 29).

    The reply is a SpansReply.
    """

    range_id: RangeId
    meta: TxnMeta
    spans: tuple[Span, ...]
    """Disjoint, ascending."""
    to_sequence: int
    sequence: int


class LayBlockRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Write the rows of a columnar block as one block intent at `ts` or higher, provided that its span is empty (rule 33).

    `storage.columnar.blocks.provisional` encodes `entry` and `chunks`.  The reply is a LayBlockReply.
    """

    range_id: RangeId
    meta: TxnMeta
    ts: Timestamp
    sequence: int
    first_key: bytes
    last_key: bytes
    entry: bytes
    chunks: tuple[bytes, ...]
    large: dict[bytes, bytes] = {}
    """The payloads of large values that its rows refer to, by name.  The range must have the others."""


class LayBlockReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The timestamp of the block intent, or None if its span was not empty and nothing was written."""

    ts: Timestamp | None = None


class LayChangesRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Write the rows of a columnar block as one block intent, wherever their keys lie (rule 48).  The reply is a LayChangesReply."""

    range_id: RangeId
    block: LayBlockRequest
    actions: bytes
    """A `RowAction` for each row."""
    mark: int
    """The latest open savepoint or reader's mark of the attempt; 0 if it has none."""
    is_checked: bool
    """A version above the block's timestamp is a conflict (rule 37)."""


class LayChangesReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The timestamp of the block intent, and its actions.  The gateway must write the rows that now have NOTHING as single intents."""

    ts: Timestamp
    actions: bytes
    """Empty if the span was empty, and all rows are written as after a LayBlockRequest."""


class SpansReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The result of a request over spans, which may stop early."""

    rest: tuple[Span, ...] = ()
    """Spans that are not done; the gateway requests them again."""
    ts: Timestamp = MIN_TIMESTAMP
    """The highest timestamp of the intents that were written."""


class StageRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Create the transaction record as STAGING at `ts`, or raise it to `ts` (rules 12 and 15); for the range of the anchor.

    The reply is a RecordReply (STAGING at `ts` or above, without keys; COMMITTED; ABORTED; GONE), or a BumpReply if the transaction must be
    staged above `bound`.
    """

    range_id: RangeId
    meta: TxnMeta
    ts: Timestamp
    keys: tuple[bytes, ...]
    """All keys that the transaction writes, the anchor first."""
    is_final: bool = False
    """All intents are known to lie at or below `ts`, so even a PENDING record becomes COMMITTED at once.

    It lists `spans` instead of keys.
    """
    laid: tuple[bytes, ...] = ()
    """Keys of the anchor's range, ascending, whose intents the same command writes at `ts`, as a PrewriteRequest would."""
    values: tuple[bytes | None, ...] = ()
    """Their values."""
    spans: tuple[Span, ...] = ()
    lows: tuple[Timestamp | None, ...] = ()
    """For `laid`, as in `PrewriteRequest`."""


class PushRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Ask for the outcome of an attempt whose intent blocks a request at `ts` (rule 16); for the range of the anchor.

    Without a record, a push waits for a moment; the wait is short if the pusher is older.  A STAGING record is waited for, too.  A PENDING
    record is aborted if its gateway is silent; otherwise the pusher waits.  The reply is a
    RecordReply.
    """

    range_id: RangeId
    meta: TxnMeta
    ts: Timestamp
    abort: bool
    """True for a writer, which needs the attempt to end.  False for a reader, which only needs it to commit above `ts`."""
    pusher: Pusher


class QueryIntentsRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Look for in-flight writes at or below `ts`, and prevent those that are missing from being written there later (rule 19)."""

    range_id: RangeId
    attempt: AttemptId
    keys: tuple[bytes, ...]
    ts: Timestamp


class QueryIntentsReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Tells whether all of the writes were found."""

    found: bool


class EndTxnRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Finish a record (rules 17 to 20); for the range of the anchor.  The reply is a RecordReply."""

    range_id: RangeId
    meta: TxnMeta
    commit_ts: Timestamp | None
    """Commit at this timestamp; None aborts."""
    expected: Timestamp | None = None
    """The staged timestamp that recovery examined.  None if the transaction's own gateway sends the request."""
    resolve: tuple[bytes, ...] = ()
    """Keys of the anchor's range whose intents the same command resolves, if the record ends as requested."""
    wait_s: float | None = None
    """Only after a certain commit: another command may carry this, if it comes within this time (rule 52)."""


class ResolveItem(msgspec.Struct, frozen=True, array_like=True):
    """The outcome of an attempt, for its intents in one range.  `commit_ts` None means aborted."""

    attempt: AttemptId
    keys: tuple[bytes, ...]
    commit_ts: Timestamp | None


class ResolveRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Turn intents into versions, or remove them (rule 21).  The record must have the outcome, applied, before this is sent."""

    range_id: RangeId
    items: tuple[ResolveItem, ...]
    wait_s: float | None = None
    """As in EndTxnRequest."""


class ResolveSpansRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Resolve all intents of an attempt in spans (disjoint, ascending).  The reply is a SpansReply."""

    range_id: RangeId
    attempt: AttemptId
    spans: tuple[Span, ...]
    commit_ts: Timestamp | None


class ResolveReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The intents are resolved, and the command is applied on the leaseholder."""


class RemoveRecordsRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Remove finished records whose intents are all resolved (rule 22).  Tombstones with the outcomes stay."""

    range_id: RangeId
    attempts: tuple[AttemptId, ...]
    wait_s: float | None = None
    """As in EndTxnRequest."""


class RemoveRecordsReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Those of the records that were finished are removed."""


IntentRequest: TypeAlias = (
    PrewriteRequest
    | StageRequest
    | PushRequest
    | QueryIntentsRequest
    | EndTxnRequest
    | ResolveRequest
    | RemoveRecordsRequest
    | BeginTxnRequest
    | RollBackRequest
    | ResolveSpansRequest
    | LayBlockRequest
    | LayChangesRequest
)
IntentReply: TypeAlias = (
    PrewriteReply | RecordReply | QueryIntentsReply | ResolveReply | RemoveRecordsReply | SpansReply | LayBlockReply | LayChangesReply
)
