"""A session server over the SQL layers of one node, with in-memory streams."""

from collections.abc import Awaitable, Callable

import trio.testing
from scripted import NoRoles

from dsdb.session import SessionLimits, SessionServer
from dsdb.session.accept import serve_client
from tests.session.postgres_client import Client
from tests.sql.conformance import LocalDatabase

PATIENCE_S = 60.0


class Gateway:
    """A session server, and ways to connect to it."""

    def __init__(self, nursery: trio.Nursery, server: SessionServer) -> None:
        self._nursery = nursery
        self.server = server

    def connect(self) -> Client:
        near, far = trio.testing.memory_stream_pair()
        self._nursery.start_soon(serve_client, self.server, far)
        return Client(near)


def run_with(test: Callable[[Gateway], Awaitable[None]], *, memory_bytes_max: int = 2 << 30) -> None:
    async def main() -> None:
        database = LocalDatabase()
        await database.found()
        with trio.fail_after(PATIENCE_S):
            async with trio.open_nursery() as nursery:
                limits = SessionLimits(
                    linger_seconds=0.05, given_bytes_max=1 << 20, request_bytes_max=1 << 20, memory_bytes_max=memory_bytes_max
                )
                gateway = Gateway(nursery, SessionServer(database.executor, node_id=1, roles=NoRoles(), limits=limits))
                await nursery.start(gateway.server.run)
                await test(gateway)
                nursery.cancel_scope.cancel()
        database.close()

    trio.run(main)


def run_session(test: Callable[[Client], Awaitable[None]]) -> None:
    async def opened(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await test(client)

    run_with(opened)
