"""Parses the definitions of aggregates and operators, which are lists of attributes.

    CREATE [OR REPLACE] AGGREGATE name (arguments | *) (SFUNC = function, STYPE = type, …)
    CREATE [OR REPLACE] AGGREGATE name (BASETYPE = type, SFUNC = function, …)
    CREATE OPERATOR symbol (FUNCTION = function, [LEFTARG = type,] RIGHTARG = type, …)
    ALTER OPERATOR symbol (type | NONE, type) SET (RESTRICT | JOIN = estimator | NONE, …)

Not here: DROP, RENAME, OWNER TO and SET SCHEMA (`objects`).
"""

from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

from dsdb.sql.errors import FeatureNotSupportedError, InvalidFunctionDefinitionError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import Argument, ObjectName, SignatureType, take_aggregate_arguments, take_signature_type
from dsdb.sql.parse.phrases import is_string, switch_of, take_signed, take_value
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.tokenizer import tokenize

_Take: TypeAlias = Callable[[Parser], object]
"""Takes the value of an attribute."""


class CreateAggregateStatement(Definition, frozen=True, kw_only=True):
    """CREATE AGGREGATE.  attributes: by their names in lower case; functions and operators are dotted names."""

    name: TableName
    or_replace: bool
    arguments: tuple[Argument, ...]
    attributes: dict[str, Any]

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE AGGREGATE"


class CreateOperatorStatement(Definition, frozen=True, kw_only=True):
    """CREATE OPERATOR.  attributes: as of an aggregate."""

    name: TableName
    attributes: dict[str, Any]

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE OPERATOR"


class AlterOperatorStatement(Definition, frozen=True, kw_only=True):
    """ALTER OPERATOR … SET.  estimators: dotted names, or None for NONE, by attribute."""

    name: ObjectName
    estimators: dict[str, Any]

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER OPERATOR"


def _in_string[T](parser: Parser, take: Callable[[Parser], T]) -> T:
    """Take a string, and parse its text."""
    text = parser.string()
    inner = Parser(tokenize(text), text)
    found = take(inner)
    inner.end()
    return found


def _type(parser: Parser) -> SignatureType:
    if parser.peek_value() == "INTERNAL":
        raise FeatureNotSupportedError("type internal is not supported", hint="Keep the state in an array or a composite type.")
    return _in_string(parser, take_signature_type) if is_string(parser) else take_signature_type(parser)


def _base_type(parser: Parser) -> SignatureType | None:
    if parser.peek_value() != "ANY":
        return _type(parser)
    parser.index += 1
    return None


def _function(parser: Parser) -> TableName:
    return (parser.string(),) if is_string(parser) else parser.name(NO_FUNCTION)


def _estimator(parser: Parser) -> TableName | None:
    return None if parser.take("NONE") else _function(parser)


def _operator(parser: Parser) -> TableName:
    if is_string(parser):
        return _in_string(parser, Parser.operator_name)
    return parser.wrapped(parser.operator_name) if parser.take("OPERATOR") else parser.operator_name()


def _switch(parser: Parser) -> bool:
    return switch_of("the attribute", take_value(parser))


_OF_IMPLEMENTATIONS: dict[str, _Take] = {
    "sfunc": _function, "stype": _type, "sspace": take_signed, "initcond": take_value,
    "finalfunc": _function, "finalfunc_extra": _switch, "finalfunc_modify": take_value,
}  # fmt: skip
_OF_AGGREGATES: dict[str, _Take] = {
    **_OF_IMPLEMENTATIONS,
    **{f"m{name}": take for name, take in _OF_IMPLEMENTATIONS.items()},
    **dict.fromkeys(("minvfunc", "combinefunc", "serialfunc", "deserialfunc"), _function),
    "basetype": _base_type, "sortop": _operator, "parallel": take_value, "hypothetical": _switch,
}  # fmt: skip
_ESTIMATORS: dict[str, _Take] = dict.fromkeys(("restrict", "join"), _estimator)
_OF_OPERATORS: dict[str, _Take] = {
    "function": _function, "leftarg": _type, "rightarg": _type, "commutator": _operator, "negator": _operator,
    "hashes": _switch, "merges": _switch, **_ESTIMATORS,
}  # fmt: skip
_SYNONYMS = {"procedure": "function", "sfunc1": "sfunc", "stype1": "stype", "initcond1": "initcond"}


def _attributes(parser: Parser, kind: str, known: Mapping[str, _Take]) -> dict[str, Any]:
    """Take `(name [= value], …)`.  PostgreSQL only warns of an attribute that it does not know."""
    found: dict[str, Any] = {}

    def attribute() -> None:
        position, word = parser.position(), parser.word()
        if (name := _SYNONYMS.get(word, word)) not in known:
            raise SqlSyntaxError(f'{kind} attribute "{word}" not recognized', position=position)
        if not parser.take("=") and known[name] is not _switch:
            raise SqlSyntaxError(f"{word} requires a parameter", position=position)
        found[name] = True if known[name] is _switch and parser.words[parser.index - 1] != "=" else known[name](parser)

    parser.wrapped_list(attribute)
    return found


def parse_create_aggregate(parser: Parser, *, or_replace: bool) -> CreateAggregateStatement:
    """Parse CREATE AGGREGATE."""
    name = parser.name(NO_FUNCTION)
    is_old = parser.after(2) == "="
    arguments = () if is_old else take_aggregate_arguments(parser)
    attributes = _attributes(parser, "aggregate", _OF_AGGREGATES)
    if is_old != ("basetype" in attributes):
        fault = "aggregate input type must be specified" if is_old else "basetype is redundant with aggregate input type specification"
        raise InvalidFunctionDefinitionError(fault)
    if (base := attributes.pop("basetype", None)) is not None:
        arguments = (Argument(type=base),)
    return CreateAggregateStatement(name=name, or_replace=or_replace, arguments=arguments, attributes=attributes)


def parse_create_operator(parser: Parser) -> CreateOperatorStatement:
    """Parse CREATE OPERATOR."""
    return CreateOperatorStatement(name=parser.operator_name(), attributes=_attributes(parser, "operator", _OF_OPERATORS))


def parse_alter_operator(parser: Parser, name: ObjectName) -> AlterOperatorStatement:
    """Parse the action SET of ALTER OPERATOR."""
    parser.expect("SET")
    attributes = _attributes(parser, "operator", _OF_OPERATORS)
    for attribute in [each for each in attributes if each not in _ESTIMATORS]:
        raise SqlSyntaxError(f'operator attribute "{attribute}" cannot be changed')
    return AlterOperatorStatement(name=name, estimators=attributes)
