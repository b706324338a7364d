"""The values that a transaction has last read by key.  Statements often read a row and change it next."""

from collections.abc import Iterable

CACHED_KEYS_MAX = 256
"""Keys whose values are kept, the latest ones."""
CACHED_BYTES_MAX = 4096
"""Larger values are not kept."""


class ValueCache(dict[bytes, bytes | None]):
    """Values by key; None for a key without a row."""

    __slots__ = ()

    def keep(self, keys: Iterable[bytes], values: Iterable[bytes | None]) -> None:
        """Add the values that are not large, and drop the oldest ones if the cache is full."""
        for key, value in zip(keys, values):
            if value is None or len(value) <= CACHED_BYTES_MAX:
                self[key] = value
        while len(self) > CACHED_KEYS_MAX:
            del self[next(iter(self))]
