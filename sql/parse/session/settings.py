"""Parses SET, RESET and DISCARD."""

from enum import Enum

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.parse.cursor import NO_FUNCTION, SWITCHES
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_before_name, take_dotted, take_text, take_value
from dsdb.sql.parse.session.transactions import TransactionStatement, parse_set_transaction
from dsdb.sql.text.keywords import word_set
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.styles.interval_fields import IntervalFields
from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS

_PHRASES = {
    ("TIME", "ZONE"): "timezone",
    ("SESSION", "AUTHORIZATION"): "session_authorization",
    ("XML", "OPTION"): "xmloption",
    ("ROLE",): "role",
    ("SCHEMA",): "search_path",
    ("NAMES",): "client_encoding",
}
"""Words that name a setting, and take its value without TO."""
_LISTS = frozenset({"datestyle", "search_path"})
"""Settings that take several values."""
_UNITS = word_set("US MS S M MIN H D B KB MB GB TB KIB MIB GIB TIB")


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


def parse_discard(parser: Parser) -> DiscardStatement:
    """Parse DISCARD."""
    return DiscardStatement(what=Discarded.TEMPORARY if parser.take("TEMP") else Discarded[parser.expect_one(*Discarded.__members__)])


def parse_set(parser: Parser) -> SetStatement | TransactionStatement:
    """Parse SET."""
    is_local = parser.is_name(("AUTHORIZATION", "CHARACTERISTICS", "TO"), 1) and parser.take_one("LOCAL", "SESSION") == "LOCAL"
    if is_local and parser.is_at("SESSION", "CHARACTERISTICS"):
        raise FeatureNotSupportedError("SET LOCAL SESSION CHARACTERISTICS is not supported")
    return parse_set_transaction(parser) or msgspec.structs.replace(_assignment(parser), is_local=is_local)


def parse_reset(parser: Parser) -> SetStatement:
    """Parse RESET.  Lenient: SESSION before the name."""
    if parser.after(1) != "AUTHORIZATION":
        take_before_name(parser, "SESSION")
    name = "transaction_isolation" if parser.take("TRANSACTION", "ISOLATION", "LEVEL") else _phrase(parser)
    return SetStatement(name=name or ".".join(take_dotted(parser)), value=None, is_reset=True)


def take_setting_clause(parser: Parser) -> SetStatement:
    """Take SET or RESET in the definition of a role, database or routine."""
    return _assignment(parser) if parser.expect_one("SET", "RESET") == "SET" else parse_reset(parser)


def _phrase(parser: Parser) -> str | None:
    for words, name in _PHRASES.items():
        if parser.after(len(words)) not in ("=", "TO", ".", "FROM") and parser.take(*words):
            return name
    return None


def _assignment(parser: Parser) -> SetStatement:
    phrase = _phrase(parser)
    name = phrase or ".".join(take_dotted(parser))
    if parser.take("FROM", "CURRENT"):
        return SetStatement(name=name, value=None, is_current=True)
    if phrase is None:
        parser.expect_one("=", "TO")
    key = name.lower()
    if parser.take("DEFAULT") or (key == "timezone" and parser.take("LOCAL")) or (phrase == "client_encoding" and not parser.peek()):
        return SetStatement(name=name, value=None)
    if key == "timezone" and parser.take("INTERVAL"):
        return SetStatement(name=name, value=str(_hours(parser)))
    values = parser.listed(lambda: take_setting_value(parser))
    if len(values) > 1 and key not in _LISTS and "." not in key:
        raise InvalidParameterError(f"SET {name} takes only one argument")
    # The names of schemas are quoted again, because 'a, b' is one.
    return SetStatement(name=name, value=", ".join(map(quoted_name, values) if key == "search_path" else values))


def _hours(parser: Parser) -> float:
    """Take `'interval' [HOUR [TO MINUTE]]`."""
    text, fields = parser.string(), IntervalFields()
    if parser.take("HOUR"):
        fields = IntervalFields("hour", "minute" if parser.take("TO", "MINUTE") else "hour")
    return fields.parse(text)[2] / HOUR_MICROSECONDS


def take_setting_value(parser: Parser) -> str:
    """Take one value of a setting.  Lenient: a unit after a number, and a word with signs in it, such as `Europe/Berlin` or `$user`."""
    begin = parser.index
    if parser.peek()[:1] in ("'", '"'):
        return take_text(parser)
    value = "" if parser.take("$") else take_value(parser, NO_FUNCTION - SWITCHES.keys())
    if value[-1:].isdigit() and parser.peek() in _UNITS and not value[0].isalpha():
        parser.index += 1
        return value + parser.text_from(parser.index - 1)
    end = parser.index
    while parser.peek()[:1] not in ("", ",", "'", '"') and parser.tokens[parser.index].start == parser.tokens[parser.index - 1].end + 1:
        parser.index += 1
    return value if value and parser.index == end else parser.text_from(begin)
