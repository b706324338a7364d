"""Counts the sessions of each database and their times, for pg_stat_database."""

from dsdb.sql.errors import AdminShutdownError, ShutdownError, SqlError
from dsdb.sql.ports.counters import DatabaseCounts


class SessionTimes:
    """The times of one session that its database's counts lack so far.  A running statement or pause counts at its end."""

    __slots__ = ("_counted_at", "active_s", "database_id", "idle_in_transaction_s", "is_abandoned")

    def __init__(self, now: float) -> None:
        self.database_id: int | None = None
        """None if the node did not know the catalogue at the log-in."""
        self.active_s = self.idle_in_transaction_s = 0.0
        self.is_abandoned = False
        """Whether the connection has ended without the client's farewell."""
        self._counted_at = now

    def move_to(self, counts: DatabaseCounts, now: float) -> None:
        """Add the times to those of the database."""
        counts.session_s += now - self._counted_at
        counts.active_s += self.active_s
        counts.idle_in_transaction_s += self.idle_in_transaction_s
        self._counted_at, self.active_s, self.idle_in_transaction_s = now, 0.0, 0.0

    def count_end(self, counts: DatabaseCounts, error: SqlError | None) -> None:
        """Count why the session has ended."""
        if isinstance(error, AdminShutdownError | ShutdownError):
            counts.killed += 1
        elif error is not None:
            counts.fatal += 1
        elif self.is_abandoned:
            counts.abandoned += 1
