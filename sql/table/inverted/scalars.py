"""The operator classes whose entries are the keys of values: that of arrays, and those of PostgreSQL's btree_gin for single values."""

from collections.abc import Callable, Collection
from typing import Any

from dsdb.sql.table.inverted.operator_class import INVERTED_CLASSES, Between, InvertedClass, Need, all_of, any_of, need_of_terms
from dsdb.sql.table.table_rows import value_encoder
from dsdb.sql.types.builtin.query_int import integer_terms
from dsdb.sql.types.sql_type import INT, SqlType

_EMPTY = b""
"""The entry of an array that has no items but NULLs.  The key of an item is never empty."""


def scalar_class(type_: SqlType) -> InvertedClass:
    """Return the class in which a value is its only entry."""
    return ordered_class(value_encoder(type_))


def ordered_class(key: Callable[[Any], bytes]) -> InvertedClass:
    """Return the class in which the only entry of a value is made by a function that keeps their order."""

    def below(value: Any) -> Need:
        return Between(b"", key(value) + b"\0")

    def above(value: Any) -> Need:
        return Between(key(value), None)

    searches: dict[tuple[str, int], Callable[..., Need]] = {("=", 0): key, ("=", 1): key}
    searches["=ANY", 0] = lambda values: any_of([key(value) for value in values if value is not None])
    for less, greater in ("<", ">"), ("<=", ">="):
        searches |= {(less, 0): below, (greater, 1): below, (greater, 0): above, (less, 1): above}
    return InvertedClass(lambda value: (key(value),), searches)


def _array_class(type_: SqlType) -> InvertedClass:
    assert type_.element is not None, type_
    key = value_encoder(type_.element)

    def keys(items: Collection[Any]) -> list[bytes]:
        return [key(item) for item in items if item is not None]

    def entries(items: Collection[Any]) -> list[bytes]:
        return keys(items) or [_EMPTY]

    def contains(items: Collection[Any]) -> Need:
        return all_of(keys(items))

    def is_contained(items: Collection[Any]) -> Need:
        return any_of([*keys(items), _EMPTY])

    searches: dict[tuple[str, int], Callable[..., Need]] = {("@>", 0): contains, ("<@", 1): contains, ("=ANY", 1): key}
    searches |= {("<@", 0): is_contained, ("@>", 1): is_contained}
    for place in (0, 1):
        searches |= {("&&", place): lambda items: any_of(keys(items)), ("=", place): lambda items: all_of(entries(items))}
    if type_.element == INT:
        searches["@@", 0] = searches["~~", 1] = lambda query: need_of_terms(integer_terms(query), key)
    return InvertedClass(entries, searches)


INVERTED_CLASSES.update(dict.fromkeys(("array_ops", "gin__int_ops", "gist__int_ops", "gist__intbig_ops"), _array_class))
