"""Parses the statements that only databases, schemas and extensions have."""

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.admin.ranges import ConfigureStatement, parse_configure
from dsdb.sql.parse.cursor import NO_NAME, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.phrases import NO_ROLE, switch_of, take_as_of, take_text, take_value
from dsdb.sql.parse.rights.roles import AlterRoleStatement
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.schema.storage import take_tablespace
from dsdb.sql.parse.session.settings import take_setting_clause

_LOCALE_OPTIONS = ("builtin_locale", "icu_locale", "lc_collate", "lc_ctype", "locale", "locale_provider")
_SUPPORTED = {
    "allow_connections": ".*",
    "connection limit": ".*",
    "encoding": "utf-?8|unicode|6",
    "is_template": ".*",
    "owner": ".*",
    "strategy": "wal_log|file_copy",
    "tablespace": ".*",
    "template": ".*",
    **dict.fromkeys(_LOCALE_OPTIONS, ".*"),
    **dict.fromkeys(("collation_version", "icu_rules", "oid"), "(?!)"),
}
"""A pattern of the values that dsdb takes, by option."""
_ALTERABLE = ("allow_connections", "connection limit", "is_template", "tablespace")
_EMPTY_TEMPLATES = ("template0", "template1")
_AS_OF = "as of"
_HINT = "Leave out this option. Every database has the encoding UTF8."


class DatabaseFlags(NamedTuple):
    """IS_TEMPLATE, ALLOW_CONNECTIONS and CONNECTION LIMIT, named like the descriptor's fields; None if not given."""

    is_template: bool | None = None
    allows_connections: bool | None = None
    connections_max: int | None = None


class CreateDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE DATABASE [IF NOT EXISTS] name [options].  owner: None for the present user; template: None for an empty database."""

    name: str
    if_not_exists: bool = False
    owner: str | None = None
    template: str | None = None
    as_of: str | None = None
    """The time of the template's state; None for now."""
    flags: DatabaseFlags = DatabaseFlags()
    tablespace: str = ""
    locales: tuple[tuple[str, str], ...] = ()
    """The options about its locale, by their names in lower case."""


class AlterDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER DATABASE name [WITH] options."""

    name: str
    flags: DatabaseFlags
    tablespace: str = ""


class DropDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP DATABASE [IF EXISTS] name [[WITH] (FORCE)]."""

    name: str
    if_exists: bool = False
    is_forced: bool = False


class CreateSchemaStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE SCHEMA [IF NOT EXISTS] [name] [AUTHORIZATION owner].  name: None for the owner's; owner: None for the present user."""

    name: str | None
    owner: str | None = None
    if_not_exists: bool = False


class ExtensionStatement(Definition, frozen=True, kw_only=True):
    """CREATE EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA s] [VERSION v] [CASCADE], or ALTER EXTENSION name UPDATE [TO v]."""

    name: str
    is_update: bool = False
    if_not_exists: bool = False
    schema: str | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER EXTENSION" if self.is_update else "CREATE EXTENSION"


def parse_create_database(parser: Parser) -> CreateDatabaseStatement:
    """Parse CREATE DATABASE."""
    if_not_exists, name = parser.take("IF", "NOT", "EXISTS"), parser.word(NO_NAME)
    given = _take_options(parser, "CREATE", (*_SUPPORTED, _AS_OF))
    template = None if (given.get("template") or "").lower() in _EMPTY_TEMPLATES else given.get("template")
    if _AS_OF in given and template is None:
        raise SqlSyntaxError("AS OF SYSTEM TIME needs a database to copy", hint="Write CREATE DATABASE b TEMPLATE a AS OF SYSTEM TIME ...")
    return CreateDatabaseStatement(
        name=name,
        if_not_exists=if_not_exists,
        owner=given.get("owner"),
        template=template,
        as_of=given.get(_AS_OF),
        flags=_flags(given),
        tablespace=given.get("tablespace") or "",
        locales=tuple([(each, value) for each in _LOCALE_OPTIONS if (value := given.get(each)) is not None]),
    )


def parse_alter_database(parser: Parser, name: ObjectName) -> AlterDatabaseStatement | AlterRoleStatement | ConfigureStatement:
    """Parse the action of ALTER DATABASE.  Its settings are stored as those of all roles in it."""
    if parser.take("CONFIGURE"):
        return parse_configure(parser, "DATABASE", name.parts)
    if tablespace := take_tablespace(parser, "SET"):
        return AlterDatabaseStatement(name=str(name), flags=DatabaseFlags(), tablespace=tablespace)
    if parser.take("REFRESH", "COLLATION", "VERSION"):
        # A database has no version to refresh: each index records its own.
        return AlterDatabaseStatement(name=str(name), flags=DatabaseFlags(), tablespace="")
    if parser.peek() in ("SET", "RESET"):
        return AlterRoleStatement(name=None, database=str(name), setting=take_setting_clause(parser))
    given = _take_options(parser, "ALTER", _ALTERABLE)
    return AlterDatabaseStatement(name=str(name), flags=_flags(given), tablespace=given.get("tablespace") or "")


def parse_alter_schema(parser: Parser, name: ObjectName) -> ConfigureStatement:
    """Parse the one action of ALTER SCHEMA that other objects lack."""
    parser.expect("CONFIGURE")
    return parse_configure(parser, "SCHEMA", name.parts)


def _take_options(parser: Parser, verb: str, known: Collection[str]) -> dict[str, str | None]:
    """Return the values by option; None for DEFAULT."""
    parser.take("WITH")
    given: dict[str, str | None] = {}
    while parser.peek():
        as_of = take_as_of(parser)
        name = _AS_OF if as_of is not None else "connection limit" if parser.take("CONNECTION", "LIMIT") else parser.word()
        if name not in known:
            raise SqlSyntaxError(f'option "{name}" not recognized')
        if name in given:
            raise repeated_option()
        given[name] = _take_setting(parser, verb, name) if as_of is None else as_of
    return given


def _take_setting(parser: Parser, verb: str, name: str) -> str | None:
    parser.take("=")
    if parser.take("DEFAULT"):
        return None
    value = take_value(parser, ())
    if not re.fullmatch(_SUPPORTED[name], value, re.IGNORECASE | re.DOTALL):
        raise FeatureNotSupportedError(f"{verb} DATABASE with {name.upper()} '{value}' is not supported", hint=_HINT)
    return value


def _flags(given: Mapping[str, str | None]) -> DatabaseFlags:
    def flag(name: str, default: bool) -> bool | None:
        if (value := given.get(name)) is None:
            return default if name in given else None
        return switch_of(name, value)

    limit = given.get("connection limit") or "-1"
    if not re.fullmatch(r"-1|[0-9]{1,9}", limit):
        raise InvalidParameterError(f"invalid connection limit: {limit}")
    return DatabaseFlags(flag("is_template", False), flag("allow_connections", True), int(limit) if "connection limit" in given else None)


def parse_drop_database(parser: Parser) -> DropDatabaseStatement:
    """Parse DROP DATABASE.  Lenient: CASCADE, which says what happens anyway."""
    if_exists, name = parser.take("IF", "EXISTS"), parser.word(NO_NAME)
    if is_forced := parser.take("WITH") or parser.peek() == "(":
        parser.wrapped_list(lambda: parser.expect_one("FORCE"))
    parser.take("CASCADE")
    return DropDatabaseStatement(name=name, if_exists=if_exists, is_forced=is_forced)


def parse_create_schema(parser: Parser) -> CreateSchemaStatement:
    """Parse CREATE SCHEMA up to its elements."""
    if_not_exists = parser.take("IF", "NOT", "EXISTS")
    name = None if parser.peek() == "AUTHORIZATION" else parser.word(NO_NAME)
    owner = parser.word(NO_ROLE) if parser.take("AUTHORIZATION") else None
    return CreateSchemaStatement(name=name, owner=owner, if_not_exists=if_not_exists)


def parse_create_extension(parser: Parser) -> ExtensionStatement:
    """Parse CREATE EXTENSION.  Each extension is built in, in one version."""
    if_not_exists, name, given = parser.take("IF", "NOT", "EXISTS"), parser.word(NO_NAME), dict[str, str]()
    parser.take("WITH")
    while option := parser.take_one("SCHEMA", "VERSION", "CASCADE"):
        if option in given:
            raise repeated_option()
        given[option] = parser.word(NO_NAME) if option == "SCHEMA" else take_text(parser) if option == "VERSION" else ""
    return ExtensionStatement(name=name, if_not_exists=if_not_exists, schema=given.get("SCHEMA"))


def parse_alter_extension(parser: Parser, name: ObjectName) -> ExtensionStatement:
    """Parse the action of ALTER EXTENSION."""
    if (verb := parser.expect_one("UPDATE", "ADD", "DROP")) != "UPDATE":
        raise FeatureNotSupportedError(f"ALTER EXTENSION ... {verb} is not supported")
    if parser.take("TO"):
        take_text(parser)
    return ExtensionStatement(name=str(name), is_update=True)


def parse_create_language(parser: Parser, *, or_replace: bool) -> ExtensionStatement:
    """Parse CREATE LANGUAGE.  As in PostgreSQL, it creates the language's extension."""
    name = parser.word(NO_NAME)
    if parser.peek() == "HANDLER":
        raise FeatureNotSupportedError("CREATE LANGUAGE ... HANDLER is not supported", hint="Only the built-in languages exist.")
    return ExtensionStatement(name=name, if_not_exists=or_replace)
