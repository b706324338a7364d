"""A local query groups its rows before they meet a table with wide keys, and gives the same answer."""

from collections.abc import Iterator
from typing import Any

import pytest

import dsdb
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.plan import strategy
from dsdb.sql.plan.exchanges import one_node
from dsdb.sql.plan.exchanges.builder import Thresholds

SCHEMA = """
CREATE TABLE buyers (id int PRIMARY KEY, name text, street text, town text, a text, b text, c text);
CREATE TABLE sales (id int PRIMARY KEY, buyer int, year int, price numeric(7,2), pieces int);
INSERT INTO buyers SELECT g, md5((g % 45)::text), md5((g % 5)::text), nullif(g % 3, 0), g, 'b', 'c' FROM generate_series(1, 50) g;
INSERT INTO sales SELECT g, nullif(g % 56, 7), g % 3, nullif(g * 37 % 1009, 5) / 4.0, g % 56 - 55 FROM generate_series(1, 2000) g;
ANALYZE buyers; ANALYZE sales;
"""
JOINED = "FROM sales s JOIN buyers b ON b.id = buyer"
KEYS = "name, street, town"
IS_EARLY = {
    # Some buyers have equal keys, so their early groups are added.
    f"SELECT {KEYS}, count(*), sum(price), avg(pieces), max(price) {JOINED} GROUP BY {KEYS}": True,
    f"SELECT {KEYS}, year, sum((price - pieces) / 2), avg(price / 100) {JOINED} GROUP BY {KEYS}, year": True,
    f"SELECT {KEYS}, count(DISTINCT pieces) {JOINED} WHERE year > 0 GROUP BY b.id, {KEYS} HAVING sum(price) > 3000": True,
    f"WITH t AS (SELECT {KEYS}, sum(price) AS p {JOINED} GROUP BY {KEYS}) SELECT * FROM t WHERE p > (SELECT avg(p) FROM t)": True,
    # The sales without a buyer have no pieces.
    f"SELECT {KEYS}, sum(price / pieces) {JOINED} GROUP BY {KEYS}": False,
    f"SELECT {KEYS}, sum(price) FROM sales LEFT JOIN buyers b ON b.id = buyer GROUP BY {KEYS}": False,
    # Short keys, and as many keys as rows.
    f"SELECT a, b.b, c, sum(price) {JOINED} GROUP BY a, b.b, c": False,
    f"SELECT {KEYS}, sum(price) {JOINED} WHERE s.id < 60 GROUP BY {KEYS}": False,
}


@pytest.fixture(scope="module")
def database() -> Iterator[Any]:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(SCHEMA)
        yield connection


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Take the tables for large ones, and note the queries that DuckDB gets."""
    texts, run = list[str](), DuckdbRunner.run

    async def noting(runner: DuckdbRunner, sql: str, *arguments: Any, **options: Any) -> Any:
        texts.append(sql)
        return await run(runner, sql, *arguments, **options)

    monkeypatch.setattr(DuckdbRunner, "run", noting)
    monkeypatch.setattr(strategy, "EARLY_GROUPS_ROWS_MIN", 0)
    monkeypatch.setattr(one_node, "LEAST", Thresholds(0, 0))
    return texts


def answer(connection: Any, executor: str, query: str, *parameters: object) -> list[str]:
    connection.execute(f"SET executor = {executor}")
    return sorted(map(repr, connection.execute(query, parameters or None).fetchall()))


@pytest.mark.parametrize("query", IS_EARLY)
def test_early_groups_change_no_answer(database: Any, sent: list[str], query: str) -> None:
    assert answer(database, "rows", query) == answer(database, "engine", query) != []
    assert ("early_" in sent[-1]) == IS_EARLY[query]


def test_each_run_has_its_own_values(database: Any, sent: list[str]) -> None:
    query = f"SELECT {KEYS}, sum(price) {JOINED} WHERE year <> ? GROUP BY {KEYS} HAVING count(*) > ?"
    values = [(0, 1), (0, 1), (1, 1), (1, 30), (0, 1)]
    expected = [answer(database, "rows", query, *each) for each in values]
    assert [answer(database, "engine", query, *each) for each in values] == expected
    assert "early_" in sent[-1]
