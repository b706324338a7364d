"""Keeps the writes of applications out of a database.  Readers and the subscription go on.

Two means work together:
- `default_transaction_read_only` tells clients: libpq's `target_session_attrs=read-write` then chooses the other server.  But it holds
  only for new sessions, and `BEGIN READ WRITE` overrides it, which some drivers always send.
- A trigger on each table calls one function, and replacing that function stops the writes to all tables at once.  Subscriptions fire no
  triggers.  Creating them takes a lock on each table, so that is done before the pause.

The server itself ends a pause.  A second session, the guard, sends one text that goes on although its client is gone:

    close ▸ sleep until the deadline ▸ drop the token, and open ▸ end the read-only sessions

The token is an empty function.  Only one transaction can drop it, so either the guard ends the freeze, or `seal` keeps it.

Invariants:
- After `disarm`, no guard changes the freeze, however late its text runs.
"""

import contextlib
import secrets
import time
from collections.abc import Iterable

from dsdb.cli.migrate.definitions import READ_ONLY
from dsdb.cli.migrate.migration import database_settings
from dsdb.cli.migrate.progress import progress
from dsdb.cli.migrate.relations import PARTITIONED_TABLE, TABLE, qualified, relations_of
from dsdb.cli.migrate.servers import OWN_NAME, MigrationError, Server, ServerError
from dsdb.sql.text.names import quoted_name, quoted_text

_FUNCTION = f"{OWN_NAME}.check_write()"
_PASS = "RETURN NULL"
_REFUSE = "RAISE read_only_sql_transaction USING MESSAGE = 'dsdb migrate has moved the writes of this database to another server'"
_REFUSE_WHILE_READ_ONLY = f"""
    IF EXISTS (SELECT FROM pg_catalog.pg_db_role_setting s JOIN pg_catalog.pg_database d ON d.oid = s.setdatabase
        WHERE d.datname = pg_catalog.current_database() AND s.setrole = 0 AND '{READ_ONLY}=on' = ANY (s.setconfig))
    THEN RAISE read_only_sql_transaction USING MESSAGE = 'dsdb migrate has moved this database to dsdb',
        HINT = 'To write to this old copy, run ALTER DATABASE ... RESET {READ_ONLY}.';
    END IF; RETURN NULL"""
_GUARD = f"{OWN_NAME}_guard"
_GUARD_SETUP = f"""
    SET application_name = {_GUARD};
    SELECT set_config(name, '0', false) FROM pg_settings WHERE name IN ('client_connection_check_interval', 'cancel_on_disconnect')"""
# A user who may not see the type of a session sees NULL.  Background workers have no user.
# Other processes count while they write, such as the workers of a scheduler: they could commit after the last change has moved.
_SESSIONS = f"""
    SELECT pid, current_setting('is_superuser') = 'on' OR usename NOT IN (SELECT rolname FROM pg_roles WHERE rolsuper) AS may_end
    FROM pg_stat_activity WHERE datname = current_database() AND application_name !~ '^{OWN_NAME}'
    AND coalesce(backend_type = 'client backend' OR backend_xid IS NOT NULL AND usename IS NOT NULL, usename IS NOT NULL)"""
_END_SESSIONS = f"DO $$BEGIN PERFORM pg_terminate_backend(pid) FROM ({_SESSIONS}) AS s WHERE may_end; END$$"
"""It sends no rows, which would tell a server that its client is gone."""
_LOCK_WAIT_MS = 50
"""Writers queue behind a statement that waits for its lock, so it gives up early."""
_LOCK_TRIES = 8
_OF_LOCKS = ("55P03", "40P01", "40001")
_UNDEFINED_FUNCTION = "42883"
_POLL_S = 0.01


class WriteFreeze:
    """The write freeze of one database.  Deadlines are times of `time.monotonic`."""

    def __init__(self, server: Server, *, stays_read_only: bool = False) -> None:
        """stays_read_only: the database was read-only by default before the migration, and is so after the freeze."""
        self._server, self._stays_read_only = server, stays_read_only
        self.unguarded: list[str] = []
        """Tables that were in use when `prepare` tried to give them their trigger."""
        self._token = secrets.token_hex(4)
        """Ends the name of the token, which begins with ready_ before the pause, and with paused_ in it."""

    def prepare(self) -> None:
        """Create the triggers, which let writes pass for now.  Raises MigrationError."""
        server = self._server
        if pids := [pid for pid, may_end in server.rows(_SESSIONS) if not may_end]:
            hint = "End it, or connect as a superuser."
            raise MigrationError(f"session {pids[0]} of {server} belongs to a superuser, and the switch could not end it", hint=hint)
        token = f"CREATE FUNCTION {OWN_NAME}.ready_{self._token}() RETURNS int LANGUAGE sql AS 'SELECT 1'"
        server.rows(f"CREATE SCHEMA IF NOT EXISTS {OWN_NAME}; {_definition(_PASS)}; {token}")
        self.add_triggers()

    def add_triggers(self) -> None:
        """Give the tables that lack it their trigger, as far as they are not in use."""
        guarded = self._guarded()
        tables = [one.name for one in relations_of(self._server) if one.kind in (TABLE, PARTITIONED_TABLE) and one.name not in guarded]
        self.unguarded = self._on_each(tables, _trigger("{}"), "Preparing the switch")

    def pause(self, deadline: float) -> None:
        """Stop all writes until the deadline.  When this returns, each transaction has either committed, or never will.

        Raises TimeoutError, MigrationError.
        """
        with contextlib.closing(self._server.another()) as guard, guard.cut_off_after(deadline - time.monotonic()):
            guard.rows(_GUARD_SETUP)
            now = quoted_text(guard.value("SELECT clock_timestamp()::text"))
            left_ms = _left_ms(deadline)
            wait_s = f"extract(epoch FROM {now}::timestamptz - clock_timestamp())::float8 + {left_ms / 1000}"
            guard.send(f"""
                BEGIN; SET LOCAL lock_timeout = {left_ms}; ALTER FUNCTION {OWN_NAME}.ready_{self._token}() RENAME TO paused_{self._token};
                {self._closing()}; COMMIT;
                DO $$BEGIN PERFORM pg_sleep(greatest({wait_s}, 0)); END$$;
                BEGIN; DROP FUNCTION {OWN_NAME}.paused_{self._token}(); {self._opening(has_function=True)}; COMMIT; {_END_SESSIONS}""")
            while not self.is_closed():
                guard.check_sent()
                _left_ms(deadline)
                time.sleep(_POLL_S)
        self._stop_writers(deadline)

    def seal(self) -> None:
        """Keep the freeze beyond the deadline of the pause.  Raises TimeoutError if the server has ended it."""
        if not self._drop_token(f"paused_{self._token}"):
            raise TimeoutError

    def close(self) -> None:
        """Stop all writes for good, after `prepare`."""
        self._server.rows(self._closing())
        self._stop_writers(time.monotonic() + 86_400)

    def disarm(self) -> None:
        """Leave the freeze as it is now, whatever a guard was told."""
        tokens = {name.partition("_")[2] for name in self._functions() if name.startswith(("ready_", "paused_"))}
        for token in sorted(tokens):
            if not self._drop_token(f"ready_{token}"):
                self._drop_token(f"paused_{token}")
        # A guard that has ended the freeze must still end the read-only sessions.
        if self.is_closed():
            guards = f"pg_stat_activity WHERE datname = current_database() AND application_name = '{_GUARD}'"
            self._server.rows(f"SELECT pg_terminate_backend(pid) FROM {guards}")

    def is_closed(self) -> bool:
        """Tell whether the triggers refuse writes because the other server leads, or may."""
        return _REFUSE in self._functions().get("check_write", "")

    def is_idle(self) -> bool:
        """Tell whether a switch has left triggers that let all writes pass."""
        return self._functions().get("check_write") == f"BEGIN {_PASS}; END"

    def open(self) -> None:
        """Let applications write."""
        self.disarm()
        if self.begin_opening():
            self.finish_opening()

    def begin_opening(self) -> bool:
        """End the freeze in a transaction that `finish_opening` commits.  Return False if it has ended already."""
        server, body = self._server, self._functions().get("check_write")
        is_read_only = not self._stays_read_only and READ_ONLY in database_settings(server, server.parameters["dbname"])
        if not is_read_only and _REFUSE not in (body or ""):
            return False
        server.rows(f"BEGIN; {self._opening(has_function=body is not None)}")
        return True

    def finish_opening(self) -> None:
        """Commit, and end the sessions, because they keep the setting that they began with."""
        self._server.rows(f"COMMIT; {_END_SESSIONS}")

    def opening_by_hand(self) -> str:
        """Return the statements by which a user ends the freeze without this command."""
        return f"BEGIN READ WRITE; DROP SCHEMA {OWN_NAME} CASCADE; {self._alter_database()} RESET {READ_ONLY}; COMMIT;"

    def leave_behind(self) -> None:
        """Let the triggers refuse writes only for as long as the database is read-only by default, so that its owner can open it."""
        if self.is_closed():
            self.add_triggers()
            self._server.rows(_definition(_REFUSE_WHILE_READ_ONLY))

    def remove(self) -> bool:
        """Drop the triggers.  Return False if some tables were in use for too long."""
        if self._on_each(sorted(self._guarded()), f"DROP TRIGGER IF EXISTS {OWN_NAME} ON {{}}", "Cleaning up"):
            return False
        self._server.rows(f"DROP SCHEMA IF EXISTS {OWN_NAME} CASCADE")
        return True

    def _closing(self) -> str:
        return f"{_definition(_REFUSE)}; {self._alter_database()} SET {READ_ONLY} = on"

    def _opening(self, *, has_function: bool) -> str:
        reset = [] if self._stays_read_only else [f"{self._alter_database()} RESET {READ_ONLY}"]
        return "; ".join([_definition(_PASS), *reset] if has_function else reset)

    def _alter_database(self) -> str:
        return f"ALTER DATABASE {quoted_name(self._server.parameters['dbname'])}"

    def _drop_token(self, name: str) -> bool:
        try:
            self._server.rows(f"DROP FUNCTION {OWN_NAME}.{name}()")
        except ServerError as error:
            if error.sqlstate != _UNDEFINED_FUNCTION:
                raise
            return False
        return True

    def _functions(self) -> dict[str, str]:
        query = f"SELECT proname, prosrc FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = '{OWN_NAME}'"
        return dict(self._server.rows(query))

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
                        time.sleep(2 * _LOCK_WAIT_MS / 1000)  # lets the queued writers pass
        self._server.rows("SET lock_timeout = 0")
        return left

    def _stop_writers(self, deadline: float) -> None:
        """End the sessions, and add the triggers that `prepare` could not."""
        self._end_sessions(deadline)
        if self.unguarded:
            # One statement, so that one time limit covers all.  Writers would queue behind one that waits for a lock after the deadline.
            self._server.rows(f"SET statement_timeout = {_left_ms(deadline)}")
            self._server.rows("DO " + quoted_text(f"BEGIN {'; '.join(map(_trigger, self.unguarded))}; END"))
            self._server.rows("SET statement_timeout = 0")
            self._end_sessions(deadline)

    def _end_sessions(self, deadline: float) -> None:
        """End the sessions of applications, and wait until they are gone."""
        sessions = dict(self._server.rows(_SESSIONS))
        if allowed := [pid for pid, may_end in sessions.items() if may_end]:
            self._server.rows("SELECT pg_terminate_backend(pid) FROM unnest(%s::int[]) AS pid", [allowed])
        while sessions and sessions.keys() & self._server.column(_SESSIONS):
            _left_ms(deadline)
            time.sleep(_POLL_S)


def _trigger(table: str) -> str:
    return f"CREATE TRIGGER {OWN_NAME} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table} EXECUTE FUNCTION {_FUNCTION}"


def _definition(statement: str) -> str:
    return f"CREATE OR REPLACE FUNCTION {_FUNCTION} RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {statement}; END$$"


def _left_ms(deadline: float) -> int:
    """Return the time until a deadline.  Raises TimeoutError if it has come."""
    if (left_s := deadline - time.monotonic()) <= 0:
        raise TimeoutError
    return int(1000 * left_s) + 1
