"""Parses the statements about roles: CREATE, ALTER and DROP ROLE, and GRANT and REVOKE of roles."""

from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.session.settings import SetStatement, parse_setting
from dsdb.sql.parse.word_reader import Words, keyword

KINDS = ("ROLE", "USER", "GROUP")
_FLAGS = {
    "LOGIN": "can_login",
    "SUPERUSER": "is_superuser",
    "CREATEDB": "creates_databases",
    "CREATEROLE": "creates_roles",
    "INHERIT": "inherits",
    "BYPASSRLS": "bypasses_policies",
}
"""Option ▸ field of `RoleDescriptor`.  With NO before it, an option turns the field off."""


class RoleOptions(msgspec.Struct, frozen=True, kw_only=True):
    """What CREATE and ALTER ROLE say about a role.

    flags: by field of `RoleDescriptor`; connections_max, password, valid_until: `msgspec.UNSET` if the statement is silent, and None to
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
    """GRANT role [, …] TO role [, …] [WITH ADMIN OPTION], or REVOKE [ADMIN OPTION FOR] role [, …] FROM role [, …]."""

    roles: tuple[str, ...]
    members: tuple[str, ...]
    is_revoked: bool = False
    is_admin: bool = False


RoleStatement: TypeAlias = CreateRoleStatement | AlterRoleStatement | DropRoleStatement | GrantRoleStatement


def parse_role(words: Words, verb: str) -> RoleStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if verb in ("GRANT", "REVOKE"):
        return None if any(keyword(token) == "ON" for token in words.tokens) else _parse_membership(words, verb)
    if verb == "ALTER" and words.peek() == "DATABASE" and words.after(2) in ("SET", "RESET") and words.after(3) != "TABLESPACE":
        words.take("DATABASE")
        return _parse_stored_setting(words, None, words.word())
    if verb not in ("CREATE", "ALTER", "DROP") or words.peek() not in KINDS or words.after(1) == "MAPPING":
        return None
    kind = words.word()
    match verb:
        case "CREATE":
            if_not_exists = words.take("IF", "NOT", "EXISTS")
            name, options = words.word(), _parse_options(words)
            options.flags.setdefault("can_login", kind == "user")
            return CreateRoleStatement(name=name, options=options, if_not_exists=if_not_exists)
        case "ALTER":
            return _parse_alter(words)
    if_exists = words.take("IF", "EXISTS")
    names = _parse_names(words)
    words.end()
    return DropRoleStatement(names=names, if_exists=if_exists)


def _parse_alter(words: Words) -> AlterRoleStatement:
    if words.take("ALL"):
        if not words.take("IN", "DATABASE"):
            raise FeatureNotSupportedError("ALTER ROLE ALL needs IN DATABASE", hint="Change each database, or a cluster setting.")
        return _parse_stored_setting(words, None, words.word())
    name = words.word()
    if words.take("RENAME", "TO"):
        new_name = words.word()
        words.end()
        return AlterRoleStatement(name=name, new_name=new_name)
    if words.take("IN", "DATABASE"):
        return _parse_stored_setting(words, name, words.word())
    if words.peek() in ("SET", "RESET"):
        return _parse_stored_setting(words, name, None)
    return AlterRoleStatement(name=name, options=_parse_options(words))


def _parse_stored_setting(words: Words, name: str | None, database: str | None) -> AlterRoleStatement:
    verb = "RESET" if words.peek() == "RESET" else "SET"
    words.expect(verb)
    return AlterRoleStatement(name=name, database=database, setting=parse_setting(words, verb))


def _parse_names(words: Words) -> tuple[str, ...]:
    names = [words.word()]
    while words.take(","):
        names.append(words.word())
    return tuple(dict.fromkeys(names))


def _parse_options(words: Words) -> RoleOptions:
    words.take("WITH")
    flags: dict[str, bool] = {}
    options = RoleOptions(flags=flags)
    while words.peek():
        word = words.peek()
        if (field := _FLAGS.get(word.removeprefix("NO"))) is not None:
            if field in flags:
                raise SqlSyntaxError("conflicting or redundant options", position=words.tokens[words.index].start + 1)
            flags[field] = not word.startswith("NO")
            words.take(word)
        else:
            options = _parse_value(words, options)
    return options


def _parse_value(words: Words, options: RoleOptions) -> RoleOptions:
    """Parse an option that has a value."""
    replace = msgspec.structs.replace
    if words.take("CONNECTION", "LIMIT"):
        sign = -1 if words.take("-") else 1
        return replace(options, connections_max=sign * words.integer())
    if words.take("ENCRYPTED", "PASSWORD") or words.take("PASSWORD"):
        return replace(options, password=None if words.take("NULL") else words.string())
    if words.take("VALID", "UNTIL"):
        return replace(options, valid_until=words.string())
    if words.take("NOREPLICATION"):
        return options
    if words.take("REPLICATION"):
        raise FeatureNotSupportedError("there are no replication connections")
    if words.take("SYSID"):
        words.integer()
        return options
    if words.take("IN", "ROLE") or words.take("IN", "GROUP"):
        return replace(options, groups=_parse_names(words))
    if words.take("ROLE") or words.take("USER"):
        return replace(options, members=_parse_names(words))
    if words.take("ADMIN"):
        return replace(options, admins=_parse_names(words))
    raise words.error()


def _parse_membership(words: Words, verb: str) -> GrantRoleStatement:
    is_admin = verb == "REVOKE" and words.take("ADMIN", "OPTION", "FOR")
    roles = _parse_names(words)
    words.expect("TO" if verb == "GRANT" else "FROM")
    members = _parse_names(words)
    if words.take("WITH", "ADMIN"):
        is_admin = words.take("OPTION") or words.take("TRUE") or not words.take("FALSE")
    if words.take("GRANTED", "BY"):
        words.word()
    if verb == "REVOKE" and words.take("CASCADE"):
        raise FeatureNotSupportedError("REVOKE ... CASCADE of roles is not supported", hint="Revoke each membership.")
    words.take("RESTRICT")
    words.end()
    return GrantRoleStatement(roles=roles, members=members, is_revoked=verb == "REVOKE", is_admin=is_admin)
