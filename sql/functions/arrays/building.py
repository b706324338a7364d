"""Makes arrays: of items, of other arrays, also in another order, and of the rows of a group."""

import math
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, FeatureNotSupportedError, InvalidDataError, NullNotAllowedError
from dsdb.sql.functions import folds
from dsdb.sql.functions.arrays.search import Types, duckdb_keys, item_key
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.decimals import canonical
from dsdb.sql.functions.memory_limits import check_items
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import Fold, FunctionKind, define
from dsdb.sql.functions.rows.duckdb_calls import duckdb_list_rule
from dsdb.sql.types.array_format import check_shape
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.json_text import canonical_numbers
from dsdb.sql.types.sql_type import JSONB, SqlType
from dsdb.storage.arrays import Array, Numbers, ShapedArray, firsts_of, lengths_of, make_array, map_items, shaped_like

# ---- Of items -----------------------------------------------------------------------------------------------------------------------


def _filled(item: Any, *shape: Array | None) -> Array:
    """Return the array of array_fill.  shape: the lengths, and perhaps the first subscripts."""
    given = [numbers for numbers in shape if numbers is not None]
    if len(given) < len(shape):
        raise NullNotAllowedError("dimension array or low bound array cannot be null")
    for numbers in given:
        if len(lengths_of(numbers)) > 1:
            raise ArraySubscriptError("wrong number of array subscripts", detail="Dimension array must be one dimensional.")
        if None in numbers:
            raise NullNotAllowedError("dimension values cannot be null")
    lengths, firsts = tuple(given[0]), tuple(given[1]) if given[1:] else (1,) * len(given[0])
    if len(lengths) != len(firsts):
        raise ArraySubscriptError("wrong number of array subscripts", detail="Low bound array has different size than dimensions array.")
    check_shape(lengths, firsts)
    check_items(count := math.inf if min(lengths, default=0) < 0 else math.prod(lengths or (0,)))
    return make_array([item] * int(count), lengths, firsts)


define("ARRAY(any...) -> anyarray", duckdb="[{all}]", evaluate=lambda *items: items, strict=False, never_null=True)
for _more in ("", ", int4[]"):
    define(f"array_fill(any, int4[]{_more}) -> anyarray", duckdb="{python}", evaluate=_filled, strict=False, never_null=True, since=3)


# ---- Of arrays ----------------------------------------------------------------------------------------------------------------------


def _shape(array: Array) -> tuple[Numbers, Numbers]:
    return lengths_of(array), firsts_of(array)


def _stacked(arrays: Sequence[Array], problem: str) -> Array:
    """Return the array with one more dimension, whose parts are some arrays.  problem: the error if their shapes differ."""
    shapes = set(map(_shape, arrays))
    if len(shapes) > 1:
        raise ArraySubscriptError(problem)
    if not arrays or not arrays[0]:
        return ()
    [(lengths, firsts)] = shapes
    check_shape((len(arrays), *lengths), (1, *firsts))
    check_items(len(arrays) * len(arrays[0]))
    return make_array([item for array in arrays for item in array], (len(arrays), *lengths), (1, *firsts))


def _written_out(*arrays: Array | None) -> Array:
    return _stacked([array or () for array in arrays], "multidimensional arrays must have array expressions with matching dimensions")


def accumulated(arrays: Sequence[Any]) -> Array:
    """Return the result of array_agg or ARRAY(SELECT …) for rows that are arrays.  Raises NullNotAllowedError, ArraySubscriptError."""
    if None in arrays:
        raise NullNotAllowedError("cannot accumulate null arrays")
    if arrays and not arrays[0]:
        raise ArraySubscriptError("cannot accumulate empty arrays")
    return _stacked(arrays, "cannot accumulate arrays of different dimensionality")


def _joined(one: Array | None, other: Array | None) -> Array | None:
    if not one or not other:
        return one or (one if other is None else other)
    if isinstance(one, tuple) and isinstance(other, tuple):
        return one + other
    # An array with one dimension less is a single part of the other one.
    whole = max(one, other, key=lambda array: len(lengths_of(array)))
    (_, *lengths), firsts = _shape(whole)
    for array in (one, other):
        skipped = len(lengths_of(array)) - len(lengths)
        if skipped < 0 or (list(lengths_of(array)[skipped:]), firsts_of(array)[skipped:]) != (lengths, firsts[1:]):
            detail = "Arrays with differing dimensions are not compatible for concatenation."
            raise ArraySubscriptError("cannot concatenate incompatible arrays", detail=detail)
    lengths.insert(0, (len(one) + len(other)) // math.prod(lengths))
    check_shape(lengths, firsts)
    return make_array((*one, *other), lengths, firsts)


def _with_first(array: Array | None, items: tuple[Any, ...]) -> Array:
    """Return other items as an array that begins where one of at most one dimension does."""
    if not isinstance(array, ShapedArray):
        return items
    if len(array.lengths) > 1:
        raise InvalidDataError("argument must be empty or one-dimensional array")
    check_shape((len(items),), array.firsts)
    return make_array(items, (len(items),), array.firsts)


def _appended(array: Array | None, new: Any) -> Array:
    return _with_first(array, (*(array or ()), new))


def _prepended(new: Any, array: Array | None) -> Array:
    return _with_first(array, (new, *(array or ())))


_CONCAT = "(CASE WHEN {0} IS NOT NULL OR {1} IS NOT NULL THEN list_concat({0}, {1}) END)"
define("ARRAY_OF_ARRAYS(anyarray...) -> anyarray", duckdb="{python}", evaluate=_written_out, strict=False, never_null=True)
for _name in ("array_cat", "||"):
    define(f"{_name}(anyarray, anyarray) -> anyarray", duckdb=_CONCAT, evaluate=_joined, strict=False)
for _name in ("array_append", "||"):
    define(f"{_name}(anyarray, any) -> anyarray", duckdb="list_concat({0}, [{1}])", evaluate=_appended, strict=False)
for _name in ("array_prepend", "||"):
    define(f"{_name}(any, anyarray) -> anyarray", duckdb="list_concat([{0}], {1})", evaluate=_prepended, strict=False)


# ---- With other items ---------------------------------------------------------------------------------------------------------------


def _removed(types: Types, _: SqlType) -> Callable[..., Any]:
    key = item_key(types[0])

    def evaluate(array: Array | None, gone: Any) -> Array | None:
        if array is not None and len(lengths_of(array)) > 1:
            raise FeatureNotSupportedError("removing elements from multidimensional arrays is not supported")
        return None if array is None else _with_first(array, tuple([item for item in array if key(item) != key(gone)]))

    return evaluate


def _duckdb_removed(call: PrintedCall) -> str:
    items, gone = call.operands
    return f"list_filter({items}, lambda i: {duckdb_keys('i', call.types[1])} IS DISTINCT FROM {duckdb_keys(gone, call.types[1])})"


def _replaced(types: Types, _: SqlType) -> Callable[..., Any]:
    key = item_key(types[0])
    return lambda array, old, new: array and shaped_like(array, [new if key(item) == key(old) else item for item in array])


def _duckdb_replaced(call: PrintedCall) -> str:
    items, old, new = call.operands
    is_old = f"{duckdb_keys('i', call.types[1])} IS NOT DISTINCT FROM {duckdb_keys(old, call.types[1])}"
    return f"list_transform({items}, lambda i: CASE WHEN {is_old} THEN {new} ELSE i END)"


def _has_decimals(type_: SqlType) -> bool:
    return type_.element is not None and type_.element.is_numeric


def _canonical(types: Types, _: SqlType) -> Callable[[Array], Array]:
    make = canonical if _has_decimals(types[0]) else canonical_numbers
    return lambda array: map_items(make, array)


def _duckdb_canonical(call: PrintedCall) -> str:
    return f"list_transform({call.operands[0]}, lambda i: {'numeric_canonical' if _has_decimals(call.types[0]) else _CANONICAL_JSON}(i))"


_CANONICAL_JSON = define_udf("canonical item", [JSONB], JSONB, canonical_numbers)
define("array_remove(anyarray, any) -> anyarray", duckdb=_duckdb_removed, evaluate=_removed, typed=True, strict=False)
define("array_replace(anyarray, any, any) -> anyarray", duckdb=_duckdb_replaced, evaluate=_replaced, typed=True, strict=False)
define("CANONICAL(anyarray) -> anyarray", duckdb=_duckdb_canonical, evaluate=_canonical, typed=True)


# ---- Of rows ------------------------------------------------------------------------------------------------------------------------

_duckdb_accumulated = duckdb_list_rule("accumulated", accumulated)


def duckdb_collected(values: str, type_: SqlType) -> str:
    """Print the array of a list of values of a type, which may be arrays themselves."""
    return _duckdb_accumulated(values, type_, type_) if type_.is_array else values


def _duckdb_aggregate(call: PrintedCall) -> str:
    return duckdb_collected(call.printed("list({d}{0}{o}){c}"), call.types[0])


def _aggregate(types: Types, _: SqlType) -> Fold:
    return (lambda rows: accumulated([row[0] for row in rows]) or None) if types[0].is_array else folds.items


define("array_agg(any) -> anyarray", duckdb=_duckdb_aggregate, kind=FunctionKind.AGGREGATE, strict=False, fold=_aggregate)


# ---- array_sort and array_reverse, which reorder the first dimension ----


def parts_of(array: Array) -> list[tuple[Any, ...]]:
    """Return the items at each subscript of the first dimension."""
    items, size = tuple(array), math.prod(lengths_of(array)[1:])
    return [items[at : at + size] for at in range(0, len(items), size)]


def of_parts(array: Array, parts: Sequence[tuple[Any, ...]], first: int | None = None) -> Array:
    """Return an array with some of its parts.  first: its new first subscript."""
    if not parts:
        return ()
    firsts = firsts_of(array) if first is None else (first, *firsts_of(array)[1:])
    return make_array([item for part in parts for item in part], (len(parts), *lengths_of(array)[1:]), firsts)


def _sorting(types: Sequence[SqlType], _: SqlType) -> Callable[..., Array]:
    key = comparison_key(types[0])

    def sort(array: Array, is_descending: bool = False, nulls_first: bool | None = None) -> Array:
        parts = parts_of(array)
        nulls = [part for part in parts if part == (None,)] if len(lengths_of(array)) == 1 else []
        values = sorted([part for part in parts if not nulls or part != (None,)], key=key, reverse=is_descending)
        return of_parts(array, nulls + values if (is_descending if nulls_first is None else nulls_first) else values + nulls)

    return sort


define("array_reverse(anyarray) -> anyarray since=4", duckdb="{python}", evaluate=lambda array: of_parts(array, parts_of(array)[::-1]))
for _count in range(3):
    define(f"array_sort(anyarray{', bool' * _count}) -> anyarray since=4", duckdb="{python}", evaluate=_sorting, typed=True)
