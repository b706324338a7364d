"""UPDATE and DELETE on Arrow columns, with limits so low that some dozen rows take every way: blocks, runs in a file, joins."""

import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes import bulk_changes
from dsdb.sql.execute.writes.writing import Writing

ROWS = 60
FILL = f"INSERT INTO t SELECT g, g, g % 3 FROM generate_series(1, {ROWS}) g"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("SET isolation_mode = postgres; SET default_transaction_isolation = serializable")
        yield opened


@pytest.fixture
def db(connection: Connection, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Connection]:
    """A session in a schema of its own, which has a table t."""
    limits = {"ROWS_ONE_BY_ONE_MAX": 4, "BLOCK_ROWS_MIN": 4, "BLOCK_ROWS_MAX": 20, "GATHER_ROWS": 32, "ENTRIES_GATHERED": 1}
    for name, value in limits.items():
        monkeypatch.setattr(bulk_limits, name, value)
    schema = f"s{id(request)}"
    connection.execute(f"CREATE SCHEMA IF NOT EXISTS {schema}; SET search_path = {schema}; DROP TABLE IF EXISTS c, t")
    connection.execute(f"CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, a int NOT NULL CHECK (a < 9)); {FILL}")
    yield connection
    connection.execute("ROLLBACK")


@pytest.fixture
def only_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fail if a row is updated or deleted on its own."""

    store = Writing.store

    def refuse(writing: Writing, **options: Any) -> Any:
        assert not writing.olds, f"single rows of {writing.writer.table.name}"
        return store(writing, **options)

    monkeypatch.setattr(Writing, "store", refuse)


def one(db: Connection, query: str) -> Any:
    [row] = db.execute(query).fetchall()
    return row


def failure(db: Connection, statement: str) -> tuple[str | None, str]:
    with pytest.raises(dsdb.DatabaseError) as raised:
        db.execute(statement)
    return raised.value.sqlstate, str(raised.value)


@pytest.mark.usefixtures("only_columns")
def test_a_row_takes_the_key_that_another_gives_up(db: Connection) -> None:
    assert db.execute(f"UPDATE t SET id = id + 1, u = {ROWS + 1} - u").rowcount == ROWS
    assert db.execute("SELECT id, u FROM t ORDER BY id").fetchall() == [(n + 1, ROWS + 1 - n) for n in range(1, ROWS + 1)]
    assert one(db, "SELECT id FROM t WHERE u = 1") == (ROWS + 1,)


@pytest.mark.usefixtures("only_columns")
def test_a_transaction_goes_on_after_a_duplicate(db: Connection) -> None:
    db.execute("BEGIN; DELETE FROM t WHERE id > 50; SAVEPOINT s")
    # The other row keeps its value, is changed too, or was in the table before.
    for statement, key in (
        ("UPDATE t SET u = CASE id WHEN 50 THEN 1 ELSE u END", "(u)=(1)"),
        ("UPDATE t SET u = -least(u, 49)", "(u)=(-49)"),
        ("UPDATE t SET id = id + 1 WHERE id < 50", "(id)=(50)"),
        ("INSERT INTO t SELECT least(g, 139), g, 0 FROM generate_series(100, 140) g", "(id)=(139)"),
    ):
        state, message = failure(db, statement)
        assert (state, f"Key {key} already exists" in message) == ("23505", True), message
        db.execute("ROLLBACK TO s")
    db.execute("UPDATE t SET a = 7; COMMIT")
    assert one(db, "SELECT count(*), sum(id), sum(u), min(a) FROM t") == (50, 1275, 1275, 7)


@pytest.mark.parametrize("value", ["nullif(id, 33) * 0", "CASE id WHEN 33 THEN 9 ELSE 0 END", "1 / (id - 33)"])
def test_an_error_is_that_of_the_single_row(db: Connection, value: str) -> None:
    assert failure(db, f"UPDATE t SET a = {value}") == failure(db, f"UPDATE t SET a = {value} WHERE id = 33")


@pytest.mark.usefixtures("only_columns")
def test_a_join_changes_each_row_once_and_returns_it(db: Connection) -> None:
    db.execute("ALTER TABLE t ADD twice int GENERATED ALWAYS AS (2 * a) STORED")
    update = "UPDATE t SET a = a + 1 FROM generate_series(2, 41) g WHERE id = g / 2 RETURNING id, twice, g / 2"
    assert sorted(db.execute(update).fetchall()) == [(n, 2 * (n % 3 + 1), n) for n in range(1, 21)]


@pytest.mark.usefixtures("only_columns")
@pytest.mark.parametrize("index", [pytest.param("", marks=pytest.mark.long), "CREATE INDEX ON c (t DESC)"])
def test_actions_of_foreign_keys_write_columns_too(db: Connection, index: str) -> None:
    keys = "t int REFERENCES t ON DELETE CASCADE ON UPDATE CASCADE, u int REFERENCES t (u) ON DELETE SET NULL"
    db.execute(f"CREATE TABLE c (id int PRIMARY KEY, {keys}); {index}")
    db.execute(f"INSERT INTO c SELECT id, id, {ROWS + 1} - id FROM t")
    db.execute("UPDATE t SET id = id + 1; DELETE FROM t WHERE id BETWEEN 12 AND 31")
    expected = [(n, n + 1, None if 31 <= n <= 50 else ROWS + 1 - n) for n in range(1, ROWS + 1) if not 11 <= n <= 30]
    assert db.execute("SELECT * FROM c ORDER BY id").fetchall() == expected


@pytest.mark.parametrize(
    "level", ["READ COMMITTED", *[pytest.param(each, marks=pytest.mark.long) for each in ("REPEATABLE READ", "SERIALIZABLE")]]
)
@pytest.mark.parametrize("key", ["(id)", *[pytest.param(each, marks=pytest.mark.long) for each in ("(t, id DESC)", "(id) USING HASH")]])
@pytest.mark.parametrize("index", [pytest.param("", marks=pytest.mark.long), "CREATE INDEX ON c (t); CREATE INDEX ON g (c); ANALYZE"])
def test_the_many_descendants_of_few_rows_are_written_as_columns(db: Connection, level: str, key: str, index: str) -> None:
    db.execute(f"CREATE TABLE c (id int UNIQUE, t int8 REFERENCES t ON DELETE CASCADE ON UPDATE CASCADE, PRIMARY KEY {key})")
    db.execute(f"DROP TABLE IF EXISTS g; CREATE TABLE g (n int, c int DEFAULT 3 REFERENCES c (id) ON DELETE SET DEFAULT); {index}")
    db.execute("INSERT INTO c SELECT g, 1 + g % 4 FROM generate_series(1, 200) g; INSERT INTO g SELECT id, id FROM c")
    singles, store = set[str](), Writing.store

    def noting(writing: Writing, **options: Any) -> Any:
        singles.update([writing.writer.table.name] if writing.olds else ())
        return store(writing, **options)

    with mock.patch.object(Writing, "store", noting):
        db.execute(f"BEGIN ISOLATION LEVEL {level}; UPDATE c SET id = id WHERE id < 9")
        db.execute("DELETE FROM t WHERE id IN (1, 3); UPDATE t SET id = 102 WHERE id = 2; COMMIT")
    assert singles == {"t"}
    assert db.execute("SELECT * FROM c ORDER BY id").fetchall() == [(n, 102 if n % 4 == 1 else 4) for n in range(1, 201, 2)]
    assert db.execute("SELECT * FROM g ORDER BY n").fetchall() == [(n, n if n % 2 else 3) for n in range(1, 201)]
    assert db.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


@pytest.mark.parametrize("level", ["SERIALIZABLE", pytest.param("READ COMMITTED", marks=pytest.mark.long)])
def test_foreign_keys_are_checked_in_both_directions(db: Connection, level: str) -> None:
    db.execute("CREATE TABLE c (t int PRIMARY KEY REFERENCES t); INSERT INTO c SELECT generate_series(21, 30)")
    for statement, detail in (
        ("UPDATE c SET t = t + 31", "Key (t)=(61) is not present"),
        ("DELETE FROM t WHERE id >= 30", "Key (id)=(30) is still referenced"),
        ("UPDATE t SET id = id + 21", "Key (id)=(21) is still referenced"),
    ):
        db.execute(f"BEGIN ISOLATION LEVEL {level}")
        assert detail in failure(db, statement)[1]
        db.execute("ROLLBACK")
    db.execute(f"BEGIN ISOLATION LEVEL {level}")
    db.execute("UPDATE t SET id = id + 20; DELETE FROM t WHERE id > 30; COMMIT")
    assert one(db, "SELECT count(*), min(id) FROM t") == (10, 21)


def test_deleted_rows_are_inserted_again_as_blocks_under_read_committed(db: Connection) -> None:
    db.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    db.execute("SAVEPOINT s")
    db.execute("DELETE FROM t")
    with mock.patch.object(bulk_changes, "_write_singles", side_effect=AssertionError):
        db.execute(FILL.replace("g % 3", "8"))
    assert one(db, "SELECT count(*), min(a) FROM t") == (ROWS, 8)
    db.execute("ROLLBACK TO s; COMMIT")
    assert one(db, "SELECT count(*), max(a) FROM t") == (ROWS, 2)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_a_large_update_locks_its_rows_after_a_conflict(tmp_path: Path, mode: str) -> None:
    with dsdb.connect(str(tmp_path), autocommit=True) as large, dsdb.connect(str(tmp_path), autocommit=True) as small:
        large.execute(f"SET isolation_mode = {mode}")
        large.execute("CREATE TABLE t (id int PRIMARY KEY, a int, b int); INSERT INTO t SELECT g, 0, 0 FROM generate_series(1, 5000) g")
        is_done, counts = threading.Event(), list[int]()

        def write() -> None:
            while not is_done.is_set():
                counts.append(small.execute("UPDATE t SET b = b + 1 WHERE id = ?", (len(counts) * 997 % 5000 + 1,)).rowcount)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            assert large.execute("UPDATE t SET a = a + 1").rowcount == 5000
        finally:
            is_done.set()
            writer.join()
        assert one(large, "SELECT sum(a), sum(b) FROM t") == (5000, sum(counts))


def test_a_handler_catches_a_duplicate_among_many_new_rows(db: Connection) -> None:
    insert = f"INSERT INTO t SELECT g, g, 0 FROM generate_series({ROWS}, {ROWS + 99}) g"
    handler = "EXCEPTION WHEN unique_violation THEN DELETE FROM t WHERE id = 1"
    db.execute(f"BEGIN; SET LOCAL executor = engine; DO $$ BEGIN {insert}; {handler}; END $$; COMMIT")
    assert one(db, "SELECT min(id), max(id) FROM t") == (2, ROWS)


@pytest.mark.parametrize("last", [2, ROWS], ids=["by rows", "by columns"])
def test_children_move_to_a_key_whose_own_children_the_same_merge_deletes(db: Connection, last: int) -> None:
    db.execute("CREATE TABLE c (id int, t int REFERENCES t ON DELETE CASCADE ON UPDATE CASCADE); INSERT INTO c VALUES (1, 1), (2, 2)")
    actions = "WHEN MATCHED AND id > 1 THEN UPDATE SET id = id - 1 WHEN MATCHED THEN DELETE"
    db.execute(f"MERGE INTO t USING generate_series(1, {last}) g ON id = g {actions}")
    assert one(db, "SELECT * FROM c") == (2, 1)


def test_a_block_is_not_taken_for_an_aborted_one_with_the_same_bytes(db: Connection) -> None:
    totals = []
    for change in ("numeric(9, 0) USING a * 100", "numeric(9, 2)", "bigint USING a * 100", "int USING a * 100"):
        db.execute(f"BEGIN; ALTER TABLE t DROP CONSTRAINT t_a_check; ALTER TABLE t ALTER a TYPE {change}")
        totals.append((one(db, "SELECT sum(a) FROM t")[0], one(db, "SELECT a FROM t WHERE id = 31")[0]))
        db.execute("ROLLBACK")
    assert totals == [(6000, 100), (60, 1), (6000, 100), (6000, 100)]


@pytest.mark.parametrize(("row_bytes", "count"), [(1 << 10, 1), (1 << 16, 3)])
def test_batches_of_very_wide_rows_are_not_joined(row_bytes: int, count: int) -> None:
    batch = pa.record_batch({"body": [bytes(row_bytes)] * ((1 << 20) // row_bytes)})
    assert len(list(bulk_changes._gathered(pa.Table.from_batches([batch] * 3)))) == count
