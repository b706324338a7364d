"""Parses CREATE and ALTER POLICY."""

from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.policies import ALL, COMMANDS
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName, take_object_name
from dsdb.sql.parse.phrases import take_roles
from dsdb.sqlglot_copy import exp


class CreatePolicyStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE POLICY name ON table [AS kind] [FOR command] [TO roles] [USING (using)] [WITH CHECK (check)]."""

    name: str
    table: TableName
    is_permissive: bool
    command: str
    roles: tuple[str, ...]
    using: exp.Expr | None
    check: exp.Expr | None


class AlterPolicyStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER POLICY name ON table, with what changes; the rest is None or empty."""

    name: str
    table: TableName
    roles: tuple[str, ...] = ()
    using: exp.Expr | None = None
    check: exp.Expr | None = None


PolicyStatement: TypeAlias = CreatePolicyStatement | AlterPolicyStatement


def parse_create_policy(parser: Parser) -> CreatePolicyStatement:
    """Parse CREATE POLICY."""
    name = take_object_name(parser, "POLICY")
    return CreatePolicyStatement(
        name=str(name),
        table=name.table,
        is_permissive=not parser.take("AS") or parser.expect_one("PERMISSIVE", "RESTRICTIVE") == "PERMISSIVE",
        command=parser.expect_one(*map(str.upper, COMMANDS)).lower() if parser.take("FOR") else ALL,
        roles=take_roles(parser) if parser.take("TO") else ("public",),
        using=_condition(parser, "USING"),
        check=_condition(parser, "WITH", "CHECK"),
    )


def parse_alter_policy(parser: Parser, name: ObjectName) -> AlterPolicyStatement:
    """Parse the clauses of ALTER POLICY."""
    roles = take_roles(parser) if parser.take("TO") else ()
    using, check = _condition(parser, "USING"), _condition(parser, "WITH", "CHECK")
    return AlterPolicyStatement(name=str(name), table=name.table, roles=roles, using=using, check=check)


def _condition(parser: Parser, *words: str) -> exp.Expr | None:
    return parser.wrapped(parser.scalar) if parser.take(*words) else None
