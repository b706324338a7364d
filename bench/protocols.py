"""`python -m bench.protocols`: point reads over PostgreSQL's protocol, beside those of the native driver.

One client reads random rows of one node by key, a few with each driver in turn.  The fastest slices count, because other load on the
machine can only slow them down.  The goal is 0.8 of the native driver's rate.  It is missed, because only the native protocol
answers point reads without a task.
"""

import random
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import click
import psycopg

import dsdb
from bench import rows
from dsdb.cli.processes import ProcessCluster

ROWS = 10_000
SLICE_READS = 50
GOAL = 0.8


def rate(read: Callable[[int], object]) -> float:
    """Return the rate of reads in a short slice."""
    keys = [random.randrange(ROWS) for _ in range(SLICE_READS)]
    begun = time.perf_counter()
    for key in keys:
        read(key)
    return SLICE_READS / (time.perf_counter() - begun)


@click.command()
@click.option("--turns", type=click.IntRange(min=1), default=200, show_default=True)
def main(turns: int) -> None:
    """Compare the drivers."""
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as directory:
        cluster = ProcessCluster(Path(directory), nodes=1)
        try:
            measure(cluster, turns)
        finally:
            cluster.close()


def measure(cluster: ProcessCluster, turns: int) -> None:
    """Print the rates of both drivers, and their ratio."""
    native = dsdb.connect(cluster.url, autocommit=True)
    native.execute(rows.KV_TABLE)
    for first in range(0, ROWS, rows.BULK_ROWS):
        native.execute(rows.kv_insert(first, rows.BULK_ROWS))
    host, _, port = cluster.nodes[0].address.rpartition(":")
    over_postgres = psycopg.connect(host=host, port=port, user="root", dbname="defaultdb", autocommit=True)
    reads = {
        "native": lambda key: native.execute("SELECT v FROM kv WHERE id = ?", [key]).fetchone(),
        "psycopg": lambda key: over_postgres.execute("SELECT v FROM kv WHERE id = %s", [key]).fetchone(),
    }
    found: dict[str, list[float]] = {name: [] for name in reads}
    for _ in range(turns):
        for name, read in reads.items():
            found[name].append(rate(read))
    # The mean of the fastest twentieth.
    best = {name: statistics.mean(sorted(rates)[-max(turns // 20, 1) :]) for name, rates in found.items()}
    click.echo("  ".join(f"{name} {fastest:,.0f} reads/s" for name, fastest in best.items()))
    click.echo(f"psycopg: {best['psycopg'] / best['native']:.2f} of the native driver's rate; the goal is {GOAL}")
    over_postgres.close()
    native.close()


if __name__ == "__main__":
    main()
