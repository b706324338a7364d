"""A cluster of nodes that run in one thread of the test's process, in real time."""

import threading
from collections.abc import Awaitable, Callable
from typing import Any

import trio

import dsdb
from dsdb.driver.connection import Connection
from dsdb.env import Address
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.node.parts import NodeParts


class Nodes:
    """A cluster of in-process nodes that run in one thread."""

    def __init__(self) -> None:
        self._token: trio.lowlevel.TrioToken | None = None
        self._nursery: trio.Nursery | None = None
        self.nodes: list[Node] = []
        is_ready = threading.Event()
        self._thread = threading.Thread(target=trio.run, args=(self._main, is_ready))
        self._thread.start()
        is_ready.wait()
        self.add()

    async def _main(self, is_ready: threading.Event) -> None:
        self._token = trio.lowlevel.current_trio_token()
        async with trio.open_nursery() as self._nursery:
            is_ready.set()
            await trio.sleep_forever()

    def run(self, call: Callable[..., Awaitable[Any]], *args: Any) -> Any:
        return trio.from_thread.run(call, *args, trio_token=self._token)

    def add(self) -> None:
        join = tuple(node.address for node in self.nodes[:1])
        node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0), http=None, join=join))
        assert self._nursery is not None
        self.run(self._nursery.start, node.run)
        self.nodes.append(node)

    def parts(self) -> list[NodeParts]:
        return [node.parts for node in self.nodes if node.parts is not None]

    def connect(self, at: int = 0) -> Connection:
        address = self.nodes[at].address
        return dsdb.connect(f"dsdb://127.0.0.1:{address.port}", autocommit=True)

    def until(self, condition: Callable[[], bool]) -> None:
        async def wait() -> None:
            with trio.fail_after(60):
                while not condition():  # noqa: ASYNC110 (background tasks have no event to wait for)
                    await trio.sleep(0.02)

        self.run(wait)

    def close(self) -> None:
        async def stop() -> None:
            assert self._nursery is not None
            self._nursery.cancel_scope.cancel()

        self.run(stop)
        self._thread.join()
