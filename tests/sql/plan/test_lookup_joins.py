"""A lookup join, which reads the rows of a large table by the keys of a few others, returns the same as a full join."""

import re
from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection

ORDERS, LINES = 20_000, 4


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened, opened.cursor() as cursor:
        cursor.execute("CREATE TABLE orders (id BIGINT PRIMARY KEY, customer INT, parent BIGINT)")
        cursor.execute("CREATE TABLE lines (order_id INT, number INT, price INT, PRIMARY KEY (order_id, number))")
        ids = np.arange(ORDERS)
        parents = pa.array(np.where(ids % 3 == 0, 2**40 + ids, ids // 2), mask=ids % 5 == 0)
        cursor.adbc_ingest("orders", pa.table({"id": ids, "customer": (ids % 1_000).astype("int32"), "parent": parents}), "append")
        rows = np.arange(ORDERS * LINES).astype("int32")
        cursor.adbc_ingest("lines", pa.table({"order_id": rows // LINES, "number": rows % LINES, "price": rows % 97}), "append")
        cursor.execute("ANALYZE")
        yield opened


def in_duckdb(connection: Connection, query: str) -> list[tuple[object, ...]]:
    connection.execute("SET executor = engine")
    try:
        return list(connection.execute(query).fetchall())
    finally:
        connection.execute("RESET executor")


def analysed(connection: Connection, query: str) -> str:
    return "\n".join(line for (line,) in connection.execute(f"EXPLAIN ANALYZE {query}").fetchall())


@pytest.mark.parametrize(
    "condition",
    [
        "o.id = l.order_id AND o.id = 77",
        "o.id = l.order_id AND o.customer = 7",
        "o.id = l.order_id AND o.customer = 7 AND l.number = 2",
        "o.id = l.order_id AND o.customer = 7 AND l.order_id > 9000",
        "o.parent = l.order_id AND o.customer = 30",
        "o.parent = l.order_id AND o.customer = 12",
        "o.customer = l.number AND o.id = 3 AND l.order_id = 99",
        "o.id = l.order_id AND o.customer = -1",
    ],
)
def test_a_lookup_join_agrees_with_a_full_join(connection: Connection, condition: str) -> None:
    query = f"SELECT o.id, l.order_id, l.number, price FROM orders o, {{}} l WHERE {condition} ORDER BY 1, 2, 3"
    expected = in_duckdb(connection, query.format("(SELECT * FROM lines OFFSET 0)"))
    assert connection.execute(query.format("lines")).fetchall() == expected
    assert connection.execute(f"SELECT count(*), sum(price) FROM orders o JOIN lines l ON {condition}").fetchall() == [
        (len(expected), sum(row[3] for row in expected) if expected else None)
    ]


@pytest.mark.parametrize(
    "condition",
    [
        "order_id IN (SELECT id FROM orders WHERE customer = 7)",
        "order_id IN (SELECT parent FROM orders WHERE customer = 30) AND number = 1",
        "order_id IN (SELECT DISTINCT id FROM orders WHERE customer = 7 ORDER BY id LIMIT 2)",
        "order_id NOT IN (SELECT id FROM orders WHERE customer = 7) AND price = 5",
        "(order_id IN (SELECT id FROM orders WHERE customer = 7)) IS NOT TRUE AND price = 5",
        "order_id IN (SELECT -id FROM orders WHERE customer = 0)",
    ],
)
def test_in_with_a_sub_query_agrees_with_a_full_scan(connection: Connection, condition: str) -> None:
    query = f"SELECT order_id, number, price FROM {{}} WHERE {condition} ORDER BY 1, 2"
    expected = in_duckdb(connection, query.format("(SELECT * FROM lines OFFSET 0) l"))
    assert connection.execute(query.format("lines")).fetchall() == expected


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM orders o JOIN lines l ON o.id = l.order_id WHERE o.id = 77",
        "SELECT * FROM orders o, orders p, lines l WHERE o.id = 77 AND p.id = o.parent AND l.order_id = p.id",
    ],
)
def test_a_lookup_join_reads_only_matching_rows(connection: Connection, query: str) -> None:
    told = analysed(connection, query)
    assert re.search(rf"Index Scan using lines_pkey .* rows={LINES} loops=1\)", told), told


def test_a_lookup_join_without_keys_reads_nothing(connection: Connection) -> None:
    told = analysed(connection, "SELECT * FROM orders o JOIN lines l ON o.id = l.order_id WHERE o.id = -1")
    assert re.search(r"on lines .*never executed", told), told


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM orders o JOIN lines l ON o.id = l.order_id WHERE o.customer = 7",
        "SELECT * FROM lines WHERE order_id IN (SELECT id FROM orders WHERE customer = 7)",
    ],
)
def test_duckdb_finds_the_few_rows_that_look_up_others(connection: Connection, query: str) -> None:
    told = analysed(connection, query)
    assert "Custom Scan (Engine)" in told, told
    assert re.search(rf"Index Scan using lines_pkey .* rows={LINES} loops={ORDERS // 1_000}\)", told), told
