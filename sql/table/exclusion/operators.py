"""The operators of EXCLUDE constraints: their tests, and the intervals of whole numbers that stand for their values.

    a value of a range's subtype   an even number, or an odd one that it shares with others between two such values
    a range WITH &&                the numbers of its values; an open bound leaves out an even number
    a range WITH -|-               the number of each bound
    a network WITH &&              its addresses
    an int4[] WITH &&              the number of each item
    a shape WITH && or ~=          its positions along the x axis

Invariants:
- If `&&`, `~=` or `-|-` is true for two values, some of their intervals overlap.
- For `&&` the reverse holds too, with networks, and with ranges of integers, floats, dates, times and decimals of up to 15 digits.
- Intervals are stored, so those of a value never change.
"""

import math
import struct
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any, NamedTuple

from dsdb.large_imports import deferrable_imports
from dsdb.sql.table.exclusion.intervals import Interval
from dsdb.sql.table.table_rows import value_encoder
from dsdb.sql.types.builtin.geometry import GeometricType
from dsdb.sql.types.builtin.networks import address_of
from dsdb.sql.types.builtin.ranges import forms_of
from dsdb.sql.types.geometry.relations import OVERLAP_TESTS, SAMENESS_TESTS
from dsdb.sql.types.ranges.spans import Span, hull, is_adjacent, overlaps
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS
from dsdb.sql.types.type_ids import entry_of
from dsdb.storage.datum import Kind

with deferrable_imports():
    from dsdb.sql.table.inverted import shapes

EQUALS, DIFFERS, OVERLAPS, TOUCHES, SAME = "=", "<>", "&&", "-|-", "~="
INTERVALS_MAX = 16
"""A multirange or an array of more parts has one interval, which also covers its gaps."""
_NARROW_BITS, _WIDE_BITS = 36, 68
"""Twice the values of 4 and of 8 bytes, in whole levels."""
_SECOND_BITS = 23
"""Each second begins a cell, so that bounds in whole seconds need no locks on smaller ones."""


class Operator(NamedTuple):
    """An operator for one type.  Its functions take values that are not NULL, and raise ValueRangeError."""

    holds: Callable[[Any, Any], bool]
    key: Callable[[Any], bytes] | None = None
    """Of `=` and `<>`: returns bytes that only equal values share."""
    intervals: Callable[[Any], list[Interval]] | None = None
    """Of the others."""


def operator_for(symbol: str, type_: SqlType) -> Operator:
    """Return an operator that the type has."""
    if symbol in (EQUALS, DIFFERS):
        key = value_encoder(type_)
        return Operator(lambda one, other: (key(one) == key(other)) == (symbol == EQUALS), key=key)
    if isinstance(definition := type_.definition, GeometricType):
        holds, shape = (OVERLAP_TESTS if symbol == OVERLAPS else SAMENESS_TESTS)[definition.sql_name], definition.shape
        return Operator(
            lambda one, other: holds(shape(one), shape(other)),
            intervals=lambda value: [Interval(shapes.POSITION_BITS, *shapes.extents(value)[0])],
        )
    if type_.element is not None:
        return Operator(lambda one, other: bool({*one} & {*other} - {None}), intervals=_Line(type_.element).points)
    if type_.subtype is None:
        return Operator(_networks_overlap, intervals=lambda value: [_addresses(value)])
    spans, line, test = forms_of(type_).spans, _Line(forms_of(type_).subtype), overlaps if symbol == OVERLAPS else is_adjacent

    def covered(value: str) -> list[Interval]:
        parts = spans(value)
        return list(map(line.covered, parts if len(parts) <= INTERVALS_MAX else hull(parts)))

    def ends(value: str) -> list[Interval]:
        return [line.point(bound) for whole in hull(spans(value)) for bound in (whole.lower, whole.upper) if bound is not None]

    return Operator(lambda one, other: test(spans(one), spans(other)), intervals=covered if symbol == OVERLAPS else ends)


def _addresses(value: str) -> Interval:
    network = address_of(value).network()
    return Interval(network.width, network.number, network.number | network.host_mask)


def _networks_overlap(one: str, other: str) -> bool:
    ours, theirs = _addresses(one), _addresses(other)
    return ours.bits == theirs.bits and ours.first <= theirs.last and theirs.first <= ours.last


class _Line:
    """Numbers the values of a range's subtype, in their order."""

    def __init__(self, subtype: SqlType) -> None:
        key, kind = value_encoder(subtype), None if subtype.has_key_bytes else subtype.kind
        self._number: Callable[[Any], int] = _NUMBERS.get(kind) or (lambda value: _of_key(key(value)))
        self._bits = _NARROW_BITS if kind in (Kind.INT, Kind.DATE) and entry_of(subtype).size <= 4 else _WIDE_BITS

    def covered(self, span: Span) -> Interval:
        first, last = -1 << self._bits, 1 << self._bits
        if span.lower is not None:
            first = self._number(span.lower) | (not span.has_lower)
        if span.upper is not None:
            last = self._number(span.upper)
            last -= not (span.has_upper or last % 2)
        return self._interval(first, last)

    def point(self, value: Any) -> Interval:
        return self._interval(number := self._number(value), number)

    def points(self, items: Iterable[Any]) -> list[Interval]:
        numbers = sorted({self._number(item) for item in items if item is not None})
        return [self._interval(numbers[0], numbers[-1])] if len(numbers) > INTERVALS_MAX else list(map(self._interval, numbers, numbers))

    def _interval(self, first: int, last: int) -> Interval:
        half = 1 << (self._bits - 1)
        return Interval(self._bits, min(max(first, -half), half - 1) + half, min(max(last, -half), half - 1) + half)


def _of_whole(value: int) -> int:
    return 2 * value


def _of_microseconds(value: int) -> int:
    seconds, rest = divmod(value, SECOND_MICROSECONDS)
    return 2 * (seconds << _SECOND_BITS | rest)


def _of_float(value: float) -> int:
    if math.isnan(value):
        return _of_float(math.inf) + 2
    size = int.from_bytes(struct.pack(">d", abs(value)))
    return 2 * (-size if value < 0 else size)


def _of_decimal(value: Decimal) -> int:
    """The shortest decimal that gives a float has the float's number.  The others lie before or after it."""
    rounded = float(value)
    if math.isnan(rounded):
        return _of_float(rounded)
    shortest = Decimal(repr(rounded))
    return _of_float(rounded) + (value > shortest) - (value < shortest)


def _of_key(key: bytes) -> int:
    return 2 * int.from_bytes(key[:8].ljust(8, b"\0")) + 1


_NUMBERS: dict[Kind | None, Callable[[Any], int]] = {
    Kind.INT: _of_whole,
    Kind.DATE: _of_whole,
    Kind.TIME: _of_microseconds,
    Kind.TIMESTAMP: _of_microseconds,
    Kind.FLOAT: _of_float,
    Kind.DECIMAL: _of_decimal,
}
