"""The clauses about storage in the definitions of tables, indexes and views.

Not here: which parameters exist (`catalog.options.storage_parameters`).
"""

import enum
from typing import NamedTuple

from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.parse.cursor import NO_OPTIONAL_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_value


class Persistence(enum.Enum):
    """How long PostgreSQL would keep a relation."""

    PERMANENT = enum.auto()
    UNLOGGED = enum.auto()
    TEMPORARY = enum.auto()

    def is_temporary(self, name: TableName) -> bool:
        """Tell whether a new relation is temporary, by this word or by its schema."""
        return self is Persistence.TEMPORARY or name[-2:-1] == ("pg_temp",)


class StorageParameter(NamedTuple):
    """A part of WITH (…), SET (…) or RESET (…).  name: with its namespace, as in `toast.vacuum_truncate`; value: None if it has none."""

    name: str
    value: str | None


def take_parameters(parser: Parser) -> tuple[StorageParameter, ...]:
    """Take `(name [= value], …)`."""

    def parameter() -> StorageParameter:
        name = parser.word()
        if parser.take("."):
            name += "." + parser.word()
        return StorageParameter(name, take_value(parser, ()) if parser.take("=") else None)

    return tuple(parser.wrapped_list(parameter))


def take_with(parser: Parser) -> tuple[StorageParameter, ...]:
    """Take `[WITH (name [= value], …)]`."""
    return take_parameters(parser) if parser.take("WITH") else ()


def take_tablespace(parser: Parser, *words: str) -> str:
    """Take `[words TABLESPACE name]`.  Return the name, or ""."""
    return parser.word(NO_OPTIONAL_NAME) if parser.take(*words, "TABLESPACE") else ""


def take_access_method(parser: Parser, *words: str) -> bool:
    """Take `[words method]` of a table.  Only `heap` exists.  Raises UndefinedObjectError."""
    if not parser.take(*words):
        return False
    if (name := parser.word(NO_OPTIONAL_NAME)) != "heap":
        raise UndefinedObjectError(f'access method "{name}" does not exist')
    return True


def take_with_data(parser: Parser) -> bool:
    """Take `[WITH [NO] DATA]`.  Return whether the rows of the query are wanted."""
    if not parser.take("WITH"):
        return True
    has_data = not parser.take("NO")
    parser.expect("DATA")
    return has_data
