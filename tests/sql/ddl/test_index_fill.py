"""CREATE INDEX on a large table while other connections change it."""

import random
import threading

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.errors import IntegrityError
from dsdb.sql.ddl.tables.online import index_backfill

ROWS = 5_000
"""Enough for a load (`LOADED_ROWS_MIN`)."""


def change_rows(connection: Connection, seed: int, stop: threading.Event, failures: list[Exception]) -> None:
    """Change rows to other values and back, remove rows and add them again, until told to stop."""
    connection.autocommit = True
    chance = random.Random(seed)
    try:
        while not stop.is_set():
            row = 4 * chance.randrange(ROWS // 4) + seed
            match chance.randrange(4):
                case 0:
                    connection.execute("UPDATE t SET a = a + 1 WHERE id = ?", [row])
                case 1:
                    connection.execute("UPDATE t SET a = id % 100 WHERE id = ?", [row])
                case 2:
                    connection.execute("DELETE FROM t WHERE id = ?", [row])
                case _:
                    connection.execute(
                        "INSERT INTO t VALUES (?, ?, ?) ON CONFLICT (id) DO UPDATE SET b = 'again'", [row, row % 100, str(row)]
                    )
    except Exception as error:  # a thread's root: the test raises it
        failures.append(error)
    finally:
        connection.close()


@pytest.mark.long
def test_an_index_equals_its_table_that_others_change_meanwhile() -> None:
    connection = dsdb.connect(autocommit=True)
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT)")
    connection.execute(f"INSERT INTO t SELECT i, i % 100, i::TEXT FROM generate_series(0, {ROWS - 1}) s(i)")
    stop, failures = threading.Event(), list[Exception]()
    writers = [threading.Thread(target=change_rows, args=(connection.clone(), seed, stop, failures)) for seed in range(4)]
    for writer in writers:
        writer.start()
    try:
        connection.execute("CREATE INDEX plain ON t (a DESC) INCLUDE (b)")
        connection.execute("CREATE UNIQUE INDEX one ON t (a, id)")
        connection.execute("CREATE INDEX some ON t ((a * 2)) WHERE a > 30")
    finally:
        stop.set()
        for writer in writers:
            writer.join()
    assert not failures
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


def test_an_index_that_a_transaction_creates_has_its_rows() -> None:
    connection = dsdb.connect(autocommit=True)
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT)")
    connection.execute(f"INSERT INTO t SELECT i, i % 100, i::TEXT FROM generate_series(0, {ROWS - 1}) s(i)")
    connection.execute("BEGIN; DELETE FROM t WHERE id < 100; UPDATE t SET a = 7 WHERE id < 300; INSERT INTO t VALUES (-1, 7, 'new')")
    connection.execute("CREATE INDEX plain ON t (a); SAVEPOINT before")
    with pytest.raises(IntegrityError, match='could not create unique index "one"') as caught:
        connection.execute("CREATE UNIQUE INDEX one ON t (a)")
    assert caught.value.sqlstate == "23505"
    connection.execute("ROLLBACK TO before; INSERT INTO t VALUES (-2, 7, 'later')")
    own = connection.execute("SELECT count(*) FROM t WHERE a = 7").fetchall()
    connection.execute("COMMIT")
    assert connection.execute("SELECT count(*) FROM t WHERE a = 7").fetchall() == own == [(200 + 2 + (ROWS - 300) // 100,)]
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


def test_few_wide_entries_are_loaded_as_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index_backfill, "write_singly", lambda *_: pytest.fail("entries went through the transaction's buffer"))
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t AS SELECT i, repeat(md5(i::TEXT), 3000) AS doc FROM generate_series(1, 12) s(i)")
        connection.execute("CREATE INDEX ON t (i) INCLUDE (doc)")
        assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
