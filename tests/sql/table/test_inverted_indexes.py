"""Inverted indexes on a node, where entries lie in blocks: built beside writers, written in bulk, copied, and serializable."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.ddl.tables.online import index_backfill
from tests.sql.ddl.fill_hooks import count_block_rows, write_before

pytestmark = pytest.mark.long

ROWS = 3_000
INDEX = "CREATE INDEX ON t USING gin (tags, title gin_trgm_ops)"
SEARCHES = {
    "tags @> '{-1, 7}'": "-1 = ANY (tags || 0) AND 7 = ANY (tags || 0)",
    "tags && '{3, 1000}' AND title LIKE '%row 1%'": "(tags || 1) && '{3, 1000}' AND strpos(title, 'row 1') > 0",
    "title LIKE '%123%'": "strpos(title, '123') > 0",
}
"""Each with an equal condition that no index serves."""


@pytest.fixture
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, tags int[], title text)")
        connection.execute(f"INSERT INTO t SELECT i, ARRAY[-1, i % 100], 'row ' || i FROM generate_series(1, {ROWS}) s(i)")
        yield connection


def check(connection: Connection) -> None:
    for search, plain in SEARCHES.items():
        assert "t_tags_title_idx" in str(connection.execute(f"EXPLAIN SELECT id FROM t WHERE {search}").fetchall())
        found, wanted = [connection.execute(f"SELECT id FROM t WHERE {each} ORDER BY id").fetchall() for each in (search, plain)]
        assert found == wanted != []


def check_entries(connection: Connection) -> None:
    check(connection)
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


def test_rows_that_change_during_the_load_are_corrected(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    counts = count_block_rows(monkeypatch)
    writes = "UPDATE t SET tags = '{-1, 7, 8}' WHERE id = 8; DELETE FROM t WHERE id = 123; INSERT INTO t VALUES (0, '{1000}', 'row 1230')"
    with connection.clone() as other:
        write_before(monkeypatch, index_backfill, "_write_span", other, [writes])
        connection.execute(INDEX)
    assert sum(counts) > 5 * ROWS
    check_entries(connection)


def test_bulk_changes_write_entries_by_blocks(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    connection.execute(INDEX)
    counts = count_block_rows(monkeypatch)
    connection.execute("BEGIN")
    connection.execute(f"INSERT INTO t SELECT id + {ROWS}, tags || 1000, title FROM t")
    check(connection)
    connection.execute("UPDATE t SET title = title || '3' WHERE id % 2 = 0; DELETE FROM t WHERE id % 5 < 2; COMMIT")
    assert sum(counts) > 10 * ROWS
    check_entries(connection)


def test_backups_and_copies_of_a_database_have_the_index(connection: Connection, tmp_path: Path) -> None:
    connection.execute(INDEX)
    connection.execute(f"BACKUP INTO '{tmp_path}/b'; RESTORE FROM '{tmp_path}/b' INTO restored; CREATE DATABASE copied TEMPLATE restored")
    for database in ("restored", "copied"):
        with connection.clone(database) as other:
            check_entries(other)


def test_two_transactions_cannot_both_add_what_the_other_found_missing(connection: Connection) -> None:
    connection.execute(INDEX)
    with connection.clone() as other:
        for each in (connection, other):
            each.execute("BEGIN")
            assert each.execute("SELECT id FROM t WHERE tags @> '{-1, 5000}'").fetchall() == []
        connection.execute("UPDATE t SET tags = tags || 5000 WHERE id = 2000; COMMIT")
        with pytest.raises(dsdb.Error) as caught:
            other.execute("UPDATE t SET tags = tags || 5000 WHERE id = 2500; COMMIT")
    assert caught.value.sqlstate == "40001"
