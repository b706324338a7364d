"""COPY with files of the client: exported rows load again unchanged, and errors name file, line and column, or reject the row."""

import csv
import io
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.copying import read_copy

COLUMNS = (
    "id BIGINT PRIMARY KEY, b BOOL, s SMALLINT, r REAL, d DOUBLE PRECISION, n NUMERIC(12,3), m NUMERIC, t TEXT, v VARCHAR(9), "
    "c CHAR(4), i INTERVAL, y BYTEA, da DATE, ti TIME, ts TIMESTAMP, tz TIMESTAMPTZ, u UUID"
)
ROWS = """
    (1, true, -7, 1.5, 'Infinity', 1234.5, 12345678901234567890.123456789, 'plain', 'v', 'ab', '1 month -2 days 3.5 s', '\\x00ff',
     '2024-02-29', '23:59:59.5', '2024-02-03 04:05:06.789', '2024-02-03 04:05:06+02', '00000000-0000-0000-0000-000000000007'),
    (2, false, 0, 'NaN', -0.0, 0, 'NaN', '', 'a,b;"c"', '', '0', '', '0001-01-01', '24:00', '1970-01-01', '9999-12-31 23:59:59.999999+00',
     'ffffffff-ffff-ffff-ffff-ffffffffffff'),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, E'two\\nlines "quoted"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
"""


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(f"CREATE TABLE source ({COLUMNS})")
        opened.execute(f"INSERT INTO source VALUES {ROWS.strip()}".replace("E'two\\nlines", "'two\nlines"))
        yield opened


@pytest.fixture
def target(connection: Connection) -> Iterator[str]:
    connection.execute("CREATE TABLE target (id INT PRIMARY KEY, word VARCHAR(5) NOT NULL, n NUMERIC(6,2), CHECK (id < 100))")
    yield "target"
    connection.execute("DROP TABLE target")


def everything(connection: Connection, table: str) -> str:
    # As text, because NaN does not equal itself, and Python has no time 24:00.
    columns = "id, b, s, r, d, n, m, t, v, c, i, y, da, ti::text, ts, tz, u"
    return repr(connection.execute(f"SELECT {columns} FROM {table} ORDER BY id").fetchall())


@pytest.mark.parametrize(
    ("file", "options"),
    [
        ("x.csv", "(HEADER)"),
        ("x.csv", ""),
        ("x.csv.gz", "(HEADER, DELIMITER ';', NULL 'nil')"),
        ("x.tsv", "WITH CSV HEADER"),
        ("x.parquet", ""),
        ("x.arrow", ""),
        ("x.jsonl", ""),
    ],
)
def test_exported_rows_load_again_unchanged(connection: Connection, tmp_path: Path, file: str, options: str) -> None:
    cursor = connection.cursor()
    assert cursor.copy(f"COPY source TO '{tmp_path}/{file}' {options}") == 3
    connection.execute("DROP TABLE IF EXISTS again")
    connection.execute(f"CREATE TABLE again ({COLUMNS})")
    assert connection.execute(f"COPY again FROM '{tmp_path}/{file}' {options}").rowcount == 3
    assert everything(connection, "again") == everything(connection, "source")
    assert [path.name for path in tmp_path.iterdir()] == [file]


def test_arrays_and_documents_are_nested_in_json_lines(connection: Connection, tmp_path: Path) -> None:
    rows = """('{1,NULL}', '{1.50,NaN}', ARRAY['a b', NULL, 'null', '[]'], '{"x": [1.50]}', ARRAY['"s"', '{}', 'null', NULL]::jsonb[]),
        ('{}', NULL, '{}', '"1"', NULL), (NULL, NULL, NULL, 'null', '{}')"""
    connection.execute("CREATE TABLE nested (i INT[], n NUMERIC[], t TEXT[], j JSONB, k JSONB[])")
    connection.execute(f"INSERT INTO nested VALUES {rows}")
    shown = "SELECT i::text, n::text, t::text, j::text, k::text FROM nested ORDER BY i"
    before = connection.execute(shown).fetchall()
    connection.cursor().copy(f"COPY (SELECT * FROM nested ORDER BY i) TO '{tmp_path}/x.jsonl'")
    assert (tmp_path / "x.jsonl").read_text().splitlines()[1] == (
        '{"i": [1, null], "n": [1.50, "NaN"], "t": ["a b", null, "null", "[]"], "j": {"x": [1.50]}, "k": ["\\"s\\"", {}, "null", null]}'
    )
    connection.execute("TRUNCATE nested")
    (tmp_path / "old.jsonl").write_text('{"i": "{7,NULL}", "t": "{a}", "j": "{\\"x\\": 1}"}\n')
    connection.execute(f"COPY nested FROM '{tmp_path}/x.jsonl'")
    assert connection.execute(shown).fetchall() == before
    connection.execute(f"COPY nested (i, t, j) FROM '{tmp_path}/old.jsonl'")
    assert connection.execute("SELECT i, t, j FROM nested WHERE i[1] = 7").fetchall() == [([7, None], ["a"], {"x": 1})]


def test_copy_reads_and_writes_pipes(connection: Connection, target: str) -> None:
    cursor = connection.cursor()
    assert cursor.copy("COPY target (word, id) FROM STDIN (FORMAT csv)", io.BytesIO(b"one,1\ntwo,2\n")) == 2
    out = io.BytesIO()
    assert cursor.copy("COPY (SELECT id, word FROM target WHERE word <> ')' ORDER BY id) TO STDOUT WITH (FORMAT csv, HEADER)", out) == 2
    assert out.getvalue() == b"id,word\n1,one\n2,two\n"


def test_header_names_choose_the_columns(connection: Connection, target: str, tmp_path: Path) -> None:
    (tmp_path / "x.csv").write_text("word,ID\none,1\n")
    assert connection.cursor().copy(f"COPY target FROM '{tmp_path}/x.csv' (HEADER)") == 1
    assert connection.execute("SELECT id, word, n FROM target").fetchall() == [(1, "one", None)]


BAD_CSV = [
    ("id,word\n1,one\nx,two\n", 'line 3, column "id": invalid input syntax for type integer: "x"'),
    ('id,word\n1,"a\nb"\n2,two\n3,too long\n', 'line 5, column "word"'),
    ("id,word\n1,one\n2\n", "line 3: 1 field where 2 are expected"),
    ("id,word\n\n1,one\n2,a,b\n", "line 4: 3 fields where 2 are expected"),
    ("id,word\n1,one\n2,\n", 'line 3, column "word": NULL in a column that is NOT NULL'),
    ("id,word\n1,one\n0x1G,two\n", 'line 3, column "id"'),
    ("id,word,n\n1,one,1.5\n2,two,99999999\n", 'line 3, column "n"'),
    ("id,word\n1,one\n\n200,two\n", "line 4: new row for relation"),
    ("id,wrod\n1,one\n", 'column "wrod"'),
    ("id,id\n1,1\n", 'column "id" twice'),
    ("id,word\n1,one\n1,two\n", r"Key \(id\)=\(1\)"),
]


def test_stdin_and_stdout_may_be_text(connection: Connection, target: str, tmp_path: Path) -> None:
    cursor = connection.cursor()
    assert cursor.copy("copy target from stdin (format csv)", io.StringIO("1,één,1.50\n2,二,\n")) == 2
    (tmp_path / "latin.csv").write_bytes('3,"é\r\nü",\n'.encode("latin-1"))
    with open(tmp_path / "latin.csv", encoding="latin-1") as file:
        assert cursor.copy("COPY target FROM STDIN (FORMAT csv, ENCODING 'latin-1')", file) == 1
    out = io.StringIO()
    assert cursor.copy("COPY (SELECT id, word, n FROM target ORDER BY id) TO STDOUT", out) == 3
    assert out.getvalue() == '1,één,1.50\n2,二,\n3,"é\r\nü",\n'
    with open(tmp_path / "latin.csv", encoding="utf-8") as file, pytest.raises(dsdb.DataError, match="binary mode"):
        cursor.copy("COPY target FROM STDIN (FORMAT csv)", file)
    with open(tmp_path / "out.csv", "w", encoding="latin-1") as file, pytest.raises(dsdb.DataError, match="utf-8"):
        cursor.copy("COPY target TO STDOUT", file)
    with pytest.raises(dsdb.ProgrammingError, match="StringIO"):
        cursor.copy("COPY target FROM STDIN (FORMAT csv)", "1,one,\n")  # type: ignore[arg-type]
    with pytest.raises(dsdb.ProgrammingError, match="binary mode"):
        cursor.copy("COPY target TO STDOUT (FORMAT arrow)", out)


@pytest.mark.parametrize(("text", "words"), BAD_CSV, ids=range(len(BAD_CSV)))
def test_a_bad_line_is_named_and_no_row_is_loaded(connection: Connection, target: str, tmp_path: Path, text: str, words: str) -> None:
    (tmp_path / "bad.csv").write_text(text)
    with pytest.raises(dsdb.DatabaseError) as caught:
        connection.cursor().copy(f"COPY target FROM '{tmp_path}/bad.csv' (HEADER)")
    assert re.search(words, str(caught.value)) is not None, caught.value
    assert connection.execute("SELECT count(*) FROM target").fetchall() == [(0,)]


def test_a_line_of_invalid_utf8_is_named(connection: Connection, target: str, tmp_path: Path) -> None:
    (tmp_path / "bad.csv").write_bytes(b"1,one\n2,\xff\n")
    with pytest.raises(dsdb.DataError, match=r'bad\.csv, line 2, column "word": no UTF-8'):
        connection.cursor().copy(f"COPY target (id, word) FROM '{tmp_path}/bad.csv'")


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('{"id": "x", "word": "w"}', 'line 2, column "id"'),
        ('{"id": 1, "other": "w"}', 'line 2, column "other"'),
        ("[1]", "line 2: no JSON object"),
        ("{", "line 2: no JSON"),
    ],
)
def test_a_bad_json_object_is_named(connection: Connection, target: str, tmp_path: Path, line: str, words: str) -> None:
    (tmp_path / "bad.jsonl").write_text('{"id": 1, "word": "one"}\n' + line + "\n")
    with pytest.raises(dsdb.DataError, match=words):
        connection.cursor().copy(f"COPY target FROM '{tmp_path}/bad.jsonl'")
    assert connection.execute("SELECT count(*) FROM target").fetchall() == [(0,)]


def test_bad_rows_go_to_the_reject_file_and_others_are_loaded(connection: Connection, target: str, tmp_path: Path) -> None:
    (tmp_path / "some.csv").write_text('id,word\n1,one\nx,"t\nwo"\n3\n4,four\n5,\n6,six,6\n7,seven\n')
    count = connection.cursor().copy(f"COPY target FROM '{tmp_path}/some.csv' (HEADER, REJECT '{tmp_path}/rejected.csv')")
    assert count == 3
    assert connection.execute("SELECT id FROM target ORDER BY 1").fetchall() == [(1,), (4,), (7,)]
    with (tmp_path / "rejected.csv").open(newline="") as file:
        rejected = list(csv.DictReader(file))
    assert [(row["line"], row["column"], row["text"]) for row in rejected] == [
        ("3", "id", 'x,"t\nwo"'),
        ("5", "", "3"),
        ("7", "word", "5,"),
        ("8", "", "6,six,6"),
    ]
    with pytest.raises(dsdb.DataError, match="more than 1 row is bad"):
        connection.cursor().copy(f"COPY target FROM '{tmp_path}/some.csv' (HEADER, REJECT '{tmp_path}/r.csv', REJECT_MAX 1)")


def test_lines_of_invalid_text_or_json_are_rejected_too(connection: Connection, target: str, tmp_path: Path) -> None:
    (tmp_path / "some.csv").write_bytes(b"1,one\n2,\xff\n3,three\n")
    lines = ["oh", '{"id": 4, "word": "four"}', "", "[5]", '{"id": 6, "word": "six", "more": 1}', '{"id": "7", "word": "7"}']
    (tmp_path / "some.jsonl").write_text("\n".join(lines))
    for file, columns in (("some.csv", "(id, word)"), ("some.jsonl", "")):
        assert connection.execute(f"COPY target {columns} FROM '{tmp_path}/{file}' (REJECT '{tmp_path}/{file}.bad.csv')").rowcount == 2
    assert connection.execute("SELECT id FROM target ORDER BY 1").fetchall() == [(1,), (3,), (4,), (7,)]
    rejected = []
    for file in ("some.csv", "some.jsonl"):
        with (tmp_path / f"{file}.bad.csv").open(newline="") as opened:
            rejected += [(row["line"], row["column"], row["reason"][:10]) for row in csv.DictReader(opened)]
    assert rejected == [("2", "word", "no UTF-8: "), ("1", "", "no JSON: E"), ("4", "", "no JSON ob"), ("5", "more", "there is n")]


def test_several_files_are_loaded_as_one(connection: Connection, target: str, tmp_path: Path) -> None:
    for number in range(3):
        pq.write_table(pa.table({"id": [number], "word": ["w"], "n": ["1.50"]}), tmp_path / f"{number}.parquet")
    assert connection.cursor().copy(f"COPY target FROM '{tmp_path}' (FORMAT parquet)") == 3
    assert connection.execute("SELECT sum(n)::text FROM target").fetchall() == [("4.50",)]


def test_a_failed_export_leaves_no_file(connection: Connection, tmp_path: Path) -> None:
    # An export with missing rows never succeeds, and leaves no partial file that looks complete.
    with pytest.raises(dsdb.DataError, match="division by zero"):
        connection.cursor().copy(f"COPY (SELECT 1 / (id - 1) FROM source) TO '{tmp_path}/x.csv'")
    with pytest.raises(dsdb.OperationalError, match="no/such"):
        connection.cursor().copy(f"COPY source TO '{tmp_path}/no/such/x.csv'")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("sql", "words"),
    [
        ("COPY t FROM 'x.unknown'", "format of x.unknown"),
        ("COPY t FROM 'x.csv' (FORMAT binary)", "format binary"),
        ("COPY t FROM 'x.csv' (WRONG 1)", "no option WRONG"),
        ("COPY t FROM 'x.csv' (DELIMITER 'ab')", "DELIMITER"),
        ("COPY t FROM STDIN (FORMAT csv)", "file object"),
        ("COPY (SELECT 1) FROM 'x.csv'", "not a query"),
        ("COPY t TO STDIN", "TO STDOUT"),
        ("COPY t", "cannot be read"),
        ("COPY nope FROM '/no/such.csv'", "nope"),
        ("COPY source FROM '/no/such.csv'", "/no/such.csv"),
    ],
)
def test_unsupported_forms_of_copy_are_explained(connection: Connection, sql: str, words: str) -> None:
    with pytest.raises(dsdb.Error, match=words):
        connection.cursor().copy(sql)


def test_options_have_two_spellings() -> None:
    listed = read_copy("COPY a.b (\"X y\", z) FROM 'it''s.csv' WITH (FORMAT csv, HEADER true, DELIMITER ';', NULL 'n,l');")
    older = read_copy("copy a.b(\"X y\",Z) from 'it''s.csv' CSV HEADER DELIMITER AS ';' NULL AS 'n,l'")
    assert listed == older == read_copy("COPY a.b (\"X y\", z) FROM 'it''s.csv' (format csv, header, delimiter ';', null 'n,l')")
    assert (listed.file, listed.columns, listed.options["null"]) == ("it's.csv", ("X y", "z"), "n,l")


def test_values_of_options_need_no_quotes() -> None:
    copy = read_copy(r"COPY t FROM 'x' (ENCODING utf-16le, DELIMITER=| NULL \N, SHEET = 2024Q1, DATE_FORMAT DD/MM/YYYY)")
    assert copy.options == {"encoding": "utf-16le", "delimiter": "|", "null": r"\N", "sheet": "2024Q1", "date_format": "DD/MM/YYYY"}


def test_a_client_parses_copy_without_the_libraries_of_a_node() -> None:
    program = "import sys; from dsdb.driver.copying import read_copy; read_copy('COPY (SELECT 1) TO STDOUT'); print(*sys.modules)"
    assert {"dsdb_sqlglot", "trio"}.isdisjoint(subprocess.check_output([sys.executable, "-c", program], text=True).split())


def test_generated_columns_are_left_out_and_the_options_of_postgres_hold(connection: Connection) -> None:
    connection.execute("CREATE TABLE box (side INT, area INT GENERATED ALWAYS AS (side * side) STORED, label TEXT)")
    cursor, plain, quoted = connection.cursor(), io.StringIO(), io.BytesIO()
    cursor.copy("COPY box FROM STDIN (FORMAT csv, HEADER MATCH, FORCE_NOT_NULL (label))", io.StringIO("side,label\n3,\n"))
    cursor.copy("COPY box TO STDOUT", plain)
    assert plain.getvalue() == '3,""\n'
    cursor.copy("COPY box FROM STDIN (FORMAT csv, FREEZE)", io.StringIO(plain.getvalue()))
    cursor.copy("COPY box TO STDOUT CSV FORCE QUOTE side", quoted)
    assert quoted.getvalue() == b'"3",""\n' * 2
    for rows in ("label,side\n", 'side,label\n4,"cut', "side,label\n\n"):
        with pytest.raises(dsdb.DataError) as caught:
            cursor.copy("COPY box FROM STDIN (FORMAT csv, HEADER MATCH)", io.StringIO(rows))
        assert caught.value.sqlstate == "22P04"
    connection.execute("DROP TABLE box")


@pytest.mark.parametrize("zone", ["'Asia/Tokyo'", "9"])
@pytest.mark.parametrize("options", ["FORMAT csv", "FORMAT csv, FORCE_NULL (at)"])
def test_times_without_a_zone_are_read_in_that_of_the_session(zone: str, options: str) -> None:
    with dsdb.connect(autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute(f"CREATE TABLE t (at TIMESTAMPTZ, many TIMESTAMPTZ[]); SET TIME ZONE {zone}")
        for line in (b"2020-03-01 09:00:00,{2020-03-01 09:00}\n", b"2020-03-01 01:00:00+01,{2020-03-01 00:00+00}\n"):
            cursor.copy(f"COPY t FROM STDIN ({options})", io.BytesIO(line))
        cursor.execute("SELECT count(*) FROM t WHERE at = '2020-03-01 00:00+00' AND many[1] = at")
        assert cursor.fetchall() == [(2,)]


@pytest.mark.parametrize("rows", [1, 5_000])
@pytest.mark.parametrize(("end", "is_kept"), [("ROLLBACK TO s", False), ("RELEASE s", True)])
def test_a_join_reads_copied_rows_from_both_sides_at_once(rows: int, end: str, is_kept: bool) -> None:
    with dsdb.connect(autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT); INSERT INTO t VALUES (-1, -1, -1); BEGIN; SAVEPOINT s")
        cursor.copy("COPY t FROM STDIN (FORMAT csv)", io.StringIO("".join(f"{n},{n},{n}\n" for n in range(rows))))
        cursor.execute(end)
        assert cursor.execute("SELECT count(*) FROM t AS p, t AS q WHERE p.a = q.b").fetchall() == [(1 + rows * is_kept,)]
        cursor.execute("COMMIT")
