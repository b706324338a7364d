"""Binds ALTER COLUMN … TYPE: how a column's values become those of its new type."""

from collections.abc import Mapping, Sequence

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.facts import SHOWS_HIDDEN
from dsdb.sql.bind.queries.from_clause import hidden_name
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.routines.casts import user_cast
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.errors import DatatypeMismatchError
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.parse.schema.alter_actions import SetType
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.builtin.numeric import with_nan, without_nan
from dsdb.sql.types.collation import order_of
from dsdb.sql.types.sql_type import CLOCK_TYPES, SqlType, TypeName
from dsdb.sqlglot_copy import exp

WIDER = {
    TypeName.SMALLINT: (TypeName.INT, TypeName.BIGINT),
    TypeName.INT: (TypeName.BIGINT,),
    TypeName.REAL: (TypeName.DOUBLE,),
}
_VARYING = (TypeName.TEXT, TypeName.VARCHAR)


def bind_conversion(
    action: SetType, column: ColumnDescriptor, new_type: SqlType, table: TableDescriptor, binder: StatementBinder
) -> exp.Expr | None:
    """Check and return the expression for a column's new values; None if a cast gives them.  Raises SqlErrors."""
    using = action.using
    if using is None and (_converts_names(column.type, new_type) or user_cast(column.type, new_type, CastContext.ASSIGNMENT, binder.names)):
        return exp.Cast(this=column_value(column.name), to=action.type)
    if using is None or _is_plain_cast(using, column, new_type, binder):
        if not is_assignable(column.type, new_type):
            raise DatatypeMismatchError(
                f'column "{column.name}" cannot be cast automatically to type {new_type}',
                hint=f'You might need to specify "USING {column.name}::{new_type}".',
            )
        return None
    found = binder.bind_scalar(using, WriteTarget(table, binder.database.name).scope, "USING").type
    if isinstance(using, exp.Literal | exp.Null) or user_cast(found, new_type, CastContext.ASSIGNMENT, binder.names):
        return exp.Cast(this=using, to=action.type)
    if not is_assignable(found, new_type):
        raise DatatypeMismatchError(
            f'result of USING clause for column "{column.name}" cannot be cast automatically to type {new_type}',
            hint="You might need to add an explicit cast.",
        )
    return using


def _converts_names(old: SqlType, new: SqlType) -> bool:
    """Tell whether a cast is between objects and their names, which only an expression can look up."""
    return any(one != one.shown and (other.element or other).is_text for one, other in ((old, new), (new, old)))


def _is_plain_cast(using: exp.Expr, column: ColumnDescriptor, new_type: SqlType, binder: StatementBinder) -> bool:
    """Tell whether USING equals the default conversion, as in `TYPE text USING a::text`."""
    if not isinstance(using, exp.Cast) or not isinstance(using.this, exp.Column) or using.this.name != column.name:
        return False
    target = binder.type_named(using.to)
    if target != new_type == with_nan(target):
        # The cast as it is written would refuse NaN.
        return without_nan(column.type) != column.type
    return target == new_type and is_readable_as(column.type, new_type)


def column_value(name: str) -> exp.Expr:
    """Return the expression that names a column."""
    return exp.column(exp.to_identifier(name, quoted=True))


def bind_old_rows(
    old: TableDescriptor, schema: str, columns: Sequence[ColumnDescriptor], values: Mapping[int, exp.Expr], binder: StatementBinder
) -> WholeQuery:
    """Bind the query that gives some columns of an altered table from its old rows.  values: their expressions by id, if they have any."""
    outputs = [
        column_value(hidden_name(old.column_by_id(each))) if each not in values else exp.alias_(copy_of(values[each]), f"c{each}")
        for each in [column.column_id for column in columns]
    ]
    table = exp.table_(exp.to_identifier(old.name, quoted=True), db=exp.to_identifier(schema, quoted=True))
    table.set("only", old.partition_key is None)
    SHOWS_HIDDEN.put(table)
    return binder.bind_stored_rows(exp.Select(expressions=outputs, from_=exp.From(this=table)))


def is_cast_of_column(text: str, column: ColumnDescriptor) -> bool:
    """Tell whether a stored expression is a cast of a column."""
    tree = parse_expression(text).unnest()
    return isinstance(tree, exp.Cast) and isinstance(inner := tree.this.unnest(), exp.Column) and inner.name == column.name


def is_readable_as(old: SqlType, new: SqlType) -> bool:
    """Tell whether rows with a column of the old type can be read as if it had the new one, without any change of a value."""
    old, new = old.effective, new.effective
    if order_of(old.item_collation) != order_of(new.item_collation):
        return False  # keys and constraints depend on it
    if new.modifier is not None:
        return old.base == new.base
    if (old.name in _VARYING and new.name in _VARYING) or (old.is_bits and new.name is TypeName.VARBIT):
        return new.length is None or (old.length is not None and old.length <= new.length)
    if old.name is TypeName.DECIMAL and new.name is TypeName.DECIMAL and old.precision is not None and new.precision is not None:
        return (old.scale or 0) == (new.scale or 0) and old.precision <= new.precision
    if old.name is new.name and old.name in CLOCK_TYPES:
        return new.scale is None or (old.scale is not None and old.scale <= new.scale)
    return old.base == new.base or new.name in WIDER.get(old.name, ())


def is_assignable(old: SqlType, new: SqlType) -> bool:
    """Tell whether an assignment casts one type to another."""
    context = cast_context(old, new)
    return context is not None and context <= CastContext.ASSIGNMENT
