"""Parses the options of sequences: in CREATE SEQUENCE and ALTER SEQUENCE, and in parentheses behind AS IDENTITY.

id BIGINT GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME s CACHE 1)      sqlglot knows few of these options, and in one order only
─▶ … AS IDENTITY (START WITH '{"name":["s"],"cache":1}')              so its tree holds them as a text (`identity_options`)
"""

from collections.abc import Sequence

import msgspec
from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.word_reader import TableName, Words, keyword


class SequenceOptions(msgspec.Struct, kw_only=True, omit_defaults=True):
    """Options of a sequence; None for those that the statement lacks.

    minimum, maximum: "" for NO MINVALUE and NO MAXVALUE; restart: "" without a value; owner: the column, () for OWNED BY NONE; name: of an
    identity column's sequence.
    """

    data_type: str | None = None
    start: int | None = None
    increment: int | None = None
    minimum: int | str | None = None
    maximum: int | str | None = None
    cache: int | None = None
    is_cyclic: bool | None = None
    restart: int | str | None = None
    owner: TableName | None = None
    name: TableName | None = None


def parse_options(words: Words, verb: str) -> SequenceOptions:
    """Parse options up to the end, or to a closing parenthesis.  verb: CREATE, ALTER or IDENTITY.  Raises SqlSyntaxError."""
    found = SequenceOptions()
    while words.peek() not in ("", ")"):
        _add_option(found, words, verb)
    return found


def parse_identity_options(words: Words) -> SequenceOptions:
    """Parse the options behind AS IDENTITY, if there are any.  Raises SqlSyntaxError."""
    if not words.take("("):
        return SequenceOptions()
    found = parse_options(words, "IDENTITY")
    words.expect(")")
    return found


def parse_identity_changes(words: Words) -> tuple[bool | None, SequenceOptions]:
    """Parse SET GENERATED …, SET option and RESTART, in any order.  Also return whether it says ALWAYS.  Raises SqlSyntaxError."""
    is_always, found = None, SequenceOptions()
    while words.peek() == "RESTART" or words.take("SET"):
        if is_always is None and words.take("GENERATED"):
            is_always = words.take("ALWAYS")
            if not is_always:
                words.expect("BY", "DEFAULT")
            continue
        if words.peek() in ("AS", "OWNED"):
            raise words.error()
        _add_option(found, words, "ALTER")
    return is_always, found


def _add_option(found: SequenceOptions, words: Words, verb: str) -> None:
    name, value = _option(words, verb)
    if getattr(found, name) is not None:
        raise SqlSyntaxError("conflicting or redundant options")
    setattr(found, name, value)


def with_identity_options(tokens: Sequence[Token]) -> list[Token]:
    """Replace the options of identity columns in CREATE TABLE by their text for `identity_options`.  Raises SqlSyntaxError."""
    kept: list[Token] = []
    words = Words(list(tokens))
    words.index = 0
    while words.index < len(tokens):
        token = tokens[words.index]
        words.index += 1
        kept.append(token)
        if keyword(token) == "IDENTITY" and words.peek() == "(" and kept[-2].token_type is TokenType.ALIAS:
            opening = tokens[words.index]
            text = msgspec.json.encode(parse_identity_options(words)).decode()
            put = [(TokenType.L_PAREN, "("), (TokenType.VAR, "START"), (TokenType.WITH, "WITH"), (TokenType.STRING, text)]
            kept += [Token(kind, word, opening.line, opening.col, opening.start, opening.end) for kind, word in put]
            kept.append(tokens[words.index - 1])
    return kept


def identity_options(node: exp.Expr) -> SequenceOptions:
    """Return the options of a parsed identity column."""
    text = node.args.get("start")
    return SequenceOptions() if text is None else msgspec.json.decode(text.name, type=SequenceOptions)


def _option(words: Words, verb: str) -> tuple[str, object]:
    if words.take("START"):
        words.take("WITH")
        return "start", _integer(words)
    if words.take("INCREMENT"):
        words.take("BY")
        return "increment", _integer(words)
    for word, name in (("MINVALUE", "minimum"), ("MAXVALUE", "maximum")):
        if words.take(word):
            return name, _integer(words)
        if words.take("NO", word):
            return name, ""
    if words.take("CACHE"):
        return "cache", _integer(words)
    if words.take("CYCLE"):
        return "is_cyclic", True
    if words.take("NO", "CYCLE"):
        return "is_cyclic", False
    if verb == "IDENTITY":
        words.expect("SEQUENCE", "NAME")
        return "name", words.name()
    if words.take("AS"):
        return "data_type", words.word()
    if words.take("OWNED", "BY"):
        return "owner", () if words.take("NONE") else _column(words)
    if verb == "ALTER" and words.take("RESTART"):
        words.take("WITH")
        return "restart", _integer(words) if words.peek_value().isdecimal() or words.peek() == "-" else ""
    raise words.error()


def _column(words: Words) -> TableName:
    parts = [words.word()]
    while words.take("."):
        parts.append(words.word())
    if not 2 <= len(parts) <= 4:
        raise SqlSyntaxError("invalid OWNED BY option", hint="Specify OWNED BY table.column or OWNED BY NONE.")
    return tuple(parts)


def _integer(words: Words) -> int:
    sign = -1 if words.take("-") else 1
    words.take("+")
    return sign * words.integer()
