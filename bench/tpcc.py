"""`python -m bench.tpcc`: TPC-C with foreign keys on three nodes in `postgres` mode, in turns with one PostgreSQL.

Goals: GOAL of PostgreSQL's rate, and at most CPU_GOAL times its processor time for a transaction, summed over all nodes.
The exit code is 1 if the tables of either database are inconsistent afterwards.
"""

import statistics
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

import click

from bench.everyday.tools import execute
from bench.machine import read_machine
from bench.scale_out import counts
from bench.scale_out.clients import Clients, check
from bench.scale_out.load import COMMITTED, StatementError
from bench.scale_out.sides import Side, start_cluster, url_of
from bench.scale_out.tpcc import tpcc
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

GOAL, CPU_GOAL = 0.25, 4
NODES, WAREHOUSES, CLIENTS, SCALE, SECONDS, TURNS = 3, 2, 8, 0.1, 5, 3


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
            ours = Side(stack, load, start_cluster(stack, directory, load, NODES, is_by_hand=False), CLIENTS)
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
