"""The clean-up job removes the rows of dropped tables and abandoned imports, and no others."""

import gc
import itertools
import re
from collections.abc import Sequence

import pytest
import trio
from trio.testing import MockClock

import dsdb
from dsdb.env import Address
from dsdb.jobs import Cleanup, cleanup
from dsdb.jobs.cleanup import sweep_tokens
from dsdb.node import activity
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.node.parts import NodeParts
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import TABLE_PREFIX, index_prefix, index_span_of, prefix_span, system_key
from tests.jobs.stored_tables import execute, holds_of, stored_rows

ROUNDS = 50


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
    rounds, evict = itertools.count(), cleaning._evict

    async def begin_round() -> None:
        if next(rounds) == ROUNDS:
            running.cancel()
        await evict()

    cleaning._evict = begin_round
    with trio.CancelScope() as running:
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


def with_node(scenario, clock=None) -> None:
    async def main() -> None:
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)), engine=(engine := MemoryEngine()))
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await scenario(node, node.parts, engine)
            nursery.cancel_scope.cancel()

    trio.run(main, clock=clock)


def test_many_dropped_tables_raise_the_threshold_of_their_range_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cleanup, "BATCH_INDEXES", 2)
    raised, request = [], cleanup.CollectGarbageRequest
    monkeypatch.setattr(cleanup, "CollectGarbageRequest", lambda *given, **options: raised.append(given[0]) or request(*given, **options))

    async def scenario(node: Node, parts: NodeParts, engine: MemoryEngine) -> None:
        for name in "abcdef":
            await execute(node, f"CREATE TABLE {name} (id INT PRIMARY KEY)")
            await execute(node, f"INSERT INTO {name} VALUES (1), (2)")
        await execute(node, "ALTER TABLE d SPLIT AT VALUES (2)")
        await execute(node, "DROP TABLE a, b, d, e, f")
        await trio.sleep(0.05)
        holds = holds_of(parts, 0.02)
        await Cleanup(router=parts.router, transactions=parts.transactions, clock=node._clock, is_leader=lambda: True, holds=holds)._step()
        assert len(raised) == len(set(raised)) >= 2
        assert stored_rows(engine) == 2
        assert not await parts.transactions.begin().scan(prefix_span(system_key("garbage")))

    with_node(scenario)


@pytest.mark.long
def test_the_descriptors_of_dropped_tables_do_not_pile_up() -> None:
    async def use(node: Node, name: str) -> None:
        for text in (
            "CREATE TABLE {0} (id INT PRIMARY KEY, n INT UNIQUE)",
            "CREATE TABLE {0}_p (id INT PRIMARY KEY REFERENCES {0}) PARTITION BY RANGE (id)",
            "CREATE TABLE {0}_p1 PARTITION OF {0}_p DEFAULT",
            "INSERT INTO {0} VALUES (1, 1)",
            "INSERT INTO {0}_p VALUES (1)",
            "ALTER TABLE {0} ADD COLUMN m INT",
            "SELECT m FROM {0} JOIN {0}_p USING (id) WHERE n = 1",
            "SELECT attname FROM pg_attribute WHERE attrelid = '{0}'::regclass",
        ):
            await execute(node, text.format(name))

    def descriptors() -> int:
        gc.collect()
        return sum(type(each) is TableDescriptor and each.name.startswith("passing") for each in gc.get_objects())

    async def scenario(node: Node, parts: NodeParts, _: MemoryEngine) -> None:
        await use(node, "staying")
        counts = []
        for name in ("passing_a", "passing_b", "passing_c"):
            await use(node, name)
            await execute(node, f"DROP TABLE {name}_p, {name}")
            before = descriptors()
            await parts.cleanup._evict()
            counts.append(descriptors())
            assert counts[-1] < before
        assert counts[2] <= counts[1], counts
        assert any("staying" in str(key) for key in parts.planner._plans._values)

    # Periodic tasks refer to the catalogue of their last round, so real time would change the counts.
    with_node(scenario, MockClock(autojump_threshold=0))


def test_plans_leave_the_cache_with_their_database_or_temporary_schema() -> None:
    def use(url: str) -> None:
        with dsdb.connect(url, autocommit=True) as staying:
            staying.execute("CREATE DATABASE passing")
            with dsdb.connect(f"{url}/passing", autocommit=True) as connection:
                connection.execute("SELECT count(*) AS of_database FROM pg_class")
            with dsdb.connect(url, autocommit=True) as connection:
                connection.execute("CREATE TEMPORARY TABLE notes (id INT)")
                connection.execute("SELECT count(*) AS of_schema FROM pg_class")
                connection.execute("DISCARD TEMP")
            staying.execute("SELECT count(*) AS of_others FROM pg_class")
            staying.execute("DROP DATABASE passing WITH (FORCE)")

    async def scenario(node: Node, parts: NodeParts, _: MemoryEngine) -> None:
        def cached() -> set[str]:
            return set(re.findall(r"AS (of_\w+)", str(list(parts.planner._plans._values))))

        parts.cleanup._evict_dropped, evict = lambda _: (), parts.cleanup._evict_dropped
        await trio.to_thread.run_sync(use, f"dsdb://{node.address}")
        assert cached() == {"of_database", "of_schema", "of_others"}
        list(evict(parts.cleanup.catalogs.newest))
        assert cached() == {"of_others"}

    with_node(scenario)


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


@pytest.mark.long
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


def test_the_version_tokens_of_removed_rows_are_removed() -> None:
    async def scenario(node: Node, parts: NodeParts, engine: MemoryEngine) -> None:
        async def keys() -> list[bytes]:
            return [key for key, _ in await parts.transactions.begin().scan(prefix_span(TABLE_PREFIX))]

        await execute(node, "CREATE TABLE t (id INT PRIMARY KEY)")
        [kept, _] = await execute(node, "INSERT INTO t VALUES (1), (2) RETURNING xmin")
        await execute(node, "DELETE FROM t WHERE id = 2")
        [token, _, row] = await keys()
        await sweep_tokens(parts.transactions.begin, index_span_of(row).start)
        assert (await keys(), await execute(node, "SELECT xmin FROM t")) == ([token, row], [kept])
        await execute(node, "DROP TABLE t")
        await trio.sleep(0.05)
        holds = holds_of(parts, 0.02)
        await Cleanup(router=parts.router, transactions=parts.transactions, clock=node._clock, is_leader=lambda: True, holds=holds)._step()
        assert await keys() == []

    with_node(scenario)
