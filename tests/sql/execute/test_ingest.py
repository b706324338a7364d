"""adbc_ingest writes all rows, or fails, names the wrong row, and writes nothing."""

import datetime
import decimal
import itertools
import re
from collections.abc import Iterator
from decimal import Decimal as D
from pathlib import Path
from typing import Any

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.driver.connection import Connection

ROWS = pa.table({"id": pa.array([1, 2, 3], pa.int32()), "word": ["one", None, "three"]})
_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture
def name() -> str:
    return f"t{next(_numbers)}"


def rows(connection: Connection, name: str) -> list[tuple[Any, ...]]:
    return connection.execute(f"SELECT * FROM {name} ORDER BY 1").fetchall()


@pytest.mark.parametrize(
    "data",
    [
        ROWS,
        pa.RecordBatchReader.from_batches(ROWS.schema, ROWS.to_batches()),
        pd.DataFrame({"id": [1, 2, 3], "word": ["one", None, "three"]}, index=[7, 8, 9]),
        pl.from_arrow(ROWS),
        ds.dataset(ROWS),
    ],
    ids=lambda value: type(value).__name__,
)
def test_ingest_creates_a_table_for_any_data(connection: Connection, name: str, data: Any) -> None:
    assert connection.cursor().adbc_ingest(name, data) == 3
    assert rows(connection, name) == [(1, "one"), (2, None), (3, "three")]


def test_lists_become_arrays(connection: Connection, name: str, tmp_path: Path) -> None:
    lists = pa.table({"id": [1, 2, 3], "a": pa.array([[1, None], None, []], pa.large_list(pa.int64())), "b": [["x"], [None], None]})
    cursor = connection.cursor()
    assert cursor.adbc_ingest(name, lists) == cursor.adbc_ingest(f"{name}b", pl.from_arrow(lists)) == 3
    for form in ("csv", "parquet"):
        cursor.execute(f"COPY {name} TO '{tmp_path}/a.{form}'")
        cursor.execute(f"COPY {name}b FROM '{tmp_path}/a.{form}'")
    found = [(1, [1, None], ["x"]), (2, None, [None]), (3, [], None)]
    assert rows(connection, name) == found
    assert rows(connection, f"{name}b") == [row for row in found for _ in range(3)]
    assert cursor.execute(f"SELECT a, b FROM {name} ORDER BY id").fetch_arrow_table().to_pydict()["a"] == [[1, None], None, []]


def test_modes_create_append_and_replace(connection: Connection, name: str) -> None:
    cursor = connection.cursor()
    assert cursor.adbc_ingest(name, ROWS, "create_append", primary_key=["id"]) == 3
    assert cursor.rowcount == 3
    more = pa.table({"word": ["four"], "id": pa.array([4], pa.int64())})
    assert cursor.adbc_ingest(name, more, "append") == 1
    assert cursor.adbc_ingest(name, pa.table({"id": [5], "word": ["five"]}), "create_append") == 1
    assert [row[0] for row in rows(connection, name)] == [1, 2, 3, 4, 5]
    assert cursor.adbc_ingest(name, pa.table({"x": [decimal.Decimal("1.5")]}), "replace") == 1
    assert rows(connection, name) == [(decimal.Decimal("1.5"),)]


def test_missing_columns_take_their_defaults(connection: Connection, name: str) -> None:
    connection.execute(f"CREATE TABLE {name} (n SERIAL, id INT PRIMARY KEY, word VARCHAR(5), c INT DEFAULT 7, d DECIMAL(6,2) DEFAULT 1)")
    connection.cursor().adbc_ingest(name, ROWS, "append")
    assert [row[1:] for row in rows(connection, name)] == [
        (1, "one", 7, decimal.Decimal(1)),
        (2, None, 7, decimal.Decimal(1)),
        (3, "three", 7, decimal.Decimal(1)),
    ]
    assert len({row[0] for row in rows(connection, name)}) == 3


WRONG: list[tuple[dict[str, Any], str, str]] = [
    ({"id": [9, 10], "b": ["x", None]}, "23502", 'Row 2 of what was given, column "b"'),
    ({"id": [9, 200], "b": ["x", "y"]}, "23514", "Row 2 of what was given"),
    ({"id": [9, 9], "b": ["x", "y"]}, "23505", r"Key \(id\)=\(9\)"),
    ({"id": [9, 1], "b": ["x", "y"]}, "23505", r"Key \(id\)=\(1\)"),
    ({"id": [9, 2**40], "b": ["x", "y"]}, "22003", 'Row 2 of what was given, column "id"'),
    ({"id": [9, 10], "b": ["x", "far too long"]}, "22001", 'Row 2 of what was given, column "b"'),
    ({"id": ["9"], "b": ["x"]}, "42804", 'column "id"'),
    ({"id": [9], "nope": ["x"]}, "42703", 'column "nope"'),
    ({"id": [9], "b": ["\0"]}, "22000", 'row 1, column "b"'),
    ({"b": ["x"]}, "23502", 'column "id"'),
]


@pytest.mark.parametrize(("wrong", "sqlstate", "words"), WRONG, ids=range(len(WRONG)))
def test_a_row_that_violates_a_rule_is_named_and_nothing_is_written(
    connection: Connection, name: str, wrong: dict[str, Any], sqlstate: str, words: str
) -> None:
    connection.execute(f"CREATE TABLE {name} (id INT PRIMARY KEY, b VARCHAR(5) NOT NULL, CHECK (id < 100))")
    connection.execute(f"INSERT INTO {name} VALUES (1, 'there')")
    with pytest.raises(dsdb.Error, match=words) as caught:
        connection.cursor().adbc_ingest(name, pa.table(wrong), "append")
    assert caught.value.sqlstate == sqlstate
    assert rows(connection, name) == [(1, "there")]


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"mode": "merge"}, "create, append, replace, create_append"),
        ({"catalog_name": "other"}, "other"),
        ({"db_schema_name": "other"}, "other"),
        ({"primary_key": ["nope"]}, "nope"),
        ({"mode": "append", "primary_key": ["id"]}, "has its primary key"),
        ({"mode": "append"}, "does not exist"),
    ],
    ids=range(6),
)
def test_unsupported_arguments_are_refused(connection: Connection, name: str, arguments: dict[str, Any], words: str) -> None:
    with pytest.raises(dsdb.Error, match=words):
        connection.cursor().adbc_ingest(name, ROWS, **arguments)


def test_a_failed_ingest_leaves_no_new_table(connection: Connection, name: str) -> None:
    with pytest.raises(dsdb.IntegrityError, match=r"Key \(word\)"):
        connection.cursor().adbc_ingest(name, pa.table({"word": ["a", "b", "a"]}), primary_key=["word"])
    with pytest.raises(dsdb.ProgrammingError, match="does not exist"):
        connection.execute(f"SELECT * FROM {name}")


def test_a_table_is_unchanged_if_its_replacement_fails(connection: Connection, name: str) -> None:
    connection.cursor().adbc_ingest(name, ROWS)
    with pytest.raises(dsdb.IntegrityError):
        connection.cursor().adbc_ingest(name, pa.table({"id": [1, 1]}), "replace", primary_key=["id"])
    assert len(rows(connection, name)) == 3


def test_a_duplicate_of_a_flushed_key_is_detected(connection: Connection, name: str) -> None:
    # More keys than a transaction buffers, so the first ones are already flushed when the last one comes.
    twice = pa.table({"id": pa.array([*range(33_000), 5], pa.int32())})
    with pytest.raises(dsdb.IntegrityError, match=r"Key \(id\)=\(5\)"):
        connection.cursor().adbc_ingest(name, twice, primary_key=["id"])


def test_without_autocommit_rows_are_visible_after_the_commit(name: str, tmp_path: Path) -> None:
    with dsdb.connect(tmp_path, autocommit=True) as watching, dsdb.connect(tmp_path) as connection:
        cursor = connection.cursor()
        cursor.adbc_ingest(name, ROWS, primary_key=["id"])
        with pytest.raises(dsdb.ProgrammingError, match="does not exist"):
            watching.execute(f"SELECT * FROM {name}")
        connection.commit()
        assert len(rows(watching, name)) == 3
        cursor.adbc_ingest(name, pa.table({"id": [4]}), "append")
        with pytest.raises(dsdb.IntegrityError):
            cursor.adbc_ingest(name, pa.table({"id": [5, 1]}), "append")
        # The failed ingest rolls back to its savepoint, so the earlier one is kept.
        connection.commit()
        assert [row[0] for row in rows(watching, name)] == [1, 2, 3, 4]


def test_a_source_that_raises_leaves_nothing(connection: Connection, name: str) -> None:
    def broken() -> Iterator[pa.RecordBatch]:
        yield from ROWS.to_batches()
        raise OSError("the share is gone")

    with pytest.raises((OSError, dsdb.Error), match="the share is gone"):
        connection.cursor().adbc_ingest(name, pa.RecordBatchReader.from_batches(ROWS.schema, broken()))
    with pytest.raises(dsdb.ProgrammingError, match="does not exist"):
        connection.execute(f"SELECT * FROM {name}")


def test_a_data_set_of_many_files_is_streamed(connection: Connection, name: str, tmp_path: Path) -> None:
    for number in range(3):
        pq.write_table(pa.table({"id": range(number * 1000, number * 1000 + 1000)}), tmp_path / f"{number}.parquet")
    assert connection.cursor().adbc_ingest(name, ds.dataset(tmp_path), primary_key=["id"]) == 3000
    assert connection.execute(f"SELECT count(*), sum(id) FROM {name}").fetchall() == [(3000, decimal.Decimal(4_498_500))]


@pytest.mark.parametrize(
    ("sql", "sqlstate"),
    [
        ("COPY t FROM '/etc/passwd'", "0A000"),
        ("COPY t TO '/tmp/x'", "0A000"),
        ("COPY (SELECT 1) TO STDOUT", "0A000"),
        ("COPY t FROM STDIN (FORMAT csv)", "0A000"),
        ("COPY t FROM STDIN", "42601"),
        ("COPY t FROM PROGRAM 'x'", "0A000"),
        ("COPY t (a FROM STDIN", "42601"),
    ],
    ids=str,
)
def test_a_node_refuses_copy_with_files_or_without_rows(connection: Connection, sql: str, sqlstate: str) -> None:
    with pytest.raises(dsdb.Error) as caught:
        connection.run_statement(sql, ())
    assert caught.value.sqlstate == sqlstate


def at(text: str) -> datetime.datetime:
    return datetime.datetime.fromisoformat(text)


EXACT: list[tuple[str, pa.Array, list[Any]]] = [
    ("BIGINT", pa.array([1.0, None, -(2.0**53)]), [1, None, -(2**53)]),
    ("SMALLINT", pa.array([D("7.00")]), [7]),
    ("DECIMAL(18,2)", pa.array([0.1 + 0.2, 1234567890123456.5, 19.99]), [D("0.30"), D("1234567890123456.50"), D("19.99")]),
    ("DECIMAL(9,2)", pa.array([12345.67], pa.float32()), [D("12345.67")]),
    ("DECIMAL(6,1)", pa.array([D("1.500")]), [D("1.5")]),
    ("DECIMAL", pa.array([0.1234567890123456]), [D("0.1234567890123456")]),
    ("REAL", pa.array([0.1, 0.1 + 0.2, 1.5, float("inf")]), pa.array([0.1, 0.3, 1.5, float("inf")], pa.float32()).to_pylist()),
    ("REAL", pa.array([16777216]), [16777216.0]),
    ("DOUBLE PRECISION", pa.array([D("0.1"), D("-2.50")]), [0.1, -2.5]),
    ("DATE", pa.array([at("2024-01-31"), None, at("1969-12-31")]), [datetime.date(2024, 1, 31), None, datetime.date(1969, 12, 31)]),
    ("TIME", pa.array([datetime.timedelta(hours=12)]), [datetime.time(12)]),
    ("VARCHAR(3)", pa.array([123]), ["123"]),
]


@pytest.mark.parametrize(("sql_type", "values", "stored"), EXACT, ids=range(len(EXACT)))
def test_a_value_that_fits_another_column_type_is_converted(
    connection: Connection, name: str, sql_type: str, values: pa.Array, stored: list[Any]
) -> None:
    connection.execute(f"CREATE TABLE {name} (n INT PRIMARY KEY, x {sql_type})")
    connection.cursor().adbc_ingest(name, pa.table({"n": range(len(values)), "x": values}), "append")
    assert [row[1] for row in rows(connection, name)] == stored


CHANGED: list[tuple[str, pa.Array, str, str]] = [
    ("BIGINT", pa.array([1.0, 1.5]), "22003", "1.5"),
    ("BIGINT", pa.array([1.0, 2.0**63]), "22003", "out of range"),
    ("INT", pa.array([D("1.0"), D("2.4")]), "22003", "2.4"),
    ("DECIMAL(9,2)", pa.array([0.25, 1.005]), "22003", "1.005"),
    ("DECIMAL(9,2)", pa.array([D("1.500"), D("1.005")]), "22003", "1.005"),
    ("REAL", pa.array([0.5, 1e-60]), "22003", "1e-60"),
    ("DOUBLE PRECISION", pa.array([1, 2**53 + 1]), "22003", "9007199254740993"),
    ("DOUBLE PRECISION", pa.array([D("1.000000000000000000"), D("0.123456789012345678")]), "22003", "0.123456789012345678"),
    ("DATE", pa.array([at("2024-01-31"), at("2024-01-31 23:59")]), "22008", "2024-01-31 23:59:00"),
    ("DATE", pa.array([at("2024-01-31 00:00+00:00"), at("2024-01-31 00:00+02:00")]), "22008", "2024-01-30 22:00:00"),
    ("TIME", pa.array([at("1970-01-01 12:00"), at("2024-01-31 12:00")]), "22008", "2024-01-31 12:00:00"),
    ("TIME", pa.array([datetime.timedelta(hours=12), datetime.timedelta(days=1)]), "22008", "1 day"),
    ("TIMESTAMP", pa.array([0, 1], pa.timestamp("ns")), "22000", 'row 2, column "x"'),
    ("VARCHAR(3)", pa.array(["abc", "abcd"]), "22001", "too long"),
]


@pytest.mark.parametrize(("sql_type", "values", "sqlstate", "words"), CHANGED, ids=range(len(CHANGED)))
def test_a_value_that_conversion_would_change_is_refused(
    connection: Connection, name: str, sql_type: str, values: pa.Array, sqlstate: str, words: str, tmp_path: Path
) -> None:
    connection.execute(f"CREATE TABLE {name} (x {sql_type})")
    data = pa.table({"x": values})
    pq.write_table(data, tmp_path / "x.parquet")
    for load in (
        lambda: connection.cursor().adbc_ingest(name, data, "append"),
        lambda: connection.cursor().copy(f"COPY {name} FROM '{tmp_path}/x.parquet'"),
    ):
        with pytest.raises(dsdb.Error, match=re.escape(words)) as caught:
            load()
        assert caught.value.sqlstate == sqlstate
        assert re.search('[Rr]ow 2.*column "x"', str(caught.value))
    assert rows(connection, name) == []


def test_insert_select_rounds_as_postgresql(connection: Connection, name: str) -> None:
    connection.execute(f"CREATE TABLE {name} (x BIGINT)")
    connection.execute(f"INSERT INTO {name} SELECT x FROM ? AS given", (pa.table({"x": [1.6]}),))
    assert rows(connection, name) == [(2,)]


def key_of(connection: Connection, name: str) -> str | None:
    shown = connection.execute(f"SHOW CREATE TABLE {name}").fetchall()[0][1]
    found = re.search(r"PRIMARY KEY \((.*)\)", shown)
    return None if found is None else found[1]


def test_a_primary_key_of_one_column_may_be_a_string(connection: Connection, name: str) -> None:
    connection.cursor().adbc_ingest(name, ROWS, primary_key="id")
    assert key_of(connection, name) == "id"


def test_timestamps_with_a_zone_need_a_column_with_one(connection: Connection, name: str, tmp_path: Path) -> None:
    connection.execute(f"CREATE TABLE {name} (local TIMESTAMP, instant TIMESTAMPTZ)")
    noon = pa.array([at("2024-01-31 12:00")])
    berlin, utc = (noon.cast(pa.timestamp("us", zone)) for zone in ("Europe/Berlin", "UTC"))
    connection.cursor().adbc_ingest(name, pa.table({"local": utc, "instant": berlin}), "append")
    assert rows(connection, name) == [(at("2024-01-31 12:00"), at("2024-01-31 12:00+00:00"))]
    wrong = pa.table({"local": berlin})
    pq.write_table(wrong, tmp_path / "x.parquet")
    with pytest.raises(dsdb.DataError, match='column "local" has times of the zone Europe/Berlin'):
        connection.cursor().adbc_ingest(name, wrong, "append")
    with pytest.raises(dsdb.DataError, match='column "local" has times of the zone Europe/Berlin'):
        connection.cursor().copy(f"COPY {name} FROM '{tmp_path}/x.parquet'")
    assert len(rows(connection, name)) == 1


def test_a_temporary_table_takes_more_rows(connection: Connection, name: str) -> None:
    cursor = connection.cursor()
    cursor.adbc_ingest(name, pa.table({"id": [0], "n": [0]}))
    with pytest.raises(dsdb.ProgrammingError, match="does not exist"):
        cursor.adbc_ingest(name, pa.table({"id": [1], "n": [1]}), "append", temporary=True)
    cursor.adbc_ingest(name, pa.table({"id": [1], "n": [1]}), temporary=True, primary_key="id")
    cursor.adbc_ingest(name, pa.table({"id": [2], "n": [2]}), "append", temporary=True)
    cursor.adbc_ingest(name, pa.table({"id": [1], "n": [3]}), "upsert", temporary=True)
    assert connection.execute(f"TABLE pg_temp.{name} ORDER BY 1").fetchall() == [(1, 3), (2, 2)]
    assert connection.execute(f"TABLE public.{name}").fetchall() == [(0, 0)]
    connection.execute(f"DROP TABLE pg_temp.{name}")
