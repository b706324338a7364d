"""Small idle ranges are merged with their left neighbours, unless settings or placements keep them apart."""

import msgspec
import trio

from dsdb.env import Address
from dsdb.storage.keys import KEY_MAX, SYSTEM_END, system_key, table_prefix
from dsdb.store.load.range_settings import StoredSettings
from tests.coordinator.range_listings import index
from tests.node.hosts import Host, Hosts, simulate, until
from tests.sim.nodes.clients.node_clients import execute

TABLES = range(50, 62)
PLACED = 56
"""A table with a placement of its own."""


def key(table: int) -> bytes:
    return table_prefix(1, table)


def test_the_ranges_that_dropped_tables_leave_become_one_but_for_a_placed_table() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        parts = host.parts
        await parts.bounds.splits.split([key(table) for table in TABLES])
        txn = parts.transactions.begin()
        for table in TABLES:
            txn.put(key(table) + b"row", b"%d" % table)
        txn.put(system_key("ranges", PLACED), msgspec.msgpack.encode(StoredSettings(database_id=1, replicas=1)))
        await txn.commit()
        await trio.sleep(60)
        assert len(parts.store.descriptors()) == len(TABLES) + 2, "by default ranges rest for longer"

        assert host.node is not None
        await execute(host.node, "SET CLUSTER SETTING merge_after = '20s'")
        wanted = [(SYSTEM_END, key(PLACED)), (key(PLACED), key(PLACED + 1)), (key(PLACED + 1), KEY_MAX)]

        async def are_merged() -> bool:
            return [(desc.start_key, desc.end_key) for desc in await index(host)] == wanted

        await until(are_merged)
        assert sorted(parts.store.descriptors()[1:], key=lambda desc: desc.start_key) == await index(host)
        assert await parts.transactions.begin().get([key(table) + b"row" for table in TABLES]) == [b"%d" % table for table in TABLES]
        assert await parts.range_checks.structure() == []

    simulate(body)


def test_a_gateway_that_knows_only_the_left_range_of_a_merge_reads_each_row_once() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        node, cache = host.node, host.parts.router.cache
        assert node is not None
        await execute(node, "CREATE TABLE t (k int PRIMARY KEY)")
        await execute(node, "INSERT INTO t SELECT generate_series(1, 3000)")
        await execute(node, "ALTER TABLE t SPLIT AT VALUES (2001)")
        left = (await index(host))[-2]
        await execute(node, "ALTER TABLE t UNSPLIT ALL")
        await execute(node, "SET CLUSTER SETTING merge_after = '20s'")

        async def is_merged() -> bool:
            return all(desc.end_key != left.end_key for desc in await index(host))

        await until(is_merged)
        # The first run of a query may look up the ranges before its scan, which would correct the cache.
        assert len(await execute(node, "SELECT k FROM t")) == 3000
        # A node without a replica has this cache if its last look-up of descriptors ended at the left range.
        cache.evict(cache.entries()[-1])
        cache.update(left, left.replicas[0].store_id)
        assert len(await execute(node, "SELECT k FROM t")) == 3000

    simulate(body)
