"""Plans the scalars of operators: turns the columns of outer queries into parameters, and sub-queries into subplans.

Also makes the operators that only evaluate scalars, with their estimates.
"""

import math
from collections.abc import Collection, Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions import FunctionKind
from dsdb.sql.ir.evaluate import is_fixed
from dsdb.sql.ir.properties import is_awaited, is_grouped, needs_guard, origin_of
from dsdb.sql.ir.relational import Quantified, Select, SubQuery, SubQueryKind, TableInput, own_nodes
from dsdb.sql.ir.rewriting import Tree, column_names, has_node, has_query, relations_in, rewritten
from dsdb.sql.ir.scalars import (
    And,
    Call,
    Case,
    Coalesce,
    ColumnRef,
    Or,
    Parameter,
    Scalar,
    SortKey,
    column,
    comparison,
    is_constant,
    with_sorted_values,
)
from dsdb.sql.plan.estimates.selectivity import guessed_share
from dsdb.sql.plan.operators import Append, Estimate, Filter, Materialise, NextValues, Operator, PlannedQuery, Project, Scan, Subplan
from dsdb.sql.plan.tree.scope import ALL_ROWS, DuckdbOnlyError, Order, Request, Scope
from dsdb.sql.types.sql_type import BIGINT

with deferrable_imports():
    from dsdb.sql.plan.tree.uncorrelated import plan_uncorrelated

RUN_COST = 3.0
"""Cost of starting an inner plan."""
MATERIALISED_ROWS_MAX = 10_000
"""More rows are not held until the end of the statement."""
MATERIALISED_COST_MAX = 100.0
"""A costlier plan is not run to its end for readers that may want only its first rows."""
_LAZY = (Case, Coalesce, And, Or, SubQuery)
"""Nodes that may not evaluate all their parts."""


def plan_scalar(node: Scalar, columns: Collection[str], scope: Scope) -> Scalar:
    """Plan a bound scalar over rows with some columns.  Raises DuckdbOnlyError."""

    def replace(part: Scalar) -> Scalar | None:
        if is_constant(part):
            return part
        if isinstance(part, ColumnRef) and part.name not in columns:
            if part.name not in scope.outer:
                raise DuckdbOnlyError("this use of a grouped column")
            return Parameter(scope.outer[part.name], type=part.type, outer_column=part.name)
        if isinstance(part, Call) and part.overload.kind is not FunctionKind.SCALAR:
            raise DuckdbOnlyError(f"{part.name}()")
        return _of_subquery(part, columns, scope) if isinstance(part, SubQuery | Quantified) else None

    return rewritten(node, replace)


def plan_order(order: Sequence[SortKey], columns: Collection[str], scope: Scope) -> Order:
    """Plan the values of an ORDER BY.  Raises DuckdbOnlyError."""
    return with_sorted_values(order, lambda value: plan_scalar(value, columns, scope)) if order else ()


def _of_subquery(node: SubQuery | Quantified, columns: Collection[str], scope: Scope) -> PlannedQuery:
    """Return the node for an expression that takes the rows of a sub-query."""
    rows, test = node.rows if isinstance(node, Quantified) else node, None
    if isinstance(node, Quantified):
        test = comparison(node.operator, _side("left", node.operands[0]), _side("right", rows))
    kind, query = rows.kind, rows.query
    names = column_names([query])
    inner, arguments = scope.with_arguments(names.intersection(columns))
    subplan = Subplan(
        kind=kind,
        plan=inner.plan(query, Request(rows=1 if kind is SubQueryKind.EXISTS else ALL_ROWS)),
        arguments=arguments,
        is_closed=names.isdisjoint(scope.outer) and not scope.ctes_in(query),
        is_memoised=bool(arguments.columns) and scope.is_pure(query),
        has_effects=scope.has_effects(query),
        comparison=test,
    )
    if kind is SubQueryKind.EXISTS and subplan.is_closed and subplan.is_memoised:
        subplan = msgspec.structs.replace(subplan, uncorrelated=lambda values: plan_uncorrelated(query, arguments.columns, scope, values))
    operands = () if test is None else (plan_scalar(node.operands[0], columns, scope),)
    return PlannedQuery(subplan, origin_of(rows), operands=operands, type=node.type)


def _side(name: str, value: Scalar) -> Scalar:
    return column(name, value.type, nullable=True)


def is_immediate(node: Scalar) -> bool:
    """Tell whether a scalar has its value without waiting: it has no sub-query, planned or not, and no call that must be awaited."""
    parts = [part for part in own_nodes(node) if isinstance(part, Call | SubQuery | PlannedQuery)]
    return not parts or all(isinstance(part, Call) and not is_awaited(part) for part in parts)


def is_correlated(node: Scalar) -> bool:
    """Tell whether a planned scalar takes a column of an outer row."""
    return bool([part for part in own_nodes(node) if isinstance(part, Parameter) and part.outer_column is not None])


def outer_columns(scalars: Sequence[Scalar]) -> list[str]:
    """Return the columns of outer rows that some planned scalars take."""
    return [part.outer_column for part in own_nodes(*scalars) if isinstance(part, Parameter) and part.outer_column is not None]


def with_scalars(source: Estimate, scalars: Sequence[Scalar], share: float = 1.0) -> Estimate:
    """Add the cost of evaluating planned scalars for each row.  share: of the rows that remain."""
    once = each = 0.0
    for subplan in [node.subplan for node in own_nodes(*scalars) if isinstance(node, PlannedQuery)]:
        cost = RUN_COST + subplan.plan.estimate.cost_of_first(1 if subplan.kind is SubQueryKind.EXISTS else ALL_ROWS)
        once, each = (once, each + cost) if subplan.arguments.columns else (once + cost, each)
    rows = max(source.rows * share, min(source.rows, share))
    return Estimate(rows, source.cost + once + source.rows * each, source.startup + once, source.is_single)


def share_of(conditions: Sequence[Scalar], scope: Scope) -> float:
    """Guess the share of the rows that pass planned conditions.  Only the three strongest count, because they may depend on each other."""
    return math.prod(sorted([guessed_share(each, scope.planning.distinct) for each in conditions])[:3])


def appended(sources: Sequence[Operator], order: Sequence[SortKey], scope: Scope) -> Operator:
    """Return the rows of some plans, under the names of the first.  order: all have it, and their rows are merged."""
    estimates, columns = [source.estimate for source in sources], sources[0].columns
    startup = sum(each.startup for each in (estimates if order else estimates[:1]))
    estimate = Estimate(sum(each.rows for each in estimates), sum(each.cost for each in estimates), startup)
    return Append(columns=columns, estimate=estimate, sources=tuple(sources), order=plan_order(order, columns, scope))


def filtered(source: Operator, conditions: Sequence[Scalar], scope: Scope) -> Operator:
    """Return the rows of a plan that satisfy bound conditions.  Those without sub-queries and effects are tested first.

    Of the others the cheap ones come first, if their order cannot matter.
    """
    if not conditions:
        return source
    pairs = [(each, plan_scalar(each, source.columns, scope)) for each in sorted(conditions, key=is_immediate, reverse=True)]
    if sum(map(has_query, conditions)) > 1 and all(_may_swap(each, scope) for each in conditions if not is_immediate(each)):
        pairs.sort(key=lambda pair: _cost_class(pair[1]))
    bound, planned = zip(*pairs)
    one_time = next((at for at, each in enumerate(bound) if not _is_one_time(each, source, scope)), len(bound))
    estimate = with_scalars(source.estimate, planned, share_of(planned, scope))
    return Filter(columns=source.columns, estimate=estimate, source=source, conditions=planned, one_time=one_time)


def materialised(plan: Operator, trees: Sequence[Tree], scope: Scope, *, is_read_whole: bool = False) -> Operator:
    """Return a part of an inner plan that runs only once, if it names no outer column.  trees: what it computes."""
    if isinstance(plan, Materialise):
        return plan
    estimate = plan.estimate
    # A reader that stops early would otherwise spare most of the work.
    is_done_anyway = is_read_whole or estimate.cost <= max(2 * estimate.startup, MATERIALISED_COST_MAX)
    if not is_done_anyway or estimate.rows > MATERIALISED_ROWS_MAX or not column_names(trees).isdisjoint(scope.outer):
        return plan
    if any(map(scope.ctes_in, trees)) or not scope.is_pure(*trees):
        return plan
    return Materialise(columns=plan.columns, estimate=plan.estimate, source=plan)


def _is_one_time(condition: Scalar, source: Operator, scope: Scope) -> bool:
    """Tell whether a condition has the same value for all rows of a plan, as `(SELECT is_open FROM settings)` has."""
    return column_names([condition]).isdisjoint(source.columns) and scope.is_pure(condition)


def _may_swap(condition: Scalar, scope: Scope) -> bool:
    """Tell whether a condition has no effect, and is unlikely to count on another to keep it from failing."""
    relations = [node for each in own_nodes(condition) if isinstance(each, SubQuery) for node in relations_in(each.query)]
    filters = [each for node in relations if isinstance(node, TableInput) for each in scope.planning.sources[node.name].filters]
    scalars = [condition, *filters, *[each for node in relations for each in node.scalars()]]
    values = [each.query for each in own_nodes(*scalars) if isinstance(each, SubQuery) and each.kind is SubQueryKind.VALUE]
    has_one_row = all(isinstance(each, Select) and is_grouped(each) and not each.group for each in values)
    return has_one_row and scope.is_pure(condition) and not any(map(needs_guard, scalars))


def _cost_class(condition: Scalar) -> int:
    """Return the order of magnitude of a planned condition's cost for one row.  Conditions of similar cost keep their written order."""
    estimate = with_scalars(Estimate(1.0, 1.0), [condition])
    return int(math.log10(max(estimate.cost - estimate.startup, 1.0)))


def projected(source: Operator, outputs: Sequence[tuple[str, Scalar]], scope: Scope, *, keeps_source: bool = False) -> Operator:
    """Return a plan that computes bound outputs, each with its name, for the rows of another."""
    if keeps_source and not outputs:
        return source
    picked = tuple([value.name for _, value in outputs if type(value) is ColumnRef])
    only_picks = len(picked) == len(outputs)
    if only_picks and not keeps_source and isinstance(source, Scan) and picked == source.columns == tuple([name for name, _ in outputs]):
        return source
    if not (only_picks or keeps_source) and scope.planning.only_numbers and not source.estimate.is_single:
        source, outputs = _numbered(source, outputs, scope)
    known = frozenset(source.columns)
    values = tuple(
        [value if type(value) is ColumnRef and value.name in known else plan_scalar(value, known, scope) for _, value in outputs]
    )
    columns = (*(source.columns if keeps_source else ()), *[name for name, _ in outputs])
    return Project(columns=columns, estimate=with_scalars(source.estimate, values), source=source, values=values, keeps_source=keeps_source)


def _numbered(source: Operator, outputs: Sequence[tuple[str, Scalar]], scope: Scope) -> tuple[Operator, Sequence[tuple[str, Scalar]]]:
    """Replace the calls of nextval() in outputs by columns of `NextValues`, if each row makes all of them with the same arguments."""
    calls = [call for _, value in outputs for call in _calls_with_effects(value)]
    if not calls or any(has_node(value, *_LAZY) and scope.has_effects(value) for _, value in outputs):
        return source, outputs
    if not all(is_fixed(call.operands[0]) for call in calls):
        return source, outputs
    sequences = {call.origin: call.operands[0] for call in calls}
    added = {place: scope.planning.new_column(BIGINT) for place in sequences}
    columns = (*source.columns, *(column.name for column in added.values()))
    plan = NextValues(columns=columns, estimate=source.estimate, source=source, sequences=tuple(sequences.values()))

    def replace(node: Scalar) -> Scalar | None:
        return added[node.origin] if isinstance(node, Call) and node.overload.has_effect else None

    return plan, [(name, rewritten(value, replace)) for name, value in outputs]


def _calls_with_effects(scalar: Scalar) -> list[Call]:
    """Return those outside the sub-queries of a scalar, from left to right."""
    calls, pending = [], [scalar]
    while pending:
        node = pending.pop()
        if isinstance(node, Call) and node.overload.has_effect:
            calls.append(node)
        pending += node.operands[::-1]
    return calls
