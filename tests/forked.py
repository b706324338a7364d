"""Starts dsdb processes by forking one that has already imported dsdb, because imports take most of a node's start.

After `install`, `subprocess` does this for `dsdb` and for the programs in MODULES, SCRIPTS and PROGRAMS.  The new process is a child of
the caller, with the given arguments, environment, directory and standard streams.  Other commands start as usual, as do all commands on
systems other than Linux.  A program that starts dsdb processes itself gets a copy of the forking process as its child, and forks too.

    pytest ── socket ──▸ main: imports dsdb once ── fork ──▸ short-lived ── fork ──▸ dsdb start …, adopted by pytest
"""

import atexit
import ctypes
import fcntl
import gc
import importlib
import itertools
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent.parent
DRIVERS = ("bench.everyday", "pytest", "tests.migrate.moving_site", "tests.released.rolling_upgrade")
"""Modules that start dsdb processes."""
MODULES = (
    *DRIVERS,
    "dsdb.cli",
    "dsdb.cli.machine",
    "dsdb.testing.node_main",
    "tests.cluster.broken_node",
    "tests.cluster.exchange_node",
    "tests.differential.small_sizes",
    "tests.faults.compacting_node",
    "tests.node.few_files",
    "tests.node.killed_starts",
)
"""Modules that run with `python -m`."""
SCRIPTS = (str(ROOT / "tests/faults/node_main.py"),)
PROGRAMS = ROOT / "tests/released"
"""Folder of scripts, which tests also copy.  The `dsdb` processes that they start are forked, too."""
COMMANDS = ("dsdb", str(Path(sys.executable).with_name("dsdb")))
IMPORTS = (
    *("dsdb.cli.start", "dsdb.cli.shell.command", "dsdb.cli.import_export", "dsdb.cli.cert", "dsdb.driver.cursor", "dsdb.cli.main"),
    *("dsdb.cli.migrate.command", "psycopg", "dsdb.cli.node_commands", "dsdb.cli.debug", "dsdb.cli.dump", "rich.table", "rich.progress"),
    *("dsdb.node.http.application", "dsdb.node.http.metrics", "dsdb.node.http.server", "dsdb.node.http.statements", "dsdb.node.embedded"),
    *("numpy.ma", "numpy.random", "pyarrow.csv", "hypercorn.trio.tcp_server", "icu"),
)
"""Modules that nodes and commands import, directly or through others."""
OPTIONS = {"stdin", "stdout", "stderr", "text", "env", "cwd", "process_group", "pass_fds"}
"""Supported options of `subprocess.Popen`.  With any other, a command starts as usual."""
PASS_GROWTH = 5.0
"""Growth of the heap from which a forked `dsdb start` searches dead cycles.  Nodes with a launcher of the tests keep the default."""
EXPIRES_AT_RESTART = "TESTS_EXPIRE_AT_RESTART"
"""With this variable, a node that opens an existing store runs its TTL jobs once, as if it had been down at their time."""
REQUEST_BYTES_MAX = 100_000
FILES_MAX = 8
"""Open files that a new process gets, with its standard streams."""
MEASURED = "COVERAGE_PROCESS_CONFIG"
"""`make coverage` sets this variable for the child processes that it measures."""
SAVE_S = 2.0
"""Time for a measured process to save its data before it is killed."""
PR_SET_CHILD_SUBREAPER = 36
"""Option of prctl(2) that makes a process the parent of orphaned descendants."""


class Forker:
    """A client of the process that has imported dsdb."""

    def __init__(self, asking: socket.socket, environment: Mapping[str, str]) -> None:
        self._lock = threading.Lock()
        self._socket = asking
        self.environment = _of_python(environment)
        if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
            raise OSError(ctypes.get_errno(), "prctl")

    @classmethod
    def start(cls) -> "Forker":
        """Start the process."""
        asking, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        # Libraries must not start threads there, because a fork would lose them.
        environment = {**os.environ, "OPENBLAS_NUM_THREADS": "1"}
        command = [sys.executable, "-m", "tests.forked", str(its.fileno())]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
        forker = cls(asking, os.environ)
        forker._process = subprocess.Popen(command, cwd=ROOT, env=environment, pass_fds=[its.fileno()], **streams)
        its.close()
        return forker

    def fork(self, arguments: Sequence[str], directory: str, environment: Mapping[str, str], files: Mapping[int, int]) -> int:
        """Start a process, and return its id.  files: for each of its file descriptors, that of the caller."""
        request = json.dumps([arguments, directory, dict(environment), list(files)]).encode()
        with self._lock:
            socket.send_fds(self._socket, [request], list(files.values()))
            answer = self._socket.recv(REQUEST_BYTES_MAX)
        if not answer:
            raise RuntimeError("the process that forks has ended")
        return int(answer)


class Popen(subprocess.Popen):  # type: ignore[type-arg]
    """A `subprocess.Popen` that forks if possible."""

    forker: Forker | None = None
    _starting = threading.Lock()

    def __init__(self, args: Any, **options: Any) -> None:
        self._is_forked = options.keys() <= OPTIONS and _arguments(args) is not None
        if self._is_forked:
            with Popen._starting:
                Popen.forker = Popen.forker or Forker.start()
            # The supervisor of a machine gives its own path to its members.
            own = Popen.forker.environment
            self._is_forked = _of_python(options.get("env") or os.environ) in (own, own | {"PYTHONPATH": os.pathsep.join(sys.path)})
        self._group: int | None = options.get("process_group")
        super().__init__(args, **options)

    def kill(self) -> None:
        if self._is_forked and MEASURED in os.environ:
            self.send_signal(signal.SIGPROF)
            with suppress(subprocess.TimeoutExpired):
                self.wait(SAVE_S)
        super().kill()

    def _execute_child(self, args: Any, *others: Any) -> None:
        if not self._is_forked:
            super()._execute_child(args, *others)  # type: ignore[misc]
            return
        assert Popen.forker is not None
        passed, directory, environment, pipes = others[3], others[4], others[5], others[9:15]
        files = {own: given if given != -1 else own for own, given in enumerate((pipes[0], pipes[3], pipes[5]))}
        files |= {file: file for file in passed}
        self.pid = Popen.forker.fork(_arguments(args) or [], str(directory or Path.cwd()), environment or os.environ, files)
        if self._group is not None:
            os.setpgid(self.pid, self._group)
        self._child_created = True
        self._close_pipe_fds(*pipes)  # type: ignore[attr-defined]


def install() -> None:
    """Make `subprocess` fork from now on."""
    if sys.platform == "linux":
        subprocess.Popen = Popen  # type: ignore[misc]


def _arguments(command: Any) -> list[str] | None:
    """Return the arguments for Python, or None if the command cannot be forked."""
    words = [str(word) for word in command] if isinstance(command, list | tuple) else []
    match words:
        case [sys.executable, "-m", module, *others] | [sys.executable, "-P", "-m", module, *others] if module in MODULES:
            return ["-m", module, *others]
        case [sys.executable, script, *_] if script in SCRIPTS or _is_program(script):
            return words[1:]
        case [name, *others] if name in COMMANDS:
            return ["-m", "dsdb.cli", *others]
    return None


def _is_program(script: str) -> bool:
    return script.endswith(".py") and any(PROGRAMS.glob(f"*/{Path(script).name}"))


def _of_python(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the interpreter reads at its start."""
    return {name: value for name, value in environment.items() if name.startswith("PYTHON")}


def _store_has(name: str, arguments: list[str], directory: str) -> bool:
    return any(option == "--store" and os.path.isdir(Path(directory, store, name)) for option, store in itertools.pairwise(arguments))


def _starts_processes(arguments: list[str], directory: str) -> bool:
    match arguments:
        case ["-m", "dsdb.cli", *words]:
            return words[:1] == ["demo"] or "--processes" in words or _store_has("processes", words, directory)
        case ["-m", module, *_]:
            return module in DRIVERS
    return _is_program(arguments[0])


def _wait_for_request(asked: socket.socket) -> tuple[list[str], str, dict[str, str]]:
    """Fork a process for each request.  Return only in the new process, with its arguments, directory and environment."""
    while True:
        request, files, _, _ = socket.recv_fds(asked, REQUEST_BYTES_MAX, FILES_MAX)
        if not request:
            os._exit(0)  # the client has ended
        between = os.fork()
        if between:
            os.waitpid(between, 0)
            for file in files:
                os.close(file)
            continue
        between = os.getpid()
        if os.fork():
            os._exit(0)
        while os.getppid() == between:
            time.sleep(0.0002)
        asked.send(str(os.getpid()).encode())
        asked.close()
        arguments, directory, environment, numbers = json.loads(request)
        _renumber(files, numbers)
        return arguments, directory, environment


def _renumber(files: list[int], numbers: list[int]) -> None:
    # A file may have arrived under the number that another one must get.
    copies = [fcntl.fcntl(file, fcntl.F_DUPFD, max(numbers) + 1) for file in files]
    for file in files:
        os.close(file)
    for copy, number in zip(copies, numbers, strict=True):
        os.dup2(copy, number)
        os.close(copy)


def _postpone_passes() -> None:
    """Spare a short-lived node the search for dead cycles while its caches fill, which would take a quarter of its time."""
    from dsdb.env import garbage_collector

    garbage_collector.GROWTH = garbage_collector.LIVE_GROWTH = PASS_GROWTH


def _save_and_die(*_: object) -> None:
    """Stand in for SIGKILL, which would lose what `make coverage` has measured."""
    import coverage

    try:
        coverage.Coverage.current().save()
    finally:
        os.kill(os.getpid(), signal.SIGKILL)


def _make_ttl_jobs_due() -> None:
    from dsdb.jobs.row_ttl.schedule import RowTtlJobs

    is_due, now_ms = RowTtlJobs.is_due, 1000 * time.time()
    RowTtlJobs.is_due = lambda self, row: is_due(self, row) or (row.began_ms < now_ms and not row.is_paused)  # type: ignore[method-assign]


def _copy_forker(environment: Mapping[str, str]) -> socket.socket | None:
    """Give this process a child that forks for it.  Return the socket of requests in the child, and None here."""
    asking, asked = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if not os.fork():
        asking.close()
        return asked
    asked.close()
    Popen.forker = Forker(asking, environment)
    install()
    return None


def _keep_modules(names: list[str]) -> None:
    """Hide modules from the interpreter's exit.  Freeing their objects would copy the shared memory, and cost more than most commands."""
    kept = [sys.modules.pop(name, None) for name in names]
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(kept))


def main() -> None:
    inherited: list[str] = []
    atexit.register(_keep_modules, inherited)  # first, so that it runs last
    gc.disable()
    for name in IMPORTS:
        importlib.import_module(name)
    inherited += [name for name in sys.modules if name.partition(".")[0] not in sys.stdlib_module_names and name != "__main__"]
    gc.collect()
    gc.freeze()
    gc.enable()
    asked: socket.socket | None = socket.socket(fileno=int(sys.argv[1]))
    while asked is not None:
        arguments, directory, environment = _wait_for_request(asked)
        if EXPIRES_AT_RESTART in environment and _store_has("db", arguments, directory):
            _make_ttl_jobs_due()
        asked = _copy_forker(environment) if _starts_processes(arguments, directory) else None
    if arguments[0] == "-m" and arguments[1].startswith("dsdb."):
        _postpone_passes()
    if MEASURED in os.environ:
        signal.signal(signal.SIGPROF, _save_and_die)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.orig_argv = [sys.executable, *arguments]
    if arguments[0] == "-m":
        sys.path[0] = directory
        sys.argv = arguments[1:]
        runpy.run_module(arguments[1], run_name="__main__", alter_sys=True)
    else:
        sys.path[0] = str(Path(arguments[0]).parent)
        sys.argv = arguments
        runpy.run_path(arguments[0], run_name="__main__")


if __name__ == "__main__":
    main()
