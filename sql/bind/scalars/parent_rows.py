"""Converts the row of a child table or partition to the row type of an ancestor, in casts and in the arguments of users' functions."""

from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.row_values import field_of, items_of_row, make_row, null_unless_joined
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.scalars import Scalar, null_test
from dsdb.sql.types.sql_type import TEXT, SqlType


def is_child_row(given: SqlType, wanted: SqlType, names: Names | None) -> bool:
    """Tell whether one type is that of the rows of a table below the table of another."""
    if names is None or given.fields is None or wanted.fields is None or not (given.row_type_id and wanted.row_type_id):
        return False
    return any(each.table_id == given.row_type_id for each in names.catalog.family(wanted.row_type_id)[1:])


def as_parent_row(row: Scalar, wanted: SqlType, names: Names | None) -> Scalar:
    """Return the fields of a child's row that a parent has; any other value as it is.  Raises FeatureNotSupportedError."""
    own, kept = row.type.fields, wanted.fields
    if own is None or kept is None or not is_child_row(row.type, wanted, names):
        return row
    # A stored text would not survive NO INHERIT, nor the time between the changes of a parent and its child.
    if has_volatile(row) or current_notes() is not None:
        message = f"converting {row.type} to {wanted} is not supported in a stored definition, or for a volatile value"
        raise FeatureNotSupportedError(message, hint="List the fields in ROW(...).")
    made = make_row([field_of(row, own.names.index(name)) for name in kept.names], wanted.base)
    # IS NULL would also hold for a row of NULLs.
    return made if items_of_row(row) is not None else null_unless_joined(made, null_test(coerce(row, TEXT, CastContext.EXPLICIT)))
