"""Some seeds of the simulation of advisory locks and table locks.  `make mutants` checks that it finds planted faults."""

import logging
from collections import Counter

import pytest

from tests.sim.advisory_sim import simulate

WANTED = {"turns": 30, "tables locked": 2, "session ended by its node": 1, "outage: power": 1, "outage: stopped clock": 1}


@pytest.mark.long
def test_locks_exclude_under_faults(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    for seed in range(1, 30):
        simulate(seed, events)
        if all(events[kind] >= least for kind, least in WANTED.items()):
            return
    raise AssertionError(f"seen too seldom: { {kind: events[kind] for kind in WANTED} }")
