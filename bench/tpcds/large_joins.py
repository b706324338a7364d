"""Joins, groups and a window over three tables of ten million rows at scale 1, which exceed a node's memory for queries.

The foreign keys are drawn at random, so the rows that a join pairs are in different ranges.
"""

from pathlib import Path

from bench.tpcds.suite import Suite, write_tables

ROWS = 10_000_000


def generate(scale: float, directory: Path) -> None:
    """Write the tables.  A tenth of the payments have no order."""
    rows = round(ROWS * scale)
    columns = {
        "accounts": "draw(i, 1, 100) AS region, draw(i, 2, 1000) AS score",
        "orders": f"CAST(draw(i, 3, {rows}) AS BIGINT) AS account, draw(i, 4, 50) AS category, draw(i, 5, 10000) AS amount",
        "payments": f"""CAST(draw(i, 6, {rows * 10 // 9}) AS BIGINT) AS order_id, i * 2654435761 % 4294967296 AS token,
            draw(i, 7, 10000) AS amount""",
    }
    write_tables({table: f"SELECT i AS id, {rest} FROM range({rows}) AS numbers(i)" for table, rest in columns.items()}, directory)


QUERIES = {
    "groups": "SELECT token, count(*), sum(amount) AS total FROM payments GROUP BY token ORDER BY total DESC, token LIMIT 10",
    "left": """SELECT category, count(*), sum(p.amount), sum(o.amount) FROM payments p LEFT JOIN orders o ON o.id = p.order_id
        GROUP BY category ORDER BY category""",
    "three": """SELECT region, count(*), sum(p.amount), sum(o.amount) FROM payments p JOIN orders o ON o.id = p.order_id
        JOIN accounts a ON a.id = o.account GROUP BY region ORDER BY region""",
    "inner": """SELECT region, count(*), sum(amount), max(score) FROM orders o JOIN accounts a ON a.id = o.account
        GROUP BY region ORDER BY region""",
    "anti": "SELECT count(*), sum(amount) FROM orders o WHERE NOT EXISTS (SELECT 1 FROM payments p WHERE p.order_id = o.id)",
    "window": """SELECT place, count(*), sum(amount)
        FROM (SELECT amount, row_number() OVER (PARTITION BY account ORDER BY amount DESC, id) AS place FROM orders) AS ranked
        GROUP BY place ORDER BY place""",
}

LARGE_JOINS = Suite("large joins", dict.fromkeys(("accounts", "orders", "payments"), "id"), generate, lambda _: QUERIES, 128)
