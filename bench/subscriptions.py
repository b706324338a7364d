"""`python -m bench.subscriptions`: three nodes subscribe to a PostgreSQL, and so does another PostgreSQL, in turns.

- The first copy of pgbench's accounts, at two sizes: its time, and the peak memory of the largest process that takes part.
- The lag while pgbench runs with one client at its own rate.  The source stamps a row with the time; the lag is the age of the stamp
  that a reader of the subscriber sees.

All servers sync their logs.  Goals: a copy takes at most COPY_RATIO_MAX times as long as PostgreSQL's, the larger one takes at most
MEMORY_RATIO_MAX times the memory of the smaller, and the lag stays below LAG_S_MAX.  The exit code is 1 if one is missed.
"""

import contextlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import click
import msgspec
import psycopg

from bench.machine import other_load, peak_mib, read_machine, reset_peak
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import ProcessCluster
from tests.differential.postgres import PostgresServer
from tests.migrate.databases import LOGICAL, new_database, run, wait_until

COPY_RATIO_MAX, MEMORY_RATIO_MAX, LAG_S_MAX = 2.0, 1.5, 2.0
SCALES, SECONDS = (10, 40), 30.0
SCALE_ROWS = 100_000
SAMPLE_S = 0.1
SETTINGS = LOGICAL | {"fsync": "on", "shared_buffers": "128MB", "autovacuum": "on", "max_wal_size": "4GB"}
CLOCK = "CREATE TABLE clock (id int PRIMARY KEY, at float8)"


class Subscriber(msgspec.Struct, frozen=True):
    """One side.  workers: returns the processes that copy into a database."""

    name: str
    server: PostgresServer | ProcessCluster
    workers: Callable[[psycopg.Connection], list[int]]


def make_source(postgres: PostgresServer, name: str, scale: int) -> str:
    """Create and fill a database with a publication."""
    source = new_database(postgres, name)
    subprocess.run([postgres.programs / "pgbench", "-i", "-q", "-s", str(scale), source], capture_output=True, check=True)
    run(source, f"{CLOCK}; INSERT INTO clock VALUES (1, 0); CREATE PUBLICATION everything FOR ALL TABLES")
    run(source, "CHECKPOINT")
    return source


@contextlib.contextmanager
def subscribed(side: Subscriber, postgres: PostgresServer, source: str, name: str) -> Iterator[tuple[str, float, float]]:
    """Subscribe a new database, and yield its connection string, and the seconds and MiB of its first copy."""
    copy = new_database(side.server, name)
    subprocess.run([postgres.programs / "pgbench", "-i", "-I", "dtp", copy], capture_output=True, check=True)
    peaks = [0.0]
    with psycopg.connect(copy, autocommit=True) as connection:

        def is_copied() -> bool:
            for pid in side.workers(connection):
                with contextlib.suppress(OSError, ValueError):  # the worker has ended
                    peaks.append(peak_mib(pid))
            return connection.execute("SELECT bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel").fetchall() == [(True,)]

        connection.execute(CLOCK)
        for pid in side.workers(connection):
            reset_peak(pid)
        began = time.monotonic()
        connection.execute(f"CREATE SUBSCRIPTION {name} CONNECTION '{source}' PUBLICATION everything")
        wait_until(is_copied, "the first copy", pause_s=SAMPLE_S)
        yield copy, time.monotonic() - began, max(peaks)
        connection.execute(f"DROP SUBSCRIPTION {name}")


def measure_lag(postgres: PostgresServer, source: str, copy: str, seconds: float) -> tuple[float, list[float]]:
    """Return pgbench's rate, and samples of the lag.  These include up to SAMPLE_S between two stamps."""
    lags: list[float] = []
    command = [postgres.programs / "pgbench", "-n", "-c", "1", "-T", str(round(seconds)), source]
    with psycopg.connect(source, autocommit=True) as writer, psycopg.connect(copy, autocommit=True) as reader:
        writer.execute("UPDATE clock SET at = %s", [began := time.monotonic()])
        wait_until(lambda: reader.execute("SELECT at FROM clock").fetchall() == [(began,)], "the first stamp")
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as pgbench:
            while pgbench.poll() is None:
                writer.execute("UPDATE clock SET at = %s", [time.monotonic()])
                time.sleep(SAMPLE_S)
                [(stamp,)] = reader.execute("SELECT at FROM clock").fetchall()
                lags.append(time.monotonic() - stamp)
            said = pgbench.communicate()[0]
    rate = re.search(r"tps = ([\d.]+)", said)
    assert rate is not None, said
    return float(rate[1]), lags


@click.command()
@click.option("--scales", type=click.IntRange(min=1), nargs=2, default=SCALES, show_default=True, help="Sizes of the copies, as pgbench's.")
@click.option("--seconds", type=click.FloatRange(min=1), default=SECONDS, show_default=True, help="Of pgbench, for each subscriber.")
def main(scales: tuple[int, int], seconds: float) -> None:
    """Measure the first copy and the lag of a subscription."""
    end_servers_on_sigterm()
    before, begun = read_machine(), time.monotonic()
    figures, missed, peaks = [], [], []
    with contextlib.ExitStack() as exits:
        cluster = ProcessCluster(Path(exits.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-subscriptions-"))), nodes=3)
        exits.callback(cluster.kill)
        postgres, peer = (exits.enter_context(PostgresServer(settings=SETTINGS)) for _ in range(2))
        cluster.wait_replicated(3)
        workers = "SELECT pid FROM pg_stat_subscription WHERE relid IS NOT NULL"
        sides = (
            Subscriber("postgres", peer, lambda connection: [pid for (pid,) in connection.execute(workers)]),
            Subscriber("dsdb", cluster, lambda _: [node.pid for node in cluster.nodes]),
        )
        source, results = make_source(postgres, "followed", 1), []
        for side in sides:
            with subscribed(side, postgres, source, "followed") as (copy, _, _):
                rate, lags = measure_lag(postgres, source, copy, seconds)
            results.append(f"{max(lags):.2f} s at {rate:,.0f} transactions/s")
            click.echo(f"{side.name}: the lag is {statistics.median(lags):.2f} s in the median, and at most {results[-1]}")
        figures.append(("subscription, greatest lag under pgbench", results[1], f"postgres {results[0]}; goal {LAG_S_MAX:g} s"))
        missed += ["lag"] if max(lags) > LAG_S_MAX else []
        for number, scale in enumerate(scales):
            source, copies = make_source(postgres, f"copied{number}", scale), []
            for side in sides:
                with subscribed(side, postgres, source, f"copied{number}") as (_, took_s, peak):
                    copies.append((took_s, peak))
                click.echo(f"{side.name}: {scale * SCALE_ROWS:,} rows in {took_s:.1f} s, with a peak of {peak:.0f} MiB")
            ratio = took_s / copies[0][0]
            compared = f"{ratio:.2g}× the time of postgres ({copies[0][1]:.0f} MiB); goal {COPY_RATIO_MAX:g}×"
            figures.append((f"subscription, first copy of {scale * SCALE_ROWS:,} rows", f"{took_s:.1f} s, {peak:.0f} MiB", compared))
            missed += [f"time of the copy at scale {scale}"] if ratio > COPY_RATIO_MAX else []
            peaks.append(peak)
    missed += ["memory"] if peaks[1] > MEMORY_RATIO_MAX * peaks[0] else []
    click.echo(f"  {other_load(before, read_machine(), time.monotonic() - begun)}")
    if scales == SCALES and seconds >= SECONDS:
        for figure in figures:
            keep(*figure)
    click.echo(f"missed: {', '.join(missed)}" if missed else "All goals are met.")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
