"""Files are read by their content, nested values become JSONB, and no row is left out without a word."""

import bz2
import datetime
import gzip
import io
import lzma
import zipfile
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import msgspec
import openpyxl
import pandas as pd
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner, Result

import dsdb
from dsdb.cli.main import main
from dsdb.driver.connection import Connection
from dsdb.files import text_files
from dsdb.sql.catalog import catalog_rows

CSV = b"id,name\n1,Ann\n2,Bo\n"
ROWS = [(1, "Ann"), (2, "Bo")]


class Desk:
    """A node with the table t, and a folder of files."""

    def __init__(self, connection: Connection, url: str, folder: Path) -> None:
        self.connection, self.url, self.folder = connection, url, folder

    def file(self, name: str, content: bytes | str) -> str:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return str(path)

    def run(self, *arguments: str) -> Result:
        return CliRunner().invoke(main, [*arguments, "--url", self.url], catch_exceptions=False)

    def rows(self, query: str = "SELECT * FROM t ORDER BY id", *parameters: Any) -> list[tuple[Any, ...]]:
        return self.connection.execute(query, parameters).fetchall()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Connection, str]]:
    url = str(tmp_path_factory.mktemp("store"))
    with dsdb.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id INT, name TEXT); CREATE TABLE keyed (id INT PRIMARY KEY, name TEXT)")
        yield connection, url


@pytest.fixture
def desk(node: tuple[Connection, str], tmp_path: Path) -> Iterator[Desk]:
    node[0].notices.clear()
    yield Desk(*node, tmp_path)
    node[0].execute("DELETE FROM t; DELETE FROM keyed")


def zipped(members: dict[str, bytes]) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return out.getvalue()


def workbook(**sheets: list[list[Any]]) -> bytes:
    book, out = openpyxl.Workbook(), io.BytesIO()
    for title, rows in sheets.items():
        sheet = book.create_sheet(title)
        for row in rows:
            sheet.append(row)
    book.save(out)
    return out.getvalue()


def parquet(table: pa.Table) -> bytes:
    out = io.BytesIO()
    pq.write_table(table, out)
    return out.getvalue()


SHEET = [["id", "name"], *map(list, ROWS)]
PARQUET = parquet(pa.table({"id": [1, 2], "name": ["Ann", "Bo"]}))
PACKED = {
    "gzip.csv": gzip.compress(CSV),
    "twice.csv.gz": gzip.compress(gzip.compress(CSV)),
    "plain.csv.gz": CSV,
    "bzip2.csv": bz2.compress(CSV),
    "zstd.csv": pa.compress(CSV, "zstd", asbytes=True),
    "rows.csv.xz": lzma.compress(CSV),
    "rows.jsonl.xz": lzma.compress(b'{"id": 1, "name": "Ann"}\n{"id": 2, "name": "Bo"}'),
    "rows.zip": zipped({"a/2.csv": b"id,name\n2,Bo\n", "a/1.csv": b"id,name\n1,Ann\n", "__MACOSX/a/._1.csv": b"\0", ".DS_Store": b"\0"}),
    "zip.csv": zipped({"rows.csv": CSV}),
    "parquet.csv": PARQUET,
    "parquet.zip": zipped({"rows.parquet": PARQUET}),
    "rows.xlsx": workbook(people=SHEET),
    "no extension": workbook(people=[[], *[[None, *row] for row in SHEET], [None, ""]]),
    "csv.xlsx": CSV,
    "sales [2024].csv": CSV,
}


@pytest.mark.parametrize("name", PACKED)
def test_a_file_is_read_by_its_content(desk: Desk, name: str) -> None:
    path = desk.file(name, PACKED[name])
    assert desk.run("import", "t", path).output.endswith("t: 2 rows imported\n")
    desk.connection.execute(f"COPY keyed FROM '{path}' (HEADER)")
    assert desk.rows() == desk.rows("SELECT * FROM keyed ORDER BY id") == ROWS


def test_patterns_reach_into_archives_and_into_folders_with_brackets(desk: Desk) -> None:
    archive = desk.file("rows.zip", zipped({"README.txt": b"hello", "rows.csv": CSV}))
    assert "rows.zip/*.csv" in desk.run("import", "t", archive).output
    desk.file("sales [2024]/part-1.csv", CSV)
    for name in (f"{archive}/*.csv", f"{desk.folder}/sales [2024]/part-[0-9].csv", f"{desk.folder}/sales [2024]"):
        assert desk.rows(f"SELECT * FROM read_csv('{name}')") == ROWS


REFUSED = {
    "emoji.jsonl": (b'{"id": 1, "name": "cut \\ud83d"}\n', 'line 1, column "name": \\ud83d is half of a character'),
    "other_keys.jsonl": (b'{"x": 1}\n', 'line 1, column "x": there is no such column'),
    "capitals.jsonl": (b'{"Id": 1, "Name": "Ann", "Note": "x"}\n', "--ignore-extra"),
    "numbers.jsonl": (b"1\n2\n", "line 1: no JSON object"),
    "latin.jsonl": (b'{"n\xe4me": 1}\n', "line 1: no JSON"),
    "nameless.csv": (b",\n1,Ann\n", "the header names no column"),
    "quote.csv": (b'\n"id"x,name\n1,Ann\n', "line 2, column 1"),
    "utf16.csv": (CSV.decode().encode("utf-16-le"), "has a NUL character"),
    "cut.csv.gz": (gzip.compress(CSV * 99)[:-12], "cut.csv.gz"),
    "cut.csv.xz": (lzma.compress(CSV)[:-30], "the compressed data is damaged"),
    "cut.zip": (zipped({"rows.csv": CSV})[:-30], "damaged or incomplete"),
    "old.xls": (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1" + bytes(600), "Save it as xlsx"),
    "two.xlsx": (workbook(a=SHEET, b=SHEET), "several sheets: a, b"),
    "formula.xlsx": (workbook(a=[*SHEET, [3, "=B2"]]), "cell B4: a formula was saved without its result"),
    "beside.xlsx": (workbook(a=[*SHEET, *[[3, "x"]] * 100, [4, "y", "z"]]), "line 104: 3 fields where 2 are expected"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_file_that_cannot_be_read_whole_is_refused(desk: Desk, name: str) -> None:
    content, words = REFUSED[name]
    done = desk.run("import", "t", desk.file(name, content))
    assert (done.exit_code, desk.rows()) == (1, [])
    assert words in done.output


def test_extra_keys_and_columns_are_left_out_on_request(desk: Desk) -> None:
    files = {
        "x.jsonl": '{"Id": 1, "Name": "Ann", "Note": "x"}',
        "x.csv": "note,ID,name\nx,1,Ann\n",
        "x.parquet": parquet(pa.table({"note": ["x"], "id": [1], "name": ["Ann"]})),
    }
    for name, content in files.items():
        path = desk.file(name, content)
        assert "--ignore-extra" in desk.run("import", "t", path).output
        assert desk.run("import", "t", path, "--ignore-extra").exit_code == 0
        desk.connection.execute(f"COPY t FROM '{path}' (HEADER, IGNORE_EXTRA)")
    assert desk.rows() == [(1, "Ann")] * 6


def test_rows_that_are_left_out_are_named(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    tabs = desk.file("tabs.tsv", "id\tname\n1\tFern\n\t\n")
    assert "line 3: a row without values is taken as one of the table" in desk.run("import", "t", tabs).output
    assert desk.rows() == [(1, "Fern"), (None, None)]
    assert "line 3: a row without values is left out" in desk.run("import", "keyed", tabs).output
    ended = desk.file("ended.txt", "5\tEd\n\\.\n6\tFlo\n")
    assert "line 2: \\. ends the rows" in desk.run("import", "keyed", ended, "--format", "text", "--no-header").output
    cut = desk.file("cut.jsonl", '{"id": 7, "na\n{"id": 8}\n')
    assert "1 rows imported, 1 rejected" in desk.run("import", "keyed", cut, "--reject-file", str(desk.folder / "bad.csv")).output
    monkeypatch.setattr(text_files, "BLOCK_BYTES", 300)
    assert "2 rows imported" in desk.run("import", "t", desk.file("late.csv", b"title\n" * 200 + CSV), "--skip", "200").output


@pytest.mark.parametrize(
    ("values", "words"),
    [
        (("1", "007"), "line 3, column \"v\": '007' has a leading zero"),
        (("12345678901234567890",), "has too many digits"),
        (("+4930123456",), "may be a telephone number"),
        (('"1,234.5"', "7"), "only with DECIMAL"),
        (("31/01/2024",), "only with DATE_FORMAT"),
        (("$5", "$7.50"), "has a unit"),
        (("2024-01-31", "2024-02-30", "2024-03-01"), "'2024-02-30' is no valid date"),
        (("2024-01-31 10:00Z", "2024-01-31 10:00"), "'2024-01-31 10:00' mixes times with and without a zone"),
        (("2024-01-31 10:00:00.123456789",), "finer than microseconds"),
        (('""', "10:00:00.000000000", "10:00:00.123456789"), "line 4, column \"v\": '10:00:00.123456789' is finer than microseconds"),
        (("1", "2", "3", "n/a", "-"), "'n/a' is no number"),
    ],
)
def test_a_column_that_stays_text_says_why(desk: Desk, values: tuple[str, ...], words: str) -> None:
    path = desk.file("x.csv", "k,v\n" + "".join(f"key,{value}\n" for value in values))
    assert desk.rows(f"SELECT DISTINCT pg_typeof(v), k FROM read_csv('{path}')") == [("text", "key")]
    [notice] = desk.connection.notices
    assert words in notice


def test_nested_values_become_jsonb(desk: Desk) -> None:
    lines = desk.file("x.jsonl", '{"id": 1, "car": {"make": "Kia"}, "stops": ["dock"], "text": "{}"}\n{"id": 2}')
    assert desk.run("import", "nested", lines, "--create").exit_code == 0
    assert desk.rows("SELECT car->>'make', stops->>0, pg_typeof(text) FROM nested WHERE id = 1") == [("Kia", "dock", "text")]
    table = pa.table(
        {
            "s": [{"n": Decimal("1.50"), "day": datetime.date(2024, 1, 31), "x": float("nan")}, None],
            "m": pa.array([[(1, "a")], []], pa.map_(pa.int32(), pa.string())),
            "l": [[[1], [2, 3]], None],
        }
    )
    assert desk.run("import", "structs", desk.file("x.parquet", parquet(table)), "--create").exit_code == 0
    assert desk.rows("SELECT s::text, m::text, l::text FROM structs ORDER BY 1") == [
        ('{"n": 1.50, "x": "NaN", "day": "2024-01-31"}', '{"1": "a"}', "[[1], [2, 3]]"),
        (None, "{}", None),
    ]
    frame = pd.DataFrame({"d": [{"a": 1}, {"a": "x", "b": [1.5]}, None]})
    assert desk.rows("SELECT d::text FROM ? AS f", frame) == [('{"a": 1}',), ('{"a": "x", "b": [1.5]}',), (None,)]
    assert frame["d"][0] == {"a": 1}
    assert desk.rows("SELECT d->>'a' FROM ? AS f", polars.DataFrame({"d": [{"a": "x"}]})) == [("x",)]
    desk.connection.cursor().adbc_ingest("t", pd.DataFrame({"name": [{"a": 1}]}), mode="append")
    assert desk.rows() == [(None, '{"a": 1}')]
    with pytest.raises(dsdb.DataError, match='row 1, column "d"'):
        desk.rows("SELECT d FROM ? AS f", pa.table({"d": [{"a": "\0"}]}))


def test_numbers_in_json_and_in_text_cells(desk: Desk) -> None:
    lines = desk.file("x.jsonl", '{"a": NaN, "b": "1"}\n{"a": 1.5, "b": "2"}')
    assert desk.rows(f"SELECT a::text, a * 2 > 2, b FROM read_json('{lines}')") == [("NaN", True, "1"), ("1.5", True, "2")]
    assert ["is a JSON string" in notice for notice in desk.connection.notices] == [True]
    sheet = desk.file("x.xlsx", workbook(a=[["n"], ["1.234,5"], [1.234]]))
    assert desk.rows(f"SELECT n FROM read_xlsx('{sheet}', decimal = ',')") == [(1234.5,), (1.234,)]


def test_cells_keep_their_types(desk: Desk) -> None:
    book, path = openpyxl.Workbook(), desk.folder / "x.xlsx"
    book.active.append(["other"])
    sheet = book.create_sheet("Data")
    for row in (
        ["Title"],
        ["day", "at", "price", "paid", "zip"],
        [datetime.date(2024, 1, 31), datetime.datetime(2024, 1, 31), 7.5, True, 1067],
    ):
        sheet.append(row)
    sheet["E3"].number_format = "00000"
    book.save(path)
    found = desk.rows(f"SELECT * FROM read_xlsx('{path}', sheet = 'data', skip = 1)")
    assert found == [(datetime.date(2024, 1, 31), datetime.datetime(2024, 1, 31), 7.5, True, "01067")]


@pytest.mark.parametrize("cells", [["2.50", "2.5"], ["3E2", "7"], [1, "2"], ["1234567890123456"], ["TRUE", "false"]])
def test_text_cells_stay_texts_unless_numbers_are_asked_for(desk: Desk, cells: list[Any]) -> None:
    path = desk.file("x.xlsx", workbook(a=[["2024", "v"], *[[7, cell] for cell in cells]]))
    assert desk.rows(f"SELECT * FROM read_xlsx('{path}')") == [(7, str(cell)) for cell in cells]
    if cells[0] != "TRUE":
        assert ["is a text cell" in notice for notice in desk.connection.notices] == [True]
        assert desk.rows(f"SELECT v::float8 FROM read_xlsx('{path}', decimal = '.')") == [(float(cell),) for cell in cells]


def test_formats_and_hidden_parts_of_a_workbook_count(desk: Desk) -> None:
    book, path = openpyxl.Workbook(), desk.folder / "x.xlsx"
    book.active.append(["lookup"])
    sheet = book.create_sheet("Data")
    book["Sheet"].sheet_state, book.active = "hidden", sheet
    for row in (["code", "part", "note"], [1234567, 12, "#DIV/0!"], [7, 13, "x"], [8, 14]):
        sheet.append(row)
    sheet["A2"].number_format, sheet["B2"].number_format = r"000\-00\-0000", "@"
    sheet.row_dimensions[3].hidden = sheet.column_dimensions["B"].hidden = True
    sheet.merge_cells("C3:C4")
    book.save(path)
    assert desk.rows(f"SELECT * FROM read_xlsx('{path}')") == [("001234567", "12", "#DIV/0!"), ("7", "13", "x"), ("8", "14", None)]
    for words in ('"Sheet" is hidden', "first is row 3", "first is number 2", "as in C3:C4", "cell C2: the error #DIV/0!"):
        assert sum(words in notice for notice in desk.connection.notices) == 1, words
    assert desk.rows(f"SELECT * FROM read_xlsx('{path}', sheet = 'sheet', header = false)") == [("lookup",)]


@pytest.mark.parametrize(
    ("first", "last", "is_same"),
    [
        *[("1.1", "1.10", True), ("1", "1.0", True), ("300", "3E2", True), ("0", "-0", True), ("0.5", ".5", True), ("-3", "-3.00", True)],
        *[("1.1", "1.20", False), ("12", " 12", False), ("nan", "NaN", False), ("0.12345678901234567891", "0.1234567890123456789", False)],
    ],
)
def test_texts_that_become_one_number_are_named(desk: Desk, first: str, last: str, is_same: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_files, "BLOCK_BYTES", 300)
    path = desk.file("x.csv", f"k,v\n0,{first}\n" + "".join(f"{n},{n}\n" for n in range(1_000, 1_200)) + f"0,{last}\n")
    desk.rows(f"SELECT * FROM read_csv('{path}')")
    words = f"line 203, column \"v\": '{last}' becomes the same number as '{first}'"
    assert [words in notice for notice in desk.connection.notices] == [True] * is_same
    assert (words in desk.run("import", "spelled", path, "--create").output) == is_same
    desk.connection.execute("DROP TABLE spelled")


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("id,name\n1,Ann,\n2,Bo,\n", ""),
        ("id;name\n1;Ann;;\r\n2;Bo;;", ""),
        ("id|name|\n1|Ann\n2|Bo\n", ""),
        ("id\tname\n1\tAnn\t\n2\tBo\t\n", ""),
        ("1|Ann|\n2|Bo|\n", "--no-header"),
        ("a,b,\n1,Ann,\n2,Bo,\n", "--columns=id,name"),
    ],
)
def test_lines_may_end_with_the_delimiter(desk: Desk, text: str, options: str) -> None:
    path = desk.file("x.csv", text)
    assert (desk.run("import", "t", path, *options.split()).exit_code, desk.rows()) == (0, ROWS)
    if not options:
        assert desk.rows(f"SELECT * FROM read_csv('{path}')") == ROWS


def test_whole_floats_fit_integers(desk: Desk) -> None:
    frame = pd.DataFrame({"id": [4, None, -7], "name": ["4.0", "b", "c"]})
    frame.to_json(desk.folder / "x.jsonl", orient="records", lines=True)
    frame.to_csv(desk.folder / "x.csv", index=False)
    for name in ("x.jsonl", "x.csv"):
        desk.connection.execute("DELETE FROM t")
        desk.connection.execute(f"COPY t FROM '{desk.folder / name}' (HEADER)")
        assert desk.rows() == [(-7, "c"), (4, "4.0"), (None, "b")]
    desk.connection.execute("CREATE TABLE wide (n BIGINT, list INT[])")
    desk.connection.execute(f"""COPY wide FROM '{desk.file("y.jsonl", '{"n": 1.5e3, "list": [1.0, null, 20.00]}')}'""")
    assert desk.rows("TABLE wide") == [(1500, [1, None, 20])]
    bad = ['{"n": 4.5}', '{"n": 1e-2}', '{"n": 9007199254740992.0}', '{"list": [1.05]}', '{"list": [1.5.0]}', "n\n1.000", "n\n3E2"]
    for text in bad:
        with pytest.raises(dsdb.DataError):
            desk.connection.execute(f"COPY wide FROM '{desk.file('z.jsonl' if '{' in text else 'z.csv', text)}' (HEADER)")


def test_an_export_for_spreadsheets_has_no_formula_and_loses_no_digit(desk: Desk) -> None:
    query = (
        "SELECT '=SUM(1,2)' AS \"=a\", 1.50 AS n, 1234567890123456789 AS long, DATE '2024-01-31' AS d, DATE '1850-01-01' AS old, "
        "E'a\\x01_x0041_' AS odd, NULL::int AS nothing, true AS b"
    )
    path, exact = str(desk.folder / "x.xlsx"), desk.folder / "x.csv"
    assert desk.run("export", "--query", query, path).exit_code == 0
    header, row = openpyxl.load_workbook(path).active.iter_rows()
    assert [(cell.value, cell.data_type) for cell in (header[0], *row[:5])] == [
        *(("=a", "s"), ("=SUM(1,2)", "s"), (1.5, "n"), ("1234567890123456789", "s")),
        *((datetime.datetime(2024, 1, 31), "d"), ("1850-01-01", "s")),
    ]
    assert desk.rows(f"SELECT * FROM read_xlsx('{path}')") == desk.rows(query)
    assert desk.run("export", "--query", query, str(exact)).exit_code == 0
    assert exact.read_text().splitlines()[1].startswith('"=SUM(1,2)",1.50,')
    assert "32,767 characters" in desk.run("export", "--query", "SELECT repeat('a', 40000)", path).output


@pytest.mark.parametrize(
    "statement",
    [
        'CREATE TABLE n ("a\0" INT)',
        'CREATE ROLE "a\0"',
        "CREATE TYPE n AS ENUM ('a\0')",
        "CREATE TYPE n AS ENUM (E'a\\000')",
        "COMMENT ON TABLE t IS E'a\\x00'",
    ],
)
def test_no_name_with_nul_is_stored(desk: Desk, statement: str) -> None:
    with pytest.raises(dsdb.DatabaseError) as caught:
        desk.connection.execute(statement)
    assert caught.value.sqlstate in ("22021", "42601")


def test_a_stored_name_with_nul_is_read_with_a_sign(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Version 86c58855 stored such names."""
    with dsdb.connect(str(tmp_path), autocommit=True) as connection, monkeypatch.context() as patch:
        patch.setattr(catalog_rows, "_encode", lambda value: msgspec.msgpack.encode(value).replace(b"nul_name", b"nul\0name"))
        connection.execute("CREATE TABLE old AS SELECT 1 AS nul_name")
    with dsdb.connect(str(tmp_path), autocommit=True) as connection:
        names = connection.execute("SELECT column_name FROM information_schema.columns WHERE table_name = 'old'").fetchall()
        assert names == [("nul␀name",)]
        assert connection.execute('SELECT "nul␀name" FROM old').fetchall() == [(1,)]


@pytest.mark.parametrize(
    ("text", "options", "rows"),
    [
        # PostgreSQL refuses the blank lines, but released versions skip them.
        ("1\tAnn\n\t\t\n \n2\tBo\n", "FORMAT text", ROWS),
        ('"1",', "FORMAT csv", [(1, None)]),
        ('1,5" pipe\n2,"a""' + "b\n" * 400 + '"\n', "FORMAT csv", [(1, '5" pipe'), (2, 'a"' + "b\n" * 400)]),
    ],
    ids=["tabs alone", "empty field at the end", "doubled quote in a field of several pieces"],
)
def test_irregular_lines_are_read(desk: Desk, text: str, options: str, rows: list[Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_files, "BLOCK_BYTES", 300)
    desk.connection.execute(f"COPY t FROM '{desk.file('x.txt', text)}' ({options}, HEADER false)")
    assert desk.rows() == rows
