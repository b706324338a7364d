"""Prints mode, percentile_cont and percentile_disc for DuckDB, and folds single percentiles for the row executor.

DuckDB's own functions order values as they are, and take a flat list of fractions without NULL.  So values that have a sort key are
paired with it, and the results for other arrays of fractions are put into their places afterwards.  Python takes the fractions that
are not constant, and interpolates intervals.
"""

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.functions.arrays.building import duckdb_collected
from dsdb.sql.functions.arrays.duckdb_calls import duckdb_items
from dsdb.sql.functions.operators import scale_interval
from dsdb.sql.functions.rows.duckdb_calls import duckdb_rule, strict_maker
from dsdb.sql.types.duckdb_operands import PrintedCall, once, render_constant
from dsdb.sql.types.sql_type import BIGINT, DOUBLE, INT, INTERVAL, SqlType, array_of
from dsdb.storage.arrays import Array, map_items

DUCKDB_NAMES = {
    **{name: name for name in ("mode", "percentile_cont", "percentile_disc")},
    "PERCENTILES_CONT": "percentile_cont",
    "PERCENTILES_DISC": "percentile_disc",
}
"""By the name of the overload."""


class OrderedValues(NamedTuple):
    """The printed parts of `WITHIN GROUP (ORDER BY value direction) clause`.  key: the sort key, which may be the value itself."""

    value: str
    key: str
    direction: str
    type: SqlType
    clause: str


def duckdb_ordered_set(name: str, fractions: str, ordered: OrderedValues) -> str:
    """Print a call.  fractions: its printed argument, if it has one."""
    value, key, direction, type_, clause = ordered
    if type_.plain == INTERVAL and DUCKDB_NAMES[name] == "percentile_cont":
        return python_percentiles(name, fractions, ordered, array_of(INTERVAL) if name.isupper() else INTERVAL)
    if DUCKDB_NAMES[name] == "percentile_disc" and _has_nested_intervals(type_):
        # DuckDB's percentiles order nested intervals field by field, which puts 720 hours before 1 day.
        return python_percentiles(name, fractions, ordered, array_of(type_) if name.isupper() and type_.is_row else type_)
    if key == value:
        return f"{DUCKDB_NAMES[name]}({fractions}) WITHIN GROUP (ORDER BY {value} {direction}){clause}"
    if name == "mode":
        # Equal values count together, so the most frequent key decides, and the first value with that key is the result.
        most = duckdb_ordered_set(name, fractions, ordered._replace(value=key))
        group = f"struct_pack(most := {most}, pairs := list(struct_pack(k := {key}, v := {value})){clause})"
        return f"list_transform([{group}], lambda g: list_filter(g.pairs, lambda pair: pair.k = g.most)[1].v)[1]"
    pair = f"(CASE WHEN {value} IS NOT NULL THEN struct_pack(k := {key}, v := {value}) END)"
    chosen = duckdb_ordered_set(name, fractions, ordered._replace(value=pair, key=pair))
    return duckdb_collected(f"list_transform({chosen}, lambda pair: pair.v)", type_) if name.isupper() else f"struct_extract({chosen}, 'v')"


def _has_nested_intervals(type_: SqlType) -> bool:
    parts = [type_.element] if type_.element is not None else () if type_.fields is None else type_.fields.types
    return any(part.plain == INTERVAL or _has_nested_intervals(part) for part in parts)


def duckdb_percentiles(name: str, fractions: Array, ordered: OrderedValues, result: SqlType) -> str:
    """Print a call with a constant array of fractions.  The result has its shape and its NULLs."""
    present = tuple([fraction for fraction in fractions if fraction is not None])
    found = duckdb_ordered_set(name, render_constant(present or (0.0,), array_of(DOUBLE)), ordered)
    if present and present == fractions:
        return found
    places = render_constant(map_items(present.index, fractions), array_of(INT))
    return _duckdb_picked(PrintedCall.of([found, places], [result, array_of(INT)], result))


def python_percentiles(name: str, fractions: str, ordered: OrderedValues, result: SqlType) -> str:
    """Print a call that passes the sorted values of each group to Python."""
    value, key, direction, type_, clause = ordered
    of_fractions = array_of(DOUBLE) if name.isupper() else DOUBLE
    values = f"list_filter(list({value} ORDER BY {key} {direction}){clause}, lambda item: item IS NOT NULL)"
    if type_.is_array:
        # Python takes no list of arrays, so it chooses among their places.
        places, result = f"range(1, count({value}){clause} + 1)", array_of(BIGINT) if name.isupper() else BIGINT
        chosen = _duckdb_discrete(PrintedCall.of([fractions, places], [of_fractions, array_of(BIGINT)], result))
        if not name.isupper():
            return f"list_extract({values}, {chosen})"
        picked = once(lambda arrays, at: f"list_transform({duckdb_items(at)}, lambda place: {arrays}[place])", values, chosen)
        return duckdb_collected(picked, type_)
    rule = _duckdb_discrete if DUCKDB_NAMES[name] == "percentile_disc" else _duckdb_of_floats if type_.is_float else _duckdb_of_intervals
    return rule(PrintedCall.of([fractions, values], [of_fractions, array_of(type_.plain if type_.plain == INTERVAL else type_)], result))


def _picked(values: Array, places: Array) -> Array:
    return map_items(values.__getitem__, places)


def _percentiles(at: Callable[[list[Any], float], Any], fractions: Any, items: Array) -> Any:
    """Return the percentile of sorted items for a fraction, or for each one in an array."""
    values = [each for each in items if each is not None]

    def checked(fraction: float) -> Any:
        if not 0 <= fraction <= 1:
            raise NumericOutOfRangeError(f"percentile value {fraction:g} is not between 0 and 1")
        return at(values, fraction)

    return None if not values else checked(fractions) if isinstance(fractions, float) else map_items(checked, fractions)


def _discrete(values: list[Any], fraction: float) -> Any:
    return values[max(math.ceil(fraction * len(values)) - 1, 0)]


def _interpolated(values: list[Any], fraction: float) -> Any:
    """Interpolate floats or intervals.  DuckDB would convert the months of intervals."""
    place, share = divmod(fraction * (len(values) - 1), 1)
    low, high = values[int(place)], values[int(place) + (share > 0)]
    if isinstance(low, float):
        return low + (high - low) * share if share else low
    months, days, clock = scale_interval((high[0] - low[0], high[1] - low[1], high[2] - low[2]), share)
    return low[0] + months, low[1] + days, low[2] + clock


def fold_percentile(is_continuous: bool, rows: Sequence[Sequence[Any]]) -> Any:
    """Fold sorted rows, each with the fraction and a value."""
    return _percentiles(_interpolated if is_continuous else _discrete, rows[0][0], tuple([value for _, value in rows])) if rows else None


_duckdb_of_intervals = duckdb_rule("percentiles of intervals", strict_maker(lambda *_: partial(_percentiles, _interpolated)))
_duckdb_of_floats = duckdb_rule("percentiles of floats", strict_maker(lambda *_: partial(_percentiles, _interpolated)))
_duckdb_discrete = duckdb_rule("discrete percentiles", strict_maker(lambda *_: partial(_percentiles, _discrete)))
_duckdb_picked = duckdb_rule("picked items", strict_maker(lambda *_: _picked))
