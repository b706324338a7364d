"""The options of regular expressions, and the older syntaxes that two of them choose."""

import re
from typing import Any, NamedTuple

from dsdb.sql.errors import InvalidParameterError


class Options(NamedTuple):
    """The options of a regular expression, such as "gi"."""

    is_global: bool = False
    ignores_case: bool = False
    excludes_newline: bool = False
    """`.` and `[^…]` do not match a newline."""
    is_by_line: bool = False
    """`^` and `$` match at the start and end of each line."""
    is_expanded: bool = False
    """Blanks and comments after `#` are no part of the pattern."""
    syntax: str = ""
    """The letter of another syntax than the advanced one: `q` for a literal text, `b` and `e` for POSIX's basic and extended ones."""
    letters: str = ""
    """What the collation takes for letters, digits and blanks: see `dsdb.sql.text.pattern_letters`."""


FLAGS: dict[str, dict[str, Any]] = {
    "i": {"ignores_case": True},
    "c": {"ignores_case": False},
    "s": {"excludes_newline": False, "is_by_line": False},
    "n": {"excludes_newline": True, "is_by_line": True},
    "m": {"excludes_newline": True, "is_by_line": True},
    "p": {"excludes_newline": True, "is_by_line": False},
    "w": {"excludes_newline": False, "is_by_line": True},
    "x": {"is_expanded": True},
    "t": {"is_expanded": False},
    **{letter: {"syntax": letter} for letter in "beq"},
}
"""The letters that can begin a pattern, as in `(?i)`."""
# As an argument, "e" chooses the basic syntax in PostgreSQL.
_ARGUMENT_FLAGS = FLAGS | {"g": {"is_global": True}, "e": FLAGS["b"]}

_TOKEN = re.compile(r"\[\^?\]?(?:\[([:.=]).*?\1\]|[^]])*\]|\\.|.", re.DOTALL)
_BASIC = {r"\(": "(", r"\)": ")", r"\{": "{", r"\}": "}", r"\<": r"\m", r"\>": r"\M"}
_BASIC |= {sign: f"\\{sign}" for sign in "|+?(){}"} | {f"\\{digit}": f"(?:\\{digit})" for digit in "123456789"}


def read_options(letters: str) -> Options:
    """Parse options such as "gi".  Raises InvalidParameterError."""
    options = Options()
    for letter in letters:
        if letter not in _ARGUMENT_FLAGS:
            raise InvalidParameterError(f'invalid regular expression option: "{letter}"')
        options = options._replace(**_ARGUMENT_FLAGS[letter])
    return options


def single_options(letters: str, function: str) -> Options:
    """Parse the options of a function for which "g" has no meaning."""
    options = read_options(letters)
    if options.is_global:
        raise InvalidParameterError(f'{function}() does not support the "global" option')
    return options


def in_advanced_syntax(pattern: str, *, is_basic: bool) -> str:
    """Translate a pattern of POSIX's basic or extended syntax."""
    tokens = [found[0] for found in _TOKEN.finditer(pattern)]
    parts = ["("]
    for token, after in zip(tokens, [*tokens[1:], r"\)"]):
        is_plain = {"^": parts[-1] != "(", "$": after != r"\)", "*": parts[-1] in ("(", "^")}
        if is_basic and (token in _BASIC or is_plain.get(token)):
            parts.append(_BASIC.get(token, f"\\{token}"))
        elif token[0] == "[":
            parts.append(token.replace("\\", "\\\\"))
        else:
            parts.append(token[1] if token[0] == "\\" and token[1:].isascii() and token[1:].isalnum() else token)
    return "".join(parts[1:])
