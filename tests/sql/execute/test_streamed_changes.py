"""An UPDATE whose WHERE calls a volatile function takes each row before it tests the next, and still locks the rows that it changes."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import dsdb
from dsdb.driver.connection import Connection

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, 0 FROM generate_series(1, 5) g;
CREATE TABLE other (n int); INSERT INTO other VALUES (0);
CREATE FUNCTION own_sum() RETURNS bigint LANGUAGE sql AS 'SELECT sum(n) FROM t';
CREATE FUNCTION other_sum() RETURNS bigint LANGUAGE sql AS 'SELECT sum(n) FROM other';
"""


@pytest.fixture
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as found:
        found.execute(SCHEMA)
        yield found


def test_the_function_sees_the_earlier_rows(connection: Connection) -> None:
    assert connection.execute("UPDATE t SET n = 1 WHERE own_sum() < 3 RETURNING id").fetchall() == [(1,), (2,), (3,)]
    assert connection.execute("DELETE FROM t WHERE own_sum() > 1 RETURNING id").fetchall() == [(1,), (2,)]


def test_the_rows_are_stored_together_if_the_function_reads_only_other_tables(connection: Connection) -> None:
    connection.execute("INSERT INTO t SELECT g, 0 FROM generate_series(6, 2100) g")
    # One by one, each new key would meet the next row.
    assert connection.execute("UPDATE t SET id = id + 1 WHERE other_sum() = 0").rowcount == 2100
    assert connection.execute("SELECT min(id), max(id) FROM t").fetchall() == [(2, 2101)]


@pytest.mark.parametrize("function", ["own_sum", "other_sum"])
def test_only_the_changed_rows_are_locked(connection: Connection, function: str) -> None:
    connection.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    connection.execute(f"UPDATE t SET n = 1 WHERE {function}() * 0 + id < 3")
    with connection.clone() as second:
        second.autocommit = True
        assert second.execute("SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED").fetchall() == [(3,), (4,), (5,)]
    connection.execute("COMMIT")


@pytest.mark.parametrize("function", ["own_sum", "other_sum"])
@pytest.mark.parametrize("level", ["READ COMMITTED", "SERIALIZABLE"])
def test_concurrent_writers_lose_no_update(connection: Connection, function: str, level: str) -> None:
    def write(_: int) -> None:
        with connection.clone() as own:
            own.autocommit = True
            own.execute(f"SET default_transaction_isolation = '{level}'")
            for _ in range(10):
                own.execute(f"UPDATE t SET n = n + 1 WHERE {function}() + id > 0")

    with ThreadPoolExecutor(3) as threads:
        list(threads.map(write, range(3)))
    assert connection.execute("SELECT DISTINCT n FROM t").fetchall() == [(30,)]
