"""Parses the statements that only collations have, and the names after COLLATE.

    CREATE COLLATION [IF NOT EXISTS] name (option [= value], …) | FROM other        ALTER COLLATION name REFRESH VERSION

sqlglot would take `COLLATE s.name` for a column, or not at all.  So it gets the dotted name as one, with NUL between the parts.
"""

from collections.abc import Sequence

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.word_reader import TableName, Words, keywords

_SEPARATOR = "\0"


class CollationStatement(Definition, frozen=True, kw_only=True):
    """One of them.  options: by their names in lower case; source: the name after FROM."""

    name: TableName
    is_refresh: bool = False
    if_not_exists: bool = False
    options: tuple[tuple[str, str], ...] = ()
    source: TableName | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER COLLATION" if self.is_refresh else "CREATE COLLATION"


def parse_collation(words: Words, verb: str) -> CollationStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    is_refresh = verb == "ALTER" and "REFRESH" in (words.after(2), words.after(4))
    if not (verb == "CREATE" or is_refresh) or not words.take("COLLATION"):
        return None
    if_not_exists, name = not is_refresh and words.take("IF", "NOT", "EXISTS"), words.name()
    if is_refresh:
        words.expect("REFRESH", "VERSION")
    source = words.name() if not is_refresh and words.take("FROM") else None
    options = () if is_refresh or source is not None else _options(words)
    words.end()
    return CollationStatement(name=name, is_refresh=is_refresh, if_not_exists=if_not_exists, options=options, source=source)


def _options(words: Words) -> tuple[tuple[str, str], ...]:
    words.expect("(")
    options: dict[str, str] = {}
    while not options or words.take(","):
        name, value = words.word(), "true"
        if name in options:
            raise SqlSyntaxError("conflicting or redundant options")
        if words.take("="):
            token = words.tokens[words.index] if words.peek() else None
            if token is None:
                raise words.error()
            value = token.text if token.token_type in (TokenType.STRING, TokenType.IDENTIFIER) else token.text.lower()
            words.index += 1
        options[name] = value
    words.expect(")")
    return tuple(options.items())


def join_collation_names(tokens: list[Token]) -> list[Token]:
    """Make one quoted name of the dotted name after each COLLATE, and a call of COLLATION FOR.  Raises SqlSyntaxError."""
    for at in reversed([at for at, token in enumerate(tokens) if token.token_type is TokenType.FOR]):
        if at and keywords(tokens[at - 1 : at + 2]) == ["COLLATION", "FOR", "("]:
            first = tokens[at - 1]
            tokens = [
                *tokens[: at - 1],
                Token(TokenType.VAR, "pg_collation_for", first.line, first.col, first.start, first.end),
                *tokens[at + 1 :],
            ]
    for at in reversed([at for at, token in enumerate(tokens[:-1]) if token.token_type is TokenType.COLLATE]):
        if at and tokens[at - 1].token_type not in (TokenType.DOT, TokenType.ALIAS):
            words, first = Words(tokens), tokens[at + 1]
            words.index = at + 1
            name = _SEPARATOR.join(words.name())
            joined = Token(TokenType.IDENTIFIER, name, first.line, first.col, first.start, tokens[words.index - 1].end)
            tokens = [*tokens[: at + 1], joined, *tokens[words.index :]]
    return tokens


def collation_parts(name: exp.Expr) -> TableName:
    """Return the dotted name that follows COLLATE in a tree."""
    return tuple(name.name.split(_SEPARATOR))


def collation_node(parts: Sequence[str]) -> exp.Expr:
    """Undo `collation_parts`."""
    return exp.Identifier(this=_SEPARATOR.join(parts), quoted=True)
