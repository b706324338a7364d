"""Each change has a position of its own, so that a consumer can continue within a transaction."""

import pytest
import trio
from hypothesis import example, given, settings
from hypothesis import strategies as st

from dsdb.publishing.positions import positions_below
from dsdb.sql.catalog.jobs.replication_slots import REACH
from dsdb.sql.execute.operators import bulk_limits
from dsdb.storage.timestamp import COUNTER_BITS, SPACING, from_milliseconds
from dsdb.txn.commit.steps import ROOM_PER_WRITE, SPACED_WRITES_MAX
from tests.node.hosts import Hosts, simulate
from tests.publishing.consumer import Consumer, connect
from tests.publishing.resuming_consumer import ResumingConsumer
from tests.publishing.scene import Scene, on_a_node, three_nodes

NOW = from_milliseconds(1_800_000_000_000)


@settings(max_examples=40)
@given(block=st.integers(1, 1024), writes=st.integers(1, 2_000))
@example(block=1, writes=SPACED_WRITES_MAX)
@example(block=2, writes=200_000)
def test_positions_fit_into_the_room_of_their_commit(block, writes):
    ts = NOW + block * SPACING - 1
    room = SPACING - 1 if writes <= SPACED_WRITES_MAX else ROOM_PER_WRITE * (writes + SPACING)
    positions = list(positions_below(ts, 2 * writes + 8))
    assert positions == sorted(set(positions))
    assert (ts - room < positions[0], positions[-1] < ts, len(positions)) == (True, True, 2 * writes + 8)
    assert all(position % SPACING for position in positions), "another transaction may end there"


def test_the_commits_of_an_older_node_share_no_position():
    """Its timestamps are consecutive, from the start of each millisecond."""
    counts = {0: 300_000, 1: 128, 2: 3, 3: 128, 200: 100}
    positions = [position for counter, count in counts.items() for position in positions_below(NOW + counter, count)]
    assert positions == sorted(set(positions))
    assert NOW - REACH < positions[0] < positions[-1] < NOW
    assert all(position % 2**COUNTER_BITS >= SPACING for position in positions), "another transaction may end there"


@on_a_node
async def test_a_consumer_continues_after_any_change(scene: Scene) -> None:
    await scene.sql.rows("CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE); CREATE TABLE e (id INT PRIMARY KEY)")
    await scene.sql.rows("CREATE PUBLICATION p FOR ALL TABLES")
    await scene.sql.rows("SELECT pg_create_logical_replication_slot(name, 'pgoutput') FROM unnest('{whole,parts}'::text[]) AS name")
    for text in (
        "INSERT INTO t VALUES (0, 0)",
        "INSERT INTO t VALUES (1, 1), (2, 2)",
        "UPDATE t SET u = -1 WHERE id = 1; UPDATE t SET u = 1 WHERE id = 2; UPDATE t SET u = 2 WHERE id = 1",
        "TRUNCATE e; INSERT INTO e VALUES (1); DELETE FROM t WHERE id = 0",
        "CREATE TABLE n AS SELECT generate_series(1, 2) AS id",
    ):
        await scene.sql.rows(text)
    end = await scene.sql.position()
    whole, parts = [ResumingConsumer(scene.replication, slot, "p") for slot in ("whole", "parts")]
    await whole.follow(until=end)
    for count in (2, *[1] * 8):
        await parts.follow(count)
    assert len(whole.changes) == 10
    assert parts.changes == whole.changes


@pytest.mark.long
def test_large_commits_have_room_beside_small_ones_and_every_node_gives_the_same_positions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 500)
    monkeypatch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 500)

    async def body(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        sessions = [await connect(hosts.network, node.address) for node in nodes]
        await sessions[0].rows("CREATE TABLE t (id INT PRIMARY KEY, n INT); CREATE TABLE s (id INT); CREATE PUBLICATION p FOR ALL TABLES")
        await sessions[0].rows("SELECT pg_create_logical_replication_slot(name, 'pgoutput') FROM unnest('{a,b,c}'::text[]) AS name")

        async def write_small() -> None:
            while not done.is_set():
                await sessions[2].rows("INSERT INTO s VALUES (0)")

        done = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write_small)
            for session, text in (
                (0, "INSERT INTO t SELECT generate_series(1, 300)"),
                (1, "INSERT INTO t SELECT generate_series(301, 1000)"),
                (1, "BEGIN; UPDATE t SET n = 1 WHERE id = ANY (ARRAY(SELECT generate_series(1, 200))); COMMIT"),
                # In strict mode these blocks would be serializable, and go without room because they scan.
                *[(each, "SET isolation_mode = postgres") for each in (0, 1)],
                (0, "BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE t SET n = 2 WHERE id <= 200; COMMIT"),
                (1, "BEGIN ISOLATION LEVEL REPEATABLE READ; DELETE FROM t WHERE id > 700; COMMIT"),
            ):
                await sessions[session].rows(text)
            done.set()
        end = await sessions[0].position()
        found = []
        for node, slot in zip(nodes, "ab"):
            consumer = ResumingConsumer(lambda node=node: connect(hosts.network, node.address, replication="database"), slot, "p")
            await consumer.follow(until=end)
            found.append(consumer.changes)
        assert found[0] == found[1]
        assert len({position for position, _ in found[0]}) == len(found[0]) > 1_700
        # This consumer checks that no message lies below the end of the transaction before it.
        await (consumer := Consumer()).start(await connect(hosts.network, nodes[2].address, replication="database"), "c")
        await consumer.until(end)

    simulate(body)


@on_a_node
async def test_a_large_commit_whose_reads_have_changed_goes_without_room(scene: Scene) -> None:
    await scene.sql.rows("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE busy (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
    await scene.sql.rows("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
    await scene.sql.rows("INSERT INTO t VALUES (0)")
    other = await scene.replication()
    for first, read in ((1, "TABLE busy"), (201, "SELECT FROM busy WHERE id = 201")):
        await scene.sql.rows(f"BEGIN; {read}; INSERT INTO t SELECT generate_series({first}, {first + 199})")
        await other.rows(f"INSERT INTO busy VALUES ({first})")
        await scene.sql.rows("COMMIT")
    consumer = ResumingConsumer(scene.replication, "s", "p")
    for count in (100, 200, 101):
        await consumer.follow(count)
    assert consumer.inserted == list(range(401))
