"""A set-up of `tests.node.hosts` with a fixed round-trip time between the nodes.  Work and disks take no time."""

import random
from collections.abc import Awaitable, Callable, Mapping, Sequence

import trio

from bench.links.statements import ORACLE
from dsdb.env import Address, InlineDisk
from dsdb.node.parts import NodeParts
from dsdb.sql.errors import SqlError
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from dsdb.storage.engine.memory import MemoryEngine
from tests.node.hosts import Host, Hosts
from tests.sim.simulated_time import run_in_simulated_time

NODES = (1, 2, 3)
ROUND_TRIP_MS = 30
FAR = 3
"""A node without leases."""


class SlowCluster:
    """Node n has the locality zone=n.  The links take no time until `lengthen`."""

    def __init__(self, nodes: int = len(NODES), *, regions: Mapping[int, str] | None = None) -> None:
        """regions: by node, as a wider tier.  Links within a region never take time."""
        self._regions = regions or {}
        self._numbers = range(1, nodes + 1)
        self._hosts = Hosts(delay_ms=(0, 0))
        self.network = self._hosts.network
        self.parts: dict[int, NodeParts] = {}

    async def start(self, nursery: trio.Nursery) -> None:
        for number in self._numbers:
            await self.start_node(nursery, number, MemoryEngine())
        await self.session(ORACLE).execute(f"ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone={ORACLE}')")

    async def start_node(self, nursery: trio.Nursery, number: int, engine: MemoryEngine) -> None:
        """Start a node that runs until its nursery is cancelled."""
        region = [("region", self._regions[number])] if self._regions else []
        host = Host(str(number), Address(f"10.0.0.{number}", 7432), engine, disk=InlineDisk(), locality=(*region, ("zone", str(number))))
        join = [Address("10.0.0.1", 7432)] if number > 1 else []
        node = self._hosts.new_node(host, join, random.Random(number))
        await nursery.start(node.run)
        assert node.parts is not None
        self.parts[number] = node.parts

    async def wait_replicated(self) -> None:
        replicas = 3 if len(self.parts) >= 3 else 1
        with trio.fail_after(60):
            while any(len(desc.voters) < replicas for desc in self.parts[ORACLE].store.descriptors()):  # noqa: ASYNC110 (no event)
                await trio.sleep(0.1)

    def lengthen(self, round_trip_ms: int) -> None:
        for source in self._numbers:
            for target in self._numbers:
                if not self._regions or self._regions[source] != self._regions[target]:
                    self.network.slow(str(source), str(target), (round_trip_ms // 2, round_trip_ms // 2))

    def session(self, node: int) -> "Session":
        return Session(self.parts[node])


class Session:
    """A client beside its node."""

    def __init__(self, parts: NodeParts) -> None:
        self._executor = parts.executor
        self._state = SessionState()

    async def execute(self, *texts: str, parameters: Sequence[Parameter] = ()) -> list[Row]:
        """Run statements, and return the rows of the last."""
        rows: list[Row] = []
        for text in texts:
            (statement,) = self._executor.prepare(text)
            result = await self._executor.run(self._state, statement, parameters)
            rows = result.rows or []
            if result.batches is not None:
                rows = [row async for batch in result.batches for row in rows_of_batch(batch, result.columns)]
        return rows


def on_cluster(scenario: Callable[[SlowCluster], Awaitable[None]]) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            cluster = SlowCluster()
            await cluster.start(nursery)
            await scenario(cluster)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


async def round_trips(session: Session, *statements: str) -> int:
    """Count the round trips of statements, after the clean-ups of earlier ones."""
    await trio.sleep(0.15)
    began = trio.current_time()
    await session.execute(*statements)
    return round((trio.current_time() - began) * 1000 / ROUND_TRIP_MS)


async def outcome(session: Session, *statements: str) -> str:
    try:
        await session.execute(*statements)
    except SqlError as error:
        await session.execute("ROLLBACK")
        return error.sqlstate
    return "ok"
