"""Keeps a query's conditions from the rows that a policy or a view hides, except for conditions that cannot raise an error.

    t, with a policy that has sub-queries   ─▶   (SELECT * FROM (SELECT * FROM t WHERE policy LIMIT barrier) WHERE other filters of t)

A barrier is a LIMIT that no query reaches.  The engine moves no condition below a LIMIT; the row executor's planner moves harmless ones.

Not here: policies without sub-queries, which stay among their table's filters (`row_security.guarded`).
"""

from sqlglot import exp

from dsdb.sql.bind.bound import conjunction, conjuncts_of, constant, constant_of, is_constant
from dsdb.sql.bind.queries.row_security import is_harmless
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.rewriting import is_effect
from dsdb.sql.types.sql_type import BIGINT

_ALL_ROWS = 2**61
"""A LIMIT that no query reaches, and that the engine accepts."""


def barrier() -> exp.Limit:
    """Make the clause for a barrier."""
    return exp.Limit(expression=constant(_ALL_ROWS, BIGINT))


def is_barrier(limit: exp.Expr | None) -> bool:
    """Tell whether the expression of a LIMIT is a barrier."""
    return limit is not None and is_constant(limit) and constant_of(limit) == _ALL_ROWS


def lift_policy_queries(state: QueryState, tree: exp.Expr) -> None:
    """Move the parts of policies that have sub-queries or await calls from their tables into a bound tree: leaves cannot run them."""
    moved = {source.input_name: found for source in state.sources if (found := _take_conditions(source)) is not None}
    waiting = [tree] if moved else []
    while waiting:
        for table in [table for table in waiting.pop().find_all(exp.Table) if table.name in moved]:
            below, above = (None if condition is None else condition.copy() for condition in moved[table.name])
            rows = _rows_where(state, table.copy(), below, barrier())
            table.replace(rows if above is None else _rows_where(state, rows, above, None))
            # The tables of the sub-queries may have such policies too.
            waiting += [] if below is None else [below]


def _take_conditions(source: BaseSource) -> tuple[exp.Expr | None, exp.Expr | None] | None:
    """Take the conditions with sub-queries from a table's policy, and the filters that must come after them; None if there are none."""
    parts = conjuncts_of(source.policy)
    with_queries = [part for part in parts if _needs_gateway(part)]
    if not with_queries:
        return None
    later = [condition for condition in source.filters if not is_harmless(condition)]
    source.policy = conjunction([part for part in parts if not _needs_gateway(part)])
    source.filters = list(filter(is_harmless, source.filters))
    return conjunction(with_queries), conjunction(later)


def _needs_gateway(condition: exp.Expr) -> bool:
    return any(isinstance(node, exp.Query) or is_effect(node) for node in condition.walk())


def _rows_where(state: QueryState, item: exp.Expr, condition: exp.Expr | None, limit: exp.Limit | None) -> exp.Expr:
    select = exp.Select(expressions=[exp.Star()], from_=exp.From(this=item), where=exp.Where(this=condition), limit=limit)
    return select.subquery(state.query_name(), copy=False)
