"""Rules that bind special syntax: CASE, CAST, EXTRACT, SUBSTRING … FROM, TRIM, CURRENT_DATE and the like."""

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.scalars.arrays import array_of_items
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.catalog_functions import with_information_check
from dsdb.sql.bind.scalars.coerce import cast, coerce, collated, is_unknown, to_domain, unify, with_blanks
from dsdb.sql.bind.scalars.collations import collation_of_type
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.database_order import database_order
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.routines.casts import with_user_cast
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types, is_polymorphic
from dsdb.sql.bind.scalars.routines.search_configurations import refuse_own_configuration
from dsdb.sql.bind.scalars.session_formats import clock_reading, zone_field
from dsdb.sql.catalog.code.named_types import types_within, without_domains
from dsdb.sql.catalog.search_path import find_collation
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.decimals import decimal_of
from dsdb.sql.functions.times.time_zones import ZONE_FIELDS
from dsdb.sql.ir.scalars import (
    Comparator,
    Constant,
    Parameter,
    Scalar,
    case_of,
    constant,
    constant_of,
    is_constant,
    is_literal,
    nullable_of,
)
from dsdb.sql.parse.dialect.nodes import collation_parts
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.type_names import information_domain, type_from
from dsdb.sql.text.characters import ascii_lower
from dsdb.sql.types.builtin.numeric import with_nan
from dsdb.sql.types.builtin.timetz import TIMETZ
from dsdb.sql.types.search.configurations import REGCONFIG
from dsdb.sql.types.sql_type import (
    BIGINT,
    BIT,
    BOOL,
    BYTEA,
    CSTRING,
    DATE,
    INT,
    INTERVAL,
    JSONB,
    NAME,
    NUMERIC,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    UNKNOWN,
    VARBIT,
    SqlType,
    array_of,
)
from dsdb.sql.types.text_format import parse_text
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.parent_rows import as_parent_row


@rule(exp.Case)
def _bind_case(node: exp.Expr, binder: Binder) -> Scalar:
    operand = None if node.this is None else binder.bind(node.this)
    conditions = []
    for branch in node.args["ifs"]:
        if operand is None:
            conditions.append(binder.bind_condition(branch.this, "CASE/WHEN"))
        else:
            conditions.append(compare(Comparator.EQ, operand, binder.bind(branch.this), position_of(branch)))
    default = node.args.get("default")
    values = [binder.bind(branch.args["true"]) for branch in node.args["ifs"]]
    values.append(constant(None, UNKNOWN) if default is None else binder.bind(default))
    values, type_ = unify(values, "CASE")
    return case_of(zip(conditions, values), values[-1], type_, nullable=any(map(nullable_of, values)))


_FROM_BYTEA = {SMALLINT.name: "AS_INT2", INT.name: "AS_INT4", BIGINT.name: "AS_INT8"}
_CAST_CALLS = {(BYTEA.name, name): call for name, call in _FROM_BYTEA.items()}
_CAST_CALLS |= {(name, BYTEA.name): "AS_BYTEA" for name in _FROM_BYTEA}
"""The functions of some casts, by source and target."""


@rule(exp.Cast)
def _bind_cast(node: exp.Expr, binder: Binder) -> Scalar:
    if (domain := information_domain(node.args["to"])) is not None and domain.constraint:
        return with_information_check(cast_to(binder.bind(node.this), domain.base), domain)
    target = type_from(node.args["to"], binder.context.find_type)
    is_stored = IS_BUILT_IN.is_on(node)
    if binder.context.allows_nan and not binder.context.is_fixed:
        target = with_nan(target)
    if target.element is not None and _is_array_constructor(node.this):
        return cast_to(_array_as(node.this, target.element.base, binder, is_stored), target).exposing(target)
    operand = _cast_operand(node.this, target, binder, is_stored)
    if target == CSTRING:
        operand = with_blanks(operand)
    if target.fields is not None:
        operand = as_parent_row(operand, target, binder.context.names)
    if target.is_pseudo and is_polymorphic(target) and not is_unknown(operand) and actual_types([target], [operand.type]) is not None:
        return operand
    if target.precision is not None and isinstance(operand, Constant) and str(operand.value).lower() == "nan":
        target = with_nan(target)
    operand = _with_cast_function(operand, target, node, binder)
    if target == REGCONFIG:
        refuse_own_configuration(operand, binder)
    return cast_to(with_clock(operand, target, binder), target).exposing(target)


def _with_cast_function(operand: Scalar, target: SqlType, node: exp.Expr, binder: Binder) -> Scalar:
    """Apply the function that some casts begin with: between BYTEA and integers, and from a JSON null."""
    if (function := _CAST_CALLS.get((operand.type.name, target.name))) is not None:
        operand = make_call(function, [operand], position_of(node))
    if binder.context.postgres.casts_json_null and operand.type == JSONB and (target.is_numeric or target.base == BOOL):
        operand = make_call("UNLESS_JSON_NULL", [operand], position_of(node))
    return operand


def _cast_operand(node: exp.Expr, target: SqlType, binder: Binder, is_stored: bool) -> Scalar:
    value = binder.bind(node)
    return value if is_stored or is_unknown(value) else with_user_cast(value, node, target, CastContext.EXPLICIT, binder)


def with_clock(operand: Scalar, target: SqlType, binder: Binder) -> Scalar:
    """Read a parameter or a variable as the target of its cast, if it is a text in which a word such as `today` can stand."""
    if not isinstance(operand, Parameter) or is_literal(operand) or not operand.type.is_text or target.shown is not target:
        return operand
    has_times = any((each.subtype or each).definition.entry.category == "D" for each in types_within(target))
    if not has_times or binder.context.names is None:
        return operand
    return clock_reading(coerce(operand, TEXT), without_domains(target).plain)


def _is_array_constructor(node: exp.Expr) -> bool:
    items = node.unnest()
    return isinstance(items, exp.Array) and bool(items.expressions) and not isinstance(items.expressions[0], exp.Query | exp.Values)


def _array_as(node: exp.Expr, element: SqlType, binder: Binder, is_stored: bool) -> Scalar:
    """Bind ARRAY[…] in a cast.  Each item is cast by itself, as in ARRAY[1.5, '-infinity']::real[], so they need no common type."""
    items = [
        (_array_as if _is_array_constructor(item) else _cast_operand)(item, element, binder, is_stored)
        for item in node.unnest().expressions
    ]
    wanted = array_of(element) if any(item.type.is_array for item in items) else element
    return array_of_items(items, position_of(node), lambda item: cast_to(item, wanted))


def _cast_without_truncation(text: Scalar, target: SqlType) -> Scalar:
    """Read a domain's base type, or an array of it.  Unlike a cast, this does not cut a text that is too long."""
    return coerce(text if is_unknown(text) else cast_to(text, target.plain), target, CastContext.ASSIGNMENT)


def cast_to(operand: Scalar, target: SqlType) -> Scalar:
    """Convert a bound node as CAST does."""
    source, is_untyped = operand.type, is_unknown(operand)
    is_open_parameter = is_untyped and isinstance(operand, Parameter) and not is_literal(operand)
    if target.base != target:
        is_read_by_domain = is_open_parameter or (target.domain is None and (source.is_text or source.is_unknown))
        return to_domain(operand, target, _cast_without_truncation if is_read_by_domain else cast_to)
    if is_open_parameter:
        return _cast_open_parameter(operand, target)
    if is_untyped:
        return _cast_untyped(operand, target)
    if target == NUMERIC and source.is_float:
        return cast(operand, NUMERIC, explicit=True)
    is_alike = (source.is_text and target.is_text) or (source.is_bits and target.is_bits)
    if is_alike and source != target:
        return cast(operand, target, explicit=True)
    return coerce(operand, target, CastContext.EXPLICIT)


def _cast_open_parameter(operand: Scalar, target: SqlType) -> Scalar:
    """Cast a parameter that has no type yet.  It gets a type without a length, so that the cast cuts a value that is too long."""
    item = target.element or target
    if item.length is None or not (item.is_text or item.is_bits):
        return coerce(operand, target, CastContext.EXPLICIT)
    whole = TEXT if item.is_text else item.plain
    return cast(coerce(operand, array_of(whole) if target.is_array else whole), target, explicit=True)


def _cast_untyped(operand: Scalar, target: SqlType) -> Scalar:
    """Cast a quoted literal or NULL.  It is first read without a length, so that the cast cuts a value that is too long."""
    is_string = is_literal(operand) or (is_constant(operand) and constant_of(operand) is not None)
    if is_string and (target.is_text or target.is_bits):
        whole = TEXT if target.is_text else VARBIT
        operand = coerce(operand, whole)
        return cast(operand, target, explicit=True) if target != whole else operand
    if target.element is not None and target.element.length is not None:
        return cast(coerce(operand, array_of(TEXT)), target, explicit=True)
    return coerce(operand, target, CastContext.EXPLICIT)


@rule(exp.Extract)
def _bind_extract(node: exp.Expr, binder: Binder) -> Scalar:
    field, source, position = ascii_lower(node.this.name), binder.bind(node.expression), position_of(node)
    if field in ZONE_FIELDS and source.type.definition.is_utc:
        return coerce(zone_field(field, source, lambda name, arguments: make_call(name, arguments, position)), decimal_of(20, 0))
    return make_call("extract", [constant(field, TEXT), source], position)


@rule(exp.Substring)
def _bind_substring(node: exp.Expr, binder: Binder) -> Scalar:
    arguments = [binder.bind(node.this)]
    start, length = node.args.get("start"), node.args.get("length")
    if start is None and length is None:
        raise FeatureNotSupportedError("SUBSTRING takes FROM and FOR", position=position_of(node))
    arguments.append(constant(1, INT) if start is None else binder.bind(start))
    if length is not None:
        arguments.append(binder.bind(length))
    if len(arguments) == 3 and all(is_unknown(each) or each.type.is_text for each in arguments) and any(map(_is_no_number, arguments[1:])):
        return make_call("SUBSTRING_SIMILAR", arguments, position_of(node))
    return make_call("substring", arguments, position_of(node))


def _is_no_number(node: Scalar) -> bool:
    """Return whether a text after FROM or FOR is a pattern or an escape character, not a start or a length."""
    return node.type.is_text or (
        is_constant(node) and constant_of(node) is not None and not str(constant_of(node)).strip().lstrip("-").isdecimal()
    )


@rule(exp.Trim)
def _bind_trim(node: exp.Expr, binder: Binder) -> Scalar:
    side = str(node.args.get("position") or "BOTH").upper()
    arguments = [binder.bind(node.this)]
    if node.expression is not None:
        arguments.append(binder.bind(node.expression))
    return make_call({"BOTH": "btrim", "LEADING": "ltrim", "TRAILING": "rtrim"}[side], arguments, position_of(node))


@rule(exp.StrPosition)
def _bind_position(node: exp.Expr, binder: Binder) -> Scalar:
    arguments = [binder.bind(node.this), binder.bind(node.args["substr"])]
    return make_call(
        "position" if any(each.type.is_bits or each.type == BYTEA for each in arguments) else "strpos", arguments, position_of(node)
    )


@rule(exp.Overlay)
def _bind_overlay(node: exp.Expr, binder: Binder) -> Scalar:
    parts = [node.this, node.expression, node.args["from_"], node.args.get("for_")]
    return make_call("overlay", [binder.bind(part) for part in parts if part is not None], position_of(node))


@rule(exp.Overlaps)
def _bind_overlaps(node: exp.Expr, binder: Binder) -> Scalar:
    """Bind (start, end) OVERLAPS (start, length)."""
    position, ends = position_of(node), []
    for period in (node.this, node.expression):
        if not isinstance(period, exp.Tuple) or len(period.expressions) != 2:
            raise SqlSyntaxError("OVERLAPS takes two pairs: (start, end) OVERLAPS (start, end)", position=position)
        start, end = [binder.bind(part) for part in period.expressions]
        ends += [start, make_call("+", [start, end], position) if end.type == INTERVAL else end]
    return make_call("OVERLAPS", ends, position)


@rule(exp.AtTimeZone)
def _bind_zone(node: exp.Expr, binder: Binder) -> Scalar:
    return make_call("timezone", [binder.bind(node.args["zone"]), binder.bind(node.this)], position_of(node))


@rule(exp.CurrentTimestamp, exp.CurrentDate, exp.CurrentTime, exp.Localtime, exp.Localtimestamp)
def _bind_clock(node: exp.Expr, binder: Binder) -> Scalar:
    now = binder.statement_value("now")
    return now if isinstance(node, exp.CurrentTimestamp) else cast(now, _CLOCK_TYPES[type(node)], explicit=True)


_CLOCK_TYPES: dict[type[exp.Expr], SqlType] = {
    exp.CurrentDate: DATE,
    exp.CurrentTime: TIMETZ,
    exp.Localtime: TIME,
    exp.Localtimestamp: TIMESTAMP,
}


@rule(exp.CurrentUser, exp.SessionUser, exp.CurrentSchema, exp.CurrentCatalog)
def _bind_session_name(node: exp.Expr, binder: Binder) -> Scalar:
    names: dict[type[exp.Expr], str] = {
        exp.CurrentUser: "current_user",
        exp.SessionUser: "session_user",
        exp.CurrentSchema: "current_schema",
        exp.CurrentCatalog: "current_database",
    }
    return setting(names[type(node)], binder)


_NAMES = frozenset({"current_user", "session_user", "current_schema", "current_database"})


def setting(name: str, binder: Binder) -> Scalar:
    """Return a setting of the session, such as current_user, as a constant."""
    binder.context.session_values.append(name)
    values = {"current_schema": "public", **binder.context.settings()}
    if name not in values:
        raise FeatureNotSupportedError(f"{name} cannot be used in {binder.context.clause}")
    return msgspec.structs.replace(constant(values[name], NAME if name in _NAMES else TEXT), is_of_session=True)


@rule(exp.Collate)
def _bind_collate(node: exp.Expr, binder: Binder) -> Scalar:
    operand = binder.bind(node.this)
    if not operand.type.is_collatable and not is_unknown(operand):
        raise DatatypeMismatchError(f"collations are not supported by type {operand.type}", position=position_of(node))
    parts, names = collation_parts(node.expression), binder.context.names
    if names is not None:
        names.check_usage(parts, binder.context.access)
    collation = find_collation(parts, names)
    if is_unknown(operand) and _is_beside_other_type(node, binder):
        return operand
    if collation is None and collation_of_type(operand.type.plain) is not None:
        collation = database_order()  # a NAME without one has "C"
    result = collated(coerce(operand, TEXT) if is_unknown(operand) else operand, collation)
    return msgspec.structs.replace(result, is_collated=True)


def _is_beside_other_type(node: exp.Expr, binder: Binder) -> bool:
    """Tell whether the other operand gives a literal a type without collations, as in `day = '2026-01-01' COLLATE "C"`."""
    if not isinstance(node.parent, exp.Binary | exp.Between) or isinstance(node.parent, exp.DPipe):
        return False
    other = node.parent.expression or node.parent.args.get("low") if node.arg_key == "this" else node.parent.this
    if not isinstance(other, exp.Column | exp.Literal):
        return False
    type_ = binder.bind(other).type
    return not type_.is_unknown and not type_.is_collatable


@rule(exp.HexString, exp.BitString)
def _bind_bits(node: exp.Expr, _: Binder) -> Scalar:
    return constant(parse_text(f"{'x' if isinstance(node, exp.HexString) else ''}{node.this}", BIT), BIT, position=position_of(node))
