"""`make nodes`: what changes between three nodes and nine?

    3 nodes ─ grow ─▶ 9 nodes: costs, faults ─ decommission ─▶ 3 nodes: costs, faults

The nodes stand in three zones.  Clients make transfers (`logged_bank`) during all steps but the costs.

    costs    CPU and messages of all nodes, beyond those of idle ones, for statements of one client that uses each node in turn
    faults   time from a SIGKILL, or from the restart of all nodes, until a statement has written to every range

The exit code is 1 if an acknowledged transfer is lost, or the nodes do not reach equal shares of replicas and leases.
"""

import contextlib
import random
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import click

import dsdb
from bench.limits.columns import Column, show
from bench.limits.logged_bank import LoggedBank, check
from bench.limits.zones import ZONES, Spent, ZonedCluster
from bench.machine import memory_mib, other_load, read_machine
from bench.sides.dsdb_cluster import SYSTEM_RANGE
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection

NODES, RANGES, ACCOUNTS = 9, 36, 36_000
STATEMENTS = 720
"""Reads in a measurement.  Dearer statements run less often."""
ROUNDS_MIN = 3
"""Statements of a measurement at each node, at least."""
SETTLE_S, IDLE_S = 3.0, 4.0
UNEVEN_MAX, UNEVEN_PART = 3, 0.1
"""Nodes are even if their numbers of replicas, and of leases, differ by at most so many, plus this part of the mean.  A
lease can only move to a replica, and that of the system range does not move."""
DEAD_AFTER = "10s"
"""While nodes are decommissioned.  Otherwise those that were just restarted would get no replicas for a minute."""
PATIENCE_S = 300.0
POLL_S = 0.5


class Run:
    """The cluster and its clients.  Each step returns its figures, and raises RuntimeError or TimeoutError."""

    def __init__(self, directory: Path, ranges: int) -> None:
        self.cluster = ZonedCluster(directory)
        self.bank = LoggedBank(ACCOUNTS)
        self._directory = directory
        self._ranges = ranges

    def found(self) -> None:
        """Start one node in each zone, and fill the tables."""
        self.cluster.add(1)
        self.cluster.add(len(ZONES) - 1)
        self._wait_even()
        for statement in self.bank.set_up(self._ranges):
            self.cluster.query(statement)
        self._wait_even()

    # ---- Costs ----

    def costs(self) -> Column:
        """Measure idle nodes and statements."""
        cluster, count = self.cluster, len(self.cluster.nodes)
        chance = random.Random(count)
        time.sleep(SETTLE_S)
        idle = self._spent_on(lambda: time.sleep(IDLE_S))
        node_s, mib = idle.seconds * count, memory_mib(node.pid for node in cluster.nodes)[0] / count
        found = {"idle node": f"{idle.cpu_s / node_s:.1%} of a core, {idle.messages / node_s:.0f} messages/s, {mib:.0f} MiB"}

        def by_key(statement: str) -> Callable[[Connection], object]:
            return lambda connection: connection.execute(statement, (chance.randrange(ACCOUNTS),))

        kinds: dict[str, tuple[int, Callable[[Connection], object]]] = {
            "read by key": (1, by_key("SELECT balance FROM accounts WHERE id = ?")),
            "update by key": (4, by_key("UPDATE accounts SET note = md5(note) WHERE id = ?")),
            "transaction in three ranges": (10, lambda connection: self.bank.transfer(connection, chance)),
            "sum over all ranges": (50, lambda connection: connection.execute("SELECT sum(balance) FROM accounts")),
            "`CREATE TABLE`": (50, lambda connection: connection.execute(f"CREATE TABLE t{chance.getrandbits(60)} (id int PRIMARY KEY)")),
        }
        with contextlib.ExitStack() as stack:
            gateways = [stack.enter_context(dsdb.connect(cluster.url(first), autocommit=True)) for first in range(count)]
            for name, (rarity, statement) in kinds.items():
                found[name] = self._cost(statement, gateways * max(STATEMENTS // rarity // count, ROUNDS_MIN), idle)
        backup = self._directory / f"backup{count}"
        for name, text in (("`BACKUP`", f"BACKUP INTO '{backup}'"), ("`RESTORE`", f"RESTORE DATABASE defaultdb FROM '{backup}' INTO copy")):
            spent = self._spent_on(partial(cluster.query, text)).beyond(idle)
            found[name] = f"{spent.seconds:.1f} s, {spent.cpu_s:.1f} s of CPU"
        self.check("copy")
        cluster.query("DROP DATABASE copy")
        return found

    def _cost(self, statement: Callable[[Connection], object], gateways: Sequence[Connection], idle: Spent) -> str:
        """Run a statement at each of the gateways, twice.  The first time fills the caches of plans and ranges."""
        spent = [self._spent_on(lambda: [statement(gateway) for gateway in gateways]) for _ in range(2)][-1].beyond(idle)
        return f"{spent.cpu_s / len(gateways) * 1e3:.2f} ms of CPU, {spent.messages / len(gateways):.1f} messages"

    def _spent_on(self, work: Callable[[], object]) -> Spent:
        before = self.cluster.spent()
        work()
        return self.cluster.spent().since(before)

    # ---- Growing and shrinking ----

    def grow(self, nodes: int) -> Column:
        """Add nodes, and wait until they have their shares."""
        with self.bank.running(self.cluster.url):
            moves, began = self._moves(), time.monotonic()
            self.cluster.add(nodes - len(self.cluster.nodes))
            replicas, leases = self._wait_even()
            click.echo(f"  {min(replicas)} to {max(replicas)} replicas and {min(leases)} to {max(leases)} leases a node")
            return {"growing or shrinking to this size": self._describe_moves(began, moves)}

    def shrink(self) -> Column:
        """Decommission the oldest nodes, which have the system range, and leave one in each zone."""
        cluster = self.cluster
        leaving = cluster.nodes[: -len(ZONES)]
        cluster.query(f"SET CLUSTER SETTING dead_after = '{DEAD_AFTER}'")
        with self.bank.running(cluster.url):
            moves, began = self._moves(), time.monotonic()
            for node in leaving:
                cluster.query(f"ALTER NODE {node.node_id} SET STATE decommissioning")
            left = "SELECT node_id, ranges FROM system.nodes WHERE coalesce(state, '') NOT IN ('active', 'decommissioned')"
            self._wait("decommissioning", lambda: str(cluster.query(left) or ""))
            found = {"growing or shrinking to this size": self._describe_moves(began, moves)}
            cluster.nodes = cluster.nodes[-len(ZONES) :]
            for node in leaving:
                node.kill()
        cluster.query("SET CLUSTER SETTING dead_after = DEFAULT")
        return found

    def _moves(self) -> int:
        return int(self.cluster.query("SELECT count(*) FROM system.events WHERE kind = 'replicas' AND is_done")[0][0])

    def _describe_moves(self, began: float, moves: int) -> str:
        return f"{time.monotonic() - began:.0f} s, {self._moves() - moves} replicas moved"

    def _wait_even(self) -> tuple[list[int], list[int]]:
        """Wait until all replicas are up to date and evenly spread, like the leases.  Return the numbers of both by node."""
        replicas: list[int] = []
        leases: list[int] = []

        def unevenness() -> str:
            rows = self.cluster.query("SELECT ranges, leases, behind FROM system.nodes WHERE state = 'active' ORDER BY node_id")
            if not rows:
                return "no coordinator has told the states of the nodes"
            replicas[:], leases[:], behind = zip(*[[number or 0 for number in row] for row in rows])
            is_whole = len(rows) == len(self.cluster.nodes) and sum(replicas) == len(ZONES) * sum(leases) and not any(behind)
            is_even = all(max(each) - min(each) <= UNEVEN_MAX + UNEVEN_PART * sum(each) / len(each) for each in (replicas, leases))
            return "" if is_whole and is_even else f"replicas {replicas}, leases {leases}, behind {list(behind)}"

        self._wait("balancing", unevenness)
        return replicas, leases

    @staticmethod
    def _wait(what: str, obstacle: Callable[[], str]) -> None:
        began = told = time.monotonic()
        while found := obstacle():
            if (now := time.monotonic()) > began + PATIENCE_S:
                raise TimeoutError(f"{what} has not ended after {PATIENCE_S:.0f} s: {found}")
            if now > told + 10 * POLL_S:
                told = now
                click.echo(f"  {what} for {now - began:.0f} s: {found}")
            time.sleep(POLL_S)

    # ---- Faults ----

    def faults(self) -> Column:
        """Kill the oracle's node, its zone, and all nodes."""
        cluster = self.cluster
        with self.bank.running(cluster.url):
            found = {"pause after the oracle's node is killed": self._outage([self._oracle()])}
            zone = cluster.zones[self._oracle()]
            found["pause after its zone is killed"] = self._outage([node for node in cluster.nodes if cluster.zones[node] == zone])
            for node in cluster.nodes:
                node.kill()
            began = time.monotonic()
            cluster.start(cluster.nodes)
            self._write_everywhere()
            cpu_s = cluster.spent().cpu_s / len(cluster.nodes)
            found["restart of all nodes"] = f"{time.monotonic() - began:.1f} s, {cpu_s:.1f} s of CPU a node"
        return found

    def _oracle(self) -> NodeProcess:
        self._write_everywhere()
        [[node_id]] = self.cluster.query(f"SELECT leaseholder FROM system.ranges WHERE range_id = {SYSTEM_RANGE}")
        return next(node for node in self.cluster.nodes if node.node_id == node_id)

    def _outage(self, victims: Sequence[NodeProcess]) -> str:
        began = time.monotonic()
        for node in victims:
            node.kill()
        self._write_everywhere()
        pause_s = time.monotonic() - began
        self.cluster.start(victims)
        behind = "SELECT node_id, behind FROM system.nodes WHERE state IS NULL OR behind > 0"
        self._wait("catching up", lambda: str(self.cluster.query(behind) or ""))
        return f"{pause_s:.1f} s"

    def _write_everywhere(self) -> None:
        accounts = ", ".join(map(str, self.bank.first_accounts(self._ranges)))
        self.cluster.query(f"UPDATE accounts SET note = md5(note) WHERE id IN ({accounts})")

    def check(self, database: str = "defaultdb") -> None:
        """Check that a database has every acknowledged transfer.  Raises Unsound."""
        with dsdb.connect(self.cluster.url().replace("/?", f"/{database}?"), autocommit=True) as connection, connection.transaction():
            log = connection.execute("SELECT * FROM transfers").fetchall()
            balances = connection.execute("SELECT id, balance FROM accounts").fetchall()
        check(ACCOUNTS, self.bank.acknowledged, log, balances)


def measure(run: Run, nodes: int, only: str | None) -> dict[str, Column]:
    """Run the steps, and return the table."""
    few: Column = {}
    many: Column = {}
    run.found()
    for column, resize in ((many, lambda: run.grow(nodes)), (few, run.shrink)):
        column |= _told(resize(), run)
        if only != "faults":
            column |= _told(run.costs(), run)
        if only != "costs":
            column |= _told(run.faults(), run)
    return {f"{len(ZONES)} nodes": few, f"{nodes} nodes": many}


def _told(found: Column, run: Run) -> Column:
    run.check()
    for name, figure in found.items():
        click.echo(f"{len(run.cluster.nodes)} nodes, {name}: {figure}")
    click.echo(f"  {len(run.bank.acknowledged):,} transfers so far, none lost; errors by SQLSTATE: {dict(run.bank.failures)}")
    return found


@click.command()
@click.option("--nodes", type=click.Choice([str(count) for count in range(6, 31, len(ZONES))]), default=str(NODES), show_default=True)
@click.option("--ranges", type=click.IntRange(2, 1000), default=RANGES, show_default=True)
@click.option("--only", type=click.Choice(["costs", "faults"]), help="Leave out the other steps.")
def main(nodes: str, ranges: int, only: str | None) -> None:
    """Compare a larger cluster with three nodes."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-nodes-"))
    run = Run(scratch, ranges)
    before, began = read_machine(), time.monotonic()
    try:
        with contextlib.closing(run.cluster):
            columns = measure(run, int(nodes), only)
    except (RuntimeError, TimeoutError, dsdb.Error) as error:
        raise click.ClickException(f"{error}; stores and logs are left in {scratch}") from error
    shutil.rmtree(scratch)
    show(columns)
    click.echo(f"meanwhile: {other_load(before, read_machine(), time.monotonic() - began)}")


if __name__ == "__main__":
    main()
