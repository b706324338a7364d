"""Connections for asyncio and trio, and pools for threads, each against one node in this process."""

import asyncio
import contextlib
import copy
import threading
from collections.abc import Awaitable, Callable, Iterator

import anyio
import pytest
import trio

import dsdb
from dsdb.driver.aio.connection import AsyncConnection
from dsdb.driver.connection import Connection
from dsdb.sql.ports.transaction_status import TransactionStatus

Runner = Callable[[Callable[[], Awaitable[None]]], None]
LOOPS = pytest.mark.parametrize("run", [trio.run, lambda work: asyncio.run(work())], ids=["trio", "asyncio"])


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    path = str(tmp_path_factory.mktemp("loops"))
    with dsdb.connect(path) as connection:
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT)")
        connection.execute("INSERT INTO t SELECT g, g % 7 FROM generate_series(1, 2000) s(g)")
        connection.commit()
        yield path


@LOOPS
def test_a_connection_works_in_an_event_loop(run: Runner, directory: str) -> None:
    async def main() -> None:
        async with await dsdb.connect_async(directory) as connection:
            assert [row async for row in await connection.execute("SELECT id FROM t WHERE id < :end ORDER BY 1", {"end": 3})] == [
                (1,),
                (2,),
            ]
            cursor = await connection.execute("SELECT * FROM t")
            assert (await cursor.fetch_arrow_table()).num_rows == 2_000
            with contextlib.suppress(ZeroDivisionError):
                async with connection.transaction():
                    await connection.execute("DELETE FROM t")
                    raise ZeroDivisionError
            await connection.rollback()

            async def count(inner: AsyncConnection) -> object:
                return await (await inner.execute("SELECT count(*) FROM t")).fetchone()

            assert await connection.run(count) == (2_000,)

    run(main)


@LOOPS
def test_a_cancelled_task_ends_its_statement_and_rolls_back(run: Runner, directory: str) -> None:
    async def main() -> None:
        async with await dsdb.connect_async(directory) as connection:
            await connection.execute("DELETE FROM t")
            with anyio.move_on_after(0.05) as scope:
                await connection.execute("SELECT sum(a.g * b.g % 7) FROM generate_series(1, 300000) a(g), generate_series(1, 300000) b(g)")
            assert scope.cancelled_caught
            assert connection.transaction_status is TransactionStatus.FAILED
            await connection.rollback()
            assert await (await connection.execute("SELECT count(*) FROM t")).fetchall() == [(2_000,)]

    run(main)


@LOOPS
def test_changes_arrive_until_the_task_is_cancelled(run: Runner, directory: str) -> None:
    async def main() -> None:
        async with await dsdb.connect_async(directory, autocommit=True) as connection:
            await connection.execute("CREATE TABLE IF NOT EXISTS followed (id INT PRIMARY KEY, filling TEXT)")
            await connection.execute("INSERT INTO followed SELECT g, repeat('x', 1000) FROM generate_series(1, 3000) s(g)")
            seen: list[int] = []
            stream = connection.changes("followed")
            with anyio.fail_after(20), anyio.CancelScope() as scope:
                async for batch in stream:
                    seen += batch.column("id").to_pylist()
                    if stream.resolved is not None and len(seen) == 3_000:
                        await connection.execute("DELETE FROM followed")
                    elif len(seen) == 6_000:
                        # The next batch never comes.
                        scope.deadline = anyio.current_time() + 0.05
            assert scope.cancelled_caught
            assert seen == [*range(1, 3_001)] * 2
            assert [batch async for batch in stream] == []
            async with connection.changes("followed", since=stream.resolved) as rest:
                assert (await anext(rest)).num_rows == 0
            # The sessions of both streams end; this one and that of the fixture stay.
            sessions = None
            with anyio.fail_after(20):
                while sessions != (2,):
                    sessions = await (await connection.execute("SELECT count(*) FROM system.sessions")).fetchone()

    run(main)


def test_threads_share_the_connections_of_a_pool(directory: str) -> None:
    used: set[Connection] = set()

    def work() -> None:
        for _ in range(5):
            with pool.connection() as connection:
                used.add(connection)
                connection.execute("UPDATE t SET a = 0 WHERE id = -1")

    with dsdb.Pool(directory, size_max=2, wait_s=30) as pool:
        threads = [threading.Thread(target=work) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(used) <= 2
        with contextlib.suppress(ZeroDivisionError), pool.connection() as connection:
            connection.execute("DELETE FROM t")
            raise ZeroDivisionError
        assert pool.run(lambda connection: connection.execute("SELECT count(*) FROM t").fetchone()) == (2_000,)
    assert all(connection.closed for connection in used)
    with pytest.raises(dsdb.InterfaceError, match="closed"), pool.connection():
        pass


def test_a_pool_in_use_lets_others_wait_only_so_long() -> None:
    with dsdb.Pool(size_max=1, wait_s=0.01) as pool, pool.connection() as connection:
        connection.execute("CREATE TABLE t (a INT)")
        with pytest.raises(dsdb.OperationalError, match="in use"), pool.connection():
            pass


def test_a_notebook_shows_the_next_rows_without_fetching_them(directory: str) -> None:
    with dsdb.connect(directory) as connection:
        cursor = connection.execute("SELECT id, '<b>' FROM t ORDER BY id")
        shown = cursor._repr_html_()
        assert "<tr><td>20</td><td>&lt;b&gt;</td></tr></tbody>" in shown
        assert "more" in shown
        assert cursor.fetchone() == (1, "<b>")
        cursor.scroll(1_998)
        assert (cursor.rownumber, cursor.fetchall()) == (1_999, [(2_000, "<b>")])
        with pytest.raises(IndexError):
            cursor.scroll(1)
        for thing in (connection, cursor):
            with pytest.raises(TypeError, match="pickled"):
                copy.copy(thing)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_an_async_pool_gets_its_connection_back_after_errors_and_cancellation(backend: str) -> None:
    async def main() -> None:
        async with dsdb.AsyncPool(size_max=1, wait_s=0.01) as pool:
            async with pool.connection() as connection:
                await connection.execute("CREATE TABLE t (id INT PRIMARY KEY)")
                with pytest.raises(dsdb.OperationalError, match="in use"):
                    await pool.run(lambda lent: lent.execute("SELECT 1"))
            for tenant, message in (((42,), "expected a table's name"), ("missing", "does not exist"), (("t", "x"), "invalid input")):
                with pytest.raises(dsdb.Error, match=message):
                    await pool.run(lambda lent: lent.execute("SELECT 1"), tenant=tenant)
            with anyio.CancelScope() as scope:
                async with pool.connection(tenant=("t", 1)) as connection:
                    await connection.execute("INSERT INTO t VALUES (1)")
                    scope.deadline = anyio.current_time() + 0.05
                    await connection.execute("SELECT pg_sleep(60)")
            async with pool.connection(tenant="t") as connection:
                assert await (await connection.execute("SELECT * FROM t")).fetchall() == []
        with pytest.raises(dsdb.InterfaceError, match="closed"):
            await pool.run(lambda lent: lent.execute("SELECT 1"))

    anyio.run(main, backend=backend)
