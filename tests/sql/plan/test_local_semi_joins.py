"""A query that runs locally drops rows without a partner before DuckDB joins them, which changes no answer."""

from collections.abc import Mapping
from typing import Any

import pyarrow as pa
import pytest
import trio

from dsdb.sql.execute.duckdb_queries import key_transfer, local_scans, select
from dsdb.sql.plan.runs import key_filters
from dsdb.sql.plan.runs.key_filters import KeyFilter, filtered
from tests.sql.select_session import SelectSession, shown

ROWS_LEFT = {
    "SELECT name, amount FROM users JOIN orders ON id = user_id WHERE city = 'berlin'": [5, 2],
    "SELECT name, amount FROM users LEFT JOIN orders ON id = user_id WHERE age > 29": [5, 2],
    "SELECT name FROM users WHERE age < 30 AND NOT EXISTS (SELECT FROM orders WHERE user_id = id AND amount > 50)": [5, 3],
    "SELECT name, amount FROM users JOIN orders ON id = user_id WHERE city = 'rome'": [5, 0],
    # The keys pass through the second table to the third.
    "SELECT a.amount, b.amount FROM users, orders a, orders b WHERE id = a.user_id AND a.day = b.day AND name = 'bob'": [5, 1, 2],
    "SELECT name FROM empty a, empty b, users WHERE a.id = b.id AND b.id = users.id": [0, 0, 0],
    # Rows without a partner count.
    "SELECT name, amount FROM users RIGHT JOIN orders ON id = user_id AND city = 'berlin'": [5, 5],
    "SELECT name, amount FROM users FULL JOIN orders ON id = user_id AND city = 'berlin'": [5, 5],
    # This condition could choose other rows the second time.
    "SELECT name, amount FROM users JOIN orders ON id = user_id WHERE age + random() > 29": [5, 5],
}


@pytest.mark.parametrize("few_rows_max", [0, local_scans.FEW_ROWS_MAX])
def test_rows_without_a_partner_do_not_reach_duckdb(monkeypatch: pytest.MonkeyPatch, few_rows_max: int) -> None:
    monkeypatch.setattr(local_scans, "FEW_ROWS_MAX", few_rows_max)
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
