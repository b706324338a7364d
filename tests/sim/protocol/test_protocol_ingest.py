"""Short runs of the protocol simulator with block intents, which must also see rare events.

`python -m tests.sim.protocol.protocol_sim --search MINUTES --ingests [--elastic]` searches longer, and lists the rare events that it has
not seen.
"""

import logging
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.sim.protocol.change_events import RARE_CHANGES
from tests.sim.protocol.ingest_events import RARE_INGESTS
from tests.sim.protocol.protocol_ingest import KINDS
from tests.sim.protocol.protocol_sim import simulate

Seeds = tuple[tuple[int, float, tuple[str, ...], bool | tuple[str, ...]], ...]
"""Runs: the seed, the seconds, the faults and the acts of the clients."""
SEEDS: Seeds = (
    (12, 25.0, ("gateway", "transfer"), KINDS),
    (4, 25.0, ("gateway", "power"), KINDS),
    (18, 15.0, ("storm", "late"), KINDS),
    (14, 25.0, ("crash", "split"), KINDS),
    (1, 10.0, ("relaid",), KINDS),
    (24, 6.0, ("resolve twice", "late"), ("ingest", "read", "write")),
    # Writers abort the ingests of dead gateways.
    (1, 10.0, ("orphan",), ("ingest", "write")),
)
CHANGE_SEEDS: Seeds = (
    (2, 8.0, ("block echo", "stalls"), True),
    (5, 8.0, ("torn merge",), True),
    (6, 8.0, ("relaid", "transfer"), True),
    # Busy hosts resolve slowly, so readers meet block intents that are committed.
    (1, 4.0, ("block echo", "busy"), ("repeat", "read")),
)
ROUNDS_MAX = 12
"""If a change of the product has moved the rare events, so many rounds with other seeds may follow."""
AT_LEAST = 3
"""Least count of each rare event over all seeds."""
SELDOM = {
    "rare: gateway died while it laid blocks": 2,
    "rare: block intent laid after its transaction was aborted": 0,
    "rare: block intent settled as it was old": 0,
    "rare: block intent laid where a replica had something": 0,
    "rare: block intent met by a split": 0,
    "rare: block of a fold parted again in one batch": 0,
    "rare: range split under rows that were being laid": 0,
    "rare: block intent not read while writes stall": 0,
    "rare: merge begun again": 1,
}
"""Rare events with another least count, because they need a special moment or longer runs."""


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    """Hide the log lines of nodes that die."""
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.long
@pytest.mark.parametrize(("seeds", "rare"), [(SEEDS, RARE_INGESTS), (CHANGE_SEEDS, RARE_CHANGES)], ids=["new", "changed"])
def test_rows_in_blocks_are_whole_or_not_there_and_rare_events_happen(seeds: Seeds, rare: tuple[str, ...]) -> None:
    events: Counter[str] = Counter()
    for number in range(ROUNDS_MAX):
        for seed, seconds, faults, acts in seeds:
            simulate(seed + 100 * number, seconds, faults, clients=("registers",), events=events, ingests=acts)
            if not (too_few := {name: events[name] for name in rare if events[name] < SELDOM.get(name, AT_LEAST)}):
                return
    raise AssertionError(too_few)
