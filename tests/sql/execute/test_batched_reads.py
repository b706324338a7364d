"""Reads that many rows share, or that fetch only keys, give the same rows as DuckDB."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

TABLES = """
    CREATE TABLE parent (id int PRIMARY KEY, kind int);
    CREATE TABLE child (id bigint PRIMARY KEY, parent_id int, size int, note text);
    CREATE INDEX ON child (parent_id, size DESC);
    INSERT INTO parent SELECT n, nullif(n % 40, 5) FROM generate_series(0, 79) n;
    INSERT INTO child SELECT n, CASE WHEN n <= 64 THEN 2 WHEN n < 400 THEN 7 ELSE 10 + n % 25 END, n, 'n' || n
        FROM generate_series(1, 700) n;
    CREATE FUNCTION largest(k int) RETURNS text STABLE STRICT LANGUAGE sql
        AS 'SELECT note FROM child WHERE parent_id = k ORDER BY size DESC';
    ANALYZE
"""
"""Parent 2 has as many children as a first request reads, and parent 7 needs several requests."""
LARGEST = "(SELECT note FROM child WHERE parent_id = kind ORDER BY size DESC LIMIT 1)"
LATERAL = "SELECT p.id, c.* FROM parent p {} JOIN LATERAL (SELECT id, note FROM child WHERE {}) c ON true ORDER BY 1, 2"
QUERIES = [
    *[
        LATERAL.format(kind, rest)
        for kind in ("", "LEFT")
        for rest in (
            "parent_id = p.kind OFFSET 0",
            "parent_id = p.kind",
            "parent_id = p.kind AND size > p.id * 9",
            "parent_id = p.kind AND note LIKE '%3'",
            "parent_id = p.kind ORDER BY size LIMIT 2",
            "parent_id = p.kind AND note LIKE '%3' ORDER BY size DESC LIMIT 2",
            "id > p.kind * 20 ORDER BY id LIMIT 1",
        )
    ],
    "SELECT id, note FROM child ORDER BY id DESC LIMIT 5 OFFSET 450",
    "SELECT id, note FROM child WHERE parent_id = 7 ORDER BY size DESC LIMIT 5 OFFSET 333",
    "SELECT id FROM child ORDER BY id OFFSET 900",
    "SELECT count(*) FROM child WHERE parent_id BETWEEN 2 AND 11",
    "SELECT id FROM parent p WHERE NOT EXISTS (SELECT FROM child WHERE parent_id = p.kind) ORDER BY id",
    "SELECT id FROM child WHERE parent_id = 7 UNION ALL SELECT id FROM parent UNION ALL SELECT size FROM child ORDER BY 1 LIMIT 500",
    "SELECT kind, sum(100 / (id - 3)) FILTER (WHERE id <> 3), count(DISTINCT id / 50) FROM parent GROUP BY ROLLUP (kind) ORDER BY 1, 2",
    "SELECT kind, stddev(id), var_pop(id::numeric(5, 2)), round(variance(id / 3.0::float8)::numeric, 6) FROM parent GROUP BY 1 ORDER BY 1",
    "SELECT percentile_cont(0.25) WITHIN GROUP (ORDER BY kind DESC), percentile_disc(0.5) WITHIN GROUP (ORDER BY kind) FROM parent",
    "SELECT percentile_cont(NULL::float8) WITHIN GROUP (ORDER BY id), percentile_disc(nullif(1, 1)) WITHIN GROUP (ORDER BY id) FROM parent",
    "SELECT p.id, c.id FROM parent p FULL JOIN child c ON c.parent_id = p.kind AND c.size <> 9 ORDER BY 1, 2",
    "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT c.size + 1 FROM r JOIN child c ON c.id = n WHERE n < 30) "
    "SELECT id, EXISTS (SELECT FROM r WHERE n = kind) FROM parent ORDER BY id",
]


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(TABLES)
        yield opened


def _rows(connection: Connection, executor: str, query: str) -> list:
    connection.execute(f"SET executor = {executor}")
    return connection.execute(query).fetchall()


@pytest.mark.parametrize("query", QUERIES)
def test_both_executors_agree(connection: Connection, query: str) -> None:
    assert _rows(connection, "rows", query) == _rows(connection, "engine", query)


@pytest.mark.parametrize("executor", ["auto", "engine"])
def test_calls_that_share_a_statement_get_their_own_results(connection: Connection, executor: str) -> None:
    query = "SELECT id, {} FROM parent WHERE id < {} ORDER BY id"
    count = 80 if executor == "auto" else 4
    assert _rows(connection, executor, query.format("largest(kind)", count)) == _rows(connection, "engine", query.format(LARGEST, count))
