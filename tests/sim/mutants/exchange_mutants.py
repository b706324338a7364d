"""Planted faults in graphs of stages, which `exchange_sim` must find: `make mutants`."""

from dataclasses import dataclass
from typing import Any
from unittest import mock

import pytest

from dsdb.flow import exchange, graph
from dsdb.kv.errors import KvError
from dsdb.sql.plan.exchanges import printing
from tests.sim.features import exchange_sim
from tests.sim.mutants import node_mutants


def lost_rows_count_as_none(patch: pytest.MonkeyPatch) -> None:
    """A task goes on without the rows of a node that has restarted or does not answer, so the result is short."""
    fetched = graph.TaskRunner._fetched

    async def without_errors(*arguments: Any) -> Any:
        try:
            async for batch in fetched(*arguments):
                yield batch
        except KvError:
            return

    patch.setattr(graph.TaskRunner, "_fetched", without_errors)


def very_common_keys_meet_no_partners(patch: pytest.MonkeyPatch) -> None:
    """Both sides of a join spread the rows with a very common key."""
    patch.setattr(printing, "ALL_BUCKETS", printing.ANY_BUCKET)


def rows_are_released_too_early(patch: pytest.MonkeyPatch) -> None:
    """A fetch drops the rows that other tasks still need.  The query then gathers its tables, and its answer is right."""
    find = exchange.KeptRows.table

    def find_once(kept: exchange.KeptRows, request: exchange.FetchRequest) -> Any:
        table = find(kept, request)
        kept.release(exchange.Release(request.query, (request.stage,)))
        return table

    patch.setattr(exchange.KeptRows, "table", find_once)


def reads_of_graphs_are_not_noted(patch: pytest.MonkeyPatch) -> None:
    """A serializable transaction commits although rows that its graph has read have changed."""
    run = graph.GraphRunner.run

    async def run_unnoted(runner: graph.GraphRunner, planned: Any, workers: Any, given: Any, txn: Any, *rest: Any) -> Any:
        with mock.patch.object(type(txn), "note_read", return_value=None):
            return await run(runner, planned, workers, given, txn, *rest)

    patch.setattr(graph.GraphRunner, "run", run_unnoted)


@dataclass(frozen=True)
class ExchangeMutant(node_mutants.Mutant):
    """A fault that the queries of `exchange_sim` show."""

    queries: int = exchange_sim.QUERIES
    struck: int = 0

    def run(self, seed: int) -> None:
        exchange_sim.simulate(seed, faults=self.faults, queries=self.queries, struck=self.struck)


MUTANTS = (
    ExchangeMutant(lost_rows_count_as_none, ("crash",), seeds=30, queries=8, struck=30),
    ExchangeMutant(very_common_keys_meet_no_partners, ("resets",), seeds=30),
    ExchangeMutant(rows_are_released_too_early, ("resets",), seeds=5),
    ExchangeMutant(reads_of_graphs_are_not_noted, ("resets",), seeds=5, queries=0),
)
