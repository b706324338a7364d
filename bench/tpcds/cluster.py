"""Nodes that count as separate machines, with stores that can be kept and copied.

Each node has a loopback address of its own.  The addresses follow from the directory's path, so a copy runs at other addresses than its
original.  Until its nodes have met, a copy still calls the old addresses; so its first start requires that the original is stopped.
"""

import os
import shutil
import socket
import time
from collections import Counter
from collections.abc import Mapping, Set
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import click
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
from xxhash import xxh3_64_digest

import dsdb
from bench.machine import precise_cpu_s
from bench.scale_out.node import launcher, read_counts, url_of
from bench.sides.dsdb_cluster import read_metrics
from bench.tpcds.answers import Cost, Row
from bench.tpcds.node import SENT_BYTES
from bench.tpch import FOLDED
from bench.tpch_data import reader_of
from dsdb.cli.processes import NodeProcess

REPLICAS = 3
PORT_MIN = 20_000
"""Below the ports that the kernel gives to outgoing connections."""
POLL_S, LOADED_STILL_S, RESTARTED_STILL_S, SETTLE_S_MAX = 1.0, 20.0, 4.0, 1800.0
"""The cluster has settled when nothing has moved or was folded for a while."""
IMMUTABLE = (".sst", ".blob", ".parquet", ".duckdb")
TYPES = {pa.int32(): "integer", pa.int64(): "bigint", pa.date32(): "date", pa.timestamp("us"): "timestamp"}


def copy_kept(source: Path, target: Path) -> None:
    """Copy a directory unless the target exists.  Files that never change are linked, and take no space."""

    def copy(old: str, new: str) -> None:
        can_link = old.endswith(IMMUTABLE) and Path(old).stat().st_dev == Path(new).parent.stat().st_dev
        (os.link if can_link else shutil.copy2)(old, new)

    if source.exists() and not target.exists():
        shutil.rmtree(partial := target.with_name(f"{target.name}.partial"), ignore_errors=True)
        shutil.copytree(source, partial, copy_function=copy)
        partial.rename(target)


def definition(file: Path, key: str, plain_columns: Set[str]) -> str:
    """Return the columns and the primary key of the table in a Parquet file."""

    def type_of(kind: pa.DataType) -> str:
        if pa.types.is_decimal(kind):
            return f"numeric({kind.precision}, {kind.scale})"
        return "text" if kind in (pa.string(), pa.string_view()) else TYPES[kind]

    columns = [f"{field.name} {'numeric' if field.name in plain_columns else type_of(field.type)}" for field in pq.read_schema(file)]
    return ", ".join([*columns, f"PRIMARY KEY ({key})"])


class Cluster(ExitStack):
    """The nodes in a directory.  The first is the gateway."""

    def __init__(self, directory: Path, count: int, *, query_memory_mib: int, is_pinned: bool) -> None:
        """is_pinned: each node gets one core."""
        super().__init__()
        self._directory = directory
        first, second, third, *_ = xxh3_64_digest(bytes(directory.resolve()))
        self._addresses = [f"127.{1 + first % 254}.{second}.{at + 1}:{PORT_MIN + third}" for at in range(count)]
        self._is_founded = (directory / "node1").exists()
        cores = sorted(os.sched_getaffinity(0))
        if is_pinned and count > len(cores):
            raise click.ClickException(f"{count} nodes cannot have a core each: there are {len(cores)}")
        self.nodes = [
            NodeProcess(
                directory / f"node{at + 1}",
                listen=address,
                join=[other for other in self._addresses if other != address] if at or self._is_founded else (),
                http=True,
                launcher=(*(("taskset", "--cpu-list", str(cores[at])) if is_pinned else ()), *launcher("bench.tpcds.node")),
                options=("--query-memory", str(query_memory_mib)),
            )
            for at, address in enumerate(self._addresses)
        ]
        self._connection: psycopg.Connection[Any]

    def start(self) -> None:
        """Start the nodes, and connect.  Leaving the `with` block stops them."""
        self._directory.mkdir(parents=True, exist_ok=True)
        known = self._directory / "addresses"
        for address in known.read_text().split() if known.exists() and len(self.nodes) > 1 else ():
            host, _, port = address.partition(":")
            try:
                socket.create_server((host, int(port))).close()
            except OSError:
                raise click.ClickException(f"{address} is in use: stop the nodes of {self._directory}, or of its original") from None
        for node in self.nodes:
            self.callback(node.terminate)
            node.launch()
            if not self._is_founded:
                node.wait_serving()
        for node in self.nodes:
            node.wait_serving()
        known.write_text(" ".join(self._addresses))
        self._connection = self.enter_context(psycopg.connect(url_of(self.nodes[0]), autocommit=True, prepare_threshold=None))
        # Nodes would copy their blocks by row for minutes, and that would count as the time of the queries.
        self.run("SET CLUSTER SETTING row_pages = 'off'")

    def run(self, statement: str) -> list[Row]:
        """Run a statement, and return its rows."""
        cursor = self._connection.execute(statement.encode())
        return cursor.fetchall() if cursor.description else []

    def load(self, data: Path, keys: Mapping[str, str], plain_columns: Set[str] = frozenset()) -> None:
        """Load and analyse the tables that are missing, and wait until the cluster has settled."""
        missing = [table for table in keys if not (self._directory / f"{table}.loaded").exists()]
        if missing:
            self._wait_settled(0.0)  # empty ranges are quicker to copy than full ones
        for table in missing:
            file, begun = data / f"{table}.parquet", time.monotonic()
            self.run(f"DROP TABLE IF EXISTS {table}")
            self.run(f"CREATE TABLE {table} ({definition(file, keys[table], plain_columns)})")
            with dsdb.connect(f"dsdb://{self.nodes[0].address}", autocommit=True) as connection:
                rows = connection.cursor().adbc_ingest(table, reader_of(file), mode="append")
            self.run(f"ANALYZE {table}")
            (self._directory / f"{table}.loaded").touch()
            click.echo(f"  loaded {rows:,} rows of {table} in {time.monotonic() - begun:.1f} s", err=True)
        for table in keys if 1 < len(self.nodes) < REPLICAS else ():
            self._scatter(table)  # a range with one replica does not move by itself
        if missing or len(self.nodes) > 1:
            self._wait_settled(LOADED_STILL_S if missing and len(self.nodes) > 1 else RESTARTED_STILL_S)

    def _scatter(self, table: str) -> None:
        """Spread a table.  Each statement only begins the next moves."""
        until = time.monotonic() + SETTLE_S_MAX
        while any(map(int, self.run(f"ALTER TABLE {table} SCATTER")[0])) and time.monotonic() < until:
            time.sleep(0.2)

    def _ranges(self) -> list[tuple[list[str], int | None]]:
        found = self.run("SELECT replicas, leaseholder FROM system.ranges ORDER BY range_id")
        return [(replicas.strip("{}").split(","), leaseholder) for replicas, leaseholder in found]

    def _wait_settled(self, still_s: float) -> None:
        wanted = REPLICAS if len(self.nodes) >= REPLICAS else 1
        begun = changed_at = time.monotonic()
        before: object = None
        while time.monotonic() < begun + SETTLE_S_MAX:
            ranges = self._ranges()
            if (state := (ranges, [read_metrics(node).get(FOLDED) for node in self.nodes])) != before:
                before, changed_at = state, time.monotonic()
            if time.monotonic() >= changed_at + still_s and all(len(replicas) == wanted and holder for replicas, holder in ranges):
                return
            time.sleep(POLL_S)
        raise click.ClickException(f"the cluster has not settled: {self.describe()}")

    def describe(self) -> str:
        """Say how many replicas and leases each node has."""
        ranges = self._ranges()
        replicas, leases = Counter(int(node) for nodes, _ in ranges for node in nodes), Counter(holder for _, holder in ranges)
        return f"replicas {[replicas[node.node_id] for node in self.nodes]}, leases {[leases[node.node_id] for node in self.nodes]}"

    def measure(self, query: str) -> tuple[list[Row], Cost]:
        """Run a query, and return its rows and its cost."""
        sent_before, cpu_before, begun = self._sent_bytes(), self._cpu_s(), time.monotonic()
        rows = self.run(query)
        wall_s = time.monotonic() - begun
        cpu_s = tuple(after - before for before, after in zip(cpu_before, self._cpu_s()))
        return rows, Cost(cpu_s, self._sent_bytes() - sent_before, wall_s)

    def _cpu_s(self) -> list[float]:
        return [precise_cpu_s(node.pid) for node in self.nodes]

    def _sent_bytes(self) -> int:
        return int(sum(read_counts(node)[SENT_BYTES] for node in self.nodes)) if len(self.nodes) > 1 else 0
