"""First steps of new users: hosts without a scheme, parameter styles of other drivers, cursors as iterators, data frames and forks."""

import datetime
import os
import uuid
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy
import pandas
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.parameters.bulk_rows import insert_select, table_of
from dsdb.driver.statement_text import insert_text
from dsdb.driver.target import parse_target
from dsdb.sql.ports.transaction_status import TransactionStatus


@pytest.fixture(scope="module")
def shared() -> Iterator[Connection]:
    with dsdb.connect() as opened:
        yield opened


@pytest.fixture
def connection(shared: Connection) -> Iterator[Connection]:
    yield shared
    shared.rollback()


@pytest.mark.parametrize(
    ("typed", "hosts", "database"),
    [
        ("localhost:7432", [("localhost", 7432)], "defaultdb"),
        ("127.0.0.1", [("127.0.0.1", 7432)], "defaultdb"),
        ("[::1]:7433/shop", [("::1", 7433)], "shop"),
        ("ada@db1/shop?autocommit=true", [("db1", 7432)], "shop"),
        ("db1:7432,db2", [("db1", 7432), ("db2", 7432)], "defaultdb"),
    ],
)
def test_a_host_needs_no_scheme(typed: str, hosts: list[tuple[str, int]], database: str) -> None:
    found = parse_target(typed)
    assert (list(found.hosts), found.database) == (hosts, database)


@pytest.mark.parametrize("path", ["my-data", "data/x", "./localhost", "/tmp/a:1", "C:\\data", "sales.db"])
def test_paths_are_not_taken_for_hosts(path: str) -> None:
    assert parse_target(path).directory == path


def test_an_existing_directory_is_opened_even_if_its_name_looks_like_a_host(tmp_path: object, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(str(tmp_path))
    os.mkdir("localhost")
    assert parse_target("localhost").directory == "localhost"


@pytest.mark.parametrize("written", ["%s", "%(id)s", ":id"])
def test_parameter_styles_of_other_drivers_are_explained(connection: Connection, written: str) -> None:
    with pytest.raises(dsdb.ProgrammingError) as caught:
        connection.execute(f"SELECT 1 WHERE 1 = {written}", [1])
    assert caught.value.hint is not None
    assert caught.value.hint.startswith(f"Write ? for a parameter, or $1, $2, …, instead of {written}.")


def test_parameters_may_have_names(connection: Connection) -> None:
    sql = "SELECT :a::int, ':a', $$:a$$, %(b)s || %(b)s, (:a + 1) /* :c */"
    assert connection.execute(sql, {"a": 1, "b": "x"}).fetchone() == (1, ":a", ":a", "xx", 2)
    with pytest.raises(dsdb.ProgrammingError, match="'a' has no value"):
        connection.execute("SELECT :a", {"b": 1})
    with pytest.raises(dsdb.ProgrammingError, match="no named parameters"):
        connection.execute("SELECT ?", {"a": 1})


def test_executemany_stores_many_rows_as_single_inserts_do(connection: Connection) -> None:
    """Rows above 1,000 travel as a table, whose texts become other types by a cast."""
    connection.execute("CREATE TABLE many (id INT PRIMARY KEY, day DATE, code VARCHAR(3), share FLOAT, n NUMERIC(6,1))")
    rows = [{"id": number, "day": "2024-02-29", "code": None if number % 2 else "abc", "share": 1, "n": 0.25} for number in range(1_000)]
    cursor = connection.cursor().executemany("INSERT INTO many (id, day, code, share, n) VALUES (:id, :day, :code, :share, :n)", rows)
    assert cursor.rowcount == 1_000
    found = connection.execute("SELECT day, code, share, n, count(*) FROM many GROUP BY 1, 2, 3, 4 ORDER BY code").fetchall()
    day, n = datetime.date(2024, 2, 29), Decimal("0.3")
    assert found == [(day, "abc", 1.0, n, 500), (day, None, 1.0, n, 500)]
    with pytest.raises(dsdb.DataError, match="too long"):
        cursor.executemany("INSERT INTO many (id, code) VALUES (?, ?)", [(number, "abcd") for number in range(2_000, 3_000)])


def test_executemany_stores_each_type_as_single_inserts_do(connection: Connection) -> None:
    berlin = ZoneInfo("Europe/Berlin")
    autumn = datetime.datetime(2025, 10, 26, 2, 30, fold=1, tzinfo=berlin)
    values = {
        "uuid": uuid.UUID(int=7),
        "interval": datetime.timedelta(hours=-30),
        "jsonb": {"b": [1, None], "a": "é"},
        "json": '{"b": 1, "a": 2}',
        "float[]": [0.1, None, 2.0],
        "int[]": (1, 2),
        "date[]": ["2024-02-29"],
        "varchar(2)[]": ["ab", None],
        "timestamptz": pandas.Timestamp(autumn),
        "timestamp": datetime.datetime(2025, 1, 1, 0, 0, 0, 1),
        "time": datetime.time(1, 2, 3, 4),
        "smallint": numpy.int64(5),
        "real": numpy.float64(0.1),
        "numeric": Decimal("1E+3"),
        "bytea": b"\0",
        "text": uuid.UUID(int=7),
    }
    names = [f"c{at}" for at in range(len(values))]
    connection.execute(f"CREATE TABLE each_type (id INT PRIMARY KEY, {', '.join(map(' '.join, zip(names, values)))})")
    marks = f"(?{', ?' * (len(values) - 1)}, ?::text)"
    sql = f"INSERT INTO each_type VALUES {marks}"
    rows = [[number, *values.values()] for number in range(1_000)]
    cursor, insert, table = connection.cursor(), insert_text(sql), table_of(rows)
    assert insert is not None
    assert table is not None, "one column that cannot be part of a table would hide the others"
    assert insert_select(insert, table, cursor.types_of(insert.columns_query)) is not None
    cursor.executemany(sql, rows)
    connection.execute(sql, [1_000, *values.values()])
    many = [value for row in rows[:100] for value in (1_001 + row[0], *row[1:])]
    assert cursor.execute(f"INSERT INTO each_type VALUES {', '.join([marks] * 100)}", many).rowcount == 100
    texts = ", ".join(f"{name}::text" for name in names)
    assert len(connection.execute(f"SELECT DISTINCT {texts} FROM each_type").fetchall()) == 1


def test_executemany_needs_no_right_to_read(connection: Connection) -> None:
    connection.execute("CREATE TABLE mailbox (id INT); CREATE ROLE sender; GRANT INSERT ON mailbox TO sender")
    connection.commit()
    connection.execute("SET ROLE sender")
    assert connection.cursor().executemany("INSERT INTO mailbox VALUES (?)", [(1,)] * 1_000).rowcount == 1_000
    connection.execute("RESET ROLE")


def test_executemany_changes_rows_as_single_statements_do(connection: Connection) -> None:
    connection.execute(
        "CREATE TABLE owners (id INT PRIMARY KEY, n INT); CREATE TABLE owned (id INT PRIMARY KEY, owner INT REFERENCES owners)"
    )
    cursor = connection.cursor()
    cursor.executemany("INSERT INTO owners VALUES (?, ?)", [(number, 1) for number in range(50)])
    cursor.execute("INSERT INTO owned VALUES (1, 7), (2, 8)")
    connection.commit()
    changes = [(number, number % 7) for number in range(300)] + [(1, 99)]
    assert cursor.executemany("UPDATE owners SET n = (n * 3 + ?) % 1000 WHERE id = ?", changes).rowcount == 300
    upserts = [(40 + number % 20, number) for number in range(100)]
    upsert = "INSERT INTO owners VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET n = (owners.n * 2 + excluded.n) % 1000"
    assert cursor.executemany(upsert, upserts).rowcount == 100
    wanted = dict.fromkeys(range(50), 1)
    for add, number in changes[:-1]:
        wanted[number] = (wanted[number] * 3 + add) % 1000
    for number, n in upserts:
        wanted[number] = (wanted[number] * 2 + n) % 1000 if number in wanted else n
    assert dict(cursor.execute("SELECT id, n FROM owners").fetchall()) == wanted
    connection.commit()
    assert cursor.executemany("DELETE FROM owners WHERE id = ?", [(number,) for number in range(20, 80)]).rowcount == 40
    with pytest.raises(dsdb.IntegrityError, match="owned"):
        cursor.executemany("DELETE FROM owners WHERE id = ?", [(5,), (7,), (6,)])
    connection.rollback()
    with pytest.raises(dsdb.DataError, match="division by zero"), connection.transaction():
        cursor.executemany("UPDATE owners SET n = 1 / (id - ?) WHERE id = ?", [(1, 2), (2, 3), (3, 3), (1, 4)])
    with pytest.raises(dsdb.DataError, match='"x"'), connection.transaction():
        cursor.executemany("UPDATE owners SET n = ? WHERE id = ?", [("1", 2), ("x", 3)])
    assert dict(cursor.execute("SELECT id, n FROM owners").fetchall()) == wanted


def test_messages_about_files_say_what_to_change(connection: Connection, tmp_path: Path) -> None:
    (tmp_path / "t.csv").write_text("id,name\n1,Ada\n")
    connection.execute("CREATE TABLE listed (id INT, name TEXT)")
    connection.commit()
    with pytest.raises(dsdb.DataError, match="add HEADER"):
        connection.execute(f"COPY listed FROM '{tmp_path}/t.csv' (FORMAT csv)")
    connection.rollback()
    with pytest.raises(dsdb.OperationalError, match="no folder"):
        connection.execute(f"COPY listed TO '{tmp_path}/none/t.csv'")


def test_a_cursor_is_an_iterator_and_may_be_closed_twice(connection: Connection) -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1 UNION ALL SELECT 2")
        assert next(cursor) == (1,)
        assert list(cursor) == [(2,)]
        with pytest.raises(StopIteration):
            next(cursor)
        cursor.close()


def test_abandoning_a_large_result_does_not_fail_the_transaction(connection: Connection) -> None:
    connection.execute("CREATE TABLE early (id INT PRIMARY KEY)")
    connection.execute("INSERT INTO early VALUES (1)")
    for _ in connection.execute("SELECT g FROM generate_series(1, 300000) s(g)"):
        break
    closed = connection.execute("SELECT g FROM generate_series(1, 300000) s(g)")
    closed.fetchone()
    closed.close()
    assert connection.execute("SELECT count(*) FROM early").fetchone() == (1,)
    assert connection.transaction_status is TransactionStatus.ACTIVE


def test_columns_with_null_keep_their_values_in_data_frames(connection: Connection) -> None:
    key = uuid.UUID(int=7)
    connection.execute("CREATE TABLE framed (n INT PRIMARY KEY, i BIGINT, b BOOL, f FLOAT, d DECIMAL, u UUID, t TEXT)")
    connection.execute("INSERT INTO framed VALUES (1, 9007199254740993, true, 'NaN', 1.50, ?, 'x')", [key])
    connection.execute("INSERT INTO framed (n) VALUES (2)")
    frame = connection.execute("SELECT i, b, f, d, u, t, n AS i FROM framed ORDER BY n").fetch_df()
    assert list(frame.columns) == ["i", "b", "f", "d", "u", "t", "i"]
    assert [str(dtype) for dtype in frame.dtypes[:3]] == ["Int64", "boolean", "Float64"]
    assert frame.iloc[0, 0] == 9007199254740993
    assert list(frame.iloc[0, 3:6]) == [Decimal("1.50"), key, "x"]
    assert frame.iloc[1, :6].isna().all()
    assert frame.iloc[:, 6].dtype == "int32"


def test_a_clone_can_use_another_database_of_an_embedded_node(connection: Connection) -> None:
    connection.execute("CREATE DATABASE IF NOT EXISTS other")
    connection.commit()
    with connection.clone("other") as clone:
        assert clone.execute("SELECT current_database()").fetchone() == ("other",)


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")
def test_a_forked_child_must_connect_anew(connection: Connection) -> None:
    read, write = os.pipe()
    child = os.fork()
    if not child:
        try:
            connection.execute("SELECT 1")
        except dsdb.InterfaceError as error:
            os.write(write, str(error).encode())
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    assert os.read(read, 1000).startswith(b"the connection belongs to the process that opened it")
    assert connection.execute("SELECT 2").fetchone() == (2,)
    os.close(read)
    os.close(write)


def test_the_garbage_collector_may_end_the_last_connection_in_the_thread_of_the_node() -> None:
    left = [dsdb.connect()]
    node = left[0]._node
    assert node is not None
    assert node._token is not None
    node._token.run_sync_soon(left.clear)
    node._thread.join(10)
    assert node.has_ended


def test_pandas_reads_and_writes_through_adbc(connection: Connection) -> None:
    pandas = pytest.importorskip("pandas")
    frame = pandas.DataFrame({"id": [1, 2], "name": ["ada", None]})
    assert frame.to_sql("people", connection.adbc, index=False) == 2
    with pytest.raises(ValueError, match="exists"):
        frame.to_sql("people", connection.adbc, schema="public")
    assert frame.to_sql("people", connection.adbc, index=False, if_exists="append") == 2
    assert pandas.read_sql("SELECT count(*) AS n, max(name) AS name FROM people", connection.adbc).to_dict("records") == [
        {"n": 4, "name": "ada"}
    ]
    connection.execute("DROP TABLE people")
    connection.commit()
