"""adbc_ingest(mode="upsert"), COPY … (UPSERT) and `dsdb import --upsert` insert new rows and update those whose primary keys exist."""

import contextlib
import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pandas as pd
import pyarrow as pa
import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main
from dsdb.driver.connection import Connection
from tests.differential.small_sizes import small_bulk_limits

_numbers = itertools.count(1)
FIRST = [(1, "one", 10), (2, "two", 20)]


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("upsert")


@pytest.fixture(scope="module")
def connection(directory: Path) -> Iterator[Connection]:
    with dsdb.connect(directory, autocommit=True) as opened:
        yield opened


@pytest.fixture(params=[pytest.param(contextlib.nullcontext, marks=pytest.mark.long), small_bulk_limits], ids=["by rows", "by blocks"])
def name(connection: Connection, request: pytest.FixtureRequest) -> Iterator[str]:
    name = f"t{next(_numbers)}"
    connection.execute(f'CREATE TABLE {name} (id int PRIMARY KEY, "A word" text NOT NULL UNIQUE, n int DEFAULT 7 CHECK (n > 0))')
    connection.execute(f"INSERT INTO {name} VALUES (1, 'one', 10), (2, 'two', 20)")
    with request.param():
        yield name


def rows(connection: Connection, name: str) -> list[tuple[Any, ...]]:
    return connection.execute(f"SELECT * FROM {name} ORDER BY 1").fetchall()


def test_the_given_columns_are_set(connection: Connection, name: str) -> None:
    upsert = connection.cursor().adbc_ingest
    assert upsert(name, pd.DataFrame({"A word": ["three", "zwei"], "id": [3, 2]}), "upsert") == 2
    assert rows(connection, name) == [(1, "one", 10), (2, "zwei", 20), (3, "three", 7)]
    # Only new rows need the column that is NOT NULL.
    assert upsert(name, pa.table({"id": [1, 3], "n": [None, 30]}), "upsert") == 2
    assert upsert(name, pa.table({"id": [1, 3]}), "upsert") == 0
    assert upsert(name, pa.table({"id": [1], "n": [1]}).slice(0, 0), "upsert") == 0
    assert rows(connection, name) == [(1, "one", None), (2, "zwei", 20), (3, "three", 30)]


def test_bad_data_changes_nothing(connection: Connection, name: str) -> None:
    for data, sqlstate, text in (
        ({"id": [1, 2, 1], "n": [1, 2, 3]}, "21000", r"several rows of the data have the primary key \(id\)=\(1\)"),
        ({"id": [5, 5], "A word": ["a", "b"]}, "21000", r"primary key \(id\)=\(5\)"),
        ({"n": [1, 2]}, "42P10", 'the data lacks column "id" of the primary key'),
        ({"id": [1, 2], "other": [1, 2]}, "42703", '"other"'),
        ({"id": [1, 9], "n": [1, 2]}, "23502", '"A word"'),
        ({"id": [1, None], "A word": ["a", "b"]}, "23502", '"id"'),
        ({"id": [1, 2], "n": [1, 0]}, "23514", "check"),
        ({"id": [1, 2], "n": [1, 1.5]}, "22003", "1.5"),
        ({"id": [3, 4], "A word": ["a", "one"]}, "23505", "unique"),
    ):
        with pytest.raises(dsdb.DatabaseError, match=text) as raised:
            connection.cursor().adbc_ingest(name, pa.table(data), "upsert")
        assert raised.value.sqlstate == sqlstate
    assert rows(connection, name) == FIRST


@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_each_isolation_level_can_upsert(connection: Connection, name: str, directory: Path, level: str) -> None:
    with dsdb.connect(directory, autocommit=True) as other:
        other.execute(f"SET isolation_mode = postgres; SET default_transaction_isolation = '{level}'")
        upsert = other.cursor().adbc_ingest
        assert upsert(name, pa.table({"id": [2, 3], "A word": ["b", "c"]}), "upsert") == 2
        with other.transaction():
            other.execute(f"SELECT n FROM {name} WHERE id = 3").fetchall()
            connection.execute(f"UPDATE {name} SET n = 11 WHERE id = 1")
            upsert(name, pa.table({"id": [3], "n": [30]}), "upsert")
            assert rows(other, name)[0] == (1, "one", 10 if level == "repeatable read" else 11)
    assert rows(connection, name) == [(1, "one", 11), (2, "b", 20), (3, "c", 30)]


def test_uuids_return_from_polars(connection: Connection) -> None:
    connection.execute("CREATE TABLE tokens (id uuid PRIMARY KEY, others uuid[])")
    connection.execute("INSERT INTO tokens VALUES (gen_random_uuid(), ARRAY[gen_random_uuid(), NULL]), (gen_random_uuid(), NULL)")
    before, frame = rows(connection, "tokens"), connection.execute("TABLE tokens").fetch_polars()
    connection.execute("UPDATE tokens SET others = '{}'")
    assert connection.cursor().adbc_ingest("tokens", frame, "upsert") == 2
    for data in ({"id": [b"abc"]}, {"id": [bytes(16)], "others": [[b"abc"]]}):
        with pytest.raises(dsdb.DataError, match="16 bytes, not 3"):
            connection.cursor().adbc_ingest("tokens", pa.table(data), "append")
    assert rows(connection, "tokens") == before


def test_a_table_needs_a_primary_key(connection: Connection) -> None:
    connection.execute("CREATE TABLE keyless (id int UNIQUE)")
    with pytest.raises(dsdb.ProgrammingError, match="it has no primary key"):
        connection.cursor().adbc_ingest("keyless", pa.table({"id": [1]}), "upsert")


@pytest.mark.long
def test_an_upsert_belongs_to_the_open_transaction(connection: Connection, name: str) -> None:
    with contextlib.suppress(ZeroDivisionError), connection.transaction():
        connection.cursor().adbc_ingest(name, pa.table({"id": [2, 3], "A word": ["b", "c"]}), "upsert")
        with pytest.raises(dsdb.IntegrityError):
            connection.cursor().adbc_ingest(name, pa.table({"id": [1, 4], "A word": ["a", "c"]}), "upsert")
        assert rows(connection, name) == [(1, "one", 10), (2, "b", 20), (3, "c", 7)]
        raise ZeroDivisionError
    assert rows(connection, name) == FIRST


@pytest.mark.long
def test_triggers_and_rights_hold(connection: Connection, name: str) -> None:
    connection.execute(f"""
        CREATE FUNCTION {name}_doubled() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.n = old.n * 2; RETURN new; END';
        CREATE TRIGGER doubles BEFORE UPDATE ON {name} FOR EACH ROW EXECUTE FUNCTION {name}_doubled();
        CREATE ROLE {name}_user; GRANT SELECT, INSERT ON {name} TO {name}_user; SET ROLE {name}_user""")
    data = pa.table({"id": [2, 3], "A word": ["b", "c"]})
    with pytest.raises(dsdb.DatabaseError, match="permission denied"):
        connection.cursor().adbc_ingest(name, data, "upsert")
    connection.execute("RESET ROLE")
    connection.cursor().adbc_ingest(name, data, "upsert")
    assert rows(connection, name) == [(1, "one", 10), (2, "b", 40), (3, "c", 7)]


def test_files_are_upserted(connection: Connection, name: str, directory: Path, tmp_path: Path) -> None:
    file = tmp_path / "a.csv"
    file.write_text("id,A word\n2,b\n3,c\n")
    result = CliRunner().invoke(main, ["import", name, str(file), "--upsert", "--url", str(directory)])
    assert (result.exit_code, result.stdout) == (0, f"{name}: 2 rows imported\n"), result.output
    file.write_text("1,11\n3,33\n")
    assert connection.execute(f"COPY {name} (id, n) FROM '{file}' (UPSERT)").rowcount == 2
    assert rows(connection, name) == [(1, "one", 11), (2, "b", 20), (3, "c", 33)]
    assert CliRunner().invoke(main, ["import", name, str(file), "--upsert", "--create"]).exit_code == 2
    with pytest.raises(dsdb.NotSupportedError, match="not resumable"):
        connection.execute(f"IMPORT INTO {name} FROM '{file}' (UPSERT)")
