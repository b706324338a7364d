"""Order-preserving bytes of a row that is a value inside a key.

    row = field | field | … | 04          field = 02 <value> (`key_parts`, or a row)  |  03, for NULL

NULLs at the end are left out.  So the end sorts as they would, and a value keeps its bytes when a field is added to its type.

Invariants:
- Those of `key_parts`.  Here NULL equals NULL and is greater than all values, as in comparisons of composite values.
"""

from collections.abc import Callable
from typing import Any

from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding import key_parts
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.errors import KeyFormatError

_PRESENT, _NULL, _END = b"\x02", b"\x03", b"\x04"


def part_encoder(shape: ValueShape) -> Callable[[Any], bytes]:
    """Return the function that encodes values of any shape without arrays.  It raises one of `key_parts.REFUSALS`."""
    if shape.kind is not Kind.ROW:
        return key_parts.ENCODERS[shape.kind]
    encoders = list(map(part_encoder, shape.parts))

    def encode(row: Any) -> bytes:
        parts = [_NULL if item is None else _PRESENT + each(item) for each, item in zip(encoders, row, strict=True)]
        while parts and parts[-1] == _NULL:
            parts.pop()
        return b"".join(parts) + _END

    return encode


def part_decoder(shape: ValueShape) -> Callable[[bytes, int], key_parts.Decoded]:
    """Return the function that decodes such a value at an offset.  It raises KeyFormatError."""
    if shape.kind is not Kind.ROW:
        return key_parts.DECODERS[shape.kind]
    decoders = list(map(part_decoder, shape.parts))

    def decode(key: bytes, offset: int) -> key_parts.Decoded:
        items: list[Datum] = []
        while (tag := key[offset : offset + 1]) != _END:
            if tag not in (_PRESENT, _NULL) or len(items) == len(decoders):
                raise KeyFormatError(f"no field of a row at byte {offset} of key {key.hex()}")
            item, offset = (None, offset + 1) if tag == _NULL else decoders[len(items)](key, offset + 1)
            items.append(item)
        return (*items, *[None] * (len(decoders) - len(items))), offset + 1

    return decode
