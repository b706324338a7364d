"""Optimistic locking by xmin loses no update, at any isolation level."""

import threading
from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

THREADS, ROUNDS = 3, 4


@pytest.fixture(scope="module")
def database() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE counters (id INT PRIMARY KEY, n INT)")
        connection.execute("INSERT INTO counters VALUES (1, 0), (2, 0)")
        yield connection


@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_only_one_writer_of_a_version_succeeds(database: Connection, level: str) -> None:
    database.execute("UPDATE counters SET n = 0 WHERE id = 1")
    other = database.execute("SELECT xmin FROM counters WHERE id = 2").fetchall()
    together, counts = threading.Barrier(THREADS, timeout=60), list[int]()

    def run() -> None:
        with database.clone() as connection:
            connection.execute(f"SET default_transaction_isolation = '{level}'")
            for _ in range(ROUNDS):
                together.wait()
                [(n, version)] = connection.execute("SELECT n, xmin FROM counters WHERE id = 1").fetchall()
                together.wait()
                counts.append(connection.execute("UPDATE counters SET n = ? WHERE id = 1 AND xmin = ?", (n + 1, version)).rowcount)

    threads = [threading.Thread(target=run) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert (len(counts), sum(counts)) == (THREADS * ROUNDS, ROUNDS)
    assert database.execute("SELECT n FROM counters WHERE id = 1").fetchall() == [(ROUNDS,)]
    assert database.execute("SELECT xmin FROM counters WHERE id = 2").fetchall() == other


def test_a_waiting_writer_sees_a_new_version_with_the_same_values(database: Connection) -> None:
    [(version,)] = database.execute("SELECT xmin FROM counters WHERE id = 2").fetchall()
    counts = list[int]()
    with database.clone() as first, database.clone() as second:
        first.execute("BEGIN")
        first.execute("UPDATE counters SET n = n WHERE id = 2")
        second.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        update = "UPDATE counters SET n = 9 WHERE id = 2 AND xmin = ?"
        waiter = threading.Thread(target=lambda: counts.append(second.execute(update, (version,)).rowcount))
        waiter.start()
        while waiter.is_alive() and not database.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall():
            pass
        first.execute("COMMIT")
        waiter.join()
        second.execute("COMMIT")
    assert counts == [0]


@pytest.mark.parametrize("begin", ["", "BEGIN ISOLATION LEVEL SERIALIZABLE", "BEGIN ISOLATION LEVEL READ COMMITTED"])
def test_a_returned_version_is_the_one_that_others_read(database: Connection, begin: str) -> None:
    read, versions = "SELECT xmin FROM counters WHERE id = 3", list[object]()
    for write in (
        "INSERT INTO counters VALUES (3, 0) RETURNING xmin",
        "UPDATE counters SET n = n WHERE id = 3 RETURNING xmin",
        "UPDATE counters SET n = n WHERE id = 3",
        "INSERT INTO counters VALUES (3, 0) ON CONFLICT (id) DO UPDATE SET n = 1 RETURNING xmin",
    ):
        database.execute(begin)
        written = database.execute(write)
        versions += (written if written.description else database.execute(read)).fetchall()
        database.execute("COMMIT" if begin else "")
        assert database.execute(read).fetchall() == versions[-1:]
    assert len(set(versions)) == len(versions)
    assert database.execute("SELECT id FROM counters WHERE age(xmin) > 0 ORDER BY age(xmin) LIMIT 1").fetchall() == [(3,)]
    assert database.execute("DELETE FROM counters WHERE id = 3 RETURNING xmin").fetchall() == versions[-1:]


@pytest.mark.parametrize("xmin_type", ["bigint", "xid"])
def test_a_transaction_finds_its_own_rows_by_its_id(database: Connection, xmin_type: str) -> None:
    database.execute(f"SET xmin_type = {xmin_type}; BEGIN; INSERT INTO counters VALUES (3, 0)")
    assert database.execute("SELECT id FROM counters WHERE xmin = pg_current_xact_id()::xid").fetchall() == [(3,)]
    database.execute("ROLLBACK")
