"""`python -m bench.arrays`: what do functions of arrays cost in the engine, for flat arrays and for those of two dimensions?

It prints the least processor time of some runs, on an embedded node.  The flat half also runs on versions without other shapes.
"""

import time

import click

import dsdb
from dsdb.driver.connection import Connection

QUERIES = (
    "SELECT sum(cardinality(a)) FROM t",
    "SELECT sum(a[2]) FROM t",
    "SELECT count(*) FROM t WHERE 7 = ANY (a)",
    "SELECT count(*) FROM t WHERE a @> ARRAY[7]",
    "SELECT count(*) FROM t WHERE a = ARRAY[7, 7, 0, 1]",
    "SELECT sum(item) FROM t, unnest(a) AS item",
    "SELECT sum(cardinality(a || a)) FROM t",
    "SELECT count(*) FROM (SELECT a FROM t GROUP BY a) AS groups",
    "SELECT id FROM t ORDER BY a, id LIMIT 3",
    "SELECT max(a) FROM t",
)
SHAPES = {"flat": "ARRAY[g % 100, g % 10, g % 7, 1]", "square": "ARRAY[[g % 100, g % 10], [g % 7, 1]]"}
RUNS = 4


def _least_seconds(connection: Connection, query: str) -> float:
    seconds = []
    for _ in range(RUNS):
        begun = time.process_time()
        connection.execute(query).fetchall()
        seconds.append(time.process_time() - begun)
    return min(seconds)


@click.command(help=__doc__)
@click.option("--rows", default=500_000, show_default=True)
@click.option("--shape", type=click.Choice(list(SHAPES)), default="flat", show_default=True)
def main(rows: int, shape: str) -> None:
    """Load a table, and time each query."""
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT[]); SET executor = engine")
        connection.execute(f"INSERT INTO t SELECT g, {SHAPES[shape]} FROM generate_series(1, {rows}) AS g")
        for query in QUERIES:
            click.echo(f"{_least_seconds(connection, query) * 1000:8.0f} ms  {query}")


if __name__ == "__main__":
    main()
