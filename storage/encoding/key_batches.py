"""Bulk conversion of Arrow columns to keys, by array operations.

Adjacent columns of fixed width without NULLs become one matrix of bytes, with a row for each key.  Every other column becomes a binary
array.  At the end the parts of each key are joined.

Invariants:
- Results and errors are the same as those of `KeyCodec.encode` for each row.

Not here: the form of a value (`key_parts`) and of a tuple (`key_codec`).
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.datum import Kind
from dsdb.storage.encoding import key_parts
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.encoding.composite_keys import part_encoder
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, check_type, has_nul, parts_of
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

Matrix = npt.NDArray[np.uint8]

BULK_DECIMALS_MIN = 128
"""For fewer numbers the calls of Arrow cost more than they save."""
_PLAIN_DECIMAL = r"^-?\d{1,99}(\.\d{1,99})?$"
"""Such a number has an exponent of one byte."""


class ColumnShape(NamedTuple):
    """The form of a key column: its kind, its direction, and its tags for values and NULL."""

    kind: Kind
    descending: bool
    present: bytes
    null: bytes
    fields: tuple[ValueShape, ...] = ()
    """Of a ROW."""


def encode_array(shapes: Sequence[ColumnShape], columns: Sequence[pa.Array], prefix: bytes) -> pa.Array:
    """Return a large_binary array with a key for each row of the columns.  Raises ValueRangeError."""
    rows = len(columns[0]) if columns else 0
    if any(len(column) != rows for column in columns):
        raise ValueRangeError("columns of a key batch differ in length")
    parts: list[pa.Array] = []
    fixed: list[Matrix] = [_repeated(prefix, rows)]
    for position, (shape, column) in enumerate(zip(shapes, columns)):
        check_type(shape.kind, column)
        matrix = _fixed_bytes(shape, column, position)
        if matrix is not None and column.null_count == 0:
            fixed += [_repeated(shape.present, rows), matrix]
            continue
        bodies = _variable_bytes(shape, column, position) if matrix is None else _side_by_side([matrix])
        tagged = joined(shape.present, bodies)
        parts += [_side_by_side(fixed)] if fixed else []
        parts.append(pc.if_else(column.is_null(), _scalar(shape.null), tagged) if column.null_count else tagged)
        fixed = []
    parts += [_side_by_side(fixed)] if fixed else []
    return joined(*parts) if len(parts) > 1 else parts[0]


def joined(*parts: pa.Array | bytes) -> pa.Array:
    """Concatenate the values of each row of some large_binary arrays, and constants."""
    return pc.binary_join_element_wise(*[_scalar(part) if isinstance(part, bytes) else part for part in parts], _scalar(b""))


def _scalar(value: bytes) -> pa.Scalar:
    return pa.scalar(value, pa.large_binary())


def _values(offsets: npt.NDArray[np.int64], data: Matrix) -> pa.Array:
    return pa.Array.from_buffers(pa.large_binary(), len(offsets) - 1, [None, pa.py_buffer(offsets), pa.py_buffer(data)])


def _repeated(part: bytes, rows: int) -> Matrix:
    return np.broadcast_to(np.frombuffer(part, np.uint8), (rows, len(part)))


def _side_by_side(matrices: list[Matrix]) -> pa.Array:
    """Join matrices side by side, and return each row as a value."""
    whole = np.concatenate(matrices, axis=1)
    return _values(np.arange(len(whole) + 1) * whole.shape[1], whole.reshape(-1))


def _variable_bytes(shape: ColumnShape, column: pa.Array, position: int) -> pa.Array:
    """Return the bytes of each value of a column of variable width, and anything for NULL."""
    bodies = None
    if shape.kind is Kind.TEXT and not has_nul(column):
        bodies = joined(column.cast(pa.large_binary()), b"\x00")
    elif shape.kind is Kind.BYTES:
        bodies = joined(pc.replace_substring(column, b"\x00", b"\x00\xff").cast(pa.large_binary()), b"\x00\x01")
    elif shape.kind is Kind.DECIMAL and len(column) >= BULK_DECIMALS_MIN:
        bodies = _decimals(column)
    if bodies is None:
        bodies = _one_by_one(shape, column, position)
    if not shape.descending or not len(bodies):
        return bodies
    offsets, data = parts_of(bodies)
    return _values(offsets, ~data)


def _one_by_one(shape: ColumnShape, column: pa.Array, position: int) -> pa.Array:
    own = ValueShape(shape.kind, shape.fields)
    encode, layout = part_encoder(own), LayoutColumn(column_id=0, kind=shape.kind, shape=own if shape.kind is Kind.ROW else None)
    bodies = []
    for value in array_to_datums(layout, column):
        try:
            bodies.append(b"" if value is None else encode(value))
        except key_parts.REFUSALS as error:
            raise ValueRangeError(f"key column {position + 1} cannot hold {value!r} as {shape.kind.name}") from error
    return pa.array(bodies, pa.large_binary())


def _decimals(column: pa.Array) -> pa.Array | None:
    """Return what `key_parts.decimal_bytes` returns for each number; None if one is not finite, or very long."""
    scale = 0
    if pa.types.is_decimal(column.type):
        scale, column = column.type.scale, column.view(pa.decimal128(column.type.precision, 0)).cast(pa.string())
    elif pc.match_substring_regex(column, _PLAIN_DECIMAL).false_count:
        return None
    texts = column.fill_null("0")
    is_negative, point = np.asarray(pc.starts_with(texts, "-")), np.asarray(pc.find_substring(texts, "."))
    digits = pc.ascii_ltrim(pc.replace_substring(texts, ".", ""), "-0")
    exponents = np.asarray(pc.binary_length(digits)) - np.where(point < 0, scale, np.asarray(pc.binary_length(texts)) - point - 1)
    digits = pc.ascii_rtrim(digits, "0")
    counts = np.asarray(pc.binary_length(digits))
    # "/" precedes "0", so it becomes the nibble 0.  The first four keep the place of the class and the exponent.
    padded = pc.binary_join_element_wise("////", digits, pc.if_else(counts % 2 == 1, "/", "//"), "")
    offsets, characters = parts_of(padded.cast(pa.large_binary()))
    offsets, nibbles = offsets // 2, characters[: offsets[-1]] - ord("/")
    data = (nibbles[0::2] << 4 | nibbles[1::2]).astype(np.uint8)
    data[offsets[:-1] + 1] = exponents + key_parts.EXPONENT_BIAS
    data ^= np.repeat(is_negative * np.uint8(255), np.diff(offsets))
    data[offsets[:-1]] = np.where(is_negative, key_parts.NEGATIVE[0], key_parts.POSITIVE[0])
    return pc.if_else(counts == 0, _scalar(key_parts.ZERO), _values(offsets, data))


def _fixed_bytes(shape: ColumnShape, column: pa.Array, position: int) -> Matrix | None:
    """Return the bytes of a column as a matrix with one row for each value, and any bytes for NULL; None for a kind of variable width."""
    unsigned: npt.NDArray[Any]
    if shape.kind is Kind.UUID and len(column):
        matrix = np.frombuffer(column.buffers()[1], np.uint8, 16 * len(column), 16 * column.offset).reshape(-1, 16)
        return ~matrix if shape.descending else matrix
    if shape.kind is Kind.FLOAT:
        unsigned = _float_bits(column)
    elif shape.kind in key_parts.INTEGER_BOUNDS:
        unsigned = _biased(shape.kind, column, position)
    else:
        return None
    if shape.descending:
        unsigned = ~unsigned
    width = unsigned.dtype.itemsize
    return unsigned.astype(unsigned.dtype.newbyteorder(">")).view(np.uint8).reshape(len(column), width)


def _float_bits(column: pa.Array) -> npt.NDArray[np.uint64]:
    numbers = column.cast(pa.float64()).fill_null(0.0).to_numpy() + 0.0
    bits = numbers.view(np.uint64)
    sign = np.uint64(1 << 63)
    ordered = np.where(bits & sign, ~bits, bits | sign)
    return np.where(np.isnan(numbers), np.uint64(key_parts.float_bits(float("nan"))), ordered)


def _biased(kind: Kind, column: pa.Array, position: int) -> npt.NDArray[Any]:
    """Return the differences between the values and the least value of their kind, unsigned."""
    width, low, high = key_parts.INTEGER_BOUNDS[kind]
    signed = np.dtype(f"i{width}")
    if kind is Kind.BOOL:
        flags: Matrix = column.fill_null(False).to_numpy(zero_copy_only=False).astype(np.uint8)
        return flags
    integers = column if pa.types.is_integer(column.type) else column.view(pa.from_numpy_dtype(signed))
    numbers: npt.NDArray[Any] = integers.fill_null(0).to_numpy().astype(signed)
    if kind is Kind.TIME and len(numbers) and not (numbers.min() >= low and numbers.max() <= high):
        raise ValueRangeError(f"key column {position + 1} cannot hold a TIME outside of {low} … {high}")
    # Subtracting the least value of a signed integer flips its first bit.
    unsigned: npt.NDArray[Any] = numbers.view(f"u{width}")
    return unsigned ^ unsigned.dtype.type(1 << (8 * width - 1)) if low < 0 else unsigned
