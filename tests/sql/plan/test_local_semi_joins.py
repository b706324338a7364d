"""A query that runs locally drops rows without a partner before DuckDB joins them, which changes no answer."""

import random
from collections.abc import Mapping
from typing import Any

import pyarrow as pa
import pytest
import trio

from dsdb.sql.execute.duckdb_queries import key_transfer, local_scans, select
from dsdb.sql.plan.runs import key_filters
from dsdb.sql.plan.runs.key_filters import KeyFilter, filtered
from tests.sql.select_session import SelectSession, shown

TOTALS = "SELECT user_id, sum(amount) AS total FROM orders GROUP BY user_id"
ROWS_LEFT = {
    "SELECT name, amount FROM users JOIN orders ON id = user_id WHERE city = 'berlin'": [5, 2],
    "SELECT name, amount FROM users LEFT JOIN orders ON id = user_id WHERE age > 29": [5, 2],
    "SELECT name FROM users WHERE age < 30 AND NOT EXISTS (SELECT FROM orders WHERE user_id = id AND amount > 50)": [5, 3],
    "SELECT name, amount FROM users JOIN orders ON id = user_id WHERE city = 'rome'": [5, 0],
    # The keys pass through the second table to the third.
    "SELECT a.amount, b.amount FROM users, orders a, orders b WHERE id = a.user_id AND a.day = b.day AND name = 'bob'": [5, 1, 2],
    "SELECT name FROM empty a, empty b, users WHERE a.id = b.id AND b.id = users.id": [0, 0, 0],
    # The keys pass into other queries.
    f"SELECT name, total FROM users JOIN ({TOTALS}) t ON id = user_id WHERE city = 'berlin'": [5, 2],
    f"SELECT name FROM users WHERE city = 'berlin' AND id IN (SELECT user_id FROM ({TOTALS}) t WHERE total > 0)": [5, 2],
    f"SELECT name FROM users JOIN ({TOTALS} UNION ALL {TOTALS}) t ON id = user_id WHERE city = 'berlin'": [5, 2, 2],
    f"WITH t AS ({TOTALS}) SELECT name FROM users, t a, t b WHERE id = a.user_id AND a.user_id = b.user_id AND city = 'berlin'": [2, 5],
    # Other rows of those queries affect the result.
    f"WITH t AS ({TOTALS}) SELECT name, (SELECT max(total) FROM t) FROM users JOIN t ON id = user_id WHERE name = 'bob'": [5, 5],
    f"SELECT name FROM users JOIN ({TOTALS} ORDER BY 2, 1 LIMIT 1) t ON id = user_id WHERE city = 'berlin'": [5, 5],
    "SELECT n FROM users JOIN (SELECT user_id, count(*) OVER () n FROM orders) t ON id = user_id WHERE city = 'berlin'": [5, 5],
    "SELECT name FROM users JOIN (SELECT max(user_id) m FROM orders) t ON id = m WHERE city = 'berlin'": [5, 5],
    "SELECT name, id IN (SELECT user_id FROM orders) FROM users WHERE city = 'berlin'": [5, 5],
    "SELECT name FROM users WHERE city = 'berlin' AND id NOT IN (SELECT user_id FROM orders)": [5, 5],
    # Rows without a partner count.
    "SELECT name, amount FROM users RIGHT JOIN orders ON id = user_id AND city = 'berlin'": [5, 5],
    "SELECT name, amount FROM users FULL JOIN orders ON id = user_id AND city = 'berlin'": [5, 5],
    # This condition could choose other rows the second time.
    "SELECT name, amount FROM users JOIN orders ON id = user_id WHERE age + random() > 29": [5, 5],
}


@pytest.mark.parametrize(("few_rows_max", "constrained_rows_max"), [(0, 0), (0, 100), (100, 100)])
def test_rows_without_a_partner_do_not_reach_duckdb(monkeypatch: pytest.MonkeyPatch, few_rows_max: int, constrained_rows_max: int) -> None:
    monkeypatch.setattr(local_scans, "FEW_ROWS_MAX", few_rows_max)
    monkeypatch.setattr(local_scans, "CONSTRAINED_ROWS_MAX", constrained_rows_max)
    left: list[int] = []

    async def noting(*arguments: Any) -> Mapping[str, pa.Table]:
        tables = await local_scans.read_scans(*arguments)
        assert tables is not None
        left[:] = [table.num_rows for table in tables.values()]
        return tables

    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            whole = {sql: sorted(shown(*await session.result(sql))) for sql in ROWS_LEFT}
            monkeypatch.setattr(local_scans, "LARGE_ROWS_MIN", 1)
            monkeypatch.setattr(key_transfer, "PASSING_SHARE_MAX", 1)
            monkeypatch.setattr(select, "read_scans", noting)
            for sql, expected in ROWS_LEFT.items():
                assert sorted(shown(*await session.result(sql))) == whole[sql], sql
                assert left == expected, sql

    trio.run(main)


def _nested(chance: random.Random, depth: int, shared: list[str]) -> str:
    """Return a query with two integer columns, k and v."""
    if not depth:
        tables = ["SELECT id AS k, age % 7 AS v FROM users", "SELECT user_id AS k, amount::int % 5 AS v FROM orders"]
        few = f"SELECT id AS k, id % 3 AS v FROM users WHERE id % 3 = {chance.randrange(3)}"
        return chance.choice([*tables, few, *[f"SELECT k, v FROM {name}" for name in shared]])
    a, b = (f"({_nested(chance, chance.randrange(depth), shared)})" for _ in range(2))
    side, column = chance.choice(["", "LEFT", "RIGHT", "FULL"]), chance.choice("kv")
    return chance.choice(
        [
            f"SELECT {chance.choice('ab')}.k, {chance.choice('ab')}.v FROM {a} a {side} JOIN {b} b ON a.k = b.{column}",
            f"SELECT id AS k, v FROM users, {a} a WHERE id = a.{column} AND id % 2 = {chance.randrange(2)}",
            f"SELECT k, v FROM {a} a WHERE k {chance.choice(['IN', 'NOT IN'])} (SELECT {column} FROM {b} b)",
            f"SELECT k, v FROM {a} a {chance.choice(['UNION', 'UNION ALL', 'EXCEPT', 'INTERSECT'])} SELECT v, k FROM {b} b",
            f"SELECT k, count(*)::int AS v FROM {a} a GROUP BY {chance.choice(['k', 'ROLLUP (k)'])}",
            f"SELECT k, (rank() OVER (ORDER BY k))::int AS v FROM {a} a",
            f"SELECT {chance.choice(['', 'DISTINCT', 'DISTINCT ON (v)'])} k, v FROM {a} a ORDER BY v, k {chance.choice(['', 'LIMIT 2'])}",
        ]
    )


@pytest.mark.long
def test_keys_that_pass_into_nested_queries_change_no_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    chance, queries = random.Random(1), list[str]()
    for _ in range(150):
        shared, rows = _nested(chance, 1, []), _nested(chance, 2, ["w"])
        queries.append(f"WITH w AS ({shared}) SELECT id, k, v FROM users, ({rows}) r WHERE id = k AND id % 3 = {chance.randrange(3)}")

    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            whole = [sorted(shown(*await session.result(sql))) for sql in queries]
            assert sum(map(bool, whole)) > len(whole) / 3
            monkeypatch.setattr(local_scans, "LARGE_ROWS_MIN", 1)
            monkeypatch.setattr(key_transfer, "PASSING_SHARE_MAX", 1)
            for sql, expected in zip(queries, whole):
                assert sorted(shown(*await session.result(sql))) == expected, sql

    trio.run(main)


@pytest.mark.parametrize("type_", [pa.int16(), pa.int32(), pa.int64()])
def test_a_filter_keeps_equal_keys_of_any_width_and_sign(monkeypatch: pytest.MonkeyPatch, type_: pa.DataType) -> None:
    monkeypatch.setattr(key_filters, "STEP_ROWS", 2)
    keys = KeyFilter(pa.chunked_array([[-7, None], [], [300, -(2**63) + 1000]], pa.int64()))
    texts = pa.chunked_array([pa.array(list(part)).dictionary_encode() for part in ("abc", "de")])
    table = pa.table({"k": pa.chunked_array([[7, -7, None], [0, 300]], type_), "text": texts})
    assert filtered(table, [("k", keys)]).to_pydict() == {"k": [-7, 300], "text": ["b", "e"]}
    assert keys.share(table.column("k")) == 0.4


@pytest.mark.parametrize("copied_share_max", [0, 1])
def test_a_row_must_pass_all_filters(monkeypatch: pytest.MonkeyPatch, copied_share_max: int) -> None:
    monkeypatch.setattr(key_filters, "COPIED_SHARE_MAX", copied_share_max)
    table = pa.table({"a": [1, 1, 2, 1, None], "b": [5, 6, 5, None, 5]})
    one, five, nine = (KeyFilter(pa.chunked_array([[key]])) for key in (1, 5, 9))
    assert filtered(table, [("a", one), ("b", five)]).to_pydict() == {"a": [1], "b": [5]}
    assert filtered(table, [("a", nine), ("b", five)]).num_rows == 0
