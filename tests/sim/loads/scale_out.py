"""`python -m tests.sim.loads.scale_out`: the messages, requests and Raft commands of the loads of `bench.scale_out`, on simulated nodes.

Each node has the same number of clients, and leads an equal share of the tenants or tables.  Only messages take time.
"""

import itertools
import random
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import click
import trio

from bench.scale_out import by_hand, counts
from bench.scale_out.load import COMMITTED, POSTGRES_MODE, Load, Rows, Statement, StatementError, transactions, with_literals
from bench.scale_out.loads import LOADS
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.sql_type import UNKNOWN
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import Session, SlowCluster

TRANSACTIONS = 9_000
"""With fewer, the drawn share of writes moves the counts by several per cent."""
ROUND_TRIP_MS = 2
CLEAN_UP_S = 0.15


class LoadedCluster(SlowCluster):
    """Simulated nodes with the tables of a load."""

    def __init__(self, load: Load, nodes: int) -> None:
        super().__init__(nodes)
        self.load = load
        self.chance = random.Random(1)

    async def run(self, count: int, clients: int) -> Counter[str]:
        """Run a number of transactions for each node, with some clients at each, and return their outcomes."""
        tally, begun = Counter[str](), {node: itertools.count() for node in self.parts}
        async with trio.open_nursery() as nursery:
            for node in list(self.parts) * clients:
                nursery.start_soon(self.run_client, node, tally, lambda node=node: next(begun[node]) < count)
        return tally

    async def run_client(self, node: int, tally: Counter[str], goes_on: Callable[[], bool]) -> None:
        session, work = self.session(node), transactions(self.load, self.chance, tally, goes_on)
        await session.execute(POSTGRES_MODE)
        with suppress(StopIteration):
            statement = next(work)
            while True:
                try:
                    statement = work.send(await self.execute(session, statement))
                except SqlError as error:
                    statement = work.throw(StatementError(error.sqlstate, str(error)))

    async def execute(self, session: Session, statement: Statement) -> Rows:
        text, *values = (with_literals(statement),) if self.load.has_literals else statement
        rows = await session.execute(text, parameters=[Parameter(UNKNOWN, str(value)) for value in values])
        return [[str(value) for value in row] for row in rows]


@asynccontextmanager
async def loaded_cluster(load: Load, nodes: int, *, is_split: bool = True) -> AsyncIterator[LoadedCluster]:
    """Start and fill a cluster whose ranges stay where they are.  Check the load's conditions at the end."""
    cluster = LoadedCluster(load, nodes)
    async with trio.open_nursery() as nursery:
        await cluster.start(nursery)
        await cluster.wait_replicated()
        with by_hand.without_moves():
            await cluster.session(1).execute(by_hand.NO_SPLITS, *load.set_up, "ANALYZE")
            if is_split:
                keys = await by_hand.lay_out(cluster.parts[1], nodes, load.tenants)
                for parts in cluster.parts.values():
                    await parts.transactions.begin().get(keys)  # each node learns all leaseholders, as it would in a longer run
            cluster.lengthen(ROUND_TRIP_MS)
            yield cluster
            for condition, query in load.checks.items():
                assert not await cluster.session(1).execute(query), condition
        nursery.cancel_scope.cancel()


async def measure(load: Load, nodes: int, count: int, clients: int, is_split: bool = True) -> Counter[str]:
    """Return the counts and outcomes of `count` transactions for each node.  Some run before, to fill the caches."""
    with counts.counting() as read:
        async with loaded_cluster(load, nodes, is_split=is_split) as cluster:
            await cluster.run(min(count, 2 * clients), clients)
            before = read()
            found = await cluster.run(count, clients) + (read() - before)
    return found


async def measure_statements(load: Load, nodes: int, count: int, is_split: bool = True) -> dict[str, Counter[str]]:
    """Return the counts by statement of one client at the last node.  A statement's runs are counted as COMMITTED."""
    found: dict[str, Counter[str]] = defaultdict(Counter)
    with counts.counting() as read:
        async with loaded_cluster(load, nodes, is_split=is_split) as cluster:
            execute, tally = cluster.execute, Counter[str]()

            async def execute_counted(session: Session, statement: Statement) -> Rows:
                before = read()
                rows = await execute(session, statement)
                if statement[0] == "COMMIT":
                    await trio.sleep(CLEAN_UP_S)
                found[" ".join(statement[0].split())].update(read() - before, **{COMMITTED: 1})
                return rows

            await cluster.run_client(nodes, tally, lambda: tally.total() < count)
            cluster.execute = execute_counted
            await cluster.run_client(nodes, tally, lambda: tally.total() < 2 * count)
    return found


@click.command(context_settings={"show_default": True})
@click.option("--load", "letters", type=click.Choice(list(LOADS)), multiple=True, default=["a"], help="May be repeated.")
@click.option("--nodes", "sizes", type=click.IntRange(1, 250), multiple=True, default=(6, 30), help="May be repeated.")
@click.option("--count", type=click.IntRange(min=1), help=f"Transactions for each node; by default {TRANSACTIONS:,} in all.")
@click.option("--clients", type=click.IntRange(min=1), help="At each node; by default 16, and 4 for TPC-C.")
@click.option("--one-range", is_flag=True, help="Do not split the tables.")
@click.option("--statements", is_flag=True, help="Count for each statement, with one client.")
def main(letters: list[str], sizes: list[int], count: int | None, clients: int | None, one_range: bool, statements: bool) -> None:
    """Print the counts of a mean transaction."""
    for load, nodes in itertools.product(map(LOADS.get, letters), sizes):
        given = load, nodes, count or TRANSACTIONS // nodes
        if statements:
            found = run_in_simulated_time(measure_statements, *given, not one_range)
        else:
            found = {f"{load.name}, {nodes} nodes": run_in_simulated_time(measure, *given, clients or load.clients, not one_range)}
        for name, counted in found.items():
            click.echo(f"{counted[COMMITTED]} × {name}\n{counts.describe(counted, counted[COMMITTED])}")


if __name__ == "__main__":
    main()
