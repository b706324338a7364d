"""Parses CREATE of databases, schemas and enum types, ALTER and DROP DATABASE, changes of labels, and TRUNCATE."""

from typing import Literal, TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.objects.database_options import DatabaseFlags, take_altered_flags, take_database_options
from dsdb.sql.parse.word_reader import TableName, Words


class CreateDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE DATABASE [IF NOT EXISTS] name [options].  owner: None for the present user; template: None for an empty database."""

    name: str
    if_not_exists: bool = False
    owner: str | None = None
    template: str | None = None
    as_of: str | None = None
    """The time of the template's state; None for now."""
    flags: DatabaseFlags = DatabaseFlags()


class AlterDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER DATABASE name [WITH] options."""

    name: str
    flags: DatabaseFlags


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


class TruncateStatement(msgspec.Struct, frozen=True, kw_only=True):
    """TRUNCATE [TABLE] t [, …] [RESTART IDENTITY | CONTINUE IDENTITY] [CASCADE | RESTRICT]."""

    tables: tuple[TableName, ...]
    restart_identity: bool = False
    cascade: bool = False


class CreateTypeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TYPE name AS ENUM ('label', …)."""

    name: TableName
    labels: tuple[str, ...]


class AddLabel(msgspec.Struct, frozen=True, kw_only=True):
    """ADD VALUE [IF NOT EXISTS] 'label' [BEFORE | AFTER 'neighbour']."""

    label: str
    if_not_exists: bool = False
    side: Literal["BEFORE", "AFTER"] | None = None
    neighbour: str | None = None


class RenameLabel(msgspec.Struct, frozen=True, kw_only=True):
    """RENAME VALUE 'label' TO 'new_label'."""

    label: str
    new_label: str


class AlterTypeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TYPE name action."""

    name: TableName
    action: AddLabel | RenameLabel


ObjectStatement: TypeAlias = (
    CreateDatabaseStatement
    | AlterDatabaseStatement
    | DropDatabaseStatement
    | CreateSchemaStatement
    | TruncateStatement
    | CreateTypeStatement
    | AlterTypeStatement
)


OBJECT_VERBS = frozenset({"CREATE", "DROP", "ALTER", "TRUNCATE"})


def parse_object(words: Words, verb: str) -> ObjectStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if verb == "TRUNCATE":
        return _parse_truncate(words)
    match verb, words.peek():
        case "CREATE", "DATABASE":
            return _parse_create_database(words)
        case "DROP", "DATABASE":
            return _parse_drop_database(words)
        case "CREATE", "SCHEMA":
            return _parse_create_schema(words)
        case "ALTER", "DATABASE":
            words.expect("DATABASE")
            return AlterDatabaseStatement(name=words.word(), flags=take_altered_flags(words))
        case "CREATE", "TYPE":
            return _parse_create_type(words)
        case "ALTER", "TYPE":
            return _parse_alter_type(words)
    return None


def take_cascade(words: Words) -> bool:
    """Read CASCADE or RESTRICT at the end of a statement.  Return whether it is CASCADE."""
    cascade = words.take("CASCADE")
    if not cascade:
        words.take("RESTRICT")
    words.end()
    return cascade


def _parse_create_database(words: Words) -> CreateDatabaseStatement:
    words.expect("DATABASE")
    if_not_exists = words.take("IF", "NOT", "EXISTS")
    name, (owner, template, as_of, flags) = words.word(), take_database_options(words)
    return CreateDatabaseStatement(name=name, if_not_exists=if_not_exists, owner=owner, template=template, as_of=as_of, flags=flags)


def _parse_drop_database(words: Words) -> DropDatabaseStatement:
    words.expect("DATABASE")
    if_exists = words.take("IF", "EXISTS")
    name = words.word()
    is_forced = words.take("WITH") or words.peek() == "("
    if is_forced:
        words.expect("(", "FORCE", ")")
    take_cascade(words)
    return DropDatabaseStatement(name=name, if_exists=if_exists, is_forced=is_forced)


def _parse_create_schema(words: Words) -> CreateSchemaStatement:
    words.expect("SCHEMA")
    if_not_exists = words.take("IF", "NOT", "EXISTS")
    name = None if words.peek() == "AUTHORIZATION" else words.word()
    owner = words.word() if words.take("AUTHORIZATION") else None
    if words.peek() in ("CREATE", "GRANT"):
        raise FeatureNotSupportedError(
            f"CREATE SCHEMA ... {words.peek()} ... is not supported", hint="Create the schema first, then the objects in it."
        )
    words.end()
    return CreateSchemaStatement(name=name, owner=owner, if_not_exists=if_not_exists)


def _parse_create_type(words: Words) -> CreateTypeStatement:
    words.expect("TYPE")
    name = words.name()
    if not words.take("AS", "ENUM"):
        raise FeatureNotSupportedError(
            "CREATE TYPE only supports enums, composite types and ranges",
            hint="Write AS ENUM ('label', ...), AS (name type, ...) or AS RANGE (subtype = type).",
        )
    words.expect("(")
    labels: list[str] = []
    while not words.take(")"):
        if labels:
            words.expect(",")
        labels.append(words.string())
    words.end()
    return CreateTypeStatement(name=name, labels=tuple(labels))


def _parse_alter_type(words: Words) -> AlterTypeStatement:
    words.expect("TYPE")
    name = words.name()
    if words.take("ADD", "VALUE"):
        if_not_exists, label = words.take("IF", "NOT", "EXISTS"), words.string()
        side: Literal["BEFORE", "AFTER"] | None = "BEFORE" if words.take("BEFORE") else "AFTER" if words.take("AFTER") else None
        neighbour = None if side is None else words.string()
        action: AddLabel | RenameLabel = AddLabel(label=label, if_not_exists=if_not_exists, side=side, neighbour=neighbour)
    elif words.take("RENAME", "VALUE"):
        label = words.string()
        words.expect("TO")
        action = RenameLabel(label=label, new_label=words.string())
    else:
        raise FeatureNotSupportedError("this form of ALTER TYPE is not supported")
    words.end()
    return AlterTypeStatement(name=name, action=action)


def _parse_truncate(words: Words) -> TruncateStatement:
    words.take("TABLE")
    words.take("ONLY")
    tables = [words.name()]
    while words.take(","):
        words.take("ONLY")
        tables.append(words.name())
    restart = words.take("RESTART", "IDENTITY")
    if not restart:
        words.take("CONTINUE", "IDENTITY")
    return TruncateStatement(tables=tuple(tables), restart_identity=restart, cascade=take_cascade(words))
