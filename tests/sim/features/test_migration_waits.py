"""A node that fails during a migration holds up writers no longer than its leases last.  `migration_waits_sim` is the search."""

from collections import Counter

import pytest

from tests.sim.features.migration_waits_sim import AT_BARRIER, Round, simulate

ROUNDS = {
    "a node that has restarted lifts its barrier": Round(4, "postgres", True, "crash", 2, AT_BARRIER),
    "the barrier of a node that is cut off is lifted": Round(6, "postgres", True, "partition", 13, AT_BARRIER),
    "others lift the barrier of a dead node": Round(4, "postgres", True, "power", 25, AT_BARRIER),
    "a job that waits for a dead node is not adopted": Round(1, "strict", False, "power", 12, 1),
    "a job that another node has completed is not reported as rolled back": Round(1, "postgres", True, "partition", 12.5, 2),
}


@pytest.mark.long
@pytest.mark.parametrize("claim", ROUNDS)
def test_a_fault_during_a_migration(claim: str) -> None:
    events, planned = Counter[str](), ROUNDS[claim]
    for seed in (1, 2):
        simulate(seed, events, [planned])
    assert planned.versions != AT_BARRIER or events["faults at a barrier"]
