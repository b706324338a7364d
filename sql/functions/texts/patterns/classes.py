"""Sets of characters, in the syntaxes of RE2 and of the library `regex`: classes such as `[:alpha:]`, and the cases of letters.

The collation decides on both (`Options.letters`).  Each release of a library has other tables of Unicode.  So RE2 gets classes as
ranges of Unicode 14.  `regex` is slow with so many ranges, so it gets corrections for the characters of a text that need them.
"""

import sys
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from functools import cache, lru_cache
from typing import Any, NamedTuple

import regex

from dsdb.sql.functions.texts.patterns.nodes import Chars
from dsdb.sql.text.pattern_letters import ASCII, ICU
from dsdb.sql.text.unicode import UNASSIGNED, category, lower, run_around, spans_of, upper
from dsdb.sql.types.unicode_letters import OTHER_LETTERS, is_alphabetic

SHORT_NAMES = {"d": "digit", "s": "space", "w": "word", "D": "digit", "S": "space", "W": "word"}
"""The classes of escapes such as `\\d`.  A capital stands for the complement."""
_SURROGATE = 0xD800
_LAST_CASED = 0x1E943
_FOLDED_WIDELY = [{ord(letter.lower()), ord(letter)} for letter in "KS"]
"""RE2 takes the set of such a letter's two cases for a letter whose case is ignored, and may add the Kelvin sign or the long s to it."""
_COMMON = {
    "upper": r"\p{Lu}\p{Lt}\u2160-\u216f\u24b6-\u24cf",
    "lower": r"\p{Ll}\p{Lt}\u2170-\u217f\u24d0-\u24e9",
    "space": r"\t-\r \u1680\u2000-\u2006\u2008-\u200a\u2028\u2029\u205f\u3000",
    "blank": r" \t",
    "digit": "0-9",
    "xdigit": "0-9A-Fa-f",
    "cntrl": r"\x01-\x1f\x7f-\x9f",
    "ascii": r"\x01-\x7f",
    "print": r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{Cf}\p{Co}\p{Zs}",
    "graph": r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{Cf}\p{Co}\xa0\u2007\u202f",
}
_ALNUM = r"\p{Alphabetic}\p{Nd}"
_CLASSES = _COMMON | {
    "alpha": f"[[{_ALNUM}]--[0-9]]",
    "alnum": _ALNUM,
    "word": f"{_ALNUM}_",
    "punct": f"[[{_COMMON['graph']}]--[{_ALNUM}]]",
}
NAMES = frozenset(_CLASSES)
_IN_ANY_LOCALE = {name: _COMMON[name] for name in ("blank", "xdigit", "cntrl", "ascii")}
_OF_COLLATIONS = {
    ASCII: {
        **_IN_ANY_LOCALE, "upper": "A-Z", "lower": "a-z", "alpha": "A-Za-z", "digit": "0-9", "alnum": "A-Za-z0-9", "word": "A-Za-z0-9_",
        "space": r"\t-\r ", "print": r" -\x7e", "graph": r"!-\x7e", "punct": r"!-/:-@\x5b-\x60\x7b-\x7e",
    },
    ICU: {
        **_IN_ANY_LOCALE, "upper": r"\p{Lu}", "lower": r"\p{Ll}", "alpha": r"\p{L}", "digit": r"\p{Nd}", "alnum": r"\p{L}\p{Nd}",
        "word": r"\p{L}\p{Nd}_", "space": r"\t-\r\x1c-\x1f\x85\p{Z}", "print": r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{Z}",
        "graph": r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{Co}", "punct": r"\p{P}",
    },
}  # fmt: skip
"""The classes of other collations."""
_PROPERTY = regex.compile(r"\\p\{(\w+)\}")


def set_text(chars: Chars, *, backtracks: bool) -> str:
    """Return a set as an atom of `regex`, or else of RE2."""
    ranges = [(first, min(last, sys.maxunicode)) for first, last in chars.ranges if first <= sys.maxunicode]
    if not (chars.classes or ranges):
        return "." if chars.is_negated else r"[^\s\S]"
    if not (chars.classes or chars.is_negated) and len(ranges) == 1 and ranges[0][0] == ranges[0][1]:
        return _character(ranges[0][0], backtracks)
    if not backtracks and len(ranges) == 2 and {code for each in ranges for code in each} in _FOLDED_WIDELY:
        ranges.append((_SURROGATE, _SURROGATE))
    items = ["-".join([_character(code, backtracks) for code in dict.fromkeys(each)]) for each in ranges]
    items += [_class_items(name, chars.letters, backtracks, is_complement) for name, is_complement in chars.classes]
    return f"[{'^' * chars.is_negated}{''.join(items)}]"


def _character(code: int, backtracks: bool) -> str:
    return chr(code) if code < 128 and chr(code).isalnum() else f"\\U{code:08x}" if backtracks else f"\\x{{{code:x}}}"


@cache
def _class_items(name: str, letters: str, backtracks: bool, is_complement: bool) -> str:
    """Return a class, for use inside brackets."""
    items = (_OF_COLLATIONS[letters] if letters else _CLASSES)[name]
    items = f"[^{items}]" if is_complement else items
    if backtracks:
        return items
    # RE2 can neither subtract classes nor complement one among others.
    if "[" in items:
        return _written(_spans(items), backtracks=False)
    return _with_ranges(regex.sub(r"\\u(\w{4})", r"\\x{\1}", items), backtracks=False)


def _with_ranges(items: str, *, backtracks: bool) -> str:
    """Replace the properties in a class by their ranges."""
    return str(_PROPERTY.sub(lambda found: _written(_property_spans(found[1]), backtracks=backtracks), items))


def _written(spans: list[range], *, backtracks: bool) -> str:
    return "".join(["-".join([_character(code, backtracks) for code in dict.fromkeys((span[0], span[-1]))]) for span in spans])


def _spans(items: str) -> list[range]:
    """Return the code points of a class, which is in the syntax of `regex`."""
    text = _with_ranges(items, backtracks=True)
    named = [int(digits, 16) for digits in regex.findall(r"(?<=\\u)\w{4}|(?<=\\U)\w{8}", text)]
    # Between two edges all characters are alike, so one stands for them.
    edges = sorted({*range(257), *named, *[code + 1 for code in named], sys.maxunicode + 1})
    found = regex.finditer(f"[{text}]+", "".join(map(chr, edges[:-1])), regex.VERSION1)
    return [range(edges[each.start()], edges[each.end()]) for each in found]


@cache
def _property_spans(name: str) -> list[range]:
    return [*spans_of("L", "Nl"), *OTHER_LETTERS] if name == "Alphabetic" else spans_of(name)


@lru_cache(maxsize=1_024)
def tester(chars: Chars) -> Callable[[str], object]:
    """Return the function that tells whether a character is in a set."""
    if not chars.classes:
        return lambda char: any(first <= ord(char) <= last for first, last in chars.ranges) != chars.is_negated
    edges = [edge for span in _spans(set_text(chars, backtracks=True)) for edge in (span.start, span.stop)]
    return lambda char: bisect_right(edges, ord(char)) % 2


# ---- Corrections of the tables of `regex` ----


class Correction(NamedTuple):
    """Code points that have or lack a property in Unicode 14, unlike in `regex`."""

    name: str
    start: int
    stop: int
    has_property: bool


def corrections_for(text: str) -> set[Correction]:
    """Return the corrections that the characters of a text need."""
    return {each for char in set(text) for each in _corrections(char)}


@lru_cache(maxsize=65_536)
def _corrections(char: str) -> list[Correction]:
    own = category(char)
    span = run_around(char) if own == UNASSIGNED else range(ord(char), ord(char) + 1)
    right = {name: is_alphabetic(char) and own != "Nd" if name == "Alphabetic" else own.startswith(name) for name in _library_tests()}
    return [Correction(name, span.start, span.stop, has) for name, has in right.items() if has != bool(_library_tests()[name](char))]


@cache
def _library_tests() -> dict[str, Callable[[str], object]]:
    names = properties_in("".join([*_CLASSES.values(), *_OF_COLLATIONS[ICU].values()]))
    return {name: regex.compile(rf"\p{{{name}}}").match for name in sorted(names)}


def properties_in(pattern: str) -> set[str]:
    """Return the names of the properties that a pattern for `regex` uses."""
    return set(_PROPERTY.findall(pattern))


def corrected(pattern: str, corrections: set[Correction]) -> str:
    """Return a pattern for `regex` with corrections of its properties."""

    def of_property(found: Any) -> str:
        own = [each for each in sorted(corrections) if each.name == found[1]]
        removed, added = [
            _written([range(each.start, each.stop) for each in own if each.has_property is has], backtracks=True) for has in (False, True)
        ]
        return (f"[{found[0]}--[{removed}]]" if removed else str(found[0])) + added

    return str(_PROPERTY.sub(of_property, pattern))


# ---- Cases ----


def folded(text: str, letters: str) -> str:
    """Return a text in lower case."""
    return text.encode().lower().decode() if letters == ASCII else lower(text)


def both_cases(code: int, letters: str) -> tuple[tuple[int, int], ...]:
    """Return the lower and the upper case of a character, as ranges."""
    if code > (127 if letters == ASCII else _LAST_CASED):
        return ((code, code),)
    return tuple([(ord(case), ord(case)) for case in sorted({lower(chr(code)), upper(chr(code))})])


def other_cases(first: int, last: int, letters: str) -> list[tuple[int, int]]:
    """Return those cases of the characters in a range that lie outside it."""
    cased = range(128) if last < 128 or letters == ASCII else _cased()
    codes = cased[bisect_left(cased, first) : bisect_right(cased, last)]
    return [case for code in codes for case in both_cases(code, letters) if not first <= case[0] <= last]


@cache
def _cased() -> list[int]:
    """Return the characters that have another case."""
    return [code for span in spans_of("Lu", "Ll", "Lt", "Mn", "Nl", "So") for code in span if lower(chr(code)) != upper(chr(code))]
