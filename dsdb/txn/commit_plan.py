"""The input of a commit: the writes and reads of one attempt, fixed when the client asks for the commit; and the refresh of its reads."""

from bisect import bisect_right
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import ReadReply, ReadRequest, RefreshReply, RefreshRequest, Write
from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.counters import TxnCounters
from dsdb.txn.range_reads import READ_KEYS_MAX
from dsdb.txn.read_spans import FilteredRead
from dsdb.txn.sender import Sender

REFRESH_SPANS_MAX = 1_000
"""Spans of one RefreshRequest: some milliseconds of work for its leaseholder."""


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
    refresh_spans = partial(
        sender.send_by_range,
        spans,
        sender.router.group_spans_by_range,
        lambda desc, group: RefreshRequest(desc.range_id, plan.attempt, group, low, high),
        items_max=REFRESH_SPANS_MAX,
        is_reading=True,
    )
    if plan.present or plan.filtered:
        others = [partial(refresh_present, sender, plan.attempt, plan.present, high)] if plan.present else []
        others += [partial(_refresh_filtered, sender, plan.attempt, read, low, high) for read in plan.filtered] if plan.filtered else ()
        await all_hold(sender, [*others, *([refresh_spans] if spans else [])])
    else:
        await refresh_spans()


async def _refresh_filtered(sender: Sender, attempt: AttemptId, read: FilteredRead, low: Timestamp, high: Timestamp) -> None:
    """Check that no row which passes the filter of a read has changed, appeared or gone (rule 61).  Raises KvError, such as Conflict."""

    def make(desc: RangeDescriptor, group: tuple[Span, ...]) -> RefreshRequest:
        return RefreshRequest(desc.range_id, attempt, group, low, high, is_filtered=True)

    by_range = sender.router.group_spans_by_range
    for _, reply in await sender.send_by_range(read.spans, by_range, make, items_max=REFRESH_SPANS_MAX, is_reading=True):
        assert isinstance(reply, RefreshReply)
        if reply.changed and (key := await read.row_filter([(key, value) for key, _, value in reply.changed])) is not None:
            raise KvError(Conflict(key, next(ts for changed, ts, _ in reply.changed if changed == key)))


async def refresh_from_lows(sender: Sender, attempt: AttemptId, checks: Sequence[tuple[Span, Timestamp]], high: Timestamp) -> None:
    """Refresh disjoint, ascending spans, each from its own low (rule 36).  Raises KvError, such as Conflict."""
    starts = [span.start for span, _ in checks]

    def make(desc: RangeDescriptor, group: tuple[Span, ...]) -> RefreshRequest:
        # The spans of a group are cut at the bounds of ranges.
        lows = tuple([checks[bisect_right(starts, span.start) - 1][1] for span in group])
        return RefreshRequest(desc.range_id, attempt, group, min(lows), high, lows)

    spans = [span for span, _ in checks]
    await sender.send_by_range(spans, sender.router.group_spans_by_range, make, items_max=REFRESH_SPANS_MAX, is_reading=True)


async def refresh_keys(sender: Sender, attempt: AttemptId, lows: Mapping[bytes, Timestamp], high: Timestamp) -> None:
    """Do the same for single keys."""

    def make(desc: RangeDescriptor, group: tuple[bytes, ...]) -> RefreshRequest:
        own = tuple(map(lows.__getitem__, group))
        return RefreshRequest(desc.range_id, attempt, tuple(map(point_span, group)), min(own), high, own)

    await sender.send_by_range(sorted(lows), sender.router.group_keys_by_range, make, items_max=REFRESH_SPANS_MAX, is_reading=True)


async def refresh_present(sender: Sender, attempt: AttemptId, keys: Sequence[bytes], high: Timestamp) -> None:
    """Read keys (ascending) at `high`, and raise KvError Conflict if one has no row (rule 38)."""
    while keys:
        replies = await sender.send_by_range(
            keys,
            sender.router.group_keys_by_range,
            lambda desc, group: ReadRequest(desc.range_id, group, high, attempt, may_cut=True),
            items_max=READ_KEYS_MAX,
            is_reading=True,
        )
        rest: list[bytes] = []
        for group, reply in replies:
            assert isinstance(reply, ReadReply)
            if None in reply.values:
                raise KvError(Conflict(group[reply.values.index(None)], high))
            rest += group[len(reply.values) :]
        keys = sorted(rest)


async def all_hold(sender: Sender, refreshes: Sequence[Callable[[], Awaitable[object]]]) -> None:
    """Run refreshes in one round.  Raises KvError after all have ended: a Conflict if there is one."""
    if len(refreshes) == 1:
        await refreshes[0]()
        return
    failed = [result for result in await sender.round(refreshes) if isinstance(result, KvError)]
    if failed:
        raise next((error for error in failed if isinstance(error.detail, Conflict)), failed[0])
