"""Reads JSON objects as rows: one per line, in an array, or one after the other.  Each value is the original text.

    {"id": 1, "name": "Ann", "note": {"price": 1.50}}   ─▶   1 │ Ann │ {"price": 1.50}

Invariants:
- Strings are decoded.  null and a missing key are NULL.  All other values keep their text.
"""

import json
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from dsdb.files.encodings import Utf8Stream
from dsdb.files.text_pieces import Buffer, Fault, Piece, Record
from dsdb.sql.types.json_nesting import decoded, split_parts

_decode = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_decode_text = msgspec.json.Decoder(str).decode
_scan = json.JSONDecoder(strict=False).raw_decode
_CONSTANT = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*"|-?Infinity|NaN', re.DOTALL)
_INVALID = (msgspec.MsgspecError, ValueError, RecursionError)
_SURROGATE = re.compile("[\\ud800-\\udfff]")
_NOT_FINITE = frozenset({b'"NaN"', b'"Infinity"', b'"-Infinity"'})
"""Numbers that JSON can only write as strings."""
_OBJECT_LINE = re.compile(rb"^\{.*\}\r?$", re.MULTILINE)
_EXTRA_HINT = "Add the column, or leave such keys out: IGNORE_EXTRA (dsdb import --ignore-extra)."
_BETWEEN = re.compile(r"[\s,\[\]]*")


class _Object(NamedTuple):
    """The offsets of an object in a piece."""

    begin: int
    end: int


class JsonPieces:
    """Reads the rows of a file of JSON objects."""

    def __init__(self, name: str, stream: Utf8Stream) -> None:
        self._buffer = Buffer(stream, name)

    def pieces(self, names: Sequence[str] | None, *, has_others: bool = False) -> Iterator[Piece]:
        """Yield the rows.  names: names of the columns, None for all keys.  has_others: other keys are allowed.  Raises DataError."""
        known = None if names is None or has_others else frozenset(names)
        for data, line, objects in self._objects():
            yield _piece(data, line, objects, names, known)

    def key_sets(self) -> Iterator[frozenset[str]]:
        """Yield the sets of keys of the objects, without repeating equal ones in a row.  Raises DataError, OperationalError."""
        last: frozenset[str] = frozenset()
        for data, _, objects in self._objects():
            for begin, end in objects:
                try:
                    row = _decode(data[begin:end])
                except _INVALID:
                    row, _ = _unusual(data[begin:end])
                if row.keys() != last:
                    last = frozenset(row)
                    yield last

    def _objects(self) -> Iterator[tuple[bytes, int, list[_Object]]]:
        """Yield pieces of the file, the line number of each, and the offsets of its objects."""
        buffer = self._buffer
        while not buffer.is_at_eof and b"\n" not in buffer.data.lstrip():
            buffer.fill()
        find = _lines if _is_by_line(buffer.data) else _values
        while buffer.data or not buffer.is_at_eof:
            found, size = find(buffer.data, buffer.is_at_eof)
            if size:
                line = buffer.line
                yield buffer.take(size), line, found
            elif not buffer.is_at_eof:
                buffer.fill()


def _is_by_line(data: bytes) -> bool:
    """Return whether the file has one object per line, as far as the first line shows."""
    first = data.strip().partition(b"\n")[0].strip()
    if first[:1] not in (b"[", b"{"):
        return True
    try:
        return isinstance(decoded(json.loads, first.decode()), dict)
    except ValueError:
        # The first line may be a damaged object.  In a file with indentation no other line begins with a brace and ends with one.
        is_cut = first.startswith(b'{"') and not first.endswith((b"[", b"{")) and _OBJECT_LINE.search(data) is not None
        return not first.startswith(b"[") and (first.endswith(b"}") or is_cut)


def _lines(data: bytes, is_at_eof: bool) -> tuple[list[_Object], int]:
    """Find the lines that are not empty.  Returns them, and the end of the last whole one."""
    size = len(data) if is_at_eof else data.rfind(b"\n") + 1
    found, begin = [], 0
    for line in data[:size].split(b"\n"):
        if line.strip():
            found.append(_Object(begin, begin + len(line)))
        begin += len(line) + 1
    return found, size


def _values(data: bytes, is_at_eof: bool) -> tuple[list[_Object], int]:
    """Find the values of an array, or of a sequence.  Returns them, and the end of the last whole one."""
    # Latin-1 has one character for each byte, so offsets stay the same.
    text, at = data.decode("latin-1"), 0
    found: list[_Object] = []
    while True:
        between = _BETWEEN.match(text, at)
        begin = between.end() if between is not None else at
        if begin == len(text):
            return found, begin if is_at_eof else at
        try:
            end = _end_of(text, begin)
        except ValueError:
            if is_at_eof:
                found.append(_Object(begin, len(text)))
                return found, len(text)
            return found, at
        if end == len(text) and not is_at_eof:
            return found, at
        found.append(_Object(begin, end))
        at = end


def _end_of(text: str, begin: int) -> int:
    try:
        return _scan(text, begin)[1]
    except RecursionError:
        return split_parts(text, begin)[1]


def _members(data: bytes) -> dict[str, msgspec.Raw]:
    """Decode an object of any depth.  Raises one of _INVALID."""
    try:
        return _decode(data)
    except RecursionError:
        decoded(msgspec.json.decode, text := data.decode())
        parts, _ = split_parts(text)
        return dict(zip(map(_decode_text, parts[::2]), map(msgspec.Raw, parts[1::2])))


def _quoted_constants(data: bytes) -> bytes:
    """Quote NaN and Infinity.  They are not valid JSON, but some programs write them."""
    return _CONSTANT.sub(lambda match: match[0] if match[0][:1] == b'"' else b'"' + match[0] + b'"', data)


def _piece(data: bytes, line: int, objects: Sequence[_Object], names: Sequence[str] | None, allowed: frozenset[str] | None) -> Piece:
    import pyarrow as pa

    faults: dict[int, Fault] = {}
    rows: list[dict[str, msgspec.Raw]] = []
    for number, (begin, end) in enumerate(objects):
        try:
            row = _decode(data[begin:end])
        except _INVALID:
            row, fault = _unusual(data[begin:end])
            if fault is not None:
                faults[number] = fault
        if allowed is not None and not allowed.issuperset(row):
            other = min(row.keys() - allowed)
            faults[number] = Fault(other, f"there is no such column: {_short(bytes(row[other]))}", _EXTRA_HINT)
        rows.append(row)
    found = list(dict.fromkeys(name for row in rows for name in row)) if names is None else names
    columns: dict[str, pa.Array] = {}
    texts = set()
    for name in found:
        values = []
        for number, row in enumerate(rows):
            value = row.get(name)
            text = None if value is None else bytes(value)
            if text == b"null":
                text = None
            elif text is not None and text[:1] == b'"':
                if text not in _NOT_FINITE:
                    texts.add(name)
                text, fault = _characters(name, text)
                if fault is not None:
                    faults.setdefault(number, fault)
            values.append(text)
        columns[name] = pa.array(values, pa.binary())
    return Piece(
        columns=columns,
        rows=len(rows),
        records=lambda: _records(data, line, objects),
        faults=faults,
        texts=frozenset(texts),
    )


def _characters(name: str, quoted: bytes) -> tuple[bytes | None, Fault | None]:
    """Decode a JSON string."""
    if b"\\" not in quoted:
        return quoted[1:-1], None
    try:
        return _decode_text(quoted).encode(), None
    except (msgspec.MsgspecError, UnicodeError) as error:
        return None, Fault(name, f"no text ({error}): {_short(quoted)}")


def _unusual(data: bytes) -> tuple[dict[str, msgspec.Raw], Fault | None]:
    """Decode an object with NaN or Infinity, or return the fault of an invalid one."""
    try:
        return _members(_quoted_constants(data)), None
    except _INVALID:
        pass
    try:
        found = json.loads(data)
    except (ValueError, RecursionError) as error:
        return {}, Fault(None, f"no JSON: {error}: {_short(data)}")
    if not isinstance(found, dict):
        return {}, Fault(None, f"no JSON object: {_short(data)}")
    for name, value in found.items():
        if (half := _SURROGATE.search(json.dumps([name, value], ensure_ascii=False))) is not None:
            column = name.encode(errors="backslashreplace").decode()
            return {}, Fault(column, f"\\u{ord(half[0]):04x} is half of a character, such as an emoji that was cut: {_short(data)}")
    return {}, Fault(None, f"no JSON: {_short(data)}")


def _short(data: bytes) -> str:
    text = data.strip()[:40].decode(errors="replace")
    return text + "…" if len(data.strip()) > 40 else text


def _records(data: bytes, line: int, objects: Sequence[_Object]) -> Iterator[Record]:
    at = 0
    for number, (begin, end) in enumerate(objects):
        line, at = line + data.count(b"\n", at, begin), begin
        yield Record(number, line, 1, data[begin:end].decode(errors="replace").rstrip("\r\n"))
