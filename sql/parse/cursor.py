"""The parser's cursor over the tokens of one statement: keywords, names by their class of keywords, lists and syntax errors.

Not here: the nodes of trees (`dsdb.sql.parse.dialect`).  Clients parse COPY with a cursor, and must not load sqlglot for it.
"""

import difflib
from collections.abc import Callable, Container
from typing import TypeAlias

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.tokenizer import Token, TokenKind, check_depth
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.text.characters import ascii_upper, is_digits
from dsdb.sql.text.keywords import FUNCTION_NAMES, RESERVED, TOLERATED, word_set
from dsdb.sql.text.unicode import folded_name

TableName: TypeAlias = tuple[str, ...]
"""The parts of a dotted name, unquoted ones in lower case: (table,), (schema, table) or (database, schema, table)."""

NO_OPTIONAL_NAME = RESERVED | FUNCTION_NAMES
"""The words that PostgreSQL does not take for a column or table.  They decide whether an optional name is there."""
NO_NAME = NO_OPTIONAL_NAME - TOLERATED
"""Lenient: the words that are no column or table even where the grammar demands one."""
NO_FUNCTION = RESERVED - TOLERATED
"""Lenient: the same for functions, types, roles and options."""
SWITCHES = {"TRUE": True, "ON": True, "1": True, "FALSE": False, "OFF": False, "0": False}
"""The values of a Boolean option."""

_LOOKAHEAD_MAX = 8
_SHOWN_CHARS_MAX = 200
_WORD, _QUOTED = TokenKind.WORD, TokenKind.QUOTED_NAME
_AFTER_LIST = word_set(") ] FROM WHERE HAVING UNION INTERSECT EXCEPT FETCH FOR ON RETURNING")
_OFTEN_MISSPELLED = word_set(
    "SELECT DISTINCT FROM WHERE GROUP ORDER BY HAVING LIMIT OFFSET JOIN LEFT RIGHT FULL INNER OUTER CROSS USING UNION INTERSECT EXCEPT "
    "INSERT INTO VALUES UPDATE SET DELETE RETURNING CONFLICT CREATE TABLE INDEX COLUMN PRIMARY FOREIGN UNIQUE REFERENCES CONSTRAINT "
    "DEFAULT CHECK NULL BETWEEN LIKE EXISTS CASE WHEN THEN ELSE DESC WITH PARTITION"
)
_SIMILARITY_MIN = 0.75
"""Least ratio of equal letters for a hint: FORM and FROM have it."""


class Cursor:
    """A place in the tokens of a statement.  Methods that take something raise SqlSyntaxError if it does not come next."""

    def __init__(self, tokens: list[Token], sql: str, *, is_stored: bool = False) -> None:
        self.sql = sql
        """The text that the offsets of the tokens refer to."""
        self.tokens = tokens
        self.words = [token.word for token in tokens] + [""] * _LOOKAHEAD_MAX
        """The word of each token, and then empty ones."""
        self.index = 0
        """The place of the next token."""
        self.is_stored = is_stored
        """Read the text as released versions did, which stored some definitions as they were written: with a comma too many, without a
        keyword, or with clauses out of order."""
        check_depth(tokens)

    # ---- Keywords and signs ----

    def peek(self) -> str:
        """Return the next word in upper case, a literal or quoted name in its quotes, or "" at the end."""
        return self.words[self.index]

    def after(self, count: int) -> str:
        """Return the word that follows the next `count` words, as `peek` does."""
        at = self.index + count
        return self.words[at] if at < len(self.words) else ""

    def peek_value(self) -> str:
        """Return the next token in upper case and without quotes, or "" at the end: an option's value may be a word or a string."""
        return ascii_upper(self.tokens[self.index].text) if self.peek() else ""

    def kind(self, ahead: int = 0) -> TokenKind | None:
        """Return the kind of the next token, or of a later one; None at the end."""
        at = self.index + ahead
        return self.tokens[at].kind if at < len(self.tokens) else None

    def is_at(self, *words: str) -> bool:
        """Tell whether these words come next."""
        at = self.index
        return self.words[at] == words[0] and tuple(self.words[at : at + len(words)]) == words

    def take(self, *words: str) -> bool:
        """Step over these words if they come next.  Return whether they do."""
        if self.words[self.index] != words[0] or (len(words) > 1 and not self.is_at(*words)):
            return False
        self.index += len(words)
        return True

    def take_one(self, *choices: str) -> str:
        """Step over the next word if it is one of these, and return it; otherwise return ""."""
        word = self.words[self.index]
        if word not in choices:
            return ""
        self.index += 1
        return word

    def expect(self, *words: str) -> None:
        """Take these words."""
        for word in words:
            if self.words[self.index] != word:
                raise self.error()
            self.index += 1

    def expect_unless_stored(self, word: str) -> None:
        """Take a word that released versions did not insist on."""
        if not self.take(word) and not self.is_stored:
            raise self.error()

    def expect_one(self, *choices: str) -> str:
        """Take one of these words, and return it."""
        if not (word := self.take_one(*choices)):
            raise self.error()
        return word

    def end(self) -> None:
        """Check that no token is left."""
        if self.index < len(self.tokens):
            raise self.error()

    # ---- Names and constants ----

    def is_name(self, excluded: Container[str] = NO_OPTIONAL_NAME, ahead: int = 0) -> bool:
        """Tell whether the next token, or a later one, is a quoted name or a word other than some keywords."""
        at = self.index + ahead
        kind = self.tokens[at].kind if at < len(self.tokens) else None
        return kind is _QUOTED or (kind is _WORD and self.words[at] not in excluded)

    def word(self, excluded: Container[str] = ()) -> str:
        """Take a name other than some keywords, in lower case unless it is quoted."""
        if not self.is_name(excluded):
            raise self.error()
        token = self.tokens[self.index]
        self.index += 1
        return token.text if token.kind is _QUOTED else folded_name(token.text)

    def name(self, excluded: Container[str] = NO_NAME) -> TableName:
        """Take a name of up to three parts.  Any word may follow a dot."""
        parts = [self.word(excluded)]
        while len(parts) < 3 and self.take("."):
            parts.append(self.word())
        return tuple(parts)

    def columns(self) -> tuple[str, ...]:
        """Take `[(column, …)]`."""
        return tuple(self.wrapped_list(self.word)) if self.peek() == "(" else ()

    def integer(self) -> int:
        """Take a number without sign or fraction, which may be in quotes."""
        if not is_digits(self.peek_value()):
            raise self.error()
        self.index += 1
        return int(self.tokens[self.index - 1].text)

    def string(self) -> str:
        """Take a string literal."""
        if self.kind() is not TokenKind.STRING:
            raise self.error()
        self.index += 1
        return self.tokens[self.index - 1].text

    # ---- Lists ----

    def listed[T](self, item: Callable[[], T], *, may_end_in_comma: bool = False) -> list[T]:
        """Take one or more items with commas between them.  may_end_in_comma: as released versions allowed, though not before `)`."""
        if self.is_stored:
            self.take(",")
        items = [item()]
        while self.words[self.index] == ",":
            self.index += 1
            if self.is_after_stored_list() if self.is_stored else may_end_in_comma and self.peek() != ")" and self._is_after_list():
                break
            items.append(item())
        return items

    def is_after_stored_list(self) -> bool:
        """Tell whether a list in a stored text has ended although a comma came last.  Step over further commas."""
        while self.is_stored and self.peek() == ",":
            self.index += 1
        return self.is_stored and self._is_after_list()

    def _is_after_list(self) -> bool:
        word = self.peek()
        if self.after(1) == "=":
            return False  # a keyword as the name of a column
        return not word or word in _AFTER_LIST or self.after(1) == "BY" or (word in ("LIMIT", "OFFSET") and self.after(1).isdigit())

    def wrapped[T](self, item: Callable[[], T]) -> T:
        """Take an item in parentheses."""
        self.expect("(")
        found = item()
        self.expect(")")
        return found

    def wrapped_list[T](self, item: Callable[[], T]) -> list[T]:
        """Take one or more items in parentheses."""
        self.expect("(")
        items = self.listed(item)
        self.expect(")")
        return items

    # ---- Places and errors ----

    def position(self) -> int:
        """Return the position of the next token for an error, counted in characters from 1."""
        if self.index < len(self.tokens):
            return self.tokens[self.index].start + 1
        return self.tokens[-1].end + 2 if self.tokens else 1

    def text_from(self, begin: int) -> str:
        """Return the text from the token at an index to the last one taken."""
        return self.sql[self.tokens[begin].start : self.tokens[self.index - 1].end + 1]

    def error(self, detail: str | None = None) -> SqlSyntaxError:
        """Return the syntax error for the next token, with a hint if this one or the one before it resembles a keyword."""
        if self.index >= len(self.tokens):
            return SqlSyntaxError("syntax error at end of input", position=self.position())
        text, quote = without_passwords(self.tokens[self.index].text)[:_SHOWN_CHARS_MAX], "'" * (self.kind() is TokenKind.STRING)
        message = f'syntax error at or near "{quote}{text}{quote}"'
        for word in (self.peek(), self.words[self.index - 1]):
            # A plural such as "orders" is a name.
            is_unknown = (
                word.isalpha()
                and word not in _OFTEN_MISSPELLED
                and word.removesuffix("S") not in _OFTEN_MISSPELLED
                and word not in NO_OPTIONAL_NAME
            )
            if is_unknown and (close := difflib.get_close_matches(word, _OFTEN_MISSPELLED, 1, _SIMILARITY_MIN)):
                return SqlSyntaxError(message, detail=detail, hint=f"did you mean {close[0]}?", position=self.position())
        return SqlSyntaxError(message, detail=detail, position=self.position())


def repeated_option(position: int | None = None) -> SqlSyntaxError:
    """Return the error for an option that a statement has twice."""
    return SqlSyntaxError("conflicting or redundant options", position=position)
