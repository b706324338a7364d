"""A stall costs an overloaded store no lease, and leaves no range without a leader for long."""

from collections.abc import Sequence

import pytest
import trio

from dsdb.kv.ids import RangeId, StoreId
from dsdb.raft.ready import Role
from dsdb.store.leases.ticker import ReplicasByLeader, Ticker
from tests.store.store_cluster import Cluster, simulate

TABLES, FIRST = RangeId(2), StoreId(1)


def delay_ticks(cluster: Cluster, stores: Sequence[int], late_s: float) -> None:
    for store in map(cluster.store, stores):
        store._context.traffic.is_steady = True
        store.ticker.pause_s = lambda now, ticker=store.ticker: Ticker.pause_s(ticker, now) + late_s


async def write_with_lag(cluster: Cluster, late_s: float, seconds: int) -> int:
    """Return the term afterwards."""
    delay_ticks(cluster, cluster.ids, late_s)
    for _ in range(10 * seconds):
        await cluster.put(b"t1", b"v")
        await trio.sleep(0.1)
    return cluster.store(FIRST).ticker._replicas[TABLES].raft.term


async def a_silence_in_an_overload_causes_no_election(cluster: Cluster) -> None:
    term = await write_with_lag(cluster, 0.04, 8)
    cluster.network.isolate(FIRST, cluster.ids)
    await trio.sleep(0.8)
    assert not cluster.store(FIRST).holds_lease(TABLES), "no lease counts on the grace period"
    await trio.sleep(1.2)
    cluster.network.heal()
    assert await write_with_lag(cluster, 0.04, 2) == term
    cluster.kill(FIRST)
    await cluster.wait_leaseholder(TABLES, timeout_s=3, but=FIRST)


async def the_grace_period_ends_with_the_overload(cluster: Cluster) -> None:
    await write_with_lag(cluster, 0.1, 8)
    await write_with_lag(cluster, 0.0, 12)
    cluster.kill(FIRST)
    await trio.sleep(1)
    assert cluster.leaseholder(TABLES) is not None


async def a_leader_that_returns_during_an_election_campaigns_soon(cluster: Cluster) -> None:
    await write_with_lag(cluster, 0.0, 2)
    ticker, rivals = cluster.store(FIRST).ticker, [cluster.store(each).ticker._replicas[TABLES].raft for each in cluster.ids[1:]]
    ticker.tick = lambda: None
    ticker._needed_peers = lambda _: cluster.ids[1:]  # as if it still led another range
    for each in cluster.ids[1:]:
        cluster.disks[each].sync_s = 0.1
    cluster.network.isolate(FIRST, cluster.ids)
    await cluster.eventually(lambda: any(raft.role is Role.CANDIDATE for raft in rivals))
    del ticker.tick
    cluster.network.heal()
    delay_ticks(cluster, cluster.ids, 0.1)
    await cluster.eventually(lambda: not ticker._replicas[TABLES].is_leader)
    await trio.sleep(1.2)
    assert cluster.leaseholder(TABLES) is not None


MUTANTS = {
    a_silence_in_an_overload_causes_no_election: (Ticker, "_overload_grace_s", 0.0),
    the_grace_period_ends_with_the_overload: (Ticker, "_overload_grace_s", 1.0),
    a_leader_that_returns_during_an_election_campaigns_soon: (ReplicasByLeader, "leads", False),
}


@pytest.mark.parametrize("history", MUTANTS)
def test_a_history_passes_and_finds_its_mutant(history, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        with trio.fail_after(60):
            await history(cluster)

    simulate(3, body)
    owner, method, result = MUTANTS[history]
    monkeypatch.setattr(owner, method, lambda *_: result)
    with pytest.RaisesGroup(AssertionError, allow_unwrapped=True, flatten_subgroups=True):
        simulate(3, body)
