"""Converts datums to the values that a worker gets, and the values that it gives to datums (`dsdb.sql.python.messages`)."""

from collections.abc import Callable
from functools import lru_cache
from typing import Any, TypeAlias

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.formats import in_formats, text_parser, text_printer
from dsdb.sql.python.messages import Form, Shape, decimal_value
from dsdb.sql.types.record_format import described_row
from dsdb.sql.types.sql_type import BIGINT, BOOL, BYTEA, DOUBLE, INT, OID, REAL, RECORD, SMALLINT, VOID, SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.arrays import from_wire, map_items, nested
from dsdb.storage.datum import Kind

Convert: TypeAlias = Callable[[Any], Any]
"""Converts a value, which may be None."""

CONVERTERS_MAX = 1_024
_UNCHANGED = frozenset(type_.name for type_ in (BOOL, BYTEA, SMALLINT, INT, BIGINT, OID, REAL, DOUBLE))
_FORMS = {BOOL.name: Form.BOOL, BYTEA.name: Form.BYTES, VOID.name: Form.VOID}


def _or_none(convert: Convert) -> Convert:
    return lambda value: None if value is None else convert(value)


@lru_cache(CONVERTERS_MAX)
def to_python(type_: SqlType, formats: Formats) -> Convert:
    """Return the function from a datum to its value in Python.  formats: the session's."""
    if type_.name in _UNCHANGED:
        return lambda value: value
    if type_.kind is Kind.DECIMAL:
        return _or_none(decimal_value)
    if type_.element is not None:
        item = to_python(type_.element, formats)
        return _or_none(lambda items: nested(map_items(item, items)))
    if type_.fields is not None:
        names, fields = type_.fields.names, [to_python(each, formats) for each in type_.fields.types]
        return _or_none(lambda row: {name: field(value) for name, field, value in zip(names, fields, row)})
    if type_ == RECORD:
        return _or_none(lambda value: to_python((described := described_row(value))[0], formats)(described[1]))
    with in_formats(formats):
        return _or_none(text_printer(type_))


def shape_of(type_: SqlType) -> Shape:
    """Return how the worker converts values for a type.  Raises FeatureNotSupportedError."""
    if type_.element is not None:
        return Shape(Form.ARRAY, (shape_of(type_.element),))
    if type_.fields is not None:
        return Shape(Form.ROW, tuple(map(shape_of, type_.fields.types)), type_.fields.names)
    if type_ == RECORD:
        raise FeatureNotSupportedError("function returning record called in context that cannot accept type record")
    return Shape(_FORMS.get(type_.name, Form.TEXT))


@lru_cache(CONVERTERS_MAX)
def from_python(type_: SqlType, formats: Formats) -> Convert:
    """Return the function from a worker's value to a datum, without the checks of domains.  It raises SqlErrors."""
    if type_ == VOID:
        return lambda _: ""
    if type_.name in _FORMS:
        return lambda value: value
    if type_.element is not None:
        item = from_python(type_.element, formats)
        return _or_none(lambda items: map_items(item, from_wire(items)))
    with in_formats(formats):
        parse = text_parser(type_)
    if type_.fields is None:
        return _or_none(parse)
    fields = [from_python(each, formats) for each in type_.fields.types]
    return _or_none(lambda row: parse(row) if isinstance(row, str) else tuple([field(value) for field, value in zip(fields, row)]))
