"""Reads the name of an object of any kind, as DROP, ALTER, COMMENT, GRANT and SHOW have it.  That of a routine has its arguments.

SCHEMA s        TYPE s.mood        TRIGGER audit ON s.users        FUNCTION s.f(integer, OUT b users.name%TYPE)
"""

import enum
from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.code.routines import ArgumentMode
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_dotted
from dsdb.sqlglot_copy import exp


class Naming(enum.Enum):
    """How the objects of a kind are named."""

    PLAIN = enum.auto()
    DOTTED = enum.auto()
    SIGNATURE = enum.auto()
    """A dotted name, and perhaps arguments."""
    OPERATOR = enum.auto()
    """A symbol, perhaps with a schema, and the types of its operands."""
    ON_TABLE = enum.auto()
    CAST = enum.auto()
    """Two types, as its arguments."""


CONFIGURATION = "TEXT SEARCH CONFIGURATION"
DICTIONARY = "TEXT SEARCH DICTIONARY"
NAMINGS = {
    **dict.fromkeys((CONFIGURATION, DICTIONARY, "STATISTICS"), Naming.DOTTED),
    **dict.fromkeys(("DATABASE", "SCHEMA", "ROLE", "PUBLICATION", "LANGUAGE", "TABLESPACE"), Naming.PLAIN),
    **dict.fromkeys(("TABLE", "VIEW", "MATERIALIZED VIEW", "SEQUENCE", "TYPE", "DOMAIN", "EXTENSION", "COLLATION"), Naming.DOTTED),
    **dict.fromkeys(("FUNCTION", "PROCEDURE", "ROUTINE", "AGGREGATE"), Naming.SIGNATURE),
    "OPERATOR": Naming.OPERATOR,
    **dict.fromkeys(("POLICY", "RULE", "TRIGGER"), Naming.ON_TABLE),
    "CAST": Naming.CAST,
}
"""By the words that name a kind in statements."""
_MODES = {"IN": ArgumentMode.IN, "OUT": ArgumentMode.OUT, "INOUT": ArgumentMode.INOUT, "VARIADIC": ArgumentMode.VARIADIC}


class TypeOfColumn(msgspec.Struct, frozen=True):
    """table.column%TYPE."""

    parts: tuple[str, ...]

    def __str__(self) -> str:
        return f"{'.'.join(self.parts)}%TYPE"


SignatureType: TypeAlias = exp.DataType | TypeOfColumn


class Argument(msgspec.Struct, frozen=True, kw_only=True):
    """An argument of a routine.  mode: None if it was left out; type_text: the type as it was written, for notices."""

    name: str = ""
    type: SignatureType
    type_text: str = ""
    mode: ArgumentMode | None = None
    default: exp.Expr | None = None


class ObjectName(msgspec.Struct, frozen=True, kw_only=True):
    """The name of an object.  kind: one of NAMINGS; arguments: of a routine, None if they were left out; table: the one after ON."""

    kind: str
    parts: TableName
    arguments: tuple[Argument, ...] | None = None
    table: TableName = ()

    def __str__(self) -> str:
        return ".".join(self.parts)


def take_object_name(parser: Parser, kind: str) -> ObjectName:
    """Take the name of an object of a kind."""
    match NAMINGS[kind]:
        case Naming.PLAIN:
            return ObjectName(kind=kind, parts=(parser.word(NO_FUNCTION),))
        case Naming.DOTTED:
            return ObjectName(kind=kind, parts=parser.name(NO_FUNCTION))
        case Naming.OPERATOR:
            return ObjectName(kind=kind, parts=parser.operator_name(), arguments=parser.wrapped(lambda: _take_operands(parser)))
        case Naming.SIGNATURE if kind == "AGGREGATE":
            return ObjectName(kind=kind, parts=parser.name(NO_FUNCTION), arguments=take_aggregate_arguments(parser))
        case Naming.SIGNATURE:
            parts = parser.name(NO_FUNCTION)
            arguments = take_arguments(parser, has_defaults=False) if parser.peek() == "(" else None
            return ObjectName(kind=kind, parts=parts, arguments=arguments)
        case Naming.CAST:
            return ObjectName(kind=kind, parts=(), arguments=parser.wrapped(lambda: _take_cast_types(parser)))
        case Naming.ON_TABLE:
            name = parser.word(NO_NAME)
            parser.expect("ON")
            return ObjectName(kind=kind, parts=(name,), table=parser.name())


def take_object_names(parser: Parser, kind: str) -> tuple[ObjectName, ...]:
    """Take a list of names, without repetitions."""
    names = [take_object_name(parser, kind)]
    while NAMINGS[kind] not in (Naming.ON_TABLE, Naming.CAST) and parser.take(","):
        if parser.peek() in ("TO", "FROM"):
            raise parser.error()
        names.append(take_object_name(parser, kind))
    return tuple(dict.fromkeys(names))


def take_arguments(parser: Parser, *, has_defaults: bool) -> tuple[Argument, ...]:
    """Take `([mode] [name] type [DEFAULT expression], …)`."""

    def argument() -> Argument:
        mode, name = _take_mode(parser), "" if _is_last_type(parser) else parser.word()
        mode, begin = mode or _take_mode(parser), parser.index
        type_, text = take_signature_type(parser), parser.text_from(begin)
        default = parser.scalar() if has_defaults and parser.take_one("DEFAULT", "=") else None
        return Argument(name=name, type=type_, type_text=text, mode=mode, default=default)

    return () if parser.take("(", ")") else tuple(parser.wrapped_list(argument))


def take_aggregate_arguments(parser: Parser) -> tuple[Argument, ...]:
    """Take `(*)`, or the arguments of an aggregate.  Raises FeatureNotSupportedError for those of an ordered set."""
    if "ORDER" in parser.words[parser.index :]:
        raise FeatureNotSupportedError("ordered-set aggregates are not supported", hint="Call a plain aggregate with ORDER BY.")
    if parser.is_at("(", ")"):
        parser.index += 1
        raise parser.error()
    return () if parser.take("(", "*", ")") else take_arguments(parser, has_defaults=False)


def _take_operands(parser: Parser) -> tuple[Argument, ...]:
    """Take `type | NONE, type`."""
    left = () if parser.take("NONE") else (Argument(type=parser.type_name()),)
    if parser.peek() == ")":
        raise SqlSyntaxError("missing argument", hint="Use NONE to denote the missing argument of a unary operator.")
    parser.expect(",")
    if parser.peek() == "NONE":
        raise SqlSyntaxError("postfix operators are not supported")
    return (*left, Argument(type=parser.type_name()))


def _take_cast_types(parser: Parser) -> tuple[Argument, ...]:
    source = Argument(type=parser.type_name())
    parser.expect("AS")
    return source, Argument(type=parser.type_name())


def _take_mode(parser: Parser) -> ArgumentMode | None:
    if parser.take("IN", "OUT"):
        return ArgumentMode.INOUT
    return next((mode for word, mode in _MODES.items() if parser.take(word)), None)


def _is_last_type(parser: Parser) -> bool:
    """Tell whether the rest of an argument is a type.  Its first word does not tell: `double precision` is one, `double int` is not."""
    begin = parser.index
    try:
        take_signature_type(parser)
        return parser.peek() in (",", ")", "DEFAULT", "=")
    except SqlSyntaxError:
        return False
    finally:
        parser.index = begin


def take_signature_type(parser: Parser) -> SignatureType:
    """Take the type of an argument or result."""
    begin, parts = parser.index, take_dotted(parser)
    if parser.take("%", "TYPE"):
        return TypeOfColumn(parts)
    parser.index = begin
    return parser.type_name()
