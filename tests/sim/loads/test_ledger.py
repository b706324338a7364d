"""What small statements cost on three simulated nodes: messages between nodes, Raft commands, writes, syncs and task switches.

`python -m bench.ledger` measures the same with processes, whose poller saves most of these switches.
A change that lowers a number here is welcome: write the new number down.
"""

from collections import Counter
from collections.abc import Awaitable, Callable

import pytest
import trio

from bench.ledger.counted_node import Counters
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import INT
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.txn.commit.delegated import NodeRoute
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import NODES, SlowCluster

RUNS = 100
ROWS = 2 * RUNS
PAUSE_S = 0.002
"""After each run."""
BATCHES_S = 0.15
"""After the last run, so that followers and the clean-ups of transactions finish."""
NAMES = ("messages", "commands", "writes", "syncs", "switches")
MOST = {
    "point read": {"leaseholder": (1, 0, 0, 0, 1), "others": (1, 0, 0, 0, 3)},
    "insert": {"leaseholder": (2, 1, 2, 1, 3), "others": (2, 0, 1, 1, 4)},
    "update": {"leaseholder": (3, 1, 2, 1, 4), "others": (3, 0, 1, 1, 6)},
    "transfer": {"leaseholder": (4, 2, 2, 1, 7), "others": (4, 0, 1, 1, 10)},
}
"""By statement and host, in the order of NAMES.  One host leads all ranges; the client is at another one, and the third only follows."""
SHARED = (0.6, 0.2, 0.5, 0.4, 0.9)
"""A statement's share of batches and heartbeats.  It is less than 1, so one more step of each statement fails the test."""


class Cluster:
    """Three nodes.  All time goes by in `PAUSE_S`: messages and disks take none."""

    def __init__(self) -> None:
        self.nodes = SlowCluster()
        self.session = SessionState()
        self._leaseholder: trio.lowlevel.Task | None = None
        """The root of the tasks of node 1."""

    def host_of(self, task: trio.lowlevel.Task | None) -> str:
        """Return the host of a task; the test's own tasks belong to the gateway, one of the others."""
        while task is not None:
            if task is self._leaseholder:
                return "leaseholder"
            task = None if task.parent_nursery is None else task.parent_nursery.parent_task
        return "others"

    async def start(self, nursery: trio.Nursery) -> None:
        for number in NODES:
            await self.nodes.start_node(nursery, number, MemoryEngine())
            if number == 1:
                (self._leaseholder,) = nursery.child_tasks

    async def execute(self, text: str, *values: int, node: int = 2) -> None:
        parts = self.nodes.parts[node]
        (statement,) = parts.executor.prepare(text)
        await parts.executor.run(self.session, statement, [Parameter(INT, value) for value in values])

    async def fill(self) -> None:
        await self.execute("ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=1')")
        await self.execute("CREATE TABLE t (id INT PRIMARY KEY, v INT)")
        await self.execute(f"INSERT INTO t SELECT i, i FROM generate_series(0, {ROWS - 1}) AS g(i)")
        await self.execute("CREATE TABLE accounts (id INT PRIMARY KEY, balance INT)")
        await self.execute(f"INSERT INTO accounts SELECT i, i FROM generate_series(0, {ROWS - 1}) AS g(i)")
        await self.execute(f"ALTER TABLE accounts SPLIT AT VALUES ({ROWS // 2})")
        with trio.fail_after(60):
            while not self.is_placed():  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.5)

    def is_placed(self) -> bool:
        parts = self.nodes.parts[1]
        descriptors = parts.store.descriptors()
        return all(len(desc.voters) == 3 and parts.store.holds_lease(desc.range_id) for desc in descriptors)

    async def point_read(self, number: int) -> None:
        await self.execute("SELECT v FROM t WHERE id = $1", number)

    async def insert(self, number: int) -> None:
        await self.execute("INSERT INTO t VALUES ($1, 1)", ROWS + number)

    async def update(self, number: int) -> None:
        await self.execute("UPDATE t SET v = v + 1 WHERE id = $1", number)

    async def transfer(self, number: int) -> None:
        await self.execute("BEGIN")
        await self.execute("SELECT id, balance FROM accounts WHERE id IN ($1, $2)", number, ROWS // 2 + number)
        await self.execute("UPDATE accounts SET balance = 1 WHERE id = $1", number)
        await self.execute("UPDATE accounts SET balance = 1 WHERE id = $1", ROWS // 2 + number)
        await self.execute("COMMIT")


async def measure(cluster: Cluster, counters: Counters, run: Callable[[int], Awaitable[None]]) -> dict[str, tuple[float, ...]]:
    """Return the mean cost of a statement by host, with the batches that it leaves behind."""
    await trio.sleep(1)
    before = Counter(counters.counts)
    for number in range(RUNS):
        await run(number)
        await trio.sleep(PAUSE_S)
    await trio.sleep(BATCHES_S)
    spent = counters.counts - before
    return {host: tuple([round(spent[host, name] / RUNS, 2) for name in NAMES]) for host in ("leaseholder", "others")}


async def main() -> dict[str, dict[str, tuple[float, ...]]]:
    cluster = Cluster()
    async with trio.open_nursery() as nursery:
        await cluster.start(nursery)
        await cluster.fill()
        with Counters(cluster.host_of) as counters:
            trio.lowlevel.add_instrument(counters)
            works = {"point read": cluster.point_read, "insert": cluster.insert, "update": cluster.update, "transfer": cluster.transfer}
            found = {name: await measure(cluster, counters, work) for name, work in works.items()}
            trio.lowlevel.remove_instrument(counters)
        nursery.cancel_scope.cancel()
    return found


def test_cost_of_small_statements() -> None:
    found = run_in_simulated_time(main)
    more = {
        (name, host): costs
        for name, hosts in found.items()
        for host, costs in hosts.items()
        if any(cost > most + shared for cost, most, shared in zip(costs, MOST[name][host], SHARED, strict=True))
    }
    assert not more
    assert run_in_simulated_time(main) == found, "the counts depend on chance, so this test would fail now and then"


def test_a_reader_at_another_node_does_not_wait_for_a_batch_of_clean_ups(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        cluster = Cluster()
        async with trio.open_nursery() as nursery:
            await cluster.start(nursery)
            await cluster.fill()
            # The gateway runs these commits, as it does if their ranges have different leaseholders.
            monkeypatch.setattr(NodeRoute, "of", lambda *_: None)
            await cluster.execute("SELECT * FROM accounts WHERE id = $1", 0, node=3)
            for number in range(3):
                await cluster.transfer(number)
            began, counters = trio.current_time(), cluster.nodes.parts[2].txn_counters
            assert counters.finishes_batched == 2
            await cluster.execute("SELECT * FROM accounts WHERE id = $1", 2, node=3)
            assert trio.current_time() - began < PAUSE_S
            assert counters.finishes_hurried == 1
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
