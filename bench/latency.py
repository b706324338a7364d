"""`python -m bench.latency`: how the time of a statement grows with its table, on three nodes beside one PostgreSQL.

One table grows through the sizes.  At each, one psycopg client at the node that issues the timestamps sends each statement to both
databases in turns.  A figure is the median, without the first run.  The exit code is 1 if the answers differ.

`--row-work` instead measures statements that repeat a small step for many rows: loops, functions, cascades and fetches through an index.
Goal: at most 10 times PostgreSQL's time for the loop and the function.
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

ROW_WORK_ROWS, ROW_WORK_KEYS = 200_000, 1_000
ROW_WORK_TABLES = (
    TABLE,
    f"INSERT INTO orders SELECT n, n::bigint * 7919 % 20000, n % 500, 'order ' || n FROM generate_series(1, {ROW_WORK_ROWS}) n",
    "CREATE INDEX ON orders (kind)",
    "CREATE INDEX ON orders (amount, id)",
    "CREATE TABLE carts (id int PRIMARY KEY, note text)",
    "CREATE TABLE lines (cart_id int REFERENCES carts ON DELETE CASCADE, number int, item text, PRIMARY KEY (cart_id, number))",
    f"INSERT INTO carts SELECT n, 'cart' FROM generate_series(0, {10 * ROW_WORK_KEYS - 1}) n",
    f"INSERT INTO lines SELECT n / 3, n % 3, 'item' FROM generate_series(0, {30 * ROW_WORK_KEYS - 1}) n",
    "CREATE TABLE readings (month int, sensor int, number int, value int, PRIMARY KEY (sensor, month, number)) PARTITION BY LIST (month)",
    *(f"CREATE TABLE readings_{month} PARTITION OF readings FOR VALUES IN ({month})" for month in range(12)),
    f"INSERT INTO readings SELECT n % 12, n / 60, n / 12 % 5, n FROM generate_series(0, {60 * ROW_WORK_KEYS - 1}) n",
    """CREATE FUNCTION sum_to(n int) RETURNS bigint LANGUAGE plpgsql AS $$
        DECLARE total bigint := 0; BEGIN FOR i IN 1..n LOOP total := total + i % 7; END LOOP; RETURN total; END $$""",
    "CREATE FUNCTION total_of(wanted int) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT sum(amount) FROM orders WHERE kind = wanted'",
    "CREATE FUNCTION note_of(wanted int) RETURNS text LANGUAGE sql STABLE AS 'SELECT note FROM orders WHERE id = wanted'",
    "ANALYZE",
)
ROW_WORK = {
    "a million turns of a loop": ("SELECT sum_to(1000000 + %s)", 3),
    "a function that reads by key, 1,000 calls": ("SELECT max(note_of(id * 19 + %s)) FROM carts WHERE id < 1000", 9),
    "a function that sums 10 rows by index, 200 calls": ("SELECT sum(total_of(id + %s)) FROM carts WHERE id < 200", 9),
    "400 scattered rows through an index": ("SELECT * FROM orders WHERE amount = %s / 2 ORDER BY id", 30),
    "OFFSET 2,000": ("SELECT * FROM orders WHERE amount >= %s / 4 ORDER BY amount, id LIMIT 20 OFFSET 2000", 30),
    "5 rows of each of 12 partitions": ("SELECT * FROM readings WHERE sensor = %s ORDER BY month, number", 60),
    "deleting 10 rows with their 30 lines": ("DELETE FROM carts WHERE id >= %(key)s * 10 AND id < %(key)s * 10 + 10 RETURNING 1", 60),
}
"""As STATEMENTS.  No key is used twice."""


def medians_ms(connections: Mapping[str, psycopg.Connection], text: str, keys: list[int]) -> dict[str, float]:
    """Run a statement for each key on each database."""
    times: dict[str, list[float]] = {side: [] for side in connections}
    for key in keys:
        answers = {}
        for side, connection in connections.items():
            began = time.perf_counter()
            answers[side] = connection.execute(text, {"key": key} if "%(key)s" in text else [key]).fetchall()
            times[side].append(time.perf_counter() - began)
        if answers[OURS] != answers[REFERENCE]:
            raise click.ClickException(f"the answers to {text} differ for {key}: {answers}")
    return {side: 1000 * statistics.median(found[1:]) for side, found in times.items()}


def row_work(stack: ExitStack, databases: Databases) -> None:
    """Measure the statements of ROW_WORK."""
    databases.execute(ROW_WORK_TABLES)
    execute(databases.postgres.address, ["VACUUM", "CHECKPOINT"])
    connections = {side: stack.enter_context(psycopg.connect(url, autocommit=True)) for side, url in databases.urls().items()}
    for name, (text, runs) in ROW_WORK.items():
        found = medians_ms(connections, text, random.Random(1).sample(range(ROW_WORK_KEYS), runs + 1))
        click.echo(f"{name}: {found[OURS]:.2f} ms, {found[OURS] / found[REFERENCE]:.1f} times PostgreSQL's {found[REFERENCE]:.2f} ms")


@click.command()
@click.option("--row-work", "is_row_work", is_flag=True, help="Measure loops, functions, cascades and fetches through an index.")
@click.option("--rows", "sizes", type=click.IntRange(min=1), multiple=True, default=SIZES, show_default=True, help="May be repeated.")
def main(is_row_work: bool, sizes: tuple[int, ...]) -> None:
    """Measure three statements on a growing table."""
    end_servers_on_sigterm()
    chance, loaded = random.Random(1), 0
    with ExitStack() as stack:
        databases = Databases(stack, None, is_elsewhere=False)
        if is_row_work:
            row_work(stack, databases)
            return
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
