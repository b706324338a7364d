"""Aggregates that stand in a sub-query but belong to a query around it, because they use only that query's columns.

    SELECT shop, (SELECT max(s.qty) + i.n FROM i) FROM sale s GROUP BY shop
        ─▶  SELECT shop, (SELECT c9 + n FROM i) FROM (SELECT shop, max(qty) AS c9 FROM sale GROUP BY shop)

Invariants:
- An aggregate belongs to the innermost query of which it uses a column, also through sub-queries; without columns, to its own.
- In a bound tree each aggregate stands in the query that it belongs to.
"""

from collections.abc import Callable, Iterator, Sequence, Set

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, nullable_of, type_of
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.calls import is_aggregate, is_windowed
from dsdb.sql.errors import GroupingError


def is_group_aggregate(node: exp.Expr) -> bool:
    """Return whether a bound node is an aggregate without OVER, or the FILTER around one."""
    return is_aggregate(node.this if isinstance(node, exp.Filter) else node) and not is_windowed(node)


def is_key_aggregate(node: exp.Expr, own: Set[str]) -> bool:
    """Tell whether a node in a sub-query stands for a key (`group_by.GroupKey`) of the outer query that has some columns."""
    return is_group_aggregate(node) and set() < _names_in(node) <= own


def _aggregates_in(node: exp.Expr, *, enters_queries: bool) -> Iterator[exp.Expr]:
    nodes = node.walk(prune=lambda inner: is_group_aggregate(inner) or (isinstance(inner, exp.Query) and not enters_queries))
    return filter(is_group_aggregate, list(nodes))


def _names_in(node: exp.Expr) -> set[str]:
    return {found.name for found in node.find_all(exp.Column)}


def move_outer_aggregates(bound: exp.Expr, scope: QueryScope, new_name: Callable[[], str]) -> exp.Expr:
    """Replace the aggregates of outer queries in a bound expression by columns, and add them to those queries' scopes.

    Raises: GroupingError, if the clause that is being bound in an aggregate's query allows none, or if aggregates are nested.
    """
    for aggregate in _aggregates_in(bound, enters_queries=False):
        names = _names_in(aggregate)
        owner = next((each for each in scope.outwards() if not names.isdisjoint({*each.engine_names, *each.aggregates})), scope)
        if not names.isdisjoint(owner.aggregates):
            raise GroupingError("aggregate function calls cannot be nested")
        if owner.clause_without_aggregates is not None:
            raise GroupingError(f"aggregate functions are not allowed in {owner.clause_without_aggregates}")
        if owner is not scope:
            bound = _replaced_by_column(bound, aggregate, new_name(), owner.aggregates)
    return bound


def _replaced_by_column(root: exp.Expr, aggregate: exp.Expr, name: str, aggregates: dict[str, exp.Expr]) -> exp.Expr:
    value = column(name, type_of(aggregate), nullable=nullable_of(aggregate), ordinal=0)
    aggregate.replace(value)
    aggregates[name] = aggregate
    return value if root is aggregate else root


def lift_above_groups(body: exp.Select, scope: QueryScope, new_name: Callable[[], str], query_name: str) -> exp.Select:
    """Split a bound, grouped SELECT in two: a sub-query computes the keys and all aggregates, and the rest reads its columns."""
    aggregates = dict(scope.aggregates)
    grouped = exp.Select(**{name: body.args.pop(name, None) for name in ("from_", "joins", "where", "group")})
    for aggregate in _aggregates_in(body, enters_queries=True):
        if aggregate.parent_select is body or is_key_aggregate(aggregate, scope.engine_names):
            _replaced_by_column(body, aggregate, new_name(), aggregates)
    group = grouped.args.get("group")
    keys: Sequence[exp.Column] = [] if group is None else list(group.find_all(exp.Column))
    outputs = {key.name: key.copy() for key in keys} | aggregates
    grouped.set("expressions", [as_output(value, name) for name, value in outputs.items()])
    body.set("from_", exp.From(this=grouped.subquery(query_name, copy=False)))
    if (having := body.args.pop("having", None)) is not None:
        body.set("where", exp.Where(this=having.this))
    return body
