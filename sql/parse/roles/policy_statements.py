"""Parses CREATE and ALTER POLICY."""

from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.policies import ALL, COMMANDS
from dsdb.sql.parse.roles.grant_statements import parse_roles
from dsdb.sql.parse.word_reader import TableName, Words


class CreatePolicyStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE POLICY name ON table [AS kind] [FOR command] [TO roles] [USING (using)] [WITH CHECK (check)]."""

    name: str
    table: TableName
    is_permissive: bool
    command: str
    roles: tuple[str, ...]
    using: str | None
    check: str | None


class AlterPolicyStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER POLICY name ON table, with what changes; the rest is None or empty."""

    name: str
    table: TableName
    roles: tuple[str, ...] = ()
    using: str | None = None
    check: str | None = None


PolicyStatement: TypeAlias = CreatePolicyStatement | AlterPolicyStatement


def parse_policy(words: Words, verb: str, sql: str) -> PolicyStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    if verb not in ("CREATE", "ALTER") or not words.take("POLICY"):
        return None
    name = words.word()
    words.expect("ON")
    table = words.name()
    if verb == "ALTER":
        roles = parse_roles(words) if words.take("TO") else ()
        return AlterPolicyStatement(name=name, table=table, roles=roles, **_parse_conditions(words, sql))
    is_permissive = not words.take("AS", "RESTRICTIVE")
    if is_permissive and words.take("AS"):
        words.expect("PERMISSIVE")
    command = ALL
    if words.take("FOR"):
        command = next((known for known in COMMANDS if words.take(known.upper())), "")
        if not command:
            raise words.error()
    roles = parse_roles(words) if words.take("TO") else ("public",)
    return CreatePolicyStatement(
        name=name, table=table, is_permissive=is_permissive, command=command, roles=roles, **_parse_conditions(words, sql)
    )


def _parse_conditions(words: Words, sql: str) -> dict[str, str | None]:
    using = words.parenthesized(sql) if words.take("USING") else None
    check = words.parenthesized(sql) if words.take("WITH", "CHECK") else None
    words.end()
    return {"using": using, "check": check}
