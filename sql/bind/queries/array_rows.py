"""Functions that take arrays apart into rows, in FROM and in the SELECT list.

    unnest(a), unnest(a, b)    the items; the shorter arrays end with NULLs
    generate_subscripts(a, 1)  their subscripts
    _pg_expandarray(a)         pairs of item and subscript, in schema information_schema: JDBC calls it
    regexp_matches(…)          the groups of each match; regexp_split_to_table and string_to_table likewise take a text apart
    aclexplode(a)              the rights in an access control list

Not here: how the rows of a list become those of the query (`json_rows`, `table_functions`).
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import constant, constant_of, engine_text, is_constant, type_of
from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import Clause, QueryState
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.operators import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.special_syntax import record_of
from dsdb.sql.errors import (
    AmbiguousFunctionError,
    DatatypeMismatchError,
    FeatureNotSupportedError,
    IndeterminateTypeError,
    SqlError,
    UndefinedFunctionError,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BOOL, INT, OID, TEXT, VECTORS, SqlType, array_of

UNNEST = "unnest"
PAIRS = "_pg_expandarray"
RIGHTS = "aclexplode"
RECORDS = frozenset({PAIRS, RIGHTS})
"""Functions whose rows are records in a SELECT list."""
_TEXT_ROWS = {"regexp_split_to_table": "regexp_split_to_array", "string_to_table": "string_to_array", "regexp_matches": "ALL_MATCHES"}
"""Functions that take a text apart, and those that return their rows as one value."""
ARRAY_ROWS = RECORDS | {UNNEST, "generate_subscripts", *_TEXT_ROWS}


def array_rows_call(state: QueryState, node: exp.Expr, scope: QueryScope) -> tuple[exp.Expr, tuple[tuple[str, SqlType], ...]]:
    """Return the engine's list of the rows of one of these functions, and their columns."""
    function, position = str(node.this), position_of(node)
    if any(isinstance(part, exp.Array) and not part.expressions for part in node.expressions):
        hint = "Explicitly cast to the desired type, for example ARRAY[]::integer[]."
        raise IndeterminateTypeError("cannot determine type of empty array", hint=hint, position=position)
    arguments = [state.scalar(part, scope, Clause.FUNCTION) for part in node.expressions]
    if function in _TEXT_ROWS:
        return _text_rows_call(function, arguments, position)
    element = type_of(arguments[0]).element if arguments else None
    if element is None:
        raise _not_an_array(function, arguments, position)
    array, *others = arguments
    first = constant(0 if type_of(array).name in VECTORS else 1, INT)
    if function == UNNEST:
        items = [type_of(each).element for each in (array, *others)]
        columns = tuple([(function, item) for item in items if item is not None])
        if len(columns) < len(items):
            raise UndefinedFunctionError("unnest takes arrays only", hint="Cast the arguments to arrays.", position=position)
        return (exp.Anonymous(this="list_zip", expressions=[array, *others]) if others else array), columns
    if function == RIGHTS:
        rights = make_call("ACCESS_RIGHTS", [array], position)
        columns = (("grantor", OID), ("grantee", OID), ("privilege_type", TEXT), ("is_grantable", BOOL))
        fields = ", ".join(f"CAST(string_split(x, ',')[{at}] AS {engine_type(type_)})" for at, (_, type_) in enumerate(columns, 1))
        return exp.Anonymous(this="list_transform", expressions=[rights, exp.Var(this=f"lambda x: row({fields})")]), columns
    if function == PAIRS:
        pairs = exp.Anonymous(this="list_transform", expressions=[array, exp.Var(this="lambda x, n: row(x, CAST(n AS INTEGER))")])
        return pairs, (("x", element), ("n", INT))
    if not 1 <= len(others) <= 2:
        raise FeatureNotSupportedError(f"{function} takes an array and its dimension", position=position)
    end = exp.Add(this=exp.Anonymous(this="len", expressions=[array]), expression=first.copy())
    # Arrays have one dimension; of another one there are no subscripts.
    is_first = compare(exp.EQ, coerce(others[0], INT), constant(1, INT))
    numbers = exp.Anonymous(this="range", expressions=[first, exp.Case(ifs=[exp.If(this=is_first, true=end)])])
    if len(others) > 1 and is_constant(others[1]) and constant_of(others[1]):
        numbers = exp.Anonymous(this="list_reverse", expressions=[numbers])
    return exp.Cast(this=numbers, to=exp.DataType.build("INT[]", dialect="duckdb")), ((function, INT),)


def _text_rows_call(function: str, arguments: list[exp.Expr], position: int | None) -> tuple[exp.Expr, tuple[tuple[str, SqlType], ...]]:
    if not 2 <= len(arguments) <= 3 or not all(type_of(each).is_text or is_unknown(each) for each in arguments):
        types = ", ".join(str(type_of(argument)) for argument in arguments)
        raise UndefinedFunctionError(f"function {function}({types}) does not exist", hint="It takes two or three texts.", position=position)
    rows = make_call(_TEXT_ROWS[function], arguments, position)
    if type_of(rows).is_array:
        return rows, ((function, TEXT),)
    return exp.Anonymous(this="from_json", expressions=[rows, engine_text("""'[["VARCHAR"]]'""", TEXT)]), ((function, array_of(TEXT)),)


def as_records(function: str, rows: exp.Expr, element: SqlType, position: int | None) -> tuple[exp.Expr, SqlType]:
    """Return the list for a function in a SELECT list, where a record is one value, and the records' type.

    rows, element: the list for FROM, and the type of its first column.
    """
    if function == RIGHTS:
        items = exp.Var(this="lambda x: string_split(x, ',')")
        return exp.Anonymous(this="list_transform", expressions=[rows.expressions[0], items]), record_of(TEXT, 4)
    if not (element.is_integer or element.is_text):
        message = f"{PAIRS} of {element}[] in a SELECT list is not supported"
        raise FeatureNotSupportedError(message, hint="Use it in FROM.", position=position)
    pairs = exp.Var(this=f"lambda x, n: [x, CAST(n AS {engine_type(element)})]")
    return exp.Anonymous(this="list_transform", expressions=[rows.expressions[0], pairs]), record_of(element, 2)


def _not_an_array(function: str, arguments: Sequence[exp.Expr], position: int | None) -> SqlError:
    """Return the error for a call whose first argument is missing or no array."""
    types = ", ".join(str(type_of(argument)) for argument in arguments)
    if not arguments or not is_unknown(arguments[0]):
        return UndefinedFunctionError(f"function {function}({types}) does not exist", hint="It takes an array.", position=position)
    if function != UNNEST:
        return DatatypeMismatchError("could not determine polymorphic type because input has type unknown", position=position)
    return AmbiguousFunctionError(f"function unnest({types}) is not unique", hint="Cast the argument to an array.", position=position)


def as_call(node: exp.Expr) -> exp.Expr:
    """Return the node for unnest() in a SELECT list as a call; other nodes as they are."""
    return exp.Anonymous(this=UNNEST, expressions=[node.this, *node.expressions]) if isinstance(node, exp.Explode) else node


def as_table(node: exp.Unnest, lateral: exp.Expr | None = None) -> exp.Table:
    """Return the node for unnest() in FROM as that of any other function.  lateral: the LATERAL around it, which has the alias."""
    alias, offset = (lateral or node).args.get("alias"), node.args.get("offset")
    if alias is not None and isinstance(offset, exp.Identifier) and alias.columns:
        alias = alias.copy()
        alias.append("columns", offset.copy())
    call = exp.Anonymous(this=UNNEST, expressions=node.expressions)
    return exp.Table(this=call, alias=alias, ordinality=bool(offset))
