"""A node that was slow goes on with a schema change that another one has taken over: it must leave nothing wrong behind."""

import logging
from typing import Any

import trio

from dsdb.sql.ddl.tables.online import index_backfill, table_work
from dsdb.sql.ddl.tables.online.chunks import OnlineChunks
from tests.sim.nodes.clients.index_entries import check_indexes
from tests.sim.nodes.clients.node_clients import Model, execute
from tests.sim.nodes.node_sim import Simulation, simulate

ROWS = 100
"""Enough for a load (`rare_events.LOADED_ROWS_MIN`)."""


def test_a_late_part_of_a_load_leaves_no_entry_in_a_validated_index() -> None:
    class Late(Simulation):
        async def run(self) -> Model:
            async with trio.open_nursery() as self.nursery:
                await self.add_host()
                node = self.hosts[0].node
                assert node is not None
                assert node.parts is not None
                parts = node.parts
                await execute(node, "CREATE TABLE t (id INT PRIMARY KEY, a INT)")
                await execute(node, f"INSERT INTO t SELECT g, g FROM generate_series(1, {ROWS}) s(g)")
                has_read, is_validated, has_loaded = trio.Event(), trio.Event(), trio.Event()

                def run_part(original: Any) -> Any:
                    async def wrapped(work: OnlineChunks, part: Any) -> Any:
                        is_late = getattr(part, "func", None) is index_backfill._write_span and not has_read.is_set()
                        if is_late:
                            has_read.set()
                            await is_validated.wait()
                        try:
                            return await original(work, part)
                        finally:
                            if is_late:
                                has_loaded.set()

                    return wrapped

                def correct_index(original: Any) -> Any:
                    async def wrapped(*args: Any) -> None:
                        await original(*args)
                        is_validated.set()
                        await has_loaded.wait()

                    return wrapped

                self.hooks.wrap(OnlineChunks, "run", run_part)
                self.hooks.wrap(table_work, "correct_index", correct_index)
                async with trio.open_nursery() as changing:
                    changing.start_soon(execute, node, "CREATE INDEX CONCURRENTLY i ON t (a)")
                    await has_read.wait()
                    await execute(node, "DELETE FROM t")
                    [job] = await parts.schema_changes.rows(parts.transactions.begin())
                    await parts.schema_changes._run_job(parts.schema_changes._new_claim(job))
                await check_indexes(parts.transactions.begin(), "t")
                self.nursery.cancel_scope.cancel()
            return self.model

    logging.disable(logging.CRITICAL)
    try:
        simulate(1, 0.0, ("crash",), clients=("schema",), kind=Late)
    finally:
        logging.disable(logging.NOTSET)
