"""Real nodes in the threads of this process, whose event loops a watch observes."""

import contextlib
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import NamedTuple

import trio

from bench.disturbances import Database
from dsdb.cli.start import SWITCH_INTERVAL_S
from dsdb.env import Address
from dsdb.env.poller import Poller, install_poller
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig

PATIENCE_S = 120.0


class Stall(NamedTuple):
    """Work without a yield.  size: milliseconds or lines.  held: what others wait for."""

    size: float
    held: str
    place: str


class Nodes:
    """A cluster that begins with one node."""

    def __init__(self, stack: contextlib.ExitStack, watch: Callable[[Poller], None]) -> None:
        """stack: ends the nodes.  watch: called in the event loop of each."""
        self._stack, self._watch = stack, watch
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-stalls-")))
        self.nodes: list[Node] = []
        stack.callback(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(SWITCH_INTERVAL_S)
        self.add()

    def database(self, rows: int, name: str = "defaultdb") -> Database:
        """Return a database at the first node."""
        return Database(f"postgresql://root@{self.nodes[0].address}/{name}", rows, self.folder)

    def add(self) -> None:
        """Start a node."""
        local, join = Address("127.0.0.1", 0), tuple(node.address for node in self.nodes[:1])
        self.nodes.append(node := Node(NodeConfig(store=self.folder / f"node{len(self.nodes)}", listen=local, http=local, join=join)))
        self._stack.enter_context(self._running(node))

    @contextlib.contextmanager
    def _running(self, node: Node) -> Iterator[None]:
        started, scope = Future[trio.lowlevel.TrioToken](), trio.CancelScope()

        async def serve() -> None:
            poller = install_poller()
            assert poller is not None, "the search needs Linux"
            with scope:
                async with trio.open_nursery() as nursery:
                    await nursery.start(node.run)
                    self._watch(poller)
                    started.set_result(trio.lowlevel.current_trio_token())

        thread = threading.Thread(target=trio.run, args=(serve,), name="loop", daemon=True)
        thread.start()
        token = started.result(PATIENCE_S)
        try:
            yield
        finally:
            token.run_sync_soon(scope.cancel)
            thread.join(PATIENCE_S)
