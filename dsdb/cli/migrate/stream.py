"""One direction of logical replication: a publication and a slot at one server, and a subscription at the other, all of one name.

Invariants:
- Every step may be repeated, also after it was interrupted.
"""

import math
import time
from collections.abc import Collection, Iterable, Sequence

import msgspec

from dsdb.cli.migrate.migration import Migration
from dsdb.cli.migrate.progress import Report, progress
from dsdb.cli.migrate.publication import Publication
from dsdb.cli.migrate.relations import Relation, closed_to_owners
from dsdb.cli.migrate.servers import OWN_NAME, MigrationError, Server, ServerError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.text.plurals import counted

PATIENCE_S = 60.0
"""How long a subscription may have a passing error, or a server may not answer, before a wait fails."""
FAILURE_PATIENCE_S = 12.0
"""The same for a conflict.  dsdb shows one until its next attempt, also if the cause is gone."""
COPY_PATIENCE_S = 300.0
"""How long a subscription may show neither an error nor progress.  PostgreSQL shows no error of the workers that copy."""
_POLL_S_MIN, _POLL_S_MAX = 0.02, 0.5
_VERSION_OF_COPY_PROGRESS, _VERSION_OF_ERROR_COUNTS = 14, 15
_IS_REFERENCED = "0A000"
_OBJECT_IN_USE, _INSUFFICIENT_PRIVILEGE = "55006", "42501"


class StreamError(MigrationError):
    """Changes do not reach the subscriber."""


class Status(msgspec.Struct, frozen=True, kw_only=True):
    """How far a subscription is.  applied: a position of the publisher.  problem: why it does not advance now, if that is known."""

    applied: int = 0
    problem: str = ""
    has_failed: bool = False
    is_copying: bool = False
    copied_rows: int = 0
    copied_tables: int = 0


def _position(text: str | None) -> int:
    high, _, low = (text or "0/0").partition("/")
    return int(high, 16) << 32 | int(low, 16)


def position_of(server: Server) -> int:
    """Return a position in a server's log that is at or after every transaction that has committed so far."""
    if not server.is_dsdb:
        # PostgreSQL sends only what is on disk.  This commit changes no row, and flushes those with synchronous_commit = off.
        server.rows(f"SELECT pg_logical_emit_message(true, '{OWN_NAME}', '')")
    return _position(server.value("SELECT pg_current_wal_lsn()::text"))


class Stream:
    """The changes of one database on their way to the other."""

    def __init__(self, name: str, *, publisher: Server, subscriber: Server) -> None:
        self._name, self._publisher, self._subscriber = name, publisher, subscriber
        self.publication = Publication(name, publisher=publisher, subscriber=subscriber)
        self._troubled_since: float | None = None
        """When the present series of problems began.  Only progress ends it, because a worker that fails also runs now and then."""
        self._furthest = (0, 0, 0)
        """The most progress that a status has shown."""
        self._copied: tuple[tuple[int, int], float] | None = None
        """During a first copy: the most tables and rows that a status has shown, and since when."""
        self._errors: int | None = None
        """How many errors PostgreSQL's subscription had met at the last progress."""

    def start(self, tables: Sequence[Relation]) -> None:
        """Begin with a copy of the tables, or go on.  Tables that are new are added and copied."""
        self.publication.cover(tables)
        if not self._is_subscribed():
            self._drop_slot()  # an interrupted CREATE SUBSCRIPTION may have left it
            self._subscribe("")
            return
        self.enable()
        # Also if the publication is as it was, because the run that changed it may have ended there.
        self._subscriber.rows(f"ALTER SUBSCRIPTION {self._name} REFRESH PUBLICATION")

    def unfollowed(self, tables: Sequence[Relation]) -> list[str]:
        """Return those of some tables whose changes would not arrive.  dsdb subscribes to a new partition at its first change."""
        published, subscribed = self.publication.tables(), self.publication.subscribed_tables()
        subscribed |= {table.name for table in tables if table.is_partition and self._subscriber.is_dsdb}
        return [table.name for table in tables if table.name not in published or table.name not in subscribed]

    def filled(self, names: Iterable[str]) -> list[str]:
        """Return those of some tables that have rows at the subscriber.  A first copy would add to them."""
        return [name for name in names if self._subscriber.rows(f"SELECT 1 FROM ONLY {name} LIMIT 1")]

    def empty(self, tables: Sequence[Relation], names: Collection[str]) -> None:
        """Take some of the tables out of the stream, and delete the subscriber's rows, so that `start` copies them again."""
        subscriber, emptied = self._subscriber, {other for name in names for other in self.publication.copied_with(name)}
        self.start([table for table in tables if table.name not in emptied])
        # A worker that runs on would still apply the changes that it has received for them.
        subscriber.rows(f"ALTER SUBSCRIPTION {self._name} DISABLE")
        deadline = time.monotonic() + PATIENCE_S
        while not subscriber.is_dsdb and subscriber.value(f"SELECT max(pid) FROM pg_stat_subscription WHERE subname = '{self._name}'"):
            if time.monotonic() > deadline:
                raise MigrationError(f"the subscription of {subscriber.name} does not stop", hint="Run the same command again.")
            time.sleep(_POLL_S_MAX / 5)
        for name in sorted(emptied):
            try:
                subscriber.rows(f"SELECT set_config('session_replication_role', 'replica', true); TRUNCATE ONLY {name}")
            except ServerError as error:
                if error.sqlstate != _IS_REFERENCED:
                    raise
                subscriber.rows(f"SELECT set_config('session_replication_role', 'replica', true); DELETE FROM ONLY {name}")

    def prepare(self, tables: Sequence[Relation]) -> None:
        """Create all three parts for tables that are equal already.  Nothing flows until `enable`."""
        self.remove()
        self.publication.cover(tables)
        self._publisher.rows(f"SELECT pg_create_logical_replication_slot('{self._name}', 'pgoutput')")
        self._subscribe(f" WITH (create_slot = false, slot_name = '{self._name}', copy_data = false, enabled = false)")

    def skip_to_present(self) -> None:
        """Leave out all changes so far.  They came from the subscriber, and must not return to it."""
        publisher, name, position = self._publisher, self._name, position_of(self._publisher)
        publisher.rows(f"SELECT pg_replication_slot_advance('{name}', '{position >> 32:X}/{position & 0xFFFFFFFF:X}')")
        if not publisher.is_dsdb:
            # After a crash, PostgreSQL's slot would be back where it was at the last checkpoint.  But a copy of a slot is stored at once.
            publisher.rows(f"""
                SELECT pg_copy_logical_replication_slot('{name}', '{name}_copy', true); SELECT pg_drop_replication_slot('{name}');
                SELECT pg_copy_logical_replication_slot('{name}_copy', '{name}', false); SELECT pg_drop_replication_slot('{name}_copy')""")

    def enable(self) -> None:
        """Let changes flow, also after an error has stopped them."""
        if closed_to_owners(self._subscriber):
            self._subscriber.rows(f"ALTER SUBSCRIPTION {self._name} SET (run_as_owner = true)")  # as the owner of the subscription
        self._subscriber.rows(f"ALTER SUBSCRIPTION {self._name} ENABLE")

    def remove(self) -> None:
        """Drop all three parts."""
        self.remove_subscription()
        self.remove_publication()

    def remove_subscription(self) -> None:
        """Drop the subscription without asking the publisher, which may be out of its reach."""
        if self._is_subscribed():
            for statement in ("ALTER SUBSCRIPTION {} DISABLE", "ALTER SUBSCRIPTION {} SET (slot_name = NONE)", "DROP SUBSCRIPTION {}"):
                self._subscriber.rows(statement.format(self._name))

    def remove_publication(self) -> None:
        """Drop the slot and the publication."""
        self._drop_slot()
        self.publication.drop()

    def _is_subscribed(self) -> bool:
        return bool(self._subscriber.rows(f"SELECT 1 FROM pg_subscription WHERE subname = '{self._name}'"))

    def _subscribe(self, options: str) -> None:
        conninfo = quoted_text(self._publisher.conninfo_for_peer())
        try:
            self._subscriber.rows(f"CREATE SUBSCRIPTION {self._name} CONNECTION {conninfo} PUBLICATION {self._name}{options}")
        except ServerError as error:
            option = "--target-from-source" if self._publisher.is_dsdb else "--source-from-target"
            hint = f"If {self._subscriber.name} must reach {self._publisher.name} otherwise than this command does, add {option} URL."
            if error.sqlstate == _INSUFFICIENT_PRIVILEGE and self._publisher.is_dsdb:
                hint = "Connect to PostgreSQL as a superuser, or add --no-way-back."
            raise MigrationError(self._publisher.hidden(str(error)), hint=f"{error.hint} {hint}".strip()) from None

    def _drop_slot(self) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while self._publisher.rows(f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{self._name}'"):
            try:
                self._publisher.rows(f"SELECT pg_drop_replication_slot('{self._name}')")
            except ServerError as error:
                # The publisher notices only after a moment that its subscriber has gone.
                if error.sqlstate != _OBJECT_IN_USE or time.monotonic() > deadline:
                    raise
                time.sleep(_POLL_S_MAX / 5)

    def wait_copied(self, tables: Sequence[Relation]) -> int:
        """Wait for the end of the first copy, and return its number of rows.  Raises MigrationError."""
        estimate, pause_s = sum(table.estimated_rows for table in tables), _POLL_S_MIN
        with progress("Copying rows") as report:
            while (status := self._patient_status()).is_copying or status.problem:
                done = f"{status.copied_rows:,} rows, {status.copied_tables} of {counted(len(tables), 'table')}"
                report(status.copied_rows, estimate and max(estimate, status.copied_rows), status.problem or done)
                time.sleep(pause_s := min(2 * pause_s, _POLL_S_MAX))
        return status.copied_rows

    def catch_up(self, report: Report | None = None, *, deadline: float | None = None, lag_max_s: float = math.inf) -> float:
        """Wait until the subscriber has all that is committed now, and return the seconds that this took: the lag.

        Raises StreamError, also for a lag above the limit, and TimeoutError at the deadline, which is a time of `time.monotonic`.
        """
        began, position, first = time.monotonic(), position_of(self._publisher), 0
        applied, advanced_at, problem = 0, began, ""
        while (status := self._patient_status() if deadline is None else self._status()).applied < position or status.is_copying:
            now, first = time.monotonic(), first or status.applied
            if deadline is not None and now > deadline:
                raise TimeoutError
            if status.applied > applied or status.is_copying:
                applied, advanced_at, problem = status.applied, now, ""
            # A worker that fails and is restarted looks healthy most of the time.
            problem = status.problem or problem
            remark = status.problem or ("a first copy is under way" if status.is_copying else f"the lag is above {now - began:.0f} s")
            if now - began > lag_max_s or now - advanced_at > COPY_PATIENCE_S:
                hint = f"Wait, or see whether {self._subscriber.name} waits for a lock. Then run dsdb migrate without options."
                raise self._stuck(problem) if problem else StreamError(remark, hint=hint)
            if report is not None:
                report(status.applied - first, position - first, remark)
            time.sleep(min(max((now - began) / 20, _POLL_S_MIN), _POLL_S_MAX))
        return time.monotonic() - began

    def _patient_status(self) -> Status:
        """Return the status.  A server that restarts, or a passing error, is a problem in it at first, and later an error."""
        try:
            status = self._status()
        except ServerError as error:
            status = Status(problem=str(error))
        now, reached = time.monotonic(), (status.copied_tables, status.applied, status.copied_rows)
        if status.problem:
            self._troubled_since = self._troubled_since or now
        elif reached > self._furthest:
            self._troubled_since, self._furthest, self._errors = None, reached, None
        if status.problem and now - (self._troubled_since or now) > (FAILURE_PATIENCE_S if status.has_failed else PATIENCE_S):
            raise self._stuck(status.problem)
        if not status.problem:
            self._check_copy(status, now)
        return status

    def _stuck(self, problem: str) -> StreamError:
        hint = "Remove the cause, and run dsdb migrate without options. If the rows of a table conflict, add --copy-again TABLE."
        if self._publisher.is_dsdb:
            hint += " If PostgreSQL can never take a change, correct its row in dsdb, and add --restart-way-back."
        return StreamError(f"the subscription of {self._subscriber.name} does not advance: {problem}", hint=hint)

    def _check_copy(self, status: Status, now: float) -> None:
        """Raise MigrationError if a first copy stands still.  The position does not count, because other tables move it."""
        copied = (status.copied_tables, status.copied_rows)
        if not status.is_copying:
            self._copied = None
        elif self._copied is None or copied > self._copied[0]:
            self._copied = (copied, now)
        elif now - self._copied[1] > COPY_PATIENCE_S:
            name = self._subscriber.name
            raise StreamError(
                f"the first copy to {name} has not advanced for {COPY_PATIENCE_S:.0f} s",
                hint=f"The log of {name} may say why; open transactions and locks at {self._publisher.name} also hold it up. "
                "The subscription keeps trying. Remove the cause, and run dsdb migrate without options.",
            )

    def _has_new_errors(self) -> bool:
        """Tell whether PostgreSQL has again and again failed to apply a change.  It does not count failures to connect."""
        subscriber = self._subscriber
        if subscriber.is_dsdb or subscriber.version < _VERSION_OF_ERROR_COUNTS:
            return False
        errors: int = subscriber.value(f"SELECT apply_error_count FROM pg_stat_subscription_stats WHERE subname = '{self._name}'") or 0
        self._errors = errors if self._errors is None else self._errors
        return errors > self._errors + 1

    def _status(self) -> Status:
        subscriber = self._subscriber
        if subscriber.is_dsdb:
            columns = "state, error, applied_lsn::text, copied_rows, copied_tables, tables"
            found = subscriber.rows(f"SELECT {columns} FROM system.subscriptions WHERE name = '{self._name}'")
        else:
            copying = "SELECT coalesce(sum(tuples_processed), 0)::bigint FROM pg_stat_progress_copy JOIN pg_stat_subscription USING (pid)"
            copied = f"({copying} WHERE subname = '{self._name}')" if subscriber.version >= _VERSION_OF_COPY_PROGRESS else "0"
            found = subscriber.rows(f"""
                SELECT CASE WHEN NOT subenabled THEN 'disabled' WHEN w.pid IS NULL THEN 'retrying' ELSE 'following' END,
                    'its worker does not run; the log of PostgreSQL says why', w.latest_end_lsn::text, {copied},
                    count(r.srrelid) FILTER (WHERE r.srsubstate IN ('s', 'r')), count(r.srrelid)
                FROM pg_subscription s LEFT JOIN pg_stat_subscription w ON w.subid = s.oid AND w.relid IS NULL
                LEFT JOIN pg_subscription_rel r ON r.srsubid = s.oid WHERE s.subname = '{self._name}' GROUP BY 1, 3""")
        if not found and self._is_subscribed():
            return Status(problem="the cluster cannot read its state")  # in an outage, system.subscriptions has no rows
        if not found:
            raise StreamError(f"{subscriber} has no subscription {self._name}", hint="Run dsdb migrate without options.")
        state, error, applied, rows, copied_tables, tables = found[0]
        if state == "disabled":
            raise StreamError(f"the subscription of {subscriber.name} is disabled", hint="Run dsdb migrate without options.")
        return Status(
            applied=_position(applied),
            problem=error if state in ("retrying", "failed") else "",
            has_failed=state == "failed" or (state == "retrying" and self._has_new_errors()),
            is_copying=state == "copying" or copied_tables < tables,
            copied_rows=rows,
            copied_tables=copied_tables,
        )


def stream_of(migration: Migration) -> Stream:
    """Return the stream from the leader to the follower."""
    return Stream(migration.state.name, publisher=migration.leader, subscriber=migration.follower)


def reverse_stream_of(migration: Migration) -> Stream:
    """Return the stream from the follower to the leader, which exists only during a switch."""
    return Stream(migration.state.name, publisher=migration.follower, subscriber=migration.leader)
