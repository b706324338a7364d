"""The servers that all lives of a run share: three dsdb processes and a PostgreSQL.

The nodes have the small limits of `tests.differential.small_sizes`, so that a few rows are folded into blocks and joined across nodes.

Invariants:
- `renew` leaves both with an empty database DATABASE and no role but root.  It starts a new cluster if the old one cannot do that.
- Nothing waits for dsdb longer than ANSWER_S: then the nodes are killed, which ends every wait.
"""

import contextlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import psycopg

import dsdb
from dsdb.cli.processes import ProcessCluster
from dsdb.driver.connection import Connection
from tests.differential.postgres import run_postgres
from tests.lives.clients import Client, NativeClient, PsycopgClient

ROOT = Path(__file__).parents[2]
DATABASE = "life"
NODES = 3
ANSWER_S = 90.0
"""Time for one step.  After a node was killed, a schema change waits 10 s and a changefeed 15 s; the rest is for busy machines."""
_NODE_MODULE = "tests.differential.small_sizes"


class Servers:
    """A cluster and a PostgreSQL."""

    def __init__(self, directory: Path, postgres: str, python: tuple[str, ...], nodes: int, has_small_sizes: bool) -> None:
        self.directory = directory
        self.nodes = nodes
        self.postgres = postgres
        """Its connection string."""
        self.python = python
        """The command that runs Python with the nodes' version of dsdb."""
        self.launcher = (*python, "-m", _NODE_MODULE if has_small_sizes else "dsdb.cli")
        self.is_spoilt = False
        """Whether the next life needs a new cluster."""
        self.locale = ""
        """The options of CREATE DATABASE for the present life and its copies."""
        self._reported: set[str] = set()
        self.cluster = self._start_cluster()
        with psycopg.connect(postgres, autocommit=True) as connection:
            connection.execute("CREATE ROLE root SUPERUSER LOGIN CREATEDB CREATEROLE BYPASSRLS")
            connection.execute("ALTER ROLE root SET allow_in_place_tablespaces = on")
            # dsdb's default lacks "$user".
            connection.execute("ALTER ROLE root SET search_path = public")

    def _start_cluster(self) -> ProcessCluster:
        shutil.rmtree(self.directory / "nodes", ignore_errors=True)
        cluster = ProcessCluster(self.directory / "nodes", nodes=self.nodes, launcher=self.launcher)
        try:
            cluster.wait_replicated(3 if self.nodes >= 3 else 1)
            with dsdb.connect(cluster.url, autocommit=True) as connection:
                # Without merges, the ranges of all earlier lives would remain.
                connection.execute("SET CLUSTER SETTING merge_after = '10s'")
        except BaseException:
            cluster.kill()
            raise
        return cluster

    def connect(self, driver: str, node: int, database: str = DATABASE, options: str = "") -> Client:
        """Connect to a node, counted from 1.  options: as libpq has them; not for the native driver."""
        return connect(self.cluster.nodes[node - 1].address, driver, database, options)

    @contextlib.contextmanager
    def deadline(self) -> Iterator[threading.Event]:
        """Kill the nodes if the block takes longer than ANSWER_S, and set the event then."""
        is_late = threading.Event()

        def kill() -> None:
            is_late.set()
            self.is_spoilt = True
            self.cluster.kill()

        timer = threading.Timer(ANSWER_S, kill)
        timer.start()
        try:
            yield is_late
        finally:
            timer.cancel()
            timer.join()

    def _tracebacks(self) -> list[str]:
        logs = [(node.store / "dsdb.log").read_text(errors="replace") for node in self.cluster.nodes]
        return [entry.strip() for log in logs for entry in re.split(r"\n(?=\d{4}-)", log) if "most recent call" in entry]

    def last_traceback(self) -> str:
        """Return the end of the newest traceback in the nodes' logs."""
        return "\n".join([line for line in max(self._tracebacks(), default="").splitlines() if line.strip(" ^~")][-7:])

    def new_failures(self) -> str:
        """Return the tracebacks that the nodes have logged since the last call, and the last output of each node that has ended."""
        found = [entry for entry in self._tracebacks() if entry not in self._reported]
        self._reported.update(found)
        ended = [f"{node!r} has ended:\n" + "".join(node.lines[-60:]) for node in self.cluster.nodes if not node.is_running]
        self.is_spoilt |= bool(ended)
        return "\n".join([*sorted(found)[:3], *ended])

    def renew(self, locale: str = "") -> None:
        """Remove what the last life has left, and create its database again."""
        self.locale = locale
        with psycopg.connect(self.postgres, autocommit=True) as connection:
            _renew(connection, "postgres", locale, " WITH (FORCE)")
        if not self.is_spoilt:
            try:
                with self.deadline(), dsdb.connect(self.cluster.url, autocommit=True) as connection:
                    _renew(connection, "defaultdb", locale)
                return
            except dsdb.Error as error:
                print(f"a new cluster replaces one that cannot drop its databases and roles: {error}", file=sys.stderr)
        self.cluster.kill()
        self.cluster, self.is_spoilt = self._start_cluster(), False
        with dsdb.connect(self.cluster.url, autocommit=True) as connection:
            _renew(connection, "defaultdb", locale)


def connect(address: str, driver: str, database: str = DATABASE, options: str = "") -> Client:
    """Connect to a node of dsdb by its address."""
    if driver == "native":
        return NativeClient(address, database)
    host, port = address.split(":")
    return PsycopgClient(f"host={host} port={port} sslmode=disable gssencmode=disable", database, driver, options)


def _renew(connection: psycopg.Connection | Connection, own: str, locale: str, force: str = "") -> None:
    for (name,) in connection.execute("SELECT datname FROM pg_database WHERE NOT datistemplate").fetchall():
        if name not in (own, "postgres"):
            connection.execute(f'DROP DATABASE "{name}"{force}')
    for (name,) in connection.execute("SELECT rolname FROM pg_roles WHERE rolname !~ '^(pg_|root$|postgres$)'").fetchall():
        connection.execute(f'DROP ROLE "{name}"')
    for (name,) in connection.execute("SELECT spcname FROM pg_tablespace WHERE spcname !~ '^pg_'").fetchall():
        connection.execute(f"DROP TABLESPACE {name}")
    connection.execute(f"CREATE DATABASE {DATABASE} {locale}" + (" OWNER root" if force else ""))


@contextlib.contextmanager
def run_servers(release: str | None = None, *, nodes: int = NODES, has_small_sizes: bool = True) -> Iterator[Servers]:
    """Start the servers.  release: the commit whose code the nodes run, instead of this tree's.  Raises NoPostgresError."""
    with run_postgres() as postgres, tempfile.TemporaryDirectory(prefix="dsdb-lives-") as folder:
        python: tuple[str, ...] = (sys.executable,)
        if release is not None:
            source = Path(folder) / "source"
            source.mkdir()
            paths = ("dsdb", "sql", "storage", _NODE_MODULE.replace(".", "/") + ".py")
            packed = subprocess.run(["git", "-C", str(ROOT), "archive", release, *paths], stdout=subprocess.PIPE, check=True)
            subprocess.run(["tar", "-x", "-C", str(source)], input=packed.stdout, check=True)
            python = ("env", "-C", str(source), f"PYTHONPATH={source}", sys.executable)
        servers = Servers(Path(folder), postgres, python, nodes, has_small_sizes)
        try:
            yield servers
        finally:
            servers.cluster.kill()
