"""The features of PostgreSQL 16 to 18 with parameters, in COPY, and in dumps and backups."""

from decimal import Decimal
from functools import partial
from itertools import chain
from pathlib import Path

import psycopg
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from tests.clients.connected_clients import clients, copies, port
from tests.node.copy_option_cases import CASES, outcome

__all__ = ["clients", "port"]
pytestmark = pytest.mark.long

SCHEMA = """
    CREATE TYPE mood AS ENUM ('calm');
    CREATE TABLE t (
        id uuid PRIMARY KEY DEFAULT uuidv7(), author text DEFAULT system_user, s text CHECK (s IS JSON OBJECT WITH UNIQUE KEYS),
        n int GENERATED ALWAYS AS (JSON_VALUE(s, '$.n' RETURNING int DEFAULT -1 ON EMPTY)) STORED
    );
    CREATE INDEX ON t (JSON_QUERY(s, '$.l' WITH CONDITIONAL WRAPPER)) WHERE JSON_EXISTS(s, '$.l');
    CREATE VIEW v AS SELECT JSON_OBJECTAGG(j.x : JSON_ARRAY(t.n, j.m) RETURNING jsonb)::text AS o FROM t,
        JSON_TABLE(s, '$' PASSING 2 AS k COLUMNS (m mood DEFAULT 'calm' ON EMPTY, NESTED '$.l[*]' COLUMNS (x int PATH '$ * $k'))) j;
    INSERT INTO t (s) VALUES ('{"n": 5, "l": [1, 2]}')
"""


def test_the_options_of_copy(clients: tuple[Connection, psycopg.Connection]) -> None:
    for client in clients:
        assert [outcome(client, statement, data) for statement, data, _ in CASES] == [wanted for _, _, wanted in CASES]


def test_parameters_literals_and_copies(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:
    own, other = clients
    own.execute(SCHEMA)
    query = "SELECT JSON_VALUE(?, ? PASSING ? AS x RETURNING int DEFAULT ? ON EMPTY), JSON_OBJECT(?: ?), ? IS JSON, pg_input_is_valid(?, ?)"
    for path, found in (("$.a + $x", 3), ("$.b", 9)):
        values, wanted = ('{"a": 1}', path, 2, 9, "k", 4, "[", "1", "date"), [(found, {"k": 4}, False, False)]
        assert own.execute(query, values).fetchall() == other.execute(query.replace("?", "%s"), values).fetchall() == wanted
    # Texts that differ only in their literals share a plan, unless these are paths or names of types.
    for number, (key, type_) in enumerate([("a", "int"), ("b", "int"), ("a", "date"), ("b", "int"), ("a", "int")]):
        document = f"""'{{"a": 1, "b": {number}}}'"""
        text = (
            f"SELECT x, JSON_VALUE({document}, '$.{key}' RETURNING int), JSON_VALUE('1', '$.c' DEFAULT 'd{number}' ON EMPTY), "
            f"pg_input_is_valid('{number}', '{type_}') FROM JSON_TABLE({document}, '$' COLUMNS (x int PATH '$.{key}'))"
        )
        assert other.execute(text).fetchall() == [(*[number if key == "b" else 1] * 2, f"d{number}", type_ == "int")]
    for copied in copies(own, tmp_path):
        assert copied.execute("SELECT o FROM v").fetchall() == [('{"2": [5, "calm"], "4": [5, "calm"]}',)]
        changed = copied.execute("UPDATE t SET s = ? RETURNING old.n, new.n, uuid_extract_version(id), author", ("{}",))
        assert changed.fetchall() == [(5, -1, 7, None)]


def test_xmin_is_a_token_of_32_bits_in_binary(clients: tuple[Connection, psycopg.Connection]) -> None:
    """These are the statements and types of Entity Framework."""
    link = clients[1].pgconn
    clients[1].execute("CREATE TABLE blogs (id int PRIMARY KEY); INSERT INTO blogs VALUES (1)")
    assert isinstance(clients[1].execute("SELECT xmin FROM blogs").fetchall()[0][0], int), "as in version 0.4"
    clients[1].execute("SET xmin_type = xid")
    read = partial(link.exec_params, b"SELECT xmin FROM blogs", [], result_format=1)
    for _ in range(2):
        token = read().get_value(0, 0)
        update = b"UPDATE blogs SET id = 1 WHERE id = 1 AND xmin = $1 RETURNING xmin"
        first, second = [link.exec_params(update, [token], [28], [1], 1) for _ in range(2)]
        assert (len(token), first.ftype(0), first.ntuples, second.ntuples) == (4, 28, 1, 0)
        assert token != first.get_value(0, 0) == read().get_value(0, 0)


def test_changed_columns_in_blocks_the_past_and_copies(clients: tuple[Connection, psycopg.Connection], tmp_path: Path) -> None:
    own, other = clients
    own.execute("""
        CREATE TABLE t (id int PRIMARY KEY, a numeric(8,2), b numeric(8,2), c numeric(8,2), w numeric(50,2),
            v int NOT NULL GENERATED ALWAYS AS (-id));
        INSERT INTO t SELECT n, n, n, n FROM generate_series(1, 20000) n; ANALYZE t;
        CREATE TYPE pair AS (a int, b int); CREATE TABLE pairs (p pair PRIMARY KEY); INSERT INTO pairs SELECT (0, id)::pair FROM t LIMIT 300
    """)
    own.execute(f"BACKUP INTO '{tmp_path}/chain'")
    [(then,)] = own.execute("SELECT system_timestamp()").fetchall()
    other.execute("UPDATE t SET a = %s::numeric(8,2) WHERE id = 1 RETURNING xmin", [Decimal("NaN")], prepare=True)
    with other.cursor().copy("COPY t (id, b, w) FROM STDIN") as copy:
        copy.write_row((0, "NaN", "NaN"))
    own.cursor().adbc_ingest("t", pa.table({"id": [-1], "c": [float("nan")]}), "append")
    other.execute("ALTER TYPE pair DROP ATTRIBUTE a")
    assert own.execute(f"SELECT sum(a), min(v) FROM t AS OF SYSTEM TIME '{then}'").fetchall() == [(200_010_000, -20_000)]
    assert own.execute("SELECT v FROM changes(t, ?) ORDER BY id", [then]).fetchall() == [(1,), (0,), (-1,)]
    assert own.execute("SELECT a FROM t WHERE id IN (1, 2) ORDER BY id").fetch_arrow_table()["a"].to_pylist() == ["NaN", "2.00"]
    with pytest.raises(dsdb.DataError, match="has a NaN"):
        own.execute("SELECT w FROM t WHERE id = 0").fetch_arrow_table()
    own.execute(f"BACKUP INTO '{tmp_path}/chain' INCREMENTAL; RESTORE FROM '{tmp_path}/chain' INTO chained")
    chained = own.clone("chained")
    for each in chain([other, chained], copies(own, tmp_path)):
        query = "SELECT concat_ws(' ', sum(a), sum(a) FILTER (WHERE id > 1), max(b), min(b), sum(c), max(w), min(v)) FROM t"
        assert each.execute(query).fetchall() == [("NaN 200009999.00 NaN 1.00 NaN NaN -20000",)]
        assert each.execute("SELECT count(*) FROM t WHERE a > 19998.5").fetchall() == [(3,)]
        assert each.execute("SELECT count((p).b) FROM pairs").fetchall() == [(300,)]
    chained.close()
