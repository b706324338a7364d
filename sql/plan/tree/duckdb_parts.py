"""Makes DuckDB's operator for a part of a query, and decides whether the row executor tries that part first.

DuckDB reads each table by the path that is cheapest for the table's own conditions (`scans.own_read`):

    few rows by the primary key or a covering index     it scans these spans
    few rows by another index                           the row executor finds their keys (`KeySearch`)
    many rows                                           it scans the table

Sub-queries whose values can narrow these reads run first (`early_values`).

Invariants:
- The stages of a part are planned only when it runs or is explained, because most parts with an `Adaptive` never need them.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.from_clause import push_down
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.functions import FunctionKind
from dsdb.sql.ir.relational import GroupElement, Item, Output, Query, Select, TableInput, filler, outputs_of
from dsdb.sql.ir.rewriting import column_names, find_relations, relations_in, rewritten, with_scalars_rewritten
from dsdb.sql.ir.scalars import Call, ColumnRef, Or, Scalar, conjunction, conjuncts_of, constant, parameter
from dsdb.sql.plan.duckdb_plans.select import SelectPlan, plan_select
from dsdb.sql.plan.operators import (
    Adaptive,
    Aggregate,
    DuckdbQuery,
    DuckdbStep,
    Estimate,
    Filter,
    HashJoin,
    JoinKind,
    KeySearch,
    NestedLoop,
    Operator,
    PartitionScan,
    ProjectSet,
    RecursiveUnion,
    Scan,
    Unary,
    Values,
    VirtualScan,
    Window,
    subplans_in,
    walk_plan,
)
from dsdb.sql.plan.tree.duckdb_costs import DUCKDB_CELLS, DUCKDB_COST, DUCKDB_KEY_COST, DUCKDB_ROW_COST, JOIN_ERROR, duckdb_cost
from dsdb.sql.plan.tree.scalars import is_correlated, is_immediate, projected
from dsdb.sql.plan.tree.scans import WHOLE_TABLE_COST, key_columns, own_read
from dsdb.sql.plan.tree.scope import DuckdbOnlyError, Executor, OwnRead, Request, Scope
from dsdb.sql.rows.client_tables import given_descriptor
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import BOOL

with deferrable_imports():
    from dsdb.sql.duckdb.evaluation_order import has_guarded_query
    from dsdb.sql.plan.tree.late_outputs import with_late_outputs

FILTERED_ROWS_MIN, FILTERED_JOIN_SHARE = 500_000, 0.6
"""Join keys drop most rows of so large a table before DuckDB gets them (`key_transfer`), at 2 ns a value.  Queries with such a join
take between a fifth and this share of their cost."""
CORRELATED_ROWS_MAX = 100
"""DuckDB may find so many rows for each outer row.  With more, it should rather take the whole join."""
FIRST_RUNS_MAX = 16
"""The more the rows are expected to exceed their budget, the later they are tried, but after so many runs at the latest."""
SECOND_PROBE_COST = 10_000
"""The second run of a query tries the row executor up to this cost, because the estimate may be far too high."""
PERHAPS_NO_ROWS = 5
"""A part that is expected to give at most so many rows, or so many of a table's sample, often gives none."""
UNKNOWN = Estimate(1_000.0, 5.0 * DUCKDB_COST, 5.0 * DUCKDB_COST)
"""Of a query that only DuckDB can run."""
_UNBOUNDED = frozenset({RecursiveUnion, ProjectSet, Window, DuckdbQuery, VirtualScan})
"""The operators whose work is not bounded by the keys that a plan reads."""


def as_query(node: Query | Item, scope: Scope, request: Request) -> Query:
    """Return a query for an item of FROM with the conditions and order of a request; any other query as it is."""
    if isinstance(node, Query):
        return node
    planning = scope.planning
    outputs = [Output(name, planning.column(name)) for name in node.columns if name in planning.used and name in planning.types]
    return Select(tuple(outputs) or filler("nothing"), node, where=conjunction(request.conditions), order=request.order)


def duckdb_query(query: Query, scope: Scope, estimate: Estimate, columns: Sequence[ResultColumn] | None = None) -> DuckdbQuery:
    """Make the operator that runs a query in DuckDB.  columns: of the statement's result, if it is that query."""
    names = query.columns
    if columns is None:
        columns = [ResultColumn(name, scope.planning.types.get(name, BOOL)) for name in names]
    planning = scope.planning
    inputs = sorted({node.name for node in relations_in(query) if isinstance(node, TableInput)})
    # A query of one table runs in DuckDB because its rows are many.
    may_search = len(inputs) > 1 and planning.options.executor is Executor.AUTO
    index_ids, searches = dict[str, int](), list[KeySearch]()
    for name in inputs if planning.options.uses_indexes else ():
        source = planning.sources[name]
        if source.table.indexes and source.tree is None and source.is_stored and source.conditions():
            read = own_read(source, scope)
            if read.in_duckdb.index_id is not None:
                index_ids[name] = read.in_duckdb.index_id
            if may_search and (search := _key_search(source, read)) is not None:
                searches.append(search)
    return DuckdbQuery(
        columns=names,
        estimate=estimate,
        results=tuple(columns),
        stages=_LateStages(partial(_stages, query, scope, tuple(columns), index_ids, estimate)),
        is_correlated=scope.count > planning.parameter_count,
        searches=tuple(searches),
    )


class _LateStages:
    """Plans stages at its first call.  `functools.cache` would take longer to wrap the function than the rest of the operator takes."""

    def __init__(self, plan: Callable[[], SelectPlan]) -> None:
        self._plan = plan
        self._stages: SelectPlan | None = None

    def __call__(self) -> SelectPlan:
        if self._stages is None:
            self._stages = self._plan()
        return self._stages


def _key_search(source: BaseSource, read: OwnRead) -> KeySearch | None:
    """Return the search for a table's keys if it costs less than DuckDB's scan."""
    plan, budget = read.plan, read.in_duckdb.cells / DUCKDB_CELLS + WHOLE_TABLE_COST
    is_templates_path = (
        isinstance(plan, Scan) and not (plan.search or plan.access.skipped is not None) and (plan.is_covering or not plan.index)
    )
    if is_templates_path or plan.estimate.cost + plan.estimate.rows * DUCKDB_KEY_COST > budget:
        return None
    # EXPLAIN ANALYZE counts the copy apart from the plan of the row executor.
    return KeySearch(source.input_name, source.table, msgspec.structs.replace(plan), key_columns(source), int(budget))


def duckdb_step(source: Operator, outputs: Mapping[str, Scalar], scope: Scope, group: tuple[GroupElement, ...] = ()) -> DuckdbStep:
    """Make the operator that computes aggregates or window functions in DuckDB, over the rows of a plan.

    Raises DuckdbOnlyError in a trial that looks no rows up by an index, because DuckDB can then run the plan as well.
    """
    if scope.is_trial and not any(isinstance(each, Scan) and (each.index or each.search) for each in walk_plan(source)):
        raise DuckdbOnlyError("this aggregate or window function")
    planning, operands = scope.planning, dict[str, Scalar]()

    def awaited(node: Scalar) -> Scalar | None:
        if (isinstance(node, Call) and node.overload.kind is not FunctionKind.SCALAR) or is_immediate(node):
            return None
        value = planning.new_column(node.type)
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
    cost = rows.estimate.cost + DUCKDB_COST
    step = duckdb_query(query, scope, Estimate(rows.estimate.rows, cost, cost))
    return DuckdbStep(columns=step.columns, estimate=step.estimate, source=rows, inputs=inputs, stages=step.stages)


def _stages(query: Query, scope: Scope, columns: tuple[ResultColumn, ...], index_ids: Mapping[str, int], estimate: Estimate) -> SelectPlan:
    def passed(node: Scalar) -> Scalar | None:
        return parameter(scope.outer[node.name], node.type) if isinstance(node, ColumnRef) and node.name in scope.outer else None

    tree = with_scalars_rewritten(query, passed) if scope.outer else query
    tree = with_late_outputs(tree, scope) if tree.sub_queries else tree
    named = {table.name for table in find_relations(tree, TableInput)}
    sources = [source.copy() for name, source in scope.planning.sources.items() if name in named]
    for source in sources:
        source.index_id = index_ids.get(source.input_name)
    if isinstance(tree, Select) and isinstance(tree.first, TableInput) and not tree.joins and tree.where:
        # Conditions that an outer plan has added can narrow the spans of the only table.
        table = [source for source in sources if source.input_name == tree.first.name and source.is_stored]
        tree = replace(tree, where=conjunction(push_down(conjuncts_of(tree.where), table)))
    return plan_select(WholeQuery(tree=tree, columns=columns, sources=tuple(sources)), math.inf if estimate is UNKNOWN else estimate.rows)


def adaptive(query: Query, by_rows: Operator, in_duckdb: Callable[[], DuckdbQuery], scope: Scope) -> Operator:
    """Return the plan of a query that both executors can run.  in_duckdb: makes DuckDB's operator, which reads by key do not need."""
    executor = scope.planning.options.executor
    if executor is not Executor.AUTO:
        return by_rows if executor is Executor.ROWS else in_duckdb()
    operators = walk_plan(by_rows)
    scans = [each for each in operators if isinstance(each, Scan)]
    if _is_always_best(by_rows, operators, scans):
        return by_rows
    has_pairs = any(scan.in_duckdb.pairs for scan in scans)
    budget = int(round(duckdb_cost(query, operators, scope), -2))
    excess = by_rows.estimate.cost / budget / (JOIN_ERROR if has_pairs else 1)
    duckdb_runs = 0 if excess <= 1 or _has_assumed_sizes(by_rows, scope) else min(math.ceil(excess), FIRST_RUNS_MAX)
    # Only now, because the estimate by rows overrates its own parts in DuckDB as much.
    if any(_gets_join_keys(scan, scope) for scan in scans):
        budget = int(round(budget * FILTERED_JOIN_SHARE, -2))
    probes: tuple[int, ...] = ()
    if duckdb_runs and not scope.planning.options.is_rewritten:
        second = 0 if _begins_with_large_scan(by_rows) else min(SECOND_PROBE_COST, budget)
        probes = DUCKDB_COST if _may_end_early(by_rows, scope) else 0, second
    return Adaptive(
        columns=by_rows.columns,
        estimate=by_rows.estimate,
        by_rows=by_rows,
        in_duckdb=in_duckdb(),
        budget=budget,
        duckdb_runs=duckdb_runs,
        probes=probes,
    )


def _is_always_best(plan: Operator, operators: Sequence[Operator], scans: Sequence[Scan]) -> bool:
    """Tell whether DuckDB cannot beat a plan with these operators: it reads listed keys, or searches a vector index for each row."""
    are_listed = True
    for scan in scans:
        if scan.nearest is not None and scan.nearest.is_correlated:
            # DuckDB would compare each outer row with all rows.
            return True
        are_listed = are_listed and scan.access.is_point and not scan.access.has_array
    is_cheap = plan.estimate.cost <= DUCKDB_COST or len(scans) == 1
    if not (are_listed and is_cheap and _UNBOUNDED.isdisjoint(map(type, operators))):
        return False
    return all(each.estimate.is_single for each in operators if isinstance(each, PartitionScan))


def _gets_join_keys(scan: Scan, scope: Scope) -> bool:
    """Tell whether a scan looks up the keys of another table in a large one."""
    statistics = scope.planning.statistics_of(scan.table)
    return statistics is not None and statistics.rows >= FILTERED_ROWS_MIN and any(map(is_correlated, scan.access.taken))


def _begins_with_large_scan(plan: Operator) -> bool:
    """Tell whether a plan certainly reads all of a table that exceeds any probe."""
    while isinstance(plan, Unary):
        plan = _first_input(plan)
    if not isinstance(plan, Scan) or plan.first_rows or plan.is_ordered or plan.index or plan.search or plan.access.is_narrowed:
        return False
    return plan.estimate.cost > SECOND_PROBE_COST


def _first_input(plan: Unary) -> Operator:
    return plan.inner if isinstance(plan, HashJoin) and not plan.builds_late else plan.source


def _may_end_early(plan: Operator, scope: Scope) -> bool:
    """Tell whether a run may well not reach the costly part of a plan, which DuckDB would compute anyway."""
    return plan.estimate.cost - _cost_of_optional_queries(plan) <= DUCKDB_COST or _may_begin_empty(plan, scope)


def _cost_of_optional_queries(plan: Operator) -> float:
    """Return the cost of the uncorrelated sub-queries that run only if a row fails the first branch of an OR."""
    conditions = [condition for each in walk_plan(plan) if isinstance(each, Filter) for condition in each.conditions]
    branches = [branch for each in conditions if isinstance(each, Or) for branch in each.operands[1:]]
    return sum([each.plan.estimate.cost for branch in branches for each in subplans_in(branch) if each.is_constant])


def _may_begin_empty(plan: Operator, scope: Scope) -> bool:
    """Tell whether a plan begins with a cheap part that gives so few rows that there may be none."""
    while plan.estimate.cost > DUCKDB_COST or not _may_give_no_rows(plan, scope):
        if not isinstance(plan, Unary):
            return False
        plan = _first_input(plan)
    is_joined = False
    while isinstance(plan, Unary) and not isinstance(plan, Aggregate | Filter):
        is_joined = is_joined or (isinstance(plan, HashJoin | NestedLoop) and plan.kind is JoinKind.INNER)
        plan = plan.source
    return is_joined if isinstance(plan, Values) else not isinstance(plan, Aggregate)


def _may_give_no_rows(plan: Operator, scope: Scope) -> bool:
    """Tell whether an estimate leaves that open.  The share of a `Filter` is a guess, and a sample misses the rare values of a table."""
    statistics = scope.planning.statistics_of(plan.table) if isinstance(plan, Scan) else None
    sample = None if statistics is None else statistics.sample_rows
    rows_for_sampled = statistics.rows / len(sample) if statistics is not None and sample else 1.0
    return isinstance(plan, Filter) or plan.estimate.rows <= PERHAPS_NO_ROWS * rows_for_sampled


def _has_assumed_sizes(plan: Operator, scope: Scope) -> bool:
    """Tell whether nobody has counted the rows of most tables of a plan.  Such tables are usually small, so a trial by rows is worth it."""
    scans = [each for each in walk_plan(plan) if isinstance(each, Scan | VirtualScan)]
    counted = [each for each in scans if isinstance(each, Scan) and scope.planning.statistics_of(each.table) is not None]
    return 2 * len(counted) < len(scans)


def cheaper_executor(item: Query | Item, plan: Operator, scope: Scope, request: Request) -> Operator:
    """Return the plan of a joined item, or DuckDB's if that is far cheaper: it scans many rows for a few, which then look up others."""
    is_free = scope.is_trial and scope.planning.options.executor is Executor.AUTO and not request.order
    if not is_free or plan.estimate.cost < 4 * DUCKDB_COST or not all(map(scope.suits_duckdb, [item, *request.conditions])):
        return plan
    if scope.outer and plan.estimate.rows > CORRELATED_ROWS_MAX:
        return plan
    query = as_query(item, scope, request)
    own = duckdb_cost(query, walk_plan(plan), scope)
    cost = own + plan.estimate.rows * DUCKDB_ROW_COST
    if 2 * cost > plan.estimate.cost or has_guarded_query(query) or _has_assumed_sizes(plan, scope):
        return plan
    made = duckdb_query(query, scope, Estimate(plan.estimate.rows, cost, own))
    return msgspec.structs.replace(made, own_cost=own - DUCKDB_COST, by_rows=partial(as_in_duckdb, plan, item, query, scope))


def as_in_duckdb(plan: Operator, node: Query | Item, query: Query, scope: Scope) -> Operator:
    """Give the plan of a node the columns that DuckDB has for it.  query: `as_query` of the node."""
    return projected(plan, query.outputs, scope) if query is not node and isinstance(query, Select) else plan
