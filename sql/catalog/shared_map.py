"""A hash map whose copies share most of their memory, so that a version of the catalogue costs little more than its changes.

Invariants:
- A map is not changed after it has been copied.  A copy duplicates a bucket when it first writes to it.
"""

from collections.abc import Iterator
from itertools import chain, compress
from operator import is_not

BUCKETS = 256
"""The square root of the number of entries in a very large catalogue."""


class SharedMap[K, V]:
    """An empty map, or a copy of `base`.  Its keys have no order."""

    def __init__(self, base: "SharedMap[K, V] | None" = None) -> None:
        self._buckets: list[dict[K, V]] = [{}] * BUCKETS if base is None else base._buckets.copy()
        self._own: set[int] = set()
        """Positions of the buckets that it has duplicated."""

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._buckets)

    def get(self, key: K, default: V) -> V:
        """Return the value of a key."""
        return self._buckets[hash(key) % BUCKETS].get(key, default)

    def put(self, key: K, value: V | None) -> None:
        """Set the value of a key.  None removes it."""
        at = hash(key) % BUCKETS
        if at not in self._own:
            self._own.add(at)
            self._buckets[at] = self._buckets[at].copy()
        if value is None:
            self._buckets[at].pop(key, None)
        else:
            self._buckets[at][key] = value

    def values_not_in(self, other: "SharedMap[K, V]") -> list[V]:
        """Return the values for whose keys another map has other objects, or none.  It skips the buckets that both share."""
        pairs = compress(zip(self._buckets, other._buckets), map(is_not, self._buckets, other._buckets))
        return [value for own, others in pairs for value in compress(own.values(), map(is_not, own.values(), map(others.get, own)))]
