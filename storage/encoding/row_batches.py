"""Bulk conversion of row values to Arrow record batches and back, by array operations.

    values ──▶ heads: matrix of bytes, rows × head length ──▶ a strided view for each fixed column, and a bit of the null bitmap
           └─▶ tails: one buffer, cut at every end offset ──▶ take the pieces of each variable column ──▶ string, binary

Invariants:
- The results are the same as those of `RowCodec.decode` and `RowCodec.encode` for each row.
- End offsets are checked against the length of their value before they are used.

Not here: the layout itself, and rows one by one (`row_codec`).
"""

import itertools
from collections.abc import Mapping, Sequence
from typing import cast

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.datum import CALENDAR_BOUNDS, INFINITIES, Datum, Kind
from dsdb.storage.encoding.array_encoding import bytes_to_lists, lists_to_bytes
from dsdb.storage.encoding.row_arrow import (
    PLAIN_SCALE_MAX,
    LayoutColumn,
    array_to_datums,
    arrow_type,
    batch_of,
    cast_array,
    datums_to_arrow,
    field_name,
    has_nul,
    least_and_most,
    parts_of,
    repeated,
    with_items,
)
from dsdb.storage.encoding.row_head import LAYOUT_ID_BYTES, HeadShape, Matrix, fixed_array, fixed_bytes, strided, validity_buffer
from dsdb.storage.errors import CorruptionError, TimeRangeError, UnknownLayoutError, ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

_END_BYTES = 4
_STORED_DECIMAL = r"^((0|-?[1-9][0-9]*)([.][0-9]+)?|-0[.]0*[1-9][0-9]*)$"
"""Finite numbers as `plain_spelling` prints them."""


# ---- Decoding -----------------------------------------------------------------------------------------------------------------------


def decode_batches(
    values: Sequence[bytes], shapes: Mapping[int, HeadShape], target: Sequence[LayoutColumn], defaults: Mapping[int, Datum]
) -> pa.RecordBatch:
    """Decode values of one or several layouts to the columns of `target`.  See `row_codec.decode_batches`."""
    names = [field_name(column.column_id) for column in target]
    stored = pa.array(values, pa.large_binary())
    layout_ids = _layout_ids(stored)
    present = np.unique(layout_ids)
    for layout_id in present.tolist():
        if layout_id not in shapes:
            raise UnknownLayoutError(f"a row of the unknown layout {layout_id}")
    if len(present) == 0:
        return batch_of([pa.array([], arrow_type(column)) for column in target], names, 0)
    if len(present) == 1:
        return batch_of(_decode_rows(stored, shapes[int(present[0])], target, defaults), names, len(stored))
    # Decode the rows of each layout together, then restore the order.
    groups = [np.flatnonzero(layout_ids == layout_id) for layout_id in present]
    parts = [
        batch_of(_decode_rows(stored.take(pa.array(rows)), shapes[int(layout_id)], target, defaults), names, len(rows))
        for layout_id, rows in zip(present, groups)
    ]
    if not target:
        return batch_of([], names, len(stored))
    return pa.concat_batches(parts).take(pa.array(np.argsort(np.concatenate(groups))))


def _layout_ids(stored: pa.Array) -> npt.NDArray[np.uint32]:
    bounds, data = parts_of(stored)
    starts = bounds[:-1]
    if len(starts) and int(np.diff(bounds).min()) < LAYOUT_ID_BYTES:
        raise CorruptionError("a row value of less than 4 bytes")
    ids = np.zeros(len(starts), np.uint32)
    for byte in range(LAYOUT_ID_BYTES):
        ids |= data[starts + byte].astype(np.uint32) << np.uint32(8 * byte)
    return ids


def _decode_rows(stored: pa.Array, shape: HeadShape, target: Sequence[LayoutColumn], defaults: Mapping[int, Datum]) -> list[pa.Array]:
    rows = len(stored)
    heads = _heads(stored, shape)
    positions = {column.column_id: position for position, column in enumerate(shape.columns)}
    wanted = {positions[column.column_id] for column in target if column.column_id in positions}
    tails = _Tails(stored, heads, shape) if shape.variable else None
    bits = heads[:, LAYOUT_ID_BYTES : LAYOUT_ID_BYTES + shape.bitmap_bytes]
    has_nulls = bool(bits.any())
    arrays: dict[int, pa.Array] = {}
    for position in sorted(wanted):
        valid = _validity(bits[:, position >> 3], position & 7) if has_nulls else None
        if shape.is_fixed(position):
            arrays[position] = fixed_array(shape.columns[position], heads, shape.offsets[position], valid)
        else:
            assert tails is not None
            arrays[position] = tails.array(position, valid)
    out = []
    for column in target:
        found = positions.get(column.column_id)
        if found is None:
            out.append(repeated(column, defaults.get(column.column_id), rows))
        else:
            out.append(cast_array(arrays[found], shape.columns[found], column))
    return out


def _heads(stored: pa.Array, shape: HeadShape) -> Matrix:
    """Return the heads of all values as a matrix.  Raises CorruptionError if a value has the wrong length."""
    bounds, data = parts_of(stored)
    lengths = np.diff(bounds)
    if int(lengths.min()) < shape.head_bytes or (not shape.variable and int(lengths.max()) != shape.head_bytes):
        raise CorruptionError(f"a row value of layout {shape.layout_id} has not its {shape.head_bytes} bytes")
    if not shape.variable:
        return data[bounds[0] : bounds[-1]].reshape(len(stored), shape.head_bytes)
    sliced = pc.binary_slice(stored, 0, shape.head_bytes)
    bounds, data = parts_of(sliced)
    return data[bounds[0] : bounds[-1]].reshape(len(stored), shape.head_bytes)


def _validity(column_bits: npt.NDArray[np.uint8], bit: int) -> npt.NDArray[np.bool_] | None:
    nulls = column_bits & np.uint8(1 << bit)
    return nulls == 0 if nulls.any() else None


class _Tails:
    """The variable columns of values of one layout.  Cuts the buffer into: value 1 head, value 1 column 1, …, value 2 head, …"""

    def __init__(self, stored: pa.Array, heads: Matrix, shape: HeadShape) -> None:
        self._shape = shape
        bounds, self._data = parts_of(stored)
        cuts = np.empty((len(heads), len(shape.variable) + 1), np.int64)
        cuts[:, 0] = shape.head_bytes
        for index in range(len(shape.variable)):
            cuts[:, index + 1] = strided(heads, shape.ends_offset + _END_BYTES * index, "<u4")
            cuts[:, index + 1] += shape.head_bytes
        if not np.array_equal(cuts[:, -1], np.diff(bounds)) or bool((cuts[:, 1:] < cuts[:, :-1]).any()):
            raise CorruptionError(f"end offsets of a row value of layout {shape.layout_id} do not fit its length")
        cuts += bounds[:-1, None]
        self._cuts = np.concatenate([bounds[:1], cuts.reshape(-1)])

    def array(self, position: int, valid: npt.NDArray[np.bool_] | None) -> pa.Array:
        """Return one variable column.  Raises CorruptionError for text that is not UTF-8, and ValueRangeError above 2 GiB."""
        count = len(self._shape.variable) + 1
        pieces = pa.Array.from_buffers(
            pa.large_binary(), len(self._cuts) - 1, [None, pa.py_buffer(self._cuts), pa.py_buffer(self._data)]
        ).take(pa.array(np.arange(self._shape.variable.index(position) + 1, len(self._cuts) - 1, count)))
        _, offsets, data = pieces.buffers()
        if data is not None and data.size >= 2**31:
            raise ValueRangeError(f"{data.size} bytes in one column of a record batch: decode fewer rows at once")
        if valid is not None:
            pieces = pa.Array.from_buffers(pa.large_binary(), len(valid), [validity_buffer(valid), offsets, data])
        try:
            wanted = arrow_type(self._shape.columns[position])
            return bytes_to_lists(pieces, wanted) if pa.types.is_list(wanted) else pieces.cast(wanted)
        except pa.ArrowInvalid as error:
            raise CorruptionError(f"a row value of layout {self._shape.layout_id}: {error}") from error


# ---- Encoding -----------------------------------------------------------------------------------------------------------------------


def encode_batch(shape: HeadShape, batch: pa.RecordBatch) -> list[bytes]:
    """Encode the rows of a batch.  See `RowCodec.encode_batch`."""
    rows = batch.num_rows
    if batch.num_columns != len(shape.columns):
        raise ValueRangeError(f"{batch.num_columns} arrays for a row of {len(shape.columns)} columns")
    heads = np.zeros((rows, shape.head_bytes), np.uint8)
    heads[:, :LAYOUT_ID_BYTES] = np.frombuffer(shape.layout_id.to_bytes(LAYOUT_ID_BYTES, "little"), np.uint8)
    tails: list[pa.Array] = []
    for position, column in enumerate(shape.columns):
        array = checked(column, batch.column(position), position)
        if array.null_count:
            nulls = array.is_null().to_numpy(zero_copy_only=False)
            heads[:, LAYOUT_ID_BYTES + (position >> 3)] |= nulls.astype(np.uint8) << np.uint8(position & 7)
        if shape.is_fixed(position):
            data = fixed_bytes(column, array)
            heads[:, shape.offsets[position] : shape.offsets[position] + data.shape[1]] = data
        else:
            tails.append((lists_to_bytes(array) if column.kind is Kind.ARRAY else array.cast(pa.large_binary())).fill_null(b""))
    return joined_rows(shape, heads, tails)


def joined_rows(shape: HeadShape, heads: Matrix, tails: Sequence[pa.Array]) -> list[bytes]:
    """Return row values from their heads, which still lack the end offsets, and their variable columns, as large binaries without NULL."""
    rows = len(heads)
    ends = np.zeros(rows, np.int64)
    for start, tail in zip(itertools.count(shape.ends_offset, _END_BYTES), tails):
        ends = ends + np.diff(parts_of(tail)[0])
        heads[:, start : start + _END_BYTES] = ends.astype("<u4").view(np.uint8).reshape(rows, _END_BYTES)
    if rows and int(ends.max()) >= 2**32:
        raise ValueRangeError("a row above 4 GiB")
    if not tails:
        return cast(list[bytes], heads.view(f"V{shape.head_bytes}").reshape(-1).tolist())
    bounds = np.arange(len(heads) + 1, dtype=np.int64) * heads.shape[1]
    head_array = pa.Array.from_buffers(pa.large_binary(), len(heads), [None, pa.py_buffer(bounds), pa.py_buffer(heads.reshape(-1))])
    whole = pc.binary_join_element_wise(head_array, *tails, pa.scalar(b"", pa.large_binary()))
    return cast(list[bytes], whole.to_numpy(zero_copy_only=False).tolist())


def checked(column: LayoutColumn, array: pa.Array, position: int) -> pa.Array:
    """Check every value of a column as `RowCodec.encode` does.  Returns the array, with unbounded decimals in their stored form."""
    where = f"column {position + 1}"
    if array.type != arrow_type(column):
        raise ValueRangeError(f"{where} is {array.type}, not {arrow_type(column)}")
    try:
        # Arrow's full validation checks the digits of decimals and UTF-8.  It would refuse the time 24:00.
        array.validate(full=column.kind in (Kind.DECIMAL, Kind.TEXT))
    except pa.ArrowInvalid as error:
        raise ValueRangeError(f"{where}: {error}") from error
    if column.kind in CALENDAR_BOUNDS and len(array) > array.null_count:
        low, high = CALENDAR_BOUNDS[column.kind]
        least, most = least_and_most(column.kind, array)
        if (infinity := INFINITIES.get(column.kind)) is not None and {least, most} & {infinity, -infinity}:
            raw = array.cast(pa.int32() if column.kind is Kind.DATE else pa.int64())
            finite = array.filter(pc.not_equal(pc.abs(raw), infinity))
            least, most = least_and_most(column.kind, finite) if len(finite) > finite.null_count else (low, high)
        if least < low or most > high:  # type: ignore[operator]  # integers, as there are values
            raise TimeRangeError(f"{where} holds a {column.kind.name} out of range: {least!r} … {most!r}")
    if column.kind is Kind.TEXT and has_nul(array):
        raise ValueRangeError(f"{where} holds text with a NUL character")
    if column.kind is Kind.ARRAY:
        assert column.element is not None, column
        items = checked(column.element, array.flatten(), position)
        return with_items(array, items)
    if column.kind is Kind.ROW or ((column.kind is Kind.INTERVAL or column.is_unbounded) and not _has_stored_form(array)):
        return datums_to_arrow(column, array_to_datums(column, array))
    return array


def _has_stored_form(array: pa.Array) -> bool:
    """Tell quickly whether intervals or unbounded decimals are all valid, and need no change.  It may miss some that are."""
    if array.null_count == len(array):
        return True
    if pa.types.is_interval(array.type):
        nanoseconds = np.frombuffer(array.buffers()[1], np.int64, 2 * len(array), 16 * array.offset)[1::2]
        return not (nanoseconds % 1000).any()
    return pc.max(pc.binary_length(array)).as_py() <= PLAIN_SCALE_MAX and not pc.match_substring_regex(array, _STORED_DECIMAL).false_count
