"""Plans the clauses of one SELECT for the row executor.

    FROM, WHERE ▸ Aggregate ▸ HAVING ▸ Window ▸ outputs that ORDER BY or DISTINCT need ▸ Sort ▸ Distinct ▸ Limit ▸ the other outputs

An index that has the order replaces the sort if that is cheaper, and gives min() and max() by its first row.  A vector index has the
order only roughly, so the rows up to the end of the LIMIT are sorted once more.

Invariants:
- Each output is evaluated once for a row, and only for rows within LIMIT unless they are sorted by it.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import conjuncts_of, constant, constant_of, is_constant, mark, parameter_of, type_of
from dsdb.sql.bind.queries.barriers import is_barrier
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate, is_grouped, is_key_aggregate
from dsdb.sql.bind.queries.row_security import is_harmless
from dsdb.sql.bind.relational import Select
from dsdb.sql.bind.rewriting import (
    column_names,
    has_query,
    has_volatile,
    has_window,
    rewritten_by_level,
    with_columns,
    written_order,
)
from dsdb.sql.bind.scalars.calls import contains_aggregate
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.access.nearest_paths import as_approximate
from dsdb.sql.plan.operators import Append, Distinct, Estimate, Limit, Operator, Scan, Sort, walk_plan
from dsdb.sql.plan.tree.groups import aggregated, blocking, windowed
from dsdb.sql.plan.tree.joins import plan_from
from dsdb.sql.plan.tree.scalars import filtered, plan_scalar, projected, with_scalars
from dsdb.sql.plan.tree.scope import ALL_ROWS, NoOrderError, Request, Scope
from dsdb.sql.types.sql_type import BIGINT, BOOL

LIMIT_DEFAULT = 20
"""Rows of a LIMIT whose value the planner cannot know."""


def plan_block(select: Select, scope: Scope, request: Request) -> Operator:
    """Plan a SELECT without WITH and locks.  Raises EngineOnlyError, NoOrderError."""
    has_groups = is_grouped(select)
    if request.is_derived and not select.is_distinct:
        select = replace(
            select, outputs=tuple([each for each in select.outputs if each.name in scope.planning.used or has_volatile(each.value)])
        )
    outputs, has_windows = dict(select.outputs), has_window(select.results)
    has_plain_keys = bool(select.group) and all(isinstance(element, exp.Column) for element in select.group)
    pushed = [each for each in request.conditions if not has_windows and (has_plain_keys or not has_groups) and _may_push(each, select)]
    kept = [each for each in request.conditions if not any(each is other for other in pushed)]
    conditions = (*conjuncts_of(select.where), *(with_columns(each, outputs) for each in pushed))
    select = replace(select, limit=None) if is_barrier(select.limit) else select
    if request.order:
        if has_windows or has_groups or select.is_distinct or select.order or select.counts:
            raise NoOrderError
        order = tuple([with_columns(element, outputs) for element in request.order])
        plan = finished(plan_from(select, scope, Request(conditions, order)), select, scope)
    elif has_groups or has_windows:
        select, plan = _grouped(select, conditions, scope) if has_groups else (select, plan_from(select, scope, Request(conditions)))
        if has_windows:
            select, windows = _take(_is_own_window, select, scope)
            plan = windowed(plan, windows, scope)
        plan = finished(plan, select, scope)
    else:
        plan = _ungrouped(select, conditions, scope, request.rows)
    return filtered(plan, kept, scope)


def _may_push(condition: exp.Expr, select: Select) -> bool:
    """Tell whether a condition on the outputs can be tested on the rows of FROM instead."""
    outputs = dict(select.outputs)
    if select.offset or select.distinct_on or any(map(has_volatile, select.values)):
        return False
    if select.limit and not (is_barrier(select.limit) and is_harmless(with_columns(condition, outputs))):
        return False
    return not any(contains_aggregate(outputs[name]) or has_query(outputs[name]) for name in column_names([condition]) if name in outputs)


def _ungrouped(select: Select, conditions: tuple[exp.Expr, ...], scope: Scope, wanted: float) -> Operator:
    """Plan a SELECT with a sort, or with an index that has its order, whichever costs less."""
    rows = min(_rows_of(select.limit, scope, ALL_ROWS), wanted) + _rows_of(select.offset, scope, 0)
    source = plan_from(select, scope, Request(conditions, rows=ALL_ROWS if select.order else rows))
    plans = [finished(source, select, scope)]
    if select.order and not source.estimate.is_single:
        with suppress(NoOrderError):
            plans.append(_by_index(select, Request(conditions, written_order(select), rows), scope))
    return min(plans, key=lambda plan: plan.estimate.cost_of_first(wanted))


def _by_index(select: Select, request: Request, scope: Scope) -> Operator:
    """Plan a SELECT whose rows come from an index in the order of a request.  Raises NoOrderError."""
    has_fixed_limit = select.limit is not None and not any(map(has_volatile, select.counts))
    if not (scope.planning.options.may_approximate and has_fixed_limit and len(request.order) == 1 and not select.is_distinct):
        return finished(plan_from(select, scope, request), select, scope, is_sorted=True)
    source = plan_from(select, scope, request._replace(order=(as_approximate(request.order[0]),)))
    if not any(isinstance(each, Scan) and each.nearest is not None for each in walk_plan(source)):
        return finished(source, select, scope, is_sorted=True)
    first = limited(source, select.limit, select.offset, scope)
    return finished(msgspec.structs.replace(first, gives_skipped=True, estimate=first.estimate._replace(is_single=False)), select, scope)


def finished(source: Operator, select: Select, scope: Scope, *, is_sorted: bool = False) -> Operator:
    """Add ORDER BY, DISTINCT, LIMIT and the outputs to the rows or groups of a SELECT."""
    planning, outputs = scope.planning, dict(select.outputs)
    keys = select.distinct_on or ([planning.column(name) for name in outputs] if select.is_distinct else [])
    order = () if is_sorted or source.estimate.is_single else select.order
    named = column_names([*keys, *order])
    early = [(name, value) for name, value in outputs.items() if name in named and not isinstance(value, exp.Column)]
    plan = projected(source, early, scope, keeps_source=True)
    outputs = outputs | {name: planning.column(name) for name, _ in early}
    renamed = {name: value for name, value in outputs.items() if isinstance(value, exp.Column)}
    if order:
        planned = tuple([plan_scalar(with_columns(element, renamed), plan.columns, scope) for element in order])
        plan = Sort(columns=plan.columns, estimate=blocking(with_scalars(plan.estimate, planned)), source=plan, order=planned)
    if keys:
        plan = distinct(plan, [with_columns(key, renamed) for key in keys], scope)
    if select.counts:
        plan = limited(plan, select.limit, select.offset, scope)
    return projected(plan, list(outputs.items()), scope, keeps_source=select.is_star)


def distinct(source: Operator, keys: Sequence[exp.Expr], scope: Scope) -> Operator:
    """Return the first of the rows of a plan that have equal keys."""
    planned = tuple([plan_scalar(key, source.columns, scope) for key in keys])
    return Distinct(columns=source.columns, estimate=with_scalars(source.estimate, planned), source=source, keys=planned)


def limited(source: Operator, limit: exp.Expr | None, offset: exp.Expr | None, scope: Scope) -> Limit:
    """Return some rows of a plan."""
    rows, skipped, of_source = _rows_of(limit, scope, ALL_ROWS), _rows_of(offset, scope, 0), source.estimate
    is_single = of_source.is_single or (limit is not None and is_constant(limit) and rows <= 1)
    estimate = Estimate(max(min(rows, of_source.rows), 1.0), of_source.cost_of_first(rows + skipped), of_source.startup, is_single)
    limit, offset = (None if count is None else plan_scalar(count, (), scope) for count in (limit, offset))
    return Limit(columns=source.columns, estimate=estimate, source=source, limit=limit, offset=offset)


def _rows_of(count: exp.Expr | None, scope: Scope, absent: float) -> float:
    """Guess the value of LIMIT or OFFSET, by the first run if it is a parameter."""
    while isinstance(count, exp.Cast) and not is_constant(count):
        count = count.this
    if count is None:
        return absent
    number, values = (parameter_of(count) or 0), scope.planning.options.values
    is_given = 0 < number <= min(scope.planning.parameter_count, len(values))
    value = constant_of(count) if is_constant(count) else values[number - 1] if is_given else LIMIT_DEFAULT
    return max(value, 0) if isinstance(value, int) else absent


def _grouped(select: Select, conditions: tuple[exp.Expr, ...], scope: Scope) -> tuple[Select, Operator]:
    """Return a SELECT with columns in place of its aggregates, and the plan of the groups that satisfy HAVING."""
    own = set(select.item_columns)

    def is_ours(node: exp.Expr, is_nested: bool) -> bool:
        return is_key_aggregate(node, own) if is_nested else is_group_aggregate(node)

    above, aggregates = _take(is_ours, select, scope)
    source = plan_from(select, scope, Request(conditions))
    if not select.group and not source.estimate.is_single:
        with suppress(NoOrderError):
            firsts = _first_rows(select, list(aggregates.values()), conditions, scope)
            source = min(source, firsts, key=lambda plan: plan.estimate.cost)
    return above, filtered(aggregated(source, select.group, aggregates, scope), conjuncts_of(above.having), scope)


def _is_own_window(node: exp.Expr, is_nested: bool) -> bool:
    return isinstance(node, exp.Window) and not is_nested


def _take(is_taken: Callable[[exp.Expr, bool], bool], select: Select, scope: Scope) -> tuple[Select, dict[str, exp.Expr]]:
    """Replace the aggregates or window functions of a SELECT by new columns.  Also return them, by the names of these.

    is_taken: gets a node, and whether it stands in a sub-query.
    """
    calls: dict[str, exp.Expr] = {}

    def taken(node: exp.Expr, is_nested: bool) -> exp.Expr | None:
        if not is_taken(node, is_nested):
            return None
        is_shared = not has_volatile(node)
        name = next((name for name, known in calls.items() if is_shared and is_same(known, node)), None)
        name = name or scope.planning.new_column(type_of(node)).name
        calls[name] = node
        return scope.planning.column(name)

    return select.with_results(lambda value: rewritten_by_level(value, taken)), calls


def _first_rows(select: Select, aggregates: Sequence[exp.Expr], conditions: tuple[exp.Expr, ...], scope: Scope) -> Operator:
    """Plan the few rows of a table among which all its minimums and maximums are.  Raises NoOrderError."""
    if len(select.items) != 1 or not aggregates or has_volatile(select):
        raise NoOrderError
    if not all(call.name in ("min", "max") and isinstance(call.expressions[0], exp.Column) for call in aggregates):
        raise NoOrderError
    outputs = [(name, scope.planning.column(name)) for name in sorted(column_names(aggregates))]
    firsts = []
    for call in aggregates:
        value, is_max = call.expressions[0], call.name == "max"
        is_null = mark(exp.Is(this=copy_of(value), expression=exp.Null()), BOOL)
        order = exp.Ordered(this=copy_of(value), desc=is_max, nulls_first=is_max)
        rows = plan_from(select, scope, Request((*conditions, mark(exp.Not(this=is_null), BOOL)), (order,)))
        firsts.append(projected(limited(rows, constant(1, BIGINT), None, scope), outputs, scope))
    cost = sum(first.estimate.cost for first in firsts)
    return Append(columns=firsts[0].columns, estimate=Estimate(len(firsts), cost, cost), sources=tuple(firsts))
