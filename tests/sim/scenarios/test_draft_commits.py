"""The only client changes the schema in a transaction, and dsdb's own work gets in the way of its commit."""

import pytest
import trio

from dsdb.sql.catalog import leases
from dsdb.sql.catalog.catalog_rows import read_version
from dsdb.sql.catalog.node_lease import PROMISE_S
from tests.sim.slow_cluster import SlowCluster, on_cluster, outcome

WORK = (
    "DROP SCHEMA IF EXISTS s CASCADE",
    "CREATE SCHEMA s",
    "CREATE TABLE s.a (id SERIAL PRIMARY KEY, n INT)",
    "CREATE TABLE s.b (id INT PRIMARY KEY, a INT REFERENCES s.a)",
    "INSERT INTO s.a (n) SELECT generate_series(1, 20)",
    "INSERT INTO s.b SELECT id, id FROM s.a",
    "UPDATE far SET n = n + 1",
)


async def prepared(cluster: SlowCluster, mode: str, begin_at: int):
    """Return a session at node 2.  Node 3 leads a table that it writes.  begin_at: statements before its BEGIN."""
    await cluster.wait_replicated()
    session = cluster.session(2)
    await session.execute("CREATE TABLE far (id INT PRIMARY KEY, n INT)", "INSERT INTO far VALUES (1, 0)")
    await session.execute("ALTER TABLE far CONFIGURE PLACEMENT (lease_preference = 'zone=3')")
    with trio.fail_after(60):
        while not any(cluster.parts[3].store.holds_lease(desc.range_id) for desc in cluster.parts[3].store.descriptors()):  # noqa: ASYNC110
            await trio.sleep(0.2)
    await session.execute(f"SET isolation_mode = {mode}", "BEGIN", *WORK, "COMMIT", *WORK[:begin_at], "BEGIN", *WORK[begin_at:])
    return session


async def check_once(session) -> None:
    assert await session.execute("SELECT n, (SELECT count(*) FROM s.b), nextval('s.a_id_seq') FROM far") == [(2, 20, 21)]


def before_commit(monkeypatch, act) -> None:
    """Await a function just before the next commit of a draft is sent."""
    commit = leases._commit_in_time

    async def commit_later(txn, deadline):
        monkeypatch.undo()
        await act()
        await commit(txn, deadline)

    monkeypatch.setattr(leases, "_commit_in_time", commit_later)


@pytest.mark.parametrize("mode", ["postgres", "strict"])
def test_a_reader_of_the_catalogue_meets_the_commit_half_done(mode, monkeypatch):
    async def scenario(cluster: SlowCluster) -> None:
        async def delay_rows():
            cluster.network.slow("2", "3", (400, 400))
            nursery.start_soon(read_often)

        async def read_often():
            for _ in range(20):
                await trio.sleep(0.05)
                await read_version(cluster.parts[1].transactions.begin())
            cluster.network.heal()

        session = await prepared(cluster, mode, 2)
        async with trio.open_nursery() as nursery:
            before_commit(monkeypatch, delay_rows)
            await session.execute("COMMIT")
        await check_once(session)

    on_cluster(scenario)


@pytest.mark.parametrize("is_rival", [False, True])
def test_the_commit_outlasts_its_promises(is_rival, monkeypatch):
    async def scenario(cluster: SlowCluster) -> None:
        async def starve():
            await trio.sleep(PROMISE_S + 0.1)
            await cluster.parts[3].leases.renew()
            if is_rival:
                for parts in cluster.parts.values():
                    for replica in parts.store._replicas.values():
                        replica.locks.clear()
                await cluster.session(1).execute("UPDATE far SET n = 10")

        session = await prepared(cluster, "postgres", 0)
        before_commit(monkeypatch, starve)
        assert await outcome(session, "COMMIT") == ("40001" if is_rival else "ok")
        if is_rival:
            assert await session.execute("SELECT n FROM far") == [(10,)]
        else:
            await check_once(session)

    on_cluster(scenario)
