"""unaccent(), which replaces accented letters, ligatures and typographic signs by plain ones.  Its rules follow from Unicode's data."""

import re
from functools import cache

from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.functions.registry import define
from dsdb.sql.text.unicode import category, name_of, normalize
from dsdb.sql.types.search.dictionaries import dictionary_rules

_NAMED = re.compile(r"LATIN (?:(?P<small>SMALL)|CAPITAL) LETTER (?P<letter>[A-Z]) WITH ")
_MARKS = (*range(0x300, 0x363), *range(0x20DD, 0x20E1), *range(0x20E2, 0x20E5))
_COMPATIBLE = (
    (0x132, 0x1F3), (0x2024, 0x2049), (0x2100, 0x2103), (0x2105, 0x211D), (0x2121, 0x2121), (0x2124, 0x217F), (0x2474, 0x24B5),
    (0x3371, 0x33DF), (0xFB00, 0xFB06), (0xFE10, 0xFE6B), (0xFF01, 0xFF5E),
)  # fmt: skip
"""Spans of characters that are replaced by their compatibility forms, if those are ASCII."""
_OTHERS = """
    ÆAE æae ÐD ðd ÞTH þth ßss ẞSS ıi ĸq ŊN ŋn ŒOE œoe ƉD ƐE ɛe ǄDZ ǅDz ǆdz ȷj ŉ'n ЁЕ ёе ¡! ¿? ©(C) ®(R) ℗(P) «<< »>> ‹< ›> ±+/- ×* ÷/ \xad-
    ‐- ‑- ‒- –- —- ―- −- ‖|| ‘' ’' ‚, ‛' ′' ʹ' ʻ' ʼ' ʽ' “" ”" „,, ‟" ″" ʺ" ˆ^ ˜~ ⁄/ ∕/ ₹Rs ₺TL 、, 。. 《<< 》>> 〈< 〉>
"""
"""Each word is a character and its replacement."""


def _plain(character: str) -> str:
    first, *marks = list(normalize("NFD", character))
    is_letter = category(first)[0] == "L" and (first.isascii() or name_of(first).startswith("GREEK"))
    if marks and is_letter:
        return first
    if named := _NAMED.match(name_of(character)):
        return named["letter"].lower() if named["small"] else named["letter"]
    return character


@cache
def _rules() -> dict[int, str]:
    rules = {code: _plain(chr(code)) for code in (*range(0xC0, 0x400), *range(0x1D00, 0x2000), *range(0x2C60, 0x2C80))}
    for code in (code for first, last in _COMPATIBLE for code in range(first, last + 1)):
        form = normalize("NFKD", chr(code))
        if form.isascii() and not form.isspace():
            rules[code] = form
    rules |= {code: " " + normalize("NFKD", chr(code)).replace("\u2044", "/") for code in (*b"\xbc\xbd\xbe", *range(0x2150, 0x2160))}
    return rules | dict.fromkeys(_MARKS, "") | {ord(word[0]): word[1:] for word in _OTHERS.split()}


def unaccent(text: str) -> str:
    """Return a text without accents."""
    return text if text.isascii() else text.translate(_rules())


def _by_dictionary(dictionary: str, text: str) -> str:
    if (rules := dictionary_rules(dictionary)).template != "unaccent":
        raise UndefinedObjectError(f'text search dictionary "{rules.name}" does not exist')
    return unaccent(text)


define("unaccent(text) -> text", duckdb="{udf}", evaluate=unaccent, since=3)
define("unaccent(text, text) -> text", duckdb="{udf}", evaluate=_by_dictionary, since=3)
