"""Bounds a column by a comparison with a function of it that never decreases.

    at::date = '2024-05-01'       ─▶   the first `at` for which at::date >= '2024-05-01'  ≤  at  <  the first for which it is greater

The column's datums are integers, so a binary search finds these bounds with the comparison itself.  No function needs an inverse.

Invariants:
- The bounds include all values that satisfy the comparison.  Where the search fails, there is no bound.
"""

from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Cast, ColumnRef, Comparator, Constant, Scalar, call_of, column_for, comparison, constant_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.times.time_zone import time_zone
from dsdb.storage.datum import DAY_MICROSECONDS, INT64_MAX, Datum, Kind
from dsdb.storage.encoding.key_codec import Bound

Limit: TypeAlias = Callable[[Sequence[Datum]], Bound | None]
"""Gives one end of an interval for a run's parameters; None if the interval is open there.  A bound of NULL makes it empty."""

_DAYS = (-700_000, 2_900_000)
"""The search stays within about the years 50 to 9900."""
_MOMENTS = (_DAYS[0] * DAY_MICROSECONDS, _DAYS[1] * DAY_MICROSECONDS)
_DOMAINS = {Kind.INT: (-INT64_MAX, INT64_MAX), Kind.DATE: _DAYS, Kind.TIMESTAMP: _MOMENTS}
_FIRST_OF: dict[Comparator, tuple[Comparator | None, Comparator | None]] = {
    Comparator.EQ: (Comparator.GE, Comparator.GT),
    Comparator.GE: (Comparator.GE, None),
    Comparator.GT: (Comparator.GT, None),
    Comparator.LE: (None, Comparator.GT),
    Comparator.LT: (None, Comparator.GE),
}
"""For a comparison, those whose first values are its lower and its upper bound."""
_TIMES = (Kind.DATE, Kind.TIMESTAMP)
_IN_ZONE = ("timezone(text,timestamp)", "timezone(text,timestamptz)")
_TRUNCATING = ("date_trunc(text,timestamp)", "date_trunc(text,timestamptz)")


def monotonic_column(node: Scalar) -> ColumnRef | None:
    """Return the column of a scalar that never decreases with it, except when the clocks of one zone change; None for others."""
    may_truncate, may_convert = True, True
    while not isinstance(node, ColumnRef):
        key = call_of(node)
        if isinstance(node, Cast) and _is_monotonic(node.operands[0].type, node.type):
            node = node.operands[0]
        elif ((key in _IN_ZONE and may_convert) or (key in _TRUNCATING and may_truncate)) and isinstance(node.operands[0], Constant):
            may_truncate = may_convert = may_convert and key not in _IN_ZONE
            node = node.operands[1]
        else:
            return None
    return node if node.type.is_integer or node.type.kind in _TIMES else None


def _is_monotonic(source: SqlType, target: SqlType) -> bool:
    return (source.kind in _TIMES and target.kind in _TIMES) or (source.is_integer and target.is_numeric)


def searched_limits(subject: Scalar, operator: Comparator, operand: Scalar, column: ColumnRef) -> tuple[Limit | None, Limit | None]:
    """Return the lower and the upper limit of the `monotonic_column` of a subject that is compared with a value."""
    lower, upper = _FIRST_OF[operator]
    return (
        None if lower is None else _limit(subject, lower, operand, column, is_lower=True),
        None if upper is None else _limit(subject, upper, operand, column, is_lower=False),
    )


def _limit(subject: Scalar, operator: Comparator, operand: Scalar, column: ColumnRef, *, is_lower: bool) -> Limit:
    """Return the limit at the first value for which a comparison holds."""
    compared = comparison(operator, subject, column_for("operand", operand))
    test, value_of = compile_scalar(compared, {column.name: 0, "operand": 1}), compile_scalar(operand, {})
    zone: Any = next((constant_of(each.operands[0]) for each in own_nodes(subject) if call_of(each) in _IN_ZONE), None)
    (least, most), unit = _DOMAINS[column.type.kind], _unit(column.type)
    operand_unit = _unit(operand.type)

    def limit(parameters: Sequence[Datum]) -> Bound | None:
        if (value := value_of((), parameters)) is None:
            return Bound(None, False)
        guess = min(max(value * operand_unit // unit, least), most) if isinstance(value, int) else 0
        try:
            first = _first(lambda each: test((each, value), parameters) is True, guess, least, most)
            margin = 0 if zone is None or first is None else -(-_clock_change(zone, first * unit) * 2 // unit)
        except SqlError:
            return None
        return None if first is None else Bound(first - margin, True) if is_lower else Bound(first + margin, False)

    return limit


def _unit(type_: SqlType) -> int:
    return DAY_MICROSECONDS if type_.kind is Kind.DATE else 1


def _first(holds: Callable[[int], bool], guess: int, least: int, most: int) -> int | None:
    """Return the first integer for which a test holds; None if it has one result from the least to the most."""
    is_above, near, step = holds(guess), guess, 1
    while holds(far := max(near - step, least) if is_above else min(near + step, most)) is is_above:
        if far == near:
            return None
        near, step = far, step * 64
    below, above = sorted((near, far))
    while above - below > 1:
        middle = (below + above) // 2
        below, above = (below, middle) if holds(middle) else (middle, above)
    return above


def _clock_change(zone: str, moment: int) -> int:
    """Return by how much the clocks of a zone change within some days of a moment."""
    offsets = [time_zone(zone).offset_at(moment + days * DAY_MICROSECONDS) for days in range(-3, 4)]
    return max(offsets) - min(offsets)
