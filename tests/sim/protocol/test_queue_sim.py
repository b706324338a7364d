"""Scans that skip deleted rows find every job, while leases move, ranges split and merge, replicas are copied and nodes crash."""

from collections import Counter

import pytest

from tests.sim.protocol.protocol_sim import simulate
from tests.sim.protocol.queue_clients import QUEUE


@pytest.mark.long
@pytest.mark.parametrize("faults", [("split", "transfer", "crash"), ("split", "merge", "transfer"), ("snapshots", "members", "crash")])
def test_no_job_is_lost_or_doubled(faults: tuple[str, ...]) -> None:
    events: Counter[str] = Counter()
    for seed in (1, 2, 3):
        simulate(seed, 15.0, faults, clients=(QUEUE,), events=events)
    assert events[f"{QUEUE}: done"] > 100
    assert events["store: dead spans"] > 0
