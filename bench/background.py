"""How much does background work delay small statements?  `python -m bench.background`.

Clients read and update single rows of a table on three nodes, at a steady pace.  Meanwhile, one after the other:

    index    CREATE INDEX on that table
    delete   a DELETE of half of its rows, which the clients do not use
    join     a fourth node receives its share of the replicas, most of them of a second table

Each job's p99 is divided by that of the seconds before the first job.  The goal is at most P99_TIMES; the exit code is 1 if it is missed.
`bench.join` measures a join with gigabytes.
"""

import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import click

import dsdb
from bench.join import TAKEN
from bench.lag import read_metrics
from bench.paced import Mix, PacedClients, Tally
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import NodeProcess, ProcessCluster
from dsdb.driver.connection import Connection

P99_TIMES = 3.0
ROWS = 400_000
RATE, CLIENTS, WRITE_PART = 400.0, 6, 0.5
"""Statements a second, their connections, and the share of updates among them."""
WARM_S, BEFORE_S, BETWEEN_S = 2.0, 8.0, 2.0
POLL_S, QUIET_S, PATIENCE_S = 0.5, 3.0, 120.0
"""A join has ended when no bytes have come for QUIET_S."""
FILL_ROWS = 50_000
BALLAST_RANGES, BALLAST_ROWS = 14, 40_000
"""Ranges of the second table, and the rows in each: some 3 MB."""
BLOCK_INTENTS = "dsdb_store_block_intents"
JOBS = {"index": "CREATE INDEX", "delete": "a large DELETE", "join": "a join"}


def fill(connection: Connection, rows: int, *, has_ballast: bool) -> None:
    """Create and fill the tables."""
    connection.execute("CREATE TABLE loaded (id BIGINT PRIMARY KEY, customer INT, v TEXT)")
    for first in range(0, rows, FILL_ROWS):
        numbers = f"generate_series({first}, {min(first + FILL_ROWS, rows) - 1}) AS numbers(n)"
        connection.execute(f"INSERT INTO loaded SELECT n, n * 7 % 10000, 'name ' || n FROM {numbers}")
    if has_ballast:
        # A new node gets replicas after a minute, or after this time.
        connection.execute("SET CLUSTER SETTING dead_after = '10s'")
        connection.execute("CREATE TABLE ballast (id BIGINT PRIMARY KEY, a TEXT, b TEXT)")
        connection.execute("ALTER TABLE ballast SPLIT AT VALUES " + ", ".join(f"({at * BALLAST_ROWS})" for at in range(BALLAST_RANGES)))
        numbers = f"generate_series(0, {BALLAST_RANGES * BALLAST_ROWS - 1}) AS numbers(n)"
        connection.execute(f"INSERT INTO ballast SELECT n, md5(n::TEXT), md5((-n)::TEXT) FROM {numbers}")


def join(cluster: ProcessCluster, directory: Path) -> tuple[float, float]:
    """Start a fourth node; return when it received its first and its last bytes.  Raises TimeoutError."""
    node = NodeProcess(directory / "node4", join=[cluster.nodes[0].address], http=True)
    cluster.nodes.append(node)
    node.start()
    served = begun = ended = time.monotonic()
    taken = 0.0
    while not taken or time.monotonic() < ended + QUIET_S:
        if time.monotonic() > served + PATIENCE_S:
            raise TimeoutError(f"the fourth node has received {taken:.0f} bytes in {PATIENCE_S:.0f} s")
        begun = begun if taken else time.monotonic()
        time.sleep(POLL_S)
        if (total := read_metrics(node)[TAKEN]) > taken:
            taken, ended = total, time.monotonic()
    return begun, ended


def run_job(job: str, cluster: ProcessCluster, directory: Path, connection: Connection, rows: int) -> tuple[float, float]:
    """Run a job; return when it began, and when its clean-up ended.  Raises TimeoutError."""
    if job == "join":
        return join(cluster, directory)
    begun = time.monotonic()
    connection.execute("CREATE INDEX ON loaded (customer)" if job == "index" else f"DELETE FROM loaded WHERE id >= {rows // 2}")
    while read_metrics(cluster.nodes[0])[BLOCK_INTENTS]:
        if time.monotonic() > begun + PATIENCE_S:
            raise TimeoutError(f"block intents are left after {PATIENCE_S:.0f} s")
        time.sleep(2 * POLL_S)
    return begun, time.monotonic()


def report(tally: Tally, before: tuple[float, float], times: dict[str, tuple[float, float]], *, is_kept: bool) -> bool:
    """Print a line for each job.  Return whether the goal was reached."""
    usual, is_reached = tally.latency_ms(0.99, *before), not tally.failures
    for name, (begun, ended) in {"before": before, **times}.items():
        p50, p99, worst = (tally.latency_ms(part, begun, ended) for part in (0.5, 0.99, 1.0))
        click.echo(f"  {name:8}{ended - begun:6.1f} s   p50 {p50:6.1f}   p99 {p99:6.1f}   worst {worst:6.1f} ms   {p99 / usual:5.1f}×")
        is_reached = is_reached and p99 <= P99_TIMES * usual
        if is_kept and name in JOBS:
            keep(f"p99 of small statements during {JOBS[name]}", f"{p99 / usual:.1f}×", f"{ended - begun:.0f} s; goal {P99_TIMES:g}×")
    for failure in tally.failures[:5]:
        click.echo(f"  failed: {failure.what}")
    return is_reached


@click.command()
@click.option("--rows", type=click.IntRange(min=2), default=ROWS, show_default=True)
@click.option("--rate", type=click.FloatRange(min=20), default=RATE, show_default=True, help="Small statements a second.")
@click.option("--job", "jobs", type=click.Choice(list(JOBS)), multiple=True, help="Default: all.")
def main(rows: int, rate: float, jobs: Sequence[str]) -> None:
    """Measure small statements during each job."""
    end_servers_on_sigterm()
    chosen, times = [job for job in JOBS if job in jobs or not jobs], dict[str, tuple[float, float]]()
    with (
        tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name,
        ProcessCluster(Path(name), http=True) as cluster,
        dsdb.connect(cluster.url, autocommit=True) as connection,
    ):
        cluster.wait_replicated(3)
        fill(connection, rows, has_ballast="join" in chosen)
        read_metrics(cluster.nodes[0])  # the first request imports modules
        mix = Mix(table="loaded", rows=rows // 2, value_bytes=12, write_part=WRITE_PART)
        with PacedClients([node.address for node in cluster.nodes], CLIENTS, mix) as clients:
            clients.begin(rate)
            time.sleep(WARM_S + BEFORE_S)
            before = time.monotonic() - BEFORE_S, time.monotonic()
            for job in chosen:
                times[job] = run_job(job, cluster, Path(name), connection, rows)
                time.sleep(BETWEEN_S)
            tally = clients.end()
    if not report(tally, before, times, is_kept=(rows, rate) == (ROWS, RATE) and not jobs):
        sys.exit(1)


if __name__ == "__main__":
    main()
