"""Files as spreadsheets and other programs save them are read as intended, or refused with the line and the option to set."""

import csv
import datetime
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import openpyxl
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main
from dsdb.driver.connection import Connection
from dsdb.files import text_files


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE orders (id INT PRIMARY KEY, item TEXT, price DECIMAL(10,2), ordered DATE)")
        yield opened


@pytest.fixture
def orders(connection: Connection) -> Iterator[str]:
    yield "orders"
    connection.execute("DELETE FROM orders")


@pytest.fixture
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_files, "BLOCK_BYTES", 300)


PLAIN = "id,item,price,ordered\n1,Café crème,1234.50,2024-02-03\n2,Tea,0.75,2024-11-30\n"
ROWS = [(1, "Café crème", "1234.50", "2024-02-03"), (2, "Tea", "0.75", "2024-11-30")]
SAVED = {
    "byte-order mark": (PLAIN.encode("utf-8-sig"), ""),
    "utf-16": (PLAIN.encode("utf-16"), ""),
    "Unicode text of Excel": (b"\xff\xfe" + PLAIN.replace(",", "\t").encode("utf-16-le"), ""),
    "utf-32": (PLAIN.encode("utf-32"), ""),
    "windows-1252": (PLAIN.encode("windows-1252"), "ENCODING 'windows-1252'"),
    "PostgreSQL's name of an encoding": (PLAIN.encode("latin-1"), "ENCODING 'LATIN1'"),
    "semicolons": (PLAIN.replace(",", ";").encode(), ""),
    "tabs": (PLAIN.replace(",", "\t").encode(), ""),
    "line of Excel": (b"sep=;\r\n" + PLAIN.replace(",", ";").replace("\n", "\r\n").encode(), ""),
    "CR LF": (PLAIN.replace("\n", "\r\n").encode(), ""),
    "CR": (PLAIN.replace("\n", "\r").encode(), ""),
    "no last line end": (PLAIN.rstrip().encode(), ""),
    "empty lines": (PLAIN.replace("\n", "\n   \n").encode() + b"\n\n", ""),
    "rows of commas": (PLAIN.encode() + b",,,\n,,,\n", ""),
    "commas at the ends": (PLAIN.replace("\n", ",\n").encode(), ""),
    "commas at the ends of data": (PLAIN.replace("3\n", "3,\n").replace("30\n", "30,\n").encode(), ""),
    "comma at the end of the header": (PLAIN.replace("ordered", "ordered,").encode(), ""),
    "spaces behind commas": (PLAIN.replace(",", ", ").encode(), ""),
    "capitals in the header": (PLAIN.replace("item", "ITEM ").encode(), ""),
    "another order": ("ordered,price,item,id\n2024-02-03,1234.50,Café crème,1\n2024-11-30,0.75,Tea,2\n".encode(), ""),
    "title": (b"Orders of 2024,,,\n,,,\n" + PLAIN.encode(), "SKIP 2"),
    "decimal commas": (
        PLAIN.replace(",", ";").replace("1234.50", "1.234,50").replace("0.75", "0,75").encode(),
        "DECIMAL ','",
    ),
    "days first": (
        PLAIN.replace("2024-02-03", "3/2/2024").replace("2024-11-30", "30.11.24").encode(),
        "DATE_FORMAT 'DD/MM/YYYY'",
    ),
    "months first": (
        PLAIN.replace("2024-02-03", "2/3/2024").replace("2024-11-30", "11/30/2024").encode(),
        "DATE_FORMAT '%m/%d/%Y'",
    ),
}


@pytest.mark.parametrize("name", SAVED)
def test_a_saved_file_has_the_same_rows_as_the_plain_one(connection: Connection, orders: str, tmp_path: Path, name: str) -> None:
    data, options = SAVED[name]
    (tmp_path / "saved.csv").write_bytes(data)
    assert connection.execute(f"COPY {orders} FROM '{tmp_path}/saved.csv' ({', '.join(filter(None, ['HEADER', options]))})").rowcount == 2
    assert connection.execute(f"SELECT id, item, price::text, ordered::text FROM {orders} ORDER BY 1").fetchall() == ROWS


REFUSED = {
    "windows-1252": (PLAIN.encode("windows-1252"), r'line 2, column "item": no UTF-8.*Caf\\xe9(.|\n)*ENCODING'),
    "days or months first": (
        PLAIN.replace("2024-02-03", "03/02/2024").encode(),
        r'line 2, column "ordered": "03/02/2024" may(.|\n)*DATE_FORMAT',
    ),
    "days first": (PLAIN.replace("2024-11-30", "30/11/2024").encode(), r'line 3, column "ordered".*30/11/2024(.|\n)*DATE_FORMAT'),
    "year of two digits": (PLAIN.replace("2024-11-30", "30/11/24").encode(), r"line 3.*30/11/24(.|\n)*DATE_FORMAT"),
    "decimal comma": (PLAIN.replace("0.75", '"0,75"').encode(), r'line 3, column "price".*0,75(.|\n)*DECIMAL'),
    "title": (b"Orders of 2024,,,\n" + PLAIN.encode(), "line 1: 'Orders of 2024(.|\n)*SKIP 1"),
    "quote without an end": (PLAIN.replace("Tea", '"Tea').encode(), 'line 3, column "item": a quoted field without an end: "Tea'),
    "quote that ends at the next one": (
        PLAIN.replace("Café", '"Café').replace("Tea", '"Tea"').encode(),
        r'line 2, column "item": a quoted field without an end(.|\n)*line 3',
    ),
    "backslashes": (PLAIN.replace("Tea", r'"\"Green\" tea"').encode(), r"line 3, column \"item\"(.|\n)*ESCAPE '\\'"),
    "points between thousands": (
        PLAIN.replace(",", ";").replace("1234.50", "1.234").replace("0.75", "2").encode(),
        r'line 2, column "price": "1.234" may have(.|\n)*DECIMAL',
    ),
    "a field too many": (PLAIN.replace("30\n", "30,é\n").encode("windows-1252"), 'line 2, column "item": no UTF-8'),
    "another column": (PLAIN.replace("item", "thing").encode(), r'column "thing", which table "orders" does not have'),
    "a comma at the end of one row": (PLAIN.replace("30\n", "30,\n").encode(), "line 3: 5 fields where 4 are expected"),
    "a value beside the table": (PLAIN.replace("\n", ",\n").replace("30,", "30,new").encode(), "line 3: a value in column 5"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_an_ambiguous_file_is_refused_with_a_remedy(connection: Connection, orders: str, tmp_path: Path, name: str) -> None:
    data, words = REFUSED[name]
    (tmp_path / "saved.csv").write_bytes(data)
    with pytest.raises(dsdb.DatabaseError, match=rf"saved\.csv(.|\n)*{words}"):
        connection.execute(f"COPY {orders} FROM '{tmp_path}/saved.csv' (HEADER)")
    assert connection.execute(f"SELECT count(*) FROM {orders}").fetchall() == [(0,)]


def test_a_bad_line_of_postgres_text_is_rejected(connection: Connection, orders: str, tmp_path: Path) -> None:
    (tmp_path / "x.copy").write_bytes(b"1\tone\n2\n\n3\tcaf\xe9\tx\n4\tfour\\\nlines\n\\.\n5\tfive\n")
    text = f"COPY {orders} (id, item) FROM '{tmp_path}/x.copy' (FORMAT text, REJECT '{tmp_path}/bad.csv')"
    assert connection.execute(text).rowcount == 2
    assert connection.execute(f"SELECT id, item FROM {orders} ORDER BY 1").fetchall() == [(1, "one"), (4, "four\nlines")]
    assert [line.split(",")[1] for line in (tmp_path / "bad.csv").read_text().splitlines()] == ["line", "2", "4"]


@pytest.mark.parametrize(
    ("values", "type_name"),
    [
        (("1", "-20", ""), "bigint"),
        (("007", "8"), "text"),
        (("+49", "1"), "text"),
        (("12345678901234567890",), "text"),
        (("1", "1.5"), "double precision"),
        (("1.0", "2.25", "1e-05"), "double precision"),
        (("1.50", "2.25"), "numeric"),
        (("1.50", "1.5", "3"), "numeric"),
        (("0.12345678901234567890", "1"), "numeric"),
        (("1e5", "2.50", "-1.5E-3", "nan"), "double precision"),
        (("1.000000000000000056e-01",), "double precision"),
        ((".5", "+1.25"), "double precision"),
        (("2310009E13",), "text"),
        (("1e400",), "text"),
        (("1e5", "12345678901234567891"), "text"),
        (("-0", "+3", "  12"), "bigint"),
        (("1", '""'), "text"),
        (("true", "FALSE"), "boolean"),
        (("t", "f"), "boolean"),
        (("Yes", "no"), "boolean"),
        (("NO",), "text"),
        (("T", "F"), "text"),
        (("2024-01-31", "2024/02/29"), "date"),
        (("3 Feb 2024", '"November 30, 2024"', "24-DEC-2024"), "date"),
        (("3 Feb 2024 10:15",), "timestamp without time zone"),
        (("3 Mayors 2024",), "text"),
        (("2024-02-30",), "text"),
        (("31/01/2024",), "text"),
        (("2024-01-31 10:00:00", "2024-01-31T10:00:00.1230000", "2024-01-31"), "timestamp without time zone"),
        (("2024-01-31 10:00:00.123456789",), "text"),
        (("2024-01-31T10:00:00Z",), "timestamp with time zone"),
        (("2024-01-31T10:00:00+02:00", "2024-01-31 10:00-0530", "2024-01-31 10:00:00 UTC"), "timestamp with time zone"),
        (("2024-01-31T10:00:00+02:00", "2024-01-31T10:00:00"), "text"),
        (("10:15", "23:59:59.5"), "time without time zone"),
        (("45:10",), "text"),
        (('"{""a"": 1.50}"', "[1]"), "jsonb"),
        (("[draft]",), "text"),
    ],
)
def test_a_type_is_inferred_if_all_values_survive(
    connection: Connection, tmp_path: Path, small_pieces: None, values: tuple[str, ...], type_name: str
) -> None:
    # The first pieces of the file have no values, so the type depends on all of it.
    (tmp_path / "x.csv").write_text("id,v\n" + "".join(f"{n},\n" for n in range(500)) + "".join(f"0,{value}\n" for value in values))
    found = connection.execute(f"SELECT pg_typeof(v), v::text FROM read_csv('{tmp_path}/x.csv') WHERE v IS NOT NULL").fetchall()
    assert {row[0] for row in found} == {type_name}
    texts = [row[0] for row in csv.reader(filter(None, values))]
    if type_name == "numeric":
        assert [Decimal(row[1]) for row in found] == list(map(Decimal, texts))
    else:
        assert [row[1:] for row in found] == [connection.execute(f"SELECT '{text}'::{type_name}::text").fetchone() for text in texts]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('id,"na"me\n1,x\n', "line 1, column 2: text follows a quoted field"),
        ('"id,name\n1,x\n', "line 1, column 1: a quoted field without an end"),
        ('{"id": 1, "name": "x"}\n', "line 1, column 2: text follows a quoted field"),
        ("# Exported: 2024-05-01\n\nid,name\n1,x\n2,y\n", "SKIP 2"),
        ("name\nLee; Ann\nEk; Bo\n", "DELIMITER ','"),
    ],
)
def test_a_first_row_that_cannot_be_a_header_is_refused(connection: Connection, tmp_path: Path, text: str, words: str) -> None:
    (tmp_path / "x.csv").write_text(text)
    with pytest.raises(dsdb.DatabaseError) as caught:
        connection.execute(f"SELECT * FROM read_csv('{tmp_path}/x.csv')")
    assert words in str(caught.value)


@pytest.mark.parametrize(
    ("rows", "words"),
    [
        ("a,1.5\nb,2\nc,0.25\nTotal,3.75\n", ['line 5: a row of totals, by its "Total", is taken as one of the table']),
        ("a,1.5\nb,2\n,\n,\n", ["line 5: a row without values is taken as one of the table"]),
        ("a,1.5\nb,n/a\nc,2\nd,3\ne,n/a\n", ["line 3, column \"v\": 'n/a' is no number, so the column is TEXT"]),
        ("a,1.5\nTotal,2\nc,\n", []),
    ],
)
def test_suspicious_rows_are_loaded_with_a_warning(connection: Connection, tmp_path: Path, rows: str, words: list[str]) -> None:
    (tmp_path / "x.csv").write_text("k,v\n" + rows)
    connection.notices.clear()
    found = connection.execute(f"SELECT k, v FROM read_csv('{tmp_path}/x.csv')").fetchall()
    assert len(found) == rows.count("\n")
    assert connection.notices == [f"{tmp_path}/x.csv, {text}" for text in words]
    if "n/a" not in rows:
        connection.execute("DROP TABLE IF EXISTS summed")
        connection.execute("CREATE TABLE summed (k TEXT, v DOUBLE PRECISION)")
        connection.notices.clear()
        assert connection.execute(f"COPY summed FROM '{tmp_path}/x.csv' (HEADER)").rowcount == len(found)
        assert connection.notices == [f"{tmp_path}/x.csv, {text}" for text in words]


LONG = "1234567890123456789012345678.0123456789"
NEEDS_DOUBLE = f"or a value below it needs DOUBLE PRECISION, for which '{LONG}' has too many digits"


@pytest.mark.parametrize(
    ("files", "warning"),
    [
        ([[LONG], ["1.5", "2.5", "inf"]], f"1.csv, line 2, column \"v\": '1.5' {NEEDS_DOUBLE}"),
        ([[LONG], ["1e5"]], f"1.csv, line 2, column \"v\": '1e5' {NEEDS_DOUBLE}"),
        ([[LONG], ["0.123456789012"]], f"1.csv, line 2, column \"v\": '0.123456789012' {NEEDS_DOUBLE}"),
        ([["NaN"], ["1.5", "0.12345678901234567891"]], "1.csv, line 3, column \"v\": '0.12345678901234567891' has too many digits"),
        ([["inf", "1.5", LONG]], f"0.csv, line 4, column \"v\": '{LONG}' has too many digits"),
    ],
)
def test_numbers_without_a_common_type_name_the_long_one(
    connection: Connection, tmp_path: Path, files: list[list[str]], warning: str
) -> None:
    for number, values in enumerate(files):
        (tmp_path / f"{number}.csv").write_text("k,v\n" + "".join(f"a,{value}\n" for value in values))
    connection.notices.clear()
    found = connection.execute(f"SELECT v FROM read_csv('{tmp_path}/*.csv')").fetchall()
    assert sorted(found) == sorted((value,) for values in files for value in values)
    assert connection.notices == [f"{tmp_path}/{warning}, so the column is TEXT"]


@pytest.mark.parametrize("options", ["", "(HEADER)"])
def test_a_single_column_may_contain_delimiters(connection: Connection, tmp_path: Path, options: str) -> None:
    connection.execute("DROP TABLE IF EXISTS names")
    connection.execute("CREATE TABLE names (name TEXT)")
    (tmp_path / "x.csv").write_text(("name\n" if options else "") + "Lee; Ann\nEk; Bo\n")
    assert connection.execute(f"COPY names FROM '{tmp_path}/x.csv' {options}").rowcount == 2
    assert connection.execute("SELECT name FROM names ORDER BY name").fetchall() == [("Ek; Bo",), ("Lee; Ann",)]


@pytest.mark.parametrize(("late", "type_name"), [("1.5", "double precision"), ("007", "text"), ('"two\nlines"', "text")])
def test_the_types_of_a_new_table_fit_late_rows(tmp_path: Path, small_pieces: None, late: str, type_name: str) -> None:
    rows = [f"{n},{late if n == 900 else n}\n" for n in range(1_000)]
    (tmp_path / "late.csv").write_text("id,v\n" + "".join(rows))
    with dsdb.connect(tmp_path / "db", autocommit=True) as connection:
        command = ["import", "made", str(tmp_path / "late.csv"), "--create", "--primary-key", "id", "--url", str(tmp_path / "db")]
        result = CliRunner().invoke(main, command)
        assert (result.exit_code, result.stdout) == (0, "made: 1000 rows imported\n"), result.output
        found = connection.execute("SELECT pg_typeof(v), v::text, (SELECT count(*) FROM made) FROM made WHERE id = 900").fetchall()
        assert found == [(type_name, late.strip('"'), 1_000)]


@pytest.mark.parametrize(("gap", "value"), [("", None), ('""', "")])
def test_a_new_table_warns_of_a_text_column_whose_values_begin_late(
    tmp_path: Path, small_pieces: None, gap: str, value: str | None
) -> None:
    rows = [f"{n},{gap if n < 900 else '007'},{gap if n < 900 else 'word'}\n" for n in range(2_000)]
    (tmp_path / "late.csv").write_text("id,code,plain\n" + "".join(rows))
    with dsdb.connect(tmp_path / "db", autocommit=True) as connection:
        result = CliRunner().invoke(main, ["import", "made", str(tmp_path / "late.csv"), "--create", "--url", str(tmp_path / "db")])
        warning = f"WARNING: {tmp_path}/late.csv, line 902, column \"code\": '007' has a leading zero, so the column is TEXT"
        assert [line for line in result.stderr.splitlines() if line.startswith("WARNING")] == [warning]
        assert connection.execute("SELECT code FROM made WHERE id IN (0, 900) ORDER BY id").fetchall() == [(value,), ("007",)]


def test_polars_categories_are_read_as_text(connection: Connection) -> None:
    frame = polars.DataFrame({"id": [1, 2, 3], "kind": polars.Series(["a", "b", None], dtype=polars.Categorical)})
    assert connection.cursor().adbc_ingest("kinds", frame) == 3
    assert connection.execute("SELECT * FROM kinds ORDER BY 1").fetchall() == [(1, "a"), (2, "b"), (3, None)]


def test_json_values_are_stored_as_written(connection: Connection, tmp_path: Path) -> None:
    (tmp_path / "x.jsonl").write_text('{"id": 1}\n{"id": 2, "note": {"price": 1.50, "n": [1, 2]}, "x": NaN}\n{"note": "a\\u00e9\\n"}\n')
    connection.execute("CREATE TABLE notes (id INT, note TEXT, x REAL, added INT DEFAULT 7)")
    assert connection.execute(f"COPY notes FROM '{tmp_path}/x.jsonl'").rowcount == 3
    assert connection.execute("SELECT id, note, added FROM notes ORDER BY id").fetchall() == [
        (1, None, 7),
        (2, '{"price": 1.50, "n": [1, 2]}', 7),
        (None, "aé\n", 7),
    ]
    (tmp_path / "x.json").write_text('[\n  {"id": 1,\n   "day": "2024-01-31"},\n  {"id": 2, "more": "01"}\n]\n')
    assert connection.execute(f"SELECT * FROM read_json('{tmp_path}/x.json')").fetchall() == [
        (1, datetime.date(2024, 1, 31), None),
        (2, None, "01"),
    ]


def test_folder_names_become_columns(connection: Connection, tmp_path: Path) -> None:
    for year in (2023, 2024):
        (tmp_path / "sales" / f"year={year}").mkdir(parents=True)
        pq.write_table(pa.table({"n": [year % 100]}), tmp_path / "sales" / f"year={year}" / "0.parquet")
    text = f"SELECT year, n FROM read_parquet('{tmp_path}/sales') ORDER BY 1"
    assert connection.execute(text).fetchall() == [(2023, 23), (2024, 24)]
    connection.execute("CREATE TABLE sales (n INT, year INT)")
    connection.execute("CREATE TABLE plain_sales (n INT)")
    for table in ("sales", "plain_sales"):
        assert connection.execute(f"COPY {table} FROM '{tmp_path}/sales' (FORMAT parquet)").rowcount == 2
    assert connection.execute("SELECT year, n FROM sales ORDER BY 1").fetchall() == [(2023, 23), (2024, 24)]


def test_timestamps_written_by_spark_are_read(connection: Connection, tmp_path: Path) -> None:
    until = datetime.datetime(9999, 12, 31)
    pq.write_table(pa.table({"until": pa.array([until], pa.timestamp("us"))}), tmp_path / "x.parquet", use_deprecated_int96_timestamps=True)
    assert connection.execute(f"SELECT * FROM read_parquet('{tmp_path}/x.parquet')").fetchall() == [(until,)]
    finer = pa.table({"at": pa.array([1, None, 1_700_000_000_000_000_001], pa.timestamp("ns"))})
    pq.write_table(finer, tmp_path / "y.parquet", use_deprecated_int96_timestamps=True)
    with pytest.raises(dsdb.DataError, match='column "at" has nanoseconds'):
        connection.execute(f"SELECT * FROM read_parquet('{tmp_path}/y.parquet')")


def test_a_date_format_does_not_turn_prices_into_dates(connection: Connection, tmp_path: Path) -> None:
    (tmp_path / "prices.csv").write_text("day;price;local\n05.03.2024;9.90;1.234,50\n6.3.2024;10.50;99,90\n")
    read = f"SELECT * FROM read_csv('{tmp_path}/prices.csv', date_format = 'DD.MM.YYYY'%s)"
    assert [column[1].name for column in connection.execute(read % "").description or ()] == ["DATE", "DECIMAL", "TEXT"]
    assert [column[1].name for column in connection.execute(read % ", decimal = ','").description or ()][2] == "DECIMAL"


def created(connection: Connection, path: Path, *options: str) -> tuple[list[str], list[tuple[object, ...]], list[str]]:
    """Return the names, rows and warnings of a file that is read without a table."""
    connection.notices.clear()
    cursor = connection.execute(f"SELECT * FROM read_{path.suffix[1:]}('{path}'{''.join(options)})")
    return [column[0] for column in cursor.description], cursor.fetchall(), list(connection.notices)


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("item,price,\npen,$2,\nink,$5,sold\npad,$3,\n", "item price column3"),
        ("item,price,\nink,free,sold\npad,3,\ncup,4,\n", "item price column3"),
        ("name,city,\nann,oslo,new\nbob,rome,old\neve,bern,\n", "name city column3"),
        ("Date,,Amount,Text\n01/02/2024,*,-3.50,Coffee\n01/03/2024,*,9.00,Pay\n", "Date column2 Amount Text"),
        ("a,b,c,,\n" + "1,2,3,,\n" * 500 + "1,2,3,,late\n", "a b c column5"),
    ],
    ids=range(5),
)
def test_a_column_without_a_name_gets_one(connection: Connection, tmp_path: Path, small_pieces: None, text: str, names: str) -> None:
    (path := tmp_path / "x.csv").write_text(text)
    found, rows, warnings = created(connection, path)
    assert (found, len(rows)) == (names.split(), text.count("\n") - 1)
    assert sum("has no name in the header" in warning for warning in warnings) == 1
    url = str(tmp_path / "store")
    for options in (["--create"], []):
        done = CliRunner().invoke(main, ["import", "t", str(path), "--url", url, *options])
        assert done.exit_code == 0, done.output
    with dsdb.connect(url) as other:
        assert sorted(map(repr, other.execute("SELECT * FROM t"))) == sorted(map(repr, rows * 2))


@pytest.mark.parametrize(
    ("text", "skip"),
    [
        ("Sales,,\nitem,price,note\npen,2,x\n", 1),
        ("Account,Savings,\nday,text,amount\n2024-01-01,pay,5\n", 1),
        ("Account,12\nOwner,Ann\n\nday,text,amount\n2024-01-01,pay,5\n2024-01-02,tea,1\n", 3),
        ("item,,\npen,$2,\nink,$5,sold\npad,$3,\n", None),
        ("item,,\npen,2,\nink,free,sold\npad,3,\n", None),
        ("day,text\n01/02/2024,tea,$3\n01/03/2024,pay,$9\n", None),
    ],
)
def test_no_hint_skips_a_row_of_data(connection: Connection, tmp_path: Path, text: str, skip: int | None) -> None:
    (path := tmp_path / "x.csv").write_text(text)
    with pytest.raises(dsdb.DataError, match="is no header") as caught:
        created(connection, path)
    assert caught.value.hint.startswith("Name all columns" if skip is None else f"Give SKIP {skip} ")


@pytest.mark.parametrize("rows", ["1;2;3\n", "1;2;3,\n4;5;6,\n", "1;2;3,5\n4;5;6,5\n", ""])
def test_a_comma_that_only_ends_the_header_is_no_delimiter(connection: Connection, tmp_path: Path, rows: str) -> None:
    (path := tmp_path / "x.csv").write_text("a;b;c,\n" + rows)
    assert created(connection, path)[0] == ["a", "b", "c,"]


def test_a_header_in_another_encoding_is_refused_like_a_row(connection: Connection, tmp_path: Path) -> None:
    (path := tmp_path / "x.csv").write_bytes(b"Stra\xdfe,n\na,1\n")
    with pytest.raises(dsdb.DataError, match=r"line 1: no UTF-8: Stra\\xdfe") as caught:
        created(connection, path)
    assert "ENCODING" in caught.value.hint
    assert created(connection, path, ", encoding => 'latin1'")[0] == ["Straße", "n"]


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ((r"\N", r"\N", "5"), "NULL (--null)"),
        (("NULL", "NULL", "2024-01-31"), "NULL (--null)"),
        ((r"\N", "ann"), "NULL (--null)"),
        (("none", "some"), None),
        (("2023.05.06.", "2023.11.30."), "DATE_FORMAT"),
        (("6. 5. 2023", "30. 11. 2023"), "DATE_FORMAT"),
        (("01:00:00", "25:30:00"), "is a duration"),
        (("9:30 AM", "10:15 PM"), "TIME or INTERVAL"),
    ],
)
def test_a_warning_says_why_a_column_is_text(connection: Connection, tmp_path: Path, values: tuple[str, ...], words: str | None) -> None:
    (path := tmp_path / "x.csv").write_text("k,v\n" + "".join(f"a,{value}\n" for value in values))
    assert [words in warning for warning in created(connection, path)[2]] == [True] * (words is not None)


def test_dates_may_end_in_a_point(connection: Connection, tmp_path: Path) -> None:
    (path := tmp_path / "x.csv").write_text("v\n2023.05.06.\n2023. 5. 7.\n")
    assert created(connection, path, ", date_format => 'YMD'")[1] == [(datetime.date(2023, 5, 6),), (datetime.date(2023, 5, 7),)]


def test_durations_in_a_workbook_get_a_warning(connection: Connection, tmp_path: Path) -> None:
    workbook = openpyxl.Workbook()
    for row in (["took"], [datetime.timedelta(hours=2)], [datetime.timedelta(hours=30)]):
        workbook.active.append(row)
    workbook.save(path := tmp_path / "x.xlsx")
    (warning,) = created(connection, path)[2]
    assert "'30:00:00' is a duration" in warning
