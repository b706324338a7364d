"""Converts the names of types in a statement to SqlTypes."""

from collections.abc import Callable, Sequence

from sqlglot import exp
from sqlglot.dialects.postgres import Postgres

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, UndefinedObjectError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.word_reader import TYPE_MARK
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    BYTEA,
    DATE,
    DOUBLE,
    INT,
    INT2VECTOR,
    INTERNAL_CHAR,
    INTERVAL,
    JSON,
    JSONB,
    NAME,
    OBJECT_NAMES,
    OID,
    OIDVECTOR,
    REAL,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    UUID,
    SqlType,
    TypeName,
    array_of,
)

DECIMAL_PRECISION_MAX = 38
"""Largest precision of DECIMAL(p, s): Arrow and the engine hold no more digits."""
_POSTGRES_PRECISION_MAX = 1_000
SECOND_DIGITS_MAX = 6
LENGTH_MAX = 10_485_760
"""Largest length of VARCHAR(n) and CHAR(n) in characters, as in Postgres."""

_PLAIN = {
    exp.DType.BOOLEAN: BOOL,
    exp.DType.SMALLINT: SMALLINT,
    exp.DType.INT: INT,
    exp.DType.BIGINT: BIGINT,
    exp.DType.FLOAT: REAL,
    exp.DType.DOUBLE: DOUBLE,
    exp.DType.TEXT: TEXT,
    exp.DType.NAME: NAME,
    exp.DType.VARBINARY: BYTEA,
    exp.DType.BINARY: BYTEA,
    exp.DType.BLOB: BYTEA,
    exp.DType.DATE: DATE,
    exp.DType.UUID: UUID,
    exp.DType.INTERVAL: INTERVAL,
    exp.DType.JSON: JSON,
    exp.DType.JSONB: JSONB,
}
_CLOCKS = {
    exp.DType.TIME: TIME,
    exp.DType.TIMESTAMP: TIMESTAMP,
    exp.DType.TIMESTAMPNTZ: TIMESTAMP,
    exp.DType.TIMESTAMPTZ: TIMESTAMPTZ,
    exp.DType.TIMESTAMPLTZ: TIMESTAMPTZ,
}
_OF_CATALOG = {str(type_): type_ for type_ in (OID, INTERNAL_CHAR, INT2VECTOR, OIDVECTOR, *map(SqlType, sorted(OBJECT_NAMES)))}
_OF_CATALOG["jsonpath"] = TEXT
_BITS = {"bit": TypeName.BIT, "varbit": TypeName.VARBIT}
_INTERNAL = frozenset(
    {"bool", "int2", "int4", "int8", "float4", "float8", "numeric", "text", "varchar", "bpchar", "bytea", "uuid", "jsonb", "json"}
)
_INTERNAL |= {"date", "time", "timestamp", "timestamptz", "interval"}
_KNOWN_ELSEWHERE = frozenset({"money", "inet", "cidr", "xml", "point", "tsvector", "timetz", "hstore"})


def type_from(node: exp.Expr, find_type: Callable[[Sequence[str]], SqlType | None] = lambda parts: None) -> SqlType:
    """Return the type for a parsed type name.  find_type: returns a user's type by its dotted name.

    Raises: FeatureNotSupportedError (for types that only Postgres has), UndefinedObjectError, InvalidParameterError (for a bad length).
    """
    assert isinstance(node, exp.DataType), node
    known: SqlType | None = node.meta.get(_KNOWN_TYPE)
    if known is not None:
        return known
    position = position_of(node)
    if node.this is exp.DType.ARRAY and len(node.expressions) == 1:
        element = type_from(node.expressions[0], find_type)
        # The number of dimensions and items means nothing, as in PostgreSQL.
        return element if element.is_array else array_of(element)
    arguments = [int(argument.name) for argument in node.expressions if isinstance(argument, exp.DataTypeParam) and argument.name.isdigit()]
    if len(arguments) != len(node.expressions) or node.args.get("nested"):
        raise FeatureNotSupportedError(f"the type {_shown(node)} is not supported", position=position)
    kind = node.this
    qualified = node.args.get("kind")
    if isinstance(qualified, exp.Dot) and qualified.this.name == "pg_catalog":
        return type_from(exp.DataType.build(qualified.expression.sql(dialect="postgres"), dialect="postgres", udt=True))
    if kind in _PLAIN and not arguments:
        return _PLAIN[kind]
    if kind in (exp.DType.FLOAT, exp.DType.DOUBLE) and len(arguments) == 1:
        if not 1 <= arguments[0] <= 53:
            raise InvalidParameterError("precision for type float must be between 1 and 53", position=position)
        return REAL if arguments[0] <= 24 else DOUBLE
    if kind in _CLOCKS:
        return _clock(_CLOCKS[kind], arguments)
    if kind is exp.DType.INTERVAL:
        return _clock(INTERVAL, arguments)
    if kind is exp.DType.DECIMAL:
        return _decimal(arguments, position)
    if kind in (exp.DType.VARCHAR, exp.DType.NVARCHAR):
        return _string(TypeName.VARCHAR, arguments, position)
    if kind is exp.DType.BPCHAR and not arguments:
        return TEXT  # only CHAR without a length is CHAR(1)
    if kind in (exp.DType.CHAR, exp.DType.NCHAR, exp.DType.BPCHAR):
        return _string(TypeName.CHAR, arguments or [1], position)
    name = _shown(node).lower().removeprefix(TYPE_MARK)
    if isinstance(qualified, exp.Expr) and (found := find_type([part.name for part in qualified.find_all(exp.Identifier)])) is not None:
        return found
    if name in _OF_CATALOG:
        return _OF_CATALOG[name]
    if isinstance(qualified, exp.Identifier) and qualified.quoted and (built_in := _built_in(qualified.name, node)) is not None:
        return type_from(built_in)
    if kind in (exp.DType.USERDEFINED, exp.DType.BIT) and (bits := _BITS.get(name.split("(")[0])) is not None:
        return _string(bits, arguments or ([1] if bits is TypeName.BIT else []), position)
    if kind is exp.DType.USERDEFINED and name[:1] == "_":
        # PostgreSQL's internal names of array types.
        return array_of(type_from(exp.DataType.build(name[1:], dialect="postgres", udt=name[1:] not in _INTERNAL), find_type))
    if kind is exp.DType.USERDEFINED and name.split("(")[0] not in _KNOWN_ELSEWHERE:
        raise UndefinedObjectError(f'type "{name}" does not exist', position=position)
    raise FeatureNotSupportedError(f"the type {name} is not supported", position=position)


def _built_in(name: str, node: exp.DataType) -> exp.DataType | None:
    """Return the built-in type that a quoted name spells, such as "INTEGER", with the arguments of a parsed type; or None."""
    kind = Postgres.Tokenizer.KEYWORDS.get(name.upper())
    if kind is None or kind.name not in exp.DType.__members__:
        return None
    return exp.DataType(this=exp.DType[kind.name], expressions=[argument.copy() for argument in node.expressions])


def type_of_function(name: str, find_type: Callable[[Sequence[str]], SqlType | None]) -> SqlType | None:
    """Return the type to which a function of its name casts, as date(x) does; None if no type has the name."""
    if name in _INTERNAL or name == "name":
        return type_from(exp.DataType.build(name, dialect="postgres"))
    return _OF_CATALOG.get(name) or find_type([name])


def type_node(type_: SqlType) -> exp.DataType:
    """Return the parsed name of a type, for `type_from`."""
    if type_.element is not None and type_.element.labels is not None:
        return exp.DataType(this=exp.DType.ARRAY, expressions=[type_node(type_.element)], nested=True)
    if type_.labels is None:
        return exp.DataType.build("varbit" if type_.is_bits else str(type_), dialect="postgres", udt=type_.is_bits)
    node = exp.DataType(this=exp.DType.USERDEFINED, kind=exp.to_identifier(type_.labels.name, quoted=True))
    node.meta[_KNOWN_TYPE] = type_  # whatever the search_path is
    return node


def is_resolved(node: exp.DataType) -> bool:
    """Tell whether `type_node` made a node for a user's type.  Its name may stand for another type in the search_path."""
    return _KNOWN_TYPE in node.meta


_KNOWN_TYPE = "sql_type"


def _shown(node: exp.Expr) -> str:
    return node.sql(dialect="postgres")


def _clock(type_: SqlType, arguments: list[int]) -> SqlType:
    """Return a type with a number of digits for its seconds.  Six are all that it has."""
    return type_ if not arguments or arguments[0] >= SECOND_DIGITS_MAX else SqlType(type_.name, None, arguments[0])


def _decimal(arguments: list[int], position: int | None) -> SqlType:
    if not arguments:
        return SqlType(TypeName.DECIMAL)
    precision, scale = arguments[0], arguments[1] if len(arguments) > 1 else 0
    if len(arguments) > 2 or not 1 <= precision <= DECIMAL_PRECISION_MAX:
        is_valid_elsewhere = len(arguments) <= 2 and 1 <= precision <= _POSTGRES_PRECISION_MAX
        raise (FeatureNotSupportedError if is_valid_elsewhere else InvalidParameterError)(
            f"NUMERIC precision {precision} must be between 1 and {DECIMAL_PRECISION_MAX}",
            hint="NUMERIC without a precision holds more digits",
            position=position,
        )
    if scale > precision:
        raise FeatureNotSupportedError(f"NUMERIC scale {scale} must be between 0 and precision {precision}", position=position)
    return SqlType(TypeName.DECIMAL, precision, scale)


def _string(name: TypeName, arguments: list[int], position: int | None) -> SqlType:
    if not arguments:
        return SqlType(name)
    if len(arguments) > 1 or not 1 <= arguments[0] <= LENGTH_MAX:
        raise InvalidParameterError(f"length for type {SqlType(name)} must be between 1 and {LENGTH_MAX}", position=position)
    return SqlType(name, length=arguments[0])


def built_in_type(name: str) -> SqlType:
    """Return the type that a text names.  Raises SqlErrors, ValueError."""
    return type_from(exp.DataType.build(name, dialect="postgres", udt=True))
