"""Splits a text into tokens by PostgreSQL's rules, and the tokens into statements.  It also checks the limits on a statement's size.

The parser, the binder and DuckDB recurse with the depth of an expression: ten thousand nested sub-queries would overflow the C stack
and end the process.  So `check_depth` bounds the depth before any of them runs.

Invariants:
- Each word without quotes is one WORD token, keyword or not: the parser decides.  Comments leave no trace.
- `?` is always a token by itself, because only the parser can tell the parameter from the operators that contain it.
- The tree of an accepted token list is deep only along chains of operators.  Loops walk the flat ones (`dialect.chains`); others end at
  Python's limit of recursion, with the same error.
- Clients use this module to parse COPY, so it loads neither sqlglot nor trio.

Not here: the forms of quotes and comments (`dsdb.sql.text.scanner`), and the values of most limits (`dsdb.sql.resources.limits`).
"""

import enum
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from operator import attrgetter

import msgspec

from dsdb.sql.errors import CharacterError, NumericOutOfRangeError, ProgramLimitError, SqlSyntaxError, StatementTooComplexError
from dsdb.sql.resources.limits import CHAIN_MAX, CONNECTOR_MAX, NESTING_MAX, SET_OPERATION_MAX, TEXT_BYTES_MAX, TOKENS_MAX
from dsdb.sql.text.keywords import word_set
from dsdb.sql.text.scanner import Kind, Part, check_closed, part_at, value_of
from dsdb.sql.types.sql_type import BIT
from dsdb.sql.types.text_format import parse_text

NUMBER_CHARS_MAX = 1_000
"""Longest number, in characters.  NUMERIC holds no more digits, and Python takes minutes to convert millions of them."""
EXPONENT_MAX = 1_000
"""Largest exponent of a number, positive or negative, for the same reason."""
UNCOUNTED_TOKENS = 50_000
"""So many tokens run whatever memory the session has left."""
_TOKENS_BETWEEN_CHECKS = 2_000
_SHORT_TOKENS = min(CHAIN_MAX, CONNECTOR_MAX, SET_OPERATION_MAX)
"""So many tokens can only exceed the limit on nesting."""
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
_BASES = {"x": 16, "o": 8, "b": 2}
_ENDING_IN_PREFIX = frozenset({"#-", "-|-", "!~", "~~", "!~~", "^~", "~<~", "~<=~", "~>~", "~>=~"})
"""The operators whose last character is a prefix operator."""
_OPENERS, _CLOSERS = word_set("( [ { CASE"), word_set(") ] } END")
_CONNECTORS = word_set("AND OR")
_SET_OPERATIONS = word_set("UNION INTERSECT EXCEPT")
_CLAUSES = word_set(", SELECT FROM WHERE BY HAVING LIMIT OFFSET WHEN THEN ELSE AND OR")
_OPERATORS = word_set(":: . NOT IS LIKE ILIKE COLLATE ISNULL NOTNULL IN BETWEEN")


class TokenKind(enum.Enum):
    """The kind of a token.  SIGN: punctuation, `?`, and any character that begins no other token."""

    WORD = enum.auto()
    QUOTED_NAME = enum.auto()
    STRING = enum.auto()
    BIT_STRING = enum.auto()
    HEX_STRING = enum.auto()
    NUMBER = enum.auto()
    PARAMETER = enum.auto()
    OPERATOR = enum.auto()
    SIGN = enum.auto()


class Token(msgspec.Struct, frozen=True, gc=False):
    """A token.  start, end: the offsets of its first and its last character.

    text: the value of a literal or quoted name; a number in decimal, without underscores; otherwise as written.
    word: the text in upper case, but a literal or quoted name in its quotes.  Compare only this with keywords and signs, or `'('` and
    `"using"` are taken for syntax.
    """

    kind: TokenKind
    text: str
    word: str
    start: int
    end: int


_WORD, _OPERATOR = TokenKind.WORD, TokenKind.OPERATOR
_word_of = attrgetter("word")
_AS_WRITTEN = {"sign": TokenKind.SIGN, "integer": TokenKind.NUMBER}
_IN_QUOTES = {"name": TokenKind.QUOTED_NAME, "string": TokenKind.STRING}


def check_text(sql: str) -> None:
    """Check the length of a text in bytes, and that it has no NUL, which no name or text can hold.

    Raises: ProgramLimitError, CharacterError.
    """
    if "\0" in sql:
        raise CharacterError('invalid byte sequence for encoding "UTF8": 0x00', position=sql.index("\0") + 1)
    if len(sql) > TEXT_BYTES_MAX or (len(sql) * 4 > TEXT_BYTES_MAX and len(sql.encode("utf-8", "surrogatepass")) > TEXT_BYTES_MAX):
        raise ProgramLimitError(f"statement text is longer than {TEXT_BYTES_MAX} bytes", hint="send the rows in several statements")


def tokenize(sql: str, *, checks_numbers: bool = True) -> list[Token]:
    """Return the tokens of a text.  checks_numbers: refuse letters after a number, as in `16le`.

    Raises: SqlSyntaxError, the errors of literals without a value, ProgramLimitError, OutOfMemoryError.
    """
    tokens: list[Token] = []
    end, match = 0, _TOKEN.match
    while (found := match(sql, end)) is not None:
        group = found.lastgroup or ""
        start, end = found.span(group)
        text = word = sql[start:end]
        if group == "word":
            # Some other letters have a capital in ASCII, which must not make a keyword.
            kind, word = _WORD, text.upper() if text.isascii() else text
        elif group in _AS_WRITTEN:
            kind = _AS_WRITTEN[group]
        elif group in _IN_QUOTES:
            kind, text = _IN_QUOTES[group], text[1:-1]
        elif group == "operator":
            kind = _OPERATOR
            if len(text) > 1:
                text = word = _first_operator(text)
                end = start + len(text)
        elif group != "other":
            kind, text = _numeric(sql, found, group) if checks_numbers else (TokenKind.NUMBER, text)
            word = text.upper()
        elif (part := part_at(sql, start)) is None:
            kind, word = TokenKind.SIGN, text.upper()
        else:
            check_closed(part)
            end = part.end
            if part.kind is Kind.COMMENT:
                continue
            kind, text = _quoted(sql, part)
            word = f'"{text}"' if part.kind is Kind.NAME else f"'{text}'"
        tokens.append(Token(kind, text, word, start, end - 1))
        if not len(tokens) % _TOKENS_BETWEEN_CHECKS:
            check_token_count(len(tokens))
    check_token_count(len(tokens))
    return tokens


def check_token_count(count: int) -> None:
    """Check that a statement with so many tokens is allowed, and that the session has the memory for it.

    Raises: ProgramLimitError, OutOfMemoryError.
    """
    if count > TOKENS_MAX:
        raise ProgramLimitError(f"statement has more than {TOKENS_MAX} tokens", hint="send it in several statements")
    if count > UNCOUNTED_TOKENS:
        from dsdb.sql.resources.memory_budget import TOKEN_BYTES, Holding  # it loads trio

        holding = Holding()
        holding.cover_or_fail((count - UNCOUNTED_TOKENS) * TOKEN_BYTES, "the long statement needs")
        holding.close()


def _first_operator(signs: str) -> str:
    """Cut the prefix operators off the end of adjacent signs.  Lenient: PostgreSQL does so in `a<-1`, but not in `a!=-1`."""
    while len(signs) > 1 and signs[-1] in "+-~" and signs not in _ENDING_IN_PREFIX:
        signs = signs[:-1]
    return signs


def _numeric(sql: str, found: re.Match[str], group: str) -> tuple[TokenKind, str]:
    """Return the kind and text of a number or parameter."""
    text, position, is_number = found[group], found.start(group) + 1, group == "number"
    if (junk := _JUNK.match(sql, found.end())) is not None and (is_number or junk[0][0] != "."):
        message = f'trailing junk after {"numeric literal" if is_number else group} at or near "{(text + junk[0])[:80]}"'
        raise SqlSyntaxError(message, hint="put a blank after the number", position=position)
    if not is_number:
        return TokenKind.PARAMETER, text
    text = text.replace("_", "")
    if len(text) <= NUMBER_CHARS_MAX and (base := _BASES.get(text[1:2].lower())):
        text = str(int(text[2:], base))
    if len(text) > NUMBER_CHARS_MAX or abs(int(found["exponent"] or 0)) > EXPONENT_MAX:
        raise NumericOutOfRangeError("value overflows numeric format", position=position)
    return TokenKind.NUMBER, text


def _quoted(sql: str, part: Part) -> tuple[TokenKind, str]:
    value = value_of(sql, part)
    if part.kind is Kind.BITS:
        parse_text(part.prefix + value, BIT)
        return TokenKind.BIT_STRING if part.prefix == "B" else TokenKind.HEX_STRING, value
    if part.kind is Kind.NAME and not value:
        raise SqlSyntaxError('zero-length delimited identifier at or near """"', position=part.start + 1)
    return TokenKind.QUOTED_NAME if part.kind is Kind.NAME else TokenKind.STRING, value


def split_statements(tokens: Sequence[Token]) -> Iterator[list[Token]]:
    """Yield the tokens of each statement, without the semicolons.  Those within BEGIN ATOMIC … END do not end a statement."""
    if tokens and ";" not in map(_word_of, tokens):
        yield list(tokens)
        return
    group: list[Token] = []
    for token in tokens:
        if token.word != ";" or _is_in_body(group):
            group.append(token)
        elif group:
            yield group
            group = []
    if group:
        yield group


def _is_in_body(group: Sequence[Token]) -> bool:
    """Tell whether the tokens of a statement so far have begun the body of a routine, and not ended it."""
    if not group or group[0].word != "CREATE" or [token.word for token in group[-2:]] in ([";", "END"], ["ATOMIC", "END"]):
        return False
    is_routine = any(token.word in ("FUNCTION", "PROCEDURE") for token in group[1:4])
    return is_routine and ("BEGIN", "ATOMIC") in pairwise(token.word for token in group)


def check_depth(tokens: Sequence[Token]) -> None:
    """Check that the tree of a token list will not be too deep to walk.

    Raises: StatementTooComplexError (with the position of the first token over the limit).
    """
    if len(tokens) <= NESTING_MAX:
        return
    if len(tokens) <= _SHORT_TOKENS and sum(map(_OPENERS.__contains__, map(_word_of, tokens))) <= NESTING_MAX:
        return
    # One frame per open parenthesis: [operators in the current item, ANDs and ORs in the current condition, set operations, its level].
    frames: list[list[int]] = [[0, 0, 0, 0]]
    path_weight, word = 0, ""
    for token in tokens:
        frame, previous, word = frames[-1], word, token.word
        if word in _OPENERS:
            frames.append([0, 0, 0, level := frame[3] if previous == word == "(" else frame[3] + 1])
            if level > NESTING_MAX or len(frames) > CHAIN_MAX:
                raise _too_complex(f"nested deeper than {NESTING_MAX} levels", token)
        elif word in _CLOSERS:
            if len(frames) > 1:
                path_weight -= frames.pop()[0]
        elif word == ";":
            frames, path_weight = [[0, 0, 0, 0]], 0
        elif word in _OPERATORS or token.kind is _OPERATOR:
            frame[0] += 1
            path_weight += 1
            if path_weight > CHAIN_MAX:
                raise _too_complex(f"an expression of more than {CHAIN_MAX} operators", token)
        elif word in _CLAUSES:
            path_weight -= frame[0]
            frame[0] = 0
            frame[1] = frame[1] + 1 if word in _CONNECTORS else 0
            if frame[1] > CONNECTOR_MAX:
                raise _too_complex(f"more than {CONNECTOR_MAX} conditions joined by AND and OR", token)
        elif word in _SET_OPERATIONS:
            frame[2] += 1
            if frame[2] > SET_OPERATION_MAX:
                raise _too_complex(f"more than {SET_OPERATION_MAX} set operations", token)


def _too_complex(what: str, token: Token) -> StatementTooComplexError:
    return StatementTooComplexError(f"statement is too complex: {what}", position=token.start + 1)
