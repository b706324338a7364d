"""Plans aggregates and window functions over the rows of a plan.

The row executor lacks statistical and ordered-set aggregates, and RANGE with an offset.  Usually the engine then runs the whole query.
If the rows come from a write or from calls with effects, it gets these rows, and runs only this step (`EngineStep`).
"""

import math
from collections.abc import Mapping, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import call_of
from dsdb.sql.bind.call_clauses import bare_call, frame_of, order_by_of, partition_of, sort_keys_of
from dsdb.sql.bind.queries.group_by import GROUPING, grouping_sets, is_same
from dsdb.sql.bind.relational import GroupElement, group_keys
from dsdb.sql.bind.rewriting import columns_in, has_volatile, rewritten
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.operators import Aggregate, Estimate, Operator, Window
from dsdb.sql.plan.tree.engine_parts import engine_step
from dsdb.sql.plan.tree.scalars import is_immediate, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scope import Scope

SORT_COST = 0.2
"""Cost of sorting or grouping a row."""


def blocking(source: Estimate) -> Estimate:
    """Estimate an operator that needs all rows before it gives the first."""
    cost = source.cost + source.rows * SORT_COST
    return Estimate(source.rows, cost, cost, source.is_single)


def aggregated(source: Operator, group: tuple[GroupElement, ...], aggregates: Mapping[str, exp.Expr], scope: Scope) -> Operator:
    """Plan the keys of a GROUP BY, and aggregates by the names of their columns.  Raises EngineOnlyError."""
    keys = columns_in(group_keys(group))
    sets = tuple([frozenset(key.name for key in each) for each in grouping_sets(group)])
    # Each grouping set evaluates the arguments again.
    is_repeated = len(sets) > 1 and any(map(has_volatile, aggregates.values()))
    if is_repeated or not all(map(_is_by_rows, aggregates.values())):
        return engine_step(source, {**keys, **aggregates}, scope, group)
    calls = tuple([_planned(call, source.columns, scope) for call in aggregates.values()])
    estimate = blocking(with_scalars(source.estimate, calls))
    rows = sum(math.sqrt(estimate.rows) if each else 1.0 for each in sets)
    return Aggregate(
        columns=(*keys, *aggregates),
        estimate=estimate._replace(rows=rows, is_single=len(sets) == 1 and (estimate.is_single or not keys)),
        source=source,
        keys=tuple([plan_scalar(key, source.columns, scope) for key in keys.values()]),
        sets=sets,
        aggregates=calls,
    )


def windowed(source: Operator, windows: Mapping[str, exp.Expr], scope: Scope) -> Operator:
    """Add the values of calls with OVER to the rows of a plan, by the names of their columns.  Raises EngineOnlyError."""
    if not all(_is_by_rows(node.this) and _suits_rows(node, scope) for node in windows.values()):
        used = {
            name: scope.planning.column(name) for name in source.columns if name in scope.planning.used and name in scope.planning.types
        }
        return engine_step(source, {**used, **windows}, scope)
    left = dict(windows)
    while left:
        first = next(iter(left.values()))
        names = [name for name, node in left.items() if node is first or is_same(_without_call(node), _without_call(first), may_miss=True)]
        calls = tuple([_planned(left.pop(name), source.columns, scope) for name in names])
        source = Window(
            columns=(*source.columns, *names),
            estimate=blocking(with_scalars(source.estimate, calls)),
            source=source,
            partition=tuple(partition_of(calls[0])),
            order=tuple(order_by_of(calls[0])),
            calls=calls,
        )
    return source


def _without_call(window: exp.Expr) -> exp.Expr:
    return exp.Tuple(expressions=list(map(copy_of, [*partition_of(window), *order_by_of(window)])))


def _is_by_rows(node: exp.Expr) -> bool:
    key = call_of(bare_call(node)) or ""
    return key == GROUPING or OVERLOADS[key].fold is not None or OVERLOADS[key].kind is FunctionKind.WINDOW


def _suits_rows(window: exp.Expr, scope: Scope) -> bool:
    """Tell whether the row executor takes a frame.  Folding a moving one takes quadratic time, so it needs the budget of a trial."""
    frame = frame_of(window)
    offsets = [] if frame is None else frame.offsets
    if frame is not None and offsets and (frame.unit == "RANGE" or not all(map(is_immediate, offsets))):
        return False
    is_moving = frame is not None or bool(sort_keys_of(window))
    return scope.is_trial or not is_moving or OVERLOADS[call_of(bare_call(window)) or ""].fold is None


def _planned(node: exp.Expr, columns: Sequence[str], scope: Scope) -> exp.Expr:
    """Plan the arguments and clauses of an aggregate or a window function."""
    call = bare_call(node)
    own = (node, node.this, call) if call is not node else (node,)
    return rewritten(node, lambda part: None if any(part is each for each in own) else plan_scalar(part, columns, scope))
