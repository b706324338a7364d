"""A `SizedCache` that keeps the values which are used most, however many others pass through it.

    keep ─▶ new values, the oldest first ─ used twice ─▶ proven values ─ used again: another round
               └─ evicted ─▶ its key is remembered ─ kept again ─┘    └─ evicted, but only while few values are new

This is S3-FIFO (Yang et al., SOSP 2023).  Unlike LRU, it lets the lookup of a frequent value be that of a plain dict.
"""

from collections import OrderedDict
from typing import Generic, TypeVar

from dsdb.sql.resources.sized_cache import SizedCache

V = TypeVar("V")

USES_MAX = 3
"""Further uses are not counted.  A proven value stays for so many rounds without a use."""
PROVING_USES = 2
"""One use proves little: a driver has a statement described, and then runs it."""
NEW_PART = 4
"""New values get at least one of so many entries."""
PASSED_MAX = 1_024
"""An eviction passes over at most so many used values, so that it never holds up the event loop."""


class _CountingLookup(dict[object, V | None], Generic[V]):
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
    """A cache with limits for entries and bytes, whose `get` counts as a use.  Not thread-safe, even for `get`."""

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
