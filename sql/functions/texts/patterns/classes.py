"""Classes of characters such as `[:alpha:]`, as the C library has them for UTF-8, in the syntaxes of RE2 and of the library `regex`.

RE2 can neither subtract classes nor complement one among others.  There it gets the ranges that `regex` finds.
"""

import sys
from functools import cache

import numpy as np
import regex

from dsdb.sql.types.unicode_letters import ALPHABETIC

SHORT_NAMES = {"d": "digit", "s": "space", "w": "word"}
"""The classes of escapes such as `\\d`."""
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


def character(code: int, *, backtracks: bool) -> str:
    """Return the escape for a character."""
    return f"\\U{code:08x}" if backtracks else f"\\x{{{code:x}}}"


def class_items(name: str, *, backtracks: bool, is_complement: bool = False) -> str:
    """Return a class, for use inside brackets."""
    items = f"[^{_BACKTRACKING[name]}]" if is_complement else _BACKTRACKING[name]
    return items if backtracks else _ranges(items) if is_complement or name not in _LINEAR else _LINEAR[name]


@cache
def _ranges(items: str) -> str:
    everything = np.arange(sys.maxunicode + 1, dtype="<u4").tobytes().decode("utf-32-le", "surrogatepass")
    spans = [found.span() for found in regex.finditer(f"[{items}]+", everything, regex.VERSION1)]
    return "".join([f"{character(begin, backtracks=False)}-{character(end - 1, backtracks=False)}" for begin, end in spans])
