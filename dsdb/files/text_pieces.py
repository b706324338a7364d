"""Reads csv and PostgreSQL's text format in pieces of whole rows, with each column as an array of texts.  JSON uses the same `Piece`.

    file ─▶ UTF-8 (`encodings`) ─▶ about 1 MiB of whole records ─▶ `dsdb.protocol.delimited`, or msgspec ─▶ Piece

Invariants:
- A piece can return each of its records with its original text and line, so that error messages need not read the file again.
- Memory is bounded by the size of a piece.  It grows with long records, up to RECORD_BYTES_MAX.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdb.errors import DataError
from dsdb.large_imports import deferrable_imports
from dsdb.protocol.delimited import END_MARK, Dialect, QuoteError, count_lines

with deferrable_imports():
    from dsdb.files.encodings import Utf8Stream

if TYPE_CHECKING:
    import pyarrow as pa

BLOCK_BYTES = 1 << 20
RECORD_BYTES_MAX = 64 << 20
"""Limit of a record, far above that of a row.  A longer one is a quoted field without an end, or the file is not text."""

_QUOTES_ARE_TEXT = "QUOTE '' takes all quotes as text."


class Fault(NamedTuple):
    """Why a row is bad.  column: None if the number of fields is wrong.  hint: advice for the user.

    may_be_ignored: `ignore_errors` leaves the row out.
    """

    column: str | None
    reason: str
    hint: str | None = None
    may_be_ignored: bool = True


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
        self.line += count_lines(taken)
        return taken


class DelimitedPieces:
    """Reads the rows of a csv or text file.  names: of all its columns, in order.  begin: number of bytes before the first row."""

    def __init__(self, name: str, stream: Utf8Stream, dialect: Dialect, names: Sequence[str], null: str, begin: int) -> None:
        self._name = name
        self._dialect = dialect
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
            try:
                size, is_plain = self._dialect.whole_records(buffer.data, is_last=buffer.is_at_eof)
            except QuoteError as error:
                column = f'"{self._names[error.place - 1]}"' if error.place <= self._width else str(error.place)
                raise quote_fault(self._name, column, error, buffer.data, buffer.line) from None
            if (end := self._dialect.end_mark_in(buffer.data[:size])) is not None:
                piece = self._piece(end, is_plain, wanted)
                if not buffer.is_at_eof:
                    buffer.fill()
                if buffer.data.removeprefix(END_MARK).strip():
                    piece.warnings.append(f"line {buffer.line}: \\. ends the rows, so the lines below it are left out")
                yield piece
                return
            if size:
                yield self._piece(size, is_plain, wanted)
            elif not buffer.is_at_eof:
                buffer.fill()

    def _piece(self, size: int, is_plain: bool, wanted: Sequence[str]) -> Piece:
        """Take whole records from the buffer."""
        import pyarrow as pa

        dialect, ragged, line = self._dialect, 0, self._buffer.line
        data = self._buffer.take(size)
        try:
            columns = dialect.columns(data if is_plain else dialect.plain(data), self._names, wanted, self._null)
        except pa.ArrowInvalid:
            # Some rows have the wrong number of fields, or there are no rows.
            widths = [(self._width_of(record[1]), record[0]) for record in dialect.records(data)]
            kept = b"".join([text for width, text in widths if width == self._width])
            ragged = sum(width not in (0, self._width) for width, _ in widths)
            columns = dialect.columns(kept if is_plain else dialect.plain(kept), self._names, wanted, self._null)
        rows = len(next(iter(columns.values())))
        return Piece(columns=columns, rows=rows, records=lambda: self._records(data, line), ragged=ragged, width=self._width)

    def _width_of(self, line: bytes) -> int:
        """Return the number of fields of a line; 0 for a blank line that is no row.  In csv, a tab between fields is no blank."""
        dialect = self._dialect
        width = len(dialect.split(line))
        is_blank = not line.strip() and (width == 1 or dialect.is_text or dialect.delimiter == b" ")
        return 0 if is_blank and width != self._width else width

    def _records(self, data: bytes, line: int) -> Iterator[Record]:
        number = 0
        for record in self._dialect.records(data):
            if width := self._width_of(record[1]):
                yield Record(number if width == self._width else -1, line, width, record[1].decode(errors="replace"))
                number += width == self._width
            line += record[0].count(b"\n")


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
