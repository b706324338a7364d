"""`python -m bench.beyond_memory`: 10 GB of wide rows with random keys, on three nodes with `--cache 64 --query-memory 256`.

    load ─▶ index ─▶ analyze ─▶ sort ─▶ serve ─▶ lose a node, and replace it beside the clients ─▶ back up

A twentieth of the bytes are rows of 40 columns, and the rest rows with documents of 2 to 500 kB.  Each table is loaded by one statement.
A wrong result ends the run.  The exit code is 1 if a node exceeds the memory that the manual names, or if the new node fills at less
than a quarter of the rate of a synced file copy.  The run needs five times its size on the disk.
"""

import json
import os
import random
import shutil
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import click
import psycopg

import dsdb
from bench.large_servers import Nodes, expect, print_logs
from bench.machine import directory_bytes, peak_mib
from bench.sides.port import end_servers_on_sigterm
from bench.wide_schema import ROW_BYTES, SPREAD, WideSchema, create_table, indexes, key, token

GIGABYTES = 10.0
OPTIONS = ("--cache", "64", "--query-memory", "256")
MEMORY_MIB_MAX = 64 + 256 + 1_536
COPY_SHARE_MIN = 0.25
TABLES = ("orders", "documents")
CLIENTS, SERVE_S, DEAD_AFTER_S = 8, 15.0, 30
COPIED_BYTES = 2 << 30
"""The file copy ends after so much."""


def synced_copy_rate(source: Path, target: Path) -> float:
    """Copy table files of a stopped node, sync each, and return the bytes a second."""
    target.mkdir()
    begun, copied = time.monotonic(), 0
    for file in source.rglob("*.sst"):
        with Path(shutil.copy(file, target)).open("rb") as copy:
            os.fsync(copy.fileno())
        copied += file.stat().st_size
        if copied >= COPIED_BYTES:
            break
    seconds = time.monotonic() - begun
    shutil.rmtree(target)
    return copied / seconds


class Run:
    """The steps, and their figures."""

    def __init__(self, nodes: Nodes, gigabytes: float) -> None:
        self._nodes, self._gigabytes = nodes, gigabytes
        orders, documents = 0.05 * gigabytes * 1e9 / ROW_BYTES, 0.95 * gigabytes * 1e9 / (ROW_BYTES + SPREAD.mean_bytes)
        self._data = WideSchema(orders=int(orders), documents=int(documents), body_sizes=SPREAD)
        self._url = f"dsdb://{nodes.nodes[0].address}"
        self._views = 0
        """The sum of that column of the documents, after all acknowledged updates."""
        self.misses: list[str] = []

    @contextmanager
    def _step(self, label: str, *, grows: bool = True) -> Iterator[list[str]]:
        """Measure a step.  grows: whether its time is proportional to the data."""
        with self._nodes.measured(label) as remarks:
            begun = time.monotonic()
            yield remarks
            seconds, peak = time.monotonic() - begun, max(map(peak_mib, self._nodes.pids()))
            if grows:
                remarks.append(f"a terabyte: {seconds * 1_000 / self._gigabytes / 3_600:.1f} h")
        if peak > MEMORY_MIB_MAX:
            self.misses.append(f"{label}: {peak:.0f} MiB of memory")

    def prepare(self) -> None:
        """Load, index and analyze the tables."""
        self._wait_for_replicas("{1,2,3}")
        with self._step("load"):
            for table in TABLES:
                self._nodes.run(create_table(table))
                self._data.load(self._url, table)
        with self._step("ten indexes"):
            for statement in [statement for table in TABLES for statement in indexes(table)]:
                self._nodes.run(statement)
        with self._step("ANALYZE", grows=False):
            self._nodes.run("ANALYZE")
        self._views = self._nodes.run("SELECT sum(views) FROM documents")[0][0]

    def sort(self) -> None:
        """Read all documents as Arrow, sorted by a column without an index."""
        with self._step("sort of all documents"), dsdb.connect(self._url, autocommit=True) as connection:
            batches = connection.execute("SELECT * FROM documents ORDER BY number").fetch_record_batch()
            numbers = [number for batch in batches for number in batch["number"].to_pylist()]
        expect("the sorted rows", numbers, list(range(self._data.documents)))

    def serve(self) -> None:
        """Run the clients alone."""
        with self._step(f"{CLIENTS} clients", grows=False) as remarks, self._clients(remarks):
            time.sleep(SERVE_S)

    def replace_node(self) -> None:
        """Kill a node, and wait until a new one has all its replicas."""
        nodes, lost = self._nodes, self._nodes.nodes[2]
        assert lost.store is not None
        lost.kill()
        dead_at = time.monotonic() + DEAD_AFTER_S
        copy_rate = synced_copy_rate(lost.store, nodes.directory / "copy")
        shutil.rmtree(lost.store)
        time.sleep(max(dead_at - time.monotonic(), 0))
        with self._step("replacing a node beside the clients") as remarks, self._clients(remarks):
            nodes.grow(4)
            begun = time.monotonic()
            self._wait_for_replicas("{1,2,4}")
            size = directory_bytes(nodes.directory / "node4")
            rate = size / (time.monotonic() - begun)
            remarks.append(f"{size / 1e9:.1f} GB of files at {rate / 1e6:.0f} MB/s, {rate / copy_rate:.2f}× a synced copy")
        if rate < COPY_SHARE_MIN * copy_rate:
            self.misses.append(f"the new node filled at {rate / copy_rate:.2f} of a file copy's rate")

    def back_up(self) -> None:
        """Back the database up."""
        with self._step("BACKUP"):
            self._nodes.run(f"BACKUP DATABASE defaultdb INTO '{self._nodes.directory / 'backup'}'")

    def check(self) -> None:
        """Check the counts, the updates and a sample of the documents."""
        data, run = self._data, self._nodes.run
        expect("the orders", run("SELECT count(*) FROM orders"), [(data.orders,)])
        expect("the documents", run("SELECT count(*), sum(views) FROM documents"), [(data.documents, self._views)])
        numbers = random.Random(1).choices(range(data.documents), k=100)
        for number, body in zip(numbers, data.batch("documents", numbers)["body"].to_pylist()):
            expect("a document", run("SELECT body FROM documents WHERE token = %s", token("documents", number)), [(json.loads(body),)])

    def _wait_for_replicas(self, nodes: str) -> None:
        while self._nodes.run("SELECT DISTINCT replicas FROM system.ranges") != [(nodes,)]:
            time.sleep(1)

    @contextmanager
    def _clients(self, remarks: list[str]) -> Iterator[None]:
        """Keep clients busy at the first two nodes, and remark on their rate."""
        stop, begun = threading.Event(), time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(self._client, self._nodes.nodes[number % 2].address, stop) for number in range(CLIENTS)]
            try:
                yield
            finally:
                stop.set()
        rounds = sum(client.result() for client in clients)
        self._views += rounds
        remarks.append(f"{3 * rounds / (time.monotonic() - begun):,.0f} statements/s")

    def _client(self, address: str, stop: threading.Event) -> int:
        """Read an order and a document, and count the view, until `stop` is set.  Return the number of rounds."""
        rounds = 0
        with psycopg.connect(f"postgresql://root@{address}/defaultdb", autocommit=True) as connection:
            while not stop.is_set():
                document = key("documents", random.randrange(self._data.documents))
                for statement, value in (
                    ("SELECT * FROM orders WHERE token = %s", token("orders", random.randrange(self._data.orders))),
                    ("SELECT * FROM documents WHERE id = %s", document),
                    ("UPDATE documents SET views = views + 1 WHERE id = %s", document),
                ):
                    expect(statement, connection.execute(statement, [value]).rowcount, 1)
                rounds += 1
        return rounds


@click.command()
@click.option("--gigabytes", type=click.FloatRange(min=0.2), default=GIGABYTES, show_default=True, help="Before compression.")
def main(gigabytes: float) -> None:
    """Run all steps."""
    end_servers_on_sigterm()
    options = (*OPTIONS, "--dead-after", str(DEAD_AFTER_S))
    with tempfile.TemporaryDirectory(prefix="dsdb-large-") as directory, closing(Nodes(Path(directory), 3, options)) as nodes:
        nodes.start()
        run = Run(nodes, gigabytes)
        try:
            for step in (run.prepare, run.sort, run.serve, run.replace_node, run.back_up, run.check):
                step()
        except Exception:
            print_logs(nodes.directory)
            raise
    if run.misses:
        raise click.ClickException("; ".join(run.misses))


if __name__ == "__main__":
    main()
