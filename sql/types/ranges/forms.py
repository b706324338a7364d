"""Converts between the spans of a range type and its other forms.

    text        [1,5)   empty   {[1,5),[7,)}
    binary      flags | length, lower bound | length, upper bound            a multirange: count | length, range | …
    key         for each span: its two cuts, each 00, or 01 <the key of its value> <0 before it, 1 after it>, or 02

Invariants:
- A datum is the text with the subtype's own forms, so in UTC, and with `[)` for a discrete subtype.
"""

import functools
import re
import struct
from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import InvalidDataError, InvalidTextError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.key_forms import key_form
from dsdb.sql.types.ranges.spans import GREATEST, LEAST, Cut, Span, Spans, merged
from dsdb.sql.types.ranges.values import EMPTY, Multirange, Range, quoted_bound
from dsdb.sql.types.sql_type import Conversion, SqlType
from dsdb.sql.types.text_format import text_reader, text_writer
from dsdb.storage.encoding.composite_keys import part_encoder

Reader: TypeAlias = Callable[[str], Any]
Writer: TypeAlias = Callable[[Any], str]

_VALUES_CACHED_MAX = 256
"""For each type.  One operand of most operators is the same for all rows."""
_USUAL = deferrable_pattern(r'[(\[](?:"([^"\\]*)"|([^"\\,)\]]+))?,(?:"([^"\\]*)"|([^"\\,)\]]+))?[)\]]')
"""Matches a range without escapes."""
_BOUND = deferrable_pattern(r'(?:[^,)\]"\\]++|\\.|"(?:[^"\\]++|\\.)*+")*+', re.DOTALL)
_ESCAPES = re.compile(r'\\(.)|"((?:[^"\\]++|\\.|"")*+)"', re.DOTALL)
_QUOTED_ESCAPES = re.compile(r'[\\"](.)', re.DOTALL)
_ITEM = deferrable_pattern(
    rf'[{BLANKS}]*+(empty|[(\[](?:[^)\]"\\]++|\\.|"(?:[^"\\]++|\\.)*+")*+[)\]])[{BLANKS}]*+', re.DOTALL | re.IGNORECASE | re.ASCII
)
_IS_EMPTY, _HAS_LOWER, _HAS_UPPER, _NO_LOWER, _NO_UPPER = 1, 2, 4, 8, 16
"""The flags of the binary form."""
_LENGTH = struct.Struct(">I")


class RangeForms:
    """The forms of one range or multirange type.

    following: for a discrete subtype, returns the next value, or None for an infinite one.
    """

    def __init__(self, subtype: SqlType, following: Conversion | None, *, is_multirange: bool) -> None:
        self.subtype = subtype
        self.is_multirange = is_multirange
        self._following = following
        self._sort_key = subtype.definition.sort_key(subtype) or (lambda value: value)
        self._read, self._write = text_reader(subtype), text_writer(subtype)
        shape, convert = key_form(subtype)
        encode = part_encoder(shape)
        self._key = encode if convert is None else lambda value: encode(convert(value))
        self.spans: Callable[[str], Spans] = functools.lru_cache(_VALUES_CACHED_MAX)(self.parse)
        """Returns the spans of a datum."""

    def bounded(self, lower: Any, upper: Any, has_lower: bool, has_upper: bool) -> Spans:
        """Return the range between two values, in canonical form.  Raises InvalidDataError, and errors for an overflow."""
        low = LEAST if lower is None else (1, self._sort_key(lower), not has_lower)
        high = GREATEST if upper is None else (1, self._sort_key(upper), has_upper)
        if low >= high:
            if low[1] > high[1]:
                raise InvalidDataError("range lower bound must be less than or equal to range upper bound")
            return ()
        if self._following is not None:
            if lower is not None and not has_lower and (after := self._following(lower)) is not None:
                lower, low = after, (1, after, False)
            if upper is not None and has_upper and (after := self._following(upper)) is not None:
                upper, high = after, (1, after, False)
        return (Span(low, high, lower, upper),) if low < high else ()

    def point(self, value: Any) -> Spans:
        """Return the spans that a value contains exactly if it contains a value of the subtype."""
        key = self._sort_key(value)
        return (Span((1, key, False), (1, key, True), value, value),)

    # Text.

    def parse(self, text: str, read: Reader | None = None) -> Spans:
        """Read a text.  read: reads a bound, if not as the subtype does.  Raises SqlErrors of class 22."""
        if self.is_multirange:
            return merged([span for item in _items(text) for span in self._parse_range(item, read or self._read)])
        return self._parse_range(text, read or self._read)

    def _parse_range(self, text: str, read: Reader) -> Spans:
        word = text.strip(BLANKS)
        if (found := _USUAL.fullmatch(word)) is not None:
            lower, upper = found[2] or found[1], found[4] or found[3]
        elif word.lower() == EMPTY:
            return ()
        else:
            lower, upper = _bounds(word, text)
        return self.bounded(None if lower is None else read(lower), None if upper is None else read(upper), word[0] == "[", word[-1] == "]")

    def text(self, spans: Spans, write: Writer | None = None) -> str:
        """Return the datum for spans; or with `write`, which writes a bound, their text in other formats."""
        write, texts = write or self._write, []
        for span in spans:
            lower = "" if span.lower is None else quoted_bound(write(span.lower))
            upper = "" if span.upper is None else quoted_bound(write(span.upper))
            texts.append(f"{'[' if span.has_lower else '('}{lower},{upper}{']' if span.has_upper else ')'}")
        return f"{{{','.join(texts)}}}" if self.is_multirange else texts[0] if texts else EMPTY

    # Binary.

    def send(self, datum: str) -> bytes:
        """Return PostgreSQL's binary form."""
        send, ranges = self.subtype.definition.sender(self.subtype), []
        for span in self.spans(datum):
            flags = _HAS_LOWER * span.has_lower | _HAS_UPPER * span.has_upper
            flags |= _NO_LOWER * (span.lower is None) | _NO_UPPER * (span.upper is None)
            ranges.append(bytes([flags]) + _joined([send(bound) for bound in (span.lower, span.upper) if bound is not None]))
        return _LENGTH.pack(len(ranges)) + _joined(ranges) if self.is_multirange else ranges[0] if ranges else bytes([_IS_EMPTY])

    def receive(self, data: bytes) -> str:
        """Read the binary form.  Raises as `TypeDefinition.receiver` says."""
        receive, spans = self.subtype.definition.receiver(self.subtype), list[Span]()
        for part in _split(data[_LENGTH.size :], *_LENGTH.unpack_from(data)) if self.is_multirange else [data]:
            flags = part[0]
            is_bounded = [not flags & (_IS_EMPTY | side) for side in (_NO_LOWER, _NO_UPPER)]
            given = map(receive, _split(part[1:], sum(is_bounded)))
            lower, upper = [next(given) if each else None for each in is_bounded]
            spans += () if flags & _IS_EMPTY else self.bounded(lower, upper, bool(flags & _HAS_LOWER), bool(flags & _HAS_UPPER))
        return self.text(merged(spans))

    # Keys and Python.

    def key(self, datum: str) -> bytes:
        """Return bytes that sort as values do: the empty one first, then by lower and upper bounds."""
        return b"".join([self._cut_key(span.low, span.lower) + self._cut_key(span.high, span.upper) for span in self.spans(datum)])

    def _cut_key(self, cut: Cut, value: Any) -> bytes:
        return bytes(cut) if value is None else b"\x01" + self._key(value) + (b"\x01" if cut[2] else b"\x00")

    def load(self, datum: str) -> Range | Multirange:
        """Return the value for users' Python."""
        load, ranges = self.subtype.definition.loader(self.subtype), Multirange()
        for span in self.spans(datum):
            lower, upper = [bound if bound is None or load is None else load(bound) for bound in (span.lower, span.upper)]
            ranges.append(Range(lower, upper, "(["[span.has_lower] + ")]"[span.has_upper]))
        return ranges if self.is_multirange else ranges[0] if ranges else Range(bounds=EMPTY)


def _bounds(word: str, text: str) -> tuple[str | None, str | None]:
    """Return the texts of the bounds of a range that is not `empty`.  Raises InvalidTextError."""
    if not word.startswith(("[", "(")):
        is_junk = word.lower().startswith(EMPTY)
        raise _malformed("range", text, 'Junk after "empty" key word.' if is_junk else "Missing left parenthesis or bracket.")
    bounds, at = [], 1
    for ends, problem in ((",", "Missing comma after lower bound."), (")]", "Too many commas.")):
        found = _BOUND.match(word, at)
        assert found is not None, "the pattern matches the empty text"
        at, bound = found.end() + 1, found[0]
        if at > len(word) or word[at - 1] in '"\\':
            raise _malformed("range", text, "Unexpected end of input.")
        if word[at - 1] not in ends:
            raise _malformed("range", text, problem)
        bounds.append(_ESCAPES.sub(_unescaped, bound) if '"' in bound or "\\" in bound else bound or None)
    if at < len(word):
        raise _malformed("range", text, "Junk after right parenthesis or bracket.")
    return bounds[0], bounds[1]


def _unescaped(found: re.Match[str]) -> str:
    quoted = found[2]
    return found[1] or (_QUOTED_ESCAPES.sub(r"\1", quoted) if '"' in quoted or "\\" in quoted else quoted)


def _items(text: str) -> list[str]:
    """Return the texts of the ranges in a multirange.  Raises InvalidTextError."""
    word, items, at = text.strip(BLANKS), list[str](), 1
    if not word.startswith("{"):
        raise _malformed("multirange", text, "Missing left brace.")
    if (rest := word[1:].lstrip(BLANKS)).startswith("}"):
        at = len(word) - len(rest) + 1
    while word[at - 1] != "}":
        found = _ITEM.match(word, at)
        if found is None and word[at:].lstrip(BLANKS)[:1] not in "[(":
            raise _malformed("multirange", text, "Expected range start.")
        if found is None or found.end() == len(word):
            raise _malformed("multirange", text, "Unexpected end of input.")
        items.append(found[1])
        at = found.end() + 1
        if word[at - 1] not in ",}":
            raise _malformed("multirange", text, "Expected comma or end of multirange.")
    if at < len(word):
        raise _malformed("multirange", text, "Junk after closing right brace.")
    return items


def _malformed(kind: str, text: str, detail: str) -> InvalidTextError:
    return InvalidTextError(f'malformed {kind} literal: "{text}"', detail=detail)


def _joined(parts: Iterable[bytes]) -> bytes:
    return b"".join([_LENGTH.pack(len(part)) + part for part in parts])


def _split(data: bytes, count: int) -> list[bytes]:
    """Undo `_joined`.  Raises ValueError, struct.error."""
    parts, at = [], 0
    for _ in range(count):
        begin = at + _LENGTH.size
        at = begin + _LENGTH.unpack_from(data, at)[0]
        parts.append(data[begin:at])
    if at != len(data):
        raise ValueError("no range")
    return parts
