"""`python -m bench.beyond_memory`: 10 GB of wide rows with random keys, on three nodes with `--cache 64 --query-memory 256`.

    load ─▶ index ─▶ analyze ─▶ sort ─▶ serve ─▶ lose a node, and replace it beside the clients ─▶ back up

A twentieth of the bytes are rows of 40 columns, and the rest rows with documents of 2 to 500 kB.  Each table is loaded by one statement.
The exit code is 1 if a step fails, if a node exceeds the memory that the manual names, or if the new node fills at less than a quarter of
the rate of a synced file copy.  The run needs four times its size on the disk.

With `--directory` the stores stay, and another run does only the missing steps; delete a step's file there to repeat it.
"""

import json
import os
import random
import shutil
import tempfile
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, nullcontext
from functools import partial
from pathlib import Path

import click
import msgspec
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
from xxhash import xxh3_64_intdigest

import dsdb
from bench.large_servers import Nodes, expect, print_logs
from bench.machine import directory_bytes, peak_mib
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from bench.wide_schema import ROW_BYTES, SPREAD, WideSchema, create_table, indexes, key, token

GIGABYTES = 10.0
OPTIONS = ("--cache", "64", "--query-memory", "256")
MEMORY_MIB_MAX = round(2 * 64 + 3.5 * 256 + 768)
COPY_SHARE_MIN = 0.25
TABLES = ("orders", "documents")
CLIENTS, SERVE_S, DEAD_AFTER_S = 8, 15.0, 30
COPIED_BYTES = 2 << 30
"""The file copy ends after so much."""
PROGRESS_S = 20.0
STUCK_S = 120.0
"""A wait for replicas fails if no range has changed for so long."""


class Outcome(msgspec.Struct):
    """The figures of a step."""

    label: str = ""
    seconds: float = 0.0
    peak_mib: float = 0.0
    remarks: list[str] = []
    misses: list[str] = []


def checksum(documents: pa.RecordBatch) -> int:
    """Return a sum over the bodies and their numbers, which does not depend on their order."""
    bodies = documents["body"].cast(pa.string())
    return sum(xxh3_64_intdigest(body.as_buffer(), number) for body, number in zip(bodies, documents["number"].to_pylist()))


def synced_copy_rate(source: Path, target: Path) -> float:
    """Copy table files of a stopped node, sync each, and return the bytes a second."""
    target.mkdir(exist_ok=True)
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
        self._checksum_file, self._copy_rate_file = nodes.directory / "checksum", nodes.directory / "copy-rate"
        self._outcome, self._progress = Outcome(), ""
        """Of the current step."""

    def outcomes(self) -> Iterator[Outcome]:
        """Do the missing steps.  After a failure, go on if the tables are loaded."""
        loads = {f"load-{table}": partial(self.load, table) for table in TABLES}
        others = (self.index, self.analyze, self.sort, self.serve, self.replace_node, self.back_up, self.check)
        steps: dict[str, Callable[[], None]] = {**loads, **{step.__name__: step for step in others}}
        for name, step in steps.items():
            file, self._outcome, self._progress = self._nodes.directory / f"{name}.json", Outcome(), ""
            try:
                if not file.exists():
                    with self._reporting(name):
                        step()
                    file.write_bytes(msgspec.json.encode(self._outcome))
            except Exception as error:  # any failure of a step leaves the others worth measuring
                print_logs(self._nodes.directory)
                traceback.print_exc()
                yield Outcome(name, misses=[f"failed: {error}"])
                if name in loads:
                    return
            else:
                yield msgspec.json.decode(file.read_bytes(), type=Outcome)

    @contextmanager
    def _reporting(self, name: str) -> Iterator[None]:
        stop, begun = threading.Event(), time.monotonic()

        def report() -> None:
            while not stop.wait(PROGRESS_S):
                click.echo(f"  … {name}, {time.monotonic() - begun:.0f} s: {self._nodes.sizes()}  {self._progress}")

        threading.Thread(target=report, daemon=True).start()
        try:
            yield
        finally:
            stop.set()

    @contextmanager
    def _measured(self, label: str, *, grows: bool = True) -> Iterator[None]:
        """Measure a step.  grows: whether its time is proportional to the data."""
        outcome = self._outcome
        with self._nodes.measured(label):
            begun = time.monotonic()
            yield
            outcome.label, outcome.seconds, outcome.peak_mib = label, time.monotonic() - begun, max(map(peak_mib, self._nodes.pids()))
            if grows:
                outcome.remarks.append(f"projected to a terabyte: {outcome.seconds * 1_000 / self._gigabytes / 3_600:.1f} h")
        if outcome.peak_mib > MEMORY_MIB_MAX:
            outcome.misses.append(f"{outcome.peak_mib:.0f} MiB of memory")

    def load(self, table: str) -> None:
        """Load a table by one statement."""
        self._wait_for_replicas("{1,2,3}")
        self._nodes.run(f"DROP TABLE IF EXISTS {table}")
        self._nodes.run(create_table(table))
        rows = pa.RecordBatchReader.from_batches(self._data.batch(table, [0]).schema, self._sent(table))
        with self._measured(f"load of {self._data.sizes[table]:,} {table}"), dsdb.connect(self._url, autocommit=True) as connection:
            expect("the loaded rows", connection.cursor().adbc_ingest(table, rows, mode="append"), self._data.sizes[table])

    def _sent(self, table: str) -> Iterator[pa.RecordBatch]:
        rows = total = 0
        for batch in self._data.batches(table):
            yield batch
            rows, total = rows + len(batch), total + (checksum(batch) if table == "documents" else 0)
            self._progress = f"{rows / self._data.sizes[table]:.0%} sent"
        if table == "documents":
            self._checksum_file.write_text(str(total))

    def index(self) -> None:
        """Build five indexes on each table."""
        statements = [statement for table in TABLES for statement in indexes(table)]
        for statement in statements:
            self._nodes.run(f"DROP INDEX IF EXISTS {statement.split()[2]}")
        with self._measured("ten indexes"):
            for statement in statements:
                self._progress = statement
                self._nodes.run(statement)

    def analyze(self) -> None:
        """Collect the statistics of both tables."""
        with self._measured("ANALYZE", grows=False):
            self._nodes.run("ANALYZE")

    def sort(self) -> None:
        """Read all documents as Arrow, sorted by a column without an index, and compare them with those that were sent."""
        numbers, total = list[int](), 0
        with self._measured("sort of all documents"), dsdb.connect(self._url, autocommit=True) as connection:
            for batch in connection.execute("SELECT * FROM documents ORDER BY number").fetch_record_batch():
                numbers += batch["number"].to_pylist()
                total += checksum(batch)
                self._progress = f"{len(numbers) / self._data.documents:.0%} received"
        expect("the sorted rows", numbers, list(range(self._data.documents)))
        expect("the checksum of the documents", total, int(self._checksum_file.read_text()))

    def serve(self) -> None:
        """Run the clients alone."""
        with self._clients(), self._measured(f"{CLIENTS} clients", grows=False):
            time.sleep(SERVE_S)

    def replace_node(self) -> None:
        """Kill the last node, and wait until a new one has all its replicas."""
        nodes, lost = self._nodes, self._nodes.nodes[-1]
        lost.kill()
        dead_at = time.monotonic() + DEAD_AFTER_S
        if lost.store is not None and lost.store.exists():
            # The node of an interrupted replacement may have too few files.
            if not self._copy_rate_file.exists() or 2 * directory_bytes(lost.store) > directory_bytes(nodes.directory / "node1"):
                self._copy_rate_file.write_text(str(synced_copy_rate(lost.store, nodes.directory / "copy")))
            shutil.rmtree(lost.store)
        shutil.rmtree(store := nodes.directory / f"node{len(nodes.nodes) + 1}", ignore_errors=True)
        time.sleep(max(dead_at - time.monotonic(), 0))
        with self._clients():
            nodes.grow(len(nodes.nodes) + 1)
            with self._measured("replacing a node beside the clients"):
                size = -directory_bytes(store)
                self._wait_for_replicas(f"{{1,2,{nodes.nodes[-1].node_id}}}")
                size += directory_bytes(store)
        share = (rate := size / self._outcome.seconds) / float(self._copy_rate_file.read_text())
        self._outcome.remarks.append(f"{size / 1e9:.1f} GB of files at {rate / 1e6:.0f} MB/s, {share:.2f}× a synced copy")
        if share < COPY_SHARE_MIN:
            self._outcome.misses.append(f"{share:.2f} of a file copy's rate")

    def back_up(self) -> None:
        """Back the database up."""
        shutil.rmtree(folder := self._nodes.directory / "backup", ignore_errors=True)
        with self._measured("BACKUP"):
            self._nodes.run(f"BACKUP DATABASE defaultdb INTO '{folder}'")
        saved = sum(pq.read_metadata(file).num_rows for file in folder.rglob("*.parquet"))
        expect("the rows of the backup", saved, self._data.orders + self._data.documents)

    def check(self) -> None:
        """Check that each row is there once, and compare a sample of the documents."""
        data, run = self._data, self._nodes.run
        for table in TABLES:
            found = run(f"SELECT count(*), count(DISTINCT number), max(number) + 1 FROM {table}")
            expect(f"the {table}", found, [(data.sizes[table],) * 3])
        numbers = random.Random(1).choices(range(data.documents), k=100)
        for number, body in zip(numbers, data.batch("documents", numbers)["body"].to_pylist()):
            expect("a document", run("SELECT body FROM documents WHERE token = %s", token("documents", number)), [(json.loads(body),)])
        click.echo("No row is lost.")

    def _wait_for_replicas(self, nodes: str) -> None:
        changed_at = time.monotonic()
        while left := sum(found != (nodes,) for found in self._nodes.run("SELECT replicas FROM system.ranges")):
            if (progress := f"{left} ranges left") != self._progress:
                self._progress, changed_at = progress, time.monotonic()
            if time.monotonic() > changed_at + STUCK_S:
                raise click.ClickException(f"{left} ranges do not get the replicas {nodes}")
            # The query asks every range, so it is rare while many are left.
            time.sleep(min(0.2 + left / 20, 5))

    @contextmanager
    def _clients(self) -> Iterator[None]:
        """Keep clients busy at the first two nodes, remark on their rate, and check that no update is lost."""
        views = self._views()
        stop, begun = threading.Event(), time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(self._client, self._nodes.nodes[number % 2].address, stop) for number in range(CLIENTS)]
            try:
                yield
            finally:
                stop.set()
        failures = sum((client.result() for client in clients), Counter[str]())
        rounds = failures.pop("", 0)
        self._outcome.remarks.append(f"{3 * rounds / (time.monotonic() - begun):,.0f} statements/s")
        self._outcome.misses += [f"{count} statements failed: {error}" for error, count in failures.items()]
        if not rounds <= (counted := self._views() - views) <= rounds + failures.total():
            raise click.ClickException(f"{rounds} views were acknowledged, but {counted} are counted")

    def _views(self) -> int:
        return int(self._nodes.run("SELECT sum(views) FROM documents")[0][0])

    def _client(self, address: str, stop: threading.Event) -> Counter[str]:
        """Read an order and a document, and count the view, until `stop` is set.  Count the rounds by their error, "" for none."""
        rounds = Counter[str]()
        with psycopg.connect(f"postgresql://root@{address}/defaultdb", autocommit=True) as connection:
            while not stop.is_set() and not connection.closed:
                document = key("documents", random.randrange(self._data.documents))
                try:
                    for statement, value in (
                        ("SELECT * FROM orders WHERE token = %s", token("orders", random.randrange(self._data.orders))),
                        ("SELECT * FROM documents WHERE id = %s", document),
                        ("UPDATE documents SET views = views + 1 WHERE id = %s", document),
                    ):
                        expect(statement, connection.execute(statement, [value]).rowcount, 1)
                except psycopg.OperationalError as error:
                    rounds[repr(error)] += 1
                else:
                    rounds[""] += 1
        return rounds


@click.command()
@click.option("--gigabytes", type=click.FloatRange(min=0.05), default=GIGABYTES, show_default=True, help="Before compression.")
@click.option("--directory", type=click.Path(file_okay=False, resolve_path=True), help="Keep the stores here, and go on from them.")
@click.option("--keep", "keeps", is_flag=True, help="Keep the figures of another size too.")
def main(gigabytes: float, directory: str | None, keeps: bool) -> None:
    """Run all steps."""
    end_servers_on_sigterm()
    options, misses = (*OPTIONS, "--dead-after", str(DEAD_AFTER_S)), list[str]()
    with nullcontext(directory) if directory else tempfile.TemporaryDirectory(prefix="dsdb-large-") as parent:
        (folder := Path(parent, f"{gigabytes:g}GB")).mkdir(parents=True, exist_ok=True)
        with closing(Nodes(folder, 3, options)) as nodes:
            nodes.start()
            for outcome in Run(nodes, gigabytes).outcomes():
                misses += [f"{outcome.label}: {miss}" for miss in outcome.misses]
                if outcome.seconds:
                    remarks = "; ".join([f"peak {outcome.peak_mib:,.0f} of the manual's {MEMORY_MIB_MAX:,} MiB", *outcome.remarks])
                    figure = f"{gigabytes:g} GB: {outcome.label}", f"{outcome.seconds:,.0f} s", remarks
                    click.echo(" | ".join(figure))
                    if keeps or gigabytes == GIGABYTES:
                        keep(*figure)
    if misses:
        raise click.ClickException("; ".join(misses))


if __name__ == "__main__":
    main()
