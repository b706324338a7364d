"""Counts of a node's backups."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from dsdb.sql.errors import InsufficientPrivilegeError


class BackupOutcomes:
    """Counts a node's BACKUP statements since its start, those of schedules too, for metrics."""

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
