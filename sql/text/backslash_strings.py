"""Converts SQL texts for sessions that read backslashes in strings otherwise than the parser.

With standard_conforming_strings = off, a backslash in '…' begins an escape.  As PostgreSQL 18, E'\\v' is a vertical tab.

    from the client    'it\\'s'   ─▶   E'it\\'s'
    to the client      'a\\d'     ─▶   'a\\\\d'

Invariants:
- A text is converted before anything else reads it.  So parsers, caches and stored definitions never depend on the settings.
"""

import re
from typing import NamedTuple

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.text.scanner import Kind, Part, escape_string_at, first_part, replaced

STANDARD_STRINGS = "standard_conforming_strings"
VERTICAL_TAB = "\\v"
"""Most texts lack this escape, and so need no conversion as 18."""
_ESCAPE = re.compile(r"\\.", re.DOTALL)


class StringRules(NamedTuple):
    """How a session reads strings.  is_standard: standard_conforming_strings; has_vertical_tab: as in `PostgresVersion`."""

    is_standard: bool
    has_vertical_tab: bool

    def converted(self, text: str) -> str:
        """Return a text that means under all rules what a text means under these.  Raises FeatureNotSupportedError."""
        text = text if self.is_standard else _to_standard(text)
        return _with_vertical_tabs(text) if self.has_vertical_tab and VERTICAL_TAB in text else text

    def converted_body(self, body: str, language: str) -> str:
        """Convert the body of a routine, if its language has SQL's strings.  Raises FeatureNotSupportedError."""
        return self.converted(body) if language in ("sql", "plpgsql") else body


def _with_vertical_tabs(text: str) -> str:
    """Put the character itself after the backslash of each such escape.  That keeps all offsets."""

    def of_part(part: Part) -> str:
        written = text[part.start : part.end]
        return _ESCAPE.sub(lambda found: "\\\v" if found[0] == VERTICAL_TAB else found[0], written) if part.prefix == "E" else written

    return replaced(text, of_part)


def _to_standard(text: str) -> str:
    """Return a text that means under either setting what a text means under `off`.  Raises FeatureNotSupportedError."""
    pieces, copied, at = list[str](), 0, 0
    while (part := first_part(text, at)) is not None:
        at = part.end
        if part.kind is Kind.STRING and part.prefix == "U&":
            detail = f"Such constants cannot be used while {STANDARD_STRINGS} is off."
            raise FeatureNotSupportedError("unsafe use of string constant with Unicode escapes", detail=detail, position=part.start + 1)
        if part.kind is Kind.STRING and part.prefix in ("", "N") and text.find("\\", part.start, part.end) >= 0:
            quote = part.start + len(part.prefix)
            # The blank keeps the E apart from a word before it.
            pieces += (text[copied : part.start], " bpchar E" if part.prefix else "E" if text[quote - 1] in " (," else " E")
            copied, at = quote, escape_string_at(text, quote).end
    return "".join([*pieces, text[copied:]])


def from_standard(text: str) -> str:
    """Return a text that means under `off` what a text means under `on`."""

    def doubled(part: Part) -> str:
        written = text[part.start : part.end]
        return written.replace("\\", "\\\\") if part.kind is Kind.STRING and not part.prefix else written

    return replaced(text, doubled)
