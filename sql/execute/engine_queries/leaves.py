"""Runs the leaves of a query and gathers their rows: all leaves concurrently, except those that need others first.

    semi-join        starts when the leaves whose keys restrict it are done                             (`GatherLeaves.semi_joins`)
    broadcast join   starts when the leaves that it joins are done, and gets their rows                 (`PartialQuery.broadcast`)
    hash join        repartitions the rows of two leaves by their join key; only the joined rows come   (`PartialQuery.hash_join`)
    window, sort     repartitions its rows, so that rows of a group are in one part                     (`PartialQuery.partitioning`)

Invariants:
- The query's spool bounds the gathered rows.
- The first failure ends all leaves, and is raised unchanged.
"""

import contextlib
from collections.abc import Awaitable, Callable, Sequence

import msgspec
import pyarrow as pa
import trio

from dsdb.sql.duckdb.engine.spool import Spool
from dsdb.sql.plan.engine.select import LeafPlan
from dsdb.sql.plan.estimates.estimate import nothing_known
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.semi_joins import join_keys
from dsdb.sql.plan.runs.stages import exchange_stage, leaf_schema, leaf_stage, repartition_stage
from dsdb.sql.plan.runs.strategy import BroadcastTooLargeError, GatherLeaves
from dsdb.sql.ports.stages import NO_REPORTS
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.datum import Datum

SENT_BYTES_MAX = 48 << 20
"""Rows that are broadcast to a leaf, at most: one request holds them all."""


async def gather(
    strategy: GatherLeaves,
    parameters: Sequence[Datum],
    txn: Transaction,
    runner: StageRunner,
    spool: Spool,
    report: QueryReport | None,
) -> dict[str, pa.Table]:
    """Run leaves; return what the gateway's query reads, by input name.

    Raises OutOfMemoryError beyond what the spool takes, BroadcastTooLargeError, ExchangeBrokenError, SqlErrors, PortError.
    """
    return await _Gathering(strategy, parameters, txn, runner, spool, report).run()


class _Gathering:
    """One run of a plan's leaves."""

    def __init__(
        self,
        strategy: GatherLeaves,
        parameters: Sequence[Datum],
        txn: Transaction,
        runner: StageRunner,
        spool: Spool,
        report: QueryReport | None,
    ) -> None:
        leaves = strategy.plan.leaves
        self._strategy = strategy
        self._leaves = {leaf.input_name: leaf for leaf in leaves}
        self._parameters = parameters
        self._txn = txn
        self._runner = runner
        self._spool = spool
        self._report = report
        self._stages = dict(strategy.stages)
        """By leaf; the stage of a leaf that needs keys or rows of others is made anew once these are there."""
        self._done = {name: trio.Event() for name in self._leaves}
        self._gathered: dict[str, pa.Table] = {}
        self._failures: list[Exception] = []
        self._sent: set[str] = set()
        """Leaves whose rows another one joins: the gateway's query does not read them."""
        self._met = {leaf.partial.hash_join.source for leaf in leaves if leaf.partial is not None and leaf.partial.hash_join is not None}
        """Leaves whose rows are repartitioned together with those of another one, which runs them."""

    async def run(self) -> dict[str, pa.Table]:
        async with trio.open_nursery() as nursery:
            for leaf in self._leaves.values():
                nursery.start_soon(self._gather_caught, leaf, nursery.cancel_scope)
        if self._failures:
            raise self._failures[0]
        return {name: table for name, table in self._gathered.items() if name not in self._sent}

    async def _gather_caught(self, leaf: LeafPlan, scope: trio.CancelScope) -> None:
        try:
            await self._gather(leaf)
        except Exception as error:  # the root of a task: handed to the waiting task, unwrapped
            self._failures.append(error)
            scope.cancel()
            return
        self._done[leaf.input_name].set()

    async def _gather(self, leaf: LeafPlan) -> None:
        name, schema = leaf.input_name, leaf_schema(leaf)
        edges = self._strategy.semi_joins.get(name, ())
        beside = () if leaf.partial is None else leaf.partial.broadcast
        if self._stages[name].scan.spans:
            for source in (*(edge.source for edge in edges), *beside):
                await self._done[source].wait()
        keys = join_keys(edges, self._gathered) if self._stages[name].scan.spans else {}
        if not self._stages[name].scan.spans or any(not len(values) for values in keys.values()):
            # No rows match, or there is nothing to join them with.
            self._gathered[name] = schema.empty_table()
            return
        sides = {other: self._gathered[other] for other in beside if other in self._gathered}
        if sum(table.nbytes for table in sides.values()) > SENT_BYTES_MAX:
            raise BroadcastTooLargeError(name)
        self._sent.update(beside)
        if keys or (sides and not self._meets(leaf)):
            # The planner has decided whether the scan computes calls.
            known = nothing_known if self._stages[name].calls else None
            self._stages[name] = await run_in_thread_if_heavy(
                leaf_stage, leaf, self._parameters, keys=keys, beside=sides, statistics_of=known
            )
        if name in self._met:
            return
        with self._spool.part(schema) as part:

            async def take(batch: pa.RecordBatch) -> None:
                await part.add(batch.cast(schema) if batch.schema != schema else batch)

            if leaf.partial is not None and leaf.partial.partitioning is not None:
                reports = NO_REPORTS if self._report is None else {name: self._report.stage(name)}
                await self._runner.exchange(
                    await run_in_thread_if_heavy(repartition_stage, leaf, self._parameters), self._txn, take, reports
                )
            elif self._meets(leaf):
                await self._exchange(leaf, sides, take)
            else:
                told = None if self._report is None else self._report.stage(name)
                stage = msgspec.structs.replace(self._stages[name], is_partial=True)
                async with contextlib.aclosing(self._runner.run(stage, self._txn, told)) as stream:  # type: ignore[type-var]
                    async for batch in stream:
                        await take(batch)
            self._gathered[name] = part.table()

    @staticmethod
    def _meets(leaf: LeafPlan) -> bool:
        return leaf.partial is not None and leaf.partial.hash_join is not None

    async def _exchange(self, leaf: LeafPlan, sides: dict[str, pa.Table], take: Callable[[pa.RecordBatch], Awaitable[None]]) -> None:
        """Join a leaf with another one by hash; sides: rows of the other leaves that it joins."""
        assert leaf.partial is not None
        assert leaf.partial.hash_join is not None
        other = leaf.partial.hash_join.source
        if other in self._gathered:
            # It has no rows, so there is nothing to join.
            return
        reports = NO_REPORTS if self._report is None else {name: self._report.stage(name) for name in (leaf.input_name, other)}
        stage = await run_in_thread_if_heavy(exchange_stage, leaf, self._leaves[other], self._stages[other], self._parameters, sides)
        await self._runner.exchange(stage, self._txn, take, reports)
