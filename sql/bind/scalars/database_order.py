"""Gives the default collation the order of the database's locale, in the expressions whose order matters.

    name = 'b', GROUP BY name, name LIKE 'b%'      unchanged: under a deterministic collation only identical texts are equal
    name < 'b', ORDER BY name, min(name)           CAST(name AS text COLLATE <Locale.of_values>), which changes no datum

From there on the order is part of a type, like that of any collation.  The planner compares it with the order of an index's keys.

Invariants:
- All that sorts values, or compares their sizes, takes them from `in_database_order`.
- In a database whose order is that of code points, no node changes.
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.bind.scalars.coerce import relabelled
from dsdb.sql.bind.scalars.collations import common_collation, present_locale
from dsdb.sql.types.collation import Collation, named
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.sql_type import SqlType


def database_order() -> Collation | None:
    """Return the order of the default collation; None if it is that of code points."""
    locale = present_locale()
    return None if locale is None else locale.of_values


def in_database_order(nodes: Sequence[exp.Expr], operands: Sequence[exp.Expr] = ()) -> list[exp.Expr]:
    """Return values that are compared with each other, with the database's order unless one has another collation.

    operands: the same values before they were converted, if that may have hidden a clause COLLATE.
    """
    if (order := database_order()) is None or named(common_collation(operands or nodes)) is not None:
        return list(nodes)
    return [relabelled(node, _ordered(type_of(node), order)) for node in nodes]


def _ordered(type_: SqlType, order: Collation) -> SqlType:
    return type_.with_collation(order) if type_.is_collatable else with_default_order(type_, order)


def sorted_value(node: exp.Expr) -> exp.Expr:
    """Do the same for a value that rows are sorted by."""
    return in_database_order([node])[0]


def unordered(node: exp.Expr) -> exp.Expr:
    """Return a value without the database's order, for a test of equality."""
    return node if database_order() is None else relabelled(node, with_default_order(type_of(node), None))


def before_ordering(node: exp.Expr) -> exp.Expr:
    """Return the value that `in_database_order` has made a node of; any other node as it is."""
    if isinstance(node, exp.Cast) and (type_ := type_of(node)) != (own := type_of(node.this)) and with_default_order(type_, None) == own:
        inner: exp.Expr = node.this
        return inner
    return node
