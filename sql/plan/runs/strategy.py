"""Decides how a query runs.  Execution obeys the strategy, and EXPLAIN prints it; neither decides anything again.

    StreamLeaf     the query asks one table for its rows: the batches of the only leaf are the result
    RunLocally     this node has a replica of every row: it scans the tables, and DuckDB runs the whole query
    GatherLeaves   leaves run on the nodes that lead their ranges; the gateway's query runs over what they give

Of a query that is gathered, the first that fits:

    one table with many rows has windows or a sort    repartition its rows                      (`distributed_joins`)
    one table has most of the rows                    broadcast join: send it the others        (`distributed_joins`)
    two tables have most of the rows                  repartition both by the join's columns    (`distributed_joins`)
    else                                              leaves filter and aggregate, the gateway joins

The choice depends on the values of parameters and on statistics, so it is made for each run.  A strategy can fail, as it rests on
estimates: `fallback` then gives the next one.

Not here: queries over few rows, and the choice between lookups and scans (`tree`).
"""

from collections.abc import Mapping, Sequence
from typing import TypeAlias

import msgspec

from dsdb.sql.plan.duckdb_plans.join_keys import KeyEdge
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.runs.distributed_joins import plan_distributed
from dsdb.sql.plan.runs.hoisted_calls import hoist_in_query
from dsdb.sql.plan.runs.late_materialisation import KeysFirst, plan_keys_first
from dsdb.sql.plan.runs.semi_joins import estimates, plan_semi_joins
from dsdb.sql.plan.runs.stages import leaf_scan, leaf_stage, row_count
from dsdb.sql.ports.stages import ColumnCall, LeafStage, TableScan
from dsdb.sql.ports.transactions import StageRunner
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.datum import Datum

LOCAL_SPANS_MAX = 16
"""More spans of one table, of keys that were listed, are read where they are led: a local scan asks the leaseholder for each."""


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


class GatherLeaves(msgspec.Struct, frozen=True, kw_only=True, tag="gather"):
    """Run leaves where their ranges are led, and the gateway's query over what they give.

    All mappings are by the input names of leaves.
    """

    plan: SelectPlan
    stages: Mapping[str, LeafStage]
    semi_joins: Mapping[str, Sequence[KeyEdge]]
    """Leaves that wait for the keys of others, and read only rows that join with them."""


Strategy: TypeAlias = StreamLeaf | RunLocally | GatherLeaves


class BroadcastTooLargeError(Exception):
    """The rows that a leaf, the driver, is to join are more than was expected, and too many to be sent."""

    def __init__(self, driver: str) -> None:
        super().__init__(driver)
        self.driver = driver


async def choose_strategy(query: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf) -> Strategy:
    """Decide how a query runs with these parameters.  Raises SqlErrors about their values, PortError."""
    if query.gateway is None:
        return await run_in_thread_if_heavy(_stream, query, parameters, runner, statistics_of)
    return await _run_locally(query, parameters, runner, statistics_of) or await _distribute(query, parameters, runner, statistics_of)


async def fallback(
    failed: Strategy,
    error: Exception | None,
    query: SelectPlan,
    parameters: Sequence[Datum],
    runner: StageRunner,
    statistics_of: StatisticsOf,
) -> GatherLeaves:
    """Return what to try next.  error: why a distributed join broke off; None: the rows do not fit into this node's memory."""
    if isinstance(failed, RunLocally):
        return await _distribute(query, parameters, runner, statistics_of)
    if isinstance(error, BroadcastTooLargeError):
        driven = (query.plain or query).broadcasts
        assert driven is not None, "only a driven leaf joins others"
        driven.refuse(error.driver)
    return await run_in_thread_if_heavy(_gather, query, parameters, runner, statistics_of)


def _stream(query: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf) -> StreamLeaf:
    limit, offset = row_count(query.limit, parameters, "LIMIT"), row_count(query.offset, parameters, "OFFSET")
    [leaf] = query.leaves
    enough = None if limit is None else limit + (offset or 0)
    stage = leaf_stage(leaf, parameters, limit=enough, ordered=query.in_key_order, statistics_of=statistics_of)
    keys_first = plan_keys_first(leaf, parameters, statistics_of) if limit is None and stage.scan.spans else None
    return StreamLeaf(plan=query, stage=stage, limit=limit, offset=offset, keys_first=keys_first)


async def _run_locally(
    query: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf
) -> RunLocally | None:
    are_all_partial = all(leaf.partial is not None or leaf.tail is not None for leaf in query.leaves)
    if are_all_partial and runner.machines() > 1:
        # Each machine then does its part with its own processors.
        return None
    plan = query.plain or query
    scans = tuple([await run_in_thread_if_heavy(leaf_scan, leaf, parameters) for leaf in plan.leaves])
    if any(len(scan.spans) > LOCAL_SPANS_MAX for scan in scans) or not await runner.has_local_replicas(scans):
        return None
    printed, calls = await run_in_thread_if_heavy(hoist_in_query, plan, parameters, statistics_of)
    return RunLocally(plan=plan, scans=scans, printed=printed, calls=calls)


async def _distribute(query: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf) -> GatherLeaves:
    plan = await run_in_thread_if_heavy(plan_distributed, query, parameters, runner, statistics_of)
    return await run_in_thread_if_heavy(_gather, plan, parameters, runner, statistics_of)


def _gather(plan: SelectPlan, parameters: Sequence[Datum], runner: StageRunner, statistics_of: StatisticsOf) -> GatherLeaves:
    stages = {leaf.input_name: leaf_stage(leaf, parameters, statistics_of=statistics_of) for leaf in plan.leaves}
    known = estimates(plan, parameters, stages, runner, statistics_of)
    return GatherLeaves(plan=plan, stages=stages, semi_joins=plan_semi_joins(plan, known))
