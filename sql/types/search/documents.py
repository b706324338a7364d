"""TSVECTOR.  A value is its canonical text, such as `'cat':3 'fat':2A,4`, with the lexemes in the order of their code points."""

import re
import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypeAlias

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import ProgramLimitError, SqlSyntaxError
from dsdb.sql.text.characters import WORD_BLANKS
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types
from dsdb.storage.datum import Datum

Place: TypeAlias = tuple[int, int]
"""The position of a word, from 1, and its weight, from 0 for D to 3 for A."""
Lexemes: TypeAlias = dict[str, list[Place]]

POSITION_MAX = 16_383
"""Later words have this position too."""
PLACES_MAX = 256
"""Places of one lexeme.  Further ones are dropped."""
LEXEME_BYTES_MAX = 2_046
DOCUMENT_BYTES_MAX = 1_048_575
WEIGHTS = "DCBA"
_SUFFIXES = ("", "C", "B", "A")
_WEIGHT_SHIFT = 14
QUOTED = r"'(?P<quoted>(?:[^'\\]|''|\\.)++)'"
"""Matches a lexeme in quotes."""
_ENTRY = deferrable_pattern(
    rf"[{WORD_BLANKS}]*(?:{QUOTED}|(?P<bare>(?:[^{WORD_BLANKS}'\\]|\\.)(?:[^{WORD_BLANKS}:\\]|\\.)*+))"
    rf"(?::(?P<places>[^{WORD_BLANKS}]*))?",
    re.DOTALL,
)
_PLACE = deferrable_pattern(r"([0-9]++)[0-9dD]*+(?:([a-cA-C*])[0-9]*+)?")
_CANONICAL_ENTRY = deferrable_pattern(r"'((?:[^']|'')++)'(?::([^ ]+))?")


def quoted_lexeme(lexeme: str) -> str:
    """Return a lexeme as documents and queries print it."""
    return "'" + lexeme.replace("\\", "\\\\").replace("'", "''") + "'"


def unescaped(found: re.Match[str]) -> str:
    """Return the lexeme in the group `quoted` or `bare` of a match."""
    if found["quoted"] is None:
        return re.sub(r"(?s)\\(.)", r"\1", found["bare"]) if "\\" in found["bare"] else found["bare"]
    text = found["quoted"]
    return re.sub(r"(?s)['\\](.)", r"\1", text) if "\\" in text or "'" in text else text


def places_of(text: str) -> list[Place]:
    """Read the canonical places after a lexeme's colon."""
    return [(int(part), 0) if part[-1] <= "9" else (int(part[:-1]), WEIGHTS.index(part[-1])) for part in text.split(",")] if text else []


def lexemes_of(document: str) -> Lexemes:
    """Return the lexemes of a value, in order."""
    return {_unquoted(lexeme): places_of(places) for lexeme, places in _CANONICAL_ENTRY.findall(document)}


def written_places(document: str) -> list[tuple[str, str]]:
    """Return the same with the text of their places."""
    return [(_unquoted(lexeme), places) for lexeme, places in _CANONICAL_ENTRY.findall(document)]


def words_of(document: str) -> list[str]:
    """Return the same without their places."""
    if "''" in document or "\\" in document:
        return [lexeme for lexeme, _ in written_places(document)]
    return document.split("'")[1::2]


def _unquoted(lexeme: str) -> str:
    return lexeme.replace("''", "'").replace("\\\\", "\\")


def document_of(lexemes: Mapping[str, Sequence[Place]]) -> str:
    """Return the value with some lexemes, whose places are in order.  Raises ProgramLimitError."""
    entries = []
    for lexeme in sorted(lexemes):
        places = ",".join([f"{position}{_SUFFIXES[weight]}" for position, weight in lexemes[lexeme]])
        entries.append(f"{quoted_lexeme(lexeme)}:{places}" if places else quoted_lexeme(lexeme))
    return checked_size(" ".join(entries))


def checked_size(document: str) -> str:
    """Return a value unless it is too large.  Raises ProgramLimitError."""
    if len(document) > DOCUMENT_BYTES_MAX // 4 and (size := _stored_bytes(lexemes_of(document))) > DOCUMENT_BYTES_MAX:
        raise ProgramLimitError(f"string is too long for tsvector ({size} bytes, max {DOCUMENT_BYTES_MAX} bytes)")
    return document


def _stored_bytes(lexemes: Lexemes) -> int:
    """Return the space that PostgreSQL needs for lexemes and their places, which limits and orders values."""
    size = 0
    for lexeme, places in lexemes.items():
        size += len(lexeme.encode())
        if places:
            size += size % 2 + 2 * (len(places) + 1)
    return size


def ordered_places(places: Iterable[Place]) -> list[Place]:
    """Sort places, and keep the highest weight of each position."""
    return list(dict(sorted(places)).items())[:PLACES_MAX]


def _read_places(text: str, whole: str) -> Iterable[Place]:
    for part in text.split(","):
        if (found := _PLACE.fullmatch(part)) is None:
            raise SqlSyntaxError(f'syntax error in tsvector: "{whole}"')
        if not (digits := found[1].lstrip("0")):
            raise SqlSyntaxError(f'wrong position info in tsvector: "{whole}"')
        yield min(int(digits[:6]), POSITION_MAX), WEIGHTS.index((found[2] or "D").upper().replace("*", "A"))


class _Document(TypeDefinition):
    def parse(self, text: str, type_: SqlType) -> str:
        lexemes: Lexemes = {}
        at = 0
        while (found := _ENTRY.match(text, at)) is not None:
            lexeme, at = unescaped(found), found.end()
            if (size := len(lexeme.encode())) > LEXEME_BYTES_MAX:
                raise ProgramLimitError(f"word is too long ({size} bytes, max {LEXEME_BYTES_MAX} bytes)")
            lexemes.setdefault(lexeme, []).extend(() if found["places"] is None else _read_places(found["places"], text))
        if rest := text[at:].strip(WORD_BLANKS):
            raise SqlSyntaxError(f'{"there is no escaped character" if rest == chr(92) else "syntax error in tsvector"}: "{text}"')
        return document_of({lexeme: ordered_places(places) for lexeme, places in lexemes.items()})

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _send

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _receive

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _key


def _send(document: str) -> bytes:
    lexemes = lexemes_of(document)
    parts = [struct.pack(">i", len(lexemes))]
    for lexeme, places in lexemes.items():
        numbers = [weight << _WEIGHT_SHIFT | position for position, weight in places]
        parts += [lexeme.encode(), struct.pack(f">xH{len(places)}H", len(places), *numbers)]
    return b"".join(parts)


def _receive(data: bytes) -> str:
    lexemes: Lexemes = {}
    at = 4
    for _ in range(struct.unpack_from(">I", data)[0]):
        end = data.index(b"\0", at)
        (count,) = struct.unpack_from(">H", data, end + 1)
        places = [(number & POSITION_MAX, number >> _WEIGHT_SHIFT) for number in struct.unpack_from(f">{count}H", data, end + 3)]
        if not 0 < end - at <= LEXEME_BYTES_MAX or not all(position for position, _ in places):
            raise ValueError("no tsvector")
        lexemes.setdefault(decode_value(data[at:end]), []).extend(places)
        at = end + 3 + 2 * count
    if at != len(data):
        raise ValueError("bytes after a tsvector")
    return document_of({lexeme: ordered_places(places) for lexeme, places in lexemes.items()})


def _key(document: str) -> bytes:
    """Order values as PostgreSQL does: by size first, and with more and later places before fewer and earlier ones."""
    lexemes = lexemes_of(document)
    parts = [struct.pack(">II", 4 * len(lexemes) + _stored_bytes(lexemes), len(lexemes))]
    for lexeme, places in lexemes.items():
        numbers = [0xFFFF - (position << 2 | weight) for position, weight in places]
        parts += [b"\0" if places else b"\1", lexeme.encode(), struct.pack(f">xH{len(places)}H", PLACES_MAX - len(places), *numbers)]
    return b"".join(parts)


define_types(_Document(TypeName.TSVECTOR, "tsvector", "tsvector 3614 3643 -1 U f i x 0 3610 3611 3639 3638"))
TSVECTOR = SqlType(TypeName.TSVECTOR)
