"""The pacer, in simulated time: how long work pauses, and when it does not."""

import gc
import sys
import time
from collections.abc import Iterator

import pytest
import trio

from dsdb.env import thread_pauses
from dsdb.env.beats import BEAT_S
from dsdb.env.disk import DiskThread, InlineDisk
from dsdb.env.pacer import ANY_HOLDER, FREE_S, SHARE_FIRST, SHARE_MIN, VALID_S, ForegroundReport, Pacer
from dsdb.node.foreground import PERIOD_BEATS, SLOW_MIN_S, SLOW_TIMES, BaselineLatency
from tests.sim.simulated_time import run_in_simulated_time

STEP_S = 0.002
CALM, SLOW = ForegroundReport(True, 100, 1), ForegroundReport(True, 100, 2)


class TrioTime:
    """The clock of the event loop."""

    now = staticmethod(trio.current_time)

    def wall_ms(self) -> int:
        return 0


def shares(*reports: ForegroundReport, workers: int = 1, share_max: float = 1.0, holder: bytes | None = None) -> list[float]:
    """Give each report for 20 seconds.  Return the share of the time that each worker had in the last 5."""
    steps = [0] * workers

    async def work(pacer: Pacer, number: int) -> None:
        began = pacer.now()
        while True:
            await trio.sleep(25 * STEP_S)
            steps[number] += 1
            began = await pacer.rest(began, share_max=share_max, holder=holder)

    async def main() -> None:
        pacer = Pacer(TrioTime())
        async with trio.open_nursery() as nursery:
            for number in range(workers):
                nursery.start_soon(work, pacer, number)
            for report in reports:
                for beat in range(80):
                    steps[:] = [0] * workers if beat == 60 else steps
                    pacer.hear(2, report)
                    pacer.adapt()
                    await trio.sleep(BEAT_S)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
    return [count * 25 * STEP_S / (20 * BEAT_S) for count in steps]


def about(*expected: float) -> object:
    return pytest.approx(list(expected), abs=0.02)


def test_work_has_all_time_in_an_idle_cluster_and_its_own_limit_beside_statements() -> None:
    assert shares(ForegroundReport(), share_max=0.2) == about(1.0)
    assert shares(ForegroundReport(is_active=True)) == about(1.0)
    assert shares(ForegroundReport(is_active=True), share_max=0.2) == about(0.2)
    assert shares(CALM, share_max=0.2) == about(0.2)
    assert shares(SLOW, share_max=0.04) == about(0.04)


def test_slow_statements_leave_each_worker_the_least_share_until_they_recover() -> None:
    assert shares(CALM, SLOW, workers=3) == about(SHARE_MIN, SHARE_MIN, SHARE_MIN)
    assert shares(SLOW, CALM) == about(0.38)
    assert shares(SLOW, *[CALM] * 6) == about(1.0)


@pytest.mark.parametrize(
    ("awaited", "holder", "share"), [(b"a", b"a", 1.0), (ANY_HOLDER, b"a", 1.0), (b"b", b"a", SHARE_MIN), (ANY_HOLDER, None, SHARE_MIN)]
)
def test_work_does_not_pause_while_others_wait_for_its_locks(awaited: bytes, holder: bytes | None, share: float) -> None:
    assert shares(ForegroundReport(True, 100, 50, (awaited,)), holder=holder) == about(share)


def test_a_pause_ends_when_the_node_with_the_traffic_falls_silent() -> None:
    async def main() -> None:
        pacer, began = Pacer(TrioTime()), trio.current_time()
        pacer.hear(2, SLOW)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pacer.rest, began - 60)
            await trio.sleep(VALID_S + 0.01)
            pacer.adapt()
        assert VALID_S < trio.current_time() - began <= VALID_S + BEAT_S + 0.01

    run_in_simulated_time(main)


def test_concurrent_steps_take_turns_and_a_step_around_them_adds_no_pause() -> None:
    async def main() -> None:
        pacer, began = Pacer(TrioTime()), trio.current_time()
        pacer.hear(2, CALM)
        inner = pacer.pace()

        async def step() -> None:
            async with inner.step():
                await trio.sleep(0.6 * FREE_S)

        async with pacer.pace().step(), trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(step)
        # The first step is free, and no pause follows the last.
        assert trio.current_time() - began == pytest.approx(0.6 * FREE_S * (2 + 1 / SHARE_FIRST), rel=0.01)

    run_in_simulated_time(main)


def test_a_worker_thread_pauses_within_its_step_and_the_event_loop_never(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thread_pauses, "PAUSE_MAX_S", 0.0)

    def work() -> int:
        until = time.thread_time() + 5 * STEP_S
        while time.thread_time() < until:
            pass
        return 7

    async def main() -> None:
        pacer, thread = Pacer(TrioTime()), DiskThread("paced")
        try:
            assert (await pacer.run(thread, work), pacer.paused_s) == (7, 0)
            pacer.hear(2, CALM)
            assert (await pacer.run(InlineDisk(), work), pacer.paused_s) == (7, 0)
            assert await pacer.run(thread, work) == 7
            assert pacer.paused_s > 3 * STEP_S * (1 / SHARE_FIRST - 1)
            assert await thread.run(sys.getprofile) is None
        finally:
            thread.close()

    trio.run(main)


def test_the_limit_of_slow_statements_follows_the_calm_seconds() -> None:
    usual = BaselineLatency()
    assert usual.slow_s == SLOW_MIN_S
    for seconds, tail_s in ((10, 0.03), (60, 0.5)):
        for _ in range(seconds * PERIOD_BEATS):
            usual.note([0.001] * 95 + [tail_s] * 5)
        assert usual.slow_s == SLOW_TIMES * 0.03


def test_pauses_do_not_show_the_garbage_collector_the_stale_stack_of_a_generator() -> None:
    """Under a bare profile hook Python 3.11.2 does, and crashes if those objects have been freed."""
    kept = object()

    def resumed() -> Iterator[object]:
        _ = [kept, (yield)]
        yield gc.get_referents(generator)

    generator = resumed()
    next(generator)
    assert not any(each is kept or each is gc.get_referents for each in thread_pauses.run_with_pauses(generator.__next__, lambda _: 0))
