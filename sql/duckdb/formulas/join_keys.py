"""Finds the comparisons of plain DECIMALs by which DuckDB may join, and which estimates must therefore leave alone.

An estimate mixes both sides of a comparison.  DuckDB could then only test it for each pair of rows.  That is cheap if equalities
join the same items, or if one side has a single row.
"""

from collections.abc import Sequence, Set
from dataclasses import replace

from dsdb.sql.duckdb.formulas.decisions import JoinComparison, is_worth_estimating, uncast
from dsdb.sql.ir.relational import CteReference, Derived, Select
from dsdb.sql.ir.rewriting import free_columns, rewritten
from dsdb.sql.ir.scalars import And, Comparator, Comparison, Scalar, comparator_of, conjuncts_of
from dsdb.sql.types.sql_type import NUMERIC

_OUTER = -1
"""The place of the queries around a SELECT among its items."""


def with_join_comparisons(select: Select, taking: Select, single: Set[str]) -> Select:
    """Return `taking` with the join conditions of `select`, marked.  They differ only in that `taking` has leaves for some columns.

    single: the names of the items that have at most one row.
    """
    old, new = _conjuncts(select), _conjuncts(taking)
    pairs = [(one, other) for one, other in zip(old, new) if isinstance(one, Comparison) and _is_plain(one)]
    if not pairs:
        return taking
    places = {name: at for at, item in enumerate(select.items) for name in item.columns}
    small = {at for at, item in enumerate(select.items) if isinstance(item, Derived | CteReference) and item.name in single}

    def sides(condition: Scalar) -> list[set[int]]:
        return [{places.get(name, _OUTER) for name in free_columns(side)} for side in condition.operands]

    linked = _linked([sides(each) for each in old if comparator_of(each) is Comparator.EQ and not _is_plain(each)])
    marked: dict[int, Scalar] = {}
    for condition, taken in pairs:
        left, right = sides(condition)
        is_linked = condition.operator is not Comparator.EQ and any(left | right <= group for group in linked)
        is_cheap = any(own <= small and is_worth_estimating(uncast(other)) for own, other in zip((right, left), taken.operands))
        if left and right and left.isdisjoint(right) and not is_linked and not is_cheap:
            marked[id(taken)] = JoinComparison(condition.operator, operands=condition.operands, type=condition.type)

    def changed(condition: Scalar | None) -> Scalar | None:
        return condition and rewritten(condition, lambda node: marked.get(id(node), None if isinstance(node, And) else node))

    joins = tuple([join._replace(on=changed(join.on)) for join in taking.joins])
    return replace(taking, joins=joins, where=changed(taking.where)) if marked else taking


def without_mark(node: Scalar) -> Scalar | None:
    """Return a marked comparison as an ordinary one."""
    if not isinstance(node, JoinComparison):
        return None
    return Comparison(node.operator, operands=tuple([rewritten(each, without_mark) for each in node.operands]), type=node.type)


def _conjuncts(select: Select) -> list[Scalar]:
    return [each for condition in (*[join.on for join in select.joins], select.where) for each in conjuncts_of(condition)]


def _is_plain(comparison: Scalar) -> bool:
    return any(uncast(side).type == NUMERIC for side in comparison.operands)


def _linked(equalities: Sequence[Sequence[set[int]]]) -> list[set[int]]:
    """Return the sets of items that equalities join.  equalities: the items on the sides of each."""
    groups: list[set[int]] = []
    for left, right in equalities:
        if left and right:
            met = [group for group in groups if group & (left | right)]
            groups = [*[group for group in groups if group not in met], left.union(right, *met)]
    return groups
