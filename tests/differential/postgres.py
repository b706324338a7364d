"""A private PostgreSQL for comparisons: installed if it is missing and may be, started in its own folder, stopped with the tests.

    find_programs ─▶ initdb, postgres (else apt-get, as root) ─▶ run_postgres: a cluster on a free loopback port, no fsync

Its collation is C, and its letters are Unicode's, as in dsdb.

PostgreSQL refuses to run as root.  Then it runs as the user `postgres`, which its package creates.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping

import psycopg

from tests.clients.install import NEWER_VARIABLE, find_newer
from tests.cluster.cut_cluster import free_ports

IS_NEWER = {"15": False, "18": True}[os.environ.get("DSDB_TEST_POSTGRES", "15")]
"""Whether the suites, applications and comparisons run dsdb as 18, beside PostgreSQL 18."""
NODE_OPTIONS = ("--postgres", "18") if IS_NEWER else ()
INSTALL_S = 300
START_S = 30.0
_PACKAGED = pathlib.Path("/usr/lib/postgresql")
_templates: dict[pathlib.Path, list[pathlib.Path]] = {}
"""Results of initdb, by the folder of its version.  Servers that run together copy different ones, to differ in their system identifier."""


class NoPostgresError(Exception):
    """PostgreSQL is neither installed nor installable.  The text says why."""


def find_programs() -> pathlib.Path:
    """Return the folder of initdb and postgres, and install them if possible.  Raises NoPostgresError."""
    if IS_NEWER:
        if (newer := find_newer(installs=True)) is None:
            raise NoPostgresError(f"{NEWER_VARIABLE} names no PostgreSQL 18, and installing it takes micromamba")
        return newer
    found = _installed()
    if found is None and os.geteuid() == 0 and shutil.which("apt-get"):
        _install()
        found = _installed()
    if found is None:
        raise NoPostgresError("PostgreSQL is not installed, and installing it takes root and Debian's packages")
    return found


class PostgresServer:
    """A new cluster, which runs within `with`.  It can crash, and start again at the same port."""

    def __init__(self, programs: pathlib.Path | None = None, settings: Mapping[str, object] | None = None) -> None:
        """programs: the folder of another version.  settings: further ones.  Raises NoPostgresError."""
        self.programs = programs or find_programs()
        self.port = free_ports(1)
        self.conninfo = f"host=127.0.0.1 port={self.port} user=postgres dbname=postgres"
        self._settings = {
            "port": self.port, "listen_addresses": "127.0.0.1", "unix_socket_directories": "", "fsync": "off", "TimeZone": "UTC",
            "max_connections": 50, "shared_buffers": "16MB", "autovacuum": "off", "jit": "off", **(settings or {}),
        }  # fmt: skip
        self._user = "postgres" if os.geteuid() == 0 else None
        self._environment = {"PATH": os.environ["PATH"], "LC_ALL": "C", "TZ": "UTC"}
        self._exits = contextlib.ExitStack()

    def __enter__(self) -> PostgresServer:
        with contextlib.ExitStack() as exits:
            self.folder = pathlib.Path(exits.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-postgres-")))
            self._own(self.folder)
            unused = _templates.setdefault(self.programs, [])
            template = unused.pop() if unused else self._new_template()
            exits.callback(unused.append, template)
            subprocess.run(["cp", "-Rp", template / "data", "data"], user=self._user, cwd=self.folder, check=True)
            self.start()
            self._exits = exits.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        with self._exits:
            self._end(signal.SIGINT)  # its fast shutdown

    def start(self) -> None:
        """Start the server, and wait until it answers.  Raises NoPostgresError."""
        options = [word for name, value in self._settings.items() for word in ("-c", f"{name}={value}")]
        with (self.folder / "log").open("a") as log:
            command = [self.programs / "postgres", "-D", "data", *options]
            self._process = subprocess.Popen(command, user=self._user, env=self._environment, cwd=self.folder, stdout=log, stderr=log)
        try:
            _wait_for(self._process, self.conninfo)
        except BaseException:
            self.kill()
            raise

    def kill(self) -> None:
        """End all its processes at once, without a checkpoint.  The next start recovers as after a crash."""
        self._end(signal.SIGQUIT)

    def _new_template(self) -> pathlib.Path:
        folder = pathlib.Path(tempfile.mkdtemp(prefix="dsdb-initdb-"))
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
        self._own(folder)
        options = ("-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--lc-ctype=C.UTF-8", "--no-sync")
        made = subprocess.run(
            [self.programs / "initdb", *options],
            user=self._user, env=self._environment, cwd=folder, capture_output=True, text=True, timeout=START_S * 2, check=False,
        )  # fmt: skip
        if made.returncode:
            raise NoPostgresError(f"initdb failed: {made.stderr.strip()[-300:]}")
        return folder

    def _own(self, folder: pathlib.Path) -> None:
        if self._user is not None:
            shutil.chown(folder, self._user)

    def _end(self, number: signal.Signals) -> None:
        self._process.send_signal(number)
        self._process.wait(START_S)


@contextlib.contextmanager
def run_postgres(programs: pathlib.Path | None = None, settings: Mapping[str, object] | None = None) -> Iterator[str]:
    """Run a `PostgresServer`, and yield its connection string.  Raises NoPostgresError."""
    with PostgresServer(programs, settings) as server:
        yield server.conninfo


def _installed() -> pathlib.Path | None:
    folders = sorted(_PACKAGED.glob("*/bin"), reverse=True)
    on_path = shutil.which("initdb")
    if on_path:
        folders.append(pathlib.Path(on_path).parent)
    return next((folder for folder in folders if (folder / "initdb").exists() and (folder / "postgres").exists()), None)


def _install() -> None:
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    for command in (["update", "-qq"], ["install", "-y", "-qq", "--no-install-recommends", "postgresql"]):
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run(["apt-get", *command], env=environment, capture_output=True, timeout=INSTALL_S, check=False)


def _wait_for(server: subprocess.Popen[bytes], target: str) -> None:
    deadline = time.monotonic() + START_S
    while server.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(psycopg.OperationalError), psycopg.connect(target):
            return
        time.sleep(0.05)
    raise NoPostgresError("the private PostgreSQL did not start")
