"""The rows that leaseholders have read ahead for a transaction (`dsdb.store.requests.read_ahead`).

Invariants:
- These rows are not among the transaction's reads until it asks for them.  No refresh covers them, so they hold only at their timestamp.

Sans-I/O.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.kv.requests import ReadAhead, ReadReply, ScanReply
from dsdb.storage.encoding.lookups import Lookups
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp

ExpectedLookups: TypeAlias = Callable[[], Lookups | None] | None
"""It is called only for a request to another node."""

KEYS_MAX = 256
"""If more are kept, the next reply replaces them."""


class RowsAhead(msgspec.Struct, eq=False):
    """Rows at one timestamp."""

    _ts: Timestamp | None = None
    _rows: ReadAhead | None = None

    def take(self, reply: ReadReply | ScanReply) -> None:
        """Keep the rows that a reply has added."""
        if (new := reply.ahead) is not None:
            if (old := self._rows) is not None and reply.ts == self._ts and len(old.values) + len(old.spans) <= KEYS_MAX:
                new = ReadAhead(old.values | new.values, old.spans | new.spans)
            self._ts, self._rows = reply.ts, new

    def reply_for(self, keys: Sequence[bytes], ts: Timestamp | None) -> ReadReply | None:
        """Return what a read would; None unless all keys were read ahead at this timestamp."""
        if self._rows is None or ts is None or ts != self._ts or not all(map(self._rows.values.__contains__, keys)):
            return None
        return ReadReply(ts, tuple(map(self._rows.values.__getitem__, keys)))

    def scan_reply_for(self, span: Span, limit: int | None, reverse: bool, ts: Timestamp | None) -> ScanReply | None:
        """Do the same for a scan of at least one row."""
        if self._rows is None or ts is None or ts != self._ts or (keys := self._rows.spans.get(span)) is None:
            return None
        keys, rest = (keys[::-1] if reverse else keys)[:limit], None
        if len(keys) == limit:
            rest = Span(span.start, keys[-1]) if reverse else Span(key_after(keys[-1]), span.end)
        return ScanReply(ts, keys, tuple([self._rows.values[key] or b"" for key in keys]), rest)
