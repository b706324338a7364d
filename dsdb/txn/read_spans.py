"""Covers many keys or spans by a few spans, for read sets and txn records.  Sans-I/O."""

from collections.abc import Iterable, Sequence
from operator import sub

from dsdb.storage.keys import Span, joined_spans, key_after, point_span

CONDENSED_FROM = 4
"""Spans examined for each span of the result; some milliseconds for 1,000."""


def condense(spans: Iterable[Span], count_max: int) -> tuple[Span, ...]:
    """Return at most `count_max` disjoint, ascending spans that cover all of these.  The smallest gaps are filled."""
    found = joined_spans(spans)
    if len(found) > count_max:
        starts, ends = zip(*found)
        gaps = [0, *map(sub, _numbers(starts[1:]), _numbers(ends))]
        kept = sorted(sorted(range(1, len(found)), key=gaps.__getitem__, reverse=True)[: count_max - 1])
        found = [Span(starts[first], ends[last - 1]) for first, last in zip([0, *kept], [*kept, len(found)])]
    return tuple(found)


def spans_of_keys(keys: Sequence[bytes], count_max: int) -> tuple[Span, ...]:
    """Return at most `count_max` disjoint spans that cover keys (ascending).  Neighbours in a table share one."""
    step = -(-len(keys) // (CONDENSED_FROM * count_max))
    spans: list[Span] = []
    for at in range(0, len(keys), step):
        part = keys[at : at + step]
        if part[0][:_TABLE_BYTES] == part[-1][:_TABLE_BYTES]:
            spans.append(Span(part[0], key_after(part[-1])))
        else:
            spans += map(point_span, part)
    return condense(spans, count_max)


_DISTANCE_BYTES = 24
_TABLE_BYTES = 5
"""Keys of one table share these first bytes if ids are small.  If not, only the result is less tight."""


def _numbers(keys: Iterable[bytes]) -> list[int]:
    """Return keys as numbers, precise enough to tell neighbours in a table from keys of different tables."""
    return [int.from_bytes(key[:_DISTANCE_BYTES].ljust(_DISTANCE_BYTES, b"\x00"), "big") for key in keys]


def spans_outside(spans: Iterable[Span], whole: Span) -> list[Span]:
    """Return the parts of spans that lie outside of another span, in order."""
    found = []
    for span in spans:
        left, right = Span(span.start, min(span.end, whole.start)), Span(max(span.start, whole.end), span.end)
        found += [part for part in (left, right) if not part.is_empty]
    return found
