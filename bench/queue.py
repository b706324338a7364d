"""Does a queue table stay fast while its history grows?  `python -m bench.queue [--minutes 10] [--workers 8] [--only dsdb|postgres]`.

Three nodes with psycopg workers on all of them, then PostgreSQL.  Each worker repeats:

    add a job ─▶ BEGIN ▸ take the oldest free job (FOR UPDATE SKIP LOCKED) ▸ delete it ▸ count it in the worker's row ▸ COMMIT

Before that, a probe inserts 100,000 rows, deletes all but ten, and times reads of that table beside one that always had ten.

Goals: no job is done twice or lost, and dsdb's last minute has RATIO_MIN of the first one's rate.  The exit code is 1 if one is missed.
"""

import shutil
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import click
import msgspec
import psycopg

from bench.machine import other_load, read_machine
from bench.sides.dsdb_cluster import DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

RATIO_MIN = 0.8
MINUTE_S = 60.0
BACKLOG = 50
"""Jobs that wait at any time."""
PROBE_ROWS, PROBE_LIVE, PROBE_PART, PROBE_READS = 100_000, 10, 10_000, 21
TAKE = "SELECT id FROM jobs WHERE state = 'ready' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
PROBES = (
    "SELECT id FROM {} ORDER BY id LIMIT 1",
    "SELECT id FROM {} WHERE state = 'ready' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
    "SELECT id FROM {} WHERE id < 99000 ORDER BY id DESC LIMIT 1",
    "SELECT count(*) FROM {}",
)

Connection = psycopg.Connection[tuple[Any, ...]]


class Work(msgspec.Struct):
    """The acknowledged work of one worker."""

    added: list[int] = []
    done: list[int] = []
    done_s: list[float] = []
    """When each job was done, from the start."""
    conflicts: int = 0


def create_queue(connection: Connection, table: str) -> None:
    """Create a table of jobs, with a partial index of those that are ready."""
    connection.execute(f"CREATE TABLE {table} (id bigserial PRIMARY KEY, state text NOT NULL DEFAULT 'ready', payload text)")
    connection.execute(f"CREATE INDEX ON {table} (id) WHERE state = 'ready'")


def probe(connection: Connection) -> float:
    """Print the times of reads with and without a history.  Return the median of the first query with a history, in milliseconds."""
    insert = "INSERT INTO {} (id, payload) SELECT n, 'job' FROM generate_series({}, {}) AS n"
    for table in ("fresh", "used"):
        create_queue(connection, table)
    connection.execute(insert.format("fresh", PROBE_ROWS + 1, PROBE_ROWS + PROBE_LIVE))
    for first in range(1, PROBE_ROWS, PROBE_PART):
        connection.execute(insert.format("used", first, first + PROBE_PART - 1))
    connection.execute(insert.format("used", PROBE_ROWS + 1, PROBE_ROWS + PROBE_LIVE))
    for first in range(1, PROBE_ROWS, PROBE_PART):
        connection.execute(f"DELETE FROM used WHERE id >= {first} AND id < {first + PROBE_PART}")
    medians = []
    for query in PROBES:
        fresh, used = ([_timed_ms(connection, query.format(table)) for _ in range(PROBE_READS)] for table in ("fresh", "used"))
        medians.append(statistics.median(used))
        times = f"{medians[-1]:5.1f} ms (first read {used[0]:5.1f}, without history {statistics.median(fresh):4.1f})"
        click.echo(f"  {times}  {query.format('t')}")
    connection.execute("DROP TABLE fresh, used")
    return medians[0]


def _timed_ms(connection: Connection, query: str) -> float:
    begun = time.perf_counter()
    connection.execute(query).fetchall()
    return (time.perf_counter() - begun) * 1000


def work(url: str, worker: int, begun: float, seconds: float) -> Work:
    """Add and do jobs until the time is over.  Any error but a conflict ends the benchmark."""
    found = Work()
    with psycopg.connect(url, autocommit=True) as connection:
        while time.monotonic() < begun + seconds:
            try:
                if len(found.added) <= len(found.done):
                    found.added += [job for (job,) in connection.execute("INSERT INTO jobs (payload) VALUES ('job') RETURNING id")]
                with connection.transaction():
                    taken = [job for (job,) in connection.execute(TAKE)]
                    for job in taken:
                        connection.execute("DELETE FROM jobs WHERE id = %s", [job])
                        connection.execute("UPDATE workers SET done = done + 1 WHERE id = %s", [worker])
            except psycopg.errors.SerializationFailure:
                found.conflicts += 1
                continue
            found.done += taken
            found.done_s += [time.monotonic() - begun] * len(taken)
    return found


def faults_of(added: Sequence[int], done: Sequence[int], waiting: Sequence[int], counted: int) -> list[str]:
    """Compare the jobs that were added with those that are done or still wait, and with the workers' counters."""
    seen = Counter([*done, *waiting])
    counts = {
        "jobs were done twice, or are done and still wait": sum(count > 1 for count in seen.values()),
        "jobs were lost": len(set(added) - set(seen)),
        "jobs were never added": len(set(seen) - set(added)),
        "ids were given twice": len(added) - len(set(added)),
        "jobs are counted wrongly": abs(counted - len(done)),
    }
    return [f"{count} {what}" for what, count in counts.items() if count]


def run_queue(urls: Sequence[str], workers: int, minutes: int) -> tuple[list[float], list[str]]:
    """Run the workers.  Return the jobs a second of each minute, and the faults."""
    with psycopg.connect(urls[0], autocommit=True) as connection:
        create_queue(connection, "jobs")
        connection.execute("CREATE TABLE workers (id int PRIMARY KEY, done bigint NOT NULL)")
        connection.execute(f"INSERT INTO workers SELECT n, 0 FROM generate_series(0, {workers - 1}) AS n")
        backlog = f"INSERT INTO jobs (payload) SELECT 'job' FROM generate_series(1, {BACKLOG}) RETURNING id"
        added = [job for (job,) in connection.execute(backlog)]
        before, begun = read_machine(), time.monotonic()
        with ThreadPoolExecutor(workers) as pool:
            works = list(pool.map(lambda worker: work(urls[worker % len(urls)], worker, begun, minutes * MINUTE_S), range(workers)))
        other = other_load(before, read_machine(), time.monotonic() - begun)
        waiting = [job for (job,) in connection.execute("SELECT id FROM jobs")]
        counted = sum(count for (count,) in connection.execute("SELECT done FROM workers"))
    done = [job for each in works for job in each.done]
    faults = faults_of(added + [job for each in works for job in each.added], done, waiting, counted)
    by_minute = Counter(int(done_s // MINUTE_S) for each in works for done_s in each.done_s)
    rates = [by_minute[minute] / MINUTE_S for minute in range(minutes)]
    click.echo("  jobs a second, by minute: " + ", ".join(f"{rate:,.0f}" for rate in rates))
    conflicts = sum(each.conflicts for each in works)
    click.echo(f"  {len(done):,} jobs, {conflicts:,} conflicts; {'; '.join(faults) or 'none twice, none lost'}\n  {other}")
    return rates, faults


def measure(side: DsdbSide | PostgresSide, workers: int, minutes: int) -> tuple[float, list[float], list[str]]:
    """Start a side, and return the time of the probe, the rates and the faults."""
    click.echo(side.name)
    with closing(side):
        side.start()
        urls = [side.address] if isinstance(side, PostgresSide) else [f"postgresql://root@{node.address}/defaultdb" for node in side.nodes]
        with psycopg.connect(urls[0], autocommit=True) as connection:
            probe_ms = probe(connection)
        return probe_ms, *run_queue(urls, workers, minutes)


@click.command()
@click.option("--minutes", type=click.IntRange(min=1), default=10, show_default=True, help="Length of each side's run.")
@click.option("--workers", type=click.IntRange(min=1, max=BACKLOG), default=8, show_default=True)
@click.option("--only", type=click.Choice(("dsdb", "postgres")), default=None, help="Run one side.")
@click.option(
    "--directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=Path(tempfile.gettempdir()), show_default=True
)
def main(minutes: int, workers: int, only: str | None, directory: Path) -> None:
    """Measure a queue table over time."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-queue-", dir=directory.resolve()))
    scratch.chmod(0o755)  # PostgreSQL may run as another user
    sides = [kind(scratch, kv_rows=0, wide_rows=0) for kind in (DsdbSide, PostgresSide)]
    try:
        found = {side.name: measure(side, workers, minutes) for side in sides if only in (None, side.name)}
    except (RuntimeError, TimeoutError, SideMissing, psycopg.Error) as error:
        raise click.ClickException(str(error)) from error
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    missed = [f"{name}: {fault}" for name, (_, _, faults) in found.items() for fault in faults]
    ratios = {name: rates[-1] / rates[0] if rates[0] else 0.0 for name, (_, rates, _) in found.items()}
    click.echo("last minute / first minute: " + ", ".join(f"{name} {ratio:.2f}" for name, ratio in ratios.items()))
    if ratios.get("dsdb", 1.0) < RATIO_MIN:
        missed.append(f"the last minute has less than {RATIO_MIN} of the first one's rate")
    if (minutes, workers) == (10, 8) and "dsdb" in found and not missed:
        rates = {name: f"{rates[0]:,.0f}/s, then {rates[-1]:,.0f}/s" for name, (_, rates, _) in found.items()}
        probes = {name: f"{probe_ms:.1f} ms" for name, (probe_ms, _, _) in found.items()}
        for what, values in ("queue of 8 workers, first and tenth minute", rates), ("first of 10 rows after 100,000 were deleted", probes):
            keep(what, values["dsdb"], f"postgres {values['postgres']}" if "postgres" in values else "")
    for what in missed:
        click.echo(f"missed: {what}")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
