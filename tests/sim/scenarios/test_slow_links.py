"""Three simulated nodes that are far apart: the round trips of statements, writes beside readers, locks, and leases.

`python -m bench.links` measures the same statements with processes.  A change that lowers a number here is welcome: write it down.
"""

from itertools import count, islice
from unittest import mock

import pytest
import trio

from bench.links.statements import KINDS, LAYOUTS, SERIALIZABLE, filled, set_up
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.txn.transaction import KvTransaction
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix
from tests.sim.slow_cluster import FAR, NODES, ROUND_TRIP_MS, Session, SlowCluster, on_cluster, round_trips

MOST = {
    "point read": ((0, 0, 1, 1), (0, 0, 1, 1)),
    "read by index": ((0, 0, 1, 1), (0, 0, 1, 1)),
    "range scan": ((0, 0, 1, 1), (0, 0, 1, 1)),
    "keys in 8 ranges": ((0, 0, 1, 1), (0, 0, 1, 1)),
    "count of 8 ranges": ((0, 1, 2, 2), (0, 1, 2, 2)),
    "join of 10 rows": ((0, 0, 1, 1), (0, 0, 1, 1)),
    "join of whole tables": ((0, 1, 2, 2), (0, 1, 2, 2)),
    "follower read": ((0, 0, 0, 0),),
    "INSERT": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "INSERT, serial": ((1, 3, 2, 3), (1, 3, 2, 3)),
    "INSERT, unique index": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "INSERT, foreign key": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "INSERT of 20, foreign key": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "UPDATE": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "UPDATE, unique index": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "UPDATE in 8 ranges": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "DELETE": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "DELETE of 5, cascade": ((1, 2, 1, 2), (1, 3, 1, 2)),
    "upsert": ((1, 2, 1, 2), (1, 2, 1, 2)),
    "SELECT FOR UPDATE": ((0, 1, 2, 3), (0, 0, 2, 2)),
    "TPC-B": ((1, 2, 5, 6), (1, 2, 5, 6)),
    "TPC-B as CALL": ((1, 2, 1, 2), (1, 3, 1, 2)),
    "NOTIFY": ((1, 3, 3, 3),),
    "CREATE TABLE": ((3, 8, 8, 8),),
    "ADD COLUMN": ((4, 10, 10, 10),),
    "CREATE INDEX": ((4, 13, 13, 13),),
}
"""Round trips in each of LAYOUTS: under SERIALIZABLE, then under READ COMMITTED."""


async def make_five_ranges(cluster: SlowCluster, round_trip_ms: int = ROUND_TRIP_MS) -> None:
    """Make the table t, with the rows 1 to 5 in a range each.  All nodes know the ranges, and have measured the links."""
    await cluster.wait_replicated()
    await cluster.session(1).execute(
        "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
        "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (4, 0), (5, 0)",
        "ALTER TABLE t SPLIT AT VALUES (2), (3), (4), (5)",
    )
    cluster.lengthen(round_trip_ms)
    for node in NODES:
        await cluster.session(node).execute("SELECT * FROM t WHERE id IN (1, 2, 3, 4, 5)")
    await trio.sleep(2)


async def write_beside_readers(cluster: SlowCluster) -> None:
    """Each try of these commits takes longer than the pause between two reads of row 1."""

    async def read(node: int) -> None:
        session = cluster.session(node)
        while True:
            await session.execute("SELECT v FROM t WHERE id = 1")
            await trio.sleep(0.02)

    writer, write = cluster.session(FAR), "UPDATE t SET v = v + 1 WHERE id = 1"
    async with trio.open_nursery() as readers:
        readers.start_soon(read, 1)
        with trio.fail_after(2):
            assert await round_trips(writer, "BEGIN", "SELECT v FROM t WHERE id = 2", write, "COMMIT") <= 14
            assert await round_trips(writer, "BEGIN", write, "UPDATE t SET v = v + 1 WHERE id = 2", "COMMIT") <= 9
        readers.cancel_scope.cancel()
    assert await writer.execute("SELECT v FROM t WHERE id IN (1, 2) ORDER BY id") == [(2,), (1,)]
    assert cluster.parts[FAR].txn_counters.restarts == 0


async def lock_many_ranges(cluster: SlowCluster) -> None:
    waiter, holder, update = cluster.session(FAR), cluster.session(2), "UPDATE t SET v = 7 WHERE id IN (1, 2, 3, 4, 5)"
    assert await round_trips(waiter, update) <= 2
    assert await round_trips(waiter, "BEGIN", update, "COMMIT") == 4
    # While it waits for row 3, it must not hold row 5: transactions that lock in key order never deadlock.
    await holder.execute("BEGIN", "SELECT v FROM t WHERE id = 3 FOR UPDATE")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(waiter.execute, update.replace("7", "v + 1"))
        await trio.sleep(0.3)
        await holder.execute("SELECT v FROM t WHERE id = 5 FOR UPDATE NOWAIT", "UPDATE t SET v = 20 WHERE id = 5", "COMMIT")
    assert await holder.execute("SELECT v FROM t WHERE id IN (1, 2, 3, 4, 5) ORDER BY id") == [(8,), (8,), (8,), (8,), (21,)]


def test_readers_do_not_starve_writers_and_locks_share_rounds() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_five_ranges(cluster)
        await write_beside_readers(cluster)
        await lock_many_ranges(cluster)

    on_cluster(scenario)


@pytest.mark.long
def test_round_trips_of_each_kind_of_statement() -> None:
    found: dict[str, tuple[tuple[int, ...], ...]] = {}

    async def scenario(cluster: SlowCluster) -> None:
        for layout in {layout.schema: layout for layout in LAYOUTS}.values():
            await cluster.session(1).execute(*set_up(layout))
        await trio.sleep(20)
        cluster.lengthen(ROUND_TRIP_MS)
        numbers = count(1)
        for kind in KINDS:
            least = []
            for layout in LAYOUTS:
                session, mode = cluster.session(layout.gateway), "strict" if kind.level == SERIALIZABLE else "postgres"
                await session.execute(f"SET search_path = {layout.schema}", f"SET isolation_mode = '{mode}'")
                runs = []
                for number in islice(numbers, 3):
                    await session.execute(*filled(kind.before, number))
                    runs.append(await round_trips(session, *filled(kind.steps, number)))
                    await session.execute(*filled(kind.after, number))
                least.append(min(runs))
            found[kind.name] = (*found.get(kind.name, ()), tuple(least))

    on_cluster(scenario)
    more = {
        name: levels
        for name, levels in found.items()
        if any(trips > most for level, limits in zip(levels, MOST[name], strict=True) for trips, most in zip(level, limits, strict=True))
    }
    assert not more


@pytest.mark.long
@pytest.mark.parametrize("round_trip_ms", [2, 30, 200])
def test_leases_stay(round_trip_ms: int) -> None:
    async def count_up(session: Session, until: float, commits: list[int]) -> None:
        while trio.current_time() < until:
            await session.execute("UPDATE t SET v = v + 1 WHERE id IN (1, 5)")
            commits.append(1)
            await trio.sleep(0.05)

    async def scenario(cluster: SlowCluster) -> None:
        await make_five_ranges(cluster, round_trip_ms)
        before, commits = [parts.lease_changes for parts in cluster.parts.values()], list[int]()
        await trio.sleep(60)
        async with trio.open_nursery() as nursery:
            for node in NODES:
                nursery.start_soon(count_up, cluster.session(node), trio.current_time() + 20, commits)
        assert [parts.lease_changes for parts in cluster.parts.values()] == before
        assert await cluster.session(FAR).execute("SELECT v FROM t WHERE id IN (1, 5)") == [(len(commits),)] * 2

    on_cluster(scenario)


def test_flushed_commits_share_the_lease_on_the_catalogue() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_five_ranges(cluster)
        session, update = cluster.session(FAR), "UPDATE t SET v = v + 1 WHERE id = 1"
        with mock.patch.object(KvTransaction, "is_full", property(lambda txn: bool(txn.buffered_writes))):
            for statements in (["BEGIN", update, "COMMIT"], [update]):
                assert min([await round_trips(session, *statements) for _ in range(2)]) <= 8

    on_cluster(scenario)


@undoes_a_fix
def test_planted_each_flushed_commit_renews_the_catalogue_lease() -> None:
    plant = undo(CatalogLeases.covers_long_commit, "return left", "return False and left")
    check_guard(plant, test_flushed_commits_share_the_lease_on_the_catalogue)
