"""Files keep the types that their writers gave them, and files whose columns have changed are one table."""

import csv
import struct
from collections.abc import Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main
from dsdb.driver.connection import Connection
from dsdb.files import row_files, text_files


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> str:
    return str(tmp_path_factory.mktemp("store"))


@pytest.fixture(scope="module")
def node(store: str) -> Iterator[Connection]:
    with dsdb.connect(store, autocommit=True) as connection:
        yield connection


@pytest.fixture
def db(node: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Connection:
    monkeypatch.chdir(tmp_path)
    node.execute("DROP TABLE IF EXISTS t")
    node.notices.clear()
    return node


def rows(db: Connection, query: str) -> list[tuple[Any, ...]]:
    return db.execute(query).fetchall()


def by_duckdb(value: str, options: str = "") -> None:
    with duckdb.connect() as engine:
        engine.execute(f"COPY (SELECT {value} AS v, 1 AS id) TO 'x.parquet' (FORMAT parquet{options})")


def parts(*columns: Any) -> None:
    """Write a Parquet file for each column."""
    for number, column in enumerate(columns):
        pq.write_table(pa.table({"id": [number], "v": column}), f"{number}.parquet")


@pytest.mark.parametrize(
    ("value", "type_", "text"),
    [
        ("INTERVAL '14 months 2 days 3.5 seconds'", "interval", "1 year 2 mons 2 days 00:00:03.5"),
        ("[INTERVAL 2 DAY, NULL]", "interval[]", '{"2 days",NULL}'),
        ("TIMETZ '01:00:00+02'", "time with time zone", "23:00:00+00"),
        ("[TIMETZ '01:00:00+02']", "time with time zone[]", "{23:00:00+00}"),
        ("{'n': 1, 'at': MAP {'a': TIMETZ '01:00:00+00'}}", "jsonb", '{"n": 1, "at": {"a": "01:00:00+00"}}'),
        ("TIME '01:00:00'", "time without time zone", "01:00:00"),
        ("'-infinity'::TIMESTAMP_MS", "timestamp without time zone", "-infinity"),
        ("'infinity'::TIMESTAMP_NS", "timestamp without time zone", "infinity"),
        ("MAP {'a': TIME '24:00:00'}", "jsonb", '{"a": "24:00:00"}'),
        ("{'a': '01:00:00.000001001'::TIME_NS}", "jsonb", '{"a": "01:00:00.000001001"}'),
    ],
)
def test_duckdbs_types_survive(db: Connection, value: str, type_: str, text: str) -> None:
    by_duckdb(value)
    assert rows(db, "SELECT pg_typeof(v), v::text FROM 'x.parquet' WHERE id = 1") == [(type_, text)]
    db.execute(f"CREATE TABLE t (v {type_}, id int)")
    db.execute("COPY t FROM 'x.parquet'")
    assert rows(db, "SELECT v::text FROM t") == [(text,)]


@pytest.mark.parametrize(
    ("value", "words"), [("1::VARIANT", "has the type VARIANT"), ("unnest([[1, 2], NULL]::INT[2][])", "Cast an array of fixed size")]
)
def test_an_unreadable_column_is_named_and_spares_the_others(db: Connection, value: str, words: str) -> None:
    by_duckdb(value)
    with pytest.raises(dsdb.DatabaseError, match=f'(?s)column "v".*{words}'):
        db.execute("SELECT * FROM 'x.parquet'")
    assert rows(db, "SELECT count(*) > 0 FROM 'x.parquet'") == rows(db, "SELECT max(id) = 1 FROM 'x.parquet'") == [(True,)]


def test_the_enums_of_avro_are_text(db: Connection) -> None:
    pq.write_table(pa.table({"v": ["red"]}), "x.parquet", store_schema=False)
    # In the footer: the converted and the logical type, of a string and of an enum.
    string, enum, data = b"\x25\x00\x4c\x1c", b"\x25\x08\x4c\x4c", Path("x.parquet").read_bytes()
    Path("x.parquet").write_bytes(data.replace(string, enum))
    assert pq.read_schema("x.parquet").types == [pa.binary()]
    assert rows(db, "SELECT v FROM 'x.parquet'") == [("red",)]


def test_a_period_of_pandas_is_not_taken_for_its_number(db: Connection) -> None:
    pd.DataFrame({"v": pd.period_range("2020", periods=1, freq="M")}).to_parquet("x.parquet")
    # pyarrow knows the type only in a program that has written or read one with pandas.
    registered = pq.read_schema("x.parquet").field("v").type
    pa.unregister_extension_type("pandas.period")
    try:
        with pytest.raises(dsdb.NotSupportedError, match=r"pandas\.period"):
            db.execute("SELECT v FROM 'x.parquet'")
    finally:
        pa.register_extension_type(registered)


@pytest.mark.parametrize("zone", [None, UTC])
def test_96_bit_timestamps_are_filtered_beyond_the_range_of_nanoseconds(db: Connection, zone: Any) -> None:
    stamps = [datetime(year, 1, 1, 5, tzinfo=zone) for year in (1, 1960, 2024, 9999)]
    pq.write_table(pa.table({"t": stamps, "k": pa.array(list("abcd")).dictionary_encode()}), "x.parquet", flavor="spark", row_group_size=1)
    for condition, expected in (("< '9999-01-01'", stamps[:3]), ("> '1000-01-01'", stamps[1:]), ("= '9999-01-01 05:00'", stamps[3:])):
        assert rows(db, f"SELECT t FROM 'x.parquet' WHERE t {condition} AND k <> '' ORDER BY t") == [(each,) for each in expected]


def test_96_bit_timestamps_of_an_older_pyarrow_may_be_before_1970(db: Connection) -> None:
    stamp = datetime(1969, 12, 31, 23)
    pq.write_table(pa.table({"t": [stamp]}), "x.parquet", flavor="spark", compression="none")
    hour, first_day, data = 3600 * 10**9, 2_440_588, Path("x.parquet").read_bytes()
    usual = struct.pack("<qi", 23 * hour, first_day - 1)
    assert usual in data
    Path("x.parquet").write_bytes(data.replace(usual, struct.pack("<qi", -hour, first_day)))
    assert rows(db, "SELECT t FROM 'x.parquet'") == [(stamp,)]


def test_nested_96_bit_timestamps_do_not_lose_nanoseconds(db: Connection) -> None:
    pq.write_table(pa.table({"t": pa.array([[1001]], pa.list_(pa.timestamp("ns")))}), "x.parquet", flavor="spark")
    with pytest.raises(dsdb.DataError, match='column "t" has nanoseconds'):
        db.execute("SELECT t FROM 'x.parquet'")


@pytest.mark.parametrize(
    ("first", "second", "type_", "texts"),
    [
        (pa.array([1], pa.int8()), [2**40], "bigint", ["1", str(2**40)]),
        ([-1], pa.array([2**64 - 1], pa.uint64()), "numeric", ["-1", str(2**64 - 1)]),
        ([2**53], [0.5], "double precision", ["9.007199254740992e+15", "0.5"]),
        ([Decimal("1.5")], [Decimal("100.25")], "numeric", ["1.50", "100.25"]),
        ([date(2024, 1, 1)], [datetime(2024, 1, 1, 5)], "timestamp without time zone", ["2024-01-01 00:00:00", "2024-01-01 05:00:00"]),
        (pa.array([1], pa.time32("ms")), pa.array([1000], pa.time64("ns")), "time without time zone", ["00:00:00.001", "00:00:00.000001"]),
        (pa.array([None], pa.float64()), ["x"], "text", [None, "x"]),
        ([[]], [[1]], "bigint[]", ["{}", "{1}"]),
        ([[None, None]], pa.array([[None] * 3], pa.large_list(pa.null())), "text[]", ["{NULL,NULL}", "{NULL,NULL,NULL}"]),
        (pa.ListArray.from_arrays([0, 0], pa.nulls(0, pa.uuid())), [None], "uuid[]", ["{}", None]),
        ([{"a": 1}], [{"b": "x", "a": 0.5}], "jsonb", ['{"a": 1.0, "b": null}', '{"a": 0.5, "b": "x"}']),
    ],
)
def test_a_column_gets_a_type_for_all_files(db: Connection, first: Any, second: Any, type_: str, texts: list[str | None]) -> None:
    for step in (1, -1):
        parts(*[first, second][::step])
        assert rows(db, "SELECT pg_typeof(v), v::text FROM '*.parquet' ORDER BY id") == [(type_, text) for text in texts[::step]]
    assert not db.notices


@pytest.mark.parametrize(
    ("first", "second", "words"),
    [
        ([1], ["01067"], "1.parquet is string, and int64 in the files before it"),
        ([True], [date(2024, 1, 1)], "1.parquet is date32"),
        ([2**53 + 1], [0.5], "0.parquet has a value that double.* too many digits"),
        (pa.array([1], pa.timestamp("ms")), pa.array([1], pa.timestamp("ns")), "1.parquet .* nanoseconds"),
    ],
)
def test_values_without_a_common_type_are_refused(db: Connection, first: Any, second: Any, words: str) -> None:
    parts(first, second)
    with pytest.raises(dsdb.DataError, match=f'(?s)column "v" of ./{words}'):
        db.execute("SELECT * FROM '*.parquet'")
    assert rows(db, "SELECT sum(id) FROM '*.parquet'") == [(1,)]


def test_text_takes_later_numbers_with_a_warning(db: Connection) -> None:
    parts(["01067"], [2])
    assert rows(db, "SELECT v FROM '*.parquet' ORDER BY id") == [("01067",), ("2",)]
    assert ["so all are read as" in notice for notice in db.notices] == [True]


@pytest.mark.parametrize(
    "values",
    [
        [1.0, 1e20, 1e-7, -0.0, float("nan"), None],
        pa.array([0.1, 16777216.0], pa.float32()),
        [Decimal("0.00000001"), Decimal(0)],
        [datetime(2024, 1, 1, 10), datetime(2024, 1, 1, 10, 0, 0, 500_000)],
        [datetime(2024, 1, 1, 10, tzinfo=UTC)],
        [datetime(2024, 1, 1, 10, 0, 20).time()],
    ],
)
def test_values_after_text_are_spelled_as_by_duckdb(db: Connection, values: Any) -> None:
    pq.write_table(pa.table({"v": ["a"]}), "0.parquet")
    pq.write_table(pa.table({"v": values}), "1.parquet")
    text = "SELECT v FROM read_parquet('*.parquet', union_by_name = true)"
    with duckdb.connect() as engine:
        assert rows(db, text) == engine.execute(f"SET TimeZone = 'UTC'; {text}").fetchall()


def test_keys_of_json_files_match_in_any_case(db: Connection, store: str) -> None:
    Path("1.json").write_text('{"id": 1, "Name": "a"}')
    Path("2.json").write_text('{"ID": 2, "name": "b"}')
    expected = [(1, "a"), (2, "b")]
    assert rows(db, "SELECT * FROM '*.json'") == expected
    assert rows(db, """SELECT "Name" FROM '*.json'""") == [("a",), ("b",)]
    CliRunner().invoke(main, ["import", "t", "*.json", "--create", "--url", store])
    assert rows(db, "SELECT * FROM t ORDER BY 1") == expected
    for columns in ("", "(id, name)"):
        db.execute("DROP TABLE t; CREATE TABLE t (id int, name text)")
        db.execute(f"COPY t {columns} FROM '*.json'")
        assert rows(db, "SELECT * FROM t ORDER BY 1") == expected


def test_two_spellings_in_one_json_file_or_table_are_two_columns(db: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_files, "BLOCK_BYTES", 16)
    Path("1.json").write_text('{"Q": 1}')
    Path("2.json").write_text('{"q": "a"}\n' * 20 + '{"Q": 2}')
    assert rows(db, """SELECT sum("Q"), count(q) FROM '*.json'""") == [(3, 20)]
    Path("2.json").write_text('{"q": "a"}')
    db.execute('CREATE TABLE t ("Q" int, q text)')
    db.execute("COPY t FROM '*.json'")
    assert rows(db, "SELECT * FROM t ORDER BY 1") == [(1, None), (None, "a")]


def write_frames(suffix: str, *frames: dict[str, list[Any]]) -> None:
    for number, frame in enumerate(map(pd.DataFrame, frames)):
        if suffix in ("csv", "xlsx"):
            (frame.to_csv if suffix == "csv" else frame.to_excel)(f"{number}.{suffix}", index=False)
        else:
            (frame.to_parquet if suffix == "parquet" else frame.to_feather)(f"{number}.{suffix}")


@pytest.mark.parametrize("suffix", ["parquet", "arrow", "csv", "xlsx"])
def test_files_with_other_columns_are_one_table(db: Connection, store: str, suffix: str) -> None:
    write_frames(suffix, {"id": [1], "old": ["a"]}, {"new": [7], "ID": [2]})
    expected, files = [(1, "a", None), (2, None, 7)], f"*.{suffix}"
    assert rows(db, f"SELECT * FROM '{files}' ORDER BY id") == expected
    assert sorted(notice.partition(",")[0] for notice in db.notices) == [
        f'./0.{suffix} has no column "new"',
        f'./1.{suffix} has no column "old"',
    ]
    assert rows(db, f"SELECT new FROM '{files}' ORDER BY 1") == [(7,), (None,)]
    assert rows(db, f"SELECT id FROM '{files}' WHERE new = 7") == [(2,)]
    done = CliRunner().invoke(main, ["import", "t", files, "--create", "--primary-key", "id", "--url", store])
    assert (done.output.count("WARNING"), rows(db, "SELECT * FROM t ORDER BY id")) == (2, expected)
    with pytest.raises(dsdb.DataError, match="the upsert would set it to NULL"):
        db.execute(f"COPY t FROM '{files}' (HEADER, UPSERT)")
    db.execute("DELETE FROM t")
    db.execute(f"COPY t FROM '{files}' (HEADER)")
    assert rows(db, "SELECT * FROM t ORDER BY id") == expected


@pytest.mark.parametrize("suffix", ["parquet", "csv"])
def test_files_without_a_common_column_are_refused(db: Connection, suffix: str) -> None:
    write_frames(suffix, {"id": [1]}, {"other": [2]})
    db.execute("CREATE TABLE t (id int)")
    for statement in (f"SELECT id FROM '*.{suffix}'", f"COPY t FROM '*.{suffix}' (HEADER, IGNORE_EXTRA)"):
        with pytest.raises(dsdb.DataError, match=rf"1\.{suffix}.* other"):
            db.execute(statement)


def test_only_a_preview_of_many_files_takes_its_columns_from_the_first(db: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(row_files, "PREVIEW_FILES", 1)
    write_frames("parquet", {"id": [1]}, {"id": [2]}, {"id": [3], "new": [7]})
    assert rows(db, "SELECT * FROM '*.parquet' LIMIT 2") == [(1,), (2,)]
    assert "first 2 files" in db.notices[-1]
    db.execute("CREATE TABLE t AS SELECT * FROM '*.parquet' LIMIT 1")
    assert rows(db, "SELECT * FROM t") == [(1, None)]


def test_sparks_markers_empty_parts_and_uncommitted_rows_are_left_out(db: Connection) -> None:
    files = {"_SUCCESS": "", ".part-1.csv.crc": "crc", "part-0.csv": "", "part-1.csv": "n\n1\n", "_temporary/0/part-2.csv": "n\n2\n"}
    for name, text in files.items():
        Path("out", name).parent.mkdir(parents=True, exist_ok=True)
        Path("out", name).write_text(text)
    for name in ("out", "out/*", "out/*.csv"):
        assert rows(db, f"SELECT * FROM read_csv('{name}')") == [(1,)]
    assert rows(db, "SELECT * FROM 'out/_temporary/*.csv'") == [(2,)]


@pytest.mark.parametrize("null", ["", "NA"])
def test_a_quoted_null_is_null_unless_the_column_is_text(db: Connection, null: str) -> None:
    frame = pd.DataFrame({"n": [9, None, 10], "d": [date(2024, 1, 1), None, None], "s": ["a", None, "b"]})
    frame.to_csv("x.csv", index=False, quoting=csv.QUOTE_ALL, na_rep=null)
    db.execute("CREATE TABLE t (n float8, d date, s text)")
    db.execute(f"COPY t FROM 'x.csv' (HEADER, NULL '{null}')")
    for source in ("t", f"read_csv('x.csv', null = '{null}')"):
        assert rows(db, f"SELECT max(n), count(n), max(d), count(s) FROM {source}") == [(10, 2, date(2024, 1, 1), 3)]


def test_a_quoted_null_stays_a_value_where_the_file_or_the_rules_say_so(db: Connection) -> None:
    Path("both.csv").write_text('id,v\n1,9\n2,""\n3,\n')
    assert rows(db, "SELECT v FROM 'both.csv' ORDER BY id") == [("9",), ("",), (None,)]
    Path("number.csv").write_text('id,v\n1,"-1"\n2,-1\n')
    assert rows(db, "SELECT v FROM read_csv('number.csv', null = '-1') ORDER BY id") == [(-1,), (None,)]
    db.execute("CREATE TABLE t (id int, v int NOT NULL)")
    with pytest.raises(dsdb.DataError, match=r"line 3.*NOT NULL"):
        db.execute("COPY t FROM 'both.csv' (HEADER)")
    with pytest.raises(dsdb.DataError, match="invalid input syntax"):
        db.execute("COPY t FROM 'both.csv' (FORMAT csv, HEADER MATCH)")


@pytest.mark.parametrize("suffix", ["xlsx", "parquet", "arrow", "csv", "json"])
def test_an_empty_file_is_named(db: Connection, suffix: str) -> None:
    Path(f"x.{suffix}").touch()
    Path("x.zip").touch()
    for source in (f"read_{suffix}('x.{suffix}')", f"'x.{suffix}'", "'x.zip'"):
        with pytest.raises(dsdb.DataError, match=r"^x\.\w+ .*is empty"):
            db.execute(f"SELECT * FROM {source}")


def test_a_later_list_without_values_does_not_decide_the_type_of_the_items(db: Connection) -> None:
    exact, guessed = pa.array([[Decimal("1234567890123456789.5")]]), pa.nulls(1, pa.list_(pa.float64()))
    for number, column in enumerate((exact, guessed)):
        with pa.ipc.new_file(f"{number}.arrow", pa.schema({"v": column.type})) as file:
            file.write(pa.table({"v": column}))
    assert rows(db, "SELECT v::text FROM '*.arrow' ORDER BY 1") == [("{1234567890123456789.5}",), (None,)]
    parts(exact, guessed)
    assert rows(db, "SELECT v::text FROM '*.parquet' ORDER BY 1") == [("{1234567890123456789.5}",), (None,)]
    parts(guessed, [[1]])
    assert rows(db, "SELECT DISTINCT pg_typeof(v)::text FROM '*.parquet'") == [("double precision[]",)]
