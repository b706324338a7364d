"""ORDER BY the primary key with a LIMIT reads only the first rows, and returns the same as a sort."""

import itertools
from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection

ROOMS, MESSAGES = 5, 400


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE messages (room INT, id INT, word TEXT, cost DECIMAL, PRIMARY KEY (room, id))")
        pairs = itertools.product(range(ROOMS), range(MESSAGES))
        values = ", ".join(f"({room}, {number}, 'w{number % 7}', {number}.50)" for room, number in pairs)
        opened.execute(f"INSERT INTO messages VALUES {values}")
        yield opened


@pytest.mark.parametrize(
    ("query", "is_by_key"),
    [
        ("SELECT * FROM messages ORDER BY room, id LIMIT 3", True),
        ("SELECT * FROM messages ORDER BY room DESC, id DESC LIMIT 3 OFFSET 2", True),
        ("SELECT id, cost FROM messages WHERE room = 2 ORDER BY id DESC LIMIT 4", True),
        ("SELECT id AS word, word AS id FROM messages WHERE room = 2 ORDER BY word DESC LIMIT 4", True),
        ("SELECT id + 1 AS next FROM messages WHERE room = 2 AND id < 100 ORDER BY room, id DESC LIMIT 2", True),
        ("SELECT id FROM messages m WHERE m.room = 2 AND word = 'w3' ORDER BY m.id LIMIT 5", True),
        ("SELECT id FROM messages WHERE room = 2 AND word = 'none' ORDER BY id LIMIT 5", True),
        ("SELECT room, id FROM messages WHERE cost > 300 ORDER BY room, id LIMIT 5", True),
        ("SELECT room, id FROM messages ORDER BY room, id, word DESC LIMIT 5", True),
        ("SELECT id FROM messages WHERE room = 77 ORDER BY id LIMIT 5", True),
        ("SELECT id FROM messages WHERE room = NULL ORDER BY id LIMIT 5", True),
        ("SELECT -id AS id FROM messages WHERE room = 2 ORDER BY id LIMIT 4", False),
        ("SELECT room, id FROM messages ORDER BY room, id DESC LIMIT 3", False),
        ("SELECT room, id FROM messages ORDER BY id, room LIMIT 3", False),
        ("SELECT DISTINCT room FROM messages ORDER BY room LIMIT 3", True),
        ("SELECT room, count(*) FROM messages GROUP BY room ORDER BY room LIMIT 3", True),
        ("SELECT room, id FROM messages WHERE room IN (1, 2) ORDER BY room, id LIMIT 3", True),
        ("SELECT id, row_number() OVER (ORDER BY id) FROM messages WHERE room = 1 ORDER BY id LIMIT 3", False),
        ("SELECT room, id FROM messages ORDER BY room, id LIMIT 1500", True),
    ],
)
def test_reading_in_key_order_agrees_with_a_sort(connection: Connection, query: str, is_by_key: bool) -> None:
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN {query}").fetchall())
    assert ("Index Scan" in plan and "Sort" not in plan) == is_by_key, plan
    # A sub-query has no key order, so its rows are sorted.
    inner = "FROM (SELECT * FROM messages OFFSET 0)"
    by_sort = query.replace("FROM messages m", f"{inner} m") if " m " in query else query.replace("FROM messages", f"{inner} messages")
    assert connection.execute(query).fetchall() == connection.execute(by_sort).fetchall()


@pytest.mark.parametrize("order", ["a", "a DESC", "a, b", "a DESC, b", "a, b DESC", "a DESC, b DESC"])
def test_columns_of_the_key_may_descend(connection: Connection, order: str) -> None:
    connection.execute("CREATE TABLE IF NOT EXISTS descending (a INT, b INT, PRIMARY KEY (a DESC, b))")
    connection.execute("INSERT INTO descending VALUES (1, 1), (1, 2), (2, 1), (2, 2), (3, 1) ON CONFLICT (a, b) DO NOTHING")
    by_sort = connection.execute(f"SELECT * FROM (SELECT * FROM descending OFFSET 0) d ORDER BY {order}, a, b LIMIT 3").fetchall()
    found = connection.execute(f"SELECT * FROM descending ORDER BY {order} LIMIT 3").fetchall()
    assert [row[0] for row in found] == [row[0] for row in by_sort]
    assert "b" not in order or found == by_sort


def test_limits_may_be_parameters_and_own_writes_are_seen(connection: Connection) -> None:
    query = "SELECT id FROM messages WHERE room = ? ORDER BY id DESC LIMIT ? OFFSET ?"
    assert connection.execute(query, (1, 2, 1)).fetchall() == [(398,), (397,)]
    assert len(connection.execute(query, (1, 1_200, 0)).fetchall()) == MESSAGES
    assert len(connection.execute(query, (1, None, None)).fetchall()) == MESSAGES
    with pytest.raises(dsdb.Error, match="LIMIT must not be negative"):
        connection.execute(query, (1, -1, 0))
    with connection.cursor() as cursor:
        cursor.execute("BEGIN")
        cursor.execute("INSERT INTO messages VALUES (1, 1000, 'new', 1)")
        cursor.execute("DELETE FROM messages WHERE room = 1 AND id = 399")
        assert cursor.execute(query, (1, 2, 0)).fetchall() == [(1000,), (398,)]
        cursor.execute("ROLLBACK")
