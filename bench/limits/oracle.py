"""What does a timestamp cost the oracle?  `python -m bench.limits.oracle [--seconds 2]`.

One node process is the oracle, and does nothing else.  A second node runs in this process, and asks it as statements do.

A figure is the CPU time of the oracle's process for one timestamp.  Its inverse is the rate that one core could serve.
"""

import tempfile
from pathlib import Path

import click
import trio

from bench.limits.columns import Column, show
from bench.machine import precise_cpu_s
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import NodeProcess
from dsdb.env.network import Address, parse_address
from dsdb.env.poller import install_poller
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.oracle import OracleClient

CALLERS = (1, 16, 256)
SECONDS = 2.0


async def cost_us(oracle: OracleClient, pid: int, callers: int, seconds: float) -> float:
    """Let callers ask for one timestamp after another; return the oracle's CPU time for each."""
    count, end = 0, trio.current_time() + seconds

    async def ask() -> None:
        nonlocal count
        while trio.current_time() < end:
            await oracle.fresh()
            count += 1

    before = precise_cpu_s(pid)
    async with trio.open_nursery() as nursery:
        for _ in range(callers):
            nursery.start_soon(ask)
    return (precise_cpu_s(pid) - before) * 1e6 / count


async def measure(server: NodeProcess, seconds: float) -> dict[str, Column]:
    """Join the oracle's cluster, and return the table."""
    install_poller()
    node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0), http=None, join=(parse_address(server.address, default_port=0),)))
    columns: dict[str, Column] = {}
    async with trio.open_nursery() as nursery:
        await nursery.start(node.run)
        assert node.parts is not None
        await cost_us(node.parts.oracle, server.pid, 1, seconds)
        for callers in CALLERS:
            each_us = await cost_us(node.parts.oracle, server.pid, callers, seconds)
            columns[f"{callers} at a time"] = {"CPU for a timestamp": f"{each_us:.{0 if each_us >= 10 else 1}f} µs"}
        nursery.cancel_scope.cancel()
    return columns


@click.command()
@click.option("--seconds", type=click.FloatRange(min=0.1), default=SECONDS, show_default=True, help="Length of each measurement.")
def main(seconds: float) -> None:
    """Measure the oracle's CPU time for a timestamp."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-oracle-") as name:
        server = NodeProcess(Path(name) / "oracle").start()
        try:
            columns = trio.run(measure, server, seconds)
        finally:
            server.kill()
    show(columns)


if __name__ == "__main__":
    main()
