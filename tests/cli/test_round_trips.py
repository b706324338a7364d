"""Files written by COPY TO, export and dump load again unchanged, with edge values of every type, odd names, sequences and identities."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import dsdb
from dsdb.cli.dump import dump, load
from dsdb.driver.connection import Connection
from tests.edges import COLUMNS, literal

NAMES = ("2023", "1st", 'a "quoted" name', "select", "Ünï", "UPPER", "a b", "a'b", "semi;colon", "xor")
FORMATS = ("csv", "jsonl", "parquet", "arrow")


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        columns = [(f"{NAMES[at % len(NAMES)]}{at}", column) for at, column in enumerate(COLUMNS.values())]
        names = [name.replace('"', '""') for name, _ in columns]
        described = ", ".join(f'"{name}" {column.sql_type}' for name, (_, column) in zip(names, columns))
        opened.execute(f'CREATE TABLE "1 ""odd"" table" ("from" INT PRIMARY KEY, {described}, CHECK ("from" >= 0))')
        edges = [column.edges for _, column in columns]
        for number in range(max(map(len, edges)) + 1):
            values = ", ".join(literal(each[number].text) if number < len(each) else "NULL" for each in edges)
            opened.execute(f'INSERT INTO "1 ""odd"" table" VALUES ({number}, {values})')
        opened.execute('CREATE SEQUENCE "order no" START WITH 1000 INCREMENT BY 10')
        opened.execute("""CREATE TABLE orders (no INT PRIMARY KEY DEFAULT nextval('"order no"'), what TEXT)""")
        opened.execute("CREATE SEQUENCE down START WITH -1 INCREMENT BY -1")
        opened.execute("CREATE SEQUENCE used_up MAXVALUE 2")
        opened.execute("SELECT nextval('down'), nextval('used_up'), nextval('used_up')")
        opened.execute("CREATE TABLE counted (id INT GENERATED ALWAYS AS IDENTITY (START WITH 5 INCREMENT BY 5), s SERIAL, x TEXT)")
        opened.execute("INSERT INTO counted (x) VALUES ('a'), ('b')")
        opened.execute("DELETE FROM counted WHERE x = 'b'")
        yield opened


def content(connection: Connection, table: str) -> list[tuple[Any, ...]]:
    """Return a table's rows as text, because Python's types cannot hold all values."""
    names = [name.replace('"', '""') for name, *_ in connection.execute(f"SHOW COLUMNS FROM {table}")]
    texts = ", ".join(f'"{name}"::text' for name in names)
    return sorted(connection.execute(f"SELECT {texts} FROM {table}"), key=str)


@pytest.mark.parametrize("file_format", FORMATS)
def test_files_of_every_format_load_again(connection: Connection, tmp_path: Path, file_format: str) -> None:
    file = tmp_path / f"rows.{file_format}"
    options = "(FORMAT csv, HEADER)" if file_format == "csv" else f"(FORMAT {file_format})"
    connection.cursor().copy(f"""COPY "1 ""odd"" table" TO '{file}' {options}""")
    with connection.clone() as other:
        other.execute("CREATE DATABASE IF NOT EXISTS files")
    with connection.clone("files") as files:
        files.execute('DROP TABLE IF EXISTS "1 ""odd"" table"')
        [[_, create]] = connection.execute('SHOW CREATE TABLE "1 ""odd"" table"').fetchall()
        files.execute(create)
        files.cursor().copy(f"""COPY "1 ""odd"" table" FROM '{file}' {options}""")
        assert content(files, '"1 ""odd"" table"') == content(connection, '"1 ""odd"" table"')


def check_restored(connection: Connection, restored: Connection) -> None:
    for (table,) in connection.execute("SELECT table_name FROM (VALUES ('1 \"odd\" table'), ('orders'), ('counted')) t(table_name)"):
        quoted = '"' + table.replace('"', '""') + '"'
        assert content(restored, quoted) == content(connection, quoted)
        create = f"SHOW CREATE TABLE {quoted}"
        assert restored.execute(create).fetchall() == connection.execute(create).fetchall()
    inserted = [restored.execute("INSERT INTO orders (what) VALUES ('x') RETURNING no").fetchone() for _ in range(2)]
    assert inserted == [(1000,), (1010,)]
    assert restored.execute("INSERT INTO counted (x) VALUES ('c') RETURNING id, s").fetchone() == (15, 3)
    assert restored.execute("SELECT nextval('down')").fetchone() == (-2,)
    with pytest.raises(dsdb.DataError, match="reached maximum value"):
        restored.execute("SELECT nextval('used_up')")


@pytest.mark.parametrize("file_format", ["parquet", "csv"])
def test_a_dump_restores_an_empty_database(connection: Connection, tmp_path: Path, file_format: str) -> None:
    list(dump(connection, str(tmp_path), file_format))
    with connection.clone() as other:
        other.execute(f"CREATE DATABASE {file_format}_dump")
    with connection.clone(f"{file_format}_dump") as restored:
        list(load(restored, str(tmp_path)))
        check_restored(connection, restored)


def test_the_schema_of_a_dump_is_a_script_of_the_shell(connection: Connection, tmp_path: Path) -> None:
    list(dump(connection, str(tmp_path / "dump"), "arrow"))
    command = [sys.executable, "-m", "dsdb.cli", "sql", str(tmp_path / "store"), "-f", str(tmp_path / "dump/schema.sql")]
    done = subprocess.run(command, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    with dsdb.connect(tmp_path / "store", autocommit=True) as made:
        # The query comes first: a statement that precedes the node's first lease of the catalogue runs twice, and skips a number.
        assert made.execute('SELECT count(*) FROM "1 ""odd"" table"').fetchone() == (0,)
        assert made.execute("INSERT INTO orders (what) VALUES ('x') RETURNING no").fetchone() == (1000,)
