"""Promises of support when the supported store restarts, and when frames of its earlier runs arrive late."""

from functools import partial

import msgspec
import pytest
import trio

from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.store import StoreFrame
from dsdb.store.shared.messages import SupportRequest
from tests.sim.mutants import protocol_mutants
from tests.sim.mutants.planting import check_guard, undoes_a_fix
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)
FIRST = StoreId(1)


def request_of_the_current_run(cluster: Cluster) -> StoreFrame:
    context = cluster.store(FIRST)._context
    return StoreFrame(sender=FIRST, request=context.liveness.request(context.clock.now()))


def request_of_an_unknown_run(cluster: Cluster) -> StoreFrame:
    return StoreFrame(sender=FIRST, request=SupportRequest(1234, 0.0, cluster.config.support_duration_s))


def protects_its_leader(cluster: Cluster, number: int) -> bool:
    return cluster.store(number)._replicas[TABLES].raft.status().is_supported


async def restart_first(cluster: Cluster) -> None:
    """Kill the first store, and start it again when another one has the lease."""
    await trio.sleep(1)
    cluster.kill(FIRST)
    await cluster.wait_leaseholder(TABLES, but=FIRST)
    await cluster.restart(FIRST)


async def move_lease_to_first(cluster: Cluster) -> None:
    with trio.fail_after(20):
        while not cluster.store(FIRST).holds_lease(TABLES):
            other = await cluster.wait_leaseholder(TABLES)
            await other.serve(TransferLeaseRequest(TABLES, FIRST))
            await trio.sleep(0.5)


@pytest.mark.parametrize("make_frame", [request_of_the_current_run, request_of_an_unknown_run])
def test_a_late_request_of_an_earlier_run_does_not_end_the_promise_to_the_current_one(make_frame) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        late = make_frame(cluster)
        await restart_first(cluster)
        await move_lease_to_first(cluster)
        await trio.sleep(1)
        for number in (2, 3):
            cluster.store(number).receive(late)
            assert protects_its_leader(cluster, number)
        for _ in range(30):
            await trio.sleep(0.1)
            assert cluster.store(FIRST).holds_lease(TABLES)

    simulate(3, body)


def test_the_current_run_is_supported_again_after_an_earlier_run_got_a_promise() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await trio.sleep(1)
        cluster.network.isolate(FIRST, cluster.ids)
        await cluster.wait_leaseholder(TABLES, but=FIRST)
        await trio.sleep(1)
        for number in (2, 3):
            cluster.store(number).receive(request_of_an_unknown_run(cluster))
        cluster.network.heal()
        await trio.sleep(2)
        await move_lease_to_first(cluster)
        await trio.sleep(1)
        assert protects_its_leader(cluster, 2)
        assert protects_its_leader(cluster, 3)

    simulate(3, body)


def test_a_follower_protects_a_restarted_leader_that_it_acknowledged_before_the_first_request() -> None:
    """The lease may count the follower as soon as the request is granted, so it must not be free to vote then."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await restart_first(cluster)
        send = cluster.network.send

        def lose_requests(sender: StoreId, to: StoreId, frame: StoreFrame) -> None:
            send(sender, to, msgspec.structs.replace(frame, request=None) if (sender, to) == (FIRST, 3) else frame)

        cluster.network.send = lose_requests
        await move_lease_to_first(cluster)
        cluster.network.send = send
        cluster.network.isolate(StoreId(2), cluster.ids)
        cluster.store(3).receive(request_of_the_current_run(cluster))
        context, leader = cluster.store(FIRST)._context, cluster.store(FIRST)._replicas[TABLES].raft
        for _ in range(400):
            await trio.sleep(0.005)
            if context.liveness.supported_until(StoreId(3)) > context.clock.now() and leader.quorum_active(lambda replica: replica != 2):
                assert protects_its_leader(cluster, 3)
        assert cluster.store(FIRST).holds_lease(TABLES)

    simulate(3, body)


def test_followers_elect_a_leader_when_the_restarted_store_asks_for_support_and_does_not_campaign() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await trio.sleep(1)
        cluster.network.isolate(StoreId(2), [StoreId(3)])
        cluster.kill(FIRST)

        async def ask_for_support() -> None:
            while True:
                for number in (2, 3):
                    cluster.store(number).receive(request_of_an_unknown_run(cluster))
                await trio.sleep(0.1)

        cluster.nursery.start_soon(ask_for_support)
        await trio.sleep(3)
        cluster.network.heal()
        await cluster.wait_leaseholder(TABLES, but=FIRST)

    simulate(3, body)


@undoes_a_fix
def test_planted_a_frame_of_an_earlier_run_ends_the_promise_to_the_current_one() -> None:
    plant = protocol_mutants.earlier_lives_are_heard
    check_guard(
        plant, partial(test_a_late_request_of_an_earlier_run_does_not_end_the_promise_to_the_current_one, request_of_an_unknown_run)
    )
