"""Notes in a regular expression which letters its collation has: those of ASCII, those of ICU, or "" for the C library's in UTF-8."""

import re

ASCII, ICU = "A", "I"
_LETTERS_MARK = "(?#\ufdd0"
"""Begins the comment that names `Options.letters` at the end of a pattern.  U+FDD0 is no character, so users do not write it."""
_MAY_NEED_LETTERS = re.compile(r"\\|\[:|[^\x00-\x7f]")


def with_letters(pattern: str, letters: str) -> str:
    """Return a pattern that tells every function the letters of its collation.  Nodes of older versions see a comment."""
    return f"{pattern}{_LETTERS_MARK}{letters})" if _MAY_NEED_LETTERS.search(pattern) else pattern


def without_letters(pattern: str) -> tuple[str, str]:
    """Undo `with_letters`."""
    own, mark, letters = pattern.rpartition(_LETTERS_MARK)
    return (own, letters[0]) if mark and letters in (f"{ASCII})", f"{ICU})") else (pattern, "")
