"""`dsdb start` as on a machine of its own, which repartitions for every join: `python -m tests.cluster.exchange_node start --store …`.

Files beside the store let a test watch and hinder it:

    STORE.state   the node writes its `State` there
    STORE.hold    while it exists, tasks that read other stages wait before they begin
    STORE.slow    the node's scans take longer
    STORE.busy    its event loop lags
"""

import sys
import time
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import msgspec
import trio

from dsdb.flow import exchange, graph, task
from dsdb.flow.local_scan import LocalReader
from dsdb.node.cluster.node_directory import Directory
from dsdb.sql.duckdb.runtime.spool import SpoolPart
from dsdb.sql.plan.exchanges.sizes import Sizes
from dsdb.sql.resources.memory_budget import ACCOUNT

LOOK_S = 0.02
SLOW_SCAN_S, LAG_S = 0.5, 0.05


class Task(NamedTuple):
    """A finished task."""

    is_scan: bool
    rows_read: int
    rows_given: int


class State(msgspec.Struct):
    """What a node holds now, and what it has done since its start."""

    at: float = 0.0
    kept_stages: int = 0
    running_tasks: int = 0
    held_tasks: int = 0
    memory_bytes: int = 0
    memory_bytes_max: int = 0
    spilled_bytes: int = 0
    busy_nodes: list[int] = []
    """Those that got less of its last query for that reason."""
    tasks: list[Task] = []


def main() -> None:
    from dsdb.cli.main import main as run

    store, state = Path(sys.argv[sys.argv.index("--store") + 1]), State()
    hold, slow, busy, written = (store.with_suffix(suffix) for suffix in (".hold", ".slow", ".busy", ".written"))
    run_task, stream, write, drop_orphans = task.TaskRunner.run, LocalReader.stream, SpoolPart._write, exchange.KeptRows.drop_orphans
    weights = graph.GraphRunner.weights

    async def watched_task(runner: task.TaskRunner, request: task.TaskRequest) -> task.TaskReply:
        is_held = bool(request.stage.exchanges) and hold.exists()
        state.running_tasks, state.held_tasks = state.running_tasks + 1, state.held_tasks + is_held
        try:
            while is_held and hold.exists():  # noqa: ASYNC110 (another process removes it)
                await trio.sleep(LOOK_S)
            reply = await run_task(runner, request)
        finally:
            state.running_tasks, state.held_tasks = state.running_tasks - 1, state.held_tasks - is_held
        state.tasks.append(Task(bool(request.stage.scans), reply.counts.rows_read, reply.counts.rows_given))
        return reply

    async def slow_stream(*arguments: Any) -> AsyncIterator[object]:
        await trio.sleep(SLOW_SCAN_S * slow.exists())
        async with aclosing(stream(*arguments)) as chunks:
            async for chunk in chunks:
                yield chunk

    def counted_write(part: SpoolPart, batch: Any) -> None:
        state.spilled_bytes += batch.nbytes
        write(part, batch)

    def watched_weights(runner: graph.GraphRunner, *arguments: Any) -> Any:
        state.busy_nodes = sorted(runner._busy_nodes())
        return weights(runner, *arguments)

    async def report(kept: exchange.KeptRows, ask: Any) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(drop_orphans, kept, ask)
            while True:
                state.at, state.kept_stages, state.memory_bytes = time.time(), len(kept), ACCOUNT.get().budget.taken_bytes
                state.memory_bytes_max = max(state.memory_bytes_max, state.memory_bytes)
                written.write_bytes(msgspec.json.encode(state))
                written.replace(store.with_suffix(".state"))
                time.sleep(LAG_S * busy.exists())  # noqa: ASYNC251 (that is the lag)
                await trio.sleep(0 if busy.exists() else LOOK_S)

    for owner, name, value in (
        (Directory, "machines", lambda _: 3),
        *[(Sizes, name, lambda *_: 1e15) for name in ("scan_cost", "broadcast_cost")],
        (graph, "AVOIDED_S", 0.5),
        (exchange, "CHECK_S", 1.0),
        (task.TaskRunner, "run", watched_task),
        (LocalReader, "stream", slow_stream),
        (SpoolPart, "_write", counted_write),
        (graph.GraphRunner, "weights", watched_weights),
        (exchange.KeptRows, "drop_orphans", report),
    ):
        mock.patch.object(owner, name, value).start()
    run(prog_name="dsdb")


if __name__ == "__main__":
    main()
