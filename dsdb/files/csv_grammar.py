"""The grammar of csv files.  Finds records and fields, and converts them to plain csv (RFC 4180) for pyarrow's reader.

    field  = quoted | any text that does not begin with a quote
    quoted = " … "    with "" for a quote, or the ESCAPE character before one

Invariants:
- A quote within an unquoted field is a normal character (`5" pipe`).
- A quoted field must end with a quote before a delimiter or a line end.  Otherwise QuoteError tells the place.
- The plain csv has as many lines as the original.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

import msgspec


class CsvForm(msgspec.Struct, frozen=True):
    """The special characters of a csv file, each in ASCII.  quote, escape: may be empty.  is_padded: spaces follow delimiters."""

    delimiter: bytes
    quote: bytes = b'"'
    escape: bytes = b""
    is_padded: bool = False


class Field(NamedTuple):
    """A field of a record.  text: the text without quotes."""

    text: bytes
    is_quoted: bool


class QuoteError(Exception):
    """A quoted field has no end, or text follows its last quote.  offset: offset of its first quote.  end: offset of such text, or None."""

    def __init__(self, offset: int, end: int | None) -> None:
        super().__init__(offset, end)
        self.offset = offset
        self.end = end


class _Patterns(NamedTuple):
    quoted: re.Pattern[bytes]
    field: re.Pattern[bytes]
    record: re.Pattern[bytes]
    unusual: re.Pattern[bytes]
    escaped: re.Pattern[bytes]


@lru_cache(maxsize=16)
def _patterns(form: CsvForm) -> _Patterns:
    delimiter, quote, escape = re.escape(form.delimiter), re.escape(form.quote), re.escape(form.escape)
    stop = rb"(?=[%b\r\n]|\Z)" % delimiter
    pad = b" *+" if form.is_padded else b""
    if form.quote:
        pair = b"(?:%b%b|%b[\\s\\S])" % (quote, quote, escape) if escape else quote + quote
        body = b"[^%b%b]*+(?:%b[^%b%b]*+)*" % (quote, escape, pair, quote, escape)
        quoted = quote + body + quote
        bare = b"(?!%b)[^%b\r\n]*+" % (quote, delimiter)
        odd = b"(?P<odd>(?!%b)[^%b\r\n%b]*+%b[^%b\r\n]*+)" % (quote, delimiter, quote, quote, delimiter)
    else:
        quoted, bare, odd = b"(?!)", b"[^%b\r\n]*+" % delimiter, b"(?P<odd>(?!))"
    field = b"%b(?:(?P<quoted>%b)%b%b|(?P<bare>%b))" % (pad, quoted, pad, stop, bare)
    unnamed = b"%b(?:%b%b%b|%b)" % (pad, quoted, pad, stop, bare)
    begin = b"(?:(?<=[%b\r\n])|\\A)" % delimiter
    blank = b"|" + begin + b" ++" if form.is_padded else b""
    return _Patterns(
        re.compile(pad + quoted),
        re.compile(field),
        re.compile(b"(?:%b%b)*%b(?:\r\n|\n|\r|\\Z)" % (unnamed, delimiter, unnamed)),
        re.compile(b"%b%b(?:(?P<quoted>%b)%b%b|%b)%b" % (begin, pad, quoted, pad, stop, odd, blank)),
        re.compile(b"%b%b|%b([%b%b%b\r\n])" % (quote, quote, escape, escape, quote, delimiter) if escape else quote + quote),
    )


def records(data: bytes, form: CsvForm, end: int | None = None) -> Iterator[tuple[int, int]]:
    """Yield start and end offset of each record, including its line end.  Raises QuoteError."""
    pattern, at, end = _patterns(form).record, 0, len(data) if end is None else end
    while at < end:
        match = pattern.match(data, at, end)
        if match is None:
            raise _fault(data, at, end, form)
        yield at, match.end()
        at = match.end()


def _fault(data: bytes, at: int, end: int, form: CsvForm) -> QuoteError:
    """Return the error for the quoted field that makes a record invalid."""
    patterns = _patterns(form)
    while at < end and (match := patterns.field.match(data, at, end)) is not None:
        at = match.end() + 1
    closed = patterns.quoted.match(data, at, end)
    return QuoteError(at, None if closed is None or closed.end() == end else closed.end())


def fields(data: bytes, begin: int, end: int, form: CsvForm) -> list[Field]:
    """Return the fields of a record that `records` has found."""
    pattern, found, at = _patterns(form).field, [], begin
    while True:
        match = pattern.match(data, at, end)
        assert match is not None, (begin, at, end)
        quoted = match["quoted"]
        found.append(Field(match["bare"], is_quoted=False) if quoted is None else Field(_unquoted(quoted, form), is_quoted=True))
        at = match.end()
        if data[at : at + 1] != form.delimiter or at >= end:
            return found
        at += 1


def _unquoted(quoted: bytes, form: CsvForm) -> bytes:
    if not form.escape:
        return quoted[1:-1].replace(form.quote * 2, form.quote)
    return _patterns(form).escaped.sub(lambda match: match[1] or form.quote, quoted[1:-1])


def plain(data: bytes, form: CsvForm) -> bytes:
    """Convert whole records to csv with doubled quotes instead of escapes, and without spaces after delimiters."""

    def respelled(match: re.Match[bytes]) -> bytes:
        text = match["odd"]
        if match["quoted"] is not None:
            text = _unquoted(match["quoted"], form)
        return b"" if text is None else form.quote + text.replace(form.quote, form.quote * 2) + form.quote

    return _patterns(form).unusual.sub(respelled, data)


def width_of(data: bytes, begin: int, end: int, form: CsvForm) -> int:
    """Return the number of fields of a record; 0 for a line that is empty or has only spaces."""
    return len(fields(data, begin, end, form)) if not is_blank(data[begin:end], form) else 0


def is_blank(line: bytes, form: CsvForm) -> bool:
    """Return whether a line is empty or has only spaces.  A tab that separates fields is no space."""
    return not line.strip() and (form.delimiter not in line or form.delimiter == b" ")
