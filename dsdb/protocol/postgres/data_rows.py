"""Encodes the rows of a result as DataRow messages.

    a few tuples      one generated function
    many tuples       type by type
    a record batch    column by column, by array operations; COPY shares this

Invariants:
- All three give the bytes of `values.encoder`.
"""

import struct
import sys
from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain, pairwise
from typing import Any, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.protocol.postgres.binary_columns import encode_vectorized, fixed_values
from dsdb.protocol.postgres.frames import HEAD_BYTES
from dsdb.protocol.postgres.values import encoder
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.table.column_changes import comparable
from dsdb.sql.types.bulk_printing import print_in_bulk
from dsdb.sql.types.list_printing import ListPrinter
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.encoding.row_arrow import array_to_datums
from dsdb.storage.python_source import Source, tuple_of

COMPILED_COLUMNS_MAX = 64
"""Wider rows are encoded by a loop over their columns, because compiling their function would take milliseconds."""
LISTED_VALUES_MIN = 32
"""With fewer values of each type, on average, the calls for each type cost more than they save."""
LISTED_ROWS_MIN = 4
"""The same holds for fewer rows, and the calls for each column."""
SENT_BYTES = 128 << 10
"""Messages that are sent together.  A statement cannot be cancelled in the middle of them."""
JOINED_BYTES_MAX = 64
"""Longer values are not joined with their neighbours, which takes one more copy."""
PIECE_ROWS = 1_024
"""Values that become Python objects in one call, which keeps the interpreter's lock."""

_LENGTH, _ROW_HEAD = struct.Struct(">i"), struct.Struct(">ciH")
_NULL = _LENGTH.pack(-1)
_SHORT_LENGTHS = tuple(map(_LENGTH.pack, range(512)))

RowsEncoder: TypeAlias = Callable[[Sequence[Sequence[Any]]], bytes]
_Group: TypeAlias = tuple[Callable[[Any], bytes], ListPrinter | None, list[int]]
"""The encoder and the printer that some columns share, and their positions."""


class Messages(NamedTuple):
    """A DataRow or a CopyData for each of some rows."""

    rows: int
    data: bytes


def rows_encoder(encoders: Sequence[Callable[[Any], bytes]], printers: Sequence[ListPrinter | None] = ()) -> RowsEncoder:
    """Return the function that encodes rows.  encoders, printers: for each column, of its values other than None."""
    source = Source("encode_rows", "rows")
    null, length_of, head_of = source.bind(_NULL, "null"), source.bind(_LENGTH.pack, "length_of"), source.bind(_ROW_HEAD.pack, "head_of")

    def field(value: str, encode: str) -> str:
        return f"{null} if (value := {value}) is None else {length_of}(len(data := {encode}(value))) + data"

    if len(encoders) <= COMPILED_COLUMNS_MAX:
        fields = tuple_of([field(f"row[{at}]", source.bind(encode, "encode")) for at, encode in enumerate(encoders)])
    else:
        fields = f"[{field('given', 'encode')} for encode, given in zip({source.bind(encoders, 'encoders')}, row)]"
    groups: dict[object, _Group] = {}
    for at, (encode, print_list) in enumerate(zip(encoders, printers)):
        groups.setdefault(print_list or encode, (encode, print_list, []))[2].append(at)
    rows_min = max(LISTED_VALUES_MIN * len(groups) // len(encoders), LISTED_ROWS_MIN) if any(printers) else sys.maxsize
    by_types = source.bind(partial(_by_types, [*groups.values()]), "by_types")
    source.line(f"if len(rows) >= {source.bind(rows_min, 'rows_min')}: return {by_types}(rows)")
    source.line("parts = []")
    with source.block("for row in rows"):
        source.line(f'body = b"".join({fields})')
        source.line(f'parts += {head_of}(b"D", len(body) + 6, {source.bind(len(encoders), "count")}), body')
    source.line('return b"".join(parts)')
    found: RowsEncoder = source.function()
    return found


def _by_types(groups: Sequence[_Group], rows: Sequence[Sequence[Any]]) -> bytes:
    columns: list[Sequence[Any]] = [*zip(*rows)]
    for encode, print_list, positions in groups:
        values: list[Any] = []
        ends = [0]
        for at in positions:
            values += columns[at] if all(columns[at]) else [value for value in columns[at] if value is not None]
            ends.append(len(values))
        data = (print_list(values) if print_list and values else None) or [*map(encode, values)]
        try:
            fields = [_SHORT_LENGTHS[len(each)] + each for each in data]
        except IndexError:
            fields = [_LENGTH.pack(len(each)) + each for each in data]
        for at, begin, end in zip(positions, ends, ends[1:]):
            if end - begin == len(rows):
                columns[at] = fields[begin:end]
            else:
                present = iter(fields[begin:end])
                columns[at] = [_NULL if value is None else next(present) for value in columns[at]]
    width = len(columns)
    return b"".join([_ROW_HEAD.pack(b"D", len(body) + 6, width) + body for body in map(b"".join, zip(*columns))])


def field_messages(
    kind: str, batch: pa.RecordBatch, types: Sequence[SqlType], formats: Formats, are_binary: Sequence[bool]
) -> list[Messages]:
    """Encode a batch that has rows and columns as messages with a length before each value.  Texts are UTF-8.  kind: their type."""
    # Neighbours that have the same size in each row become one field, because the cost depends on the number of fields.
    fields: list[pa.Array] = []
    fixed: list[npt.NDArray[Any]] = [np.full(len(batch), _ROW_HEAD.pack(b" ", 0, len(types)))]
    for array, type_, is_binary in zip(batch.columns, types, are_binary, strict=True):
        values = encode_column(array, type_, formats, is_binary=is_binary).view(pa.binary())
        lengths = pc.binary_length(values).fill_null(-1).to_numpy()
        fixed.append(lengths.astype(">i4"))
        if 0 < lengths[0] <= JOINED_BYTES_MAX and (lengths == lengths[0]).all():
            _, offsets, data = values.buffers()
            fixed.append(np.frombuffer(data, f"V{lengths[0]}", len(values), np.frombuffer(offsets, np.int32, 1, 4 * values.offset)[0]))
        else:
            fields += _side_by_side(fixed), values
            fixed = []
    fields += [_side_by_side(fixed)] if fixed else []
    # Taking the fields in the order of the rows is faster than `binary_join_element_wise`.  A NULL that is taken has no bytes.
    order = np.add.outer(np.arange(len(batch), dtype=np.int32), np.arange(len(fields), dtype=np.int32) * len(batch))
    _, offsets, data = pa.concat_arrays(fields).take(order.ravel()).buffers()
    bounds = np.frombuffer(offsets, np.int32, order.size + 1)[:: len(fields)]
    return with_heads(kind, bounds.astype(np.int64), np.frombuffer(data, np.uint8))


def _side_by_side(parts: Sequence[npt.NDArray[Any]]) -> pa.Array:
    return fixed_values(parts[0] if len(parts) == 1 else np.asarray(np.rec.fromarrays(parts)))


def with_heads(kind: str, bounds: npt.NDArray[np.int64], data: npt.NDArray[np.uint8]) -> list[Messages]:
    """Overwrite the first bytes of each row with the head of a message, and cut the rows into pieces to send."""
    data[bounds[:-1]] = ord(kind)
    np.ndarray(len(data) - HEAD_BYTES + 1, ">i4", data[1:].data, strides=(1,))[bounds[:-1]] = np.diff(bounds) - 1
    cuts = dict.fromkeys([*np.searchsorted(bounds, range(0, bounds[-1], SENT_BYTES)).tolist(), len(bounds) - 1])
    return [Messages(end - begin, data[bounds[begin] : bounds[end]].tobytes()) for begin, end in pairwise(cuts)]


def encode_column(values: pa.Array, type_: SqlType, formats: Formats, *, is_binary: bool) -> pa.Array:
    """Return the text or the binary form of each value.  Unusual values are encoded one by one, and equal ones only once."""
    usual = encode_vectorized(values, type_) if is_binary else print_in_bulk(values, type_, formats)
    if usual is not None and usual.null_count == values.null_count:
        return usual
    others, places = values if usual is None else values.filter(usual.is_null()), None
    if not pa.types.is_nested(others.type):
        distinct = comparable(others).dictionary_encode()
        others, places = distinct.dictionary.view(others.type), distinct.indices
    encode, layout = encoder(type_, formats, is_binary=is_binary), layout_column(0, type_)
    pieces = (array_to_datums(layout, others.slice(begin, PIECE_ROWS)) for begin in range(0, len(others), PIECE_ROWS))
    made = pa.array([None if value is None else encode(value) for value in chain.from_iterable(pieces)], pa.binary())
    made = (made if places is None else made.take(places)).view(pa.binary() if is_binary else pa.string())
    return made if usual is None else pc.replace_with_mask(usual, usual.is_null(), made)
