"""The scheduler's invariants, with the real poller and a clock that only the tests' work and the loop's sleeps advance."""

import itertools
import math
import socket
import sys
import time

import pytest
import trio
import trio.testing

from dsdb.env.poller import Watch, current_poller, install_poller
from dsdb.env.tasks import BackgroundTasks
from dsdb.load_control import SHARE_AWAITED, SHARE_MIN, WorkState
from dsdb.scheduler import CURRENT, FREE_SLICES, SLICE_S, STEP_MAX_S, begin_work, in_turn, in_turn_by_processor, turn

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")

STEP_S = 1.001 * SLICE_S


class Loop(trio.abc.Clock):
    """The clock, the poller's epoll object, and a log of steps."""

    def __init__(self):
        self.now = self.slept_s = 0.0
        self.log = []

    def start_clock(self):
        pass

    def current_time(self):
        return self.now

    def deadline_to_sleep_time(self, deadline):
        return deadline - self.now

    def poll(self, timeout, events_max):
        events = self.epoll.poll(0, events_max)
        if not events and timeout > 0:
            assert self.now + timeout < 1000, "all tasks wait for ever"
            self.now, self.slept_s = self.now + timeout + 1e-9, self.slept_s + timeout
        return events

    def step(self, name, seconds=STEP_S):
        self.now += seconds
        self.log.append(name)

    async def job(self, name="job", steps=math.inf, **kind):
        for _ in itertools.takewhile(lambda done: done < steps, itertools.count()):
            await turn(**(kind or {"is_long": True}))
            self.step(name)

    async def statements(self, steps):
        for _ in range(steps):
            self.step("short")
            await trio.lowlevel.checkpoint()

    def share(self, name):
        return self.log.count(name) * STEP_S / self.now


def scheduled(body):
    """Make a test of `body(loop, nursery)`."""

    def test():
        loop = Loop()

        async def main():
            poller = install_poller()
            loop.epoll, poller._epoll = poller._epoll, loop
            async with trio.open_nursery() as nursery:
                await body(loop, nursery)
                nursery.cancel_scope.cancel()
            assert not poller._idlers

        trio.run(main, clock=loop)
        assert CURRENT.scheduler is None

    return test


@scheduled
async def test_a_statement_of_many_steps_waits_for_one_slice_only(loop, nursery):
    for name in "abc":
        nursery.start_soon(loop.job, name)
    await trio.sleep(0.0105)
    assert loop.now < 0.0105 + 2 * STEP_S
    loop.log.clear()
    await loop.statements(6)
    assert loop.log == ["short"] * 6


@scheduled
async def test_messages_go_before_long_work(loop, nursery):
    near, far = socket.socketpair()
    with near, far:
        watch, left = Watch(current_poller(), near), iter(range(5))

        def answer(_):
            loop.step("message")
            return next(left, None) is not None and bool(far.send(b"x"))

        nursery.start_soon(loop.job)
        await trio.sleep(0.01)
        loop.log.clear()
        far.send(b"x")
        await watch.receive(1024, answer)
        watch.close()
    assert loop.log == ["message"] * 6


@scheduled
async def test_long_work_gets_all_time_that_is_left_in_equal_parts(loop, nursery):
    for name in "ab":
        nursery.start_soon(loop.job, name)
    for _ in range(20):
        await trio.sleep(0.01)
        await loop.statements(2)
    assert loop.slept_s == 0
    assert abs(loop.log.count("a") - loop.log.count("b")) <= 1
    assert loop.share("a") > 0.4


@scheduled
async def test_all_long_work_together_gets_the_least_share_of_a_busy_loop(loop, nursery):
    for name in "ab":
        nursery.start_soon(loop.job, name)
    await loop.statements(1000)
    assert loop.share("a") == pytest.approx(SHARE_MIN / 2, rel=0.15)
    assert loop.share("b") == pytest.approx(SHARE_MIN / 2, rel=0.15)
    assert CURRENT.scheduler.long_s == pytest.approx((len(loop.log) - 1000) * STEP_S)


@scheduled
async def test_a_statement_is_short_for_its_first_slices_and_its_tasks_share_its_account(loop, nursery):
    nursery.start_soon(loop.statements, 10_000)
    for _ in range(2):
        begin_work()
        began = loop.now
        await loop.job(steps=FREE_SLICES, is_long=False)
        assert loop.now - began <= 2.1 * FREE_SLICES * STEP_S
        began = loop.now
        async with trio.open_nursery() as tasks:
            tasks.start_soon(lambda: loop.job(steps=10, is_long=False))
        assert loop.now - began >= 9 * STEP_S / SHARE_MIN


@scheduled
async def test_a_task_that_works_a_little_now_and_then_stays_short(loop, nursery):
    CURRENT.scheduler.adapt(WorkState.FULL)
    for _ in range(FREE_SLICES):
        await loop.job(steps=5, is_long=False)
        await trio.sleep(0.25)
    assert CURRENT.scheduler.waited_s == 0


@scheduled
async def test_turns_within_a_slice_let_nothing_else_run(loop, nursery):
    nursery.start_soon(loop.statements, 100)
    await turn(is_long=True)
    loop.log.clear()
    for _ in range(9):
        loop.step("part", SLICE_S / 10)
        await turn(is_long=True)
    assert loop.log == ["part"] * 9


@scheduled
async def test_beside_a_full_node_long_work_rests_for_its_waits_too_and_no_longer_than_needed(loop, nursery):
    async def remote_steps():
        while True:
            await turn(is_long=True)
            loop.log.append("remote")
            await trio.sleep(STEP_MAX_S)

    CURRENT.scheduler.adapt(WorkState.FULL)
    nursery.start_soon(remote_steps)
    await trio.sleep(4.5 * STEP_MAX_S / SHARE_MIN)
    assert len(loop.log) == 5
    CURRENT.scheduler.adapt()
    await trio.sleep(SLICE_S)
    assert len(loop.log) == 6


@scheduled
async def test_long_work_hurries_while_a_statement_waits_for_a_lock(loop, nursery):
    CURRENT.scheduler.adapt(WorkState.AWAITED)
    nursery.start_soon(loop.job)
    await loop.statements(200)
    assert loop.share("job") >= 0.6 * SHARE_AWAITED


@scheduled
async def test_long_work_under_a_latch_neither_rests_nor_waits_for_an_idle_loop(loop, nursery):
    await turn(is_long=True)
    CURRENT.scheduler.adapt(WorkState.FULL)
    nursery.start_soon(loop.statements, 1000)
    await loop.job(steps=50, is_urgent=True)
    assert loop.share("job") > 0.45


@scheduled
async def test_cancellation_ends_a_slice_a_wait_and_a_rest(loop, nursery):
    nursery.start_soon(loop.job, "other")
    for is_busy, is_full in ((False, False), (True, False), (True, True)):
        if is_busy:
            nursery.start_soon(loop.statements, 50)
        CURRENT.scheduler.adapt(WorkState.FULL if is_full else WorkState.FREE)
        with trio.move_on_after(0.0235) as scope:
            await loop.job()
        assert loop.now - scope.deadline < 5 * STEP_S
    loop.log.clear()
    await trio.sleep(0.2)
    assert "other" in loop.log


@scheduled
async def test_cancellation_reaches_short_work_whose_other_waits_are_shielded(loop, nursery):
    with trio.move_on_after(0.25) as scope:
        for _ in range(5):
            await turn()
            with trio.CancelScope(shield=True):
                await trio.sleep(0.1)
    assert scope.cancelled_caught


@scheduled
async def test_a_background_task_does_not_inherit_the_account_of_long_work(loop, nursery):
    await turn(is_long=True)
    CURRENT.scheduler.adapt(WorkState.FULL)
    async with trio.open_nursery() as tasks:
        BackgroundTasks().start_job(tasks, "job", lambda: loop.job(steps=5, is_long=False))
    assert (len(loop.log), loop.slept_s) == (5, 0)


@scheduled
async def test_time_in_a_thread_makes_work_long(loop, nursery):
    async def run(compute):
        return compute()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "thread_time", loop.current_time)
        CURRENT.scheduler.adapt(WorkState.FULL)
        begin_work()
        await in_turn(run, lambda: loop.step("thread", 0.1))
        assert loop.slept_s == 0
        await in_turn(run, lambda: None)
    assert loop.now == pytest.approx(0.1 / SHARE_MIN)


@scheduled
async def test_a_computation_can_rest_for_its_processor_time_only(loop, nursery):
    async def run(compute):
        loop.step("wait for the thread", 0.1)
        compute()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "thread_time", loop.current_time)
        CURRENT.scheduler.adapt(WorkState.FULL)
        begin_work()
        await in_turn_by_processor(run, lambda: loop.step("thread", 0.05))
        await turn()
    assert loop.now == pytest.approx(0.1 + 0.05 / SHARE_MIN)


@scheduled
async def test_slices_that_overrun_make_work_long_sooner_unless_a_node_is_full(loop, nursery):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "thread_time", loop.current_time)
        for is_full in (False, True):
            CURRENT.scheduler.adapt(WorkState.FULL if is_full else WorkState.FREE, has_company=True)
            work = begin_work()
            for _ in range(2):
                await turn()
                loop.step("large", FREE_SLICES / 2 * STEP_S)
                await trio.sleep(0.01)
            assert work.slices == (2 if is_full else FREE_SLICES)


def test_without_a_poller_each_turn_is_a_checkpoint():
    async def main():
        for _ in range(2 * FREE_SLICES):
            with trio.testing.assert_checkpoints():
                await turn(is_long=True)
        assert trio.current_time() == 0

    trio.run(main, clock=trio.testing.MockClock())
