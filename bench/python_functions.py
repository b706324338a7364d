"""`python -m bench.python_functions`: what does a vectorised function cost in a query, beside the same call on a local Arrow table?

Each function runs over all rows of a table, and its results are added up: by `SELECT sum(f(x))` on a cluster, and by one call in this
process.  The two take turns.  The same query with built-in functions alone shows what reading the rows costs.

Goal: at most RATIO_MAX times the local time.  The exit code is 1 if a function misses it.
"""

import math
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import click
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

import dsdb
from bench.machine import other_load, read_machine
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster
from dsdb.driver.connection import Connection

RATIO_MAX = 3.0
USUAL_ROWS = 1_000_000
RANGES = 6
SETTLE_S = 5.0
"""Time for the leases to spread."""


def cheap(x: pa.DoubleArray) -> pa.DoubleArray:
    """Do some arithmetic."""
    return pc.add(pc.multiply(pc.sqrt(x), 1.5), 2.0)


def costly(s: pa.StringArray) -> pa.Int64Array:
    """Run Python for each text."""
    return pa.array([len({word.strip(".,").lower() for word in text.split()}) for text in s.to_pylist()], pa.int64())


CASES = ((cheap, "x", "sqrt(x) * 1.5 + 2"), (costly, "s", "length(s)"))
"""A function, its column, and an expression without Python over that column."""


def _rows(count: int) -> pa.Table:
    texts = [f"Order {number % 9973} of customer {number % 101}, order {number % 7}." for number in range(count)]
    return pa.table({"id": np.arange(count), "x": np.random.default_rng(1).random(count), "s": texts})


def _timed(work: Callable[[], float]) -> tuple[float, float]:
    begun = time.perf_counter()
    return work(), time.perf_counter() - begun


def _measure(connection: Connection, rows: pa.Table, case: tuple[Callable[[pa.Array], pa.Array], str, str], turns: int) -> list[float]:
    """Return the median seconds of the query, of the local call and of the query without Python, and the median ratio of the first two."""
    function, column, plain = case
    connection.create_function(function)
    values = rows.column(column).combine_chunks()

    def total(expression: str) -> float:
        return float(connection.execute(f"SELECT sum({expression}) FROM measured").fetchall()[0][0])

    taken = []
    for _ in range(turns + 1):
        found, query_s = _timed(lambda: total(f"{function.__name__}({column})"))
        expected, local_s = _timed(lambda: pc.sum(function(values)).as_py())
        if not math.isclose(found, expected):
            raise click.ClickException(f"{function.__name__} gives {found} in the query, but {expected} here")
        taken.append((query_s, local_s, _timed(lambda: total(plain))[1], query_s / local_s))
    # The first turn starts the workers.
    return [statistics.median(each) for each in zip(*taken[1:])]


@click.command()
@click.option("--rows", "count", type=click.IntRange(min=RANGES), default=USUAL_ROWS, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
@click.option("--turns", type=click.IntRange(min=1), default=7, show_default=True)
def main(count: int, nodes: int, turns: int) -> None:
    """Measure a cheap and a costly function."""
    end_servers_on_sigterm()
    rows, before, begun, ratios = _rows(count), read_machine(), time.monotonic(), []
    with (
        tempfile.TemporaryDirectory(prefix="dsdb-python-functions-") as scratch,
        ProcessCluster(Path(scratch), nodes=nodes, options=("--python",)) as cluster,
    ):
        cluster.wait_replicated(3 if nodes >= 3 else 1)
        with dsdb.connect(cluster.url, autocommit=True) as connection:
            connection.execute("CREATE TABLE measured (id BIGINT PRIMARY KEY, x FLOAT8, s TEXT)")
            bounds = ", ".join([f"({count * number // RANGES})" for number in range(1, RANGES)])
            connection.execute(f"ALTER TABLE measured SPLIT AT VALUES {bounds}")
            connection.execute("ALTER TABLE measured SCATTER")
            connection.cursor().adbc_ingest("measured", rows, mode="append")
            time.sleep(SETTLE_S)
            for case in CASES:
                query_s, local_s, plain_s, ratio = _measure(connection, rows, case, turns)
                name, compared = case[0].__name__, f"{ratio:.1f}× a local call (goal {RATIO_MAX:g}×)"
                click.echo(f"{name}: {query_s * 1e3:,.0f} ms, {compared}; local {local_s * 1e3:,.1f} ms, no Python {plain_s * 1e3:,.0f} ms")
                ratios.append(ratio)
                if count == USUAL_ROWS and nodes == 3:
                    keep(f"{name} vectorised Python function, {count:,} rows", f"{query_s * 1e3:,.0f} ms", compared)
    click.echo(f"  {other_load(before, read_machine(), time.monotonic() - begun)}")
    sys.exit(1 if max(ratios) > RATIO_MAX else 0)


if __name__ == "__main__":
    main()
