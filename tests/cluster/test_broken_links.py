"""Real nodes serve all ranges while the link between two leaseholders is broken.  `make links` measures how soon."""

import contextlib
from pathlib import Path

import pytest

from tests.faults.chaos_cluster import ChaosCluster
from tests.faults.links import Trial
from tests.faults.proxy import ProxyNetwork


@pytest.mark.long
def test_calls_go_round_a_broken_link_and_return_to_it(tmp_path: Path) -> None:
    with contextlib.closing(ChaosCluster(tmp_path, ProxyNetwork())) as cluster:
        trial = Trial(cluster, 3)
        trial.set_up()
        trial.break_link(1, 2, is_one_way=False)
        trial.finish()
