"""Values, columns and rows of NumPy, pandas, Polars and pyarrow as parameters."""

from datetime import datetime, timedelta

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.parameters import names

DAY = datetime(2024, 1, 2)


@pytest.fixture(scope="module")
def connection():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (a INT, b TEXT)")
        yield connection


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (np.datetime64(DAY, "ns"), DAY),
        (np.datetime64(DAY, "D"), DAY.date()),
        (np.timedelta64(5_001, "ns"), timedelta(microseconds=5)),
        (np.array([DAY, None], "M8[ns]"), [DAY, None]),
        (pd.Series([1.5, None]), [1.5, None]),
        (pd.Series(["a", None], dtype="category").unique(), ["a", None]),
        (pd.Index([DAY, None]), [DAY, None]),
        (pl.Series([1, None]), [1, None]),
        ({"a": np.int64(1), "b": np.array([True]), "c": pd.NA}, {"a": 1, "b": [True], "c": None}),
    ],
)
def test_values_keep_their_meaning(connection, value, expected):
    assert connection.execute("SELECT ?", [value]).fetchone() == (expected,)
    assert connection.execute("SELECT ? FROM ?", [value, pa.table({"n": [1]})]).fetchone() == (expected,)


@pytest.mark.parametrize("value", [np.timedelta64(1, "M"), np.datetime64("10000-01-01"), {"a": np.datetime64(DAY, "ns")}])
def test_times_never_become_integers(connection, value):
    with pytest.raises(dsdb.DataError):
        connection.execute("SELECT ?", [value])


@pytest.mark.parametrize("make", [pd.DataFrame, pl.DataFrame, pa.table, pa.record_batch])
@pytest.mark.parametrize("values", ["(b, a) VALUES (?, ?)", "VALUES (:a, :b)"])
@pytest.mark.parametrize("count", [0, 2, 3])
def test_executemany_takes_the_rows_of_a_frame(connection, monkeypatch, make, values, count):
    monkeypatch.setattr(names, "_FRAME_ROWS", 2)
    connection.cursor().executemany(f"INSERT INTO t {values}", make({"b": ["7", None, "9"], "a": [1, 2, 3]})[:count])
    assert sorted(connection.execute("DELETE FROM t RETURNING *")) == [(1, "7"), (2, None), (3, "9")][:count]


def test_rows_of_numpy_and_pandas(connection):
    frame = pd.DataFrame({"a": [1], "b": ["x"]})
    for row in (frame.to_numpy()[0], frame.to_records(index=False)[0], frame.iloc[0]):
        connection.cursor().executemany("INSERT INTO t VALUES (?, ?)", [row] * 3)
        assert connection.execute("DELETE FROM t WHERE a = ? AND b = ?", row).rowcount == 3
    with pytest.raises(dsdb.ProgrammingError, match="given as DataFrame"):
        connection.execute("SELECT * FROM ?", frame)
    with pytest.raises(dsdb.ProgrammingError, match="same name"):
        connection.cursor().executemany("INSERT INTO t VALUES (:a)", frame[["a", "a"]])


def test_adbc_connections_in_with_statements(connection):
    other = connection.clone()
    with other.frames as frames:
        assert frames.adbc_get_table_schema("t").names == ["a", "b"]
    with other.adbc as adbc:
        assert adbc.adbc_get_table_schema("t", db_schema_filter="public").field("a").type == pa.int32()
    assert other.closed


@pytest.mark.parametrize("form", ["adbc", "frames"])
@pytest.mark.parametrize("if_exists", ["replace", "delete_rows"])
def test_a_failed_to_sql_keeps_the_old_rows(connection, form, if_exists):
    options = {"con": getattr(connection, form), "index": False, "if_exists": if_exists}
    assert pd.DataFrame({"a": [form]}).to_sql("kept", **options) == 1
    with pytest.raises(dsdb.DataError):
        pd.DataFrame({"a": ["\0"]}).to_sql("kept", **options)
    assert not connection.in_transaction
    assert connection.execute("TABLE kept").fetchall() == [(form,)]
