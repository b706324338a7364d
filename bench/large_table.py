"""`python -m bench.large_table [STEP…]`: the life of one table of 50,000,000 rows with an index, from its load to DROP.

The nodes have default options.  Each line gives the time, the servers' processor time, the peak memory of the largest node, and the size of
the largest store afterwards.  Each result is compared with one that `bench.large_rows` computes, and a difference ends the run.

`--rows 30000000 growth` prints how the costs of loads and reads grow with the table.
With --directory the stores are kept, so that later runs can repeat steps without a new load.
"""

import os
import random
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from itertools import islice
from pathlib import Path

import click
import numpy as np
import psycopg

from bench.bulk import cpu_s
from bench.large_rows import COLUMNS, TOP, Orders, Rows
from bench.large_servers import Nodes, Postgres, Server, expect, print_logs
from bench.machine import directory_bytes
from bench.sides.dsdb_cluster import read_metrics
from bench.sides.port import end_servers_on_sigterm
from dsdb.storage.columnar.blocks.block_rows import BLOCK_ROWS_MAX

ROWS, SMALL_ROWS, BATCH_ROWS = 50_000_000, 100_000, 500_000
READS, WRITES = 500, 200
IDLE_SHARE, IDLE_S, SETTLE_S = 0.03, 10.0, 1_800.0
"""The nodes have settled once each uses less than this share of a processor for so long.  They get so much time for that."""
IDLE_TIMES = 5
"""So many such times must follow each other, because nodes request new statistics only every 30 seconds."""
PORTIONS = 30
"""The step `growth` loads the table in so many portions."""
PAUSES = ("dsdb_gc_pause_worst_seconds", "dsdb_gc_pause_cpu_worst_seconds")
TOTALS = """SELECT count(*), sum(id), sum(customer), sum(extract(second FROM placed)::int), sum(amount), sum(length(status) + length(note))
    FROM {}"""


class Life:
    """The steps, on one server."""

    def __init__(self, server: Server, orders: Orders, batch_rows: int) -> None:
        self.server = server
        self._orders = orders
        self._batch_rows = batch_rows
        self._small = Orders(min(SMALL_ROWS, orders.count))

    def load(self) -> None:
        """Load the table without its index, and a small one to compare with."""
        self._load("orders", "load without the index")
        self.server.run(f"DROP TABLE IF EXISTS small; CREATE TABLE small ({COLUMNS})")
        self.server.append("small", self._small.batch(next(self._small.chunks())))
        self.server.run("CREATE INDEX ON small (customer)")

    def growth(self) -> None:
        """Compare the last rows of a load with the first ones, and cold reads with warm ones.  The table has its index from the start."""
        server, orders, costs_us = self.server, self._orders, list[tuple[float, float]]()
        server.run(f"DROP TABLE IF EXISTS grown; CREATE TABLE grown ({COLUMNS})")
        server.run("CREATE INDEX ON grown (customer)")
        size = max(orders.count // PORTIONS // self._batch_rows, 1)
        chunks, loaded = orders.chunks(self._batch_rows), 0
        time.sleep(IDLE_S)
        while portion := list(map(orders.batch, islice(chunks, size))):
            began_s, count = cpu_s(server.pids()), sum(map(len, portion))
            for rows in portion:
                server.append("grown", rows)
            loaded, used_s = loaded + count, cpu_s(server.pids()) - began_s
            # The first and the last portion begin and end with an idle node, so each pays for its own background work.
            later_s = self._background_s() if loaded == count or orders.count - loaded <= count else 0.0
            costs_us.append((used_s / count * 1e6, (used_s + later_s) / count * 1e6))
            click.echo(f"{loaded:22,} rows{used_s:9.2f} CPU s{later_s:9.2f} more until idle  {server.sizes()}", err=True)
        for label, costs in zip(("until the commit", "until idle"), zip(*costs_us)):
            first, last, mean = costs[0], costs[-1], statistics.mean(costs)
            click.echo(f"CPU for a row {label}: {first:.1f} µs at first, {last:.1f} at last ({last / first:.2f} times), mean {mean:.1f}")
        self._query("sums of all columns", TOTALS.format("grown"), orders.totals)
        self._read_by_index("grown", orders, ["first", "again"])
        pause_s, pause_cpu_s = [max(read_metrics(node)[name] for node in self._nodes.nodes) for name in PAUSES]
        click.echo(f"longest pause of the garbage collector: {pause_s * 1e3:.0f} ms, {pause_cpu_s * 1e3:.0f} ms of CPU")
        server.connection.close()
        self._nodes.close()
        self._nodes.start()
        time.sleep(IDLE_S)
        self._cold_and_warm("grown")
        server.run("DROP TABLE grown")

    def _cold_and_warm(self, table: str) -> None:
        """Read one row of each block, and the same rows again."""
        keys = list(range(BLOCK_ROWS_MAX // 3, self._orders.count, BLOCK_ROWS_MAX + 1))
        random.Random(1).shuffle(keys)
        wanted = {row[0]: [row] for row in self._orders.rows(keys)}
        cold, warm = [self._each(f"{table} by key, {turn}", f"SELECT * FROM {table} WHERE id = %s", wanted) for turn in ("cold", "warm")]
        click.echo(f"a cold read by key takes {cold / warm:.2f} times a warm one")

    def _background_s(self) -> float:
        """Wait until the nodes are idle.  Return their processor time until then, less what idle nodes use."""
        pids, used_s = self.server.pids(), list[float]()
        while len(used_s) < IDLE_TIMES or (max(used_s[-IDLE_TIMES:]) > IDLE_SHARE * IDLE_S * len(pids) and len(used_s) * IDLE_S < SETTLE_S):
            before = cpu_s(pids)
            time.sleep(IDLE_S)
            used_s.append(cpu_s(pids) - before)
        return sum(used_s) - statistics.mean(used_s[-IDLE_TIMES:]) * len(used_s)

    def _load(self, table: str, label: str) -> None:
        server, seconds = self.server, list[float]()
        server.run(f"DROP TABLE IF EXISTS {table}; CREATE TABLE {table} ({COLUMNS})")
        with server.measured(label) as remarks:
            loaded, began_cpu_s = 0, cpu_s(server.pids())
            for rows in map(self._orders.batch, self._orders.chunks(self._batch_rows)):
                begun = time.monotonic()
                server.append(table, rows)
                seconds.append(time.monotonic() - begun)
                loaded += rows.num_rows
                if loaded % (self._orders.count // 10) < rows.num_rows:
                    used_s = cpu_s(server.pids()) - began_cpu_s
                    click.echo(f"{loaded:22,} rows{sum(seconds):31.2f} s{used_s:9.2f} CPU s  {server.sizes()}", err=True)
            remarks.append(f"the slowest batch took {max(seconds):.1f} s")
        self._query("sums of all columns", TOTALS.format(table), self._orders.totals)

    def index(self) -> None:
        """Create the index on the loaded table."""
        self.server.run("DROP INDEX IF EXISTS by_customer")
        with self.server.measured("CREATE INDEX"):
            self.server.run("CREATE INDEX by_customer ON orders (customer)")

    def analyze(self) -> None:
        """Gather statistics."""
        with self.server.measured("ANALYZE"):
            self.server.run("ANALYZE orders")

    def settle(self) -> None:
        """Wait for the end of background work."""
        with self.server.measured("until idle"):
            self._background_s()

    def restart(self) -> None:
        """Stop the nodes cleanly, and start them."""
        with self.server.measured("stop"):
            self._nodes.close()
        self._start("start, to the first row")

    def crash(self) -> None:
        """Kill the nodes right after a write, and start them."""
        self.server.run("DROP TABLE IF EXISTS last_write; CREATE TABLE last_write (id INT PRIMARY KEY)")
        self.server.run("INSERT INTO last_write VALUES (1)")
        for node in self._nodes.nodes:
            node.kill()
        self._start("start after kill -9, to the first row")
        expect("the last write", self.server.run("SELECT id FROM last_write"), [(1,)])

    def _start(self, label: str) -> None:
        self.server.connection.close()
        key = self._orders.count // 2
        with self.server.measured(label):
            self._nodes.start()
            expect(label, self.server.run("SELECT * FROM orders WHERE id = %s", key), self._orders.rows([key]))

    @property
    def _nodes(self) -> Nodes:
        assert isinstance(self.server, Nodes), "PEER_STEPS has no step that needs nodes"
        return self.server

    def reads(self) -> None:
        """Read random rows by key and by the index, and the same ones again."""
        for table, orders in (("orders", self._orders), ("small", self._small)):
            keys = random.Random(1).sample(range(1, orders.count + 1), READS)
            wanted = {row[0]: [row] for row in orders.rows(keys)}
            for turn in ("cold", "warm"):
                self._each(f"{table} by key, {turn}", f"SELECT * FROM {table} WHERE id = %s", wanted)
            self._read_by_index(table, orders, ["cold", "warm"])

    def _read_by_index(self, table: str, orders: Orders, turns: Sequence[str]) -> None:
        wanted = orders.of_customers(random.Random(turns[0]).sample(range(orders.customers), READS))
        for turn in turns:
            self._each(f"{table} by the index, {turn}", f"SELECT * FROM {table} WHERE customer = %s ORDER BY id", wanted)

    def _each(self, label: str, statement: str, wanted: dict[int, Rows]) -> float:
        """Run a statement with each value.  Return the median of the times."""
        seconds = []
        with self.server.measured(f"{len(wanted)} × {label}") as remarks:
            for value, rows in wanted.items():
                begun = time.perf_counter()
                found = self.server.run(statement, value)
                seconds.append(time.perf_counter() - begun)
                expect(f"{statement} with {value}", found, rows)
            remarks.append(f"median {statistics.median(seconds) * 1e3:.2f} ms, worst {max(seconds) * 1e3:.0f} ms")
        return statistics.median(seconds)

    def writes(self) -> None:
        """Delete random rows, insert them with another customer, and correct that: each statement changes the index."""
        rows = self._orders.rows(random.Random(2).sample(range(1, self._orders.count + 1), WRITES))
        self.server.run("DROP TABLE IF EXISTS saved")
        self.server.run("CREATE TABLE saved (LIKE orders INCLUDING ALL)")
        for row in rows:
            self.server.run("INSERT INTO saved VALUES (%s, %s, %s, %s, %s, %s)", *row)
        self._each("DELETE", "DELETE FROM orders WHERE id = %s RETURNING *", {row[0]: [row] for row in rows})
        insert = "INSERT INTO orders SELECT id, customer + 1, placed, amount, status, note FROM saved WHERE id = %s RETURNING customer"
        self._each("INSERT", insert, {row[0]: [(row[1] + 1,)] for row in rows})
        self._each("UPDATE", "UPDATE orders SET customer = customer - 1 WHERE id = %s RETURNING *", {row[0]: [row] for row in rows})

    def append(self) -> None:
        """Add one more batch to the indexed table, and delete it."""
        orders, size = self._orders, self._batch_rows
        chunk = orders.chunk(np.arange(orders.count + 1, orders.count + 1 + size))
        with self.server.measured(f"{size:,} more rows"):
            self.server.append("orders", orders.batch(chunk))
        customer, by_index = int(chunk.customer[0]), "SELECT * FROM orders WHERE customer = %s ORDER BY id"
        old = orders.of_customers([customer])[customer]
        expect("the new rows", self.server.run(by_index, customer), old + orders.rows(chunk.id[chunk.customer == customer].tolist()))
        with self.server.measured("DELETE of these"):
            self.server.run(f"DELETE FROM orders WHERE id > {orders.count}")
        expect("the old rows", self.server.run(by_index, customer), old)

    def queries(self) -> None:
        """Run each query twice."""
        orders = self._orders
        newest = orders.rows(range(orders.count, orders.count - TOP, -1))
        lowest = [row for rows in orders.of_customers(range(TOP)).values() for row in rows][:TOP]
        best = f"SELECT customer, sum(amount) FROM orders GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT {TOP}"
        for label, statement, wanted in (
            ("ORDER BY key LIMIT", f"SELECT * FROM orders ORDER BY id DESC LIMIT {TOP}", newest),
            ("ORDER BY index LIMIT", f"SELECT * FROM orders ORDER BY customer, id LIMIT {TOP}", lowest),
            ("ORDER BY other column LIMIT", f"SELECT * FROM orders ORDER BY amount DESC, id LIMIT {TOP}", orders.largest),
            ("count(*)", "SELECT count(*) FROM orders", [(orders.count,)]),
            ("GROUP BY, 5 groups", "SELECT status, count(*), sum(amount) FROM orders GROUP BY 1 ORDER BY 1", orders.by_status),
            (f"GROUP BY, {orders.customers:,} groups", best, orders.best_customers),
        ):
            self._query(label, statement, wanted)
            self._query(f"{label}, again", statement, wanted)

    def _query(self, label: str, statement: str, wanted: Rows) -> None:
        with self.server.measured(label):
            found = self.server.run(statement)
        expect(label, found, wanted)

    def backup(self) -> None:
        """Back the database up."""
        folder = self._nodes.directory / "backup"
        shutil.rmtree(folder, ignore_errors=True)
        with self.server.measured("BACKUP") as remarks:
            self.server.run(f"BACKUP DATABASE defaultdb INTO '{folder}'")
            remarks.append(f"{directory_bytes(folder) / 2**20:.0f} MiB of files")

    def restore(self) -> None:
        """Restore the backup into another database, and drop that."""
        self.server.run("DROP DATABASE IF EXISTS restored")
        with self.server.measured("RESTORE"):
            self.server.run(f"RESTORE FROM '{self._nodes.directory / 'backup'}' INTO restored")
        with psycopg.connect(f"postgresql://root@{self._nodes.nodes[0].address}/restored", autocommit=True) as restored:
            expect("the restored table", restored.execute(TOTALS.format("orders").encode()).fetchall(), self._orders.totals)
            for customer, rows in self._orders.of_customers(range(0, self._orders.customers, self._orders.customers // TOP)).items():
                expect("its index", restored.execute("SELECT * FROM orders WHERE customer = %s ORDER BY id", [customer]).fetchall(), rows)
        self.server.run("DROP DATABASE restored")

    def replicate(self) -> None:
        """Grow to three nodes, and wait until every range has three replicas."""
        with self.server.measured("grow to three nodes") as remarks:
            self._nodes.grow(3)
            while any(str(replicas).count(",") < 2 for (replicas,) in self.server.run("SELECT replicas FROM system.ranges")):
                time.sleep(1)
            remarks.append(f"{self.server.run('SELECT count(*) FROM system.ranges')[0][0]} ranges")
        self._query("sums of all columns", TOTALS.format("orders"), self._orders.totals)

    def drop(self) -> None:
        """Drop the table, and wait until the disk is free, with the shortest `version_age`."""
        stores = [node.store for node in self._nodes.nodes if node.store]
        before, until = sum(map(directory_bytes, stores)), time.monotonic() + SETTLE_S
        with self.server.measured("DROP TABLE"):
            self.server.run("DROP TABLE orders")
        self.server.run("SET CLUSTER SETTING version_age = '10s'")
        with self.server.measured("until a fifth of the disk is left"):
            while sum(map(directory_bytes, stores)) > max(before // 5, len(stores) << 27) and time.monotonic() < until:
                time.sleep(1)
        self.server.run("RESET CLUSTER SETTING version_age")


STEPS: dict[str, Callable[[Life], None]] = {
    "load": Life.load,
    "index": Life.index,
    "analyze": Life.analyze,
    "settle": Life.settle,
    "restart": Life.restart,
    "reads": Life.reads,
    "writes": Life.writes,
    "crash": Life.crash,
    "queries": Life.queries,
    "backup": Life.backup,
    "restore": Life.restore,
    "append": Life.append,
    "growth": Life.growth,
    "replicate": Life.replicate,
    "drop": Life.drop,
}
"""In the order of a whole run."""
PEER_STEPS = ("load", "index", "analyze", "reads", "writes", "queries", "append")


@click.command()
@click.argument("steps", nargs=-1, type=click.Choice(list(STEPS)))
@click.option("--rows", type=click.IntRange(min=10_000), default=ROWS, show_default=True, help="With a kept store: as in its load.")
@click.option("--batch", "batch_rows", type=click.IntRange(min=1), default=BATCH_ROWS, show_default=True, help="Rows of a transaction.")
@click.option("--nodes", type=click.IntRange(min=1), default=1, show_default=True)
@click.option("--postgres", "has_peer", is_flag=True, help="Repeat loads, reads, writes and queries in PostgreSQL.")
@click.option("--directory", type=click.Path(path_type=Path, file_okay=False), help="Keep the stores here.")
def main(steps: Sequence[str], rows: int, batch_rows: int, nodes: int, has_peer: bool, directory: Path | None) -> None:
    """Run some steps, by default all."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        directory = (directory or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-large-")))).resolve()
        directory.mkdir(parents=True, exist_ok=True)
        if has_peer:
            directory.chmod(0o755)  # PostgreSQL may run as another user
        servers: list[Nodes | Postgres] = [Nodes(directory, nodes), *([Postgres(directory)] if has_peer else [])]
        for server in servers:
            stack.enter_context(closing(server)).start()
        click.echo(f"{rows:,} rows, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}")
        orders = Orders(rows)
        try:
            for step in steps or STEPS:
                for server in servers if step in PEER_STEPS else servers[:1]:
                    STEPS[step](Life(server, orders, batch_rows))
        except Exception:
            print_logs(directory)
            raise


if __name__ == "__main__":
    main()
