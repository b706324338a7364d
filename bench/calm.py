"""Does a cluster stay calm on a busy machine?  `python -m bench.calm [--seconds 60] [--busy 2]`.

Three nodes serve one client, which reads, inserts and transfers in turns, while other processes take every core.  Then 100,000 rows are
written, and the nodes' processor time is watched until they idle.

Goals: no lease moves, no statement of the lone client fails, and IDLE_S after the load the nodes use less than IDLE_CORES together.
"""

import random
import statistics
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import click

import dsdb
from bench.lag import LEASE_CHANGES, read_metrics
from bench.machine import busy_processes, other_load, read_machine
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster
from dsdb.driver.connection import Connection

ACCOUNTS = 1_000
LOAD_ROWS, BATCH_ROWS = 100_000, 1_000
IDLE_S, IDLE_CORES = 10.0, 0.02
SETTLE_S = 5.0
"""After the cluster's start, when leases still spread."""
KEPT_SECONDS_MIN = 30


def serve_lone_client(connection: Connection, seconds: float) -> tuple[list[float], Counter[str]]:
    """Run statements one after another; return their latencies in seconds, and the errors by SQLSTATE."""
    latencies: list[float] = []
    errors: Counter[str] = Counter()
    chance, until = random.Random(1), time.monotonic() + seconds
    inserted = ACCOUNTS
    while time.monotonic() < until:
        one, other = chance.sample(range(ACCOUNTS), 2)
        inserted += 1
        for statements in (
            [("SELECT balance FROM accounts WHERE id = ?", one)],
            [("INSERT INTO accounts VALUES (?, 0)", inserted)],
            [
                ("UPDATE accounts SET balance = balance - 1 WHERE id = ?", one),
                ("UPDATE accounts SET balance = balance + 1 WHERE id = ?", other),
            ],
        ):
            began = time.monotonic()
            try:
                for text, key in statements:
                    connection.execute(text, [key])
                connection.commit()
            except dsdb.Error as error:
                errors[f"{error.sqlstate}: {error}"] += 1
                connection.rollback()
            latencies.append(time.monotonic() - began)
    return latencies, errors


def idle_cores(cluster: ProcessCluster, seconds: float) -> float:
    """Return the cores that all nodes used together over a time."""
    pids = [node.pid for node in cluster.nodes]
    before, began = read_machine().tree_cpu_s(pids), time.monotonic()
    time.sleep(seconds)
    return (read_machine().tree_cpu_s(pids) - before) / (time.monotonic() - began)


def lease_changes(cluster: ProcessCluster) -> float:
    """Return how many leases all nodes have gained since they started."""
    return sum(read_metrics(node)[LEASE_CHANGES] for node in cluster.nodes)


def write_rows(connection: Connection) -> None:
    """Write LOAD_ROWS rows, in transactions of BATCH_ROWS."""
    for first in range(0, LOAD_ROWS, BATCH_ROWS):
        connection.execute("INSERT INTO load SELECT n, 'row ' || n FROM generate_series(?, ?) AS g(n)", [first, first + BATCH_ROWS - 1])
        connection.commit()


@click.command()
@click.option("--seconds", type=click.FloatRange(min=1), default=60.0, show_default=True)
@click.option("--busy", type=click.IntRange(min=0), default=2, show_default=True, help="Processes that take a core each.")
def main(seconds: float, busy: int) -> None:
    """Measure how a cluster behaves beside busy processes, and after a load."""
    end_servers_on_sigterm()
    before, begun = read_machine(), time.monotonic()
    with tempfile.TemporaryDirectory(prefix="dsdb-calm-") as scratch, ProcessCluster(Path(scratch), nodes=3, http=True) as cluster:
        cluster.wait_replicated(3)
        with dsdb.connect(cluster.url) as connection:
            connection.execute("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)")
            connection.execute("CREATE TABLE load (id BIGINT PRIMARY KEY, v TEXT)")
            connection.execute("INSERT INTO accounts SELECT n, 100 FROM generate_series(1, ?) AS g(n)", [ACCOUNTS])
            connection.commit()
            time.sleep(SETTLE_S)
            moves = lease_changes(cluster)
            with busy_processes(busy):
                latencies, errors = serve_lone_client(connection, seconds)
            moves = lease_changes(cluster) - moves
            write_rows(connection)
        time.sleep(IDLE_S)
        idle = idle_cores(cluster, IDLE_S)
    p99 = statistics.quantiles(latencies, n=100)[98]
    click.echo(f"{len(latencies):,} transactions beside {busy} busy processes: p99 {p99 * 1000:.0f} ms, {max(latencies):.2f} s at most")
    click.echo(f"  {moves:.0f} lease changes, {errors.total()} errors {dict(errors) or ''}")
    click.echo(f"  {IDLE_S:.0f} s after {LOAD_ROWS:,} rows the nodes use {idle:.1%} of a core")
    click.echo(f"  {other_load(before, read_machine(), time.monotonic() - begun)}")
    if seconds >= KEPT_SECONDS_MIN:
        keep(f"lone client beside {busy} busy processes", f"{moves:.0f} lease changes, {errors.total()} errors", "goal 0")
        keep(f"idle nodes {IDLE_S:.0f} s after {LOAD_ROWS:,} rows", f"{idle:.1%} of a core", f"goal {IDLE_CORES:.0%}")
    sys.exit(1 if moves or errors or idle > IDLE_CORES else 0)


if __name__ == "__main__":
    main()
