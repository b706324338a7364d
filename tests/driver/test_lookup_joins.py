"""A lookup join, which reads the rows of a large table by the keys of a few others, returns the same as a full join."""

from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.plan.runs import semi_joins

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
        cursor.execute("SET executor = engine")
        yield opened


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
def test_a_lookup_join_agrees_with_a_full_join(connection: Connection, monkeypatch: pytest.MonkeyPatch, condition: str) -> None:
    query = f"SELECT o.id, l.order_id, l.number, price FROM orders o, {{}} l WHERE {condition} ORDER BY 1, 2, 3"
    expected = connection.execute(query.format("(SELECT * FROM lines OFFSET 0)")).fetchall()
    monkeypatch.setattr(semi_joins, "LOOKUP_ROWS", 100)
    assert connection.execute(query.format("lines")).fetchall() == expected
    assert connection.execute(f"SELECT count(*), sum(price) FROM orders o JOIN lines l ON {condition}").fetchall() == [
        (len(expected), sum(row[3] for row in expected) if expected else None)
    ]


@pytest.mark.parametrize(
    ("condition", "is_looked_up"),
    [
        ("order_id IN (SELECT id FROM orders WHERE customer = 7)", True),
        ("order_id IN (SELECT parent FROM orders WHERE customer = 30) AND number = 1", True),
        ("order_id IN (SELECT DISTINCT id FROM orders WHERE customer = 7 ORDER BY id LIMIT 2)", True),
        ("order_id NOT IN (SELECT id FROM orders WHERE customer = 7) AND price = 5", False),
        ("(order_id IN (SELECT id FROM orders WHERE customer = 7)) IS NOT TRUE AND price = 5", False),
        ("order_id IN (SELECT -id FROM orders WHERE customer = 0)", False),
    ],
)
def test_in_with_a_sub_query_uses_lookups(
    connection: Connection, monkeypatch: pytest.MonkeyPatch, condition: str, is_looked_up: bool
) -> None:
    query = f"SELECT order_id, number, price FROM {{}} WHERE {condition} ORDER BY 1, 2"
    expected = connection.execute(query.format("(SELECT * FROM lines OFFSET 0) l")).fetchall()
    monkeypatch.setattr(semi_joins, "LOOKUP_ROWS", 100)
    assert connection.execute(query.format("lines")).fetchall() == expected
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN {query.format('lines')}").fetchall())
    assert ("keys: looked up" in plan) == is_looked_up, plan


def test_a_lookup_join_reads_only_matching_rows(connection: Connection) -> None:
    plan = connection.execute("EXPLAIN ANALYZE SELECT * FROM orders o JOIN lines l ON o.id = l.order_id WHERE o.id = 77").fetchall()
    told = "\n".join(line for (line,) in plan)
    assert f"read {LINES} rows" in told, told
    assert "keys: looked up" in told, told


def test_a_lookup_join_without_keys_reads_nothing(connection: Connection) -> None:
    plan = connection.execute("EXPLAIN ANALYZE SELECT * FROM orders o JOIN lines l ON o.id = l.order_id WHERE o.id = -1").fetchall()
    told = "\n".join(line for (line,) in plan)
    assert told.count("node 1: read") == 1, told


@pytest.mark.parametrize(("lookup_rows", "is_looked_up"), [(100, True), (semi_joins.LOOKUP_ROWS, False)])
def test_lookups_must_pay_for_the_queries_of_further_leaves(
    connection: Connection, monkeypatch: pytest.MonkeyPatch, lookup_rows: int, is_looked_up: bool
) -> None:
    monkeypatch.setattr(semi_joins, "LOOKUP_ROWS", lookup_rows)
    query = "SELECT * FROM orders o, orders p, lines l WHERE o.id = 77 AND p.id = o.parent AND l.order_id = p.id"
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN {query}").fetchall())
    assert ("keys: looked up" in plan) == is_looked_up, plan
