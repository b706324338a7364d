"""Parses DROP INDEX, REINDEX and COMMENT ON.

DROP INDEX [CONCURRENTLY] [IF EXISTS] i [, …] [CASCADE]
REINDEX [(options)] TABLE | INDEX [CONCURRENTLY] name
COMMENT ON TABLE | VIEW | COLUMN | INDEX | CONSTRAINT … IS 'text' | NULL
"""

from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.word_reader import TableName, Words


class DropIndexStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP INDEX."""

    names: tuple[TableName, ...]
    if_exists: bool = False
    cascade: bool = False


class ReindexStatement(msgspec.Struct, frozen=True, kw_only=True):
    """REINDEX TABLE, or REINDEX INDEX if is_index."""

    name: TableName
    is_index: bool


class CommentStatement(msgspec.Struct, frozen=True, kw_only=True):
    """COMMENT ON.  name: of the object, or of its table; part: of a column or constraint; text: None for IS NULL."""

    kind: str
    name: TableName
    part: str | None = None
    text: str | None


TableStatement: TypeAlias = DropIndexStatement | ReindexStatement | CommentStatement


def parse_table_statement(words: Words, verb: str) -> TableStatement | None:
    """Parse one of these statements.  Return None if the words are another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if verb == "DROP" and words.take("INDEX"):
        return _drop_index(words)
    if verb == "REINDEX":
        return _reindex(words)
    if verb == "COMMENT":
        return _comment(words)
    return None


def _drop_index(words: Words) -> DropIndexStatement:
    words.take("CONCURRENTLY")
    if_exists = words.take("IF", "EXISTS")
    names = [words.name()]
    while words.take(","):
        names.append(words.name())
    cascade = words.take("CASCADE")
    if not cascade:
        words.take("RESTRICT")
    words.end()
    return DropIndexStatement(names=tuple(names), if_exists=if_exists, cascade=cascade)


def _reindex(words: Words) -> ReindexStatement:
    if words.take("("):
        while not words.take(")"):
            if not any(words.take(option) for option in ("VERBOSE", "CONCURRENTLY", "ON", "OFF", "TRUE", "FALSE", ",")):
                raise words.error()
    kind = words.peek()
    if kind in ("DATABASE", "SCHEMA", "SYSTEM"):
        raise FeatureNotSupportedError(f"REINDEX {kind} is not supported", hint="REINDEX TABLE writes the indexes of one table again.")
    is_index = words.take("INDEX")
    if not is_index:
        words.expect("TABLE")
    words.take("CONCURRENTLY")
    name = words.name()
    words.end()
    return ReindexStatement(name=name, is_index=is_index)


def _comment(words: Words) -> CommentStatement:
    words.expect("ON")
    kind, part = words.peek(), None
    if words.take("MATERIALIZED", "VIEW"):
        kind, name = "VIEW", words.name()
    elif words.take("COLUMN"):
        *table, part = _column_name(words)
        name = tuple(table)
        if not name:
            raise FeatureNotSupportedError("column name must be qualified")
    elif words.take("CONSTRAINT"):
        part = words.word()
        words.expect("ON")
        name = words.name()
    elif kind in ("TABLE", "VIEW", "INDEX"):
        words.index += 1
        name = words.name()
    elif kind.isalpha():
        raise FeatureNotSupportedError(f"COMMENT ON {kind} is not supported")
    else:
        raise words.error()
    words.expect("IS")
    text = None if words.take("NULL") else words.string()
    words.end()
    return CommentStatement(kind=kind, name=name, part=part, text=text or None)


def _column_name(words: Words) -> list[str]:
    """Take a dotted name of up to four parts: those of the table, and the column."""
    parts = [words.word()]
    while words.take("."):
        parts.append(words.word())
    return parts
