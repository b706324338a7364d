"""`make bench-tpch`: how long do the 22 queries of TPC-H take, compared with DuckDB and PostgreSQL?

    tpchgen-cli ─▶ Parquet ─▶ three nodes with three replicas ─▶ before each pass: update the rows of 1 % of the orders
                                                            └─▶ after it: read all tables back ─▶ DuckDB, PostgreSQL, DataFusion

The passes begin straight after the load, without ANALYZE.  A figure is the median of the passes; the first, in which no column is cached,
is also shown alone.

Every result must equal DuckDB's over the same rows, in values and order; in the first pass DataFusion's too.
After the last pass all queries run and are compared twice more: just after splits of the largest tables, and after a node was
killed.  The exit code is 1 if a result is wrong.

With --no-updates the peers load the files, so that no process holds all rows: `--sf 10 --no-updates --rounds 1`.

Goals: the sum at most 1.5 times DuckDB's, no query above 4 times.
"""

import contextlib
import os
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any

import click
import pyarrow as pa

import dsdb
from bench.machine import peak_mib
from bench.sides.dsdb_cluster import LAG_P99, read_metrics
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from bench.tpch_data import CACHE, generated, reader_of
from bench.tpch_queries import TABLES, queries
from dsdb.cli.processes import ProcessCluster
from dsdb.driver.connection import Connection

FOLDED_S = 900.0
FOLDED = "dsdb_store_versions_folded"
UPDATED = {
    "lineitem": "UPDATE lineitem SET l_tax = 0.08 - l_tax WHERE l_orderkey IN ({keys})",
    "orders": "UPDATE orders SET o_shippriority = 1 - o_shippriority WHERE o_orderkey IN ({keys})",
}
INDEXED = ("lineitem (l_partkey, l_suppkey)", "lineitem (l_suppkey)", "orders (o_custkey)", "partsupp (ps_suppkey)")
"""PostgreSQL's indexes; without them it takes hours for queries 17 and 20."""
UPDATED_AT_ONCE = 500
TOLERANCE = 1e-9
"""Relative, of floating-point values: engines add them up in different orders."""
SPLIT = ("lineitem", "orders")
SPLITS = 5
"""Number of new ranges of each table."""
FAILOVER_S = 3.0
"""Wait after a kill, until other nodes lead its ranges."""
DUCKDB_MEMORY = "6GB"
"""The nodes need the rest; DuckDB spills to files."""

Source = Callable[[str], pa.RecordBatchReader]
"""Returns a new reader of a table."""
Answers = dict[int, list[tuple[Any, ...]]]
"""The rows of each query."""


class Peer:
    """Another database with the same rows.  run: returns the rows of a query."""

    def __init__(self, name: str, run: Callable[[str], list[tuple[Any, ...]]]) -> None:
        self.name = name
        self.run = run


class Bench:
    """A loaded cluster, the times measured, and the wrong results."""

    def __init__(self, cluster: ProcessCluster, connection: Connection, scale: float) -> None:
        self.cluster = cluster
        self.connection = connection
        self.scale = scale
        self.seconds: dict[tuple[str, int], list[float]] = {}
        self.wrong: dict[int, str] = {}

    def load(self, directory: Path, names: Sequence[str] = tuple(TABLES)) -> None:
        """Load tables, and wait until every node has all their rows."""
        rows, begun = 0, time.monotonic()
        for table in names:
            columns = TABLES[table]
            self.connection.execute(f"CREATE TABLE {table} ({columns})")
            with self.connection.cursor() as cursor:
                rows += cursor.adbc_ingest(table, reader_of(directory / f"{table}.parquet"), mode="append")
        seconds = time.monotonic() - begun
        click.echo(f"loaded {rows:,} rows in {seconds:.1f} s ({rows / seconds:,.0f}/s), load {os.getloadavg()[0]:.1f}")
        self.cluster.wait_replicated(len(self.cluster.nodes))

    def update(self, seed: int) -> None:
        """Update 1 % of the rows of the two largest tables, spread over all keys."""
        orders = int(1_500_000 * self.scale)
        numbers = range(seed % 100, orders, 100)
        keys = [number // 8 * 32 + number % 8 + 1 for number in numbers]
        begun = time.monotonic()
        for statement in UPDATED.values():
            for at in range(0, len(keys), UPDATED_AT_ONCE):
                self.connection.execute(statement.format(keys=", ".join(map(str, keys[at : at + UPDATED_AT_ONCE]))))
        click.echo(f"updated the rows of {len(keys):,} orders in {time.monotonic() - begun:.1f} s")

    def split(self) -> None:
        """Split the largest tables."""
        orders = int(6_000_000 * self.scale)
        for name in SPLIT:
            points = [orders * number // (SPLITS + 1) + 7 for number in range(1, SPLITS + 1)]
            values = ", ".join(f"({point}{', 1' if name == 'lineitem' else ''})" for point in points)
            self.connection.execute(f"ALTER TABLE {name} SPLIT AT VALUES {values}")

    def kill(self) -> None:
        """Kill the last node, for good."""
        self.cluster.nodes[-1].kill()
        time.sleep(FAILOVER_S)

    def read_back(self) -> Source:
        """Read all tables."""
        tables: dict[str, pa.Table] = {}
        for name in TABLES:
            with self.connection.cursor() as cursor:
                cursor.execute(f"SELECT * FROM {name}")
                tables[name] = cursor.fetch_arrow_table()
        return lambda name: tables[name].to_reader()

    def run(self, query: str) -> list[tuple[Any, ...]]:
        """Return the rows of a query, fetched as Arrow."""
        with self.connection.cursor() as cursor:
            cursor.execute(query)
            return rows_of_table(cursor.fetch_arrow_table())

    def timed(self, who: str, number: int, run: Callable[[str], list[tuple[Any, ...]]], query: str) -> list[tuple[Any, ...]]:
        """Run a query and record its time."""
        begun = time.monotonic()
        found = run(query)
        self.seconds.setdefault((who, number), []).append(time.monotonic() - begun)
        return found

    def check(self, number: int, found: Sequence[tuple[Any, ...]], expected: Sequence[tuple[Any, ...]], oracle: str) -> None:
        """Compare a result with another engine's, and record the first difference."""
        difference = differ(found, expected)
        if difference is not None:
            self.wrong.setdefault(number, f"unlike {oracle}: {difference}")


def rows_of_table(table: pa.Table) -> list[tuple[Any, ...]]:
    """Return rows as Python values."""
    return list(zip(*(column.to_pylist() for column in table.columns))) if table.num_columns else []


def differ(found: Sequence[tuple[Any, ...]], expected: Sequence[tuple[Any, ...]]) -> str | None:
    """Describe how two results differ, or return None.  All queries order their rows, up to rows that are equal."""
    if len(found) != len(expected):
        return f"{len(found)} rows, expected {len(expected)}"
    for at, (ours, theirs) in enumerate(zip(found, expected)):
        if len(ours) != len(theirs) or not all(map(_is_same, ours, theirs)):
            return f"row {at + 1} is {ours}, expected {theirs}"
    return None


def _is_same(ours: Any, theirs: Any) -> bool:
    if isinstance(ours, str) and isinstance(theirs, str):
        return ours.rstrip() == theirs.rstrip()
    if isinstance(ours, str) and isinstance(theirs, int | float | Decimal):
        ours = Decimal(ours)  # a DECIMAL without precision is text in Arrow
    if isinstance(ours, int | float | Decimal) and isinstance(theirs, int | float | Decimal):
        allowed = max(TOLERANCE * max(abs(float(ours)), abs(float(theirs))), _last_digit(ours), _last_digit(theirs))
        return ours == theirs or abs(float(ours) - float(theirs)) <= allowed
    return bool(ours == theirs)


def _last_digit(value: float | Decimal) -> float:
    """Return the value of a quotient's last decimal place: engines round or cut quotients at different places."""
    exponent = value.as_tuple().exponent if isinstance(value, Decimal) else 0
    return 10.0**exponent if isinstance(exponent, int) and exponent <= -6 else 0.0


@contextlib.contextmanager
def duckdb_with(source: Source, directory: Path) -> Iterator[Peer]:
    """Load the rows into a DuckDB file."""
    import duckdb

    with duckdb.connect(str(directory / "tpch.duckdb"), config={"memory_limit": DUCKDB_MEMORY}) as connection:
        for name in TABLES:
            connection.register("given", source(name))
            connection.execute(f"CREATE OR REPLACE TABLE {name} AS SELECT * FROM given")
            connection.unregister("given")
        connection.execute("CHECKPOINT")
        yield Peer("duckdb", lambda query: rows_of_table(connection.sql(query).to_arrow_table()))


@contextlib.contextmanager
def postgres_with(source: Source, directory: Path) -> Iterator[Peer]:
    """Load the rows into a new PostgreSQL server, with the same keys and the indexes it needs for joins."""
    side = PostgresSide(directory, kv_rows=1, wide_rows=1)
    side.start()
    try:
        with side.connect() as connection, connection.cursor() as cursor:
            for name, columns in TABLES.items():
                cursor.execute(f"DROP TABLE IF EXISTS {name}; CREATE TABLE {name} ({columns})".encode())
                with cursor.copy(f"COPY {name} FROM STDIN".encode()) as copy:
                    for batch in source(name):
                        for row in zip(*(column.to_pylist() for column in batch.columns)):
                            copy.write_row(row)
            for columns in INDEXED:
                cursor.execute(f"CREATE INDEX ON {columns}".encode())
            cursor.execute("VACUUM ANALYZE")
            yield Peer("postgres", lambda query: cursor.execute(query.encode()).fetchall())
    finally:
        side.close()


def datafusion_with(source: Source) -> Peer:
    """Load the rows into DataFusion, which only checks results."""
    import datafusion

    context = datafusion.SessionContext()
    for name in TABLES:
        context.register_record_batches(name, [list(source(name))])
    return Peer("datafusion", lambda query: rows_of_table(context.sql(query).to_arrow_table()))


def measure(bench: Bench, wanted: Sequence[int], *, rounds: int, peers: Sequence[str], directory: Path, files: Source | None) -> Answers:
    """Run passes: update, dsdb, then each peer over the same rows.  Return DuckDB's last answers.

    files: the rows to load into the peers if there are no updates.
    """
    texts, answers = queries(bench.scale), Answers()
    for turn in range(rounds):
        if files is None:
            bench.update(turn)
        found: dict[int, list[tuple[Any, ...]]] = {}
        for number in wanted:
            try:
                found[number] = bench.timed("dsdb", number, bench.run, texts[number])
            except dsdb.Error as error:
                bench.wrong.setdefault(number, str(error))
            click.echo(f"  pass {turn + 1}, query {number}: {bench.seconds.get(('dsdb', number), [0.0])[-1]:.3f} s", err=True)
        lags = ", ".join(f"{read_metrics(node)[LAG_P99] * 1e3:.0f}" for node in bench.cluster.nodes)
        click.echo(f"  pass {turn + 1}: event-loop lag, p99 of the last minute: {lags} ms")
        source = files or bench.read_back()
        with duckdb_with(source, directory) as duckdb:
            for number in wanted:
                answers[number] = bench.timed("duckdb", number, duckdb.run, texts[number])
                if number in found:
                    bench.check(number, found[number], answers[number], "duckdb")
        if turn == 0:
            if files is None:
                datafusion = datafusion_with(source)
                for number in wanted:
                    if number in found:
                        bench.check(number, found[number], datafusion.run(texts[number]), "datafusion")
            if "postgres" in peers:
                with postgres_with(source, directory) as postgres:
                    for number in wanted:
                        bench.timed("postgres", number, postgres.run, texts[number])
    return answers


def run_troubled(bench: Bench, answers: Answers) -> None:
    """Run and check the queries just after splits, and just after a node was killed."""
    texts = queries(bench.scale)
    for what, trouble in (("after splits", bench.split), ("with a node down", bench.kill)):
        trouble()
        begun, wrong_before = time.monotonic(), len(bench.wrong)
        for number, expected in answers.items():
            try:
                bench.check(number, bench.run(texts[number]), expected, f"duckdb, {what}")
            except dsdb.Error as error:
                bench.wrong.setdefault(number, f"{what}: {error}")
        right = len(answers) - len(bench.wrong) + wrong_before
        click.echo(f"{what}: {right} of {len(answers)} right, {time.monotonic() - begun:.1f} s")


def report(bench: Bench, wanted: Sequence[int], peers: Sequence[str], *, is_kept: bool) -> None:
    """Print the figures, and keep the sum."""

    def median(who: str, number: int) -> float:
        return statistics.median(bench.seconds.get((who, number), [float("nan")]))

    others = ["duckdb", *(["postgres"] if "postgres" in peers else [])]
    click.echo(f"query {'dsdb s':>10} " + " ".join(f"{peer + ' s':>12} {'ratio':>6}" for peer in others))
    sums = dict.fromkeys(["dsdb", *others], 0.0)
    for number in wanted:
        ours = median("dsdb", number)
        sums["dsdb"] += ours
        line = f"{number:5} {ours:10.3f} "
        for peer in others:
            theirs = median(peer, number)
            sums[peer] += theirs
            line += f"{theirs:12.3f} {ours / theirs:6.2f} "
        click.echo(line + ("  " + bench.wrong[number] if number in bench.wrong else "  right"))
    line = " ".join(f"{sums[peer]:12.3f} {sums['dsdb'] / sums[peer]:6.2f}" for peer in others)
    click.echo(f"  sum {sums['dsdb']:10.3f} {line}  load {os.getloadavg()[0]:.1f}")
    ours, theirs = (sum(bench.seconds.get((who, number), [float("nan")])[0] for number in wanted) for who in ("dsdb", "duckdb"))
    click.echo(f"first {ours:10.3f} {theirs:12.3f} {ours / theirs:6.2f}")
    click.echo(f"{len(wanted) - len(bench.wrong)} of {len(wanted)} right")
    if is_kept and not bench.wrong:
        ratios = ", ".join(f"{sums[peer] / sums['dsdb']:.2g}× {peer}" for peer in others)
        keep(f"TPC-H scale {bench.scale:g}, 22 queries", f"{sums['dsdb']:.1f} s", ratios)


def wait_folded(cluster: ProcessCluster) -> None:
    """Wait until no node has folded anything for some seconds."""
    until, before, still = time.monotonic() + FOLDED_S, -1.0, 0
    while still < 3 and time.monotonic() < until:
        now = sum(read_metrics(node).get(FOLDED, 0) for node in cluster.nodes)
        still, before = (still + 1 if now == before else 0), now
        time.sleep(2.0)


@click.command()
@click.option("--sf", "scale", default=1.0, show_default=True, help="Scale factor: 1 is 8.7 million rows.")
@click.option("--nodes", default=3, show_default=True)
@click.option("--rounds", default=3, show_default=True, help="Passes over all queries.")
@click.option("--queries", "chosen", default="", help="Numbers of queries, separated by commas; all of them if left out.")
@click.option("--peers", default="duckdb", show_default=True, help="duckdb (always), postgres.")
@click.option("--updates/--no-updates", default=True, help="Change 1 % of the rows before each pass.")
@click.option("--cache", type=click.Path(path_type=Path), default=CACHE, help="Folder of the generated data.")
@click.option("--query-memory", default=1024, metavar="MIB", help="Memory for the queries of a node; they spill to files.")
def main(scale: float, nodes: int, rounds: int, chosen: str, peers: str, updates: bool, cache: Path, query_memory: int) -> None:
    """Measure TPC-H."""
    end_servers_on_sigterm()
    wanted = [int(number) for number in chosen.split(",")] if chosen else list(range(1, 23))
    data = generated(scale, cache)
    directory = Path(tempfile.mkdtemp(prefix="dsdb-tpch-"))
    directory.chmod(0o755)  # PostgreSQL runs as another user
    try:
        with (
            ProcessCluster(directory / "dsdb", nodes=nodes, http=True, options=("--query-memory", str(query_memory))) as cluster,
            dsdb.connect(cluster.url, autocommit=True) as connection,
        ):
            cluster.wait_replicated(nodes)
            bench = Bench(cluster, connection, scale)
            bench.run("SELECT 1")  # a client's first Arrow table takes half a second, as pyarrow then imports pandas
            bench.load(data)
            files: Source | None = None if updates else lambda name: reader_of(data / f"{name}.parquet")
            answers = measure(bench, wanted, rounds=rounds, peers=peers.split(","), directory=directory, files=files)
            for node in cluster.nodes:
                click.echo(f"  node {node.node_id}: at most {peak_mib(node.pid):,.0f} MiB")
            report(bench, wanted, peers.split(","), is_kept=updates and scale >= 1 and not chosen)
            run_troubled(bench, answers)
            if bench.wrong:
                raise click.ClickException(f"{len(bench.wrong)} queries are wrong")
    finally:
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
