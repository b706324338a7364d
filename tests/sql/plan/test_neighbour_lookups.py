"""DuckDB finds the neighbour of a row by comparing it with all rows, so it must not take over from a few lookups."""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

NEXT = "SELECT b.id FROM t b WHERE b.id > a.id ORDER BY b.id LIMIT 1"


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id int PRIMARY KEY, k int); INSERT INTO t SELECT n, n FROM generate_series(1, 5000) n")
        opened.execute("ANALYZE t")
        yield opened


@pytest.mark.parametrize(
    "query",
    [
        f"SELECT n.id FROM t a, LATERAL ({NEXT}) n WHERE a.id IN (SELECT id FROM t GROUP BY id HAVING count(*) > 1 ORDER BY id LIMIT 5)",
        f"SELECT ({NEXT}) FROM t a ORDER BY k LIMIT 5",
    ],
)
def test_the_row_executor_keeps_the_query(connection: Connection, query: str) -> None:
    plan = "\n".join([line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}").fetchall()])
    assert "Executor: rows" in plan, plan
