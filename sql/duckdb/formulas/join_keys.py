"""Finds the comparisons of plain DECIMALs by which DuckDB may join, and which estimates must therefore leave alone.

An estimate mixes both sides of a comparison.  DuckDB could then only test it for each pair of rows.  That is cheap if equalities
join the same items, or if one side has a single row.
"""

from collections.abc import Mapping, Sequence, Set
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
    items = _Items(select, old, single)
    marked: dict[int, Scalar] = {}
    for condition, taken in pairs:
        if items.are_joined_by(condition, taken):
            marked[id(taken)] = JoinComparison(condition.operator, operands=condition.operands, type=condition.type)
    return _with_conjuncts(taking, marked) if marked else taking


class _Items:
    """The items of a SELECT, by their places.  conjuncts: of its ON and WHERE.  single: the names of those with at most one row."""

    def __init__(self, select: Select, conjuncts: Sequence[Scalar], single: Set[str]) -> None:
        self._places = {name: at for at, item in enumerate(select.items) for name in item.columns}
        self._single = {at for at, item in enumerate(select.items) if isinstance(item, Derived | CteReference) and item.name in single}
        self._linked = _linked([self._sides(each) for each in conjuncts if comparator_of(each) is Comparator.EQ and not _is_plain(each)])

    def are_joined_by(self, condition: Comparison, taken: Scalar) -> bool:
        """Tell whether DuckDB needs a comparison to join some of them.  taken: the same comparison, with leaves."""
        left, right = self._sides(condition)
        is_linked = condition.operator is not Comparator.EQ and any(left | right <= group for group in self._linked)
        is_cheap = any(own <= self._single and is_worth_estimating(uncast(other)) for own, other in zip((right, left), taken.operands))
        return bool(left and right) and left.isdisjoint(right) and not is_linked and not is_cheap

    def _sides(self, condition: Scalar) -> list[set[int]]:
        """Return the items that each operand of a condition names."""
        return [{self._places.get(name, _OUTER) for name in free_columns(side)} for side in condition.operands]


def _with_conjuncts(select: Select, replacements: Mapping[int, Scalar]) -> Select:
    """Replace some conjuncts of ON and WHERE.  replacements: by the id of the old node."""

    def changed(condition: Scalar | None) -> Scalar | None:
        return condition and rewritten(condition, lambda node: replacements.get(id(node), None if isinstance(node, And) else node))

    joins = tuple([join._replace(on=changed(join.on)) for join in select.joins])
    return replace(select, joins=joins, where=changed(select.where))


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
