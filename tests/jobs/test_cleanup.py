"""The clean-up job removes the rows of dropped tables and abandoned imports, and no others."""

from collections.abc import Sequence

import pytest
import trio

import dsdb
from dsdb.env import Address
from dsdb.jobs import Cleanup, VersionHolds, cleanup
from dsdb.node import activity
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.node.parts import NodeParts
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.engine import Family
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import TABLE_PREFIX, index_prefix, prefix_end


async def execute(node: Node, text: str) -> list[tuple[object, ...]]:
    assert node.parts is not None
    (statement,) = node.parts.executor.prepare(text)
    result = await node.parts.executor.run(SessionState(), statement, [])
    return result.rows or []


def stored_rows(engine: MemoryEngine) -> int:
    return sum(len(keys) for keys, _ in engine.scan(Family.DELTA, TABLE_PREFIX, prefix_end(TABLE_PREFIX)))


def holds_of(parts: NodeParts, age_s: float) -> VersionHolds:
    return VersionHolds(parts.transactions.begin, parts.activity.oldest_read, age_s=age_s)


async def clean(node: Node, *, is_leader: bool = True, temporary_schemas: Sequence[int | None] = ()) -> None:
    assert node.parts is not None
    parts = node.parts
    cleaning = Cleanup(
        router=parts.router,
        transactions=parts.transactions,
        clock=node._clock,
        is_leader=lambda: is_leader,
        temporary_schemas=lambda: temporary_schemas,
        holds=holds_of(parts, 0.02),
        interval_s=0.01,
    )
    with trio.move_on_after(0.5):
        await cleaning.run()


def test_an_abandoned_resumable_import_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        engine = MemoryEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            await execute(node, "CREATE TABLE t (id INT PRIMARY KEY)")
            [(job_id, _, _)] = await execute(node, "IMPORT INTO t BEGIN 'files'")
            txn = node.parts.transactions.begin()
            txn.put(index_prefix(1, int(str(job_id)), 1) + b"row", b"")
            await txn.commit()
            await clean(node)
            assert (stored_rows(engine), len(await execute(node, "SHOW JOBS"))) == (1, 1)
            monkeypatch.setattr(cleanup, "IMPORT_AGE_S", 0.0)
            await clean(node)
            assert (stored_rows(engine), await execute(node, "SHOW JOBS")) == (0, [])
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_rows_of_a_dropped_table_are_removed_from_all_its_ranges() -> None:
    async def main() -> None:
        engine = MemoryEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            for table in ("dropped", "kept"):
                await execute(node, f"CREATE TABLE {table} (id INT PRIMARY KEY)")
                await execute(node, f"INSERT INTO {table} VALUES (1), (2)")
            await execute(node, "ALTER TABLE dropped SPLIT AT VALUES (2)")
            await execute(node, "DROP TABLE dropped")
            await clean(node, is_leader=False)
            assert stored_rows(engine) == 4
            await clean(node)
            assert stored_rows(engine) == 2
            assert await execute(node, "SELECT id FROM kept WHERE id = 2") == [(2,)]
            nursery.cancel_scope.cancel()

    trio.run(main)


def test_temporary_tables_of_killed_sessions_are_removed() -> None:
    async def main() -> None:
        engine = MemoryEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            assert node.parts is not None
            executor, sessions = node.parts.executor, [SessionState(), SessionState()]
            for session in sessions:
                for text in ("CREATE TEMP TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1)"):
                    await executor.run(session, executor.prepare(text)[0], [])
            living = sessions[0].temporary.schema_id
            await clean(node, temporary_schemas=[living])
            assert stored_rows(engine) == 1
            await executor.end(sessions[0])
            await clean(node)
            assert stored_rows(engine) == 0
            nursery.cancel_scope.cancel()

    trio.run(main)


@pytest.mark.parametrize("is_slow", [False, True], ids=["answers", "too slow to answer"])
def test_a_drop_does_not_end_an_old_transaction_of_another_node(is_slow: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        engine = MemoryEngine()
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=engine)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            gateway = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0), join=(node.address,)))
            await nursery.start(gateway.run)
            for table in ("dropped", "kept"):
                await execute(node, f"CREATE TABLE {table} (id INT PRIMARY KEY)")
                await execute(node, f"INSERT INTO {table} VALUES (1), (2)")
            connection = await trio.to_thread.run_sync(dsdb.connect, f"dsdb://{gateway.address}")

            async def query(text: str) -> list[tuple[object, ...]]:
                return await trio.to_thread.run_sync(lambda: connection.execute(text).fetchall())

            assert await query("SELECT id FROM kept WHERE id = 1") == [(1,)]
            await execute(node, "DROP TABLE dropped")
            with monkeypatch.context() as patch:
                if is_slow:
                    patch.setattr(activity, "ANSWER_S", 0.0)
                await clean(node)
            assert await query("SELECT id FROM kept WHERE id = 2") == [(2,)]
            assert stored_rows(engine) == 4
            await trio.to_thread.run_sync(connection.close)
            with trio.fail_after(60):
                while stored_rows(engine) != 2:
                    await clean(node)
            nursery.cancel_scope.cancel()

    trio.run(main)
