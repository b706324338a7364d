"""`python -m bench.tpcc`: TPC-C with foreign keys on three nodes in `postgres` mode, in turns with one PostgreSQL.

Goals: GOAL of PostgreSQL's rate, and at most CPU_GOAL times its processor time for a transaction, summed over all nodes.
The exit code is 1 if the tables of either database are inconsistent afterwards.
"""

import statistics
import subprocess
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

import click

from bench.everyday.tools import execute
from bench.machine import precise_cpu_s, read_machine
from bench.scale_out import counts
from bench.scale_out.clients import Clients, check
from bench.scale_out.load import COMMITTED, POSTGRES_MODE, Load, StatementError
from bench.scale_out.node import launcher, read_counts, url_of
from bench.scale_out.tpcc import tpcc
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

GOAL, CPU_GOAL = 0.25, 4
NODES, WAREHOUSES, CLIENTS, SCALE, SECONDS, TURNS = 3, 2, 8, 0.1, 5, 3
CLEAN_UP_S = 0.15
"""After a slice, nodes finish the clean-ups of its transactions."""


class LoadedCluster:
    """Nodes with their clients, and the sums over their measured slices."""

    def __init__(self, stack: ExitStack, load: Load, directory: Path) -> None:
        cluster = ProcessCluster(directory / "cluster", nodes=NODES, launcher=launcher())
        stack.callback(cluster.kill)
        cluster.wait_replicated(NODES)
        self.nodes = cluster.nodes
        execute(url_of(self.nodes[0]), [f"ALTER DATABASE defaultdb {POSTGRES_MODE}", *load.set_up, "ANALYZE"])
        self.clients = stack.enter_context(closing(Clients(load, [url_of(self.nodes[number % NODES]) for number in range(CLIENTS)])))
        self.clients.run_count(load.warm_up * NODES)
        self.outcomes, self.counts = Counter[str](), Counter[str]()
        self.seconds = 0.0
        self._cpu_s = [0.0] * NODES

    def measure(self, seconds: float) -> float:
        """Run one slice, and return its transactions a second."""
        before = [(read_counts(node), precise_cpu_s(node.pid)) for node in self.nodes]
        began = time.monotonic()
        outcomes = self.clients.run_for(seconds)
        elapsed_s = time.monotonic() - began
        time.sleep(CLEAN_UP_S)
        for number, (node, (counted, cpu_s)) in enumerate(zip(self.nodes, before)):
            self._cpu_s[number] += precise_cpu_s(node.pid) - cpu_s
            self.counts += read_counts(node) - counted
        self.outcomes += outcomes
        self.seconds += elapsed_s
        return outcomes[COMMITTED] / elapsed_s

    def cpu_us(self) -> list[float]:
        """Return each node's processor time, divided by the transactions of all nodes."""
        return [cpu_s * 1e6 / self.outcomes[COMMITTED] for cpu_s in self._cpu_s]

    def summary(self) -> str:
        """Return the processor times, the rate and the conflicts."""
        each = " + ".join(f"{cpu_us:,.0f}" for cpu_us in self.cpu_us())
        failed = "".join(f", {count} × {state}" for state, count in self.outcomes.items() if state != COMMITTED)
        return f"{sum(self.cpu_us()):,.0f} µs = {each}; {self.outcomes[COMMITTED] / self.seconds:,.0f}/s{failed}"

    def profile(self, target: Path, seconds: int) -> None:
        """Run one more slice, in which py-spy writes the collapsed stacks of the busiest node to a file."""
        busiest = self.nodes[self._cpu_s.index(max(self._cpu_s))]
        options = ["--format=raw", "--nonblocking", "--gil", "--function", "--rate=250", f"--duration={seconds}", f"--output={target}"]
        with subprocess.Popen(["py-spy", "record", f"--pid={busiest.pid}", *options], stdout=subprocess.DEVNULL):
            self.clients.run_for(seconds)


@click.command(context_settings={"show_default": True})
@click.option("--scale", type=click.FloatRange(0.01, 1), default=SCALE, help="Share of the standard's items and customers.")
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, help="Slices of each database.")
@click.option("--profile", type=click.Path(dir_okay=False, path_type=Path), help="A file for py-spy's stacks of the busiest node.")
def main(scale: float, seconds: int, turns: int, profile: Path | None) -> None:
    """Compare the rates of eight clients on two warehouses."""
    end_servers_on_sigterm()
    load, rates, their_count, their_cpu_s = tpcc(WAREHOUSES, scale), [], 0, 0.0
    try:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
            directory.chmod(0o755)  # PostgreSQL runs as another user
            postgres = stack.enter_context(closing(PostgresSide(directory, kv_rows=0, wide_rows=0)))
            postgres.start()
            execute(postgres.address, [*load.set_up, "VACUUM ANALYZE"])
            theirs = stack.enter_context(closing(Clients(load, [postgres.address] * CLIENTS)))
            theirs.run_count(load.warm_up * NODES)
            ours = LoadedCluster(stack, load, directory)
            for _ in range(turns):
                cpu_s, began = read_machine().tree_cpu_s(postgres.servers()), time.monotonic()
                committed, elapsed_s = theirs.run_for(seconds)[COMMITTED], time.monotonic() - began
                their_count += committed
                their_cpu_s += read_machine().tree_cpu_s(postgres.servers()) - cpu_s
                rates.append((committed / elapsed_s, ours.measure(seconds)))
            if profile is not None:
                ours.profile(profile, seconds * turns)
            for url in (postgres.address, url_of(ours.nodes[0])):
                check(load, url)
    except (SideMissing, RuntimeError, TimeoutError, StatementError) as error:
        raise click.ClickException(str(error)) from error
    ratio, (their_rate, our_rate) = statistics.median(own / other for other, own in rates), map(statistics.median, zip(*rates))
    click.echo(f"{our_rate:,.0f} transactions a second: {ratio:.2f} of PostgreSQL's {their_rate:,.0f}; goal {GOAL}")
    our_ms, their_ms = sum(ours.cpu_us()) / 1000, 1000 * their_cpu_s / their_count
    click.echo(f"{our_ms:.2f} ms of processor time each: {our_ms / their_ms:.1f} times PostgreSQL's {their_ms:.2f} ms; goal {CPU_GOAL}")
    click.echo(f"  cluster       {ours.summary()}\n{counts.describe(ours.counts, ours.outcomes[COMMITTED])}")
    if scale == SCALE and seconds >= SECONDS and turns >= TURNS:
        keep(f"TPC-C, {WAREHOUSES} warehouses, {CLIENTS} clients", f"{our_rate:,.0f}/s", f"{ratio:.2f}× postgres, goal {GOAL}×")


if __name__ == "__main__":
    main()
