"""Schema changes that work on all rows by blocks, while another connection writes between their reads and their writes."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.errors import IntegrityError
from dsdb.sql.ddl.tables.online import column_backfill, index_backfill, table_work
from dsdb.sql.execute.operators import bulk_limits
from tests.sql.ddl.fill_hooks import count_block_rows, write_before

ROWS = 2_100


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        yield connection


@pytest.fixture
def connection(node: Connection) -> Connection:
    node.execute("DROP TABLE IF EXISTS t; CREATE TABLE t (id INT PRIMARY KEY, a INT)")
    node.execute(f"INSERT INTO t SELECT i, i FROM generate_series(1, {ROWS}) s(i)")
    return node


def test_a_fill_overwrites_no_newer_write(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    counts = count_block_rows(monkeypatch)
    writes = ["UPDATE t SET a = -7 WHERE id = 7", "DELETE FROM t WHERE id = 8", "BEGIN; UPDATE t SET a = -9 WHERE id = 9", "COMMIT"]
    with connection.clone() as other:
        write_before(monkeypatch, column_backfill, "write_chunk", other, writes)
        connection.execute("ALTER TABLE t ADD b INT GENERATED ALWAYS AS (2 * a) STORED")
    assert connection.execute("SELECT * FROM t WHERE id BETWEEN 7 AND 9 ORDER BY id").fetchall() == [(7, -7, -14), (9, -9, -18)]
    assert connection.execute("SELECT count(*) FROM t WHERE b = 2 * a").fetchall() == [(ROWS - 1,)]
    assert len(counts) > len(writes)


def test_a_row_that_moves_behind_a_fill_gets_its_value(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    with connection.clone() as other:
        write_before(monkeypatch, column_backfill, "write_chunk", other, ["UPDATE t SET id = -id WHERE id = 2000"])
        connection.execute("ALTER TABLE t ADD number SERIAL")
    assert connection.execute("SELECT count(DISTINCT number), min(id) FROM t").fetchall() == [(ROWS, -2000)]


@pytest.mark.long
def test_large_values_are_filled_in_smaller_parts(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    counts = count_block_rows(monkeypatch)
    connection.execute("ALTER TABLE t ADD b TEXT GENERATED ALWAYS AS (repeat('x', 5000 + a)) STORED")
    assert connection.execute("SELECT count(*) FROM t WHERE length(b) = 5000 + a").fetchall() == [(ROWS,)]
    assert 0 < max(counts) * 5000 < bulk_limits.BLOCK_BYTES_MAX


@pytest.mark.long
def test_an_index_is_sorted_by_runs_and_corrected_by_blocks(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    connection.execute(f"INSERT INTO t SELECT i, -i FROM generate_series({ROWS + 1}, {2 * ROWS}) s(i)")
    with connection.clone() as other:
        write_before(monkeypatch, index_backfill, "_write_span", other, ["UPDATE t SET a = a + 10000 WHERE id % 20 = 0"])
        monkeypatch.setattr(bulk_limits, "SPAN_BYTES", 1)
        monkeypatch.setattr(bulk_limits, "PART_BLOCK_ROWS_MIN", 2)
        counts = count_block_rows(monkeypatch)
        connection.execute("CREATE UNIQUE INDEX ON t (a)")
    assert sum(counts) == 2 * ROWS + 2 * (2 * ROWS // 20)
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


@pytest.mark.parametrize(
    ("value", "action", "sqlstate"),
    [
        ("NULL", "ALTER a SET NOT NULL", "23502"),
        ("0", "ADD CHECK (a > 0)", "23514"),
        ("0", "ADD FOREIGN KEY (a) REFERENCES t", "23503"),
        ("2048", "ADD UNIQUE (a) DEFERRABLE", "23505"),
    ],
)
def test_validation_finds_one_wrong_row_among_many(connection: Connection, value: str, action: str, sqlstate: str) -> None:
    connection.execute(f"UPDATE t SET a = {value} WHERE id = 2049")
    with pytest.raises(IntegrityError) as caught:
        connection.execute(f"ALTER TABLE t {action}")
    assert caught.value.sqlstate == sqlstate
    connection.execute(f"BEGIN; DELETE FROM t WHERE id = 2049; ALTER TABLE t {action}; COMMIT")


def test_a_row_that_moves_behind_a_validation_needs_its_parent(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    connection.execute("CREATE TABLE parents (id INT PRIMARY KEY); INSERT INTO parents SELECT a FROM t WHERE a <> 2000")
    connection.execute("ALTER TABLE t SPLIT AT VALUES (1000)")
    with connection.clone() as other:
        write_before(monkeypatch, table_work, "check_parents", other, ["UPDATE t SET id = -id WHERE id = 2000"])
        with pytest.raises(IntegrityError, match="violates foreign key"):
            connection.execute("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES parents")
