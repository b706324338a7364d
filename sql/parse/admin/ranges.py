"""Parses the statements that split and configure the ranges of a table.  ALTER CLUSTER CONFIGURE sets the defaults of all tables.

ALTER TABLE | INDEX name SPLIT AT VALUES (…), … | UNSPLIT AT VALUES (…), … | UNSPLIT ALL
ALTER TABLE t CONFIGURE RANGES (max_bytes = '16 MiB', load_requests = 500, load_bytes = DEFAULT)
                                            └ a number, or text with a unit                 └ the cluster's setting
ALTER TABLE t CONFIGURE PLACEMENT (replicas = 5, constraints = 'region=eu,-machine=m3', lease_preference = 'zone=a')
ALTER TABLE | SCHEMA | DATABASE name CONFIGURE PLACEMENT DEFAULT
"""

import difflib
import re
from enum import Enum
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.admin.cluster import ScatterStatement
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import is_string, take_value
from dsdb.sql.ports.placement_constraints import PLACEMENT_RULES, REPLICAS_MAX, Constraints, read_constraints
from dsdb.sql.text.characters import capped_int
from dsdb.sqlglot_copy import exp

_BYTES = deferrable_pattern(r"\s*(\d+)\s*([a-z]*)\s*", re.IGNORECASE)
_UNITS = {"": 1, "b": 1, "kb": 1000, "kib": 1 << 10, "mb": 1000**2, "mib": 1 << 20, "gb": 1000**3, "gib": 1 << 30}
VALUE_MIN = {"max_bytes": 64 << 10, "load_requests": 10, "load_bytes": 64 << 10}
"""Lowest value of each setting, besides 0 for never.  Smaller ranges would cost more than their data."""
VALUE_MAX = 1 << 40


class Subject(Enum):
    """The group of settings that a statement changes."""

    RANGES = "RANGES"
    PLACEMENT = "PLACEMENT"


SETTING_NAMES = {Subject.RANGES: tuple(VALUE_MIN), Subject.PLACEMENT: PLACEMENT_RULES}
_ERROR_SUBJECTS = {Subject.RANGES: "ranges have", Subject.PLACEMENT: "a placement has"}


class ConfigureStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER kind name CONFIGURE ….  kind: CLUSTER, DATABASE, SCHEMA or TABLE; settings: pairs of name and value; None for DEFAULT."""

    kind: str
    name: TableName
    subject: Subject
    settings: tuple[tuple[str, int | Constraints | None], ...]


class SplitAtStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER kind name action [VALUES (…), (…)].  rows: unbound expressions; each row is a prefix of the key."""

    table: TableName
    rows: tuple[tuple[exp.Expr, ...], ...]
    kind: str = "TABLE"
    """Or INDEX."""
    action: str = "SPLIT AT"
    """Or UNSPLIT AT, or UNSPLIT ALL."""


RangeStatement: TypeAlias = SplitAtStatement | ConfigureStatement | ScatterStatement


def take_range_action(parser: Parser, kind: str, name: TableName) -> RangeStatement | None:
    """Take the action of ALTER of a kind of relation, if it concerns its ranges."""
    if kind == "TABLE" and parser.take("SCATTER"):
        return ScatterStatement(table=name)
    if kind == "TABLE" and parser.take("CONFIGURE"):
        return parse_configure(parser, kind, name)
    if kind == "INDEX" and parser.take("CONFIGURE"):
        raise FeatureNotSupportedError("an index cannot be configured", hint="It follows its table: use ALTER TABLE ... CONFIGURE.")
    if kind not in ("TABLE", "INDEX") or not (verb := parser.take_one("SPLIT", "UNSPLIT")):
        return None
    if verb == "UNSPLIT" and parser.take("ALL"):
        return SplitAtStatement(table=name, rows=(), kind=kind, action="UNSPLIT ALL")
    parser.expect("AT")
    rows = [tuple(row.expressions) for row in parser.values().expressions]
    return SplitAtStatement(table=name, rows=tuple(rows), kind=kind, action=f"{verb} AT")


def parse_configure(parser: Parser, kind: str = "CLUSTER", name: TableName = ()) -> ConfigureStatement:
    """Parse the words after CONFIGURE.  Raises InvalidParameterError."""
    if parser.take("ZONE"):
        hint = "Use CONFIGURE PLACEMENT (replicas = 5, constraints = 'region=eu', lease_preference = 'zone=a'), or CONFIGURE RANGES."
        raise FeatureNotSupportedError("CONFIGURE ZONE is not supported", hint=hint)
    subject = Subject(parser.expect_one(*Subject.__members__))
    if subject is Subject.RANGES and kind in ("DATABASE", "SCHEMA"):
        raise FeatureNotSupportedError(f"CONFIGURE RANGES takes a table or the cluster, not a {kind.lower()}")
    settings = tuple([(each, None) for each in SETTING_NAMES[subject]]) if parser.take("DEFAULT") else _settings(parser, subject)
    return ConfigureStatement(kind=kind, name=name, subject=subject, settings=settings)


def _settings(parser: Parser, subject: Subject) -> tuple[tuple[str, int | Constraints | None], ...]:
    settings: dict[str, int | Constraints | None] = {}
    parser.expect("(")
    while True:
        name = parser.word()
        if name in settings:
            raise SqlSyntaxError(f"{name} is set twice")
        parser.expect("=")
        _check_name(subject, name)
        settings[name] = None if parser.take("DEFAULT") else _value(parser, name)
        if not parser.take(","):
            break
    parser.expect(")")
    return tuple(settings.items())


def _check_name(subject: Subject, name: str) -> None:
    if name not in SETTING_NAMES[subject]:
        close = difflib.get_close_matches(name, SETTING_NAMES[subject], 1)
        hint = f'Did you mean "{close[0]}"?' if close else f"There are {', '.join(SETTING_NAMES[subject])}."
        raise InvalidParameterError(f'{_ERROR_SUBJECTS[subject]} no setting "{name}"', hint=hint)


def _value(parser: Parser, name: str) -> int | Constraints:
    position, is_text, text = parser.position(), is_string(parser), take_value(parser, ())
    if name in ("constraints", "lease_preference"):
        if not is_text:
            raise SqlSyntaxError(f"{name} takes a text like 'region=eu,-machine=m3', or DEFAULT", position=position)
        return read_constraints(name, text)
    found = _BYTES.fullmatch(text)
    if name == "replicas":
        if found is None or found[2]:
            raise SqlSyntaxError("replicas takes a whole number, or DEFAULT", position=position)
        return _checked_replicas(capped_int(found[1]))
    if found is None or found[2].lower() not in _UNITS:
        raise SqlSyntaxError(f"{name} takes a whole number, a text like '64 MiB', or DEFAULT", position=position)
    value = capped_int(found[1]) * _UNITS[found[2].lower()]
    if value and not VALUE_MIN[name] <= value <= VALUE_MAX:
        raise InvalidParameterError(f"{name} must be 0, for never, or from {VALUE_MIN[name]} to {VALUE_MAX}, not {value}")
    return value


def _checked_replicas(count: int) -> int:
    if count % 2 and count <= REPLICAS_MAX:
        return count
    allowed = ", ".join(map(str, range(1, REPLICAS_MAX - 1, 2)))
    fewer = "1 does" if count == 2 else f"{count - 1} do"
    hint = "" if count % 2 or not count else f"{count} replicas survive the loss of no more nodes than {fewer}."
    raise InvalidParameterError(f"replicas must be {allowed} or {REPLICAS_MAX}, not {count}", hint=hint or None)
