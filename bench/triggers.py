"""`python -m bench.triggers`: inserts under a BEFORE trigger that sets `updated_at`, beside those into a table with DEFAULT now().

Three nodes.  One psycopg client inserts a few rows into each table in turn: one by one in autocommit, and by `executemany` in a
transaction.  The goal is at most 1.2 times the time.  CPU is that of all nodes together.
"""

import itertools
import statistics
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click
import psycopg

from bench.serial import cpu_s
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

SCHEMA = """
CREATE TABLE plain (id BIGINT PRIMARY KEY, note TEXT, updated_at TIMESTAMPTZ DEFAULT now());
CREATE TABLE triggered (id BIGINT PRIMARY KEY, note TEXT, updated_at TIMESTAMPTZ);
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.updated_at = now(); RETURN NEW; END $$;
CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON triggered FOR EACH ROW EXECUTE FUNCTION touch();
"""
TABLES = ("plain", "triggered")
SLICE_INSERTS = 64
TURNS = 100
GOAL = 1.2

Rows = Sequence[tuple[int, str]]


def one_by_one(connection: psycopg.Connection[Any], insert: bytes, rows: Rows) -> None:
    """Commit each row by itself."""
    for row in rows:
        connection.execute(insert, row)


def together(connection: psycopg.Connection[Any], insert: bytes, rows: Rows) -> None:
    """Send all rows at once, in one transaction."""
    with connection.transaction():
        connection.cursor().executemany(insert, rows)


WAYS: dict[str, Callable[[psycopg.Connection[Any], bytes, Rows], None]] = {"one row": one_by_one, "executemany": together}


def measure(cluster: ProcessCluster, connection: psycopg.Connection[Any], turns: int) -> dict[tuple[str, str], list[tuple[float, float]]]:
    """Return for each way and table the time and the CPU time of an insert in each turn, in microseconds."""
    found: dict[tuple[str, str], list[tuple[float, float]]] = {(way, table): [] for way in WAYS for table in TABLES}
    keys = itertools.count(1 << 32)
    for turn in range(turns):
        for (way, insert), table in itertools.product(WAYS.items(), TABLES if turn % 2 else TABLES[::-1]):
            rows = [(next(keys), "a note") for _ in range(SLICE_INSERTS)]
            cpu_before, begun = cpu_s(cluster), time.perf_counter()
            insert(connection, f"INSERT INTO {table} (id, note) VALUES (%s, %s)".encode(), rows)
            seconds, used_s = time.perf_counter() - begun, cpu_s(cluster) - cpu_before
            found[way, table].append((seconds / SLICE_INSERTS * 1e6, used_s / SLICE_INSERTS * 1e6))
    if connection.execute("SELECT count(updated_at) FROM triggered").fetchall() != [(turns * len(WAYS) * SLICE_INSERTS,)]:
        raise click.ClickException("the trigger has not fired for each row")
    return found


@click.command()
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
def main(turns: int, nodes: int) -> None:
    """Compare the tables."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as directory, ProcessCluster(Path(directory), nodes=nodes) as cluster:
        cluster.wait_replicated(min(nodes, 3))
        with psycopg.connect(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", autocommit=True) as connection:
            connection.execute(SCHEMA)
            found = measure(cluster, connection, turns)
    for way in WAYS:
        pairs = list(zip(found[way, "triggered"], found[way, "plain"], strict=True))
        time_us, cpu_us = (statistics.median(own[at] for own, _ in pairs) for at in (0, 1))
        ratio, cpu_ratio = (statistics.median(own[at] / plain[at] for own, plain in pairs) for at in (0, 1))
        click.echo(f"{way}: {time_us:.0f} µs, {ratio:.2f} times a plain insert (goal {GOAL}); CPU {cpu_us:.0f} µs, {cpu_ratio:.2f} times")
        if turns >= TURNS and nodes == 3:
            keep(f"insert under a trigger, {way}", f"{time_us:.0f} µs", f"{ratio:.2f}× a plain one, goal {GOAL}×")


if __name__ == "__main__":
    main()
