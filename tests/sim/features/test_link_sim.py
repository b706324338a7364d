"""Some runs of the simulation of broken links.  `make mutants` checks that it finds planted faults."""

import logging
from collections import Counter

import pytest

from tests.sim.features.link_sim import Plan, simulate

PLANS = [
    pytest.param(Plan(3, ((0, 1, "dropped"),)), id="three"),
    pytest.param(Plan(3, ((1, 2, "dropped one way"), (2, 0, "stalled"), (0, 1, "rejected"))), id="each-link", marks=pytest.mark.long),
    pytest.param(Plan(5, ((0, 4, "dropped"), (3, 1, "dropped one way"))), id="five", marks=pytest.mark.long),
    pytest.param(Plan(3, ((0, 1, "dropped one way"),), has_clients=True), id="clients", marks=pytest.mark.long),
]


@pytest.mark.parametrize("plan", PLANS)
def test_every_node_serves_while_a_link_is_broken(plan: Plan, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    simulate(1, events, plan)
    assert sum(count for name, count in events.items() if name.startswith("link: ")) == len(plan.links)


@pytest.mark.long
def test_without_a_relay_the_ends_of_a_broken_link_are_not_ready(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    simulate(1, events, Plan(3, ((0, 1, "dropped"),), has_relays=False))
    assert events["hosts not ready"] == 2
