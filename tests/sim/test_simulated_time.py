"""Simulated time does not depend on how long the machine takes."""

import time

import pytest
import trio

from tests.sim.simulated_time import EventHeap, run_in_simulated_time, run_simulation


def test_time_stands_still_while_a_worker_thread_runs() -> None:
    async def tick() -> None:
        while True:  # noqa: ASYNC110 (stands for the timers of a node)
            await trio.sleep(1)

    async def main() -> float:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick)
            await trio.to_thread.run_sync(time.sleep, 0.05)
            nursery.cancel_scope.cancel()
        return trio.current_time()

    assert run_in_simulated_time(main) == 0


def test_the_result_or_error_of_a_worker_thread_reaches_its_task() -> None:
    assert run_in_simulated_time(trio.to_thread.run_sync, int, "7") == 7
    with pytest.raises(ValueError, match="seven"):
        run_in_simulated_time(trio.to_thread.run_sync, int, "seven")


def test_a_scope_that_ends_with_a_sleep_cancels_it() -> None:
    async def sleep_in_scope(limit_s: float) -> tuple[bool, float]:
        with trio.move_on_after(limit_s) as scope:
            await trio.sleep(2)
        return scope.cancelled_caught, trio.current_time()

    assert [run_in_simulated_time(sleep_in_scope, limit_s) for limit_s in (1, 2, 3)] == [(True, 1), (True, 2), (False, 2)]


def test_a_run_that_never_ends_fails_and_says_where_it_waits() -> None:
    async def poll() -> None:
        while True:  # noqa: ASYNC110 (stands for the timers of a node)
            await trio.sleep(100)

    with pytest.raises(AssertionError, match=r"has not ended after 3600 s\n.*poll"):
        run_simulation(EventHeap(), poll, 1)
