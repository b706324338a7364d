"""The dimensions of arrays, and reading and replacing their items and slices.

Invariants:
- Reading outside an array gives NULL or a smaller slice.  Assigning there extends an array of one dimension, and is an error for others.
"""

import itertools
import math
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeAlias

from dsdb.sql.errors import ArraySubscriptError, NullNotAllowedError
from dsdb.sql.functions.memory_limits import RESULT_ITEMS_MAX, check_items
from dsdb.sql.functions.registry import OVERLOADS, define
from dsdb.sql.types.array_format import check_shape, text_of_bounds
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.storage.arrays import Array, ShapedArray, firsts_of, lengths_of, make_array

Bounds: TypeAlias = tuple[int, int]
"""The first and the last subscript in one dimension."""
OMITTED = 1 << 32
"""Stands for the bound that `a[:2]` or `a[2:]` leaves out, in an assignment.  No INT has this value."""


# ---- Dimensions ---------------------------------------------------------------------------------------------------------------------


def _bounds(array: Array) -> list[Bounds]:
    return [(first, first + length - 1) for first, length in zip(firsts_of(array), lengths_of(array))]


def _of_dimension(measure: Callable[[int, int], int]) -> Callable[[Array, int], int | None]:
    """Return the function that measures one dimension, from its bounds."""
    return lambda array, dimension: measure(*bounds[dimension - 1]) if 0 < dimension <= len(bounds := _bounds(array)) else None


_HAS_ITEMS = "(CASE WHEN {1} = 1 AND len({0}) > 0 THEN "
_LENGTH = _HAS_ITEMS + "CAST(len({0}) AS INTEGER) END)"
define("cardinality(anyarray) -> int4", duckdb="CAST(len({0}) AS INTEGER)", evaluate=len)
define("array_length(anyarray, int4) -> int4", duckdb=_LENGTH, evaluate=_of_dimension(lambda first, last: last - first + 1))
define("array_upper(anyarray, int4) -> int4", duckdb=_LENGTH, evaluate=_of_dimension(lambda _, last: last))
define("array_lower(anyarray, int4) -> int4", duckdb=_HAS_ITEMS + "1 END)", evaluate=_of_dimension(lambda first, _: first))
define("array_ndims(anyarray) -> int4", duckdb="(CASE WHEN len({0}) > 0 THEN 1 END)", evaluate=lambda array: len(lengths_of(array)) or None)
define(
    "array_dims(anyarray) -> text",
    duckdb="(CASE WHEN len({0}) > 0 THEN '[1:' || len({0}) || ']' END)",
    evaluate=lambda array: text_of_bounds(array) or None,
)


# ---- Reading ------------------------------------------------------------------------------------------------------------------------


def _places(array: Array, box: Sequence[Bounds]) -> Iterator[int]:
    """Yield the places among the items of those within some bounds, which are inside the array."""
    lengths, firsts = lengths_of(array), firsts_of(array)
    strides = [math.prod(lengths[at + 1 :]) for at in range(len(lengths))]
    steps = [range((low - first) * stride, (high - first + 1) * stride, stride) for (low, high), first, stride in zip(box, firsts, strides)]
    return map(sum, itertools.product(*steps))


def item_at(array: Array, *subscripts: int) -> Any:
    """Return an item; None if the array has none there."""
    if not isinstance(array, ShapedArray):
        return array[subscripts[0] - 1] if len(subscripts) == 1 and 0 < subscripts[0] <= len(array) else None
    place = 0
    for at, first, length in zip(subscripts, array.firsts, array.lengths):
        if not 0 <= at - first < length:
            return None
        place = place * length + at - first
    return array.items[place] if len(subscripts) == len(array.lengths) else None


def _slice(array: Array, *ends: int) -> Array:
    """Return a slice, whose subscripts begin at 1.  ends: the first and the last subscript of each leading dimension."""
    if not isinstance(array, ShapedArray):
        return array[max(ends[0], 1) - 1 : max(ends[1], 0)] if len(ends) == 2 else ()
    box = _bounds(array)
    if len(ends) > 2 * len(box):
        return ()
    box[: len(ends) // 2] = [(max(low, first), min(high, last)) for low, high, (first, last) in zip(ends[::2], ends[1::2], box)]
    if any(low > high for low, high in box):
        return ()
    return make_array([array.items[place] for place in _places(array, box)], [high - low + 1 for low, high in box])


def _trimmed(array: Array, count: int) -> Array:
    [(first, last), *_] = _bounds(array) or [(1, 0)]
    if not 0 <= count <= last - first + 1:
        raise ArraySubscriptError(f"number of elements to trim must be between 0 and {last - first + 1}")
    return _slice(array, first, last - count)


define("SUBSCRIPT(anyarray, int4) -> any", duckdb="(CASE WHEN {1} > 0 THEN list_extract({0}, {1}) END)", evaluate=item_at)
define("SUBSCRIPTS(anyarray, int4...) -> any", duckdb="{python}", evaluate=item_at)
define(
    "SLICE(anyarray, int4, int4) -> anyarray",
    duckdb="(CASE WHEN {1} IS NULL THEN NULL WHEN {2} < 1 OR {2} < {1} THEN list_slice({0}, 1, 0) "
    "ELSE list_slice({0}, greatest({1}, 1), {2}) END)",
    evaluate=_slice,
)
define("SLICES(anyarray, int4...) -> anyarray", duckdb="{python}", evaluate=_slice)
define(
    "trim_array(anyarray, int4) -> anyarray",
    duckdb="(CASE WHEN {1} BETWEEN 0 AND len({0}) THEN list_slice({0}, 1, len({0}) - {1}) WHEN {1} IS NOT NULL AND {0} IS NOT NULL THEN "
    "error('[2202E] number of elements to trim must be between 0 and ' || len({0})) END)",
    evaluate=_trimmed,
)


# ---- Assigning ----------------------------------------------------------------------------------------------------------------------


def with_item(array: Array | None, item: Any, *subscripts: int | None) -> Array:
    """Replace an item.  NULL counts as an empty array.  Raises ArraySubscriptError, NullNotAllowedError, ProgramLimitError."""
    if isinstance(array, tuple) and len(subscripts) == 1 and (at := subscripts[0]) and 0 < at <= len(array) + 1 <= RESULT_ITEMS_MAX:
        return (*array[: at - 1], item, *array[at:])
    if array and None not in subscripts and len(subscripts) != len(lengths_of(array)):
        raise ArraySubscriptError("wrong number of array subscripts")
    return with_slice(array, (item,), *[end for at in subscripts for end in (at, at)])


def with_slice(array: Array | None, new: Array | None, *ends: int | None) -> Array:
    """Replace a slice by the leading items of another array.  ends: as for reading, or OMITTED.  Raises as `with_item` does."""
    given = [end for end in ends if end is not None]
    if len(given) < len(ends):
        raise NullNotAllowedError("array subscript in assignment must not be null")
    if new is None:
        return array or ()
    box = _assigned_box(array or (), list(zip(given[::2], given[1::2])))
    lengths, firsts = [high - low + 1 for low, high in box], [low for low, _ in box]
    check_items(count := math.prod(lengths))
    check_shape(lengths, firsts)
    if len(new) < count:
        raise ArraySubscriptError("source array too small")
    if not array:
        return make_array(new[:count], lengths, firsts)
    if len(box) == 1:
        return _extended(array, box[0], new[:count])
    items = list(array)
    for place, item in zip(_places(array, box), new):
        items[place] = item
    return make_array(items, lengths_of(array), firsts_of(array))


def _assigned_box(array: Array, given: Sequence[Bounds]) -> list[Bounds]:
    """Return the bounds of an assigned slice in all dimensions."""
    own = _bounds(array)
    if not own and any(OMITTED in bounds for bounds in given):
        raise ArraySubscriptError(
            "array slice subscript must provide both boundaries",
            detail="When assigning to a slice of an empty array value, slice boundaries must be fully specified.",
        )
    if own and len(given) > len(own):
        raise ArraySubscriptError("wrong number of array subscripts")
    box = [
        (first if low == OMITTED else low, last if high == OMITTED else high) for (low, high), (first, last) in zip(given, own or given)
    ] + own[len(given) :]
    # An empty slice of an empty array is no error in PostgreSQL.
    if any(low > high + (not own) for low, high in box):
        raise ArraySubscriptError("upper bound cannot be less than lower bound")
    if len(own) > 1 and any(low < first or high > last for (low, high), (first, last) in zip(box, own)):
        raise ArraySubscriptError("array subscript out of range")
    return box


def _extended(array: Array, assigned: Bounds, new: Sequence[Any]) -> Array:
    """Assign to an array of one dimension.  Items between its end and the slice become NULL."""
    (low, high), [(first, last)] = assigned, _bounds(array)
    check_items(length := max(high, last) - min(low, first) + 1)
    before, after = array[: max(low - first, 0)], array[max(high - first + 1, 0) :]
    return make_array((*before, *[None] * (low - last - 1), *new, *[None] * (first - high - 1), *after), (length,), (min(low, first),))


def _duckdb_with_slice(items: str, new: str, first: str, last: str, otherwise: str) -> str:
    """Print an assignment that keeps an array flat.  otherwise: the SQL for all other cases, and for errors."""
    old = f"coalesce({items}, [])"
    stays_flat = f"{first} >= 1 AND (len({old}) > 0 OR {first} = 1) AND {last} BETWEEN {first} AND {RESULT_ITEMS_MAX}"
    return (
        f"(CASE WHEN {stays_flat} AND len({new}) > CAST({last} AS BIGINT) - {first} "
        f"THEN list_concat(list_concat(list_resize(list_slice({old}, 1, {first} - 1), least({first}, {RESULT_ITEMS_MAX}) - 1), "
        f"list_slice({new}, 1, {last} - {first} + 1)), list_slice({old}, {last} + 1, len({old}))) ELSE {otherwise} END)"
    )


def _in_python(key: str, call: PrintedCall) -> str:
    rule = OVERLOADS[key].any_shape
    assert rule is not None, key
    return rule(call)


def _duckdb_item_assignment(call: PrintedCall) -> str:
    (items, item, *subscripts), otherwise = call.operands, _in_python("WITH_ITEM(anyarray,any,int8...)", call)
    return _duckdb_with_slice(items, f"[{item}]", subscripts[0], subscripts[0], otherwise) if len(subscripts) == 1 else otherwise


def _duckdb_slice_assignment(call: PrintedCall) -> str:
    (items, new, *ends), otherwise = call.operands, _in_python("WITH_SLICE(anyarray,anyarray,int8...)", call)
    return _duckdb_with_slice(items, new, ends[0], ends[1], otherwise) if len(ends) == 2 else otherwise


define("WITH_ITEM(anyarray, any, int8...) -> anyarray", duckdb=_duckdb_item_assignment, evaluate=with_item, strict=False)
define("WITH_SLICE(anyarray, anyarray, int8...) -> anyarray", duckdb=_duckdb_slice_assignment, evaluate=with_slice, strict=False)
