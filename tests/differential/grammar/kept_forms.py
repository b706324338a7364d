"""The forms that PostgreSQL refuses and dsdb keeps, as the manual lists them, each with PostgreSQL's spelling.

A form excuses a statement only if PostgreSQL parses the statement once that form is replaced.
"""

import re
from collections.abc import Iterator

_FORMS = (
    (r"\bIN \( \)", "IN (NULL)"),
    (r"(?<!ARRAY )\[", "ARRAY ["),
    (r"\?", "$1"),
)
"""Patterns over tokens with single blanks between them, and their replacements."""


def in_postgres_forms(text: str) -> Iterator[str]:
    """Yield the text with one of these forms replaced, for each that it has."""
    for pattern, replacement in _FORMS:
        for found in re.finditer(pattern, text, re.IGNORECASE):
            yield text[: found.start()] + found.expand(replacement) + text[found.end() :]
