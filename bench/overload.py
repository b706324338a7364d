"""`python -m bench.overload`: 900 connections offer several times what a database can bear, time out after 2 s, and retry at once.

    a new database ─▶ 24 clients without pauses: the capacity ─▶ half of it ─▶ 3 times ─▶ half      and the same with 10 times

Goals: 0.7 and 0.5 of the capacity commit in time, no lease is lost, and from 5 s after the load has fallen, new requests commit at their
first attempt, but for conflicts.  Clients that never give up get no error.  The exit code is 1 if dsdb misses one.
"""

import itertools
import math
import random
import resource
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import click

from bench.contention import CONFLICT
from bench.everyday import tools
from bench.impatient_clients import COMMITTED, WAYS, Attempt, Clients
from bench.sides.dsdb_cluster import DsdbSide, read_metrics
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

CONNECTIONS, FEW_CONNECTIONS, ROWS = 900, 24, 50_000
TIMEOUT_S, SECONDS, CAPACITY_S, RECOVERY_S, CALM_S = 2.0, 30, 6.0, 5.0, 2.0
GOALS = {3: 0.7, 10: 0.5}
"""Offered load → commits in time, both in capacities."""
RECOVERED = 0.99
SETUP = (
    "CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL)",
    "CREATE TABLE transfers (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), source int, target int)",
    "CREATE TABLE documents (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), body text)",
    f"INSERT INTO accounts SELECT n, 0 FROM generate_series(0, {ROWS}) n",
    "ANALYZE accounts",
)


def transfer(*, is_hot: bool = False) -> list[str]:
    """Return the statements of a transfer.  is_hot: all go to one account."""
    source, target = sorted(random.sample(range(ROWS), 2))
    return [
        "BEGIN",
        f"SELECT balance FROM accounts WHERE id = {source}",
        f"UPDATE accounts SET balance = balance - 1 WHERE id = {source}",
        f"UPDATE accounts SET balance = balance + 1 WHERE id = {ROWS if is_hot else target}",
        f"INSERT INTO transfers (source, target) VALUES ({source}, {target})",
        "COMMIT",
    ]


def order() -> list[str]:
    """Return the statements of a transaction that reads and updates ten rows, one by one."""
    forms = ("SELECT balance FROM accounts WHERE id = {}", "UPDATE accounts SET balance = balance + 1 WHERE id = {}")
    return ["BEGIN", *[form.format(row) for row in sorted(random.sample(range(ROWS), 10)) for form in forms], "COMMIT"]


LOADS: dict[str, Callable[[], list[str]]] = {
    "orders": order,
    "transfers": transfer,
    "hot-row": partial(transfer, is_hot=True),
    "reports": lambda: [f"SELECT count(DISTINCT md5((id + {random.randrange(ROWS)})::text)) FROM accounts"],
    "documents": lambda: [f"INSERT INTO documents (body) VALUES (repeat(md5('{random.random()}'), 4000)) RETURNING body"],
    "exports": lambda: [f"SELECT id, repeat(md5(id::text), 8) FROM accounts WHERE id % 10 = {random.randrange(10)}"],
}


class Plan(NamedTuple):
    """The options of a run."""

    loads: Sequence[str] = ("orders",)
    gives_up: str = WAYS[0]
    times: Sequence[int] = tuple(GOALS)
    seconds: int = SECONDS
    connections: int = CONNECTIONS
    nodes: int = 3


class Outcome(NamedTuple):
    """One overload.  share: commits in time, in capacities; recovered: share of the later requests that commit at once."""

    share: float
    recovered: float
    leases_lost: int
    failures: int


def in_time(attempts: Sequence[Attempt], timeout_s: float) -> list[Attempt]:
    """Return the attempts that committed before their timeout."""
    return [each for each in attempts if each.outcome == COMMITTED and each.ended - each.began <= timeout_s]


def _median_ms(attempts: Sequence[Attempt]) -> str:
    return f"{1000 * statistics.median([each.ended - each.began for each in attempts] or [math.nan]):.0f} ms"


def measure(urls: Sequence[str], load: str, times: int, plan: Plan, leases_lost: Callable[[], int]) -> Outcome:
    """Offer a database so many times its capacity, and print what happens."""
    with closing(Clients(urls, FEW_CONNECTIONS, LOADS[load], "never", TIMEOUT_S)) as few:
        few.offer(math.inf, CALM_S)
        capacity = max(len(in_time(few.offer(math.inf, CAPACITY_S), math.inf)), 1) / CAPACITY_S
    timeout_s = math.inf if plan.gives_up in ("never", "statement_timeout") else TIMEOUT_S
    with closing(Clients(urls, plan.connections, LOADS[load], plan.gives_up, TIMEOUT_S)) as clients:
        clients.connect()
        click.echo(f"  {load}: capacity {capacity:.0f}/s; at half of it {_median_ms(clients.offer(capacity / 2, CALM_S))}")
        lost = leases_lost()
        seconds = [clients.offer(times * capacity, 1) for _ in range(plan.seconds)]
        good = [each for second in seconds for each in in_time(second, timeout_s)]
        failures = Counter(each.outcome for second in seconds for each in second if each.outcome not in (COMMITTED, CONFLICT))
        clients.offer(capacity / 2, RECOVERY_S)
        calm_at = time.monotonic()
        # A request that hangs must have the time to fail.
        calm = [each for each in clients.offer(capacity / 2, 1 + TIMEOUT_S) if each.is_first and each.began >= calm_at]
        calm = [each for each in calm if each.outcome != CONFLICT]
        share, recovered = len(good) / plan.seconds / capacity, len(in_time(calm, timeout_s)) / max(len(calm), 1)
        outcome = Outcome(share, recovered, leases_lost() - lost, failures.total())
    click.echo(f"  {times} times: {share:.2f} in time, {_median_ms(good)}; {dict(failures)}; {outcome.leases_lost} leases lost")
    click.echo(f"    each second: {' '.join(str(len(in_time(second, timeout_s))) for second in seconds)}")
    click.echo(f"    {RECOVERY_S:.0f} s later: {recovered:.1%} of {len(calm)} new requests commit at once, {_median_ms(calm)}")
    return outcome


@contextmanager
def new_database(name: str, nodes: int) -> Iterator[tuple[list[str], Callable[[], int]]]:
    """Start a database, and yield its addresses and a function that counts its lost leases."""
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as folder:
        (directory := Path(folder)).chmod(0o755)  # PostgreSQL runs as another user
        if name == "postgres":
            with closing(PostgresSide(directory, kv_rows=0, wide_rows=0)) as postgres:
                postgres.options = ("-c", "max_connections=1000")
                postgres.start()
                yield [postgres.address], lambda: 0
            return
        with closing(DsdbSide(directory, kv_rows=0, wide_rows=0, http=True, commit=None if name == "dsdb" else name, nodes=nodes)) as side:
            side.start()
            urls = [f"postgresql://root@{node.address}/defaultdb" for node in side.nodes]
            yield urls, lambda: int(sum(read_metrics(node)["dsdb_store_leases_lost_total"] for node in side.nodes))


def run_side(name: str, plan: Plan) -> dict[tuple[str, int], Outcome]:
    """Measure each load and factor.  name: dsdb, postgres, or a commit.  Raises SideMissing, ToolError.

    Each gets a new database, because a database may not have recovered from the overload before.
    """
    click.echo(name)
    found = {}
    for load, times in itertools.product(plan.loads, plan.times):
        with new_database(name, plan.nodes) as (urls, leases_lost):
            tools.execute(urls[0], SETUP)
            found[load, times] = measure(urls, load, times, plan, leases_lost)
    return found


def is_missed(times: int, outcome: Outcome, gives_up: str) -> bool:
    """Tell whether an outcome misses a goal."""
    has_failed = outcome.failures > 0 if gives_up == "never" else outcome.recovered < RECOVERED
    return has_failed or outcome.share < GOALS.get(times, 0) or outcome.leases_lost > 0


@click.command(context_settings={"show_default": True})
@click.option("--side", "sides", multiple=True, default=("dsdb", "postgres"), help="dsdb, postgres, or a commit.")
@click.option("--load", "loads", type=click.Choice(tuple(LOADS)), multiple=True, default=Plan().loads)
@click.option("--gives-up", type=click.Choice(WAYS), default=WAYS[0], help="What a client does after 2 s.")
@click.option("--times", type=click.IntRange(min=1), multiple=True, default=tuple(GOALS), help="Offered load, in capacities.")
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, help="Length of an overload.")
@click.option("--connections", type=click.IntRange(min=1), default=CONNECTIONS)
@click.option("--nodes", type=click.IntRange(min=1), default=Plan().nodes)
def main(sides: Sequence[str], **options: Any) -> None:
    """Measure how much commits in time under an overload."""
    plan = Plan(**options)
    end_servers_on_sigterm()
    files, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(files, min(4 * plan.connections, files_max)), files_max))
    try:
        found = {name: run_side(name, plan) for name in sides}
    except (SideMissing, tools.ToolError) as error:
        raise click.ClickException(str(error)) from error
    ours = [(load, times, outcome) for (load, times), outcome in found.pop("dsdb", {}).items()]
    for load, times, outcome in ours if plan == Plan() and "postgres" in found else ():
        name = f"{plan.connections} connections offer {times} times the capacity"
        keep(name, f"{outcome.share:.2f} of the capacity commits in time", f"{found['postgres'][load, times].share:.2f} with PostgreSQL")
    if missed := [f"{load} at {times} times" for load, times, outcome in ours if is_missed(times, outcome, plan.gives_up)]:
        raise click.ClickException(f"a goal is missed: {', '.join(missed)}")


if __name__ == "__main__":
    main()
