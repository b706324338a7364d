"""Caches that are limited by the estimated size of their values.  `SizedCache` evicts the oldest first, `UsageCache` the least used.

Large values, such as plans of statements that list many keys, are evicted before all others while they fill more than half of the cache.
The garbage collector learns of evicted values through listeners, and of values that no cache stores through a `DropNotice`.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Any, TypeVar
from weakref import WeakSet

V = TypeVar("V")

LARGE_PART = 128
"""A value is large if the cache has room for fewer than so many of its size."""
STEP_ENTRIES = 256
"""Entries that a search examines between two pauses."""
USES_MAX = 3
"""Further uses are not counted.  A proven value stays for so many rounds without a use."""
PROVING_USES = 2
"""One use proves little: a driver has a statement described, and then runs it."""
NEW_PART = 4
"""New values get at least one of so many entries."""
PASSED_MAX = 1_024
"""An eviction passes over at most so many used values, so that it never holds up the event loop."""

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


class SizedCache[V]:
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


class _CountingLookup[V](dict[object, V | None]):
    """Has the values whose uses have reached USES_MAX.  It looks the others up in the cache, and counts that."""

    __slots__ = ("_uses", "_values")

    def __init__(self, values: dict[object, V], uses: dict[object, int]) -> None:
        self._values, self._uses = values, uses

    def __missing__(self, key: object) -> V | None:
        if (value := self._values.get(key)) is not None:
            uses = self._uses[key] = min(self._uses.get(key, 0) + 1, USES_MAX)
            if uses == USES_MAX:
                self[key] = value
        return value


class UsageCache(SizedCache[V]):
    """A cache that keeps the values which are used most, however many others pass through it.  Not thread-safe, even for `get`.

        keep ─▶ new values, the oldest first ─ used twice ─▶ proven values ─ used again: another round
                   └─ evicted ─▶ its key is remembered ─ kept again ─┘    └─ evicted, but only while few values are new

    This is S3-FIFO (Yang et al., SOSP 2023).  Unlike LRU, it lets the lookup of a frequent value be that of a plain dict.
    """

    def __init__(self, *, bytes_max: int, entries_max: int) -> None:
        super().__init__(bytes_max=bytes_max, entries_max=entries_max)
        self._uses: dict[object, int] = {}
        self._new, self._proven = OrderedDict[object, None](), OrderedDict[object, None]()
        """Each key is in one of these queues."""
        self._evicted = OrderedDict[int, bool]()
        """Hashes of the latest keys that left the new ones, at most `entries_max`."""
        self._lookup = _CountingLookup(self._values, self._uses)
        self.get = self._lookup.__getitem__

    def keep(self, key: object, value: V, size: int) -> None:
        """Store a value as `SizedCache.keep` does.  It inherits the uses of the value that it replaces."""
        queue = self._proven if key in self._proven or self._evicted.pop(hash(key), False) else self._new
        uses = self._uses.get(key, 0)
        super().keep(key, value, size)
        if key in self._values:
            queue[key], self._uses[key] = None, uses

    def _least_useful(self) -> object:
        for _ in range(PASSED_MAX):
            queue = self._new if NEW_PART * len(self._new) >= len(self) else self._proven
            key = next(iter(queue))
            if self._uses[key] < (PROVING_USES if queue is self._new else 1):
                break
            del queue[key]
            self._proven[key] = None
            self._uses[key] -= 1
            self._lookup.pop(key, None)
        if queue is self._new:
            self._evicted[hash(key)] = True
            if len(self._evicted) > self._entries_max:
                self._evicted.popitem(last=False)
        return key

    def _drop(self, key: object) -> None:
        if self._uses.pop(key, None) is not None:
            self._new.pop(key, None)
            self._proven.pop(key, None)
            self._lookup.pop(key, None)
        super()._drop(key)
