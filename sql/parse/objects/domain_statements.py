"""Parses the statements about domains, except those that all kinds of objects have.

CREATE DOMAIN name [AS] type [COLLATE c] [DEFAULT expression] [[CONSTRAINT name] {NOT NULL | NULL | CHECK (expression)}]…
ALTER DOMAIN name {SET DEFAULT expression | DROP DEFAULT | SET NOT NULL | DROP NOT NULL}
ALTER DOMAIN name ADD [CONSTRAINT name] CHECK (expression) [NOT VALID]
ALTER DOMAIN name {DROP CONSTRAINT [IF EXISTS] name | RENAME CONSTRAINT name TO name | VALIDATE CONSTRAINT name}
COMMENT ON CONSTRAINT name ON DOMAIN name IS …
"""

from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.type_syntax import TypeText, single_words, take_type, text_since
from dsdb.sql.parse.word_reader import TableName, Words, word_set

_CLAUSES = word_set("CONSTRAINT NOT NULL CHECK DEFAULT COLLATE UNIQUE PRIMARY REFERENCES DEFERRABLE INITIALLY GENERATED")
_DEPTHS = {"(": 1, "[": 1, "CASE": 1, ")": -1, "]": -1, "END": -1}
_OF_TABLES = {"UNIQUE": "unique", "PRIMARY": "primary key", "REFERENCES": "foreign key", "FOREIGN": "foreign key", "EXCLUDE": "exclusion"}


class SetDefault(msgspec.Struct, frozen=True):
    """DEFAULT, SET DEFAULT, or with None DROP DEFAULT."""

    expression: str | None


class SetRequired(msgspec.Struct, frozen=True):
    """NOT NULL or NULL."""

    is_required: bool


class AddCheck(msgspec.Struct, frozen=True):
    """A new CHECK constraint.  name: None for the default name."""

    name: str | None
    expression: str
    is_valid: bool = True


class ChangeCheck(msgspec.Struct, frozen=True):
    """A change of a constraint.  fields: the new ones of its descriptor; None to drop it."""

    name: str
    fields: dict[str, str | bool | None] | None
    if_exists: bool = False


DomainAction: TypeAlias = SetDefault | SetRequired | AddCheck | ChangeCheck


class DomainStatement(Definition, frozen=True, kw_only=True):
    """CREATE DOMAIN, which has a `base`, or a change of a domain."""

    command: str
    name: TableName
    actions: tuple[DomainAction, ...]
    base: TypeText | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return self.command


def parse_domain(words: Words, verb: str, sql: str) -> DomainStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    is_comment = verb == "COMMENT" and [words.after(at) for at in (1, 3, 4)] == ["CONSTRAINT", "ON", "DOMAIN"] and words.after(5) != "IS"
    if not is_comment and (verb not in ("CREATE", "ALTER") or words.peek() != "DOMAIN"):
        return None
    words = single_words(words)
    statement = _comment(words) if is_comment else _create(words, sql) if verb == "CREATE" else _alter(words, sql)
    if statement is not None:
        words.end()
    return statement


def _comment(words: Words) -> DomainStatement:
    words.expect("ON", "CONSTRAINT")
    constraint = words.word()
    words.expect("ON", "DOMAIN")
    name = words.name()
    words.expect("IS")
    text = None if words.take("NULL") else words.string()
    return DomainStatement(command="COMMENT", name=name, actions=(ChangeCheck(constraint, {"comment": text or None}),))


def _create(words: Words, sql: str) -> DomainStatement:
    words.expect("DOMAIN")
    name = words.name()
    words.take("AS")
    base, actions = take_type(words, sql), list[DomainAction]()
    while words.peek():
        constraint = words.word() if words.take("CONSTRAINT") else None
        if words.take("COLLATE"):
            base = msgspec.structs.replace(base, collation=words.name())
        elif words.take("DEFAULT"):
            actions.append(SetDefault(_take_expression(words, sql, _CLAUSES)))
        elif (is_required := words.take("NOT", "NULL")) or words.take("NULL"):
            actions.append(SetRequired(is_required))
        else:
            actions.append(AddCheck(constraint, _take_check(words, sql)))
    if sum(isinstance(action, SetDefault) for action in actions) > 1:
        raise SqlSyntaxError("multiple default expressions")
    if SetRequired(True) in actions and SetRequired(False) in actions:
        raise SqlSyntaxError("conflicting NULL/NOT NULL constraints")
    return DomainStatement(command="CREATE DOMAIN", name=name, actions=tuple(actions), base=base)


def _alter(words: Words, sql: str) -> DomainStatement | None:
    words.expect("DOMAIN")
    name, action = words.name(), _take_action(words, sql)
    return None if action is None else DomainStatement(command="ALTER DOMAIN", name=name, actions=(action,))


def _take_action(words: Words, sql: str) -> DomainAction | None:
    if words.take("SET", "DEFAULT"):
        return SetDefault(_take_expression(words, sql, frozenset()))
    if words.take("DROP", "DEFAULT"):
        return SetDefault(None)
    if (is_required := words.take("SET", "NOT", "NULL")) or words.take("DROP", "NOT", "NULL"):
        return SetRequired(is_required)
    if words.take("ADD"):
        name = words.word() if words.take("CONSTRAINT") else None
        return AddCheck(name, _take_check(words, sql), is_valid=not words.take("NOT", "VALID"))
    if words.take("DROP", "CONSTRAINT"):
        if_exists, name = words.take("IF", "EXISTS"), words.word()
        _ = words.take("RESTRICT") or words.take("CASCADE")
        return ChangeCheck(name, None, if_exists)
    if words.take("RENAME", "CONSTRAINT"):
        name = words.word()
        words.expect("TO")
        return ChangeCheck(name, {"name": words.word()})
    if words.take("VALIDATE", "CONSTRAINT"):
        return ChangeCheck(words.word(), {"is_valid": True})
    if (words.peek(), words.after(1)) in (("RENAME", "TO"), ("OWNER", "TO"), ("SET", "SCHEMA")):
        return None
    raise words.error()


def _take_check(words: Words, sql: str) -> str:
    if words.peek() in _OF_TABLES:
        raise SqlSyntaxError(f"{_OF_TABLES[words.peek()]} constraints not possible for domains")
    if words.peek() in ("DEFERRABLE", "INITIALLY") or words.after(1) == "DEFERRABLE":
        raise FeatureNotSupportedError("specifying constraint deferrability not supported for domains")
    words.expect("CHECK", "(")
    expression = _take_expression(words, sql, frozenset({")"}))
    words.expect(")")
    return expression


def _take_expression(words: Words, sql: str, ends: frozenset[str]) -> str:
    """Take the text up to one of some words that is outside all parentheses, and is not the first."""
    begin, depth = words.index, 0
    while words.peek() and (depth or words.peek() not in ends or (words.index == begin and words.peek() == "NULL")):
        is_name = words.index > begin and words.after(-1) == "."
        depth += 0 if is_name else _DEPTHS.get(words.peek(), 0)
        if depth < 0:
            raise words.error()
        words.index += 1
    return text_since(begin, words, sql)
