"""Plans the scalars of operators: turns the columns of outer queries into parameters, and sub-queries into subplans.

Also makes the operators that only evaluate scalars, with their estimates.
"""

import math
from collections.abc import Collection, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, column, is_constant, mark, parameter, type_of
from dsdb.sql.bind.facts import ORIGIN, OUTER_COLUMN
from dsdb.sql.bind.relational import Quantified, Query, SubQuery, SubQueryKind, TableInput, own_nodes
from dsdb.sql.bind.rewriting import column_names, find_relations, is_awaited, is_effect, is_volatile, nodes_in, reads_session, rewritten
from dsdb.sql.bind.scalars.evaluate import is_fixed
from dsdb.sql.bind.volatile_values import origin_of
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.plan.estimates.selectivity import guessed_share
from dsdb.sql.plan.operators import (
    SUBPLAN,
    Append,
    Estimate,
    Filter,
    NextValues,
    Operator,
    PlannedQuery,
    Project,
    Subplan,
    subplan_of,
    subplans_in,
)
from dsdb.sql.plan.tree.scope import ALL_ROWS, EngineOnlyError, Request, Scope
from dsdb.sql.types.sql_type import BIGINT, BOOL

RUN_COST = 3.0
"""Cost of starting an inner plan."""
_LAZY = (exp.Case, exp.Coalesce, exp.And, exp.Or, SubQuery)
"""Nodes that may not evaluate all their parts."""


def plan_scalar(node: exp.Expr, columns: Collection[str], scope: Scope) -> exp.Expr:
    """Plan a bound scalar over rows with some columns.  Raises EngineOnlyError."""

    def replace(part: exp.Expr) -> exp.Expr | None:
        if is_constant(part):
            return part
        if isinstance(part, exp.Column) and part.name not in columns:
            if part.name not in scope.outer:
                raise EngineOnlyError("this use of a grouped column")
            return OUTER_COLUMN.set(parameter(scope.outer[part.name], type_of(part)), part.name)
        key = call_of(part)
        if key is not None and OVERLOADS[key].kind is not FunctionKind.SCALAR:
            raise EngineOnlyError(f"{OVERLOADS[key].name}()")
        return _of_subquery(part, columns, scope)

    return rewritten(node, replace)


def _of_subquery(node: exp.Expr, columns: Collection[str], scope: Scope) -> exp.Expr | None:
    """Return the node for an expression that takes the rows of a sub-query; None for other expressions."""
    rows, comparison = (node.rows, node.comparison) if isinstance(node, Quantified) else (node, None)
    if not isinstance(rows, SubQuery):
        return None
    kind, query = rows.kind, rows.query
    names = column_names([query])
    inner, arguments = scope.with_arguments(names.intersection(columns))
    is_closed = names.isdisjoint(scope.outer) and not scope.ctes_in(query)
    subplan = Subplan(
        kind=kind,
        plan=inner.plan(query, Request(rows=1 if kind is SubQueryKind.EXISTS else ALL_ROWS)),
        arguments=arguments,
        is_constant=is_closed and not arguments.columns,
        is_memoised=is_closed and comparison is None and bool(arguments.columns) and _is_pure(query, scope),
        has_effects=scope.has_effects(query),
        comparison=None if comparison is None else mark(comparison(this=_side("left", node.this), expression=_side("right", rows)), BOOL),
    )
    operands = [] if comparison is None else [copy_of(plan_scalar(node.this, columns, scope))]
    planned = SUBPLAN.set(mark(PlannedQuery(expressions=operands), type_of(node)), subplan)
    if (origin := origin_of(rows)) is not None:
        ORIGIN.set(planned, origin)
    return planned


def _is_pure(query: Query, scope: Scope) -> bool:
    """Tell whether a query reads only virtual tables, and nothing that its statement may change."""
    is_virtual_only = all(is_virtual(scope.planning.sources[each.name].table) for each in find_relations(query, TableInput))
    return is_virtual_only and not any(is_volatile(node) or is_awaited(node) or reads_session(node) for node in nodes_in(query))


def _side(name: str, value: exp.Expr) -> exp.Expr:
    return column(name, type_of(value), nullable=True)


def is_immediate(node: exp.Expr) -> bool:
    """Tell whether a scalar has its value without waiting: it has no sub-query, planned or not, and no call that must be awaited."""
    return not any(isinstance(part, SubQuery) or subplan_of(part) is not None or is_awaited(part) for part in own_nodes(node))


def with_scalars(source: Estimate, scalars: Sequence[exp.Expr], share: float = 1.0) -> Estimate:
    """Add the cost of evaluating planned scalars for each row.  share: of the rows that remain."""
    once = each = 0.0
    for subplan in [subplan for node in scalars for subplan in subplans_in(node)]:
        cost = RUN_COST + subplan.plan.estimate.cost_of_first(1 if subplan.kind is SubQueryKind.EXISTS else ALL_ROWS)
        once, each = (once, each + cost) if subplan.arguments.columns else (once + cost, each)
    rows = max(source.rows * share, min(source.rows, share))
    return Estimate(rows, source.cost + once + source.rows * each, source.startup + once, source.is_single)


def share_of(conditions: Sequence[exp.Expr], scope: Scope) -> float:
    """Guess the share of the rows that pass planned conditions.  Only the three strongest count, because they may depend on each other."""
    return math.prod(sorted([guessed_share(each, scope.planning.distinct) for each in conditions])[:3])


def appended(sources: Sequence[Operator], order: Sequence[exp.Expr], scope: Scope) -> Operator:
    """Return the rows of some plans, under the names of the first.  order: all have it, and their rows are merged."""
    estimates, columns = [source.estimate for source in sources], sources[0].columns
    startup = sum(each.startup for each in (estimates if order else estimates[:1]))
    estimate = Estimate(sum(each.rows for each in estimates), sum(each.cost for each in estimates), startup)
    return Append(
        columns=columns, estimate=estimate, sources=tuple(sources), order=tuple([plan_scalar(each, columns, scope) for each in order])
    )


def filtered(source: Operator, conditions: Sequence[exp.Expr], scope: Scope) -> Operator:
    """Return the rows of a plan that satisfy bound conditions.  Those without sub-queries and effects are tested first."""
    if not conditions:
        return source
    planned = tuple([plan_scalar(each, source.columns, scope) for each in sorted(conditions, key=is_immediate, reverse=True)])
    estimate = with_scalars(source.estimate, planned, share_of(planned, scope))
    return Filter(columns=source.columns, estimate=estimate, source=source, conditions=planned)


def projected(source: Operator, outputs: Sequence[tuple[str, exp.Expr]], scope: Scope, *, keeps_source: bool = False) -> Operator:
    """Return a plan that computes bound outputs, each with its name, for the rows of another."""
    if keeps_source and not outputs:
        return source
    if not keeps_source and scope.planning.only_numbers and not source.estimate.is_single:
        source, outputs = _numbered(source, outputs, scope)
    known = frozenset(source.columns)
    values = tuple([plan_scalar(value, known, scope) for _, value in outputs])
    columns = (*(source.columns if keeps_source else ()), *(name for name, _ in outputs))
    return Project(columns=columns, estimate=with_scalars(source.estimate, values), source=source, values=values, keeps_source=keeps_source)


def _numbered(source: Operator, outputs: Sequence[tuple[str, exp.Expr]], scope: Scope) -> tuple[Operator, Sequence[tuple[str, exp.Expr]]]:
    """Replace the calls of nextval() in outputs by columns of `NextValues`, if each row makes all of them with the same arguments."""
    calls = [node for _, value in outputs for node in value.dfs() if is_effect(node)]
    if not calls or any(find(value, *_LAZY) and scope.has_effects(value) for _, value in outputs):
        return source, outputs
    if not all(is_fixed(call.expressions[0]) for call in calls):
        return source, outputs
    sequences = {ORIGIN.of(call): call.expressions[0] for call in calls}
    added = {place: scope.planning.new_column(BIGINT) for place in sequences}
    columns = (*source.columns, *(column.name for column in added.values()))
    plan = NextValues(columns=columns, estimate=source.estimate, source=source, sequences=tuple(sequences.values()))

    def replace(node: exp.Expr) -> exp.Expr | None:
        return copy_of(added[ORIGIN.of(node)]) if is_effect(node) else None

    return plan, [(name, rewritten(value, replace)) for name, value in outputs]
