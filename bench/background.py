"""`make background`: does long work delay small statements, and do they delay it?  Three nodes beside one PostgreSQL.

Clients read and update single rows at a steady pace, in one of several schemas (`bench.background_schemas`).  Latencies count from when a
statement was due.  Each disturbance (`bench.disturbances`) runs in PostgreSQL, on the idle cluster, and beside these clients.

Goals, in each run; the exit code is 1 if one is missed:
- The p99 during a disturbance, and during the clean-up that follows it, is within the goal of the schema.  No statement fails.
- Indexes, changes, COPY and pg_dump take at most POSTGRES_TIMES PostgreSQL's time or FREE_S, and at most IDLE_TIMES their idle time.
- With `--full`, the clients send as fast as they can.  They keep KEPT_RATE of their rate, and the disturbance ends.

Not here: the places that stall a node (`bench.stalls`); a node that joins (`bench.join`).
"""

import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import click
from msgspec.structs import replace

from bench.background_schemas import SCHEMAS, Schema
from bench.disturbances import Database, Disturbance, copy_text, schema
from bench.machine import precise_cpu_s
from bench.paced import PacedClients
from bench.sides.dsdb_cluster import DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

POSTGRES_TIMES, FREE_S, IDLE_TIMES = 5.0, 5.0, 1.5
RATE = 100.0
KEPT_RATE, FULL_CLIENTS = 0.8, 12
WARM_S, QUIET_S = 1.5, 8.0
"""How long the clients run before a measurement, and for the quiet p99."""
LOOK_S, CALM_CORES, SETTLE_S_MAX = 0.5, 0.15, 30.0
"""The nodes have settled when they use at most CALM_CORES for LOOK_S, besides what the clients cause."""


class Run(NamedTuple):
    """One disturbance beside the clients.  Times that were not measured are 0."""

    p99_ms: float
    worst_ms: float
    after_p99_ms: float
    loaded_s: float
    idle_s: float
    postgres_s: float
    processor_s: float
    """Of all nodes, with the clean-up, without what the clients cause."""
    failures: Sequence[str]

    def missed_goals(self, quiet_ms: float, *, has_time_goal: bool, p99_times: float = SCHEMAS["narrow"].p99_times) -> list[str]:
        """Return the goals that the run has missed."""
        goals = {
            "p99": self.p99_ms <= p99_times * quiet_ms,
            "p99 afterwards": self.after_p99_ms <= p99_times * quiet_ms,
            "PostgreSQL's time": not (has_time_goal and self.postgres_s) or self.loaded_s <= max(POSTGRES_TIMES * self.postgres_s, FREE_S),
            "idle time": not (has_time_goal and self.idle_s) or self.loaded_s <= IDLE_TIMES * self.idle_s,
        }
        return [goal for goal, is_reached in goals.items() if not is_reached] + [*self.failures[:1]]


class Server:
    """A database, whose large table is filled when a disturbance needs it."""

    def __init__(self, database: Database, tables: Schema, pids: Sequence[int] = ()) -> None:
        """pids: the processes whose background work `settle` awaits."""
        self.database, self.tables, self._pids, self._is_filled = database, tables, pids, False
        database.run(*schema())

    def processor_s(self) -> float:
        """Return the processor time of the processes so far."""
        return sum(map(precise_cpu_s, self._pids))

    def settle(self, busy_cores: float = 0.0) -> None:
        """Wait until the background work has ended.  busy_cores: the load that goes on."""
        deadline = time.monotonic() + SETTLE_S_MAX
        while self._pids and time.monotonic() < deadline:
            before = self.processor_s()
            time.sleep(LOOK_S)
            if (self.processor_s() - before) / LOOK_S <= 1.2 * busy_cores + CALM_CORES:
                return

    @contextmanager
    def prepared(self, disturbance: Disturbance | None = None) -> Iterator[None]:
        """Bring the database into the state in which a disturbance begins, and clean up after it."""
        if not self._is_filled:
            self.tables.fill(self.database)
        self.database.run(*(disturbance.before if disturbance else ()))
        self.settle()
        yield
        self.database.run(*(disturbance.after if disturbance else ()))
        self._is_filled = not (disturbance and disturbance.spoils_table)

    def time_alone(self, disturbance: Disturbance) -> float:
        """Return the seconds that a disturbance takes without other work."""
        with self.prepared(disturbance):
            begun = time.monotonic()
            disturbance.run(self.database)
            return time.monotonic() - begun


def measure_quiet(ours: Server, clients: PacedClients, rate: float) -> tuple[float, float]:
    """Return the clients' p99 without a disturbance, and the cores that the nodes use for them."""
    with ours.prepared():
        clients.run(2 * WARM_S, rate)
        before = ours.processor_s()
        return clients.run(QUIET_S, rate).latency_ms(0.99), (ours.processor_s() - before) / QUIET_S


def measure_loaded(ours: Server, clients: PacedClients, disturbance: Disturbance, rate: float, busy_cores: float) -> Run:
    """Run a disturbance beside the clients."""
    with ours.prepared(disturbance):
        clients.begin(rate)
        time.sleep(WARM_S)
        begun, before = time.monotonic(), ours.processor_s()
        disturbance.run(ours.database)
        ended = time.monotonic()
        ours.settle(busy_cores)
        used_s = ours.processor_s() - before - busy_cores * (time.monotonic() - begun)
        tally = clients.end()
    p99_ms, worst_ms = (tally.latency_ms(part, begun, ended) for part in (0.99, 1.0))
    failures = [each.what for each in tally.failures]
    # Statements that were due but never sent have no latency.
    if max((due for due, _ in tally.statements()), default=0.0) < ended:
        failures.append("the clients have not caught up")
    return Run(p99_ms, worst_ms, tally.latency_ms(0.99, ended), ended - begun, 0.0, 0.0, used_s, failures)


def measure_full(ours: Server, clients: PacedClients, name: str) -> bool:
    """Run a disturbance beside clients that fill the nodes, and print a line.  Return whether they kept their rate."""
    with ours.prepared(disturbance := ours.tables.disturbances[name]):
        clients.begin()
        time.sleep(WARM_S + QUIET_S / 2)
        begun = time.monotonic()
        disturbance.run(ours.database)
        ended = time.monotonic()
        tally = clients.end()
    alone, beside = (
        sum(since <= due < until for due, _ in tally.statements()) / (until - since)
        for since, until in ((begun - QUIET_S / 2, begun), (begun, ended))
    )
    is_reached = beside >= KEPT_RATE * alone and not tally.failures
    missed = "" if is_reached else f"  missed: {tally.failures[0].what if tally.failures else 'rate'}"
    click.echo(f"{name:14}{alone:6.0f}/s alone,{beside:6.0f}/s ({beside / alone:4.0%}) beside a job of {ended - begun:.1f} s{missed}")
    return is_reached


def report(tables: Schema, name: str, runs: Sequence[Run], quiet_ms: float, *, is_kept: bool) -> bool:
    """Print a line for each run, and keep the worst as a figure.  Return whether all goals were reached."""
    disturbance, is_reached = tables.disturbances[name], True
    for run in runs:
        missed = run.missed_goals(quiet_ms, has_time_goal=disturbance.has_time_goal, p99_times=tables.p99_times)
        latencies = f"{run.p99_ms:8.1f}{run.p99_ms / quiet_ms:7.1f}×{run.worst_ms:8.0f}{run.after_p99_ms:8.1f}"
        times = "".join(f"{each:9.2f}" if each else f"{'-':>9}" for each in (run.loaded_s, run.idle_s, run.postgres_s, run.processor_s))
        click.echo(f"{name:14}{latencies}{times}  {'missed: ' if missed else ''}{', '.join(missed)}")
        is_reached &= not missed
    if is_kept:
        run = max(runs, key=lambda each: each.p99_ms)
        postgres = f", postgres {run.postgres_s:.1f} s" if run.postgres_s else ""
        compared = f"{run.p99_ms / quiet_ms:.1f}× the quiet p99; takes {run.loaded_s:.1f} s, idle {run.idle_s:.1f} s{postgres}"
        keep(f"p99 beside {disturbance.title}{tables.label}", f"{run.p99_ms:.0f} ms", compared)
    return is_reached


@click.command()
@click.option("--schema", "kind", type=click.Choice(list(SCHEMAS)), default="narrow", show_default=True)
@click.option("--rows", type=click.IntRange(min=1_000), help="Default: a million, or 100,000 wide ones.")
@click.option("--rate", type=click.FloatRange(min=20), default=RATE, show_default=True, help="Small statements a second.")
@click.option("--only", multiple=True, help="Only this disturbance; may be repeated.")
@click.option("--runs", type=click.IntRange(min=1), default=1, show_default=True, help="Runs of each disturbance.")
@click.option("--same-table", is_flag=True, help="The clients update the large table, in rows that no disturbance changes.")
@click.option("--full", is_flag=True, help="The clients fill the nodes.  Measure their rate instead of latencies.")
@click.option("--no-idle", is_flag=True, help="Leave out the run on the idle cluster.")
@click.option("--no-postgres", is_flag=True, help="Leave out PostgreSQL.")
@click.option("--commit", metavar="COMMIT", help="Measure the nodes of another commit.")
def main(
    kind: str,
    rows: int | None,
    rate: float,
    only: Sequence[str],
    runs: int,
    same_table: bool,
    full: bool,
    no_idle: bool,
    no_postgres: bool,
    commit: str | None,
) -> None:
    """Measure small statements beside each disturbance.  A run with the default load and all disturbances keeps its figures."""
    end_servers_on_sigterm()
    no_postgres |= full
    tables = SCHEMAS[kind]
    if not set(only) <= set(tables.disturbances):
        raise click.UsageError(f"the disturbances of this schema are {', '.join(tables.disturbances)}")
    if same_table and kind != "narrow":
        raise click.UsageError("--same-table needs the narrow schema")
    rows = rows or tables.rows
    is_kept = (rows, rate) == (tables.rows, RATE) and not (only or same_table or no_idle or no_postgres or commit)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
        directory.chmod(0o755)  # PostgreSQL runs as another user
        cluster, peer = DsdbSide(directory, kv_rows=0, wide_rows=0, commit=commit), PostgresSide(directory, kv_rows=0, wide_rows=0)
        sides: list[DsdbSide | PostgresSide] = [cluster] if no_postgres else [peer, cluster]
        for side in sides:
            stack.callback(side.close)
            try:
                side.start()
            except SideMissing as error:
                raise click.ClickException(str(error)) from error
        ours = Server(Database(f"postgresql://root@{cluster.nodes[0].address}/defaultdb", rows, directory), tables, cluster.servers())
        theirs = None if no_postgres else Server(Database(peer.address, rows, directory), tables)
        mix = replace(tables.mix(rows), updated=None) if same_table else tables.mix(rows)
        clients = stack.enter_context(PacedClients([node.address for node in cluster.nodes], FULL_CLIENTS if full else tables.clients, mix))
        if full:
            reached = [measure_full(ours, clients, name) for name in only or tables.disturbances for _ in range(runs)]
            sys.exit(0 if all(reached) else 1)
        quiet_ms, busy_cores = measure_quiet(ours, clients, rate)
        click.echo(f"quiet: p99 {quiet_ms:.1f} ms; the nodes use {busy_cores:.2f} cores")
        click.echo(f"{'':14}  p99, ms  quiet   worst   after   job, s     idle postgres processor")
        is_reached = True
        for name in only or tables.disturbances:
            disturbance = tables.disturbances[name]
            if name == "copy-in":
                copy_text(rows)  # making the text is not measured
            found = []
            for _ in range(runs):
                postgres_s = theirs.time_alone(disturbance) if theirs and disturbance.is_in_postgres else 0.0
                # The idle run comes last, so that the clients meet the nodes' empty caches.
                run = measure_loaded(ours, clients, disturbance, rate, busy_cores)
                found.append(run._replace(idle_s=0.0 if no_idle else ours.time_alone(disturbance), postgres_s=postgres_s))
            is_reached &= report(tables, name, found, quiet_ms, is_kept=is_kept)
    sys.exit(0 if is_reached else 1)


if __name__ == "__main__":
    main()
