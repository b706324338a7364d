"""Aggregates in Python, for the row executor (`Overload.fold`).

A fold takes the arguments of each row of a group, after FILTER, ORDER BY and DISTINCT.  A maker returns the fold for the types of the
arguments and of the result.
"""

from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import reduce
from typing import Any

from dsdb.sql.functions import decimals
from dsdb.sql.functions.casts import cast_function, comparison_key
from dsdb.sql.functions.registry import OVERLOADS, Fold, FoldMaker
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, SqlType, TypeName

_ADDITIONS = {TypeName.DECIMAL: "+(numeric,numeric)", TypeName.INTERVAL: "+(interval,interval)", TypeName.DOUBLE: "+(float8,float8)"}


def of_values(function: Callable[[list[Any]], Any]) -> Fold:
    """Return the fold that ignores NULLs, and is NULL without other values."""

    def fold(rows: Sequence[Sequence[Any]]) -> Any:
        values = [row[0] for row in rows if row[0] is not None]
        return function(values) if values else None

    return fold


def plain(fold: Fold) -> FoldMaker:
    """Return the maker of a fold that is the same for all types."""
    return lambda types, result: fold


def reducing(operation: Callable[[Any, Any], Any]) -> FoldMaker:
    """Return the maker of the fold that combines all values by an operation."""
    return plain(of_values(lambda values: reduce(operation, values)))


def _operator(key: str, types: Sequence[SqlType], result: SqlType) -> Callable[..., Any]:
    overload = OVERLOADS[key]
    assert overload.evaluate is not None, key
    function: Callable[..., Any] = overload.evaluate(types, result) if overload.typed else overload.evaluate
    return function


def _adding(type_: SqlType) -> tuple[Callable[[list[Any]], Any], SqlType]:
    """Return the function that adds values of a type, and the type of their sum, which is exact if they are."""
    if type_.is_integer:
        return lambda values: Decimal(sum(values)), NUMERIC
    wide = DOUBLE if type_.is_float else type_.plain
    if wide == NUMERIC:
        return decimals.exact_sum, wide
    add = _operator(_ADDITIONS[wide.name], [wide, wide], wide)
    return lambda values: reduce(add, values), wide


def total(types: Sequence[SqlType], result: SqlType) -> Fold:
    """Make sum()."""
    if result.is_integer:
        return of_values(sum)  # no table has enough small integers to overflow a BIGINT
    add, wide = _adding(types[0])
    narrow = cast_function(wide, result) or (lambda value: value)
    return of_values(lambda values: narrow(add(values)))


def average(types: Sequence[SqlType], result: SqlType) -> Fold:
    """Make avg()."""
    add, wide = _adding(types[0])
    if wide == NUMERIC:
        return of_values(lambda values: decimals.quotient(add(values), Decimal(len(values))))
    if wide == DOUBLE:
        return of_values(lambda values: add(values) / len(values))
    divide = _operator("/(interval,float8)", [wide, DOUBLE], wide)
    return of_values(lambda values: divide(add(values), float(len(values))))


def extreme(choose: Callable[..., Any]) -> FoldMaker:
    """Return the maker of min() or max().  Of equal values, such as 1.0 and 1.00, the last one wins, as in PostgreSQL."""
    return lambda types, result: of_values(lambda values: choose(reversed(values), key=comparison_key(types[0])))


def count(rows: Sequence[Sequence[Any]]) -> int:
    """Fold count(), with or without an argument."""
    return len(rows) if not rows or not rows[0] else sum([row[0] is not None for row in rows])


def joined(rows: Sequence[Sequence[Any]]) -> Any:
    """Fold string_agg(), in which the separator of each value but the first comes before it."""
    present = [row for row in rows if row[0] is not None]
    if not present:
        return None
    empty = present[0][0][:0]
    return present[0][0] + empty.join([(separator or empty) + value for value, separator in present[1:]])


def items(rows: Sequence[Sequence[Any]]) -> tuple[Any, ...] | None:
    """Fold array_agg(), which keeps NULLs."""
    return tuple([row[0] for row in rows]) or None
