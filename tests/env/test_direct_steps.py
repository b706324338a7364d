"""A task that the poller continues directly may use all of trio, as if trio ran it."""

import sys

import pytest
import trio
import trio.testing
from test_poller import Steps, run

from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller, running_directly

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")


async def after_bytes(near, far, nursery, work):
    """Start a task that does some work in a direct run."""

    async def serve():
        with running_directly():
            await far.receive_some()
            await work()

    assert current_poller().direct.is_possible, "this version of trio has moved a private attribute, so statements are slower"
    nursery.start_soon(serve)
    await trio.testing.wait_all_tasks_blocked()
    await near.send_all(b"x")


def test_bytes_and_replies_continue_a_task_without_trio():
    async def body(near, far, nursery):
        steps, done = Steps(), trio.Event()

        async def work():
            trio.lowlevel.add_instrument(steps)
            for number in range(50):
                reply = Pending()
                current_poller().call_soon(lambda reply=reply, number=number: reply.settle(number))
                assert await reply.wait() == number
            assert steps.count < 5
            done.set()

        await after_bytes(near, far, nursery, work)
        await done.wait()

    run(body)


@pytest.mark.parametrize("wait", ["event", "bytes", "checkpoint", "thread", "nursery"])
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
                await (far.receive_some() if wait == "bytes" else trio.Event().wait())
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
