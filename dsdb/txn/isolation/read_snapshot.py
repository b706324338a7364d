"""A read timestamp, and what was read at it.

A serializable transaction has one read snapshot.  A weaker one has further ones for statements and for checked reads (`weak_level`).

Invariants:
- All recorded spans and cached values are unchanged up to the timestamp.  It moves only after a refresh (rule 7).

Sans-I/O.
"""

from collections.abc import Iterable, Sequence

import msgspec

from dsdb.storage.timestamp import Timestamp
from dsdb.txn.read_spans import ReadSpans

CACHED_KEYS_MAX = 256
"""Keys whose values are kept, the latest ones."""
CACHED_BYTES_MAX = 4096
"""Larger values are not kept."""


class ReadSnapshot(msgspec.Struct, eq=False):
    """The reads of a transaction at one timestamp."""

    ts: Timestamp | None = None
    """None until the first read."""
    taken_at_s: float = 0.0
    """Time at which `ts` was taken, by this node's clock."""
    reads: ReadSpans = msgspec.field(default_factory=ReadSpans)
    values: dict[bytes, bytes | None] = {}
    """The values last read by key, because statements often read a row and change it next.  None for a key without a row."""
    sequence: int = 0
    """For checked reads: the sequence of the transaction's writes when they began."""

    def note_rows(self, keys: Sequence[bytes], values: Iterable[bytes | None]) -> None:
        """Record reads by key.  Keep the values that are not large, and drop the oldest ones if there are too many."""
        self.reads.add_keys(keys)
        kept = self.values
        for key, value in zip(keys, values) if len(keys) <= CACHED_KEYS_MAX else ():
            if value is None or len(value) <= CACHED_BYTES_MAX:
                kept[key] = value
        while len(kept) > CACHED_KEYS_MAX:
            del kept[next(iter(kept))]
