"""A result that arrives later."""

import pytest
import trio
import trio.testing

from dsdb.env.pending import Pending


def test_the_first_result_stands() -> None:
    pending, told = Pending(), []
    pending.when_settled(lambda settled: told.append(settled.result()))
    pending.settle(1)
    pending.reject(ValueError("late"))
    pending.settle(2)
    assert told == [1]


def test_a_converted_result_keeps_an_error() -> None:
    good, bad = Pending(), Pending()
    doubled, failed = good.then(lambda value: 2 * value), bad.then(lambda value: 2 * value)
    good.settle(4)
    bad.reject(ValueError("no"))
    assert doubled.result() == 8
    with pytest.raises(ValueError, match="no"):
        failed.result()


def test_a_result_may_arrive_after_its_task_was_cancelled() -> None:
    async def main() -> None:
        pending = Pending()
        with trio.move_on_after(0):
            await pending.wait()
        pending.settle(1)
        await trio.lowlevel.checkpoint()
        assert await pending.wait() == 1

    trio.run(main)


def test_a_shielded_wait_outlasts_a_cancellation_and_leaves_the_error() -> None:
    async def main() -> None:
        pending = Pending()

        async def reject_later() -> None:
            await trio.testing.wait_all_tasks_blocked()
            pending.reject(ValueError("no"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(reject_later)
            with trio.move_on_after(0) as scope:
                await pending.wait_settled(is_shielded=True)
                assert pending.peek() is None
                with pytest.raises(ValueError, match="no"):
                    await pending.wait()
            assert not scope.cancelled_caught

    trio.run(main)


def test_a_late_result_goes_to_the_callback_and_ends_no_other_wait_of_the_task() -> None:
    async def main() -> None:
        abandoned, awaited, told = Pending(), Pending(), []

        async def settle_both() -> None:
            for pending in (abandoned, awaited):
                await trio.testing.wait_all_tasks_blocked()
                pending.settle(1)

        with trio.move_on_after(0):
            await abandoned.wait()
        abandoned.when_settled(told.append)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(settle_both)
            assert await awaited.wait() == 1
        assert told == [abandoned]

    trio.run(main)
