"""Moves: the changes to ranges that a plan consists of.  Each has its reason in words, for the event log."""

from typing import TypeAlias, assert_never

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId


class Target(msgspec.Struct, frozen=True, array_like=True):
    """A store that gets a replica."""

    store_id: StoreId
    node_id: NodeId


class ChangeReplicas(msgspec.Struct, frozen=True, kw_only=True):
    """Add replicas of a range on some stores, then remove those on others.  Valid only for this generation of the descriptor."""

    desc: RangeDescriptor
    leaseholder: StoreId
    """The store that sends the Raft snapshots."""
    add: tuple[Target, ...] = ()
    remove: tuple[StoreId, ...] = ()
    reason: str

    @property
    def range_id(self) -> RangeId:
        """The range to change."""
        return self.desc.range_id

    @property
    def takes_lease_along(self) -> bool:
        """Whether the only replica of the range moves, and so its lease."""
        return len(self.add) == len(self.desc.voters) == 1 and self.leaseholder in self.remove

    def __str__(self) -> str:
        parts = [f"add {', '.join(str(target.store_id) for target in self.add)}"] if self.add else []
        parts += [f"remove {', '.join(map(str, self.remove))}"] if self.remove else []
        return f"range {self.range_id}: {'; '.join(parts)}: {self.reason}"


class TransferLease(msgspec.Struct, frozen=True, kw_only=True):
    """Transfer the lease of a range to another store."""

    desc: RangeDescriptor
    leaseholder: StoreId
    to: StoreId
    reason: str

    @property
    def range_id(self) -> RangeId:
        """The range to change."""
        return self.desc.range_id

    def __str__(self) -> str:
        return f"range {self.range_id}: lease {self.leaseholder} to {self.to}: {self.reason}"


class SplitRange(msgspec.Struct, frozen=True, kw_only=True):
    """Split a range in two."""

    desc: RangeDescriptor
    leaseholder: StoreId
    key: bytes
    """The first key of the right half."""
    reason: str

    @property
    def range_id(self) -> RangeId:
        """The range to change."""
        return self.desc.range_id

    def __str__(self) -> str:
        return f"range {self.range_id}: split at {self.key.hex()}: {self.reason}"


Move: TypeAlias = ChangeReplicas | TransferLease | SplitRange


def lease_target(move: Move) -> StoreId | None:
    """Return the store that gets the lease by a move; None if the lease stays."""
    if isinstance(move, ChangeReplicas) and move.takes_lease_along:
        return move.add[0].store_id
    return move.to if isinstance(move, TransferLease) else None


def kind_of(move: Move) -> str:
    """Return the name of a move's kind in the event log and in system.jobs."""
    match move:
        case ChangeReplicas():
            return "replicas"
        case TransferLease():
            return "lease"
        case SplitRange():
            return "split"
        case never:
            assert_never(never)
