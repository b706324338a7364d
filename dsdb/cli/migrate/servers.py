"""A connection to one database of PostgreSQL or dsdb, and the errors of a migration.

Invariants:
- No message has a password: errors pass through `Server.hidden`.
- A session may write although its database is read-only by default, sees all rows, and finds no object without its schema.
- After a lost connection, the next statement connects again.  The statement that met the loss raises ServerError.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import sys
import threading
from collections.abc import Iterator, Sequence
from getpass import getpass
from typing import TYPE_CHECKING, Any

from dsdb.driver.target import parse_target
from dsdb.postgres_client.connections import address_of, connect, conninfo_of, parameters_of
from dsdb.sql.passwords.hiding import STARS, without_passwords

if TYPE_CHECKING:
    import psycopg

OWN_NAME = "dsdb_migrate"
"""Begins the names of the sessions, settings and objects of a migration."""
OWN_SCHEMAS = f"{OWN_NAME}(_[0-9a-f]{{12}})?"
"""Matches the schemas of the freeze and of a publication's event triggers."""
DSDB_VERSION = 15
"""The version of PostgreSQL that a migration's own sessions see in dsdb, so that the pg_dump of an older source can read it."""
_SESSION_SETUP = "SET default_transaction_read_only = off; SET search_path = ''; SET row_security = off; SET synchronous_commit = local"
_HAS_VERSIONS = "SELECT 1 FROM pg_catalog.pg_settings WHERE name = 'postgres_version'"
_SESSION_OPTIONS = "-c default_transaction_isolation=read\\ committed"


class MigrationError(Exception):
    """The migration cannot go on.  hint: the next step."""

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint


class ServerError(MigrationError):
    """A server has refused a statement, or does not answer.  reason: its own words."""

    def __init__(self, server: str, reason: str, *, sqlstate: str, is_lost: bool, hint: str = "") -> None:
        super().__init__(f"{server}: {reason}", hint=hint)
        self.reason, self.sqlstate, self.is_lost = reason, sqlstate, is_lost


def libpq_form(url: str) -> str:
    """Return a URL of dsdb as a connection string of libpq; other texts stay as they are.  Raises dsdb.InterfaceError."""
    if not url.startswith("dsdb://"):
        return url
    target = parse_target(url)
    files = {"sslrootcert": "ca.crt", "sslcert": f"client.{target.user}.crt", "sslkey": f"client.{target.user}.key"}
    paths = {name: os.path.abspath(os.path.join(target.certs_dir, file)) for name, file in files.items() if target.certs_dir}
    parameters = {
        "host": ",".join(host for host, _ in target.hosts),
        "port": ",".join(str(port) for _, port in target.hosts),
        "user": target.user,
        "password": str(target.password) or os.environ.get("DSDB_PASSWORD", ""),
        "dbname": target.database if url.removeprefix("dsdb://").partition("?")[0].partition("/")[2] or "dbname=" in url else "",
        "sslmode": target.sslmode,
        **{name: getattr(target, name) or (paths[name] if os.path.exists(paths.get(name, "")) else "") for name in files},
    }
    return conninfo_of("", **{name: value for name, value in parameters.items() if value})


class Server:
    """One session in a database, which is opened by the first statement."""

    def __init__(self, conninfo: str, *, is_dsdb: bool, seen_by_peer: str | None = None) -> None:
        """seen_by_peer: how the other server reaches this one, if not as this process does."""
        self.is_dsdb = is_dsdb
        self.name = "dsdb" if is_dsdb else "PostgreSQL"
        self.parameters = parameters_of(conninfo)
        """Those of libpq.  Connecting adds the ones that came from the environment, the password file or the terminal."""
        self._seen_by_peer = seen_by_peer
        self._connection: psycopg.Connection[tuple[Any, ...]] | None = None

    def __str__(self) -> str:
        return f"{self.name} at {address_of(self.conninfo())}"

    def conninfo(self, *, without: Sequence[str] = ()) -> str:
        """Return the connection string, without some parameters."""
        return conninfo_of("", **{name: value for name, value in self.parameters.items() if name not in without})

    def conninfo_for_peer(self) -> str:
        """Return the connection string of a subscription to this database."""
        self.connection()
        if self._seen_by_peer is None:
            return self.conninfo(without=("passfile", "service", "application_name", "target_session_attrs"))
        inherited = {name: self.parameters[name] for name in ("user", "password", "dbname") if name in self.parameters}
        return conninfo_of("", **(inherited | parameters_of(self._seen_by_peer)))

    def another(self, database: str | None = None) -> Server:
        """Return a second session, in this database or in another one."""
        conninfo = conninfo_of(self.conninfo(), **({"dbname": database} if database else {}))
        return Server(conninfo, is_dsdb=self.is_dsdb, seen_by_peer=self._seen_by_peer)

    def connection(self) -> psycopg.Connection[tuple[Any, ...]]:
        """Return the open connection.  Raises ServerError."""
        if self._connection is None or self._connection.closed:
            with self.errors():
                self._connection = self._connect()
                if self.is_dsdb and self.version > DSDB_VERSION and self._connection.execute(_HAS_VERSIONS).fetchall():
                    self._connection.close()
                    self.parameters["options"] = f"{self.parameters.get('options', '')} -c postgres_version={DSDB_VERSION}".strip()
                    self._connection = self._connect()
                self._connection.execute(_SESSION_SETUP)
            info = self._connection.info
            found = {"host": info.host, "port": str(info.port), "user": info.user, "dbname": info.dbname, "password": info.password}
            self.parameters = {name: value for name, value in found.items() if value} | self.parameters
        return self._connection

    def _connect(self) -> psycopg.Connection[tuple[Any, ...]]:
        import psycopg

        options = f"{self.parameters.get('options', '')} {_SESSION_OPTIONS}".strip()
        try:
            return connect(self.conninfo(), application_name=OWN_NAME, target_session_attrs="any", options=options)
        except psycopg.OperationalError as error:
            if error.pgconn is None or not error.pgconn.needs_password or "password" in self.parameters or not sys.stdin.isatty():
                raise
        self.parameters["password"] = getpass(f"Password for {self}: ")
        return self._connect()

    @contextlib.contextmanager
    def errors(self) -> Iterator[None]:
        """Turn the errors of psycopg into ServerError."""
        import psycopg

        try:
            yield
        except psycopg.Error as error:
            said = error.diag
            reason = ": ".join(filter(None, (said.message_primary, said.message_detail))) or " ".join(str(error).split())
            is_lost = self._connection is None or self._connection.closed
            hint = self.hidden(said.message_hint or "")
            raise ServerError(str(self), self.hidden(reason), sqlstate=error.sqlstate or "", is_lost=is_lost, hint=hint) from None

    def hidden(self, text: str) -> str:
        """Return a text without passwords."""
        secret = self.parameters.get("password")
        return without_passwords(text.replace(secret, STARS) if secret else text)

    def rows(self, statement: str, parameters: Sequence[object] | None = None) -> list[tuple[Any, ...]]:
        """Run a text, and return the rows of its first statement, if it has any.  Raises ServerError."""
        connection = self.connection()
        with self.errors():
            cursor = connection.execute(statement.encode(), parameters)
            return cursor.fetchall() if cursor.description is not None else []

    def send(self, statement: str) -> None:
        """Send a text without waiting for its end.  Afterwards only `check_sent` and `close` may be called."""
        link = self.connection().pgconn
        with self.errors():
            link.send_query(statement.encode())
            while link.flush():
                select.select([], [link.socket], [])

    def check_sent(self) -> None:
        """Raise ServerError if the text of `send` has failed by now."""
        import psycopg

        link = self.connection().pgconn
        with self.errors():
            link.consume_input()
            while not link.is_busy() and (result := link.get_result()) is not None:
                if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
                    raise psycopg.errors.error_from_result(result)

    def column(self, query: str, parameters: Sequence[object] | None = None) -> list[Any]:
        """Return the first column of a query."""
        return [row[0] for row in self.rows(query, parameters)]

    def value(self, query: str, parameters: Sequence[object] | None = None) -> Any:
        """Return the first value of a query; None if it has no row."""
        return next(iter(self.column(query, parameters)), None)

    def copied(self, statement: str) -> Iterator[bytes]:
        """Yield the pieces of a COPY TO STDOUT."""
        with self.errors(), self.connection().cursor().copy(statement.encode()) as reading:
            yield from map(bytes, reading)

    @property
    def version(self) -> int:
        """The major version of PostgreSQL that the server reports."""
        return self.connection().info.server_version // 10_000

    @contextlib.contextmanager
    def transaction(self, *, is_trial: bool = False) -> Iterator[None]:
        """Run a block in a transaction.  is_trial: roll it back in any case."""
        self.rows("BEGIN")
        try:
            yield
        except BaseException:
            self.close()  # rolls back whatever state an interruption has left
            raise
        self.rows("ROLLBACK" if is_trial else "COMMIT")

    @contextlib.contextmanager
    def cut_off_after(self, seconds: float) -> Iterator[None]:
        """Break the connection if a block takes longer, so that a server which hangs cannot hold it up."""
        with socket.socket(fileno=socket.dup(self.connection().fileno())) as link:

            def cut() -> None:
                with contextlib.suppress(OSError):
                    link.shutdown(socket.SHUT_RDWR)

            timer = threading.Timer(seconds, cut)
            timer.start()
            try:
                yield
            finally:
                timer.cancel()
                timer.join()

    def cancel(self) -> None:
        """Stop the statement that another thread runs."""
        import psycopg

        if self._connection is not None:
            with contextlib.suppress(psycopg.Error):
                self._connection.cancel_safe()

    def close(self) -> None:
        """End the session.  The next statement opens a new one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None
