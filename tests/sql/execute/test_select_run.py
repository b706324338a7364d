"""Execution of plans: streaming, memory limits, errors and early ends."""

import time
from collections.abc import AsyncIterator
from typing import Any

import pyarrow as pa
import pytest
import trio

from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits
from dsdb.sql.errors import DivisionByZeroError, OutOfMemoryError
from dsdb.sql.execute.duckdb_queries import leaves
from dsdb.sql.execute.duckdb_queries.select import QueryRun
from dsdb.sql.plan.duckdb_plans.join_keys import KeyEdge
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.runs import strategy
from dsdb.sql.plan.runs.distributed_joins import with_hash_join
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import ExchangeBrokenError, RangeUnavailableError
from dsdb.sql.rows.result_columns import arrow_schema
from dsdb.sql.types.sql_type import INT
from tests.sql.select_session import NOW, SelectSession


async def table_of(run: QueryRun, plan: SelectPlan) -> pa.Table:
    """Return all rows of a result."""
    batches: Any = (await run.result(plan)).batches
    return pa.Table.from_batches([batch async for batch in batches], arrow_schema(plan.columns))


def test_batches_have_the_schema_of_the_result() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            for sql in ("SELECT * FROM kinds", "SELECT * FROM kinds ORDER BY id", "SELECT n + 1, u FROM kinds", "SELECT * FROM empty"):
                plan = session.plan(sql)
                table = await table_of(QueryRun([NOW], session.store.begin(), session.runner, session.duckdb), plan)
                assert table.schema == arrow_schema(plan.columns), sql

    trio.run(main)


def test_closing_a_result_early_stops_its_leaf() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            plan = session.plan("SELECT id FROM users")
            result = await QueryRun([NOW], session.store.begin(), session.runner, session.duckdb).result(plan)
            batches: Any = result.batches
            assert (await anext(batches)).num_rows == 3
            assert session.runner.closed == 0
            await batches.aclose()
            assert session.runner.closed == 1

    trio.run(main)


def test_a_leaf_stops_when_the_limit_is_reached() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            assert len(await session.query("SELECT id FROM users LIMIT 2")) == 2
            [stage] = session.runner.stages
            assert (stage.sql, stage.scan.limit, session.runner.closed) == (None, 2, 1)

    trio.run(main)


def test_a_limit_applies_after_the_filter() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            assert len(await session.query("SELECT id FROM users WHERE age = 25 LIMIT 2")) == 2
            [stage] = session.runner.stages
            assert stage.scan.limit is None
            assert str(stage.sql).endswith("LIMIT 2")

    trio.run(main)


def test_each_column_is_read_once_and_only_if_needed() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            await session.query("SELECT count(*) FROM users WHERE city = 'paris'")
            [stage] = session.runner.stages
            assert len(stage.scan.columns) == 1
            await session.query("SELECT max(age) FROM users WHERE id > 1")
            assert [column.column_id for column in session.runner.stages[1].scan.columns] == [4]

    trio.run(main)


def test_a_query_that_gathers_too_much_fails() -> None:
    async def main() -> None:
        limits = DuckdbLimits(memory_bytes_max=64 << 20, spill_bytes_max=64, exchange_bytes_max=64, connections=1)
        async with SelectSession(limits) as session:
            with pytest.raises(OutOfMemoryError, match="gathers"):
                await session.query("SELECT * FROM users ORDER BY age")
            assert list(session.duckdb.spill_directory.iterdir()) == []

    trio.run(main)


def test_inputs_larger_than_memory_are_spilled_to_files() -> None:
    joined = "SELECT * FROM users JOIN orders ON users.id = orders.user_id ORDER BY 1, 2, 3, 4, 5, 6"

    async def run(limits: DuckdbLimits) -> str:
        async with SelectSession(limits) as session:
            found = [await session.query(sql) for sql in (joined, "SELECT * FROM kinds ORDER BY big, id")]
            assert list(session.duckdb.spill_directory.iterdir()) == []
            # Compare as text, because a row has a NaN, which is not equal to itself.
            return repr(found)

    small = trio.run(run, DuckdbLimits(memory_bytes_max=64 << 20, exchange_bytes_max=64, connections=1))
    assert small == trio.run(run, DuckdbLimits(memory_bytes_max=64 << 20, connections=1))


def drive(plan: SelectPlan, *_: object) -> SelectPlan:
    """Plan a broadcast join that runs where the second leaf's rows are."""
    plain = plan.plain or plan
    assert plain.broadcasts is not None
    return plain.broadcasts.by("t2") or plan


def test_broadcast_rows_also_provide_join_keys_for_another_leaf(monkeypatch: pytest.MonkeyPatch) -> None:
    def waits(plan: SelectPlan, _: object) -> dict[str, list[KeyEdge]]:
        outside, _, sent = plan.leaves
        return {"t1": [KeyEdge(source="t3", source_column=sent.columns[0][0], target="t1", target_column=outside.columns[0][0])]}

    async def main() -> None:
        sql = """SELECT each.id, n, amount FROM orders JOIN (
                     SELECT id, count(*) AS n FROM users, orders WHERE id = user_id GROUP BY id
                 ) AS each ON user_id = each.id ORDER BY 1, 2, 3"""
        async with SelectSession() as session:
            expected = await session.query(sql)
            monkeypatch.setattr(strategy, "plan_distributed", drive)
            monkeypatch.setattr(strategy, "plan_semi_joins", waits)
            for _ in range(10):  # the leaves may start in either order
                session.runner.stages.clear()
                assert await session.query(sql) == expected
                # The second leaf receives the third one's rows, and the first one receives their keys.
                assert [bool(stage.beside) for stage in session.runner.stages] == [False, True, True]

    trio.run(main)


def test_a_leaf_is_gathered_if_the_broadcast_would_be_too_large(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        sql = "SELECT city, count(*) FROM users, orders WHERE id = user_id GROUP BY city ORDER BY 1"
        async with SelectSession() as session:
            expected = await session.query(sql)
            session.runner.stages.clear()
            monkeypatch.setattr(strategy, "plan_distributed", drive)
            assert await session.query(sql) == expected
            assert [bool(stage.beside) for stage in session.runner.stages] == [False, True]
            session.runner.stages.clear()
            monkeypatch.setattr(leaves, "SENT_BYTES_MAX", 10)
            assert await session.query(sql) == expected
            assert [bool(stage.beside) for stage in session.runner.stages] == [False, False, False]

    trio.run(main)


def test_a_join_is_distributed_if_its_tables_are_too_large_to_be_scanned_here(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object, **__: object) -> None:
        return None

    async def main() -> None:
        sql = "SELECT city, count(*) FROM users, orders WHERE id = user_id GROUP BY city ORDER BY 1"
        async with SelectSession(has_all=True) as session:
            expected = await session.query(sql)
            assert not session.runner.stages
            monkeypatch.setattr(session.runner, "read_local", refuse)
            monkeypatch.setattr(strategy, "plan_distributed", drive)
            assert await session.query(sql) == expected
            assert [bool(stage.beside) for stage in session.runner.stages] == [False, True]

    trio.run(main)


def test_a_query_is_gathered_after_its_exchange_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    def meet(plan: SelectPlan, *_: object) -> SelectPlan:
        driven = drive(plan)
        (edge,) = [edge for leaf in driven.leaves if leaf.partial is not None for edge in leaf.partial.edges]
        return with_hash_join(driven, "t2", edge)

    async def break_off(*_: object) -> None:
        raise ExchangeBrokenError("a node is gone")

    async def main() -> None:
        sql = "SELECT city, count(*) FROM users, orders WHERE id = user_id GROUP BY city ORDER BY 1"
        async with SelectSession() as session:
            expected = await session.query(sql)
            monkeypatch.setattr(strategy, "plan_distributed", meet)
            assert await session.query(sql) == expected
            assert len(session.runner.exchanges) == 1
            monkeypatch.setattr(session.runner, "exchange", break_off)
            assert await session.query(sql) == expected

    trio.run(main)


class FailingRunner:
    """Implements `ports.transactions.StageRunner`.  Its second leaf fails while the others wait forever."""

    def seen_rows(self, spans: object) -> int | None:
        return None

    def machines(self) -> int:
        return 2

    async def has_local_replicas(self, scans: object) -> bool:
        return False

    async def run(self, stage: LeafStage, txn: object, report: object = None) -> AsyncIterator[pa.RecordBatch]:
        if "c5" in stage.scan.names:
            raise RangeUnavailableError("range 7 has no leaseholder")
        await trio.sleep_forever()
        yield pa.RecordBatch.from_pydict({})


def test_the_error_of_a_leaf_stops_the_others_and_is_raised_unchanged() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            plan = session.plan("SELECT name, amount FROM users JOIN orders ON id = user_id")
            with trio.fail_after(60), pytest.raises(RangeUnavailableError):
                await QueryRun([NOW], session.store.begin(), FailingRunner(), session.duckdb).result(plan)  # type: ignore[arg-type]

    trio.run(main)


def test_errors_of_a_streaming_leaf_are_raised_while_reading() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            plan = session.plan("SELECT 1 / (id - 3) FROM users")
            result = await QueryRun([NOW], session.store.begin(), session.runner, session.duckdb).result(plan)
            batches: Any = result.batches
            with pytest.raises(DivisionByZeroError):
                [batch async for batch in batches]

    trio.run(main)


def test_a_cancelled_statement_stops_in_duckdb() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i % 1000 + 1 FROM n) SELECT count(*) FROM n"
            started = time.monotonic()
            with trio.move_on_after(0.2):
                await session.query(endless)
            assert time.monotonic() - started < 20
            assert await session.query("SELECT 1") == [(1,)]

    trio.run(main)


def test_one_plan_serves_all_parameter_values() -> None:
    async def main() -> None:
        async with SelectSession() as session:
            plan = session.plan("SELECT name FROM users WHERE id = $1", [(INT, None)])
            names = []
            for number in (1, 5, 9):
                table = await table_of(QueryRun([number, NOW], session.store.begin(), session.runner, session.duckdb), plan)
                names.append(table.column("name").to_pylist())
            assert names == [["ann"], ["eve"], []]

    trio.run(main)
