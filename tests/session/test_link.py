"""Writing to a client that reads slowly."""

import socket

import pytest
import trio
import trio.testing

from dsdb.env.network import TcpStream
from dsdb.session.limits import SessionLimits
from dsdb.session.link import Link, send_last

PARTS = [bytes([number % 251]) * (number % 3_001) for number in range(2_500)]
"""More parts than one system call accepts, some of them empty."""


@pytest.mark.parametrize("is_socket", [True, False])
def test_parts_arrive_in_order(is_socket: bool) -> None:
    received = bytearray()

    async def main() -> None:
        near, far = trio.testing.memory_stream_pair() if not is_socket else map(TcpStream, socket.socketpair())

        async def read() -> None:
            async with far:
                async for data in far:
                    received.extend(data)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(read)
            await Link(near, read_bytes=1_000).send_parts(PARTS)
            await near.aclose()

    trio.run(main)
    assert bytes(received) == b"".join(PARTS)


def test_a_closed_connection_is_noticed() -> None:
    async def main() -> None:
        near, far = map(TcpStream, socket.socketpair())
        await far.aclose()
        async with near:
            with pytest.raises(trio.BrokenResourceError):
                await Link(near, read_bytes=1_000).send_parts(PARTS)

    trio.run(main)


def test_a_pause_of_the_node_does_not_lose_the_last_message() -> None:
    clock = trio.testing.MockClock(autojump_threshold=0)

    async def main() -> None:
        near, far = trio.testing.memory_stream_pair()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send_last, near, b"last", SessionLimits())
            await trio.lowlevel.checkpoint()
            clock.jump(60)
        await near.aclose()
        assert await far.receive_some() == b"last"

    for _ in range(10):  # trio chooses the order of the tasks at random
        trio.run(main, clock=clock)
