"""The requests of a merge, which joins a range with its right neighbour.

    left range                                right range
      BEGIN ─▶ open ──────────────────────────▶ FREEZE ─▶ frozen: serves nothing
        │                                          │ ReadFrozenRequest to each voter: it has applied the freeze, durably
        │ MergeRequest with the whole contents ◀───┘
        ├─▶ merged: the left range has all keys; the right one never serves again
        └─ GIVE_UP ─▶ given up ───────────────▶ UNFREEZE ─▶ serves again
             forgotten ◀──────────────────────── FORGET

Invariants:
- The log of the left range alone decides whether an attempt merged or was given up.  The right range is unfrozen only after "given up".
- The left range remembers an attempt from before the freeze until all its replicas have merged, or until the right range can no longer be
  frozen by it.  So a left range that does not know the attempt of a frozen range has merged it, and never gives it up.
- BEGIN, FREEZE and UNFREEZE raise a generation that the attempt names.  So a late copy of a request has no effect.
- Any node that finds an abandoned attempt gives it up.  Each step may be repeated, by several nodes at a time.
"""

import enum

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp


class MergeAttempt(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One attempt to merge two ranges, as both remember it.  Nodes that name the same generations pursue the same attempt."""

    left: RangeId
    left_key: bytes
    """Start key of the left range."""
    left_generation: int
    """Generation of the left range before the attempt."""
    right: RangeId
    right_key: bytes
    """Start key of the right range."""
    right_generation: int


class MergeStep(enum.IntEnum):
    """A step of an attempt that changes only what one range remembers of it."""

    BEGIN = 1
    """Left range: open the attempt."""
    FREEZE = 2
    """Right range: stop serving."""
    GIVE_UP = 3
    """Left range: the attempt must not merge any more."""
    UNFREEZE = 4
    """Right range: serve again, and never be frozen by this attempt."""
    FORGET = 5
    """Left range: forget an attempt that was given up, or a merge that all replicas have applied."""


class MergeStepRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Take a step of an attempt in one of its ranges."""

    range_id: RangeId
    step: MergeStep
    attempt: MergeAttempt


class MergeStepReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The state after the step."""

    is_done: bool
    """The step has been taken, now or before.  After GIVE_UP, False means that the attempt is not known here."""
    descriptor: RangeDescriptor
    index: int = 0
    """Log index of the step."""
    store: StoreId = StoreId(0)
    """The store that leads the range."""


class FrozenContents(msgspec.Struct, frozen=True, array_like=True):
    """Everything that a frozen range holds."""

    descriptor: RangeDescriptor
    floor: Timestamp
    threshold: Timestamp
    size_bytes: int
    chunks: tuple[bytes, ...]
    """As in a Raft snapshot (`dsdb.store.state.chunks`)."""
    large_indexes: tuple[Span, ...] = ()


class ReadFrozenRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Wait until the replica that is asked has applied a step of an attempt, and its disk has it.  Any replica of either range answers."""

    range_id: RangeId
    attempt: MergeAttempt
    index: int
    """Log index of the step."""
    with_contents: bool = False


class ReadFrozenReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The step is durable here."""

    contents: FrozenContents | None = None


class MergeRequest(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Add the contents of the frozen right range to the left one."""

    range_id: RangeId
    attempt: MergeAttempt
    contents: FrozenContents


class MergeReply(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The merged range."""

    descriptor: RangeDescriptor
