"""Rewrites the sub-queries of a new policy to uncorrelated ones, where that is possible.

    EXISTS (SELECT FROM members m WHERE m.tenant = docs.tenant AND m.name = current_user)
                        ─▶   tenant IN (SELECT m.tenant FROM members m WHERE m.name = current_user)

Such a query runs once for a statement, and released nodes can bind it.  The others name the row as `catalog.policies.POLICY_ROW`.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.query import bind_query
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import Environment
from dsdb.sql.bind.queries.whole_query import query_state
from dsdb.sql.errors import UndefinedColumnError, UndefinedTableError
from dsdb.sql.ir.properties import group_aggregates, is_set_call, is_window_call
from dsdb.sql.ir.relational import Query, Select, own_nodes
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import ColumnRef, Scalar
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sqlglot_copy import exp

_REWRITTEN = frozenset({"kind", "expressions", "from_", "joins", "where", "distinct"})
"""Clauses of sub-queries that can do without columns of the policy's table."""


def independent_condition(condition: exp.Expr, scope: QueryScope, binder: StatementBinder) -> exp.Expr:
    """Copy a policy's condition, and rewrite its correlated sub-queries.  Raises SqlErrors about the sub-queries.

    scope: the columns of the policy's table.
    """
    tree: exp.Expr = exp.paren(condition)
    for place in list(_query_places(tree)):
        if isinstance(place, exp.Exists) and isinstance(place.this, exp.Select) and not place.this.expressions:
            place.this.set("expressions", [exp.Literal.number(1)])
        if not _is_bound(_query_of(place), binder):
            # This raises the errors for undefined names.
            _bind(_query_of(place), binder, Environment(parent=scope))
            if (independent := _independent(place, scope, binder)) is not None:
                place.replace(independent)
    return tree


def _is_below_connectors(place: exp.Expr) -> bool:
    """Tell whether a condition treats NULL like false at this place: only AND and OR are above it."""
    node = place.parent
    while isinstance(node, exp.And | exp.Or | exp.Paren):
        node = node.parent
    return node is None


def _query_places(tree: exp.Expr) -> Iterator[exp.Expr]:
    """Yield the expressions with the outermost sub-queries: IN, EXISTS, or the query itself."""
    for node in tree.dfs(prune=_is_place):
        if _is_place(node):
            yield node


def _is_place(node: exp.Expr) -> bool:
    return isinstance(node, exp.Query | exp.Exists) or (isinstance(node, exp.In) and node.args.get("query") is not None)


def _query_of(place: exp.Expr) -> exp.Expr:
    """Return the sub-query of such an expression."""
    found: exp.Expr = place.args["query"] if isinstance(place, exp.In) else place.this if isinstance(place, exp.Exists) else place
    return found


def _bind(query: exp.Expr, binder: StatementBinder, environment: Environment) -> Query:
    context = binder.context.within("this clause")
    context.access = None
    state = query_state(binder.catalog, binder.database.database_id, context)
    return bind_query(state, copy_of(query), environment).tree


def _is_bound(query: exp.Expr, binder: StatementBinder) -> bool:
    """Tell whether a query finds all its names in its own tables.  Raises its other errors."""
    try:
        _bind(query, binder, Environment())
    except UndefinedColumnError, UndefinedTableError:
        return False
    return True


class _SubQuery(NamedTuple):
    """A parsed sub-query of a policy.  scope: the row of the policy's table."""

    query: exp.Select
    scope: QueryScope
    binder: StatementBinder

    def selecting(self, *outputs: exp.Expr) -> exp.Select:
        """Return a copy with other outputs, and without WHERE and DISTINCT."""
        rows = copy_of(self.query)
        for name, clause in (("where", None), ("distinct", None), ("expressions", [copy_of(output) for output in outputs])):
            rows.set(name, clause)
        return rows

    def is_own(self, expression: exp.Expr) -> bool:
        """Tell whether an expression needs only the sub-query's own tables."""
        return _is_bound(self.selecting(expression), self.binder)

    def bound(self, *outputs: exp.Expr) -> Select:
        """Bind some outputs, which may use the row too."""
        select = _bind(self.selecting(*outputs), self.binder, Environment(parent=self.scope))
        assert isinstance(select, Select), select
        return select


class _Correlation(NamedTuple):
    """The WHERE of a sub-query as `inner = outer`, where only `outer` uses the row, and the conditions that do not use it."""

    inner: exp.Expr
    outer: exp.Expr
    own: list[exp.Expr]


def _independent(place: exp.Expr, scope: QueryScope, binder: StatementBinder) -> exp.Expr | None:
    """Turn EXISTS or IN that is correlated by one equality into an uncorrelated IN; None for others.

    An IN may be NULL where the condition was false, which makes no difference below AND and OR.
    """
    query = _query_of(place).unnest()
    clauses = {name for name, value in query.args.items() if value}
    if not isinstance(place, exp.Exists | exp.In) or not isinstance(query, exp.Select):
        return None
    if not clauses <= _REWRITTEN or "where" not in clauses:
        return None
    rows = _SubQuery(query, scope, binder)
    outputs = rows.bound(*query.expressions)
    if sum(map(is_set_call, nodes_in(outputs))) > sum(map(is_set_call, nodes_in(rows.bound(exp.Null())))):
        return None
    if group_aggregates(*outputs.values):
        # An aggregate without GROUP BY returns a row, whatever the condition is.
        return exp.true() if isinstance(place, exp.Exists) else None
    has_keys = "distinct" in clauses and query.args["distinct"].args.get("on") is not None
    if isinstance(place, exp.In) and (has_keys or _has_window(outputs.values)):
        return None
    correlation = _correlation_of(rows)
    return None if correlation is None else _uncorrelated_in(place, rows, correlation)


def _correlation_of(rows: _SubQuery) -> _Correlation | None:
    """Split the WHERE of a sub-query; None unless exactly one equality ties it to the row."""
    own, ties = list[exp.Expr](), list[exp.Expr]()
    for condition in _conjuncts(rows.query.args["where"].this):
        (own if rows.is_own(condition) else ties).append(condition)
    if len(ties) != 1 or not isinstance(ties[0], exp.EQ):
        return None
    inner, outer = ties[0].this, ties[0].expression
    if not rows.is_own(inner):
        inner, outer = outer, inner
    if not rows.is_own(inner) or not _uses_only(rows.bound(outer).values[0], rows.scope):
        return None
    return _Correlation(inner, outer, own)


def _uncorrelated_in(place: exp.Expr, rows: _SubQuery, correlation: _Correlation) -> exp.Expr | None:
    """Return `outer IN (SELECT inner …)` for an EXISTS or IN; None if that would not mean the same."""
    inner, outer, own = correlation
    is_exact = not _is_below_connectors(place)
    if is_exact:
        own.append(exp.Is(this=copy_of(inner), expression=exp.Null(), negate=True))
    if isinstance(place, exp.In):
        if is_exact or find(place.this, exp.Column) is not None:
            return None
        own.append(exp.EQ(this=copy_of(rows.query.expressions[0].unalias()), expression=copy_of(place.this)))
    values = rows.selecting(inner)
    values.set("where", exp.Where(this=exp.and_(*own)) if own else None)
    found = exp.In(this=copy_of(outer), query=exp.Subquery(this=values))
    return exp.Anonymous(this="coalesce", expressions=[found, exp.false()]) if is_exact else found


def _has_window(values: Sequence[Scalar]) -> bool:
    """Tell whether some bound values have a call with OVER, also in a sub-query."""
    return any(is_window_call(node) for value in values for node in nodes_in(value))


def _uses_only(value: Scalar, scope: QueryScope) -> bool:
    """Tell whether a bound value has no other columns than those of a scope, apart from its sub-queries."""
    return all(node.name in scope.duckdb_names for node in own_nodes(value) if isinstance(node, ColumnRef))


def _conjuncts(condition: exp.Expr) -> list[exp.Expr]:
    condition = condition.unnest()
    if isinstance(condition, exp.And):
        return [*_conjuncts(condition.this), *_conjuncts(condition.expression)]
    return [condition]
