"""Errors that a range returns instead of a reply.  They tell where to retry and whether the outcome is known.

On the wire each is a tagged struct.  Inside a node, the one exception class `KvError` carries it.

Invariants:
- The request had no effect, unless the error is AmbiguousResult.
"""

from typing import TypeAlias, assert_never

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.timestamp import Timestamp


class NotLeaseholder(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """This replica does not hold the lease."""

    range_id: RangeId
    leaseholder: StoreId | None = None
    """The store that probably holds it."""
    descriptor: RangeDescriptor | None = None
    """The descriptor that this replica has applied, if it belongs to the range."""


class RangeNotFound(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """This store has no replica of the range, or none that is initialised."""

    range_id: RangeId


class RangeKeyMismatch(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Some of the keys lie outside of the range."""

    descriptors: tuple[RangeDescriptor, ...]
    """The range as it is now, and its right-hand neighbour where known."""


class KeyExists(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A key that must be absent has a live version.  This is final for the attempt, which is refused in the log only if it was proposed."""

    key: bytes


class Conflict(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Another transaction changed a key that the attempt read.  This is final for the attempt."""

    key: bytes
    ts: Timestamp


class Refused(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The log holds a refusal of the attempt, so it cannot commit."""


class Gone(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The attempt is so old that the range may have forgotten its outcome, which is therefore unknown (rule 11)."""


class DeadlinePassed(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The commit timestamp would not lie below the deadline of the request."""

    ts: Timestamp


class BelowThreshold(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The read lies below the garbage collection threshold."""

    threshold: Timestamp


class Unavailable(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The range cannot serve now: it has no quorum, lease or timestamp, is overloaded, or stops.  The request had no effect."""

    reason: str


class AmbiguousResult(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A command was proposed, and the sender of this error does not know its outcome."""

    reason: str


class InvalidRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The request does not fit the range, such as a split at its first key or a change from another generation."""

    reason: str


class DiskTrouble(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The disk of the store takes no writes, or its data is damaged."""

    reason: str
    damaged: bool = False
    """The replica is quarantined."""


class IntentInTheWay(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A key has an intent of another transaction, whose outcome could not be learnt in time."""

    key: bytes


class LockNotAvailable(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Another transaction holds the lock of a key, and the request does not wait, or has waited long enough."""

    key: bytes
    is_deadlock: bool = False
    """The wait was ended as the victim of a deadlock (rule 30)."""


KvErrorDetail: TypeAlias = (
    NotLeaseholder
    | RangeNotFound
    | RangeKeyMismatch
    | KeyExists
    | Conflict
    | Refused
    | Gone
    | DeadlinePassed
    | BelowThreshold
    | Unavailable
    | AmbiguousResult
    | InvalidRequest
    | DiskTrouble
    | IntentInTheWay
    | LockNotAvailable
)


def sentence(detail: KvErrorDetail) -> str:
    """Return a sentence for users that says why the range did not serve."""
    match detail:
        case NotLeaseholder(range_id, None):
            return f"range {range_id} has no leader now"
        case NotLeaseholder(range_id) | RangeNotFound(range_id):
            # The range may have moved, or the replica may still name a leaseholder that is gone.
            return f"the leaseholder of range {range_id} was not found"
        case RangeKeyMismatch():
            return "a range is being split"
        case Unavailable(reason) | AmbiguousResult(reason) | InvalidRequest(reason) | DiskTrouble(reason):
            return reason
        case KeyExists():
            return "a row with this key exists"
        case Conflict():
            return "another transaction changed a row that was read"
        case Refused():
            return "another transaction has ended this one"
        case Gone():
            return "the outcome of the transaction is no longer recorded"
        case DeadlinePassed():
            return "the transaction would commit after its deadline"
        case BelowThreshold():
            return "versions of that time are no longer kept"
        case IntentInTheWay():
            return "another transaction that writes the key did not end in time"
        case LockNotAvailable():
            return "the row is locked by another transaction"
    assert_never(detail)


class KvError(Exception):
    """The exception form of a KvErrorDetail: `raise KvError(NotLeaseholder(range_id))`, `match error.detail: …`."""

    def __init__(self, detail: KvErrorDetail) -> None:
        super().__init__(sentence(detail))
        self.detail = detail
