"""Reads the rows of a binary COPY by array operations: finds the rows, then decodes one column at a time.  Also encodes columns.

    candidates: offsets that hold the column count ─▶ skip that many values ─▶ each candidate's end ─▶ follow these from the first row

Invariants:
- The values are those that `values.binary_decoder` gives.  Irregular columns fall back to it, so only it raises errors.
- The encoded values are those that `values.encoder` gives.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.rows.result_columns import arrow_type
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.bulk_parsing import matching, only
from dsdb.sql.types.bulk_printing import interval_fields
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.vector_arrays import from_binary_forms
from dsdb.storage.datum import CALENDAR_BOUNDS, DAY_MICROSECONDS, Kind
from dsdb.storage.encoding.row_arrow import has_nul, lengths_of_lists, with_items

_COUNT_BYTES, _LENGTH_BYTES = 2, 4
_NUMERIC_HEAD_BYTES, _NEGATIVE = 8, 0x4000
_GROUPS_MAX = 4
"""Groups of four digits on each side of a NUMERIC's point that fit 64 bits."""

_Numbers: TypeAlias = npt.NDArray[np.int64]


class Values(NamedTuple):
    """The values of a column that are not NULL: where each begins in the data, and its length."""

    data: bytes
    starts: _Numbers
    lengths: _Numbers

    def binary(self) -> pa.Array:
        """Return the bytes of each value."""
        cuts = np.column_stack([self.starts, self.starts + self.lengths]).reshape(-1)
        pieces = pa.Array.from_buffers(pa.large_binary(), len(cuts) - 1, [None, pa.py_buffer(cuts), pa.py_buffer(self.data)])
        return pieces.take(np.arange(0, len(cuts), 2))


_Decoder: TypeAlias = Callable[[Values], pa.Array]


def _numbers_at(data: bytes, form: str) -> npt.NDArray[np.generic]:
    """Return the number that begins at each byte."""
    return np.ndarray((max(0, len(data) - np.dtype(form).itemsize + 1),), form, data, strides=(1,))


def find_rows(data: bytes, begin: int, columns: int) -> tuple[_Numbers, int]:
    """Return the starts of the complete rows that follow each other from a position on, and the end of the last."""
    lengths = _numbers_at(data, ">i4")
    starts = np.flatnonzero(_numbers_at(data, ">i2")[begin:] == columns) + begin
    ends = starts + _COUNT_BYTES
    for _ in range(columns):
        is_within = ends < len(lengths)
        starts, ends = starts[is_within], ends[is_within]
        ends += np.maximum(lengths[ends].astype(np.int64), 0) + _LENGTH_BYTES
    starts, ends = starts[ends <= len(data)], ends[ends <= len(data)]
    if not len(starts) or starts[0] != begin:
        return starts[:0], begin
    # Bytes within a value may look like a row, but no real row ends there.
    following = np.minimum(np.searchsorted(starts, ends), len(starts) - 1)
    successors, chain, row = np.where(starts[following] == ends, following, -1).tolist(), [], 0
    while row >= 0:
        chain.append(row)
        row = successors[row]
    return starts[chain], int(ends[chain[-1]])


def read_columns(data: bytes, rows: _Numbers, decoders: Sequence[_Decoder], types: Sequence[pa.DataType]) -> list[pa.Array]:
    """Decode the rows that `find_rows` has found.  Raises what the decoders raise."""
    numbers, at, found = _numbers_at(data, ">i4"), rows + _COUNT_BYTES, []
    for decode, type_ in zip(decoders, types):
        lengths = numbers[at].astype(np.int64)
        is_valid = lengths >= 0
        if is_valid.any():
            array = decode(Values(data, at[is_valid] + _LENGTH_BYTES, lengths[is_valid]))
            found.append(array if is_valid.all() else array.take(pa.array(np.cumsum(is_valid) - 1, mask=~is_valid)))
        else:
            found.append(pa.nulls(len(rows), type_))
        at = at + np.maximum(lengths, 0) + _LENGTH_BYTES
    return found


def decode_vectorized(values: Values, type_: SqlType, *, is_text: bool) -> pa.Array | None:
    """Decode values of a common type; None if they must be decoded one by one.  is_text: their texts are wanted."""
    if type_.is_text and type_.definition.column_type is None:
        return _texts(values)
    if type_.kind is Kind.DECIMAL:
        return _decimal_texts(values)
    if is_text:
        return None
    if (own := vector_type(type_)) is not None:
        return from_binary_forms(values.binary(), own)
    if type_.kind is Kind.BYTES:
        return values.binary().cast(pa.binary())
    if (values.lengths != type_.definition.entry.size).any():
        return None
    if type_.kind is Kind.UUID:
        return values.binary().cast(pa.binary(16))
    if type_.kind is Kind.BOOL:
        return pa.array(_numbers_at(values.data, "u1")[values.starts] != 0)
    return _numbers(values, type_)


def _texts(values: Values) -> pa.Array | None:
    try:
        texts = values.binary().cast(pa.string())
    except pa.ArrowInvalid:
        return None
    return None if has_nul(texts) else texts


def _numbers(values: Values, type_: SqlType) -> pa.Array | None:
    is_time = type_.kind is Kind.TIME
    form, shift = (">q", 0) if is_time else type_.definition.bulk_form or ("", 0)
    if not form or np.dtype(form).itemsize != arrow_type(type_).byte_width:
        return None
    numbers = _numbers_at(values.data, form)[values.starts].astype(form[1:])
    if shift or is_time:
        least, most = (0, DAY_MICROSECONDS) if is_time else CALENDAR_BOUNDS[type_.kind]
        if int(numbers.min()) + shift < least or int(numbers.max()) + shift > most:
            return None
        numbers += shift
    return pa.array(numbers).view(arrow_type(type_))


def _decimal_texts(values: Values) -> pa.Array | None:
    """Return the texts of NUMERICs with at most 16 digits on each side of the point."""
    if (values.lengths < _NUMERIC_HEAD_BYTES).any():
        return None
    words = _numbers_at(values.data, ">i2")
    count, weight, sign, scale = (words[values.starts + at].astype(np.int64) for at in range(0, _NUMERIC_HEAD_BYTES, 2))
    is_usual = (values.lengths == _NUMERIC_HEAD_BYTES + 2 * count) & ((sign == 0) | (sign == _NEGATIVE)) & (weight < _GROUPS_MAX)
    if not (is_usual & (count - weight - 1 <= _GROUPS_MAX) & (scale >= 0) & (scale <= 4 * _GROUPS_MAX)).all():
        return None
    whole, fraction = np.zeros((2, len(count)), np.int64)
    for power in range(_GROUPS_MAX - 1, -_GROUPS_MAX - 1, -1):
        place = weight - power
        is_there = (place >= 0) & (place < count)
        groups = words[values.starts + np.where(is_there, _NUMERIC_HEAD_BYTES + 2 * place, 0)].astype(np.int64) * is_there
        if groups.min() < 0 or groups.max() > 9_999:
            return None
        part = whole if power >= 0 else fraction
        part[:] = part * 10_000 + groups
    # A leading 1 keeps the zeros after the point, and then becomes the point.
    after = pa.array(fraction // 10 ** (4 * _GROUPS_MAX - scale) + 10**scale).cast(pa.string())
    after = pc.if_else(scale > 0, pc.utf8_replace_slice(after, 0, 1, "."), "")
    return pc.binary_join_element_wise(pc.if_else(sign == 0, "", "-"), pa.array(whole).cast(pa.string()), after, "")


# ---- Encoding ----


def encode_vectorized(values: pa.Array, type_: SqlType) -> pa.Array | None:
    """Return the binary forms of the values of a common type, with NULL for each one that is left to `values.encoder`; None if all are."""
    if type_.name is TypeName.JSONB:
        return pc.binary_join_element_wise("\x01", values, "").view(pa.binary())
    if type_.name in (TypeName.TEXT, TypeName.VARCHAR, TypeName.CHAR, TypeName.JSON, TypeName.BYTEA, TypeName.UUID):
        return values.cast(pa.binary())
    if type_.name is TypeName.BOOL:
        return pc.if_else(values, b"\x01", b"\x00")
    if type_.name is TypeName.DECIMAL:
        return _binary_decimals(values)
    if type_.name is TypeName.INTERVAL:
        return only(_records(">i8,>i4,>i4", *reversed(interval_fields(values))), values.is_valid())
    if type_.name is TypeName.ARRAY and type_.element is not None:
        return _binary_arrays(values, type_.element)
    form, shift = (">q", 0) if type_.name is TypeName.TIME else type_.definition.bulk_form or ("", 0)
    if not form or np.dtype(form).itemsize != values.type.byte_width:
        return None
    numbers = values.view(pa.from_numpy_dtype(np.dtype(form[1:])))
    if shift:
        least, most = CALENDAR_BOUNDS[type_.kind]
        numbers = pc.subtract(only(numbers, pc.and_(pc.greater_equal(numbers, least), pc.less_equal(numbers, most))), shift)
    return only(fixed_values(numbers.fill_null(0).to_numpy().astype(form)), numbers.is_valid())


def fixed_values(numbers: npt.NDArray[np.generic]) -> pa.Array:
    """Return the bytes of each number as a binary value."""
    offsets = np.arange(0, numbers.nbytes + 1, numbers.itemsize, dtype=np.int32)
    return pa.Array.from_buffers(pa.binary(), len(numbers), [None, pa.py_buffer(offsets), pa.py_buffer(numbers.view(np.uint8))])


def _records(form: str, *fields: _Numbers | int) -> pa.Array:
    """Return the bytes of some fields for each row."""
    return fixed_values(np.asarray(np.rec.fromarrays(np.broadcast_arrays(*fields), dtype=form)))


def _binary_arrays(values: pa.Array, element: SqlType) -> pa.Array | None:
    """Encode arrays that have items, but no NULL.  The others include those with more dimensions or other bounds (`array_header`)."""
    if not len(flat := values.flatten()) or (items := encode_vectorized(flat, element)) is None:
        return None
    fields = pc.binary_join_element_wise(fixed_values(pc.binary_length(items).fill_null(0).to_numpy().astype(">i4")), items, b"")
    lengths = lengths_of_lists(values)
    heads = only(_records(">i4,>i4,>i4,>i4,>i4", 1, 0, type_oid(element), lengths, 1), pa.array(lengths > 0))
    return pc.binary_join_element_wise(heads, pc.binary_join(with_items(values, fields), b""), b"")


def _decimal_parts(values: pa.Array) -> tuple[pa.Array, _Numbers, _Numbers, _Numbers, npt.NDArray[np.bool_]]:
    """Return the usual NUMERICs, their whole parts, their 16 digits after the point, their scales, and which are negative."""
    digits_max = 4 * _GROUPS_MAX
    if pa.types.is_decimal128(values.type) and 0 <= (scale := values.type.scale) <= digits_max:
        low, high = np.frombuffer(values.buffers()[1], np.int64, 2 * len(values), 16 * values.offset).reshape(-1, 2).T
        if ((high == low >> 63) & (low > -(10**digits_max)) & (low < 10**digits_max)).all():
            whole, fraction = np.divmod(np.abs(low), 10**scale)
            return values, whole, fraction * 10 ** (digits_max - scale), np.full(len(values), scale), low < 0
    usual = matching(values.cast(pa.string()), r"-?\d{1,16}(?:\.\d{1,16})?")
    parts = pc.split_pattern(pc.binary_join_element_wise(pc.ascii_ltrim(usual.fill_null("0"), "-"), ".", ""), ".")
    before, after = pc.list_element(parts, 0), pc.list_element(parts, 1)
    whole, fraction = (np.asarray(side.cast(pa.int64())) for side in (before, pc.ascii_rpad(after, digits_max, "0")))
    return usual, whole, fraction, np.asarray(pc.binary_length(after)), np.asarray(pc.starts_with(usual, "-").fill_null(False))


def _binary_decimals(values: pa.Array) -> pa.Array:
    """Encode the NUMERICs that have at most 16 digits on each side of the point."""
    usual, whole, fraction, scales, is_negative = _decimal_parts(values)
    # The table has a row for each word of the longest form, so that all operations run along memory.
    table = np.empty((_NUMERIC_HEAD_BYTES // 2 + 2 * _GROUPS_MAX, len(values)), np.int16)
    head, groups = np.split(table, [_NUMERIC_HEAD_BYTES // 2])
    for side, rest in ((groups[:_GROUPS_MAX], whole), (groups[_GROUPS_MAX:], fraction)):
        for group in side[::-1]:
            higher = rest // 10_000
            group[:], rest = rest - higher * 10_000, higher
    from_first, to_last = groups > 0, groups > 0
    for at in range(1, len(groups)):
        from_first[at] |= from_first[at - 1]
        to_last[-at - 1] |= to_last[-at]
    is_used = from_first & to_last
    count = is_used.sum(axis=0, dtype=np.int16)
    weight = from_first.sum(axis=0, dtype=np.int16) - _GROUPS_MAX - 1
    head[0], head[1], head[2], head[3] = count, weight * (count > 0), _NEGATIVE * (is_negative & (count > 0)), scales
    words = table.T.ravel().compress(np.vstack([np.ones(head.shape, np.bool_), is_used]).T.ravel()).astype(">i2")
    offsets = np.append(0, np.cumsum(_NUMERIC_HEAD_BYTES + 2 * count)).astype(np.int32)
    encoded = pa.Array.from_buffers(pa.binary(), len(values), [None, pa.py_buffer(offsets), pa.py_buffer(words.view(np.uint8))])
    return only(encoded, usual.is_valid())
