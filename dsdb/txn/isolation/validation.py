"""Refreshes a read set: asks the leaseholders, in one round, whether its conditions still hold at a later timestamp.

    unchanged ─▶ RefreshRequest
    filtered  ─▶ RefreshRequest, whose reply has the changed rows ─▶ the filter
    present   ─▶ ReadRequest

Not here: the conditions that a commit request carries; the leaseholder's side of both (`dsdb.store.evaluation.validation`).
"""

from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import ReadReply, ReadRequest, RefreshReply, RefreshRequest
from dsdb.sql.ports.transactions import RowFilter
from dsdb.storage.keys import Span, key_after, point_span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.range_reads import READ_KEYS_MAX
from dsdb.txn.sender import Sender

REFRESH_SPANS_MAX = 1_000
"""Spans of one RefreshRequest: some milliseconds of work for its leaseholder."""
_FEW_KEYS = 512
"""Packed keys that are refreshed one by one."""


async def refresh(sender: Sender, attempt: AttemptId, reads: ReadSet, high: Timestamp) -> bool:
    """Validate conditions from their lows up to `high`, and record them as read there.  Return whether that has needed a request.

    Raises KvError after all ranges have answered: a Conflict if there is one.
    """
    assert not any((reads.values, reads.scans, reads.locks)), "a commit carries speculative reads, or the attempt repeats them"
    asks = _refresh_requests(sender, attempt, reads, high)
    if len(asks) == 1:
        await asks[0]()
    elif asks and (failed := [result for result in await sender.round(asks) if result is not None]):
        raise next((error for error in failed if isinstance(error.detail, Conflict)), failed[0])
    for packed, since in reads.packed:
        if since.low < high:
            await _refresh_packed(sender, attempt, packed.unpacked(), since.low, high)
    return bool(asks or reads.packed)


def _refresh_requests(sender: Sender, attempt: AttemptId, reads: ReadSet, high: Timestamp) -> list[Callable[[], Awaitable[None]]]:
    """Return the calls that validate existence checks, filtered reads, and keys and spans.  They may run concurrently."""
    asks: list[Callable[[], Awaitable[None]]] = []
    if reads.present and (present := [key for key, since in reads.needed_present() if since.low < high]):
        asks.append(partial(_refresh_present, sender, attempt, sorted(present), high))
    for read in reads.filtered:
        if read.low < high:
            asks.append(partial(_refresh_unchanged, sender, attempt, {}, dict.fromkeys(read.spans, read.low), high, read.row_filter))
    keys = {key: since.low for key, since in reads.keys.items() if since.low < high}
    spans = _disjoint([(span, since.low) for span, since in reads.spans.items() if since.low < high]) if reads.spans else {}
    if keys or spans:
        asks.append(partial(_refresh_unchanged, sender, attempt, keys, spans, high))
    return asks


async def _refresh_unchanged(
    sender: Sender,
    attempt: AttemptId,
    keys: Mapping[bytes, Timestamp],
    spans: Mapping[Span, Timestamp],
    high: Timestamp,
    row_filter: RowFilter | None = None,
) -> None:
    """Refresh keys, and disjoint, ascending spans, each from its low (rule 7).  row_filter: only rows that pass it count (rule 61)."""
    ordered, points = list(spans), {point_span(key): low for key, low in keys.items()}
    starts = [span.start for span in ordered]

    def low_of(piece: Span) -> Timestamp:
        # A piece is a key, or the part of a span in one range, or both.
        at, low = bisect_right(starts, piece.start) - 1, points.get(piece, high)
        return min(low, spans[ordered[at]]) if at >= 0 and piece.start < ordered[at].end else low

    distinct = {*keys.values(), *spans.values()}

    def make(desc: RangeDescriptor, group: tuple[Span, ...]) -> RefreshRequest:
        lows = tuple(map(low_of, group)) if len(distinct) > 1 else ()
        return RefreshRequest(desc.range_id, attempt, group, min(lows or distinct), high, lows, row_filter is not None)

    by_range = sender.router.group_spans_by_range
    for _, reply in await sender.send_by_range(sorted([*points, *spans]), by_range, make, items_max=REFRESH_SPANS_MAX, is_reading=True):
        assert isinstance(reply, RefreshReply)
        if row_filter and reply.changed and (key := await row_filter([(key, value) for key, _, value in reply.changed])) is not None:
            raise KvError(Conflict(key, next(ts for changed, ts, _ in reply.changed if changed == key)))


async def _refresh_packed(sender: Sender, attempt: AttemptId, keys: list[bytes], low: Timestamp, high: Timestamp) -> None:
    """Refresh many keys (ascending): as one span, or in halves if a key in that span has changed."""
    if len(keys) <= _FEW_KEYS:
        await _refresh_unchanged(sender, attempt, dict.fromkeys(keys, low), {}, high)
        return
    try:
        await _refresh_unchanged(sender, attempt, {}, {Span(keys[0], key_after(keys[-1])): low}, high)
    except KvError as error:
        if not isinstance(error.detail, Conflict):
            raise
        for half in (keys[: len(keys) // 2], keys[len(keys) // 2 :]):
            await _refresh_packed(sender, attempt, half, low, high)


async def _refresh_present(sender: Sender, attempt: AttemptId, keys: Sequence[bytes], high: Timestamp) -> None:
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


def _disjoint(spans: Iterable[tuple[Span, Timestamp]]) -> dict[Span, Timestamp]:
    """Join overlapping spans, at the lower of their lows; the result ascends."""
    found: list[tuple[Span, Timestamp]] = []
    for span, low in sorted(spans):
        if found and span.start < found[-1][0].end:
            last, last_low = found.pop()
            span, low = Span(last.start, max(last.end, span.end)), min(low, last_low)
        found.append((span, low))
    return dict(found)
