"""RPC between two nodes over loopback connections."""

import math
import random
from collections.abc import AsyncIterator, Callable

import pytest
import trio
import trio.testing

from dsdb.env import Address, TcpNetwork
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.rpc import CallFailed, Method, MethodKind, NotSent, Peers, Refused, ReplyLost, RpcServer, UnknownMethod
from dsdb.rpc.frames import FRAME_BYTES_MAX, RPC_MAGIC, FrameKind, FrameReader, encode_frame
from tests.rpc.echo_service import COUNT, ECHO, SLOW, SUM, TELL, Answer, Ask, Server, TrioClock, run
from tests.sim.network import SimListener, SimNetwork, SimStream
from tests.sim.simulated_time import run_in_simulated_time

pytestmark = pytest.mark.usefixtures("both_loops")


UNSERVED = Method[Ask, Answer](99, "unserved", MethodKind.CALL, Ask, Answer)


def test_a_call_is_served_in_the_reader_or_in_a_new_task() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        assert await peers.call(NodeId(2), ECHO, Ask("a")) == Answer("a")
        assert await peers.call(NodeId(2), ECHO, Ask("wait")) == Answer("slowly wait")
        big = "x" * 5_000_000
        assert await peers.call(NodeId(2), ECHO, Ask(big)) == Answer(big)

    run(body)


def test_calls_without_a_reply_are_served_and_disturb_no_other() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        await peers.call(NodeId(2), ECHO, Ask("a"))
        for text in ("b", "wait", "wait", "no", "later"):
            peers.tell(NodeId(2), ECHO, Ask(text))
        assert await peers.call(NodeId(2), ECHO, Ask("wait")) == Answer("slowly wait")
        assert len(server.pending) == 1

    run(body)


def test_one_task_has_several_calls_under_way_that_are_answered_later() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        assert peers.begin_call(NodeId(2), ECHO, Ask("a"), deadline=float("inf")) is None, "there is no connection yet"
        await peers.call(NodeId(2), ECHO, Ask("a"))
        calls = [peers.begin_call(NodeId(2), ECHO, Ask("later"), deadline=float("inf")) for _ in range(3)]
        await peers.call(NodeId(2), ECHO, Ask("behind them"))
        server.pending[1].reject(KvError(Unavailable("asked to")))
        server.pending[0].settle(Answer("at last"))
        assert await calls[0].wait() == Answer("at last")
        with pytest.raises(KvError, match="asked to"):
            await calls[1].wait()
        cut()
        with pytest.raises(ReplyLost):
            await calls[2].wait()

    run(body)


def test_errors_keep_their_type_and_bugs_become_a_plain_message(caplog: pytest.LogCaptureFixture) -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        with pytest.raises(KvError) as caught:
            await peers.call(NodeId(2), ECHO, Ask("no"))
        assert caught.value.detail == Unavailable("asked to")
        with pytest.raises(CallFailed, match="slow failed: a bug"):
            await peers.call(NodeId(2), SLOW, Ask("bug"))
        with pytest.raises(CallFailed, match="slow failed: it is busy"):
            await peers.call(NodeId(2), SLOW, Ask("busy"))
        with pytest.raises(UnknownMethod, match="no method 99"):
            await peers.call(NodeId(2), UNSERVED, Ask("x"))

    run(body)
    assert [record.getMessage() for record in caplog.records if record.levelname == "ERROR"] == ["method slow failed"], "only the bug"


def test_an_unknown_node_and_a_broken_connection_raise_different_errors() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        with pytest.raises(NotSent, match="not known"):
            await peers.call(NodeId(3), ECHO, Ask("a"))
        await peers.call(NodeId(2), ECHO, Ask("a"))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(expect_lost, peers)
            await trio.testing.wait_all_tasks_blocked(0.01)
            cut()
        # the next call opens a new connection
        await trio.sleep(0.15)
        assert await peers.call(NodeId(2), ECHO, Ask("again")) == Answer("again")

    async def expect_lost(peers: Peers) -> None:
        with pytest.raises(ReplyLost, match="broke before slow"):
            await peers.call(NodeId(2), SLOW, Ask("a"))

    run(body)


def test_a_late_call_times_out_and_a_cancelled_one_is_cancelled_at_the_server() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        with pytest.raises(ReplyLost, match="in time"):
            await peers.call(NodeId(2), SLOW, Ask("a"), timeout_s=0.01)
        await server.cancelled.wait()
        server.cancelled = trio.Event()
        with trio.move_on_after(0.05):
            await peers.call(NodeId(2), SLOW, Ask("a"), timeout_s=math.inf)
        await server.cancelled.wait()
        # The cancelled workers are not used again.
        for _ in range(3):
            assert await peers.call(NodeId(2), ECHO, Ask("wait")) == Answer("slowly wait")

    run(body)


def test_one_way_messages_keep_their_order() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        assert not peers.send(NodeId(2), TELL, Ask("dropped: nobody is connected yet"))
        await peers.call(NodeId(2), ECHO, Ask("a"))
        assert all(peers.send(NodeId(2), TELL, Ask(str(number))) for number in range(100))
        await peers.call(NodeId(2), ECHO, Ask("a"))
        assert server.told == [(1, str(number)) for number in range(100)]

    run(body)


def test_streams_both_ways_and_early_ends() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        for _ in range(2):
            chunks = [chunk async for chunk in peers.download(NodeId(2), COUNT, Ask("50"))]
            assert [int.from_bytes(chunk[:4], "big") for chunk in chunks] == list(range(50))
        with pytest.raises(CallFailed, match="after three"):
            async for _chunk in peers.download(NodeId(2), COUNT, Ask("3")):
                pass

        async def pieces() -> AsyncIterator[bytes]:
            for _ in range(30):
                yield b"y" * 100_000

        assert await peers.upload(NodeId(2), SUM, Ask("sum"), pieces()) == Answer("sum 3000000")
        server.chunks_closed = trio.Event()
        early = peers.download(NodeId(2), COUNT, Ask("100000"))
        async for _chunk in early:
            break
        await early.aclose()  # type: ignore[attr-defined]
        await server.chunks_closed.wait()

    run(body)


def test_a_refused_upload_ends_although_no_buffer_holds_its_chunks() -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        async def pieces() -> AsyncIterator[bytes]:
            for _ in range(200):
                yield bytes(100_000)

        with trio.fail_after(30), pytest.raises(CallFailed, match="it is busy"):
            await peers.upload(NodeId(2), SUM, Ask("busy"), pieces())

    run(body)


def test_a_node_of_another_cluster_is_refused(caplog: pytest.LogCaptureFixture) -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        with pytest.raises(Refused, match="belongs to cluster c1, this node to other"):
            await peers.call(NodeId(2), ECHO, Ask("a"))
        assert "belongs to cluster c1, this node to other" in caplog.text

    run(body, cluster_id="other")


def test_a_call_fails_if_another_node_has_taken_over_the_address(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")

    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        said = "node 4 is at this address, not node 2"

        async def chunks() -> AsyncIterator[bytes]:
            yield b"x"

        with pytest.raises(Refused, match=said):
            await peers.call(NodeId(2), ECHO, Ask("a"))
        with pytest.raises(Refused, match=said):
            await anext(peers.download(NodeId(2), COUNT, Ask("3")))
        with pytest.raises(Refused, match=said):
            await peers.upload(NodeId(2), SUM, Ask("sum"), chunks())
        assert not peers.send(NodeId(2), TELL, Ask("a"))
        assert not peers.is_connected(NodeId(2))
        assert not server.told

    run(body, cluster_id="c1", node_id=4)
    assert caplog.text.count("node 4 now has the former address of node 2") == 1
    assert "dsdb node decommission 2" in caplog.text
    assert "ERROR" not in caplog.text


@pytest.mark.parametrize(
    ("frames", "said"),
    [
        (encode_frame(FrameKind.REQUEST, SLOW.number, 5, SLOW.encode(Ask("a"))) * 2, "call 5 is used again while it runs"),
        (encode_frame(FrameKind.REQUEST, ECHO.number, 1, b"\x91" * 10_000 + b"\xc0"), "not a request of"),
        (encode_frame(FrameKind.REQUEST, ECHO.number, 1, b"\x91\xa3\xff\xfe\xfd"), "not a request of"),
        (encode_frame(FrameKind.HELLO, 0, 0, b"\x92\xa2\xff\xfe\x01"), "not a Hello"),
        (encode_frame(FrameKind.ONEWAY, TELL.number, 0, TELL.encode(Ask("a"))), "is not a member of this cluster"),
    ],
)
def test_bad_frames_end_only_their_connection(frames: bytes, said: str, caplog: pytest.LogCaptureFixture) -> None:
    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        address = peers.dialer.resolve(NodeId(2))
        stream = await TcpNetwork().connect(address)
        async with stream:
            await stream.send_all(RPC_MAGIC + frames)
            while await stream.receive_some():
                pass
        assert said in caplog.text
        assert await peers.call(NodeId(2), ECHO, Ask("a")) == Answer("a")

    run(body)


def test_frames_are_parsed_from_any_chunks_and_garbage_is_refused() -> None:
    frames = b"".join(encode_frame(FrameKind.REQUEST, number, number, bytes(number)) for number in range(20))
    for step in (1, 3, 7, 100, len(frames)):
        reader = FrameReader()
        found = [frame for start in range(0, len(frames), step) for frame in reader.feed(frames[start : start + step])]
        assert [(frame.method_id, len(frame.payload)) for frame in found] == [(number, number) for number in range(20)]
    from dsdb.rpc.errors import FrameError

    for garbage in (b"\xff" * 20, (FRAME_BYTES_MAX + 1).to_bytes(4, "little") + b"\x02" * 16, b"\x07\0\0\0\x63" + b"\0" * 10):
        with pytest.raises(FrameError):
            list(FrameReader().feed(garbage))


def test_a_silent_peer_is_disconnected() -> None:
    """After a power failure of the peer, TCP reports no error for minutes."""

    async def body() -> None:
        network = SimNetwork(random.Random(1))
        there = Address("10.0.0.2", 1)
        listener = await network.host("there").listen(there)
        server = Server()
        peers = Peers(network.host("here"), TrioClock(), address_of=lambda _: there)
        async with trio.open_nursery() as nursery:

            async def serve(stream: SimStream) -> None:
                await stream.receive_some(len(RPC_MAGIC))
                await RpcServer(server.registry).serve(stream)

            async def accept() -> None:
                for _ in range(2):
                    nursery.start_soon(serve, await listener.accept())

            nursery.start_soon(accept)
            await nursery.start(peers.run)
            with pytest.raises(ReplyLost):  # the server is slow, but still answers pings
                await peers.call(NodeId(2), SLOW, Ask(""), timeout_s=20)
            assert trio.current_time() > 20
            assert (await peers.call(NodeId(2), ECHO, Ask("a"))).text == "a"
            chunks = peers.download(NodeId(2), COUNT, Ask("stuck"))
            await anext(chunks)
            network.silence("there")
            began = trio.current_time()
            with pytest.raises(ReplyLost):
                async for _ in chunks:
                    pass
            assert 2 <= trio.current_time() - began <= 3
            with pytest.raises(NotSent):  # the first call waits until the peer counts as dead
                await peers.call(NodeId(2), ECHO, Ask(""))
            began = trio.current_time()
            with pytest.raises(NotSent):
                await peers.call(NodeId(2), ECHO, Ask(""))
            assert trio.current_time() == began
            nursery.cancel_scope.cancel()

    run_in_simulated_time(body)


def test_old_failures_to_connect_are_neither_reported_nor_believed() -> None:
    async def body() -> None:
        network = SimNetwork(random.Random(1))
        there = Address("10.0.0.2", 1)
        peers = Peers(network.host("here"), TrioClock(), address_of=lambda _: there)
        async with trio.open_nursery() as nursery:

            async def serve(listener: SimListener) -> None:
                stream = await listener.accept()
                await stream.receive_some(len(RPC_MAGIC))
                await RpcServer(Server().registry).serve(stream)

            await nursery.start(peers.run)
            with pytest.raises(NotSent, match="Connection refused"):
                await peers.call(NodeId(2), ECHO, Ask(""))
            nursery.start_soon(serve, await network.host("there").listen(there))
            await trio.sleep(10)
            assert await peers.call(NodeId(2), ECHO, Ask("back")) == Answer("back")
            network.reset("here", "there")
            await trio.sleep(0.01)
            with pytest.raises(NotSent, match="the connection to it has just ended"):
                await peers.call(NodeId(2), ECHO, Ask(""))
            nursery.cancel_scope.cancel()

    run_in_simulated_time(body)
