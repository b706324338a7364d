"""Plans the last clauses of a SELECT over its rows or groups: ORDER BY, DISTINCT, LIMIT and the outputs."""

from collections.abc import Sequence
from typing import Any

from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import has_effects, has_volatile, is_same
from dsdb.sql.ir.relational import Select
from dsdb.sql.ir.rewriting import column_names, with_columns, written_order
from dsdb.sql.ir.scalars import ColumnRef, Constant, Scalar, SortKey, sorted_values, with_sorted_values
from dsdb.sql.plan.assumptions import is_variable
from dsdb.sql.plan.estimates.selectivity import ALIKE_RATIO, FEW_ROWS
from dsdb.sql.plan.operators import Distinct, Estimate, Limit, Operator, Sort
from dsdb.sql.plan.tree.scalars import plan_scalar, projected, with_scalars
from dsdb.sql.plan.tree.scope import ALL_ROWS, Scope

LIMIT_DEFAULT = 20
"""Rows of a LIMIT whose value the planner cannot know."""
SORT_COST = 0.2
"""Cost of sorting or grouping a row."""


def finished(source: Operator, select: Select, scope: Scope, given: Sequence[SortKey] = ()) -> Operator:
    """Add these clauses to a plan.  given: the order of its rows, without names of outputs."""
    planning, outputs = scope.planning, dict(select.outputs)
    keys: Sequence[Scalar] = select.distinct_on or ([planning.column(name) for name in outputs] if select.is_distinct else [])
    written = written_order(select) if given else ()
    presorted = sorted_count(written, given)
    order = () if presorted == len(select.order) or source.estimate.is_single else select.order
    named = column_names([*keys, *sorted_values(order)])
    early = [(name, value) for name, value in outputs.items() if name in named and not isinstance(value, ColumnRef)]
    plan = projected(source, early, scope, keeps_source=True)
    outputs = outputs | {name: planning.column(name) for name, _ in early}
    renamed = {name: value for name, value in outputs.items() if isinstance(value, ColumnRef)}
    if order:
        planned = with_sorted_values(order, lambda value: plan_scalar(with_columns(value, renamed), plan.columns, scope))
        estimate = blocking(with_scalars(plan.estimate, sorted_values(planned)), written[:presorted], scope)
        plan = Sort(columns=plan.columns, estimate=estimate, source=plan, order=planned, presorted=presorted)
    if keys:
        plan = distinct(plan, [with_columns(key, renamed) for key in keys], scope)
    if select.counts:
        if calls_for_skipped(select):
            return limited(projected(plan, list(outputs.items()), scope, keeps_source=select.is_star), select.limit, select.offset, scope)
        plan = limited(plan, select.limit, select.offset, scope)
    return projected(plan, list(outputs.items()), scope, keeps_source=select.is_star)


def calls_for_skipped(select: Select) -> bool:
    """Tell whether a SELECT must compute its outputs for the rows that OFFSET skips, because of their effects."""
    return select.offset is not None and any(has_volatile(value) and has_effects(value) for value in select.values)


def sorted_count(wanted: Sequence[SortKey], given: Sequence[SortKey]) -> int:
    """Return how many of the first elements of two orders are the same."""
    count = 0
    for ours, theirs in zip(wanted, given):
        if ours.direction != theirs.direction or has_volatile(ours.value) or not is_same(ours.value, theirs.value, may_miss=True):
            break
        count += 1
    return count


def blocking(source: Estimate, given: Sequence[SortKey], scope: Scope) -> Estimate:
    """Estimate an operator that needs all rows before it gives the first, or all that are equal in a given order."""
    cost = source.cost + source.rows * SORT_COST
    runs = scope.planning.groups(sorted_values(given), source.rows) if given else 1.0
    return Estimate(source.rows, cost, source.startup + (cost - source.startup) / max(runs, 1.0), source.is_single)


def distinct(source: Operator, keys: Sequence[Scalar], scope: Scope) -> Operator:
    """Return the first of the rows of a plan that have equal keys."""
    planned = tuple([plan_scalar(key, source.columns, scope) for key in keys])
    estimate = with_scalars(source.estimate, planned)._replace(rows=scope.planning.groups(keys, source.estimate.rows))
    return Distinct(columns=source.columns, estimate=estimate, source=source, keys=planned)


def limited(source: Operator, limit: Scalar | None, offset: Scalar | None, scope: Scope) -> Limit:
    """Return some rows of a plan."""
    rows, skipped, of_source = rows_of(limit, scope, ALL_ROWS), rows_of(offset, scope, 0), source.estimate
    is_single = of_source.is_single or (isinstance(limit, Constant) and rows <= 1)
    estimate = Estimate(
        min(max(rows, 1.0), of_source.rows), of_source.cost_of_first(rows + skipped), of_source.cost_of_first(skipped), is_single
    )
    limit, offset = (None if count is None else plan_scalar(count, (), scope) for count in (limit, offset))
    return Limit(columns=source.columns, estimate=estimate, source=source, limit=limit, offset=offset)


def rows_of(count: Scalar | None, scope: Scope, absent: float) -> float:
    """Return the value of LIMIT or OFFSET in this run.  Assume that it is about the same in others."""
    assumptions = scope.planning.assumptions
    if count is None or not assumptions.knows(count):
        return absent if count is None else LIMIT_DEFAULT
    if id(count) not in scope.planning.counts:
        compiled: Any = compile_scalar(count, {})

        def measure(parameters: Sequence[object]) -> float:
            return absent if (value := compiled((), parameters)) is None else float(max(value, 0))

        found = assumptions.observe(measure, _are_alike) if is_variable(count) else assumptions.peek(measure)
        scope.planning.counts[id(count)] = (count, absent if found is None else found)
    return scope.planning.counts[id(count)][1]


def _are_alike(one: float, other: float) -> bool:
    return max(one, other) <= max(min(one, other), FEW_ROWS) * ALIKE_RATIO
