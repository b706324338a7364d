"""Rules that bind composite values: ROW(a, b) or (a, b), the row `t` or `t.*` of a table, and the fields `(x).f` and `(x).*`.

Not here: the nodes that they make (`row_values`); comparisons between two row constructors, which compare column by column (`conditions`).
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from dsdb.sql.bind.facts import FIELD_PLACE, SELECTION
from dsdb.sql.bind.scalars.binder import Binder, ScopeColumn, rule
from dsdb.sql.bind.scalars.coerce import as_view_column, coerce_exactly
from dsdb.sql.bind.scalars.routines.arguments import call_in
from dsdb.sql.bind.scalars.row_values import field_of, make_row, null_unless_joined
from dsdb.sql.bind.stored.notes import RowConstructor, current_notes
from dsdb.sql.errors import (
    AmbiguousColumnError,
    DatatypeMismatchError,
    FeatureNotSupportedError,
    UndefinedColumnError,
    UndefinedFunctionError,
    WrongObjectTypeError,
)
from dsdb.sql.functions.newer_names import SYNTAX_CALLS
from dsdb.sql.ir.scalars import Scalar, call_by_key, column, conjunction, constant, null_test, type_of
from dsdb.sql.parse.dialect.printing import sql_of
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, own_position
from dsdb.sql.types.sql_type import INT, SqlType, array_of, row_of
from dsdb.sqlglot_copy import exp


@rule(exp.Tuple)
def _bind_row(node: exp.Expr, binder: Binder) -> Scalar:
    row = make_row([binder.bind(item) for item in without_stars(node.expressions, binder.bind)])
    if SELECTION.is_on(node) and (notes := current_notes()) is not None:
        notes.constructors[id(row.operands)] = RowConstructor(SELECTION.of(node), row.operands)
    return row


def without_stars(nodes: Sequence[exp.Expr], bind: Callable[[exp.Expr], Scalar]) -> list[exp.Expr]:
    """Replace each `t.*` and `(x).*` in a parsed list by the fields that it stands for."""
    found: list[exp.Expr] = []
    for node in nodes:
        is_of_table = isinstance(node, exp.Column) and isinstance(node.this, exp.Star)
        if not is_of_table and not (isinstance(node, exp.Dot) and isinstance(node.expression, exp.Star)):
            found.append(node)
            continue
        row = node if is_of_table else node.this
        type_ = bind(row).type
        if type_.fields is None:
            problem = "record type has not been registered" if type_.is_row else f"type {type_} is not composite"
            raise WrongObjectTypeError(problem, position=position_of(node))
        if (notes := current_notes()) is not None and (position := own_position(node)) is not None:
            notes.expanded.add(position)
            if not is_of_table:
                notes.fields[position] = type_.fields.names
        for place, name in enumerate(type_.fields.names):
            found.append(exp.Dot(this=exp.Paren(this=copy_of(row.unnest())), expression=exp.to_identifier(name, quoted=True)))
            FIELD_PLACE.set(found[-1], place)
    return found


def whole_row(parts: tuple[str, ...], binder: Binder, position: int | None) -> Scalar | None:
    """Bind the row of the table that a dotted name refers to; None if there is no such table."""
    found = binder.scope.row_of(parts)
    if found is None:
        return None
    if (notes := current_notes()) is not None:
        notes.rows[position] = found.aliases

    def bound(each: ScopeColumn) -> Scalar:
        return column(each.duckdb_name, each.type, nullable=each.nullable, position=position).exposing(each.exposed)

    items = list(map(bound, found.columns))
    if found.type is not None and found.type.fields is not None:
        items = list(map(as_view_column, items, found.type.fields.types))
    row = make_row(items, found.type or row_of(found.names, map(type_of, items)))
    is_absent = conjunction([null_test(bound(each)) for each in found.presence])
    return row if is_absent is None else null_unless_joined(row, is_absent)


@rule(exp.Dot)
def _bind_dot(node: exp.Expr, binder: Binder) -> Scalar:
    schema, named = node.this, node.expression
    if call_in(node) is not None:
        return binder.bind(named)
    if isinstance(schema, exp.Identifier) or isinstance(named, exp.Func):
        raise FeatureNotSupportedError(f"{sql_of(node)} is not supported", position=position_of(node))
    if not FIELD_PLACE.is_on(node) and (own := _column_of_table(node, binder)) is not None:
        return own
    row = binder.bind(schema)
    if isinstance(named, exp.Star) and row.type.is_row:
        return row
    place = FIELD_PLACE.get(node)
    place = place_of_field(row.type, named.name, position_of(node)) if place is None else place
    if place is not None:
        if SELECTION.is_on(node) and (notes := current_notes()) is not None:
            notes.selections[SELECTION.of(node)] = row.type.row_type_id
        return field_of(row, place)
    called = call_on_row(named.name, schema, binder)
    if called is None:
        raise no_such_field(row.type, "*" if isinstance(named, exp.Star) else named.name, position_of(node))
    return called


def _column_of_table(node: exp.Expr, binder: Binder) -> Scalar | None:
    """Bind `(t).a` as the column `t.a`, which a stored query follows when it is renamed; None for other fields."""
    row, position = node.this.unnest(), position_of(node)
    if not isinstance(row, exp.Column) or len(row.parts) != 1 or isinstance(node.expression, exp.Star):
        return None
    with suppress(UndefinedColumnError):
        binder.scope.resolve((row.name,), None)
        return None
    if binder.scope.row_of((row.name,)) is None:
        return None
    with suppress(UndefinedColumnError):
        found = binder.scope.resolve((row.name, node.name), own_position(node) or position)
        return column(found.duckdb_name, found.type, nullable=found.nullable, position=position).exposing(found.exposed)
    return None


def call_on_row(name: str, row: exp.Expr, binder: Binder) -> Scalar | None:
    """Bind `row.name` as the call name(row); None if no function takes the parsed row."""
    if name in SYNTAX_CALLS and not (binder.context.names and binder.context.names.routines((name,))):
        return None
    try:
        return binder.bind(exp.Anonymous(this=name, expressions=[copy_of(row)]))
    except UndefinedFunctionError:
        return None


def place_of_field(type_: SqlType, name: str, position: int | None) -> int | None:
    """Return the place of a row's field; None if it has none of that name.  Raises AmbiguousColumnError."""
    names = () if type_.fields is None else type_.fields.names
    if names.count(name) > 1:
        raise AmbiguousColumnError(f'column reference "{name}" is ambiguous', position=position)
    return names.index(name) if name in names else None


def no_such_field(type_: SqlType, name: str, position: int | None) -> UndefinedColumnError | WrongObjectTypeError:
    """Return the error for a field that a type lacks."""
    if not type_.is_row:
        return WrongObjectTypeError(f"column notation .{name} applied to type {type_}, which is not a composite type", position=position)
    if type_.row_type_id:
        return UndefinedColumnError(f'column "{name}" not found in data type {type_}', position=position)
    return UndefinedColumnError(f'could not identify column "{name}" in record data type', position=position)


def bind_with_field(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind WITH_FIELD(row, value, name, …), which `SET row.name = value` stands for.  The names exist."""
    row, value = binder.bind(arguments[0]), binder.bind(arguments[1])
    type_, places = row.type, list[int]()
    for name in arguments[2:]:
        assert type_.fields is not None, type_
        places.append(type_.fields.names.index(name.name))
        type_ = type_.fields.types[places[-1]]
    try:
        value = coerce_exactly(value, type_)
    except DatatypeMismatchError:
        message = f'subfield "{arguments[-1].name}" is of type {type_.general_name} but expression is of type {value.type.general_name}'
        raise DatatypeMismatchError(message, hint="You will need to rewrite or cast the expression.", position=position_of(node)) from None
    return call_by_key("ROW_WITH_FIELD(each,int4[],each)", [row, constant(tuple(places), array_of(INT)), value], row.type, nullable=False)
