"""`python -m bench.scans`: scans of `numeric` without precision, `jsonb`, local times and texts on three nodes, beside one PostgreSQL.

Both databases get the same rows, and must give the same answers.  They take turns, and the shortest time of each counts.

Goal: at most PostgreSQL's time, with 300,000 and 3,000,000 rows.  Nested replace(): at most three times, with 20,000 rows.
"""

import statistics
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import reduce
from typing import Any

import click
import psycopg

from bench.everyday import tools
from bench.everyday.__main__ import Databases
from bench.everyday.replay import OURS, REFERENCE
from bench.sides.port import end_servers_on_sigterm

TABLE = "CREATE TABLE sales (id bigint PRIMARY KEY, shop int, units int, amount numeric, rate numeric, at timestamptz, data jsonb)"
ZONE = "SET TIME ZONE 'Europe/Berlin'"
LOADED_ROWS = 250_000
"""Rows of one INSERT."""
ACCENTS = dict(
    zip("àáâãäåçèéêëìíîïñòóôõöùúûüýÿÀÁÂÃÄÅÇÈÉÊËÌÍÎÏÑ", "aaaaaaceeeeiiiinooooouuuuyyAAAAAACEEEEIIIIN", strict=True), ß="ss", æ="ae"
)
UNACCENTED = reduce(lambda text, pair: f"replace({text}, '{pair[0]}', '{pair[1]}')", ACCENTS.items(), "'Café an der Straße ' || id")
QUERIES = {
    "numeric: sum": "SELECT sum(amount) FROM sales",
    "numeric: avg by shop": "SELECT shop, avg(amount) FROM sales GROUP BY 1 ORDER BY 1",
    "numeric: min, max": "SELECT min(amount), max(amount) FROM sales",
    "numeric: > constant": "SELECT count(*) FROM sales WHERE amount > 5000.5",
    "numeric: > column": "SELECT count(*) FROM sales WHERE amount > rate",
    "numeric: product": "SELECT sum(amount * units) FROM sales",
    "numeric: round": "SELECT sum(round(amount * (1 + rate), 2)) FROM sales",
    "numeric: quotient": "SELECT sum(amount / units) FROM sales",
    "numeric: rounded quotient": "SELECT sum(round(amount / units, 2)) FROM sales",
    "numeric: group": "SELECT rate, count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "numeric: order": "SELECT id, amount FROM sales ORDER BY amount DESC, id LIMIT 10",
    "jsonb: ->> =": "SELECT count(*) FROM sales WHERE data ->> 'kind' = 'kind 3'",
    "jsonb: -> =": """SELECT count(*) FROM sales WHERE data -> 'kind' = '"kind 3"'""",
    "jsonb: -> >": "SELECT count(*) FROM sales WHERE data -> 'n' > '500'",
    "jsonb: group by #>>": "SELECT data #>> '{user,country}', count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "jsonb: group by ->": "SELECT data -> 'kind', count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "jsonb: @>": """SELECT count(*) FROM sales WHERE data @> '{"user": {"country": "c7"}}'""",
    "jsonb: @> array": """SELECT count(*) FROM sales WHERE data @> '{"tags": ["t2"]}'""",
    "jsonb: ?": "SELECT count(*) FROM sales WHERE data ? 'coupon'",
    "jsonb: ::int": "SELECT sum((data ->> 'n')::int) FROM sales",
    "jsonb: ::numeric": "SELECT sum((data ->> 'price')::numeric) FROM sales",
    "time: ::date": "SELECT at::date, count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "time: date_trunc": "SELECT date_trunc('month', at), count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "time: extract": "SELECT extract(hour FROM at), count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "time: AT TIME ZONE": "SELECT date_trunc('day', at AT TIME ZONE 'America/New_York'), count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "time: to_char": "SELECT to_char(at, 'YYYY-MM'), count(*) FROM sales GROUP BY 1 ORDER BY 1",
    "time: + interval": "SELECT count(*) FROM sales WHERE at + interval '1 day' > '2024-06-01'",
    f"text: {len(ACCENTS)} nested replace": f"SELECT sum(length({UNACCENTED})) FROM sales",
}


def fill(rows: int) -> list[str]:
    """Return the statements that make the table.  One amount in fifty is NULL."""
    price = "(g * 7919 % 1000003 * 0.01)"
    document = f"""'{{"n": ' || g % 1000 || ', "kind": "kind ' || g % 7 || '", "tags": ["new", "t' || g % 5 || '"], "user": {{"id": ' || g
        || ', "country": "c' || g % 30 || '"}}, "price": ' || {price} || CASE WHEN g % 10 = 0 THEN ', "coupon": true}}' ELSE '}}' END"""
    values = f"""g, g % 100, g % 9 + 1, CASE WHEN g % 50 > 0 THEN {price} END, g % 40 * 0.005,
        to_timestamp(1672531200 + g * 7919 % 63072000), ({document})::jsonb"""
    parts = [(first + 1, min(first + LOADED_ROWS, rows)) for first in range(0, rows, LOADED_ROWS)]
    inserts = [f"INSERT INTO sales SELECT {values} FROM generate_series({first}::bigint, {last}) AS g" for first, last in parts]
    return [TABLE, *inserts]


def _measure(query: str, connections: Mapping[str, psycopg.Connection[Any]], runs: int) -> dict[str, float]:
    """Return the shortest time of each database, in seconds.  Raises ClickException if their answers differ."""
    seconds: dict[str, list[float]] = {side: [] for side in connections}
    answers = set()
    for _ in range(runs):
        for side, connection in connections.items():
            begun = time.perf_counter()
            rows = connection.execute(query).fetchall()
            seconds[side].append(time.perf_counter() - begun)
            answers.add(repr(rows))
    if len(answers) > 1:
        raise click.ClickException(f"the answers differ: {query}")
    return {side: min(found) for side, found in seconds.items()}


@click.command(help=__doc__)
@click.option("--rows", type=click.IntRange(min=1), default=300_000, show_default=True)
@click.option("--runs", type=click.IntRange(min=1), default=3, show_default=True, help="Runs of each query in each database.")
@click.option("--only", metavar="NAME", default="", help="Only the queries whose names contain this.")
@click.option("--executor", type=click.Choice(["auto", "rows", "engine"]), default="auto", show_default=True, help="dsdb's setting.")
def main(rows: int, runs: int, only: str, executor: str) -> None:
    """Load the table, and print the times and the ratio of each query."""
    queries = {name: query for name, query in QUERIES.items() if only in name}
    if not queries:
        raise click.BadParameter(f"nothing has such a name; the names are: {'; '.join(QUERIES)}", param_hint="--only")
    end_servers_on_sigterm()
    with ExitStack() as stack:
        databases = Databases(stack, None, is_elsewhere=False)
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda url: tools.execute(url, [*fill(rows), "VACUUM ANALYZE"]), databases.urls().values()))
        connections = {side: stack.enter_context(psycopg.connect(url, autocommit=True)) for side, url in databases.urls().items()}
        for connection in connections.values():
            connection.execute(ZONE)
        connections[OURS].execute(f"SET executor = '{executor}'")
        click.echo(f"{'ms':<26}{REFERENCE:>12}{OURS:>9}{'ratio':>8}")
        ratios = []
        for name, query in queries.items():
            seconds = _measure(query, connections, runs)
            ratios.append(seconds[OURS] / seconds[REFERENCE])
            click.echo(f"{name:<26}{seconds[REFERENCE] * 1000:12.1f}{seconds[OURS] * 1000:9.1f}{ratios[-1]:8.2f}")
    click.echo(f"{rows:,} rows: geometric mean {statistics.geometric_mean(ratios):.2f}, worst {max(ratios):.2f}")


if __name__ == "__main__":
    main()
