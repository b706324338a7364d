"""Makes rows, takes their fields, and gives DuckDB their casts and keys.

Users cannot call these functions, because function names are folded to lower case.  The binder sets the types of their results.
"""

from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import cache, partial
from typing import Any

from dsdb.sql.functions.casts import cast_function, comparison_key
from dsdb.sql.functions.decimals import canonical
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.rows.duckdb_calls import Maker, duckdb_rule, strict_maker
from dsdb.sql.types.builtin.numeric import NanError, with_nan
from dsdb.sql.types.json_text import canonical_numbers
from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import SqlType, TypeName, array_of
from dsdb.storage.arrays import map_items
from dsdb.storage.encoding import key_parts
from dsdb.storage.encoding.composite_codec import encode_composite
from dsdb.storage.keys import escape


def define_of_rows(signature: str, make: Maker, *, strict: bool = True) -> None:
    """Register an overload that takes or returns rows.  make: returns its function for (argument types, result type)."""
    rule = duckdb_rule(signature.partition("(")[0], strict_maker(make) if strict else make)
    define(signature, duckdb=rule, evaluate=make, any_shape=None, typed=True, strict=strict)


def _fitted(types: Sequence[SqlType], _: SqlType) -> Callable[[Any, int], Any]:
    """Return the cast to a type that only adds a `modifier`."""
    type_ = types[0]

    @cache
    def cast_for(modifier: int) -> Callable[[Any], Any]:
        item = with_nan((type_.element or type_).definition.with_modifier(modifier))
        return cast_function(type_, array_of(item) if type_.is_array else item) or (lambda value: value)

    return lambda value, modifier: cast_for(modifier)(value)


def _not_nan(value: Any, table_id: int, column: str) -> Any:
    """Return the value for a column that does not hold NaN yet.  Raises NanError."""
    if any(item is not None and item.is_nan() for item in ([value] if isinstance(value, Decimal) else value)):
        error = NanError()
        error.table_id, error.column = table_id, column
        raise error
    return value


define_of_rows("FITTED(each, int4) -> any", _fitted)
define("NOT_NAN(each, int8, text) -> any since=5", duckdb="{python}", evaluate=_not_nan, any_shape=None, volatility=Volatility.STABLE)


def _is_null(types: Sequence[SqlType], _: SqlType) -> Callable[[Any, bool], bool]:
    """Return the test that all fields are NULL, or that none is.  So a row with one NULL IS neither NULL nor NOT NULL."""
    nulls_of = row_function(types[0], lambda _: None, lambda _, items: {item is None for item in items})
    return lambda row, is_negated: not is_negated if row is None else is_negated not in nulls_of(row)


def _with_field(type_: SqlType, row: Any, places: Sequence[int], value: Any) -> Any:
    """Replace a field of a row, or a field of a field.  NULL is taken for a row of NULLs."""
    if not places:
        return value
    assert type_.fields is not None, type_
    items, place = row or (None,) * len(type_.fields.types), places[0]
    return (*items[:place], _with_field(type_.fields.types[place], items[place], places[1:], value), *items[place + 1 :])


def _canonical(type_: SqlType) -> Callable[[Any], Any] | None:
    """Return the function that gives equal values the same spelling."""
    if not type_.has_spellings:
        return (lambda value: value + 0.0) if type_.is_float else None
    if type_.element is not None:
        of_item = _canonical(type_.element) or (lambda item: item)
        return partial(map_items, of_item)
    if type_.is_row:
        return None if type_.fields is None else row_function(type_, _canonical, lambda _, items: tuple(items))
    return canonical if type_.name is TypeName.DECIMAL else canonical_numbers


def ordered_bytes(types: Sequence[SqlType], _: SqlType) -> Callable[[Any], bytes]:
    """Return the function from a value to bytes that compare as its `comparison_key` does."""
    key = comparison_key(types[0]) or (lambda value: value)
    return key if types[0].has_key_bytes else lambda value: _ordered(key(value))


def _ordered(key: Any) -> bytes:
    """Return bytes that compare as a result of `comparison_key` does."""
    return _ORDERED[type(key)](key)


_ORDERED: dict[type, Callable[[Any], bytes]] = {
    tuple: lambda parts: b"".join([b"\x01" + _ORDERED[type(part)](part) for part in parts]) + b"\x00",
    type(None): lambda _: b"",
    bool: {False: b"\x00", True: b"\x01"}.__getitem__,
    int: lambda value: (value + (1 << 87)).to_bytes(11),  # wide enough for the microseconds of any interval
    float: lambda value: key_parts.float_bits(value).to_bytes(8),
    Decimal: key_parts.decimal_bytes,
    str: key_parts.text_bytes,
    bytes: escape,
}


def _image(types: Sequence[SqlType], _: SqlType) -> Callable[[Any], bytes]:
    """Return the key of `*=` and `*<`, by which 1.0 and 1.00 differ.  As in PostgreSQL, integers are compared without their sign."""

    def of_field(type_: SqlType) -> Callable[[Any], Any]:
        return (lambda value: value % 2**64) if type_.is_integer else str if type_.is_text else encode_composite

    return row_function(types[0], of_field, lambda _, keys: _ordered(tuple([(key is None, key) for key in keys])))


def _cast(*, explicit: bool) -> Maker:
    return strict_maker(lambda types, result: cast_function(types[0], result, explicit=explicit) or (lambda value: value))


define_of_rows("ROW(each...) -> any", lambda *_: lambda *values: values, strict=False)
define_of_rows("ROW_FIELD(each, int4) -> any", lambda *_: tuple.__getitem__)
define_of_rows("ROW_WITH_FIELD(each, int4[], each) -> any", lambda types, _: partial(_with_field, types[0]), strict=False)
define_of_rows("ROW_IS_NULL(each, bool) -> bool", _is_null, strict=False)
define_of_rows("ROW_CANONICAL(each) -> any", lambda types, _: _canonical(types[0]) or (lambda value: value))
define_of_rows("ROW_IMAGE(each) -> bytea", _image)
duckdb_row_key = duckdb_rule("ROW_KEY", strict_maker(ordered_bytes))
"""Prints the BLOB by which DuckDB compares a row."""
DUCKDB_ROW_CASTS = {explicit: duckdb_rule("ROW_CAST" if explicit else "ROW_ASSIGN", _cast(explicit=explicit)) for explicit in (True, False)}
"""Print a cast from or to rows, by whether it is explicit."""
