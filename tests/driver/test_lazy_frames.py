"""Lazy frames of Polars and Dask give the answers of frames in memory, and receive only what they need."""

import datetime as dt
from collections.abc import Iterator
from typing import Any

import dask
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.partitions.reading import Reader

pytestmark = pytest.mark.long
IS_POLARS_1 = pl.__version__.startswith("1.")
"""Some of its versions write expressions in another format, so that fewer filters reach the node."""

TABLE = r"""
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE t (id INT PRIMARY KEY, f FLOAT, r REAL, n NUMERIC, s TEXT COLLATE "en-x-icu", d DATE, b BOOL, m mood);
INSERT INTO t VALUES (1, 1, 0.1, 0.10000000000000000001, 'a', '2020-01-01', true, 'sad'),
    (2, 'NaN', 2, 'NaN', 'B', '2021-01-01', false, 'glad'),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL), (4, 3, 3, 3, 'o''\', '2022-01-01', true, 'glad')"""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(TABLE)
        yield opened


@pytest.fixture
def received(monkeypatch: pytest.MonkeyPatch) -> list[pa.RecordBatch]:
    found, batches = [], Reader.batches

    def recorded(*arguments: Any) -> Iterator[pa.RecordBatch]:
        for batch in batches(*arguments):
            found.append(batch)
            yield batch

    monkeypatch.setattr(Reader, "batches", recorded)
    return found


@pytest.mark.parametrize(
    ("test", "rows"),
    [
        (pl.col.f > 2, 2),
        (pl.col.id > 2.5, 2),
        ((pl.lit(1) < pl.col.id) & (pl.lit(3) >= pl.col.id), 2),
        (pl.col.f < float("nan"), 4),
        (pl.col.r == 0.1, 1),
        (pl.col.n <= 0.1, 1),
        (pl.col.s < "a", 1),
        (pl.col.s.is_in(["o'\\", "b"]), 1),
        (pl.col.d.is_between(dt.date(2020, 1, 1), dt.date(2021, 1, 1), "left") | pl.col.m.is_null(), 2),
        (pl.col.b & (pl.col.id % 2 == 0), 2),
    ],
    ids=str,
)
def test_polars_filters_keep_their_meaning(connection: Connection, received: list[pa.RecordBatch], test: pl.Expr, rows: int) -> None:
    lazy, whole = connection.scan_polars("TABLE t"), connection.execute("TABLE t").pl()
    for each in (~test, test):
        received.clear()
        assert lazy.filter(each).select("id").collect().equals(whole.filter(each).select("id"))
    assert set(received[0].schema.names) == {"id", *test.meta.root_names()}
    assert sum(map(len, received)) == rows or IS_POLARS_1


def test_polars_reads_only_the_first_rows(connection: Connection, received: list[pa.RecordBatch]) -> None:
    lazy = connection.scan_polars("TABLE t", partitions=2)
    assert lazy.head(3).filter(pl.col.id > 1).collect().equals(connection.execute("TABLE t").pl()[1:3])
    assert list(map(len, received)) == [2, 1]


@pytest.mark.parametrize("version", ["1.3.0", "1.30.0b1"])
def test_an_old_polars_is_refused_only_for_scans(connection: Connection, monkeypatch: pytest.MonkeyPatch, version: str) -> None:
    monkeypatch.setattr(pl, "__version__", version)
    with pytest.raises(ImportError, match=rf"scan_polars\(\) needs polars 1.31 or later, not {version}: pip install"):
        connection.scan_polars("TABLE t")
    assert connection.execute("SELECT id FROM t").pl().height == 4


@pytest.mark.parametrize(
    "test",
    [
        lambda t: t.f > 2,
        lambda t: t.f.isna(),
        lambda t: t.r == 0.1,
        lambda t: t.n <= 0.1,
        lambda t: t.s < "a",
        lambda t: t.s.isin(["a", "b"]),
        lambda t: (t.d >= "2022-01-01") | (t.m == "sad"),
        lambda t: t.b & t.id.between(1, 3),
        lambda t: (t.id > 2) & (t.id > t.id.mean()),
    ],
)
def test_dask_filters_keep_their_meaning(connection: Connection, received: list[pa.RecordBatch], test: Any) -> None:
    lazy, whole = connection.scan_dask("TABLE t"), connection.execute("TABLE t").df()
    received.clear()
    assert lazy[~test(lazy)].id.compute(scheduler="sync").to_dict() == whole[~test(whole)].id.to_dict()
    assert lazy[test(lazy)].id.compute(scheduler="sync").to_dict() == whole[test(whole)].id.to_dict()
    assert max(batch.num_columns for batch in received) <= 3


def test_dask_has_the_same_types_in_all_partitions(connection: Connection) -> None:
    lazy, whole = connection.scan_dask("TABLE t", partitions=2), connection.execute("TABLE t").df().astype({"id": "Int32"})
    pd.testing.assert_frame_equal(lazy.compute(scheduler="sync"), whole)
    pd.testing.assert_frame_equal(lazy.compute(scheduler="sync"), lazy.persist(scheduler="sync").compute(scheduler="sync"))
    assert lazy.dtypes.equals(whole.dtypes)
    assert (lazy[lazy.id > 3].id.sum() / lazy.id.sum()).compute(scheduler="sync") == 0.4
    assert lazy.shape[0].compute(scheduler="sync") == 4


def test_dask_keeps_objects_without_a_change_of_its_settings(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    connection.scan_dask("SELECT 1 AS n")  # the imports of Dask may configure it
    with monkeypatch.context() as patches:
        patches.setattr(dask.config, "set", lambda *settings, **_: pytest.fail(f"the scan sets {settings}"))
        lazy = connection.scan_dask("SELECT ARRAY[id] AS ids FROM t")
    assert list(map(list, lazy.compute(scheduler="sync").ids)) == [[1], [2], [3], [4]]


def test_dask_reads_rows_without_a_fixed_order_once(connection: Connection, received: list[pa.RecordBatch]) -> None:
    lazy = connection.scan_dask("SELECT n AS a, n AS b, n AS c FROM generate_series(1, 50) n ORDER BY random()")
    assert (lazy[["a", "c"]].fillna(0).abs().a - lazy.rename(columns={"b": "x"}).x).abs().sum().compute(scheduler="sync") == 0
    assert [batch.shape for batch in received] == [(50, 3)]


@pytest.mark.parametrize(
    ("step", "columns"),
    [
        (lambda t: t[lambda each: each.id > 2].id.sum(), 1),
        (lambda t: (some := t[t.id > 1])[some.id < 4].id.sum(), 1),
        (lambda t: t[["id", "f"]].head(2).id.sum(), 2),
        (lambda t: t.id.describe().sum(), 1),
        (lambda t: (u := t.assign(k=t.id * 2))[u.id > 2].k.sum(), 1),
        (lambda t: (u := t.assign(k=t.id.cumsum()))[u.id > 2].k.sum(), 1),
        (lambda t: (u := t.rename(columns={"id": "f", "f": "id"}))[u.f > 3].f.sum(), 1),
        (lambda t: t[t.id > 3].id.sum() + t[t.id < 2].id.sum(), 1),
        (lambda t: (t[t.id > 3].id + t.id).sum(), 1),
    ],
)
def test_dask_receives_the_columns_of_a_step(connection: Connection, received: list[pa.RecordBatch], step: Any, columns: int) -> None:
    lazy = connection.scan_dask("TABLE t")
    assert [batch.shape for batch in received] == [(4, 1)]
    received.clear()
    found = step(lazy)
    assert (found.compute() if hasattr(found, "compute") else found) == pytest.approx(step(connection.execute("TABLE t").df()))
    assert [batch.shape for batch in received] == [(4, columns)]


def test_dask_keeps_the_rows_that_others_are_aligned_with(connection: Connection) -> None:
    lazy = connection.scan_dask("SELECT id FROM t")
    assert lazy.assign(some=lazy[lazy.id > 2].id).compute().some.fillna(0).tolist() == [0, 0, 3, 4]
    assert (lazy.id + lazy[lazy.id > 2].id).persist().compute().fillna(0).tolist() == [0, 0, 6, 8]


def test_dask_joins_small_and_streamed_partitions(connection: Connection) -> None:
    connection.execute(
        "CREATE TABLE uneven (k INT PRIMARY KEY, LIKE t); INSERT INTO uneven SELECT 4 * g + id, t.* FROM t, generate_series(0, 99) g"
    )
    connection.execute("ALTER TABLE uneven SPLIT AT VALUES (3), (1000)")
    query = "SELECT *, k / 7.0 AS x, ARRAY[s] AS a FROM uneven"
    found = connection.scan_dask(query).compute()
    pd.testing.assert_frame_equal(found, connection.execute(f"{query} ORDER BY k").df(), check_dtype=False)


def test_dask_aligns_separate_computations_by_a_key(connection: Connection) -> None:
    lazy = connection.scan_dask("SELECT id, id AS n FROM t", partitions=2).set_index("id")
    assert lazy.persist().assign(some=lazy[lazy.n != 3].n).compute().some.fillna(0).tolist() == [1, 2, 0, 4]


def kept(frame: Any) -> Any:
    """Persist a frame of Dask, so that it meets others only by its index."""
    return frame.persist() if hasattr(frame, "persist") else frame


def computed(result: Any) -> Any:
    result = result.compute() if hasattr(result, "compute") else result
    return list(result.astype("float64").fillna(-1).items()) if isinstance(result, pd.Series) else result


@pytest.fixture(scope="module")
def zones(connection: Connection) -> None:
    connection.execute("CREATE TABLE zones (id INT PRIMARY KEY, z INT); INSERT INTO zones SELECT n, n % 5 FROM generate_series(1, 40) n")
    connection.execute("ALTER TABLE zones SPLIT AT VALUES (10), (20), (30), (40)")


@pytest.mark.usefixtures("zones")
@pytest.mark.parametrize(
    ("query", "partitions"),
    [
        ("TABLE zones", 1),
        ("TABLE zones", None),
        ("SELECT * FROM zones WHERE id / 10 <> 1 AND id <> 2", None),
        ("TABLE zones ORDER BY z, id", 3),
    ],
)
@pytest.mark.parametrize(
    "step",
    [
        lambda t: t[t.z == 3].id.idxmax(),
        lambda t: t[t.z == 3].id.loc[5:25],
        lambda t: t.loc[t.z == 3].id,
        lambda t: t.loc[[computed(t[t.z == 3].id.idxmin())]].id,
        lambda t: t[t.z == 3].index.max(),
        lambda t: kept(t).assign(some=t[t.z == 3].id).some,
        lambda t: t.assign(some=kept(t[t.z == 3]).id).some,
        lambda t: kept(t.id) + kept(t[t.z > 1].z),
        lambda t: kept(t)[t.z == 3].id,
        lambda t: kept(t[["z"]]).join(t[t.z == 3][["id"]]).id,
        lambda t: len(t[t.z == 3]),
    ],
)
def test_dask_has_the_index_of_pandas(connection: Connection, query: str, partitions: int | None, step: Any) -> None:
    assert computed(step(connection.scan_dask(query, partitions=partitions))) == computed(step(connection.execute(query).df()))


def test_dask_aligns_two_computations_of_rows_without_a_fixed_order(connection: Connection) -> None:
    lazy = connection.scan_dask("SELECT n AS a, n AS b FROM generate_series(1, 50) n ORDER BY random()")
    assert (lazy.a.persist() - lazy.b.persist()).compute().tolist() == [0] * 50


@pytest.mark.usefixtures("zones")
def test_dask_keeps_objects_and_takes_empty_results(connection: Connection) -> None:
    query = "SELECT ARRAY[id] AS a, 'x'::bytea AS b, time '01:00' AS c FROM zones WHERE z = ?"
    pd.testing.assert_frame_equal(connection.scan_dask(query, [1]).compute(), connection.execute(query, [1]).df())
    assert connection.scan_dask(query, [9]).compute().shape == (0, 3)


@pytest.mark.usefixtures("zones")
def test_dask_refuses_rows_that_would_take_the_positions_of_others(connection: Connection) -> None:
    connection.execute("CREATE VIEW low AS SELECT * FROM zones WHERE z < 2")
    lazy = connection.scan_dask("TABLE low")
    connection.execute("CREATE OR REPLACE VIEW low AS SELECT * FROM zones WHERE z < 4")
    with pytest.raises(dsdb.DatabaseError, match="more rows than when the frame was made"):
        lazy.compute()
