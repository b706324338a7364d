"""A cluster of three node processes whose network links can be cut, with helpers to query it and wait for it."""

import contextlib
import os
import random
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection
from dsdb.testing import Cluster

SLEEP = "SELECT pg_sleep(600)"
"""A statement that runs for minutes and takes no processor time."""
PATIENCE_S = 20.0
"""Time limit for any one statement, generous enough for a busy machine."""
WAIT_S = 60.0
"""Time limit of a wait.  A single look may take ten seconds while a range has no leaseholder."""


class CutCluster:
    """Nodes 1, 2 and 3 of a `Cluster`, for tests that use dsdb's driver."""

    def __init__(self, directory: Path) -> None:
        cluster = Cluster(directory, http=True)
        self.network, self.nodes = cluster.network, cluster.nodes
        self.isolate, self.leader, self.close = cluster.isolate, cluster.leaseholder, cluster.close

    def url(self, *nodes: NodeProcess) -> str:
        """Return a URL that lists these nodes, or all nodes if none are named."""
        return f"dsdb://{','.join(node.address for node in nodes or self.nodes)}"

    def node(self, node_id: int) -> NodeProcess:
        return next(node for node in self.nodes if node.node_id == node_id)

    def others(self, node: NodeProcess) -> list[NodeProcess]:
        return [other for other in self.nodes if other is not node]

    def __enter__(self) -> "CutCluster":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def ask(url: str, sql: str, *, column: int | None = None) -> list[tuple[object, ...]]:
    """Run a query on a new connection.  Return its rows, or one column of them."""
    with dsdb.connect(url, autocommit=True) as connection:
        rows = connection.execute(sql).fetchall()
    return rows if column is None else [(row[column],) for row in rows]


def end_all[Result](calls: Mapping[str, Callable[[], Result]], *, timeout_s: float) -> dict[str, Result]:
    """Run calls in parallel threads and return their results.  Raises TimeoutError, which names the calls that hang."""
    given: dict[str, Result] = {}

    def make(name: str) -> None:
        given[name] = calls[name]()

    threads = {name: threading.Thread(target=make, args=(name,), daemon=True) for name in calls}
    for thread in threads.values():
        thread.start()
    deadline = time.monotonic() + timeout_s
    for thread in threads.values():
        thread.join(max(0.0, deadline - time.monotonic()))
    if hanging := [name for name, thread in threads.items() if thread.is_alive()]:
        raise TimeoutError(f"still not over after {timeout_s:.0f} s: {hanging}")
    assert given.keys() == calls.keys(), f"failed: {sorted(calls.keys() - given.keys())}"
    return given


def wait_until(condition: Callable[[], bool], *, timeout_s: float = WAIT_S) -> float:
    """Wait until a condition holds, and return the seconds it took.  An error of an unavailable cluster counts as false."""
    began, failure = time.monotonic(), ""
    while True:
        try:
            if condition():
                return time.monotonic() - began
        except dsdb.OperationalError as error:
            failure = f"; the last error was: {error}"
        if time.monotonic() - began > timeout_s:
            raise TimeoutError(f"not so within {timeout_s:.0f} s{failure}")
        pause(began)


def pause(began: float) -> None:
    """Pause between two looks.  A long wait looks less often, because each look takes processor time from the nodes."""
    threading.Event().wait(min(max(0.05, (time.monotonic() - began) / 10), 0.5))


def wait_equal(read: Callable[[], object], expected: object, *, timeout_s: float = WAIT_S) -> None:
    """Wait for a value that may be late or incomplete, such as one from reports, events or the answers of other nodes."""
    seen: list[object] = []
    try:
        wait_until(lambda: seen.append(read()) or seen[-1] == expected, timeout_s=timeout_s)
    except TimeoutError as error:
        error.add_note(f"expected {expected!r}; the last values were {seen[-3:]}")
        raise


def restore(nodes: Sequence[NodeProcess]) -> None:
    """Start nodes that are down.  Wait until the coordinator calls all live, and each knows every range's leaseholder.

    The coordinator asks a silent node only once a second, so it may call a node dead that already serves.
    """

    def is_restored(url: str) -> bool:
        live = ask(url, "SELECT node_id FROM system.stores WHERE liveness = 'live'")
        return all((node.node_id,) in live for node in nodes) and (None,) not in ask(url, "SHOW RANGES", column=3)

    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(NodeProcess.start, [node for node in nodes if not node.is_running]))
    for node in nodes:
        wait_until(partial(is_restored, f"dsdb://{node.address}"))


def wait_begun(node: NodeProcess, sql: str) -> None:
    """Wait until a session of a node has begun a statement."""
    wait_until(lambda: (node.node_id, sql) in ask(f"dsdb://{node.address}", "SELECT node_id, statement FROM system.sessions"))


def wait_leaseholder(nodes: Sequence[NodeProcess], table: str) -> NodeProcess:
    """Wait until these nodes say that one of them leads a table's first range, and return it.  A gateway may learn of a new leader late."""
    url = "dsdb://" + ",".join(node.address for node in nodes)
    found: list[NodeProcess] = []

    def is_known() -> bool:
        (node_id,), *_ = ask(url, f"SHOW RANGES FROM TABLE {table}", column=3)
        found.extend(node for node in nodes if node.node_id == node_id)
        return bool(found)

    wait_until(is_known)
    return found[0]


@contextlib.contextmanager
def cancelling(connection: Connection, url: str, sql: str) -> Iterator[None]:
    """Cancel a statement from another thread, once it runs.  An earlier cancel would have no effect."""

    def cancel() -> None:
        try:
            wait_until(lambda: (sql,) in ask(url, "SELECT statement FROM system.sessions WHERE state = 'active'"))
        finally:
            connection.cancel()

    thread = threading.Thread(target=cancel)
    thread.start()
    try:
        yield
    finally:
        thread.join()


_given_ports: deque[int] = deque(maxlen=500)
"""The latest ones.  Their users may not have bound them yet."""


def free_ports(count: int) -> int:
    """Return the first of consecutive free ports.  They are below those that the kernel hands out, so they stay free over a restart."""
    # Each worker of pytest has its own part.
    least = 25_000 + 1_750 * (int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:]) % 4)
    while True:
        first = random.SystemRandom().randrange(least, least + 1_700)
        if not set(_given_ports).isdisjoint(ports := range(first, first + count)):
            continue
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            for port in ports:
                stack.enter_context(socket.socket()).bind(("127.0.0.1", port))
            _given_ports.extend(ports)
            return first
