"""`make failover`: how long do writes pause when a node dies, and when are all replicas back?

Clients whose connections name all hosts insert rows at a steady pace and read back their own.  In each round a node gets SIGKILL and never
returns: by turns the oracle's node (the leaseholder of the system range) and the node that leads most other ranges.  When every range has
three replicas again, `ALTER NODE … SET STATE decommissioning` removes the dead node from the list, and a new one joins.

    pause      the slowest statement of the fail-over, or the longest time without an acknowledged write if that is longer
    failed     statements that failed; only those begun within PAUSE_S_MAX of the kill are part of the fail-over
    healed     time from the kill until every range has three replicas on living nodes; includes `--dead-after`

Goals: no pause is over PAUSE_S_MAX; no statement fails outside the fail-over; every round heals;
no acknowledged row is lost.  The exit code is 1 if a goal is missed.
"""

import shutil
import statistics
import sys
import tempfile
import time
from pathlib import Path

import click
import msgspec

import dsdb
from bench.machine import other_load, read_machine
from bench.paced import Mix, PacedClients, Tally, spread
from bench.sides.dsdb_cluster import SYSTEM_RANGE, read_leaseholders
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import NodeProcess, ProcessCluster

PAUSE_S_MAX = 1.0
SETTLE_S = 1.5
"""Load before the kill."""
AFTER_S = 1.0
"""Load after all replicas are back."""
PATIENCE_S = 120.0
POLL_S = 0.2
REPLICAS = 3
TABLE = "healed"
KEPT_KILLS_MIN = 10
"""Figures of fewer kills do not go into the table."""


class Round(msgspec.Struct, frozen=True, kw_only=True):
    """Effects of one kill.  All times count from it."""

    pause_s: float
    within: int
    """Failed statements that were begun within PAUSE_S_MAX."""
    last_s: float
    """When the last of them ended."""
    outside: list[str]
    """All other failed statements."""
    healed_s: float


def replicas(cluster: ProcessCluster) -> dict[int, set[int]]:
    """Return range → nodes that have a replica."""
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        rows = connection.execute("SELECT range_id, replicas FROM system.ranges").fetchall()
    return {row[0]: {int(text) for text in str(row[1]).strip("{}").split(",")} for row in rows}


def wait_replicas(cluster: ProcessCluster, *, on_all: bool = False) -> None:
    """Wait until every range has three replicas on living nodes; on_all: and every node has some.  Raises TimeoutError."""
    running = {node.node_id for node in cluster.nodes}
    until = time.monotonic() + PATIENCE_S
    while True:
        try:
            found = replicas(cluster)
        except dsdb.Error as error:
            found = {}
            click.echo(f"    cannot read the ranges: {error}")
        is_whole = bool(found) and all(len(nodes) == REPLICAS and nodes <= running for nodes in found.values())
        if is_whole and (not on_all or set().union(*found.values()) == running):
            return
        if time.monotonic() > until:
            raise TimeoutError(f"after {PATIENCE_S:.0f} s the ranges have replicas on {found}, nodes {sorted(running)} run")
        time.sleep(POLL_S)


def choose_victim(cluster: ProcessCluster, number: int) -> tuple[str, NodeProcess]:
    """Choose the node to kill in a round.  Raises TimeoutError if a range has no leaseholder."""
    until = time.monotonic() + PATIENCE_S
    nodes = {node.node_id: node for node in cluster.nodes}
    while time.monotonic() < until:
        with dsdb.connect(cluster.url, autocommit=True) as connection:
            leaseholders = read_leaseholders(connection)
        if set(leaseholders.values()) <= set(nodes):
            if number % 2 == 0:
                return "the oracle's node", nodes[leaseholders[SYSTEM_RANGE]]
            led = list(leaseholders.values())
            return "a leaseholder", nodes[max(sorted(nodes), key=led.count)]
        time.sleep(POLL_S)
    raise TimeoutError("a range stays without a leaseholder")


def judge(tally: Tally, killed: float, healed_s: float) -> Round:
    """Compute the effects of a kill from what the clients did.  Raises TimeoutError if no write followed."""
    moments = sorted(at for at in tally.moments() if at >= killed)
    if not moments:
        raise TimeoutError("no write after the kill")
    within = [failure for failure in tally.failures if failure.ended - killed >= 0 and failure.begun - killed <= PAUSE_S_MAX]
    outside = [failure for failure in tally.failures if failure not in within]
    waits = [took_s for sent, took_s in tally.slowest() if killed - took_s <= sent <= killed + PAUSE_S_MAX]
    return Round(
        pause_s=max(waits + [later - earlier for earlier, later in zip([killed, *moments], moments)]),
        within=len(within),
        last_s=max((failure.ended - killed for failure in within), default=0.0),
        outside=[f"begun {failure.begun - killed:.2f} s, ended {failure.ended - killed:.2f} s: {failure.what}" for failure in outside],
        healed_s=healed_s,
    )


def run_round(cluster: ProcessCluster, directory: Path, number: int, clients: int, rate: float, expected: list[int]) -> Round:
    """Kill a node for good, and replace it.  Raises TimeoutError."""
    what, victim = choose_victim(cluster, number)
    dead = victim.node_id
    with PacedClients([node.address for node in cluster.nodes], clients, Mix(table=TABLE, write_part=0.5, inserts=True)) as pool:
        pool.begin(rate)
        time.sleep(SETTLE_S)
        killed = time.monotonic()
        victim.kill()
        cluster.nodes.remove(victim)
        time.sleep(PAUSE_S_MAX)
        wait_replicas(cluster)
        healed_s = time.monotonic() - killed
        time.sleep(AFTER_S)
        tally = pool.end()
    expected += tally.keys()
    found = judge(tally, killed, healed_s)
    click.echo(
        f"  {number + 1}: {what}, node {dead}: a pause of {found.pause_s:.2f} s, {found.within} statements failed until "
        f"{found.last_s:.2f} s, {len(found.outside)} others; healed after {healed_s:.1f} s"
    )
    click.echo("      slowest answers: " + ", ".join(f"{took:.2f} s, sent at {at - killed:.2f} s" for at, took in tally.slowest()[:3]))
    for text in found.outside[:5]:
        click.echo(f"      {text}")
    shutil.rmtree(victim.store, ignore_errors=True)
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute(f"ALTER NODE {dead} SET STATE decommissioning")
    fresh = NodeProcess(directory / f"fresh{number}", join=[node.address for node in cluster.nodes])
    cluster.nodes.append(fresh)
    # Do not wait for replicas on this node: the coordinator delays those that would make a range's quorum depend on new nodes.
    fresh.start()
    return found


@click.command()
@click.option("--kills", type=click.IntRange(min=1), default=20, show_default=True)
@click.option("--nodes", type=click.IntRange(min=4), default=4, show_default=True, help="At least 4, so that replicas can be replaced.")
@click.option("--ranges", type=click.IntRange(min=1), default=12, show_default=True)
@click.option("--rows", type=click.IntRange(min=0), default=20_000, show_default=True, help="Rows of 1,000 bytes at the start.")
@click.option("--clients", type=click.IntRange(min=1), default=8, show_default=True)
@click.option("--rate", type=click.FloatRange(min=1), default=200.0, show_default=True, help="Statements a second, half of them writes.")
@click.option("--dead-after", type=click.FloatRange(min=2), default=3.0, show_default=True, help="The cluster setting, in seconds.")
@click.option(
    "--directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=Path(tempfile.gettempdir()), show_default=True
)
def main(kills: int, nodes: int, ranges: int, rows: int, clients: int, rate: float, dead_after: float, directory: Path) -> None:
    """Measure how clients notice nodes that die for good."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-failover-", dir=directory.resolve()))
    found: list[Round] = []
    expected: list[int] = []
    before, begun = read_machine(), time.monotonic()
    try:
        with ProcessCluster(scratch, nodes=nodes) as cluster:
            make_table(cluster, ranges, rows, dead_after)
            for number in range(kills):
                found.append(run_round(cluster, scratch, number, clients, rate, expected))
            lost = count_missing(cluster, expected, rows)
    except (RuntimeError, TimeoutError) as error:
        raise click.ClickException(f"{error}; stores and logs are left in {scratch}") from error
    except BaseException:
        shutil.rmtree(scratch, ignore_errors=True)
        raise
    shutil.rmtree(scratch, ignore_errors=True)
    pauses, times = [one.pause_s for one in found], [one.healed_s for one in found]
    pause, healed = statistics.median(pauses), statistics.median(times)
    click.echo(f"{kills} nodes killed: median pause {pause:.2f} s, {min(pauses):.2f} to {max(pauses):.2f} s")
    click.echo(f"  healed after {healed:.1f} s in the median, {max(times):.1f} s at most, {dead_after} s of it `dead_after`")
    click.echo(f"  {len(expected):,} acknowledged rows, {lost} lost")
    click.echo(f"  {other_load(before, read_machine(), time.monotonic() - begun)}")
    if kills >= KEPT_KILLS_MIN and not lost:
        keep("node killed, writes pause", f"{pause:.2f} s", f"{max(pauses):.2f} s at worst; goal {PAUSE_S_MAX:g} s")
        keep("node killed, replicas back", f"{healed:.1f} s")
    missed = missed_goals(found, lost)
    for text in missed:
        click.echo(f"missed: {text}")
    sys.exit(1 if missed else 0)


def make_table(cluster: ProcessCluster, ranges: int, rows: int, dead_after: float) -> None:
    """Make a table whose ranges all receive some of the rows inserted later."""
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        connection.execute(f"SET CLUSTER SETTING dead_after = '{dead_after}s'")
        connection.execute(f"CREATE TABLE {TABLE} (id BIGINT PRIMARY KEY, v TEXT)")
        if ranges > 1:
            bounds = ", ".join(f"({(2 * number - ranges) * 2**62 // ranges * 2})" for number in range(1, ranges))
            connection.execute(f"ALTER TABLE {TABLE} SPLIT AT VALUES {bounds}")
        for first in range(0, rows, 500):
            values = ",".join(f"({spread(key)},'{'x' * 1000}')" for key in range(first, min(first + 500, rows)))
            connection.execute(f"INSERT INTO {TABLE} VALUES {values}")
    wait_replicas(cluster, on_all=True)


def count_missing(cluster: ProcessCluster, expected: list[int], rows: int) -> int:
    """Count acknowledged rows that the table lacks."""
    with dsdb.connect(cluster.url, autocommit=True) as connection:
        there = {row[0] for row in connection.execute(f"SELECT id FROM {TABLE}").fetchall()}
    return sum(key not in there for key in [*expected, *map(spread, range(rows))])


def missed_goals(found: list[Round], lost: int) -> list[str]:
    """Return the goals that were missed."""
    worst = max(one.pause_s for one in found)
    missed = []
    if worst > PAUSE_S_MAX:
        missed.append(f"longest pause {worst:.2f} s, goal {PAUSE_S_MAX} s")
    if outside := sum(len(one.outside) for one in found):
        missed.append(f"{outside} statements failed outside the fail-over")
    if lost:
        missed.append(f"{lost} acknowledged rows are lost")
    return missed


if __name__ == "__main__":
    main()
