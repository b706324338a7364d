"""`python -m bench.clones`: the time of CREATE DATABASE … TEMPLATE, for schemas without rows and for one large table.

Each table has a sequence, a foreign key and two secondary indexes.  The large one has five columns and one secondary index.
"""

import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import click

import dsdb
from bench.bulk import COLUMNS
from bench.machine import peak_mib
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import ProcessCluster

TURNS = 3
AT_ONCE = 4
FILL = "INSERT INTO t SELECT i, i % 100, 'name ' || i, i * 7919 % 100003, '2026-01-01' FROM generate_series(1, {rows}::bigint) i"


def schema_of(tables: int) -> str:
    """Return the statements for so many empty tables."""
    table = "CREATE TABLE t{0} (id SERIAL PRIMARY KEY, name TEXT UNIQUE, n INT DEFAULT 3, p INT REFERENCES t0); CREATE INDEX ON t{0} (p);"
    return f"BEGIN; {''.join(map(table.format, range(tables)))} COMMIT"


def clone_s(url: str, template: str, number: int) -> float:
    """Return the seconds that one copy takes."""
    with dsdb.connect(url, autocommit=True) as connection:
        began = time.perf_counter()
        connection.execute(f"CREATE DATABASE {template}_{number} TEMPLATE {template}")
        return time.perf_counter() - began


@click.command()
@click.option("--rows", type=click.IntRange(min=1), default=1_000_000, show_default=True)
@click.option("--nodes", type=click.IntRange(min=1), default=3, show_default=True)
def main(rows: int, nodes: int) -> None:
    """Time the copies."""
    end_servers_on_sigterm()
    large = f"CREATE TABLE t ({COLUMNS}); CREATE INDEX ON t (amount); {FILL.format(rows=rows)}"
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name, ProcessCluster(Path(name), nodes=nodes) as cluster:
        cluster.wait_replicated(min(nodes, 3))
        for template, text in {"tables_20": schema_of(20), "tables_200": schema_of(200), f"rows_{rows}": large}.items():
            with dsdb.connect(cluster.url, autocommit=True) as connection:
                connection.execute(f"CREATE DATABASE {template}")
            with dsdb.connect(f"{cluster.url}/{template}", autocommit=True) as connection:
                connection.execute(text)
            clone = partial(clone_s, cluster.url, template)
            click.echo(f"{template}: {statistics.median(map(clone, range(TURNS))):.2f} s")
            if text is not large:
                with ThreadPoolExecutor(AT_ONCE) as pool:
                    click.echo(f"{template}, the slowest of {AT_ONCE} at once: {max(pool.map(clone, range(TURNS, TURNS + AT_ONCE))):.2f} s")
        click.echo(f"most memory of a node: {max(peak_mib(node.pid) for node in cluster.nodes):.0f} MiB")


if __name__ == "__main__":
    main()
