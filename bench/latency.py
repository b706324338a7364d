"""`python -m bench.latency`: how the time of a statement grows with its table, on three nodes beside one PostgreSQL.

One table grows through the sizes.  At each, one psycopg client at the node that issues the timestamps sends each statement to both
databases in turns.  A figure is the median, without the first run.  The exit code is 1 if the answers differ.
"""

import random
import statistics
import time
from collections.abc import Mapping
from contextlib import ExitStack

import click
import psycopg

from bench.everyday.__main__ import Databases
from bench.everyday.replay import OURS, REFERENCE
from bench.everyday.tools import execute
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep

SIZES = (5_000, 50_000, 500_000, 5_000_000)
LOAD_ROWS = 500_000
TABLE = "CREATE TABLE orders (id bigint PRIMARY KEY, kind int NOT NULL, amount int NOT NULL, note text)"
FILL = "INSERT INTO orders SELECT n, n % 10, n % 997, 'order ' || n FROM generate_series({}, {}) n"
STATEMENTS = {
    "read by key": ("SELECT * FROM orders WHERE id = %s", 500),
    "update by key": ("UPDATE orders SET amount = amount + 1 WHERE id = %s RETURNING amount", 200),
    "GROUP BY of all rows": ("SELECT kind, count(*), sum(amount) FROM orders WHERE amount <> %s GROUP BY kind ORDER BY kind", 9),
}
"""Name → the text, which takes a random key so that no two runs are the same, and the number of timed runs."""


def medians_ms(connections: Mapping[str, psycopg.Connection], text: str, keys: list[int]) -> dict[str, float]:
    """Run a statement for each key on each database."""
    times: dict[str, list[float]] = {side: [] for side in connections}
    for key in keys:
        answers = {}
        for side, connection in connections.items():
            began = time.perf_counter()
            answers[side] = connection.execute(text, [key]).fetchall()
            times[side].append(time.perf_counter() - began)
        if answers[OURS] != answers[REFERENCE]:
            raise click.ClickException(f"the answers to {text} differ for {key}: {answers}")
    return {side: 1000 * statistics.median(found[1:]) for side, found in times.items()}


@click.command()
@click.option("--rows", "sizes", type=click.IntRange(min=1), multiple=True, default=SIZES, show_default=True, help="May be repeated.")
def main(sizes: tuple[int, ...]) -> None:
    """Measure three statements on a growing table."""
    end_servers_on_sigterm()
    chance, loaded = random.Random(1), 0
    with ExitStack() as stack:
        databases = Databases(stack, None, is_elsewhere=False)
        databases.execute([TABLE])
        for rows in sorted(set(sizes)):
            fill = [FILL.format(first, min(first + LOAD_ROWS, rows) - 1) for first in range(loaded, rows, LOAD_ROWS)]
            databases.execute([*fill, "ANALYZE orders"])
            execute(databases.postgres.address, ["VACUUM orders", "CHECKPOINT"])
            loaded = rows
            connections = {side: stack.enter_context(psycopg.connect(url, autocommit=True)) for side, url in databases.urls().items()}
            for name, (text, runs) in STATEMENTS.items():
                found = medians_ms(connections, text, [chance.randrange(rows) for _ in range(runs + 1)])
                figure = f"{name}, {rows:,} rows", f"{found[OURS]:.2f} ms", f"postgres {found[REFERENCE]:.2f} ms"
                click.echo("{}: {}; {}".format(*figure))
                if sizes == SIZES:
                    keep(*figure)


if __name__ == "__main__":
    main()
