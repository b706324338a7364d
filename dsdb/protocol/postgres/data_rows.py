"""Encodes the rows of a result as DataRow messages: with one generated function, or type by type if they have many values."""

import struct
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, TypeAlias

from dsdb.sql.types.list_printing import ListPrinter
from dsdb.storage.python_source import Source, tuple_of

COMPILED_COLUMNS_MAX = 64
"""Wider rows are encoded by a loop over their columns, because compiling their function would take milliseconds."""
LISTED_VALUES_MIN = 32
"""With fewer values of each type, on average, the calls for each type cost more than they save."""
LISTED_ROWS_MIN = 4
"""The same holds for fewer rows, and the calls for each column."""

_LENGTH, _ROW_HEAD = struct.Struct(">i"), struct.Struct(">ciH")
_NULL = _LENGTH.pack(-1)
_SHORT_LENGTHS = tuple(map(_LENGTH.pack, range(512)))

RowsEncoder: TypeAlias = Callable[[Sequence[Sequence[Any]]], bytes]
_Group: TypeAlias = tuple[Callable[[Any], bytes], ListPrinter | None, list[int]]
"""The encoder and the printer that some columns share, and their positions."""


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
