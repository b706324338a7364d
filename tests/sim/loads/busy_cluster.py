"""`python -m tests.sim.loads.busy_cluster`: simulated nodes with default settings spread a load of `bench.scale_out` by themselves.

Work takes no simulated time, so a node's processor time is counted: from its transactions, its store's requests, and the commands that its
replicas apply.  The prices differ from those of the coordinator's model, as real ones do.  They are so high that a few clients keep a
node busy, which keeps a run short.
"""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import click
import trio

from bench.scale_out import counts
from bench.scale_out.load import COMMITTED, POSTGRES_MODE, Load, StatementError, transactions, with_literals
from bench.scale_out.loads import LOADS
from dsdb.coordinator.view import ClusterView, Site, site_of
from dsdb.env import Address
from dsdb.env.processor import ProcessorTimes
from dsdb.sql.errors import SqlError
from dsdb.sql.table.table_rows import Row
from tests.node.hosts import Host, Hosts, simulate, until
from tests.sim.slow_cluster import Session

STATEMENT_S, REQUEST_S, COMMAND_S = 0.03, 0.01, 0.005
PAUSE_S = 0.08
"""Between two statements of a client."""
MOVES = ("split", "merge", "lease", "replicas")


class CountedProcessor:
    """The processor time of one start of a node."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.statements = 0
        self._commands = 0
        self._applied: dict[object, int] = {}

    def __call__(self) -> ProcessorTimes:
        store = self._host.parts.store
        applied: dict[object, int] = {replica: replica.machine.applied.index for replica in store._replicas.values()}
        self._commands += sum(index - self._applied.get(replica, index) for replica, index in applied.items())
        self._applied = applied
        used_s = STATEMENT_S * self.statements + REQUEST_S * store._context.requests + COMMAND_S * self._commands
        return ProcessorTimes(used_s, used_s)


class BusyCluster:
    """Nodes by number, and their clients."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        self.chance = hosts.chance
        self.nodes: dict[int, Host] = {}
        self.processors: dict[int, CountedProcessor] = {}
        self.outcomes = Counter[str]()

    async def add_nodes(self, count: int, regions: str = "") -> None:
        """regions: a letter for each; the nodes go to them in turn."""
        for _ in range(count):
            number = len(self.processors) + 1
            host = Host(f"h{number}", Address(f"10.0.0.{number}", 7432))
            host.locality = (("region", regions[(number - 1) % len(regions)]),) if regions else ()
            host.processor = self.processors[number] = CountedProcessor(host)
            self.nodes[number] = await self._hosts.start(host, *list(self.nodes.values())[:1])
        await trio.sleep(3)

    def kill(self, number: int) -> None:
        self._hosts.kill(self.nodes.pop(number))

    async def execute(self, *texts: str) -> list[Row]:
        return await Session(self.nodes[max(self.nodes)].parts).execute(*texts)

    @asynccontextmanager
    async def running(self, load: Load) -> AsyncIterator[None]:
        """Run a client at each present node.  Check the load's conditions at the end."""
        ended = trio.Event()
        async with trio.open_nursery() as nursery:
            for number in self.nodes:
                nursery.start_soon(self._run_client, load, number, ended)
            yield
            ended.set()
        for condition, query in load.checks.items():
            assert not await self.execute(query), condition

    async def _run_client(self, load: Load, number: int, ended: trio.Event) -> None:
        session = Session(self.nodes[number].parts)
        work = transactions(load, self.chance, self.outcomes, lambda: not ended.is_set())
        await session.execute(POSTGRES_MODE)
        with suppress(StopIteration):
            statement = next(work)
            while True:
                await trio.sleep(PAUSE_S)
                self.processors[number].statements += 1
                try:
                    statement = work.send([[str(value) for value in row] for row in await session.execute(with_literals(statement))])
                except SqlError as error:
                    statement = work.throw(StatementError(error.sqlstate, str(error)))

    @property
    def view(self) -> ClusterView:
        """The coordinator's view; an empty one during an election."""
        return next((view for host in self.nodes.values() if (view := host.parts.coordinator.view) is not None), ClusterView())

    def sites(self) -> dict[tuple[int, ...], set[Site | None]]:
        """Return the ranges of each group, with their sites."""
        return {group: set(map(site_of, self.view.group_of(group[0]))) for group in self.view.groups.values()}

    async def wait_together(self, groups: int, ranges: int) -> None:
        """Wait until there are at least so many groups of so many ranges, and each is at one site, on live nodes."""

        async def is_together() -> bool:
            sites = [found for group, found in self.sites().items() if len(group) >= ranges]
            is_live = all(site is not None and self.nodes.keys() >= set(site.voters) for found in sites for site in found)
            return len(sites) >= groups and is_live and all(len(found) == 1 for found in sites) and not self.view.targets

        await until(is_together)

    async def moves(self) -> list[str]:
        """Return the splits, merges and moves so far."""
        return [event.what for event in await self.nodes[max(self.nodes)].parts.cluster.events() if event.kind in MOVES]

    async def shares(self, seconds: float) -> dict[int, float]:
        """Wait, and return each node's processor time in that while, as a part of the mean."""
        before = {number: self.processors[number]().used_s for number in self.nodes}
        await trio.sleep(seconds)
        used = {number: self.processors[number]().used_s - used_s for number, used_s in before.items()}
        return {number: used_s * len(used) / sum(used.values()) for number, used_s in used.items()}


@click.command(context_settings={"show_default": True})
@click.option("--load", "letter", type=click.Choice(list(LOADS)), default="a")
@click.option("--nodes", type=click.IntRange(3, 250), default=6)
@click.option("--seconds", type=click.IntRange(min=1), default=120, help="Simulated seconds of load before measuring.")
@click.option("--seed", default=1)
def main(letter: str, nodes: int, seconds: int, seed: int) -> None:
    """Print the layout that a load reaches, and the counts of a mean transaction there."""

    async def body(hosts: Hosts) -> None:
        cluster = BusyCluster(hosts)
        await cluster.add_nodes(nodes)
        await cluster.execute(*LOADS[letter].set_up, "ANALYZE")
        async with cluster.running(LOADS[letter]):
            await trio.sleep(seconds)
            moves, before, committed = len(await cluster.moves()), read(), cluster.outcomes[COMMITTED]
            shares = await cluster.shares(30)
            click.echo(counts.describe(read() - before, cluster.outcomes[COMMITTED] - committed))
        sites = cluster.sites().values()
        click.echo(f"{len(cluster.view.ranges)} ranges; {len(sites)} groups, of which {sum(len(found) > 1 for found in sites)} are apart")
        click.echo(f"{moves} splits and moves, and {len(await cluster.moves()) - moves} while measuring")
        click.echo(f"processor time ÷ mean: {' '.join(f'{share:.2f}' for share in shares.values())}")

    with counts.counting() as read:
        simulate(body, seed)


if __name__ == "__main__":
    main()
