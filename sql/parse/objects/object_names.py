"""Reads the name of an object of any kind, as DROP, ALTER, COMMENT and GRANT have it.

SCHEMA s        TYPE s.mood        FUNCTION s.f(integer, text)        TRIGGER audit ON s.users
"""

import enum

import msgspec

from dsdb.sql.parse.objects.type_syntax import Argument, take_arguments
from dsdb.sql.parse.word_reader import TableName, Words


class Naming(enum.Enum):
    """How the objects of a kind are named."""

    PLAIN = enum.auto()
    DOTTED = enum.auto()
    SIGNATURE = enum.auto()
    """A dotted name, and perhaps arguments."""
    ON_TABLE = enum.auto()


CONFIGURATION = "TEXT SEARCH CONFIGURATION"
NAMINGS = {
    CONFIGURATION: Naming.DOTTED,
    **dict.fromkeys(("DATABASE", "SCHEMA", "ROLE"), Naming.PLAIN),
    **dict.fromkeys(("TABLE", "VIEW", "MATERIALIZED VIEW", "SEQUENCE", "TYPE", "DOMAIN", "EXTENSION", "COLLATION"), Naming.DOTTED),
    **dict.fromkeys(("FUNCTION", "PROCEDURE", "ROUTINE"), Naming.SIGNATURE),
    **dict.fromkeys(("POLICY", "TRIGGER"), Naming.ON_TABLE),
}
"""By the words that name a kind in statements."""


class ObjectName(msgspec.Struct, frozen=True, kw_only=True):
    """The name of an object.  kind: one of NAMINGS; arguments: of a routine, None if they were left out; table: the one after ON."""

    kind: str
    parts: TableName
    arguments: tuple[Argument, ...] | None = None
    table: TableName = ()

    def __str__(self) -> str:
        return ".".join(self.parts)


def take_kind(words: Words) -> str | None:
    """Take the words that name a kind; None if others follow."""
    return next((kind for kind in NAMINGS if words.take(*kind.split())), None)


def take_object_name(words: Words, kind: str, sql: str) -> ObjectName:
    """Take the name of an object of a kind.  Raises SqlSyntaxError."""
    match NAMINGS[kind]:
        case Naming.PLAIN:
            return ObjectName(kind=kind, parts=(words.word(),))
        case Naming.DOTTED:
            return ObjectName(kind=kind, parts=words.name())
        case Naming.SIGNATURE:
            parts = words.name()
            arguments = take_arguments(words, sql, has_defaults=False) if words.peek() == "(" else None
            return ObjectName(kind=kind, parts=parts, arguments=arguments)
        case Naming.ON_TABLE:
            name = words.word()
            words.expect("ON")
            return ObjectName(kind=kind, parts=(name,), table=words.name())


def take_object_names(words: Words, kind: str, sql: str) -> tuple[ObjectName, ...]:
    """Take a list of names, without repetitions.  Raises SqlSyntaxError."""
    names = [take_object_name(words, kind, sql)]
    while NAMINGS[kind] is not Naming.ON_TABLE and words.take(","):
        if words.peek() in ("TO", "FROM"):
            raise words.error()
        names.append(take_object_name(words, kind, sql))
    return tuple(dict.fromkeys(names))
