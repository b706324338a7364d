"""Arrays keep their dimensions and bounds in blocks, Arrow, files, dumps and backups, or are refused."""

import datetime as dt
import time
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.driver import wire
from dsdb.driver.connection import Connection
from dsdb.protocol.messages import RELEASED_LAST_TYPE

COLUMNS = "(id INT PRIMARY KEY, a INT[], m mood[], d INTERVAL[], j JSONB[], n NUMERIC[], p pair)"
ROWS = """
(1, '{{1,2},{NULL,4}}', '{{ok},{sad}}', '{{1 day}}', '{{1},{"[2]"}}', '{{1.50}}', '(1,"{{a}}")'),
(2, '[0:1]={1,2}', '[2:2]={ok}', '[0:0]={1 mon}', '{"[1]","[2]"}', '[-1:-1]={NULL}', '(2,"[0:0]={b}")'),
(3, '{5}', '{}', NULL, '[0:0]={1}', '{2}', NULL)
"""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TYPE pair AS (n INT, words TEXT[])")
        connection.execute(f"CREATE TABLE shapes {COLUMNS}; INSERT INTO shapes VALUES {ROWS}")
        yield connection


def texts(connection: Connection, table: str) -> list[object]:
    return [text for (text,) in connection.execute(f"SELECT t::text FROM {table} t ORDER BY id")]


def test_rows_and_arrow_have_nested_lists(connection: Connection) -> None:
    query = "SELECT a, m, d FROM shapes WHERE id = 1"
    assert connection.execute(query).fetchall() == [([[1, 2], [None, 4]], [["ok"], ["sad"]], [[dt.timedelta(1)]])]
    assert connection.execute("SELECT a, p FROM shapes WHERE id = 2").fetchall() == [([1, 2], (2, ["b"]))]
    many = "SELECT CASE WHEN g > 2 THEN ARRAY[[[g], [NULL::int]]] WHEN g = 2 THEN '{}' END AS a FROM generate_series(1, 300) g ORDER BY g"
    table = connection.execute(many).fetch_arrow_table()
    assert table.schema.field("a").type == pa.list_(pa.list_(pa.list_(pa.int32())))
    assert table["a"].to_pylist() == [None, [], *[[[[g], [None]]] for g in range(3, 301)]] == [a for (a,) in connection.execute(many)]


@pytest.mark.parametrize("columns", ["a FROM shapes WHERE id = 2", "a FROM shapes WHERE id <> 2", "p FROM shapes", "j FROM shapes"])
def test_arrow_refuses_what_lists_cannot_tell(connection: Connection, columns: str) -> None:
    with pytest.raises(dsdb.DataError, match="has no type in Arrow"):
        connection.execute(f"SELECT {columns}").fetch_arrow_table()


@pytest.mark.long
def test_nested_lists_are_read_from_parquet(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"COPY (SELECT id, a, m, d, n FROM shapes WHERE id = 1) TO '{tmp_path}/a.parquet'")
    assert pq.read_table(tmp_path / "a.parquet")["a"].to_pylist() == [[[1, 2], [None, 4]]]
    connection.execute("CREATE TABLE again AS SELECT id, a, m, d, n FROM shapes LIMIT 0")
    connection.execute(f"COPY again FROM '{tmp_path}/a.parquet'")
    assert texts(connection, "again") == texts(connection, "(SELECT id, a, m, d, n FROM shapes WHERE id = 1)")
    with pytest.raises(dsdb.DataError, match="malformed JSON array"):
        connection.cursor().adbc_ingest("again", pa.table({"a": [[[1], [2, 3]]]}), mode="append")


@pytest.mark.long
def test_literals_are_compared_with_items_of_any_length(connection: Connection) -> None:
    arrays = "SELECT ARRAY[[g::numeric(4, 2)]] AS n, ARRAY[g::char(3)] AS c, ARRAY[gen_random_uuid()] AS u FROM generate_series(1, 2) g"
    with connection.transaction():
        connection.execute("SET LOCAL executor = engine")
        query = f"SELECT n = '{{{{1.0}}}}', c = '{{1}}', (ARRAY[u])[1][1] IS NULL FROM ({arrays}) t"
        assert sorted(connection.execute(query)) == [(False, False, False), (True, True, False)]


@pytest.mark.long
@pytest.mark.parametrize("file_format", ["parquet", "csv", "jsonl"])
def test_dumps_keep_all_shapes(connection: Connection, tmp_path: Path, file_format: str) -> None:
    list(dump(connection, str(tmp_path), file_format))
    connection.execute(f"CREATE DATABASE from_{file_format}")
    with connection.clone(f"from_{file_format}") as other:
        other.autocommit = True
        list(load(other, str(tmp_path)))
        assert texts(other, "shapes") == texts(connection, "shapes")


@pytest.mark.long
def test_blocks_and_backups_keep_all_shapes(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"CREATE TABLE many {COLUMNS}")
    connection.execute("INSERT INTO many SELECT g * 3 + id, a, m, d, j, n, p FROM shapes, generate_series(1, 2100) g")
    connection.execute("UPDATE many SET a[2][1] = 3 WHERE array_ndims(a) = 2")
    counts = "SELECT a::text AS written, sum(cardinality(n)), count(DISTINCT (m, d, j, p)) FROM many GROUP BY a ORDER BY a"
    expected = [("[0:1]={1,2}", 2100, 1), ("{{1,2},{3,4}}", 2100, 1), ("{5}", 2100, 1)]
    assert connection.execute(counts).fetchall() == expected
    connection.execute(f"BACKUP INTO '{tmp_path}/copy'; RESTORE FROM '{tmp_path}/copy' INTO restored")
    with connection.clone("restored") as other:
        assert other.execute(counts).fetchall() == expected
        assert texts(other, "shapes") == texts(connection, "shapes")


@pytest.mark.long
def test_a_changefeed_writes_them_to_parquet_as_text(connection: Connection, tmp_path: Path) -> None:
    connection.execute(f"CREATE CHANGEFEED feed FOR TABLE shapes INTO '{tmp_path}' WITH (format 'parquet')")
    until = time.monotonic() + 30
    while not (files := list(tmp_path.glob("*.parquet"))):
        assert time.monotonic() < until
        time.sleep(0.05)
    connection.execute("DROP CHANGEFEED feed")
    assert pq.read_table(files[0]).sort_by("id")["a"].to_pylist() == ["{{1,2},{NULL,4}}", "[0:1]={1,2}", "{5}"]


def test_a_released_driver_gets_only_flat_arrays(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "TypeName", [RELEASED_LAST_TYPE])
    with connection.clone() as released:
        released.autocommit = True
        assert released.execute("SELECT a FROM shapes WHERE id = 3").fetchall() == [([5],)]
        for query in ("SELECT a FROM shapes", "SELECT a FROM shapes, generate_series(1, 100)"):
            with pytest.raises(dsdb.NotSupportedError, match="this version of the driver"):
                released.execute(query).fetchall()
