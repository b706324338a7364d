r"""Reads PostgreSQL's `text` format, which pg_dump writes.

Each row is a line.  Tabs separate the fields, `\N` is NULL, backslashes escape characters, and `\.` ends the data.

Invariants:
- A field is compared with NULL before its escapes are decoded, so `\\N` is the text \N.
"""

import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from dsdb.files.csv_grammar import CsvForm
from dsdb.files.encodings import Utf8Stream
from dsdb.files.text_pieces import Buffer, Piece, Record, parsed

if TYPE_CHECKING:
    import pyarrow as pa

_END = re.compile(rb"^\\\.\r?$", re.MULTILINE)
_ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{1,2}|[0-7]{1,3}|[\s\S])")
_LETTERS = {b"b": b"\b", b"f": b"\f", b"n": b"\n", b"r": b"\r", b"t": b"\t", b"v": b"\v"}
_RECORD = re.compile(rb"(?:[^\\\n]|\\[\s\S]|(?!))*+(?:\n|\Z)")


class PgTextPieces:
    """Reads the rows of a file.  names: names of all columns of the file, in order.  begin: number of bytes before the first row."""

    def __init__(self, name: str, stream: Utf8Stream, delimiter: bytes, names: Sequence[str], null: str, begin: int) -> None:
        self._name = name
        self._delimiter = delimiter
        self._names = names
        self._null = null
        self._begin = begin
        self._buffer = Buffer(stream, name)

    def pieces(self, wanted: Sequence[str]) -> Iterator[Piece]:
        """Yield the rows.  wanted: names of columns.  Raises DataError, OperationalError."""
        buffer = self._buffer
        buffer.skip(self._begin)
        while buffer.data or not buffer.is_whole:
            end = _END.search(buffer.data)
            size = len(buffer.data) if buffer.is_whole else _whole_lines(buffer.data)
            line = buffer.line
            if end is not None and end.start() <= size:
                piece = self._piece(buffer.take(end.start()), line, wanted)
                if not buffer.is_whole:
                    buffer.fill()
                if buffer.data[len(b"\\.") :].strip():
                    piece.warnings.append(f"line {buffer.line}: \\. ends the rows, so the lines below it are left out")
                yield piece
                return
            if size:
                yield self._piece(buffer.take(size), line, wanted)
            elif not buffer.is_whole:
                buffer.fill()

    def _piece(self, data: bytes, line: int, wanted: Sequence[str]) -> Piece:
        import pyarrow as pa

        form, misfits = CsvForm(self._delimiter, quote=b""), 0
        text = _without_signs(data, self._delimiter)
        try:
            columns = parsed(text, self._names, wanted, form, self._null)
        except pa.ArrowInvalid:
            # Some rows have the wrong number of fields, or there are no rows.
            lines = text.splitlines(keepends=True)
            kept = [one for one in lines if one.count(self._delimiter) == len(self._names) - 1]
            misfits = sum(bool(one.strip()) for one in lines) - sum(bool(one.strip()) for one in kept)
            columns = parsed(b"".join(kept), self._names, wanted, form, self._null)
        return Piece(
            columns={name: _unescaped(column) for name, column in columns.items()},
            rows=len(next(iter(columns.values()))),
            records=lambda: _records(data, line, self._delimiter, len(self._names)),
            misfits=misfits,
            width=len(self._names),
        )


def _whole_lines(data: bytes) -> int:
    """Return the offset after the last line end that is not escaped."""
    size = data.rfind(b"\n") + 1
    while size > 1 and (len(data[: size - 1]) - len(data[: size - 1].rstrip(b"\\"))) % 2:
        size = data.rfind(b"\n", 0, size - 1) + 1
    return size


def _without_signs(data: bytes, delimiter: bytes) -> bytes:
    """Replace escaped delimiters and line ends by escapes with letters, so that they do not separate fields."""
    if b"\\" + delimiter not in data and b"\\\n" not in data and b"\\\r" not in data:
        return data
    signs = {b"\n": b"\\n", b"\r": b"\\r", delimiter: b"\\x%02x" % delimiter[0]}
    return _ESCAPE.sub(lambda match: signs.get(match[1], match[0]), data)


def _unescaped(array: "pa.Array") -> "pa.Array":
    import pyarrow as pa

    data = array.buffers()[2]
    if data is None or b"\\" not in data.to_pybytes():
        return array
    return pa.array([value and _ESCAPE.sub(_character, value) for value in array.to_pylist()], pa.binary())


def _character(match: re.Match[bytes]) -> bytes:
    code = match[1]
    if code[:1] == b"x" and len(code) > 1:
        return bytes([int(code[1:], 16)])
    if code[:1].isdigit() and code[:1] < b"8":
        return bytes([int(code, 8) & 255])
    return _LETTERS.get(code, code)


def _records(data: bytes, line: int, delimiter: bytes, width: int) -> Iterator[Record]:
    number = 0
    for match in _RECORD.finditer(data):
        text = match[0].rstrip(b"\r\n")
        if match[0] and (text or width == 1):
            found = len(_ESCAPE.sub(b"", text).split(delimiter))
            yield Record(number if found == width else -1, line, found, text.decode(errors="replace"))
            number += found == width
        line += match[0].count(b"\n")
