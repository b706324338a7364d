"""Keeps the meaning of the escape strings that version 0.1.0 stored in views, policies, defaults and checks.

That version took `E'\\u0e9'` for `u0e9` and `E'\\xff'` for `ÿ`, which are errors in a statement, and printed a vertical tab as `e'\\v'`.
"""

import re

from dsdb.sql.errors import SqlError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.text.scanner import Part, replaced, unquoted

_ESCAPE = re.compile(r"(?:\\[0-7]{1,3}|\\x[0-9a-fA-F]{1,2})+|(?:\\u[0-9a-fA-F]{4}|\\U[0-9a-fA-F]{8})+|\\.|''", re.DOTALL)


def with_stored_escapes(text: str) -> str:
    """Return a stored text with plain literals in place of its escape strings.  All other words keep their offsets."""

    def plain(part: Part) -> str:
        literal = text[part.start : part.end]
        if part.prefix != "E" or part.reopening:
            return literal
        value = "".join([_ESCAPE.sub(lambda found: _value(found[0], literal[0]), text[start:end]) for start, end in part.bodies])
        return quoted_text(value).rjust(len(literal))

    return replaced(text, plain) if "\\" in text else text


def _value(escapes: str, prefix: str) -> str:
    if escapes == "\\v" and prefix == "e":
        return "\v"
    try:
        return unquoted(f"E'{escapes}'")
    except SqlError:
        if escapes[1] in "uU":
            return escapes.replace("\\", "")
        return "".join([chr(int(digits[1:], 16) if digits[0] == "x" else int(digits, 8) & 0xFF) for digits in escapes.split("\\")[1:]])
