"""Streams the transactions of a replication slot to a consumer, and stores how far the consumer has confirmed them.

    CommitStream ─▶ XLogData, and a keepalive after each step ─▶ consumer
    slot's row ◀─ periodically ─ flushed position ◀─ standby status updates

Invariants:
- A keepalive names a position only after all transactions before it were sent.
- The slot never passes what was sent, whatever the consumer confirms.
- Only one of its tasks writes to the connection at a time.
"""

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import msgspec
import trio

from dsdb.protocol.postgres.messages import COPY_DONE, CopyData, CopyFail
from dsdb.protocol.postgres.replication_messages import COPY_BOTH, StandbyStatus, data_messages, decode_replies, keepalive
from dsdb.publishing import CommitStream, Messages, VersionsGoneError
from dsdb.session.postgres.copying import Connection
from dsdb.sql.catalog.jobs.replication_slots import Slot
from dsdb.sql.errors import ObjectInUseError, QueryCanceledError, SqlConnectionError, SqlError
from dsdb.sql.ports.cluster import SenderInfo
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.replication.slots import Slots, lost_slot
from dsdb.sql.session.context.services import Services
from dsdb.storage.timestamp import Timestamp

log = logging.getLogger("dsdb.publishing")

TICK_S = 0.5
"""Interval of the checks of the confirmed position and of the consumer's timeout."""
IDLE_STORE_S = 10.0
"""A position that has passed no transaction is stored only this often."""
SILENCE_S = 5.0
"""Longest time without a message to the consumer, also while a large step is read."""
LAST_STORE_S = 2.0
"""Time limit for storing the position at the end."""


class WalSender:
    """One run of START_REPLICATION.  position: where `stream` begins."""

    def __init__(
        self, connection: Connection, services: Services, slots: Slots, slot: Slot, stream: CommitStream, position: Timestamp
    ) -> None:
        self._connection, self._session, self._services = connection, connection.session, services
        self._slots, self._stream = slots, stream
        self._info = SenderInfo(slot=slot.name, sent=position)
        self._stored = slot.position
        self._last_commit = position
        """End of the last transaction that was sent."""
        self._sending = trio.Lock()
        self._sent_at = self._heard_at = self._stored_at = trio.current_time()
        self._error: Exception | None = None

    async def run(self) -> None:
        """Stream until the consumer ends the copy.  Raises SqlErrors, ClientGoneError."""
        self._connection.queue(COPY_BOTH)
        await self._connection.begin_rows()
        self._session.begin_stream(self._info)
        try:
            async with trio.open_nursery() as nursery:
                for work in (self._send_stream, self._read_replies, self._watch):
                    nursery.start_soon(self._end_all_with, work, nursery.cancel_scope)
        finally:
            self._session.end_stream()
            with trio.move_on_after(LAST_STORE_S, shield=True), suppress(ObjectInUseError):
                await self._store()
        if self._error is not None:
            raise self._error
        self._connection.queue(COPY_DONE)

    async def _end_all_with(self, work: Callable[[], Awaitable[None]], scope: trio.CancelScope) -> None:
        try:
            await work()
        except Exception as error:  # the root of a task: `run` raises the first error by itself
            self._error = self._error or error
        scope.cancel()

    def _note(self, **fields: object) -> None:
        self._session.sender = self._info = msgspec.structs.replace(self._info, **fields)

    # ---- Sending ----

    async def _send_stream(self) -> None:
        try:
            await self._stream.run(self._send_piece, partial(self._slots.check_used, self._info.slot))
        except VersionsGoneError as error:
            with suppress(PortError):
                await self._slots.mark_lost(self._info.slot)
            raise lost_slot(self._info.slot) from error

    async def _send_piece(self, messages: Messages, position: Timestamp | None) -> None:
        async with self._sending:
            if messages:
                # The last message is a Commit, or lies below the timestamp of an unfinished transaction.
                self._last_commit = max(Timestamp(messages[-1][0]), self._info.sent)
                self._connection.queue_rows(data_messages(messages, self._services.now()))
                self._note(sent=self._last_commit)
            if position is not None:
                self._note(sent=max(position, self._info.sent), is_behind=self._stream.is_behind)
                self._connection.queue(keepalive(self._info.sent, self._services.now(), wants_reply=False))
            if messages or position is not None:
                await self._flush()

    async def _send_keepalive(self, *, wants_reply: bool) -> None:
        """Send a keepalive, unless other messages are on their way."""
        if not self._sending.locked():
            async with self._sending:
                self._connection.queue(keepalive(self._info.sent, self._services.now(), wants_reply=wants_reply))
                await self._flush()

    async def _flush(self) -> None:
        await self._connection.send()
        self._sent_at = trio.current_time()

    # ---- Confirmations ----

    async def _read_replies(self) -> None:
        while isinstance(message := await self._connection.next_of_copy(), CopyData):
            self._heard_at = trio.current_time()
            for status in decode_replies(message.data):
                self._take(status)
                if status.wants_reply:
                    await self._send_keepalive(wants_reply=False)
        if isinstance(message, CopyFail):
            raise QueryCanceledError(f"the consumer has ended the stream: {message.reason}")

    def _take(self, status: StandbyStatus) -> None:
        info = self._info
        written, flushed, applied = [min(position, info.sent) for position in status[:3]]
        self._note(
            written=max(written, info.written),
            flushed=max(flushed, info.flushed),
            applied=max(applied, info.applied),
            replied_at=self._services.latest_issued(),
            reply_us=self._services.now(),
        )

    async def _watch(self) -> None:
        """Store the position, keep the connection alive, and end with a silent consumer or a stopping node."""
        timeout_s = int(self._session.state.setting("wal_sender_timeout", has_unit=False)) / 1000 or float("inf")
        while True:
            await trio.sleep(TICK_S)
            now = trio.current_time()
            if now - self._heard_at > timeout_s:
                self._session.end_with(SqlConnectionError("terminating connection due to replication timeout"))
            if self._session.ending is not None:
                self._session.interrupt(self._session.ending)
            if (is_silent := now - self._heard_at > timeout_s / 2) or now - self._sent_at > SILENCE_S:
                await self._send_keepalive(wants_reply=is_silent)
            if self._stored < self._last_commit or now - self._stored_at > IDLE_STORE_S:
                await self._store()

    async def _store(self) -> None:
        """Store the flushed position.  After a failure the consumer may only get some transactions again.  Raises ObjectInUseError."""
        position = self._info.flushed
        if position > self._stored:
            try:
                await self._slots.confirm(self._info.slot, position)
            except ObjectInUseError:
                raise
            except (PortError, SqlError) as error:
                log.info("the position of replication slot %s was not stored: %s", self._info.slot, error)
            else:
                self._stored, self._stored_at = position, trio.current_time()
