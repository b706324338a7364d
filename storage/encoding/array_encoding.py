"""The bytes of an array in rows and blocks, and their codecs: in bulk for Arrow lists, and for single arrays.

    ┌──────────────────┬──────────────────┬───────────────────────────────────────┬──────────────┐
    │ items · 2 + nulls│ if some are NULL:│ items of fixed width, as in rows; or  │ bytes of the │
    │ u32              │ 1 byte an item   │ the length of each variable item, u32 │ variable ones│
    └──────────────────┴──────────────────┴───────────────────────────────────────┴──────────────┘

Invariants:
- An array has exactly one encoding, because a NULL is stored as zeros or as no bytes.
- Sizes are checked against the length of their value before they are used.

Not here: dimensions and bounds, which are among the items (`array_header`).
"""

import struct
from collections.abc import Callable
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.arrays import Array, ShapedArray
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.array_header import FILLERS, listed, unlisted
from dsdb.storage.encoding.datum_terms import DECODER_SCOPE, ENCODER_SCOPE, fixed_terms, fixed_value, tail_term, tail_value
from dsdb.storage.encoding.row_arrow import LayoutColumn, column_of_type, parts_of
from dsdb.storage.encoding.row_head import fixed_array, fixed_bytes, struct_letters, validity_buffer
from dsdb.storage.errors import CorruptionError

with deferrable_imports():
    import pyarrow.compute as pc

COUNT_BYTES = 4
_LENGTH_BYTES = 4
Numbers = npt.NDArray[np.int64]


def lists_to_bytes(array: pa.Array) -> pa.Array:
    """Return the bytes of each list of an Arrow array, as large_binary."""
    counts = array.value_lengths().fill_null(0).to_numpy().astype(np.int64)
    ends = _sums(counts)
    items = array.flatten()
    nulls = items.is_null().to_numpy(zero_copy_only=False)
    has_nulls = np.diff(_sums(nulls)[ends]) > 0
    column = column_of_type(items.type)
    if struct_letters(column):
        fixed = fixed_bytes(column, items)
        tails = pa.array([b""], pa.large_binary()).take(np.zeros(len(array), np.int64))
    else:
        texts = items.cast(pa.large_binary()).fill_null(b"")
        bounds, data = parts_of(texts)
        fixed = np.diff(bounds).astype("<u4").view(np.uint8).reshape(len(items), _LENGTH_BYTES)
        tails = _pieces(bounds[ends], data)
    heads = (counts * 2 + has_nulls).astype("<u4").view(np.uint8)
    joined = pc.binary_join_element_wise(
        _pieces(np.arange(len(array) + 1) * COUNT_BYTES, heads),
        _pieces(_sums(counts * has_nulls), nulls[np.repeat(has_nulls, counts)].astype(np.uint8)),
        _pieces(ends * fixed.shape[1], np.ascontiguousarray(fixed).reshape(-1)),
        tails,
        pa.scalar(b"", pa.large_binary()),
    )
    return pc.if_else(array.is_valid(), joined, pa.scalar(None, pa.large_binary()))


def bytes_to_lists(stored: pa.Array, list_type: pa.DataType) -> pa.Array:
    """Return the lists that `lists_to_bytes` has encoded.  stored: binary or large_binary.  Raises CorruptionError."""
    valid = stored.is_valid().to_numpy(zero_copy_only=False)
    present = stored.cast(pa.large_binary()).drop_null()
    bounds, data = parts_of(present)
    starts, stops = bounds[:-1], bounds[1:]
    _require(bool((stops - starts >= COUNT_BYTES).all()))
    heads = sum((data[starts + byte].astype(np.int64) << 8 * byte for byte in range(COUNT_BYTES)), np.zeros(len(starts), np.int64))
    counts, has_nulls = heads >> 1, heads & 1
    column = column_of_type(list_type.value_type)
    letters = struct_letters(column)
    width = fixed_bytes(column, pa.nulls(0, list_type.value_type)).shape[1] if letters else _LENGTH_BYTES
    flags_end = starts + COUNT_BYTES + counts * has_nulls
    fixed_end = flags_end + counts * width
    _require(bool((fixed_end <= stops).all()))
    cuts = np.append(np.stack([starts, starts + COUNT_BYTES, flags_end, fixed_end], axis=1).reshape(-1), bounds[-1:])
    pieces = _pieces(cuts, data)
    flags, fixed, tails = (parts_of(pieces.take(np.arange(part, len(pieces), 4))) for part in (1, 2, 3))
    nulls = np.zeros(int(counts.sum()), np.bool_)
    nulls[np.repeat(has_nulls == 1, counts)] = flags[1][: flags[0][-1]] != 0
    matrix = fixed[1][: fixed[0][-1]].reshape(len(nulls), width)
    item_valid = ~nulls if nulls.any() else None
    if letters:
        _require(int(tails[0][-1]) == 0)
        items = fixed_array(column, matrix, 0, item_valid)
    else:
        ends = _sums(np.ascontiguousarray(matrix).view("<u4")[:, 0].astype(np.int64))
        _require(np.array_equal(ends[_sums(counts)], tails[0]))
        buffers = [validity_buffer(item_valid), pa.py_buffer(ends), pa.py_buffer(tails[1])]
        items = pa.Array.from_buffers(pa.large_binary(), len(nulls), buffers).cast(list_type.value_type)
    lengths = np.zeros(len(valid), np.int64)
    lengths[valid] = counts
    return pa.ListArray.from_arrays(pa.array(_sums(lengths), pa.int32()), items, type=list_type, mask=pa.array(~valid))


def _sums(numbers: npt.NDArray[Any]) -> Numbers:
    """Return the sum of the numbers before each place, and of all."""
    return np.concatenate([np.zeros(1, np.int64), np.cumsum(numbers, dtype=np.int64)])


def _pieces(bounds: npt.NDArray[Any], data: npt.NDArray[np.uint8]) -> pa.Array:
    return pa.Array.from_buffers(pa.large_binary(), len(bounds) - 1, [None, pa.py_buffer(bounds.astype(np.int64)), pa.py_buffer(data)])


def _require(fits: bool) -> None:
    if not fits:
        raise CorruptionError("the bytes of an array do not fit together")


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
    fixed = struct.Struct("<" + (letters or "I"))
    scope = {**DECODER_SCOPE, "unpack": fixed.iter_unpack, "unlisted": unlisted}
    exec(
        f"""
def decode(stored):
    count, has_nulls = divmod(from_bytes(stored[:{COUNT_BYTES}], "little"), 2)
    begin = {COUNT_BYTES} + count * has_nulls
    end, items = begin + count * {fixed.size}, []
    for {names} in unpack(stored[begin:end]):
        {"" if letters else "item = stored[end : (end := end + item)]"}
        items.append(None if has_nulls and stored[{COUNT_BYTES} + len(items)] else {value})
    if len(stored) != end:
        fail(f"an array of {{len(stored)}} bytes instead of {{end}}")
    return unlisted(tuple(items)) if has_nulls else tuple(items)
""",
        scope,
    )
    decode: Callable[[bytes], Array] = scope["decode"]
    return decode
