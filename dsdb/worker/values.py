"""Converts the values that a function gives to what the node reads, by PL/Python's rules."""

from collections.abc import Mapping
from typing import Any, assert_never

from dsdb.sql.python.messages import Form, Shape
from dsdb.storage.arrays import Array, from_nested, map_items
from dsdb.worker.exceptions import ConversionError


def converted(value: Any, shape: Shape) -> Any:
    """Convert a value for a type.  Raises ConversionError, and whatever the value's own methods raise."""
    if value is None:
        return None
    match shape.form:
        case Form.TEXT:
            return _text(value)
        case Form.BOOL:
            return bool(value)
        case Form.BYTES:
            return _bytes(value)
        case Form.ARRAY:
            return _items(value, shape.parts[0])
        case Form.ROW:
            return _text(value) if isinstance(value, str) else list(map(converted, _fields(value, shape.names), shape.parts))
        case Form.VOID:
            raise ConversionError("42804", 'PL/Python function with return type "void" did not return None')
        case _:
            assert_never(shape.form)


def _text(value: object) -> str:
    text = str(value)
    if "\0" in text:
        reason = "Python string representation appears to contain null bytes"
        raise ConversionError("42804", f"could not convert Python object into cstring: {reason}")
    return text


def _bytes(value: Any) -> bytes:
    if isinstance(value, int | str):
        raise ConversionError("38000", "could not create bytes representation of Python object")
    return bytes(value)


def _is_sequence(value: object) -> bool:
    return hasattr(type(value), "__getitem__") and not isinstance(value, Mapping)


def _items(value: Any, item: Shape) -> Array:
    if not _is_sequence(value):
        raise ConversionError("42804", "return value of function with array return type is not a Python sequence")
    if len(value) and isinstance(next(iter(value)), list):
        try:
            value = from_nested(value)
        except ValueError as error:
            raise ConversionError("2202E", str(error)) from None
    return map_items(lambda each: converted(each, item), value)


def _fields(value: Any, names: tuple[str, ...]) -> list[Any]:
    """Return the fields of a row that is a mapping, a sequence, or an object with attributes."""
    if isinstance(value, Mapping):
        for name in names:
            if name not in value:
                hint = "To return null in a column, add the value None to the mapping with the key named after the column."
                raise ConversionError("42703", f'key "{name}" not found in mapping', hint)
        return [value[name] for name in names]
    if _is_sequence(value):
        if len(value) != len(names):
            raise ConversionError("42804", "length of returned sequence did not match number of columns in row")
        return list(value)
    for name in names:
        if not hasattr(value, name):
            hint = "To return null in a column, let the returned object have an attribute named after column with value None."
            raise ConversionError("42703", f'attribute "{name}" does not exist in Python object', hint)
    return [getattr(value, name) for name in names]
