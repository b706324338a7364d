r"""The file objects of COPY … FROM STDIN and TO STDOUT.  Text files are converted to and from UTF-8.

Without the option FORMAT, the format of STDIN is detected: csv, which COPY … TO STDOUT writes, or PostgreSQL's text format.

    1,"Lee, Ann"                    csv
    1<tab>Lee, Ann                  text, because as csv the first field is not a number
    COPY public.t (a) FROM stdin;   text, if both are possible, because pg_dump writes its statements like this

Invariants:
- The output of COPY … TO STDOUT is always detected as csv.  To ensure this, it quotes tabs, \N and \. .
- If both formats are possible with different results, the user must name one by FORMAT.
"""

import contextlib
import io
import re
import shutil
from collections.abc import Sequence
from typing import IO, Any

from dsdb.errors import DataError, ProgrammingError
from dsdb.files.csv_layout import first_rows
from dsdb.files.writing import Sink
from dsdb.protocol.delimited import Dialect, Field
from dsdb.sql.types.sql_type import SqlType

_CHARACTERS = 1 << 20
_SAMPLE_BYTES = 1 << 20
_COMMAS = Dialect(b",", b'"')
_PG_DUMP = re.compile(r'COPY (?P<schema>(?:\w+|"[^"]+")\.)?(?:\w+|"[^"]+") \(.+\) FROM stdin;?', re.DOTALL)
"""A statement of pg_dump.  Before version 11 it left out the schema, which also other programs do, and these may write csv."""
_HINT = "Give the FORMAT: csv or text (PostgreSQL's)."


def spool(pipe: IO[bytes] | IO[str], file: IO[bytes]) -> bool:
    """Copy a file object to a binary file.  Returns whether it was a text file.  Raises DataError, ProgrammingError."""
    if isinstance(pipe, io.TextIOWrapper):
        # Keep line ends unchanged, because within quoted fields they are data.  This fails if lines were read before.
        with contextlib.suppress(io.UnsupportedOperation):
            pipe.reconfigure(newline="")
    try:
        first = pipe.read(_CHARACTERS)
        if not isinstance(first, str):
            file.write(first)
            shutil.copyfileobj(pipe, file)  # type: ignore[misc]
            return False
        text: Any = first
        while text:
            file.write(text.encode())
            text = pipe.read(_CHARACTERS)
    except UnicodeError as error:
        hint = "Open the file in binary mode, and give its ENCODING."
        raise DataError(f"STDIN cannot be read as text: {error}", sqlstate="22021", hint=hint) from error
    except (TypeError, AttributeError) as error:
        hint = "Give a file, io.BytesIO or io.StringIO."
        raise ProgrammingError(f"a {type(pipe).__name__} is no file object to read: {error}", hint=hint) from error
    return True


class TextSink:
    """Writes UTF-8 bytes to a text file.  Each call must pass whole characters."""

    def __init__(self, file: Sink) -> None:
        self._file = file

    def write(self, data: bytes) -> None:
        """Decode bytes and write them.  Raises DataError."""
        try:
            self._file.write(data.decode())
        except UnicodeEncodeError as error:
            hint = "Open the file with encoding='utf-8'."
            raise DataError(f"STDOUT cannot hold a character: {error}", sqlstate="22P05", hint=hint) from error


def sink_of(pipe: Any, format_name: str) -> Sink:
    """Return an object that writes the bytes of a format to a file object.  Raises ProgrammingError for a binary format and a text file."""
    if not isinstance(pipe, io.TextIOBase) and not hasattr(pipe, "encoding"):
        sink: Sink = pipe
        return sink
    if format_name in ("arrow", "xlsx"):
        raise ProgrammingError(f"{'Arrow' if format_name == 'arrow' else format_name} is no text", hint="Open the file in binary mode.")
    return TextSink(pipe)


def stdin_options(sql: str, data: bytes, types: Sequence[SqlType], *, has_header: bool) -> dict[str, str]:
    """Return the options for rows without FORMAT.

    sql: the statement.  data: the first bytes.  types: the types of the columns.  Raises ProgrammingError if two formats are possible.
    """
    sample = data[: data.rfind(b"\n") + 1] or data if len(data) >= _SAMPLE_BYTES else data
    dumped = _PG_DUMP.fullmatch(sql.strip())
    is_dumped = dumped is not None and dumped["schema"] is not None
    if len(types) == 1:
        return {"format": "text"} if is_dumped or _is_text_line(sample, may_be=dumped is not None) else {"format": "csv", "delimiter": ","}
    rows = [row.fields for row in first_rows(sample, 0, _COMMAS)]
    lines = _divided_by_tabs(sample, len(rows))
    has_commas = bool(rows) and all(len(row) == len(types) for row in rows)
    has_tabs = bool(lines) and len(lines[0]) == len(types)
    if has_tabs and (not has_commas or is_dumped or _fits_only_tabs(rows, lines, types, has_header=has_header)):
        return {"format": "text"}
    return {"format": "csv", "delimiter": ","} if has_commas else {"format": "csv"}


def _divided_by_tabs(sample: bytes, count: int) -> list[list[bytes]]:
    """Return the fields of the first `count` lines, at least of one, without the empty lines."""
    return [line.rstrip(b"\r").split(b"\t") for line in sample.split(b"\n", count + 1)[: max(1, count)] if line]


def _fits_only_tabs(rows: Sequence[list[Field]], lines: Sequence[list[bytes]], types: Sequence[SqlType], *, has_header: bool) -> bool:
    """Decide between commas and tabs by the values.  rows, lines: as these divide the sample.  Raises ProgrammingError if both fit."""
    has_unquoted_tab = any(b"\t" in field.text for row in rows for field in row if not field.is_quoted)
    if not has_unquoted_tab or any(len(line) != len(types) for line in lines):
        return False
    begin = int(has_header)
    may_be_csv = all(_are_values([field.text for field in row], types, b"") for row in rows[begin:])
    may_be_text = all(_are_values(line, types, rb"\N") for line in lines[begin:])
    if may_be_csv and may_be_text:
        raise ProgrammingError("STDIN: tabs or commas may separate the fields", hint=_HINT)
    return may_be_text


def _is_text_line(sample: bytes, *, may_be: bool) -> bool:
    """Return whether lines with one field are in the text format.  may_be: the statement suggests it.  Raises ProgrammingError."""
    null = re.search(rb"^\\N\r?$", sample, re.MULTILINE)
    sign = null or (re.search(rb"\\", sample) if may_be else None)
    if sign is None or (null is not None and may_be):
        return null is not None
    line = sample.count(b"\n", 0, sign.start()) + 1
    what = r"\N may be NULL or text" if null is not None else "the backslash may begin an escape, or be text"
    raise ProgrammingError(f"STDIN, line {line}: {what}", hint=_HINT)


def _are_values(texts: Sequence[bytes], types: Sequence[SqlType], null: bytes) -> bool:
    """Return whether the fields of a row are valid values of its columns."""
    from dsdb.sql.errors import SqlError
    from dsdb.sql.types.text_format import parse_text

    try:
        for text, sql_type in zip(texts, types, strict=True):
            if text != null and not sql_type.is_text:
                parse_text(text.decode(errors="replace"), sql_type)
    except SqlError:
        return False
    return True
