"""Starts dsdb processes by forking one that has already imported dsdb, because imports take most of a node's start.

After `install`, `subprocess` does this for `dsdb` and for the programs in MODULES, SCRIPTS and PROGRAMS.  The new process is a child of
the caller, with the given arguments, environment, directory and standard streams.  Other commands start as usual, as do all commands on
systems other than Linux or within `fresh`.

    pytest ── socket ──▸ main: imports dsdb once ── fork ──▸ short-lived ── fork ──▸ dsdb start …, adopted by pytest
"""

import contextlib
import ctypes
import gc
import importlib
import json
import os
import runpy
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent.parent
MODULES = (
    "dsdb.cli",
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
DEMO = ["-m", "dsdb.cli", "demo"]
"""A command whose nodes are forked, too."""
COMMANDS = ("dsdb", str(Path(sys.executable).with_name("dsdb")))
IMPORTS = ("dsdb.cli.start", "dsdb.cli.shell.command", "dsdb.cli.import_export", "dsdb.cli.cert", "dsdb.driver.cursor")
"""Modules that nodes and commands import, directly or through others."""
OPTIONS = {"stdin", "stdout", "stderr", "text", "env", "cwd", "process_group"}
"""Supported options of `subprocess.Popen`.  With any other, a command starts as usual."""
REQUEST_BYTES_MAX = 100_000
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

    def fork(self, arguments: Sequence[str], directory: str, environment: Mapping[str, str], streams: Sequence[int]) -> int:
        """Start a process, and return its id."""
        request = json.dumps([arguments, directory, dict(environment)]).encode()
        with self._lock:
            socket.send_fds(self._socket, [request], streams)
            answer = self._socket.recv(REQUEST_BYTES_MAX)
        if not answer:
            raise RuntimeError("the process that forks has ended")
        return int(answer)


class Popen(subprocess.Popen):  # type: ignore[type-arg]
    """A `subprocess.Popen` that forks if possible."""

    forker: Forker | None = None
    is_fresh = False

    def __init__(self, args: Any, **options: Any) -> None:
        self._is_forked = not Popen.is_fresh and options.keys() <= OPTIONS and _arguments(args) is not None
        if self._is_forked:
            if Popen.forker is None:
                Popen.forker = Forker.start()
            self._is_forked = _of_python(options.get("env") or os.environ) == Popen.forker.environment
        self._group: int | None = options.get("process_group")
        super().__init__(args, **options)

    def _execute_child(self, args: Any, *others: Any) -> None:
        if not self._is_forked:
            super()._execute_child(args, *others)  # type: ignore[misc]
            return
        assert Popen.forker is not None
        directory, environment, pipes = others[4], others[5], others[9:15]
        streams = [given if given != -1 else own for own, given in enumerate((pipes[0], pipes[3], pipes[5]))]
        self.pid = Popen.forker.fork(_arguments(args) or [], str(directory or Path.cwd()), environment or os.environ, streams)
        if self._group is not None:
            os.setpgid(self.pid, self._group)
        self._child_created = True
        self._close_pipe_fds(*pipes)  # type: ignore[attr-defined]


def install() -> None:
    """Make `subprocess` fork from now on."""
    if sys.platform == "linux":
        subprocess.Popen = Popen  # type: ignore[misc]


@contextlib.contextmanager
def fresh() -> Iterator[None]:
    """Start processes without forking, as users do."""
    Popen.is_fresh = True
    try:
        yield
    finally:
        Popen.is_fresh = False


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


def _wait_for_request(asked: socket.socket) -> tuple[list[str], str, dict[str, str]]:
    """Fork a process for each request.  Return only in the new process, with its arguments, directory and environment."""
    while True:
        request, streams, _, _ = socket.recv_fds(asked, REQUEST_BYTES_MAX, 3)
        if not request:
            os._exit(0)  # the client has ended
        between = os.fork()
        if between:
            os.waitpid(between, 0)
            for stream in streams:
                os.close(stream)
            continue
        between = os.getpid()
        if os.fork():
            os._exit(0)
        while os.getppid() == between:
            time.sleep(0.0002)
        asked.send(str(os.getpid()).encode())
        asked.close()
        for own, stream in enumerate(streams):
            os.dup2(stream, own)
            os.close(stream)
        arguments, directory, environment = json.loads(request)
        return arguments, directory, environment


def main() -> None:
    for name in IMPORTS:
        importlib.import_module(name)
    gc.collect()
    gc.freeze()
    arguments, directory, environment = _wait_for_request(socket.socket(fileno=int(sys.argv[1])))
    if _is_program(arguments[0]) or arguments[:3] == DEMO:
        asking, asked = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        if os.fork():
            asked.close()
            Popen.forker = Forker(asking, environment)
            install()
        else:
            asking.close()
            arguments, directory, environment = _wait_for_request(asked)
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
