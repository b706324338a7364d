"""Parses the statements about databases, schemas and enum types, DROP of relations, and TRUNCATE."""

import enum
from typing import Literal, TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.word_reader import TableName, Words


class CreateDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE DATABASE [IF NOT EXISTS] name."""

    name: str
    if_not_exists: bool = False


class DropDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP DATABASE [IF EXISTS] name."""

    name: str
    if_exists: bool = False


class RenameDatabaseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER DATABASE name RENAME TO new_name, or OWNER TO owner."""

    name: str
    new_name: str | None = None
    owner: str | None = None


class CreateSchemaStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE SCHEMA [IF NOT EXISTS] [name] [AUTHORIZATION owner].  name: None for the owner's; owner: None for the present user."""

    name: str | None
    owner: str | None = None
    if_not_exists: bool = False


class DropSchemaStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP SCHEMA [IF EXISTS] name [, …] [CASCADE | RESTRICT]."""

    names: tuple[str, ...]
    if_exists: bool = False
    cascade: bool = False


class RenameSchemaStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER SCHEMA name RENAME TO new_name, or OWNER TO owner."""

    name: str
    new_name: str | None = None
    owner: str | None = None


class RelationKind(enum.Enum):
    """A kind of relation.  The value is its name in statements."""

    TABLE = "TABLE"
    VIEW = "VIEW"
    MATERIALIZED_VIEW = "MATERIALIZED VIEW"
    SEQUENCE = "SEQUENCE"


class DropStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP kind [IF EXISTS] name [, …] [CASCADE | RESTRICT]."""

    kind: RelationKind
    names: tuple[TableName, ...]
    if_exists: bool = False
    cascade: bool = False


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


class MoveType(msgspec.Struct, frozen=True, kw_only=True):
    """RENAME TO name, SET SCHEMA schema, or OWNER TO owner."""

    name: str | None = None
    schema: str | None = None
    owner: str | None = None


class AlterTypeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TYPE name action."""

    name: TableName
    action: AddLabel | RenameLabel | MoveType


class DropTypeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP TYPE [IF EXISTS] name [, …] [CASCADE | RESTRICT]."""

    names: tuple[TableName, ...]
    if_exists: bool = False
    cascade: bool = False


ObjectStatement: TypeAlias = (
    CreateDatabaseStatement
    | DropDatabaseStatement
    | RenameDatabaseStatement
    | CreateSchemaStatement
    | DropSchemaStatement
    | RenameSchemaStatement
    | DropStatement
    | TruncateStatement
    | CreateTypeStatement
    | AlterTypeStatement
    | DropTypeStatement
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
        case "DROP", "SCHEMA":
            return _parse_drop_schema(words)
        case "ALTER", "DATABASE":
            return _parse_alter_database(words)
        case "ALTER", "SCHEMA":
            return _parse_alter_schema(words)
        case "CREATE", "TYPE":
            return _parse_create_type(words)
        case "ALTER", "TYPE":
            return _parse_alter_type(words)
        case "DROP", "TYPE":
            words.expect("TYPE")
            if_exists, names = _parse_dropped(words)
            return DropTypeStatement(names=names, if_exists=if_exists, cascade=take_cascade(words))
    if verb == "DROP":
        return _parse_drop(words)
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
    create = CreateDatabaseStatement(name=words.word(), if_not_exists=if_not_exists)
    words.end()
    return create


def _parse_drop_database(words: Words) -> DropDatabaseStatement:
    words.expect("DATABASE")
    if_exists = words.take("IF", "EXISTS")
    drop = DropDatabaseStatement(name=words.word(), if_exists=if_exists)
    if words.peek() in ("WITH", "("):
        raise FeatureNotSupportedError("DROP DATABASE … WITH (FORCE) is not supported", hint="End the sessions that use it first.")
    take_cascade(words)
    return drop


def _parse_alter_database(words: Words) -> RenameDatabaseStatement:
    words.expect("DATABASE")
    name = words.word()
    if words.peek() not in ("RENAME", "OWNER"):
        raise FeatureNotSupportedError("ALTER DATABASE only supports RENAME TO, OWNER TO, SET and RESET")
    if words.take("OWNER", "TO"):
        altered = RenameDatabaseStatement(name=name, owner=words.word())
    else:
        words.expect("RENAME", "TO")
        altered = RenameDatabaseStatement(name=name, new_name=words.word())
    words.end()
    return altered


def _parse_create_schema(words: Words) -> CreateSchemaStatement:
    words.expect("SCHEMA")
    if_not_exists = words.take("IF", "NOT", "EXISTS")
    name = None if words.peek() == "AUTHORIZATION" else words.word()
    owner = words.word() if words.take("AUTHORIZATION") else None
    if words.peek() in ("CREATE", "GRANT"):
        raise FeatureNotSupportedError(
            f"CREATE SCHEMA … {words.peek()} … is not supported", hint="Create the schema first, then the objects in it."
        )
    words.end()
    return CreateSchemaStatement(name=name, owner=owner, if_not_exists=if_not_exists)


def _parse_drop_schema(words: Words) -> DropSchemaStatement:
    words.expect("SCHEMA")
    if_exists = words.take("IF", "EXISTS")
    names = [words.word()]
    while words.take(","):
        names.append(words.word())
    return DropSchemaStatement(names=tuple(dict.fromkeys(names)), if_exists=if_exists, cascade=take_cascade(words))


def _parse_alter_schema(words: Words) -> RenameSchemaStatement:
    words.expect("SCHEMA")
    name = words.word()
    if words.take("OWNER", "TO"):
        owned = RenameSchemaStatement(name=name, owner=words.word())
        words.end()
        return owned
    words.expect("RENAME", "TO")
    rename = RenameSchemaStatement(name=name, new_name=words.word())
    words.end()
    return rename


def _parse_drop(words: Words) -> DropStatement | None:
    kind = next((kind for kind in RelationKind if words.take(*kind.value.split())), None)
    if kind is None:
        return None
    if_exists, names = _parse_dropped(words)
    return DropStatement(kind=kind, names=names, if_exists=if_exists, cascade=take_cascade(words))


def _parse_dropped(words: Words) -> tuple[bool, tuple[TableName, ...]]:
    if_exists = words.take("IF", "EXISTS")
    names = [words.name()]
    while words.take(","):
        names.append(words.name())
    return if_exists, tuple(dict.fromkeys(names))


def _parse_create_type(words: Words) -> CreateTypeStatement:
    words.expect("TYPE")
    name = words.name()
    if not words.take("AS", "ENUM"):
        raise FeatureNotSupportedError(
            "CREATE TYPE only supports enums and composite types", hint="Write AS ENUM ('label', …) or AS (name type, …)."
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
        action: AddLabel | RenameLabel | MoveType = AddLabel(label=label, if_not_exists=if_not_exists, side=side, neighbour=neighbour)
    elif words.take("RENAME", "VALUE"):
        label = words.string()
        words.expect("TO")
        action = RenameLabel(label=label, new_label=words.string())
    elif words.take("RENAME", "TO"):
        action = MoveType(name=words.word())
    elif words.take("SET", "SCHEMA"):
        action = MoveType(schema=words.word())
    elif words.take("OWNER", "TO"):
        action = MoveType(owner=words.word())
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
