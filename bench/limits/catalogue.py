"""What do many tables cost?  `python -m bench.limits.catalogue [--tables 100 --tables 1000 …]`.

One node gets more and more tables, each with eight columns, a sequence, two indexes, a CHECK, a foreign key and a row.  A figure is the
node's CPU time, so it depends little on the disk and on other processes.
"""

import contextlib
import tempfile
from collections.abc import Callable
from pathlib import Path
from statistics import median

import click

import dsdb
from bench.limits.columns import Column, show
from bench.machine import memory_mib, precise_cpu_s
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli import dump
from dsdb.cli.processes import NodeProcess

SIZES = (100, 1_000, 5_000)
DUMPED_MAX = 100
"""Larger catalogues are dumped only on request, to keep the run short."""
BATCH = 50
"""Tables that one transaction creates."""
TIMES = 5
INTROSPECTION = {
    "columns of one table in `pg_catalog`": "SELECT attname FROM pg_attribute WHERE attrelid = 't{0}'::regclass",
    "columns of one table in `information_schema`": "SELECT column_name FROM information_schema.columns WHERE table_name = 't{0}'",
    "list of all tables": "SELECT relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND {0} >= 0",
}


def create_table(number: int) -> str:
    """Return the statements for one table.  Its parent is the first table of its batch."""
    return (
        f"CREATE TABLE t{number} (id serial PRIMARY KEY, parent int REFERENCES t{number - number % BATCH}, name text UNIQUE, "
        "amount numeric(12, 2) CHECK (amount >= 0), made timestamptz DEFAULT now(), is_open bool, tags jsonb, note text); "
        f"CREATE INDEX ON t{number} (parent)"
    )


class Server:
    """The node, and its tables."""

    def __init__(self, directory: Path) -> None:
        self.node = NodeProcess(directory / "node")
        self._directory = directory
        self._tables = 0

    def start(self) -> float:
        """Start the node, and return its CPU time until it has answered a query of the catalogue."""
        self.node.start()
        self.connection = dsdb.connect(f"dsdb://{self.node.address}", autocommit=True)
        self.connection.execute("SELECT to_regclass('t0')")
        return precise_cpu_s(self.node.pid)

    def grow(self, tables: int) -> None:
        """Create tables up to a number."""
        for first in range(self._tables, tables, BATCH):
            with self.connection.transaction():
                for number in range(first, min(first + BATCH, tables)):
                    self.connection.execute(f"{create_table(number)}; INSERT INTO t{number} (id) VALUES (0)")
        self._tables = tables

    def measure(self, dumped_max: int) -> Column:
        """Restart the node, and measure its statements."""
        self.connection.close()
        self.node.terminate()
        found = {"start of a node": f"{self.start():.1f} s, {memory_mib([self.node.pid])[0]:.0f} MiB"}
        first = self._tables - self._tables % BATCH + BATCH
        found["`CREATE TABLE` and `CREATE INDEX`"] = self._median_ms(lambda turn: create_table(first + turn))
        found["`ADD COLUMN`"] = self._median_ms(lambda turn: f"ALTER TABLE t{first + turn} ADD COLUMN more int")
        found["`DROP TABLE`"] = self._median_ms(lambda turn: f"DROP TABLE t{first + TIMES - 1 - turn}")
        found |= {name: self._median_ms(query.format) for name, query in INTROSPECTION.items()}
        if self._tables <= dumped_max:
            found |= self._dump_and_load()
        return found

    def _dump_and_load(self) -> Column:
        directory = str(self._directory / f"dump{self._tables}")
        dump_s = self._cpu_s(lambda: list(dump.dump(self.connection, directory, "parquet")))
        self.connection.execute("CREATE DATABASE copy")
        with dsdb.connect(f"dsdb://{self.node.address}/copy", autocommit=True) as connection:
            load_s = self._cpu_s(lambda: list(dump.load(connection, directory)))
        self.connection.execute("DROP DATABASE copy")
        return {"`dsdb dump`": f"{dump_s:.1f} s", "`dsdb import --dump`": f"{load_s:.1f} s"}

    def _median_ms(self, statement: Callable[[int], str]) -> str:
        texts = iter([statement(turn) for turn in range(TIMES)])
        return f"{median(self._cpu_s(lambda: self.connection.execute(next(texts))) for _ in range(TIMES)) * 1e3:,.0f} ms"

    def _cpu_s(self, work: Callable[[], object]) -> float:
        before = precise_cpu_s(self.node.pid)
        work()
        return precise_cpu_s(self.node.pid) - before


@click.command()
@click.option("--tables", "sizes", type=click.IntRange(min=TIMES), multiple=True, help="A size to measure.")
@click.option("--dump-up-to", "dumped_max", type=click.IntRange(min=0), default=DUMPED_MAX, show_default=True, help="Largest size to dump.")
def main(sizes: tuple[int, ...], dumped_max: int) -> None:
    """Measure a node with many tables."""
    end_servers_on_sigterm()
    columns: dict[str, Column] = {}
    with tempfile.TemporaryDirectory(prefix="dsdb-catalogue-") as name, contextlib.ExitStack() as stack:
        server = Server(Path(name))
        stack.callback(server.node.kill)
        server.start()
        for tables in sorted(set(sizes or SIZES)):
            server.grow(tables)
            columns[f"{tables:,} tables"] = found = server.measure(dumped_max)
            click.echo(f"{tables:,} tables: {'; '.join(f'{what} {figure}' for what, figure in found.items())}")
    show(columns)


if __name__ == "__main__":
    main()
