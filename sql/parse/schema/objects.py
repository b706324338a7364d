"""Parses the statements that all kinds of objects have.

    DROP kind [IF EXISTS] name [, …] [CASCADE | RESTRICT]
    ALTER kind name OWNER TO role | RENAME TO name | SET SCHEMA schema
    COMMENT ON kind name IS 'text' | NULL

Not here: GRANT (`rights.grants`).
"""

from collections.abc import Callable

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import NAMINGS, Naming, ObjectName, take_object_name, take_object_names
from dsdb.sql.parse.phrases import NO_ROLE, take_cascade, take_dotted


class Definition(msgspec.Struct, frozen=True, kw_only=True):
    """A statement that changes the catalogue, and may be part of a transaction.  `sql.ddl` plans it."""

    @property
    def tag(self) -> str:
        """Its command tag, such as `DROP FUNCTION`."""
        raise NotImplementedError


class DropObjects(Definition, frozen=True, kw_only=True):
    """DROP."""

    names: tuple[ObjectName, ...]
    if_exists: bool = False
    cascade: bool = False

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"DROP {self.names[0].kind}"


class AlterObject(Definition, frozen=True, kw_only=True):
    """ALTER with one of OWNER TO owner, RENAME TO new_name and SET SCHEMA schema."""

    name: ObjectName
    owner: str | None = None
    new_name: str | None = None
    schema: str | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"ALTER {self.name.kind}"


class CommentOnObject(Definition, frozen=True, kw_only=True):
    """COMMENT ON.  text: None for no comment."""

    name: ObjectName
    text: str | None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "COMMENT"


class CommentStatement(msgspec.Struct, frozen=True, kw_only=True):
    """COMMENT ON a relation or a part of it.  name: of the relation; part: of a column or constraint; text: None for IS NULL."""

    kind: str
    name: TableName
    part: str | None = None
    text: str | None


def parse_drop(parser: Parser, kind: str) -> DropObjects:
    """Parse DROP of a kind of objects."""
    return DropObjects(if_exists=parser.take("IF", "EXISTS"), names=take_object_names(parser, kind), cascade=take_cascade(parser))


def parse_alter_object[T](parser: Parser, kind: str, others: Callable[[Parser, ObjectName], T] | None = None) -> AlterObject | T:
    """Parse ALTER of a kind of objects.  others: parses the actions that only this kind has."""
    name, naming = take_object_name(parser, kind), NAMINGS[kind]
    if naming is not Naming.OPERATOR and parser.take("RENAME", "TO"):
        return AlterObject(name=name, new_name=parser.word(NO_FUNCTION))
    if naming is not Naming.ON_TABLE and parser.take("OWNER", "TO"):
        return AlterObject(name=name, owner=parser.word(NO_ROLE))
    if naming in (Naming.DOTTED, Naming.SIGNATURE, Naming.OPERATOR) and parser.take("SET", "SCHEMA"):
        return AlterObject(name=name, schema=parser.word(NO_NAME))
    if parser.is_at("DEPENDS") or parser.is_at("NO", "DEPENDS"):
        raise FeatureNotSupportedError("DEPENDS ON EXTENSION is not supported")
    if others is None:
        raise parser.error()
    return others(parser, name)


def parse_comment(parser: Parser, kind: str) -> CommentOnObject | CommentStatement:
    """Parse COMMENT ON a kind of objects, an INDEX or a COLUMN."""
    if kind in ("TABLE", "VIEW", "MATERIALIZED VIEW", "INDEX"):
        return CommentStatement(kind=kind.removeprefix("MATERIALIZED "), name=parser.name(), text=take_comment(parser))
    if kind != "COLUMN":
        return CommentOnObject(name=take_object_name(parser, kind), text=take_comment(parser))
    parts, text = take_dotted(parser), take_comment(parser)
    if len(parts) == 1:
        raise SqlSyntaxError("column name must be qualified")
    if len(parts) > 4:
        raise SqlSyntaxError(f"improper relation name (too many dotted names): {'.'.join(parts[:-1])}")
    return CommentStatement(kind=kind, name=parts[:-1], part=parts[-1], text=text)


def take_comment(parser: Parser) -> str | None:
    """Take `IS 'text' | NULL`.  An empty text is no comment."""
    parser.expect("IS")
    return None if parser.take("NULL") else parser.string() or None
