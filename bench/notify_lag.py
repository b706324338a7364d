"""`python -m bench.notify_lag`: how long after its commit does a notification reach a listener on another node?

Each of three nodes has a listener and a notifier, which commits at a steady rate: a NOTIFY alone, or an INSERT with one.  The lag is the
time from the answer to the commit until a listener on another node has the notification; zero if that comes first.  PostgreSQL gets the
same clients.  Last, the nodes idle with and without listeners, and their processor time is compared.

Goal: 99 of 100 within LAG_P99_MS_MAX.  The exit code is 1 if it is missed, or if a notification is missing.
"""

import contextlib
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import click
import psycopg

from bench.machine import other_load, read_machine
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep
from dsdb.cli.processes import ProcessCluster

LAG_P99_MS_MAX = 50.0
KEPT_SECONDS_MIN = 20
PATIENCE_S = 10.0
IDLE_S = 10.0
STATEMENTS = {
    "NOTIFY": "SELECT pg_notify('news', %s)",
    "INSERT and NOTIFY": "INSERT INTO news VALUES (%s) RETURNING pg_notify('news', id)",
}


class Lags(NamedTuple):
    """Milliseconds for each notification: of its statement, and from the answer to each listener elsewhere."""

    statements: list[float]
    lags: list[float]
    missing: int

    @property
    def p99(self) -> float:
        """The lag that 99 of 100 stay below."""
        return statistics.quantiles(self.lags, n=100)[98]

    def __str__(self) -> str:
        lag = f"lag {statistics.median(self.lags):.1f} ms in the median, p99 {self.p99:.1f} ms, {max(self.lags):.1f} ms at most"
        return f"{lag}; statement {statistics.median(self.statements):.1f} ms; {len(self.statements):,} sent, {self.missing} missing"


def _notify(url: str, number: int, statement: str, count: int, pause_s: float) -> dict[str, tuple[float, float]]:
    """Return for each payload when its statement began and ended."""
    times = {}
    with psycopg.connect(url, autocommit=True) as connection:
        begun = time.monotonic()
        for turn in range(count):
            time.sleep(max(begun + turn * pause_s - time.monotonic(), 0))
            payload, sent = f"{number} {turn}", time.monotonic()
            connection.execute(statement, (payload,))
            times[payload] = (sent, time.monotonic())
    return times


def _hear(listener: Any, count: int, sending: Sequence[Future[Any]]) -> dict[str, float]:
    """Return for each payload when it arrived."""
    arrivals: dict[str, float] = {}
    is_last = False
    while len(arrivals) < count and not is_last:
        is_last = all(future.done() for future in sending)
        for notify in listener.notifies(timeout=PATIENCE_S, stop_after=count - len(arrivals)):
            arrivals[notify.payload] = time.monotonic()
    return arrivals


def _listeners(urls: Sequence[str], stack: contextlib.ExitStack) -> list[Any]:
    listeners = [stack.enter_context(psycopg.connect(url, autocommit=True)) for url in urls]
    for listener in listeners:
        listener.execute("LISTEN news")
    return listeners


def measure(urls: Sequence[str], statement: str, seconds: float, rate: float) -> Lags:
    """Run a notifier and a listener at each URL."""
    count = int(seconds * rate / len(urls))
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(2 * len(urls)) as pool:
        listeners = _listeners(urls, stack)
        listeners[0].execute("CREATE TABLE IF NOT EXISTS news (id TEXT PRIMARY KEY)")
        sending = [pool.submit(_notify, url, number, statement, count, seconds / count) for number, url in enumerate(urls)]
        hearing = [pool.submit(_hear, listener, count * len(urls), sending) for listener in listeners]
        sent, heard = [future.result() for future in sending], [future.result() for future in hearing]
    lags = [
        max(arrivals[payload] - answered, 0.0) * 1000
        for times, own in zip(sent, heard)
        for arrivals in heard
        for payload, (_, answered) in times.items()
        if arrivals is not own and payload in arrivals
    ]
    statements = [(answered - begun) * 1000 for times in sent for begun, answered in times.values()]
    return Lags(statements, lags, sum([count * len(urls) - len(arrivals) for arrivals in heard]))


def _idle_share(cluster: ProcessCluster) -> float:
    """Return the share of one core that all nodes take while they idle."""

    def seconds() -> float:
        tasks = [task for node in cluster.nodes for task in Path(f"/proc/{node.pid}/task").iterdir()]
        return sum([int((task / "schedstat").read_text().split()[0]) for task in tasks]) / 1e9

    before = seconds()
    time.sleep(IDLE_S)
    return (seconds() - before) / IDLE_S


def _of_postgres(directory: Path, seconds: float, rate: float) -> dict[str, Lags]:
    with contextlib.suppress(SideMissing), contextlib.closing(PostgresSide(directory, kv_rows=0, wide_rows=0)) as side:
        side.start()
        return {name: measure([side.address] * 3, statement, seconds, rate) for name, statement in STATEMENTS.items()}
    return {}


@click.command()
@click.option("--seconds", type=click.FloatRange(min=1), default=20.0, show_default=True, help="Of each run.")
@click.option("--rate", type=click.FloatRange(min=3), default=100.0, show_default=True, help="Notifications a second.")
def main(seconds: float, rate: float) -> None:
    """Measure the lag of notifications."""
    end_servers_on_sigterm()
    before, begun = read_machine(), time.monotonic()
    with tempfile.TemporaryDirectory(prefix="dsdb-notify-lag-") as scratch:
        Path(scratch).chmod(0o755)
        with ProcessCluster(Path(scratch) / "dsdb", nodes=3) as cluster, contextlib.ExitStack() as stack:
            cluster.wait_replicated(3)
            urls = [f"postgresql://root@{node.address}/defaultdb" for node in cluster.nodes]
            ours = {name: measure(urls, statement, seconds, rate) for name, statement in STATEMENTS.items()}
            alone = _idle_share(cluster)
            _listeners(urls, stack)
            click.echo(f"idle nodes: {alone:.1%} of a core, and {_idle_share(cluster):.1%} with a listener on each")
        theirs = _of_postgres(Path(scratch) / "postgres", seconds, rate)
    for name, lags in ours.items():
        click.echo(f"{name}\n  dsdb:       {lags}\n  PostgreSQL: {theirs.get(name, 'not installed')}")
        if seconds >= KEPT_SECONDS_MIN:
            compared = f"PostgreSQL {theirs[name].p99:.1f} ms; " if theirs else ""
            keep(f"{name} at {rate:,.0f}/s, p99 lag to another node", f"{lags.p99:.1f} ms", f"{compared}goal {LAG_P99_MS_MAX:g} ms")
    click.echo(other_load(before, read_machine(), time.monotonic() - begun))
    sys.exit(1 if any(lags.missing or lags.p99 > LAG_P99_MS_MAX for lags in ours.values()) else 0)


if __name__ == "__main__":
    main()
