"""Latched reads and read leases on simulated nodes that are far apart: what they save, and what they cost writers."""

import logging
import random
from collections import Counter
from unittest import mock

import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.store.leases import read_leases
from dsdb.txn.range_reads import RangeReads
from tests.sim.features import read_sim
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import ROUND_TRIP_MS, Session, SlowCluster, on_cluster, round_trips

TABLES = "rates", "orders"
READ, WRITE = "SELECT v FROM rates WHERE id = 1", "UPDATE rates SET v = v + 1 WHERE id = 1"
JOIN = "SELECT b.v FROM rates a JOIN rates b ON b.id = a.id + 1 WHERE a.id BETWEEN 1 AND 5"


async def make_tables(cluster: SlowCluster) -> None:
    """Node 1 is the oracle, and leads the one range of both tables."""
    await cluster.wait_replicated()
    for name in TABLES:
        await cluster.session(1).execute(f"CREATE TABLE {name} (id INT PRIMARY KEY, v INT)", f"INSERT INTO {name} VALUES (1, 0), (2, 0)")
    cluster.lengthen(ROUND_TRIP_MS)


async def read_until_local(reader: Session) -> None:
    with trio.fail_after(8):
        for _ in range(read_leases.READS_MIN):
            while await round_trips(reader, READ):
                pass


def test_a_rarely_written_table_is_read_without_a_message_beside_a_busy_one() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_tables(cluster)
        reader, writer = cluster.session(3), cluster.session(1)
        await read_until_local(reader)
        for _ in range(15):
            assert await round_trips(writer, WRITE.replace("rates", "orders")) == 1
            assert await round_trips(reader, READ.replace("rates", "orders")) == 1
            assert await round_trips(reader, READ, JOIN) == 0
        assert await round_trips(reader, "BEGIN", READ, JOIN, "COMMIT") == 1
        assert await round_trips(reader, "SET isolation_mode = 'postgres'", "BEGIN", READ, JOIN, "COMMIT") == 0
        assert await round_trips(writer, WRITE) == 2
        assert await reader.execute(READ) == [(1,)]
        await trio.sleep(3 * read_leases.UNUSED_S)
        assert not any(parts.store.read_leases._asking or parts.store.read_leases._grants for parts in cluster.parts.values())

    on_cluster(scenario)


def test_a_holder_that_is_cut_off_delays_a_writer_by_one_lease() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_tables(cluster)
        await read_until_local(reader := cluster.session(3))
        for other in "12":
            cluster.network.block("3", other)
            cluster.network.block(other, "3")
        assert 450 < await round_trips(cluster.session(1), WRITE) * ROUND_TRIP_MS + 150 < 900
        with pytest.raises(SqlError, match=r"answer|reach|quorum"):
            await reader.execute(READ)

    on_cluster(scenario)


@pytest.mark.long
@pytest.mark.parametrize(
    ("change", "rows"),
    [
        ("TRUNCATE rates", []),
        ("ALTER TABLE rates ALTER v TYPE BIGINT USING 7", [(7,)]),
        (f"ALTER TABLE rates SPLIT AT VALUES (1); {WRITE}", [(1,)]),
        ("DELETE FROM rates; INSERT INTO rates SELECT i, i FROM generate_series(1, 3000) AS g(i)", [(1,)]),
    ],
)
def test_a_holder_sees_each_kind_of_change_at_once(change: str, rows: list) -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_tables(cluster)
        await read_until_local(reader := cluster.session(3))
        await cluster.session(1).execute(*change.split(";"))
        assert await reader.execute(READ) == rows
        await read_until_local(reader)
        assert await reader.execute(READ) == rows

    on_cluster(scenario)


@pytest.mark.long
def test_a_node_without_a_replica_reads_a_copy_of_a_small_table() -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await (cluster := SlowCluster(4)).start(nursery)
            await cluster.session(1).execute("ALTER CLUSTER CONFIGURE PLACEMENT (constraints = '-zone=4')")
            await trio.sleep(15)
            await make_tables(cluster)
            assert not cluster.parts[4].store.descriptors()
            reader, writer, more = cluster.session(4), cluster.session(1), "INSERT INTO rates SELECT i, i FROM generate_series({}, {}) i"
            await writer.execute(more.format(3, 600))
            await read_until_local(reader)
            for rest in ("id IN (0, 2, 600, 601)", "id < 300 ORDER BY id DESC LIMIT 50", "id > 597 ORDER BY id LIMIT 5"):
                query = f"SELECT * FROM rates WHERE {rest}"
                assert await reader.execute(query) == await writer.execute(query)
                assert await round_trips(reader, query) == 0
            await writer.execute(WRITE)
            assert await reader.execute(READ) == [(1,)]
            await read_until_local(reader)
            assert await reader.execute(READ) == [(1,)]
            await writer.execute(more.format(601, read_leases.COPY_ROWS_MAX))
            assert {await round_trips(reader, READ) for _ in range(40)} == {1}
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


def test_an_only_replica_that_restarts_waits_for_the_copies_that_it_has_forgotten() -> None:
    async def main() -> None:
        cluster, engine = SlowCluster(2), MemoryEngine()
        async with trio.open_nursery() as nursery:
            async with trio.open_nursery() as first_run:
                await cluster.start_node(first_run, 1, engine)
                await cluster.session(1).execute("ALTER CLUSTER CONFIGURE PLACEMENT (constraints = '-zone=2')")
                await cluster.start_node(nursery, 2, MemoryEngine())
                await make_tables(cluster)
                await read_until_local(reader := cluster.session(2))
                assert not cluster.parts[2].store.descriptors()
                first_run.cancel_scope.cancel()
                cluster.network.silence("1")
            cluster.lengthen(2)
            await cluster.start_node(nursery, 1, engine.crash(random.Random(0)))
            await cluster.session(1).execute(WRITE)
            assert await reader.execute(READ) == [(1,)]
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


@pytest.mark.long
def test_a_read_latch_costs_the_next_write_of_its_row_nothing() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_tables(cluster)
        await cluster.session(1).execute("ALTER TABLE rates CONFIGURE PLACEMENT (lease_preference = 'zone=2')")
        await trio.sleep(20)
        await (session := cluster.session(2)).execute(WRITE)
        for mode in ("strict", "postgres"):
            await session.execute(f"SET isolation_mode = '{mode}'")
            assert await round_trips(session, *[READ, WRITE] * 5) == 2 * 5

    on_cluster(scenario)


@pytest.mark.long
def test_reads_stay_latched_until_writers_keep_meeting_them(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await make_tables(cluster)
        await cluster.session(1).execute("ALTER TABLE rates CONFIGURE PLACEMENT (lease_preference = 'zone=2')")
        await trio.sleep(20)
        await (session := cluster.session(2)).execute(WRITE, READ)
        await trio.sleep(1)
        for trips in (0, 1):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cluster.session(2).execute, WRITE)
                await trio.sleep(ROUND_TRIP_MS / 2000)
                await session.execute(READ)
            assert await round_trips(session, READ) == trips

    monkeypatch.setattr("dsdb.store.replica.read_latches.CONTENDED_S", 10.0)
    on_cluster(scenario)


@pytest.mark.long
def test_queries_fit_the_order_of_commits_under_faults(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    kinds = ("reads under a read lease", "read leases revoked", "txn: fenced_queries", "txn: fenced_queries_failed")
    for seed in range(1, 5):
        read_sim.simulate(seed, events)
        if seed >= 2 and min(events[kind] for kind in kinds) > 10:
            break
    assert min(events[kind] for kind in kinds) > 10


def test_a_latched_query_that_a_schema_change_has_left_behind_runs_again() -> None:
    query, rows, may_read = "SELECT (SELECT v FROM rates WHERE id = 1), (SELECT v FROM orders WHERE id = 1)", [], trio.Event()
    get, late_tasks = RangeReads.get, []

    async def late_get(self: RangeReads, *asked) -> dict:
        if trio.lowlevel.current_task() in late_tasks:
            await may_read.wait()
        return await get(self, *asked)

    async def read(reader: Session) -> None:
        late_tasks.append(trio.lowlevel.current_task())
        rows.extend(await reader.execute(query))

    async def scenario(cluster: SlowCluster) -> None:
        await make_tables(cluster)
        cluster.lengthen(2)
        await cluster.session(1).execute(*[f"ALTER TABLE {name} CONFIGURE PLACEMENT (lease_preference = 'zone=2')" for name in TABLES])
        await trio.sleep(15)
        await (reader := cluster.session(3)).execute(query, query)
        assert cluster.parts[3].txn_counters.fenced_queries
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read, reader)
            await trio.sleep(0.1)
            await cluster.session(2).execute("TRUNCATE rates", "UPDATE orders SET v = 1")
            may_read.set()

    with mock.patch.object(RangeReads, "get", late_get):
        on_cluster(scenario)
    assert rows == [(None, 1)]
