r"""Splits delimited rows into columns, and defines PostgreSQL's text format.  Nodes and clients both read COPY's rows with it.

    a<TAB>b<TAB>\N      a row of the text format: a backslash escapes the delimiter, a line end and itself; `\.` ends the data

Invariants:
- A field is compared with NULL before its escapes are decoded, so `\\N` is the text \N.
- Importing this module does not load Arrow.

Not here: what happens to irregular rows.  `postgres.copy_rows` refuses them as PostgreSQL does, and `dsdb.files.text_pieces` tolerates
blank lines and stray quotes, and can set bad rows aside.
"""

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pyarrow as pa

END_LINE = re.compile(rb"^\\\.\r?$", re.MULTILINE)
ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{1,2})|([0-7]{1,3})|(.))", re.DOTALL)
CONTROL_CHARACTERS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
"""By the letter that follows a backslash."""


def split_columns(
    data: bytes, names: Sequence[str], wanted: Sequence[str], delimiter: str, quote: str, null: str, *, has_header: bool = False
) -> "dict[str, pa.Array]":
    """Split rows into the wanted columns, as binary arrays.  Raises ArrowInvalid if a row has the wrong number of fields.

    A quoted field must be quoted as a whole, with doubled quotes inside (RFC 4180).  quote: empty if there is none.
    """
    import pyarrow as pa
    from pyarrow import csv

    if not data:
        return {name: pa.array([], pa.binary()) for name in wanted}
    table = csv.read_csv(
        # Without a line end, Arrow takes an empty last field for quoted if the one before is.
        pa.py_buffer(data if data.endswith(b"\n") else data + b"\n"),
        csv.ReadOptions(use_threads=False, block_size=len(data) + 2, column_names=list(names), skip_rows_after_names=int(has_header)),
        csv.ParseOptions(
            delimiter=delimiter,
            quote_char=quote or False,
            newlines_in_values=bool(quote) and quote.encode() in data,
            ignore_empty_lines=len(names) > 1,
        ),
        csv.ConvertOptions(
            column_types=dict.fromkeys(names, pa.binary()),
            include_columns=list(wanted),
            null_values=[null],
            strings_can_be_null=True,
            quoted_strings_can_be_null=False,
        ),
    )
    return {name: column.chunk(0) if column.num_chunks == 1 else column.combine_chunks() for name, column in zip(wanted, table.columns)}


def has_character(texts: "pa.Array", character: str) -> bool:
    """Tell whether any text of a string or binary array has an ASCII character."""
    import pyarrow as pa

    from dsdb.storage.encoding.row_arrow import parts_of

    bounds, data = parts_of(texts.cast(pa.large_binary()))
    return character.encode() in data[bounds[0] : bounds[-1]].tobytes()


def unescaped(field: bytes) -> bytes:
    """Decode the escapes of a field of the text format."""
    return ESCAPE.sub(_escaped_byte, field)


def _escaped_byte(match: re.Match[bytes]) -> bytes:
    if match[1] or match[2]:
        return bytes([int(match[1], 16) if match[1] else int(match[2], 8) & 0xFF])
    letter = match[3].decode("latin-1")
    return CONTROL_CHARACTERS.get(letter, letter).encode("latin-1")


def unescaped_column(fields: "pa.Array") -> "pa.Array":
    """Decode the escapes of a binary array of fields.  Return the same array if it has none."""
    import pyarrow as pa
    import pyarrow.compute as pc

    if not has_character(fields, "\\"):
        return fields
    if not has_character(fields, "\0"):
        # Fast path for the escapes that PostgreSQL writes.  Meanwhile a NUL stands for an escaped backslash.
        values = fields
        for letter, value in (("\\", "\0"), *CONTROL_CHARACTERS.items()):
            values = pc.replace_substring(values, f"\\{letter}", value)
            if not has_character(values, "\\"):
                return pc.replace_substring(values, "\0", "\\")
    return pa.array([field and unescaped(field) for field in fields.to_pylist()], pa.binary())
