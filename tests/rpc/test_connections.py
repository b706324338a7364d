"""Connections that send nothing do not block others."""

import random
import socket
from functools import partial
from types import SimpleNamespace
from typing import cast

import pytest
import trio

from dsdb.env import Address
from dsdb.env.network import TcpNetwork
from dsdb.node.connections import OPENING_S, ConnectionDispatcher
from dsdb.rpc import Registry, RpcServer
from dsdb.rpc.frames import RPC_MAGIC, FrameKind, FrameReader, encode_frame
from dsdb.session.accept import serve_client
from dsdb.session.server import SessionServer
from dsdb.sql.statements.executor import StatementExecutor
from tests.session.scripted import NoRoles
from tests.sim.network import SimNetwork
from tests.sim.simulated_time import run_in_simulated_time

PORT = Address("10.0.0.1", 7432)
OPENINGS_MAX = 64


@pytest.fixture(autouse=True)
def few_openings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.node.connections.OPENINGS_MAX", OPENINGS_MAX)


def _dispatcher() -> ConnectionDispatcher:
    # These tests open no sessions.
    executor = cast(StatementExecutor, SimpleNamespace(prepare_in_thread=None))
    return ConnectionDispatcher(RpcServer(Registry()), partial(serve_client, SessionServer(executor, node_id=1, roles=NoRoles())), None)


def test_a_busy_node_serves_a_client_that_connected_before_many_silent_ones() -> None:
    async def main() -> None:
        listener = await TcpNetwork().listen(Address("127.0.0.1", 0))
        silent = []
        with socket.create_connection(listener.address) as client:
            client.sendall(RPC_MAGIC + encode_frame(FrameKind.PING, 0, 0, b""))
            try:
                for _ in range(2 * OPENINGS_MAX):
                    silent.append(socket.create_connection(listener.address))
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(_dispatcher().accept, listener, nursery)
                    client.settimeout(5)
                    (frame,) = FrameReader().feed(await trio.to_thread.run_sync(client.recv, 64))
                    assert frame.kind == FrameKind.PONG
                    nursery.cancel_scope.cancel()
            finally:
                await listener.aclose()
                for sock in silent:
                    sock.close()

    trio.run(main)


def test_the_oldest_silent_connection_is_closed_at_once_to_make_room() -> None:
    async def main() -> None:
        network = SimNetwork(random.Random(1))
        listener = await network.host("node").listen(PORT)
        dispatcher = _dispatcher()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(dispatcher.accept, listener, nursery)
            client = network.host("client")
            silent = []
            for _ in range(OPENINGS_MAX):
                silent.append(await client.connect(PORT))
                await trio.sleep(0.001)
            began = trio.current_time()
            other = await client.connect(PORT)
            await other.send_all(RPC_MAGIC + encode_frame(FrameKind.PING, 0, 0, b""))
            (frame,) = FrameReader().feed(await other.receive_some())
            assert frame.kind == FrameKind.PONG
            assert b"53300" in b"".join([data async for data in silent[0]])
            assert trio.current_time() - began < 0.1, "the node waited until silent connections timed out"
            with trio.move_on_after(OPENING_S / 2) as waiting:
                await silent[1].receive_some()
            assert waiting.cancelled_caught, "the node closed more connections than necessary"
            assert b"did not begin within 10 seconds" in b"".join([data async for data in silent[1]])
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
