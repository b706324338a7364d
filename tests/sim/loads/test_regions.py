"""Three simulated regions of two nodes each, 30 ms apart, with default settings: round trips, and the loss of each region under load.

`python -m bench.scale_out --regions` measures the same with processes.
"""

import contextlib
from collections.abc import Awaitable, Callable
from itertools import count, pairwise, permutations

import pytest
import trio

from bench.links.region_load import LEASES, PAUSE_MAX_S, REGIONS, ROUND_TRIP_MS, SET_UP, UNSAFE, are_leases_home, insert, read, update
from dsdb.sql.errors import SqlError
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import SlowCluster

pytestmark = pytest.mark.long

REGION_OF = {node: REGIONS[(node - 1) // 2] for node in range(1, 7)}
"""The first three nodes are in two regions, so the first replicas must move."""
CUT_S = 7.0
LOCKED, MOVED = 10, 11
"""Accounts that an open transaction of the lost region has locked, and those between which it is committing a transfer."""


def in_regions(scenario: Callable[[SlowCluster], Awaitable[None]]) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            cluster = SlowCluster(len(REGION_OF), regions=REGION_OF)
            await cluster.start(nursery)
            await cluster.session(1).execute(*SET_UP)
            await wait_placed(cluster)
            cluster.lengthen(ROUND_TRIP_MS)
            await scenario(cluster)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


async def wait_placed(cluster: SlowCluster) -> None:
    session = cluster.session(1)
    with trio.fail_after(60):
        while not are_leases_home(await session.execute(LEASES), REGION_OF) or await session.execute(UNSAFE):  # noqa: ASYNC110 (no event)
            await trio.sleep(2)


def test_a_region_reads_its_rows_alone_and_updates_them_in_two_round_trips() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        trips: dict[tuple[str, int], float] = {}
        for node, region in REGION_OF.items():
            session = cluster.session(node)
            await session.execute(update(region, 0), read(region, 0))
            for rest_s in (0, 0, 0, 0.01, 0.2, 3):
                for kind, text in (("read", read(region, 1)), ("update", update(region, 1))):
                    await trio.sleep(rest_s)
                    began = trio.current_time()
                    await session.execute(text)
                    taken = round((trio.current_time() - began) * 1000 / ROUND_TRIP_MS, 1)
                    trips[kind, node] = max(taken, trips.get((kind, node), 0))
        assert {key: taken for key, taken in trips.items() if round(taken) > (0 if key[0] == "read" else 2)} == {}

    in_regions(scenario)


def test_replicas_follow_inherited_numbers_and_survival_shows_their_price() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        session = cluster.session(6)

        async def wait_for(wanted: str) -> None:
            with trio.fail_after(40):
                while True:
                    ((replicas,),) = await session.execute("SELECT replicas FROM system.ranges WHERE table_name LIKE '%later'") or [("",)]
                    if " ".join([region for node, region in REGION_OF.items() if str(node) in str(replicas)]) == wanted:
                        return
                    await trio.sleep(2)

        await session.execute("CREATE SCHEMA s", "ALTER SCHEMA s CONFIGURE PLACEMENT (constraints = '{region=us: 2, region=ap: 1}')")
        await session.execute("CREATE DATABASE other", "CREATE TABLE s.later (id INT)")
        await wait_for("us us ap")
        ((region, why_not),) = await session.execute(UNSAFE)
        assert (region, str(why_not).partition(" of ")[2]) == ("region=us", "table s.later has 2 of 3 replicas there")
        await session.execute("ALTER DATABASE defaultdb CONFIGURE PLACEMENT (replicas = 5, constraints = '{region=eu: 2, region=ap: 2}')")
        await session.execute("ALTER TABLE s.later SET SCHEMA public")
        await wait_for("eu eu us ap ap")
        await wait_placed(cluster)

    in_regions(scenario)


class Writers:
    """Clients that write without end, each time in a new session."""

    def __init__(self, cluster: SlowCluster) -> None:
        self.cluster = cluster
        self.commits: dict[tuple[int, str], list[float]] = {}
        """By node and kind of client, the times of its commits."""
        self.notes: set[str] = set()
        """Of the acknowledged entries."""
        self.is_stopped = False
        self._numbers = count()

    async def write(self, node: int, kind: str, *statements: str) -> None:
        commits = self.commits[node, kind] = []
        while not self.is_stopped:
            note, session = str(next(self._numbers)), self.cluster.session(node)
            try:
                await session.execute(*statements or [insert(note)])
            except SqlError as error:
                assert error.sqlstate.startswith(("40", "57", "58", "08")), error  # noqa: PT017 (most runs have no error)
                await session.execute("ROLLBACK")
            else:
                commits.append(trio.current_time())
                self.notes.update([] if statements else [note])
            await trio.sleep(0.2)

    def pauses_s(self, began: float, nodes: list[int]) -> dict[tuple[int, str], float]:
        during = {key: [at - began for at in times if began < at < began + CUT_S] for key, times in self.commits.items() if key[0] in nodes}
        return {key: round(max(b - a for a, b in pairwise([0.0, *times, CUT_S])), 2) for key, times in during.items()}


async def lose_region(cluster: SlowCluster, lost: str, commit_ms: int) -> dict[tuple[int, str], float]:
    """Cut a region off, so long after one of its nodes has begun a commit, and let it return.  Return the pauses of the others."""
    inside, outside = ([node for node, region in REGION_OF.items() if (region == lost) is wanted] for wanted in (True, False))
    writers, locker, mover = Writers(cluster), cluster.session(inside[0]), cluster.session(inside[1])

    async def commit() -> None:
        with contextlib.suppress(SqlError):
            await mover.execute("COMMIT")

    async with trio.open_nursery() as clients:
        for node, region in REGION_OF.items():
            clients.start_soon(writers.write, node, "serial key")
            clients.start_soon(writers.write, node, "own row", update(region, node))
        await locker.execute("BEGIN", *[update(region, LOCKED, 1000) for region in REGIONS])
        await mover.execute("BEGIN", *[update(region, MOVED, amount) for region, amount in zip(REGIONS, (1, 2, -3))])
        await trio.sleep(0.5)
        clients.start_soon(commit)
        await trio.sleep(commit_ms / 1000)
        for one, other in permutations(REGION_OF, 2):
            if one in inside and other in outside:
                cluster.network.break_link(str(one), str(other), "dropped")
        began = trio.current_time()
        for node, kind, row in ((outside[0], "locked rows", LOCKED), (outside[-1], "rows with intents", MOVED)):
            clients.start_soon(writers.write, node, kind, "BEGIN", *[update(region, row, 0) for region in REGIONS], "COMMIT")
        await trio.sleep(CUT_S)
        writers.is_stopped = True
        cluster.network.heal()
        cluster.lengthen(ROUND_TRIP_MS)
        await locker.execute("ROLLBACK")
    await wait_placed(cluster)
    session = cluster.session(inside[0])
    assert writers.notes <= {note for (note,) in await session.execute("SELECT note FROM entries")}
    assert await session.execute(f"SELECT sum(balance) FROM accounts WHERE id IN ({LOCKED}, {MOVED})") == [(0,)]
    for node, region in REGION_OF.items():
        assert await session.execute(read(region, node)) >= [(len(writers.commits[node, "own row"]),)]
    return writers.pauses_s(began, outside)


@pytest.mark.parametrize(("lost", "commit_ms"), [("eu", 50), ("us", 80)])
def test_the_others_write_again_soon_after_a_region_is_cut_off(lost: str, commit_ms: int) -> None:
    async def scenario(cluster: SlowCluster) -> None:
        pauses_s = await lose_region(cluster, lost, commit_ms)
        assert max(pauses_s.values()) <= PAUSE_MAX_S, str(pauses_s)

    in_regions(scenario)
