"""A read timestamp, and what was read at it.

A serializable transaction has one read snapshot.  A weaker one has further ones for statements and for checked reads (`weak_level`).

Invariants:
- All recorded spans and cached values are unchanged up to the timestamp.  It moves only after a refresh (rule 7).

Sans-I/O.
"""

import msgspec

from dsdb.storage.timestamp import Timestamp
from dsdb.txn.read_spans import ReadSpans


class ReadSnapshot(msgspec.Struct, eq=False):
    """The reads of a transaction at one timestamp."""

    ts: Timestamp | None = None
    """None until the first read."""
    taken_at_s: float = 0.0
    """Time at which `ts` was taken, by this node's clock."""
    reads: ReadSpans = msgspec.field(default_factory=ReadSpans)
    sequence: int = 0
    """For checked reads: the sequence of the transaction's writes when they began."""
