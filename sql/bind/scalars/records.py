"""Rules that bind rows as values: ROW(a, b) or (a, b), the row `t` or `t.*` of a table, and the fields `(x).f` and `(x).*`.

Not here: the nodes that they make (`row_values`); comparisons between two written rows, which compare column by column (`operators`).
"""

from collections.abc import Callable, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import column, conjunction, mark, type_of
from dsdb.sql.bind.scalars.binder import Binder, ScopeColumn, rule
from dsdb.sql.bind.scalars.coerce import as_shown
from dsdb.sql.bind.scalars.row_values import field_of, make_row, null_unless_joined
from dsdb.sql.errors import (
    AmbiguousColumnError,
    FeatureNotSupportedError,
    InvalidSchemaNameError,
    UndefinedColumnError,
    UndefinedFunctionError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BOOL, SqlType, row_of


@rule(exp.Tuple)
def _bind_row(node: exp.Expr, binder: Binder) -> exp.Expr:
    return make_row([as_shown(binder.bind(item)) for item in without_stars(node.expressions, binder.bind)])


def without_stars(nodes: Sequence[exp.Expr], bind: Callable[[exp.Expr], exp.Expr]) -> list[exp.Expr]:
    """Replace each `t.*` and `(x).*` in a parsed list by the fields that it stands for."""
    found: list[exp.Expr] = []
    for node in nodes:
        is_of_table = isinstance(node, exp.Column) and isinstance(node.this, exp.Star)
        if not is_of_table and not (isinstance(node, exp.Dot) and isinstance(node.expression, exp.Star)):
            found.append(node)
            continue
        row = node if is_of_table else node.this
        type_ = type_of(bind(row))
        if type_.fields is None:
            problem = "record type has not been registered" if type_.is_row else f"type {type_} is not composite"
            raise WrongObjectTypeError(problem, position=position_of(node))
        for place, name in enumerate(type_.fields.names):
            found.append(exp.Dot(this=exp.Paren(this=row.unnest().copy()), expression=exp.to_identifier(name, quoted=True)))
            found[-1].meta[_PLACE] = place
    return found


_PLACE = "place of the field"
"""Mark of a field that `*` stands for, because another one may have the same name."""


def whole_row(parts: tuple[str, ...], binder: Binder, position: int | None) -> exp.Expr | None:
    """Bind the row of the table that a dotted name refers to; None if there is no such table."""
    found = binder.scope.row_of(parts)
    if found is None:
        return None

    def bound(each: ScopeColumn) -> exp.Expr:
        return column(each.engine_name, each.type, nullable=each.nullable, ordinal=each.ordinal, position=position)

    items = [as_shown(bound(each)) for each in found.columns]
    row = make_row(items, found.type or row_of(found.names, map(type_of, items)))
    is_absent = conjunction([mark(exp.Is(this=bound(each), expression=exp.Null()), BOOL, nullable=False) for each in found.presence])
    return row if is_absent is None else null_unless_joined(row, is_absent)


@rule(exp.Dot)
def _bind_dot(node: exp.Expr, binder: Binder) -> exp.Expr:
    schema, call = node.this, node.args["expression"]
    home = "information_schema" if call.name == "_pg_expandarray" else "pg_catalog"
    if isinstance(schema, exp.Identifier) and schema.name in (home, "pg_catalog") and isinstance(call, exp.Anonymous | exp.Explode):
        return binder.bind(call)
    if isinstance(schema, exp.Identifier) and isinstance(call, exp.Anonymous):
        if not binder.context.has_schema(schema.name):
            raise InvalidSchemaNameError(f'schema "{schema.name}" does not exist', position=position_of(node))
        raise UndefinedFunctionError(f"function {schema.name}.{call.name}() does not exist", position=position_of(node))
    if isinstance(schema, exp.Identifier) or isinstance(call, exp.Func):
        raise FeatureNotSupportedError(f"{node.sql(dialect='postgres')} is not supported", position=position_of(node))
    row = binder.bind(schema)
    if isinstance(call, exp.Star) and type_of(row).is_row:
        return row
    place = node.meta.get(_PLACE)
    place = place_of_field(type_of(row), call.name, position_of(node)) if place is None else place
    if place is not None:
        return field_of(row, place)
    called = call_on_row(call.name, schema, binder)
    if called is None:
        raise no_such_field(type_of(row), "*" if isinstance(call, exp.Star) else call.name, position_of(node))
    return called


def call_on_row(name: str, row: exp.Expr, binder: Binder) -> exp.Expr | None:
    """Bind `row.name` as the call name(row); None if no function takes the parsed row."""
    try:
        return binder.bind(exp.Anonymous(this=name, expressions=[row.copy()]))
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
