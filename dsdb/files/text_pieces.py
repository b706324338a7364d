"""Reads csv and PostgreSQL's text format in pieces of whole rows, with each column as an array of texts.  JSON uses the same `Piece`.

    file ─▶ UTF-8 (`encodings`) ─▶ about 1 MiB of whole records ─▶ pyarrow's csv reader, or msgspec ─▶ Piece

Invariants:
- A piece can return each of its records with its original text and line, so that error messages need not read the file again.
- Memory is bounded by the size of a piece.  It grows with long records, up to RECORD_BYTES_MAX.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from dsdb.errors import DataError
from dsdb.files.csv_grammar import CsvForm, QuoteError, fields, plain, records, width_of
from dsdb.files.encodings import Utf8Stream
from dsdb.protocol.delimited import END_LINE, ESCAPE, split_columns, unescaped_column

if TYPE_CHECKING:
    import pyarrow as pa

BLOCK_BYTES = 1 << 20
RECORD_BYTES_MAX = 64 << 20
"""Limit of a record, far above that of a row.  A longer one is a quoted field without an end, or the file is not text."""

_LINE_END = 10
_TEXT_RECORD = re.compile(rb"(?:[^\\\n]|\\[\s\S]|(?!))*+(?:\n|\Z)")
_QUOTES_ARE_TEXT = "QUOTE '' takes all quotes as text."


class Fault(NamedTuple):
    """Why a row is bad.  column: None if the number of fields is wrong.  hint: advice for the user."""

    column: str | None
    reason: str
    hint: str | None = None


class Record(NamedTuple):
    """The original text of a row.

    number: its position in the piece, −1 if it is not in the arrays.  line: its first line, from 1.  width: number of fields.
    """

    number: int
    line: int
    width: int
    text: str


class Piece(msgspec.Struct, kw_only=True):
    """Some rows of a file.

    columns: arrays of texts as bytes, by name.  records: returns the original text of the rows.  faults: bad rows, by number.
    ragged: number of rows with a wrong number of fields, which are not in the arrays.  width: the right number.
    texts: columns with a value that is marked as text; marked_as: how.  may_group: numbers may have points as thousands separators.
    warnings: for the user, about the file.  has_unnamed: some faults are values in a column without a name.
    """

    columns: "dict[str, pa.Array]"
    rows: int
    records: Callable[[], Iterator[Record]]
    faults: dict[int, Fault] = {}
    ragged: int = 0
    width: int = 1
    texts: frozenset[str] = frozenset()
    marked_as: str = "a JSON string"
    may_group: bool = False
    warnings: list[str] = []
    has_unnamed: bool = False


class Buffer:
    """Bytes that were read but are not yet in a piece.  line: line number of the first byte."""

    def __init__(self, stream: Utf8Stream, name: str) -> None:
        self._stream = stream
        self._name = name
        self.data = b""
        self.line = 1
        self.is_at_eof = False

    def fill(self) -> None:
        """Double the buffer by reading more, so that a long record is scanned only a few times.  Raises DataError if it is too long."""
        if len(self.data) > RECORD_BYTES_MAX:
            raise DataError(
                f"{self._name}, line {self.line}: a row of more than {RECORD_BYTES_MAX >> 20} MiB, or a quoted field without an end",
                sqlstate="54000",
            )
        parts, left = [self.data], max(1, len(self.data))
        while left > 0 and not self.is_at_eof:
            parts.append(self._stream.read())
            left -= len(parts[-1])
            self.is_at_eof = not parts[-1]
        self.data = b"".join(parts)

    def skip(self, size: int) -> None:
        """Skip bytes at the beginning of the file."""
        while len(self.data) < size and not self.is_at_eof:
            self.fill()
        self.take(size)

    def take(self, size: int) -> bytes:
        """Remove and return the first bytes."""
        taken, self.data = self.data[:size], self.data[size:]
        self.line += _lines_in(taken)
        return taken


def _lines_in(data: bytes) -> int:
    """Count line ends.  NumPy is several times as fast as `bytes.count` if there are many."""
    import numpy as np

    return int(np.count_nonzero(np.frombuffer(data, np.uint8) == _LINE_END))


class CsvPieces:
    """Reads the rows of a csv file.  names: names of all columns of the file, in order.  begin: number of bytes before the first row."""

    def __init__(self, name: str, stream: Utf8Stream, form: CsvForm, names: Sequence[str], null: str, begin: int) -> None:
        self._name = name
        self._form = form
        self._names = names
        self._width = len(names)
        self._null = null
        self._begin = begin
        self._buffer = Buffer(stream, name)

    def pieces(self, wanted: Sequence[str]) -> Iterator[Piece]:
        """Yield the rows.  wanted: names of columns.  Raises DataError, OperationalError."""
        buffer = self._buffer
        buffer.skip(self._begin)
        while buffer.data or not buffer.is_at_eof:
            size, is_plain = self._whole_records()
            if size:
                line = buffer.line
                yield self._piece(buffer.take(size), line, is_plain, wanted)
            elif not buffer.is_at_eof:
                buffer.fill()

    def _whole_records(self) -> tuple[int, bool]:
        """Return the length of the whole records in the buffer, and whether they are plain csv.  Raises DataError."""
        import numpy as np

        data, form, is_at_eof = self._buffer.data, self._form, self._buffer.is_at_eof
        end = len(data) if is_at_eof else data.rfind(b"\n") + 1
        if not form.is_padded and (not form.quote or data.find(form.quote, 0, end) < 0):
            return end, True
        if not form.is_padded and (not form.escape or data.find(form.escape, 0, end) < 0):
            text = np.frombuffer(data, np.uint8, end)
            marks = np.flatnonzero(text == form.quote[0])
            if _are_plain(text, marks, form):
                while len(marks) % 2 and end and not is_at_eof:
                    # The last line end is in a quoted field, so the records end before it.
                    end = data.rfind(b"\n", 0, marks[-1]) + 1
                    marks = marks[: np.searchsorted(marks, end)]
                if not len(marks) % 2:
                    return end, True
        return self._end_by_grammar(end), False

    def _end_by_grammar(self, end: int) -> int:
        """Find the end of the last whole record by the full grammar."""
        buffer, found = self._buffer, 0
        try:
            for _, record_end in records(buffer.data, self._form, end):
                found = record_end
        except QuoteError as error:
            if error.end is None and not buffer.is_at_eof:
                return found
            place = len(fields(buffer.data, found, error.offset, self._form)) - 1
            column = f'"{self._names[place]}"' if place < self._width else str(place + 1)
            raise quote_fault(self._name, column, error, buffer.data, buffer.line) from None
        return found

    def _piece(self, data: bytes, line: int, is_plain: bool, wanted: Sequence[str]) -> Piece:
        import pyarrow as pa

        form, ragged = self._form, 0
        text = data if is_plain else plain(data, form)
        try:
            columns = self._split(text, wanted)
        except pa.ArrowInvalid:
            # Some rows have the wrong number of fields, or there are no rows.
            text, ragged = self._without_ragged_rows(text, is_plain)
            columns = self._split(text, wanted)
        return Piece(
            columns=columns,
            rows=len(next(iter(columns.values()))),
            records=lambda: _csv_records(data, line, form, self._width),
            ragged=ragged,
            width=self._width,
        )

    def _split(self, text: bytes, wanted: Sequence[str]) -> "dict[str, pa.Array]":
        return split_columns(text, self._names, wanted, self._form.delimiter.decode(), self._form.quote.decode(), self._null)

    def _without_ragged_rows(self, text: bytes, is_plain: bool) -> tuple[bytes, int]:
        """Remove empty lines, and records with the wrong number of fields.  Returns the rest, and the number of the latter."""
        form = self._form if is_plain else msgspec.structs.replace(self._form, escape=b"", is_padded=False)
        widths = [(width_of(text, begin, end, form), begin, end) for begin, end in records(text, form)]
        kept = [text[begin:end] for width, begin, end in widths if width == self._width or (self._width == 1 and not width)]
        return b"".join(kept), sum(width not in (0, self._width) for width, _, _ in widths)


class PgTextPieces(CsvPieces):
    """Reads the rows of a file in PostgreSQL's text format, which is csv without quotes once no separator is escaped."""

    def pieces(self, wanted: Sequence[str]) -> Iterator[Piece]:
        """Yield the rows.  wanted: names of columns.  Raises DataError, OperationalError."""
        buffer = self._buffer
        buffer.skip(self._begin)
        while buffer.data or not buffer.is_at_eof:
            end = END_LINE.search(buffer.data)
            size = len(buffer.data) if buffer.is_at_eof else _whole_lines(buffer.data)
            line = buffer.line
            if end is not None and end.start() <= size:
                piece = self._text_piece(buffer.take(end.start()), line, wanted)
                if not buffer.is_at_eof:
                    buffer.fill()
                if buffer.data[len(b"\\.") :].strip():
                    piece.warnings.append(f"line {buffer.line}: \\. ends the rows, so the lines below it are left out")
                yield piece
                return
            if size:
                yield self._text_piece(buffer.take(size), line, wanted)
            elif not buffer.is_at_eof:
                buffer.fill()

    def _text_piece(self, data: bytes, line: int, wanted: Sequence[str]) -> Piece:
        delimiter, text = self._form.delimiter, data
        if b"\\" + delimiter in data or b"\\\n" in data or b"\\\r" in data:
            respelled = {b"\n": b"\\n", b"\r": b"\\r", delimiter: b"\\x%02x" % delimiter[0]}
            text = ESCAPE.sub(lambda match: respelled.get(match[0][1:], match[0]), data)
        piece = self._piece(text, line, True, wanted)
        piece.columns = {name: unescaped_column(column) for name, column in piece.columns.items()}
        piece.records = lambda: _text_records(data, line, delimiter, self._width)
        return piece


def _whole_lines(data: bytes) -> int:
    """Return the offset after the last line end that is not escaped."""
    size = data.rfind(b"\n") + 1
    while size > 1 and (len(data[: size - 1]) - len(data[: size - 1].rstrip(b"\\"))) % 2:
        size = data.rfind(b"\n", 0, size - 1) + 1
    return size


def _text_records(data: bytes, line: int, delimiter: bytes, width: int) -> Iterator[Record]:
    number = 0
    for match in _TEXT_RECORD.finditer(data):
        text = match[0].rstrip(b"\r\n")
        if match[0] and (text or width == 1):
            found = len(ESCAPE.sub(b"", text).split(delimiter))
            yield Record(number if found == width else -1, line, found, text.decode(errors="replace"))
            number += found == width
        line += match[0].count(b"\n")


def _are_plain(text: Any, marks: Any, form: CsvForm) -> bool:
    """Return whether all quotes are at the beginning or the end of a field, or doubled within one."""
    import numpy as np

    beside = np.zeros(256, bool)
    beside[[form.delimiter[0], form.quote[0], *b"\r\n"]] = True
    opening, closing = marks[0::2], marks[1::2]
    before = text[opening[1:] - 1] if len(opening) and not opening[0] else text[opening - 1]
    behind = text[closing[:-1] + 1] if len(closing) and closing[-1] + 1 == len(text) else text[closing + 1]
    return bool(beside[before].all() and beside[behind].all())


def quote_fault(name: str, column: str, error: QuoteError, data: bytes, first_line: int) -> DataError:
    """Return the error for wrong quotes, with their place and a hint.  first_line: line number of the data."""

    def begin_of(at: int) -> str:
        return data[at : at + 40].partition(b"\n")[0].decode(errors="replace").rstrip("\r")

    line = first_line + data.count(b"\n", 0, error.offset)
    where = f"{name}, line {line}, column {column}"
    if error.end is None:
        what = f"a quoted field without an end: {begin_of(error.offset)}"
        return DataError(f"{where}: {what}", sqlstate="22P04", hint=f"Add the quote that is missing. {_QUOTES_ARE_TEXT}")
    last = first_line + data.count(b"\n", 0, error.end)
    what = f"text follows a quoted field: {begin_of(error.offset)}"
    if last != line:
        what = f"a quoted field without an end, or text follows it in line {last}: {begin_of(error.offset)} … {begin_of(error.end)}"
    escape = "give ESCAPE '\\' if they stand behind a backslash; " if data[error.end - 2 : error.end - 1] == b"\\" else ""
    return DataError(
        f"{where}: {what}", sqlstate="22P04", hint=f"Quotes within a field are doubled; {escape}one may be missing. {_QUOTES_ARE_TEXT}"
    )


def _csv_records(data: bytes, line: int, form: CsvForm, width: int) -> Iterator[Record]:
    number = 0
    for begin, end in records(data, form):
        found = width_of(data, begin, end, form)
        if found or width == 1:
            is_row = found == width or (width == 1 and not found)
            yield Record(number if is_row else -1, line, found, data[begin:end].decode(errors="replace").rstrip("\r\n"))
            number += is_row
        line += data.count(b"\n", begin, end)
