"""A column that was made from a numeric expression is plain numeric in SQL, and leaves as a decimal, as its expression does."""

import io
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.cli.shell.result_formats import write_parquet
from dsdb.cli.shell.runner import ResultChunks
from dsdb.driver.connection import Connection
from dsdb.driver.results import inline_batch
from dsdb.files import client_columns

SETUP = """
CREATE TABLE t (id int PRIMARY KEY, price numeric(9,2), qty int, n bigint, declared numeric);
INSERT INTO t VALUES (1, 4.50, 2, 5, 1.5), (2, 2.50, 4, 6, 2.25);
CREATE TABLE r AS SELECT id, price * qty AS total, declared FROM t
"""


@pytest.fixture(scope="module")
def node() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture
def connection(node: Connection) -> Iterator[Connection]:
    node.execute("CREATE DATABASE own")
    with node.clone("own") as opened:
        opened.execute(SETUP)
        yield opened
    node.execute("DROP DATABASE own WITH (FORCE)")


def column(connection: Connection, query: str) -> pa.ChunkedArray:
    return connection.execute(query).fetch_arrow_table().column(0)


@pytest.mark.parametrize(
    "make",
    [
        "CREATE TABLE m AS SELECT {} AS x FROM t GROUP BY id",
        "SELECT {} AS x INTO m FROM t GROUP BY id",
        "CREATE MATERIALIZED VIEW m AS SELECT {} AS x FROM t GROUP BY id",
        "CREATE VIEW m AS SELECT {} AS x FROM t GROUP BY id",
    ],
)
def test_a_column_leaves_as_its_expression_does(connection: Connection, make: str) -> None:
    for value in ("price * qty", "sum(n)", "avg(price)", "price / 3", "array_agg(price * qty)", "declared", "declared + 1"):
        with connection.transaction():
            connection.execute(make.format(value))
            expected = column(connection, f"SELECT {value} FROM t GROUP BY id ORDER BY 1")
            assert column(connection, "SELECT x FROM m ORDER BY 1").equals(expected), value
            described = "SELECT atttypmod, attoptions FROM pg_attribute WHERE attrelid = 'm'::regclass AND attname = 'x'"
            assert connection.execute(described).fetchall() == [(-1, None)]
            connection.execute(f"DROP {'TABLE' if 'VIEW' not in make else make[7 : make.index(' m ')]} m")


def test_queries_pass_the_decimal_on(connection: Connection) -> None:
    connection.execute("CREATE VIEW v AS TABLE r; CREATE MATERIALIZED VIEW k AS TABLE v; CREATE TABLE again AS TABLE k")
    connection.execute("CREATE TABLE alike (LIKE r); CREATE TABLE child () INHERITS (r)")
    for query in (
        *[f"SELECT total FROM {name}" for name in ("v", "k", "again", "alike", "child", "(TABLE r) s", "r JOIN again USING (total)")],
        "SELECT total FROM r FULL JOIN again USING (total)",
        "SELECT max(total) FROM r",
        "SELECT total FROM r GROUP BY ROLLUP (1)",
        "SELECT DISTINCT coalesce(total, 0) FROM r ORDER BY 1",
        "SELECT CASE WHEN declared > 2 THEN total END FROM r",
        "SELECT lag(total) OVER (ORDER BY id) FROM r",
        "SELECT (SELECT min(total) FROM r)",
        "SELECT (SELECT total) FROM r",
        "SELECT x FROM r, LATERAL (SELECT total AS x) l",
        "WITH w AS (TABLE r) SELECT total FROM w",
        "SELECT 0 UNION ALL SELECT total FROM r",
        "SELECT s FROM (SELECT sum(total) AS s FROM r) q",
        "SELECT unnest(array_agg(total)) FROM r",
        "UPDATE r SET total = total RETURNING total",
    ):
        kind = column(connection, query).type
        assert getattr(kind, "scale", None) == 2, query
    for query in ("SELECT declared FROM again", "SELECT CASE WHEN total > 9 THEN declared END FROM r"):
        assert column(connection, query).type == pa.string()


def test_every_way_out_gives_numbers(connection: Connection, tmp_path: Path) -> None:
    query = "SELECT total FROM r"
    connection.execute(f"COPY r TO '{tmp_path}/r.parquet'")
    result = connection.run_statement(query, ()).next_result()
    write_parquet(ResultChunks(result), out := io.BytesIO(), inline_batch(result).schema)
    frames = [
        pd.read_sql(query, connection.adbc),
        pd.read_parquet(tmp_path / "r.parquet"),
        pq.read_table(pa.BufferReader(out.getvalue())).to_pandas(),
        *[getattr(connection.execute(query), name)() for name in ("fetch_df", "fetch_polars", "df", "pl")],
        pl.from_arrow(connection.execute(query).fetch_record_batch().read_all()),
    ]
    assert [(frame["total"].sum(), frame["total"].max()) for frame in frames] == [(19, 10)] * len(frames)


@pytest.mark.parametrize(("later", "kind"), [("0.123456789012", pa.decimal128(38, 12)), ("1e50", pa.decimal256(76, 2)), ("NaN", None)])
def test_later_digits_are_never_lost(connection: Connection, later: str, kind: pa.DataType | None) -> None:
    connection.execute(f"INSERT INTO r VALUES (3, '{later}')")
    cursor = connection.cursor()
    for fetch, holds in ((cursor.fetch_arrow_table, kind is not None), (cursor.fetch_polars, kind == pa.decimal128(38, 12))):
        cursor.execute("SELECT total FROM r ORDER BY id")
        if holds:
            values = pa.table(fetch()).column(0)
            assert values.type == kind
        else:
            with pytest.warns(UserWarning, match="stays text"):
                values = pa.table(fetch()).column(0)
        assert Decimal(values[2].as_py()).compare_total(Decimal(later)) == 0 or Decimal(values[2].as_py()) == Decimal(later)


def test_a_stream_refuses_digits_that_come_too_late(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_columns, "READ_AHEAD_BYTES", 0)
    connection.execute("INSERT INTO r SELECT i, 1 FROM generate_series(3, 200000) i; INSERT INTO r VALUES (300000, 0.125)")
    with pytest.raises(dsdb.DataError, match="type of its first rows"):
        connection.execute("SELECT total FROM r ORDER BY id").fetch_record_batch().read_all()


def test_dumps_and_backups_keep_the_decimal_and_each_scale(connection: Connection, tmp_path: Path) -> None:
    connection.execute("INSERT INTO r VALUES (3, 0.125), (4, 'NaN')")
    list(dump(connection, str(tmp_path / "dump"), "parquet"))
    connection.execute("CREATE DATABASE loaded")
    with connection.clone("loaded") as loaded:
        list(load(loaded, str(tmp_path / "dump")))
    connection.execute(f"BACKUP DATABASE own INTO '{tmp_path}/backup'")
    connection.execute(f"RESTORE DATABASE own FROM '{tmp_path}/backup' INTO restored")
    for name in ("loaded", "restored"):
        with connection.clone(name) as copy:
            assert column(copy, "SELECT total::text FROM r ORDER BY id").to_pylist() == ["9.00", "10.00", "0.125", "NaN"]
            assert column(copy, "SELECT total FROM r WHERE id < 3").type == column(connection, "SELECT price * qty FROM t").type
        connection.execute(f"DROP DATABASE {name} WITH (FORCE)")


def test_an_option_marks_any_plain_column(connection: Connection) -> None:
    kinds = {"SET (arrow_decimal = on)": pa.decimal128(38, 2), "SET (arrow_decimal = '9,3')": pa.decimal128(9, 3)}
    for action, kind in (kinds | {"RESET (arrow_decimal)": pa.string()}).items():
        connection.execute(f"ALTER TABLE t ALTER declared {action}")
        assert column(connection, "SELECT declared FROM t").type == kind
    for action in ("price SET (arrow_decimal = on)", "declared SET (arrow_decimal = '2,3')"):
        with pytest.raises(dsdb.DataError, match="arrow_decimal"):
            connection.execute(f"ALTER TABLE t ALTER {action}")


def test_a_materialized_view_needs_no_right_to_its_tables(connection: Connection) -> None:
    connection.execute("CREATE MATERIALIZED VIEW k AS SELECT price * 3 AS x FROM t")
    connection.execute("CREATE ROLE ann; GRANT SELECT ON k TO ann; SET ROLE ann")
    assert column(connection, "SELECT x FROM k").type.scale == 2


@pytest.mark.parametrize(("power", "method", "places"), [(60, "fetch_polars", 37), (200, "fetch_arrow_table", 75)])
def test_a_computed_column_without_room_for_all_digits_is_rounded_aloud(node: Connection, power: int, method: str, places: int) -> None:
    query = f"SELECT exp(-x::numeric) AS e FROM (VALUES (1), ({power})) v (x)"
    with pytest.warns(UserWarning, match=f"rounded to {places} places"):
        found = pa.table(getattr(node.execute(query), method)()).column(0).to_pylist()
    assert all(abs(value - exact) <= Decimal(10) ** -places / 2 for value, (exact,) in zip(found, node.execute(query), strict=True))
