r"""The reader of csv and of PostgreSQL's text format, for a node's COPY and for the files of clients.  A `Dialect` has the differences.

    text                a<TAB>b<TAB>\N      a backslash escapes the delimiter, a line end and itself; `\.` ends the data
    PostgreSQL's csv    a,"b, c"d,          a quote begins a quoted part anywhere in a field
    csv of files        5" pipe,"b, c",     a quote begins only a whole field, and no text may follow the closing one

Regular expressions define the formats.  Arrow splits rows many times as fast, but only *plain* ones: csv as in RFC 4180, and text in
which no separator is escaped.  So other rows are respelled first:

    data ─▶ whole_records ─▶ plain, unless they are ─▶ columns
                 └▶ records ─▶ fields        for headers, and to find a bad row

Invariants:
- A field is compared with NULL before its escapes are decoded, so `\\N` is the text \N.  A quoted field is never NULL.
- Importing this module does not load Arrow.

Not here: what happens to empty lines and bad rows.  `postgres.copy_rows` refuses them as PostgreSQL does, and `dsdb.files.text_pieces`
skips blank lines and can set bad rows aside.
"""

import codecs
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.types.array_format import repeated

if TYPE_CHECKING:
    import pyarrow as pa

END_MARK = b"\\."
CONTROL_CHARACTERS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
"""By the letter that follows a backslash."""

_END_LINE = deferrable_pattern(rb"\\\.(?<![^\r\n]..)(?![^\r\n])")
_ESCAPE = deferrable_pattern(rb"\\(?:x([0-9a-fA-F]{1,2})|([0-7]{1,3})|(.))", re.DOTALL)


class Field(NamedTuple):
    """A field of a record.  text: without its quotes, but with the escapes of the text format."""

    text: bytes
    is_quoted: bool


class QuoteError(Exception):
    """A quoted field or an escape has no end, or text follows a closing quote.

    place: the field's number, from 1.  offset: where it begins.  end: the offset of such text, or None.
    """

    def __init__(self, place: int, offset: int, end: int | None) -> None:
        super().__init__(place, offset, end)
        self.place, self.offset, self.end = place, offset, end


class Dialect(msgspec.Struct, frozen=True):
    """The spelling of rows, and the methods that read them.  Each special character is in ASCII."""

    delimiter: bytes
    quote: bytes = b""
    """Empty if there is none, as in the text format."""
    escape: bytes = b""
    """Precedes a quote within quotes.  Empty if such quotes are doubled."""
    is_text: bool = False
    is_padded: bool = False
    """Whether spaces follow delimiters."""
    is_postgres: bool = False
    """Whether PostgreSQL's rules hold for quotes.  Text must then not end with a lone backslash."""

    def whole_records(self, data: bytes, *, is_last: bool) -> tuple[int, bool]:
        """Return the length of the whole records at the start of some data, and whether they are plain.  Raises QuoteError."""
        end = len(data) if is_last else _after_last_line(data, len(data))
        if (size := self._plain_length(data, end, is_last=is_last)) is not None:
            return size, True
        grammar = _grammar(self)
        whole = grammar.records.match(data, 0, end)
        size = 0 if whole is None else whole.end()
        if grammar.record.match(data, size, end) is None:
            error = self._fault(data, size, end)
            if is_last or error.end is not None:
                raise error
        return end if is_last else size, False

    def _plain_length(self, data: bytes, end: int, *, is_last: bool) -> int | None:
        """Return the length of the whole records up to a line end, if a quick test finds them plain."""
        import numpy as np

        if self.is_text:
            may_be = data.endswith(b"\\", 0, end) or _follows_backslash(data, self.delimiter + b"\r\n")
            is_escaped = may_be and _grammar(self).escaped_separator.search(data[:end].replace(b"\\\\", b""))
            return None if is_escaped else end
        if self.is_padded:
            return None
        if not self.quote or data.find(self.quote, 0, end) < 0:
            return end
        if self.escape and (self.escape in data or (self.is_postgres and self.quote * 2 in data)):
            return None
        # Each quote must begin or end a field, or be doubled.
        text, beside = np.frombuffer(b"".join([b"\n", memoryview(data)[:end], b"\n"]), np.uint8), np.zeros(256, bool)
        beside[list(self.delimiter + self.quote + b"\r\n")] = True
        quotes = np.flatnonzero(text[1:-1] == self.quote[0])
        if not (beside[text[quotes[0::2]]].all() and beside[text[2:][quotes[1::2]]].all()):
            return None
        while len(quotes) % 2 and not is_last:
            # The last line end is in a quoted field, so the records end before it.
            end = _after_last_line(data, int(quotes[-1]) + 1)
            quotes = quotes[: np.searchsorted(quotes, end)]
        return None if len(quotes) % 2 else end

    def end_mark_in(self, data: bytes) -> int | None:
        r"""Return the offset of the line `\.`, which ends the rows of the text format."""
        found = _END_LINE.search(data) if self.is_text and _follows_backslash(data, b".") else None
        return None if found is None else found.start()

    def records(self, data: bytes) -> Iterator[re.Match[bytes]]:
        """Yield a match for each record.  Its groups are the line and the line's end.  Raises QuoteError."""
        match, at = _grammar(self).record.match, 0
        while at < len(data):
            if (record := match(data, at)) is None:
                raise self._fault(data, at, len(data))
            yield record
            at = record.end()

    def _fault(self, data: bytes, at: int, end: int) -> QuoteError:
        """Return the error for the field that makes a record invalid."""
        grammar, place = _grammar(self), 1
        while (field := grammar.field.match(data, at, end)) is not None:
            at, place = field.end(), place + 1
        closed = None if self.is_postgres else grammar.quoted.match(data, at, end)
        return QuoteError(place, at, None if closed is None else closed.end())

    def split(self, line: bytes) -> list[bytes]:
        """Return the fields of a record's line as they are written."""
        special = b"\\" if self.is_text else self.quote
        return _grammar(self).field.findall(line + self.delimiter) if special and special in line else line.split(self.delimiter)

    def fields(self, line: bytes) -> list[Field]:
        """Return the fields of a record's line."""
        found = [field.lstrip(b" ") if self.is_padded else field for field in self.split(line)]
        are_quoted = [bool(self.quote) and (self.quote in field if self.is_postgres else field[:1] == self.quote) for field in found]
        return [Field(self._unquoted(field) if is_quoted else field, is_quoted) for field, is_quoted in zip(found, are_quoted)]

    def _unquoted(self, field: bytes) -> bytes:
        """Return the text of a field that has a quote."""
        if self.is_postgres:
            return _grammar(self).quoted.sub(lambda part: self._inside(part[0]), field)
        return self._inside(field.rstrip(b" ") if self.is_padded else field) if field[:1] == self.quote else field

    def _inside(self, quoted: bytes) -> bytes:
        if not self.escape:
            return quoted[1:-1].replace(self.quote * 2, self.quote)
        return _grammar(self).pair.sub(lambda pair: pair[0][1:], quoted[1:-1])

    def plain(self, data: bytes) -> bytes:
        """Respell whole records, so that they are plain."""
        quote = self.quote
        if self.is_text:
            escapes = {b"\\": b"\\\\", b"\n": b"\\n", b"\r": b"\\r", self.delimiter: b"\\x%02x" % self.delimiter[0]}
            return _grammar(self).unusual.sub(lambda pair: escapes[pair[0][1:]], data)

        def respelled(match: re.Match[bytes]) -> bytes:
            return b"" if match[1] is None else quote + self._unquoted(match[1]).replace(quote, quote * 2) + quote

        return _grammar(self).unusual.sub(respelled, data)

    def columns(self, data: bytes, names: Sequence[str], wanted: Sequence[str], null: str) -> "dict[str, pa.Array]":
        """Split plain records into the wanted columns, as binary arrays.  An empty line is a row only if there is one name.

        Raises ArrowInvalid if a row has the wrong number of fields.
        """
        import pyarrow as pa
        from pyarrow import csv

        if not data:
            return {name: pa.array([], pa.binary()) for name in wanted}
        # Arrow drops the first byte-order mark.  Without a line end, it takes an empty last field for quoted if the one before is.
        text = codecs.BOM_UTF8 * data.startswith(codecs.BOM_UTF8) + data + b"\n" * (not data.endswith(b"\n"))
        table = csv.read_csv(
            pa.py_buffer(text),
            csv.ReadOptions(use_threads=False, block_size=len(text) + 1, column_names=list(names)),
            csv.ParseOptions(
                delimiter=self.delimiter.decode(),
                quote_char=self.quote.decode() or False,
                newlines_in_values=bool(self.quote) and self.quote in data,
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
        columns = [column.chunk(0) if column.num_chunks == 1 else column.combine_chunks() for column in table.columns]
        return dict(zip(wanted, map(_unescaped_column, columns) if self.is_text and b"\\" in data else columns))


class _Grammar(NamedTuple):
    """The regular expressions of a dialect.

    field: with the delimiter after it.  record: may end with the data.  records: all that have a line end.  quoted: a quoted part.
    pair: an escaped character in it.  unusual: the parts that `plain` respells.  escaped_separator: in text without escaped backslashes.
    """

    field: re.Pattern[bytes]
    record: re.Pattern[bytes]
    records: re.Pattern[bytes]
    quoted: re.Pattern[bytes]
    pair: re.Pattern[bytes]
    unusual: re.Pattern[bytes]
    escaped_separator: re.Pattern[bytes]


@lru_cache(maxsize=32)
def _grammar(dialect: Dialect) -> _Grammar:
    delimiter, quote, escape = (re.escape(each.decode()) for each in (dialect.delimiter, dialect.quote, dialect.escape))
    separators, pad = delimiter + r"\r\n", " *+" * dialect.is_padded
    if not escape:
        pair = quote * 2
    else:
        pair = f"{escape}[{quote}{escape}]" if dialect.is_postgres else f"{quote}{quote}|{escape}[{quote}{escape}{separators}]"
    quoted = quote + repeated(f"[^{quote}{escape}]++|{pair}" + f"|{escape}" * bool(escape)) + quote if quote else "(?!)"
    opening = quote or "(?!)"
    if dialect.is_text:
        field = repeated(rf"[^\\{separators}]++|\\." + "?" * (not dialect.is_postgres))
    elif dialect.is_postgres:
        field = repeated(f"[^{quote}{separators}]++|{quoted}")
    else:
        field = f"{pad}(?:{quoted}{pad}(?![^{separators}])|(?!{opening})[^{separators}]*+)"
    line, begin = field + repeated(delimiter + field), f"(?<![^{separators}])"
    unusual = f"{begin}(?:{pad}(?=[^{quote}{separators}]*+{opening})({field}){'| ++' * dialect.is_padded})"
    patterns = (
        f"({field}){delimiter}",
        rf"({line})(\r\n|\n|\r|\Z)",
        repeated(rf"{line}(?:\r\n|\n|\r)"),
        pad + quoted,
        pair,
        rf"\\[\\{separators}]" if dialect.is_text else unusual,
        rf"\\(?:[{separators}]|\Z)",
    )
    return _Grammar(*[re.compile(pattern.encode(), re.DOTALL) for pattern in patterns])


def _after_last_line(data: bytes, end: int) -> int:
    """Return the offset after the last line end before another.  A last carriage return does not count, because a line feed may follow."""
    after = data.rfind(b"\n", 0, end) + 1
    return max(after, data.rfind(b"\r", after, max(end - 1, 0)) + 1)


def _follows_backslash(data: bytes, characters: bytes) -> bool:
    r"""Tell whether one of some characters follows a backslash.  A regular expression would be slow among many `\N`."""
    import numpy as np

    if b"\\" not in data:
        return False
    text = np.frombuffer(data, np.uint8)
    escaped = text[1:][text[:-1] == ord("\\")].tobytes()
    return any(character in escaped for character in characters)


def count_lines(data: bytes) -> int:
    """Count line feeds.  NumPy is several times as fast as `bytes.count` if there are many."""
    import numpy as np

    return int(np.count_nonzero(np.frombuffer(data, np.uint8) == ord("\n")))


def characters_in(texts: "pa.Array", characters: Iterable[str]) -> list[str]:
    """Return those of some ASCII characters that a string or binary array has, perhaps under a NULL."""
    import numpy as np

    _, offsets, data = texts.buffers()
    if not data:
        return []
    bounds = np.frombuffer(offsets, np.int64 if str(texts.type).startswith("large") else np.int32, texts.offset + len(texts) + 1)
    used = data[bounds[texts.offset] : bounds[-1]].to_pybytes()
    return [character for character in characters if ord(character) in used]


def unescaped(field: bytes) -> bytes:
    """Decode the escapes of a field of the text format."""
    return _ESCAPE.sub(_escaped_byte, field)


def _escaped_byte(match: re.Match[bytes]) -> bytes:
    if match[1] or match[2]:
        return bytes([int(match[1], 16) if match[1] else int(match[2], 8) & 0xFF])
    letter = match[3].decode("latin-1")
    return CONTROL_CHARACTERS.get(letter, letter).encode("latin-1")


def _unescaped_column(fields: "pa.Array") -> "pa.Array":
    """Decode the escapes of a binary array of fields."""
    import pyarrow as pa
    import pyarrow.compute as pc

    if not characters_in(fields, "\\"):
        return fields
    if not characters_in(fields, "\0"):
        # Fast path for the escapes that PostgreSQL writes.  Meanwhile a NUL stands for an escaped backslash.
        values = fields
        for letter, value in (("\\", "\0"), *CONTROL_CHARACTERS.items()):
            values = pc.replace_substring(values, f"\\{letter}", value)
            if not characters_in(values, "\\"):
                return pc.replace_substring(values, "\0", "\\")
    return pa.array([field and unescaped(field) for field in fields.to_pylist()], pa.binary())
