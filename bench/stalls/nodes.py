"""Real nodes in the threads of this process, whose event loops a watch observes; and the places of their stalls."""

import contextlib
import sys
import tempfile
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from types import FrameType
from typing import NamedTuple

import pyarrow as pa
import trio

from bench.disturbances import Database
from dsdb.cli.start import SWITCH_INTERVAL_S, import_libraries
from dsdb.env import Address
from dsdb.env.poller import Poller, install_poller
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig

PATIENCE_S = 120.0
PLACE_FRAMES = 4
PLACE_PART = 0.6
"""The place of a stall is the innermost call that took so much of it."""

Stack = tuple[str, ...]


class Stall(NamedTuple):
    """Work without a yield."""

    size: float
    unit: str
    place: str


def stack_of(frame: FrameType | None) -> Stack:
    """Return dsdb's functions on a stack, the outermost first."""
    found = []
    while frame is not None:
        if (module := frame.f_globals.get("__name__", "")).startswith("dsdb."):
            found.append(f"{module.rpartition('.')[2]}:{frame.f_code.co_qualname.replace('.<locals>', '')}")
        elif frame.f_code.co_name == "<module>":
            found.append(f"import {module}")
        frame = frame.f_back
    return tuple(reversed(found))


def place_of(samples: Counter[Stack]) -> str:
    """Return the place that weighted samples have in common."""
    calls = Counter[Stack]()
    for stack, weight in samples.items():
        for depth in range(len(stack)):
            calls[stack[: depth + 1]] += weight
    common = max((call for call, weight in calls.items() if weight >= PLACE_PART * samples.total()), key=len, default=())
    parts = [call[-1] for call, weight in calls.most_common() if call[:-1] == common and weight >= 0.2 * samples.total()]
    return " ▸ ".join([*common[-PLACE_FRAMES:], *([" + ".join(parts)] if parts else [])])


class Nodes:
    """A cluster that begins with one node."""

    def __init__(self, stack: contextlib.ExitStack, watch: Callable[[Poller], None]) -> None:
        """stack: ends the nodes.  watch: called in the event loop of each."""
        self._stack, self._watch = stack, watch
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-stalls-")))
        self.nodes: list[Node] = []
        stack.callback(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(SWITCH_INTERVAL_S)
        import_libraries()
        pa.array([None])  # this imports pandas, which `dsdb start` prevents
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
