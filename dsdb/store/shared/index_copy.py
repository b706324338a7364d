"""All rows of a small index, which a store without a replica gets with its read lease (rule 63).

Invariants:
- The index has no intent and no version above `ts`.  So the rows hold at every issued timestamp from there on, while the lease lasts.

Sans-I/O.
"""

from bisect import bisect_left
from collections.abc import Sequence

import msgspec

from dsdb.kv.ids import StoreId
from dsdb.kv.requests import ScanReply
from dsdb.storage.columnar.rows import cut_after
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp


class IndexCopy(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """keys: ascending; stores: those of the range's replicas, which must all grant the lease."""

    ts: Timestamp
    keys: tuple[bytes, ...]
    values: tuple[bytes, ...]
    stores: tuple[StoreId, ...]

    def get(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of some keys."""
        own = self.keys
        return [self.values[at] if (at := bisect_left(own, key)) < len(own) and own[at] == key else None for key in keys]

    def scan(self, span: Span, rows_max: int, reverse: bool, ts: Timestamp, valid_to: Timestamp = MIN_TIMESTAMP) -> ScanReply:
        """Return the first rows of a span, in a reply with the given timestamps."""
        part, step = slice(bisect_left(self.keys, span.start), bisect_left(self.keys, span.end)), -1 if reverse else 1
        keys, values = self.keys[part][::step][:rows_max], self.values[part][::step][:rows_max]
        return ScanReply(ts, keys, values, cut_after(span, keys[-1], reverse)[1] if len(keys) == rows_max else None, valid_to=valid_to)
