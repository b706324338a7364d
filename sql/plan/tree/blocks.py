"""Plans the clauses of one SELECT for the row executor.

    FROM, WHERE ▸ Aggregate ▸ HAVING ▸ Window ▸ outputs that ORDER BY or DISTINCT need ▸ Sort ▸ Distinct ▸ Limit ▸ the other outputs

Groups, windows and the sort each need all rows, unless these come in the order of some first keys.  So the planner also asks FROM for the
longest such order, and takes the cheaper plan.  An index also gives min() and max() by its first row.  A vector index has its order only
roughly, so the rows up to the end of the LIMIT are sorted once more.

Invariants:
- Each output is evaluated once for a row, and only for rows within LIMIT unless they are sorted by it.  Outputs with effects are
  also evaluated for the rows that OFFSET skips, as in PostgreSQL.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.outer_aggregates import is_key_aggregate
from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.bind.scalars.database_order import before_ordering
from dsdb.sql.ir.properties import has_volatile, is_group_aggregate, is_grouped, is_harmless, is_same, is_window_call, window_calls
from dsdb.sql.ir.relational import Output, Select, TableInput, group_keys, replace
from dsdb.sql.ir.rewriting import column_names, rewritten_by_level, with_columns, written_order
from dsdb.sql.ir.scalars import (
    AggregateCall,
    ColumnRef,
    Comparator,
    Constant,
    Scalar,
    SortKey,
    column,
    column_of,
    comparator_of,
    comparison,
    conjunction,
    conjuncts_of,
    constant,
    negated,
    null_test,
    sorted_values,
    with_sorted_values,
)
from dsdb.sql.plan.access.nearest_paths import as_approximate
from dsdb.sql.plan.operators import DuckdbWork, JoinKind, Operator, Scan, walk_plan
from dsdb.sql.plan.rewrites.filters import condition_below
from dsdb.sql.plan.tree.duckdb_parts import cheaper_executor
from dsdb.sql.plan.tree.joins import From, nested_loop, plan_from
from dsdb.sql.plan.tree.results import calls_for_skipped, finished, limited, rows_of, sorted_count
from dsdb.sql.plan.tree.scalars import appended, filtered, materialised, projected
from dsdb.sql.plan.tree.scans import key_columns
from dsdb.sql.plan.tree.scope import ALL_ROWS, WHOLE, NoOrderError, Order, Request, Scope
from dsdb.sql.types.sql_type import BIGINT

with deferrable_imports():
    from dsdb.sql.plan.tree.groups import aggregated, over_of, windowed

SHORTER_ORDER_COST_MIN = 100.0
"""If a plan that has found an order costs less, the planner tries no shorter order."""
SHORTER_ORDER_GAIN = 1.5
"""A shorter order must be so many times cheaper.  Its plan reads all rows that tie, or all rows up to a match, and these may be many."""
LATE_FETCH_COST_MIN = 400.0
"""The planner does not try to spare a cheaper plan its lookups."""
LATE_FETCH_CELLS_RATIO = 5
"""DuckDB finds only the keys of the first rows if whole rows are so many times as wide."""


def plan_block(select: Select, scope: Scope, request: Request) -> Operator:
    """Plan a SELECT without WITH and locks.  Raises DuckdbOnlyError, NoOrderError."""
    below = [condition_below(select, each) for each in request.conditions]
    kept = [each for each, pushed in zip(request.conditions, below) if pushed is None]
    rest = Request((*conjuncts_of(select.where), *[each for each in below if each is not None]), rows=request.rows)
    select = replace(select, limit=None) if is_barrier(select.limit) else select
    select = _without_needless_distinct(select) if select.is_distinct else select
    if request.order and select.order and _has_order(select, request.order):
        request = request._replace(order=())
    if request.order and (select.order or select.counts or select.distinct_on):
        raise NoOrderError
    if all(column_of(element.value) for element in request.order):
        plan = _plan_clauses(_first_of_one_key(replace(select, order=request.order) if request.order else select, rest), scope, rest)
    elif select.is_distinct or is_grouped(select) or _has_windows(select):
        raise NoOrderError
    else:
        # Only an index may give this order, because a sort here would evaluate it for rows that the outer query drops.
        order = with_sorted_values(request.order, partial(with_columns, values=dict(select.outputs)))
        plan = finished(plan_from(select, scope, rest._replace(order=order)), select, scope)
    # The rows are the same for all outer rows if only the conditions above them name these.
    is_repeated = bool(kept and scope.outer) and len(kept) == len(request.conditions) and not request.order
    return filtered(materialised(plan, [select], scope) if is_repeated else plan, kept, scope)


def _has_windows(select: Select) -> bool:
    return AggregateCall in select.scalar_classes and bool(window_calls(*select.results))


def _has_order(select: Select, order: Order) -> bool:
    """Tell whether a SELECT's ORDER BY begins with an order of its outputs."""
    wanted = with_sorted_values(order, partial(with_columns, values=dict(select.outputs)))
    return all(column_of(each.value) for each in wanted) and sorted_count(wanted, written_order(select)) == len(order)


def _without_needless_distinct(select: Select) -> Select:
    """Remove DISTINCT below LIMIT 1.  The first row is no duplicate, so the planner need not expect to read all the rows that equal it."""
    is_first_only = isinstance(select.limit, Constant) and select.limit.value == 1 and select.offset is None
    # A sort for DISTINCT computes the outputs of all rows, and raises their errors.
    return replace(select, is_distinct=False, distinct_on=()) if is_first_only and all(map(is_harmless, select.results)) else select


def _first_of_one_key(select: Select, request: Request) -> Select:
    """Replace DISTINCT by LIMIT 1 if the conditions give each of its keys one value.  So a semi-join stops at the first match."""
    if not select.is_distinct or select.is_star or select.counts or select.group:
        return select
    own, outputs = set(select.item_columns), dict(select.outputs)
    pairs = [each.operands for each in request.conditions if comparator_of(each) is Comparator.EQ and not has_volatile(each)]
    pinned = [side for pair in pairs for side, other in (pair, pair[::-1]) if own.isdisjoint(column_names([other]))]
    keys = [with_columns(key, outputs) for key in select.distinct_on] or select.values
    if not all(any(is_same(key, side, may_miss=True) for side in pinned) for key in keys):
        return select
    return replace(select, is_distinct=False, distinct_on=(), limit=constant(1, BIGINT))


def _plan_clauses(select: Select, scope: Scope, request: Request) -> Operator:
    """Return the cheapest plan of a SELECT.  request: has all conditions on its FROM."""
    rows = min(rows_of(select.limit, scope, ALL_ROWS), request.rows) + rows_of(select.offset, scope, 0)
    has_groups, has_windows = is_grouped(select), _has_windows(select)
    above, aggregates = _take(partial(_is_own_aggregate, own=set(select.item_columns)), select, scope) if has_groups else (select, {})
    above, windows = _take(_is_own_window, above, scope) if has_windows else (above, {})

    def completed(source: Operator, order: Order) -> Operator:
        if has_groups:
            source = filtered(aggregated(source, select.group, aggregates, scope, order), conjuncts_of(above.having), scope)
        if windows:
            source, order = windowed(source, windows, scope, () if has_groups else order)
        return finished(source, above, scope, order)

    is_blocked = has_groups or has_windows or bool(select.order)
    from_ = From(select, scope, request.conditions)
    source = from_.plan(request._replace(rows=ALL_ROWS if is_blocked else rows))
    plans = [completed(source, ())]
    if is_blocked and not source.estimate.is_single and (scope.planning.options.may_stop_early or scope.outer):
        if has_groups and not select.group:
            with suppress(NoOrderError):
                plans.append(completed(_first_rows(select, list(aggregates.values()), request.conditions, scope), ()))
        longer = math.inf
        for order in _useful_orders(select, list(windows.values()), is_limited=rows < source.estimate.rows):
            with suppress(NoOrderError):
                needed = rows if select.joins else _rows_needed(select, order, rows, source.estimate.rows, scope)
                plan = _ordered(select, from_, scope, request._replace(order=order, rows=needed), completed)
                if (cost := plan.estimate.cost_of_first(request.rows)) * SHORTER_ORDER_GAIN < longer:
                    plans, longer = [*plans, plan], cost
                # Another index may give a shorter order, and the rows far sooner.
                if min([plan.estimate.cost_of_first(request.rows) for plan in plans]) <= SHORTER_ORDER_COST_MIN:
                    break
    best = min(plans, key=lambda plan: plan.estimate.cost_of_first(request.rows))
    if best is not plans[0] and not scope.outer:
        scope.planning.unordered_cost = plans[0].estimate.cost
    is_plain = not (has_groups or has_windows or select.is_distinct or select.is_star)
    if is_plain and select.limit and request.columns is None and best.estimate.cost > LATE_FETCH_COST_MIN:
        return min([best, *_fetching_late(select, scope, request, best)], key=lambda plan: plan.estimate.cost_of_first(request.rows))
    return best


def _useful_orders(select: Select, windows: Sequence[AggregateCall], *, is_limited: bool) -> list[Order]:
    """Return the orders of FROM with which a SELECT could give its first rows early, the best one first."""
    order = written_order(select)
    if is_grouped(select):
        keys = [key for key in select.group if isinstance(key, ColumnRef)]
        if windows or len(keys) < len(select.group) or not is_limited:
            return []
        if not order:
            return [(SortKey(key),) for key in keys]
        names = [key.name for key in keys]
        order = order[: next((at for at, each in enumerate(order) if column_of(each.value) not in names), len(order))]
    elif windows:
        if not is_limited:
            return []
        directed, over = {element.value: element for element in order}, over_of(windows[0])
        order = (*[directed.get(key, SortKey(key)).of(key) for key in over.partition], *over.order)
    order = order[: next((at for at, each in enumerate(order) if has_volatile(each.value)), len(order))]
    return [order[:count] for count in range(len(order), 0, -1) if is_limited or count == len(select.order)]


def _rows_needed(select: Select, order: Order, wanted: float, total: float, scope: Scope) -> float:
    """Return how many of a total of sorted rows a SELECT needs for its first results."""
    distinct_on = [with_columns(key, dict(select.outputs)) for key in select.distinct_on]
    keys = group_keys(select.group) or distinct_on or (select.values if select.is_distinct else [])
    # Without a LIMIT, infinitely many rows are wanted, and 0 times as many is NaN.
    rows = wanted * total / max(scope.planning.groups(keys, total), 1.0) if keys and total else wanted
    is_partial = bool(select.group) or len(order) < len(select.order)
    return rows + (total / max(scope.planning.groups(sorted_values(order), total), 1.0) if is_partial else 0.0)


def _ordered(select: Select, from_: From, scope: Scope, request: Request, completed: Callable[[Operator, Order], Operator]) -> Operator:
    """Plan a SELECT whose rows come in the order of a request.  Raises NoOrderError."""
    has_fixed_limit = select.limit is not None and not any(map(has_volatile, select.counts))
    is_plain = len(select.order) == 1 and not (select.is_distinct or is_grouped(select) or _has_windows(select))
    if not (scope.planning.options.may_approximate and has_fixed_limit and is_plain):
        return completed(from_.plan(request), request.order)
    source = from_.plan(request._replace(order=(as_approximate(request.order[0]),)))
    if not any(isinstance(each, Scan) and each.nearest is not None for each in walk_plan(source)):
        return completed(source, request.order)
    first = limited(source, select.limit, select.offset, scope)
    return completed(msgspec.structs.replace(first, gives_skipped=True, estimate=first.estimate._replace(is_single=False)), ())


def _fetching_late(select: Select, scope: Scope, request: Request, whole: Operator) -> list[Operator]:
    """Plan a SELECT of one table that finds the keys of its first rows, and then fetches only these.  whole: its plan in one step.

    An index may have all that the first step takes.  Otherwise that step reads fewer columns, in DuckDB if its rows are many.
    """
    item, planning = select.first, scope.planning
    if not scope.is_trial or select.joins or not isinstance(item, TableInput):
        return []
    source, order = planning.sources[item.name], written_order(select)
    if (
        not source.is_stored
        or source.tree is not None
        or calls_for_skipped(select)
        or any(map(has_volatile, [*sorted_values(order), *request.conditions, *source.conditions()]))
    ):
        return []
    key = [column(name, source.table.columns[source.positions[name]].type, nullable=False) for name in key_columns(source)]
    found = [planning.new_column(part.type) for part in key]
    keys = Select(tuple(map(Output, [each.name for each in found], key)), item, order=order, limit=select.limit, offset=select.offset)
    first = _plan_clauses(
        keys, scope, request._replace(columns=frozenset(column_names([*key, *sorted_values(order), *request.conditions])))
    )
    inner, arguments = scope.with_arguments(first.columns)
    pinned = tuple([comparison(Comparator.EQ, part, value) for part, value in zip(key, found)])
    fetch, cells = inner.plan(item, Request(pinned)), _duckdb_cells(whole)
    if isinstance(fetch, Scan) and cells > LATE_FETCH_CELLS_RATIO * _duckdb_cells(first):
        # If DuckDB took the whole query over, it would read all columns.
        fetch = msgspec.structs.replace(fetch, in_duckdb=DuckdbWork(cells, 0.0))
        first = cheaper_executor(replace(keys, where=conjunction(request.conditions)), first, scope, WHOLE)
    rows = nested_loop(first, fetch, arguments, JoinKind.INNER)
    return [projected(msgspec.structs.replace(rows, estimate=rows.estimate._replace(rows=first.estimate.rows)), select.outputs, scope)]


def _duckdb_cells(plan: Operator) -> float:
    return max([each.in_duckdb.cells for each in walk_plan(plan) if isinstance(each, Scan)], default=0.0)


def _is_own_aggregate(node: Scalar, is_nested: bool, own: set[str]) -> bool:
    return is_key_aggregate(node, own) if is_nested else is_group_aggregate(node)


def _is_own_window(node: Scalar, is_nested: bool) -> bool:
    return not is_nested and is_window_call(node)


def _take(is_taken: Callable[[Scalar, bool], bool], select: Select, scope: Scope) -> tuple[Select, dict[str, AggregateCall]]:
    """Replace the aggregates or window functions of a SELECT by new columns.  Also return them, by the names of these.

    is_taken: gets a node, and whether it stands in a sub-query.
    """
    calls: dict[str, AggregateCall] = {}

    def taken(node: Scalar, is_nested: bool) -> Scalar | None:
        if not isinstance(node, AggregateCall) or not is_taken(node, is_nested):
            return None
        is_shared = not has_volatile(node)
        name = next((name for name, known in calls.items() if is_shared and is_same(known, node)), None)
        name = name or scope.planning.new_column(node.type).name
        calls[name] = node
        return scope.planning.column(name)

    return select.with_results(lambda value: rewritten_by_level(value, taken)), calls


def _first_rows(select: Select, aggregates: Sequence[AggregateCall], conditions: tuple[Scalar, ...], scope: Scope) -> Operator:
    """Plan the few rows among which all minimums and maximums are.  Raises NoOrderError."""
    if not aggregates or scope.has_volatile(select):
        raise NoOrderError
    for call in aggregates:
        if (
            call.name not in ("min", "max")
            or call.condition is not None
            or column_of(before_ordering(call.operands[0])) not in select.item_columns
        ):
            raise NoOrderError
    outputs = [(name, scope.planning.column(name)) for name in sorted(column_names(aggregates))]
    firsts = []
    for call in aggregates:
        value, is_max = call.operands[0], call.name == "max"
        order = SortKey(value, is_descending=is_max, nulls_first=is_max)
        rows = plan_from(select, scope, Request((*conditions, negated(null_test(value))), (order,), rows=1))
        firsts.append(projected(limited(rows, constant(1, BIGINT), None, scope), outputs, scope))
    return appended(firsts, (), scope)
