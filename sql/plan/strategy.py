"""Decides how a query runs.  Execution obeys the strategy, and EXPLAIN prints it; neither decides anything again.

The first that fits:

    StreamLeaf     the query asks one table for its rows: the batches of the only leaf are the result
    RunGraph       the query is large, and other machines can help: its stages run on all nodes (`dsdb.sql.plan.exchanges`)
    RunLocally     this node has a replica of every row, and room for them: it scans the tables, and DuckDB runs the whole query
    RunGraph       the query is too large to gather its tables
    GatherLeaves   leaves filter and aggregate on the nodes that lead their ranges; the gateway's query runs over what they give

The choice depends on the values of parameters and on statistics, so each run makes it.  A strategy can fail, as it rests on
estimates and on where replicas are.  `GatherLeaves` cannot: it follows ranges that move, and works with nodes of older versions.

Not here: queries over few rows, and the choice between lookups and scans (`tree`).
"""

import enum
from collections.abc import Mapping, Sequence
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.ir.rewriting import find_nodes
from dsdb.sql.ir.scalars import Parameter
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate, estimate_leaf, nothing_known
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.hoisted_calls import hoist_in_query
from dsdb.sql.plan.runs.late_materialisation import KeysFirst, plan_keys_first
from dsdb.sql.plan.runs.semi_joins import estimates, plan_semi_joins
from dsdb.sql.plan.runs.stages import leaf_scan, leaf_stage, row_count
from dsdb.sql.ports.stage_graph import StageGraph, Workers
from dsdb.sql.ports.stages import LOCAL_SPANS_MAX, ColumnCall, KeyEdge, LeafStage, TableScan
from dsdb.sql.ports.transactions import StageRunner
from dsdb.sql.resources.worker_thread import are_heavy, run_in_thread, run_in_thread_if_heavy
from dsdb.storage.datum import Datum

with deferrable_imports():
    from dsdb.sql.plan.exchanges.builder import Thresholds
    from dsdb.sql.plan.exchanges.one_node import groups_joins_by_texts, with_local_early_groups
    from dsdb.sql.plan.exchanges.printing import GraphRequest, PlannedGraph, plan_graph

LARGE_ROWS_MIN = 1_000_000
"""One node reads and joins fewer rows in about the time that the tasks of a graph take to start."""
GATHERED_ROWS_MAX = 50_000
"""Gathering the tables of a query costs less than a graph, if none of them has more rows."""
GATHERED_SHARE_MAX = 0.5
"""A graph gains nothing over local replicas, or on a single node, if one node gets more than this share of the rows in the end."""
EARLY_GROUPS_ROWS_MIN = 500_000
"""One node groups fewer rows in about the time that it takes to estimate and plan early groups."""
SLICED_ROWS_MIN = 16_384
"""A leaf scans small slices first, so that a large result begins soon.  Each costs a query in DuckDB, so a smaller result does without."""
_USES_TIMES, _GRAPH, _GROUPS_BY_TEXTS = "uses statement values", "graph", "groups by texts"
"""Keys of `SelectPlan.memos`."""


class Distribute(enum.StrEnum):
    """The values of the setting `distribute`."""

    AUTO = "auto"
    ALWAYS = "always"
    NEVER = "never"


class StreamLeaf(msgspec.Struct, frozen=True, kw_only=True, tag="stream"):
    """Stream the batches of the only leaf."""

    plan: SelectPlan
    stage: LeafStage
    limit: int | None
    offset: int | None
    keys_first: KeysFirst | None = None


class RunLocally(msgspec.Struct, frozen=True, kw_only=True, tag="local"):
    """Scan all tables at this node, and run the whole query over them.  scans: one for each leaf of the plan."""

    plan: SelectPlan
    scans: tuple[TableScan, ...]
    printed: SelectPlan
    """The plan whose query runs.  It reads the results of `calls` from the scans (`hoisted_calls`)."""
    calls: Mapping[str, tuple[ColumnCall, ...]]
    table_rows: Mapping[str, int]
    """The most rows that each leaf is expected to read."""
    passing_shares: Mapping[str, float]
    """Of the large leaves that are joined and have conditions, the share of these rows that is expected to pass."""


class RunGraph(msgspec.Struct, frozen=True, kw_only=True, tag="graph"):
    """Run a graph of stages on some nodes, and the gateway's query over its results."""

    plan: SelectPlan
    graph: StageGraph
    workers: Workers
    printed: SelectPlan
    """The plan whose query runs.  It has no leaves."""


class GatherLeaves(msgspec.Struct, frozen=True, kw_only=True, tag="gather"):
    """Run leaves where their ranges are led, and the gateway's query over what they give.

    All mappings are by the input names of leaves.
    """

    plan: SelectPlan
    stages: Mapping[str, LeafStage]
    semi_joins: Mapping[str, Sequence[KeyEdge]]
    """Leaves that wait for the keys of others, and read only rows that join with them."""


Strategy: TypeAlias = StreamLeaf | RunLocally | RunGraph | GatherLeaves


class _GraphMemo(msgspec.Struct):
    """The last graph of a plan.  Estimating and planning it take as long as a tenth of a large query."""

    inputs: object = None
    known: dict[str, LeafEstimate] = {}
    planned_for: object = None
    planned: "PlannedGraph | None" = None
    local: SelectPlan | None = None
    """The plan that runs in its place on one node."""


class Strategist(msgspec.Struct, frozen=True):
    """Chooses the strategies for one run.  Its methods raise SqlErrors about the values of parameters, and PortError."""

    parameters: Sequence[Datum]
    runner: StageRunner
    statistics_of: StatisticsOf = nothing_known
    memory_bytes: int = 1 << 30
    """Of a node, for queries."""
    distribute: Distribute = Distribute.AUTO

    async def choose(self, query: SelectPlan) -> Strategy:
        """Decide how a query runs."""
        if query.gateway is None:
            return await run_in_thread_if_heavy(self._stream, query)
        plan = query.plain or query
        scans = await self._scans(plan)
        table_rows = self._table_rows(plan, scans)
        is_local = await self.runner.has_local_replicas(scans)
        has_help = self.runner.machines() > 1
        may_gain = not is_local or self.distribute is Distribute.ALWAYS or (has_help and sum(table_rows.values()) >= LARGE_ROWS_MIN)
        if may_gain and (graph := await self.graph(query, is_local=is_local)) is not None:
            return graph
        if not is_local:
            return await self.gather(query)
        printed, calls = await run_in_thread_if_heavy(hoist_in_query, plan, self.parameters, self.statistics_of)
        if printed is plan and len(scans) > 1 and max(table_rows.values()) >= EARLY_GROUPS_ROWS_MIN:
            printed = await self._with_early_groups(plan, scans)
        shares = await run_in_thread_if_heavy(self._passing_shares, plan, table_rows) if plan.edges else {}
        return RunLocally(plan=plan, scans=scans, printed=printed, calls=calls, table_rows=table_rows, passing_shares=shares)

    async def _with_early_groups(self, plan: SelectPlan, scans: Sequence[TableScan]) -> SelectPlan:
        if _GROUPS_BY_TEXTS not in plan.memos:
            plan.memos[_GROUPS_BY_TEXTS] = await run_in_thread_if_heavy(groups_joins_by_texts, plan)
        if not plan.memos[_GROUPS_BY_TEXTS]:
            return plan
        memo = self._memo(plan, scans)
        if memo.local is None:
            memo.known = memo.known or await run_in_thread_if_heavy(self._estimates, plan, scans)
            memo.local = await run_in_thread(with_local_early_groups, plan, self.parameters, memo.known, self.memory_bytes)
        return memo.local

    async def graph(self, query: SelectPlan, *, is_local: bool = False, is_narrow: bool = True) -> RunGraph | None:
        """Plan a graph of stages; None if it is not worth it, or cannot run.  is_local: the query could run locally instead."""
        plan, is_forced = query.plain or query, self.distribute is Distribute.ALWAYS
        scans = await self._scans(plan)
        if self.distribute is Distribute.NEVER or not scans:
            return None
        if not is_forced and max(self._table_rows(plan, scans).values()) <= GATHERED_ROWS_MAX:
            return None
        memo = self._memo(plan, scans)
        known = memo.known = memo.known or await run_in_thread_if_heavy(self._estimates, plan, scans)
        read = [each.rows_read for each in known.values()]
        if not is_forced and not _is_large(query, read, is_local=is_local):
            return None
        workers = await self._workers(plan, scans)
        if workers is None or (is_local and len(workers.nodes) == 1 and not is_forced):
            return None
        if memo.planned_for != (wanted := (workers, is_forced, is_narrow)):
            printed, calls = await run_in_thread_if_heavy(hoist_in_query, plan, self.parameters, self.statistics_of)
            least = Thresholds(0, 0) if is_forced else Thresholds()
            request = GraphRequest(printed, calls, self.parameters, known, workers, self.memory_bytes, least, is_narrow, self.statistics_of)
            memo.planned, memo.planned_for = await run_in_thread(plan_graph, request), wanted
        if (planned := memo.planned) is None or (planned.only_relays and not is_forced):
            return None
        must_reduce = (is_local or len(workers.nodes) == 1) and not is_forced
        if must_reduce and planned.gathered_rows > GATHERED_SHARE_MAX * sum(read):
            return None
        printed = msgspec.structs.replace(plan, gateway=planned.gateway, leaves=(), edges=(), texts={}, memos={})
        return RunGraph(plan=plan, graph=planned.graph, workers=workers, printed=printed)

    async def _workers(self, plan: SelectPlan, scans: Sequence[TableScan]) -> Workers | None:
        by_leaf = {leaf.input_name: scan for leaf, scan in zip(plan.leaves, scans)}
        workers = await self.runner.workers(by_leaf)
        listed = {name for name, scan in by_leaf.items() if len(scan.spans) > LOCAL_SPANS_MAX}
        return workers and workers._replace(replicated=workers.replicated - listed)

    def _memo(self, plan: SelectPlan, scans: Sequence[TableScan]) -> "_GraphMemo":
        """Return what the last run of a plan has found out about its graph, if that had the same values and statistics."""
        if are_heavy(self.parameters) or self.distribute is Distribute.ALWAYS or any(len(each.spans) > LOCAL_SPANS_MAX for each in scans):
            return _GraphMemo()
        trees = [plan.gateway, *[each for leaf in plan.leaves for each in leaf.filters]]
        if _USES_TIMES not in plan.memos:
            numbers = [node.number for tree in trees if tree is not None for node in find_nodes(tree, Parameter)]
            plan.memos[_USES_TIMES] = any(-len(STATEMENT_VALUES) < number <= 0 for number in numbers)
        values = self.parameters if plan.memos[_USES_TIMES] else self.parameters[: -len(STATEMENT_VALUES)]
        counted = [
            (known := self.statistics_of(leaf.table)) and (known.made_us, known.rows, known.sample_rows is None) for leaf in plan.leaves
        ]
        # Equal values may have different spellings, such as 1.0 and 1.00.
        inputs = repr(values), scans, counted, self._table_rows(plan, scans) if None in counted else None
        if not isinstance(memo := plan.memos.get(_GRAPH), _GraphMemo) or memo.inputs != inputs:
            memo = plan.memos[_GRAPH] = _GraphMemo(inputs)
        return memo

    async def gather(self, query: SelectPlan) -> GatherLeaves:
        """Plan leaves that run where their ranges are led."""
        return await run_in_thread_if_heavy(self._gather, query)

    def _gather(self, plan: SelectPlan) -> GatherLeaves:
        stages = {leaf.input_name: leaf_stage(leaf, self.parameters, statistics_of=self.statistics_of) for leaf in plan.leaves}
        known = estimates(plan, self.parameters, stages, self.runner, self.statistics_of)
        return GatherLeaves(plan=plan, stages=stages, semi_joins=plan_semi_joins(plan, known))

    def _stream(self, query: SelectPlan) -> StreamLeaf:
        parameters, [leaf] = self.parameters, query.leaves
        limit, offset = row_count(query.limit, parameters, "LIMIT"), row_count(query.offset, parameters, "OFFSET")
        enough = None if limit is None else limit + (offset or 0)
        stage = leaf_stage(leaf, parameters, limit=enough, ordered=query.in_key_order, statistics_of=self.statistics_of)
        statistics, keys_first = self.statistics_of(leaf.table), None
        if limit is None and stage.scan.spans and leaf.filters and statistics is not None and statistics.rows > SLICED_ROWS_MIN:
            known = estimate_leaf(leaf, parameters, statistics, None)
            keys_first = plan_keys_first(leaf, parameters, known)
            stage = msgspec.structs.replace(stage, is_partial=True) if known.rows < SLICED_ROWS_MIN else stage
        return StreamLeaf(plan=query, stage=stage, limit=limit, offset=offset, keys_first=keys_first)

    async def _scans(self, plan: SelectPlan) -> tuple[TableScan, ...]:
        return tuple([await run_in_thread_if_heavy(leaf_scan, leaf, self.parameters) for leaf in plan.leaves])

    def _table_rows(self, plan: SelectPlan, scans: Sequence[TableScan]) -> dict[str, int]:
        """Return an upper bound of the rows of each leaf, as far as anything has counted them.  It costs far less than an estimate."""
        found = {}
        for leaf, scan in zip(plan.leaves, scans):
            statistics, tables = self.statistics_of(leaf.table), 1 if leaf.group is None else len(leaf.group.ids)
            found[leaf.input_name] = self.runner.seen_rows(scan.spans) or (0 if statistics is None else statistics.rows * tables)
        return found

    def _passing_shares(self, plan: SelectPlan, table_rows: Mapping[str, int]) -> dict[str, float]:
        large = [leaf for leaf in plan.leaves if leaf.filters and table_rows[leaf.input_name] >= LARGE_ROWS_MIN]
        known = {leaf.input_name: estimate_leaf(leaf, self.parameters, self.statistics_of(leaf.table), None) for leaf in large}
        return {name: each.rows / max(each.rows_read, 1.0) for name, each in known.items() if each.is_known}

    def _estimates(self, plan: SelectPlan, scans: Sequence[TableScan]) -> dict[str, LeafEstimate]:
        return {
            leaf.input_name: estimate_leaf(leaf, self.parameters, self.statistics_of(leaf.table), self.runner.seen_rows(scan.spans))
            for leaf, scan in zip(plan.leaves, scans)
        }


def _is_large(query: SelectPlan, rows_read: Sequence[float], *, is_local: bool) -> bool:
    """Tell whether a query reads enough rows for a graph.  rows_read: by each leaf.  is_local: it could run locally instead."""
    if sum(rows_read) >= LARGE_ROWS_MIN:
        return True
    would_gather_tables = not is_local and query.plain is None
    return would_gather_tables and max(rows_read) > GATHERED_ROWS_MAX
