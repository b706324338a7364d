"""Parses ALTER LARGE OBJECT and COMMENT ON LARGE OBJECT.  Like GRANT on one, they change rows, and not the catalogue."""

from typing import TypeAlias

import msgspec

from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import NO_ROLE, take_oid
from dsdb.sql.parse.rights.grants import GrantOnLargeObjects
from dsdb.sql.parse.schema.objects import take_comment


class AlterLargeObject(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER LARGE OBJECT oid OWNER TO owner."""

    oid: int
    owner: str


class CommentOnLargeObject(msgspec.Struct, frozen=True, kw_only=True):
    """COMMENT ON LARGE OBJECT.  text: None for no comment."""

    oid: int
    text: str | None


LargeObjectStatement: TypeAlias = AlterLargeObject | CommentOnLargeObject | GrantOnLargeObjects


def parse_alter(parser: Parser) -> AlterLargeObject:
    """Parse ALTER LARGE OBJECT."""
    oid = take_oid(parser)
    parser.expect("OWNER", "TO")
    return AlterLargeObject(oid=oid, owner=parser.word(NO_ROLE))


def parse_comment(parser: Parser) -> CommentOnLargeObject:
    """Parse COMMENT ON LARGE OBJECT."""
    return CommentOnLargeObject(oid=take_oid(parser), text=take_comment(parser))
