"""Binds SQL/JSON's constructors, and IS JSON.  They join the pieces of `json_building`.

    JSON_ARRAY(a, b RETURNING jsonb)          ─▶  CAST('[' || concat_ws(', ', piece of a, piece of b) || ']' AS jsonb)
    JSON_ARRAY(SELECT …)                      ─▶  (SELECT JSON_ARRAYAGG(item) FROM (SELECT …) AS q(item))
    JSON_OBJECTAGG(k : v WITH UNIQUE KEYS)    ─▶  json_object_agg_unique(k, v)

Without RETURNING the result is JSONB if a value is, and else JSON.
"""

from collections.abc import Callable, Sequence
from functools import partial

from dsdb.sql.bind.facts import EXACT_COLUMNS
from dsdb.sql.bind.scalars.arrays import as_query
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown, to_domain, with_blanks, with_inferred_type
from dsdb.sql.bind.scalars.json_building import aggregate_pieces, joined, key_of, or_null, piece_of
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.routines.arguments import as_parsed
from dsdb.sql.errors import CannotCoerceError, DatatypeMismatchError, FeatureNotSupportedError, SqlSyntaxError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.json.constructors import ITEM, VALUE
from dsdb.sql.ir.scalars import Scalar, coalesce_of, constant, type_of
from dsdb.sql.parse.dialect.json_nodes import (
    ABSENT_ON_NULL,
    JSON_AGGREGATE_CALLS,
    WITH_UNIQUE_KEYS,
    Formatted,
    IsJson,
    JsonCall,
    JsonMember,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.types.sql_type import BOOL, BYTEA, JSON, JSONB, TEXT, SqlType
from dsdb.sqlglot_copy import exp

GATHERING_AGGREGATES = frozenset(
    f"{code}_{name}"
    for code in ("json", "jsonb")
    for name in ("agg_strict", "object_agg_strict", "object_agg_unique", "object_agg_unique_strict")
)
"""The aggregates of `dsdb.sql.functions.json.constructors`."""


def _text(text: str) -> Scalar:
    return constant(text, TEXT)


def check_arguments(node: exp.Expr, arguments: Sequence[exp.Expr], count: int) -> None:
    """Check the number of arguments of a call.  Raises SqlSyntaxError."""
    if len(arguments) != count:
        raise SqlSyntaxError(f"{node.name.upper()} takes {('one argument', 'two arguments')[count - 1]}", position=position_of(node))


# ---- JSON input ----


def _as_text(value: Scalar) -> Scalar | None:
    """Return the text of a bound value that may hold JSON; None if its type cannot."""
    if value.type == BYTEA:
        return make_call("convert_from", [value, _text("UTF8")], None)
    if is_unknown(value) or value.type.is_text or value.type.is_json:
        return coerce(with_blanks(value), TEXT, CastContext.ASSIGNMENT)
    return None


def document_of(value: Scalar, target: SqlType, position: int | None) -> Scalar:
    """Read a bound value as JSON or JSONB.  Raises CannotCoerceError."""
    text = _as_text(value) if value.type == BYTEA else None
    try:
        return coerce(text or value, target, CastContext.EXPLICIT)
    except CannotCoerceError as error:
        error.position = position
        raise


@rule(Formatted)
def _bind_formatted(node: exp.Expr, binder: Binder) -> Scalar:
    value, position = binder.bind(node.this), position_of(node)
    if "ENCODING" in node.args["format"] and value.type != BYTEA:
        raise DatatypeMismatchError("JSON ENCODING clause is only allowed for bytea input type", position=position)
    _check_encoding(node)
    if value.type.is_json:
        return value
    if (text := _as_text(value)) is None:
        raise DatatypeMismatchError("cannot use non-string types with explicit FORMAT JSON clause", position=position)
    return cast(text, JSON, explicit=True)


def _check_encoding(node: exp.Expr) -> None:
    if node.text("format").endswith(("16", "32")):
        raise FeatureNotSupportedError("unsupported JSON encoding", hint="Use UTF8.", position=position_of(node))


@rule(IsJson)
def _bind_test(node: exp.Expr, binder: Binder) -> Scalar:
    value = binder.bind(node.this)
    if (text := _as_text(value)) is None:
        raise DatatypeMismatchError(f"cannot use type {value.type.general_name} in IS JSON predicate", position=position_of(node))
    return make_call("JSON_TEST", [text, _text(node.args.get("kind") or ""), _is_unique(node)], position_of(node))


def _is_unique(node: exp.Expr) -> Scalar:
    return constant(node.args.get("unique") == WITH_UNIQUE_KEYS, BOOL)


# ---- RETURNING ----


def returned_type(node: exp.Expr, binder: Binder, default: SqlType) -> SqlType:
    """Return the type after RETURNING, or that of a column of JSON_TABLE.  Raises SqlErrors about it and its FORMAT."""
    if not node.args.get("returning"):
        return default
    type_, words, position = type_from(node.args["returning"], binder.context.find_type), node.args.get("format") or "", position_of(node)
    base = type_.base
    if base.definition.is_pseudo and base.fields is None and not base.is_array:
        raise FeatureNotSupportedError("returning pseudo-types is not supported in SQL/JSON functions", position=position)
    if words and not (base.is_text or base.is_json or base == BYTEA):
        raise FeatureNotSupportedError("cannot use JSON format with non-string output types", position=position)
    if "ENCODING" in words and base != BYTEA:
        raise FeatureNotSupportedError("cannot set JSON encoding for non-bytea output types", position=position)
    _check_encoding(node)
    return type_


def _returned(node: exp.Expr, document: Scalar, target: SqlType) -> Scalar:
    """Convert a bound JSON or JSONB to the type that a constructor returns."""
    if target.base != target:
        return to_domain(document, target, lambda value, base: _returned(node, value, base))
    if target == BYTEA:
        return make_call("convert_to", [cast(document, TEXT, explicit=True), _text("UTF8")], None)
    if not target.is_text and not target.is_json:
        raise CannotCoerceError(f"cannot cast type {document.type} to {target}", position=position_of(node))
    return coerce(document, target, CastContext.ASSIGNMENT)


def _is_binary(node: exp.Expr, values: Sequence[Scalar], binder: Binder) -> bool:
    """Tell whether a constructor builds JSONB."""
    return returned_type(node, binder, JSONB if JSONB in map(type_of, values) else JSON).base == JSONB


def _built(node: exp.Expr, text: Scalar, values: Sequence[Scalar], binder: Binder) -> Scalar:
    document = cast(text, JSONB, explicit=True) if _is_binary(node, values, binder) else make_call("AS_JSON", [text], None)
    return _returned(node, document, returned_type(node, binder, document.type))


# ---- Constructors ----


def _bind_parsed(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind JSON(…)."""
    if len(arguments) != 1:
        raise UndefinedFunctionError(f"function json does not exist with {len(arguments)} arguments", position=position_of(node))
    value = binder.bind(arguments[0])
    if node.args.get("unique") != WITH_UNIQUE_KEYS:
        return document_of(value, JSON, position_of(node))
    if value.type == JSONB or _as_text(value) is None:
        raise DatatypeMismatchError("cannot use non-string types with WITH UNIQUE KEYS clause", position=position_of(node))
    return make_call("JSON_UNIQUE", [document_of(with_inferred_type(value), JSON, position_of(node))], position_of(node))


def _bind_scalar(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    check_arguments(node, arguments, 1)
    return make_call("AS_JSON", [piece_of(binder.bind(arguments[0]))], position_of(node))


def _bind_serialized(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    check_arguments(node, arguments, 1)
    document, target = document_of(binder.bind(arguments[0]), JSON, position_of(node)), returned_type(node, binder, TEXT)
    if not target.base.is_text and target.base != BYTEA:
        message = f"cannot use type {target} in RETURNING clause of JSON_SERIALIZE()"
        raise DatatypeMismatchError(message, hint="Return a text or bytea.", position=position_of(node))
    return _returned(node, document, target)


def _member(key: exp.Expr, value: Scalar, binder: Binder, *, is_absent: bool, is_binary: bool) -> list[Scalar]:
    """Return the marked pieces of a parsed key and a bound value.  As in PostgreSQL, a null of JSON is absent from a JSONB too."""
    piece = piece_of(value) if is_absent else or_null(piece_of(value))
    if is_absent and is_binary and value.type.is_json:
        piece = make_call("nullif", [make_call("btrim", [piece, _text(" \t\n\r")], None), _text("null")], None)
    return [_text(ITEM), key_of(key, binder, None), _text(VALUE), piece]


def _members(node: exp.Expr, arguments: Sequence[exp.Expr]) -> Sequence[exp.Expr]:
    if not all(isinstance(each, JsonMember) for each in arguments):
        raise SqlSyntaxError(f"{node.name.upper()} takes key : value", position=position_of(node))
    return arguments


def _bind_object(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    values, is_absent = [binder.bind(each.expression) for each in _members(node, arguments)], node.args.get("nulls") == ABSENT_ON_NULL
    member = partial(_member, binder=binder, is_absent=is_absent, is_binary=_is_binary(node, values, binder))
    parts = [part for each, value in zip(arguments, values) for part in member(each.this, value)]
    return _built(node, make_call("JSON_MEMBERS", [joined(parts or [_text("")]), _is_unique(node)], None), values, binder)


def _bind_array(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if node.args.get("query"):
        return binder.bind(_of_query(node))
    values = list(map(binder.bind, arguments))
    pieces = [piece if _skips_null_items(node) else or_null(piece) for piece in map(piece_of, values)]
    items = make_call("concat_ws", [_text(", "), *pieces], None) if pieces else _text("")
    return _built(node, joined([_text("["), items, _text("]")]), values, binder)


def _skips_null_items(node: exp.Expr) -> bool:
    return node.args.get("nulls") in (None, ABSENT_ON_NULL)


def _of_query(node: exp.Expr) -> exp.Expr:
    """Return the parsed sub-query that JSON_ARRAY(query) stands for.  Its names have blanks, so that they hide none of the user's."""
    gathered = copy_of(node)
    query, name = gathered.args.pop("query"), exp.to_identifier("json item", quoted=True)
    gathered.set("this", "json_arrayagg")
    gathered.set("expressions", [exp.Column(this=copy_of(name))])
    alias = EXACT_COLUMNS.put(exp.TableAlias(this=exp.to_identifier("json items", quoted=True), columns=[name]))
    return exp.Subquery(this=exp.Select(expressions=[gathered], from_=exp.From(this=exp.Subquery(this=as_query(query), alias=alias))))


CONSTRUCTORS: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], Scalar]] = {
    "json": _bind_parsed,
    "json_scalar": _bind_scalar,
    "json_serialize": _bind_serialized,
    "json_array": _bind_array,
}
"""The rules of calls with and without clauses."""
CLAUSE_CONSTRUCTORS = {**CONSTRUCTORS, "json_object": _bind_object}
"""Without clauses, json_object is the function of arrays."""


# ---- Aggregates ----


def standard_aggregate(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> tuple[str, list[Scalar]]:
    """Return the aggregate that JSON_ARRAYAGG or JSON_OBJECTAGG stands for, with its bound arguments."""
    check_arguments(node, arguments, 1)
    if node.name == "json_arrayagg":
        keys, value, name = [], binder.bind(arguments[0]), "agg" + "_strict" * _skips_null_items(node)
    else:
        [member] = _members(node, arguments)
        keys, value, name = [member.this], binder.bind(member.expression), "object_agg"
        name += "_unique" * (node.args.get("unique") == WITH_UNIQUE_KEYS) + "_strict" * (node.args.get("nulls") == ABSENT_ON_NULL)
    name = f"{'jsonb' if _is_binary(node, [value], binder) else 'json'}_{name}"
    given = [*keys, as_parsed(value)]
    return name, gathered_pieces(name, given, binder) if name in GATHERING_AGGREGATES else aggregate_pieces(name, given, binder, None)


def gathered_pieces(name: str, arguments: Sequence[exp.Expr], binder: Binder) -> list[Scalar]:
    """Return the argument of one of GATHERING_AGGREGATES: the piece of a row, after its separator or key."""
    if len(arguments) != 1 + ("object" in name):
        raise UndefinedFunctionError(f"function {name} does not exist with {len(arguments)} arguments")
    value = binder.bind(arguments[-1])
    if "object" in name:
        return [joined(_member(arguments[0], value, binder, is_absent="strict" in name, is_binary="jsonb" in name))]
    separator = ", \n " if value.type.is_row or value.type.is_array else ", "
    piece = make_call("||", [_text(separator), piece_of(value)], None)
    return [coalesce_of([piece, _text("")], TEXT)]


def returned_by_aggregate(node: exp.Expr, bound: Scalar, binder: Binder) -> Scalar:
    """Apply the RETURNING of an aggregate, once its FILTER and OVER are bound.  node: the parsed call, or one of these clauses."""
    if isinstance(node.parent, exp.Filter | exp.Window) and node.arg_key == "this":
        return bound
    while isinstance(node, exp.Filter | exp.Window):
        node = node.this
    if not isinstance(node, JsonCall) or node.name not in JSON_AGGREGATE_CALLS:
        return bound
    return _returned(node, bound, returned_type(node, binder, bound.type))
