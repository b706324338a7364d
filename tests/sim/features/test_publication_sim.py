"""Some seeds of the simulation of a replication slot."""

import logging
from collections import Counter

import pytest

from tests.sim.features.publication_sim import simulate

WANTED = {"transfers streamed": 100, "streams begun": 5, "splits beside the stream": 3, "stops within a transaction": 5}


@pytest.mark.long
def test_the_stream_is_whole_and_in_order_under_faults(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    for seed in range(1, 20):
        simulate(seed, events)
        if all(events[kind] >= least for kind, least in WANTED.items()):
            return
    raise AssertionError(f"seen too seldom: { {kind: events[kind] for kind in WANTED} }")
