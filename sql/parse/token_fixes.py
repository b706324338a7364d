"""Corrects the token list where sqlglot reads literals differently than PostgreSQL.

    1_000  0x1F           ─▶  1000, 31                       sqlglot splits grouped digits, and reads 0x1F as a bit string
    $1.name               ─▶  ($1).name                      sqlglot reads the number `1.`
    123abc                ─▶  an error                       sqlglot reads a number and an alias
    DATE '…'::text        ─▶  CAST('…' AS DATE)::text        sqlglot would cast the literal to text first, then to DATE
    JSON '…'              ─▶  CAST('…' AS JSON)              sqlglot reads a function
    email '…'             ─▶  CAST('…' AS email)             sqlglot reads a column
    WHERE CURRENT OF c    ─▶  WHERE "current of"(c)          sqlglot lacks it
    EXTRACT("year" …      ─▶  EXTRACT('year' …               sqlglot would change the case of a name
    INTERVAL '1-2' YEAR   ─▶  CAST('1 year' AS INTERVAL)     sqlglot would split the literal into a number and a unit
    ::INTERVAL SECOND(3)  ─▶  ::INTERVAL(4096, 3)            sqlglot lacks the digits; these are the arguments of PostgreSQL's parser
    NUMERIC(3, -2)        ─▶  the same with one token -2     sqlglot takes no sign

Invariants:
- Each token keeps its position in the text.  An inserted token has the position of the literal beside it.

Not here: limits (`text_limits`), parameters and calls (`parser`), precedence (`operators`).
"""

import re
from collections.abc import Sequence

from sqlglot.dialects.dialect import Dialect
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import NumericOutOfRangeError, SqlError, SqlSyntaxError
from dsdb.sql.parse.word_reader import keyword, keywords, word_set
from dsdb.sql.text.names import KEYWORDS
from dsdb.sql.types.sql_type import DEFINITIONS
from dsdb.sql.types.styles.interval_fields import ALL_DIGITS, FIELD_MASKS, IntervalFields
from dsdb.sql.types.time_format import format_interval

_NUMBER = re.compile(
    r"0[xX](?:_?[0-9a-fA-F])+|0[oO](?:_?[0-7])+|0[bB](?:_?[01])+"
    r"|(?:\d(?:_?\d)*(?:\.(?:\d(?:_?\d)*)?)?|\.\d(?:_?\d)*)(?:[eE][+-]?\d(?:_?\d)*)?"
)
_FIELD = re.compile(r'(?P<number>\d+)\.(?P<name>\*|[^\W\d][\w$]*|"(?:[^"]|"")+")')
"""The rest of a parameter with a field."""
_BASES = {"x": 16, "o": 8, "b": 2}
_BASE_CHARS_MAX = 1_000
"""Longest number of base 16, 8 or 2, in characters: Python takes quadratic time to convert it to decimal."""
_TYPES = Dialect.get_or_raise("postgres").parser_class.TYPE_TOKENS - {TokenType.NULL}
_TYPE_WORDS = frozenset({each.entry.name.upper() for each in DEFINITIONS.values() if not (each.is_pseudo or each.is_generic)})
"""sqlglot takes some of them for the names of columns."""
_FIELDS = frozenset({"YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND"})
_BEFORE_OPERAND = word_set(
    "( [ , = <> != < > <= >= + - * / % || => := SELECT DISTINCT ALL WHERE HAVING ON WHEN THEN ELSE CASE AND OR NOT BETWEEN FROM "
    "LIKE ILIKE DEFAULT RETURNING USING LIMIT OFFSET VARIADIC"
)
"""Words after which a name and a literal can only be a typed literal."""
_NAMES = (TokenType.VAR, TokenType.IDENTIFIER)
CURRENT_OF = "current of"
_NUMERIC_STARTS = frozenset({TokenType.NUMBER, TokenType.HEX_STRING, TokenType.BIT_STRING, TokenType.IDENTIFIER})


def fix_literals(tokens: list[Token], sql: str) -> list[Token]:
    """Extend each number to its end in the text, which no letter or digit can follow.  sql: the text of the tokens.

    Raises: SqlSyntaxError, NumericOutOfRangeError.
    """
    mended: list[Token] = []
    end = -1
    for token in tokens:
        if token.start <= end:
            continue
        kind = token.token_type
        if kind is TokenType.NUMBER and sql[token.start - 1 : token.start] == "$" and (field := _FIELD.match(sql, token.start)):
            end = field.end() - 1
            mended[-1:] = _field_of_parameter(mended[-1], field)
            continue
        if kind in _NUMERIC_STARTS and (kind is TokenType.NUMBER or sql[token.start].isdigit()):
            found = _NUMBER.match(sql, token.start)
            assert found is not None, "it begins with a digit"
            end = found.end() - 1
            following = sql[end + 1 : end + 2]
            if following and (following.isalnum() or following in "_." or following > "\x7f"):
                raise _trailing_junk(sql, token.start)
            if end != token.end or kind is not TokenType.NUMBER:
                token = Token(TokenType.NUMBER, _decimal_digits(found[0], token), token.line, token.col, token.start, end)
        mended.append(token)
    return mended


def _field_of_parameter(dollar: Token, field: re.Match[str]) -> list[Token]:
    """Return the tokens of `$1.name` as those of `($1).name`."""
    name, dot = field["name"], field.end("number")
    kind = TokenType.STAR if name == "*" else TokenType.IDENTIFIER
    parts = [
        (TokenType.L_PAREN, "(", dollar.start, dollar.start),
        (TokenType.PARAMETER, "$", dollar.start, dollar.start),
        (TokenType.NUMBER, field["number"], field.start(), dot - 1),
        (TokenType.R_PAREN, ")", dot, dot),
        (TokenType.DOT, ".", dot, dot),
        (kind, name[1:-1].replace('""', '"') if name[0] == '"' else name.lower(), dot + 1, field.end() - 1),
    ]
    return [Token(kind, text, dollar.line, dollar.col, start, end) for kind, text, start, end in parts]


def _trailing_junk(sql: str, start: int) -> SqlSyntaxError:
    word = re.compile(r"[\w.]+").match(sql, start)
    assert word is not None, "it begins with a digit"
    what = "parameter" if sql[start - 1 : start] == "$" else "numeric literal"
    message = f'trailing junk after {what} at or near "{word[0][:80]}"'
    return SqlSyntaxError(message, hint="put a blank after the number", position=start + 1)


def _decimal_digits(text: str, token: Token) -> str:
    base = _BASES.get(text[1:2].lower()) if text[0] == "0" else None
    if base is None:
        return text.replace("_", "")
    if len(text) > _BASE_CHARS_MAX:
        raise NumericOutOfRangeError("value overflows numeric format", position=token.start + 1)
    return str(int(text[2:].replace("_", ""), base))


def rewrite_typed_literals(tokens: list[Token]) -> list[Token]:
    """Rewrite `type 'literal'` as a CAST where sqlglot would misread it: before `::`, and intervals and users' types everywhere.

    Raises: the errors of `parse_interval`.
    """
    mended: list[Token] = []
    index = 0
    while index < len(tokens):
        token = tokens[index]
        index += 1
        if token.token_type is TokenType.IDENTIFIER and keywords(mended[-2:]) == ["EXTRACT", "("]:
            token = Token(TokenType.STRING, token.text, token.line, token.col, token.start, token.end)
        elif token.token_type is TokenType.STRING and mended:
            start = _type_start(mended)
            if start is not None and mended[start].token_type is TokenType.INTERVAL:
                mended[start:], index = _interval_literal(token, mended[start:], tokens, index)
                continue
            is_cast = index < len(tokens) and tokens[index].token_type is TokenType.DCOLON
            start = start if (named := _named_type_start(mended)) is None else named
            if start is not None and (is_cast or mended[start].token_type in (TokenType.JSON, TokenType.JSONB, *_NAMES)):
                mended[start:] = _cast(token, token.text, mended[start:])
                continue
        elif token.token_type is TokenType.INTERVAL and _word(tokens, index) in _FIELDS and keywords(mended[-1:]) not in (["("], [","]):
            fields, index = _take_fields(tokens, index)
            mended += _interval_type(token, fields)
            continue
        elif token.token_type is TokenType.NUMBER and len(mended) > 4 and _is_sign_of_scale(mended):
            token = Token(TokenType.NUMBER, f"-{token.text}", token.line, token.col, mended.pop().start, token.end)
        elif token.token_type is TokenType.WHERE and keywords(tokens[index : index + 2]) == ["CURRENT", "OF"] and index + 2 < len(tokens):
            mended += [token, *_current_of(tokens[index + 2])]
            index += 3
            continue
        mended.append(token)
    return mended


def _cast(literal: Token, text: str, type_name: Sequence[Token]) -> list[Token]:
    def put(kind: TokenType, word: str) -> Token:
        return Token(kind, word, literal.line, literal.col, literal.start, literal.end)

    opening = [put(TokenType.VAR, "CAST"), put(TokenType.L_PAREN, "("), put(TokenType.STRING, text), put(TokenType.ALIAS, "AS")]
    return [*opening, *type_name, put(TokenType.R_PAREN, ")")]


def _type_start(before: Sequence[Token]) -> int | None:
    """Return the index at which the type name at the end of a token list starts, or None if the list does not end with one."""
    at = _before_length(before, len(before) - 1)
    words = keywords(before[max(at - 2, 0) : at + 1])
    if words[-2:] == ["TIME", "ZONE"]:
        if len(words) < 3 or words[0] not in ("WITH", "WITHOUT"):
            return None  # AT TIME ZONE '…'
        at = _before_length(before, at - 3)
    is_type = at >= 0 and (
        before[at].token_type in _TYPES or (before[at].token_type is TokenType.VAR and keyword(before[at]) in _TYPE_WORDS)
    )
    return at if is_type else None


def _named_type_start(before: Sequence[Token]) -> int | None:
    """Do as `_type_start` for the name of a user's type, which may have a schema."""
    at = len(before) - 1
    while at >= 2 and before[at - 1].token_type is TokenType.DOT:
        at -= 2
    first = before[at]
    is_name = first.token_type is TokenType.IDENTIFIER or (first.text.isidentifier() and first.text.lower() not in KEYWORDS)
    is_name = is_name and (before[-1].token_type in _NAMES or at < len(before) - 1)
    return at if at and is_name and keyword(before[at - 1]) in _BEFORE_OPERAND else None


def _current_of(name: Token) -> list[Token]:
    """Return the tokens of the call that stands for CURRENT OF."""
    text = name.text if name.token_type is TokenType.IDENTIFIER else name.text.lower()
    parts = [(TokenType.IDENTIFIER, CURRENT_OF), (TokenType.L_PAREN, "("), (TokenType.IDENTIFIER, text), (TokenType.R_PAREN, ")")]
    return [Token(kind, word, name.line, name.col, name.start, name.end) for kind, word in parts]


def _before_length(tokens: Sequence[Token], at: int) -> int:
    """Return the index before a length such as `(3)` or `(10, 2)` that ends at `at`, or `at` if there is none."""
    if at < 0 or tokens[at].token_type is not TokenType.R_PAREN:
        return at
    start = next((index for index in range(at, max(at - 5, -1), -1) if tokens[index].token_type is TokenType.L_PAREN), None)
    if start is None or any(token.token_type not in (TokenType.NUMBER, TokenType.COMMA) for token in tokens[start + 1 : at]):
        return at
    return start - 1


def _is_sign_of_scale(before: Sequence[Token]) -> bool:
    """Tell whether a list ends with `NUMERIC(3, -`."""
    return (
        before[-1].token_type is TokenType.DASH and before[-5].token_type is TokenType.DECIMAL and keywords(before[-4:-1:2]) == ["(", ","]
    )


def _take_fields(tokens: Sequence[Token], index: int) -> tuple[IntervalFields, int]:
    """Read words such as DAY TO SECOND(3).  Also return the index of the next token."""
    first = last = _word(tokens, index).lower()
    index += 1
    if _word(tokens, index) == "TO" and (first, other := _word(tokens, index + 1).lower()) in FIELD_MASKS and other != first:
        last, index = other, index + 2
    opening, digits, closing = (_word(tokens, index + place) for place in range(3))
    if last == "second" and opening == "(" and digits.isdecimal() and closing == ")":
        return IntervalFields(first, last, int(digits)), index + 3
    return IntervalFields(first, last), index


def _interval_type(word: Token, fields: IntervalFields) -> list[Token]:
    digits = ALL_DIGITS if fields.digits is None else min(fields.digits, ALL_DIGITS - 1)
    kinds = (TokenType.L_PAREN, TokenType.NUMBER, TokenType.COMMA, TokenType.NUMBER, TokenType.R_PAREN)
    texts = ("(", str(FIELD_MASKS[fields.first, fields.last]), ",", str(digits), ")")
    return [word, *[Token(kind, text, word.line, word.col, word.start, word.end) for kind, text in zip(kinds, texts)]]


def _interval_literal(literal: Token, name: Sequence[Token], tokens: Sequence[Token], index: int) -> tuple[list[Token], int]:
    """Return the cast for an INTERVAL literal and the fields after it, and the index of the next token.  name: INTERVAL or INTERVAL(3)."""
    fields = IntervalFields(digits=int(name[2].text) if len(name) > 1 else None)
    if len(name) == 1 and _word(tokens, index) in _FIELDS:
        fields, index = _take_fields(tokens, index)
    try:
        value = fields.parse(literal.text)
        if "-" in literal.text and fields.parse(literal.text, is_standard=True) != value:
            # The binder reads it, because the value depends on IntervalStyle.
            return _cast(literal, literal.text, _interval_type(name[0], fields) if fields.first else name), index
    except SqlError as error:
        error.position = literal.start + 1
        raise
    # The new text is not the literal as written, so it ends at once (`fingerprint.literal_nodes`).
    rewritten = Token(TokenType.STRING, format_interval(value), literal.line, literal.col, literal.start, literal.start)
    return _cast(rewritten, rewritten.text, name[:1]), index


def _word(tokens: Sequence[Token], index: int) -> str:
    return keyword(tokens[index]) if index < len(tokens) else ""
