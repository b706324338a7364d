"""Splits a text into tokens by PostgreSQL's rules, and the tokens into statements.

Invariants:
- Each word without quotes is one VAR token, keyword or not: the parser decides.  Comments leave no trace.
- The text of a STRING or IDENTIFIER (a quoted name) is its value, and that of a NUMBER is decimal, without underscores.
- `?` is always a token by itself, because only the parser can tell the parameter from the operators that contain it.

Not here: the forms of quotes and comments (`dsdb.sql.text.scanner`).
"""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

import sqlglot
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import NumericOutOfRangeError, SqlSyntaxError
from dsdb.sql.parse.text_limits import EXPONENT_MAX, NUMBER_CHARS_MAX, check_token_count
from dsdb.sql.text.scanner import Kind, Part, check_closed, part_at, value_of
from dsdb.sql.types.sql_type import BIT
from dsdb.sql.types.text_format import parse_text

_TOKENS_BETWEEN_CHECKS = 2_000
_LETTER = r"[^\x00-@\[-^`{-\x7f\s]"
_IN_WORD = r"[^\x00-#%-/:-@\[-^`{-\x7f\s]"
_DIGITS = r"[0-9]++(?:_[0-9]++)*"
_TOKEN = re.compile(
    rf"""\s*+(?:
      (?P<word>(?![eEnNbBxX]'|[uU]&['"]){_LETTER}{_IN_WORD}*+)
    | (?P<sign>[(),;\[\]?]|\.(?![0-9])|:[:=]?)
    | (?P<integer>[0-9]{{1,30}}+(?!{_IN_WORD}|\.))
    | (?P<name>"[^"]++"(?!"))
    | (?P<string>'[^']*+'(?!\s*+['-]))
    | (?P<operator>(?:[+*<>=~!@\#%^&|`]|-(?!-)|/(?!\*)){{1,63}})
    | (?P<number>0[xX](?:_?[0-9a-fA-F])+|0[oO](?:_?[0-7])+|0[bB](?:_?[01])+
        |(?:{_DIGITS}(?:\.(?:{_DIGITS})?)?|\.{_DIGITS})(?:[eE](?P<exponent>[+-]?{_DIGITS}))?)
    | (?P<parameter>\$[0-9]++)
    | (?P<other>.))""",
    re.VERBOSE,
)
"""Matches the next token.  Quotes other than the simplest, and comments, begin with an `other`."""
_JUNK = re.compile(rf"(?:{_IN_WORD}|\.){{1,80}}")
_SIGNS = {**sqlglot.Tokenizer.SINGLE_TOKENS, "::": TokenType.DCOLON, ":=": TokenType.COLON_EQ}
_KINDS = {"word": TokenType.VAR, "integer": TokenType.NUMBER, "name": TokenType.IDENTIFIER, "string": TokenType.STRING}
_QUOTES = {TokenType.IDENTIFIER: '"', **dict.fromkeys((TokenType.STRING, TokenType.BIT_STRING, TokenType.HEX_STRING), "'")}
_BASES = {"x": 16, "o": 8, "b": 2}
_ENDING_IN_PREFIX = frozenset({"#-", "-|-", "!~", "~~", "!~~", "^~", "~<~", "~<=~", "~>~", "~>=~"})
"""The operators whose last character is a prefix operator."""


class Tokenizer(sqlglot.Tokenizer):
    """Reads tokens with one regular expression, which is several times as fast as sqlglot's loop over characters."""

    def tokenize(self, sql: str) -> list[Token]:
        """Return the tokens of a text.  Raises SqlSyntaxError, the errors of literals without a value, and of `check_token_count`."""
        tokens: list[Token] = []
        end, match = 0, _TOKEN.match
        while (found := match(sql, end)) is not None:
            group = found.lastgroup or ""
            start, end = found.span(group)
            text = sql[start:end]
            if group in _KINDS:
                kind, text = _KINDS[group], text[1:-1] if text[0] in "'\"" else text
            elif group == "sign":
                kind = _SIGNS[text]
            elif group == "operator":
                kind, text = TokenType.OPERATOR, _first_operator(text)
                end = start + len(text)
            elif group != "other":
                kind, text = _numeric(sql, found, group)
            elif (part := part_at(sql, start)) is None:
                kind = TokenType.UNKNOWN
            else:
                check_closed(part)
                end = part.end
                if part.kind is Kind.COMMENT:
                    continue
                kind, text = _quoted(sql, part)
            tokens.append(Token(kind, text, 1, start, start, end - 1))
            if not len(tokens) % _TOKENS_BETWEEN_CHECKS:
                check_token_count(len(tokens))
        check_token_count(len(tokens))
        return tokens


tokenize = Tokenizer().tokenize


def _first_operator(signs: str) -> str:
    """Cut the prefix operators off the end of adjacent signs.  Lenient: PostgreSQL does so in `a<-1`, but not in `a!=-1`."""
    while len(signs) > 1 and signs[-1] in "+-~" and signs not in _ENDING_IN_PREFIX:
        signs = signs[:-1]
    return signs


def _numeric(sql: str, found: re.Match[str], group: str) -> tuple[TokenType, str]:
    """Return the kind and text of a number or parameter."""
    text, position, is_number = found[group], found.start(group) + 1, group == "number"
    if (junk := _JUNK.match(sql, found.end())) is not None and (is_number or junk[0][0] != "."):
        message = f'trailing junk after {"numeric literal" if is_number else group} at or near "{(text + junk[0])[:80]}"'
        raise SqlSyntaxError(message, hint="put a blank after the number", position=position)
    if not is_number:
        return TokenType.PARAMETER, text
    text = text.replace("_", "")
    if len(text) <= NUMBER_CHARS_MAX and (base := _BASES.get(text[1:2].lower())):
        text = str(int(text[2:], base))
    if len(text) > NUMBER_CHARS_MAX or abs(int(found["exponent"] or 0)) > EXPONENT_MAX:
        raise NumericOutOfRangeError("value overflows numeric format", position=position)
    return TokenType.NUMBER, text


def _quoted(sql: str, part: Part) -> tuple[TokenType, str]:
    value = value_of(sql, part)
    if part.kind is Kind.BITS:
        parse_text(part.prefix + value, BIT)
        return TokenType.BIT_STRING if part.prefix == "B" else TokenType.HEX_STRING, value
    if part.kind is Kind.NAME and not value:
        raise SqlSyntaxError('zero-length delimited identifier at or near """"', position=part.start + 1)
    return TokenType.IDENTIFIER if part.kind is Kind.NAME else TokenType.STRING, value


def keyword(token: Token) -> str:
    """Return a token's text for comparison with keywords and signs: in upper case, but a literal or quoted name in its quotes.

    Compare only this, never `token.text`, or `'('` and `"using"` are taken for syntax.
    """
    text, quote = token.text, _QUOTES.get(token.token_type)
    if quote is not None:
        return f"{quote}{text}{quote}"
    # Some other letters have a capital in ASCII, which must not make a keyword.
    return text.upper() if text.isascii() else text


def split_statements(tokens: Sequence[Token]) -> Iterator[list[Token]]:
    """Yield the tokens of each statement, without the semicolons.  Those within BEGIN ATOMIC … END do not end a statement."""
    group: list[Token] = []
    for token in tokens:
        if token.text != ";" or token.token_type is not TokenType.SEMICOLON or _is_in_body(group):
            group.append(token)
        elif group:
            yield group
            group = []
    if group:
        yield group


def _is_in_body(group: Sequence[Token]) -> bool:
    """Tell whether the tokens of a statement so far have begun the body of a routine, and not ended it."""
    if not group or keyword(group[0]) != "CREATE" or tuple(map(keyword, group[-2:])) in ((";", "END"), ("ATOMIC", "END")):
        return False
    is_routine = not {"FUNCTION", "PROCEDURE"}.isdisjoint(map(keyword, group[1:4]))
    return is_routine and ("BEGIN", "ATOMIC") in pairwise(map(keyword, group))
