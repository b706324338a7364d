"""`python -m bench.slow_node`: how soon do the clients of two healthy nodes recover when the third, which holds the leases, becomes slow?

Each fault gets a new cluster.  Goal: RATE_GOAL of the former rate within BACK_S_MAX, and no failed statement.  Else the exit code is 1.
"""

import signal
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

import click

import dsdb
from bench.paced import Mix, PacedClients
from bench.sides.port import end_servers_on_sigterm
from bench.slow_disk import Shim
from bench.table import keep
from dsdb.cli.processes import LAUNCHER, NodeProcess, ProcessCluster

RATE_GOAL, BACK_S_MAX = 0.8, 15
WARM_UP_S, STEADY_S = 2, 3
"""A rate counts once it has lasted for STEADY_S."""
ROWS, CLIENTS = 10_000, 8


class Fault(NamedTuple):
    """period_s: the process runs for an eighth of each."""

    title: str
    period_s: float = 0.0
    sync_s: float = 0.0


FAULTS = {
    "pauses": Fault("node stopped for 350 ms in every 400", period_s=0.4),
    "slices": Fault("node stopped for 17.5 ms in every 20", period_s=0.02),
    "short-slices": Fault("node stopped for 7 ms in every 8", period_s=0.008),
    "syncs": Fault("node with syncs of 0.5 s", sync_s=0.5),
}


def throttle(node: NodeProcess, period_s: float, seconds: float) -> None:
    """For some time, let a node run only for an eighth of each period."""
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        try:
            node.send_signal(signal.SIGSTOP)
            time.sleep(period_s * 7 / 8)
        finally:
            node.send_signal(signal.SIGCONT)
        time.sleep(period_s / 8)


def slow_down(node: NodeProcess, shim: Shim, fault: Fault, seconds: float) -> None:
    """Keep a node slow for some time."""
    shim.numbers[4] = round(1e6 * fault.sync_s)
    if fault.period_s:
        throttle(node, fault.period_s, seconds)
    else:
        time.sleep(seconds)
    shim.numbers[4] = 0


def measure(directory: Path, fault: Fault) -> tuple[list[float], int]:
    """Return the rate in each second of a fault as a part of that before, and the number of failed statements."""
    shim = Shim(directory)
    with ProcessCluster(directory, nodes=0) as cluster:
        cluster.nodes.append(victim := NodeProcess(directory / "slow", launcher=(*shim.launcher, *LAUNCHER)).start())
        healthy = cluster.add_nodes(2)
        cluster.wait_replicated(3)
        with dsdb.connect(cluster.url_of(healthy), autocommit=True) as connection:
            connection.execute("CREATE TABLE kv (id BIGINT PRIMARY KEY, v TEXT)")
            connection.execute(f"INSERT INTO kv SELECT n, 'v' FROM generate_series(0, {ROWS}) AS g (n)")
            with PacedClients([node.address for node in healthy], CLIENTS, Mix(table="kv", rows=ROWS)) as clients:
                clients.begin()
                time.sleep(WARM_UP_S + STEADY_S)
                began = time.monotonic()
                slow_down(victim, shim, fault, BACK_S_MAX + STEADY_S)
                tally = clients.end()
            for (what,) in connection.execute("SELECT what FROM system.events WHERE kind IN ('slow', 'lease', 'failover')").fetchall():
                click.echo(f"  {what}")
        cluster.kill()
    seconds = [(due + latency - began) // 1 for due, latency in tally.statements()]
    before = sum(-STEADY_S <= second < 0 for second in seconds) / STEADY_S
    return [seconds.count(second) / before for second in range(BACK_S_MAX + STEADY_S)], len(tally.failures)


@click.command()
@click.option("--fault", "names", type=click.Choice(list(FAULTS)), multiple=True, default=list(FAULTS), help="May be repeated.")
def main(names: list[str]) -> None:
    """Measure how the clients of other nodes notice a slow one."""
    end_servers_on_sigterm()
    is_missed = False
    for fault in [FAULTS[name] for name in names]:
        click.echo(fault.title)
        with tempfile.TemporaryDirectory(prefix="dsdb-slow-node-") as directory:
            rates, failures = measure(Path(directory), fault)
        click.echo(f"  rate by second: {' '.join(f'{rate:.2f}' for rate in rates)}; {failures} statements failed")
        back_s = next((second for second in range(BACK_S_MAX + 1) if min(rates[second : second + STEADY_S]) >= RATE_GOAL), None)
        last = sum(rates[-STEADY_S:]) / STEADY_S
        value = f"over {BACK_S_MAX} s" if back_s is None else f"{back_s} s"
        keep(f"{fault.title}, rate back", value, f"{min(rates):.2f}× the former rate at worst, {last:.2f}× after {BACK_S_MAX} s")
        is_missed |= back_s is None or last < RATE_GOAL or failures > 0
    sys.exit(is_missed)


if __name__ == "__main__":
    main()
