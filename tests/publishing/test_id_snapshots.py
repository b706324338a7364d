"""pg_current_snapshot() tells which transactions of all nodes its statement sees, and consumers can compare it with their stream."""

import struct

import trio

from dsdb.sql.types.builtin.transaction_ids import snapshot_of
from tests.node.hosts import Hosts, simulate
from tests.publishing.consumer import connect
from tests.publishing.scene import Scene, on_a_node, refused, three_nodes

SEEN = "SELECT id FROM t ORDER BY id"


def test_a_snapshot_has_exactly_the_transactions_whose_rows_it_sees() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        first, second, reader = [await connect(hosts.network, node.address) for node in nodes]
        await first.rows("CREATE TABLE t (id XID8 PRIMARY KEY DEFAULT pg_current_xact_id())")
        write = "INSERT INTO t DEFAULT VALUES RETURNING id"
        [early] = await first.rows(f"BEGIN; {write}")
        [ended] = await second.rows(write)
        [undone] = await second.rows(f"BEGIN; {write}; ROLLBACK")
        await trio.sleep(0.01)
        assert await reader.rows(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {SEEN}") == [ended]
        await first.rows("COMMIT")
        [late] = await second.rows(write)
        ids = f"unnest('{{{early},{ended},{undone},{late}}}'::xid8[]) AS id"
        visible = f"SELECT pg_visible_in_snapshot(id, pg_current_snapshot()) FROM {ids}"
        assert await reader.rows(visible) == ["f", "t", "t", "f"]
        assert await reader.rows("SELECT pg_snapshot_xmin(s) FROM pg_current_snapshot() AS s") == [early]
        await trio.sleep(0.01)
        assert await reader.rows(f"COMMIT; {visible}") == ["t"] * 4
        assert len(await reader.rows("SELECT id FROM t WHERE id < pg_snapshot_xmin(pg_current_snapshot())")) == 3
        hosts.kill(nodes[1])
        with refused("57P03"):
            await reader.rows("SELECT pg_current_snapshot()")

    simulate(body)


@on_a_node
async def test_the_ids_of_a_stream_lie_on_the_right_side_of_a_snapshot(scene: Scene) -> None:
    await scene.follow("CREATE TABLE t (id INT PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
    await scene.sql.rows("INSERT INTO t VALUES (1)")
    [text] = await scene.sql.rows("SELECT pg_current_snapshot()")
    await scene.sql.rows("INSERT INTO t VALUES (2)")
    await trio.sleep(20)
    await scene.sql.rows("INSERT INTO t VALUES (3)")
    ids: list[int] = []
    while len(ids) < 3:
        _, data = await scene.sender.next()
        ids += struct.unpack_from(">I", data, 42) if data[:1] + data[25:26] == b"wB" else ()
    assert [(number - snapshot_of(text).xmax) % 2**32 < 2**31 for number in ids] == [False, True, True]


@on_a_node
async def test_the_control_functions_agree_with_a_replication_connection(scene: Scene) -> None:
    [system] = await (await scene.replication()).rows("IDENTIFY_SYSTEM")
    identity = "SELECT (pg_control_system()).system_identifier, (pg_control_checkpoint()).timeline_id"
    assert await scene.sql.rows(identity) == [" ".join(system.split()[:2])]
    await scene.sql.rows("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
    behind = "SELECT slot_name, redo_lsn > restart_lsn, checkpoint_time >= now() FROM pg_control_checkpoint(), pg_replication_slots"
    assert await scene.sql.rows(behind) == ["s t t"]


@on_a_node
async def test_a_consumer_finds_that_it_owns_its_publication(scene: Scene) -> None:
    await scene.sql.rows("CREATE PUBLICATION p; CREATE ROLE ann")
    owns = "SELECT current_role, pg_get_userbyid(pubowner) = current_role FROM pg_publication"
    await scene.sql.rows(f"CREATE VIEW v (name, owns) AS {owns}; GRANT SELECT ON v TO ann")
    assert await scene.sql.rows(f"{owns}; SET ROLE ann; {owns}; TABLE v") == ["root t", "ann f", "ann f"]
