"""Without an ASOF join, DuckDB finds the neighbours of a row by comparing it with all rows.  It must not take over a few such lookups.

Many lookups of close keys share one scan.
"""

from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.ports.transactions import SpanScan
from dsdb.txn import KvTransaction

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
        f"SELECT ({NEXT} OFFSET 1) FROM t a ORDER BY k LIMIT 5",
    ],
)
def test_the_row_executor_keeps_the_query(connection: Connection, query: str) -> None:
    plan = "\n".join([line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}").fetchall()])
    assert "Executor: rows" in plan, plan


def test_duckdb_takes_the_query_over_only_with_an_as_of_join(connection: Connection) -> None:
    query = f"EXPLAIN ANALYZE SELECT ({NEXT}) FROM t a ORDER BY k LIMIT 500"
    plan = "\n".join([line for (line,) in connection.execute(query).fetchall()])
    assert "ASOF LEFT JOIN" in plan, plan


@pytest.mark.parametrize("step", [1, 7, 60])
@pytest.mark.parametrize("limit", [1, 3])
@pytest.mark.parametrize("bound", [">", ">=", "<", "<="])
@pytest.mark.parametrize("shape", ["SELECT a.id, n.k FROM t a, LATERAL ({}) n", "SELECT a.id, unnest(ARRAY({})) FROM t a"])
def test_close_lookups_share_a_scan(connection: Connection, monkeypatch, shape: str, bound: str, limit: int, step: int) -> None:
    async def counted(self, scans, *rest):
        limits.extend([scan.limit for scan in scans if isinstance(scan, SpanScan)])
        return await scan_many(self, scans, *rest)

    scan_many, limits, sign = KvTransaction.scan_many, list[int](), -1 if "<" in bound else 1
    monkeypatch.setattr(KvTransaction, "scan_many", counted)
    outer = [*range(1, 65 * step, step)][:64] + [*range(5000, 0, -step)][:64]
    inner = f"SELECT b.k FROM t b WHERE b.id {bound} a.id ORDER BY b.id {'DESC' * (sign < 0)} LIMIT {limit}"
    with connection.clone() as own:
        own.execute("SET executor = rows")
        found = own.execute(f"{shape.format(inner)} WHERE a.id IN ({', '.join(map(str, outer))})").fetchall()
    expected = [(each, each + sign * (at + ("=" not in bound))) for each in set(outer) for at in range(limit)]
    assert sorted(found) == sorted([pair for pair in expected if 1 <= pair[1] <= 5000])
    if step == 60:
        assert sum([each > 100 for each in limits]) == 1, "only one attempt is wasted"
    else:
        assert len(limits) <= (8 if step == 1 else 64)
