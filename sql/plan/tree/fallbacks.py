"""Further plans for the row executor, for runs in which an assumption of the first plan fails.  They are tried before DuckDB.

The first plan expects a join to look up average values, because the planner cannot see them.

    SELECT … FROM tenants t, LATERAL (SELECT … FROM events WHERE tenant = t.id ORDER BY id DESC LIMIT 1) e

        for an average tenant     read its events by their index, and sort them
        for the largest tenant    read all events from the last one on, until one is of that tenant

It also expects the rows that pass the conditions to be spread evenly over any order.

    SELECT … FROM events WHERE at > now() - interval '1 hour' ORDER BY id LIMIT 1

        if they are               read the events by id, until one is so young
        if they all come last     read the young events by their index, and sort them

Invariants:
- These plans are made only when a run needs them.

Not here: running them (`dsdb.sql.execute.operators.duckdb_operators`).
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from dsdb.sql.ir.relational import Query
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Comparator, comparator_of
from dsdb.sql.plan.operators import Adaptive, Fallback, LatePlan, Scan, walk_plan
from dsdb.sql.plan.tree.early_values import PlanPart, as_statement
from dsdb.sql.plan.tree.scalars import is_correlated
from dsdb.sql.plan.tree.scope import Scope
from dsdb.storage.datum import Datum


def fallbacks_of(query: Query, first: Adaptive, scope: Scope, plan: PlanPart) -> list[Fallback]:
    """Return the fallbacks that may be cheaper than a query's first plan."""

    def planned(values: Sequence[Datum], **changed: Any) -> LatePlan:
        whole, options = as_statement(query, scope, first.in_duckdb.results, values)
        made = plan(whole, options._replace(**changed))
        return made._replace(root=made.root.by_rows) if isinstance(made.root, Adaptive) else made

    found = []
    if 0 < scope.planning.unordered_cost <= first.budget:
        found.append(Fallback("without an early stop", partial(planned, may_stop_early=False)))
    if _looks_up_skewed_column(first, scope):
        found.append(Fallback("for the most common values", partial(planned, expects_common_values=True)))
    return [] if scope.has_volatile(query) else found


def _looks_up_skewed_column(first: Adaptive, scope: Scope) -> bool:
    taken = [condition for each in walk_plan(first.by_rows) if isinstance(each, Scan) for condition in each.access.taken]
    looked_up = column_names([each for each in taken if comparator_of(each) is Comparator.EQ and is_correlated(each)])
    return any(map(scope.planning.common_share, looked_up))
