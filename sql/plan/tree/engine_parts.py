"""Makes the engine's operator for a part of a query, and decides whether the row executor tries that part first.

Invariants:
- The stages of a part are planned only when it runs or is explained, because most parts with an `Adaptive` never need them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache, partial

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, conjunction, conjuncts_of, constant, is_typed, parameter, type_of
from dsdb.sql.bind.queries.from_clause import push_down
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.relational import GroupElement, Item, Output, Query, Select, TableInput, filler, outputs_of
from dsdb.sql.bind.rewriting import column_names, find_relations, rewritten, with_scalars_rewritten
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.plan.engine.select import SelectPlan, plan_select
from dsdb.sql.plan.operators import (
    Adaptive,
    EngineQuery,
    EngineStep,
    Estimate,
    Operator,
    ProjectSet,
    RecursiveUnion,
    Scan,
    Window,
    walk_plan,
)
from dsdb.sql.plan.tree.scalars import is_immediate, projected
from dsdb.sql.plan.tree.scope import EngineOnlyError, Executor, Request, Scope
from dsdb.sql.rows.client_tables import given_descriptor
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import BOOL

ENGINE_COST = 1_000
"""The least cost of a query in the engine, and that of each table in it: about 3 ms."""
ENGINE_ROWS = 300
"""The engine scans so many rows at the cost of one in the row executor."""
SEARCHED_ROWS = 50
"""The same if it looks into texts or arrays.  If it calls Python for that, a row costs as much as in the row executor."""
UNCOUNTED_ROWS = 100_000
"""Rows of a table that has an inverted index and no statistics."""
ENGINE_DISTANCES = 20
"""The engine computes the distances of so many vectors at the cost of one row in the row executor."""
UNKNOWN = Estimate(1_000.0, 5.0 * ENGINE_COST, 5.0 * ENGINE_COST)
"""Of a query that only the engine can run."""


def as_query(node: Query | Item, scope: Scope, request: Request) -> Query:
    """Return a query for an item of FROM with the conditions and order of a request; any other query as it is."""
    if isinstance(node, Query):
        return node
    planning = scope.planning
    outputs = [Output(name, planning.column(name)) for name in node.columns if name in planning.used and name in planning.types]
    return Select(tuple(outputs) or filler("nothing"), node, where=conjunction(request.conditions), order=request.order)


def engine_query(query: Query, scope: Scope, estimate: Estimate, columns: Sequence[ResultColumn] | None = None) -> EngineQuery:
    """Make the operator that runs a query in the engine.  columns: of the statement's result, if it is that query."""
    names = query.columns
    if columns is None:
        columns = [ResultColumn(name, scope.planning.types.get(name, BOOL)) for name in names]
    stages, is_correlated = cache(partial(_stages, query, scope, tuple(columns))), scope.count > scope.planning.parameter_count
    return EngineQuery(columns=names, estimate=estimate, results=tuple(columns), stages=stages, is_correlated=is_correlated)


def engine_step(source: Operator, outputs: Mapping[str, exp.Expr], scope: Scope, group: tuple[GroupElement, ...] = ()) -> EngineStep:
    """Make the operator that computes aggregates or window functions in the engine, over the rows of a plan.

    Raises EngineOnlyError in a trial, because the engine can then run the plan too.
    """
    if scope.is_trial:
        raise EngineOnlyError("this aggregate or window function")
    planning, operands = scope.planning, dict[str, exp.Expr]()

    def awaited(node: exp.Expr) -> exp.Expr | None:
        key = call_of(node)
        is_call = isinstance(node, exp.Window | exp.Filter) or (key is not None and OVERLOADS[key].kind is not FunctionKind.SCALAR)
        if is_call or not is_typed(node) or is_immediate(node):
            return None
        value = planning.new_column(type_of(node))
        operands[value.name] = node
        return value

    values = {name: rewritten(value, awaited) for name, value in outputs.items()}
    read = {name: planning.column(name) for name in sorted(column_names(values.values()).intersection(source.columns))} | operands
    # Counting rows needs some column.
    rows = projected(source, list(read.items()) or [(planning.new_column(BOOL).name, constant(True, BOOL))], scope)
    inputs, name = tuple([ResultColumn(each, planning.types[each]) for each in rows.columns]), f"rows_{len(planning.sources)}"
    table = given_descriptor(0, name, tuple([(each.name, each.type) for each in inputs]))
    planning.sources[name] = BaseSource(name, table, {each: at for at, each in enumerate(rows.columns)})
    query = Select(outputs_of(values), planning.sources[name].item(), group=group)
    cost = rows.estimate.cost + ENGINE_COST
    step = engine_query(query, scope, Estimate(rows.estimate.rows, cost, cost))
    return EngineStep(columns=step.columns, estimate=step.estimate, source=rows, inputs=inputs, stages=step.stages)


def _stages(query: Query, scope: Scope, columns: tuple[ResultColumn, ...]) -> SelectPlan:
    def passed(node: exp.Expr) -> exp.Expr | None:
        return parameter(scope.outer[node.name], type_of(node)) if isinstance(node, exp.Column) and node.name in scope.outer else None

    tree = with_scalars_rewritten(query, passed) if scope.outer else query
    named = {table.name for table in find_relations(tree, TableInput)}
    sources = [source.copy() for name, source in scope.planning.sources.items() if name in named]
    if isinstance(tree, Select) and isinstance(tree.first, TableInput) and not tree.joins and tree.where:
        # Conditions that an outer plan has added can narrow the spans of the only table.
        table = [source for source in sources if source.input_name == tree.first.name and source.is_stored]
        tree = replace(tree, where=conjunction(push_down(conjuncts_of(tree.where), table)))
    return plan_select(WholeQuery(tree=tree, columns=columns, sources=tuple(sources)))


def adaptive(by_rows: Operator, in_engine: EngineQuery, scope: Scope) -> Operator:
    """Return the plan of a query that both executors can run."""
    executor = scope.planning.options.executor
    if executor is not Executor.AUTO:
        return by_rows if executor is Executor.ROWS else in_engine
    operators = list(walk_plan(by_rows))
    scans = [each for each in operators if isinstance(each, Scan)]
    if any(scan.nearest is not None and scan.nearest.is_correlated for scan in scans):
        # The engine would compare each outer row with all rows.
        return by_rows
    are_listed = all(scan.access.is_point and not scan.access.has_array for scan in scans)
    is_cheap = by_rows.estimate.cost <= ENGINE_COST or len(scans) == 1
    if are_listed and is_cheap and not any(isinstance(each, RecursiveUnion | ProjectSet | Window) for each in operators):
        return by_rows
    known = [scope.planning.statistics_of(scan.table) for scan in scans]
    budget = ENGINE_COST * (1 + len(scans)) + sum(statistics.rows for statistics in known if statistics is not None) // ENGINE_ROWS
    for scan, statistics in zip(scans, known):
        if scan.search is not None:
            rows = UNCOUNTED_ROWS if statistics is None else statistics.rows
            budget += rows if scan.search.is_slow_in_engine else rows // SEARCHED_ROWS
        if scan.nearest is not None and statistics is not None:
            budget += statistics.rows // ENGINE_DISTANCES
    return Adaptive(columns=by_rows.columns, estimate=by_rows.estimate, by_rows=by_rows, in_engine=in_engine, budget=budget)
