"""Starts and ends node processes on this machine, for the demo, tests and benchmarks.

Invariants:
- `close` ends every process that was started, also after an error.
- The nodes choose free ports, which are read from their output.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from dsdb.cli.deployment.option_sources import without_options

START_S = 90.0
"""Time for a node to start serving.  It takes a second or two, but much longer on a busy machine."""
STOP_S = 30.0
"""Time for a node to stop after SIGTERM before it is killed.  Its own limits add up to 8 s."""

_SERVES = re.compile(r"node (\d+) serves at ([\w.:\[\]]+):(\d+)")
_HTTP = re.compile(r"https?://([\w.:\[\]]+):(\d+)/")

LAUNCHER = (sys.executable, "-m", "dsdb.cli")
"""The beginning of a node's command line, before `start`."""


@contextlib.contextmanager
def _signals_held_back() -> Iterator[None]:
    """Hold back Ctrl-C and SIGTERM, so that no process begins that this one does not know."""
    if threading.current_thread() is not threading.main_thread():
        yield  # Python raises KeyboardInterrupt in the main thread only.
        return
    came: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM)
    before = [signal.signal(number, lambda number, _: came.append(number)) for number in numbers]
    try:
        yield
    finally:
        for number, handler in zip(numbers, before):
            signal.signal(number, handler)
        for held_back in came:
            signal.raise_signal(held_back)


class NodeProcess:
    """One `dsdb start` in a process of its own."""

    def __init__(
        self,
        store: Path | None,
        *,
        listen: str = "127.0.0.1:0",
        advertise: str | None = None,
        join: Sequence[str] = (),
        http: bool = False,
        launcher: Sequence[str] = LAUNCHER,
        options: Sequence[str] = (),
        hears_terminal: bool = True,
    ) -> None:
        """Describe a node; `start` starts it.

        store: None keeps its data in memory.  options: further ones of `dsdb start`.
        hears_terminal: Ctrl-C at the terminal reaches the node, too, not only this process.
        """
        self.store = store
        self._options = tuple(options)
        self.launcher = tuple(launcher)
        self._advertise = advertise
        self._http = http
        self._hears_terminal = hears_terminal
        self._join = tuple(join)
        self.listen = listen
        self.node_id = 0
        self.http_address: str | None = None
        self._process: subprocess.Popen[str] | None = None
        self._reader: threading.Thread | None = None
        self.lines: list[str] = []
        """All that it has printed, over all its starts."""
        self._said = 0
        """Lines printed before its last start."""
        self._serves = threading.Event()
        """Set once it serves, or has ended."""
        self._has_served = False
        """Whether its last start has succeeded."""

    @property
    def address(self) -> str:
        """Its host:port."""
        return self.listen

    @property
    def pid(self) -> int:
        """Its process id.  Raises RuntimeError if it does not run."""
        if self._process is None:
            raise RuntimeError("the node does not run")
        return self._process.pid

    @property
    def is_running(self) -> bool:
        """Whether the process runs."""
        return self._process is not None and self._process.poll() is None

    def start(self, *, patience_s: float = START_S) -> "NodeProcess":
        """Start it and wait until it serves; a restart listens at the same address.  Raises RuntimeError with what it said."""
        self.launch()
        return self.wait_serving(patience_s=patience_s)

    def launch(self) -> None:
        """Start the process, without waiting for it."""
        store = ["--memory"] if self.store is None else ["--store", str(self.store)]
        command = [*self.launcher, "start", *store, "--listen", self.listen]
        command += ["--http", "127.0.0.1:0" if self._http else "off"]
        if self._advertise:
            command += ["--advertise", self._advertise]
        if self._join:
            command += ["--join", ",".join(self._join)]
        command += self._options
        self._said = len(self.lines)
        self._serves = threading.Event()
        self._has_served = False
        # Ctrl-C reaches the process group in the foreground.
        group: dict[str, Any] = {} if self._hears_terminal else {"process_group": 0}
        with _signals_held_back():
            self._process = subprocess.Popen(
                command, env=without_options(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **group
            )
            self._reader = threading.Thread(target=self._read, args=(self._process, self._serves), daemon=True)
            self._reader.start()

    def wait_serving(self, *, patience_s: float = START_S) -> "NodeProcess":
        """Wait until a launched node serves.  Raises RuntimeError with what it said, and leaves no process then."""
        try:
            if not self._serves.wait(patience_s) or not self._has_served:
                said = "".join(self.lines[self._said :]) or "it said nothing"
                where = "in memory" if self.store is None else f"with store {self.store}"
                raise RuntimeError(f"node {where} did not start: {said}")
        except BaseException:
            self.kill()
            raise
        return self

    def terminate(self) -> None:
        """Stop it cleanly."""
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signal.SIGTERM)
            try:
                self._process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                self.kill()
        self._reap()

    def kill(self) -> None:
        """End it at once, with SIGKILL."""
        if self._process is not None and self._process.poll() is None:
            self._process.kill()
            self._process.wait()
        self._reap()

    def send_signal(self, number: signal.Signals) -> None:
        """Send it a signal (SIGSTOP, SIGCONT)."""
        os.kill(self.pid, number)

    def _reap(self) -> None:
        if self._process is not None:
            self._process.wait()
            if self._reader is not None:
                self._reader.join(STOP_S)  # closing the pipe would drop the last lines
            if self._process.stdout is not None:
                self._process.stdout.close()
            self._process = None

    def _read(self, process: "subprocess.Popen[str]", serves: threading.Event) -> None:
        assert process.stdout is not None
        try:
            for line in process.stdout:
                self.lines.append(line)
                if found := _SERVES.search(line):
                    self.node_id = int(found[1])
                    self.listen = f"{found[2]}:{found[3]}"
                    self._has_served = True
                    if not self._http:
                        serves.set()
                if found := _HTTP.search(line):
                    self.http_address = f"{found[1]}:{found[2]}"
                    serves.set()
        except ValueError:
            pass  # its pipe was closed while we read
        serves.set()


class ProcessCluster:
    """A cluster of node processes with their stores in one directory."""

    def __init__(
        self,
        directory: Path,
        *,
        nodes: int = 3,
        http: bool = False,
        launcher: Sequence[str] = LAUNCHER,
        certs_dir: Path | None = None,
        options: Sequence[str] = (),
        hears_terminal: bool = True,
    ) -> None:
        """Start the nodes: the first founds the cluster, the others join it.  Raises RuntimeError.

        certs_dir: certificates for 127.0.0.1 and the user root, for a cluster with TLS.  options, hears_terminal: see `NodeProcess`.
        """
        self.nodes: list[NodeProcess] = []
        self.certs_dir = certs_dir
        options = (*options, *(() if certs_dir is None else ("--certs-dir", str(certs_dir))))
        self._directory = directory
        self._node_options: dict[str, Any] = {"http": http, "launcher": launcher, "options": options, "hears_terminal": hears_terminal}
        self.add_nodes(nodes)

    def add_nodes(self, count: int) -> list[NodeProcess]:
        """Start more nodes, which join those that run, all at the same time.  Raises RuntimeError, and ends all nodes then."""
        added: list[NodeProcess] = []
        try:
            while len(added) < count:
                join = [node.address for node in self.nodes if node.is_running]
                # The first node must serve before others can join it.
                for _ in range(count - len(added) if join else 1):
                    node = NodeProcess(self._directory / f"node{len(self.nodes) + 1}", join=join, **self._node_options)
                    self.nodes.append(node)
                    added.append(node)
                    node.launch()
                for node in added:
                    node.wait_serving()
        except BaseException:
            self.kill()
            raise
        # Nodes that join together get their numbers in any order.
        self.nodes.sort(key=lambda node: node.node_id)
        return added

    @property
    def url(self) -> str:
        """A URL that names all nodes."""
        return self.url_of(self.nodes)

    def url_of(self, nodes: "Sequence[NodeProcess]") -> str:
        """Return a URL that names some of the nodes."""
        options = "" if self.certs_dir is None else f"/?certs_dir={self.certs_dir}"
        return f"dsdb://{','.join(node.address for node in nodes)}{options}"

    def wait_replicated(self, replicas: int, *, timeout_s: float = 60.0) -> None:
        """Wait until every range has so many replicas.  Raises TimeoutError."""
        import dsdb

        deadline = time.monotonic() + timeout_s
        with dsdb.connect(self.url, autocommit=True) as connection, connection.cursor() as cursor:
            while True:
                cursor.execute("SHOW RANGES")
                names = [column[0] for column in cursor.description or ()]
                found = [row[names.index("replicas")] for row in cursor.fetchall()]
                if found and all(len(str(text).split(",")) >= replicas for text in found):
                    return
                if time.monotonic() > deadline:
                    raise TimeoutError(f"after {timeout_s:.0f} s the ranges have replicas {found}")
                threading.Event().wait(0.1)

    def kill(self) -> None:
        """End all nodes at once, with SIGKILL."""
        for node in self.nodes:
            node.kill()

    def close(self) -> None:
        """Stop all nodes cleanly, one after the other."""
        for node in reversed(self.nodes):
            node.terminate()

    def __enter__(self) -> "ProcessCluster":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
