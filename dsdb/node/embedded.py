"""A node inside the client's process, for `dsdb.connect()` and `dsdb.connect("directory")`.

The node runs in its own thread and listens on the loopback address.  A process has one node per directory.  Connections to the same
directory share the node, which stops when the last one closes.

Invariants:
- Opening a directory that another process has open is an error.
- When the process exits, every node stops within EXIT_S.  The node changes one setting of the process: it raises the limit of open files.
- If a node has ended on its own, the next connection to its directory starts a new one.
"""

import atexit
import os
import threading
from pathlib import Path

import trio

from dsdb.env import Address
from dsdb.env.poller import install_poller
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig, StartError

START_S = 120.0
"""Time limit for starting a node.  Recovering the log of a large store takes longest."""
EXIT_S = 5.0
"""How long the process waits at its exit for a node to stop."""

_lock = threading.RLock()
"""Protects `_open`.  A finalizer that closes a node may run in any thread, also in one that holds the lock."""
_open: dict[Path, "EmbeddedNode"] = {}


def _forget_nodes() -> None:
    """Forget the parent's nodes after a fork(), because the child does not have their threads."""
    global _lock
    _lock = threading.RLock()
    for node in _open.values():
        atexit.unregister(node.stop)
    _open.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_nodes)


class EmbeddedNode:
    """A running node with a count of its users.  Close it once for each time it was opened."""

    def __init__(self, directory: Path | None) -> None:
        self.address: tuple[str, int] = ("127.0.0.1", 0)
        self._directory = directory
        self._users = 1
        self._started = threading.Event()
        self._error: BaseException | None = None
        self._token: trio.lowlevel.TrioToken | None = None
        self._node: Node | None = None
        self._thread = threading.Thread(target=self._run, name="dsdb-node", daemon=True)
        self._thread.start()
        if not self._started.wait(START_S):
            raise StartError("the embedded node did not start in time.")
        if self._error is not None:
            raise self._error

    def close(self) -> None:
        """Remove one user, and stop the node after the last one."""
        with _lock:
            self._users -= 1
            if self._users:
                return
            if self._directory is not None and _open.get(self._directory) is self:
                del _open[self._directory]
        self.stop()

    @property
    def has_ended(self) -> bool:
        """Say whether the node has stopped."""
        return not self._thread.is_alive()

    def share(self) -> "EmbeddedNode":
        """Add one user."""
        self._users += 1
        return self

    def stop(self) -> None:
        """Stop the node now, even if it has users."""
        if self._token is not None and self._node is not None:
            try:
                self._token.run_sync_soon(self._node.stop)
            except trio.RunFinishedError:
                pass  # the node has ended already
        if threading.current_thread() is not self._thread:  # a finalizer may run in the node's own thread
            self._thread.join(EXIT_S)
        atexit.unregister(self.stop)

    def _run(self) -> None:
        try:
            trio.run(self._main)
        except BaseException as error:  # the root of the thread: __init__ raises it to the caller
            self._error = _first(error)
        finally:
            self._started.set()

    async def _main(self) -> None:
        install_poller()
        config = NodeConfig(store=self._directory, listen=Address("127.0.0.1", 0), http=None)
        self._token = trio.lowlevel.current_trio_token()
        self._node = node = Node(config)
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            self.address = (node.address.host, node.address.port)
            self._started.set()
            await node.ended.wait()


def open_embedded(path: str | None) -> EmbeddedNode:
    """Start the node of a directory, or share the running one.  None starts a new node in memory.  Raises StartError with a sentence."""
    if path is None:
        node = EmbeddedNode(None)
        atexit.register(node.stop)
        return node
    directory = Path(path).resolve()
    with _lock:
        known = _open.get(directory)
        if known is not None and not known.has_ended:
            return known.share()
        node = _open[directory] = EmbeddedNode(directory)
    atexit.register(node.stop)
    return node


def _first(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
