"""Describes a query in DuckDB: the strategy that the planner chose, stage by stage, with the SQL, the nodes and the keys of each.

gateway
  SELECT c2 AS c5, CAST(coalesce(sum(p1), 0) AS BIGINT) AS c6 FROM t1 GROUP BY c2
  actual: 12 rows in 3.1 ms, 2.0 ms of them in DuckDB; 24 rows, 384 bytes gathered
t1: leaf over users on node 1 (2 ranges), node 3 (1 range)
  keys: id from 5
  SELECT c2, count(*) AS p1 FROM (SELECT * FROM input WHERE (c3 > 7)) AS t1 GROUP BY c2
  estimated: 9000 rows read, 12 given
  node 1: read 9000 rows, gave 12, in 1.5 ms, 1.0 ms of them in DuckDB; blocks: 1 read, 3 pruned; moved 0 bytes

Only EXPLAIN ANALYZE has the lines with counts of what happened.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, assert_never

import msgspec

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
from dsdb.sql.plan.duckdb_plans.partition_groups import PartitionGroup
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.estimate import estimate_leaf, nothing_known
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.stages import INPUT, gateway_sql, view_sql
from dsdb.sql.plan.strategy import GatherLeaves, RunGraph, RunLocally, Strategy, StreamLeaf
from dsdb.sql.ports.stage_graph import Exchange, ExchangeKind
from dsdb.sql.ports.stages import ColumnCall, FragmentCounts, LeafStage, StageReport
from dsdb.sql.ports.transactions import StageRunner
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.key_forms import key_text
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import key_codec
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import Span

SPANS_SHOWN = 3


class StageLines(msgspec.Struct, kw_only=True):
    """A stage, for both formats.  nodes: id and number of ranges of each node that runs it; columns: DuckDB name → column of the table."""

    name: str
    kind: str
    table: str | None = None
    nodes: list[tuple[int, int]] | None = None
    keys: str | None = None
    sql: str | None = None
    cut: str = ""
    """The effect of LIMIT and OFFSET, in words."""
    columns: dict[str, str] | None = None
    estimated_read: int | None = None
    """Expected rows read; None if the table is unknown."""
    estimated_given: int | None = None
    """Expected rows given; for the gateway, rows gathered."""
    waits: list[str] = []
    """Join keys by which other stages may restrict what it reads."""
    inputs: tuple[str, ...] = ()
    """Of a stage of a graph and of its gateway: the exchanges and scans that it reads, in words."""
    calls: tuple[str, ...] = ()
    """The calls that are computed on whole columns of its scan."""
    index: str | None = None
    """The index that it reads."""
    unused: tuple[tuple[str, str], ...] = ()
    """Other indexes that fit the conditions, each with the reason why it is not used."""
    is_filtered_later: bool = False
    """Whether the gateway's query applies its conditions, so that it gives more rows than estimated."""
    actual: list[str] = []
    counts: dict[int, FragmentCounts] = {}
    """What each node did, by its id."""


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
        found = _graph_stages(strategy, parameters)
    else:
        found = [StageLines(name="gateway", kind="query", sql=_printed(partial(gateway_sql, plan, parameters)))]
    for place, leaf in enumerate(plan.leaves):
        spans = _spans(strategy, place, parameters)
        placement = await runner.placement(spans) if spans else []
        stage = StageLines(
            name=leaf.input_name,
            kind="leaf",
            table=leaf.table_name,
            nodes=placement,
            keys=_spelled_spans(leaf, spans) if leaf.group is None else _spelled_partitions(leaf, leaf.group, parameters),
            columns={name: leaf.table.columns[position].name for name, position in leaf.columns},
            index=None if leaf.index is None else leaf.index.index.name,
            unused=() if leaf.group else unusable_indexes(leaf.table, leaf.indexes, leaf.filters, leaf.positions),
        )
        estimate = estimate_leaf(leaf, parameters, statistics_of(leaf.table), runner.seen_rows(spans))
        rows_read = estimate.rows_read
        # Each node gives its own groups, or first rows.
        rows_given = estimate.rows_given * max(len(placement), 1)
        match strategy:
            case StreamLeaf():
                _add_query(stage, leaf, strategy.stage)
                if strategy.limit is not None:
                    rows_given = min(rows_given, strategy.limit + (strategy.offset or 0))
            case RunLocally():
                stage.kind, stage.sql = "scan", _printed(partial(view_sql, leaf, parameters))
                stage.calls = _spelled_calls(strategy.calls.get(leaf.input_name, ()))
                stage.nodes = [(runner.node_id, sum(ranges for _, ranges in placement))]
                rows_given, stage.is_filtered_later = estimate.rows_given, bool(leaf.filters)
            case RunGraph():
                stage.kind, rows_given = "table", estimate.rows_given
            case GatherLeaves():
                _add_query(stage, leaf, strategy.stages[leaf.input_name])
                _add_inputs(stage, leaf, strategy)
            case _:
                assert_never(strategy)
        if estimate.is_known:
            stage.estimated_read, stage.estimated_given = round(rows_read), round(min(rows_given, estimate.rows))
        found.append(stage)
    if isinstance(strategy, RunLocally | GatherLeaves) and plan.leaves and all(stage.estimated_given is not None for stage in found[1:]):
        found[0].estimated_given = sum(stage.estimated_given or 0 for stage in found[1:])
    return found + _other_inputs(plan)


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


def _graph_stages(strategy: RunGraph, parameters: Sequence[Datum]) -> list[StageLines]:
    """Return the gateway's query and the stages of a graph, each before those that it reads."""
    sql = _printed(partial(gateway_sql, strategy.printed, parameters))
    found = [StageLines(name="gateway", kind="query", sql=sql, inputs=tuple(map(_spelled_exchange, strategy.graph.results)))]
    for stage in reversed(strategy.graph.stages):
        scans = [f"{scan.name}: {'a part' if scan.is_divided else 'all'} of {scan.leaf}" for scan in stage.scans]
        inputs = (*scans, *map(_spelled_exchange, stage.exchanges))
        waits = [f"{edge.target}.{edge.target_column} in {edge.source}.{edge.source_column}" for edge in stage.edges]
        found.append(
            StageLines(name=stage.name, kind="stage", sql=stage.sql, inputs=inputs, waits=waits, estimated_given=round(stage.rows))
        )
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


def add_counts(stages: Sequence[StageLines], rows: int, seconds: float, report: QueryReport) -> None:
    """Add what a run did, which gave some rows."""
    for stage in stages:
        if stage.name in report.stages:
            _stage_counts(stage, report.stages[stage.name])
    _gateway_counts(stages[0], rows, seconds, report)


def _stage_counts(stage: StageLines, report: StageReport) -> None:
    """Add what the fragments of a stage did."""
    stage.counts = dict(sorted(report.nodes.items()))
    for node_id, counts in stage.counts.items():
        duckdb = f", {_milliseconds(counts.engine_s)} of them in the engine" if counts.engine_s else ""
        blocks = f"; blocks: {counts.blocks_read} read, {counts.blocks_pruned} pruned" if counts.blocks_read or counts.blocks_pruned else ""
        done = f"read {counted(counts.rows_read, 'row')}, gave {counts.rows_given}, in {_milliseconds(counts.seconds)}{duckdb}"
        stage.actual.append(f"node {node_id}: {done}{blocks}; moved {counted(counts.moved_bytes, 'byte')}")
    if stage.is_filtered_later:
        stage.actual.append("the rows given were counted before the conditions, and estimated after them")
    if report.is_late_materialised:
        stage.actual.append("the keys of its rows were looked for first, by the columns of the conditions")
    elif report.fragments > len(report.nodes):
        stage.actual.append(f"{report.fragments} fragments, as some broke off and were run again elsewhere")


def _gateway_counts(stage: StageLines, rows: int, seconds: float, report: QueryReport) -> None:
    """Add what the gateway did."""
    duckdb = f", {_milliseconds(report.engine_s)} of them in the engine" if report.engine_s else ""
    gathered = f"; {counted(sum(report.gathered_rows.values()), 'row')}, {counted(report.gathered_bytes, 'byte')} gathered"
    in_files = f", {report.bytes_in_files} of them in files as they did not fit into memory" if report.bytes_in_files else ""
    done = f"{counted(rows, 'row')} in {_milliseconds(seconds)}{duckdb}"
    stage.actual += [f"it ran again, as its stages broke off: {reason}" for reason in report.broken]
    stage.actual.append(f"actual: {done}{gathered if stage.kind == 'query' else ''}{in_files}")


def text_lines(stages: Sequence[StageLines]) -> list[str]:
    """Return the lines below DuckDB's node."""
    lines: list[str] = []
    for stage in stages:
        match stage.kind:
            case "stream":
                lines.append(f"gateway: rows as they come{stage.cut}")
            case "query":
                lines += ["gateway", f"  {stage.sql}", *[f"  reads {each}" for each in stage.inputs]]
            case "stage":
                lines += [f"{stage.name}: stage", f"  {stage.sql}", *[f"  reads {each}" for each in stage.inputs]]
                lines += [f"  perhaps only: {', '.join(stage.waits)}"] if stage.waits else []
            case "table":
                lines += [f"{stage.name}: table {stage.table}", f"  keys: {stage.keys}"]
            case "leaf":
                places = ", ".join(f"node {node_id} ({counted(ranges, 'range')})" for node_id, ranges in stage.nodes or ())
                lines.append(f"{stage.name}: leaf over {stage.table} on {places or 'no node: no key can match'}")
                lines += [f"  keys: {stage.keys}", f"  {stage.sql}{stage.cut}"]
                lines += [f"  perhaps only: {', '.join(stage.waits)}"] if stage.waits else []
            case "scan":
                places = ", ".join(f"node {node_id} ({counted(ranges, 'range')})" for node_id, ranges in stage.nodes or () if ranges)
                lines.append(f"{stage.name}: scan of {stage.table} here, {places or 'of nothing: no key can match'}")
                lines += [f"  keys: {stage.keys}", f"  {stage.sql}"]
            case "virtual":
                lines.append(f"{stage.name}: Virtual table {stage.table}")
            case "changes":
                lines.append(f"{stage.name}: changes of {stage.table}")
            case _:
                lines.append(f"{stage.name}: rows given with the statement as {stage.table}")
        if stage.kind == "given":
            lines.append(f"  columns: {', '.join(stage.columns or ())}")
        elif stage.columns is not None:
            lines.append(f"  columns: {', '.join(f'{name} = {column}' for name, column in stage.columns.items())}")
        lines += [f"  on whole columns: {call}" for call in stage.calls]
        if stage.index is not None:
            lines.append(f"  by index: {stage.index}")
        lines += [f"  not by index {name}: {reason}" for name, reason in stage.unused]
        if stage.estimated_read is not None:
            lines.append(f"  estimated: {counted(stage.estimated_read, 'row')} read, {stage.estimated_given} given")
        elif stage.estimated_given is not None and stage.kind == "stage":
            lines.append(f"  estimated: {counted(stage.estimated_given, 'row')} given")
        elif stage.estimated_given is not None:
            lines.append(f"  estimated: at most {counted(stage.estimated_given, 'row')} gathered")
        lines += [f"  {line}" for line in stage.actual]
    return lines


def stage_document(stage: StageLines) -> dict[str, Any]:
    """Return a stage for FORMAT JSON."""
    document = {
        "stage": stage.name,
        "kind": stage.kind,
        "table": stage.table,
        "keys": stage.keys,
        "sql": stage.sql,
        "nodes": None if stage.nodes is None else [{"node": node_id, "ranges": ranges} for node_id, ranges in stage.nodes],
        "columns": stage.columns,
        "estimated_rows_read": stage.estimated_read,
        "estimated_rows_given": stage.estimated_given,
        "index": stage.index,
        "unused_indexes": dict(stage.unused) or None,
        "reads": list(stage.inputs) or None,
        "perhaps_only": stage.waits or None,
        "actual": [{"node": node_id} | _fields(counts) for node_id, counts in stage.counts.items()] or stage.actual or None,
    }
    return {key: value for key, value in document.items() if value is not None}


def _fields(counts: FragmentCounts) -> dict[str, int | float]:
    return {name: getattr(counts, name) for name in counts.__struct_fields__}


def _milliseconds(seconds: float) -> str:
    return f"{seconds * 1e3:.1f} ms"


def _spelled_partitions(leaf: LeafPlan, group: PartitionGroup, parameters: Sequence[Datum]) -> str:
    names = [each.name for each in group.leaves(parameters)]
    more = f" and {len(names) - SPANS_SHOWN} more" if len(names) > SPANS_SHOWN else ""
    return f"{_spelled_spans(leaf, leaf.access.spans(parameters))} in {', '.join(names[:SPANS_SHOWN])}{more}" if names else "none"


def _spelled_spans(leaf: LeafPlan, spans: Sequence[Span]) -> str:
    if not spans:
        return "none"
    if spans == (rows_of(leaf.table).span,):
        return "all"
    shown = "; ".join(_spelled_span(leaf, span) for span in spans[:SPANS_SHOWN])
    more = len(spans) - SPANS_SHOWN
    return shown if more <= 0 else f"{shown}; and {counted(more, 'span')} more"


def _spelled_span(leaf: LeafPlan, span: Span) -> str:
    start, end = _spelled_key(leaf, span.start), _spelled_key(leaf, span.end)
    if span.end == span.start + b"\x00":
        return f"({start})"
    return f"({start}) to ({end})"


def _spelled_key(leaf: LeafPlan, key: bytes) -> str:
    """Spell the columns of a key, or of the longest readable prefix of a boundary."""
    rows = rows_of(leaf.table)
    columns = rows.key_columns()
    for count in range(len(columns), 0, -1):
        codec = key_codec(rows.key_codec.columns[:count])
        try:
            values, _ = codec.decode_from(key, rows.columns_offset)
        except (KeyFormatError, IndexError, ValueError):
            continue
        spelled = ("NULL" if value is None else key_text(value, column.type) for value, column in zip(values, columns))
        return ", ".join(spelled)
    return "" if key.startswith(rows.prefix) else "end"
