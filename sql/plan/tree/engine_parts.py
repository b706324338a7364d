"""Makes the engine's operator for a part of a query, and decides whether the row executor tries that part first.

Invariants:
- The stages of a part are planned only when it runs or is explained, because most parts with an `Adaptive` never need them.
"""

from collections.abc import Mapping, Sequence
from functools import cache, partial

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, call_of, conjunction, conjuncts_of, constant, type_of
from dsdb.sql.bind.queries.from_clause import push_down
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.select import filler
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.rewriting import clause_of, column_names, from_items, rewritten
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.plan.operators import Adaptive, EngineQuery, EngineStep, Estimate, Operator, ProjectSet, RecursiveUnion, Scan, Window, walk
from dsdb.sql.plan.select import SelectPlan, plan_select
from dsdb.sql.plan.tree.scalars import is_immediate, projected
from dsdb.sql.plan.tree.scope import EngineOnlyError, Executor, Request, Scope, parameter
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


def as_query(node: exp.Expr, scope: Scope, request: Request) -> exp.Expr:
    """Return a query for an item of FROM with the conditions and order of a request; any other query as it is."""
    if not request.is_derived:
        return node.unnest() if isinstance(node, exp.Subquery) else node
    planning = scope.planning
    names = [name for name in planning.names_of(node) if name in planning.used and name in planning.types]
    where = conjunction([condition.copy() for condition in request.conditions])
    return exp.Select(
        expressions=[as_output(planning.column(name), name) for name in names] or [filler("nothing")],
        from_=exp.From(this=node.copy()),
        where=None if where is None else exp.Where(this=where),
        order=exp.Order(expressions=[element.copy() for element in request.order]) if request.order else None,
    )


def engine_query(query: exp.Expr, scope: Scope, estimate: Estimate, columns: Sequence[ResultColumn] | None = None) -> EngineQuery:
    """Make the operator that runs a query in the engine.  columns: of the statement's result, if it is that query."""
    names = scope.planning.names_of(query)
    if columns is None:
        columns = [ResultColumn(name, scope.planning.types.get(name, BOOL)) for name in names]
    stages, is_correlated = cache(partial(_stages, query, scope, tuple(columns))), scope.count > scope.planning.parameter_count
    return EngineQuery(columns=tuple(names), estimate=estimate, results=tuple(columns), stages=stages, is_correlated=is_correlated)


def engine_step(source: Operator, outputs: Mapping[str, exp.Expr], scope: Scope, group: exp.Expr | None = None) -> EngineStep:
    """Make the operator that computes aggregates or window functions in the engine, over the rows of a plan.

    Raises EngineOnlyError in a trial, because the engine can then run the plan too.
    """
    if scope.is_trial:
        raise EngineOnlyError("this aggregate or window function")
    planning, operands = scope.planning, dict[str, exp.Expr]()

    def awaited(node: exp.Expr) -> exp.Expr | None:
        key = call_of(node)
        is_call = isinstance(node, exp.Window | exp.Filter) or (key is not None and OVERLOADS[key].kind is not FunctionKind.SCALAR)
        if is_call or "type" not in node.meta or is_immediate(node):
            return None
        value = planning.new_column(type_of(node))
        operands[value.name] = node
        return value

    values = [as_output(rewritten(value, awaited).copy(), name) for name, value in outputs.items()]
    read = {name: planning.column(name) for name in sorted(column_names(values).intersection(source.columns))} | operands
    # Counting rows needs some column.
    rows = projected(source, list(read.items()) or [(planning.new_column(BOOL).name, constant(True, BOOL))], scope)
    inputs, name = tuple([ResultColumn(each, planning.types[each]) for each in rows.columns]), f"rows_{len(planning.sources)}"
    table = given_descriptor(0, name, tuple([(each.name, each.type) for each in inputs]))
    planning.sources[name] = BaseSource(name, table, {each: at for at, each in enumerate(rows.columns)})
    query = exp.Select(expressions=values, from_=exp.From(this=exp.table_(name)), group=group and group.copy())
    cost = rows.estimate.cost + ENGINE_COST
    step = engine_query(query, scope, Estimate(rows.estimate.rows, cost, cost))
    return EngineStep(columns=step.columns, estimate=step.estimate, source=rows, inputs=inputs, stages=step.stages)


def _stages(query: exp.Expr, scope: Scope, columns: tuple[ResultColumn, ...]) -> SelectPlan:
    def replace(node: exp.Expr) -> exp.Expr | None:
        return parameter(scope.outer[node.name], type_of(node)) if isinstance(node, exp.Column) and node.name in scope.outer else None

    tree = (rewritten(query, replace) if scope.outer else query).copy()
    assert isinstance(tree, exp.Query), tree
    named = {table.name for table in tree.find_all(exp.Table)}
    sources = [source.copy() for name, source in scope.planning.sources.items() if name in named]
    _push_to_table(tree, sources)
    return plan_select(WholeQuery(tree=tree, columns=columns, sources=tuple(sources)))


def _push_to_table(tree: exp.Query, sources: Sequence[BaseSource]) -> None:
    """Move conditions that an outer plan has added to the only table of a SELECT, where they can narrow its spans."""
    items = from_items(tree)
    if len(items) == 1 and isinstance(items[0], exp.Table) and tree.args.get("where"):
        table = [source for source in sources if source.input_name == items[0].name and source.is_stored]
        kept = conjunction(push_down(conjuncts_of(clause_of(tree, "where")), table))
        tree.set("where", None if kept is None else exp.Where(this=kept))


def adaptive(by_rows: Operator, in_engine: EngineQuery, scope: Scope) -> Operator:
    """Return the plan of a query that both executors can run."""
    executor = scope.planning.options.executor
    if executor is not Executor.AUTO:
        return by_rows if executor is Executor.ROWS else in_engine
    operators = list(walk(by_rows))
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
