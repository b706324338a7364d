"""Reads new notifications for the listeners of a node.

    announcement of a commit at ts ─┐
    POLL_S without one: a fresh ts ─┴─▶ read the changes in (position, ts] ─▶ check that none was removed ─▶ deliver in order

Invariants:
- No row commits at or below a timestamp up to which the changes were read (rule 6), so the position never passes a notification.
- If rows may have been removed before they were read, or cannot be read for PATIENCE_S, all listeners are disconnected.
- A node without listeners does nothing.
"""

import logging
from contextlib import aclosing
from operator import itemgetter
from typing import NoReturn

import trio

from dsdb.sql.errors import SqlConnectionError, SqlError
from dsdb.sql.ports.notifications import Notification
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.session.state.listeners import QUEUE_BYTES_MAX, Listeners, queue_is_full
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.factory import TransactionFactory
from dsdb.txn.notifications.rows import decode_row, kept_from, rows_after

log = logging.getLogger("dsdb.txn")

POLL_S = 1.0
"""Time between two reads without an announcement.  It is the delay of a notification whose gateway died right after the commit."""
PATIENCE_S = 30.0
"""Time without a successful read after which listeners are disconnected, so that they can try another node."""
PAUSE_S_MAX = 0.01
"""After a read the node pauses for as long as it took, up to this.  So under load each read serves many commits."""
RETRY_S = 0.1


class NotificationDelivery:
    """One for each node."""

    def __init__(self, listeners: Listeners, transactions: TransactionFactory) -> None:
        self._listeners = listeners
        self._transactions = transactions

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> NoReturn:
        """Deliver until cancelled."""
        task_status.started()
        listeners = self._listeners
        while True:
            while not listeners.by_channel:
                await self._wait_for_work()
            if listeners.announced <= listeners.position:
                with trio.move_on_after(POLL_S):
                    await self._wait_for_work()
            began = trio.current_time()
            try:
                await self._deliver_patiently()
            except Exception:
                # The root of this task logs a bug and starts it again, but listeners must not wait for that unawares.
                listeners.disconnect_all(_may_have_missed("The node has had an internal error."))
                raise
            await trio.sleep(min(trio.current_time() - began, PAUSE_S_MAX))

    async def _wait_for_work(self) -> None:
        self._listeners.has_work = trio.Event()
        await self._listeners.has_work.wait()

    async def _deliver_patiently(self) -> None:
        with trio.move_on_after(PATIENCE_S):
            while self._listeners.by_channel:
                try:
                    await self._deliver()
                    return
                except (PortError, SqlError) as error:
                    log.debug("notifications cannot be read: %s", error)
                    await trio.sleep(RETRY_S)
        self._listeners.disconnect_all(_may_have_missed(f"The node has not reached the cluster for {PATIENCE_S:g} seconds."))

    async def _deliver(self) -> None:
        """Deliver the commits up to the latest announced one, or else until now.  Raises PortError, SqlError."""
        listeners = self._listeners
        after = listeners.position
        # A read bumps the commits in progress below its timestamp, so it reads no higher than it must.
        until = listeners.announced if listeners.announced > after else await self._transactions.fresh_timestamp()
        commits = await self._read(after, until)
        # Only a timestamp from after the read tells what may have been removed before it.
        is_complete = after >= kept_from(await self._transactions.fresh_timestamp())
        if listeners.position != after:
            return  # all listeners have left, and a new one has come
        if commits is None:
            listeners.disconnect_all(queue_is_full())
        elif not is_complete:
            listeners.disconnect_all(_may_have_missed("The node has fallen behind for longer than notifications are kept."))
        else:
            listeners.deliver(commits, until)

    async def _read(self, after: Timestamp, until: Timestamp) -> list[tuple[Timestamp, list[Notification]]] | None:
        """Return the commits in a span of time, in order; None if they would not fit into the queue."""
        commits: list[tuple[Timestamp, list[Notification]]] = []
        size = 0
        async with aclosing(self._transactions.begin().changes(rows_after(after), after, until)) as batches:
            async for batch in batches:
                for ts, value in zip(batch.timestamps, batch.values):
                    assert value is not None, "rows are cleared, not deleted"
                    if wanted := [found for found in decode_row(value) if found.channel in self._listeners.by_channel]:
                        commits.append((ts, wanted))
                        size += sum([found.size_bytes for found in wanted])
                if size > QUEUE_BYTES_MAX:
                    return None
        return sorted(commits, key=itemgetter(0))


def _may_have_missed(why: str) -> SqlError:
    return SqlConnectionError(
        "terminating connection because it may have missed notifications",
        detail=why,
        hint="Connect and LISTEN again, then look for what was missed.",
    )
