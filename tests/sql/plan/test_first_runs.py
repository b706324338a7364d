"""The bytecodes that parse, bind, plan and compile a new statement.  The budgets only go down."""

import dsdb
from bench.calls.budgets import breaches
from bench.calls.tracing import Tracer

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
    "SELECT name FROM customer WHERE id = 7": 19_509,
    "SELECT id, total FROM orders WHERE customer_id = 7": 26_214,
    "UPDATE orders SET total = 3 WHERE id = 7 RETURNING day": 32_300,
    f"{JOIN} WHERE o.id = 7": 78_539,
    f"{JOIN} WHERE c.id = 7 ORDER BY l.n": 97_677,
}
COUNTED = ("dsdb_sqlglot", *[f"dsdb.sql.{name}" for name in ("parse", "bind", "ir", "plan", "types", "execute")])


def test_first_runs_keep_their_budgets() -> None:
    def count(text: str) -> int:
        with tracer.recording() as record:
            connection.execute(text).fetchall()
        return sum(call.bytecodes for call in record.calls if call.module.startswith(COUNTED))

    with Tracer() as tracer, dsdb.connect(autocommit=True) as connection:
        connection.execute(TABLES)
        # Each text is new.  The least count has neither the caches of the tables nor the node's own work.
        counts = {text: min(count(text.replace(" ", " " * blanks, 1)) for blanks in range(1, 5)) for text in BUDGETS}
    found = breaches(counts, BUDGETS)
    assert not found, "\n".join(found)
