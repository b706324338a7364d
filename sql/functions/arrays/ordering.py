"""array_sort and array_reverse, which reorder the first dimension of an array."""

import math
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.registry import define
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.arrays import Array, firsts_of, lengths_of, make_array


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


define("array_reverse(anyarray) -> anyarray since=4", engine="{python}", evaluate=lambda array: of_parts(array, parts_of(array)[::-1]))
for _count in range(3):
    define(f"array_sort(anyarray{', bool' * _count}) -> anyarray since=4", engine="{python}", evaluate=_sorting, typed=True)
