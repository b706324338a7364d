"""Splits a text into its literals and the rest, its fingerprint, without parsing it.

    SELECT a FROM t WHERE id = 7 AND b = 'x'    ─▶    fingerprint  SELECT a FROM t WHERE id = 0 AND b = ''      literals  7, 'x'

The literals are plain strings, and numbers without a sign or a positive exponent.  A literal's place in a fingerprint is a *slot*.

Invariants:
- The scan is one regular expression, and skips what `text.scanner` skips.  It finds no literals after a dollar quote, a nested comment
  or a quote that is not closed.
- A slot counts only if the parser has made a node of exactly that literal (`literal_nodes`).  So a wrong scan changes no result.

Not here: which literals become parameters (`dsdb.sql.bind.literal_parameters`).
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate, chain

import msgspec

from dsdb.sql.text.characters import or_non_ascii

SCANNED_CHARS_MAX = 16_384
"""Longest text whose literals are split off."""
LITERALS_MAX = 256
"""The scan ends after so many literals."""
ROW_VALUES_MIN = 8
"""Writes of narrower rows have few fingerprints, and few combinations of types."""

PLAIN_STRING = r"'[^']*+(?:''[^']*+)*'"
ESCAPE_STRING = r"[eE]'[^'\\]*+(?:(?:''|\\.)[^'\\]*+)*'"
"""Patterns for all scans that look for literals."""

_WORD = or_non_ascii("A-Za-z0-9_$")
_NUMBER = r"[0-9]{1,19}+(?:\.[0-9]{1,24}+)?(?:[eE]-[0-9]{1,3}+)?"
"""Drivers write a small float with 17 digits after several zeros, or with an exponent."""
_SKIPPED = rf"""
    [^'"$0-9/\-]++ | "[^"]*+" | (?<=(?<!{_WORD})[eE])'(?:[^'\\]++|''|\\.)*'
  | --[^\n\r]*+ | - | /\*(?:[^*/]++|\*(?!/)|/(?!\*))*\*/ | /(?!\*)
  | (?<={_WORD})[0-9$] | \$(?=[0-9]) | (?<=\.)[0-9] | (?=[0-9])(?!{_NUMBER}(?!{_WORD}|\.))[0-9]
"""
_PIECE = re.compile(rf"((?:{_SKIPPED})*)(?:(?=('?))({PLAIN_STRING}|{_NUMBER})|(.*))", re.VERBOSE | re.DOTALL)
"""Matches the text up to a literal, a quote if that is a string, and the literal; or the rest of the text."""


class Fingerprint(msgspec.Struct, frozen=True):
    """A text without its literals.  pieces: the texts around them; quotes: for each a quote if it is a string, else nothing."""

    pieces: tuple[str, ...]
    quotes: tuple[str, ...]

    def text(self) -> str:
        """Return the text with `''` and `0` for its literals."""
        return joined(self.pieces, tuple(["''" if quote else "0" for quote in self.quotes]))


class Form:
    """The statements of one fingerprint.

    pieces: the statement's text around its literals.  first: the place of its first literal among those of the whole text.  needs: for each
    slot, what plans have needed to know of its literal (`bind.literal_parameters`).
    """

    __slots__ = ("first", "key", "needs", "pieces")

    def __init__(self, fingerprint: Fingerprint, first: int) -> None:
        self.pieces, self.first = fingerprint.pieces, first
        self.key = "\0".join([*fingerprint.pieces, *fingerprint.quotes])
        """Identifies the fingerprint, and equals no statement's text."""
        self.needs = bytes(len(fingerprint.quotes))


class Literals(msgspec.Struct, frozen=True):
    """The literals of a statement, as written.  source: the whole text; index: the statement's place in it."""

    form: Form
    texts: tuple[str, ...]
    source: str
    index: int


class AssignedLiterals(msgspec.Struct, frozen=True):
    """A write that `assigned_literals` has taken apart.  head, tail: the general text up to its last parameter, and the rest."""

    source: str
    head: str
    tail: str
    values: list[tuple[str | None, ...]]
    """Each as written: a string with its quotes, the type of its cast, a number, and a boolean.  NULL has none of them."""


@lru_cache(128)
def scan(text: str) -> tuple[Fingerprint, tuple[str, ...]]:
    """Return the fingerprint of a text of at most SCANNED_CHARS_MAX characters, and its literals as they are written."""
    # Each match gives an empty text and its four groups.  What follows the last literal is one piece.
    parts = _PIECE.split(text, LITERALS_MAX)
    texts = tuple(filter(None, parts[3::5]))
    end = 5 * len(texts)
    return Fingerprint((*parts[1:end:5], "".join(filter(None, parts[end:]))), tuple(parts[2:end:5])), texts


def joined(pieces: tuple[str, ...], texts: tuple[str, ...]) -> str:
    """Return the text that has some literals between some pieces."""
    return "".join(chain.from_iterable(zip(pieces, (*texts, ""))))


def offsets_of(pieces: Sequence[str], texts: Sequence[str]) -> list[int]:
    """Return the offset of each literal in the text that has them between some pieces."""
    return list(accumulate(map(len, chain.from_iterable(zip(pieces, texts)))))[::2]
