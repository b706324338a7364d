"""Makes the graph of a query's stages: plans its exchanges, finds the inputs of each stage, and prints its SQL.

A stage also gets the small tables whose keys restrict its scans, even if another stage joins them.  So a large table is repartitioned
without the rows that a later join would drop.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import nullcontext
from typing import NamedTuple

import msgspec
import pyarrow as pa

from dsdb.sql.bind.scalars.calls import catalog_calls
from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.duckdb.formulas.offers import with_passed_leaves
from dsdb.sql.duckdb.large_values import large_values_as_tables, large_values_in_text
from dsdb.sql.duckdb.printer import duckdb_sql
from dsdb.sql.functions import decimals
from dsdb.sql.functions.python_udfs import udfs_in
from dsdb.sql.ir.relational import Compound, Query, Relational, TableInput
from dsdb.sql.ir.rewriting import column_names, find_relations, relations_in, substitute_parameters, transformed
from dsdb.sql.ir.scalars import Scalar, column_of, constant
from dsdb.sql.plan.duckdb_plans.join_keys import key_edges
from dsdb.sql.plan.duckdb_plans.select import ChangesInput, GivenInput, LeafPlan, SelectPlan, VirtualInput
from dsdb.sql.plan.estimates.estimate import LeafEstimate, nothing_known
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.exchanges.builder import PlannedExchange, PlannedStage, StageBuilder, Thresholds
from dsdb.sql.plan.exchanges.distribution import DIVIDED, Rows
from dsdb.sql.plan.exchanges.queries import Planner
from dsdb.sql.plan.exchanges.sizes import Sizes
from dsdb.sql.plan.runs.scaled_decimals import likely_forms, with_scaled_columns
from dsdb.sql.plan.runs.stages import GAPS_ROWS_MIN, leaf_scan, query_sql, scan_name, streamed, view_sql
from dsdb.sql.ports.stage_graph import (
    ALL_BUCKETS,
    ANY_BUCKET,
    BUCKETED,
    BUCKETS,
    Exchange,
    ScaledQuery,
    ScanInput,
    SortColumn,
    Stage,
    StageGraph,
    Workers,
)
from dsdb.sql.ports.stages import ColumnCall, KeyEdge, SideTable
from dsdb.sql.python.vector_functions import functions_in
from dsdb.sql.rows.result_columns import arrow_type
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import narrow_type

RELATIONS_MAX = 1_000
"""A query with more relational nodes gets no graph, because the time to plan one grows with the square of their depth."""


class GraphRequest(NamedTuple):
    """What a graph depends on.  plan: its leaves only scan and filter; calls, known: by leaf."""

    plan: SelectPlan
    calls: Mapping[str, tuple[ColumnCall, ...]]
    parameters: Sequence[Datum]
    known: Mapping[str, LeafEstimate]
    workers: Workers
    memory_bytes: int
    least: Thresholds
    is_narrow: bool = True
    """Compute decimals in 64 bits where possible, which fails if they overflow (`decimals.in_64_bits`)."""
    statistics_of: StatisticsOf = nothing_known


class PlannedGraph(NamedTuple):
    """A graph, and the gateway's query over its results.  gathered_rows: expected rows that one node gets from the others."""

    graph: StageGraph
    gateway: Query
    gathered_rows: float
    only_relays: bool
    """Its tasks would only write the rows of tables to files, for the gateway to fetch.  Leaves can send them as they come."""


def plan_graph(request: GraphRequest) -> PlannedGraph | None:
    """Return the graph of a query; None if only the gateway can run it.  Raises SqlErrors about a parameter's value."""
    plan = request.plan
    assert plan.gateway is not None, "a streaming plan needs no graph"
    # Only the gateway knows the session's catalogue.
    if catalog_calls(plan.gateway) or len(relations_in(plan.gateway)) > RELATIONS_MAX:
        return None
    columns = _given_columns(plan, column_names([plan.gateway]))
    tree = with_passed_leaves(plan.gateway, request.parameters)
    tree = transformed(tree, lambda node: TableInput(node.name, columns[node.name]) if isinstance(node, TableInput) else node)
    sizes = Sizes(plan, tree, request.known, len(request.workers.nodes), request.memory_bytes)
    leaves = {name: Rows(TableInput(name, columns[name]), columns[name], DIVIDED, rows) for name, rows in sizes.leaf_rows.items()}
    builder = StageBuilder(leaves, plan.leaves, request.workers.replicated, sizes, request.least, request.parameters)

    def sent(node: Relational) -> Relational:
        is_scan = isinstance(node, TableInput) and node.name in builder.scans
        return builder.sent_leaf(builder.scans[node.name].leaf.input_name).item if isinstance(node, TableInput) and is_scan else node

    gateway = transformed(Planner(tree, builder).gateway_query(), sent)
    printer = _Printer(request, builder)
    results = tuple(map(printer.exchange, dict.fromkeys(_input_names(gateway))))
    divided = {scan.leaf for stage in printer.stages.values() for scan in stage.scans if scan.is_divided}
    samples = {leaf: request.known[leaf].key_sample() for leaf in sorted(divided)}
    graph = StageGraph(tuple(printer.stages.values()), results, samples, is_forced=not any(request.least))
    given = [builder.stages[name].rows for name in printer.stages]
    only_scans = all(builder.is_plain_scan(rows.item) for rows in given) and not any(stage.key_inputs for stage in graph.stages)
    given_bytes = sum(rows.size * sizes.width_bytes(rows.columns) for rows in given)
    return PlannedGraph(graph, gateway, builder.gathered_rows, only_relays=only_scans and given_bytes > request.memory_bytes)


def _given_columns(plan: SelectPlan, used: set[str]) -> dict[str, tuple[str, ...]]:
    """Return the columns that the query needs of each table.  Counting rows needs one."""
    found = {leaf.input_name: tuple([name for name in leaf.shipped if name in used]) or leaf.shipped[:1] for leaf in plan.leaves}
    others: list[VirtualInput | GivenInput | ChangesInput] = [*plan.virtual, *plan.given, *plan.changes]
    return found | {use.input_name: tuple([name for name, _ in use.columns]) for use in others}


def _input_names(query: Query) -> list[str]:
    return [table.name for table in find_relations(query, TableInput)]


class _Printer:
    """Prints exchanges, and the stages that they read."""

    def __init__(self, request: GraphRequest, builder: StageBuilder) -> None:
        self._request = request
        self._parameters = request.parameters
        self._builder = builder
        self.stages: dict[str, Stage] = {}
        """By their names in the builder, each after those that it reads."""

    def exchange(self, name: str) -> Exchange:
        """Print an exchange, and its stage unless that was done."""
        planned = self._builder.exchanges[name]
        source, order = planned.source, None
        if planned.order is not None:
            order = SortColumn(
                planned.columns[column_of(planned.order.value) or ""], planned.order.is_descending, planned.order.nulls_first
            )
        if source in self._builder.stages:
            if source not in self.stages:
                self.stages[source] = self._stage(self._builder.stages[source], is_sorted=order is not None)
            if order is not None:
                self.stages[source] = msgspec.structs.replace(self.stages[source], sampled=order.name)
            source = self.stages[source].name
        with large_values_in_text():
            keys = [duckdb_sql(substitute_parameters(key, self._parameters)) for key in planned.keys]
            bucket_sql = _bucket_sql(planned, keys) if keys else ""
        columns = tuple([(old, new) for new, old in planned.columns.items()])
        return Exchange(
            name=name, source=source, kind=planned.kind, columns=columns, bucket_sql=bucket_sql, order=order, keys=_spelled(planned, keys)
        )

    def _stage(self, planned: PlannedStage, *, is_sorted: bool) -> Stage:
        builder, uses = self._builder, Counter(_input_names(planned.query))
        edges = self._own_edges(planned.query, uses)
        names = list(uses)
        for name in names:
            found = self._key_sources(name) if name in builder.scans else []
            names += [source for source in dict.fromkeys(edge.source for edge in found) if source not in names]
            edges += found
        exchanges = tuple([self.exchange(name) for name in names if name in builder.exchanges])
        leaves = {name: self._leaf(name) for name in names if name in builder.scans}
        with large_values_as_tables() as large_values:
            views = {name: view_sql(leaf, self._parameters) for name, leaf in leaves.items()}
            sql, scaled = self._sql(planned.query, views), self._scaled(planned.query, leaves)
        leaf = builder.leaf_of(planned.rows.item)
        is_scan = leaf is not None and not leaves[leaf].filters and not self._request.calls.get(leaf)
        # A scan has its decimals in narrow types, so they are sent so.  Arrow cannot compare these, which an exchange for a sort does.
        types = [arrow_type(value.type) for value in planned.query.values]
        schema = pa.schema(zip(planned.query.columns, map(narrow_type, types) if is_scan and not is_sorted else types))
        return Stage(
            name=f"s{len(self.stages) + 1}",
            sql=sql,
            schema=schema.serialize().to_pybytes(),
            scans=tuple([self._scan(name, leaf, views[name]) for name, leaf in leaves.items()]),
            exchanges=exchanges,
            edges=tuple(dict.fromkeys(edges)),
            beside=tuple([SideTable(name, streamed(table)) for name, table in large_values.items()]),
            functions=functions_in(sql),
            scaled=scaled,
            rows=planned.rows.size,
            key_inputs=tuple(names[len(uses) :]),
            is_scan=is_scan,
        )

    def _sql(self, query: Query, views: Mapping[str, str]) -> str:
        with decimals.in_64_bits() if self._request.is_narrow else nullcontext():
            return query_sql(query, self._parameters, views, is_large=self._is_large(query))

    def _is_large(self, query: Query) -> bool:
        """Tell whether a stage may join many rows."""
        builder, names = self._builder, _input_names(query)
        rows = [self._request.known[builder.scans[name].leaf.input_name].rows_read for name in names if name in builder.scans]
        sources = [builder.exchanges[name].source for name in names if name in builder.exchanges]
        rows += [builder.stages[source].rows.size for source in sources if source in builder.stages]
        return max(rows, default=0) >= GAPS_ROWS_MIN

    def _scaled(self, query: Query, leaves: Mapping[str, LeafPlan]) -> ScaledQuery | None:
        """Print a stage's query over the numbers of its plain DECIMALs, if it gains by that."""
        read = tuple([leaves[name] for name in dict.fromkeys(_input_names(query)) if name in leaves])
        plan = msgspec.structs.replace(self._request.plan, gateway=query, leaves=read)
        if not (forms := likely_forms(plan, self._parameters, self._request.statistics_of)):
            return None
        plan = with_scaled_columns(plan, forms, self._parameters)
        views = {leaf.input_name: view_sql(leaf, self._parameters) for leaf in plan.leaves}
        return ScaledQuery(sql=self._sql(plan.gateway or query, views), forms=forms)

    def _own_edges(self, query: Query, uses: Mapping[str, int]) -> list[KeyEdge]:
        """Return the join keys within a stage.  They hold for any rows that a task has."""
        tables = {table.name: table for table in find_relations(query, TableInput)}.values()
        # A set operation has the names of its left side, but also the values of the other.
        owned = Counter([*[name for each in find_relations(query, Compound) for name in each.columns], *_columns_of(tables)])
        edges = key_edges(query, {name: table.name for table in tables for name in table.columns if owned[name] == 1})
        return [edge for edge in edges if uses[edge.target] == 1]

    def _key_sources(self, name: str) -> list[KeyEdge]:
        """Return the join keys by which small tables of the whole query restrict a scan."""
        found = []
        for edge in self._builder.key_sources(self._builder.scans[name].leaf.input_name):
            source = self._builder.broadcast_leaf(edge.source).item
            assert isinstance(source, TableInput), source
            found.append(msgspec.structs.replace(edge, source=source.name, target=name))
        return found

    def _leaf(self, name: str) -> LeafPlan:
        leaf = self._builder.scans[name].leaf
        return leaf if name == leaf.input_name else msgspec.structs.replace(leaf, input_name=name, texts={})

    def _scan(self, name: str, leaf: LeafPlan, view: str) -> ScanInput:
        planned = self._builder.scans[name]
        own_name, calls = planned.leaf.input_name, self._request.calls.get(planned.leaf.input_name, ())
        is_repeatable = not (leaf.has_volatile_filter or calls or functions_in(view) or udfs_in(view))
        return ScanInput(
            name=name,
            table_name=scan_name(leaf),
            leaf=own_name,
            scan=leaf_scan(leaf, self._parameters),
            is_divided=planned.is_divided,
            rows=self._request.known[own_name].rows_read,
            is_restricted=bool(leaf.filters) or leaf.access.is_narrowed,
            passing_sql=view if leaf.filters and is_repeatable and not planned.is_divided else None,
            calls=calls,
        )


def _columns_of(tables: Iterable[TableInput]) -> list[str]:
    return [name for table in tables for name in table.columns]


def _bucket_sql(planned: PlannedExchange, keys: Sequence[str]) -> str:
    """Print the query for the bucket of each row.  Integers of all widths have the same hash."""
    typed = [f"CAST({text} AS {'BIGINT' if key.type.is_integer else duckdb_type(key.type)})" for key, text in zip(planned.keys, keys)]
    # DuckDB's hash tables use the first hash, and would get very slow if the rows of a task agreed in some of its bits.
    bucket = f"hash(hash({', '.join(typed)})) % {BUCKETS}"
    if planned.hot is not None:
        # No row matches a NULL, so the other side needs no copies for it.
        values = [value for value in planned.hot.values if value is not None or planned.hot.is_spread]
        tests = [_is_value(typed[0], planned.keys[0], value) for value in values] or ["FALSE"]
        bucket = f"CASE WHEN {' OR '.join(tests)} THEN {ANY_BUCKET if planned.hot.is_spread else ALL_BUCKETS} ELSE {bucket} END"
    return f"SELECT CAST({bucket} AS SMALLINT) AS bucket FROM {BUCKETED}"


def _is_value(text: str, key: Scalar, value: Datum) -> str:
    if value is None:
        return f"{text} IS NULL"
    return f"{text} = {str(value) if key.type.is_integer else duckdb_sql(constant(value, key.type))}"


def _spelled(planned: PlannedExchange, keys: Sequence[str]) -> str:
    if planned.hot is None:
        return ", ".join(keys)
    return f"{', '.join(keys)}; rows with very common values go to {'any node' if planned.hot.is_spread else 'all nodes'}"
