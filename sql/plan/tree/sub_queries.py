"""Turns a condition with a sub-query into an item of FROM and conditions of a join.  Either side may then drive, and pin the other's key.

    a.x IN (SELECT y FROM …)                      (SELECT DISTINCT y FROM …) s          a.x = s.y
    EXISTS (SELECT FROM b WHERE b.y = a.x …)      (SELECT DISTINCT y FROM b WHERE …) s  a.x = s.y
    a.x > (SELECT …), also in OR and IN           (SELECT (SELECT …) AS y) s            a.x > s.y

The other forms of EXISTS filter the rows of FROM, by lookups or by a hash table, at the cheapest place among the joins:

    EXISTS (SELECT FROM b WHERE b.y > a.x …)      semi-join with b                      b.y > a.x …
    NOT EXISTS (SELECT FROM b WHERE …)            anti-join with b                      …

Invariants:
- The join repeats no row: at most one row of an inner join's item matches a row of the others.
"""

from collections.abc import Sequence, Set
from typing import NamedTuple

from dsdb.sql.ir.properties import has_volatile, is_grouped, is_volatile, needs_guard
from dsdb.sql.ir.relational import Derived, Item, Output, Quantified, Query, Select, SubQuery, SubQueryKind, TableInput, own_nodes, replace
from dsdb.sql.ir.rewriting import column_names, find_relations, has_query, rewritten
from dsdb.sql.ir.scalars import (
    Call,
    ColumnRef,
    Comparator,
    InList,
    Not,
    Or,
    Scalar,
    comparator_of,
    comparison,
    conjunction,
    conjuncts_of,
    disjuncts_of,
)
from dsdb.sql.plan.access.constraints import may_constrain
from dsdb.sql.plan.operators import JoinKind
from dsdb.sql.plan.tree.scope import Scope


class JoinedQuery(NamedTuple):
    """The item and the conditions that take the place of a condition."""

    item: Item
    conditions: Sequence[Scalar]
    kind: JoinKind = JoinKind.INNER


def as_join(condition: Scalar, names: Set[str], scope: Scope) -> JoinedQuery | None:
    """Return the join for a conjunct of WHERE; None if it has no such form.  names: the columns of FROM."""
    if not has_query(condition):
        return None
    if isinstance(tested := condition.operands[0] if isinstance(condition, Not) else condition, SubQuery):
        query = tested.query
        if tested.kind is not SubQueryKind.EXISTS or not isinstance(query, Select) or not _only_joins(query, scope):
            return None
        return _of_exists(query, names, scope) if tested is condition else _filtering(query, JoinKind.ANTI, names, scope)
    if isinstance(condition, Quantified):
        value, query = condition.operands[0], condition.rows.query
        # A join would evaluate a volatile left side for each pair of rows.
        if not condition.is_in or names.isdisjoint(column_names([value])) or has_volatile(value):
            return None
        if not names.isdisjoint(column_names([query])):
            return _of_correlated_in(value, query, names, scope)
        found = scope.planning.column(query.columns[0])
        scope.planning.used.add(found.name)
        return _distinct(Select(first=Derived(query, f"in_{found.name}")), [(value, found)], scope)
    return _of_values(condition, names, scope)


def _only_joins(query: Select, scope: Scope) -> bool:
    """Tell whether a SELECT has a row exactly if its FROM and WHERE have one, and may run any number of times."""
    if query.first is None or query.ctes or query.counts or is_grouped(query):
        return False
    return not scope.has_volatile(query) and not scope.has_effects(query)


def _of_correlated_in(value: Scalar, query: Query, names: Set[str], scope: Scope) -> JoinedQuery | None:
    """In WHERE, `a IN (SELECT b FROM … WHERE c)` is `EXISTS (SELECT FROM … WHERE c AND b = a)`."""
    if not isinstance(query, Select) or query.is_star or query.distinct_on or not _only_joins(query, scope):
        return None
    if not isinstance(value, ColumnRef) or not isinstance(own := query.values[0], ColumnRef):
        return None
    return _of_exists(replace(query, where=conjunction([*conjuncts_of(query.where), comparison(Comparator.EQ, own, value)])), names, scope)


def _of_exists(query: Select, names: Set[str], scope: Scope) -> JoinedQuery | None:
    own, pairs, local = set(query.item_columns), [], []
    for condition in conjuncts_of(query.where):
        sides = condition.operands if comparator_of(condition) is Comparator.EQ and not has_query(condition) else ()
        found = [(outer, inner) for outer, inner in zip(sides, sides[::-1]) if _is_of(outer, names, own) and _is_of(inner, own, names)]
        pairs += found
        local += [] if found else [condition]
    rows = replace(query.only_rows(()), where=conjunction(local))
    return (
        _distinct(rows, pairs, scope)
        if pairs and names.isdisjoint(column_names([rows]))
        else _filtering(query, JoinKind.SEMI, names, scope)
    )


def _filtering(query: Select, kind: JoinKind, names: Set[str], scope: Scope) -> JoinedQuery | None:
    """Return the semi- or anti-join with the rows of a correlated query."""
    conditions, tables = conjuncts_of(query.where), [scope.planning.sources[each.name] for each in find_relations(query, TableInput)]
    # A statement caches the results of sub-queries over the catalogue.
    if query.first is None or names.isdisjoint(column_names(conditions)) or not all(table.is_stored for table in tables):
        return None
    # A hash join would evaluate such conditions also for rows that no outer row asks for.
    if any(map(needs_guard, [*conditions, *[each for table in tables for each in table.filters]])):
        return None
    item = Derived(Select((), query.first, query.joins, is_star=True), f"of_{query.columns[0]}") if query.joins else query.first
    return JoinedQuery(item, conditions, kind)


def _is_of(node: Scalar, names: Set[str], others: Set[str]) -> bool:
    named = column_names([node])
    return not named.isdisjoint(names) and named.isdisjoint(others)


def _distinct(rows: Select, pairs: Sequence[tuple[Scalar, Scalar]], scope: Scope) -> JoinedQuery:
    """Join the distinct values of some rows.  pairs: each outer value with the inner one that it must equal."""
    values = [scope.planning.new_column(inner.type, like=inner) for _, inner in pairs]
    outputs = tuple([Output(value.name, inner) for value, (_, inner) in zip(values, pairs)])
    keys = tuple([inner for _, inner in pairs]) if any(value.type.has_spellings for value in values) else ()
    item = Derived(replace(rows, outputs=outputs, is_distinct=True, distinct_on=keys), f"of_{values[0].name}")
    return JoinedQuery(item, [comparison(Comparator.EQ, outer, value) for value, (outer, _) in zip(values, pairs)])


def _of_values(condition: Scalar, names: Set[str], scope: Scope) -> JoinedQuery | None:
    def is_fixed(node: Scalar) -> bool:
        return names.isdisjoint(column_names([node])) and not any(isinstance(part, Call) and is_volatile(part) for part in own_nodes(node))

    # One node may stand in several comparisons, as the left side of BETWEEN does.
    found = {
        id(each): each
        for part in _comparisons(condition)
        if not is_fixed(part)
        for each in _operands(part)
        if has_query(each) and is_fixed(each)
    }
    if not found:
        return None
    values = {key: scope.planning.new_column(each.type) for key, each in found.items()}
    outputs = tuple([Output(values[key].name, each) for key, each in found.items()])
    return JoinedQuery(Derived(Select(outputs), f"of_{outputs[0].name}"), [rewritten(condition, lambda part: values.get(id(part)))])


def _comparisons(condition: Scalar) -> list[Scalar]:
    """Return the parts of a condition that may narrow a key.  An OR needs some in each branch."""
    if isinstance(condition, Or):
        branches = [[each for part in conjuncts_of(branch) for each in _comparisons(part)] for branch in disjuncts_of(condition)]
        return [each for branch in branches for each in branch] if all(branches) else []
    return [condition] if may_constrain(condition) else []


def _operands(test: Scalar) -> Sequence[Scalar]:
    return test.operands[1:] if isinstance(test, InList) else test.operands
