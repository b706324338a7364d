"""Support between stores at rest, which leave out every second request.  Each mutant breaks one of the histories."""

import pytest
import trio
from msgspec.structs import replace

from dsdb.kv.ids import RangeId, StoreId
from dsdb.store import StoreFrame
from dsdb.store.leases.ticker import REST_AFTER_S, Ticker
from dsdb.store.shared.liveness import Liveness
from tests.store.store_cluster import Cluster, simulate

TABLES, FIRST = RangeId(2), StoreId(1)


async def rest(cluster: Cluster) -> None:
    """Return just after a round of requests."""
    await cluster.replicate(TABLES, [2, 3])
    await trio.sleep_until(int(trio.current_time()) + REST_AFTER_S + 2.02)


async def count_frames(cluster: Cluster) -> float:
    """Return the frames in a second.  The lease must have no gap meanwhile."""
    before = cluster.network.frames
    for _ in range(200):
        await trio.sleep(0.01)
        assert cluster.store(FIRST).holds_lease(TABLES)
    return (cluster.network.frames - before) / 2


async def statements_end_the_rest(cluster: Cluster) -> None:
    await rest(cluster)
    assert await count_frames(cluster) == 8
    cluster.store(FIRST)._context.traffic.active_at = cluster.clocks[FIRST].now()
    assert await count_frames(cluster) == 16
    assert cluster.store(2)._context.liveness.next_lapse() <= cluster.clocks[StoreId(2)].now() + cluster.config.support_duration_s


async def a_released_peer_gets_all_requests(cluster: Cluster) -> None:
    send = cluster.network.send

    def without_grace(sender: StoreId, to: StoreId, frame: StoreFrame) -> None:
        send(sender, to, replace(frame, request=replace(frame.request, grace_s=0.0)) if frame.request and to == 3 else frame)

    cluster.network.send = without_grace
    await rest(cluster)
    assert await count_frames(cluster) == 16


async def distant_peers_get_all_requests(cluster: Cluster) -> None:
    await rest(cluster)
    cluster.network.delay_ms = (150, 150)
    await trio.sleep(2)
    assert await count_frames(cluster) == 16


async def a_late_request_causes_no_election(cluster: Cluster) -> None:
    await rest(cluster)
    cluster.network.delay_ms = (450, 450)
    for _ in range(150):
        await trio.sleep(0.01)
        assert cluster.store(2)._context.liveness.promises(FIRST)


async def the_lease_ends_before_restarted_supporters_vote(cluster: Cluster) -> None:
    await rest(cluster)
    cluster.network.isolate(FIRST, cluster.ids)
    for store_id in cluster.ids[1:]:
        cluster.kill(store_id)
        await cluster.restart(store_id)
    for _ in range(400):
        await trio.sleep(0.005)
        assert sum(cluster.store(store_id).holds_lease(TABLES) for store_id in cluster.ids) <= 1
    await cluster.wait_leaseholder(TABLES, but=FIRST)


def leases_count_on_grace(patch: pytest.MonkeyPatch) -> None:
    take = Liveness.take_grant
    patch.setattr(Liveness, "take_grant", lambda self, by, one: take(self, by, replace(one, duration_s=one.duration_s + one.grace_s)))


def grace_is_not_kept(patch: pytest.MonkeyPatch) -> None:
    take = Liveness.take_request
    patch.setattr(Liveness, "take_request", lambda self, by, one, now, period: take(self, by, one, now - one.grace_s, period))


def all_peers_are_taken_to_grant_grace(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Liveness, "grace_s", lambda *_: 0.25)


def stores_always_rest(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Ticker, "_rests", lambda *_: True)


MUTANTS = {
    statements_end_the_rest: stores_always_rest,
    a_released_peer_gets_all_requests: all_peers_are_taken_to_grant_grace,
    a_late_request_causes_no_election: grace_is_not_kept,
    the_lease_ends_before_restarted_supporters_vote: leases_count_on_grace,
}


@pytest.mark.parametrize("history", [*MUTANTS, distant_peers_get_all_requests])
def test_history(history) -> None:
    simulate(3, history)


@pytest.mark.parametrize(("history", "mutant"), list(MUTANTS.items()))
def test_a_history_finds_its_mutant(history, mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant(monkeypatch)
    with pytest.RaisesGroup(AssertionError, allow_unwrapped=True, flatten_subgroups=True):
        simulate(3, history)
