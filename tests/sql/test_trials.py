"""The row executor's tries at a query that it is not expected to finish cost little beside the runs in the engine."""

from typing import Any, cast

import trio

from dsdb.sql.execute.operators.engine import Trials
from dsdb.sql.execute.operators.run import ALL, Consumer, Meter, Run
from dsdb.sql.plan.operators import Adaptive, Estimate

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
        trio.run(trials.rows, Run(unused, (), unused, Meter(ALL, False)))
    return tries


def test_the_budget_grows_with_the_runs_in_the_engine() -> None:
    assert _tries(10**6, 140) == [(2, 2_000), (5, 4_000), (10, 8_000), (19, 16_000), (36, 32_000), (69, BUDGET), (134, BUDGET)]


def test_a_query_that_was_overestimated_stays_with_the_rows() -> None:
    assert _tries(3_000, 7) == [(2, 2_000), (5, 4_000), (6, BUDGET), (7, BUDGET)]
