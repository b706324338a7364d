"""`python -m bench.lookups`: the processor time for a row of a lookup or a short scan, from its block to the client.

Three nodes.  The client uses psycopg, and its node leads no table.  One table is in blocks, and one in the delta, because the nodes do not
fold.  A figure is the median of several slices: the time of all nodes divided by the rows, and in parentheses the gateway's part of it.
"""

import random
import statistics
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import click
import psycopg

from bench.everyday.tools import execute
from bench.machine import precise_cpu_s
from bench.scale_out import by_hand
from bench.scale_out.node import lay_out
from bench.scale_out.sides import url_of
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import NodeProcess, ProcessCluster

ROWS, CHILDREN, SLICE_ROWS = 60_000, 3, 2_000
TABLES = {"blocks": ROWS, "delta": 1_000}
"""With the rows of one INSERT.  Only a large one writes blocks."""
WITHOUT_FOLDING = "from dsdb.store.maintenance import folding; folding.is_worth_folding = lambda *_, **__: False"
LAUNCHER = (sys.executable, "-c", f"{WITHOUT_FOLDING}; from bench.scale_out.node import main; main()", "3", "0")
SIZES, OUTER_SIZES = (20, 500, 5_000), (64, 500)
Values = Callable[[random.Random, int], Sequence[object]]


def _scattered(chance: random.Random, count: int) -> Sequence[object]:
    return [f"{{{','.join(map(str, chance.sample(range(ROWS // CHILDREN), count)))}}}"]


def _spread(chance: random.Random, count: int) -> Sequence[object]:
    return [f"{{{','.join(map(str, chance.sample(range(ROWS), count)))}}}"]


def _adjacent(chance: random.Random, count: int) -> Sequence[object]:
    return (first := chance.randrange(ROWS - count)), first + count


_EACH = "SELECT t.* FROM unnest(%s::int[]) u (x)"
READS: dict[str, tuple[str, Values, Sequence[int]]] = {
    "list of keys": ("SELECT * FROM {} WHERE id = ANY(%s::int[])", _spread, SIZES),
    "index and rows": ("SELECT * FROM {} WHERE tag >= %s AND tag < %s", _adjacent, SIZES),
    "range of keys": ("SELECT * FROM {} WHERE id >= %s AND id < %s", _adjacent, SIZES),
    "inner get": (_EACH + ", LATERAL (SELECT * FROM {} WHERE id = x LIMIT 1) t", _spread, OUTER_SIZES),
    "inner scan, LIMIT 1": (_EACH + ", LATERAL (SELECT * FROM {} WHERE id >= x ORDER BY id LIMIT 1) t", _spread, OUTER_SIZES),
    "inner index scan, 3 rows": (_EACH + ", LATERAL (SELECT * FROM {} WHERE parent = x LIMIT 9) t", _scattered, OUTER_SIZES),
}
"""Query, its values, and the numbers of rows.  The figure of an inner read is for one outer row."""


def start(stack: ExitStack) -> list[NodeProcess]:
    """Start a cluster with the tables.  Its first node leads none of them."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
    cluster = ProcessCluster(directory, launcher=LAUNCHER)
    stack.callback(cluster.kill)
    cluster.wait_replicated(3)
    url, columns = url_of(cluster.nodes[0]), "tag int, parent int, status text, ref text, amount numeric(12, 2), at timestamptz"
    execute(url, [by_hand.NO_SPLITS, *[f"CREATE TABLE {table} (id int PRIMARY KEY, {columns})" for table in TABLES]])
    execute(url, [f"CREATE INDEX ON {table} ({column})" for table in TABLES for column in ("tag", "parent")])
    lay_out(cluster.nodes[0])
    values = (
        f"n, n * 7919 % {ROWS}, n * 7907 % {ROWS // CHILDREN}, CASE WHEN n % 10 > 0 THEN 'status ' || n % 4 END, md5(n::text), "
        "n % 9973 / 100.0, timestamptz '2026-01-01' + n * interval '61.001 s'"
    )
    for table, step in TABLES.items():
        series = [f"generate_series({first}, {first + step - 1}) n" for first in range(0, ROWS, step)]
        execute(url, [f"INSERT INTO {table} SELECT {values} FROM {each}" for each in series])
    execute(url, ["ANALYZE"])
    return cluster.nodes


def measure(nodes: Sequence[NodeProcess], connection: psycopg.Connection[Any], query: str, values: Values, rows: int) -> list[float]:
    """Run one slice.  Return each node's microseconds for a row."""
    chance = random.Random()
    runs = [values(chance, rows) for _ in range(max(SLICE_ROWS // rows, 1))]
    before = [precise_cpu_s(node.pid) for node in nodes]
    for each in runs:
        assert connection.execute(query, each, prepare=True).rowcount >= rows, query
    return [(precise_cpu_s(node.pid) - cpu_s) * 1e6 / (rows * len(runs)) for node, cpu_s in zip(nodes, before)]


@click.command()
@click.option("--turns", type=click.IntRange(min=1), default=7, show_default=True, help="Slices of each read.")
def main(turns: int) -> None:
    """Measure reads by the row executor."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        nodes = start(stack)
        connection = stack.enter_context(psycopg.connect(url_of(nodes[0]), autocommit=True))
        connection.execute("SET executor = rows")
        click.echo(f"{'µs for a row':<32}{''.join(f'{table:>16}' for table in TABLES)}")
        for name, (query, values, sizes) in READS.items():
            for rows in sizes:
                cells = []
                for table in TABLES:
                    slices = [measure(nodes, connection, query.format(table), values, rows) for _ in range(turns)]
                    cells.append(f"{statistics.median(map(sum, slices)):.1f} ({statistics.median(each[0] for each in slices):.1f})")
                click.echo(f"{name:<26}{rows:>6,}{''.join(f'{cell:>16}' for cell in cells)}")


if __name__ == "__main__":
    main()
