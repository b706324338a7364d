"""Describes a query in DuckDB: the strategy that the planner chose, stage by stage, with the SQL, the nodes and the keys of each.

Not here: the counts of a run, and the formats (`stage_lines`).
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import assert_never

from dsdb.sql.bind.queries.change_functions import with_change
from dsdb.sql.bind.stored.printer import expression_text
from dsdb.sql.bind.stored.reading import stored_tree
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.released.corrected_functions import is_outdated
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.catalog.virtual.system_tables import virtual_schema
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.access.index_paths import IndexPath
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.estimate import estimate_leaf, nothing_known
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.explain.spans import spelled_partitions, spelled_spans
from dsdb.sql.plan.explain.stage_lines import StageLines
from dsdb.sql.plan.runs.stages import INPUT, gateway_sql, view_sql
from dsdb.sql.plan.strategy import GatherLeaves, RunGraph, RunLocally, Strategy, StreamLeaf
from dsdb.sql.ports.stage_graph import Exchange, ExchangeKind
from dsdb.sql.ports.stages import ColumnCall, LeafStage
from dsdb.sql.ports.transactions import StageRunner
from dsdb.sql.python.vector_functions import functions_in
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span

_QUERYING = ("query", "stage", "leaf")
"""The kinds of stages that run their SQL themselves.  That of a scan or a table stands within another one's."""


def unusable_indexes(
    table: TableDescriptor, paths: Sequence[IndexPath], conditions: Sequence[Scalar], positions: Mapping[str, int]
) -> tuple[tuple[str, str], ...]:
    """Return the indexes that may lack rows of a query, each with the reason.  paths: by the usable ones.

    Of the partial indexes, only those count that begin with a column of the conditions.
    """
    whole = {path.index.index_id for path in paths}
    wanted = {table.columns[positions[name]].column_id for name in column_names(conditions) if name in positions}

    def reason(index: IndexDescriptor) -> str | None:
        if has_other_version(index):
            return "it was built with another version of ICU; REINDEX corrects it"
        if is_outdated(table, index, None):
            return "an older version filled it with other results of a function; REINDEX corrects it"
        if index.predicate is None or index.method or index.index_id in whole or index.columns[0].column_id not in wanted:
            return None
        try:
            predicate = expression_text(stored_tree(index.predicate, Use.INDEX_PREDICATE, table, None))
        except UndefinedObjectError:
            predicate = index.predicate  # it names a type that no column has
        return f"the query's conditions do not imply its own: {predicate}"

    return tuple([(index.name, found) for index in table.indexes if (found := reason(index)) is not None])


def _printed(query: Callable[[], str]) -> str:
    """Print a query as it runs: long lists of values are in tables."""
    with large_values_as_tables():
        return query()


async def explain_stages(
    strategy: Strategy, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf = nothing_known
) -> list[StageLines]:
    """Return the stages of a query, the gateway first.  Raises SqlErrors about a parameter's value, PortError."""
    plan = strategy.plan
    if isinstance(strategy, StreamLeaf):
        found = [StageLines(name="gateway", kind="stream", cut=_spelled_cut(strategy))]
    elif isinstance(strategy, RunGraph):
        found = _graph_stages(strategy, parameters, await runner.graph_placement(strategy.graph, strategy.workers))
    else:
        found = [StageLines(name="gateway", kind="query", sql=_printed(partial(gateway_sql, plan, parameters)))]
    for place in range(len(plan.leaves)):
        found.append(await _leaf_stage(strategy, place, parameters, runner, statistics_of))
    if isinstance(strategy, RunLocally | GatherLeaves) and plan.leaves and all(stage.estimated_given is not None for stage in found[1:]):
        found[0].estimated_given = sum(stage.estimated_given or 0 for stage in found[1:])
    for stage in found:
        stage.routines = [function.source.name for function in functions_in(stage.sql if stage.kind in _QUERYING else None)]
    return found + _other_inputs(plan)


async def _leaf_stage(
    strategy: Strategy, place: int, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf
) -> StageLines:
    """Describe a leaf, by its place in the plan: its keys, its nodes, how it runs, and its estimates."""
    leaf, spans = strategy.plan.leaves[place], _spans(strategy, place, parameters)
    placement = await runner.placement(spans) if spans else []
    stage = StageLines(
        name=leaf.input_name,
        kind="leaf",
        table=leaf.table_name,
        nodes=placement,
        keys=spelled_spans(leaf, spans) if leaf.group is None else spelled_partitions(leaf, leaf.group, parameters),
        columns={name: leaf.table.columns[position].name for name, position in leaf.columns},
        index=None if leaf.index is None else leaf.index.index.name,
        unused=() if leaf.group else unusable_indexes(leaf.table, leaf.indexes, leaf.filters, leaf.positions),
    )
    estimate = estimate_leaf(leaf, parameters, statistics_of(leaf.table), runner.seen_rows(spans))
    _add_run(stage, leaf, strategy, parameters, runner.node_id)
    if estimate.is_known:
        rows_given = _rows_given(strategy, estimate.rows_given, len(placement))
        stage.estimated_read, stage.estimated_given = round(estimate.rows_read), round(min(rows_given, estimate.rows))
    return stage


def _add_run(stage: StageLines, leaf: LeafPlan, strategy: Strategy, parameters: Sequence[Datum], gateway_id: int) -> None:
    """Add how a strategy runs a leaf."""
    match strategy:
        case StreamLeaf():
            _add_query(stage, leaf, strategy.stage)
        case RunLocally():
            stage.kind, stage.sql = "scan", _printed(partial(view_sql, leaf, parameters))
            stage.calls = _spelled_calls(strategy.calls.get(leaf.input_name, ()))
            stage.nodes = [(gateway_id, sum(ranges for _, ranges in stage.nodes or ()))]
            stage.is_filtered_later = bool(leaf.filters)
        case RunGraph():
            stage.kind, stage.sql = "table", _printed(partial(view_sql, leaf, parameters))
            calls = [scan.calls for each in strategy.graph.stages for scan in each.scans if scan.leaf == leaf.input_name]
            stage.calls = _spelled_calls(calls[0] if calls else ())
        case GatherLeaves():
            _add_query(stage, leaf, strategy.stages[leaf.input_name])
            _add_inputs(stage, leaf, strategy)
        case _:
            assert_never(strategy)


def _rows_given(strategy: Strategy, rows: float, nodes: int) -> float:
    """Return the rows that a leaf gives in all.  rows: of one run of its query.  nodes: those that lead its ranges."""
    if isinstance(strategy, RunLocally | RunGraph):
        return rows
    # Each node gives its own groups, or first rows.
    rows *= max(nodes, 1)
    if isinstance(strategy, StreamLeaf) and strategy.limit is not None:
        return min(rows, strategy.limit + (strategy.offset or 0))
    return rows


def _other_inputs(plan: SelectPlan) -> list[StageLines]:
    """Return the inputs of the gateway's query that no leaf gives."""
    found = []
    for virtual in plan.virtual:
        shown = {name: virtual.table.columns[position].name for name, position in virtual.columns}
        found.append(
            StageLines(
                name=virtual.input_name, kind="virtual", table=f"{virtual_schema(virtual.table)}.{virtual.table.name}", columns=shown
            )
        )
    for given in plan.given:
        found.append(StageLines(name=given.input_name, kind="given", table=given.name, columns={name: name for name, _ in given.columns}))
    for changes in plan.changes:
        shown = {name: with_change(changes.table).columns[position].name for name, position in changes.columns}
        found.append(StageLines(name=changes.input_name, kind="changes", table=changes.table.name, columns=shown))
    return found


def _spans(strategy: Strategy, place: int, parameters: Sequence[Datum]) -> tuple[Span, ...]:
    """Return what a leaf reads, by its place in the plan."""
    match strategy:
        case StreamLeaf():
            return strategy.stage.scan.spans
        case RunLocally():
            return strategy.scans[place].spans
        case RunGraph():
            return strategy.plan.leaves[place].spans(parameters)
        case GatherLeaves():
            return strategy.stages[strategy.plan.leaves[place].input_name].scan.spans


def _spelled_cut(strategy: StreamLeaf) -> str:
    cut = ", in the order of the keys" if strategy.plan.in_key_order else ""
    cut += "" if strategy.limit is None else f", limit {strategy.limit}"
    return cut if strategy.offset is None else f"{cut}, offset {strategy.offset}"


def _add_query(stage: StageLines, leaf: LeafPlan, run: LeafStage) -> None:
    """Add the query of a leaf."""
    stage.sql = run.sql or f"SELECT {', '.join(name for name, _ in leaf.columns)} FROM {INPUT}"
    stage.cut = "" if run.scan.limit is None else f", at most {run.scan.limit} of each node"
    stage.calls = _spelled_calls(run.calls)


def _spelled_calls(calls: Sequence[ColumnCall]) -> tuple[str, ...]:
    return tuple([f"{call.name} = {call.function} of {call.column}" for call in calls])


def _add_inputs(stage: StageLines, leaf: LeafPlan, strategy: GatherLeaves) -> None:
    """Add what a gathered leaf gets from others."""
    if leaf.partial is None and leaf.tail is None:
        edges = [edge for edge in strategy.plan.edges if edge.target == leaf.input_name]
        stage.waits = [f"{edge.target_column} in {edge.source}.{edge.source_column}" for edge in edges]


def _graph_stages(strategy: RunGraph, parameters: Sequence[Datum], nodes: Mapping[str, list[tuple[int, int]]]) -> list[StageLines]:
    """Return the gateway's query and the stages of a graph, each before those that it reads.  nodes: by stage."""
    sql = _printed(partial(gateway_sql, strategy.printed, parameters))
    found = [StageLines(name="gateway", kind="query", sql=sql, inputs=tuple(map(_spelled_exchange, strategy.graph.results)))]
    for stage in reversed(strategy.graph.stages):
        scans = [f"{scan.name}: {'a part' if scan.is_divided else 'all'} of {scan.leaf}" for scan in stage.scans]
        inputs = (*scans, *map(_spelled_exchange, stage.exchanges))
        waits = [f"{edge.target}.{edge.target_column} in {edge.source}.{edge.source_column}" for edge in stage.edges]
        found.append(StageLines(name=stage.name, kind="stage", nodes=nodes.get(stage.name, []), sql=stage.sql, inputs=inputs, waits=waits))
        found[-1].estimated_given = round(stage.rows)
    return found


def _spelled_exchange(exchange: Exchange) -> str:
    match exchange.kind:
        case ExchangeKind.ALL:
            return f"{exchange.name}: all rows of {exchange.source}"
        case ExchangeKind.LOCAL:
            return f"{exchange.name}: the rows of {exchange.source} on the same node"
        case ExchangeKind.HASH:
            return f"{exchange.name}: {exchange.source}, repartitioned by the hash of {exchange.keys}"
        case ExchangeKind.ORDER:
            return f"{exchange.name}: {exchange.source}, repartitioned in the order of {exchange.order and exchange.order.name}"
