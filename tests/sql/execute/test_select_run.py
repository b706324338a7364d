"""Execution of plans: streaming, memory limits, errors and early ends."""

import shutil
import time
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pyarrow as pa
import pytest
import trio

from dsdb.flow import task
from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits
from dsdb.sql.errors import DiskFullError, DivisionByZeroError
from dsdb.sql.execute.duckdb_queries.select import GRAPH_TRIES, QueryRun
from dsdb.sql.plan import strategy
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.exchanges.sizes import Sizes
from dsdb.sql.plan.strategy import Distribute
from dsdb.sql.ports.stage_graph import ExchangeKind, Workers
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import ExchangeBrokenError, RangeUnavailableError
from dsdb.sql.rows.result_columns import arrow_schema
from dsdb.sql.types.sql_type import INT
from tests.sql.select_session import NOW, SESSION, SelectSession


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


def test_a_query_that_gathers_more_than_the_disk_holds_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=20 << 30, free=0))
    monkeypatch.setattr("dsdb.sql.resources.temporary_files.CHECKED_BYTES", 64)

    async def main() -> None:
        limits = DuckdbLimits(memory_bytes_max=64 << 20, exchange_bytes_max=64, connections=1)
        async with SelectSession(limits) as session:
            with pytest.raises(DiskFullError, match="rows of a query"):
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


JOINED = "SELECT city, count(*) FROM users, orders WHERE id = user_id GROUP BY city ORDER BY 1"


def test_broadcast_rows_also_provide_join_keys_for_a_scan_of_another_stage(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        sql = "SELECT name, a.amount FROM users, orders a, orders b WHERE id = a.user_id AND a.day = b.day AND name = 'bob' ORDER BY 2"
        async with SelectSession() as session:
            expected, session.distribute = await session.query(sql), Distribute.ALWAYS
            monkeypatch.setattr(session.runner, "seen_rows", lambda _: 100_000)
            monkeypatch.setattr(Sizes, "broadcast_cost", lambda *_: 1e30)
            monkeypatch.setattr(task, "LARGE_ROWS_MIN", 0)
            assert await session.query(sql) == expected != []
            scanning = [stage for stage in session.runner.graphs[-1].stages if stage.scans and stage.edges]
            assert [stage for stage in scanning if any(edge.source not in stage.sql for edge in stage.edges)]

    trio.run(main)


def test_a_join_is_repartitioned_if_a_broadcast_would_be_too_large(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with SelectSession() as session:
            expected, session.distribute = await session.query(JOINED), Distribute.ALWAYS
            for cost, kinds in ((0.0, [ExchangeKind.ALL]), (1e30, [ExchangeKind.HASH] * 2)):
                monkeypatch.setattr(Sizes, "broadcast_cost", lambda *_, cost=cost: cost)
                assert await session.query(JOINED) == expected
                joining = next(stage for stage in session.runner.graphs[-1].stages if stage.exchanges)
                assert [exchange.kind for exchange in joining.exchanges] == kinds

    trio.run(main)


def test_a_join_is_distributed_if_its_tables_are_too_large_to_be_scanned_here(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object, **__: object) -> None:
        return None

    async def main() -> None:
        async with SelectSession(has_all=True) as session:
            monkeypatch.setattr(session.runner, "seen_rows", lambda _: 2 * strategy.GATHERED_ROWS_MAX)
            expected = await session.query(JOINED)
            assert (session.runner.stages, session.runner.graphs) == ([], [])
            monkeypatch.setattr(session.runner, "read_local", refuse)
            assert await session.query(JOINED) == expected
            assert (len(session.runner.stages), len(session.runner.graphs)) == (0, 1)

    trio.run(main)


def test_a_single_node_runs_no_graph_that_would_pass_all_rows_on(monkeypatch: pytest.MonkeyPatch) -> None:
    async def one_worker(*_: object) -> Workers:
        return Workers((1,), frozenset())

    async def main() -> None:
        async with SelectSession() as session:
            monkeypatch.setattr(session.runner, "seen_rows", lambda _: strategy.LARGE_ROWS_MIN)
            monkeypatch.setattr(session.runner, "workers", one_worker)
            strategist = strategy.Strategist([NOW, SESSION], session.runner)
            passed_on = "WITH w AS MATERIALIZED (SELECT * FROM orders) SELECT * FROM w UNION ALL SELECT * FROM w ORDER BY 1"
            assert isinstance(await strategist.choose(session.plan(passed_on)), strategy.GatherLeaves)
            assert isinstance(await strategist.choose(session.plan(JOINED)), strategy.RunGraph)

    trio.run(main)


@pytest.mark.parametrize(("failures", "graphs", "leaves"), [(0, 1, 0), (GRAPH_TRIES - 1, 1, 0), (GRAPH_TRIES, 0, 2)])
def test_a_broken_graph_runs_again_and_in_the_end_the_query_is_gathered(
    monkeypatch: pytest.MonkeyPatch, failures: int, graphs: int, leaves: int
) -> None:
    async def main() -> None:
        async def break_off(*arguments: Any) -> dict[str, pa.Table]:
            if errors:
                raise errors.pop()
            return await run_graph(*arguments)

        async with SelectSession() as session:
            errors, run_graph = [ExchangeBrokenError("a node is gone")] * failures, session.runner.run_graph
            expected, session.distribute = await session.query(JOINED), Distribute.ALWAYS
            session.runner.stages.clear()
            monkeypatch.setattr(session.runner, "run_graph", break_off)
            assert await session.query(JOINED) == expected
            assert (len(errors), len(session.runner.graphs), len(session.runner.stages)) == (0, graphs, leaves)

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
