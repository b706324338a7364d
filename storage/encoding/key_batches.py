"""Bulk conversion of Arrow columns to keys, by array operations.

Adjacent columns of fixed width without NULLs become one matrix of bytes, with a row for each key.  Every other column becomes a list of
bytes.  At the end the parts of each key are joined.

Invariants:
- Results and errors are the same as those of `KeyCodec.encode` for each row.

Not here: the form of a value (`key_parts`) and of a tuple (`key_codec`).
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.storage.datum import Kind
from dsdb.storage.encoding import key_parts
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.encoding.composite_keys import part_encoder
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, check_type, has_nul
from dsdb.storage.errors import ValueRangeError

Matrix = npt.NDArray[np.uint8]


class ColumnShape(NamedTuple):
    """The form of a key column: its kind, its direction, and its tags for values and NULL."""

    kind: Kind
    descending: bool
    present: bytes
    null: bytes
    fields: tuple[ValueShape, ...] = ()
    """Of a ROW."""


def encode_batch(shapes: Sequence[ColumnShape], columns: Sequence[pa.Array], prefix: bytes) -> list[bytes]:
    """Encode one key for each row of the columns.  Raises ValueRangeError."""
    rows = len(columns[0]) if columns else 0
    if any(len(column) != rows for column in columns):
        raise ValueRangeError("columns of a key batch differ in length")
    parts: list[list[bytes] | pa.Array] = []
    fixed: list[Matrix] = [_repeated(prefix, rows)]
    for position, (shape, column) in enumerate(zip(shapes, columns)):
        check_type(shape.kind, column)
        matrix = _fixed_bytes(shape, column, position)
        if matrix is not None and column.null_count == 0:
            fixed += [_repeated(shape.present, rows), matrix]
            continue
        if fixed:
            parts.append(_joined(fixed))
            fixed = []
        parts.append(_listed(shape, column, position) if matrix is None else _with_nulls(shape, column, matrix))
    if len(parts) == 0:
        return _rows_of(fixed)
    if fixed:
        parts.append(_joined(fixed))
    arrays = [pa.array(part, pa.large_binary()) if isinstance(part, list) else part.cast(pa.large_binary()) for part in parts]
    keys: list[bytes] = pc.binary_join_element_wise(*arrays, pa.scalar(b"", pa.large_binary())).to_pylist()
    return keys


def _repeated(part: bytes, rows: int) -> Matrix:
    return np.broadcast_to(np.frombuffer(part, np.uint8), (rows, len(part)))


def _rows_of(matrices: list[Matrix]) -> list[bytes]:
    """Join matrices side by side, and return each row as bytes."""
    joined = np.concatenate(matrices, axis=1)
    if joined.shape[1] == 0:
        return [b""] * len(joined)
    rows: list[bytes] = np.ascontiguousarray(joined).view(f"V{joined.shape[1]}").reshape(-1).tolist()
    return rows


def _joined(matrices: list[Matrix]) -> pa.Array:
    """Join matrices side by side, and return each row as a value."""
    joined = np.ascontiguousarray(np.concatenate(matrices, axis=1))
    return pa.FixedSizeBinaryArray.from_buffers(pa.binary(joined.shape[1]), len(joined), [None, pa.py_buffer(joined)])


def _with_nulls(shape: ColumnShape, column: pa.Array, matrix: Matrix) -> list[bytes]:
    rows = _rows_of([_repeated(shape.present, len(matrix)), matrix])
    for row in np.flatnonzero(column.is_null().to_numpy(zero_copy_only=False)):
        rows[row] = shape.null
    return rows


def _listed(shape: ColumnShape, column: pa.Array, position: int) -> list[bytes] | pa.Array:
    """Encode a column of variable width."""
    if shape.kind is Kind.TEXT and not has_nul(column):
        return _texts(shape, column)
    own = ValueShape(shape.kind, shape.fields)
    encode, layout = part_encoder(own), LayoutColumn(column_id=0, kind=shape.kind, shape=own if shape.kind is Kind.ROW else None)
    rows = []
    for value in array_to_datums(layout, column):
        if value is None:
            rows.append(shape.null)
            continue
        try:
            body = encode(value)
        except key_parts.REFUSALS as error:
            raise ValueRangeError(f"key column {position + 1} cannot hold {value!r} as {shape.kind.name}") from error
        rows.append(shape.present + (body.translate(key_parts.COMPLEMENT) if shape.descending else body))
    return rows


def _texts(shape: ColumnShape, column: pa.Array) -> list[bytes] | pa.Array:
    """Encode texts without NUL characters."""
    raw = column.cast(pa.large_binary() if pa.types.is_large_string(column.type) else pa.binary())
    if not shape.descending:
        return pc.binary_join_element_wise(shape.present, raw, b"\x00", b"").fill_null(shape.null)
    values = raw.to_pylist()
    return [shape.null if value is None else shape.present + (value + b"\x00").translate(key_parts.COMPLEMENT) for value in values]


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
