r"""Reads and writes the rows of COPY, as text or as csv.

    text    a<TAB>b<TAB>\N        a backslash escapes the delimiter, the end of a line and itself
    csv     a,"b, c",             a field is quoted if it has a delimiter, a quote or an end of a line; an empty one is NULL

Invariants:
- Parts of the data may end anywhere.  At most one row more than a part is kept.
"""

import io
import re
from collections.abc import Callable, Sequence

import pyarrow as pa
import pyarrow.csv

from dsdb.protocol.postgres.errors import BadCopyFormatError
from dsdb.sql.parse.copy_command import CopyFormat
from dsdb.sql.plurals import counted

PART_BYTES = 1 << 20
"""Rows are parsed in parts of at least this size, because each costs some calls of Arrow."""

_ESCAPED = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_ESCAPE = re.compile(r"\\(?:x([0-9a-fA-F]{1,2})|([0-7]{1,3})|(.))", re.DOTALL)
_END = b"\\."
_END_LINE = re.compile(rb"^\\\.\r?$", re.MULTILINE)
_ESCAPE_IN_FIELD = re.compile(rb"\\(?:(?<=[^\t\n]\\)|(?!N(?:[\t\n]|\Z)))")


class RowReader:
    """Reads rows with a number of columns, as text."""

    def __init__(self, format_: CopyFormat, columns: Sequence[str]) -> None:
        self._format = format_
        self._columns = columns
        self._schema = pa.schema([pa.field(str(at), pa.string()) for at in range(len(columns))])
        self._partial = bytearray()
        self._has_header = format_.has_header
        # The line at which the kept data begins, from 1.
        self._line = 1
        self._is_ended = False

    @property
    def size(self) -> int:
        """Return the number of bytes that are kept."""
        return len(self._partial)

    def add(self, data: bytes) -> bool:
        """Add data.  Return whether there is enough for `next_part`."""
        self._partial += data
        return len(self._partial) >= PART_BYTES

    def next_part(self) -> pa.RecordBatch | None:
        """Return the rows that are complete, None if there is none.  Raises BadCopyFormatError."""
        end = self._end_of_rows()
        return self._take(end, is_last=False) if end else None

    def finish(self) -> pa.RecordBatch | None:
        """Return the last rows.  Raises BadCopyFormatError."""
        return self._take(len(self._partial), is_last=True) if self._partial else None

    def _end_of_rows(self) -> int:
        """Return the end of the last row that is complete: a line end outside of quotes."""
        data = self._partial
        end = data.rfind(b"\n")
        if not self._format.is_csv:
            return end + 1
        quote, escape = self._format.quote.encode(), self._format.escape.encode()
        if escape != quote:
            data = bytearray(re.sub(re.escape(escape) + b".", b"..", bytes(data), flags=re.DOTALL))
        quotes = data.count(quote, 0, end) if end > 0 else 0
        while end > 0 and quotes % 2:
            before = data.rfind(b"\n", 0, end)
            quotes -= data.count(quote, max(before, 0), end)
            end = before
        return end + 1

    def _take(self, end: int, *, is_last: bool) -> pa.RecordBatch | None:
        data = bytes(self._partial[:end])
        del self._partial[:end]
        if self._is_ended:
            return None
        data = self._without_end(data, is_last=is_last)
        self._check_text(data)
        if not data:
            return None
        if self._format.is_csv:
            batch = self._read_csv(data)
        else:
            batch = self._read_plain_text(data) if self._is_plain(data) else self._read_text(data)
        self._line += data.count(b"\n")
        self._has_header = False
        return batch

    def _check_text(self, data: bytes) -> None:
        at = data.find(b"\0")
        try:
            data.decode()
        except UnicodeDecodeError as error:
            at = error.start
        if at >= 0:
            line = self._line + data.count(b"\n", 0, at)
            raise BadCopyFormatError(f'invalid byte sequence for encoding "UTF8" in line {line}')

    def _without_end(self, data: bytes, *, is_last: bool) -> bytes:
        r"""Return the data up to the line `\.`, with which some clients end it.

        In csv it counts only as the last line, and outside of quotes, because it may be a part of a value.
        """
        if self._format.is_csv:
            rest = data.rstrip(b"\r\n").removesuffix(_END)
            is_end = is_last and data[len(rest) :].startswith(_END) and rest[-1:] in (b"", b"\n")
            return rest if is_end and rest.count(self._format.quote.encode()) % 2 == 0 else data
        found = _END_LINE.search(data)
        if found is None:
            return data
        self._is_ended = True
        return data[: found.start()]

    def _read_csv(self, data: bytes) -> pa.RecordBatch | None:
        form = self._format
        if form.escape != form.quote:
            data = _with_doubled_quotes(data, form.quote.encode(), form.escape.encode())
        try:
            return self._parse(data, quote=form.quote)
        except pa.ArrowInvalid as error:
            raise BadCopyFormatError(f"rows from line {self._line} on cannot be read: {str(error).splitlines()[0][:200]}") from None

    def _parse(self, data: bytes, *, quote: str | None) -> pa.RecordBatch | None:
        """Parse csv, or text without escapes.  Raises ArrowInvalid."""
        table = pyarrow.csv.read_csv(
            io.BytesIO(data),
            pyarrow.csv.ReadOptions(
                column_names=self._schema.names, skip_rows_after_names=int(self._has_header), block_size=len(data) + 1, use_threads=False
            ),
            pyarrow.csv.ParseOptions(
                delimiter=self._format.delimiter,
                quote_char=quote or False,
                double_quote=quote is not None,
                newlines_in_values=quote is not None,
                ignore_empty_lines=False,
            ),
            pyarrow.csv.ConvertOptions(
                column_types=self._schema, null_values=[self._format.null], strings_can_be_null=True, quoted_strings_can_be_null=False
            ),
        )
        (batch,) = table.combine_chunks().to_batches() or [None]
        return batch

    def _is_plain(self, data: bytes) -> bool:
        r"""Tell whether text has no escapes but `\N` as a whole field."""
        if b"\r" in data:
            return False
        return b"\\" not in data or (self._format == CopyFormat() and _ESCAPE_IN_FIELD.search(data) is None)

    def _read_plain_text(self, data: bytes) -> pa.RecordBatch | None:
        try:
            return self._parse(data, quote=None)
        except pa.ArrowInvalid:
            # The slower parser names the line.
            return self._read_text(data)

    def _read_text(self, data: bytes) -> pa.RecordBatch | None:
        lines = data.decode().split("\n")
        if not lines[-1]:
            lines.pop()
        form = self._format
        field = re.compile(rf"(?:^|{re.escape(form.delimiter)})((?:[^\\{re.escape(form.delimiter)}]|\\.)*)")
        rows = []
        for number, line in enumerate(lines[1:] if self._has_header else lines, start=self._line + self._has_header):
            line = line.removesuffix("\r")
            if "\\" not in line:
                values: list[str | None] = [None if value == form.null else value for value in line.split(form.delimiter)]
            elif (len(line) - len(line.rstrip("\\"))) % 2:
                raise BadCopyFormatError(f"line {number} ends with a backslash", hint=r"Write \n for the end of a line within a value.")
            else:
                values = [None if value == form.null else _ESCAPE.sub(_unescape, value) for value in field.findall(line)]
            self._check_width(len(values), number)
            rows.append(values)
        if not rows:
            return None
        return pa.RecordBatch.from_arrays([pa.array(column, pa.string()) for column in zip(*rows)], schema=self._schema)

    def _check_width(self, width: int, line: int) -> None:
        wanted = len(self._columns)
        if width == wanted:
            return
        what = "extra data after last expected column" if width > wanted else f'missing data for column "{self._columns[width]}"'
        raise BadCopyFormatError(what, detail=f"Line {line} has {counted(width, 'column')} instead of {wanted}.")


def _with_doubled_quotes(data: bytes, quote: bytes, escape: bytes) -> bytes:
    """Rewrite csv in which a character escapes quotes, so that quotes are doubled instead.  Outside of quotes it is a plain character."""
    mark, escaped = re.escape(quote), re.escape(escape)
    segment = re.compile(rb"%s((?:[^%s%s]|%s.)*)%s" % (mark, mark, escaped, escaped, mark), re.DOTALL)
    pair = re.compile(rb"%s([%s%s])" % (escaped, mark, escaped))

    def rewrite(field: re.Match[bytes]) -> bytes:
        inner = b"".join([pair.sub(rb"\1", part) for part in segment.findall(field[0])])
        return quote + inner.replace(quote, quote * 2) + quote

    return re.sub(b"(?:%s)+" % segment.pattern, rewrite, data, flags=re.DOTALL)


def _unescape(match: re.Match[str]) -> str:
    if match[1] or match[2]:
        code = int(match[1], 16) if match[1] else int(match[2], 8)
        if not 0 < code < 128:
            raise BadCopyFormatError(f"{match[0]} is no character", hint="Write characters beyond ASCII as UTF-8.")
        return chr(code)
    return _ESCAPED.get(match[3], match[3])


def row_writer(form: CopyFormat) -> Callable[[Sequence[str | None]], str]:
    """Return the function that writes a row of texts as a line."""
    if not form.is_csv:
        special = re.compile(rf"[\\\b\f\n\r\t\v{re.escape(form.delimiter)}]")
        names = {value: f"\\{name}" for name, value in _ESCAPED.items()}

        def escape(match: re.Match[str]) -> str:
            return names.get(match[0], f"\\{match[0]}")

        return lambda row: form.delimiter.join([form.null if value is None else special.sub(escape, value) for value in row]) + "\n"

    needs_quotes = re.compile(rf"[\r\n{re.escape(form.delimiter)}{re.escape(form.quote)}]")

    def field(value: str | None) -> str:
        if value is None:
            return form.null
        if value != form.null and value != "\\." and not needs_quotes.search(value):
            return value
        inner = value if form.escape == form.quote else value.replace(form.escape, form.escape * 2)
        return form.quote + inner.replace(form.quote, form.escape + form.quote) + form.quote

    return lambda row: form.delimiter.join(map(field, row)) + "\n"
