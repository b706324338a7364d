"""A query that is split at its functions in Python gives them larger batches, of the same rows, and has the same result."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.duckdb.runtime import query_runner

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, n int, s text, b bool, u uuid, at timestamptz, d numeric(8, 2), a int[], i interval);
INSERT INTO t SELECT g, nullif(g % 7, 6), 's' || g % 5, g % 2 = 0, md5(g::text)::uuid, to_timestamp(g), g / 8.0, ARRAY[g, NULL],
    g * interval '1 hour' FROM generate_series(1, 40) g;
CREATE TABLE wide AS SELECT g FROM generate_series(1, 20000) g;
CREATE FUNCTION inverse(n int) RETURNS int LANGUAGE plpyarrow IMMUTABLE STRICT AS 'return [60 // each for each in n.to_pylist()]';
CREATE FUNCTION batch(n int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'return [len(n)] * len(n)';
CREATE VIEW v AS SELECT id, n, inverse(n) AS r FROM t;
SET executor = engine
"""
TYPES = {"s": "text", "b": "bool", "u": "uuid", "at": "timestamptz", "d": "numeric", "a": "int[]", "i": "interval"}
# `inverse` fails for 0, so each of these fails if a step gives it a row that the query leaves out.
QUERIES = (
    "SELECT id, inverse(n), s, b, u, at, d, a FROM t WHERE n > 0",
    "SELECT i, inverse(n) FROM t WHERE n > 0",
    "SELECT inverse(n) FROM t WHERE n + id < 0",
    "SELECT inverse(inverse(n)) * 1.5::float8, inverse(n + 1), inverse(n) FROM t WHERE n > 0",
    "SELECT s, sum(inverse(n)), count(DISTINCT inverse(id)) FROM t WHERE n > 0 GROUP BY s HAVING max(inverse(n)) > 20",
    "SELECT inverse(n), inverse(count(*)::int) FROM t GROUP BY n HAVING min(n) > 0",
    "SELECT inverse(id), count(*) FROM t GROUP BY 1",
    "SELECT CASE WHEN n > 0 THEN inverse(n) END, coalesce(n, inverse(n)), inverse(id) FROM t",
    "SELECT id FROM t WHERE n > 0 AND inverse(n) > 15 AND inverse(inverse(n) - 15) > 1",
    "SELECT id FROM t WHERE inverse(n) > 15 AND n > 0",
    "SELECT r FROM v WHERE n > 0",
    "SELECT count(id) FROM v",
    "SELECT id, inverse(id), sum(inverse(id)) OVER (ORDER BY id) FROM t ORDER BY 2, 1 LIMIT 5",
    "SELECT inverse(id), (SELECT max(o.id) FROM t o WHERE o.n = t.n) FROM t WHERE id IN (SELECT n FROM t)",
    "SELECT inverse(x.n) FROM t x JOIN t y ON x.n = y.id",
    f"SELECT {', '.join(f'same({column})' for column in TYPES)} FROM t",
)


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(SCHEMA)
        for type_ in TYPES.values():
            opened.execute(f"CREATE FUNCTION same(x {type_}) RETURNS {type_} LANGUAGE plpyarrow IMMUTABLE AS 'return x'")
        yield opened


@pytest.mark.parametrize("query", QUERIES)
def test_steps_change_no_result(connection: Connection, query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = sorted(map(repr, connection.execute(query).fetchall()))
    monkeypatch.setattr(query_runner, "STEPS_ROWS_MIN", 0)
    assert sorted(map(repr, connection.execute(query).fetchall())) == whole


def test_steps_give_larger_batches_and_keep_errors(connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(query_runner, "STEPS_ROWS_MIN", 0)
    monkeypatch.setattr(query_runner, "PARALLEL_ROWS_MIN", 0)
    monkeypatch.setattr("dsdb.sql.duckdb.runtime.python_vectors.CALL_S", 3600)
    assert connection.execute("SELECT max(batch(g)) > 2048, sum(inverse(g)) FROM wide").fetchall() == [(True, 261)]
    assert connection.execute("SELECT count(*) > 0 FROM wide WHERE g > 1 AND batch(g) > 2048").fetchall() == [(True,)]
    with pytest.raises(dsdb.DatabaseError, match="ZeroDivisionError"):
        connection.execute("SELECT sum(inverse(g - 15000)) FROM wide").fetchall()
