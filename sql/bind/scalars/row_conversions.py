"""Decides on the types of rows that meet, in a comparison or in a construct such as UNION."""

from collections.abc import Callable

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.bind.scalars.row_values import items_of_row
from dsdb.sql.errors import DatatypeMismatchError
from dsdb.sql.types.sql_type import RECORD, RowFields, SqlType, row_of


def common_row_type(left: SqlType, right: SqlType, common: Callable[[SqlType, SqlType], SqlType]) -> SqlType | None:
    """Return the type to which two types of rows convert; None for two named ones.  common: does this for the types of a field."""
    if left.row_type_id and right.row_type_id:
        return left if left.row_type_id == right.row_type_id else None
    if left.fields is None or right.fields is None or len(left.fields.types) != len(right.fields.types):
        return RECORD
    pairs = list(zip(left.fields.types, right.fields.types))
    if not all(_are_alike(one, other) for one, other in pairs):
        return RECORD  # each row keeps the types of its fields
    try:
        types = tuple([common(one, other) for one, other in pairs])
    except DatatypeMismatchError:
        return RECORD
    named = next((each for each in (left, right) if each.row_type_id and each.fields and each.fields.types == types), None)
    return named or row_of(left.fields.names, types)


def _are_alike(one: SqlType, other: SqlType) -> bool:
    """Tell whether values of two types keep their texts in their common type."""
    return one.is_unknown or other.is_unknown or one.name is other.name or (one.is_integer and other.is_integer)


def with_open_fields(row: exp.Expr) -> SqlType:
    """Return the type of a bound node, with UNKNOWN for each field of a written row whose item has no type yet."""
    type_, items = type_of(row), items_of_row(row)
    return type_ if items is None or type_.fields is None or type_.row_type_id else row_of(type_.fields.names, map(type_of, items))


def check_comparable(left: exp.Expr, right: exp.Expr, position: int | None) -> None:
    """Check that two bound rows have fields of the same types.  Raises DatatypeMismatchError."""
    _check_fields(with_open_fields(left).fields, with_open_fields(right).fields, position)


def _check_fields(ours: RowFields | None, theirs: RowFields | None, position: int | None) -> None:
    if ours is None or theirs is None:
        return
    for number, (one, other) in enumerate(zip(ours.types, theirs.types), start=1):
        if not (one.is_unknown or other.is_unknown) and str(one.plain) != str(other.plain) and not (one.is_row and other.is_row):
            message = f"cannot compare dissimilar column types {one.general_name} and {other.general_name} at record column {number}"
            raise DatatypeMismatchError(message, position=position)
        _check_fields((one.element or one).fields, (other.element or other).fields, position)
    if len(ours.types) != len(theirs.types):
        raise DatatypeMismatchError("cannot compare record types with different numbers of columns", position=position)


def has_json(type_: SqlType) -> bool:
    """Tell whether a type is JSON, whose values cannot be compared, or rows with a field of it."""
    fields = (type_.element or type_).fields
    return not type_.definition.has_equality if fields is None else any(map(has_json, fields.types))
