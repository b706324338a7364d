"""The values that a transaction has last read by key.  Statements often read a row and change it next."""

CACHED_KEYS_MAX = 256
"""Keys whose values are kept, the latest ones."""
CACHED_BYTES_MAX = 4096
"""Larger values are not kept."""


class ValueCache(dict[bytes, bytes | None]):
    """Values by key; None for a key without a row."""

    __slots__ = ()

    def keep(self, key: bytes, value: bytes | None) -> None:
        """Add a value unless it is large, and drop the oldest one if the cache is full."""
        if value is None or len(value) <= CACHED_BYTES_MAX:
            if len(self) >= CACHED_KEYS_MAX:
                del self[next(iter(self))]
            self[key] = value
