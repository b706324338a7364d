"""Parses the statements about roles: CREATE, ALTER and DROP ROLE, and GRANT and REVOKE of roles."""

from typing import Any, TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import NO_ROLE, take_cascade, take_roles, take_signed
from dsdb.sql.parse.session.settings import SetStatement, take_setting_clause

_FLAGS = {
    "LOGIN": "can_login",
    "SUPERUSER": "is_superuser",
    "CREATEDB": "creates_databases",
    "CREATEROLE": "creates_roles",
    "INHERIT": "inherits",
    "BYPASSRLS": "bypasses_policies",
    "REPLICATION": "replicates",
}
"""Option ▸ field of `RoleDescriptor`.  With NO before it, an option turns the field off."""
_MEMBERSHIP_OPTIONS = {"admin": "is_admin", "inherit": "inherits", "set": "can_set"}


class RoleOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of CREATE and ALTER ROLE.

    flags: by field of `RoleDescriptor`; connections_max, password, valid_until: `msgspec.UNSET` if the statement omits it, and None to
    remove the password; groups: roles that it becomes a member of; members, admins: roles that become members of it.
    """

    flags: dict[str, bool] = {}
    connections_max: int | msgspec.UnsetType = msgspec.UNSET
    password: str | msgspec.UnsetType | None = msgspec.UNSET
    valid_until: str | msgspec.UnsetType = msgspec.UNSET
    groups: tuple[str, ...] = ()
    members: tuple[str, ...] = ()
    admins: tuple[str, ...] = ()

    def __repr__(self) -> str:
        """Leave out the password."""
        return f"RoleOptions({self.flags})"


class CreateRoleStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE ROLE | USER | GROUP [IF NOT EXISTS] name [WITH] options."""

    name: str
    options: RoleOptions
    if_not_exists: bool = False


class AlterRoleStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER ROLE name [WITH] options, RENAME TO new_name, or SET and RESET of a setting, which is `all` for RESET ALL.

    database: the setting holds only there.  Then name is None for all roles, as in ALTER DATABASE … SET.
    """

    name: str | None
    options: RoleOptions | None = None
    new_name: str | None = None
    setting: SetStatement | None = None
    database: str | None = None


class DropRoleStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP ROLE [IF EXISTS] name [, …]."""

    names: tuple[str, ...]
    if_exists: bool = False


class GrantRoleStatement(msgspec.Struct, frozen=True, kw_only=True):
    """GRANT role [, …] TO role [, …] [WITH option value, …], or REVOKE [option OPTION FOR] role [, …] FROM role [, …]."""

    roles: tuple[str, ...]
    members: tuple[str, ...]
    is_revoked: bool = False
    options: dict[str, bool] = {}
    """New values by field of `Membership`.  REVOKE without any ends the membership."""


RoleStatement: TypeAlias = CreateRoleStatement | AlterRoleStatement | DropRoleStatement | GrantRoleStatement


def parse_create_role(parser: Parser, *, can_login: bool) -> CreateRoleStatement:
    """Parse CREATE ROLE, USER or GROUP.  can_login: the default."""
    if_not_exists, name, options = parser.take("IF", "NOT", "EXISTS"), parser.word(NO_ROLE), _options(parser, is_new=True)
    options.flags.setdefault("can_login", can_login)
    return CreateRoleStatement(name=name, options=options, if_not_exists=if_not_exists)


def parse_alter_role(parser: Parser) -> AlterRoleStatement:
    """Parse ALTER ROLE, USER or GROUP."""
    name = None if parser.take("ALL") else parser.word(NO_ROLE)
    database = parser.word(NO_NAME) if parser.take("IN", "DATABASE") else None
    if name is None and database is None:
        raise FeatureNotSupportedError("ALTER ROLE ALL needs IN DATABASE", hint="Change each database, or a cluster setting.")
    if database is not None or parser.peek() in ("SET", "RESET"):
        return AlterRoleStatement(name=name, database=database, setting=take_setting_clause(parser))
    if parser.take("RENAME", "TO"):
        return AlterRoleStatement(name=name, new_name=parser.word(NO_ROLE))
    return AlterRoleStatement(name=name, options=_options(parser, is_new=False))


def parse_alter_group(parser: Parser) -> AlterRoleStatement | GrantRoleStatement:
    """Parse ALTER GROUP, which can also ADD or DROP USER."""
    if parser.after(1) not in ("ADD", "DROP"):
        return parse_alter_role(parser)
    group, is_revoked = parser.word(NO_ROLE), parser.expect_one("ADD", "DROP") == "DROP"
    parser.expect("USER")
    return GrantRoleStatement(roles=(group,), members=take_roles(parser), is_revoked=is_revoked)


def parse_drop_role(parser: Parser) -> DropRoleStatement:
    """Parse DROP ROLE, USER or GROUP."""
    return DropRoleStatement(if_exists=parser.take("IF", "EXISTS"), names=take_roles(parser))


def _options(parser: Parser, *, is_new: bool) -> RoleOptions:
    parser.take("WITH")
    given: dict[str, Any] = {}
    while parser.peek() and (is_new or parser.peek() not in ("IN", "ROLE", "ADMIN", "SYSID")):
        position, (field, value) = parser.position(), _option(parser)
        if field in given:
            raise repeated_option(position)
        given[field] = value
    flags = {field: value for field, value in given.items() if field in _FLAGS.values()}
    return RoleOptions(flags=flags, **{field: value for field, value in given.items() if field in RoleOptions.__struct_fields__})


def _option(parser: Parser) -> tuple[str, object]:
    """Return a flag or a field of `RoleOptions` with its value.  SYSID is neither, and has no effect."""
    if (field := _FLAGS.get(parser.peek().removeprefix("NO"))) is not None:
        return field, not parser.word().startswith("no")
    if parser.take("CONNECTION", "LIMIT"):
        return "connections_max", take_signed(parser)
    if parser.take("ENCRYPTED", "PASSWORD") or parser.take("PASSWORD"):
        return "password", None if parser.take("NULL") else parser.string()
    if parser.take("VALID", "UNTIL"):
        return "valid_until", parser.string()
    if parser.take("SYSID"):
        return "sysid", parser.integer()
    if parser.take("IN", "ROLE") or parser.take("IN", "GROUP"):
        return "groups", take_roles(parser)
    return "admins" if parser.expect_one("ROLE", "USER", "ADMIN") == "ADMIN" else "members", take_roles(parser)


def parse_membership(parser: Parser, *, is_revoked: bool) -> GrantRoleStatement:
    """Parse GRANT or REVOKE of roles."""

    def field() -> str:
        if (name := parser.word()) not in _MEMBERSHIP_OPTIONS:
            raise SqlSyntaxError(f'unrecognized role option "{name}"')
        return _MEMBERSHIP_OPTIONS[name]

    options: dict[str, bool] = {}
    if is_revoked and parser.after(1) == "OPTION":
        options[field()] = False
        parser.expect("OPTION", "FOR")
    roles = take_roles(parser)
    parser.expect("FROM" if is_revoked else "TO")
    members = take_roles(parser)
    if not is_revoked and parser.take("WITH"):
        options.update(parser.listed(lambda: (field(), parser.expect_one("OPTION", "TRUE", "FALSE") != "FALSE")))
    if parser.take("GRANTED", "BY"):
        parser.word(NO_ROLE)
    if is_revoked and take_cascade(parser):
        raise FeatureNotSupportedError("REVOKE ... CASCADE of roles is not supported", hint="Revoke each membership.")
    return GrantRoleStatement(roles=roles, members=members, is_revoked=is_revoked, options=options)
