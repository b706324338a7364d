"""Background tasks are restarted after failures, which are counted.  Only a vital task stops the node when it fails."""

import itertools
import logging

import pytest
import trio

from dsdb.env.tasks import PAUSE_MAX_S, PAUSE_MIN_S, REST_MIN_S, BackgroundTasks, TaskReport
from tests.sim.simulated_time import run_in_simulated_time

pytestmark = pytest.mark.plants_failures


class TrioClock:
    """A `Clock` that reads trio's clock, which simulated time advances."""

    def now(self) -> float:
        return trio.current_time()

    def wall_ms(self) -> int:
        return 1_700_000_000_000


def report_of(tasks: BackgroundTasks, name: str) -> TaskReport:
    (found,) = [report for report in tasks.reports() if report.name == name]
    return found


def test_a_failed_task_is_restarted_with_exponential_backoff(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        tasks = BackgroundTasks(TrioClock())
        began: list[float] = []

        async def run(*, task_status: trio.TaskStatus[None]) -> None:
            began.append(trio.current_time())
            task_status.started()
            if len(began) < 15:
                raise ValueError(f"failure {len(began)}")
            await trio.sleep_forever()

        async with trio.open_nursery() as nursery:
            await tasks.start(nursery, "counting", run)
            with trio.move_on_after(1000):
                await trio.sleep_forever()
            pauses = [after - before for before, after in itertools.pairwise(began)]
            assert pauses[:3] == pytest.approx([PAUSE_MIN_S, 2 * PAUSE_MIN_S, 4 * PAUSE_MIN_S])
            assert pauses[-1] == pytest.approx(PAUSE_MAX_S)
            found = report_of(tasks, "counting")
            assert (found.state, found.failures, found.why) == ("running", 14, "counting: ValueError: failure 14")
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
    failures = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert len(failures) == 14
    assert failures[0].exc_info is not None, "the traceback is logged"


def test_a_task_that_fails_before_it_has_started_does_not_block_the_start() -> None:
    async def main() -> None:
        tasks = BackgroundTasks(TrioClock())

        async def run(*, task_status: trio.TaskStatus[None]) -> None:
            raise ValueError("never starts")

        async with trio.open_nursery() as nursery:
            with trio.fail_after(1):
                await tasks.start(nursery, "broken", run)
            nursery.cancel_scope.cancel()
        assert report_of(tasks, "broken").failures == 1

    run_in_simulated_time(main)


def test_an_item_that_fails_is_paused_while_others_continue() -> None:
    async def main() -> None:
        tasks = BackgroundTasks(TrioClock())
        done: list[int] = []

        async def work(item: int) -> None:
            if item == 2:
                raise OverflowError("date value out of range")
            if item == 3:
                raise TimeoutError("later")
            done.append(item)

        async def go_over_all() -> list[bool]:
            return [await tasks.attempt("work", item, work, item, expected=(TimeoutError,)) for item in (1, 2, 3, 4)]

        assert await go_over_all() == await go_over_all() == [True, False, False, True]
        assert done == [1, 4, 1, 4]
        assert report_of(tasks, "work").failures == 1, "item 2 ran once and is paused, and the expected error of item 3 does not count"
        await trio.sleep(REST_MIN_S)
        await go_over_all()
        await trio.sleep(REST_MIN_S)
        await go_over_all()
        assert report_of(tasks, "work").failures == 2, "the second pause is twice as long"
        assert "work (2): OverflowError" in report_of(tasks, "work").why

    run_in_simulated_time(main)


def test_a_job_that_fails_does_not_affect_its_siblings() -> None:
    async def main() -> None:
        tasks = BackgroundTasks(TrioClock())
        ended = trio.Event()

        async def fail() -> None:
            raise KeyError("gone")

        async def succeed() -> None:
            await trio.sleep(1)
            ended.set()

        async with trio.open_nursery() as nursery:
            tasks.start_job(nursery, "jobs", fail)
            tasks.start_job(nursery, "jobs", succeed)
        assert ended.is_set()
        assert report_of(tasks, "jobs").failures == 1

    run_in_simulated_time(main)


def test_a_vital_task_that_fails_ends_its_nursery_and_logs_the_error(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        tasks = BackgroundTasks(TrioClock())

        async def fail() -> None:
            raise RuntimeError("half applied")

        async with trio.open_nursery() as nursery:
            tasks.start_vital(nursery, "raft log", fail)
            await trio.sleep_forever()

    with pytest.RaisesGroup(RuntimeError):
        run_in_simulated_time(main)
    (said,) = [record.getMessage() for record in caplog.records if record.levelno == logging.CRITICAL]
    assert "raft log" in said
    assert "half applied" in said


def test_a_task_cancelled_while_a_part_of_it_fails_is_cancelled() -> None:
    async def main() -> None:
        tasks = BackgroundTasks(TrioClock())

        async def fail_at_the_end() -> None:
            try:
                await trio.sleep_forever()
            finally:
                raise ValueError("too late")

        async def run() -> None:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(fail_at_the_end)
                await trio.sleep_forever()

        with trio.move_on_after(1) as scope:
            async with trio.open_nursery() as nursery:
                tasks.start_soon(nursery, "ending", run)
        assert scope.cancelled_caught
        assert report_of(tasks, "ending").failures == 1

    run_in_simulated_time(main)
