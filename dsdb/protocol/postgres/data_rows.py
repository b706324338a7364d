"""Encodes the rows of a result as DataRow messages: with one generated function, or column by column if they are many."""

import struct
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from operator import add
from typing import Any, TypeAlias

from dsdb.sql.types.list_printing import ListPrinter
from dsdb.storage.python_source import Source, tuple_of

COMPILED_COLUMNS_MAX = 64
"""Wider rows are encoded by a loop over their columns, because compiling their function would take milliseconds."""
LISTED_ROWS_MIN = 24
"""For fewer rows, the calls for each column cost more than they save."""

_LENGTH, _ROW_HEAD = struct.Struct(">i"), struct.Struct(">ciH")
_NULL = _LENGTH.pack(-1)

RowsEncoder: TypeAlias = Callable[[Sequence[Sequence[Any]]], bytes]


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
    by_columns = source.bind(any(printers) and partial(_by_columns, encoders, printers), "by_columns")
    source.line(f"if {by_columns} and len(rows) >= {LISTED_ROWS_MIN}: return {by_columns}(rows)")
    source.line("parts = []")
    with source.block("for row in rows"):
        source.line(f'body = b"".join({fields})')
        source.line(f'parts += {head_of}(b"D", len(body) + 6, {source.bind(len(encoders), "count")}), body')
    source.line('return b"".join(parts)')
    found: RowsEncoder = source.function()
    return found


def _by_columns(encoders: Sequence[Callable[[Any], bytes]], printers: Sequence[ListPrinter | None], rows: Sequence[Sequence[Any]]) -> bytes:
    pieces: list[Iterable[bytes]] = []
    for encode, print_list, column in zip(encoders, printers, zip(*rows)):
        values = column if all(column) else [value for value in column if value is not None]
        data = (print_list(values) if print_list and values else None) or list(map(encode, values))
        lengths = map(_LENGTH.pack, map(len, data))
        if len(values) == len(column):
            pieces += lengths, data
        else:
            fields = map(add, lengths, data)
            pieces.append([_NULL if value is None else next(fields) for value in column])
    return b"".join([_ROW_HEAD.pack(b"D", len(body) + 6, len(encoders)) + body for body in map(b"".join, zip(*pieces))])
