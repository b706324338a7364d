"""The head of a row value: where its fixed columns are, and their conversion to and from Arrow arrays, many rows at once.

Not here: the layout itself (`row_codec`), and whole rows in bulk (`row_batches`).
"""

import struct
from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type

Matrix = npt.NDArray[np.uint8]
LAYOUT_ID_BYTES = 4
MARK = b"\x80"
"""The fourth byte of a referring row (`references`)."""


class HeadShape:
    """Positions of a layout's columns in the head of its row values."""

    def __init__(self, layout_id: int, columns: Sequence[LayoutColumn]) -> None:
        self.layout_id = layout_id
        self.columns = tuple(columns)
        self.bitmap_bytes = (len(self.columns) + 7) // 8
        self.letters = [struct_letters(column) for column in self.columns]
        """Struct format of each fixed column; empty for a variable one."""
        self.variable = [position for position, letters in enumerate(self.letters) if not letters]
        self.struct = struct.Struct(f"<I{self.bitmap_bytes}B{''.join(self.letters)}{'I' * len(self.variable)}")
        self.head_bytes = self.struct.size
        self.offsets: list[int] = []
        """Offset of each fixed column in the head; meaningless for a variable one."""
        offset = LAYOUT_ID_BYTES + self.bitmap_bytes
        for letters in self.letters:
            self.offsets.append(offset)
            offset += struct.calcsize("<" + letters)
        self.ends_offset = offset
        """Offset of the end offsets in the head."""

    def is_fixed(self, position: int) -> bool:
        """Return whether a column has a fixed width, and so is in the head."""
        return bool(self.letters[position])


def struct_letters(column: LayoutColumn) -> str:
    """Return the struct format of a fixed column; nothing for a variable one.  Raises ValueRangeError for an invalid column."""
    arrow_type(column)
    match column.kind:
        case Kind.BOOL:
            return "B"
        case Kind.INT:
            return {2: "h", 4: "i", 8: "q"}[column.width]
        case Kind.FLOAT:
            return {4: "f", 8: "d"}[column.width]
        case Kind.DECIMAL:
            return "" if column.is_unbounded else "q" if (column.precision or 0) <= 18 else "16s"
        case Kind.DATE:
            return "i"
        case Kind.TIME | Kind.TIMESTAMP:
            return "q"
        case Kind.INTERVAL:
            return "iiq"
        case Kind.UUID:
            return "16s"
        case _:
            return ""


def validity_buffer(valid: npt.NDArray[np.bool_] | None) -> pa.Buffer | None:
    """Return Arrow's bitmap of the values that are not NULL; None if all are."""
    return None if valid is None else pa.py_buffer(np.packbits(valid, bitorder="little"))


def strided(heads: Matrix, offset: int, dtype: str) -> npt.NDArray[Any]:
    """Copy one fixed column from all heads."""
    view: npt.NDArray[Any] = np.ndarray((len(heads),), np.dtype(dtype), heads, offset, (heads.strides[0],))
    return view.copy()


def fixed_array(column: LayoutColumn, heads: Matrix, offset: int, valid: npt.NDArray[np.bool_] | None) -> pa.Array:
    """Return the values of a fixed column, which begin at an offset of each head."""
    letters = struct_letters(column)
    match column.kind:
        case Kind.BOOL:
            data = np.packbits(heads[:, offset] != 0, bitorder="little")
        case Kind.DECIMAL if letters == "q":
            low = strided(heads, offset, "<i8")
            data = np.empty((len(heads), 2), "<i8")
            data[:, 0] = low
            data[:, 1] = low >> 63
        case Kind.DECIMAL | Kind.INTERVAL | Kind.UUID:
            data = strided(heads, offset, "V16")
        case _:
            data = strided(heads, offset, "<" + {"h": "i2", "i": "i4", "q": "i8", "f": "f4", "d": "f8"}[letters])
    return pa.Array.from_buffers(arrow_type(column), len(heads), [validity_buffer(valid), pa.py_buffer(data.reshape(-1).view(np.uint8))])


def fixed_bytes(column: LayoutColumn, array: pa.Array) -> Matrix:
    """Return the stored bytes of a fixed column as a matrix with one row for each value, with zeros for NULL."""
    rows = len(array)
    if column.kind is Kind.BOOL:
        flags: Matrix = array.fill_null(False).to_numpy(zero_copy_only=False).astype(np.uint8)
        return flags.reshape(rows, 1)
    stored_width = struct.calcsize("<" + struct_letters(column))
    arrow_width = 16 if column.kind is Kind.DECIMAL else stored_width
    buffer = array.buffers()[1]
    raw = np.frombuffer(buffer, np.uint8) if buffer is not None else np.zeros(0, np.uint8)
    matrix = raw[array.offset * arrow_width : (array.offset + rows) * arrow_width].reshape(rows, arrow_width)[:, :stored_width]
    if array.null_count:
        matrix = matrix * array.is_valid().to_numpy(zero_copy_only=False).astype(np.uint8)[:, None]
    return matrix
