"""Parses CREATE SEQUENCE and ALTER SEQUENCE."""

from typing import TypeAlias

import msgspec

from dsdb.sql.parse.alter_statements import AlterStatement
from dsdb.sql.parse.sequence_options import SequenceOptions, parse_options
from dsdb.sql.parse.tables.alter_actions import AlterAction, Rename, SetLogged, SetOwner, SetSchema
from dsdb.sql.parse.word_reader import TableName, Words


class CreateSequenceStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE [TEMPORARY | UNLOGGED] SEQUENCE [IF NOT EXISTS] name [option …]."""

    name: TableName
    options: SequenceOptions
    is_temporary: bool = False
    if_not_exists: bool = False
    is_unlogged: bool = False


class AlterSequenceStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER SEQUENCE [IF EXISTS] name option …."""

    name: TableName
    options: SequenceOptions
    if_exists: bool = False


SequenceStatement: TypeAlias = CreateSequenceStatement | AlterSequenceStatement


def parse_sequence(words: Words, verb: str) -> SequenceStatement | AlterStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    begin = words.index
    is_temporary = verb == "CREATE" and (words.take("TEMP") or words.take("TEMPORARY"))
    is_unlogged = verb == "CREATE" and not is_temporary and words.take("UNLOGGED")
    if verb not in ("CREATE", "ALTER") or not words.take("SEQUENCE"):
        words.index = begin
        return None
    if verb == "CREATE":
        if_not_exists = words.take("IF", "NOT", "EXISTS")
        name = words.name()
        is_temporary = is_temporary or name[-2:-1] == ("pg_temp",)
        return CreateSequenceStatement(
            name=name, options=_all_options(words, verb), is_temporary=is_temporary, if_not_exists=if_not_exists, is_unlogged=is_unlogged
        )
    if_exists = words.take("IF", "EXISTS")
    name = words.name()
    action: AlterAction | None = None
    if words.take("RENAME", "TO"):
        action = Rename(kind="relation", new_name=words.word())
    elif words.take("SET", "SCHEMA"):
        action = SetSchema(name=words.word())
    elif words.take("OWNER", "TO"):
        action = SetOwner(name=words.word())
    elif words.take("SET", "LOGGED"):
        action = SetLogged(is_logged=True)
    elif words.take("SET", "UNLOGGED"):
        action = SetLogged(is_logged=False)
    if action is not None:
        words.end()
        return AlterStatement(kind="SEQUENCE", name=name, actions=(action,), if_exists=if_exists)
    if not words.peek():
        raise words.error()
    return AlterSequenceStatement(name=name, options=_all_options(words, verb), if_exists=if_exists)


def _all_options(words: Words, verb: str) -> SequenceOptions:
    found = parse_options(words, verb)
    words.end()
    return found
