"""Parses ALTER TABLE … CONFIGURE RANGES | PLACEMENT (…), and ALTER CLUSTER …, which sets the defaults of all tables.

ALTER TABLE t CONFIGURE RANGES (max_bytes = '16 MiB', load_requests = 500, load_bytes = DEFAULT)
                                            └ a number, or text with a unit                 └ the cluster's setting
ALTER TABLE t CONFIGURE PLACEMENT (replicas = 5, constraints = 'region=eu,-machine=m3', lease_preference = 'zone=a')
ALTER TABLE t CONFIGURE PLACEMENT DEFAULT
"""

import difflib
import itertools
import re
from enum import Enum

import msgspec
from sqlglot.tokenizer_core import TokenType

from dsdb.sql.errors import InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.word_reader import TableName, Words, keywords
from dsdb.sql.ports.placement_constraints import Constraints, read_constraints

_BYTES = re.compile(r"\s*(\d+)\s*([a-z]*)\s*", re.IGNORECASE)
_UNITS = {"": 1, "b": 1, "kb": 1000, "kib": 1 << 10, "mb": 1000**2, "mib": 1 << 20, "gb": 1000**3, "gib": 1 << 30}

VALUE_MIN = {"max_bytes": 64 << 10, "load_requests": 10, "load_bytes": 64 << 10}
"""Lowest value of each setting, besides 0 for never.  Smaller ranges would cost more than their data."""
VALUE_MAX = 1 << 40
REPLICAS_MAX = 9
"""Nine replicas survive the loss of four nodes.  Each further replica adds a message to each write."""


class Subject(Enum):
    """The group of settings that a statement changes."""

    RANGES = "RANGES"
    PLACEMENT = "PLACEMENT"


SETTING_NAMES = {Subject.RANGES: tuple(VALUE_MIN), Subject.PLACEMENT: ("replicas", "constraints", "lease_preference")}
_ERROR_SUBJECTS = {Subject.RANGES: "ranges have", Subject.PLACEMENT: "a placement has"}


class ConfigureStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TABLE t CONFIGURE …, or ALTER CLUSTER if table is None.  settings: pairs of name and value; None for DEFAULT."""

    table: TableName | None
    subject: Subject
    settings: tuple[tuple[str, int | Constraints | None], ...]


def is_configure(words: Words) -> bool:
    """Return whether an ALTER has a CONFIGURE clause."""
    following = keywords(words.tokens[1:9])
    return any(("CONFIGURE", subject.value) in itertools.pairwise(following) for subject in Subject)


def parse_configure(words: Words) -> ConfigureStatement:
    """Parse the words after ALTER.  Raises SqlSyntaxError, InvalidParameterError."""
    table = None
    if not words.take("CLUSTER"):
        words.expect("TABLE")
        table = words.name()
    words.expect("CONFIGURE")
    subject = Subject.RANGES if words.take("RANGES") else Subject.PLACEMENT
    if subject is Subject.PLACEMENT:
        words.expect("PLACEMENT")
    settings = _reset(subject) if words.take("DEFAULT") else _settings(words, subject)
    words.end()
    return ConfigureStatement(table=table, subject=subject, settings=settings)


def _reset(subject: Subject) -> tuple[tuple[str, None], ...]:
    return tuple((name, None) for name in SETTING_NAMES[subject])


def _settings(words: Words, subject: Subject) -> tuple[tuple[str, int | Constraints | None], ...]:
    settings: dict[str, int | Constraints | None] = {}
    words.expect("(")
    while True:
        name = words.word()
        if name in settings:
            raise SqlSyntaxError(f"{name} is set twice")
        words.expect("=")
        _check_name(subject, name)
        settings[name] = None if words.take("DEFAULT") else _value(words, name)
        if not words.take(","):
            break
    words.expect(")")
    return tuple(settings.items())


def _check_name(subject: Subject, name: str) -> None:
    if name not in SETTING_NAMES[subject]:
        close = difflib.get_close_matches(name, SETTING_NAMES[subject], 1)
        hint = f'Did you mean "{close[0]}"?' if close else f"There are {', '.join(SETTING_NAMES[subject])}."
        raise InvalidParameterError(f'{_ERROR_SUBJECTS[subject]} no setting "{name}"', hint=hint)


def _value(words: Words, name: str) -> int | Constraints:
    if words.index >= len(words.tokens):
        raise words.error()
    token = words.tokens[words.index]
    words.index += 1
    is_text = token.token_type is TokenType.STRING
    if name in ("constraints", "lease_preference"):
        if not is_text:
            raise SqlSyntaxError(f"{name} takes a text like 'region=eu,-machine=m3', or DEFAULT", position=token.start + 1)
        return read_constraints(name, token.text)
    found = _BYTES.fullmatch(token.text) if is_text or token.token_type is TokenType.NUMBER else None
    if name == "replicas":
        if found is None or found[2]:
            raise SqlSyntaxError("replicas takes a whole number, or DEFAULT", position=token.start + 1)
        return _checked_replicas(int(found[1]))
    if found is None or found[2].lower() not in _UNITS:
        raise SqlSyntaxError(f"{name} takes a whole number, a text like '64 MiB', or DEFAULT", position=token.start + 1)
    value = int(found[1]) * _UNITS[found[2].lower()]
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
