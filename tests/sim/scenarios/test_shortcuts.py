"""The switches of the shortcuts: each costs the round trips that its shortcut saves, and may flip at any moment."""

import logging
from collections import Counter

import pytest
import trio

from bench.scale_out.load import POSTGRES_MODE, with_literals
from bench.shortcuts.cases import CASES, MISPLACED, NODES, Case, set_up
from dsdb.kv.shortcuts import Shortcuts
from dsdb.store.leases import read_leases
from tests.sim.features import read_sim
from tests.sim.random_switches import random_switches
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import ROUND_TRIP_MS, SlowCluster, round_trips

pytestmark = pytest.mark.long

ROUND_TRIPS = {
    "latched_reads": [0, 1, 0],
    "read_leases": [0, 1, 0],
    "index_copies": [0, 1, 0],
    "lookup_prefetch": [1, 3, 1],
    "borrowed_timestamps": [2, 5, 2],
    "speculative_reads": [1, 7, 1],
    "follower_commits": [1, 2, 1],
}
"""With the switch on, off, and on again."""
SEED = 2500
"""It flips the switches that `read_sim` uses most, and often."""


async def fewest_round_trips(cluster: SlowCluster, case: Case) -> int:
    session = cluster.session(case.gateway)
    await session.execute(POSTGRES_MODE)
    return min([await round_trips(session, *[with_literals((text, row)) for text in case.statements]) for row in range(1, 5)])


def test_each_setting_switches_its_shortcut_while_the_cluster_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read_leases, "READS_MIN", 1)
    monkeypatch.setattr(read_leases, "QUIET_S", 0.0)
    found: dict[str, list[int]] = {name: [] for name in Shortcuts.__struct_fields__}

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await (cluster := SlowCluster(NODES)).start(nursery)
            await cluster.session(1).execute(*set_up())
            await cluster.wait_replicated()
            with trio.fail_after(60):
                while await cluster.session(1).execute(MISPLACED) or cluster.parts[NODES].store.descriptors():  # noqa: ASYNC110
                    await trio.sleep(1)
            cluster.lengthen(ROUND_TRIP_MS)
            for name, case in CASES.items():
                for value in ("on", "false", "DEFAULT"):
                    await cluster.session(case.gateway).execute(f"SET CLUSTER SETTING enable_{name} = {value}")
                    found[name].append(await fewest_round_trips(cluster, case))
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
    assert found == ROUND_TRIPS


def test_queries_fit_the_order_of_commits_while_switches_flip(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    events: Counter[str] = Counter()
    with random_switches(SEED, events):
        read_sim.simulate(SEED, events)
    for name in ("latched_reads", "read_leases", "lookup_prefetch", "speculative_reads"):
        assert events[f"switched on again: {name}"], name
    assert events["reads under a read lease"]
