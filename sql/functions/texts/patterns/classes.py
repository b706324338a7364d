"""Sets of characters, in the syntaxes of RE2 and of the library `regex`: classes such as `[:alpha:]`, and the cases of letters.

The collation decides on both (`Options.letters`).  RE2 can neither subtract classes nor complement one among others.  There it gets the
ranges that `regex` finds.
"""

import sys
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from functools import cache, lru_cache

import numpy as np
import regex

from dsdb.sql.functions.texts.patterns.nodes import Chars
from dsdb.sql.text.pattern_letters import ASCII, ICU
from dsdb.sql.types.builtin.strings import lower, upper
from dsdb.sql.types.unicode_letters import ALPHABETIC

SHORT_NAMES = {"d": "digit", "s": "space", "w": "word", "D": "digit", "S": "space", "W": "word"}
"""The classes of escapes such as `\\d`.  A capital stands for the complement."""
_SURROGATE = 0xD800
_LAST_CASED = 0x1E943
_FOLDED_WIDELY = [{ord(letter.lower()), ord(letter)} for letter in "KS"]
"""RE2 takes the set of such a letter's two cases for a letter whose case is ignored, and may add the Kelvin sign or the long s to it."""
_COMMON = {
    "upper": r"\p{Lu}\p{Lt}\x{2160}-\x{216f}\x{24b6}-\x{24cf}",
    "lower": r"\p{Ll}\p{Lt}\x{2170}-\x{217f}\x{24d0}-\x{24e9}",
    "space": r"\t-\r \x{1680}\x{2000}-\x{2006}\x{2008}-\x{200a}\x{2028}\x{2029}\x{205f}\x{3000}",
    "blank": r" \t",
    "digit": "0-9",
    "xdigit": "0-9A-Fa-f",
    "cntrl": r"\x01-\x1f\x7f-\x9f",
    "ascii": r"\x01-\x7f",
    "print": r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{Cf}\p{Co}\p{Zs}",
    "graph": r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{Cf}\p{Co}\xa0\x{2007}\x{202f}",
}
_LINEAR = _COMMON | {"alpha": ALPHABETIC, "alnum": ALPHABETIC + "0-9", "word": ALPHABETIC + "0-9_"}
_ALNUM = r"\p{Alphabetic}\p{Nd}"
_BACKTRACKING = {name: regex.sub(r"\\x\{(\w+)\}", r"\\u\1", items) for name, items in _COMMON.items()}
_BACKTRACKING |= {
    "alpha": f"[[{_ALNUM}]--[0-9]]",
    "alnum": _ALNUM,
    "word": f"{_ALNUM}_",
    "punct": f"[[{_BACKTRACKING['graph']}]--[{_ALNUM}]]",
}
NAMES = frozenset(_BACKTRACKING)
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
"""The classes of other collations, alike in both syntaxes."""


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


def _class_items(name: str, letters: str, backtracks: bool, is_complement: bool) -> str:
    """Return a class, for use inside brackets."""
    items, linear = (_OF_COLLATIONS[letters][name],) * 2 if letters else (_BACKTRACKING[name], _LINEAR.get(name, ""))
    items = f"[^{items}]" if is_complement else items
    return items if backtracks else linear if linear and not is_complement else _ranges(items)


@cache
def _ranges(items: str) -> str:
    everything = np.arange(sys.maxunicode + 1, dtype="<u4").tobytes().decode("utf-32-le", "surrogatepass")
    spans = [found.span() for found in regex.finditer(f"[{items}]+", everything, regex.VERSION1)]
    return "".join([f"{_character(begin, False)}-{_character(end - 1, False)}" for begin, end in spans])


@lru_cache(maxsize=1_024)
def tester(chars: Chars) -> Callable[[str], object]:
    """Return the function that tells whether a character is in a set."""
    if not chars.classes:
        return lambda char: any(first <= ord(char) <= last for first, last in chars.ranges) != chars.is_negated
    test: Callable[[str], object] = regex.compile(set_text(chars, backtracks=True), regex.VERSION1, cache_pattern=False).match
    return test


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
    everything = np.arange(_LAST_CASED + 1, dtype="<u4").tobytes().decode("utf-32-le", "surrogatepass")
    return list(map(ord, regex.findall(r"\p{Changes_When_Casemapped}", everything)))
