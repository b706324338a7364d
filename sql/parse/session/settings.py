"""Parses SHOW, SET, RESET and DISCARD."""

from enum import Enum

import msgspec
from sqlglot.tokenizer_core import TokenType

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.parse.constraint_words import SetConstraints, parse_set_constraints
from dsdb.sql.parse.objects.object_names import ObjectName, take_object_name
from dsdb.sql.parse.objects.type_syntax import single_words
from dsdb.sql.parse.transaction_statements import TransactionStatement, parse_set_transaction
from dsdb.sql.parse.word_reader import TableName, Words
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.calendar import HOUR_MICROSECONDS
from dsdb.sql.types.time_format import parse_interval

_PHRASES = {
    ("TIME", "ZONE"): "timezone",
    ("SESSION", "AUTHORIZATION"): "session_authorization",
    ("ROLE",): "role",
    ("SCHEMA",): "search_path",
    ("NAMES",): "client_encoding",
}
"""Words that name a setting, and take its value without TO."""
_LISTS = frozenset({"datestyle", "search_path"})
"""Settings that take several values."""


class ShowStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW.

    subject: "tables", "columns", "constraints", "create database", "create table", "databases", "indexes", "ranges", "nodes", "schemas",
    "statements", "statistics", "consistency", "structure", "index consistency", a setting's name, or "all" for all settings.  range_id: in
    SHOW CONSISTENCY FROM RANGE.
    """

    subject: str
    table: TableName | None = None
    range_id: int | None = None
    named: ObjectName | None = None
    """Of the subject "create object": a routine, a type or a sequence."""


class SetStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SET [LOCAL] name = value, or RESET name.  value: its text, None for the default; is_current: FROM CURRENT."""

    name: str
    value: str | None
    is_reset: bool = False
    is_local: bool = False
    is_current: bool = False


class Discarded(Enum):
    """What DISCARD removes; the value is its command tag."""

    ALL = "DISCARD ALL"
    PLANS = "DISCARD PLANS"
    SEQUENCES = "DISCARD SEQUENCES"
    TEMPORARY = "DISCARD TEMP"


class DiscardStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DISCARD."""

    what: Discarded


def parse_discard(words: Words) -> DiscardStatement:
    """Parse the words after DISCARD.  Raises SqlSyntaxError."""
    word = words.peek()
    found = {"TEMPORARY": Discarded.TEMPORARY, **{what.name: what for what in Discarded}, "TEMP": Discarded.TEMPORARY}.get(word)
    if found is None:
        raise words.error()
    words.take(word)
    words.end()
    return DiscardStatement(what=found)


def parse_show(words: Words, sql: str) -> ShowStatement:
    """Parse the words after SHOW.  Raises SqlSyntaxError."""
    subject = words.word()
    table, range_id, named = None, None, None
    if subject == "create" and (kind := words.peek()) in ("FUNCTION", "PROCEDURE", "ROUTINE", "TYPE", "DOMAIN", "SEQUENCE"):
        words = single_words(words)
        words.expect(kind)
        subject, named = "create object", take_object_name(words, kind, sql)
    elif subject == "create":
        if words.take("DATABASE"):
            subject = "create database"
        else:
            words.expect("TABLE")
            subject, table = "create table", words.name()
    elif subject in ("columns", "constraints", "index", "indexes", "ranges"):
        subject = "indexes" if subject == "index" else subject
        if words.take("FROM"):
            words.take("TABLE")
            table = words.name()
        elif subject == "columns":
            raise words.error()
    elif subject == "statistics":
        words.expect("FOR", "TABLE")
        table = words.name()
    elif subject == "consistency":
        if words.take("FROM", "RANGE"):
            range_id = words.integer()
        elif words.take("FROM", "STRUCTURE"):
            subject = "structure"
        elif words.take("FROM", "INDEXES"):
            subject = "index consistency"
        elif words.take("FROM", "TABLE"):
            table = words.name()
    elif subject == "transaction":
        words.take("ISOLATION", "LEVEL")
        subject = "transaction_isolation"
    elif subject == "session":
        words.expect("AUTHORIZATION")
        subject = "session_authorization"
    elif subject == "time":
        words.expect("ZONE")
        subject = "timezone"
    elif words.peek() == ".":
        words.take(".")
        subject = f"{subject}.{'.'.join(words.name())}"
    words.end()
    return ShowStatement(subject=subject, table=table, range_id=range_id, named=named)


def parse_set(words: Words, verb: str) -> SetStatement | SetConstraints | TransactionStatement:
    """Parse the words after SET or RESET.  Raises SqlSyntaxError."""
    if verb == "SET" and words.take("LOCAL"):
        return msgspec.structs.replace(parse_setting(words, verb), is_local=True)
    if verb == "SET" and (set_transaction := parse_set_transaction(words)) is not None:
        return set_transaction
    if verb == "SET" and (set_constraints := parse_set_constraints(words)) is not None:
        return set_constraints
    if words.after(1) != "AUTHORIZATION":
        words.take("SESSION")
    return parse_setting(words, verb)


def parse_setting(words: Words, verb: str) -> SetStatement:
    """Parse the words after SET or RESET that name a setting, and after SET its value.  Raises SqlSyntaxError."""
    phrase = next((each for each in _PHRASES if words.after(len(each)) not in ("=", "TO", ".", "FROM") and words.take(*each)), None)
    name = ".".join(words.name()) if phrase is None else _PHRASES[phrase]
    if verb == "RESET" or words.take("FROM", "CURRENT"):
        words.end()
        return SetStatement(name=name, value=None, is_reset=verb == "RESET", is_current=verb != "RESET")
    if phrase is None and not (words.take("=") or words.take("TO")):
        raise words.error()
    key = name.lower()
    if not words.after(1) and (words.peek() == "DEFAULT" or (words.peek() == "LOCAL" and key == "timezone")):
        return SetStatement(name=name, value=None)
    if key == "timezone" and words.take("INTERVAL"):
        return SetStatement(name=name, value=str(parse_interval(words.string())[2] / HOUR_MICROSECONDS))
    values = [_value(words)]
    while words.take(","):
        values.append(_value(words))
    if len(values) > 1 and key not in _LISTS and "." not in key:
        raise InvalidParameterError(f"SET {name} takes only one argument")
    # The names of schemas are quoted again, because 'a, b' is one.
    return SetStatement(name=name, value=", ".join(map(quoted_name, values) if key == "search_path" else values))


def _value(words: Words) -> str:
    """Take the tokens up to a comma, such as `-1`, `5s` or `Europe/Berlin`.  A single word is in lower case unless it is quoted."""
    begin = words.index
    while words.peek() not in (",", ""):
        words.index += 1
    tokens = words.tokens[begin : words.index]
    if not tokens:
        raise words.error()
    if len(tokens) == 1 and tokens[0].token_type not in (TokenType.STRING, TokenType.IDENTIFIER):
        return tokens[0].text.lower()
    return "".join([token.text for token in tokens])
