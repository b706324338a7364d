"""Parses the statements about domains, except those that all kinds of objects have.

CREATE DOMAIN name [AS] type [COLLATE c] [DEFAULT expression] [[CONSTRAINT name] {NOT NULL | NULL | CHECK (expression)}]…
ALTER DOMAIN name {SET DEFAULT expression | DROP DEFAULT | SET NOT NULL | DROP NOT NULL}
ALTER DOMAIN name ADD [CONSTRAINT name] {NOT NULL | CHECK (expression) [NOT VALID]}
ALTER DOMAIN name {DROP CONSTRAINT [IF EXISTS] name | RENAME CONSTRAINT name TO name | VALIDATE CONSTRAINT name}
COMMENT ON CONSTRAINT name ON DOMAIN name IS …
"""

from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.phrases import take_before_name, take_cascade, take_collation
from dsdb.sql.parse.schema.constraints import NOT_VALID, take_constraint_name, take_marks
from dsdb.sql.parse.schema.objects import CommentStatement, Definition, take_comment
from dsdb.sqlglot_copy import exp

_OF_TABLES = {"UNIQUE": "unique", "PRIMARY": "primary key", "REFERENCES": "foreign key", "FOREIGN": "foreign key", "EXCLUDE": "exclusion"}


class SetDefault(msgspec.Struct, frozen=True):
    """DEFAULT, SET DEFAULT, or with None DROP DEFAULT."""

    expression: exp.Expr | None


class SetRequired(msgspec.Struct, frozen=True):
    """[CONSTRAINT name] NOT NULL, or NULL."""

    is_required: bool
    name: str | None = None


class AddCheck(msgspec.Struct, frozen=True):
    """A new CHECK constraint.  name: None for the default name."""

    name: str | None
    expression: exp.Expr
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
    base: exp.DataType | None = None
    collation: TableName | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return self.command


def parse_create_domain(parser: Parser) -> DomainStatement:
    """Parse CREATE DOMAIN."""
    name = parser.name(NO_FUNCTION)
    parser.take("AS")
    base, collation, actions = parser.type_name(), take_collation(parser), list[DomainAction]()
    while parser.peek():
        constraint = take_constraint_name(parser)
        if parser.take("DEFAULT"):
            actions.append(SetDefault(parser.restricted_scalar()))
        elif (is_required := parser.take("NOT", "NULL")) or parser.take("NULL"):
            actions.append(SetRequired(is_required, constraint))
        else:
            actions.append(AddCheck(constraint, _take_check(parser)))
        collation = collation or take_collation(parser)
    if sum(isinstance(action, SetDefault) for action in actions) > 1:
        raise SqlSyntaxError("multiple default expressions")
    if len({action.is_required for action in actions if isinstance(action, SetRequired)}) > 1:
        raise SqlSyntaxError("conflicting NULL/NOT NULL constraints")
    return DomainStatement(command="CREATE DOMAIN", name=name, actions=tuple(actions), base=base, collation=collation)


def parse_alter_domain(parser: Parser, name: ObjectName) -> DomainStatement:
    """Parse the action of ALTER DOMAIN."""
    return DomainStatement(command="ALTER DOMAIN", name=name.parts, actions=(_take_action(parser),))


def _take_action(parser: Parser) -> DomainAction:
    if parser.take("SET", "DEFAULT"):
        return SetDefault(parser.scalar())
    if parser.take("DROP", "DEFAULT"):
        return SetDefault(None)
    if (is_required := parser.take("SET", "NOT", "NULL")) or parser.take("DROP", "NOT", "NULL"):
        return SetRequired(is_required)
    if parser.take("ADD"):
        new_name = take_constraint_name(parser)
        if parser.take("NOT", "NULL"):
            take_marks(parser, "NOT NULL")
            return SetRequired(True, new_name)
        return AddCheck(new_name, _take_check(parser), NOT_VALID not in take_marks(parser, "CHECK", NOT_VALID))
    if parser.take("DROP", "CONSTRAINT"):
        if_exists, name = parser.take("IF", "EXISTS"), parser.word(NO_NAME)
        take_cascade(parser)
        return ChangeCheck(name, None, if_exists)
    if parser.take("RENAME", "CONSTRAINT"):
        name = parser.word(NO_NAME)
        parser.expect("TO")
        return ChangeCheck(name, {"name": parser.word(NO_NAME)})
    if parser.take("VALIDATE", "CONSTRAINT"):
        return ChangeCheck(parser.word(NO_NAME), {"is_valid": True})
    raise parser.error()


def _take_check(parser: Parser) -> exp.Expr:
    if parser.peek() in _OF_TABLES:
        raise SqlSyntaxError(f"{_OF_TABLES[parser.peek()]} constraints not possible for domains")
    if parser.peek() in ("DEFERRABLE", "INITIALLY") or parser.after(1) == "DEFERRABLE":
        raise FeatureNotSupportedError("specifying constraint deferrability not supported for domains")
    parser.expect("CHECK")
    return parser.wrapped(parser.scalar)


def parse_constraint_comment(parser: Parser) -> DomainStatement | CommentStatement:
    """Parse COMMENT ON CONSTRAINT, of a domain or a table."""
    constraint = parser.word(NO_NAME)
    parser.expect("ON")
    if parser.after(1) == "IS" or not take_before_name(parser, "DOMAIN"):
        return CommentStatement(kind="CONSTRAINT", name=parser.name(), part=constraint, text=take_comment(parser))
    return DomainStatement(command="COMMENT", name=parser.name(), actions=(ChangeCheck(constraint, {"comment": take_comment(parser)}),))
