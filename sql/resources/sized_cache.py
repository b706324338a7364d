"""A cache that is limited by the estimated size of its values, and evicts the oldest first.

Large values, such as plans of statements that list many keys, are evicted before all others while they fill more than half of the cache.
The garbage collector learns of evicted values through listeners, and of values that no cache stores through a `DropNotice`.

Not here: evicting by use (`usage_cache`).
"""

from collections.abc import Callable, Iterator
from typing import Any, Generic, TypeVar
from weakref import WeakSet

V = TypeVar("V")

LARGE_PART = 128
"""A value is large if the cache has room for fewer than so many of its size."""
STEP_ENTRIES = 256
"""Entries that a search examines between two pauses."""

eviction_listeners: list[Callable[[object], None]] = []
"""They get each key and value that any cache evicts.  A node's garbage collector listens."""
drop_listeners: list[Callable[[object], None]] = []
"""They get the value of each `DropNotice`, in any thread and at any moment."""
_caches: "WeakSet[SizedCache[Any]]" = WeakSet()


def cached_bytes() -> int:
    """Return the estimated size of all caches of the process."""
    return sum(cache.size for cache in _caches)


class DropNotice:
    """Passes a value to `drop_listeners` when the last reference to this notice is gone."""

    __slots__ = ("_value",)

    def __init__(self, value: object) -> None:
        self._value = value

    def __del__(self) -> None:
        for listener in drop_listeners:
            listener(self._value)


class SizedCache(Generic[V]):
    """A cache with limits for entries and bytes.  Not thread-safe."""

    def __init__(self, *, bytes_max: int, entries_max: int) -> None:
        self._bytes_max = bytes_max
        self._entries_max = entries_max
        self._values: dict[object, V] = {}
        self._sizes: dict[object, int] = {}
        self._large: dict[object, int] = {}
        """Sizes of the large values, the oldest first."""
        self.size = 0
        """Sum of the estimated sizes, in bytes."""
        self.get: Callable[[object], V | None] = self._values.get
        _caches.add(self)

    def __len__(self) -> int:
        return len(self._values)

    def keep(self, key: object, value: V, size: int) -> None:
        """Store a value of `size` bytes under a key.  A value larger than a quarter of the cache is not stored."""
        self._drop(key)
        if size > self._bytes_max // 4:
            return
        while len(self._values) >= self._entries_max or self.size + size > self._bytes_max:
            self.evict(next(iter(self._large)) if sum(self._large.values()) > self._bytes_max // 2 else self._least_useful())
        self._values[key], self._sizes[key] = value, size
        self.size += size
        if size > self._bytes_max // LARGE_PART:
            self._large[key] = size

    def _least_useful(self) -> object:
        return next(iter(self._values))

    def keys_where(self, is_useless: Callable[[V], bool]) -> Iterator[object]:
        """Yield the keys whose values satisfy a condition, and None after some that do not.  The cache may change meanwhile."""
        for number, key in enumerate(list(self._values), start=1):
            if (value := self._values.get(key)) is not None and is_useless(value):
                yield key
            elif not number % STEP_ENTRIES:
                yield None

    def evict(self, key: object) -> None:
        """Remove the value of a key, if it has one, and tell the listeners."""
        for listener in eviction_listeners if key in self._values else ():
            listener((key, self._values.get(key)))
        self._drop(key)

    def drop_where(self, is_useless: Callable[[Any], bool]) -> None:
        """Remove the values whose keys satisfy a condition."""
        for key in list(filter(is_useless, self._values)):
            self._drop(key)

    def _drop(self, key: object) -> None:
        if self._values.pop(key, None) is not None:
            self.size -= self._sizes.pop(key)
            self._large.pop(key, None)
