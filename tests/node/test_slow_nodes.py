"""Slow nodes and replicas that are behind hold no leases.  Complete nodes in simulated time."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest
import trio
from msgspec.structs import asdict, replace

from dsdb.cli.node_commands import store_notes
from dsdb.cli.upgrade_check import disk_problems
from dsdb.coordinator.moves import TransferLease
from dsdb.env import Address
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.node.http.range_metrics import range_health
from dsdb.raft.messages import Append, TimeoutNow
from tests.coordinator.range_listings import leases
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.small_clusters import start
from tests.sim.slow_cluster import Session

TABLES = RangeId(2)
Fault = Callable[[Host], Awaitable[None]]


async def pauses(host: Host) -> None:
    await host.throttle(0.35, 0.05)


async def slices(host: Host) -> None:
    await host.throttle(0.035, 0.005)


async def slow_syncs(host: Host) -> None:
    host.disk.delay_s = 0.5
    try:
        await trio.sleep_forever()
    finally:
        host.disk.delay_s = 0.0


@asynccontextmanager
async def suffering(fault: Fault, *hosts: Host) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        for host in hosts:
            nursery.start_soon(fault, host)
        yield
        nursery.cancel_scope.cancel()


async def write(at: Host, seconds: float) -> float:
    """Count up in a row, and check each count.  Return the time of the slowest statement."""
    session, end, worst_s = Session(at.parts), trio.current_time() + seconds, 0.0
    [(count,)] = await session.execute("SELECT n FROM t WHERE k = 1")
    while (began := trio.current_time()) < end:
        assert await session.execute("UPDATE t SET n = n + 1 WHERE k = 1 RETURNING n") == [(count := count + 1,)]
        worst_s = max(worst_s, trio.current_time() - began)
        await trio.sleep(0.23)
    return worst_s


async def events(at: Host, kind: str) -> list[str]:
    return [event.what for event in await at.parts.cluster.events() if event.kind == kind]


def drop_messages(host: Host, kind: type, patch: pytest.MonkeyPatch) -> None:
    inbox, receive = host.parts.store._inbox, host.parts.store._inbox.receive
    patch.setattr(
        inbox, "receive", lambda one: receive(replace(one, messages=tuple(m for m in one.messages if type(m.message) is not kind)))
    )


@pytest.mark.long
@pytest.mark.parametrize(("fault", "cause"), [(pauses, "standing still"), (slices, "processor time"), (slow_syncs, "syncs of its disk")])
def test_a_slow_node_has_no_leases_until_it_recovers(fault: Fault, cause: str) -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await start(hosts)
        await Session(one.parts).execute("ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=1')")
        async with suffering(fault, one):
            await write(three, 10)
            changes = one.parts.lease_changes
            assert await write(three, 3) < 0.05
            await trio.sleep(60 if fault is slow_syncs else 20)
            assert (leases(one), one.parts.lease_changes, one.parts.store.leases_lost) == ([], changes, 0)
            with pytest.raises(KvError, match="store 1 is slow"):
                await two.parts.store.serve(TransferLeaseRequest(TABLES, StoreId(1)))
            stores = await two.parts.steering.stores()
            assert [store.liveness for store in stores] == ["slow", "live", "live"]
            assert cause in next(disk_problems(map(asdict, stores)))
            assert all(cause in text for text in (next(store_notes(map(asdict, stores))), one.parts.readiness.problem()))
            assert not await events(two, "lease")
        await trio.sleep(40)
        assert leases(one) == [SYSTEM_RANGE, TABLES]
        began, ended = await events(two, "slow")
        assert (cause in began, ended) == (True, "node 1 is no longer slow")
        assert [what.endswith("prefers another leaseholder") for what in await events(two, "lease")] == [True, True]

    simulate(body)


@pytest.mark.parametrize("fault", [pauses, slices, slow_syncs])
@pytest.mark.long
def test_no_lease_moves_when_all_nodes_are_slow(fault: Fault) -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await start(hosts)
        async with suffering(fault, *nodes):
            await write(nodes[2], 15)
        assert not await events(nodes[0], "slow")
        assert [host.parts.lease_changes for host in nodes[1:]] == [0, 0]

    simulate(body)


@pytest.mark.long
@pytest.mark.parametrize("period_s", [0.008, 0.01], ids=["8 ms", "in step with the ticks"])
def test_a_node_that_runs_in_short_slices_gives_its_leases_away(period_s: float) -> None:
    async def body(hosts: Hosts) -> None:
        one, _, three = await start(hosts)
        session = Session(three.parts)
        async with suffering(lambda host: host.throttle(period_s * 7 / 8, period_s / 8), one):
            with trio.fail_after(12):
                while leases(one):
                    await session.execute("UPDATE t SET n = n + 1 WHERE k = 1")
                    await trio.sleep(0.04)
        assert "processor time" in one.parts.store.slowness.cause

    simulate(body)


def test_a_slow_node_has_no_read_lease_and_wins_no_election() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await start(hosts)

        async def count_leased_reads(seconds: int) -> int:
            before, session = two.parts.store.read_leases.reads, Session(two.parts)
            for _ in range(5 * seconds):
                await session.execute("SELECT n FROM t WHERE k = 1")
                await trio.sleep(0.2)
            return two.parts.store.read_leases.reads - before

        assert await count_leased_reads(7)
        async with suffering(slices, two):
            await count_leased_reads(8)
            assert not await count_leased_reads(2)
            hosts.kill(one)
            await trio.sleep(3)
            assert (two.parts.lease_changes, leases(three)) == (0, [SYSTEM_RANGE, TABLES])

    simulate(body)


@pytest.mark.long
def test_a_slow_node_replaces_a_dead_one_if_no_other_can() -> None:
    async def body(hosts: Hosts) -> None:
        one, _, three = await start(hosts)
        four = await hosts.start(Host("h4", Address("10.0.0.4", 7432), locality=(("zone", "4"),)), one)
        slowness = four.parts.store.slowness
        slowness.cause, slowness._stalled_at = "a test", float("inf")
        await trio.sleep(10)
        assert not four.parts.store.descriptors()
        hosts.kill(three)
        await until(lambda: has_replicas(one, {1, 2, 4}), timeout_s=30)

    simulate(body)


def test_a_supported_leader_without_replies_steps_down_after_three_seconds() -> None:
    async def body(hosts: Hosts) -> None:
        one, _, _ = await start(hosts)
        await trio.sleep(1)
        raft = one.parts.store._replicas[TABLES].raft
        leaders = [raft.tick(is_supported=True) or raft.leader for _ in range(70)]
        assert (leaders[45], leaders[-1]) == (raft.replica, 0)

    simulate(body)


@pytest.mark.parametrize("lacks_log", [True, False], ids=["lacks entries", "has not applied them"])
def test_a_replica_gets_the_lease_only_when_it_has_caught_up(lacks_log: bool) -> None:
    async def body(hosts: Hosts) -> None:
        one, two, _ = await start(hosts)
        with pytest.MonkeyPatch.context() as patch:
            if lacks_log:
                drop_messages(two, Append, patch)
            else:
                patch.setattr(two.parts.store._loop, "_apply", lambda *_: None)
            await write(one, 13)
            assert range_health(one.parts.coordinator.view).short == 2
            with pytest.raises(KvError, match="store 2 is behind"):
                await one.parts.store.serve(TransferLeaseRequest(TABLES, StoreId(2)))
            await Session(one.parts).execute("ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=2')")
            assert await write(one, 12) < 0.05
            assert not await events(one, "lease")
        await write(one, 9)
        assert leases(two) == [SYSTEM_RANGE, TABLES]

    simulate(body)


@pytest.mark.parametrize("range_id", [SYSTEM_RANGE, TABLES])
def test_a_transfer_that_its_target_misses_is_recorded_as_failed(range_id: RangeId, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        one, two, _ = await start(hosts)
        await trio.sleep(1)
        drop_messages(two, TimeoutNow, monkeypatch)
        desc = one.parts.store.descriptor(range_id)
        await one.parts.coordinator._execute(TransferLease(desc=desc, leaseholder=StoreId(1), to=StoreId(2), reason="a test"))
        await trio.sleep(2)
        assert leases(two) == []
        assert ["store 2 has not taken the lease" in what for what in await events(one, "lease")] == [True]

    simulate(body)
