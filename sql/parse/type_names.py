"""Converts the names of types in a statement to SqlTypes."""

from collections.abc import Callable, Sequence

from dsdb.sql.catalog.code.named_types import named_type
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_DOMAINS, INFORMATION_SCHEMA, InformationDomain
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlError, SqlSyntaxError, UndefinedObjectError
from dsdb.sql.parse.dialect.nodes import name_parts_of
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import Fact, copy_of
from dsdb.sql.text.characters import capped_int
from dsdb.sql.types.sql_type import BIT, DEFINITIONS, DOUBLE, REAL, TEXT, SqlType, TypeDefinition, TypeName, array_of, unambiguous_name
from dsdb.sqlglot_copy import Postgres, exp

KNOWN_TYPE = Fact[SqlType]("known type")
"""The user-defined type that a name means, whatever the search_path is."""
_KEYWORDS = {
    exp.DType[word]: code
    for code, words in {
        "bool": "BOOLEAN", "int2": "SMALLINT", "int4": "INT", "int8": "BIGINT", "float4": "FLOAT", "float8": "DOUBLE", "numeric": "DECIMAL",
        "text": "TEXT", "varchar": "VARCHAR NVARCHAR", "bpchar": "CHAR NCHAR BPCHAR", "name": "NAME", "bytea": "VARBINARY BINARY BLOB",
        "date": "DATE", "time": "TIME", "timestamp": "TIMESTAMP TIMESTAMPNTZ", "timestamptz": "TIMESTAMPTZ TIMESTAMPLTZ",
        "timetz": "TIMETZ", "interval": "INTERVAL", "uuid": "UUID", "json": "JSON", "jsonb": "JSONB",
    }.items()
    for word in words.split()
}  # fmt: skip
"""PostgreSQL's internal names of the types that sqlglot has keywords for.  They take precedence over users' types."""
_BY_CODE = {each.entry.name: each for name, each in sorted(DEFINITIONS.items()) if name is not TypeName.UNKNOWN}
_BY_WORD = {each.sql_name if code == "char" else code: each for code, each in _BY_CODE.items() if code not in _KEYWORDS.values()}
"""All other types."""
_BY_WORD["jsonpath"] = TEXT.definition
_INTERNAL = frozenset(
    {"bool", "int2", "int4", "int8", "float4", "float8", "numeric", "text", "varchar", "bpchar", "bytea", "uuid", "jsonb", "json"}
)
_INTERNAL |= {"date", "time", "timetz", "timestamp", "timestamptz", "interval"}
_KNOWN_ELSEWHERE = frozenset({"sparsevec", "geography", "geometry"})


def type_from(node: exp.Expr, find_type: Callable[[Sequence[str]], SqlType | None] = lambda parts: None) -> SqlType:
    """Return the type for a parsed type name.  find_type: returns a user's type by its dotted name.

    Raises: FeatureNotSupportedError (for types that only Postgres has), UndefinedObjectError, InvalidParameterError (for a bad length).
    """
    assert isinstance(node, exp.DataType), node
    known = KNOWN_TYPE.get(node)
    if known is not None:
        return known
    kind, position = node.this, position_of(node)
    if kind is exp.DType.ARRAY and len(node.expressions) == 1:
        return _array_type(type_from(node.expressions[0], find_type), position)
    arguments = [capped_int(argument.name) for argument in node.expressions if _is_number(argument)]
    if len(arguments) != len(node.expressions) or node.args.get("nested"):
        raise FeatureNotSupportedError(f"the type {_shown(node)} is not supported", position=position)
    qualified = node.args.get("kind")
    if isinstance(qualified, exp.Dot) and qualified.this.name == "pg_catalog":
        modifiers = [copy_of(argument) for argument in node.expressions]
        return type_from(exp.DataType(this=kind, kind=copy_of(qualified.expression), expressions=modifiers))
    if (domain := information_domain(node)) is not None:
        if domain.constraint:
            message = f"the type {_shown(node)} is supported only in a cast of a single value"
            raise FeatureNotSupportedError(message, hint=f"Use {domain.base} with a CHECK constraint.", position=position)
        return domain.base
    if kind in _KEYWORDS:
        return _type_of_keyword(kind, arguments, position)
    return _type_of_name(node, arguments, find_type)


def _array_type(element: SqlType, position: int | None) -> SqlType:
    if element.is_array and element.domain is not None:
        raise FeatureNotSupportedError(f"arrays of {element}, which is an array itself, are not supported", position=position)
    # PostgreSQL ignores the declared dimensions too.
    return element if element.is_array else array_of(element)


def _type_of_keyword(kind: exp.DType, arguments: list[int], position: int | None) -> SqlType:
    if kind in (exp.DType.FLOAT, exp.DType.DOUBLE) and len(arguments) == 1:
        if not 1 <= arguments[0] <= 53:
            raise InvalidParameterError("precision for type float must be between 1 and 53", position=position)
        return REAL if arguments[0] <= 24 else DOUBLE
    if kind is exp.DType.BPCHAR and not arguments:
        return SqlType(TypeName.CHAR)  # only CHAR without a length is CHAR(1)
    return _with_arguments(_BY_CODE[_KEYWORDS[kind]], arguments, position)


def _type_of_name(node: exp.DataType, arguments: list[int], find_type: Callable[[Sequence[str]], SqlType | None]) -> SqlType:
    """Look up a name that is no keyword: among the users' types, then the built-in ones, then the internal names of arrays."""
    name, qualified, position = _shown(node).lower(), node.args.get("kind"), position_of(node)
    if name == '"bit"':
        return BIT  # only without quotes it is BIT(1)
    if isinstance(qualified, exp.Expr) and (found := find_type([part.name for part in name_parts_of(qualified)])) is not None:
        if arguments and (found.row_type_id or found.domain is not None):
            raise SqlSyntaxError(f'type modifier is not allowed for type "{found}"', position=position)
        if not found.row_type_id or _yields_to_table(name):
            return found
    if (definition := _definition_of(name, qualified)) is not None:
        return _with_arguments(definition, arguments, position)
    if isinstance(qualified, exp.Identifier) and (built_in := _built_in(qualified.name, node)) is not None:
        return type_from(built_in)
    if (element := _element_of_internal_name(node, name)) is not None:
        return array_of(type_from(element, find_type))
    raise _unknown_type_error(node, name)


def _yields_to_table(name: str) -> bool:
    """Tell whether a name means the row type of a table that has it, and not a built-in type."""
    # A table that is called `trigger` or `oid` does not hide the built-in type, but one called `vector` hides that of an extension.
    # Released versions lacked the newer types, so it hides these too.
    hidden = _BY_WORD.get(name.strip('"'))
    return hidden is None or bool(hidden.extension) or hidden.name.since > 4


def _definition_of(name: str, qualified: exp.Expr | None) -> TypeDefinition | None:
    """Find a built-in type that has no keyword.  That of an extension may have any schema."""
    word = name.split("(")[0]
    definition = _BY_WORD.get(word) or _BY_WORD.get(word.strip('"'))
    if definition is not None or not isinstance(qualified, exp.Dot):
        return definition
    definition = _BY_WORD.get(qualified.expression.name)
    return definition if definition is not None and definition.extension else None


def _element_of_internal_name(node: exp.DataType, name: str) -> exp.DataType | None:
    """Return the parsed element type for PostgreSQL's internal name of an array type, such as _int4; None for other names."""
    qualified = node.args.get("kind")
    if isinstance(qualified, exp.Identifier) and qualified.quoted and qualified.name[:1] == "_":
        return _quoted(qualified.name[1:])
    if node.this is exp.DType.USERDEFINED and name[:1] == "_":
        return parse_type(name[1:]) if node.expressions else _quoted(name[1:])
    return None


def _unknown_type_error(node: exp.DataType, name: str) -> SqlError:
    kind, qualified, position = node.this, node.args.get("kind"), position_of(node)
    if kind is exp.DType.USERDEFINED and name.split("(")[0] not in _KNOWN_ELSEWHERE:
        shown = ".".join(part.name for part in name_parts_of(qualified)) if '"' in name and qualified else name
        return UndefinedObjectError(f'type "{shown}" does not exist', position=position)
    if kind in (exp.DType.DATETIME, exp.DType.TINYINT):
        # sqlglot prints the name of the nearest type.
        return FeatureNotSupportedError(f"the type {kind.name.lower()} is not supported", hint=f"Use {name}.", position=position)
    return FeatureNotSupportedError(f"the type {name} is not supported", position=position)


def information_domain(node: exp.Expr) -> InformationDomain | None:
    """Return the domain of `information_schema` that a parsed type names; None for any other type."""
    name = node.args.get("kind")
    is_there = isinstance(name, exp.Dot) and name.this.name == INFORMATION_SCHEMA and not node.expressions
    return INFORMATION_DOMAINS.get(name.expression.name) if name is not None and is_there else None


def _quoted(name: str) -> exp.DataType:
    """Return the parsed name of a type that is written in quotes."""
    return exp.DataType(this=exp.DType.USERDEFINED, kind=exp.to_identifier(name, quoted=True))


def _is_number(argument: exp.Expr) -> bool:
    return isinstance(argument, exp.DataTypeParam) and argument.name.removeprefix("-").isdecimal()


def _with_arguments(definition: TypeDefinition, arguments: list[int], position: int | None) -> SqlType:
    try:
        return definition.with_arguments(arguments)
    except SqlError as error:
        error.position = position
        raise


def _built_in(name: str, node: exp.DataType) -> exp.DataType | None:
    """Return the built-in type that a name spells, such as "INTEGER" or string, with the arguments of a parsed type; or None."""
    kind = Postgres.Tokenizer.KEYWORDS.get(name.upper())
    if kind is None or kind.name not in exp.DType.__members__:
        return None
    return exp.DataType(this=exp.DType[kind.name], expressions=[copy_of(argument) for argument in node.expressions])


def type_of_function(name: str, find_type: Callable[[Sequence[str]], SqlType | None]) -> SqlType | None:
    """Return the type to which a function of its name casts, as date(x) does; None if no type has the name."""
    if name in _INTERNAL or name == "name":
        return type_from(parse_type(name))
    definition = _BY_WORD.get(name)
    if definition is not None and definition.name.since > 4 and (own := find_type([name])) is not None and not own.is_row:
        return own  # released versions lacked the built-in type
    if definition is None or (definition.is_pseudo and name != "cstring") or name == "bit":
        return find_type([name])
    return definition.with_arguments([])


def type_node(type_: SqlType) -> exp.DataType:
    """Return the parsed name of a type, for `type_from`."""
    named = named_type(type_)
    if type_.element is not None and type_ == array_of(type_.element):
        return exp.DataType(this=exp.DType.ARRAY, expressions=[type_node(type_.element)], nested=True)
    if named is None:
        return parse_type("varbit" if type_.is_bits and type_.modifier is None else unambiguous_name(type_))
    node = _quoted(named.name)
    KNOWN_TYPE.set(node, type_)  # whatever the search_path is
    return node


def is_resolved(node: exp.DataType) -> bool:
    """Tell whether `type_node` made a node for a user's type.  Its name may stand for another type in the search_path."""
    return KNOWN_TYPE.is_on(node)


def _shown(node: exp.Expr) -> str:
    return node.sql(dialect="postgres")


def built_in_type(name: str) -> SqlType:
    """Return the type that a text names.  Raises SqlErrors, ValueError."""
    return type_from(parse_type(name))
