"""Triggers fire on every way by which a client writes rows, and deferrable keys hold on each."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import dsdb
from dsdb.driver import resumable_import
from dsdb.driver.connection import Connection

COUNT = 2_100
"""More rows than are written one by one without triggers."""
SCHEMA = """
CREATE TABLE t (id INT PRIMARY KEY, n INT UNIQUE DEFERRABLE, word TEXT NOT NULL UNIQUE, size INT GENERATED ALWAYS AS (length(word)) STORED);
CREATE TABLE log (rows BIGINT);
CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  NEW.word := 'w' || NEW.id; RETURN CASE WHEN NEW.id > 0 THEN NEW END;
END $$;
CREATE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO log SELECT count(size) FROM added; RETURN NULL;
END $$;
CREATE TRIGGER fill BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fill();
CREATE TRIGGER count_rows AFTER INSERT ON t REFERENCING NEW TABLE added EXECUTE FUNCTION count_rows();
CREATE TABLE plain (id INT PRIMARY KEY, n INT UNIQUE DEFERRABLE);
"""


def copy_file(connection: Connection, table: str, rows: pa.Table, folder: Path, options: str = "") -> None:
    for part in range(2):
        pq.write_table(rows.slice(part * COUNT // 2, COUNT // 2), folder / f"part-{part}.parquet")
    connection.cursor().copy(f"COPY {table} (id, n) FROM '{folder}/part-*.parquet' {options}")


def pairs(rows: pa.Table) -> list[tuple[int, int]]:
    return list(zip(rows["id"].to_pylist(), rows["n"].to_pylist()))


WAYS: dict[str, Callable[[Connection, str, pa.Table, Path], object]] = {
    "frame": lambda connection, table, rows, _: connection.execute(f"INSERT INTO {table} (id, n) SELECT * FROM ?", [rows]),
    "values": lambda connection, table, rows, _: connection.execute(f"INSERT INTO {table} (id, n) VALUES {str(pairs(rows))[1:-1]}"),
    "executemany": lambda connection, table, rows, _: connection.cursor().executemany(
        f"INSERT INTO {table} (id, n) VALUES (?, ?)", pairs(rows)
    ),
    "copy": copy_file,
    "import": lambda connection, table, rows, folder: copy_file(connection, table, rows, folder, "(RESUMABLE)"),
}


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(SCHEMA)
        yield opened


@pytest.mark.parametrize("way", ["copy", *(pytest.param(way, marks=pytest.mark.long) for way in WAYS if way != "copy")])
def test_many_rows_pass_triggers_and_deferrable_keys(
    connection: Connection, way: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resumable_import, "PART_BYTES", 5_000)
    connection.execute("TRUNCATE t, log, plain")
    numbers = pa.array(range(COUNT), pa.int32())
    WAYS[way](connection, "t", pa.table({"id": numbers, "n": numbers}), tmp_path)
    assert connection.execute("SELECT count(*), (SELECT sum(rows) FROM log) FROM t").fetchall() == [(COUNT - 1, COUNT - 1)]
    assert connection.execute("SELECT id, size FROM t WHERE word = 'w77'").fetchall() == [(77, 3)]
    with pytest.raises(dsdb.IntegrityError, match="plain_n_key"):
        WAYS[way](connection, "plain", pa.table({"id": numbers, "n": pa.array([*range(COUNT - 1), 5], pa.int32())}), tmp_path)


def test_executemany_fires_for_each_run_and_stops_at_an_error(connection: Connection) -> None:
    connection.execute("""
        CREATE TABLE counted (id INT PRIMARY KEY, n INT, changes INT DEFAULT 0); INSERT INTO counted VALUES (1, 0), (2, 0);
        CREATE FUNCTION up() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
          ASSERT NEW.n > 0; NEW.changes := OLD.changes + 1; RETURN NEW;
        END $$;
        CREATE TRIGGER up BEFORE UPDATE ON counted FOR EACH ROW EXECUTE FUNCTION up()""")
    with pytest.raises(dsdb.Error, match="assertion failed"):
        connection.cursor().executemany("UPDATE counted SET n = ? WHERE id = ?", [(5, 1), (6, 1), (7, 2), (0, 2), (8, 2)])
    assert connection.execute("SELECT * FROM counted ORDER BY id").fetchall() == [(1, 6, 2), (2, 7, 1)]


def test_a_deferred_trigger_runs_before_the_rest_of_the_commit(connection: Connection) -> None:
    connection.execute("""
        CREATE TABLE late (); CREATE FUNCTION listen() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN LISTEN late; RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER listen AFTER INSERT ON late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION listen();
        BEGIN; INSERT INTO late DEFAULT VALUES; COMMIT""")
    assert connection.execute("SELECT pg_listening_channels()").fetchall() == [("late",)]


@pytest.mark.long
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_concurrent_writers_leave_a_deferrable_key_unique(connection: Connection, level: str) -> None:
    connection.execute("TRUNCATE plain")

    def write(number: int) -> int:
        commits = 0
        with connection.clone() as own:
            own.autocommit = True
            own.execute("SET isolation_mode = postgres")
            for value in range(30):
                try:
                    own.execute(f"BEGIN ISOLATION LEVEL {level}; SET CONSTRAINTS ALL DEFERRED")
                    own.execute("INSERT INTO plain VALUES (?, ?)", [100 * number + value, value])
                    own.execute("COMMIT")
                    commits += 1
                except dsdb.IntegrityError, dsdb.OperationalError:
                    own.execute("ROLLBACK")
        return commits

    with ThreadPoolExecutor(4) as threads:
        assert sum(threads.map(write, range(4))) == 30
    assert connection.execute("SELECT count(*), count(DISTINCT n) FROM plain").fetchall() == [(30, 30)]


@pytest.mark.parametrize("before", ["", "SELECT 1;\n", "SELECT /* a comment */ 1; -- and another\n"])
def test_a_syntax_error_in_a_body_has_its_position_in_the_client_s_text(before: str) -> None:
    text = f"{before}CREATE FUNCTION f() /* new */ RETURNS trigger LANGUAGE plpgsql AS $$BEGIN\nUPDATE t SET on = false; END$$"
    with dsdb.connect(autocommit=True) as connection, pytest.raises(dsdb.ProgrammingError) as raised:
        connection.execute(text)
    assert raised.value.position == text.index("on = false") + 1
