"""The description of a result names the column of a table or view that each of its columns passes on.

Generators of typed queries look up NOT NULL by it.  PostgreSQL 15 gives the same answers: DSDB_POSTGRES=1 checks that.
"""

import os
from typing import Any

import psycopg
import pytest

from tests.clients.connected_clients import port
from tests.differential.postgres import run_postgres

__all__ = ["port"]

SCHEMA = """
    CREATE TABLE t (id int PRIMARY KEY, a text, n numeric);
    CREATE TABLE u (id int, b varchar(3));
    CREATE VIEW v AS SELECT a, id, id + 1 AS next FROM t;
    CREATE FUNCTION f() RETURNS SETOF t LANGUAGE sql STABLE AS 'SELECT * FROM t'
"""
ORIGINS = {
    "SELECT *, a AS again, id + 1 FROM t": "t.id t.a t.n t.a -",
    "SELECT id, u.b, t.a FROM t LEFT JOIN u USING (id)": "t.id u.b t.a",
    "SELECT id FROM t FULL JOIN u USING (id)": "-",
    "SELECT b, count(*) FROM u GROUP BY b ORDER BY 2 LIMIT 1": "u.b -",
    "SELECT DISTINCT n FROM t": "t.n",
    "SELECT a, rank() OVER (ORDER BY id), generate_series(1, 2) FROM t": "t.a - -",
    "SELECT b::text, (SELECT a FROM t) FROM u": "- -",
    "SELECT y, x FROM (SELECT id, a FROM t) s (x, y)": "t.a t.id",
    "WITH w AS (SELECT b FROM u) SELECT * FROM w": "u.b",
    "SELECT * FROM v": "v.a v.id v.next",
    "SELECT * FROM f()": "- - -",
    "SELECT relname FROM pg_class LIMIT 1": "pg_class.relname",
    "SELECT id FROM t UNION ALL SELECT id FROM u": "-",
    "SELECT n FROM t EXCEPT SELECT 1.0": "-",
    "WITH RECURSIVE r AS (SELECT id FROM t UNION SELECT id FROM r) SELECT * FROM r": "-",
    "INSERT INTO t VALUES (1) RETURNING a, id, -id": "t.a t.id -",
    "UPDATE t SET a = b FROM u RETURNING b, t.*": "u.b t.id t.a t.n",
    "WITH gone AS (DELETE FROM u RETURNING b) SELECT * FROM gone": "u.b",
    "DELETE FROM v RETURNING id, next": "v.id v.next",
}


def origins(connection: psycopg.Connection[Any], statement: str) -> str:
    result = connection.execute(statement).pgresult
    query = "SELECT relname || '.' || attname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE attrelid = %s AND attnum = %s"
    found = [connection.execute(query, (result.ftable(at), result.ftablecol(at))).fetchone() for at in range(result.nfields)]
    return " ".join(["-" if row is None else row[0] for row in found])


def check(target: str) -> None:
    with psycopg.connect(target, autocommit=True) as connection:
        connection.execute(SCHEMA)
        assert {statement: origins(connection, statement) for statement in ORIGINS} == ORIGINS


def test_columns_keep_their_origins_through_queries_and_writes(port: int) -> None:
    check(f"host=127.0.0.1 port={port} user=root dbname=defaultdb")


@pytest.mark.skipif(not os.environ.get("DSDB_POSTGRES"), reason="checks the expected answers, not dsdb")
def test_postgres_gives_these_origins() -> None:
    with run_postgres() as target:
        check(target)
