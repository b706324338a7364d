"""Keeps sqlglot from blocking other threads while it reads a long text.

sqlglot's tokenizer and parser are compiled and do not release the GIL: a list of 20,000 values would stop all threads for half a second.
So `tokenize` passes a long text to the tokenizer in pieces, and the parser calls a Python function at each constant, where the
interpreter can switch threads.

Invariants:
- The tokens equal those of the whole text, except that `line` is 1 and `col` is the offset in the text.
- Pieces end after a comma, a parenthesis, a literal, AND, OR or THEN, unless the text has none of these for a very long way.
"""

import re
from collections.abc import Callable
from typing import Any, ClassVar

from sqlglot.dialects.dialect import Dialect
from sqlglot.dialects.postgres import Postgres
from sqlglot.errors import TokenError
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.text_limits import check_token_count

STAND_IN = "`"
"""Takes the place of a literal or quoted name while sqlglot reads the text.  It is always a token by itself."""
PIECE_CHARS = 4_096
"""Length of a piece, which the tokenizer reads in some milliseconds."""
PIECE_CHARS_MAX = 16 * PIECE_CHARS

_DIALECT = Dialect.get_or_raise("postgres")
_PIECE_END = re.compile(rf"[,(){STAND_IN}]|(?<![\w$])(?:AND|OR|THEN)(?=\s)", re.IGNORECASE)
"""Matches the words after which a piece can end.  No multi-word keyword starts with these words."""
_BLANK = re.compile(r"\s")
_BLANKS = re.compile(r"\s*+")


class _Tokenizer(Postgres.Tokenizer):
    """Reads a text without quotes and comments."""

    # sqlglot would return all that follows SHOW, EXPLAIN and some other verbs as one string.
    COMMANDS: ClassVar[set[TokenType]] = set()
    # `$` and `?` are parameters whatever follows them: in `$1,$2` and `?::int`, for example.
    HEREDOC_STRINGS: ClassVar[list[str | tuple[str, str]]] = []
    SINGLE_TOKENS: ClassVar[dict[str, TokenType]] = {**Postgres.Tokenizer.SINGLE_TOKENS, "$": TokenType.PARAMETER}
    KEYWORDS: ClassVar[dict[str, TokenType]] = {word: kind for word, kind in Postgres.Tokenizer.KEYWORDS.items() if "?" not in word}


def tokenize(text: str) -> list[Token]:
    """Split a text without quotes and comments into tokens.  Raises TokenError, and as `check_token_count` does."""
    if "{#" in text:
        raise TokenError("sqlglot would skip what follows, as a comment of a template")
    tokenizer = _Tokenizer(_DIALECT)
    if len(text) <= 2 * PIECE_CHARS:
        return tokenizer.tokenize(text)
    tokens: list[Token] = []
    begin = 0
    while begin < len(text):
        last = min(begin + PIECE_CHARS_MAX, len(text))
        found = _PIECE_END.search(text, begin + PIECE_CHARS, last) or (last < len(text) and _BLANK.search(text, last - PIECE_CHARS, last))
        end = found.end() if found else last
        for token in tokenizer.tokenize(text[begin:end].rstrip(" ")):
            start = token.start + begin
            tokens.append(Token(token.token_type, token.text, 1, start, start, token.end + begin))
        check_token_count(len(tokens))
        # Long literals and the rows of VALUES have left blanks.
        blanks = _BLANKS.match(text, end)
        begin = blanks.end() if blanks else end
    return tokens


def _called_from_python(parse: Callable[..., Any]) -> Callable[..., Any]:
    def parsed(*arguments: Any) -> Any:
        return parse(*arguments)

    return parsed


def _wrap_constant_parsers() -> None:
    """Make the parser call a Python function at each constant and parameter.  The compiled class has no other hook than its tables."""
    parser = _DIALECT.parser_class
    for table, kinds in (
        (parser.PRIMARY_PARSERS, (TokenType.NUMBER, TokenType.STRING)),
        (parser.PLACEHOLDER_PARSERS, (TokenType.PARAMETER,)),
    ):
        for kind in kinds:
            table[kind] = _called_from_python(table[kind])


_wrap_constant_parsers()
