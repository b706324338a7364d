"""Notifications for event loops: `async for notify in connection.notifies(): …`

Invariants:
- While a task waits for a notification, others may use the connection, and a cancellation leaves the session as it is.
"""

from collections.abc import Awaitable, Callable

import anyio

from dsdb.driver.notifications.backlog import Notify
from dsdb.driver.notifications.waiting import Notifications, NotifyLimit


class AsyncNotifies:
    """An asynchronous iterator over notifications."""

    def __init__(self, blocking: Notifications, call: Callable[..., Awaitable[Notify | None]], limit: NotifyLimit) -> None:
        """call: calls a function of the blocking driver."""
        self._blocking = blocking
        self._call = call
        self._limit = limit

    def __aiter__(self) -> "AsyncNotifies":
        return self

    async def __anext__(self) -> Notify:
        """Return the next notification, and wait for it if there is none.  Raises OperationalError."""
        limit = self._limit
        while not limit.is_reached:
            notify = await self._call(self._blocking.next_notify, reads=limit.may_read())
            if notify is not None:
                limit.count += 1
                return notify
            if (wait_s := limit.next_wait_s()) is not None:
                with self._blocking.watched_socket() as file, anyio.move_on_after(wait_s):
                    if file is not None:
                        await anyio.wait_readable(file)
        raise StopAsyncIteration
