"""Lazy frames of Polars and Dask give the answers of frames in memory, and receive only what they need."""

import datetime as dt
from collections.abc import Iterator
from typing import Any

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.partitions.reading import Reader

pytestmark = pytest.mark.long
needs_polars_2 = pytest.mark.skipif(pl.__version__.startswith("1."), reason="it writes expressions in another format")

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


@needs_polars_2
@pytest.mark.parametrize(
    ("test", "rows"),
    [
        (pl.col.f > 2, 2),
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
    assert (sum(map(len, received)), set(received[0].schema.names)) == (rows, {"id", *test.meta.root_names()})


@needs_polars_2
def test_polars_reads_only_the_first_rows(connection: Connection, received: list[pa.RecordBatch]) -> None:
    lazy = connection.scan_polars("TABLE t", partitions=2)
    assert lazy.head(3).filter(pl.col.id > 1).collect().equals(connection.execute("TABLE t").pl()[1:3])
    assert list(map(len, received)) == [2, 1]


@pytest.mark.parametrize(
    ("test", "rows"),
    [
        (lambda t: t.f > 2, 2),
        (lambda t: t.f.isna(), 2),
        (lambda t: t.r == 0.1, 4),
        (lambda t: t.n <= 0.1, 1),
        (lambda t: t.s < "a", 1),
        (lambda t: t.s.isin(["a", "b"]), 1),
        (lambda t: (t.d >= "2022-01-01") | (t.m == "sad"), 2),
        (lambda t: t.b & t.id.between(1, 3), 1),
        (lambda t: (t.id > 2) & (t.id > t.id.mean()), 4),
    ],
)
def test_dask_filters_keep_their_meaning(connection: Connection, received: list[pa.RecordBatch], test: Any, rows: int) -> None:
    lazy, whole = connection.scan_dask("TABLE t"), connection.execute("TABLE t").df()
    assert lazy[~test(lazy)].id.compute(scheduler="sync").tolist() == whole[~test(whole)].id.tolist()
    received.clear()
    assert lazy[test(lazy)].id.compute(scheduler="sync").tolist() == whole[test(whole)].id.tolist()
    assert sum(map(len, received)) == rows
    assert received[0].num_columns <= 3


def test_dask_has_the_same_types_in_all_partitions(connection: Connection) -> None:
    lazy, whole = connection.scan_dask("TABLE t", partitions=2), connection.execute("TABLE t").df().astype({"id": "Int32"})
    pd.testing.assert_frame_equal(lazy.compute(scheduler="sync").reset_index(drop=True), whole)
    pd.testing.assert_frame_equal(lazy.compute(scheduler="sync"), lazy.persist(scheduler="sync").compute(scheduler="sync"))
    assert lazy.dtypes.equals(whole.dtypes)
    assert (lazy[lazy.id > 3].id.sum() / lazy.id.sum()).compute(scheduler="sync") == 0.4
    assert lazy.shape[0].compute(scheduler="sync") == 4


def test_dask_reads_rows_without_a_fixed_order_once(connection: Connection, received: list[pa.RecordBatch]) -> None:
    lazy = connection.scan_dask("SELECT n AS a, n AS b, n AS c FROM generate_series(1, 50) n ORDER BY random()")
    assert (lazy[["a", "c"]].fillna(0).abs().a - lazy.rename(columns={"b": "x"}).x).abs().sum().compute(scheduler="sync") == 0
    assert [batch.shape for batch in received] == [(50, 3)]


@pytest.mark.parametrize(
    ("step", "shape"),
    [
        (lambda t: t[lambda each: each.id > 2].id.sum(), (2, 1)),
        (lambda t: t.loc[t.id > 2].id.sum(), (2, 1)),
        (lambda t: (some := t[t.id > 1])[some.id < 4].id.sum(), (2, 1)),
        (lambda t: t[["id", "f"]].head(2).id.sum(), (2, 2)),
        (lambda t: t.id.describe().sum(), (4, 1)),
        (lambda t: (u := t.assign(k=t.id * 2))[u.id > 2].k.sum(), (2, 1)),
        (lambda t: (u := t.assign(id=t.id * 2))[u.id > 2].id.sum(), (4, 1)),
        (lambda t: (u := t.assign(k=t.id.cumsum()))[u.id > 2].k.sum(), (4, 1)),
        (lambda t: (u := t.rename(columns={"id": "f", "f": "id"}))[u.f > 3].f.sum(), (1, 1)),
        (lambda t: t[t.id > 3].id.sum() + t[t.id < 2].id.sum(), (2, 1)),
        (lambda t: (t[t.id > 3].id + t.id).sum(), (4, 1)),
        (lambda t: len(t[t.id > 2]), (2, 1)),
        (lambda t: t[t.id > 3].id.sum() + t[t.id % 2 == 1].id.sum(), (4, 1)),
        (len, (4, 1)),
    ],
)
def test_dask_receives_what_a_step_needs(connection: Connection, received: list[pa.RecordBatch], step: Any, shape: tuple[int, int]) -> None:
    found = step(connection.scan_dask("TABLE t"))
    assert (found.compute() if hasattr(found, "compute") else found) == pytest.approx(step(connection.execute("TABLE t").df()))
    assert [batch.shape for batch in received] == [shape]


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
    found = connection.scan_dask(query).compute().reset_index(drop=True)
    pd.testing.assert_frame_equal(found, connection.execute(f"{query} ORDER BY k").df(), check_dtype=False)


def test_dask_aligns_separate_computations_by_a_key(connection: Connection) -> None:
    lazy = connection.scan_dask("SELECT id, id AS n FROM t", partitions=2).set_index("id")
    assert lazy.persist().assign(some=lazy[lazy.n != 3].n).compute().some.fillna(0).tolist() == [1, 2, 0, 4]


@pytest.mark.parametrize(
    "step",
    [
        lambda t: t.persist().assign(some=t[t.id > 2].id).some,
        lambda t: t.assign(some=t[t.id > 2].persist().id).some,
        lambda t: t.persist().assign(some=t[t.id > 2].repartition(npartitions=1).persist().id).some,
        lambda t: t.id * 0 + t[t.id > 2].id.optimize(),
        lambda t: t.persist().join(t[t.id > 2], rsuffix="2").id2,
    ],
)
def test_dask_aligns_separate_computations_by_position(connection: Connection, step: Any) -> None:
    assert step(connection.scan_dask("SELECT id FROM t")).compute().sort_index().fillna(0).tolist() == [0, 0, 3, 4]


@pytest.mark.parametrize(
    "step",
    [
        lambda some, _: some.compute(),
        lambda some, _: some.reset_index(drop=True).persist(),
        lambda some, _: some.groupby("id").size().persist(),
        lambda some, whole: some.merge(whole, on="id").persist(),
    ],
)
def test_dask_pushes_filters_down_if_positions_do_not_count(connection: Connection, received: list[pa.RecordBatch], step: Any) -> None:
    lazy = connection.scan_dask("SELECT id FROM t")
    step(lazy[lazy.id > 2], lazy.persist())
    assert list(map(len, received)) == [4, 2]


def test_dask_refuses_to_align_two_reads_without_a_fixed_order(connection: Connection) -> None:
    lazy = connection.scan_dask("SELECT DISTINCT id FROM t")
    with pytest.raises(dsdb.NotSupportedError, match="another order"):
        lazy.persist().assign(some=lazy[lazy.id > 2].id).compute()
