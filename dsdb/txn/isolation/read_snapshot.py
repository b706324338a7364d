"""A read timestamp, and what was read at it.

A serializable transaction has one read snapshot.  A weaker one has further ones for statements and for checked reads (`levels`).

Invariants:
- All its conditions hold at the timestamp.  That moves only after a refresh (rule 7).

Sans-I/O.
"""

from collections.abc import Container

import msgspec

from dsdb.kv.requests import ReadReply, ScanReply
from dsdb.sql.ports.transactions import RowFilter, TimestampNeededError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.isolation.read_set import ReadSet, Since


class ReadSnapshot(msgspec.Struct, eq=False):
    """The reads of a transaction at one timestamp."""

    ts: Timestamp | None = None
    """None until the first read."""
    taken_at_s: float = 0.0
    """Time at which `ts` was taken, by this node's clock."""
    reads: ReadSet = msgspec.field(default_factory=ReadSet)
    sequence: int = 0
    """For checked reads: the sequence of the transaction's writes when they began."""
    suspended: tuple[ReadSet, ...] = ()
    """The earlier reads, while `reads` collects unrecorded ones."""
    tag: object = msgspec.field(default_factory=object)
    """Marks its rows in `KnownRows`, which must not keep the snapshot itself alive."""

    def conditions(self, written: Container[bytes], *, keeps_filters: bool = False) -> ReadSet:
        """Return its reads, with its timestamp as their low.  written: the buffered keys.  keeps_filters: as in `ReadSet.since`."""
        if self.ts is None:
            return ReadSet()
        found = self.reads.since(self.ts, keeps_filters=keeps_filters)
        for earlier in self.suspended:
            found.add_reads(earlier, Since(self.ts))
        if found.present:
            found.note_written(written)
        return found

    def forget_reads(self) -> None:
        """Drop its conditions, and disown its known rows."""
        self.reads, self.tag = ReadSet(), object()


class LatchedSnapshot(msgspec.Struct, eq=False):
    """The snapshot of one run of a query that reads without a timestamp (rule 62).

        reply 1        ts ├────────┤ valid_to ╌╌╌╌▶ no write will come below what the oracle had issued at the read
        reply 2     ts ├───────────────┤ valid_to ╌╌╌╌▶
                          └─ both ─┘

    The query gets only rows that hold at a common timestamp, and never both latched rows and rows at a timestamp.
    """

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


class UnrecordedReads(msgspec.Struct):
    """The reads within `KvTransaction.unrecorded`; implements `dsdb.sql.ports.transactions.UnrecordedReads`."""

    recorded: ReadSet
    reads: ReadSet

    def keep(self, row_filter: RowFilter | None = None) -> None:
        """Add them to the recorded reads after all."""
        self.recorded.note_all(self.reads, row_filter)
