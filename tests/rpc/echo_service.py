"""A small service with a method of each kind, and two nodes that call it."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Any
from unittest import mock

import msgspec
import trio

from dsdb.env import Address, SystemClock, TcpListener, TcpNetwork
from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, KvErrorDetail, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.rpc import Declined, Method, MethodKind, Peers, Registry, RpcServer
from dsdb.rpc.frames import RPC_MAGIC
from dsdb.rpc.server import Hello


class Ask(msgspec.Struct, frozen=True, array_like=True):
    text: str


class Answer(msgspec.Struct, frozen=True, array_like=True):
    text: str


ECHO = Method[Ask, Answer](1, "echo", MethodKind.CALL, Ask, Answer, error_type=KvErrorDetail, error_exception=KvError)
SLOW = Method[Ask, Answer](2, "slow", MethodKind.CALL, Ask, Answer)
TELL = Method[Ask, None](3, "tell", MethodKind.ONEWAY, Ask, None)
COUNT = Method[Ask, None](4, "count", MethodKind.DOWNLOAD, Ask, None)
SUM = Method[Ask, Answer](5, "sum", MethodKind.UPLOAD, Ask, Answer)
SERVED: ContextVar[Ask | None] = ContextVar("served", default=None)


class Server:
    def __init__(self) -> None:
        self.registry = Registry()
        self.told: list[tuple[int, str]] = []
        self.pending: list[Pending[Answer]] = []
        self.cancelled = trio.Event()
        self.chunks_closed = trio.Event()
        self.registry.serve_calls(ECHO, self.echo, self.echo_fast)
        self.registry.serve_calls(SLOW, self.slow)
        self.registry.serve_oneway(TELL, lambda sender, message: self.told.append((sender, message.text)))
        self.registry.serve_downloads(COUNT, self.count)
        self.registry.serve_uploads(SUM, self.sum)

    def echo_fast(self, request: Ask) -> Answer | Pending[Answer] | None:
        if request.text == "later":
            self.pending.append(Pending())
            return self.pending[-1]
        if request.text == "no":
            raise KvError(Unavailable("asked to"))
        return Answer(request.text) if request.text != "wait" else None

    async def echo(self, request: Ask) -> Answer:
        assert SERVED.get() is None, "a call sees the context variables of an earlier one"
        SERVED.set(request)
        await trio.lowlevel.checkpoint()
        return Answer("slowly " + request.text)

    async def slow(self, request: Ask) -> Answer:
        if request.text == "bug":
            raise RuntimeError("a bug")
        if request.text == "busy":
            raise Declined("it is busy")
        try:
            await trio.sleep_forever()
        finally:
            self.cancelled.set()
        raise AssertionError

    async def count(self, request: Ask) -> AsyncIterator[bytes]:
        try:
            if request.text == "stuck":
                yield b"x"
                await trio.sleep_forever()
            for number in range(int(request.text)):
                yield number.to_bytes(4, "big") * 10_000
            if request.text == "3":
                raise RuntimeError("after three")
        finally:
            self.chunks_closed.set()

    async def sum(self, request: Ask, chunks: AsyncIterator[bytes]) -> Answer:
        if request.text == "busy":
            raise Declined("it is busy")
        total = 0
        async for chunk in chunks:
            total += len(chunk)
        return Answer(f"{request.text} {total}")


@asynccontextmanager
async def connected(
    server: Server, *, cluster_id: str = "", node_id: int = 0
) -> AsyncIterator[tuple[Peers, TcpListener, Callable[[], None]]]:
    network = TcpNetwork()
    listener = await network.listen(Address("127.0.0.1", 0))
    rpc_server = RpcServer(server.registry)
    rpc_server.cluster_id, rpc_server.node_id = cluster_id, NodeId(node_id)
    scopes: list[trio.CancelScope] = []

    async def accept(nursery: trio.Nursery) -> None:
        while True:
            stream = await listener.accept()
            nursery.start_soon(serve, stream)

    async def serve(stream: object) -> None:
        with trio.CancelScope() as scope:
            scopes.append(scope)
            magic = await stream.receive_some(len(RPC_MAGIC))  # type: ignore[attr-defined]
            assert magic == RPC_MAGIC
            await rpc_server.serve(stream)  # type: ignore[arg-type]

    def cut() -> None:
        for scope in scopes:
            scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(accept, nursery)
        peers = Peers(network, SystemClock(), address_of=lambda node: listener.address if node == 2 else None)
        peers.hello = Hello("c1", NodeId(1))
        await nursery.start(peers.run)
        yield peers, listener, cut
        nursery.cancel_scope.cancel()
    await listener.aclose()


def run(body: Callable[[Server, Peers, Callable[[], None]], object], **options: Any) -> None:
    async def main() -> None:
        server = Server()
        with trio.fail_after(20):
            async with connected(server, **options) as (peers, _, cut):
                await body(server, peers, cut)  # type: ignore[misc]

    # A busy machine must not look like a peer that does not answer.
    with mock.patch.multiple("dsdb.rpc.routes", CONNECT_TIMEOUT_S=20, GREETING_TIMEOUT_S=20):
        trio.run(main)


class TrioClock:
    def now(self) -> float:
        return trio.current_time()

    def wall_ms(self) -> int:
        return 0
