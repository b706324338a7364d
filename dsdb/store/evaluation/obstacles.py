"""The reasons why an evaluation cannot end now.  The driver waits for each, and evaluates again (`transactions/driver`).

An evaluation raises its obstacle, because it meets most of them several calls deep.  No obstacle leaves the store.
"""

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Rank
from dsdb.storage.mvcc import Intent
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.lock_table import LockClaim


class Obstacle(Exception):
    """Base of all obstacles.  An operation without a task raises it where it would have to join a queue."""


class NoLowWater(Obstacle):
    """The lease has no low water yet, which writes, pushes and records need (rule 2)."""


class NoTimestamp(Obstacle):
    """The operation needs a timestamp from the oracle on another node.  It keeps its latches meanwhile (rule 8c)."""


class LatchQueued(Obstacle):
    """The operation's latches wait for earlier ones."""


@dataclass(eq=False)
class Blocked(Obstacle):
    """A read met a write that is evaluated and not applied yet (rule 4)."""

    latch: Latch


@dataclass(eq=False)
class IntentConflict(Obstacle):
    """An operation at `ts` met foreign intents (rule 16)."""

    intents: list[tuple[bytes, Intent]]
    """User keys and intents.  There may be more."""
    ts: Timestamp
    _: KW_ONLY
    is_write: bool
    """Their transactions must end.  For a read, it is enough to push them above `ts`."""
    is_read: bool = False
    """The operation reads values, so it can also read through an intent whose commit timestamp is known."""
    sees_blocks: bool = False
    """The same for block intents that are not exclusive."""


@dataclass(eq=False)
class TxnUndecided(Obstacle):
    """A push gives an attempt some time to stage or end its record (rule 16)."""

    attempt: AttemptId
    until: float


@dataclass(eq=False)
class LockConflict(Obstacle):
    """A write met the lock of another attempt.  It waits once and briefly at most; then its gateway takes the locks (rule 41)."""

    key: bytes


@dataclass(eq=False)
class LockQueued(Obstacle):
    """A claim for row locks is not granted (rule 41)."""

    claim: LockClaim
    until: float
    is_futile: Callable[[], object] = bool
    """Tells whether the operation would fail even with the locks, which ends the wait."""


@dataclass(eq=False)
class WriterRunning(Obstacle):
    """A locked read met intents of a flushed transaction that is still running.  They stand for its locks (rule 41)."""

    met: IntentConflict
    rank: Rank
    keys: Sequence[bytes]
    """Both of the read."""
    until: float
