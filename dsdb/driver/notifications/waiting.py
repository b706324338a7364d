"""Waits for notifications, and leaves the connection to other threads meanwhile."""

import contextlib
import math
import selectors
import socket
import time
from collections.abc import Generator, Iterator

from dsdb.driver.notifications.backlog import Notify
from dsdb.driver.wire import Wire
from dsdb.interrupt_safe_lock import InterruptSafeLock

WAIT_S = 0.1
"""Longest wait at the socket, because another thread or task may receive notifications with the answer to its statement."""


class Notifications:
    """The methods of a connection that return notifications."""

    _wire: Wire
    _lock: InterruptSafeLock

    def _check_open(self) -> None:
        raise NotImplementedError

    def _drain(self) -> None:
        raise NotImplementedError

    def _usable_wire(self) -> Wire:
        raise NotImplementedError

    def notifies(self, *, timeout: float | None = None, stop_after: int | None = None) -> Generator[Notify]:
        """Yield the notifications on the channels of LISTEN, and wait for further ones.  They arrive only between transactions.

        timeout: stop after so many seconds; with 0, after those that have arrived.  stop_after: stop after so many notifications.
        Raises OperationalError if the session was lost, so that notifications may be missing.
        """
        limit = NotifyLimit(timeout, stop_after)
        while not limit.is_reached:
            notify = self.next_notify(reads=limit.may_read())
            if notify is not None:
                limit.count += 1
                yield notify
            elif (wait_s := limit.next_wait_s()) is not None:
                with self.watched_socket() as file, selectors.DefaultSelector() as selector:
                    if file is not None:
                        selector.register(file, selectors.EVENT_READ)
                        selector.select(wait_s)

    def next_notify(self, *, reads: bool) -> Notify | None:
        """Return the next notification without waiting for one.  reads: also look at the socket, and raise as `notifies` does."""
        with self._lock:
            backlog = self._wire.backlog
            if (notify := backlog.pop()) is not None or not reads:
                return notify
            self._check_open()
            self._drain()
            self._wire.poll()
            if (notify := backlog.pop()) is None:
                backlog.check(once=False)
                if self._wire.is_closed:
                    self._usable_wire()
            return notify

    @contextlib.contextmanager
    def watched_socket(self) -> Iterator[int | None]:
        """Yield a duplicate of the socket's descriptor, to poll while others use or close the connection; None if it is closed."""
        try:
            file = socket.dup(self._wire.fileno())
        except OSError:
            if not self._wire.is_closed:
                raise
            yield None
            return
        try:
            yield file
        finally:
            socket.close(file)


class NotifyLimit:
    """Decides when an iteration over notifications ends."""

    def __init__(self, timeout: float | None, stop_after: int | None) -> None:
        self._deadline = math.inf if timeout is None else time.monotonic() + timeout
        self._count_max = math.inf if stop_after is None else stop_after
        self.count = 0
        """Notifications that were returned."""
        self._has_time = True

    @property
    def is_reached(self) -> bool:
        """Whether it has ended."""
        return self.count >= self._count_max

    def may_read(self) -> bool:
        """Tell whether to look at the socket.  That happens once after the timeout, so that a steady stream cannot defer the end."""
        had_time, self._has_time = self._has_time, time.monotonic() < self._deadline
        return had_time

    def next_wait_s(self) -> float | None:
        """Return how long to wait, now that no notification is left; None if the iteration ends instead."""
        if self._has_time:
            return max(min(self._deadline - time.monotonic(), WAIT_S), 0.0)
        self._count_max = 0
        return None
