"""How does a loaded cluster notice a fourth node that joins?  `python -m bench.join [--gigabytes 2]`.

Clients read and update single rows all over a large table on three nodes:

    capacity   as fast as they can, for a moment
    before     at half of that pace, for SLICE_S
    meanwhile  at the same pace, from when the fourth node serves until the replicas are spread
    after      at the same pace, for SLICE_S

Goals: each store's number of replicas within SPREAD_PART of the mean; at least KEPT_PART of the pace; p99 at most P99_TIMES that of before;
no statement fails; Raft snapshots keep within `snapshot_bytes_per_s`.  The exit code is 1 if a goal is missed.

A latency counts from when the statement was due, so a pause delays every statement that was due in it.  All nodes and clients share the
machine's processors and its disk, so judge p99 together with the syncs that the bench times beside it.
"""

import multiprocessing
import os
import shutil
import sys
import tempfile
import threading
import time
from pathlib import Path

import click
import msgspec

import dsdb
from bench.machine import MachineState, other_load, read_machine
from bench.paced import Mix, PacedClients, Tally, random_values
from bench.sides.dsdb_cluster import LAG_P99, LEASE_CHANGES, read_metrics
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.driver.connection import Connection
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS

SPREAD_PART = 0.1
P99_TIMES = 2.0
KEPT_PART = 0.98
SLICE_S = 20.0
CAPACITY_S = 8.0
QUIET_S = 5.0
"""If no replica has moved for so long, the move is complete."""
POLL_S = 1.0
ROW_BYTES = 8192
ROWS_AT_ONCE = 64
LOADERS = 4
PROBE_S = 0.05
"""Between two syncs of the disk probe."""
BURST_TIMES = 1.25
"""Tolerance for one second's rate, as a second can begin and end within a chunk."""
SENT, TAKEN = "dsdb_store_snapshot_bytes_sent", "dsdb_store_snapshot_bytes_received"
TABLE = "loaded"


class JoinResult(msgspec.Struct, frozen=True, kw_only=True):
    """How the fourth node received its replicas."""

    joined_s: float
    """From the node's start until it served."""
    spread_s: float | None
    """From then until replicas were spread; None: never."""
    taken_bytes: float
    taken_per_s_max: float
    """Bytes of Raft snapshots that the fourth node received, in the busiest second."""
    sent_bytes: float
    replicas: dict[int, int]
    """Per store, at the end."""
    leases: dict[int, int]


class Mark(msgspec.Struct, frozen=True, kw_only=True):
    """A boundary between two phases."""

    at: float
    machine: MachineState

    @classmethod
    def now(cls) -> "Mark":
        """Read the clock and the machine's counters."""
        return cls(at=time.monotonic(), machine=read_machine())


class DiskProbe(threading.Thread):
    """Syncs one page again and again, to time the disk that all nodes share."""

    def __init__(self, directory: Path) -> None:
        super().__init__(daemon=True)
        self._path = directory / "probe"
        self._ended = threading.Event()
        self._found: list[tuple[float, float]] = []
        """(start, duration) of each sync."""

    def run(self) -> None:
        """Sync until `end` is called."""
        with self._path.open("ab", buffering=0) as file:
            while not self._ended.wait(PROBE_S):
                begun = time.monotonic()
                file.write(bytes(4096))
                os.fdatasync(file.fileno())
                self._found.append((begun, time.monotonic() - begun))

    def end(self) -> None:
        """Stop."""
        self._ended.set()
        self.join()

    def worst_ms(self, since: float, until: float) -> float:
        """Return the longest sync between two moments."""
        return round(max((took for begun, took in self._found if since <= begun < until), default=0.0) * 1e3, 1)


def insert_rows(url: str, first: int, last: int) -> None:
    """Insert a part of the rows."""
    values = random_values(ROW_BYTES, 61)
    with dsdb.connect(url, autocommit=True) as connection:
        for start in range(first, last, ROWS_AT_ONCE):
            keys = range(start, min(start + ROWS_AT_ONCE, last))
            connection.execute(f"INSERT INTO {TABLE} VALUES " + ",".join(f"({key},'{values[key % len(values)]}')" for key in keys))


def load(cluster: ProcessCluster, rows: int) -> None:
    """Insert all rows, from several processes.  Raises RuntimeError."""
    context = multiprocessing.get_context("spawn")
    processes = []
    for number in range(LOADERS):
        url = f"dsdb://{cluster.nodes[number % len(cluster.nodes)].address}"
        span = (rows * number // LOADERS, rows * (number + 1) // LOADERS)
        processes.append(context.Process(target=insert_rows, args=(url, *span), daemon=True))
        processes[-1].start()
    for process in processes:
        process.join()
    if any(process.exitcode for process in processes):
        raise RuntimeError("a loader process failed")


def read_stores(connection: Connection) -> tuple[dict[int, int], dict[int, int]]:
    """Return the numbers of replicas and of leases per store."""
    found = connection.execute("SELECT store_id, replicas, leases FROM system.stores ORDER BY store_id").fetchall()
    return {row[0]: row[1] for row in found}, {row[0]: row[2] for row in found}


def is_spread(replicas: dict[int, int], stores: int) -> bool:
    """Return whether all stores have nearly equal numbers of replicas."""
    mean = sum(replicas.values()) / stores
    return len(replicas) == stores and all(abs(count - mean) <= SPREAD_PART * mean for count in replicas.values())


def wait_still(connection: Connection, patience_s: float) -> None:
    """Wait until no replica and no lease has moved for QUIET_S.  Raises TimeoutError."""
    last, since, until = read_stores(connection), time.monotonic(), time.monotonic() + patience_s
    while time.monotonic() < since + QUIET_S:
        if time.monotonic() > until:
            raise TimeoutError(f"replicas and leases still move after {patience_s:.0f} s: {last}")
        time.sleep(POLL_S)
        found = read_stores(connection)
        if found != last:
            last, since = found, time.monotonic()


def join(cluster: ProcessCluster, directory: Path, connection: Connection, patience_s: float) -> tuple[JoinResult, Mark]:
    """Start the fourth node and wait until the replicas are spread; return the result, and the moment it served."""
    sent_before = sum(read_metrics(node)[SENT] for node in cluster.nodes)
    started = time.monotonic()
    node = NodeProcess(directory / "node4", join=[cluster.nodes[0].address], http=True)
    cluster.nodes.append(node)
    node.start()
    mark = Mark.now()
    served = mark.at
    replicas, leases = read_stores(connection)
    spread_at, still_since, looked, taken, busiest = None, served, served, 0.0, 0.0
    while time.monotonic() < served + patience_s:
        time.sleep(POLL_S)
        now, total = time.monotonic(), read_metrics(node)[TAKEN]
        busiest = max(busiest, (total - taken) / (now - looked))
        taken, looked = total, now
        found, leases = read_stores(connection)
        if found != replicas:
            replicas, still_since = found, now
        if not is_spread(replicas, len(cluster.nodes)):
            spread_at = None
        elif spread_at is None:
            spread_at = now
        if spread_at is not None and now - still_since >= QUIET_S:
            break
    joined = JoinResult(
        joined_s=round(served - started, 1),
        spread_s=None if spread_at is None else round(spread_at - served, 1),
        taken_bytes=taken,
        taken_per_s_max=busiest,
        sent_bytes=sum(read_metrics(node)[SENT] for node in cluster.nodes) - sent_before,
        replicas=replicas,
        leases=leases,
    )
    return joined, mark


def phase(name: str, tally: Tally, since: Mark, until: Mark, rate: float, nodes: list[int]) -> tuple[float, float]:
    """Print a phase; return the share of the pace that was kept, and p99 in ms."""
    seconds = until.at - since.at
    done = sum(ended < until.at for due, latency in tally.statements() if since.at <= due and (ended := due + latency))
    p50, p99 = tally.latency_ms(0.5, since.at, until.at), tally.latency_ms(0.99, since.at, until.at)
    used = (until.machine.tree_cpu_s(nodes) - since.machine.tree_cpu_s(nodes)) / seconds
    other = other_load(since.machine, until.machine, seconds)
    click.echo(
        f"  {name}: {seconds:.0f} s, {done / seconds:,.0f}/s of {rate:,.0f}/s, p50 {p50} ms, p99 {p99} ms; "
        f"the nodes used {used:.2f} cores, others {other.cores:.2f}, the host took {other.steal_cores:.2f}"
    )
    return done / max(rate * seconds, 1), p99


@click.command()
@click.option(
    "--gigabytes", type=click.FloatRange(min=0.01, max=64), default=2.0, show_default=True, help="Size of all rows, before replication."
)
@click.option("--clients", type=click.IntRange(min=1), default=12, show_default=True)
@click.option("--pace", type=click.FloatRange(min=0.05, max=1), default=0.5, show_default=True, help="Share of the capacity.")
@click.option("--writes", type=click.FloatRange(min=0, max=1), default=0.25, show_default=True, help="Share of updates.")
@click.option("--range-mib", type=click.IntRange(min=1), default=64, show_default=True, help="Size at which ranges are split.")
@click.option("--snapshot-mib", type=click.IntRange(min=1), default=None, help="snapshot_bytes_per_s; default: dsdb's.")
@click.option("--patience", type=click.FloatRange(min=10), default=900.0, show_default=True, help="Seconds to wait for the join.")
@click.option(
    "--directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=Path(tempfile.gettempdir()), show_default=True
)
def main(
    gigabytes: float, clients: int, pace: float, writes: float, range_mib: int, snapshot_mib: int | None, patience: float, directory: Path
) -> None:
    """Measure how a steady load notices a node that joins."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-join-", dir=directory.resolve()))
    rows = int(gigabytes * 1e9 / ROW_BYTES)
    try:
        with ProcessCluster(scratch, http=True) as cluster, dsdb.connect(cluster.url, autocommit=True) as connection:
            cluster.wait_replicated(3)
            connection.execute(f"CREATE TABLE {TABLE} (id BIGINT PRIMARY KEY, v TEXT)")
            connection.execute(f"ALTER TABLE {TABLE} CONFIGURE RANGES (max_bytes = {range_mib << 20}, load_requests = 0, load_bytes = 0)")
            if snapshot_mib is not None:
                connection.execute(f"SET CLUSTER SETTING snapshot_bytes_per_s = '{snapshot_mib}MiB'")
            begun = time.monotonic()
            load(cluster, rows)
            seconds = time.monotonic() - begun
            wait_still(connection, patience)
            click.echo(f"  {rows:,} rows of {ROW_BYTES} bytes in {seconds:.0f} s, {rows * ROW_BYTES / seconds / 1e6:.1f} MB/s")
            mix = Mix(table=TABLE, rows=rows, value_bytes=ROW_BYTES, write_part=writes)
            missed = measure(cluster, scratch, connection, mix, clients, pace, patience)
    except (RuntimeError, TimeoutError) as error:
        raise click.ClickException(str(error)) from error
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    for text in missed:
        click.echo(f"missed: {text}")
    sys.exit(1 if missed else 0)


def measure(
    cluster: ProcessCluster, scratch: Path, connection: Connection, mix: Mix, clients: int, pace: float, patience_s: float
) -> list[str]:
    """Run the phases; return the goals that were missed."""
    changes_before = sum(read_metrics(node)[LEASE_CHANGES] for node in cluster.nodes)
    probe = DiskProbe(scratch)
    probe.start()
    with PacedClients([node.address for node in cluster.nodes], clients, mix) as pool:
        pool.run(2.0)
        found = pool.run(CAPACITY_S)
        capacity = len(found.statements()) / CAPACITY_S
        click.echo(f"  capacity {capacity:,.0f}/s, p50 {found.latency_ms(0.5)} ms, p99 {found.latency_ms(0.99)} ms")
        rate = capacity * pace
        pool.begin(rate)
        time.sleep(1.0)
        paced = Mark.now()
        time.sleep(SLICE_S)
        joining = Mark.now()
        joined, served = join(cluster, scratch, connection, patience_s)
        ended = Mark.now()
        lags = {f"node {node.node_id}": round(read_metrics(node)[LAG_P99] * 1e3, 1) for node in cluster.nodes}
        time.sleep(SLICE_S)
        last = Mark.now()
        tally = pool.end()
    probe.end()
    moved = sum(read_metrics(node)[LEASE_CHANGES] for node in cluster.nodes) - changes_before
    pids = [node.pid for node in cluster.nodes]
    _, p99_before = phase("before", tally, paced, joining, rate, pids)
    kept, p99_meanwhile = phase("meanwhile", tally, served, ended, rate, pids)
    phase("after", tally, ended, last, rate, pids)
    limit = setting(connection)
    syncs = [probe.worst_ms(since.at, until.at) for since, until in ((paced, joining), (served, ended), (ended, last))]
    click.echo(f"  longest sync of 4 KiB by another process, in ms: before {syncs[0]}, meanwhile {syncs[1]}, after {syncs[2]}")
    click.echo(
        f"  the node served after {joined.joined_s} s; replicas spread {joined.spread_s} s later: {joined.replicas}, "
        f"leases {joined.leases}\n"
        f"  it took {joined.taken_bytes / 1e6:,.0f} MB, {joined.taken_per_s_max / 1e6:.1f} MB/s in the busiest second "
        f"(limit {limit / 1e6:.1f}); all nodes sent {joined.sent_bytes / 1e6:,.0f} MB\n"
        f"  event-loop lag p99 in ms {lags}; {moved:.0f} changes of leases; {len(tally.failures)} statements failed; "
        f"load {os.getloadavg()[0]:.1f}"
    )
    for failure in tally.failures[:5]:
        click.echo(f"    {failure.ended - served.at:.1f} s: {failure.what}")
    missed = []
    if joined.spread_s is None:
        missed.append(f"replicas are not within {SPREAD_PART:.0%} of their mean: {joined.replicas}")
    if kept < KEPT_PART:
        missed.append(f"{kept:.1%} of the pace was kept")
    if p99_meanwhile > P99_TIMES * p99_before:
        missed.append(f"p99 {p99_meanwhile} ms is {p99_meanwhile / p99_before:.1f} times that before, {p99_before} ms")
    if joined.taken_per_s_max > BURST_TIMES * limit:
        missed.append(f"{joined.taken_per_s_max / 1e6:.1f} MB/s of Raft snapshots")
    if tally.failures:
        missed.append(f"{len(tally.failures)} statements failed")
    return missed


def setting(connection: Connection) -> float:
    """Return the cluster setting `snapshot_bytes_per_s`."""
    row = connection.execute("SHOW CLUSTER SETTING snapshot_bytes_per_s").fetchone()
    assert row is not None
    return CLUSTER_SETTINGS["snapshot_bytes_per_s"].read(str(row[0]))


if __name__ == "__main__":
    main()
