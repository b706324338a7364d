"""The row executor's tries at a query cost little, and let other tasks run.  It takes over if DuckDB fails."""

import contextlib
from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio

from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.errors import DivisionByZeroError
from dsdb.sql.execute.operators.duckdb_operators import REPEATED_RUNS, Trials
from dsdb.sql.execute.operators.run import ALL, Meter, Run
from dsdb.sql.plan.operators import Adaptive, Estimate
from dsdb.sql.session.state.attempt import Pace
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

BUDGET = 64_000


def _tries(cost: int, runs: int) -> list[tuple[int, int]]:
    """Return the number and the budget of each run that tries the rows of a query, which cost so much."""
    unused, tries = cast(Any, None), list[tuple[int, int]]()
    number = 0

    async def produce(run: Run, wanted: int) -> list:
        tries.append((number, run.meter.left))
        run.meter.spend(cost)
        return []

    adaptive = Adaptive(columns=(), estimate=Estimate(1e6, 1e6), by_rows=unused, in_duckdb=unused, budget=BUDGET, duckdb_runs=1)
    trials = Trials(adaptive, SimpleNamespace(rows=lambda _: produce))
    while (number := number + 1) <= runs:
        trio.run(trials.rows, Run(unused, (), unused, Meter(ALL, False, Pace())))
    return tries


def test_the_budget_grows_with_the_runs_in_duckdb() -> None:
    assert _tries(10**6, 140) == [(2, 2_000), (5, 4_000), (10, 8_000), (19, 16_000), (36, 32_000), (69, BUDGET), (134, BUDGET)]


def test_a_query_that_was_overestimated_stays_with_the_rows() -> None:
    assert _tries(3_000, 7) == [(2, 2_000), (5, 4_000), (6, BUDGET), (7, BUDGET)]


def test_a_failed_trial_is_repeated_at_once_only_with_other_parameters() -> None:
    unused, tries = cast(Any, None), list[object]()

    async def produce(run: Run, wanted: int) -> list:
        tries.append(run.values[0])
        run.meter.spend(10**6 if run.values[0] == "common" else 1)
        return []

    in_duckdb = cast(Any, SimpleNamespace(is_correlated=False))
    adaptive = Adaptive(columns=(), estimate=Estimate(1, 1), by_rows=unused, in_duckdb=in_duckdb, budget=BUDGET, duckdb_runs=0)
    trials = Trials(adaptive, SimpleNamespace(rows=lambda _: produce))

    def tried(*parameters: str) -> list[object]:
        tries.clear()
        for now, parameter in enumerate(parameters):
            trio.run(trials.rows, Run(unused, (parameter, *[now] * len(STATEMENT_VALUES)), unused, Meter(ALL, False, Pace())))
        return tries

    assert tried("common", "common", "common", "rare", "rare") == ["common", "rare", "rare"]
    assert tried(*["common"] * (REPEATED_RUNS + 2)) == ["common", "common"]


SETUP = """
    CREATE TABLE t (id int PRIMARY KEY, b text); INSERT INTO t SELECT n, n % 10 FROM generate_series(1, {}) n;
    CREATE AGGREGATE joined(text) (sfunc = textcat, stype = text)
"""


class _Steps(trio.abc.Instrument):
    count = 0

    def before_task_step(self, task):
        self.count += 1


def _results(rows, *queries):
    """Return the rows of each query over a table of so many rows, and how often it has let other tasks run."""
    steps, found = _Steps(), []

    async def main():
        with contextlib.closing(LocalDatabase()) as database:
            await database.found()
            await database.run(session := SessionState(), SETUP.format(rows))
            for query in queries:
                steps.count = 0
                found.append(((await database.run(session, query))[-1][1], steps.count))

    trio.run(main, instruments=[steps])
    return found


def test_many_short_trials_let_other_tasks_run():
    """No trial alone does enough work for a pause."""
    query = "SELECT count((SELECT joined(n::text) FROM generate_series(1, {}) n WHERE n + 0 = id)) FROM t"
    [(_, least), (rows, steps)] = _results(200, query.format(1), query.format(500))
    assert rows == [(200,)]
    assert steps > least + 15, (steps, least)


@pytest.mark.long
def test_no_statement_begins_to_fail_when_duckdb_takes_it():
    queries = ("SELECT length(string_agg(b, b)) FROM t", "SELECT sum(interval '1000 hours' + id * interval '0 s') > '0' FROM t")
    assert [rows for rows, _ in _results(30_000, *queries)] == [[(59_999,)], [(True,)]]


def test_an_error_that_both_executors_meet_stays():
    with pytest.raises(DivisionByZeroError):
        _results(5_000, "SELECT sum(1 / (id - 4999)) FROM t")


def test_wide_rows_use_up_a_budget_sooner_although_the_query_needs_few_of_their_columns():
    widening = "ALTER TABLE t " + ", ".join(f"ADD c{number} int" for number in range(40))
    query = "EXPLAIN ANALYZE SELECT max(b) FROM t WHERE id BETWEEN 1 AND 900"
    narrow, _, wide = ["given up" in str(rows) for rows, _ in _results(2_000, query, widening, query)]
    assert (narrow, wide) == (False, True)
