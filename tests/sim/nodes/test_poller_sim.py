"""Short runs of the simulation of whole nodes on the real poller and scheduler."""

import logging
from collections import Counter

import pytest

from dsdb.env.poller import current_poller
from tests.sim.nodes.poller_sim import BUSY_SYNC, DIRECT_STEP, SYNC_WAITED, Run
from tests.sim.nodes.simulated_poller import FULL_READ, PARTIAL_SEND

SEEDS_MAX = 20


def test_properties_hold_under_faults_with_the_poller(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)  # hide the log lines of nodes that die
    events = Counter[str]()
    wanted = (DIRECT_STEP, PARTIAL_SEND, FULL_READ, SYNC_WAITED, BUSY_SYNC, "append acknowledged", "increment acknowledged")
    for seed in range(1, SEEDS_MAX):
        Run(seed, 0.5, ("crash",), ("count", "append")).simulate(events)
        assert current_poller() is None
        if not (unseen := [event for event in wanted if not events[event]]):
            break
    assert not unseen
