"""Queries read files and frames beyond the node's memory, and only the columns and rows that they need."""

import io
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyarrow import dataset

import dsdb
from dsdb.cli import row_progress
from dsdb.cli.shell.runner import Shell
from dsdb.driver import named_tables
from dsdb.driver.connection import Connection
from dsdb.driver.named_tables import with_files
from dsdb.session.native import inputs

COUNT = 2_000
ROWS = pa.table({"n": range(COUNT), "s": [f"{n:04}" * 400 for n in range(COUNT)]})


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t AS SELECT n FROM generate_series(1, 9) AS g (n); CREATE SEQUENCE numbers")
        yield opened


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Work in a folder with four good parts, and a bad one behind them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("files"))
        for number in range(4):
            pq.write_table(ROWS, f"p{number}.parquet", row_group_size=500)
        Path("p9.parquet").write_bytes(b"no Parquet")
        Path("Small.csv").write_text("a,b\n1,x\n2,y\n")
        yield


@pytest.mark.parametrize(
    ("text", "columns", "rows"),
    [
        ("FROM @ LIMIT 5", "ns", 5),
        ("TABLE @ FETCH FIRST 2 ROWS ONLY", "ns", 2),
        ("SELECT n + 1 FROM @ LIMIT ? OFFSET 2", "n", 9),
        ("CREATE TABLE u AS SELECT s FROM @ LIMIT 0", "s", 0),
        ("SELECT count(*) FROM (SELECT n FROM @ LIMIT 3) a, (SELECT s FROM @ LIMIT 4) b", "ns", 4),
        ("SELECT count(*) FROM (SELECT n FROM @ LIMIT 3) a, @", "n", None),
        ("SELECT sum(n) FROM @ LIMIT 1", "n", None),
        ("SELECT DISTINCT n FROM @ LIMIT 1", "n", None),
        ("SELECT n FROM @ ORDER BY n LIMIT 1", "n", None),
        ("SELECT n FROM @ WHERE n % 2 = 1 LIMIT 1", "n", None),
        ("SELECT to_json(f) FROM @ f", "ns", None),
        ("SELECT f.json_agg FROM @ f LIMIT 1", "ns", None),
        ("SELECT f.own_aggregate FROM @ f LIMIT 1", "ns", None),
        ("SELECT f.* FROM @ f LIMIT 1", "ns", 1),
        ("SELECT f.n, t.count FROM @ f, t", "n", None),
        ("SELECT j FROM (@ JOIN t USING (n)) j", "ns", None),
        ("DELETE FROM t USING @ RETURNING *", "ns", None),
        ("FROM @ SELECT s LIMIT 2", "s", 2),
        ("SELECT n FROM @ LIMIT 10%", "n", None),
        ("SELECT max(COLUMNS('.')) FROM @", "ns", None),
        ("SUMMARIZE @", "ns", None),
        ("PIVOT @ ON n", "ns", None),
        ("SELECT #2 FROM @ WHERE n > 1", "ns", None),
        ("SELECT p0 FROM @", "ns", None),
        ("SELECT f.to_json() FROM @ f", "ns", None),
        ("SELECT p0.s FROM @ LIMIT 3", "s", 3),
        ("SELECT column_name FROM (DESCRIBE @)", "ns", None),
        ("CREATE OR REPLACE TABLE u AS FROM @ SELECT s LIMIT ?", "s", 7),
        ("SET VARIABLE v = (SELECT max(s) FROM @)", "s", None),
    ],
)
def test_columns_and_limits_are_pushed_down(text: str, columns: str, rows: int | None) -> None:
    _, [given] = with_files(text.replace("@", "'p0.parquet'"), [7])
    assert ("".join(name for name, _ in given.source.columns), given.rows_max) == (columns, rows)


def test_a_function_that_is_written_as_a_column_gets_the_whole_row(connection: Connection) -> None:
    connection.execute("CREATE FUNCTION whole(anyelement) RETURNS text LANGUAGE sql AS 'SELECT $1::text'")
    assert connection.execute("SELECT f.whole FROM 'Small.csv' f WHERE a = 1").fetchall() == [("(1,x)",)]
    for source, parameters in (("'p0.parquet'", []), ("?", [ROWS]), ('"ROWS"', [])):
        assert connection.execute(f"SELECT f.whole FROM {source} f WHERE n = 0", parameters).fetchall() == [(f"(0,{'0' * 1600})",)]


def test_a_wide_file_is_sent_in_few_messages() -> None:
    pq.write_table(pa.table({f"c{n}": ROWS["n"][:600] for n in range(800)}), "wide.parquet", use_dictionary=False)
    _, [given] = with_files("FROM 'wide.parquet'")
    assert [len(piece) for piece in given.source.pieces()] == [600]


def test_a_path_that_is_no_literal_gets_a_hint(connection: Connection) -> None:
    with pytest.raises(dsdb.ProgrammingError, match="one literal path or pattern: read_parquet"):
        connection.execute("SELECT * FROM read_parquet(?)", ["p0.parquet"])


def test_a_string_in_from_names_a_file_unless_a_table_has_that_name(connection: Connection) -> None:
    assert connection.execute("SELECT * FROM 'Small.csv'").fetchall() == [(1, "x"), (2, "y")]
    assert connection.execute("SELECT to_json(f)::text FROM t, 'Small.csv' f WHERE a = n + 1").fetchall() == [('{"a":2,"b":"y"}',)]
    assert not with_files("SELECT 'a' IS DISTINCT FROM 'Small.csv', 'Small.csv', trim('x' FROM 'Small.csv')")[1]
    with pytest.raises(dsdb.ProgrammingError) as caught:
        connection.execute("SELECT * FROM 'other.csv'")
    assert "no such file" in (caught.value.hint or "")
    connection.execute('CREATE TABLE "other.csv" AS SELECT 7 AS a')
    assert connection.execute("SELECT * FROM 'other.csv'").fetchall() == [(7,)]


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("SELECT * FROM 'p*.parquet' LIMIT 5", 5),
        ("SELECT upper(s) FROM 'p*.parquet' WHERE s LIKE '%1%' LIMIT 300", 300),
        ("SELECT s FROM t JOIN (SELECT * FROM 'p*.parquet') f USING (n) LIMIT 3", 3),
    ],
)
def test_a_limit_ends_the_reading_before_the_bad_file(connection: Connection, text: str, count: int) -> None:
    with connection.transaction():
        assert len(connection.execute(text).fetchall()) == count


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT count(*) FROM $1 f", [(9,)]),
        ("SELECT count(*) OVER () FROM $1 f", [(9,)]),
        ("SELECT n FROM $1 f ORDER BY n DESC", [(9,)]),
        ("SELECT n FROM $1 f WHERE n = 9", [(9,)]),
        ("SELECT n FROM $1 f WHERE n = (SELECT max(n) FROM $1 g)", [(9,)]),
        ("SELECT n FROM t LEFT JOIN $1 f USING (n) WHERE f.n IS NULL", []),
        ("SELECT n FROM $1 f RIGHT JOIN t USING (n) WHERE f.n IS NULL", []),
        ("SELECT n FROM t WHERE n NOT IN (SELECT n FROM $1 f)", []),
        ("WITH w AS (INSERT INTO t SELECT 0 WHERE nextval('numbers') > 1) SELECT n FROM $1 f WHERE n = 9", [(9,)]),
    ],
)
def test_a_query_waits_for_rows_that_may_change_its_answer(
    connection: Connection, monkeypatch: pytest.MonkeyPatch, text: str, expected: list[tuple[int]]
) -> None:
    monkeypatch.setattr(inputs, "PREFIX_BYTES", 1)
    monkeypatch.setattr(inputs, "COLUMN_BYTES", 1)
    rows = pa.Table.from_batches(pa.table({"n": range(1, 10)}).to_batches(1))
    assert connection.execute(f"{text} LIMIT 1", [rows]).fetchall() == expected
    assert connection.execute("SELECT count(*) FROM t").fetchall() == [(9,)]


def test_a_limit_ends_the_reading_in_duckdbs_dialect(connection: Connection) -> None:
    with connection.clone() as other:
        other.execute("SET dialect = 'duckdb'")
        assert other.execute("FROM 'Small.csv'").fetchall() == [(1, "x"), (2, "y")]
        assert other.execute("FROM 'p*.parquet' SELECT n LIMIT 2").fetchall() == [(0,), (1,)]
        assert other.execute("FROM 'p*.parquet' SELECT n WHERE s LIKE '0007%' LIMIT 1").fetchall() == [(7,)]


def test_rows_beyond_the_memory_are_joined_and_a_bad_file_writes_nothing(connection: Connection) -> None:
    with connection.clone() as small:
        small.execute("SET statement_memory = '1MB'")
        with pytest.raises(dsdb.DataError, match=r"p9\.parquet"):
            small.execute("INSERT INTO t SELECT length(s) FROM 'p[09].parquet'")
        twice = "SELECT count(*), count(t.n) FROM 'p0.parquet' a JOIN 'p0.parquet' b USING (s) LEFT JOIN t ON t.n = a.n"
        assert small.execute(twice).fetchall() == [(COUNT, 9)]


def test_parameters_send_only_the_needed_columns_and_rows(connection: Connection) -> None:
    rows = ROWS.append_column("bad", pa.array(["a"] * (COUNT - 1) + ["\0"]))
    for make in (lambda: rows, rows.to_reader, lambda: dataset.dataset(rows)):
        assert connection.execute("SELECT max(n) FROM ? f", [make()]).fetchall() == [(COUNT - 1,)]
        assert connection.execute("SELECT count(*) FROM (SELECT * FROM ? f LIMIT ?) g", [make(), 2]).fetchall() == [(2,)]


def test_only_a_preview_of_large_text_files_takes_types_from_the_first_rows(
    connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("c1.csv").write_text("a\n1\n2\n")
    Path("c2.csv").write_text("a\nword\n")
    monkeypatch.setattr(named_tables, "SAMPLE_ROWS", 1)
    assert connection.execute("SELECT * FROM 'c?.csv' LIMIT 1").fetchall() == [("1",)]
    monkeypatch.setattr(named_tables, "INFERRED_BYTES_MAX", 8)
    assert connection.execute("SELECT * FROM 'c?.csv' LIMIT 2").fetchall() == [(1,), (2,)]
    assert "first 2 rows" in connection.notices[-1]
    connection.execute("CREATE TABLE words AS SELECT a FROM 'c?.csv' LIMIT 1")
    assert connection.execute("SELECT * FROM words").fetchall() == [("1",)]


@pytest.mark.parametrize(
    "text", ["SELECT * FROM 'p*.parquet'", "SELECT * FROM 'p*.parquet' WHERE s = '0001x'", "SELECT * FROM 'Small.csv'"]
)
def test_cancel_stops_the_reading(connection: Connection, text: str) -> None:
    with connection.clone() as other:
        other.progress = lambda *_: other.cancel()
        with pytest.raises(dsdb.Error) as caught:
            other.execute(text)
        assert (caught.value.sqlstate, other.execute("SELECT 1").fetchall()) == ("57014", [(1,)])


def test_the_shell_shows_progress_on_a_terminal(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    monkeypatch.setattr(row_progress, "REDRAW_S", 0)
    terminal, pipe = Terminal(), io.StringIO()
    for err in (terminal, pipe):
        shell = Shell(connection._target, output_format="csv", out=io.StringIO(), err=err)
        assert shell.run("SELECT count(*) FROM 'p[01].parquet'")
        shell.close()
    assert terminal.getvalue().endswith("Reading p[01].parquet: 2,000 rows\x1b[K\r\x1b[K")
    assert not pipe.getvalue()
