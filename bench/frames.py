"""`python -m bench.frames`: data frames from dsdb beside those from DuckDB.

It counts the everyday operations that work on results and the types that come back from a table, and times a large fetch.
"""

import datetime as dt
import itertools
import operator
import tempfile
import time
import uuid
import warnings
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

import click
import duckdb
import pandas as pd
import polars as pl
import polars.testing
import pyarrow as pa

import dsdb
from bench.table import keep
from dsdb.driver.connection import Connection

ROWS = 2_000_000
SALES = """
CREATE TABLE sales (k int, s smallint, b bigint, r real, f float8, p numeric(10,2), w numeric(38,10), n numeric, d date, t timestamp,
    z timestamptz, i interval, c time);
INSERT INTO sales VALUES
    (1, 1, 10, 1.5, 2.5, 19.99, 1.25, 9.5, '2024-01-31', '2024-01-31 10:00', '2024-01-31 10:00+00', '1 day 2 hours', '10:00'),
    (2, 2, 20, 2.5, 0.1, 0.30, 2.5, 100, '2024-02-29', '2024-03-01 11:30', '2024-03-01 11:30+00', '1 month', '11:30'),
    (3, 3, 35, 3.5, 7, 5.00, 3.75, 20, '2025-01-01', '2025-01-01 00:00', '2025-01-01 00:00+00', '-5 minutes', '23:59');
INSERT INTO sales (k) VALUES (4)"""
RESULTS = (
    *(f"max({column})" for column in "ksbrfpwndtzic"),
    *(f"{function}({column})" for function in ("sum", "avg") for column in "sbfpwn"),
    *("count(*)", "sum(b) + 1", "sum(b) * 2", "sum(p * b)", "sum(p) / 3", "sum(b) * 1.0 / count(*)", "round(avg(p), 1)", "round(sum(p))"),
    *("sum(sum(b)) OVER (ORDER BY k)", "coalesce(sum(b), 0)", "stddev_pop(p)", "sqrt(sum(p))", "max(t - TIMESTAMP '2024-01-01')", "avg(i)"),
    *("max(d - DATE '2024-01-01')", "max(extract(year FROM d))", "max(extract(epoch FROM t))", "max(date_trunc('month', t))"),
    *("max(age(t, TIMESTAMP '2020-01-01'))", "max(d + i)"),
)
OPERATIONS: dict[str, Callable[[Any], Any]] = {
    "+ 1": lambda series: series + 1,
    "* 2": lambda series: series * 2,
    "* 1.5": lambda series: series * 1.5,
    "share": lambda series: series / series.sum(),
    "running sum": lambda series: series.cumsum() if isinstance(series, pd.Series) else series.cum_sum(),
    "rolling mean": lambda series: series.rolling(2).mean() if isinstance(series, pd.Series) else series.rolling_mean(2),
    "above the mean": lambda series: series > series.mean(),
    **{name: operator.methodcaller(name) for name in ("describe", "median", "std", "diff")},
    "round": operator.methodcaller("round", 1),
}

_MOMENTS = [dt.datetime(2024, 1, 31, 10), None, dt.datetime(1960, 7, 1, 0, 0, 5)]
_LENGTHS = [dt.timedelta(days=2, seconds=5), None, dt.timedelta(hours=-1)]
_TEXTS = ["b", None, "a"]
_OBJECTS: dict[str, list[Any]] = {
    "bytes": [b"\0a", None, b""],
    "date": [dt.date(2024, 2, 29), None, dt.date(1, 1, 1)],
    "time": [dt.time(10, 30), None, dt.time(0, 0, 0, 1)],
    "decimal": [Decimal("1.10"), None, Decimal("-0.03")],
    "list": [[1, 2], None, []],
    "texts": [["a"], None, ["b", "c"]],
    "lists": [[[1], [2, 3]], None, []],
    "struct": [{"a": 1, "b": "x"}, None, {"a": 2, "b": None}],
    "structs": [[{"a": 1.5}], None, []],
}
_INTEGERS = [f"{prefix}{bits}" for prefix in ("Int", "UInt") for bits in (8, 16, 32, 64)]


def pandas_types() -> pd.DataFrame:
    """Return a frame with 43 types."""
    values: dict[str, list[Any]] = {
        **{name.lower(): [1, 0, 1] for name in (*_INTEGERS, "float16", "float32", "float64", "bool")},
        **{name: [1, None, 0] for name in ("Int8", "Int64", "UInt32", "Float64", "boolean", "int64[pyarrow]")},
        **dict.fromkeys(("str", "string", "object", "category"), _TEXTS),
        **{f"datetime64[{unit}]": _MOMENTS for unit in ("s", "ms", "us", "ns", "us, UTC", "ns, Europe/Oslo")},
        **{f"timedelta64[{unit}]": _LENGTHS for unit in ("us", "ns")},
    }
    columns = {f"{name} {place}": pd.Series(each, dtype=name) for place, (name, each) in enumerate(values.items())}
    others = {
        "ordered": pd.Categorical(_TEXTS, ["c", "b", "a"], ordered=True),
        "numbered": pd.Categorical([3, 1, 3]),
        "uuid": [uuid.UUID(int=1), None, uuid.UUID(int=2**127)],
        "exact": pd.Series(_OBJECTS["decimal"], dtype=pd.ArrowDtype(pa.decimal128(9, 2))),
    }
    return pd.DataFrame(columns | others | _OBJECTS)


def polars_types() -> pl.DataFrame:
    """Return a frame with 30 types."""
    typed = [
        *((getattr(pl, name), [1, None, 0]) for name in (*_INTEGERS, "Float32", "Float64")),
        *((kind, _TEXTS) for kind in (pl.String, pl.Categorical, pl.Enum(["c", "b", "a"]))),
        *((kind, _MOMENTS) for kind in (*map(pl.Datetime, ("ms", "us", "ns")), pl.Datetime("us", "Europe/Oslo"))),
        *((pl.Duration(unit), _LENGTHS) for unit in ("us", "ns")),
        (pl.Boolean, [True, None, False]),
        (pl.Array(pl.Float32, 2), [[1, 2], None, [3, 4]]),
    ]
    return pl.DataFrame({str(kind): pl.Series(values, dtype=kind) for kind, values in typed} | _OBJECTS)


def working_operations(connection: Any) -> set[tuple[str, str, str]]:
    """Return the method, the result and the operation for each one that works.  The database has the table of SALES."""
    working = set()
    for method, result in itertools.product(("df", "pl"), RESULTS):
        try:
            series = _frame(connection, f"SELECT {result} AS x FROM sales GROUP BY k ORDER BY k", method)["x"]
        except pl.exceptions.ComputeError:
            continue  # Polars does not take DuckDB's intervals
        working |= {(method, result, name) for name, operation in OPERATIONS.items() if _works(operation, series)}
    return working


def _frame(connection: Any, query: str, method: str) -> Any:
    return getattr(connection.execute(query) if isinstance(connection, Connection) else connection.sql(query), method)()


def _works(function: Callable[..., object], *arguments: object) -> bool:
    try:
        with warnings.catch_warnings(action="ignore"):
            function(*arguments)
    except Exception:  # the root of a trial
        return False
    return True


def assert_comes_back(connection: Any, frame: Any, keep_types: bool = True) -> None:
    """Store a frame in a table of dsdb or DuckDB, and compare the types and values that a query returns."""
    if isinstance(connection, Connection):
        connection.cursor().adbc_ingest("stored", frame, "replace", keep_types=keep_types)
    else:
        connection.register("given", frame).execute("CREATE OR REPLACE TABLE stored AS FROM given")
    if isinstance(frame, pd.DataFrame):
        pd.testing.assert_frame_equal(_frame(connection, "TABLE stored", "df"), frame)
    else:
        polars.testing.assert_frame_equal(_frame(connection, "TABLE stored", "pl"), frame)


def _fetch_seconds(connection: Connection, theirs: Any, rows: int) -> dict[str, float]:
    large = theirs.sql(f"""
        SELECT n AS id, n % 1000 AS customer, n * 0.5::float8 AS weight, 'city ' || n % 100 AS city,
            (n % 10000 * 0.01)::numeric(10,2) AS price, DATE '2024-01-01' + (n % 365)::int AS day FROM range({rows}) r(n)""")
    connection.cursor().adbc_ingest("large", large.to_arrow_table(), primary_key=["id"])
    seconds: dict[str, list[float]] = {"df": [], "fetch_df": []}
    for method in [*seconds] * 9:
        began = time.process_time()
        getattr(connection.execute("SELECT * FROM large"), method)()
        seconds[method].append(time.process_time() - began)
    return {method: min(times) for method, times in seconds.items()}


def _figures(ours: Connection, theirs: Any, rows: int) -> Iterator[tuple[str, str, str]]:
    ours.execute(SALES)
    wanted = working_operations(theirs.execute(SALES))
    yield "frames, operations that work as with DuckDB's", f"{len(working_operations(ours) & wanted)} of {len(wanted)}", ""
    for library, frame in (("pandas", pandas_types()), ("Polars", polars_types())):
        kept, plain, duck = (
            sum(_works(assert_comes_back, connection, frame[[name]], keep_types) for name in frame.columns)
            for connection, keep_types in ((ours, True), (ours, False), (theirs, False))
        )
        yield f"frames, types of {library} that come back", f"{kept} of {frame.shape[1]}", f"{plain} without keep_types; DuckDB {duck}"
    seconds = _fetch_seconds(ours, theirs, rows)
    yield f"frames, processor time of df() for {rows:,} rows", f"{seconds['df'] / seconds['fetch_df']:.2f} × fetch_df()", ""


@click.command()
@click.option("--rows", default=ROWS, show_default=True)
def main(rows: int) -> None:
    """Print the figures."""
    with tempfile.TemporaryDirectory() as folder, dsdb.connect(f"{folder}/store", autocommit=True) as ours, duckdb.connect() as theirs:
        for figure in _figures(ours, theirs, rows):
            click.echo("  ".join(figure))
            if rows == ROWS:
                keep(*figure)


if __name__ == "__main__":
    main()
