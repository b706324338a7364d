"""Plans for joins on skewed columns, whose lookups may find far more rows than their mean.

    SELECT … FROM tenants t, LATERAL (SELECT … FROM events WHERE tenant = t.id ORDER BY id DESC LIMIT 1) e

        for an average tenant     read its events by their index, and sort them
        for the largest tenant    read all events from the last one on, until one is of that tenant

The planner cannot see the values that a join will look up, so the first plan is for average ones.  If it uses up its budget, the plan for
the most common values gets a short trial before DuckDB scans the tables.

DuckDB suffers from such values too.  If both sides of a join have one, it makes all pairs of their rows, even for a small LIMIT.
These pairs raise the budget of the row executor.

Invariants:
- The second plan is made only when a run needs it.

Not here: running both plans (`dsdb.sql.execute.operators.duckdb_operators`).
"""

import math
from collections.abc import Sequence

from dsdb.sql.ir.properties import is_grouped
from dsdb.sql.ir.relational import Derived, Query, Select, TableInput
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Comparator, column_of, comparator_of, conjuncts_of
from dsdb.sql.plan.operators import Adaptive, LatePlan, Operator, Scan, walk_plan
from dsdb.sql.plan.tree.early_values import PlanPart, as_statement
from dsdb.sql.plan.tree.scalars import is_correlated
from dsdb.sql.plan.tree.scans import own_read
from dsdb.sql.plan.tree.scope import Scope
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.storage.datum import Datum


def plan_for_common_values(
    query: Query, first: Operator, results: tuple[ResultColumn, ...], scope: Scope, plan: PlanPart, values: Sequence[Datum]
) -> LatePlan | None:
    """Return the second plan for the row executor; None if the first one looks up no skewed column."""
    taken = [condition for each in walk_plan(first) if isinstance(each, Scan) for condition in each.access.taken]
    looked_up = column_names([each for each in taken if comparator_of(each) is Comparator.EQ and is_correlated(each)])
    if not any(map(scope.planning.common_share, looked_up)) or scope.has_volatile(query):
        return None
    whole, options = as_statement(query, scope, results, values)
    second = plan(whole, options._replace(expects_common_values=True))
    return second._replace(root=second.root.by_rows) if isinstance(second.root, Adaptive) else second


def common_pairs(select: Select, scope: Scope) -> float:
    """Return how many rows the joins of a SELECT make of the most common values of their keys, where several sides have one."""
    blocks, planning = _joining_blocks(select), scope.planning
    sources = [planning.sources[item.name] for block in blocks for item in block.items if isinstance(item, TableInput)]
    tables = {name: source for source in sources if source.is_stored and source.tree is None for name in source.positions}
    pairs = 0.0
    for names in _equal_columns(blocks):
        shares = {tables[name]: share for name in sorted(names & tables.keys()) if (share := planning.common_share(name))}
        if len(shares) > 1:
            pairs += math.prod([share * own_read(source, scope).plan.estimate.rows for source, share in shares.items()])
    return pairs


def _joining_blocks(select: Select) -> list[Select]:
    """Return a SELECT, and the queries in its FROM that give a row for each row of their own joins."""
    blocks = [select]
    for block in blocks:
        queries = [item.query for item in block.items if isinstance(item, Derived) and isinstance(item.query, Select)]
        blocks += [each for each in queries if not (each.is_distinct or each.counts or is_grouped(each))]
    return blocks


def _equal_columns(blocks: Sequence[Select]) -> list[set[str]]:
    """Return the sets of columns that conditions and outputs make equal."""
    conditions = [each for block in blocks for clause in (block.where, *[join.on for join in block.joins]) for each in conjuncts_of(clause)]
    links = [[*map(column_of, each.operands)] for each in conditions if comparator_of(each) is Comparator.EQ]
    links += [[name, column_of(value)] for block in blocks[1:] for name, value in block.outputs]
    found: list[set[str]] = []
    for one, other in links:
        if one is not None and other is not None:
            linked = [names for names in found if one in names or other in names]
            found = [*[names for names in found if names not in linked], {one, other}.union(*linked)]
    return found
