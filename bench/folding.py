"""What does folding cost concurrent writers, and how much space does it save?  `python -m bench.folding [--rows N]`.

Three nodes, three replicas.  TPC-H's lineitem is loaded and every row updated while folding is off.  Then clients insert single rows into
another table, in slices with folding off and on by turns, as long as there is something to fold.

Goals: with folding at least 0.7 of the insert rate without; once everything is folded, files of at most 0.35 of the rows' size as Arrow.
The exit code is 1 if a goal is missed.
"""

import shutil
import statistics
import sys
import tempfile
import time
from pathlib import Path

import click
import pyarrow as pa

import dsdb
from bench.clients import ClientPool
from bench.lag import LAG_P99, LAG_WORST, read_metrics
from bench.machine import memory_mib, other_load, read_machine
from bench.rows import BULK_ROWS
from bench.sides.dsdb_cluster import NODES, DsdbSide
from bench.sides.port import ClientSpec, Contender, end_servers_on_sigterm
from bench.tpch_data import LINEITEM_ROWS, batches_of, generated
from bench.tpch_queries import TABLES
from bench.workloads import Workload
from dsdb.driver.connection import Connection
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS

RATE_RATIO_MIN = 0.7
FOLD_PERCENT = int(CLUSTER_SETTINGS["fold_percent"].default)
DISK_RATIO_MAX = 0.35
FOLDED = "dsdb_store_versions_folded"
SETTLE_S = 6.0
"""Wait after a change of the setting: nodes read it every three seconds, and folding in progress ends."""
FOLD_S_MAX = 600.0
WAIT_S = 70.0
"""Longer than the nodes' interval for collecting old versions: if nothing changes for so long, folding has ended."""
FILL_ATTEMPTS = 5
UPDATED_AT_ONCE = 20_000
"""Rows per update.  After a larger one, folding starts too late for the slices."""


class Slices:
    """Insert rates of slices, with and without folding."""

    def __init__(self, side: DsdbSide, connection: Connection, seconds: float) -> None:
        self._side = side
        self._connection = connection
        self._seconds = seconds
        self.rates: dict[bool, list[float]] = {False: [], True: []}
        self._key = 0

    def folded(self) -> float:
        """Return the number of versions folded on all nodes."""
        return sum(read_metrics(node)[FOLDED] for node in self._side.nodes)

    def run(self, pool: ClientPool, workload: Workload, *, folds: bool) -> bool:
        """Run a slice; return whether the nodes folded during it as asked."""
        self._connection.execute(f"SET CLUSTER SETTING fold_percent = {FOLD_PERCENT if folds else 0}")
        time.sleep(SETTLE_S)
        before = self.folded()
        reports = pool.run(workload, seconds=self._seconds)
        folded = self.folded() - before
        rate = sum(len(report.latencies) / 8 / report.elapsed_s for report in reports)
        if folds == (folded > 0):
            self.rates[folds].append(rate)
        click.echo(f"  {rate:,.0f}/s, {folded / self._seconds:,.0f} versions a second folded")
        return folds == (folded > 0)


def fill(connection: Connection, part: pa.Table) -> None:
    """Append rows; repeat after serialization failures."""
    for attempt in range(FILL_ATTEMPTS):
        try:
            connection.cursor().adbc_ingest("lineitem", part, mode="append")
            return
        except dsdb.SerializationFailure:
            if attempt == FILL_ATTEMPTS - 1:
                raise


def wait_folded(slices: Slices, connection: Connection) -> float:
    """Wait until folding has ended and old versions are collected; return the bytes stored in ranges."""
    deadline, last = time.monotonic() + FOLD_S_MAX, (-1.0, -1.0)
    while time.monotonic() < deadline and (now := (slices.folded(), stored_bytes(connection))) != last:
        last = now
        time.sleep(WAIT_S)
    return last[1]


def stored_bytes(connection: Connection) -> float:
    """Return the bytes stored in the tables' ranges, one replica of each."""
    (stored,) = connection.execute("SELECT sum(bytes) FROM system.ranges WHERE range_id > 1").fetchone() or (0,)
    return float(stored)


@click.command()
@click.option("--rows", type=click.IntRange(BULK_ROWS, LINEITEM_ROWS), default=600_000, show_default=True, help="Rows of lineitem.")
@click.option("--clients", type=click.IntRange(min=1), default=16, show_default=True)
@click.option("--seconds", type=click.FloatRange(min=1), default=6.0, show_default=True, help="Length of a slice.")
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
@click.option(
    "--directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=Path(tempfile.gettempdir()), show_default=True
)
def main(rows: int, clients: int, seconds: float, rounds: int, directory: Path) -> None:
    """Measure cost and gain of folding."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-folding-", dir=directory.resolve()))
    side = DsdbSide(scratch, kv_rows=BULK_ROWS, wide_rows=0, http=True)
    try:
        side.start()
        side.make_table("ins")
        with dsdb.connect(side.url, autocommit=True) as connection:
            missed = measure(side, connection, rows, clients, seconds, rounds)
    except (RuntimeError, TimeoutError) as error:
        raise click.ClickException(str(error)) from error
    finally:
        side.close()
        shutil.rmtree(scratch, ignore_errors=True)
    for goal in missed:
        click.echo(f"missed: {goal}")
    sys.exit(1 if missed else 0)


def measure(side: DsdbSide, connection: Connection, rows: int, clients: int, seconds: float, rounds: int) -> list[str]:
    """Load, run slices, fold all; return the goals that were missed."""
    connection.execute("SET CLUSTER SETTING fold_percent = 0")
    connection.execute("SET CLUSTER SETTING version_age = '10s'")
    connection.execute(f"CREATE TABLE lineitem ({TABLES['lineitem']})")
    time.sleep(SETTLE_S)
    arrow_bytes, begun = 0, time.monotonic()
    batches, loaded = batches_of(generated(1) / "lineitem.parquet", UPDATED_AT_ONCE), 0
    while loaded < rows:
        part = pa.Table.from_batches([next(batches).slice(0, rows - loaded)])
        loaded += len(part)
        arrow_bytes += part.nbytes
        fill(connection, part)
        # The ingest stores columnar blocks; only later updates need folding.
        orders = (part["l_orderkey"][0].as_py(), part["l_orderkey"][-1].as_py())
        connection.execute("UPDATE lineitem SET l_tax = l_tax + 0.01 WHERE l_orderkey BETWEEN ? AND ?", orders)
    click.echo(f"  {rows:,} rows, {arrow_bytes / 2**20:.0f} MiB as Arrow, in {time.monotonic() - begun:.0f} s")
    slices = Slices(side, connection, seconds)
    specs = tuple(ClientSpec(module="dsdb_cluster", address=f"dsdb://{side.nodes[number % NODES].address}") for number in range(clients))
    workload = Workload(name="insert", operation="insert", argument="counted")
    before, started = read_machine(), time.monotonic()
    with ClientPool(Contender(label="insert", is_dsdb=True, specs=specs, servers=())) as pool:
        for _ in range(rounds):
            slices.run(pool, workload, folds=False)
            if not slices.run(pool, workload, folds=True):
                break
        lags = [(read_metrics(node)[LAG_P99] * 1000, read_metrics(node)[LAG_WORST] * 1000) for node in side.nodes]
    other = other_load(before, read_machine(), time.monotonic() - started)
    connection.execute("SET CLUSTER SETTING fold_percent = 100")
    stored = wait_folded(slices, connection)
    disk = [sum(path.stat().st_size for path in Path(node.store).rglob("*.sst")) for node in side.nodes]
    memory = [memory_mib([node.pid])[0] for node in side.nodes]
    missed = []
    rate = statistics.median(slices.rates[True]) / statistics.median(slices.rates[False]) if all(slices.rates.values()) else 0.0
    ratio = max(disk) / arrow_bytes
    click.echo(f"  {other}")
    click.echo(f"  inserts with folding ÷ without: {rate:.2f}")
    click.echo(f"  stored in ranges ÷ Arrow: {stored / arrow_bytes:.2f}; files of RocksDB, with logs and deleted rows: {ratio:.2f}")
    click.echo(f"  memory {max(memory):.0f} MiB a node; loop lag p99 {max(lags)[0]:.1f} ms, worst {max(lag[1] for lag in lags):.1f} ms")
    if rate < RATE_RATIO_MIN:
        missed.append(f"{rate:.2f} of the rate is below {RATE_RATIO_MIN}")
    if ratio > DISK_RATIO_MAX:
        missed.append(f"{ratio:.2f} of Arrow's size is above {DISK_RATIO_MAX}")
    return missed


if __name__ == "__main__":
    main()
