"""The rows that leaseholders have read ahead for a transaction (`dsdb.store.requests.read_ahead`).

Invariants:
- These rows are not among the transaction's reads until it asks for them.  No refresh covers them, so they hold only at their timestamp.

Sans-I/O.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.kv.requests import ReadAhead, ScanReply
from dsdb.storage.encoding.lookups import Lookups
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp

ExpectedLookups: TypeAlias = Callable[[], Lookups | None] | None
"""It is called only for a request to another node."""

KEYS_MAX = 256
"""If more are kept, the next reply replaces them."""


class RowsAhead(msgspec.Struct, frozen=True):
    """Rows at one timestamp."""

    ts: Timestamp
    _rows: ReadAhead

    def joined(self, ts: Timestamp, new: ReadAhead) -> "RowsAhead":
        """Return these rows with those that a reply has added."""
        old = self._rows
        if ts == self.ts and len(old.values) + len(old.spans) <= KEYS_MAX:
            new = ReadAhead(old.values | new.values, old.spans | new.spans)
        return RowsAhead(ts, new)

    def values_of(self, keys: Sequence[bytes]) -> dict[bytes, bytes | None]:
        """Return the values of those keys that were read ahead."""
        values = self._rows.values
        return {key: values[key] for key in keys if key in values}

    def scan_reply_for(self, span: Span, limit: int | None, reverse: bool) -> ScanReply | None:
        """Return what a scan of at least one row would; None unless the span was read ahead."""
        if (keys := self._rows.spans.get(span)) is None:
            return None
        keys, rest = (keys[::-1] if reverse else keys)[:limit], None
        if len(keys) == limit:
            rest = Span(span.start, keys[-1]) if reverse else Span(key_after(keys[-1]), span.end)
        return ScanReply(self.ts, keys, tuple([self._rows.values[key] or b"" for key in keys]), rest)
