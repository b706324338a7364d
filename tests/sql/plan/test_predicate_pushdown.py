"""Predicate push-down into Parquet files skips only rows that the node would exclude, and changes no answer."""

from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.named_tables import with_files
from dsdb.files.predicate_pushdown import conditions_on, filter_of
from dsdb.sql.parse.table_reads import tables_in

COUNT = 200
FIRST = datetime(2024, 1, 1)
ROWS = pa.table(
    {
        "n": pa.array([None if n % 7 == 0 else n for n in range(COUNT)], pa.int32()),
        "u": pa.array(range(COUNT), pa.uint64()),
        "m": pa.array([Decimal(n) / 4 for n in range(COUNT)], pa.decimal128(10, 2)),
        "f": pa.array([float("nan") if n % 5 == 0 else n / 2 for n in range(COUNT)]),
        "s": pa.array([f"w{n:03}" for n in range(COUNT)]),
        "d": pa.array([(FIRST + timedelta(days=n)).date() for n in range(COUNT)]),
        "t": pa.array([FIRST + timedelta(hours=n) for n in range(COUNT)], pa.timestamp("ns")),
        "z": pa.array([(FIRST + timedelta(hours=n)).replace(tzinfo=UTC) for n in range(COUNT)], pa.timestamp("ms", "Europe/Berlin")),
        "Odd name": pa.array(range(COUNT), pa.int64()),
    }
)
"""Row groups of ten rows, with different values in each."""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("rows") / "rows.parquet"
    pq.write_table(ROWS, path, row_group_size=10)
    return path


def sent(text: str, parameters: tuple[Any, ...] = ()) -> int:
    """Return the number of rows that the client would send to a node."""
    _, [given] = with_files(text, parameters)
    return sum(piece.num_rows for piece in given.source.pieces())


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("n = 12", 1),
        ("n IN (1, 2, 199) AND u >= 2", 2),
        ("5 > n", 4),
        ("u BETWEEN 10 AND 19", 10),
        ("m < 1.5", 6),
        ("m > -1", COUNT),
        ("s IN ('w198', 'w199')", 2),
        ("d = DATE '2024-01-03'", 1),
        ("d < '2024-01-03'", 2),
        ("t <= '2024-01-01 02:00'", 3),
        ("t < TIMESTAMP '2024-01-02 00:00:00'", 24),
        ("z < '2024-01-01 02:00:00+00'", 2),
        ("z IN ('2024-01-01T02:00Z', '2024-01-01 08:30+05:30')", 2),
        ("z < '2023-12-24 02:00:00'", 2),
        ("z >= DATE '2024-01-17'", 8),
        ('"Odd name" > 197', 2),
        ("(n > 190) AND f > 0", 8),
        # Conditions that Arrow may evaluate differently are left to the node.
        ("f > 5", COUNT),
        ("s >= 'w198'", COUNT),
        ("t = '2024-01-02 05:00'::date", COUNT),
        ("t = '2024-01-02 05:00:00.4'::timestamp(0)", COUNT),
        ("n > 5 OR s = 'w000'", COUNT),
        ("NOT n > 5", COUNT),
        ("n::text = '5'", COUNT),
        ("n > '190'", COUNT),
        ("m > 1.255", COUNT),
        ("n < 99999999999", COUNT),
        ("d < TIMESTAMP '2024-01-03 00:00:00'", COUNT),
        ("n = (SELECT 5)", COUNT),
    ],
)
def test_rows_excluded_by_a_condition_are_not_sent(connection: Connection, file: Path, condition: str, expected: int) -> None:
    text = f"SELECT count(*), sum(u) FROM read_parquet('{file}') AS r WHERE {condition}"
    assert sent(text) == expected
    # Give the same rows as a parameter, which is always sent whole.
    whole = text.replace(f"read_parquet('{file}')", "$1")
    assert connection.execute(text).fetchall() == connection.execute(whole, (pq.read_table(file),)).fetchall()


@pytest.mark.parametrize("zone", ["Asia/Tokyo", "America/Lima", "UTC+167"])
def test_filters_hold_in_every_time_zone(connection: Connection, file: Path, zone: str) -> None:
    with connection.transaction():
        connection.execute(f"SET LOCAL timezone = '{zone}'")
        for condition in ("> '2024-01-02'", "<= TIMESTAMPTZ '2024-01-02 03:00'", "IN ('2024-01-02', '2024-01-01 05:00Z')"):
            expected = connection.execute(f"SELECT count(*) FROM ? f WHERE z {condition}", [ROWS]).fetchall()
            assert connection.execute(f"SELECT count(*) FROM '{file}' WHERE z {condition}").fetchall() == expected


def test_conditions_apply_to_the_type_that_a_column_has_for_all_files(connection: Connection, tmp_path: Path) -> None:
    pq.write_table(pa.table({"d": [FIRST.date()]}), tmp_path / "1.parquet")
    pq.write_table(pa.table({"d": pa.array([FIRST.replace(hour=5)], pa.timestamp("us"))}), tmp_path / "2.parquet")
    for condition in ("= '2024-01-01 05:00'", "< '2024-01-01 05:00'", "= '2024-01-01'"):
        text = f"SELECT count(*) FROM '{tmp_path}/*.parquet' WHERE d {condition}"
        assert (sent(text), connection.execute(text).fetchall()) == (1, [(1,)])


def test_conditions_with_parameters_are_pushed_down(connection: Connection, file: Path) -> None:
    text = f"SELECT count(*) FROM read_parquet('{file}') WHERE n > ? AND d <= ? AND z < ?"
    values = (3, date(2024, 1, 10), datetime(2024, 1, 1, 9, tzinfo=UTC))
    assert (sent(text, values), connection.execute(text, values).fetchall()) == (4, [(4,)])


@pytest.mark.parametrize(
    ("rest", "expected"),
    [
        ("FROM FILE AS a LEFT JOIN given AS b ON a.u = b.u WHERE a.u < 10", 10),
        ("FROM given AS b LEFT JOIN FILE AS a ON a.u = b.u WHERE a.u < 10", 10),
        ("FROM given AS b FULL JOIN FILE AS a ON a.u = b.u WHERE b.u < 10", COUNT),
        ("FROM FILE AS a JOIN given AS b USING (u) WHERE u < 10", COUNT),
        ("FROM (SELECT * FROM FILE) AS a WHERE u < 10", COUNT),
        ("FROM given AS b WHERE u < 10 AND EXISTS (SELECT 1 FROM FILE AS a WHERE a.u = b.u AND a.u > 5)", COUNT - 6),
        ("FROM FILE AS a (u, x) WHERE u < 10", COUNT),
        ("FROM FILE AS a, FILE AS b WHERE a.u < 10 AND a.u = b.u", COUNT),
    ],
)
def test_only_conditions_on_the_file_alone_are_pushed_down(connection: Connection, file: Path, rest: str, expected: int) -> None:
    given = ROWS
    text = f"SELECT count(*) {rest}".replace("FILE", f"read_parquet('{file}')")
    assert sent(text) == expected
    whole = f"SELECT count(*) {rest}".replace("FILE", "given")
    assert connection.execute(text).fetchall() == connection.execute(whole).fetchall()
    assert given is not None


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("FROM FILE SELECT u WHERE u < 10 QUALIFY rank() OVER (ORDER BY u) < 3", 10),
        ("SELECT 1 FROM FILE a ASOF JOIN t USING (u) WHERE a.u < 10", 10),
        ("SELECT 1 FROM t ASOF JOIN FILE a USING (u) WHERE a.u < 10", COUNT),
        ("SELECT 1 FROM t ANTI JOIN FILE a USING (u) WHERE a.u < 10", COUNT),
        ("SELECT 1 FROM FILE WHERE u < 10 USING SAMPLE 5", COUNT),
        ("SELECT 1 FROM FILE UNPIVOT (u FOR k IN (n, u)) WHERE u < 10", COUNT),
    ],
)
def test_a_condition_is_pushed_down_only_if_both_dialects_allow_it(file: Path, text: str, expected: int) -> None:
    assert sent(text.replace("FILE", f"'{file}'")) == expected


def test_columns_that_differ_only_in_case_are_sent_together_and_unfiltered(tmp_path: Path) -> None:
    pq.write_table(pa.table({"a": [0, 0], "Q": [1, 2], "q": [2, 1]}), path := tmp_path / "f.parquet")
    with dsdb.connect(dialect="duckdb") as connection:
        assert connection.execute(f"SELECT q_1 FROM '{path}'").fetchall() == [(2,), (1,)]
        assert connection.execute(f"SELECT q FROM '{path}' WHERE q > 1").fetchall() == [(2,)]


def test_invalid_sql_has_no_conditions() -> None:
    assert conditions_on(tables_in("SELECT FROM x WHERE")["x"]) == ()
    assert filter_of((), ROWS.schema) is None
