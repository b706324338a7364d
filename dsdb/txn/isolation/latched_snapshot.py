"""The snapshot of a query that reads without a timestamp (rule 62).

    reply 1        ts ├────────┤ valid_to ╌╌╌╌▶ no write will come below what the oracle had issued at the read
    reply 2     ts ├───────────────┤ valid_to ╌╌╌╌▶
                      └─ both ─┘

Invariants:
- The query gets the rows of a reply only if they hold at a common timestamp with all earlier ones.
- It never gets both latched rows and rows at a timestamp.

Sans-I/O.
"""

import msgspec

from dsdb.kv.requests import ReadReply, ScanReply
from dsdb.sql.ports.transactions import TimestampNeededError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp


class LatchedSnapshot(msgspec.Struct, eq=False):
    """One for each run of a query."""

    high: Timestamp
    """An issued timestamp; after the first reply, the least `valid_to`."""
    low: Timestamp = MIN_TIMESTAMP
    """The highest `ts` of a reply; MIN_TIMESTAMP before the first."""
    has_timestamp: bool = False
    is_declined: bool = False
    """A leaseholder has answered with a timestamp."""

    def add(self, reply: ReadReply | ScanReply) -> None:
        """Take a latched reply.  Raises TimestampNeededError."""
        self.high = min(self.high, reply.valid_to) if self.low else reply.valid_to
        self.low = max(self.low, reply.ts)
        if self.low > self.high or self.has_timestamp:
            raise TimestampNeededError("a row has changed while the query read others")

    def note_timestamp(self) -> None:
        """Note that the query reads at a timestamp from now on.  Raises TimestampNeededError if it has had latched rows."""
        self.has_timestamp = True
        if self.low:
            raise TimestampNeededError("the query needs a timestamp after it has read rows without one")
