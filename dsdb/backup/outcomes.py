"""Counts the backups that a node has made since its start, for metrics."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from dsdb.sql.errors import InsufficientPrivilegeError


class BackupOutcomes:
    """One for each node.  It counts BACKUP statements, those of schedules too."""

    def __init__(self) -> None:
        self.succeeded = 0
        self.failed = 0
        """Also those that were cancelled: they left no backup either."""
        self.succeeded_at_s = 0.0
        """When the last complete backup ended, since the epoch; 0 if none has."""

    @contextmanager
    def counted(self, now_us: Callable[[], int]) -> Iterator[None]:
        """Count the block as one backup.  A user without the right to make it does not count, or every user could raise an alert."""
        try:
            yield
        except BaseException as error:
            self.failed += not isinstance(error, InsufficientPrivilegeError)
            raise
        self.succeeded += 1
        self.succeeded_at_s = now_us() / 1_000_000
