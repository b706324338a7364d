"""Plans aggregates and window functions over the rows of a plan.

The row executor lacks statistical and ordered-set aggregates, and RANGE with an offset.  Usually the engine then runs the whole query.
If the rows come from a write or from calls with effects, it gets these rows, and runs only this step (`EngineStep`).
"""

from collections.abc import Mapping, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, call_of
from dsdb.sql.bind.call_clauses import WindowFrame, bare_call, frame_of, order_by_of, partition_of, sort_keys_of
from dsdb.sql.bind.queries.group_by import GROUPING, grouping_sets, is_same
from dsdb.sql.bind.reductions import reduction_of
from dsdb.sql.bind.relational import GroupElement, group_keys
from dsdb.sql.bind.rewriting import columns_in, has_volatile, rewritten, sorted_by
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.plan.operators import Aggregate, Operator, Window
from dsdb.sql.plan.tree.engine_parts import engine_step
from dsdb.sql.plan.tree.results import blocking
from dsdb.sql.plan.tree.scalars import is_immediate, plan_scalar, with_scalars
from dsdb.sql.plan.tree.scope import NoOrderError, Order, Scope


def aggregated(
    source: Operator, group: tuple[GroupElement, ...], aggregates: Mapping[str, exp.Expr], scope: Scope, given: Sequence[exp.Expr]
) -> Operator:
    """Plan the keys of a GROUP BY, and aggregates by the names of their columns.  Raises EngineOnlyError, NoOrderError.

    given: the order of the rows, by some keys.  The groups have it too.
    """
    keys = columns_in(group_keys(group))
    sets = tuple([frozenset(key.name for key in each) for each in grouping_sets(group)])
    # Each grouping set evaluates the arguments again.
    is_repeated = len(sets) > 1 and any(map(has_volatile, aggregates.values()))
    if is_repeated or not all(map(_is_by_rows, aggregates.values())):
        if given:
            raise NoOrderError
        return engine_step(source, {**keys, **aggregates}, scope, group)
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
        presorted=tuple([list(keys).index(element.this.name) for element in given]),
    )


def windowed(source: Operator, windows: Mapping[str, exp.Expr], scope: Scope, given: Sequence[exp.Expr]) -> tuple[Operator, Order]:
    """Add the values of calls with OVER to the rows of a plan, by the names of their columns.  Also return the order that the rows keep.

    given: their order before, by the first keys of the first window.  Raises EngineOnlyError.
    """
    left, order = dict(windows), list(given)
    if not all(_is_by_rows(node.this) and _suits_rows(node, scope) for node in windows.values()):
        used = {
            name: scope.planning.column(name) for name in source.columns if name in scope.planning.used and name in scope.planning.types
        }
        # Only the row executor has users' aggregates.
        left = {name: node for name, node in windows.items() if reduction_of(bare_call(node)) is not None}
        source = engine_step(source, used | {name: node for name, node in windows.items() if name not in left}, scope)
        given = order = []
    while left:
        first = next(iter(left.values()))
        names = [name for name, node in left.items() if node is first or is_same(_without_call(node), _without_call(first), may_miss=True)]
        keys, width = list(map(ascending, partition_of(first))), len(partition_of(first))
        if not all(_needs_no_later_row(left[name]) for name in names):
            given = given[:width]
        order = [*given[:width], *keys[len(given) :], *order_by_of(first)]
        calls = tuple([_planned(left.pop(name), source.columns, scope) for name in names])
        source = Window(
            columns=(*source.columns, *names),
            estimate=blocking(with_scalars(source.estimate, calls), given, scope),
            source=source,
            partition=tuple([sorted_by(element, copy_of(key)) for element, key in zip(order, partition_of(calls[0]))]),
            order=tuple(order_by_of(calls[0])),
            calls=calls,
            presorted=len(given),
        )
        given = ()
    return source, tuple(order)


def ascending(key: exp.Expr) -> exp.Expr:
    """Make the element of an order for a scalar."""
    return exp.Ordered(this=copy_of(key), desc=False, nulls_first=False)


def _needs_no_later_row(window: exp.Expr) -> bool:
    """Tell whether a call has its value for a row as soon as the row's peers are there."""
    overload, frame = OVERLOADS[call_of(bare_call(window)) or ""], frame_of(window) or WindowFrame()
    if has_volatile(window) or overload.name in ("percent_rank", "cume_dist", "ntile", "lead"):
        return False
    if overload.name == "lag":
        return len(arguments_of(bare_call(window))) == 1
    return overload.name in ("row_number", "rank", "dense_rank") or frame.end.side != "FOLLOWING"


def _without_call(window: exp.Expr) -> exp.Expr:
    return exp.Tuple(expressions=list(map(copy_of, [*partition_of(window), *order_by_of(window)])))


def _is_by_rows(node: exp.Expr) -> bool:
    key = call_of(bare_call(node)) or ""
    is_own = key == GROUPING or reduction_of(bare_call(node)) is not None
    return is_own or OVERLOADS[key].fold is not None or OVERLOADS[key].kind is FunctionKind.WINDOW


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
