"""Converts SQL texts for sessions with standard_conforming_strings = off, in which a backslash in '…' begins an escape.

    from the client    'it\\'s'   ─▶   E'it\\'s'
    to the client      'a\\d'     ─▶   'a\\\\d'

Invariants:
- A text is converted before anything else reads it.  So parsers, caches and stored definitions never depend on the setting.
"""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.text.scanner import Kind, Part, escape_string_at, first_part, replaced

STANDARD_STRINGS = "standard_conforming_strings"


def to_standard(text: str) -> str:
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


def body_to_standard(body: str, language: str, setting: str) -> str:
    """Convert the body of a routine that is defined under a value of the setting.  Raises as `to_standard` does."""
    return to_standard(body) if setting == "off" and language in ("sql", "plpgsql") else body
