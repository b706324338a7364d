"""Blanks, digits and letter case as PostgreSQL's readers know them: only ASCII's.

Python's `strip()`, `split()`, `isdigit()`, `int()`, `lower()` and regular expressions know all of Unicode's.  With them, a no-break space
at the end of an array's item would be lost, and the Kelvin sign would be a `k`.  A house rule keeps them out of the readers.

Not here: the letters of users' own texts, as for `lower()` and patterns (`dsdb.sql.text.unicode`).
"""

import re

BLANKS = " \t\n\v\f\r"
"""White space that is allowed around a value."""
WORD_BLANKS = BLANKS + "\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2008\u2009\u200a\u2028\u2029\u205f\u3000"
"""White space between words, in text search and `ltxtquery`: that of the C library's iswspace(), which lacks the no-break spaces."""

split_at_blanks = re.compile(f"[^{BLANKS}]+").findall
"""Returns the words of a text."""


def or_non_ascii(members: str) -> str:
    """Return a regular expression's class of some ASCII characters and all others.  It is negated, because a range compiles slowly."""
    others = re.sub(f"[{members}]", "", bytes(range(128)).decode())
    return f"[^{re.escape(others)}]"


def is_digits(text: str) -> bool:
    """Tell whether a text has only the digits 0 to 9, and at least one."""
    return text.isascii() and text.isdigit()


def capped_int(text: str) -> int:
    """Read any number of digits, perhaps after a sign; `int()` refuses thousands.  Numbers beyond 10**40 are cut, and stay beyond it."""
    number = int(text.lstrip("+-").lstrip("0")[:42] or "0")
    return -number if text.startswith("-") else number


def ascii_lower(text: str) -> str:
    """Change A to Z to lower case."""
    return text.lower() if text.isascii() else text.encode(errors="surrogatepass").lower().decode(errors="surrogatepass")


def ascii_upper(text: str) -> str:
    """Change a to z to upper case."""
    return text.upper() if text.isascii() else text.encode(errors="surrogatepass").upper().decode(errors="surrogatepass")
