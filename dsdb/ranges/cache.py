"""The range cache: which range holds a key, and which of its replicas probably has the lease.

    start keys, sorted:   ""      03…     10 01 05…     10 01 09…
    entries:              r1      r2      r7            r2's right half …

Invariants:
- Entries never overlap.  An entry is replaced only by a higher generation of its range, or by newer ranges that overlap it.  So the cache
  never goes back to older information.
- Every entry may be stale.  A replica checks each request, and answers a wrong one with the current descriptor.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Sequence

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import RangeId, StoreId

ENTRIES_MAX = 100_000
"""Maximum number of descriptors.  Above it the cache is emptied, which only costs new look-ups."""


class CachedRange:
    """A descriptor and the store that probably holds the lease (None: not known)."""

    __slots__ = ("desc", "end_key", "leaseholder", "on_store", "start_key")

    def __init__(self, desc: RangeDescriptor, leaseholder: StoreId | None) -> None:
        self.desc = desc
        self.start_key = desc.start_key
        self.end_key = desc.end_key
        self.leaseholder = leaseholder
        self.on_store: dict[StoreId | None, ReplicaDescriptor] = {replica.store_id: replica for replica in desc.replicas}
        """The replicas by their stores."""

    def keys_among(self, keys: Sequence[bytes]) -> Sequence[bytes]:
        """Return those of some keys (ascending) that the range holds."""
        return keys[bisect_left(keys, self.start_key) : bisect_left(keys, self.end_key)]


class RangeCache:
    """Descriptors by start key."""

    def __init__(self) -> None:
        self._starts: list[bytes] = []
        self._by_start: dict[bytes, CachedRange] = {}
        self._by_id: dict[RangeId, CachedRange] = {}

    def lookup(self, key: bytes) -> CachedRange | None:
        """Return the entry whose span holds `key`, if there is one."""
        position = bisect_right(self._starts, key) - 1
        if position < 0:
            return None
        entry = self._by_start[self._starts[position]]
        return entry if key < entry.end_key else None

    def by_id(self, range_id: RangeId) -> CachedRange | None:
        """Return the entry of a range, if there is one."""
        return self._by_id.get(range_id)

    def update(self, desc: RangeDescriptor, leaseholder: StoreId | None = None) -> CachedRange:
        """Store a descriptor unless the cache has a newer one, and a leaseholder if one is given.  Return the entry that the cache then
        has."""
        known = self._by_id.get(desc.range_id)
        if known is not None and known.desc.generation >= desc.generation:
            if leaseholder is not None:
                known.leaseholder = leaseholder
            return known
        # Both sides of a split are newer than the range that was split; the right side starts with the generation of the left one.  So an
        # overlapping entry of another range is older, unless its generation is higher.
        overlapping = [entry for entry in self._overlapping(desc) if entry.desc.range_id != desc.range_id]
        for entry in overlapping:
            if entry.desc.generation > desc.generation:
                return entry
        if known is not None and leaseholder is None:
            leaseholder = known.leaseholder if desc.replica_on(known.leaseholder or StoreId(0)) else None
        elif leaseholder is None:
            leaseholder = self._leaseholder_at_split(desc)
        for entry in overlapping:
            self.evict(entry)
        if known is not None:
            self.evict(known)
        if len(self._starts) >= ENTRIES_MAX:
            self.clear()
        entry = CachedRange(desc, leaseholder)
        insort(self._starts, desc.start_key)
        self._by_start[desc.start_key] = entry
        self._by_id[desc.range_id] = entry
        return entry

    def evict(self, entry: CachedRange) -> None:
        """Remove an entry, if it is still there."""
        if self._by_id.get(entry.desc.range_id) is entry:
            del self._by_id[entry.desc.range_id]
            del self._by_start[entry.start_key]
            del self._starts[bisect_right(self._starts, entry.start_key) - 1]

    def clear(self) -> None:
        """Remove all entries."""
        self._starts.clear()
        self._by_start.clear()
        self._by_id.clear()

    def entries(self) -> list[CachedRange]:
        """Return all entries in key order."""
        return [self._by_start[start] for start in self._starts]

    def _leaseholder_at_split(self, desc: RangeDescriptor) -> StoreId | None:
        """Guess the leaseholder of a side of a split: that of the other side, or of the whole range.  One store leads all three."""
        position = bisect_left(self._starts, desc.start_key)
        for start in self._starts[max(position - 1, 0) : position + 1]:
            entry = self._by_start[start]
            is_whole = entry.start_key < desc.start_key < entry.end_key
            is_side = entry.end_key == desc.start_key or entry.start_key == desc.end_key
            if (is_whole or is_side) and entry.desc.generation + is_whole == desc.generation and entry.desc.replicas == desc.replicas:
                return entry.leaseholder
        return None

    def _overlapping(self, desc: RangeDescriptor) -> list[CachedRange]:
        position = max(bisect_right(self._starts, desc.start_key) - 1, 0)
        found = []
        while position < len(self._starts) and self._starts[position] < desc.end_key:
            entry = self._by_start[self._starts[position]]
            if entry.end_key > desc.start_key:
                found.append(entry)
            position += 1
        return found
