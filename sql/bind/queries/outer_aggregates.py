"""Outer-level aggregates: they appear in a sub-query but belong to an outer query, because they use only that query's columns.

    SELECT shop, (SELECT max(s.qty) + i.n FROM i) FROM sale s GROUP BY shop
        ─▶  SELECT shop, (SELECT c9 + n FROM i) FROM (SELECT shop, max(qty) AS c9 FROM sale GROUP BY shop)

Invariants:
- An aggregate belongs to the innermost query of which it uses a column, also through sub-queries; without columns, to its own.
- In a bound tree each aggregate stands in the query that it belongs to.
"""

from collections.abc import Callable, Set
from dataclasses import replace

from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.errors import GroupingError
from dsdb.sql.ir.properties import is_group_aggregate
from dsdb.sql.ir.relational import Derived, Select, SubQuery, filler, group_keys, outputs_of
from dsdb.sql.ir.rewriting import column_names, columns_in, rewritten, rewritten_by_level
from dsdb.sql.ir.scalars import Scalar, column_for


def is_key_aggregate(node: Scalar, own: Set[str]) -> bool:
    """Tell whether a node in a sub-query stands for a key (`group_by.GroupKey`) of the outer query that has some columns."""
    return is_group_aggregate(node) and set() < column_names([node]) <= own


def move_outer_aggregates(bound: Scalar, scope: QueryScope, new_name: Callable[[], str]) -> Scalar:
    """Replace the aggregates of outer queries in a bound expression by columns, and add them to those queries' scopes.

    Raises: GroupingError, if the clause that is being bound in an aggregate's query allows none, or if aggregates are nested.
    """

    def moved(node: Scalar) -> Scalar | None:
        if not is_group_aggregate(node):
            return node if isinstance(node, SubQuery) else None
        names = column_names([node])
        owner = next((each for each in scope.outwards() if not names.isdisjoint({*each.duckdb_names, *each.aggregates})), scope)
        if not names.isdisjoint(owner.aggregates):
            raise GroupingError("aggregate function calls cannot be nested")
        if owner.clause_without_aggregates is not None:
            raise GroupingError(f"aggregate functions are not allowed in {owner.clause_without_aggregates}")
        if owner is scope:
            return node
        owner.aggregates[name := new_name()] = node
        return column_for(name, node)

    return rewritten(bound, moved)


def lift_above_groups(body: Select, scope: QueryScope, new_name: Callable[[], str], query_name: str) -> Select:
    """Split a bound, grouped SELECT in two: a sub-query computes the keys and all aggregates, and the rest reads its columns."""
    outputs: dict[str, Scalar] = {**columns_in(group_keys(body.group)), **scope.aggregates}

    def lifted(node: Scalar, is_nested: bool) -> Scalar | None:
        if not is_group_aggregate(node):
            return None
        if is_nested and not is_key_aggregate(node, scope.duckdb_names):
            return node
        outputs[name := new_name()] = node
        return column_for(name, node)

    above = body.with_results(lambda value: rewritten_by_level(value, lifted))
    grouped = replace(body.only_rows(outputs_of(outputs) or filler(new_name())), group=body.group)
    return replace(above.reading(Derived(grouped, query_name)), where=above.having, group=(), having=None)
