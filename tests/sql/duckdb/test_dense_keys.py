"""Joins by keys with gaps give the rows of the written joins."""

import pytest
import trio

from dsdb.sql.duckdb.dense_keys import FLIPPED_BITS
from dsdb.sql.plan.runs import stages
from tests.sql.select_session import SelectSession, shown

TOTALS = "SELECT user_id, sum(amount) AS total FROM orders GROUP BY user_id"
KEYS = {
    "SELECT * FROM users JOIN orders ON id = user_id": 2,
    "SELECT name, u FROM users, (SELECT (user_id - 3)::bigint AS u FROM orders) o WHERE id = u": 2,
    "SELECT a.name, b.name FROM users a, users b, orders WHERE a.id = user_id AND b.id = user_id AND a.age = b.age": 5,
    "SELECT a.name, amount FROM users a LEFT JOIN orders ON id = user_id JOIN users b ON b.id = user_id": 3,
    "SELECT a.name, amount FROM users a JOIN users b USING (id) FULL JOIN orders ON a.id = user_id + 1": 2,
    "SELECT sum(amount / age) FROM users JOIN orders ON id = user_id": 2,
    f"WITH t AS ({TOTALS}) SELECT * FROM t a, t b WHERE a.user_id = b.user_id": 2,
    "SELECT name FROM users a WHERE EXISTS (SELECT FROM users b, orders WHERE b.id = user_id AND b.age > a.age)": 2,
    # DuckDB would take no array for these.
    "SELECT a.name FROM users a JOIN users b USING (id, age)": 0,
    "SELECT name, amount FROM users LEFT JOIN orders ON id = user_id": 0,
    "SELECT name, amount FROM users, orders WHERE id = user_id OR age = user_id": 0,
    "SELECT name FROM users, LATERAL (SELECT user_id FROM orders WHERE amount > age LIMIT 9) o WHERE id = user_id": 0,
}


@pytest.mark.parametrize("sql", KEYS)
def test_keys_with_gaps_change_no_answer(monkeypatch: pytest.MonkeyPatch, sql: str) -> None:
    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            expected = sorted(shown(*await session.result(sql)))
            monkeypatch.setattr(stages, "GAPS_ROWS_MIN", 0)
            plan, rows = await session.result(sql)
            assert sorted(shown(plan, rows)) == expected
            assert (gateway := (plan.plain or plan).gateway) is not None
            assert stages.query_sql(gateway, (), {}, is_large=True).count("xor(") == KEYS[sql]

    trio.run(main)


def test_the_keys_of_a_sequence_get_a_gap() -> None:
    for count in range(2, 600):
        keys = [key ^ FLIPPED_BITS for key in range(1, count + 1)]
        assert count <= max(keys) - min(keys) < count + 256
