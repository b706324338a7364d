"""Rules that bind column names, literals, parameters and sub-queries."""

import re
from decimal import Decimal
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import TAKES_ZONE, VARIABLE
from dsdb.sql.bind.literal_parameters import SLOT
from dsdb.sql.bind.scalars.binder import Binder, parameter_node, rule
from dsdb.sql.bind.scalars.coerce import cast, coerce
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.records import call_on_row, whole_row
from dsdb.sql.bind.scalars.system_columns import SYSTEM_COLUMNS, bind_system_column
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.errors import DatatypeMismatchError, UndefinedColumnError, UndefinedParameterError, UndefinedTableError
from dsdb.sql.functions.formats import in_iso_style, text_parser
from dsdb.sql.functions.registry import TYPE_CODES
from dsdb.sql.ir.scalars import Constant, Scalar, column, constant, decimal_type, integer_type
from dsdb.sql.parse.dialect.nodes import IS_NATIONAL, names_of_column
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.builtin.integers import XID
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import BOOL, DATE, INT, TEXT, UNKNOWN, CastContext, SqlType
from dsdb.sql.types.times.clock import read_by_clock
from dsdb.sql.types.times.time_fields import CLOCK_WORDS, clock_word
from dsdb.sql.types.times.time_zone import UTC
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.variables import bind_variable


@rule(exp.Column)
def _bind_column(node: exp.Expr, binder: Binder) -> Scalar:
    assert isinstance(node, exp.Column)
    if VARIABLE.is_on(node) and (variable := bind_variable(node, binder)) is not None:
        return variable
    parts, position = names_of_column(node), position_of(node)
    if isinstance(node.args["this"], exp.Star):
        if (row := whole_row(parts[:-1], binder, position)) is None:
            raise UndefinedTableError(f'missing FROM-clause entry for table "{parts[-2]}"', position=position)
        return row
    if parts[-1] in SYSTEM_COLUMNS and (table_row := binder.scope.table_row(parts, position)) is not None:
        bound = bind_system_column(parts[-1], table_row, position)
        is_xid = parts[-1] == "xmin" and binder.context.is_xmin_xid
        return coerce(bound, XID, CastContext.ASSIGNMENT) if is_xid else bound
    try:
        found = binder.scope.resolve(parts, position)
    except UndefinedColumnError:
        if (other := _other_than_column(node, parts, binder)) is None:
            raise
        return other
    made = column(found.duckdb_name, found.type, nullable=found.nullable, position=position).exposing(found.exposed)
    return made if found.meant_type is None else msgspec.structs.replace(made, meant_type=found.meant_type)


def _other_than_column(node: exp.Column, parts: tuple[str, ...], binder: Binder) -> Scalar | None:
    """Bind a name that no column has: USER, CURRENT_ROLE, SYSTEM_USER, the row of a table, or `t.f` for the call f(t)."""
    if parts == ("user",) and not node.this.args.get("quoted"):
        return binder.bind(exp.CurrentUser())
    if parts == ("current_role",) and not node.this.args.get("quoted") and binder.scope.row_of(parts) is None:
        return binder.bind(exp.CurrentUser())
    if parts == ("system_user",) and not node.this.args.get("quoted") and binder.scope.row_of(parts) is None:
        if (notes := current_notes()) is not None:
            notes.calls.add(position_of(node))
        return make_call("system_user", [], position_of(node))
    if len(parts) == 1:
        return whole_row(parts, binder, position_of(node))
    row = copy_of(node)
    row.set("this", exp.Star())
    return call_on_row(parts[-1], row, binder) if binder.scope.row_of(parts[:-1]) is not None else None


@rule(exp.Literal)
def _bind_literal(node: exp.Expr, binder: Binder) -> Scalar:
    assert isinstance(node, exp.Literal)
    if (slot := SLOT.get(node)) is not None:
        return slot.bind()
    text: str = node.this
    position = position_of(node)
    if node.is_string and IS_NATIONAL.is_on(node):
        return Constant(text, type=SqlType(TYPE_CODES["bpchar"]), is_nullable=False, position=position, meant_type=UNKNOWN)
    if node.is_string:
        by_clock = None if (word := clock_word(text)) is None else partial(_clock_value, word, binder)
        return Constant(text, by_clock=by_clock, takes_zone=TAKES_ZONE.get(node), type=UNKNOWN, is_nullable=False, position=position)
    if text.isascii() and text.isdigit():
        value = int(text)
        type_ = integer_type(value)
        return constant(value if type_.is_integer else Decimal(value), type_, position=position)
    number = Decimal(text.replace("_", ""))
    exponent = number.as_tuple().exponent
    number = EXACT.quantize(number, Decimal(1)) if isinstance(exponent, int) and exponent > 0 else number
    return constant(number, decimal_type(number), position=position)


def _clock_value(found: re.Match[str], binder: Binder, type_: SqlType) -> Scalar:
    """Return the expression for a text with a word such as `today`, as a date or a time."""
    read_by_clock(0, UTC, text_parser(type_), found.string)  # raises the errors of the text
    now, word = binder.statement_value("now"), found[0].lower()
    if word == "now":
        return cast(now, type_, explicit=True)
    value = make_call("+", [cast(now, DATE, explicit=True), constant(CLOCK_WORDS[word], INT)], None)
    if others := f"{found.string[: found.start()]} {found.string[found.end() :]}".strip():
        with in_iso_style():
            value = make_call("||", [cast(value, TEXT, explicit=True), constant(f" {others}", TEXT)], None)
    return cast(value, type_, explicit=True)


@rule(exp.Boolean)
def _bind_boolean(node: exp.Expr, _: Binder) -> Scalar:
    return constant(bool(node.this), BOOL)


@rule(exp.Null)
def _bind_null(_: exp.Expr, __: Binder) -> Scalar:
    return constant(None, UNKNOWN)


@rule(exp.Parameter)
def _bind_parameter(node: exp.Expr, binder: Binder) -> Scalar:
    number = int(node.this.this)
    context = binder.context
    if number > context.parameter_count:
        raise UndefinedParameterError(f"there is no parameter ${number}", position=position_of(node))
    if number in context.given:
        raise DatatypeMismatchError(
            f"parameter ${number} is used as a value, but is a table", hint="Use it in FROM.", position=position_of(node)
        )
    return parameter_node(number, context.parameters.get(number), context.parameters)


@rule(exp.Paren)
def _bind_paren(node: exp.Expr, binder: Binder) -> Scalar:
    return binder.bind(node.this)


@rule(exp.Subquery, exp.Select, exp.Union, exp.Intersect, exp.Except, exp.Exists)
def _bind_query(node: exp.Expr, binder: Binder) -> Scalar:
    return binder.bind_subquery(node)
