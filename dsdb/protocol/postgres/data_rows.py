"""Encodes the rows of a result as DataRow messages, with one generated function for its columns."""

import struct
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from dsdb.storage.python_source import Source, tuple_of

COMPILED_COLUMNS_MAX = 64
"""Wider rows are encoded by a loop over their columns, because compiling their function would take milliseconds."""

_LENGTH, _ROW_HEAD = struct.Struct(">i"), struct.Struct(">ciH")
_NULL = _LENGTH.pack(-1)

RowsEncoder: TypeAlias = Callable[[Sequence[Sequence[Any]]], bytes]


def rows_encoder(encoders: Sequence[Callable[[Any], bytes]]) -> RowsEncoder:
    """Return the function that encodes rows.  encoders: for each column, of its values other than None."""
    source = Source("encode_rows", "rows")
    null, length_of, head_of = source.bind(_NULL, "null"), source.bind(_LENGTH.pack, "length_of"), source.bind(_ROW_HEAD.pack, "head_of")

    def field(value: str, encode: str) -> str:
        return f"{null} if (value := {value}) is None else {length_of}(len(data := {encode}(value))) + data"

    if len(encoders) <= COMPILED_COLUMNS_MAX:
        fields = tuple_of([field(f"row[{at}]", source.bind(encode, "encode")) for at, encode in enumerate(encoders)])
    else:
        fields = f"[{field('given', 'encode')} for encode, given in zip({source.bind(encoders, 'encoders')}, row)]"
    source.line("parts = []")
    with source.block("for row in rows"):
        source.line(f'body = b"".join({fields})')
        source.line(f'parts += {head_of}(b"D", len(body) + 6, {source.bind(len(encoders), "count")}), body')
    source.line('return b"".join(parts)')
    found: RowsEncoder = source.function()
    return found
