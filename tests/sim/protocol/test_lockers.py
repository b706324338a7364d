"""Short runs of the protocol simulator with transactions that wait for each other's locks (`lock_clients`)."""

from collections import Counter

import pytest

from tests.seeds import SCALE
from tests.sim.mutants.protocol_mutants import quiet  # noqa: F401 (a fixture)
from tests.sim.protocol.lock_clients import CALM
from tests.sim.protocol.protocol_sim import simulate


def test_without_faults_only_deadlocks_restart_a_transaction() -> None:
    events: Counter[str] = Counter()
    expected = ("lists: done", "locks: victim", "txn: blocked_commits")
    for seed in range(1, 9):
        run = simulate(seed, 8.0, (CALM,), clients=("lockers",))
        if run.clients.is_calm:  # other seeds have tiny lock tables, which lose locks
            events += run.events
        if min(events[name] for name in expected) >= 3:
            break
    assert min(events[name] for name in expected) >= 3, events
    assert not events["lists: TransactionRetryError"]


@pytest.mark.long
def test_waits_end_under_lease_moves_splits_and_crashes() -> None:
    events: Counter[str] = Counter()
    expected = ("lists: done", "locks: victim", "txn: blocked_commits", "txn: flushed_commits", "split", "transferred")
    for seed in range(1, 9 * SCALE):
        simulate(seed, 40.0, (CALM, "storm", "split", "crash", "loss", "stop"), clients=("lockers", "lockers", "lists"), events=events)
        if seed >= 3 * SCALE and min(events[name] for name in expected) >= 5:
            break
    assert min(events[name] for name in expected) >= 5, events
