"""`dsdb start` in a process that prints its counts at SIGUSR1, and lays the cluster out by hand at SIGUSR2."""

import json
import os
import signal
import sys
import time
from collections import Counter
from typing import Any
from unittest.mock import patch

import trio

from bench.scale_out import by_hand
from bench.scale_out.counts import counting
from dsdb.cli.main import main as dsdb_main
from dsdb.cli.processes import NodeProcess
from dsdb.node.node import Node

ANSWER_S = 120.0
_ANSWER = "answer to the benchmark: "


def launcher(nodes: int = 0, tenants: int = 0) -> tuple[str, ...]:
    """Return the start of a node's command line.  The arguments are for `lay_out`."""
    return sys.executable, "-m", "bench.scale_out.node", str(nodes), str(tenants)


def read_counts(node: NodeProcess) -> Counter[str]:
    """Return a node's counts since its start.  Raises TimeoutError."""
    return Counter(_ask(node, signal.SIGUSR1))


def lay_out(coordinator: NodeProcess) -> None:
    """Let the coordinator's node place all ranges, and move none afterwards.  Raises TimeoutError."""
    _ask(coordinator, signal.SIGUSR2)


def _ask(node: NodeProcess, number: signal.Signals) -> Any:
    said, deadline = len(node.lines), time.monotonic() + ANSWER_S
    node.send_signal(number)
    while not (found := [line for line in node.lines[said:] if _ANSWER in line]):
        if time.monotonic() > deadline or not node.is_running:
            raise TimeoutError(f"node {node.node_id} did not answer {number.name}: {''.join(node.lines[said:])}")
        time.sleep(0.002)
    return json.loads(found[0].partition(_ANSWER)[2])


def _answer(value: object) -> None:
    os.write(sys.stdout.fileno(), f"{_ANSWER}{json.dumps(value)}\n".encode())


def main() -> None:
    """Run `dsdb` with the two signal handlers."""
    nodes, tenants, *arguments = sys.argv[1:]
    run = Node.run

    async def place(node: Node) -> None:
        assert node.parts is not None
        by_hand.without_moves().start()
        await by_hand.lay_out(node.parts, int(nodes), int(tenants))
        _answer(None)

    async def run_with_handler(node: Node, **options: Any) -> None:
        token = trio.lowlevel.current_trio_token()
        signal.signal(signal.SIGUSR2, lambda *_: token.run_sync_soon(trio.lowlevel.spawn_system_task, place, node))
        await run(node, **options)

    with counting() as read, patch.object(Node, "run", run_with_handler):
        signal.signal(signal.SIGUSR1, lambda *_: _answer(read()))
        dsdb_main(prog_name="dsdb", args=arguments)


if __name__ == "__main__":
    main()
