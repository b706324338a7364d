"""Plans aggregates and window functions over the rows of a plan.

The row executor lacks regressions, some ordered-set aggregates, and RANGE with an offset.  Usually DuckDB then runs the whole query.
If the rows come from a write or from calls with effects, it gets these rows, and runs only this step (`DuckdbStep`).
"""

from collections.abc import Mapping, Sequence
from typing import Any

from dsdb.sql.bind.queries.group_by import GROUPING, grouping_sets
from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.aggregates.general import OF_ARRAYS
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import has_volatile, is_same
from dsdb.sql.ir.relational import GroupElement, group_keys
from dsdb.sql.ir.rewriting import column_names, columns_in
from dsdb.sql.ir.scalars import AggregateCall, Over, Scalar, SortKey, WindowFrame, column_of, sorted_values
from dsdb.sql.plan.operators import Aggregate, Operator, Window
from dsdb.sql.plan.tree.duckdb_parts import duckdb_step
from dsdb.sql.plan.tree.results import blocking
from dsdb.sql.plan.tree.scalars import is_immediate, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scope import NoOrderError, Order, Scope
from dsdb.sql.types.sql_type import BOOL


def aggregated(
    source: Operator, group: tuple[GroupElement, ...], aggregates: Mapping[str, AggregateCall], scope: Scope, given: Sequence[SortKey]
) -> Operator:
    """Plan the keys of a GROUP BY, and aggregates by the names of their columns.  Raises DuckdbOnlyError, NoOrderError.

    given: the order of the rows, by some keys.  The groups have it too.
    """
    keys = columns_in(group_keys(group))
    sets = tuple([frozenset(column_names(each)) for each in grouping_sets(group)])
    # Each grouping set evaluates the arguments again.
    is_repeated = len(sets) > 1 and any(map(has_volatile, aggregates.values()))
    if is_repeated or not all(_is_by_rows(call, scope) for call in aggregates.values()):
        if given:
            raise NoOrderError
        return duckdb_step(source, {**keys, **aggregates}, scope, group)
    calls = tuple([_planned(call, source.columns, scope) for call in aggregates.values()])
    estimate = blocking(with_scalars(source.estimate, calls), given, scope)
    rows = sum(scope.planning.groups([keys[name] for name in sorted(each)], estimate.rows) if each else 1.0 for each in sets)
    return Aggregate(
        columns=(*keys, *aggregates),
        estimate=estimate._replace(rows=rows, is_single=len(sets) == 1 and (estimate.is_single or not keys)),
        source=source,
        keys=tuple([plan_scalar(key, source.columns, scope) for key in keys.values()]),
        sets=sets,
        aggregates=calls,
        presorted=tuple([list(keys).index(column_of(element.value) or "") for element in given]),
    )


def windowed(source: Operator, windows: Mapping[str, AggregateCall], scope: Scope, given: Sequence[SortKey]) -> tuple[Operator, Order]:
    """Add the values of calls with OVER to the rows of a plan, by the names of their columns.  Also return the order that the rows keep.

    given: their order before, by the first keys of the first window.  Raises DuckdbOnlyError.
    """
    left, order = dict(windows), list(given)
    if not all(_is_by_rows(node, scope) and _suits_rows(node, scope) for node in windows.values()):
        # Only the row executor has users' aggregates.
        left = {name: node for name, node in windows.items() if node.reduction is not None}
        source = _windowed_in_duckdb(source, {name: node for name, node in windows.items() if name not in left}, scope)
        given = order = []
    while left:
        first = next(iter(left.values()))
        names = [name for name, node in left.items() if node is first or _have_same_keys(node, first)]
        over = over_of(first)
        keys, width = list(map(SortKey, over.partition)), len(over.partition)
        if not all(_needs_no_later_row(left[name]) for name in names):
            given = given[:width]
        order = [*given[:width], *keys[len(given) :], *over.order]
        calls = tuple([_planned(left.pop(name), source.columns, scope) for name in names])
        source = Window(
            columns=(*source.columns, *names),
            estimate=blocking(with_scalars(source.estimate, calls), given, scope),
            source=source,
            partition=tuple([element.of(key) for element, key in zip(order, over_of(calls[0]).partition)]),
            order=over_of(calls[0]).order,
            calls=calls,
            presorted=len(given),
        )
        given = ()
    return source, _without_repeated_columns(order)


def _windowed_in_duckdb(source: Operator, windows: Mapping[str, AggregateCall], scope: Scope) -> Operator:
    """Let DuckDB add the values of calls with OVER to the columns of a plan that the statement uses."""
    planning = scope.planning
    used = {name: planning.column(name) for name in source.columns if name in planning.used and name in planning.types}
    return duckdb_step(source, {**used, **windows}, scope)


def _without_repeated_columns(order: Sequence[SortKey]) -> Order:
    """Keep the first key of each column.  One that stands in both PARTITION BY and ORDER BY decides nothing the second time."""
    columns = [column_of(each.value) for each in order]
    return tuple([each for at, each in enumerate(order) if columns[at] is None or columns[at] not in columns[:at]])


def over_of(window: AggregateCall) -> Over:
    """Return the OVER of a call that has one."""
    assert window.over is not None, window
    return window.over


def _needs_no_later_row(window: AggregateCall) -> bool:
    """Tell whether a call has its value for a row as soon as the row's peers are there."""
    overload, frame = window.overload, over_of(window).frame or WindowFrame()
    if has_volatile(window) or overload.name in ("percent_rank", "cume_dist", "ntile", "lead"):
        return False
    if overload.name == "lag":
        return len(window.arguments) == 1
    return overload.name in ("row_number", "rank", "dense_rank") or frame.end.side != "FOLLOWING"


def _have_same_keys(one: AggregateCall, other: AggregateCall) -> bool:
    """Tell whether two calls have the same PARTITION BY and ORDER BY."""
    overs = over_of(one), over_of(other)
    ours, theirs = [(len(over.partition), [key.direction for key in over.order]) for over in overs]
    # All keys are compared at once, so that literals are pinned only if that can make all equal.
    left, right = [Scalar(type=BOOL, operands=(*over.partition, *sorted_values(over.order))) for over in overs]
    return ours == theirs and is_same(left, right, may_miss=True)


def _is_by_rows(call: AggregateCall, scope: Scope) -> bool:
    if call.name in OF_ARRAYS and call.overload.fold is not None:
        # A wrong fraction is an error even without rows, where a fold would not see it.
        assumptions, fraction = scope.planning.assumptions, call.arguments[0]
        value: Any = compile_scalar(fraction, {}) if assumptions.knows(fraction) else None
        return value is not None and bool(assumptions.observe(lambda given: (found := value((), given)) is not None and 0 <= found <= 1))
    is_own = call.overload.key == GROUPING or call.reduction is not None
    return is_own or call.overload.fold is not None or call.overload.kind is FunctionKind.WINDOW


def _suits_rows(window: AggregateCall, scope: Scope) -> bool:
    """Tell whether the row executor takes a frame.  Folding a moving one takes quadratic time, so it needs the budget of a trial."""
    frame = over_of(window).frame
    offsets = [] if frame is None else frame.offsets
    if frame is not None and offsets and (frame.unit == "RANGE" or not all(map(is_immediate, offsets))):
        return False
    is_moving = frame is not None or bool(over_of(window).order)
    return scope.is_trial or not is_moving or window.overload.fold is None


def _planned(call: AggregateCall, columns: Sequence[str], scope: Scope) -> AggregateCall:
    """Plan the arguments and clauses of an aggregate or a window function."""
    return call.with_operands([plan_scalar(part, columns, scope) for part in call.operands])
