"""Parses CREATE SEQUENCE, and the options of sequences there, in ALTER SEQUENCE and in identity columns."""

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import TableName, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import is_number, is_string, take_dotted, take_signed
from dsdb.sql.parse.schema.storage import Persistence


class SequenceOptions(msgspec.Struct, kw_only=True):
    """Options of a sequence; None for those that the statement lacks.

    minimum, maximum: "" for NO MINVALUE and NO MAXVALUE; restart: "" without a value; owner: the column, () for OWNED BY NONE; name: of an
    identity column's sequence.
    """

    data_type: str | None = None
    start: int | None = None
    increment: int | None = None
    minimum: int | str | None = None
    maximum: int | str | None = None
    cache: int | None = None
    is_cyclic: bool | None = None
    restart: int | str | None = None
    owner: TableName | None = None
    name: TableName | None = None

    @property
    def is_only_owner(self) -> bool:
        """Whether they leave the sequence's values as they are."""
        return self == SequenceOptions(owner=self.owner)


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


def parse_create_sequence(parser: Parser, persistence: Persistence) -> CreateSequenceStatement:
    """Parse CREATE SEQUENCE."""
    if_not_exists, name = parser.take("IF", "NOT", "EXISTS"), parser.name()
    return CreateSequenceStatement(
        name=name,
        options=take_sequence_options(parser) if parser.peek() else SequenceOptions(),
        is_temporary=persistence.is_temporary(name),
        if_not_exists=if_not_exists,
        is_unlogged=persistence is Persistence.UNLOGGED,
    )


def take_sequence_options(parser: Parser, *, is_identity: bool = False) -> SequenceOptions:
    """Take one or more options, up to the end or to a closing parenthesis.  is_identity: they belong to a new identity column."""
    found = SequenceOptions()
    _add_option(found, parser, is_identity)
    while parser.peek() not in ("", ")"):
        _add_option(found, parser, is_identity)
    return found


def take_always(parser: Parser) -> bool:
    """Take `ALWAYS | BY DEFAULT`.  Return whether it is ALWAYS."""
    if not (is_always := parser.take("ALWAYS")):
        parser.expect("BY", "DEFAULT")
    return is_always


def take_identity(parser: Parser) -> SequenceOptions:
    """Take `AS IDENTITY [(options)]`."""
    parser.expect("AS", "IDENTITY")
    return parser.wrapped(lambda: take_sequence_options(parser, is_identity=True)) if parser.peek() == "(" else SequenceOptions()


def take_identity_changes(parser: Parser) -> tuple[bool | None, SequenceOptions]:
    """Take SET GENERATED …, SET option and RESTART, in any order.  Also return whether it says ALWAYS."""
    is_always, found = None, SequenceOptions()
    while (is_set := parser.take("SET")) or parser.peek() == "RESTART":
        if is_always is None and parser.take("GENERATED"):
            is_always = take_always(parser)
        elif is_set and parser.peek() in ("AS", "OWNED", "RESTART"):
            raise parser.error()
        else:
            _add_option(found, parser, is_identity=False)
    return is_always, found


def _add_option(found: SequenceOptions, parser: Parser, is_identity: bool) -> None:
    name, value = _option(parser, is_identity)
    if getattr(found, name) is not None:
        raise repeated_option()
    setattr(found, name, value)


def _option(parser: Parser, is_identity: bool) -> tuple[str, object]:
    if parser.take("START"):
        parser.take("WITH")
        return "start", take_signed(parser)
    if parser.take("INCREMENT"):
        parser.take("BY")
        return "increment", take_signed(parser)
    for word, name in (("MINVALUE", "minimum"), ("MAXVALUE", "maximum")):
        if parser.take(word):
            return name, take_signed(parser)
        if parser.take("NO", word):
            return name, ""
    if parser.take("CACHE"):
        return "cache", take_signed(parser)
    if parser.take("CYCLE"):
        return "is_cyclic", True
    if parser.take("NO", "CYCLE"):
        return "is_cyclic", False
    if parser.take("RESTART"):
        return "restart", take_signed(parser) if parser.take("WITH") or is_number(parser) or is_string(parser) else ""
    if is_identity:
        parser.expect("SEQUENCE", "NAME")
        return "name", parser.name()
    if parser.take("AS"):
        return "data_type", parser.word()
    if parser.take("OWNED", "BY"):
        return "owner", _owner(parser)
    raise parser.error()


def _owner(parser: Parser) -> TableName:
    parts = take_dotted(parser)
    if parts == ("none",):
        return ()
    if not 2 <= len(parts) <= 4:
        raise SqlSyntaxError("invalid OWNED BY option", hint="Specify OWNED BY table.column or OWNED BY NONE.")
    return parts
