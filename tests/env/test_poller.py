"""The poller reads sockets, fires timers and sends buffered bytes without task switches, and never leaves a waiting task behind."""

import contextvars
import random
import socket
import sys

import pytest
import trio
import trio.testing

from dsdb.env import TcpStream, beats
from dsdb.env.pending import Pending
from dsdb.env.poller import RECEIVE_BYTES, current_poller, install_poller
from dsdb.rpc.send_queue import SendQueue
from tests.env.polled_connection import Steps, run

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")


def test_messages_go_back_and_forth_without_task_switches():
    async def body(near, far, nursery):
        out, back = SendQueue(near, buffer_bytes_max=100), SendQueue(far, buffer_bytes_max=100)
        nursery.start_soon(far.receive_each, lambda data: back.send(data) or True)
        await trio.testing.wait_all_tasks_blocked()
        steps, rounds = Steps(), []
        trio.lowlevel.add_instrument(steps)

        def answer(data):
            rounds.append(data)
            out.send(b"x")
            return len(rounds) < 100

        out.send(b"x")
        await near.receive_each(answer)
        assert rounds == [b"x"] * 100
        assert steps.count == 1

    run(body)


def test_frames_of_one_turn_leave_in_one_send():
    async def body(near, far, nursery):
        sends, send = [], near.send_nowait
        near.send_nowait = lambda data: sends.append(bytes(data)) or send(data)
        queue = SendQueue(near, buffer_bytes_max=100)
        for letter in (b"a", b"b", b"c"):
            queue.send(letter)
        assert await far.receive_some() == b"abc"
        assert sends == [b"abc"]

    run(body)


@pytest.mark.parametrize("size", [1, RECEIVE_BYTES, RECEIVE_BYTES + 1])
@pytest.mark.parametrize("is_reported", [False, True])
def test_an_end_that_arrives_with_the_last_bytes_is_noticed(size, is_reported):
    async def read_each(stream):
        parts = []
        await stream.receive_each(lambda data: parts.append(data) or bool(data))
        return b"".join(parts)

    async def read_some(stream):
        return b"".join([data async for data in stream])

    async def body(near, far, nursery):
        for read in (read_each, read_some):
            ours, theirs = socket.socketpair()
            async with TcpStream(ours) as stream:
                with theirs:
                    theirs.sendall(b"x" * size)
                if is_reported:
                    await trio.lowlevel.checkpoint()  # the only event comes while nobody reads
                assert await read(stream) == b"x" * size

    run(body)


def test_bytes_beyond_one_read_need_no_further_event():
    async def body(near, far, nursery):
        ours, theirs = socket.socketpair()
        sizes = []
        async with TcpStream(ours) as stream:
            with theirs:
                theirs.sendall(bytes(RECEIVE_BYTES + 1))
                await stream.receive_each(lambda data: sizes.append(len(data)) or len(sizes) < 2)
        assert sizes == [RECEIVE_BYTES, 1]

    run(body)


@pytest.mark.parametrize("seed", range(5))
def test_all_bytes_arrive_in_order_however_they_are_read(seed):
    chance = random.Random(seed)
    pieces = [chance.randbytes(chance.choice([1, 100, RECEIVE_BYTES, 3_000_000 if at % 20 == 0 else 7])) for at in range(120)]

    async def body(near, far, nursery):
        queue, received, size = SendQueue(near, buffer_bytes_max=1 << 30), bytearray(), sum(map(len, pieces))

        async def send():
            for piece in pieces:
                queue.send(piece)
                for _ in range(chance.randrange(3)):
                    await trio.lowlevel.checkpoint()

        def take(data):
            received.extend(data)
            return len(received) < size and chance.random() < 0.7

        near._sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 100_000)
        nursery.start_soon(queue.run)
        nursery.start_soon(send)
        while len(received) < size:
            with trio.move_on_after(chance.choice([0, 0.001, 30])):
                if chance.random() < 0.5:
                    await far.receive_each(take)
                else:
                    received += await far.receive_some(chance.choice([1, 1000, None]))
            if chance.random() < 0.3:
                await trio.lowlevel.checkpoint()
        assert received == b"".join(pieces)

    run(body)


def test_tasks_that_a_reader_starts_inherit_the_context_of_its_task():
    account, found = contextvars.ContextVar("account", default="nobody's"), []

    async def note():
        found.append(account.get())

    async def body(near, far, nursery):
        account.set("the node's")
        await near.send_all(b"a")
        async with trio.open_nursery() as started:
            await far.receive_each(lambda _: bool(started.start_soon(note)))
        assert found == ["the node's"]

    run(body)


def test_the_error_of_a_reader_is_raised_in_its_task():
    async def body(near, far, nursery):
        await near.send_all(b"not a number")
        with pytest.raises(ValueError, match="not a number"):
            await far.receive_each(lambda data: int(data) > 0)

    run(body)


def test_a_reader_may_cancel_its_own_task_and_is_not_called_again():
    async def body(near, far, nursery):
        taken = []
        await near.send_all(b"a")
        with trio.CancelScope() as scope:
            await far.receive_each(lambda data: taken.append(data) or bool(scope.cancel()))
        await near.send_all(b"b")
        await trio.testing.wait_all_tasks_blocked(0.01)
        assert taken == [b"a"]
        assert await far.receive_some() == b"b"

    run(body)


def test_closing_wakes_the_reader_and_the_writer():
    async def body(near, far, nursery):
        async def expect_closed(wait, *arguments):
            # Users see the text in the errors of calls to other nodes.
            with pytest.raises(trio.ClosedResourceError, match=r"this node closed the connection|already closed"):
                await wait(*arguments)

        async with trio.open_nursery() as waiting:
            waiting.start_soon(expect_closed, near.receive_each, bool)
            waiting.start_soon(expect_closed, near.send_all, bytes(50_000_000))
            await trio.testing.wait_all_tasks_blocked(0.01)
            with pytest.raises(trio.BusyResourceError):
                await near.receive_some()
            await near.aclose()
        await expect_closed(near.receive_each, bool)

    run(body)


def test_soon_calls_that_repeat_forever_starve_neither_sockets_nor_tasks():
    async def body(near, far, nursery):
        def again():
            if not nursery.cancel_scope.cancel_called:
                current_poller().call_soon(again)

        again()
        await near.send_all(b"a")
        assert await far.receive_some() == b"a"
        await beats.sleep(0.001)

    run(body)


def test_the_loop_does_not_block_after_a_soon_call_has_woken_a_task():
    async def body(near, far, nursery):
        began = trio.current_time()
        for _ in range(3):
            woken = trio.Event()
            current_poller().call_soon(lambda woken=woken: current_poller().call_soon(woken.set))
            await woken.wait()
        assert trio.current_time() - began < 15, "only the time limit of the test ended the wait"

    run(body)


def test_sleeps_never_end_early_and_can_be_cancelled():
    async def body(near, far, nursery):
        ended, began = [], trio.current_time()

        async def sleep(seconds):
            await beats.sleep_until(began + seconds)
            assert trio.current_time() >= began + seconds
            ended.append(seconds)

        with trio.move_on_after(0.001):
            await sleep(3600)
        for seconds in (0, 0.01, 0.03):
            await sleep(seconds)
        assert ended == [0, 0.01, 0.03]

    run(body)


def test_a_limited_wait_ends_at_its_signal_or_its_time_and_its_timer_is_dropped():
    async def body(near, far, nursery):
        signal, began = Pending(), trio.current_time()
        current_poller().call_soon(lambda: signal.settle(None))
        await beats.wait_at_most(3600, signal)
        await beats.wait_at_most(0.01, Pending())
        assert trio.current_time() >= began + 0.01
        assert len(current_poller()._timers) == 1

    run(body)


@pytest.mark.parametrize(("answers_nodes_first", "place"), [(False, 3), (True, 1)])
def test_a_node_may_be_answered_between_two_sessions(answers_nodes_first, place, monkeypatch):
    monkeypatch.setattr("dsdb.env.poller.SESSIONS_TURN_S", 0.0)
    served = []

    async def body(near, far, nursery):
        current_poller().answers_nodes_first = answers_nodes_first
        node, *sessions = pairs = [socket.socketpair() for _ in range(4)]

        async def session(sock):
            async with TcpStream(sock) as stream:
                await stream.receive_some()
                if not served:
                    node[1].send(b"x")
                served.append("session")
                await stream.receive_some()

        async def read_node():
            async with TcpStream(node[0]) as stream:
                await stream.receive_each(lambda _: served.append("node"))
            for _, other in pairs:
                other.shutdown(socket.SHUT_WR)

        async with trio.open_nursery() as readers:
            readers.start_soon(read_node)
            for sock, _ in sessions:
                readers.start_soon(session, sock)
            await trio.testing.wait_all_tasks_blocked()
            for _, client in sessions:
                client.send(b"x")
        for _, other in pairs:
            other.close()

    run(body)
    assert len(served) == 4
    assert served.index("node") == place


def test_a_private_name_that_trio_lacks_is_logged(monkeypatch, caplog):
    async def install():
        return install_poller()

    monkeypatch.setattr("dsdb.env.poller._PRIVATE_NAMES", ("task._renamed",))
    assert trio.run(install) is None
    [message] = caplog.messages
    assert f"do not work with trio {trio.__version__}" in message
    assert "_renamed" in message
