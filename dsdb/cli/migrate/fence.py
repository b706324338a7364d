"""Keeps the writes of applications out of a database.  Readers and the subscription go on.

Two means work together:
- `default_transaction_read_only` tells clients: libpq's `target_session_attrs=read-write` then chooses the other server.  But it holds
  only for new sessions, and `BEGIN READ WRITE` overrides it, which some drivers always send.
- A trigger on each table calls one function, and replacing that function stops the writes to all tables at once.  Subscriptions fire no
  triggers.  Creating them takes a lock on each table, so that is done before the pause.
"""

import time
from collections.abc import Iterable

from dsdb.cli.migrate.definitions import READ_ONLY
from dsdb.cli.migrate.migration import database_settings
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import PARTITIONED_TABLE, TABLE, qualified, relations_of
from dsdb.cli.migrate.servers import OWN_NAME, MigrationError, Server, ServerError
from dsdb.sql.text.names import quoted_name

_FUNCTION = f"{OWN_NAME}.check_write()"
_PASS = "RETURN NULL"
_REFUSE = "RAISE read_only_sql_transaction USING MESSAGE = 'dsdb migrate has moved the writes of this database to another server'"
_LOCK_WAIT_MS = 200
"""Writers queue behind a statement that waits for its lock, so it gives up early."""
_LOCK_TRIES = 3
_OF_LOCKS = ("55P03", "40P01", "40001")
_POLL_S = 0.01


class Fence:
    """The fence around one database."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._unguarded: list[str] = []
        """Tables that were in use when `prepare` tried to give them their trigger."""

    def prepare(self) -> None:
        """Create the triggers, which let writes pass for now.  Raises MigrationError."""
        server = self._server
        if pids := [pid for pid, may_end in self._sessions().items() if not may_end]:
            hint = "End it, or connect as a superuser."
            raise MigrationError(f"session {pids[0]} of {server} belongs to a superuser, and the switch could not end it", hint=hint)
        server.rows(f"CREATE SCHEMA IF NOT EXISTS {OWN_NAME}")
        self._define(_PASS)
        guarded = self._guarded()
        tables = [one.name for one in relations_of(server) if one.kind in (TABLE, PARTITIONED_TABLE) and one.name not in guarded]
        self._unguarded = self._on_each(tables, self._trigger("{}"), "Preparing the switch")

    def close(self, deadline: float) -> None:
        """Stop all writes.  When this returns, each transaction has either committed, or never will.  Raises TimeoutError."""
        with self._server.transaction():
            self._define(_REFUSE)
            self._alter_database(f"SET {READ_ONLY} = on")
        self._end_sessions(deadline)
        if self._unguarded:
            for table in self._unguarded:
                self._server.rows(self._trigger(table))
            self._end_sessions(deadline)

    def is_closed(self) -> bool:
        """Tell whether the triggers refuse writes."""
        return _REFUSE in (self._body() or "")

    def open(self, *, stays_read_only: bool) -> None:
        """Let applications write.  stays_read_only: the database was read-only by default before the migration."""
        server, body = self._server, self._body()
        is_read_only = not stays_read_only and READ_ONLY in database_settings(server, server.parameters["dbname"])
        if not is_read_only and _REFUSE not in (body or ""):
            return
        with server.transaction():
            if body is not None:
                self._define(_PASS)
            if is_read_only:
                self._alter_database(f"RESET {READ_ONLY}")
        # Sessions keep the setting that they began with.
        self._end_sessions(None)

    def remove(self) -> bool:
        """Drop the triggers.  Return False if some tables were in use for too long."""
        if self._body() is not None and self._on_each(sorted(self._guarded()), f"DROP TRIGGER IF EXISTS {OWN_NAME} ON {{}}", "Cleaning up"):
            return False
        self._server.rows(f"DROP SCHEMA IF EXISTS {OWN_NAME} CASCADE")
        return True

    def _trigger(self, table: str) -> str:
        return f"CREATE TRIGGER {OWN_NAME} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table} EXECUTE FUNCTION {_FUNCTION}"

    def _define(self, statement: str) -> None:
        self._server.rows(f"CREATE OR REPLACE FUNCTION {_FUNCTION} RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {statement}; END$$")

    def _body(self) -> str | None:
        query = f"SELECT prosrc FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = '{OWN_NAME}'"
        body: str | None = self._server.value(query)
        return body

    def _alter_database(self, change: str) -> None:
        self._server.rows(f"ALTER DATABASE {quoted_name(self._server.parameters['dbname'])} {change}")

    def _guarded(self) -> set[str]:
        found = self._server.rows(f"""
            SELECT nspname, relname FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_namespace n ON n.oid = relnamespace
            WHERE tgname = '{OWN_NAME}'""")
        return {qualified(*row) for row in found}

    def _on_each(self, tables: Iterable[str], statement: str, description: str) -> list[str]:
        """Run a statement for each table, and return the tables whose lock it did not get."""
        left = list(tables)
        self._server.rows(f"SET lock_timeout = {_LOCK_WAIT_MS}")
        with progress(description) as report:
            for _ in range(_LOCK_TRIES):
                tried, left = left, []
                for done, table in enumerate(tried):
                    report(done, len(tried), "")
                    try:
                        self._server.rows(statement.format(table))
                    except ServerError as error:
                        if error.sqlstate not in _OF_LOCKS:
                            raise
                        left.append(table)
                        time.sleep(_LOCK_WAIT_MS / 1000)  # lets the queued writers pass
        self._server.rows("SET lock_timeout = 0")
        return left

    def _end_sessions(self, deadline: float | None) -> None:
        """End the sessions of applications.  With a deadline, wait until they are gone."""
        sessions = self._sessions()
        if allowed := [pid for pid, may_end in sessions.items() if may_end]:
            self._server.rows("SELECT pg_terminate_backend(pid) FROM unnest(%s::int[]) AS pid", [allowed])
        while deadline is not None and sessions.keys() & self._sessions().keys():
            if time.monotonic() > deadline:
                raise TimeoutError
            time.sleep(_POLL_S)

    def _sessions(self) -> dict[int, bool]:
        """Return the sessions of applications, and for each whether this user may end it."""
        # A user who may not see the type of a session sees NULL.  Background workers have no user.
        # Other processes count while they write, such as the workers of a scheduler: they could commit after the last change has moved.
        found = self._server.rows(f"""
            SELECT pid, current_setting('is_superuser') = 'on' OR usename NOT IN (SELECT rolname FROM pg_roles WHERE rolsuper)
            FROM pg_stat_activity WHERE datname = current_database() AND application_name !~ '^{OWN_NAME}'
            AND coalesce(backend_type = 'client backend' OR backend_xid IS NOT NULL AND usename IS NOT NULL, usename IS NOT NULL)""")
        return dict(found)
