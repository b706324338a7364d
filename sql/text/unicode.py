"""Letter cases, categories and normal forms by Unicode 14, whichever version the interpreter has.

Stored keys depend on them.  The categories come from a table.  Cases and normal forms come from the interpreter, but only for the
characters of Unicode 14, for which later versions keep them.

Invariants:
- A character that Unicode 14 lacks is no letter, has no other case, and is not the other case of any.
- DuckDB's lower() and upper() give the same results, except for ß.

Not here: the cases and orders of locales, which ICU decides (`dsdb.sql.types.collation`).
"""

import re
import sys
import unicodedata
from bisect import bisect_right
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Literal

UNASSIGNED = "Cn"
_ASSIGNED = ("L", "M", "N", "P", "S", "Z", "Cc", "Cf", "Co", "Cs")
LATER_CAPITALS = {"\u019b": "\ua7dc", "\u0264": "\ua7cb"}
"""The letters that got a capital in Unicode 16."""


# ---- Categories ----


@cache
def _runs() -> tuple[list[int], list[str]]:
    """Return the first code point and the category of each run of characters."""
    lines = Path(__file__).with_name("unicode_categories.txt").read_text("ascii").splitlines()
    words = [word for line in lines if not line.startswith("#") for word in line.split()]
    return [int(word[:-2], 16) for word in words], [word[-2:] for word in words]


def category(character: str) -> str:
    """Return the general category of a character, such as Lu."""
    starts, names = _runs()
    return names[bisect_right(starts, ord(character)) - 1]


def run_around(character: str) -> range:
    """Return the code points of a character and of its neighbours in the same category."""
    starts = _runs()[0]
    at = bisect_right(starts, ord(character))
    return range(starts[at - 1], starts[at] if at < len(starts) else sys.maxunicode + 1)


def spans_of(*categories: str) -> list[range]:
    """Return the code points of some categories.  One letter stands for all categories that begin with it."""
    (starts, names), spans = _runs(), list[range]()
    for start, stop, name in zip(starts, [*starts[1:], sys.maxunicode + 1], names):
        if name.startswith(categories):
            spans.append(range(spans.pop().start if spans and spans[-1].stop == start else start, stop))
    return spans


def members_of(*categories: str) -> str:
    """Return the characters of some categories, for use inside the brackets of `re`."""
    return "".join([f"{re.escape(chr(span[0]))}-{re.escape(chr(span[-1]))}" for span in spans_of(*categories)])


@cache
def _unassigned() -> re.Pattern[str]:
    # A search tries the ranges beyond U+FFFF one by one, unless the character was found before them.  So the class is negated.
    return re.compile(f"([^{members_of(*_ASSIGNED)}])")


def has_unassigned(text: str) -> bool:
    """Tell whether a text has a character that Unicode 14 lacks."""
    return not text.isascii() and _unassigned().search(text) is not None


def _of_assigned(convert: Callable[[str], str], text: str) -> str:
    """Convert the parts of a text between the characters that Unicode 14 lacks."""
    if not has_unassigned(text):
        return convert(text)
    return "".join([part if at % 2 else convert(part) for at, part in enumerate(_unassigned().split(text))])


# ---- Cases ----


def lower(text: str) -> str:
    """Convert to lower case character by character, as Postgres does: İ becomes i, and Σ becomes σ even at the end of a word."""
    return text.lower() if text.isascii() else _of_assigned(str.lower, text.replace("İ", "i").replace("Σ", "σ"))


def upper(text: str) -> str:
    """Convert to upper case character by character, as Postgres does: ß has no capital of one character, so it stays."""
    return text.upper() if text.isascii() else _of_assigned(_capitals, text)


def _capitals(text: str) -> str:
    changed = text.upper()
    # If the length is the same, no letter has a capital of several characters.
    if len(changed) != len(text):
        changed = "".join(map(_capital, text))
    for letter, capital in LATER_CAPITALS.items():
        changed = changed.replace(capital, letter)
    return changed


def _capital(char: str) -> str:
    changed = char.upper()
    if len(changed) > 1:
        # ᾳ has an upper case form of two characters, but a title case form of one.
        changed = char.title()
    return changed if len(changed) == 1 else char


def initcap(text: str) -> str:
    """Convert the first character of each word to upper case, and the others to lower case."""
    return _word(text.isascii()).sub(lambda word: upper(word[0][:1]) + lower(word[0][1:]), text)


@cache
def _word(is_ascii: bool) -> re.Pattern[str]:
    return re.compile("[A-Za-z0-9]+" if is_ascii else f"[{members_of('L', 'N')}]+")


def casefold(text: str) -> str:
    """Apply full case folding, by which ß becomes ss."""
    return _of_assigned(str.casefold, text)


def folded_name(name: str) -> str:
    """Return the name that a word without quotes stands for."""
    return name.lower() if name.isascii() else _of_assigned(str.lower, name)


def split_ignoring_case(text: str, delimiter: str) -> list[str]:
    """Split a text at a delimiter in any case."""
    atoms = [char if char in LATER_CAPITALS or category(char) == UNASSIGNED else f"(?i:{re.escape(char)})" for char in delimiter]
    return re.split("".join(atoms), text)


# ---- Normal forms and names ----


def normalize(form: Literal["NFC", "NFD", "NFKC", "NFKD"], text: str) -> str:
    """Return a normal form of a text."""
    return _of_assigned(partial(unicodedata.normalize, form), text)


def name_of(character: str) -> str:
    """Return the name of a character; "" if it has none."""
    return "" if category(character) == UNASSIGNED else unicodedata.name(character, "")
