"""The servers of the benchmarks of large tables, which print the time, memory and disk space of each step."""

import io
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import click
import psycopg
import pyarrow as pa
from pyarrow import csv

import dsdb
from bench.large_rows import Rows
from bench.machine import directory_bytes, other_load, peak_mib, read_machine, reset_peak
from bench.sides.postgres import PostgresSide
from dsdb.cli.processes import NodeProcess

LONG_S = 10.0
"""For a longer step, the load of other programs is printed."""
LOG_LINES = 60


def expect(what: str, found: object, wanted: object) -> None:
    """End the run if a result is wrong."""
    if found != wanted:
        raise click.ClickException(f"{what}: found {found!r:.500}, expected {wanted!r:.500}")


def print_logs(directory: Path) -> None:
    """Print the end of each node's log, before a temporary directory takes it along."""
    for log in sorted(directory.glob("node*/dsdb.log")):
        click.echo("\n".join([f"{log}:", *log.read_text().splitlines()[-LOG_LINES:]]), err=True)


class Server:
    """A database under test, with one connection of psycopg."""

    name: str
    connection: psycopg.Connection[Any]

    def pids(self) -> list[int]:
        """Return the processes that run."""
        raise NotImplementedError

    def sizes(self) -> str:
        """Describe memory and disk."""
        raise NotImplementedError

    def append(self, table: str, rows: pa.Table) -> None:
        """Add rows in one transaction."""
        raise NotImplementedError

    def run(self, statement: str, *values: object) -> Rows:
        """Run a statement, and return its rows."""
        cursor = self.connection.execute(statement.encode(), values or None)
        return cursor.fetchall() if cursor.description else []

    @contextmanager
    def measured(self, label: str) -> Iterator[list[str]]:
        """Print the costs of a block, and the remarks that it adds to the list."""
        remarks: list[str] = []
        before = read_machine()
        used_s = {pid: before.tree_cpu_s([pid]) for pid in self.pids()}
        for pid in used_s:
            reset_peak(pid)
        begun = time.monotonic()
        yield remarks
        seconds, after = time.monotonic() - begun, read_machine()
        used = sum(after.tree_cpu_s([pid]) - used_s.get(pid, 0.0) for pid in self.pids())
        if seconds > LONG_S:
            remarks.append(f"others used {other_load(before, after, seconds).cores:.1f} cores")
        click.echo(f"{self.name:9}{label:40}{seconds:9.2f} s{used:9.2f} CPU s  {self.sizes()}  {'; '.join(remarks)}")


class Nodes(Server):
    """Nodes of dsdb whose stores, and addresses, stay in a directory."""

    name = "dsdb"

    def __init__(self, directory: Path, count: int, options: Sequence[str] = ()) -> None:
        self.directory = directory
        self._options = options
        self._addresses = directory / "addresses"
        known = self._addresses.read_text().split() if self._addresses.exists() else []
        self.nodes = [
            NodeProcess(directory / f"node{at + 1}", listen=address, http=True, options=options) for at, address in enumerate(known)
        ]
        self._count = count

    def start(self) -> None:
        """Start the nodes that have a store, add the missing ones, and connect."""
        kept = [node for node in self.nodes if node.store and node.store.exists()]
        for node in kept:
            node.launch()
        for node in kept:
            node.wait_serving()
        self.grow(self._count)
        self.connection = psycopg.connect(f"postgresql://root@{self.nodes[0].address}/defaultdb", autocommit=True)

    def grow(self, count: int) -> None:
        """Add nodes until there are so many."""
        while len(self.nodes) < count:
            others = [node.address for node in self.nodes]
            self.nodes.append(NodeProcess(self.directory / f"node{len(self.nodes) + 1}", join=others, http=True, options=self._options))
            self.nodes[-1].start()
            self._addresses.write_text(" ".join(node.address for node in self.nodes))

    def close(self) -> None:
        """Stop the nodes cleanly."""
        for node in self.nodes:
            node.terminate()

    def pids(self) -> list[int]:
        return [node.pid for node in self.nodes if node.is_running]

    def sizes(self) -> str:
        disk = max(directory_bytes(node.store) for node in self.nodes if node.store)
        return f"{max(map(peak_mib, self.pids()), default=0):6.0f} MiB memory{disk / 2**20:7.0f} MiB disk"

    def append(self, table: str, rows: pa.Table) -> None:
        with dsdb.connect(f"dsdb://{self.nodes[0].address}", autocommit=True) as connection, connection.cursor() as cursor:
            expect("rows loaded", cursor.adbc_ingest(table, rows, mode="append"), rows.num_rows)


class Postgres(Server):
    """One PostgreSQL server."""

    name = "postgres"

    def __init__(self, directory: Path) -> None:
        self._directory = directory / "postgres"
        self._side = PostgresSide(directory, kv_rows=0, wide_rows=0)
        self.close = self._side.close

    def start(self) -> None:
        """Start the server, and connect."""
        self._side.start()
        self.connection = self._side.connect()

    def pids(self) -> list[int]:
        return self._side.servers()

    def sizes(self) -> str:
        return f"{directory_bytes(self._directory) / 2**20:24.0f} MiB disk"

    def append(self, table: str, rows: pa.Table) -> None:
        text = io.BytesIO()
        csv.write_csv(rows, text, csv.WriteOptions(include_header=False))
        with self.connection.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv)".encode()) as copy:
            copy.write(text.getbuffer())
