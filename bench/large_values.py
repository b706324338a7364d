"""`python -m bench.large_values`: a counter in a row with a document of 100 kB, beside the same counter in a narrow row.

One psycopg client of three nodes uses both tables in turns, at their leaseholder and at another node.  The bytes are those that all nodes
have passed to `write` or got from `read` (/proc), so the page cache does not hide them.
Goal: an update takes at most RATIO_MAX times the bytes and the time of a narrow row's, and the sum reads no document; else exit code 1.
"""

import base64
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import click
import psycopg

import dsdb
from bench.sides.dsdb_cluster import read_leaseholders
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import NodeProcess, ProcessCluster

RATIO_MAX = 2.0
ROWS, RUNS, ROUNDS = 1_000, 100, 7
BODY_BYTES = {"narrow": 20, "documents": 100_000}
BY_KEY, OF_ALL, SUM = "UPDATE {} SET views = views + 1 WHERE id = %s", "UPDATE {} SET views = views + 1", "SELECT sum(views) FROM {}"


class Cost(NamedTuple):
    """Of one statement."""

    ms: float
    read_bytes: float
    written_bytes: float

    def __str__(self) -> str:
        return f"{self.ms:.2f} ms, {self.read_bytes:,.0f} bytes read, {self.written_bytes:,.0f} written"


def connect(node: NodeProcess) -> psycopg.Connection:
    """Open a session at a node."""
    return psycopg.connect(f"postgresql://root@{node.address}/defaultdb", autocommit=True)


def load(cluster: ProcessCluster, rows: int) -> None:
    """Create both tables.  Their texts are random, so that compression hides nothing."""
    chance = random.Random(1)
    with connect(cluster.nodes[0]) as connection:
        for table, size in BODY_BYTES.items():
            connection.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, views int NOT NULL, title text, body text)")
            with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                for key in range(rows):
                    copy.write_row((key, 0, f"title {key}", base64.b64encode(chance.randbytes(size * 3 // 4)).decode()))


def file_bytes(cluster: ProcessCluster) -> tuple[int, int]:
    """Return the bytes that the nodes have read and written."""
    counts = [dict(line.split(": ") for line in Path(f"/proc/{node.pid}/io").read_text().splitlines()) for node in cluster.nodes]
    return sum(int(each["rchar"]) for each in counts), sum(int(each["wchar"]) for each in counts)


def one_round(cluster: ProcessCluster, table: str, text: str, runs: Sequence[Sequence[int]], *, is_remote: bool) -> Cost:
    """Run a statement for some lists of parameters."""
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        leaseholder = statistics.mode(read_leaseholders(connection, table).values())
    with connect(next(node for node in cluster.nodes if (node.node_id != leaseholder) == is_remote)) as session:
        before, times = file_bytes(cluster), []
        for parameters in runs:
            began = time.perf_counter()
            session.execute(text.format(table), parameters)
            times.append(time.perf_counter() - began)
        return Cost(1000 * statistics.median(times), *[(new - old) / len(runs) for old, new in zip(before, file_bytes(cluster))])


def compare(cluster: ProcessCluster, text: str, runs: Sequence[Sequence[int]], *, is_remote: bool) -> list[Cost]:
    """Return the costs in both tables.  The medians leave out the rounds in which a node compacts the loaded files."""
    rounds = [[one_round(cluster, table, text, runs, is_remote=is_remote) for table in BODY_BYTES] for _ in range(ROUNDS)]
    return [Cost(*map(statistics.median, zip(*costs))) for costs in zip(*rounds)]


@click.command()
@click.option("--rows", type=click.IntRange(min=1), default=ROWS, show_default=True)
@click.option("--runs", type=click.IntRange(min=1), default=RUNS, show_default=True, help="Updates by key in each round.")
def main(rows: int, runs: int) -> None:
    """Measure counters beside large values."""
    end_servers_on_sigterm()
    keys, is_met = [(key,) for key in random.Random(2).choices(range(rows), k=runs)], True
    with tempfile.TemporaryDirectory(prefix="dsdb-large-values-") as scratch, ProcessCluster(Path(scratch), nodes=3) as cluster:
        cluster.wait_replicated(3)
        load(cluster, rows)
        for name, text in (("a counter", BY_KEY), ("their sum", SUM), ("all counters", OF_ALL)):
            for place, is_remote in (("at the leaseholder", False), ("at another node", True)):
                narrow, wide = compare(cluster, text, keys if text == BY_KEY else [()], is_remote=is_remote)
                click.echo(f"{name}, {place}: {wide}; narrow rows: {narrow}")
                if text == SUM:
                    is_met &= wide.read_bytes < narrow.read_bytes + BODY_BYTES["documents"]
                elif text == BY_KEY:
                    times, sizes = wide.ms / narrow.ms, wide.written_bytes / narrow.written_bytes
                    is_met &= max(times, sizes) <= RATIO_MAX
                    click.echo(compared := f"{times:.2f}× the time and {sizes:.2f}× the bytes of a narrow row; goal {RATIO_MAX:g}×")
                    if rows >= ROWS and runs >= RUNS:
                        keep(f"counter in a row of 100 kB, {place}", f"{wide.ms:.2f} ms", compared)
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()
