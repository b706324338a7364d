"""Runs the simulation of whole nodes inside a test, until its rare events have happened."""

import logging
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.sim.nodes.node_sim import simulate

FAULTS = ("crash", "resets", "transfer", "split", "storm")
SEEDS_MAX = 15


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def simulate_until(wanted: dict[str, int], first: int, seconds: float, faults: tuple[str, ...], clients: tuple[str, ...]) -> None:
    """Run seeds until all wanted events have happened often enough: any change of the product moves them to other seeds."""
    events: Counter[str] = Counter()
    for seed in range(first, first + SEEDS_MAX):
        simulate(seed, seconds, faults, clients=clients, events=events)
        if all(events[kind] >= least for kind, least in wanted.items()):
            return
    raise AssertionError(f"seen too seldom: {[(kind, events[kind]) for kind, least in wanted.items() if events[kind] < least]}")
