"""Encodes a row that is a value, such as that of a composite type, as one byte string: a msgpack array of its fields.

    (7, 'a', None, (1.50,))     94 07 a1 61 c0 91 a4 "1.50"

These bytes are its form in stored rows, in Arrow arrays and in DuckDB, so that fields can nest to any depth.

Invariants:
- A value that was encoded before fields were added to its type has NULL in them.
- Importing this module does not load Arrow, because the driver uses it for small results.
"""

import decimal
import functools
import types
from collections.abc import Callable
from typing import Any

import msgspec

from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Interval, Kind


class ValueShape(msgspec.Struct, frozen=True, array_like=True):
    """The kind of a value.  parts: the fields of a ROW, or the item of an ARRAY."""

    kind: Kind
    parts: "tuple[ValueShape, ...]" = ()


encode_composite: Callable[[Any], bytes] = msgspec.msgpack.Encoder().encode
"""Encodes a row, or any other datum."""

_CLASSES: dict[Kind, Any] = {
    Kind.BOOL: bool,
    Kind.FLOAT: float,
    Kind.DECIMAL: decimal.Decimal,
    Kind.TEXT: str,
    Kind.BYTES: bytes,
    Kind.UUID: bytes,
    Kind.INTERVAL: Interval,
    **dict.fromkeys((Kind.INT, Kind.DATE, Kind.TIME, Kind.TIMESTAMP), int),
}
_SHAPED: Any = ShapedArray
_DECODERS_MAX = 1_024


@functools.lru_cache(_DECODERS_MAX)
def composite_decoder(shape: ValueShape) -> Callable[[bytes], Any]:
    """Return the function that decodes values of a shape.  It raises ValueError for other bytes."""
    decode_exactly = msgspec.msgpack.Decoder(_annotation(shape)).decode

    def decode(data: bytes) -> Any:
        try:
            return decode_exactly(data)
        except msgspec.ValidationError:
            return decode_exactly(encode_composite(_padded(msgspec.msgpack.decode(data), shape)))

    return decode


def _annotation(shape: ValueShape) -> Any:
    parts = [_annotation(part) | None for part in shape.parts]
    if shape.kind is Kind.ROW:
        return types.GenericAlias(tuple, tuple(parts))
    return types.GenericAlias(tuple, (parts[0], ...)) | _SHAPED[parts[0]] if shape.kind is Kind.ARRAY else _CLASSES[shape.kind]


def _padded(value: Any, shape: ValueShape) -> Any:
    """Append NULL to each row that has fewer fields than its shape."""
    if type(value) is dict and shape.kind is Kind.ARRAY:
        return {**value, "items": _padded(value.get("items"), shape)}
    if type(value) is not list or shape.kind not in (Kind.ROW, Kind.ARRAY):
        return value
    if shape.kind is Kind.ARRAY:
        return [_padded(item, shape.parts[0]) for item in value]
    if len(value) > len(shape.parts):
        raise ValueError(f"a row of {len(value)} fields instead of {len(shape.parts)}")
    return [*map(_padded, value, shape.parts), *[None] * (len(shape.parts) - len(value))]
