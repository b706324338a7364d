"""Runs the leaves of a query and gathers their rows: all concurrently, except those that wait for the keys of others (`semi_joins`).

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
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.semi_joins import join_keys
from dsdb.sql.plan.runs.stages import leaf_schema, leaf_stage
from dsdb.sql.plan.strategy import GatherLeaves
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.storage.datum import Datum
from dsdb.timeline import statement_progress


class Gathering(msgspec.Struct, eq=False):
    """One run of a plan's leaves."""

    strategy: GatherLeaves
    parameters: Sequence[Datum]
    txn: Transaction
    runner: StageRunner
    spool: Spool
    report: QueryReport
    _done: defaultdict[str, trio.Event] = msgspec.field(default_factory=lambda: defaultdict(trio.Event))
    _gathered: dict[str, pa.Table] = {}
    _failures: list[Exception] = []

    async def run(self) -> dict[str, pa.Table]:
        """Run the leaves; return what the gateway's query reads, by input name.

        Raises OutOfMemoryError beyond what the spool takes, SqlErrors, PortError.
        """
        statement_progress().begin(len(self.strategy.plan.leaves) + 1)
        async with trio.open_nursery() as nursery:
            for leaf in self.strategy.plan.leaves:
                nursery.start_soon(self._gather_caught, leaf, nursery.cancel_scope)
        if self._failures:
            raise self._failures[0]
        return self._gathered

    async def _gather_caught(self, leaf: LeafPlan, scope: trio.CancelScope) -> None:
        try:
            await self._gather(leaf)
        except Exception as error:  # the root of a task: handed to the waiting task, unwrapped
            self._failures.append(error)
            scope.cancel()
            return
        self._done[leaf.input_name].set()
        statement_progress().finish_stages()

    async def _gather(self, leaf: LeafPlan) -> None:
        name, schema = leaf.input_name, leaf_schema(leaf)
        stage = self.strategy.stages[name]
        edges = self.strategy.semi_joins.get(name, ()) if stage.scan.spans else ()
        for edge in edges:
            await self._done[edge.source].wait()
        keys = join_keys(edges, self._gathered)
        if not stage.scan.spans or any(not len(values) for values in keys.values()):
            # No rows match, or there is nothing to join them with.
            self._gathered[name] = schema.empty_table()
            return
        if keys:
            stage = await run_in_thread_if_heavy(leaf_stage, leaf, self.parameters, keys=keys)
        with self.spool.part(schema) as part:
            batches = self.runner.run(msgspec.structs.replace(stage, is_partial=True), self.txn, self.report.stage(name))
            async with contextlib.aclosing(batches) as stream:  # type: ignore[type-var]
                async for batch in stream:
                    await part.add(batch.cast(schema) if batch.schema != schema else batch)
            self._gathered[name] = await part.finish()
