"""A cursor over tokens, with which dsdb's own statements are parsed, and the syntax errors of all statements."""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TypeAlias

from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.passwords.hiding import without_passwords

TableName: TypeAlias = tuple[str, ...]
"""The parts of a dotted name, unquoted ones in lower case: (table,), (schema, table) or (database, schema, table)."""

NAME_MARK = "name$"
"""Prefix of function names and quoted names, so that sqlglot does not take them for words that it knows.  The final tree lacks it.
A name that begins with these letters gets the prefix too, and so keeps its own."""
TYPE_MARK = "type$"
"""Prefix of the types oid, regclass and so on before [], which sqlglot takes only after the names of other types."""
DESCENDING = "descending"
"""Key in the `meta` of the columns in PRIMARY KEY (…) that are in descending order."""


def word_set(text: str) -> frozenset[str]:
    """Return the words of a text."""
    return frozenset(text.split())


def syntax_error(token: Token, detail: str | None = None) -> SqlSyntaxError:
    """Return the error for a token that cannot stand in its place."""
    is_marked = token.token_type is not TokenType.STRING and len(token.text) > token.end + 1 - token.start
    text = token.text.removeprefix(NAME_MARK) if is_marked else token.text
    return SqlSyntaxError(f'syntax error at or near "{without_passwords(text)}"', detail=detail, position=token.start + 1)


@contextmanager
def hinting_at(syntax: str) -> Iterator[None]:
    """Add the form of a statement to the syntax errors of a block.  For dsdb's own statements, whose words users may not know."""
    try:
        yield
    except SqlSyntaxError as error:
        error.hint = error.hint or f"Write {syntax}."
        raise


_BEGINS_NAME = re.compile(r"[^\W\d]")


_QUOTES = {TokenType.IDENTIFIER: '"', **dict.fromkeys((TokenType.STRING, TokenType.BIT_STRING, TokenType.HEX_STRING), "'")}


def keyword(token: Token) -> str:
    """Return a token's text for comparison with keywords and signs: in upper case, but a literal or quoted name in its quotes.

    Compare only this, never `token.text`, or `'('` and `"using"` are taken for syntax.
    """
    quote = _QUOTES.get(token.token_type)
    return token.text.upper() if quote is None else f"{quote}{token.text}{quote}"


def keywords(tokens: Iterable[Token]) -> list[str]:
    """Return the `keyword` of each token."""
    return [keyword(token) for token in tokens]


class Words:
    """A cursor over the tokens of a statement.  It starts after the verb."""

    def __init__(self, tokens: list[Token]) -> None:
        self.tokens = tokens
        self.index = 1

    def peek(self) -> str:
        """Return the next word in upper case, a literal or quoted name in its quotes, or "" at the end."""
        return keyword(self.tokens[self.index]) if self.index < len(self.tokens) else ""

    def peek_value(self) -> str:
        """Return the next token in upper case and without quotes, or "" at the end: an option's value may be a word or a string."""
        return self.tokens[self.index].text.upper() if self.index < len(self.tokens) else ""

    def after(self, count: int) -> str:
        """Return the word that follows the next `count` words, as `peek` does."""
        at = self.index + count
        return keyword(self.tokens[at]) if at < len(self.tokens) else ""

    def take(self, *words: str) -> bool:
        """Step over these words if they come next.  Return whether they do."""
        following = keywords(self.tokens[self.index : self.index + len(words)])
        if following != list(words):
            return False
        self.index += len(words)
        return True

    def expect(self, *words: str) -> None:
        """Step over these words.  Raises SqlSyntaxError at the first one that differs."""
        for word in words:
            if not self.take(word):
                raise self.error()

    def error(self) -> SqlSyntaxError:
        """Return the syntax error for the next token."""
        if self.index < len(self.tokens):
            return syntax_error(self.tokens[self.index])
        return SqlSyntaxError("syntax error at end of input", position=self.tokens[-1].end + 2)

    def end(self) -> None:
        """Check that no token is left.  Raises SqlSyntaxError."""
        if self.index < len(self.tokens):
            raise self.error()

    def word(self) -> str:
        """Take a name, in lower case unless it is quoted."""
        if self.index >= len(self.tokens):
            raise self.error()
        token = self.tokens[self.index]
        is_quoted = token.token_type is TokenType.IDENTIFIER
        if not is_quoted and not _BEGINS_NAME.match(keyword(token)):
            raise self.error()
        self.index += 1
        return token.text if is_quoted else token.text.lower()

    def integer(self) -> int:
        """Take a number without sign or fraction, which may be in quotes."""
        if not self.peek_value().isdecimal():
            raise self.error()
        self.index += 1
        return int(self.tokens[self.index - 1].text)

    def string(self) -> str:
        """Take a string literal."""
        if self.index >= len(self.tokens) or self.tokens[self.index].token_type is not TokenType.STRING:
            raise self.error()
        self.index += 1
        return self.tokens[self.index - 1].text

    def parenthesized(self, sql: str) -> str:
        """Take parentheses, and return the text between them.  sql: the text that the tokens are of."""
        self.expect("(")
        begin, depth = self.index, 1
        while depth:
            if not self.peek():
                raise self.error()
            depth += {"(": 1, ")": -1}.get(self.peek(), 0)
            self.index += 1
        if self.index - begin < 2:
            self.index = begin
            raise self.error()
        return sql[self.tokens[begin].start : self.tokens[self.index - 2].end + 1]

    def name(self) -> TableName:
        """Take a dotted name."""
        parts = [self.word()]
        while self.take("."):
            parts.append(self.word())
        if len(parts) > 3:
            raise self.error()
        return tuple(parts)
