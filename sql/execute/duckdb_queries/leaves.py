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
from collections import defaultdict
from collections.abc import Sequence

import msgspec
import pyarrow as pa
import trio

from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.plan.duckdb_plans.select import LeafPlan
from dsdb.sql.plan.estimates.estimate import nothing_known
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.semi_joins import join_keys
from dsdb.sql.plan.runs.stages import exchange_stage, leaf_schema, leaf_stage, repartition_stage
from dsdb.sql.plan.runs.strategy import BroadcastTooLargeError, GatherLeaves
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.datum import Datum

SENT_BYTES_MAX = 48 << 20
"""Rows that are broadcast to a leaf, at most: one request holds them all."""


class Gathering(msgspec.Struct, eq=False):
    """One run of a plan's leaves."""

    strategy: GatherLeaves
    parameters: Sequence[Datum]
    txn: Transaction
    runner: StageRunner
    spool: Spool
    report: QueryReport
    _stages: dict[str, LeafStage] = {}
    """By leaf; the stage of a leaf that needs keys or rows of others is made anew once these are there."""
    _done: defaultdict[str, trio.Event] = msgspec.field(default_factory=lambda: defaultdict(trio.Event))
    _gathered: dict[str, pa.Table] = {}
    _failures: list[Exception] = []
    _sent: set[str] = set()
    """Leaves whose rows another one joins: the gateway's query does not read them."""

    async def run(self) -> dict[str, pa.Table]:
        """Run the leaves; return what the gateway's query reads, by input name.

        Raises OutOfMemoryError beyond what the spool takes, BroadcastTooLargeError, ExchangeBrokenError, SqlErrors, PortError.
        """
        self._stages |= self.strategy.stages
        async with trio.open_nursery() as nursery:
            for leaf in self.strategy.plan.leaves:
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
        name, schema, other = leaf.input_name, leaf_schema(leaf), _hash_joined(leaf)
        edges = self.strategy.semi_joins.get(name, ())
        beside = () if leaf.partial is None else leaf.partial.broadcast
        if self._stages[name].scan.spans:
            for source in (*(edge.source for edge in edges), *beside):
                await self._done[source].wait()
        keys = join_keys(edges, self._gathered) if self._stages[name].scan.spans else {}
        if not self._stages[name].scan.spans or any(not len(values) for values in keys.values()):
            # No rows match, or there is nothing to join them with.
            self._gathered[name] = schema.empty_table()
            return
        sides = {each: self._gathered[each] for each in beside if each in self._gathered}
        if sum(table.nbytes for table in sides.values()) > SENT_BYTES_MAX:
            raise BroadcastTooLargeError(name)
        self._sent.update(beside)
        if keys or (sides and other is None):
            # The planner has decided whether the scan computes calls.
            known = nothing_known if self._stages[name].calls else None
            self._stages[name] = await run_in_thread_if_heavy(
                leaf_stage, leaf, self.parameters, keys=keys, beside=sides, statistics_of=known
            )
        if name in map(_hash_joined, self.strategy.plan.leaves):
            return  # the other leaf of the join runs it
        with self.spool.part(schema) as part:

            async def take(batch: pa.RecordBatch) -> None:
                await part.add(batch.cast(schema) if batch.schema != schema else batch)

            if leaf.partial is not None and leaf.partial.partitioning is not None:
                exchange = await run_in_thread_if_heavy(repartition_stage, leaf, self.parameters)
                await self.runner.exchange(exchange, self.txn, take, {name: self.report.stage(name)})
            elif other is not None:
                # If the other leaf is gathered already, it has no rows to join.
                if other not in self._gathered:
                    [joined] = [each for each in self.strategy.plan.leaves if each.input_name == other]
                    reports = {each: self.report.stage(each) for each in (name, other)}
                    exchange = await run_in_thread_if_heavy(exchange_stage, leaf, joined, self._stages[other], self.parameters, sides)
                    await self.runner.exchange(exchange, self.txn, take, reports)
            else:
                told, stage = self.report.stage(name), msgspec.structs.replace(self._stages[name], is_partial=True)
                async with contextlib.aclosing(self.runner.run(stage, self.txn, told)) as stream:  # type: ignore[type-var]
                    async for batch in stream:
                        await take(batch)
            self._gathered[name] = await part.finish()


def _hash_joined(leaf: LeafPlan) -> str | None:
    """Return the name of the leaf whose rows are repartitioned together with those of a leaf, if there is one."""
    return None if leaf.partial is None or leaf.partial.hash_join is None else leaf.partial.hash_join.source
