"""Finds the reported ranges that no longer exist, because they were merged into others.

A store may keep a replica of such a range: it was down during the merge, or a power failure undid the replica's removal.  No other
replica is left to tell it.  Only the descriptor of a later range of its keys shows the merge, and may be reported before or after it.
"""

from bisect import bisect_left, insort

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId
from dsdb.store.state.merging import is_absorbed


class MergedRanges:
    """Compares each new descriptor with those that overlap it."""

    def __init__(self) -> None:
        self.successors: dict[RangeId, RangeDescriptor] = {}
        """Merged range → a later range that had its first key."""
        self._descriptors: dict[RangeId, RangeDescriptor] = {}
        """The newest descriptors of all other ranges."""
        self._starts: list[tuple[bytes, RangeId]] = []
        """Their first keys, in order.  A range never changes its first key."""

    def put(self, desc: RangeDescriptor) -> list[RangeId]:
        """Record the newest descriptor of a range, and return the ranges that it newly shows to be merged.  It may be one of them."""
        known = self._descriptors.get(desc.range_id)
        if desc.range_id in self.successors or (known is not None and known.generation == desc.generation):
            return []
        if known is None:
            insort(self._starts, (desc.start_key, desc.range_id))
        self._descriptors[desc.range_id] = desc
        # Of the ranges that begin earlier only the last can have the first key, because it would be merged if another reached past it.
        first = max(bisect_left(self._starts, (desc.start_key,)) - 1, 0)
        found: dict[RangeId, RangeDescriptor] = {}
        for _, range_id in self._starts[first : bisect_left(self._starts, (desc.end_key,))]:
            other = self._descriptors[range_id]
            if is_absorbed(other, desc):
                found[range_id] = desc
            elif is_absorbed(desc, other):
                found[desc.range_id] = other
        for range_id in found:
            self.forget(range_id)
        self.successors |= found
        return list(found)

    def forget(self, range_id: RangeId) -> None:
        """Forget a range of which no store has a replica."""
        self.successors.pop(range_id, None)
        desc = self._descriptors.pop(range_id, None)
        if desc is not None:
            del self._starts[bisect_left(self._starts, (desc.start_key, range_id))]
