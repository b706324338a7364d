"""The Python calls that parse, bind, plan and compile a new statement.  The budgets only go down."""

import itertools
import sys
import threading

import pytest

import dsdb

TABLES = """
    CREATE TABLE customer (id int PRIMARY KEY, name text, city text);
    CREATE TABLE orders (id int PRIMARY KEY, customer_id int, total numeric(10, 2), day date, note text);
    CREATE TABLE line (order_id int, n int, item text, quantity int, PRIMARY KEY (order_id, n));
    CREATE INDEX ON orders (customer_id);
    CREATE INDEX ON orders (lower(note));
    CREATE INDEX ON orders (day) WHERE total > 100;
"""
JOIN = "SELECT c.name, o.total, l.item FROM customer c JOIN orders o ON o.customer_id = c.id JOIN line l ON l.order_id = o.id"
BUDGETS = {
    "SELECT name FROM customer WHERE id = 7": 900,
    "SELECT id, total FROM orders WHERE customer_id = 7": 1_130,
    "UPDATE orders SET total = 3 WHERE id = 7 RETURNING day": 1_320,
    f"{JOIN} WHERE o.id = 7": 3_080,
    f"{JOIN} WHERE c.id = 7 ORDER BY l.n": 3_850,
}
COUNTED = ("sqlglot", *[f"dsdb.sql.{name}" for name in ("parse", "bind", "ir", "plan", "types", "execute")])


@pytest.mark.parametrize("text", BUDGETS)
def test_a_first_run_keeps_to_its_budget_of_calls(text: str) -> None:
    calls = itertools.count()

    def count(frame, event, _) -> None:
        if event == "call" and frame.f_globals.get("__name__", "").startswith(COUNTED):
            next(calls)

    threading.setprofile(count)
    try:
        connection = dsdb.connect(autocommit=True)
    finally:
        threading.setprofile(sys.getprofile())
    with connection:
        connection.execute(TABLES)
        counts = []
        # Each text is new.  The least count has neither the caches of the tables nor the node's own work.
        for blanks in range(1, 5):
            before = next(calls)
            connection.execute(text.replace(" ", " " * blanks, 1)).fetchall()
            counts.append(next(calls) - before)
    assert 100 < min(counts) <= BUDGETS[text]
