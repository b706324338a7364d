"""The operators and functions of the extension intarray.

Not here: `@>`, `<@` and `&&`.  Those of all arrays give the same results, and also take NULL items.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import groupby
from typing import Any

from dsdb.sql.errors import InvalidParameterError, NullNotAllowedError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.ltree import is_satisfied
from dsdb.sql.types.builtin.query_int import integer_terms
from dsdb.storage.arrays import Array, firsts_of, make_array, shaped_like


def _items(array: Array) -> tuple[int, ...]:
    if None in array:
        raise NullNotAllowedError("array must not contain nulls")
    return tuple(array)


def _sort(array: Array, direction: str = "asc") -> Array:
    items = _items(array)
    if len(items) > 1 and direction.lower() not in ("asc", "desc"):
        raise InvalidParameterError('second parameter must be "ASC" or "DESC"')
    return shaped_like(array, sorted(items, reverse=direction.lower() == "desc"))


def _shortened(array: Array, kept: list[int]) -> Array:
    """Return an array with only some of its items.  It keeps its first subscripts, and its shape too if all are left."""
    firsts = firsts_of(array)
    return array if len(kept) == len(array) else make_array(kept, (len(kept), *[1] * (len(firsts) - 1)), firsts)


def _subarray(array: Array, start: int, length: int = 0) -> Array:
    begin = max(start - 1, 0) if start >= 0 else len(array) + start
    end = begin + length if length > 0 else len(array) + length
    return _items(array)[max(begin, 0) : max(end, 0)]


def _as_set(items: Iterable[int]) -> Array:
    return tuple(sorted(set(items)))


def _matches(array: Array, query: str) -> bool:
    return is_satisfied(integer_terms(query), set(_items(array)).__contains__)


_OVERLOADS: Mapping[str, Callable[..., Any]] = {
    "# icount(int4[]) -> int4": len,
    "# idx(int4[], int4) -> int4": lambda array, item: items.index(item) + 1 if item in (items := _items(array)) else 0,
    "sort sort_asc(int4[]) -> int4[]": _sort,
    "sort(int4[], text) -> int4[]": _sort,
    "sort_desc(int4[]) -> int4[]": lambda array: _sort(array, "desc"),
    "uniq(int4[]) -> int4[]": lambda array: _shortened(array, [item for item, _ in groupby(_items(array))]),
    "subarray(int4[], int4) -> int4[]": _subarray,
    "subarray(int4[], int4, int4) -> int4[]": _subarray,
    "intset(int4) -> int4[]": lambda item: (item,),
    "+ intarray_push_elem(int4[], int4) -> int4[]": lambda array, item: (*_items(array), item),
    "+ intarray_push_array(int4[], int4[]) -> int4[]": lambda left, right: _items(left) + _items(right),
    "- intarray_del_elem(int4[], int4) -> int4[]": lambda array, item: _shortened(array, [each for each in _items(array) if each != item]),
    "- intset_subtract(int4[], int4[]) -> int4[]": lambda left, right: _as_set(set(_items(left)).difference(_items(right))),
    "| intset_union_elem(int4[], int4) -> int4[]": lambda array, item: _as_set((*_items(array), item)),
    "| _int_union(int4[], int4[]) -> int4[]": lambda left, right: _as_set(_items(left) + _items(right)),
    "& _int_inter(int4[], int4[]) -> int4[]": lambda left, right: _as_set(set(_items(left)).intersection(_items(right))),
    "@@ boolop(int4[], query_int) -> bool": _matches,
    "~~ rboolop(query_int, int4[]) -> bool": lambda query, array: _matches(array, query),
}
"""By their names and types."""

for _signature, _evaluate in _OVERLOADS.items():
    _names, _, _types = _signature.partition("(")
    for _name in _names.split():
        define(f"{_name}({_types}", duckdb="{udf}", evaluate=_evaluate, own_extension="intarray", since=6)
