"""Replica changes go on without their caller, keep a quorum and leave no data behind.  Store reports list only changes."""

import contextlib

import pytest
import trio

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest, CommitRequest, DescribeRequest, ReadRequest, Request, Write
from dsdb.raft.messages import ReplicaId
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import WriteStallError
from dsdb.store import Store, StoreConfig
from dsdb.store.leases.ticker import Ticker
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix
from tests.store.store_cluster import NEVER, Cluster, simulate

TABLES = RangeId(2)


def on(store: int, *, node: int | None = None) -> ReplicaDescriptor:
    return ReplicaDescriptor(ReplicaId(0), NodeId(node or store), StoreId(store))


def described(store: Store) -> RangeDescriptor:
    status = store.range_status(TABLES)
    assert status is not None
    return status.descriptor


def has(store: Store) -> bool:
    return any(desc.range_id == TABLES for desc in store.descriptors())


async def refusal(store: Store, request: ChangeReplicasRequest) -> str:
    with pytest.raises(KvError) as caught:
        await store.serve(request)
    assert isinstance(caught.value.detail, InvalidRequest), caught.value
    return caught.value.detail.reason


def test_a_change_goes_on_when_whoever_asked_for_it_is_gone() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"1")
        leader = await cluster.wait_leaseholder(TABLES)
        request = ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(2), on(3)))
        with trio.move_on_after(0.002) as asking:
            await leader.serve(request)
        assert asking.cancelled_caught
        await cluster.eventually(lambda: len(described(leader).voters) == 3 and all(has(cluster.store(n)) for n in (1, 2, 3)))

    simulate(3, body)


@pytest.mark.parametrize("seed", range(4))
def test_a_range_survives_its_first_replica_as_soon_as_it_shows_three_voters(seed: int) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"1")
        leader = await cluster.wait_leaseholder(TABLES)
        with trio.move_on_after(0.002):
            await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(2), on(3))))
        kinds = []
        while kinds != [ReplicaKind.VOTER] * 3:
            await trio.sleep(0.0005)
            kinds = [member.kind for member in (await leader.serve(DescribeRequest(TABLES))).descriptor.replicas]
        cluster.network.isolate(StoreId(1), cluster.ids)
        cluster.kill(StoreId(1))
        assert await cluster.get(b"\x10a") == b"1"

    simulate(3, body, seed=seed)


def test_a_replaced_replica_leaves_nothing_behind_on_a_quiet_range() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"1")
        await cluster.replicate(TABLES, [2, 3])
        leader = await cluster.wait_leaseholder(TABLES)
        assert leader.identity.store_id == 1
        await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),), remove=(StoreId(3),)))
        await cluster.eventually(lambda: not has(cluster.store(3)))
        assert {member.store_id for member in described(leader).voters} == {1, 2, 4}

    simulate(4, body)


def test_a_replica_that_was_removed_while_its_store_was_away_asks_when_it_hears_of_the_range() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"1")
        await cluster.replicate(TABLES, [2, 3])
        leader = await cluster.wait_leaseholder(TABLES)
        cluster.network.isolate(StoreId(3), cluster.ids)
        await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),), remove=(StoreId(3),)))
        assert has(cluster.store(3))
        cluster.network.heal()
        cluster.store(3).compare_descriptor(described(leader))
        await cluster.eventually(lambda: not has(cluster.store(3)), timeout_s=1.0)

    simulate(4, body)


def test_a_removed_replica_also_asks_voters_that_it_knows_only_from_a_notice() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await trio.sleep(1)
        cluster.kill(StoreId(3))
        leader = await cluster.wait_leaseholder(TABLES)
        await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),), remove=(StoreId(3),)))
        await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(5),), remove=(StoreId(2),)))
        await cluster.eventually(lambda: not has(cluster.store(2)))
        assert has(await cluster.restart(StoreId(3)))
        await cluster.eventually(lambda: not has(cluster.store(3)))

    simulate(5, body)


def test_a_removed_replica_goes_on_asking_after_its_leader_was_silent_for_a_moment() -> None:
    """When it hears the leader again, it may still wait for its turn to campaign.  This must not stop its questions."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        # The leader still needs the support of all three stores for this range.
        await cluster.replicate(SYSTEM_RANGE, [2, 3])
        leader = await cluster.wait_leaseholder(TABLES)
        assert leader is cluster.leaseholder(SYSTEM_RANGE) is cluster.store(1)
        cluster.network.isolate(StoreId(3), [StoreId(2), StoreId(4)])
        await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),), remove=(StoreId(3),)))
        await trio.sleep(0.2)
        assert has(cluster.store(3)), "it knows by one of three that it was removed"
        cluster.network.block(StoreId(1), StoreId(3))
        await trio.sleep(1.2)
        cluster.network.unblock(StoreId(1), StoreId(3))
        await trio.sleep(0.5)
        cluster.network.heal()
        await cluster.eventually(lambda: not has(cluster.store(3)))

    simulate(4, body, config=StoreConfig(campaign_jitter_s=5.0))


def test_what_would_leave_a_range_worse_off_is_refused() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"1")
        await cluster.replicate(TABLES, [2, 3])
        leader = await cluster.wait_leaseholder(TABLES)
        generation = described(leader).generation
        twice = await refusal(leader, ChangeReplicasRequest(TABLES, generation, add=(on(4, node=3),)))
        assert "two replicas on one node" in twice
        cluster.network.isolate(StoreId(3), cluster.ids)
        await trio.sleep(2.0)
        alone = await refusal(leader, ChangeReplicasRequest(TABLES, generation, remove=(StoreId(2),)))
        assert "no quorum" in alone
        assert described(leader).generation == generation

    simulate(4, body)


def test_a_live_voter_is_not_removed_while_another_one_is_silent() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"1")
        await cluster.replicate(TABLES, [2, 3, 4, 5])
        leader = await cluster.wait_leaseholder(TABLES)
        cluster.network.isolate(StoreId(5), cluster.ids)
        await trio.sleep(2.0)
        generation = described(leader).generation
        refused = await refusal(leader, ChangeReplicasRequest(TABLES, generation, remove=(StoreId(4),)))
        assert "fewer live replicas than now: nothing is heard of store 5" in refused
        await leader.serve(ChangeReplicasRequest(TABLES, generation, remove=(StoreId(5),)))
        await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, remove=(StoreId(4),)))
        assert {member.store_id for member in described(leader).voters} == {1, 2, 3}

    simulate(5, body)


def test_a_learner_that_died_while_another_one_got_its_data_does_not_vote() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await cluster.put(b"\x10a", b"x")
        leader = await cluster.wait_leaseholder(TABLES)
        told: list[str] = []

        async def add() -> None:
            request = ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4), on(5)), remove=(StoreId(3),))
            told.append(await refusal(leader, request))

        cluster.disks[StoreId(5)].hold()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(add)
            await cluster.eventually(lambda: has(cluster.store(4)))
            await trio.sleep(0.5)
            cluster.kill(StoreId(4))
            await trio.sleep(2.0)
            cluster.disks[StoreId(5)].let_go()
        assert "store 4, which has just got a replica of range 2, is gone" in told[0]
        assert {member.store_id for member in described(leader).replicas} == {1, 2, 3}

    simulate(5, body)


@pytest.mark.long
def test_a_report_tells_what_has_changed_and_an_idle_store_has_nothing_to_tell() -> None:
    async def body(cluster: Cluster) -> None:
        store = cluster.store(1)
        await cluster.put(b"\x10a", b"1")
        first = store.reports.report(0, 0, 1)
        assert first.has_more
        rest = store.reports.report(first.life, first.up_to, 100)
        assert len(first.replicas) + len(rest.replicas) == 2
        assert all(replica.lease_term for replica in (*first.replicas, *rest.replicas))
        await trio.sleep(60)
        told = store.reports.report(first.life, rest.up_to, 100)
        for _ in range(20):
            await trio.sleep(30)
            told = store.reports.report(first.life, told.up_to, 100)
        assert not told.replicas, "a range without requests is no news"
        await cluster.replicate(TABLES, [2])
        news = store.reports.report(first.life, told.up_to, 100)
        assert [len(replica.descriptor.voters) for replica in news.replicas if replica.descriptor.range_id == TABLES] == [2]
        other = cluster.store(2).reports.report(0, 0, 100)
        assert [replica.lease_term for replica in other.replicas] == [0]
        # Retry, because the second store may not support the leader yet.
        await cluster.call(lambda _: ChangeReplicasRequest(TABLES, described(store).generation, remove=(StoreId(2),)), b"\x10a")
        await cluster.eventually(lambda: not has(cluster.store(2)))
        assert cluster.store(2).reports.report(other.life, other.up_to, 100).gone == (TABLES,)
        anew = store.reports.report(12345, 99, 100)
        assert len(anew.replicas) == 2, "of another life everything is told"

    simulate(3, body)


@pytest.mark.parametrize("is_joint", [False, True])
@pytest.mark.parametrize("seed", range(3))
def test_a_leader_that_is_removed_leaves_a_range_that_others_lead_soon(seed: int, is_joint: bool) -> None:
    """Its store is alive, so the others still support it.  They must not wait until this support ends."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        # It still leads another range, so the stores continue to support it.
        await cluster.replicate(SYSTEM_RANGE, [2, 3])
        await trio.sleep(1)
        store = await cluster.wait_leaseholder(TABLES)
        own = store.identity.store_id
        await cluster.put(b"\x10a", b"x")
        desc = described(store)
        # Some messages are lost, so a single notice is not enough.
        cluster.network.loss = 0.15
        added = (on(4),) if is_joint else ()
        with contextlib.suppress(KvError):
            await store.serve(ChangeReplicasRequest(TABLES, desc.generation, add=added, remove=(own,)))
        await cluster.eventually(lambda: cluster.leaseholder(TABLES) not in (None, store))
        cluster.network.loss = 0.0
        assert await cluster.get(b"\x10a") == b"x"
        await cluster.put(b"\x10a", b"y")
        await cluster.eventually(lambda: store.range_status(TABLES) is None)

    simulate(4, body, seed=seed)


def test_a_leader_that_is_removed_and_dies_at_once_is_still_asked_for_its_vote() -> None:
    """One of two voters is removed, and only it knows of that.  The other one needs its vote to lead."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2])
        await trio.sleep(1)
        store = await cluster.wait_leaseholder(TABLES)
        own = store.identity.store_id
        other = next(store_id for store_id in cluster.ids if store_id != own)
        await cluster.put(b"\x10a", b"x")
        desc = described(store)

        async def remove() -> None:
            with contextlib.suppress(KvError):
                await store.serve(ChangeReplicasRequest(TABLES, desc.generation, remove=(own,)))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(remove)
            with trio.fail_after(5):
                while described(store).replica_on(own) is not None:  # noqa: ASYNC110  # what is waited for has no event
                    await trio.sleep(0.0001)
            cluster.network.isolate(own, cluster.ids)
            await trio.sleep(0.05)
            assert described(cluster.store(other)).replica_on(own) is not None
            cluster.engines[own].sync()
            cluster.kill(own)
            nursery.cancel_scope.cancel()
        cluster.network.heal()
        await cluster.restart(own)
        await cluster.eventually(lambda: cluster.leaseholder(TABLES) is cluster.store(other))
        assert await cluster.get(b"\x10a") == b"x"
        await cluster.eventually(lambda: cluster.store(own).range_status(TABLES) is None)

    simulate(2, body)


@pytest.mark.parametrize("is_joint", [False, True])
def test_a_voter_that_was_removed_votes_until_a_quorum_of_the_others_knows(is_joint: bool) -> None:
    """The leader dies when only it and the removed voter know of the removal.  The others need the removed voter for a quorum."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3] if is_joint else [2, 3, 4])
        await cluster.put(b"\x10a", b"x")
        leader = await cluster.wait_leaseholder(TABLES)
        assert leader.identity.store_id == 1
        change = ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),) if is_joint else (), remove=(StoreId(3),))

        async def replace() -> None:
            with contextlib.suppress(KvError):
                await leader.serve(change)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(replace)
            with trio.fail_after(5):
                while described(leader).replica_on(StoreId(3)) is not None:  # noqa: ASYNC110  # what is waited for has no event
                    await trio.sleep(0.0001)
            cluster.network.isolate(StoreId(1), [StoreId(2), StoreId(4)])
            await trio.sleep(0.05)
            nursery.cancel_scope.cancel()
        assert all(described(cluster.store(n)).replica_on(StoreId(3)) is not None for n in (2, 4)), "they know already"
        cluster.kill(StoreId(1))
        await cluster.eventually(lambda: cluster.leaseholder(TABLES) is not None)
        assert await cluster.get(b"\x10a") == b"x"
        await cluster.put(b"\x10a", b"y")
        await cluster.eventually(lambda: not has(cluster.store(3)))

    simulate(4, body)


def test_a_change_that_takes_up_the_learner_of_a_dead_store_is_not_tried_for_ever() -> None:
    """The caller gets an error that routers do not retry, although the range is unchanged and the request still valid."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        leader = await cluster.wait_leaseholder(TABLES)
        cluster.wires[leader.identity.store_id].chunks_max = 0
        with trio.move_on_after(0.5):
            await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),)))
        # The leader loses its lease, and the learner stays.
        cluster.network.isolate(leader.identity.store_id, cluster.ids)
        other = await cluster.wait_leaseholder(TABLES, but=leader.identity.store_id)
        cluster.network.heal()
        before = described(other)
        assert [member.store_id for member in before.replicas] == [1, 2, 3, 4]
        cluster.kill(StoreId(4))
        assert "gone" in await refusal(other, ChangeReplicasRequest(TABLES, before.generation, add=(on(4),), remove=(StoreId(3),)))
        assert described(other) == before

    simulate(4, body)


@pytest.mark.parametrize("is_catching_up", [False, True])
def test_a_change_ends_soon_after_the_store_of_its_learner_died_for_good(is_catching_up: bool) -> None:
    """The store may die before it has the Raft snapshot, or before it has the later log entries.  Nothing of the learner is left."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await cluster.put(b"\x10a", b"x")
        leader = await cluster.wait_leaseholder(TABLES)
        before = {member.store_id for member in described(leader).voters}
        told: list[str] = []

        async def add() -> None:
            try:
                await leader.serve(ChangeReplicasRequest(TABLES, described(leader).generation, add=(on(4),), remove=(StoreId(3),)))
            except KvError as error:
                told.append(str(error))

        cluster.disks[StoreId(4)].hold()
        cluster.wires[leader.identity.store_id].chunks_max = NEVER if is_catching_up else 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(add)
            await cluster.eventually(lambda: described(leader).replica_on(StoreId(4)) is not None)
            await trio.sleep(0.5)
            assert has(cluster.store(4)) == is_catching_up
            cluster.kill(StoreId(4))
            died = trio.current_time()
        assert told
        assert trio.current_time() - died < 3.0
        assert {member.store_id for member in described(leader).replicas} == before
        await cluster.put(b"\x10a", b"y")

    simulate(4, body)


def test_a_leader_serves_no_read_while_its_committed_removal_waits_behind_a_large_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10a", b"old")
        await cluster.replicate(TABLES, [2])
        await trio.sleep(1)
        leader, engine = cluster.store(1), cluster.engines[StoreId(1)]
        log, write = leader._replicas[TABLES].raft.log, engine.write
        removal = log.last_index + 2

        async def serve(request: Request) -> None:
            with contextlib.suppress(KvError):
                await leader.serve(request)

        def commit(keys: list[bytes]) -> Request:
            return CommitRequest(TABLES, cluster.new_attempt(), cluster.oracle.issue(), None, tuple(Write(key, b"1") for key in keys))

        def write_until_the_follower_is_told(batch: WriteBatch) -> None:
            if log.commit == removal:
                if log.last_index > removal:
                    raise WriteStallError("busy")
                # The Append of this command carries the commit index.
                cluster.nursery.start_soon(serve, commit([b"\x10c"]))
            write(batch)

        monkeypatch.setattr(engine, "write", write_until_the_follower_is_told)
        cluster.disks[StoreId(2)].hold()
        cluster.nursery.start_soon(serve, commit([b"\x10b%05d" % number for number in range(10_000)]))
        await cluster.eventually(lambda: log.last_index == removal - 1)
        cluster.nursery.start_soon(serve, ChangeReplicasRequest(TABLES, described(leader).generation, remove=(StoreId(1),)))
        await cluster.eventually(lambda: log.last_index == removal)
        cluster.disks[StoreId(2)].let_go()
        successor = await cluster.wait_leaseholder(TABLES, but=StoreId(1))
        await successor.serve(commit([b"\x10a"]))
        with pytest.raises(KvError):
            await leader.serve(ReadRequest(TABLES, (b"\x10a",), None))

    simulate(2, body)


@undoes_a_fix
def test_planted_a_removed_replica_asks_only_the_voters_that_it_knows() -> None:
    plant = undo(Ticker._inquire_when_orphaned, ", *replica.removal_notices.values()", "")
    check_guard(plant, test_a_removed_replica_also_asks_voters_that_it_knows_only_from_a_notice)
