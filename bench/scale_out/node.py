"""`dsdb start` in a process that prints its counts at SIGUSR1, and carries out the order in a file beside its store at SIGUSR2."""

import json
import os
import signal
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import patch

import trio

from bench.scale_out.counts import counting
from bench.scale_out.orders import ORDER_S, ORDERS
from dsdb.cli import main as command_line
from dsdb.cli.processes import NodeProcess
from dsdb.node.node import Node

_ANSWER = "answer to the benchmark: "


def launcher(module: str = "bench.scale_out.node") -> tuple[str, ...]:
    """Return the start of a node's command line.  The module imports Arrow before `dsdb start` could set its allocator up."""
    settings = getattr(command_line, "allocator_settings", dict)()  # an older commit of `--against` has none
    return "env", *[f"{name}={value}" for name, value in settings.items()], sys.executable, "-m", module


def url_of(node: NodeProcess) -> str:
    """Return the URL for libpq."""
    return f"postgresql://root@{node.address}/defaultdb"


def read_counts(node: NodeProcess) -> Counter[str]:
    """Return a node's counts since its start.  Raises TimeoutError."""
    return Counter(_ask([node], signal.SIGUSR1)[0])


def give_order(nodes: Sequence[NodeProcess], name: str, *arguments: object) -> None:
    """Have some nodes carry out an order concurrently.  Raises TimeoutError."""
    for node in nodes:
        Path(f"{node.store}.order").write_text(json.dumps([name, *arguments]))
    _ask(nodes, signal.SIGUSR2)


def _ask(nodes: Sequence[NodeProcess], number: signal.Signals) -> list[Any]:
    lines_before, deadline, answers = [len(node.lines) for node in nodes], time.monotonic() + ORDER_S, []
    for node in nodes:
        node.send_signal(number)
    for node, said in zip(nodes, lines_before):
        while not (found := [line for line in node.lines[said:] if _ANSWER in line]):
            if time.monotonic() > deadline or not node.is_running:
                raise TimeoutError(f"node {node.node_id} did not answer {number.name}: {''.join(node.lines[said:])}")
            time.sleep(0.002)
        answers.append(json.loads(found[0].partition(_ANSWER)[2]))
    return answers


def _answer(value: object) -> None:
    os.write(sys.stdout.fileno(), f"{_ANSWER}{json.dumps(value)}\n".encode())


def main(orders: Mapping[str, Callable[..., Awaitable[None]]] = ORDERS, more_counts: Callable[[], dict[str, float]] = dict) -> None:
    """Run `dsdb` with the two signal handlers."""
    run = Node.run

    async def obey(node: Node, name: str, *arguments: object) -> None:
        _answer(await orders[name](node.parts, *arguments))

    async def run_with_handler(node: Node, **options: Any) -> None:
        soon, file = trio.lowlevel.current_trio_token().run_sync_soon, Path(f"{node._config.store}.order")
        signal.signal(signal.SIGUSR2, lambda *_: soon(trio.lowlevel.spawn_system_task, obey, node, *json.loads(file.read_text())))
        await run(node, **options)

    with counting() as read, patch.object(Node, "run", run_with_handler):
        signal.signal(signal.SIGUSR1, lambda *_: _answer({**read(), **more_counts()}))
        command_line.main(prog_name="dsdb", args=sys.argv[1:])


if __name__ == "__main__":
    main()
