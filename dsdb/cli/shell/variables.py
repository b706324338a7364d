"""The shell's variables: \\set NAME VALUE, and :name, :'name' or :"name" in statements."""

import re

from dsdb.sql.text.scanner import MASKED_STRING, substituted, written

_USE = re.compile(rf"""::|:(?:[A-Za-z_]\w*|{MASKED_STRING}|"#+")""")
"""In a masked text: a cast, which stays as it is, or the use of a variable."""


def fill_in(sql: str, variables: dict[str, str]) -> str:
    """Replace the variables in a statement by their values.  What looks like an unknown variable stays, as in psql."""
    if not variables or ":" not in sql:
        return sql

    def value(found: re.Match[str]) -> str | None:
        name = written(sql, found)[1:]
        quote = name[0] if name[0] in "'\"" else ""
        text = variables.get(name[1:-1] if quote else name)
        return quote + text.replace(quote, quote * 2) + quote if quote and text is not None else text

    return substituted(_USE, sql, value)
