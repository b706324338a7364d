"""The input of a commit: the writes and reads of one attempt, fixed when the client asks for the commit; and the refresh of its reads."""

from collections.abc import Mapping, Sequence

import msgspec

from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import Write
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.counters import TxnCounters
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.read_set import FilteredRead, ReadSet, Since
from dsdb.txn.sender import Sender


class CommitPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The writes and reads that an attempt commits."""

    attempt: AttemptId
    writes: tuple[Write, ...]
    """One for each key.  The first one's key is the anchor."""
    read_ts: Timestamp | None
    """The timestamp of the reads, or None if there are none."""
    read_age_s: float
    """Time since read_ts was taken."""
    reads: tuple[Span, ...]
    """Disjoint, ascending."""
    deadline: Timestamp | None
    """The commit timestamp must lie below it."""
    start_ts: Timestamp | None = None
    """The first timestamp of the transaction's first attempt, if it has one yet."""
    holds_locks: bool = False
    """Other transactions may be waiting for this one."""
    present: tuple[bytes, ...] = ()
    """Keys that had rows at read_ts, and must have rows at the commit timestamp (rule 38).  Ascending; none of them is written."""
    locked: Sequence[bytes] = ()
    """Keys that are locked but not written, ascending."""
    filtered: tuple[FilteredRead, ...] = ()
    """Reads besides `reads` (rule 61).  Only a plan without writes has them, because only `refresh` knows them."""
    lows: Mapping[bytes, Timestamp] = {}
    """Written keys that are known to be unchanged only up to these timestamps.  Only a `ParallelCommit` checks them (rule 36)."""


async def refresh(sender: Sender, counters: TxnCounters, plan: CommitPlan, spans: tuple[Span, ...] | list[Span], high: Timestamp) -> None:
    """Check in all ranges that the spans are unchanged up to `high`, and that the plan's present keys have rows there (rules 7 and 38).

    Both are recorded as read at `high`.  Raises KvError, such as Conflict.  Leaseholders push or resolve foreign intents first.
    """
    low = plan.read_ts
    if low is None or high <= low or not (spans or plan.present or plan.filtered):
        return
    counters.refreshes += 1
    reads = ReadSet({}, dict.fromkeys(spans, Since(low)), dict.fromkeys(plan.present, Since(low)))
    reads.filtered = tuple([read._replace(low=low) for read in plan.filtered])
    await validation.refresh(sender, plan.attempt, reads, high)
