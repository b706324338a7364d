"""Arrow keeps the rows that DuckDB keeps, for the conditions that it takes."""

import pyarrow as pa
import pytest
import trio

from dsdb.sql.plan.runs.constrained_rows import constrained_rows, has_only_constraints
from dsdb.sql.types.sql_type import INT, TEXT, SqlType, array_of
from dsdb.storage.datum import Datum
from tests.sql.select_session import SelectSession

USERS = {
    "id": [1, 2, 3, 4, 5],
    "name": ["ann", "bob", "cid", "dan", "eve"],
    "city": ["berlin", "paris", "berlin", None, "paris"],
    "age": [30, 25, None, 41, 25],
}
TAKEN: list[tuple[str, tuple[tuple[SqlType, Datum], ...]]] = [
    ("age = 25", ()),
    ("age > 25 AND age <= 41", ()),
    ("age >= 30 AND age < 41", ()),
    ("age IS NULL", ()),
    ("age IS NOT NULL AND city = 'berlin'", ()),
    ("city IN ('paris', 'rome')", ()),
    ("city = 'berlin' OR city IS NULL", ()),
    ("age = $1 + 1", ((INT, 29),)),
    ("age > $1", ((INT, None),)),
    ("city = $1", ((TEXT, None),)),
    ("age = ANY ($1)", ((array_of(INT), (25, None, 41)),)),
    ("age = ANY ($1)", ((array_of(INT), ()),)),
]


@pytest.mark.parametrize("has_dictionaries", [False, True])
def test_arrow_keeps_the_rows_that_pass(*, has_dictionaries: bool) -> None:
    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            for condition, parameters in TAKEN:
                plan, expected = await session.result(f"SELECT id FROM users WHERE {condition} ORDER BY id", *parameters)
                [leaf] = plan.leaves
                assert has_only_constraints(leaf), condition
                arrays = [pa.array(values, pa.string() if name in ("name", "city") else pa.int32()) for name, values in USERS.items()]
                arrays = [each.dictionary_encode() if has_dictionaries and each.type == pa.string() else each for each in arrays]
                rows = pa.table({name: arrays[position] for name, position in leaf.columns})
                ids = [name for name, position in leaf.columns if position == 0]
                found = constrained_rows(leaf, rows, ids, [value for _, value in parameters])
                assert found is not None
                assert found.column(0).to_pylist() == [row[0] for row in expected], condition

    trio.run(main)


def test_other_conditions_are_left_to_duckdb() -> None:
    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            for rows in (
                "users WHERE age % 2 = 0",
                "users WHERE age < 30.5",
                "users WHERE age = 25 AND name <> city",
                "users WHERE city > 'c'",
                "kinds WHERE d = 1",
                "kinds WHERE c = 'x '",
            ):
                plan, _ = await session.result(f"SELECT id FROM {rows}")
                assert not has_only_constraints(plan.leaves[0]), rows
            plan, _ = await session.result("SELECT id FROM users WHERE age < 5000000000")
            names = [name for name, _ in plan.leaves[0].columns]
            assert constrained_rows(plan.leaves[0], pa.table({name: pa.array([1], pa.int32()) for name in names}), names, ()) is None

    trio.run(main)
