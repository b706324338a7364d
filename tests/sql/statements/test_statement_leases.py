"""An idle node's catalogue may be outdated, so no statement uses it after its lease has expired."""

import pytest
import trio

from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import SerializationError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from tests.sql.conformance import LocalDatabase, telling


def test_a_node_with_an_expired_lease_sees_a_new_table() -> None:
    async def scenario() -> None:
        idle = LocalDatabase()
        session = SessionState()
        await idle.found()
        await idle.run(session, "SELECT 1")
        assert idle.catalogs.acquire_nowait() is not None
        maker = _another_node(idle)
        idle.store.clock = Timestamp(idle.store.clock + from_milliseconds(7_200_000))
        await maker.run(session, "CREATE TABLE made (id INT PRIMARY KEY)")
        ((_, shown),) = await idle.run(session, "SHOW TABLES")
        assert [row[-1] for row in shown] == ["made"]
        idle.store.clock = Timestamp(idle.store.clock + from_milliseconds(7_200_000))
        await maker.run(session, "CREATE TABLE made_later (id INT PRIMARY KEY)")
        await idle.run(session, "INSERT INTO made_later VALUES (1)")
        idle.close()
        maker.close()

    trio.run(scenario)


def test_a_cursor_is_declared_once_if_read_committed_must_renew_the_lease() -> None:
    async def scenario() -> None:
        idle, session = LocalDatabase(), SessionState()
        await idle.found()
        await idle.run(session, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1); SET isolation_mode = postgres")
        idle.store.clock = Timestamp(idle.store.clock + from_milliseconds(7_200_000))
        results = await idle.run(session, "BEGIN; DECLARE c CURSOR FOR SELECT id FROM t WHERE id = 1; FETCH ALL FROM c")
        assert results[-1][1] == [(1,)]
        idle.close()

    trio.run(scenario)


def test_a_node_with_an_expired_lease_reads_rows_of_new_columns() -> None:
    async def scenario() -> None:
        idle, session = LocalDatabase(), SessionState()
        await idle.found()
        await idle.run(session, "CREATE TABLE t (id INT PRIMARY KEY, a INT)")
        await idle.run(session, "INSERT INTO t VALUES (1, 1), (2, 2)")
        maker = _another_node(idle)
        for number, statement in enumerate(
            ["SELECT b0 FROM t WHERE id = 1", "UPDATE t SET a = 5 WHERE id = 1", "DELETE FROM t WHERE a > 1"]
        ):
            idle.store.clock = Timestamp(idle.store.clock + from_milliseconds(7_200_000))
            await maker.run(session, f"ALTER TABLE t ADD b{number} INT")
            await maker.run(session, f"ALTER TABLE t ADD c{number} INT DEFAULT 3")
            await maker.run(session, "UPDATE t SET a = a + 1")
            await idle.run(session, statement)
        idle.close()
        maker.close()

    trio.run(scenario)


def test_a_transaction_that_locks_a_row_of_a_later_version_of_its_table_is_retried() -> None:
    async def scenario() -> None:
        database, session, other = LocalDatabase(), SessionState(), SessionState()
        await database.found()
        await database.run(session, "CREATE TABLE t (id INT PRIMARY KEY, a INT)")
        await database.run(session, "INSERT INTO t VALUES (1, 1), (2, 2)")
        await database.run(session, "BEGIN")
        await database.run(session, "SELECT * FROM t WHERE id = 2")
        await database.run(other, "ALTER TABLE t ADD b INT")
        await database.run(other, "UPDATE t SET b = 1")
        with pytest.raises(SerializationError):
            await database.run(session, "UPDATE t SET a = 5 WHERE id = 1")
        await database.run(session, "ROLLBACK")
        database.close()

    trio.run(scenario)


def _another_node(idle: LocalDatabase) -> LocalDatabase:
    """Return a database on the same store, with a lease of its own."""
    leases = CatalogLeases(
        node_id=2, transactions=idle.store.begin, fresh_timestamp=idle.store.fresh_timestamp, notify=telling(), duration_ms=1000
    )
    maker = LocalDatabase()
    maker.store, maker.catalogs = idle.store, leases
    maker.services.begin, maker.services.catalogs = idle.store.begin, leases
    return maker
