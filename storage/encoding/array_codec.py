"""Encodes and decodes single arrays.  `array_bytes` describes the bytes, and converts many arrays at once."""

import struct
from collections.abc import Callable
from itertools import accumulate, pairwise
from typing import Any

from dsdb.storage.arrays import Array, ShapedArray
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.array_bytes import COUNT_BYTES
from dsdb.storage.encoding.array_header import FILLERS, listed, unlisted
from dsdb.storage.encoding.datum_terms import DECODER_SCOPE, ENCODER_SCOPE, fixed_terms, fixed_value, tail_term, tail_value
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_head import struct_letters


def array_encoder(element: LayoutColumn) -> Callable[[Any], bytes]:
    """Return the function that encodes arrays of some items.  It raises what the encoders of rows raise."""
    letters = struct_letters(element)
    terms = fixed_terms(element, "item") if letters else [tail_term(element, "item")]
    zero = "0" if letters and not letters.endswith("s") else "b''"
    scope = dict(ENCODER_SCOPE)
    exec(
        f"""
def parts_of(items):
    parts = []
    for item in items:
        parts += ({f"{zero}, " * len(terms)}) if item is None else ({", ".join(terms)},)
    return parts
""",
        scope,
    )
    parts_of: Callable[[tuple[Datum, ...]], list[Any]] = scope["parts_of"]

    def encode(array: Any) -> bytes:
        if type(array) not in (tuple, ShapedArray):
            raise TypeError("not an array")
        items = listed(array, FILLERS[element.kind])
        nulls = bytes([item is None for item in items])
        has_nulls = 1 in nulls
        fixed, tails = parts_of(items), b""
        if not letters:
            fixed, tails = list(map(len, fixed)), b"".join(fixed)
        head = (2 * len(items) + has_nulls).to_bytes(COUNT_BYTES, "little")
        return b"".join((head, nulls if has_nulls else b"", struct.pack("<" + (letters or "I") * len(items), *fixed), tails))

    return encode


def array_decoder(element: LayoutColumn) -> Callable[[bytes], Array]:
    """Return the function that decodes arrays of some items.  It raises ValueError or struct.error for other bytes."""
    letters = struct_letters(element)
    names = "item_months, item_days, item_nanoseconds" if element.kind is Kind.INTERVAL else "item,"
    value = fixed_value(element, "item") if letters else tail_value(element, "item")
    source = f"lambda nulls, parts: tuple([None if null else {value} for null, ({names}) in zip(nulls, parts)])"
    items_of: Callable[[bytes, Any], tuple[Datum, ...]] = eval(source, dict(DECODER_SCOPE))
    fixed = struct.Struct("<" + (letters or "I"))

    def decode(stored: bytes) -> Array:
        count, has_nulls = divmod(int.from_bytes(stored[:COUNT_BYTES], "little"), 2)
        begin = COUNT_BYTES + count * has_nulls
        end = begin + count * fixed.size
        nulls = stored[COUNT_BYTES:begin] if has_nulls else bytes(min(count, len(stored)))
        parts: Any = fixed.iter_unpack(stored[begin:end])
        if not letters:
            ends = list(accumulate([length for (length,) in parts], initial=end))
            parts, end = [(stored[low:high],) for low, high in pairwise(ends)], ends[-1]
        if len(stored) != end:
            raise ValueError(f"an array of {len(stored)} bytes instead of {end}")
        return unlisted(items_of(nulls, parts)) if has_nulls else items_of(nulls, parts)

    return decode
