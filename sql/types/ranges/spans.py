"""A range or a multirange as a sequence of spans, with the operations on them.

A bound is a cut between values.  So bounds compare as tuples, whether they are lower or upper, inclusive or not:

    LEAST   <   just before 3   <   just after 3   <   GREATEST
    (,          [3  and  3)         (3  and  3]        ,)

Invariants:
- The spans of a value are sorted, not empty, and neither overlap nor touch.  A range has one, or none if it is empty.
"""

from bisect import bisect_right
from collections.abc import Iterable
from operator import attrgetter
from typing import Any, NamedTuple, TypeAlias

Cut: TypeAlias = tuple[Any, ...]
"""(1, the sort key of a value, whether the cut is after it), or one of the two constants."""
LEAST: Cut = (0,)
GREATEST: Cut = (2,)


class Span(NamedTuple):
    """The values between two cuts.  lower, upper: the datums of its bounds, None for no bound."""

    low: Cut
    high: Cut
    lower: Any
    upper: Any

    @property
    def has_lower(self) -> bool:
        """Whether it contains its lower bound."""
        return self.lower is not None and not self.low[2]

    @property
    def has_upper(self) -> bool:
        """Whether it contains its upper bound."""
        return self.upper is not None and bool(self.high[2])


Spans: TypeAlias = tuple[Span, ...]
_LOW, _HIGH = attrgetter("low"), attrgetter("high")


def _between(first: Span, last: Span) -> Span:
    return Span(first.low, last.high, first.lower, last.upper)


def merged(spans: Iterable[Span]) -> Spans:
    """Return the union of any spans."""
    kept: list[Span] = []
    for span in sorted(spans, key=attrgetter("low", "high")):
        if kept and span.low <= kept[-1].high:
            kept[-1] = _between(min(span, kept[-1], key=_LOW), max(span, kept[-1], key=_HIGH))
        else:
            kept.append(span)
    return tuple(kept)


def hull(spans: Spans) -> Spans:
    """Return the least range that contains some spans, which may be in any order."""
    return (_between(min(spans[::-1], key=_LOW), max(spans[::-1], key=_HIGH)),) if spans else ()


def intersection(one: Spans, other: Spans) -> Spans:
    """Return the values that are in both."""
    found = []
    for span in one:
        at = bisect_right(other, span.low, key=_HIGH)
        while at < len(other) and other[at].low < span.high:
            found.append(_between(max(span, other[at], key=_LOW), min(span, other[at], key=_HIGH)))
            at += 1
    return tuple(found)


def difference(one: Spans, other: Spans) -> Spans:
    """Return the values of the first that are not in the second."""
    lows, highs = (
        [(LEAST, None), *[(span.high, span.upper) for span in other]],
        [*[(span.low, span.lower) for span in other], (GREATEST, None)],
    )
    return intersection(one, tuple([Span(low, high, lower, upper) for (low, lower), (high, upper) in zip(lows, highs) if low < high]))


def contains(outer: Spans, inner: Spans) -> bool:
    """Tell whether all values of the second are in the first."""
    for span in inner:
        at = bisect_right(outer, span.low, key=_HIGH)
        if at == len(outer) or outer[at].low > span.low or outer[at].high < span.high:
            return False
    return True


def overlaps(one: Spans, other: Spans) -> bool:
    """Tell whether a value is in both."""
    for span in one:
        at = bisect_right(other, span.low, key=_HIGH)
        if at < len(other) and other[at].low < span.high:
            return True
    return False


def is_before(one: Spans, other: Spans) -> bool:
    """Tell whether all values of the first are less than all of the second.  As the next three, it is false for an empty one."""
    return bool(one and other) and one[-1].high <= other[0].low


def ends_no_later(one: Spans, other: Spans) -> bool:
    """Tell whether the first does not extend to the right of the second."""
    return bool(one and other) and one[-1].high <= other[-1].high


def begins_no_earlier(one: Spans, other: Spans) -> bool:
    """Tell whether the first does not extend to the left of the second."""
    return bool(one and other) and one[0].low >= other[0].low


def is_adjacent(one: Spans, other: Spans) -> bool:
    """Tell whether one ends where the other begins."""
    return bool(one and other) and (one[-1].high == other[0].low or other[-1].high == one[0].low)
