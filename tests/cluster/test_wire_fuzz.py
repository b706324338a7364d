"""A short run of malformed input to a node's port.  `make fuzz-wire` runs all of it."""

import pytest

from dsdb.cli.processes import ProcessCluster
from tests.wire.fuzz import WireFuzz

SHORT = (
    "sub-queries 100,000 deep",
    "a sum of 50,000 terms",
    "50,000 conditions",
    "nested comments",
    "NUL in a text",
    "a lone surrogate",
    "an integer of 1,000,000 digits",
    "a decimal with a tiny exponent",
    "a huge exponent to store",
    "too few parameters",
    "parameter 1,000,000,000",
)

ATTEMPTS = 3
"""On a busy machine a lease may move or a ping may be slow without any attack, so only an effect in every attempt counts."""


@pytest.fixture
def cluster(tmp_path):
    """A new cluster, because the groups and loads of earlier tests can keep the numbers of leases uneven."""
    with ProcessCluster(tmp_path, nodes=3, http=True) as found:
        found.wait_replicated(3)
        yield found


@pytest.mark.slow
@pytest.mark.long
def test_attacks_on_a_port_do_not_affect_other_clients(cluster: ProcessCluster) -> None:
    for _ in range(ATTEMPTS):
        fuzz = WireFuzz(cluster, seed=4)
        fuzz.attack(seconds=0, rounds_min=1)
        fuzz.loris(100)
        fuzz.say(list(SHORT))
        fuzz.finish()
        if not fuzz.faults:
            break
    assert not fuzz.faults, fuzz.report()
