"""Hides passwords in texts that are kept or shown: in lists of statements, logs, errors and histories."""

import re

from dsdb.sql.scanner import Kind, after_comments, part_at

_KEYWORD = re.compile(r"\bpassword", re.IGNORECASE)
_URL = re.compile(r"(//[^\s/:@'\"]*:)[^\s/'\"]*@")


def without_passwords(text: str) -> str:
    """Replace each password in statements and URLs by stars."""
    return _URL.sub(r"\1****@", _without_clauses(text))


def _without_clauses(text: str) -> str:
    """Hide the literals after PASSWORD.  The word counts within quotes too, because a message may quote a statement or a part of it."""
    pieces: list[str] = []
    kept = at = 0
    while (found := _KEYWORD.search(text, at)) is not None:
        at = found.end()
        while (part := part_at(text, after_comments(text, at))) is not None and part.kind is Kind.STRING:
            at = part.end
        if at > found.end():
            pieces += (text[kept : found.end()], " '****'")
            kept = at
    return "".join([*pieces, text[kept:]])
