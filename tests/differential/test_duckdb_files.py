"""Queries of files and frames in DuckDB's dialect: options of the readers, names of columns, and nested values."""

import asyncio
import contextlib
import io
from collections.abc import Iterator
from pathlib import Path

import pandas as pd
import pyarrow.parquet as pq
import pytest

import dsdb
from bench.dialect import comparison
from bench.dialect.comparison import Pair, Verdict
from dsdb.cli.shell.runner import Shell

TEXTS = {
    "f.csv": "t,z,q\na,10,1\nb,20,2\n",
    "g.csv": "q,more\n0,x\n",
    "bare.csv": "2024-01-01,a,1\n2024-01-02,b,2\n",
    "dates.csv": "2024-01-01,a\n2024-01-02,b\n",
    "years.csv": "name,2023,2024\na,1,2\n",
    "wide.csv": ",".join("12345678901") + "\n",
    "pandas.csv": ",n\n0,5\n1,6\n",
    "twice.csv": "a,b,a,\n1,2,3,4\n",
    "local.csv": "d|ts|n\n01/02/2024|03/04/2024 10:00|NA\n",
    "faulty.csv": "n,w\n1,a\nx,b\n3\n4,d\n",
    "user.json": '{"userId": 1, "n": 2}',
    "upper.json": '{"id": 1, "Place": {"x": 1}}',
    "lower.json": '{"id": 2, "place": {"y": 2}}',
    "mixed.json": '{"mixed": [1, "a"], "o": {"at": "2024-01-01T10:00:00+02:00", "any": 1}}\n{"o": {"any": "x", "more": true}}',
    "array.json": '[{"id": 1, "done": true, "tags": ["a"]},\n{"id": 2, "done": false, "tags": []}]',
}
WRITES = """
COPY (FROM 'f.csv') TO 'f.parquet';
COPY (SELECT 'c' AS t, 0 AS z, 0 AS q) TO 'g.parquet';
COPY (SELECT range AS n, 2023 + range // 2 AS year, range AS month FROM range(4)) TO 'parts' (FORMAT parquet, PARTITION_BY (year, month));
COPY (SELECT range AS n, range AS k FROM range(2)) TO 'texts' (FORMAT csv, PARTITION_BY k);
COPY (SELECT range AS id,
    CASE WHEN range < 3 THEN {x: range, day: DATE '2024-12-31', name: 'n' || range % 2, place: {lat: range / 2}} END AS o,
    ['b', 'a', NULL][:range] AS tags, [{k: 'k' || i, v: i} FOR i IN range(range)] AS items, [[id, 2], [3]] AS grid FROM range(4))
    TO 'nested.parquet';
COPY (FROM 'nested.parquet') TO 'nested.json';
COPY (SELECT {a: 1} AS v, [{b: 1}] AS l) TO 'lower.parquet';
COPY (SELECT {A: 2.5e0} AS v, [{B: 2}] AS l) TO 'upper.parquet';
COPY (SELECT MAP {'zz': 1, 'a': 2} AS m, {ts: TIMESTAMP '2024-01-01 10:00:00.5', price: 1.50, bytes: 'a\\x00'::blob, span: TIME '01:02',
    flags: [true]} AS s) TO 'typed.parquet'
"""
CASES = Path(__file__).with_name("duckdb_files.sql").read_text().splitlines()
"""An @ stands for the same nested rows in Parquet, in JSON and in a frame."""


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with contextlib.chdir(tmp_path_factory.mktemp("files")), comparison.pair("SELECT 1") as found:
        for name, text in TEXTS.items():
            Path(name).write_text(text)
        found.theirs.execute(WRITES)
        yield found


def with_frames(connection, statement):
    nested = pq.read_table("nested.parquet")  # noqa: F841 (statements name it)
    dicts = pd.DataFrame({"o": [{"x": 1, "words": ["a"]}, {"x": 2, "words": []}]})  # noqa: F841
    return connection.execute(statement)


def answer(connection, text, *parameters):
    cursor = connection.execute(text, parameters)
    return [column[0] for column in cursor.description], cursor.fetchall()


@pytest.mark.long
def test_queries_of_files_give_the_answer_of_duckdb(both):
    texts = dict.fromkeys(case.replace("@", source) for case in CASES for source in ("'nested.parquet'", "'nested.json'", "nested"))
    verdicts = {text: both.compare(text, with_frames) for text in texts}
    assert {text: found for text, found in verdicts.items() if found[0] is not Verdict.SAME} == {}


def test_a_parameter_has_fields_too(both):
    assert answer(both.ours, "SELECT max(o.x) AS x FROM ?", pq.read_table("nested.parquet")) == (["x"], [(2,)])


def test_statements_of_release_0_6_keep_their_results(both):
    ours = both.ours
    assert answer(ours, "SELECT f1 FROM read_csv('bare.csv', header = false)") == (["f1"], [("a",), ("b",)])
    assert answer(ours, "SELECT column1 FROM 'pandas.csv'") == (["column1"], [(0,), (1,)])
    assert answer(ours, """SELECT "2024" FROM 'years.csv'""") == (["2024"], [(2,)])
    assert answer(ours, """SELECT "f.csv".t, f.n FROM 'f.csv', (SELECT 1 AS n) f LIMIT 1""") == (["t", "n"], [("a", 1)])
    assert answer(ours, "SELECT filename FROM 'f.csv', (SELECT 'own' AS filename) LIMIT 1")[1] == [("own",)]
    ours.execute("CREATE TABLE kept AS SELECT DISTINCT o FROM 'nested.parquet'")
    ours.execute("INSERT INTO kept SELECT o FROM 'nested.json' UNION SELECT o FROM kept")
    assert answer(ours, "SELECT jsonb_typeof(o) AS k, o->>'day' AS d FROM 'nested.parquet' LIMIT 1")[1] == [("object", "2024-12-31")]
    assert answer(ours, "SELECT column_type FROM (DESCRIBE kept)")[1] == [("jsonb",)]


def test_the_default_dialect_has_the_options_and_keeps_its_names(both):
    with dsdb.connect() as connection:
        assert answer(connection, "SELECT * FROM read_csv('bare.csv', header = false)")[0] == ["f0", "f1", "f2"]
        assert answer(connection, "SELECT * FROM 'pandas.csv'")[0] == ["column1", "n"]
        assert answer(connection, "SELECT * FROM 'parts/year=2024/*/*.parquet'")[0] == ["n", "month"]
        assert answer(connection, "SELECT n FROM read_csv(['bare.csv'], columns = {d: 'DATE', w: 'TEXT', n: 'TEXT'})")[1] == [
            ("1",),
            ("2",),
        ]
        # The node does not report a setting before its transaction has ended.
        connection.execute("SET LOCAL dialect = 'duckdb'")
        assert answer(connection, "SELECT * FROM 'pandas.csv'")[0] == ["column0", "n"]


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("read_csv('f.csv', types = {other: 'INT'})", 'a column "other"'),
        ("read_csv('f.csv', types = {t: 'INT'})", 'line 2, column "t"'),
        ("read_csv('f.csv', types = {t: 'nothing'})", "does not exist"),
        ("read_csv('f.csv', types = {t: ''})", ""),
        ("read_csv('f.csv', types = {t: 'STRUCT(a INT)'})", "cannot be given"),
        ("read_csv('f.csv', types = ['INT', 'INT', 'INT', 'INT'])", "TYPES has 4"),
        ("read_csv('f.csv', columns = {a: 'TEXT'})", "COLUMNS has 1"),
        ("read_csv('f.csv', columns = {a: 'TEXT'}, names = ['a'])", "cannot be given with"),
        ("read_csv('f.csv', names = ['a', 'b', 'c', 'd'])", "4 are named"),
        ("read_csv('f.csv', names = ['a', 'A'])", "must differ"),
        ("read_csv('f.csv', names = 'a')", "takes a list"),
        ("read_csv('bare.csv', columns = {a: 'TEXT', b: 'TEXT', c: 'TEXT'})", "Give HEADER false"),
        ("read_csv('f.csv', nullstr = ['a', 'b'])", "takes one value"),
        ("read_csv('f.csv', filename = 'Z')", 'has a column "Z"'),
        ("read_csv('f.csv', null_padding = true)", "can only be false"),
        ("read_csv('f.csv', ignore_error = true)", "IGNORE_ERRORS, COLUMNS"),
        ("read_csv('faulty.csv', types = {n: 'INT'})", "with ignore_errors = true"),
        ("read_csv(['f.csv', 'absent.csv'])", "no such file"),
        ("read_parquet('f.parquet', all_varchar = true)", "no option for parquet"),
        ("read_parquet('parts/*/*/*', hive_types = {year: UUID})", "do not fit"),
        ("(SELECT map_keys(m) FROM 'typed.parquet')", "order is lost"),
        ("(SELECT unnest(grid, recursive := true), unnest(tags) FROM 'nested.json')", "beside another unnest"),
        ("(SELECT mixed[1] FROM 'mixed.json')", "list_extract(jsonb"),
    ],
)
def test_an_option_that_cannot_apply_is_refused(both, source, words):
    with pytest.raises(dsdb.Error) as caught:
        both.ours.execute(f"FROM {source}")
    assert words in str(caught.value)


def test_ignored_rows_get_a_warning(both):
    both.ours.execute("FROM read_csv('faulty.csv', types = {n: 'INT'}, ignore_errors = true)")
    assert "bad rows are left out; the first is: faulty.csv, line 3" in both.ours.notices[-1]


@pytest.mark.parametrize(
    ("type_", "kept", "dropped"),
    [
        ("INT", "1.5", "99999999999"),
        ("INT", "1e3", "NaN"),
        ("DOUBLE", "1_000.5", "1,5"),
        ("DATE", "01/02/2024", "2024-02-31"),
        ("TIMESTAMP", "13/02/2024 10:00:00", "never"),
        ("INT[]", "[1, 2]", "x"),
        ("JSON", "[1,]", "{"),
    ],
)
def test_only_rows_that_duckdb_leaves_out_are_ignored(both, type_, kept, dropped):
    text = f"FROM read_csv('one.csv', header = true, types = {{a: '{type_}'}}, ignore_errors = true)"
    Path("one.csv").write_text(f'k,a\n1,"{dropped}"\n')
    assert both.ours.execute(text).fetchall() == both.theirs.execute(text).fetchall() == []
    Path("one.csv").write_text(f'k,a\n1,"{kept}"\n')
    assert both.theirs.execute(text).fetchall()
    with pytest.raises(dsdb.DataError, match=r"DuckDB would keep|DATE_FORMAT"):
        both.ours.execute(text)


def test_nested_values_of_keys_in_another_case_have_fields(both):
    assert answer(both.ours, "SELECT place.x, place.y FROM read_json(['upper.json', 'lower.json'])")[1] == [(1, None), (None, 2)]


def test_the_dialect_is_found_by_every_kind_of_connection(both):
    async def asynchronous():
        async with await dsdb.connect_async(dialect="duckdb") as connection:
            return await (await connection.execute(text)).fetchall()

    text = "SELECT column1 FROM 'bare.csv' LIMIT 1"
    assert asyncio.run(asynchronous()) == [("a",)]
    both.ours.execute(f"COPY ({text}) TO 'copied.csv'")
    assert Path("copied.csv").read_text() == "a\n"


def test_the_shell_reads_files_in_the_dialect(both):
    shell = Shell(both.ours._target, output_format="csv", out=(out := io.StringIO()), err=io.StringIO())
    assert shell.run("SET dialect = 'duckdb'")
    assert shell.run("SELECT column1, o.x FROM read_csv(['bare.csv']) JOIN 'nested.json' ON id = column2")
    shell.close()
    assert out.getvalue().endswith("column1,x\na,1\nb,2\n")
