"""Some seeds of the simulations of locks and migrations.  `make mutants` checks that they find planted faults."""

import logging
from collections import Counter

import pytest

from tests.sim.features import migration_sim
from tests.sim.features.advisory_sim import OUTAGES, simulate

WANTED = {"turns": 30, "tables locked": 2, "session ended by its node": 1, "outage: power": 1, "outage: stopped clock": 1}


@pytest.mark.long
def test_locks_exclude_under_faults(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    for seed in range(1, 30):
        # Each kind of outage comes once before any comes again.
        simulate(seed, events, outages=(OUTAGES[seed % len(OUTAGES)],))
        if all(events[kind] >= least for kind, least in WANTED.items()):
            return
    raise AssertionError(f"seen too seldom: { {kind: events[kind] for kind in WANTED} }")


@pytest.mark.long
def test_migrations_lose_nothing_under_faults(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    for seed in range(1, 10):
        migration_sim.simulate(seed, events)
        if min(events[f"migrations in {mode} mode"] for mode in ("postgres", "strict")) >= 4:
            return
    raise AssertionError("too few migrations have committed")
