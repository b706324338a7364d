"""A read timestamp, and what was read at it.

A serializable transaction has one read snapshot.  A weaker one has further ones for statements and for checked reads (`weak_level`).

Invariants:
- All its conditions hold at the timestamp.  That moves only after a refresh (rule 7).

Sans-I/O.
"""

from collections.abc import Container

import msgspec

from dsdb.sql.ports.transactions import RowFilter
from dsdb.storage.timestamp import Timestamp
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


class UnrecordedReads(msgspec.Struct):
    """The reads within `KvTransaction.unrecorded`; implements `dsdb.sql.ports.transactions.UnrecordedReads`."""

    recorded: ReadSet
    reads: ReadSet

    def keep(self, row_filter: RowFilter | None = None) -> None:
        """Add them to the recorded reads after all."""
        self.recorded.note_all(self.reads, row_filter)
