"""Short runs of the protocol simulator with transactions at all isolation levels, under lease moves, splits and crashes."""

from collections import Counter

import pytest

from tests.seeds import SCALE
from tests.sim.mutants.level_mutants import FAULTS
from tests.sim.mutants.protocol_mutants import quiet  # noqa: F401 (a fixture)
from tests.sim.protocol.protocol_sim import simulate


@pytest.mark.long
def test_each_level_keeps_its_promises_under_faults() -> None:
    events: Counter[str] = Counter()
    expected = ("lists: done", "references: child inserted", "references: parent deleted", "txn: flushed_commits", "split", "transferred")
    for seed in range(1, 9 * SCALE):
        simulate(seed, 40.0, FAULTS, clients=("levels", "references", "bank", "levels", "lists"), events=events)
        if seed >= 3 * SCALE and min(events[name] for name in expected) >= 5:
            break
    assert min(events[name] for name in expected) >= 5, events
