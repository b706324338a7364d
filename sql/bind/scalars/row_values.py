"""Makes the bound nodes of rows as values: a row of its items, a field of a row, and tests of NULL.

    (ROW(a, b)).f1      ─▶  a                 so a row that is only taken apart, or made JSON, is never built
    (c).f1              ─▶  ROW_FIELD(c, 0)

Invariants:
- An item of ROW(…) whose type is unknown keeps it, because a cast of the row may determine it.  Its field is TEXT.

Not here: the rules for the syntax (`records`).
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import branches_of, call_by_key, call_of, case_of, constant, constant_of, else_of, has_value, type_of
from dsdb.sql.bind.facts import HAS_FREE_ITEMS, IS_JOINED_ROW
from dsdb.sql.types.sql_type import BOOL, INT, TEXT, SqlType, row_of

_ROW = "ROW(each...)"


def make_row(items: Sequence[exp.Expr], type_: SqlType | None = None) -> exp.Expr:
    """Make a row of bound items.  type_: its fields have the items' types; without it they are named f1, f2, …."""
    if type_ is None:
        types = [TEXT if type_of(item).is_unknown else type_of(item) for item in items]
        type_ = row_of([f"f{number}" for number in range(1, len(items) + 1)], types)
    return call_by_key(_ROW, items, type_, nullable=False)


def items_of_row(node: exp.Expr) -> list[exp.Expr] | None:
    """Return the items of a node of `make_row`; None for other nodes."""
    return list(node.expressions) if call_of(node) == _ROW else None


def null_unless_joined(row: exp.Expr, is_absent: exp.Expr) -> exp.Expr:
    """Make the row of a table that an outer join may not find.  It is NULL then, and not a row of NULLs."""
    return IS_JOINED_ROW.put(case_of([(is_absent, constant(None, type_of(row)))], row, type_of(row)))


def joined_row(node: exp.Expr) -> tuple[exp.Expr, exp.Expr] | None:
    """Return the arguments of `null_unless_joined` for one of its nodes; None for other nodes."""
    return (else_of(node), branches_of(node)[0][0]) if IS_JOINED_ROW.is_on(node) else None


def field_of(row: exp.Expr, place: int) -> exp.Expr:
    """Make the field of a bound row whose type has fields.  place: from 0."""
    fields = type_of(row).fields
    assert fields is not None, row
    type_ = fields.types[place]
    if has_value(row):
        value = constant_of(row)
        return constant(value[place] if isinstance(value, tuple) else None, type_)
    items = items_of_row(row if (joined := joined_row(row)) is None else joined[0])
    if items is not None and type_of(items[place]) == type_ and (HAS_FREE_ITEMS.is_on(row) or all(map(_can_be_left_out, items))):
        return items[place]
    return call_by_key("ROW_FIELD(each,int4)", [row, constant(place, INT)], type_, nullable=True)


def _can_be_left_out(item: exp.Expr) -> bool:
    """Tell whether nothing but its value depends on an item.  An aggregate, for one, decides on the number of rows."""
    return has_value(item) or isinstance(item, exp.Column | exp.Parameter)


def row_is_null(row: exp.Expr, *, is_negated: bool) -> exp.Expr:
    """Make IS NULL or IS NOT NULL of a bound row, which test all its fields."""
    return call_by_key("ROW_IS_NULL(each,bool)", [row, constant(is_negated, BOOL)], BOOL, nullable=False)
