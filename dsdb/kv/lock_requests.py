"""Requests about row locks: locking reads, unlocks and heartbeats.

    gateway ── LockedReadRequest ──▶ leaseholder: queue ▸ grant ▸ read ─▶ LockedReadReply
                                                      └─ newer than ts ─▶ NewerReply: fresh ts, refresh earlier reads, ask again
            ── KeepLocksRequest (heartbeat) ──▶
            ── UnlockRequest, or the applied outcome of the attempt ──▶ the next in the queue gets the lock

Invariants:
- Correctness never depends on a lock.  Locks are not replicated; a lease change, a split, a full table or a silent gateway loses them,
  and the refresh at commit detects what changed meanwhile.
- All of these requests may arrive twice.  A transaction that asks again for a lock that it holds gets it at once.
"""

from enum import IntEnum, StrEnum
from typing import TypeAlias

import msgspec

from dsdb.kv.ids import AttemptId, RangeId
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.wanted_columns import WantedColumns

PASSED_KEYS_MAX = 256
"""An attempt keeps its first so many locks in a range through a split or a transfer of the lease.  Its gateway notes the keys."""
SILENCE_S = 4.0
"""Others may take the locks of a gateway that is silent for this long, and abort its flushed transactions.  Gateways rely on it (rule 68),
so no release may shorten it."""
LOCKED_KEYS_MAX = 512
"""Keys of one request."""
FURTHER_KEYS_MAX = 2_048
"""Keys in `LockedReadRequest.further`."""
EARLIER_KEYS_MAX = 16
"""Keys in `LockedReadRequest.earlier`.  Each locked read carries them, and few need them."""
EarlierReads: TypeAlias = tuple[tuple[RangeId, tuple[bytes, ...]], ...]
"""Keys by range."""
NO_SAVEPOINT = 2**62
"""As `UnlockRequest.after`: no lock was taken after it."""


class LockWait(StrEnum):
    """Treatment of keys that another transaction has locked."""

    WAIT = "wait"
    NOWAIT = "nowait"
    """Fail with LockNotAvailable."""
    SKIP = "skip"
    """Leave the key out."""
    IF_PRESENT = "if present"
    """It is sent as NOWAIT with `waits_if_present`, which older nodes can read."""


class LockMode(IntEnum):
    """The modes of PostgreSQL's row locks (rule 41).  Two conflict if their values add up to UPDATE or more."""

    KEY_SHARE = 0
    SHARE = 1
    NO_KEY_UPDATE = 2
    UPDATE = 3


def mode_of_write(value: bytes | None) -> LockMode:
    """Return the mode of lock that a write conflicts as.  None is a deletion."""
    return LockMode.UPDATE if value is None else LockMode.NO_KEY_UPDATE


class LockedReadRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Lock keys, then read them.

    The reply is a LockedReadReply or a NewerReply.  The error is LockNotAvailable if a key stays locked, or the wait is the
    victim of a deadlock.
    """

    range_id: RangeId
    keys: tuple[bytes, ...]
    """Ascending."""
    ts: Timestamp | None
    """Read at this timestamp; None takes a fresh one after all keys are locked."""
    attempt: AttemptId
    start_ts: Timestamp
    """The start of the transaction's first attempt.  The oldest transaction in the queue gets the lock first."""
    wait: LockWait = LockWait.WAIT
    holds_locks: bool = False
    """The attempt holds other locks."""
    wait_s: float = 1.0
    """Longest wait for all locks."""
    may_cut: bool = False
    """If the values are large, the reply may have only the first ones."""
    mode: LockMode = LockMode.UPDATE
    savepoint: int = 0
    """The attempt's latest savepoint, for `UnlockRequest.after`."""
    write_modes: tuple[LockMode, ...] = ()
    """One mode for each key, if the attempt only needs the locks for its writes.  Nothing is read then, and all values are None."""
    further: tuple[bytes, ...] = ()
    """With `write_modes`: keys that follow `keys`.  The first ones that need no wait are locked too, in `mode`, and are not read."""
    known_ts: Timestamp | None = None
    """Without `ts`: a recent timestamp, which the leaseholder may borrow instead of asking another node for a fresh one (rule 53)."""
    waits_if_present: bool = False
    """With NOWAIT: wait after all if the keys have committed rows."""
    earlier: EarlierReads | None = None
    """All that the attempt has read at `ts`.  In place of a NewerReply, the leaseholder may refresh this, and read at a fresh timestamp."""
    is_noted: bool = True
    """The gateway has noted these keys, so it finds their locks after a split."""
    fails_if_newer: bool = False
    """A version above `ts` ends the transaction.  So the request gets its NewerReply without waiting for the locks."""
    wanted: WantedColumns = None


class LockedReadReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The values, in the order of the keys."""

    ts: Timestamp
    values: tuple[bytes | None, ...]
    locked: tuple[bool, ...]
    """For each key, whether it is locked.  A key that was left out is not read, and its value is None."""
    further: int = 0
    """How many of the request's further keys are locked."""
    newest: Timestamp | None = None
    """For a request with `write_modes`: the newest version of any locked key.  None from releases that do not know `further`."""
    is_borrowed: bool = False
    """The values are the newest ones, but `ts` was not issued to this attempt.  It serves only as the low of their checks."""


class NewerReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A key has a version at `ts`, newer than the requested timestamp.  Read again above it.

    The locks are granted, unless the request had `fails_if_newer`.
    """

    ts: Timestamp


class PassedLock(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A lock on its way to the next leaseholder of its key."""

    key: bytes
    attempt: AttemptId
    start_ts: Timestamp
    mode: LockMode
    savepoint: int
    silent_s: float = 0.0
    """Time since the last heartbeat, so that the lock of a dead gateway expires however often the lease moves."""
    is_noted: bool = True
    """As in `LockedReadRequest`."""


class UnlockRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Release all locks of some attempts in this range, and remove them from its queues."""

    range_id: RangeId
    attempts: tuple[AttemptId, ...]
    after: int | None = None
    """Only undo what was locked after this savepoint."""
    keys: tuple[bytes, ...] = ()
    keys_after: int = 0
    """If there are keys, only undo what was locked at these after this savepoint.  `after` is NO_SAVEPOINT then, for older nodes."""
    commit_ts: Timestamp | None = None
    """The attempts have committed at this timestamp, so their intents count as versions (rule 52)."""
    last_key: bytes = b""
    """The highest key that the sender means.  The request fails unless the replica serves it, because locks follow their keys."""


class UnlockReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The locks are released."""


class KeepLocksRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Heartbeat for attempts whose gateway lives, so that their locks and PENDING records do not expire."""

    range_id: RangeId
    attempts: tuple[AttemptId, ...]
    last_key: bytes = b""
    """As in `UnlockRequest`."""
    keys: tuple[bytes, ...] = ()
    """Asks whether the attempts still have locks on these keys, of which `last_key` is the highest (rule 59)."""


class KeepLocksReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The heartbeat was recorded."""

    are_held: bool | None = None
    """The answer for the request's keys."""


LockRequest: TypeAlias = LockedReadRequest | UnlockRequest | KeepLocksRequest
LockReply: TypeAlias = LockedReadReply | NewerReply | UnlockReply | KeepLocksReply
