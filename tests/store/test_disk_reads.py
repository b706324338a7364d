"""When a disk counts as slow, and how reads wait for it in real threads."""

import threading
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import count

import pytest
import trio
import trio.testing

from dsdb.env.poller import install_poller
from dsdb.storage.engine.cache_misses import DiskTimes, MissGuard, Place
from dsdb.storage.engine.port import Family
from dsdb.store.shared.disk_reads import HUNG_S, MISSED_MAX, PLACES_FOR_THREAD, ROUNDS_MAX, UNUSED_S, DiskReads


class Disk(MissGuard):
    """Has nothing cached, and calls a function for each load."""

    def __init__(self, on_load: Callable[[], object] = lambda: None) -> None:
        super().__init__()
        self.times, self._on_load = DiskTimes(), on_load
        self.switch(True)

    def is_cached(self, *_: object) -> bool:
        return False

    def load(self, places: Sequence[Place]) -> None:
        self._on_load()

    def disk_times(self) -> DiskTimes:
        return self.times

    def read(self, numbers: Sequence[int]) -> int:
        for number in numbers:
            self.check(Family.DELTA, [bytes(number)])
        return sum(numbers)


def test_a_disk_is_slow_while_its_reads_are() -> None:
    reads = DiskReads(disk := Disk())
    steps = [
        (1_000, 1e-5, False),
        (1, 0.5, False),
        (100, 1e-3, False),
        (100, 1e-3, True),
        (10, 1e-5, True),
        (1_000, 1e-5, False),
        (6, 0.05, False),
        (6, 0.05, True),
        (0, 0, True),
    ]
    for now, (number, each_s, is_slow) in enumerate(steps):
        disk.times = DiskTimes(disk.times.reads + number, disk.times.seconds + number * each_s)
        reads.watch(now)
        assert reads.is_slow == is_slow, now
    reads.watch(len(steps) + UNUSED_S)
    assert not reads.is_slow
    assert not disk.is_on


@pytest.mark.parametrize("has_poller", [False, True])
def test_the_misses_of_one_read_are_under_way_at_once(has_poller: bool) -> None:
    async def main() -> None:
        if has_poller:
            install_poller()
        meetings: list[None] = []
        barrier = threading.Barrier(12 // PLACES_FOR_THREAD, lambda: meetings.append(None), timeout=30)
        with closing(DiskReads(disk := Disk(barrier.wait))) as reads, trio.fail_after(30):
            assert await reads.run(disk.read, range(12)) == 66
            assert reads.loads == 1
            disk.check(Family.BLOCK, [bytes(number) for number in range(12)])  # a read that cannot begin again
            assert len(meetings) == 2

    trio.run(main)


def test_a_request_that_has_missed_is_evaluated_only_once_more() -> None:
    def read(numbers: Sequence[int] = (7,)) -> int:
        evaluations.append(None)
        return disk.read(numbers)

    async def main() -> None:
        with closing(DiskReads(disk)) as reads:
            forgotten, *requests = [object() for _ in range(MISSED_MAX + 1)]
            assert not any(reads.if_cached(read, request) for request in (forgotten, *requests, *requests))
            assert len(evaluations) == MISSED_MAX + 1
            for request, expected in ((requests[0], 1), (requests[0], 2), (forgotten, 2)):
                evaluations.clear()
                assert await reads.run(read, [7], request) == 7
                assert len(evaluations) == expected

    disk, evaluations = Disk(), list[None]()
    trio.run(main)


def test_a_read_ends_although_its_data_keep_moving() -> None:
    async def main() -> None:
        numbers = count()
        with closing(DiskReads(disk := Disk())) as reads:
            assert await reads.run(lambda _: disk.read([next(numbers)]), [0]) == ROUNDS_MAX
            assert await reads.gather([lambda: disk.read([next(numbers)])]) == [2 * ROUNDS_MAX + 1]

    trio.run(main)


def test_a_wait_for_a_hanging_disk_can_be_cancelled_and_has_a_limit() -> None:
    async def main() -> None:
        answer = threading.Event()
        with closing(DiskReads(disk := Disk(lambda: answer.wait(60)))) as reads, trio.fail_after(30):
            with trio.move_on_after(0) as scope:
                await reads.run(disk.read, [1])
            assert scope.cancelled_caught
            async with trio.open_nursery() as nursery:
                nursery.start_soon(reads.run, disk.read, [2])
                await trio.testing.wait_all_tasks_blocked()
                reads.watch(HUNG_S + 1)
            answer.set()

    trio.run(main)
