"""Semi-join reduction, where a leaf reads only rows that match the join keys of another, changes no answer."""

import pathlib
from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa
import pytest
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.plan import strategy
from dsdb.sql.plan.duckdb_plans.join_keys import KeyEdge
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate
from dsdb.sql.plan.runs import semi_joins
from dsdb.sql.plan.runs.semi_joins import KEYS_MAX, join_keys, plan_semi_joins
from tests.sql.select_session import NOW, SelectSession

SCRIPTS = sorted((pathlib.Path(__file__).parents[1] / "testdata").glob("select_*.txt"))
QUERIES = [
    "SELECT name, amount FROM users, orders WHERE id = user_id AND city = 'paris'",
    "SELECT name FROM users WHERE EXISTS (SELECT * FROM orders WHERE user_id = id AND amount > 5) AND age > 1",
    "SELECT name FROM users WHERE NOT EXISTS (SELECT 1 FROM orders WHERE user_id = id) AND id > 1",
    "SELECT name, (SELECT sum(amount) FROM orders WHERE user_id = id) FROM users WHERE city = 'paris'",
    "SELECT name, amount FROM users LEFT JOIN orders ON id = user_id AND amount > 50 WHERE id > 1",
    "SELECT name, amount FROM users LEFT JOIN orders ON id = user_id WHERE user_id = id AND id < 3",
    "SELECT u.name, v.name FROM users u JOIN users v ON u.age = v.age WHERE u.id = 1",
    "SELECT count(*) FROM orders, users, kinds WHERE user_id = users.id AND users.city = 'nowhere'",
    "SELECT name FROM users WHERE id IN (SELECT user_id FROM orders WHERE amount > 1) AND id > 0",
]


class Known:
    """Reports the same number of rows for every span."""

    def __init__(self, rows: int | None) -> None:
        self.rows = rows

    def __call__(self, spans: Sequence[Any]) -> int | None:
        return self.rows


class NoLeafWaitsError(Exception):
    """The query has the same plan with and without row counts."""


def _waiting_leaves(plan: SelectPlan, known: Mapping[str, LeafEstimate]) -> dict[str, list[KeyEdge]]:
    waits = plan_semi_joins(plan, known)
    if not waits:
        raise NoLeafWaitsError
    return waits


async def _compare(queries: Sequence[str], monkeypatch: pytest.MonkeyPatch) -> int:
    """Run each query with and without semi-join reduction, and compare.  Return the number of queries that use it."""
    compared = 0
    async with SelectSession() as session:
        for sql in queries:
            found: list[list[str] | str] = []
            for known, choose in ((10, _waiting_leaves), (None, plan_semi_joins)):
                monkeypatch.setattr(strategy, "plan_semi_joins", choose)
                session.runner.seen_rows = Known(known)  # type: ignore[method-assign]
                try:
                    found.append(sorted(map(repr, await session.query(sql))))
                except SqlError as error:
                    found.append(str(error))
                except NoLeafWaitsError:
                    break
            else:
                compared += 1
                assert found[0] == found[1], sql
    return compared


@pytest.mark.long
def test_answers_do_not_depend_on_semi_join_reduction(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(semi_joins, "WAITING_ROWS_MIN", 0)
    scripted = [
        block.split("\n---\n")[0].strip()
        for path in SCRIPTS
        for block in path.read_text().split("\n\n")
        if "\n---\n" in block and block.startswith("select") and "limit" not in block and "$" not in block
    ]
    assert trio.run(_compare, QUERIES + scripted, monkeypatch) > 50


def seen(plan: SelectPlan, **rows: int) -> dict[str, LeafEstimate]:
    """Return estimates of leaves with given row counts."""
    return {leaf.input_name: LeafEstimate(leaf, [NOW], None, rows[leaf.input_name]) for leaf in plan.leaves if leaf.input_name in rows}


def test_a_leaf_reads_only_rows_that_match_the_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(semi_joins, "WAITING_ROWS_MIN", 0)

    async def stages() -> list[str]:
        async with SelectSession() as session:
            session.runner.seen_rows = Known(10)  # type: ignore[method-assign]
            plan = session.plan(QUERIES[0])
            assert list(plan_semi_joins(plan, seen(plan, t1=10, t2=10))) == ["t2"]
            assert not plan_semi_joins(plan, seen(plan, t1=10)), "the number of orders is unknown"
            assert list(plan_semi_joins(plan, seen(plan, t1=20, t2=10))) == ["t2"], "few of the users are expected"
            assert not plan_semi_joins(plan, seen(plan, t1=4_000, t2=10)), "fewer orders than users of one city"
            return await session.explain(QUERIES[0])

    lines = trio.run(stages)
    assert any(line.strip() == "perhaps only: c5 in t1.c1" for line in lines), lines


def test_many_keys_are_not_sent() -> None:
    edge = KeyEdge(source="t1", source_column="c1", target="t2", target_column="c2")
    other = KeyEdge(source="t3", source_column="c3", target="t2", target_column="c2")
    gathered = {"t1": pa.table({"c1": pa.array([1, None, 1, 2])}), "t3": pa.table({"c3": pa.array(range(KEYS_MAX + 1))})}
    assert join_keys([other], gathered) == {}
    assert join_keys([other, edge], gathered)["c2"].to_pylist() == [1, 2]
