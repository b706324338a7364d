"""Garbage collection removes old row versions that no read can need, and late writes get timestamps above its threshold."""

import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.jobs import VersionCollector, version_holds
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import PrewriteReply, PrewriteRequest, TxnMeta
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.timestamp import Timestamp
from tests.jobs.stored_tables import execute, holds_of, stored_rows

WRITES = 20
AGE_S = 0.05


async def collect(node: Node, *, age_s: float = AGE_S, writes_min: int = 5) -> None:
    """Run a new collector for some rounds, between which writes become old."""
    assert node.parts is not None
    collector = VersionCollector(
        store=node.parts.store,
        oracle=node.parts.oracle,
        clock=node._clock,
        holds=holds_of(node.parts, age_s),
        writes_min=writes_min,
    )
    for _ in range(3):
        await trio.sleep(1.2 * AGE_S)
        await collector._step()


def test_old_versions_are_removed_and_late_writes_land_above_the_threshold() -> None:
    async def main() -> None:
        engine = MemoryEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            parts = node.parts
            assert parts is not None
            await execute(node, "CREATE TABLE t (id INT PRIMARY KEY, n INT)")
            await execute(node, "INSERT INTO t VALUES (1, 0), (2, 0)")
            early = await parts.oracle.fresh()
            for _ in range(WRITES):
                await execute(node, "UPDATE t SET n = n + 1 WHERE id = 1")
            await execute(node, "DELETE FROM t WHERE id = 2")
            assert stored_rows(engine) == WRITES + 3

            await collect(node, age_s=60)
            await collect(node, writes_min=1_000)
            assert stored_rows(engine) == WRITES + 3, "the versions are too new, or too few to collect"
            await collect(node)
            assert stored_rows(engine) == 1, "only the newest version of the remaining row is left"
            assert await execute(node, "SELECT id, n FROM t WHERE id = 1") == [(1, WRITES)]

            # An old prewrite arrives late, and the key no longer has the later versions that would move it up (rule 31).
            catalog = await parts.leases.acquire()
            (database,) = [database for database in catalog.databases() if catalog.table(database.database_id, "t")]
            table = catalog.table(database.database_id, "t")
            assert table is not None
            key = rows_of(table).key_of([2])
            meta = TxnMeta(AttemptId(b"a" * 16), key, early)
            reply = await parts.router.send(key, lambda desc: PrewriteRequest(desc.range_id, meta, early, (key,), (b"late",)))
            assert isinstance(reply, PrewriteReply)
            assert reply.ts > threshold(node), "the intent is above the threshold, so it cannot commit at its old timestamp"
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_versions_that_an_open_transaction_reads_are_kept_for_some_time(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        engine = MemoryEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await execute(node, "CREATE TABLE t (id INT PRIMARY KEY, n INT)")
            await execute(node, "INSERT INTO t VALUES (1, 0)")
            connection = await trio.to_thread.run_sync(dsdb.connect, f"dsdb://{node.address}")

            async def query(text: str) -> list[tuple[object, ...]]:
                return await trio.to_thread.run_sync(lambda: connection.execute(text).fetchall())

            assert await query("SELECT n FROM t WHERE id = 1") == [(0,)]
            for _ in range(WRITES):
                await execute(node, "UPDATE t SET n = n + 1 WHERE id = 1")
            await collect(node)
            assert await query("SELECT sum(n) FROM t") == [(0,)], "the open transaction still reads the versions from its start"
            monkeypatch.setattr(version_holds, "HOLD_S", 0.0)
            monkeypatch.setattr(version_holds, "TRANSACTION_HOLD_MIN_S", 0.05)
            await collect(node)
            with pytest.raises(dsdb.Error):
                await query("SELECT max(n) FROM t")
            await trio.to_thread.run_sync(connection.close)
            nursery.cancel_scope.cancel()

    trio.run(main)


def threshold(node: Node) -> Timestamp:
    assert node.parts is not None
    return max(replica.machine.state.threshold for replica in node.parts.store._replicas.values())
