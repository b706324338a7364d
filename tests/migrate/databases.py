"""The databases that tests and benchmarks of replication name, and `dsdb migrate` in a process of its own."""

import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import psycopg
from psycopg.conninfo import make_conninfo

from dsdb.cli.processes import ProcessCluster
from tests.differential.postgres import PostgresServer

PATIENCE_S = 300.0
LOGICAL = {"wal_level": "logical", "wal_retrieve_retry_interval": "200ms"}
"""Settings of a PostgreSQL that publishes, and whose subscriptions connect again at once."""


def conninfo_of(cluster: ProcessCluster, database: str) -> str:
    """Return a connection string that names all nodes."""
    hosts, ports = zip(*(node.address.split(":") for node in cluster.nodes))
    options = "sslmode=disable gssencmode=disable connect_timeout=30"
    return f"host={','.join(hosts)} port={','.join(ports)} user=root dbname={database} {options}"


def new_database(server: PostgresServer | ProcessCluster, name: str) -> str:
    """Create a database, and return its connection string."""
    first = server.conninfo if isinstance(server, PostgresServer) else conninfo_of(server, "defaultdb")
    run(first, f"CREATE DATABASE {name}")
    return make_conninfo(first, dbname=name)


def run(conninfo: str, text: str) -> list[tuple[Any, ...]]:
    """Run a text in a new session, and return the rows of its last statement."""
    with psycopg.connect(conninfo, autocommit=True) as connection:
        cursor = connection.execute(text)
        while cursor.nextset():
            pass
        return cursor.fetchall() if cursor.description is not None else []


def wait_until[T](condition: Callable[[], T], what: str, *, pause_s: float = 0.1, patience_s: float = PATIENCE_S) -> T:
    """Wait for a true result, also while a server does not answer.  Raises TimeoutError."""
    deadline, error = time.monotonic() + patience_s, None
    while time.monotonic() < deadline:
        try:
            if found := condition():
                return found
        except psycopg.OperationalError as raised:
            error = raised
        time.sleep(pause_s)
    raise TimeoutError(f"waited {patience_s:.0f} s for {what}") from error


def is_copied(subscriber: str) -> bool:
    """Tell whether a database's subscriptions have made their first copies."""
    return run(subscriber, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel") == [(True,)]


def migrate_command(source: str, target: str, *options: str) -> list[str]:
    """Return the arguments of `dsdb migrate`."""
    return [sys.executable, "-m", "dsdb.cli", "migrate", source, target, *options]


def migrate(source: str, target: str, *options: str) -> str:
    """Run `dsdb migrate`, and return what it has printed.  Raises RuntimeError if it fails."""
    command = migrate_command(source, target, *options)
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE_S, check=False)
    if done.returncode:
        raise RuntimeError(f"dsdb migrate {' '.join(options)} has ended with {done.returncode}: {done.stdout}")
    return done.stdout
