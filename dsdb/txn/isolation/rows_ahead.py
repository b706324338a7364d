"""The rows that leaseholders have read ahead for a transaction (`dsdb.store.requests.read_ahead`).

Invariants:
- These rows are not among the transaction's reads until it asks for them.  No refresh covers them, so they hold only at their timestamp.

Sans-I/O.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.kv.requests import ReadReply, ScanReply
from dsdb.storage.encoding.lookups import Lookups
from dsdb.storage.timestamp import Timestamp

ExpectedLookups: TypeAlias = Callable[[], Lookups | None] | None
"""It is called only for a request to another node."""

KEYS_MAX = 256
"""If more are kept, the next reply replaces them."""


class RowsAhead(msgspec.Struct, eq=False):
    """Values by key, at one timestamp."""

    _ts: Timestamp | None = None
    _values: dict[bytes, bytes | None] = {}

    def take(self, reply: ReadReply | ScanReply) -> None:
        """Keep the rows that a reply has added."""
        if reply.ahead:
            is_added = reply.ts == self._ts and len(self._values) <= KEYS_MAX
            self._ts, self._values = reply.ts, self._values | reply.ahead if is_added else reply.ahead

    def reply_for(self, keys: Sequence[bytes], ts: Timestamp | None) -> ReadReply | None:
        """Return what a read would; None unless all keys were read ahead at this timestamp."""
        if ts is None or ts != self._ts or not all(map(self._values.__contains__, keys)):
            return None
        return ReadReply(ts, tuple(map(self._values.__getitem__, keys)))
