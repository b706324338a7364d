"""Gives the default collation the order of the database's locale, in the expressions whose order matters.

    name = 'b', GROUP BY name, name LIKE 'b%'      unchanged: under a deterministic collation only identical texts are equal
    name < 'b', ORDER BY name, min(name)           CAST(name AS text COLLATE <Locale.of_values>), which changes no datum

From there on the order is part of a type, like that of any collation.  The planner compares it with the order of an index's keys.

Invariants:
- Every sort and every ordering comparison takes its operands from `in_database_order`.
- In a database whose order is that of code points, no node changes.
"""

from collections.abc import Sequence

from dsdb.sql.bind.scalars.coerce import relabelled
from dsdb.sql.bind.scalars.collations import common_collation, current_locale
from dsdb.sql.ir.scalars import Cast, Scalar
from dsdb.sql.types.collation import Collation, named
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.sql_type import SqlType


def database_order() -> Collation | None:
    """Return the order of the default collation; None if it is that of code points."""
    locale = current_locale()
    return None if locale is None else locale.of_values


def in_database_order(nodes: Sequence[Scalar], operands: Sequence[Scalar] = ()) -> list[Scalar]:
    """Return values that are compared with each other, with the database's order unless one has another collation.

    operands: the same values before they were converted, if that may have hidden a clause COLLATE.
    """
    if (order := database_order()) is None or named(common_collation(operands or nodes)) is not None:
        return list(nodes)
    return [relabelled(node, _ordered(node.type, order)) for node in nodes]


def _ordered(type_: SqlType, order: Collation) -> SqlType:
    return type_.with_collation(order) if type_.is_collatable else with_default_order(type_, order)


def sorted_value(node: Scalar) -> Scalar:
    """Apply `in_database_order` to a sort key."""
    return in_database_order([node])[0]


def unordered(node: Scalar) -> Scalar:
    """Return a value without the database's order, for a test of equality."""
    return node if database_order() is None else relabelled(node, with_default_order(node.type, None))


def before_ordering(node: Scalar) -> Scalar:
    """Undo `in_database_order`.  Other nodes stay as they are."""
    if isinstance(node, Cast) and (type_ := node.type) != (own := node.operands[0].type) and with_default_order(type_, None) == own:
        return node.operands[0]
    return node
