"""`python -m bench.partitions`: a read by key among 1,000 partitions, beside the same read of a plain table.

One psycopg client of three nodes reads random keys of both tables in turns: prepared with a parameter, and with a literal in the text.
Each partition is read once before.  Goal: the median takes at most RATIO_MAX times that of the plain table; else the exit code is 1.
"""

import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

import click
import psycopg

from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

RATIO_MAX = 1.5
PARTITIONS, READS = 1_000, 3_000
PARTITION_ROWS = 100
TABLES = ("plain", "parted")


def create_tables(connection: psycopg.Connection, partitions: int) -> None:
    """Create both tables, with the same rows."""
    connection.execute("CREATE TABLE plain (id int PRIMARY KEY, v text)")
    connection.execute("CREATE TABLE parted (id int PRIMARY KEY, v text) PARTITION BY RANGE (id)")
    for first in range(0, partitions * PARTITION_ROWS, PARTITION_ROWS):
        connection.execute(f"CREATE TABLE part_{first} PARTITION OF parted FOR VALUES FROM ({first}) TO ({first + PARTITION_ROWS})")
    for table in TABLES:
        connection.execute(f"INSERT INTO {table} SELECT n, 'row ' || n FROM generate_series(0, {partitions * PARTITION_ROWS - 1}) n")


def read_s(connection: psycopg.Connection, table: str, key: int, *, is_prepared: bool) -> float:
    """Read one row, and return the seconds."""
    began = time.perf_counter()
    text = f"SELECT v FROM {table} WHERE id = {'%s::int' if is_prepared else key}"
    found = connection.execute(text, [key] if is_prepared else None, prepare=is_prepared).fetchall()
    took_s = time.perf_counter() - began
    assert found == [(f"row {key}",)], (table, key, found)
    return took_s


@click.command()
@click.option("--partitions", type=click.IntRange(min=1), default=PARTITIONS, show_default=True)
@click.option("--reads", type=click.IntRange(min=1), default=READS, show_default=True, help="Of each table, in each form.")
def main(partitions: int, reads: int) -> None:
    """Measure reads by key in a partitioned table."""
    end_servers_on_sigterm()
    ratios, chance = [], random.Random(1)
    with tempfile.TemporaryDirectory(prefix="dsdb-partitions-") as scratch, ProcessCluster(Path(scratch), nodes=3) as cluster:
        cluster.wait_replicated(3)
        with psycopg.connect(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", autocommit=True) as connection:
            create_tables(connection, partitions)
            for form, is_prepared in (("prepared", True), ("with a literal", False)):
                firsts = range(0, partitions * PARTITION_ROWS, PARTITION_ROWS)
                keys = [*firsts, *(chance.randrange(partitions * PARTITION_ROWS) for _ in range(reads))]
                turns = [[read_s(connection, table, key, is_prepared=is_prepared) for table in TABLES] for key in keys]
                plain_ms, parted_ms = (1000 * statistics.median(times) for times in zip(*turns[partitions:]))
                first_ms = 1000 * statistics.median(parted for _, parted in turns[:partitions])
                ratios.append(parted_ms / plain_ms)
                compared = f"{ratios[-1]:.2f}× the time of a plain table; goal {RATIO_MAX:g}×"
                click.echo(f"{form}: {parted_ms:.3f} ms, {compared}.  The first read of a partition takes {first_ms:.3f} ms.")
                if partitions == PARTITIONS and reads >= READS:
                    keep(f"read by key among {partitions:,} partitions, {form}", f"{parted_ms:.2f} ms", compared)
    sys.exit(1 if max(ratios) > RATIO_MAX else 0)


if __name__ == "__main__":
    main()
