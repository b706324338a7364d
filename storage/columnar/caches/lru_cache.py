"""A cache bounded in bytes, which drops the least recently used values first.

    a value ── made of ─▶ other values, whose memory it holds too: it goes before them, and is dropped once one of them has gone

Invariants:
- The values take `bytes_max` at most, except for memory that a value shares with dropped ones until somebody asks for it.
"""

from collections import OrderedDict
from collections.abc import Hashable, Sequence
from typing import Generic, TypeVar

T = TypeVar("T")


class _Entry(Generic[T]):
    __slots__ = ("made_of", "seen", "size_bytes", "value")

    def __init__(self, value: T, size_bytes: int, made_of: Sequence[Hashable]) -> None:
        self.value = value
        self.size_bytes = size_bytes
        self.made_of = made_of
        self.seen = 0
        """How many values had been inserted at the last hit."""


class LruCache(Generic[T]):
    """Values by key, for one thread."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        """A lower value takes effect with the next `put`."""
        self._entries: OrderedDict[Hashable, _Entry[T]] = OrderedDict()
        self._inserted = 0
        self.size_bytes = 0

    def get(self, key: Hashable) -> T | None:
        """Return a value if it is cached, and mark it and all that it is made of as used."""
        found = self._entries.get(key)
        if found is None:
            return None
        if found.seen != self._inserted:
            # Otherwise nothing was inserted since the last hit, so the order need not change.
            self._entries.move_to_end(key)
            for part in found.made_of:
                if self.get(part) is None:
                    self.drop(key)
                    return None
            found.seen = self._inserted
        return found.value

    def put(self, key: Hashable, value: T, size_bytes: int, made_of: Sequence[Hashable] = ()) -> None:
        """Cache a value, and drop others if needed; a value that is too large drops itself.

        size_bytes: without `made_of`, the keys of cached values that it is made of.
        """
        self.drop(key)
        self._inserted += 1
        self.size_bytes += size_bytes
        self._entries[key] = _Entry(value, size_bytes, made_of)
        for part in made_of:
            self.get(part)
        while self.size_bytes > self.bytes_max and self._entries:
            _, gone = self._entries.popitem(last=False)
            self.size_bytes -= gone.size_bytes

    def drop(self, key: Hashable) -> None:
        """Drop a value, if it is cached."""
        old = self._entries.pop(key, None)
        self.size_bytes -= 0 if old is None else old.size_bytes
