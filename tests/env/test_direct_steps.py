"""A task that the poller continues directly may use all of trio, as if trio ran it."""

import sys

import pytest
import trio
import trio.testing

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from tests.env.polled_connection import Steps, run

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")


async def after_bytes(near, far, nursery, work):
    """Start a task that does some work in a direct run."""

    async def serve():
        await far.receive_some()
        await work()

    nursery.start_soon(serve)
    await trio.testing.wait_all_tasks_blocked()
    await near.send_all(b"x")


def test_bytes_replies_and_timers_continue_a_task_without_trio():
    async def body(near, far, nursery):
        steps, done = Steps(), trio.Event()

        async def work():
            trio.lowlevel.add_instrument(steps)
            for number in range(50):
                reply = Pending()
                current_poller().call_soon(lambda reply=reply, number=number: reply.settle(number))
                assert await reply.wait() == number
                await beats.sleep(0)
            assert steps.count < 5
            done.set()

        await after_bytes(near, far, nursery, work)
        await done.wait()

    run(body)


@pytest.mark.parametrize("wait", ["event", "result", "bytes", "checkpoint", "thread", "nursery"])
@pytest.mark.parametrize("cancel", ["before", "deadline", "outside"])
def test_every_wait_can_be_cancelled(wait, cancel):
    async def body(near, far, nursery):
        scope, began, done = trio.CancelScope(), trio.Event(), trio.Event()

        async def work():
            with scope:
                if cancel == "before":
                    scope.cancel()
                elif cancel == "deadline":
                    scope.relative_deadline = 0.002
                began.set()
                while wait == "checkpoint":
                    await trio.lowlevel.checkpoint()
                while wait == "thread":
                    await trio.to_thread.run_sync(int)
                if wait == "nursery":
                    async with trio.open_nursery() as inner:
                        inner.start_soon(trio.sleep_forever)
                await (far.receive_some() if wait == "bytes" else (Pending() if wait == "result" else trio.Event()).wait())
            done.set()

        await after_bytes(near, far, nursery, work)
        await began.wait()
        if cancel == "outside":
            scope.cancel()
        await done.wait()
        assert scope.cancelled_caught

    run(body)


def test_an_error_goes_to_the_nursery():
    async def fail():
        raise LookupError("in a direct run")

    async def body(near, far, nursery):
        await after_bytes(near, far, nursery, fail)
        await trio.sleep_forever()

    with pytest.raises(ExceptionGroup) as caught:
        run(body)
    assert caught.group_contains(LookupError)


def test_a_task_that_pauses_lets_the_others_run_at_each_pause():
    async def body(near, far, nursery):
        order = []

        async def work():
            for _ in range(20):
                order.append("direct")
                await trio.lowlevel.checkpoint()

        await after_bytes(near, far, nursery, work)
        while order.count("direct") < 20:
            order.append("other")
            await trio.lowlevel.checkpoint()
        assert order.count("other") >= 18

    run(body)


def test_a_result_that_has_arrived_beats_a_cancellation():
    async def body(near, far, nursery):
        reply, scope, found = Pending(), trio.CancelScope(), []

        async def work():
            with scope:
                found.append(await reply.wait())
                await Pending().wait()

        async with trio.open_nursery() as inner:
            inner.start_soon(work)
            await trio.testing.wait_all_tasks_blocked()
            reply.settle(7)
            scope.cancel()
        assert found == [7]
        assert scope.cancelled_caught

    run(body)


def test_the_loop_is_not_idle_while_tasks_wake_each_other():
    async def body(near, far, nursery):
        chain = [Pending() for _ in range(30)]

        async def pass_on(at):
            chain[at + 1].settle(await chain[at].wait())

        for at in range(len(chain) - 1):
            nursery.start_soon(pass_on, at)
        await trio.testing.wait_all_tasks_blocked()
        chain[0].settle("news")
        await trio.testing.wait_all_tasks_blocked()
        assert chain[-1].peek() == "news"

    run(body)


def test_a_later_event_loop_of_the_thread_does_not_use_the_poller():
    async def nothing(*_):
        pass

    async def wake(reply):
        reply.settle(1)

    async def main():
        assert current_poller() is None
        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(wake, reply := Pending())
                await reply.wait()

    run(nothing)
    trio.run(main)
