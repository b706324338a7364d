"""Graphs of stages give the right answers, also under faults, and leave nothing behind.  `exchange_sim` is the search."""

from collections import Counter

import pytest

from tests.seeds import SCALE
from tests.sim.features import exchange_sim


def test_generated_queries_run_as_graphs() -> None:
    events = Counter[str]()
    exchange_sim.simulate(1, events, (exchange_sim.CANCEL,), queries=12, struck=5)
    assert events["query: by a graph"] >= 8
    assert all(events[name] for name in ("exchange: hash", "exchange: all", "batches in files", "task: smaller parts", "fault: cancel"))


@pytest.mark.long
def test_graphs_survive_faults() -> None:
    events = Counter[str]()
    for seed in range(2, 2 + SCALE):
        exchange_sim.simulate(seed, events, queries=20, struck=6)
    exchange_sim.simulate(1, events, ("resets",), queries=4, struck=20)
    assert events["query: by a graph"] > 4 * events["query: without a graph"]
    assert events["graph: ExchangeBrokenError"] > 0
    assert events["under faults: right answer"] > 0
