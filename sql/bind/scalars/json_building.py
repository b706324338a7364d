"""Binds the functions that build JSON: to_json, json_build_object, json_agg and the like, with their JSONB forms.

    json_build_object('id', t.id, 'name', t.name)
        ─▶  AS_JSON(concat('{', '"id"', ' : ', t.id::text, …, '}'))

    jsonb_build_object('name', t.name, 'id', t.id)
        ─▶  AS_JSONB(concat('{"id": ', t.id::text, ', "name": ', …, '}'))

Each value becomes a piece of JSON text by its type, so rows and queries share the casts to text, and DuckDB concatenates.
The pieces of JSONB have its form, and known keys are sorted here, so that nothing parses the result.

Invariants:
- A piece is NULL iff its value is NULL of SQL.  Inside an object or array, it becomes null of JSON.
"""

from collections.abc import Callable, Sequence

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import as_shown, cast, coerce, is_unknown, require_equality, with_blanks
from dsdb.sql.bind.scalars.database_order import sorted_value
from dsdb.sql.bind.scalars.overloads import make_call, without_longer_cast
from dsdb.sql.bind.scalars.row_values import items_of_row, joined_row, make_row
from dsdb.sql.bind.scalars.session_formats import formatted_call
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.functions.json.building import OTHER_NULLS
from dsdb.sql.functions.rows.documents import JSON_TIME_TYPES, has_jsonb_piece, in_json_style, jsonb_order, piece_function
from dsdb.sql.ir.properties import is_effect, is_volatile
from dsdb.sql.ir.rewriting import nodes_in, rewritten
from dsdb.sql.ir.scalars import (
    Call,
    Constant,
    Parameter,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    coalesce_of,
    constant,
    constant_of,
    is_constant,
    routine_of,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.json_text import quoted
from dsdb.sql.types.sql_type import INT, JSON, JSONB, TEXT, array_of
from dsdb.sql.types.styles.formats import Formats
from dsdb.sqlglot_copy import exp


def _text(text: str) -> Scalar:
    return constant(text, TEXT)


def or_null(piece: Scalar) -> Scalar:
    """Return a piece that is null of JSON in place of NULL."""
    if is_constant(piece):
        return _text("null") if constant_of(piece) is None else piece
    # Also where no operand is NULL: a[9] is NULL all the same, and so is a key of ROLLUP.  A missing piece would make invalid JSON.
    return coalesce_of([piece, _text("null")], TEXT)


def joined(parts: Sequence[Scalar]) -> Scalar:
    """Concatenate texts, of which NULLs count as empty."""
    return make_call("concat", parts, None)


def _separated(parts: Sequence[Scalar], separator: str) -> list[Scalar]:
    return [part for place, each in enumerate(parts) for part in ((_text(separator), each) if place else (each,))]


def _piece_of_rows(value: Scalar) -> Scalar:
    """Return the JSON text of a bound row, or of an array of rows.  A row constructor is not evaluated as a row."""
    fields, items = value.type.fields, items_of_row(value)
    if fields is not None and items is not None:
        return _row(list(zip(fields.names, map(piece_of, items))))
    if (outer := joined_row(value)) is not None:
        return case_of([(outer[1], constant(None, TEXT))], piece_of(outer[0]), TEXT)
    return formatted_call("ROW_JSON", as_shown(value), TEXT)


def _row(pieces: Sequence[tuple[str, Scalar]]) -> Scalar:
    parts = [part for name, piece in pieces for part in (_text(f",{quoted(name)}:"), or_null(piece))]
    parts[:1] = [_text("{" + str(constant_of(parts[0]))[1:])] if parts else [_text("{")]
    return joined([*parts, _text("}")])


def piece_of(value: Scalar) -> Scalar:
    """Return the JSON text of a bound value, by its type."""
    value = coerce(value, TEXT) if is_unknown(value) else without_longer_cast(with_blanks(value))
    type_ = value.type
    if (type_.element or type_).is_row:
        return _piece_of_rows(value)
    with in_json_style(type_.element or type_):
        text = coerce(value, array_of(TEXT) if type_.is_array else TEXT, CastContext.ASSIGNMENT)
    if type_.element is not None:
        return make_call("JSON_ITEMS", [text, _text(piece_function(type_.element))], None)
    function = piece_function(type_)
    return make_call(function, [text], None) if function else text


def _jsonb_piece(value: Scalar) -> Scalar:
    """Return the JSONB text of a bound value."""
    if value.type.is_row:
        return _jsonb_piece_of_row(value)
    piece = piece_of(value)
    if is_unknown(value) or has_jsonb_piece(value.type):
        return piece
    if call_of(piece) == "JSON_NUMBER(text)":
        return call_by_key("JSONB_NUMBER(text)", piece.operands, TEXT, nullable=piece.is_nullable)
    return _normalised(piece)


def _jsonb_piece_of_row(value: Scalar) -> Scalar:
    fields, items = value.type.fields, items_of_row(value)
    if fields is not None and items is not None:
        return _jsonb_object(fields.names, items) or _normalised(piece_of(value))
    if (outer := joined_row(value)) is not None:
        return case_of([(outer[1], constant(None, TEXT))], _jsonb_piece(outer[0]), TEXT)
    return formatted_call("ROW_JSONB", as_shown(value), TEXT)


def _jsonb_object(keys: Sequence[str], values: Sequence[Scalar]) -> Scalar | None:
    """Return the JSONB text of an object; None if a key occurs twice, or if the order in which the values are evaluated may show."""
    order = jsonb_order(keys)
    if len(order) < len(keys) or (order != sorted(order) and any(map(_has_effects, values))):
        return None
    parts: list[Scalar] = []
    for at in order:
        parts += [_text(f"{', ' if parts else '{'}{quoted(keys[at])}: "), or_null(_jsonb_piece(values[at]))]
    return joined([*parts, _text("}")]) if parts else _text("{}")


def _has_effects(value: Scalar) -> bool:
    return any(is_effect(node) or is_volatile(node) or routine_of(node) is not None for node in nodes_in(value))


def _normalised(piece: Scalar) -> Scalar:
    return cast(cast(piece, JSONB, explicit=True), TEXT, explicit=True)


def _as_jsonb(text: Scalar) -> Scalar:
    """Return a JSONB text as a JSONB.  A constant stays one, for the planner."""
    if isinstance(text, Constant | Parameter):
        return cast(text, JSONB, explicit=True)
    return call_by_key("AS_JSONB(text)", [text], JSONB, nullable=text.is_nullable)


def with_row_pieces(scalar: Scalar) -> Scalar:
    """Return a bound scalar in which rows whose fields have become known are made JSON by their pieces, which DuckDB computes itself."""

    def replaced(node: Scalar) -> Scalar | None:
        if not isinstance(node, Call) or node.name not in ("ROW_JSON", "ROW_JSONB") or items_of_row(node.operands[0]) is None:
            return None
        row, settings = node.operands
        with in_formats(Formats(*str(constant_of(settings)).split("|"))):
            return piece_of(row) if node.name == "ROW_JSON" else _jsonb_piece(row)

    return rewritten(scalar, replaced)


def _is_jsonb(node: exp.Expr) -> bool:
    return "jsonb" in str(node.this)


def _built(node: exp.Expr, text: Scalar) -> Scalar:
    """Return a JSON text as the type that the function of a call returns.  JSONB is put into its form."""
    return cast(text, JSONB, explicit=True) if _is_jsonb(node) else make_call("AS_JSON", [text], None)


def _bind_value(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    has_lines = len(arguments) == 2 and str(node.this) in ("row_to_json", "array_to_json")
    if len(arguments) != 1 and not has_lines:
        raise FeatureNotSupportedError(f"{node.this} takes one argument", position=position_of(node))
    value = binder.bind(arguments[0])
    if str(node.this) == "row_to_json" and not value.type.is_row and not is_unknown(value):
        raise UndefinedFunctionError(f"function row_to_json({value.type}) does not exist", position=position_of(node))
    if _is_jsonb(node):
        return _as_jsonb(_jsonb_piece(value))
    return _built(node, make_call("JSON_LINES", [piece_of(value), binder.bind(arguments[1])], None) if has_lines else piece_of(value))


def _bind_array(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    pieces = [or_null((_jsonb_piece if _is_jsonb(node) else piece_of)(binder.bind(argument))) for argument in arguments]
    text = joined([_text("["), *_separated(pieces, ", "), _text("]")])
    return _as_jsonb(text) if _is_jsonb(node) else _built(node, text)


def _bind_object(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if len(arguments) % 2:
        raise InvalidParameterError(
            "argument list must have even number of elements",
            hint=f"The arguments of {node.this}() must consist of alternating keys and values.",
            position=position_of(node),
        )
    bound = [binder.bind(each) if place % 2 else key_of(each, binder, place + 1) for place, each in enumerate(arguments)]
    keys, values = bound[::2], bound[1::2]
    if _is_jsonb(node) and (known := _known_keys(keys)) is not None and (text := _jsonb_object(known, values)) is not None:
        return _as_jsonb(text)
    members = [joined([key, _text(" : "), or_null(piece_of(value))]) for key, value in zip(keys, values)]
    return _built(node, joined([_text("{"), *_separated(members, ", "), _text("}")]))


def _known_keys(keys: Sequence[Scalar]) -> list[str] | None:
    """Return the texts of some results of `key_of`, if all are constants.  The list pins all literals in one pass."""
    texts = [constant_of(key.operands[0]) if is_constant(key.operands[0]) else None for key in keys]
    return None if None in texts else list(map(str, texts))


def key_of(raw: exp.Expr, binder: Binder, place: int | None) -> Scalar:
    """Return the JSON text of an object's key, which must not be NULL.  place: among the arguments of a call, for the error."""
    value = with_blanks(binder.bind(raw))
    if value.type.is_row or value.type.is_array or value.type.is_json:
        raise InvalidParameterError("key value must be scalar, not array, composite, or json", position=position_of(raw))
    if value.type.name in JSON_TIME_TYPES:
        value = make_call("JSON_AS_TEXT", [make_call("AS_JSON", [piece_of(value)], None)], None)
    return make_call(
        "JSON_KEY", [coerce(value, TEXT, CastContext.ASSIGNMENT), constant(-1 if place is None else place, INT)], position_of(raw)
    )


def _bind_path(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind json_extract_path(value, step, …), which follows one step after the other."""
    if not arguments:
        raise SqlSyntaxError(f"{node.this} takes a value and a path", position=position_of(node))
    name = str(node.this).removesuffix("_text")
    found = coerce(binder.bind(arguments[0]), JSONB if name.startswith("jsonb") else JSON)
    for step in arguments[1:]:
        found = make_call("JSON_STEP", [found, binder.bind_as(step, TEXT)], position_of(step))
    return make_call("JSON_AS_TEXT", [found], None) if name != str(node.this) else found


JSON_CALLS: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], Scalar]] = {
    **dict.fromkeys(("to_json", "to_jsonb", "row_to_json", "array_to_json"), _bind_value),
    **dict.fromkeys(("json_build_array", "jsonb_build_array"), _bind_array),
    **dict.fromkeys(("json_build_object", "jsonb_build_object"), _bind_object),
    **dict.fromkeys(("json_extract_path", "jsonb_extract_path", "json_extract_path_text", "jsonb_extract_path_text"), _bind_path),
}
"""The functions that take values of any type, with their rules."""

JSON_AGGREGATES = frozenset({"json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg"})


def distinct_aggregate(
    name: str, arguments: Sequence[exp.Expr], order: exp.Expr | None, pieces: Sequence[Scalar], binder: Binder
) -> Scalar:
    """Bind an aggregate of JSON with DISTINCT, whose values or members are sorted.  pieces: that of a value, and the separator."""
    items = [] if order is None else order.expressions
    if "object" in name and all(map(_is_ascending_by, items, arguments)) and len(items) <= len(arguments):
        member = make_row([_distinct_value(each, binder) for each in arguments])
        return make_call(name, [pieces[0], _text(", " if name in JSON_AGGREGATES else ""), member, _text("ASC")], None)
    if "object" in name or any(item.this != arguments[0] for item in items):
        raise FeatureNotSupportedError(f"this form of {name}(DISTINCT ...) is not supported", hint="Use a sub-query with SELECT DISTINCT.")
    is_descending, nulls_first = [bool(items and items[0].args.get(word)) for word in ("desc", "nulls_first")]
    direction = ("DESC" if is_descending else "ASC") + (OTHER_NULLS if is_descending != nulls_first else "")
    return make_call(name, [*pieces, _distinct_value(arguments[0], binder), _text(direction)], None)


def _is_ascending_by(item: exp.Expr, argument: exp.Expr) -> bool:
    return bool(item.this == argument and not item.args.get("desc") and not item.args.get("nulls_first"))


def _distinct_value(argument: exp.Expr, binder: Binder) -> Scalar:
    value = require_equality(binder.bind(argument))
    return sorted_value(coerce(value, TEXT) if is_unknown(value) else value)


def aggregate_pieces(name: str, arguments: Sequence[exp.Expr], binder: Binder, key_place: int | None = 0) -> list[Scalar]:
    """Return the arguments with which DuckDB builds the JSON of an aggregate: a piece and a separator."""
    if "object" in name:
        if len(arguments) != 2:
            raise SqlSyntaxError(f"{name} takes a key and a value")
        return [joined([key_of(arguments[0], binder, key_place), _text(" : "), or_null(piece_of(binder.bind(arguments[1])))])]
    if len(arguments) != 1:
        raise SqlSyntaxError(f"{name} takes one argument")
    value = binder.bind(arguments[0])
    is_structured = value.type.is_row or value.type.is_array
    return [or_null(piece_of(value)), _text(", \n " if is_structured else ", ")]
