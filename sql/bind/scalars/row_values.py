"""Makes the bound nodes of composite values: row constructors, field selections and NULL tests.  Matches composite types.

    (ROW(a, b)).f1      ─▶  a                 so a row that is only taken apart, or made JSON, is never built
    (c).f1              ─▶  ROW_FIELD(c, 0)

Invariants:
- An item of ROW(…) whose type is unknown keeps it, because a cast of the row may determine it.  Its field is TEXT.

Not here: the rules for the syntax (`records`).
"""

from collections.abc import Callable, Sequence

import msgspec

from dsdb.sql.errors import DatatypeMismatchError
from dsdb.sql.ir.scalars import (
    Call,
    Case,
    ColumnRef,
    Constant,
    Parameter,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    constant,
    constant_of,
    type_of,
)
from dsdb.sql.types.modifiers import exposed_type
from dsdb.sql.types.sql_type import BOOL, INT, RECORD, TEXT, RowFields, SqlType, row_of

_ROW = "ROW(each...)"


def make_row(items: Sequence[Scalar], type_: SqlType | None = None) -> Call:
    """Make a row of bound items.  type_: its fields have the items' types; without it they are named f1, f2, …."""
    if type_ is None:
        types = [TEXT if item.type.is_unknown else item.type for item in items]
        type_ = row_of([f"f{number}" for number in range(1, len(items) + 1)], types)
    row = call_by_key(_ROW, items, type_, nullable=False)
    if type_.fields is None or type_.row_type_id or not any(item.exposed for item in items):
        return row
    return row.exposing(row_of(type_.fields.names, [exposed_type(own, item.exposed) for own, item in zip(type_.fields.types, items)]))


def items_of_row(node: Scalar) -> list[Scalar] | None:
    """Return the items of a node of `make_row`; None for other nodes."""
    return list(node.operands) if call_of(node) == _ROW else None


def null_unless_joined(row: Scalar, is_absent: Scalar) -> Scalar:
    """Make the row of a table that an outer join may not find.  It is NULL then, and not a row of NULLs."""
    return msgspec.structs.replace(case_of([(is_absent, constant(None, row.type))], row, row.type), is_joined_row=True)


def joined_row(node: Scalar) -> tuple[Scalar, Scalar] | None:
    """Return the arguments of `null_unless_joined` for one of its nodes; None for other nodes."""
    return (node.default, node.operands[0]) if isinstance(node, Case) and node.is_joined_row else None


def field_of(row: Scalar, place: int) -> Scalar:
    """Make the field of a bound row whose type has fields.  place: from 0."""
    exposed = row.exposed_type.fields
    return _field_value(row, place).exposing(exposed.types[place] if exposed else None)


def _field_value(row: Scalar, place: int) -> Scalar:
    fields = row.type.fields
    assert fields is not None, row
    type_ = fields.types[place]
    if isinstance(row, Constant):
        value = constant_of(row)
        return constant(value[place] if isinstance(value, tuple) else None, type_)
    items = items_of_row(row if (joined := joined_row(row)) is None else joined[0])
    if (
        items is not None
        and items[place].type == type_
        and ((isinstance(row, Call) and row.has_free_items) or all(map(_is_droppable, items)))
    ):
        return items[place]
    return call_by_key("ROW_FIELD(each,int4)", [row, constant(place, INT)], type_, nullable=True)


def _is_droppable(item: Scalar) -> bool:
    """Tell whether an unused item can be dropped.  An aggregate cannot, because it changes the number of rows."""
    return isinstance(item, Constant | ColumnRef | Parameter)


def row_is_null(row: Scalar, *, is_negated: bool) -> Scalar:
    """Make IS NULL or IS NOT NULL of a bound row, which test all its fields."""
    return call_by_key("ROW_IS_NULL(each,bool)", [row, constant(is_negated, BOOL)], BOOL, nullable=False)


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


def with_unknown_fields(row: Scalar) -> SqlType:
    """Return the type of a bound node, with UNKNOWN for each field of a written row whose item has no type yet."""
    type_, items = row.type, items_of_row(row)
    return type_ if items is None or type_.fields is None or type_.row_type_id else row_of(type_.fields.names, map(type_of, items))


def check_comparable(left: Scalar, right: Scalar, position: int | None) -> None:
    """Check that two bound rows have fields of the same types.  Raises DatatypeMismatchError."""
    _check_fields(with_unknown_fields(left).fields, with_unknown_fields(right).fields, position)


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
    if fields is None and type_.element is not None:
        return is_never_compared(type_)
    return not type_.definition.has_equality if fields is None else any(map(has_json, fields.types))


def is_never_compared(type_: SqlType) -> bool:
    """Tell whether a type, or that of its items, lacks an equality even in arrays and windows, where released versions compare JSON."""
    item = type_.element or type_
    return not item.definition.has_equality and item.name.since > 4
