"""isolation_mode through the driver: who sets it, what SHOW says, and statements that run again under READ COMMITTED."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection

PATIENCE_S = 30.0
SHOWN = "SELECT current_setting('isolation_mode'), current_setting('transaction_isolation')"
SHARED_LOCKS = """
DROP TABLE IF EXISTS holders, locks;
CREATE TABLE locks (id INT PRIMARY KEY);
CREATE TABLE holders (id INT PRIMARY KEY, lock INT REFERENCES locks);
CREATE OR REPLACE FUNCTION drop_unheld() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    PERFORM 1 FROM holders WHERE lock = OLD.lock LIMIT 1 FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN DELETE FROM locks WHERE id = OLD.lock; END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER drop_unheld AFTER DELETE ON holders FOR EACH ROW WHEN (OLD.id = 1) EXECUTE FUNCTION drop_unheld();
INSERT INTO locks VALUES (1);
INSERT INTO holders VALUES (1, 1), (2, 1)
"""
"""The first holder drops the lock with it, unless it finds another holder that is not busy."""
SECOND_HOLDER = "SELECT 1 FROM holders WHERE id = 2 FOR UPDATE"


@pytest.fixture(scope="module")
def admin() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        yield connection


@pytest.fixture
def pair(admin: Connection) -> Iterator[tuple[Connection, Connection]]:
    """Two sessions in postgres mode, and a table of three rows."""
    admin.execute("DROP TABLE IF EXISTS t; CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)")
    with admin.clone() as one, admin.clone() as two:
        for connection in (one, two):
            connection.autocommit = True
            connection.execute("SET isolation_mode = postgres")
        yield one, two
        one.rollback()
        two.rollback()


def row(connection: Connection, text: str) -> Any:
    return connection.execute(text).fetchone()


def sqlstate(work: Callable[[], object]) -> str | None:
    try:
        work()
    except dsdb.Error as error:
        return error.sqlstate
    return None


def change_at_once(connection: Connection, text: str) -> None:
    """Change the schema in strict mode, which waits for no open transaction."""
    connection.execute(f"SET isolation_mode = strict; {text}")


def wait_until(check: Callable[[], object]) -> None:
    limit = time.monotonic() + PATIENCE_S
    while not check():
        assert time.monotonic() < limit
        time.sleep(0.005)


def behind(holder: Connection, work: Callable[[], object]) -> str | None:
    """Let some work wait for a lock of a transaction, and commit that.  Return the SQLSTATE of the work."""
    with ThreadPoolExecutor(1) as thread, holder.clone() as watcher:
        watcher.autocommit = True
        done = thread.submit(sqlstate, work)
        wait_until(lambda: done.done() or row(watcher, "SELECT 1 FROM pg_locks WHERE NOT granted"))
        assert not done.done()
        holder.execute("COMMIT")
        return done.result(PATIENCE_S)


def test_the_cluster_the_database_and_the_role_give_the_mode(tmp_path: Path) -> None:
    with dsdb.connect(tmp_path / "store", autocommit=True) as admin:

        def of_new_session() -> Any:
            with admin.clone() as new:
                return row(new, SHOWN)

        assert of_new_session() == ("strict", "serializable")
        assert sqlstate(lambda: admin.execute("SET CLUSTER SETTING isolation_mode = 'lax'")) == "22023"
        admin.execute("SET CLUSTER SETTING isolation_mode = 'postgres'")
        assert row(admin, "SHOW CLUSTER SETTING isolation_mode") == ("postgres",)
        wait_until(lambda: of_new_session() == ("postgres", "read committed"))
        admin.execute("ALTER DATABASE defaultdb SET isolation_mode = 'strict'")
        assert of_new_session() == ("strict", "serializable")
        admin.execute("ALTER ROLE root SET isolation_mode = postgres")
        admin.execute("ALTER ROLE root SET default_transaction_isolation = 'repeatable read'")
        assert of_new_session() == ("postgres", "repeatable read")
        admin.execute(f"BACKUP INTO '{tmp_path}/backup'; RESTORE FROM '{tmp_path}/backup' INTO copy")
        stored = "SELECT setconfig::text FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase WHERE datname = 'copy'"
        assert row(admin, stored) == ("{isolation_mode=strict}",)


def test_strict_mode_shows_the_level_and_stays_serializable(pair: tuple[Connection, Connection]) -> None:
    one, two = pair
    one.execute("RESET isolation_mode; BEGIN ISOLATION LEVEL READ COMMITTED; SELECT n FROM t")
    two.execute("UPDATE t SET n = 1")
    assert row(one, SHOWN) == ("strict", "read committed")
    one.execute("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED")
    assert row(one, "SELECT sum(n) FROM t") == (0,)
    assert sqlstate(lambda: one.execute("SET LOCAL isolation_mode = postgres")) == "25001"


def test_a_transaction_takes_the_mode_of_its_first_query(pair: tuple[Connection, Connection]) -> None:
    one, two = pair
    one.execute("BEGIN; SET LOCAL isolation_mode = strict; SELECT n FROM t")
    two.execute("UPDATE t SET n = 1")
    assert row(one, "SELECT sum(n) FROM t") == (0,)
    one.execute("COMMIT")
    assert row(one, SHOWN) == ("postgres", "read committed")


@pytest.mark.parametrize("first", ["SHOW transaction_isolation; SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "SHOW TABLES"])
def test_show_may_come_first(pair: tuple[Connection, Connection], first: str) -> None:
    one, two = pair
    one.execute(f"BEGIN; {first}; SELECT n FROM t")
    two.execute("UPDATE t SET n = 1")
    assert row(one, "SELECT sum(n) FROM t") == (3,)


def test_executemany_runs_each_of_its_rows_once(pair: tuple[Connection, Connection]) -> None:
    one, two = pair
    one.execute("BEGIN; UPDATE t SET n = 10 WHERE id = 3")
    two.execute("BEGIN")
    text = "UPDATE t SET n = n + (SELECT count(*) FROM t WHERE id > 0) WHERE id = ?"
    assert behind(one, lambda: two.cursor().executemany(text, [(1,), (2,), (3,), (1,)])) is None
    two.execute("COMMIT")
    assert one.execute("SELECT n FROM t ORDER BY id").fetchall() == [(6,), (3,), (13,)]


def test_a_load_waits_for_an_insert_of_its_key(pair: tuple[Connection, Connection]) -> None:
    one, two = pair
    one.execute("BEGIN; INSERT INTO t VALUES (5, 0)")
    rows = pa.table({"id": [4, 5], "n": [1, 1]})
    assert behind(one, lambda: two.cursor().adbc_ingest("t", rows, mode="append")) == "23505"
    assert row(one, "SELECT count(*) FROM t") == (4,)


@pytest.mark.parametrize(("meanwhile", "expected"), [("", "23505"), ("; DELETE FROM t WHERE id = 5", None)])
def test_a_load_sees_keys_written_since_it_began(pair: tuple[Connection, Connection], meanwhile: str, expected: str | None) -> None:
    one, two = pair
    first, second = pa.record_batch({"id": [4], "n": [1]}), pa.record_batch({"id": [5], "n": [1]})

    def batches() -> Iterator[pa.RecordBatch]:
        yield first
        wait_until(lambda: row(one, "SELECT 1 FROM system.transactions WHERE statement LIKE 'COPY%' AND read_timestamp IS NOT NULL"))
        one.execute(f"INSERT INTO t VALUES (5, 0){meanwhile}")
        yield second

    rows = pa.RecordBatchReader.from_batches(first.schema, batches())
    assert sqlstate(lambda: two.cursor().adbc_ingest("t", rows, mode="append")) == expected
    assert row(one, "SELECT count(*) FROM t WHERE n = 1") == (0 if expected else 2,)


@pytest.mark.parametrize("begin", ["", "BEGIN;"])
@pytest.mark.parametrize(
    ("held", "expected"),
    [("DELETE FROM holders WHERE id = 2", None), ("UPDATE holders SET lock = NULL WHERE id = 2", None), (SECOND_HOLDER, "23503")],
)
def test_a_strict_foreign_key_waits_for_a_row_that_was_skipped(admin: Connection, begin: str, held: str, expected: str | None) -> None:
    admin.execute(SHARED_LOCKS)
    with admin.clone() as one, admin.clone() as two:
        one.autocommit = two.autocommit = True
        one.execute(f"BEGIN; {held}")
        assert behind(one, lambda: two.execute(f"{begin} DELETE FROM holders WHERE id = 1")) == expected
        two.execute("COMMIT")
    assert row(admin, "SELECT count(*) FROM locks") == (1 if expected else 0,)


def test_a_deadlock_names_the_row(pair: tuple[Connection, Connection]) -> None:
    one, two = pair
    one.execute("BEGIN; UPDATE t SET n = 1 WHERE id = 1")
    two.execute("BEGIN; UPDATE t SET n = 2 WHERE id = 2")
    with ThreadPoolExecutor(1) as thread:
        older = thread.submit(one.execute, "UPDATE t SET n = 1 WHERE id = 2")
        with pytest.raises(dsdb.Error) as caught:
            two.execute("UPDATE t SET n = 2 WHERE id = 1")
        older.result(PATIENCE_S)
    assert caught.value.sqlstate == "40P01"
    assert 'waited for row (1) of "t"' in caught.value.detail


def test_deferrable_and_deadlock_timeout_are_shown_as_set(pair: tuple[Connection, Connection]) -> None:
    one, _ = pair
    for text, expected in (
        ("BEGIN DEFERRABLE", "on"),
        ("COMMIT", "off"),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION DEFERRABLE; BEGIN", "on"),
        ("SET transaction_deferrable = off", "off"),
        ("COMMIT", "on"),
        ("BEGIN NOT DEFERRABLE", "off"),
    ):
        one.execute(text)
        assert row(one, "SHOW transaction_deferrable") == (expected,), text
    assert row(one, "SELECT set_config('deadlock_timeout', '2s', false)") == ("2000",)


def test_repeatable_read_has_the_message_of_postgres(pair: tuple[Connection, Connection]) -> None:
    one, two = pair
    one.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT n FROM t")
    two.execute("UPDATE t SET n = 1")
    with pytest.raises(dsdb.SerializationFailure, match="could not serialize access due to concurrent update"):
        one.execute("UPDATE t SET n = 2 WHERE id = 1")


@pytest.mark.parametrize(("used", "expected"), [("SELECT n FROM t", None), ("UPDATE t SET n = 1", "40001")])
def test_without_replay_a_written_table_must_keep_its_indexes(pair: tuple[Connection, Connection], used: str, expected: str | None) -> None:
    one, two = pair
    one.execute(f"BEGIN; EXPLAIN ANALYZE {used}")
    change_at_once(two, "CREATE INDEX ON t (n)")
    assert sqlstate(lambda: one.execute("INSERT INTO t VALUES (4, 1); COMMIT")) == expected
    assert row(two, "SELECT count(*) FROM t WHERE n = 1") == (0 if expected else 1,)


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ"])
def test_a_new_constraint_holds_for_rows_of_others(pair: tuple[Connection, Connection], level: str) -> None:
    one, two = pair
    one.execute(f"BEGIN ISOLATION LEVEL {level}; ALTER TABLE t ADD CHECK (n >= 0)")
    two.execute("SET lock_timeout = 50")
    assert sqlstate(lambda: two.execute("INSERT INTO t VALUES (4, -1)")) == "55P03"
    one.execute("COMMIT")
    assert sqlstate(lambda: two.execute("RESET lock_timeout; INSERT INTO t VALUES (4, -1)")) == "23514"


@pytest.mark.parametrize("mode", ["postgres", "strict"])
@pytest.mark.parametrize("last", ["COMMIT", "UPDATE t SET n = 8 WHERE id = 2; COMMIT"])
def test_a_transaction_outlives_a_new_index_and_writes_its_entries(pair: tuple[Connection, Connection], mode: str, last: str) -> None:
    one, two = pair
    one.execute(f"SET isolation_mode = {mode}; BEGIN; UPDATE t SET n = 7 WHERE id = 1; INSERT INTO t VALUES (4, 7)")
    change_at_once(two, "CREATE INDEX by_n ON t (n)")
    one.execute(last)
    assert "by_n" in str(two.execute("EXPLAIN SELECT id FROM t WHERE n = 7").fetchall())
    assert two.execute("SELECT id FROM t WHERE n = 7 ORDER BY id").fetchall() == [(1,), (4,)]


@pytest.mark.parametrize("change", ["ALTER TABLE t ADD CHECK (n < 5)", "CREATE UNIQUE INDEX ON t (n) WHERE n > 0", "TRUNCATE t"])
def test_a_transaction_fails_if_it_does_not_fit_the_changed_table(pair: tuple[Connection, Connection], change: str) -> None:
    one, two = pair
    one.execute("BEGIN; UPDATE t SET n = 7 WHERE id < 3")
    change_at_once(two, change)
    assert sqlstate(lambda: one.execute("COMMIT")) == "40001"
    assert row(two, "SELECT count(*) FROM t WHERE n = 7") == (0,)


@pytest.mark.parametrize("mode", ["postgres", "strict"])
@pytest.mark.parametrize("last", ["COMMIT", "SELECT 1 FROM t WHERE id = 2 FOR UPDATE; COMMIT"])
def test_no_replay_writes_a_value_that_has_missed_a_conversion(pair: tuple[Connection, Connection], mode: str, last: str) -> None:
    one, two = pair
    one.execute(f"SET isolation_mode = {mode}; BEGIN; INSERT INTO t VALUES (4, 5)")
    change_at_once(two, "ALTER TABLE t ALTER n TYPE INT USING n * 100")
    assert sqlstate(lambda: one.execute(last)) == "40001"
    assert row(two, "SELECT count(*) FROM t") == (3,)


@pytest.mark.parametrize("is_missed", [True, False])
@pytest.mark.parametrize(
    ("constraint", "violating", "code"),
    [
        ("FOREIGN KEY (n) REFERENCES parents", "DELETE FROM parents WHERE id = 1", "23503"),
        ("FOREIGN KEY (n) REFERENCES parents INITIALLY DEFERRED", "DELETE FROM parents WHERE id = 1; COMMIT", "23503"),
        ("UNIQUE (n)", "INSERT INTO jobs VALUES (1, 1)", "23505"),
        ("UNIQUE (n) DEFERRABLE", "INSERT INTO jobs VALUES (1, 1)", "23505"),
        ("UNIQUE (n) INITIALLY DEFERRED", "INSERT INTO jobs VALUES (1, 1); COMMIT", "23505"),
        ("EXCLUDE (n WITH =)", "INSERT INTO jobs VALUES (1, 1)", "23P01"),
    ],
)
def test_a_row_too_new_for_skip_locked_is_a_conflict(
    admin: Connection, constraint: str, violating: str, code: str, is_missed: bool
) -> None:
    admin.execute("DROP TABLE IF EXISTS jobs, parents; CREATE TABLE parents (id INT PRIMARY KEY); INSERT INTO parents VALUES (1)")
    admin.execute(f"CREATE TABLE jobs (id INT PRIMARY KEY, n INT, {constraint})")
    adding = "INSERT INTO jobs VALUES (2, 1)"
    if not is_missed:
        admin.execute(adding)
    with admin.clone() as worker:
        worker.autocommit = True
        worker.execute("BEGIN; SELECT id FROM jobs WHERE n = 1 FOR UPDATE SKIP LOCKED")
        if is_missed:
            admin.execute(adding)
        # The lock on a newer row moves the worker's reads past both inserts.
        admin.execute("INSERT INTO parents VALUES (2)")
        assert row(worker, "SELECT id FROM parents WHERE id = 2 FOR UPDATE") == (2,)
        assert sqlstate(lambda: worker.execute(violating)) == ("40001" if is_missed else code)
        worker.execute("ROLLBACK")
