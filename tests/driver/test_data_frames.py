"""Data frames and files get the right values, also of types that they lack, and frames lose no data on their way in."""

import datetime
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.files import client_columns
from dsdb.session.native.answer import ArrowMessages


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


def test_intervals_without_months_are_durations(connection: Connection) -> None:
    pytest.importorskip("polars")
    texts = ("1 day 02:00:00", "-00:00:00.000001", "-3 days")
    query = f"SELECT i FROM (VALUES {', '.join(f'(INTERVAL {text!r})' for text in texts)}, (NULL)) AS v(i)"
    assert connection.execute(query).fetch_polars()["i"].to_list() == [
        datetime.timedelta(days=1, hours=2),
        datetime.timedelta(microseconds=-1),
        datetime.timedelta(days=-3),
        None,
    ]


@pytest.mark.parametrize("value", ["INTERVAL '1 year'", "INTERVAL '2000000000 days'", "TIME '24:00'"])
def test_values_that_polars_cannot_hold_are_refused(connection: Connection, value: str) -> None:
    pytest.importorskip("polars")
    with pytest.raises(dsdb.DataError, match=r'(?s)column "x".*Cast it to text') as caught:
        connection.execute(f"SELECT {value} AS x").fetch_polars()
    assert caught.value.sqlstate == "22008"
    assert connection.execute(f"SELECT ({value})::text AS x").fetch_polars()["x"].len() == 1


@pytest.fixture
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    encode = ArrowMessages.of
    monkeypatch.setattr(ArrowMessages, "of", lambda self, batch, _: encode(self, batch, 500))
    monkeypatch.setattr(client_columns, "SPOOLED_BYTES_MAX", 500)
    monkeypatch.setattr(client_columns, "READ_AHEAD_BYTES", 500)


def test_a_stream_of_quotients_takes_its_scale_from_many_batches(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    encode = ArrowMessages.of
    monkeypatch.setattr(ArrowMessages, "of", lambda self, batch, _: encode(self, batch, 500))
    query = "SELECT 200.0 / n AS x FROM generate_series(1, 300) n"
    assert connection.execute(query).fetch_record_batch().read_all()["x"].to_pylist() == [x for (x,) in connection.execute(query)]


def doubled(last: str, rows: int = 300) -> str:
    return f"SELECT (CASE WHEN n < {rows} THEN '5' ELSE '{last}' END)::numeric * 2 AS x FROM generate_series(1, {rows}) n"


@pytest.mark.usefixtures("small_batches")
@pytest.mark.parametrize(
    ("last", "kind"), [("0.12", pa.decimal128(38, 2)), ("1e-37", pa.decimal256(76, 37)), ("1e40", pa.decimal256(76, 0))]
)
def test_the_last_batch_counts_for_the_scale(connection: Connection, tmp_path: Path, last: str, kind: pa.DataType) -> None:
    query, wanted = doubled(last), [10] * 299 + [Decimal(last) * 2]
    connection.execute(f"COPY ({query}) TO '{tmp_path}/x.parquet'")
    for table in (connection.execute(query).fetch_arrow_table(), pq.read_table(tmp_path / "x.parquet")):
        assert (table["x"].type, table["x"].to_pylist()) == (kind, wanted)
    assert connection.execute(query).fetch_df()["x"].tolist() == wanted
    if kind.precision == 38:
        assert connection.execute(query).fetch_polars()["x"].to_list() == wanted
    elif kind.scale:
        with pytest.warns(UserWarning, match="rounded to 36 places"):
            assert connection.execute(query).fetch_polars()["x"].to_list() == [*wanted[:-1], 0]
    else:
        with pytest.raises(dsdb.DataError, match="more than 38 digits"):
            connection.execute(query).fetch_polars()
    with pytest.raises(dsdb.DataError, match="type of its first rows"):
        connection.execute(query).fetch_record_batch().read_all()


@pytest.mark.usefixtures("small_batches")
@pytest.mark.parametrize("rows", [2, 300])
@pytest.mark.parametrize("last", ["Infinity", "1e80"])
def test_rows_that_arrow_refuses_can_still_be_fetched(connection: Connection, last: str, rows: int) -> None:
    for fetch in (lambda cursor: [x for (x,) in cursor], lambda cursor: cursor.fetch_df()["x"].tolist()):
        cursor = connection.execute(doubled(last, rows))
        with pytest.raises(dsdb.DataError, match='column "x"'):
            cursor.fetch_arrow_table()
        assert fetch(cursor) == [10] * (rows - 1) + [Decimal(last) * 2]


@pytest.mark.usefixtures("small_batches")
def test_the_last_batch_counts_for_the_depth_of_lists(connection: Connection) -> None:
    query = "SELECT CASE WHEN n = 300 THEN '{{1},{2}}'::int[] END AS x FROM generate_series(1, 300) n"
    assert connection.execute(query).fetch_arrow_table()["x"][-1].as_py() == [[1], [2]]


def test_repeated_names_are_numbered_for_polars(connection: Connection) -> None:
    query = "SELECT sum(1), sum(2), 3 AS sum_1, sum(4)"
    assert connection.execute(query).fetch_polars().to_dicts() == [{"sum": 1, "sum_2": 2, "sum_1": 3, "sum_3": 4}]
    assert list(connection.execute(query).fetch_df()) == ["sum", "sum", "sum_1", "sum"]


SALES = pd.DataFrame({"city": ["Oslo", "Oslo"], "year": [1, 1], "n": [2, 3]})


@pytest.mark.parametrize(
    ("frame", "first"),
    [
        (SALES.groupby("city").sum(), {"city": "Oslo", "year": 2, "n": 5}),
        (SALES.groupby(["city", "year"]).sum(), {"city": "Oslo", "year": 1, "n": 5}),
        (SALES.set_index("n"), {"n": 2, "city": "Oslo", "year": 1}),
        (SALES[["n"]].describe(), {"index": "count", "n": 2}),
    ],
)
def test_an_index_with_data_is_kept_or_dropped_with_a_warning(connection: Connection, frame: pd.DataFrame, first: dict) -> None:
    cursor = connection.cursor()
    with pytest.warns(UserWarning, match="index=True") as caught:
        cursor.adbc_ingest("sums", frame, "replace")
    assert [warning.filename for warning in caught] == [__file__]
    with pytest.warns(UserWarning, match="reset_index"):
        cursor.execute("SELECT * FROM frame")
    cursor.adbc_ingest("sums", frame, "replace", index=False)
    assert list(cursor.execute("TABLE sums").fetch_df()) == list(frame)
    cursor.adbc_ingest("sums", frame, "replace", index=True)
    assert first in cursor.execute("TABLE sums").fetch_arrow_table().to_pylist()


def test_an_index_without_data_of_its_own_needs_no_warning(connection: Connection) -> None:
    repeated = SALES.set_index("city", drop=False)
    for frame, index in ((SALES.iloc[[1, 0, 0]], None), (repeated, None), (repeated, True)):
        connection.cursor().adbc_ingest("plain", frame, "replace", index=index)
        assert list(connection.execute("TABLE plain").fetch_df()) == list(SALES)
