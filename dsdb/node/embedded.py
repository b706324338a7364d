"""A node inside the client's process, for `dsdb.connect()` and `dsdb.connect("directory")`.

The node runs in its own thread and listens on the loopback address.  A process has one node per directory.  Connections to the same
directory share the node, which stops when the last one closes.

Invariants:
- Every user of the machine can connect, but the node runs only the Python of connections that show `owner_token`.
- Opening a directory that another process has open is an error.
- When the process exits, every node stops within EXIT_S.  The node changes one setting of the process: it raises the limit of open files.
- If a node stops or has ended on its own, the next connection to its directory waits for its end and starts a new one.
- A node whose event loop stands still logs its stack, and never ends the process.
- A node imports rarely used code at its first use.  Once it has a second user, whom that would stall, a thread imports all of it.
- `close` never waits for a node to start.  The finalizer of a connection calls it in any thread, also in that of a starting node.
"""

import atexit
import decimal
import os
import secrets
import threading
from pathlib import Path
from weakref import WeakValueDictionary

import pyarrow as pa
import trio

from dsdb.env import Address, memory_bytes
from dsdb.env.control_groups import usable_cores
from dsdb.env.poller import install_poller
from dsdb.env.watchdog import Watchdog
from dsdb.large_imports import import_deferred_soon
from dsdb.node.node import Node
from dsdb.node.node_config import CACHE_BYTES, NodeConfig, PythonConfig, StartError, default_cache_bytes, default_query_bytes
from dsdb.sql.catalog.postgres_versions import POSTGRES_VERSIONS
from dsdb.store.store_config import ROWS_CACHE_BYTES

START_S = 120.0
"""Time limit for starting a node.  Recovering the log of a large store takes longest."""
EXIT_S = 5.0
"""How long the process waits at its exit for a node to stop."""

_opening = threading.RLock()
"""Held while a directory is opened, so that it gets only one node."""
_counting = threading.RLock()
"""Protects the counts of users.  A finalizer that closes a node may run in the thread that holds the lock."""
_open: WeakValueDictionary[Path, "EmbeddedNode"] = WeakValueDictionary()
"""The latest node of each directory.  Its thread keeps it here until it has ended."""


def _forget_nodes() -> None:
    """Forget the parent's nodes after a fork(), because the child does not have their threads."""
    global _opening, _counting
    _opening, _counting = threading.RLock(), threading.RLock()
    for node in _open.values():
        atexit.unregister(node.stop)
    _open.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_nodes)


class EmbeddedNode:
    """A running node with a count of its users.  Close it once for each time it was opened."""

    def __init__(self, directory: Path | None, postgres_version: str | None = None) -> None:
        self.address: tuple[str, int] = ("127.0.0.1", 0)
        self.owner_token = secrets.token_hex()
        self._directory = directory
        self._postgres_version = postgres_version
        self._users = 1
        self._is_stopping = False
        self._started = threading.Event()
        self._error: BaseException | None = None
        self._token: trio.lowlevel.TrioToken | None = None
        self._node: Node | None = None
        self._thread = threading.Thread(target=self._run, name="dsdb-node", daemon=True)
        self._thread.start()
        try:
            if not self._started.wait(START_S):
                raise StartError("the embedded node did not start in time.")
        except BaseException:  # also Ctrl-C: a node without users would keep its directory locked
            self.stop()
            raise
        if self._error is not None:
            raise self._error

    def close(self) -> None:
        """Remove one user, and stop the node after the last one."""
        with _counting:
            self._users -= 1
            if self._users:
                return
            self._is_stopping = True
        self.stop()

    @property
    def has_ended(self) -> bool:
        """Say whether the node has stopped."""
        return not self._thread.is_alive()

    def share(self) -> "EmbeddedNode":
        """Add one user."""
        with _counting:
            self._users += 1
        import_deferred_soon(_import_pandas)
        return self

    def share_or_wait(self) -> bool:
        """Add one user and return True if the node serves.  Otherwise wait for its end, which frees its directory."""
        # Count first: from then on, the close of another user cannot stop the node.
        self.share()
        if self._is_stopping:
            self._thread.join(START_S)
        return not (self._is_stopping or self.has_ended)

    def stop(self) -> None:
        """Stop the node now, even if it has users."""
        self._is_stopping = True
        if self._token is not None and self._node is not None:
            try:
                self._token.run_sync_soon(self._node.stop)
            except trio.RunFinishedError:
                pass  # the node has ended already
        if threading.current_thread() is not self._thread:  # a finalizer may run in the node's own thread
            self._thread.join(EXIT_S)
        atexit.unregister(self.stop)

    def _run(self) -> None:
        # A new thread would take the program's `decimal.DefaultContext`.  The node's tasks inherit this one, which is Python's default.
        traps = [decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow]
        decimal.setcontext(decimal.Context(28, decimal.ROUND_HALF_EVEN, -999_999, 999_999, capitals=1, clamp=0, traps=traps))
        try:
            trio.run(self._main)
        except BaseException as error:  # the root of the thread: __init__ raises it to the caller
            self._error = _first(error)
        finally:
            self._started.set()

    async def _main(self) -> None:
        install_poller()
        memory = memory_bytes()
        cache_bytes = min(default_cache_bytes(memory), CACHE_BYTES)
        config = NodeConfig(
            store=self._directory,
            listen=Address("127.0.0.1", 0),
            postgres_version=self._postgres_version,
            cores=usable_cores(),
            cache_bytes=cache_bytes,
            rows_cache_bytes=min(cache_bytes, ROWS_CACHE_BYTES),
            query_bytes=default_query_bytes(memory),
            python=PythonConfig(),
            owner_token=self.owner_token,
        )
        self._token = trio.lowlevel.current_trio_token()
        self._node = node = Node(config)
        if self._is_stopping:
            node.stop()  # `stop` was called before the node existed
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            self.address = (node.address.host, node.address.port)
            self._started.set()
            watchdog = Watchdog()
            watchdog.is_serving, watchdog.on_stall = True, node.note_stall
            nursery.start_soon(watchdog.run)
            await node.ended.wait()
            nursery.cancel_scope.cancel()


def open_embedded(path: str | None, postgres_version: str | None = None) -> EmbeddedNode:
    """Start the node of a directory, or share the running one.  None starts a new node in memory.  Raises StartError with a sentence.

    postgres_version: of a new store.
    """
    if postgres_version not in (None, *POSTGRES_VERSIONS):
        raise StartError(f"postgres_version is {postgres_version!r}, expected {' or '.join(POSTGRES_VERSIONS)}.")
    if path is None:
        node = EmbeddedNode(None, postgres_version)
        atexit.register(node.stop)
        return node
    directory = Path(path).resolve()
    with _opening:
        known = _open.get(directory)
        if known is not None and known.share_or_wait():
            return known
        node = _open[directory] = EmbeddedNode(directory, postgres_version)
    atexit.register(node.stop)
    return node


def _import_pandas() -> None:
    """Make pyarrow import pandas, if installed, as it does at its first conversion.  That takes half a second."""
    pa.array([None])


def _first(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
