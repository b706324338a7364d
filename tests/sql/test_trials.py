"""The row executor's tries at a query cost little, and let other tasks run.  It takes over if the engine fails."""

from typing import Any, cast

import pytest
import trio

from dsdb.sql.errors import DivisionByZeroError
from dsdb.sql.execute.connection.pace import Pace
from dsdb.sql.execute.connection.session_state import SessionState
from dsdb.sql.execute.operators.engine import Trials
from dsdb.sql.execute.operators.run import ALL, Consumer, Meter, Run
from dsdb.sql.plan.operators import Adaptive, Estimate
from tests.sql.conformance import LocalDatabase

BUDGET = 64_000


def _tries(cost: int, runs: int) -> list[tuple[int, int]]:
    """Return the number and the budget of each run that tries the rows of a query, which cost so much."""
    unused, tries = cast(Any, None), list[tuple[int, int]]()
    number = 0

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        tries.append((number, run.meter.left))
        run.meter.spend(cost)
        return wanted

    adaptive = Adaptive(columns=(), estimate=Estimate(1e6, 1e6), by_rows=unused, in_engine=unused, budget=BUDGET, engine_runs=1)
    trials = Trials(adaptive, lambda _: produce)
    while (number := number + 1) <= runs:
        trio.run(trials.rows, Run(unused, (), unused, Meter(ALL, False, Pace())))
    return tries


def test_the_budget_grows_with_the_runs_in_the_engine() -> None:
    assert _tries(10**6, 140) == [(2, 2_000), (5, 4_000), (10, 8_000), (19, 16_000), (36, 32_000), (69, BUDGET), (134, BUDGET)]


def test_a_query_that_was_overestimated_stays_with_the_rows() -> None:
    assert _tries(3_000, 7) == [(2, 2_000), (5, 4_000), (6, BUDGET), (7, BUDGET)]


SETUP = """
    CREATE TABLE t (id int PRIMARY KEY, b text); INSERT INTO t SELECT n, n % 10 FROM generate_series(1, {}) n;
    CREATE AGGREGATE joined(text) (sfunc = textcat, stype = text);
    CREATE FUNCTION counted(i int) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT count(*) FROM generate_series(1, 900) n WHERE n > i'
"""


def _results(rows, *queries):
    """Return the rows of each query, and how often another task has run meanwhile."""
    found, turns = [], 0

    async def count_turns():
        nonlocal turns
        while True:
            turns += 1
            await trio.lowlevel.checkpoint()

    async def main():
        nonlocal turns
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, SETUP.format(rows))
        try:
            for query in queries:
                turns = 0
                found.append(((await database.run(session, query))[-1][1], turns))
        finally:
            database.close()

    async def both():
        async with trio.open_nursery() as nursery:
            if rows < 1_000:
                nursery.start_soon(count_turns)
            await main()
            nursery.cancel_scope.cancel()

    trio.run(both)
    return found


def test_many_short_trials_let_other_tasks_run():
    inner = "SELECT joined(a.b) FROM generate_series(1, 300) n JOIN (VALUES ('x')) a(b) ON n > o.id"
    [(rows, turns)] = _results(100, f"SELECT count(({inner})) FROM t o")
    assert rows == [(100,)]
    assert turns > 10


def test_no_statement_begins_to_fail_when_the_engine_takes_it():
    found = _results(
        30_000,
        "SELECT length(string_agg(b, b)) FROM t",
        "SELECT sum(interval '1000 hours' + id * interval '0 s') > '0' FROM t",
        "SELECT count(*) FROM t WHERE num_nonnulls(id, b) = 2",
    )
    assert [rows for rows, _ in found] == [[(59_999,)], [(True,)], [(30_000,)]]


def test_an_error_that_both_executors_meet_stays():
    with pytest.RaisesGroup(DivisionByZeroError):
        _results(3_000, "SELECT sum(1 / (id - 2999)) FROM t")
