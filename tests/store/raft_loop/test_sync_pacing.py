"""A busy event loop syncs at intervals in the thread, and a quiet one immediately by itself."""

import random
from collections import Counter
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest
import trio

from dsdb.env.disk import BUSY_S, PROMPT_S, QUIET_S, SERIAL_SYNCS, WAIT_MAX_S, WAIT_MIN_S, SyncPacing
from dsdb.env.poller import current_poller
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.lock_requests import mode_of_write
from dsdb.kv.requests import CommitRequest, Write
from dsdb.store.concurrency.lock_table import LockClaim
from tests.sim.nodes.simulated_poller import SimEpoll
from tests.sim.simulated_time import event_heap, run_in_simulated_time
from tests.store.store_cluster import Cluster

READ_S, THREAD_S = 0.0001, 0.0002
"""Processor time of a read, and of a sync in the thread."""


class Machine(SimEpoll):
    """An event loop with readers that always have work, and a store whose syncs take time."""

    def __init__(self) -> None:
        super().__init__(random.Random(1), Counter())
        self.readers, self.syncs_s, self.thread_syncs = 0, 0.0, 0
        current_poller().watches[0] = SimpleNamespace(notify=lambda _: None)

    def poll(self, timeout: float, events_max: int) -> list[tuple[int, int]]:
        event_heap().now += self.readers * READ_S
        return super().poll(0 if self.readers else timeout, events_max) + [(0, 1)] * self.readers

    async def start(self, nursery: trio.Nursery, disk_s: float) -> None:
        self.cluster = cluster = Cluster(nursery, 1)
        await cluster.start()
        await cluster.put(b"a", b"1")
        disk, engine = cluster.disks[StoreId(1)], cluster.engines[StoreId(1)]
        disk.is_prompt, disk.sync_s, sync = disk_s <= PROMPT_S, disk_s, engine.sync

        def timed_sync() -> None:
            self.syncs_s += (spent_s := disk_s if disk.is_in_loop else THREAD_S)
            event_heap().now += spent_s
            self.thread_syncs += not disk.is_in_loop
            sync()

        engine.sync = timed_sync

    async def commit_s(self, writers: int = 1) -> float:
        began = trio.current_time()
        with trio.fail_after(1):
            async with trio.open_nursery() as nursery:
                for number in range(writers):
                    nursery.start_soon(self.cluster.put, b"a%d" % number, b"1")
        return trio.current_time() - began


def simulate(disk_s: float, body: Callable[[Machine], Awaitable[None]]) -> None:
    async def main() -> None:
        machine = Machine()
        async with trio.open_nursery() as nursery:
            await machine.start(nursery, disk_s)
            await body(machine)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main, seed=1)


@pytest.mark.parametrize(("disk_s", "readers"), [(0.0003, 2), (0.001, 1), (0.001, 2), (0.001, 12), (0.002, 100), (0.5, 100)])
def test_a_busy_loop_spends_a_tenth_of_its_time_in_syncs_at_most(disk_s: float, readers: int) -> None:
    async def body(machine: Machine) -> None:
        machine.readers = readers
        await trio.sleep(QUIET_S)
        times = [await machine.commit_s(writers=2) for _ in range(20)]
        assert 0 < machine.syncs_s <= sum(times) / 10
        assert max(times) <= disk_s + WAIT_MIN_S + 8 * readers * READ_S

    simulate(disk_s, body)


def test_a_sync_waits_only_while_other_sockets_have_work() -> None:
    async def body(machine: Machine) -> None:
        assert await machine.commit_s() == pytest.approx(0.001, abs=READ_S)
        machine.readers = 20
        assert await machine.commit_s(writers=2) > WAIT_MIN_S
        machine.readers = 0
        assert await machine.commit_s() == pytest.approx(0.001 + THREAD_S, abs=READ_S)
        await trio.sleep(BUSY_S)
        assert await machine.commit_s() == pytest.approx(0.001, abs=READ_S)

    simulate(0.001, body)


def test_a_single_writer_is_not_paced_until_another_comes() -> None:
    async def body(machine: Machine) -> None:
        machine.readers = 2
        times = [await machine.commit_s() for _ in range(20)]
        assert machine.thread_syncs <= SERIAL_SYNCS
        assert sum(each > WAIT_MIN_S / 2 for each in times) <= SERIAL_SYNCS
        machine.thread_syncs = 0
        for _ in range(5):
            await machine.commit_s(writers=2)
        assert machine.thread_syncs == 5

    simulate(0.0003, body)


@pytest.mark.parametrize(("written", "thread_syncs"), [(b"hot", 0), (b"other", 1)])
def test_a_commit_is_not_paced_if_a_transaction_queues_for_its_row(written: bytes, thread_syncs: int) -> None:
    async def body(machine: Machine) -> None:
        machine.readers, cluster = 2, machine.cluster
        holder, waiter, ts = cluster.new_attempt(), cluster.new_attempt(), cluster.oracle.issue()

        def lock_and_commit(range_id: RangeId) -> CommitRequest:
            replica = cluster.store(1)._loop._replicas[range_id]
            for attempt in (holder, waiter):
                replica.locks.claim(LockClaim(attempt, ts, [b"hot"], [mode_of_write(b"1")]), replica.context.clock.now())
            return CommitRequest(range_id, holder, ts, None, (Write(written, b"1"),))

        await trio.sleep(QUIET_S)
        await cluster.call(lock_and_commit, written)
        assert machine.thread_syncs == thread_syncs
        await machine.commit_s(writers=2)
        assert machine.thread_syncs == thread_syncs + 1

    simulate(0.0003, body)


def test_a_commit_whose_sync_has_waited_survives_a_power_failure() -> None:
    async def body(machine: Machine) -> None:
        machine.readers, cluster = 12, machine.cluster
        await trio.sleep(QUIET_S)
        for number in range(6):
            await cluster.put(b"a", b"%d" % number)
            assert cluster.store(1)._loop._sync_pacing.is_busy
            cluster.kill(StoreId(1))
            await cluster.restart(StoreId(1))
            assert await cluster.get(b"a") == b"%d" % number

    simulate(0.001, body)


@pytest.mark.parametrize(("sockets", "logs", "wait_s"), [(2, 50, WAIT_MIN_S), (50, 1, WAIT_MIN_S), (50, 50, WAIT_MAX_S)])
def test_a_sync_waits_long_only_with_many_sockets_and_logs(sockets: int, logs: int, wait_s: float) -> None:
    pacing = SyncPacing()
    assert [pacing.should_wait(sockets, logs, part * wait_s) for part in (0, 0.9, 1)] == [True, True, False]
