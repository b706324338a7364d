"""Plans the clauses of one SELECT for the row executor.

    FROM, WHERE ▸ Aggregate ▸ HAVING ▸ Window ▸ outputs that ORDER BY or DISTINCT need ▸ Sort ▸ Distinct ▸ Limit ▸ the other outputs

An index that has the order replaces the sort if that is cheaper, and gives min() and max() by its first row.  A vector index has the
order only roughly, so the rows up to the end of the LIMIT are sorted once more.

Invariants:
- Each output is evaluated once for a row, and only for rows within LIMIT unless they are sorted by it.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import conjuncts_of, constant, constant_of, is_constant, mark, type_of
from dsdb.sql.bind.queries.barriers import is_barrier
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate, is_key_aggregate
from dsdb.sql.bind.queries.row_security import is_harmless
from dsdb.sql.bind.rewriting import clause_of, column_names, from_items, is_volatile, own_nodes, rewritten, with_columns
from dsdb.sql.bind.scalars.calls import contains_aggregate
from dsdb.sql.plan.nearest_paths import as_approximate
from dsdb.sql.plan.operators import Append, Distinct, Estimate, Limit, Operator, Scan, Sort, walk
from dsdb.sql.plan.tree.groups import aggregated, blocking, windowed
from dsdb.sql.plan.tree.joins import plan_from
from dsdb.sql.plan.tree.scalars import filtered, plan_scalar, projected, with_scalars
from dsdb.sql.plan.tree.scope import ALL_ROWS, NoOrderError, Request, Scope
from dsdb.sql.types.sql_type import BIGINT, BOOL

LIMIT_DEFAULT = 20
"""Rows of a LIMIT whose value the planner cannot know."""


class Clauses:
    """The clauses of a SELECT that follow its rows or groups.  outputs: by name, without those of `*`."""

    def __init__(self, select: exp.Expr) -> None:
        self.outputs: dict[str, exp.Expr] = {each.alias: each.this for each in select.expressions if isinstance(each, exp.Alias)}
        self.is_star = select.is_star
        self.having = conjuncts_of(clause_of(select, "having"))
        self.order: list[exp.Expr] = list(select.args["order"].expressions) if select.args.get("order") else []
        distinct = select.args.get("distinct")
        self.is_distinct = distinct is not None
        self.distinct_on: list[exp.Expr] = list(distinct.args["on"].expressions) if distinct and distinct.args.get("on") else []
        self.limit, self.offset = clause_of(select, "limit"), clause_of(select, "offset")
        self.is_barrier = is_barrier(self.limit)
        """Whether conditions that may raise errors must stay outside."""
        self.limit = None if self.is_barrier else self.limit
        self.is_grouped = bool(select.args.get("group") or self.having) or any(map(contains_aggregate, self.scalars()))

    def scalars(self) -> list[exp.Expr]:
        """Return the expressions that are evaluated over the rows or groups."""
        return [*self.outputs.values(), *self.having, *self.order, *self.distinct_on]

    def written_order(self) -> tuple[exp.Expr, ...]:
        """Return ORDER BY with expressions in place of the names of outputs."""
        return tuple([with_columns(element, self.outputs) for element in self.order])


def plan_block(select: exp.Expr, scope: Scope, request: Request) -> Operator:
    """Plan a SELECT without WITH and locks.  Raises EngineOnlyError, NoOrderError."""
    clauses = Clauses(select)
    if request.is_derived and not clauses.is_distinct:
        used = scope.planning.used
        clauses.outputs = {name: value for name, value in clauses.outputs.items() if name in used or any(map(is_volatile, value.walk()))}
    has_windows = any(isinstance(node, exp.Window) for scalar in clauses.scalars() for node in own_nodes(scalar))
    pushed = [each for each in request.conditions if not has_windows and _may_push(each, select, clauses)]
    kept = [each for each in request.conditions if not any(each is other for other in pushed)]
    conditions = (*conjuncts_of(clause_of(select, "where")), *(with_columns(each, clauses.outputs) for each in pushed))
    if request.order:
        if has_windows or clauses.is_grouped or clauses.is_distinct or clauses.order or clauses.limit or clauses.offset:
            raise NoOrderError
        order = tuple([with_columns(element, clauses.outputs) for element in request.order])
        plan = finished(plan_from(select, scope, Request(conditions, order)), clauses, scope)
    elif clauses.is_grouped or has_windows:
        plan = _grouped(select, clauses, conditions, scope) if clauses.is_grouped else plan_from(select, scope, Request(conditions))
        plan = windowed(plan, _take(_is_own_window, clauses, scope), scope) if has_windows else plan
        plan = finished(plan, clauses, scope)
    else:
        plan = _ungrouped(select, clauses, conditions, scope, request.rows)
    return filtered(plan, kept, scope)


def _may_push(condition: exp.Expr, select: exp.Expr, clauses: Clauses) -> bool:
    """Tell whether a condition on the outputs can be tested on the rows of FROM instead."""
    group = select.args.get("group")
    has_plain_keys = group is not None and all(isinstance(element, exp.Column) for element in group.expressions)
    if clauses.limit or clauses.offset or clauses.distinct_on or (clauses.is_grouped and not has_plain_keys):
        return False
    if any(is_volatile(node) for value in clauses.outputs.values() for node in value.walk()):
        return False
    if clauses.is_barrier and not is_harmless(with_columns(condition, clauses.outputs)):
        return False
    values = [clauses.outputs[name] for name in sorted(column_names([condition])) if name in clauses.outputs]
    return not any(contains_aggregate(value) or value.find(exp.Query) for value in values)


def _ungrouped(select: exp.Expr, clauses: Clauses, conditions: tuple[exp.Expr, ...], scope: Scope, wanted: float) -> Operator:
    """Plan a SELECT with a sort, or with an index that has its order, whichever costs less."""
    rows = min(_rows_of(clauses.limit, scope, ALL_ROWS), wanted) + _rows_of(clauses.offset, scope, 0)
    source = plan_from(select, scope, Request(conditions, rows=ALL_ROWS if clauses.order else rows))
    plans = [finished(source, clauses, scope)]
    if clauses.order and not source.estimate.is_single:
        with suppress(NoOrderError):
            plans.append(_by_index(select, clauses, Request(conditions, clauses.written_order(), rows), scope))
    return min(plans, key=lambda plan: plan.estimate.cost_of_first(wanted))


def _by_index(select: exp.Expr, clauses: Clauses, request: Request, scope: Scope) -> Operator:
    """Plan a SELECT whose rows come from an index in the order of a request.  Raises NoOrderError."""
    counts = [count for count in (clauses.limit, clauses.offset) if count is not None]
    has_fixed_limit = clauses.limit is not None and not any(is_volatile(node) for count in counts for node in count.walk())
    if not (scope.planning.options.may_approximate and has_fixed_limit and len(request.order) == 1 and not clauses.is_distinct):
        return finished(plan_from(select, scope, request), clauses, scope, is_sorted=True)
    source = plan_from(select, scope, request._replace(order=(as_approximate(request.order[0]),)))
    if not any(isinstance(each, Scan) and each.nearest is not None for each in walk(source)):
        return finished(source, clauses, scope, is_sorted=True)
    first = limited(source, clauses.limit, clauses.offset, scope)
    return finished(msgspec.structs.replace(first, gives_skipped=True, estimate=first.estimate._replace(is_single=False)), clauses, scope)


def finished(source: Operator, clauses: Clauses, scope: Scope, *, is_sorted: bool = False) -> Operator:
    """Add ORDER BY, DISTINCT, LIMIT and the outputs to the rows or groups of a SELECT."""
    planning, outputs = scope.planning, clauses.outputs
    keys = clauses.distinct_on or ([planning.column(name) for name in outputs] if clauses.is_distinct else [])
    order = [] if is_sorted or source.estimate.is_single else clauses.order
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
    if clauses.limit is not None or clauses.offset is not None:
        plan = limited(plan, clauses.limit, clauses.offset, scope)
    return projected(plan, list(outputs.items()), scope, keeps_source=clauses.is_star)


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
    number, values = count.meta.get("parameter", 0), scope.planning.options.values
    is_given = 0 < number <= min(scope.planning.parameter_count, len(values))
    value = constant_of(count) if is_constant(count) else values[number - 1] if is_given else LIMIT_DEFAULT
    return max(value, 0) if isinstance(value, int) else absent


def _grouped(select: exp.Expr, clauses: Clauses, conditions: tuple[exp.Expr, ...], scope: Scope) -> Operator:
    """Plan the groups that satisfy HAVING, and replace the aggregates in the clauses by their columns."""
    own = {name for item in from_items(select) for name in scope.planning.names_of(item)}

    def is_ours(node: exp.Expr, is_nested: bool) -> bool:
        return is_key_aggregate(node, own) if is_nested else is_group_aggregate(node)

    group, aggregates = select.args.get("group"), _take(is_ours, clauses, scope)
    source = plan_from(select, scope, Request(conditions))
    if group is None and not source.estimate.is_single:
        with suppress(NoOrderError):
            firsts = _first_rows(select, list(aggregates.values()), conditions, scope)
            source = min(source, firsts, key=lambda plan: plan.estimate.cost)
    return filtered(aggregated(source, group, aggregates, scope), clauses.having, scope)


def _is_own_window(node: exp.Expr, is_nested: bool) -> bool:
    return isinstance(node, exp.Window) and not is_nested


def _take(is_taken: Callable[[exp.Expr, bool], bool], clauses: Clauses, scope: Scope) -> dict[str, exp.Expr]:
    """Replace the aggregates or window functions in the clauses by new columns.  Return them by the names of these.

    is_taken: gets a node, and whether it stands in a sub-query.
    """
    calls: dict[str, exp.Expr] = {}

    def replace(node: exp.Expr, is_nested: bool = False) -> exp.Expr | None:
        if isinstance(node, exp.Query) and not is_nested:
            return rewritten(node, partial(replace, is_nested=True))
        if not is_taken(node, is_nested):
            return None
        is_shared = not any(map(is_volatile, node.walk()))
        name = next((name for name, known in calls.items() if is_shared and is_same(known, node)), None)
        name = name or scope.planning.new_column(type_of(node)).name
        calls[name] = node
        return scope.planning.column(name)

    clauses.outputs = {name: rewritten(value, replace) for name, value in clauses.outputs.items()}
    for nodes in (clauses.having, clauses.order, clauses.distinct_on):
        nodes[:] = [rewritten(node, replace) for node in nodes]
    return calls


def _first_rows(select: exp.Expr, aggregates: Sequence[exp.Expr], conditions: tuple[exp.Expr, ...], scope: Scope) -> Operator:
    """Plan the few rows of a table among which all its minimums and maximums are.  Raises NoOrderError."""
    if len(from_items(select)) != 1 or not aggregates or any(is_volatile(node) for node in select.walk()):
        raise NoOrderError
    if not all(call.name in ("min", "max") and isinstance(call.expressions[0], exp.Column) for call in aggregates):
        raise NoOrderError
    outputs = [(name, scope.planning.column(name)) for name in sorted(column_names(aggregates))]
    firsts = []
    for call in aggregates:
        value, is_max = call.expressions[0], call.name == "max"
        is_null = mark(exp.Is(this=value.copy(), expression=exp.Null()), BOOL)
        order = exp.Ordered(this=value.copy(), desc=is_max, nulls_first=is_max)
        rows = plan_from(select, scope, Request((*conditions, mark(exp.Not(this=is_null), BOOL)), (order,)))
        firsts.append(projected(limited(rows, constant(1, BIGINT), None, scope), outputs, scope))
    cost = sum(first.estimate.cost for first in firsts)
    return Append(columns=firsts[0].columns, estimate=Estimate(len(firsts), cost, cost), sources=tuple(firsts))
