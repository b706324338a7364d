"""The part of a commit that concerns LISTEN, UNLISTEN and NOTIFY.

    begin to listen ─▶ commit ─┬─ succeeded ─▶ stop listening where UNLISTEN says so
                               └─ failed ────▶ stop listening on the new channels

Invariants:
- A session listens before its commit, so it hears the notifications of its own transaction.
- Notifications commit together with the transaction's writes.  Without writes, they commit in a transaction that has read nothing, so that
  a reader never fails because it notifies.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dsdb.sql.ports.transactions import DeadlineExceededError, PortError, Transaction, TransactionRetryError
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.transactions.block_catalog import client_error

ATTEMPTS_MAX = 5
"""Attempts at a commit of notifications alone.  Only a move of a lease can fail one."""


@asynccontextmanager
async def changing_channels(session: SessionState, services: Services, txn: Transaction) -> AsyncIterator[None]:
    """Give effect to LISTEN and UNLISTEN if the commit within the context succeeds.  Raises SqlErrors."""
    listener, changes = session.listener, () if txn.channel_commands is None else txn.channel_commands.changes()
    before = dict.fromkeys(listener.channels if changes else ())
    wanted = dict(before)
    for channel, is_listening in changes:
        if channel is None:
            wanted.clear()
        elif is_listening:
            wanted[channel] = None
        else:
            wanted.pop(channel, None)
    if new := [channel for channel in wanted if channel not in before]:
        try:
            services.listeners.add(listener, new, await services.begin().read_timestamp())
        except PortError as error:
            raise await client_error(error, session, services.catalogs) from error
    is_committed = False
    try:
        yield
        is_committed = True
    finally:
        # A schema change may be stopped after its commit.
        is_committed = is_committed or session.has_committed
        services.listeners.remove(listener, [channel for channel in before if channel not in wanted] if is_committed else new)


async def notify_alone(session: SessionState, services: Services, reader: Transaction) -> None:
    """Commit the notifications of a transaction that has written nothing.  Raises SqlErrors."""
    notifications = () if reader.channel_commands is None else reader.channel_commands.take_notifications()
    for attempt in range(1, ATTEMPTS_MAX + 1) if notifications else ():
        txn = services.begin()
        for notification in notifications:
            txn.defer(notification)
        try:
            await txn.commit(deadline=await session.locks.deadline())
        except PortError as error:
            if attempt == ATTEMPTS_MAX or not isinstance(error, TransactionRetryError | DeadlineExceededError):
                raise await client_error(error, session, services.catalogs) from error
        else:
            session.note_commit()
            return
