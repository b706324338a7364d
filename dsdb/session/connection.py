"""A client's connection, whatever its protocol: one task reads statements, runs them and answers them.

A short statement costs only its read, its run and its send, without a new task or cancel scope, and the poller runs it directly
(`dsdb.env.poller`).  Meanwhile no task reads the connection.
If the statement still runs after `watch_seconds`, or awaits rows or credit, a watcher starts to read, so that a cancellation or the end
of the connection is noticed:

    connection   ─ read ─ run 1 ─ send ─ read ─ run 2 ─────────────────────────── send ─ (waits for the watcher's message) ─ run 3 …
    sweeper                                     ┊ still running, or has tables: start the watcher
    watcher                                     └─ read ─ Cancel 2 ▸ interrupt ─ read ─ Execute 3 ▸ hand over, end

A statement whose client has left is cancelled once it has run for `watch_seconds`.  The poller reports that without a read, so also behind
unread messages.  Shorter statements finish, because some programs send a write and disconnect, which works with PostgreSQL.

Invariants:
- At most one task reads the connection at any time, and at most one writes to it: the connection's own task or, while that waits for a
  listener's next statement, a task that sends notifications.
- Either a whole message is sent, or the connection ends.
- The error that ends a session follows the answers to all statements that have begun.  Our driver sends an unanswered statement again.
- Memory per client is limited to one read, `waiting_bytes_max` of messages, one answer (or one message of a stream), and what the
  session's budget allows: a large request, and the tables of one statement (`inputs`).

Not here: permission to connect (`dsdb.node`), and the messages themselves (`native`, `postgres`).
"""

import abc
from collections import deque
from contextlib import suppress

import pyarrow as pa
import trio

from dsdb.protocol.errors import ProtocolError
from dsdb.session.link import Link, send_last
from dsdb.session.session import Session
from dsdb.sql.errors import ProtocolViolationError, SqlError, UnknownOutcomeError
from dsdb.sql.ports.notifications import Notification
from dsdb.sql.resources.memory_budget import FREE_BYTES, Holding
from dsdb.timeline import Purpose, spending

JOINED_BYTES_MAX = 64 << 10
"""Answers up to this size are joined for one system call.  Above it the copy costs more."""
REQUEST_TIMES = 4
"""A request takes so many times its size while it is parsed and run."""
NOTIFICATION_BYTES = 256 << 10
"""Bytes of notifications in one send."""

WAITING_ROWS = "the rows that wait for the client need"
"""Begins the error if they take too much memory."""
_READ_ERRORS = (ProtocolError, trio.BrokenResourceError, trio.ClosedResourceError, OSError)


class ClientGoneError(Exception):
    """The client has disconnected, or no longer receives bytes."""


class ClientConnection[Message](abc.ABC):
    """One client's connection, after its handshake."""

    def __init__(self, stream: trio.abc.Stream, session: Session, *, inbox: deque[Message]) -> None:
        self._link = Link(stream, read_bytes=session.limits.read_bytes)
        self.session = session
        self._limits = session.limits
        session.watch = self._watch
        if self._link.watch is not None:
            self._link.watch.on_end, self._link.watch.on_unread = self._note_end, session.note_input
        self._listener = session.state.listener
        # Messages that were read and wait for their turn.
        self._inbox = inbox
        # Their bytes, with those of the running statement, and the memory that they take.
        self._inbox_bytes = 0
        self._requests = Holding()
        # Size of the message of which only a part has arrived.  `_take` sets it.
        self._announced_bytes = 0
        # Frames that wait to be sent.  Their size may lack those of a few bytes, of which a request has one or two.
        self._outbox: list[bytes | pa.Buffer] = []
        self._outbox_bytes = 0
        self._answers = Holding()
        # A send has started and not ended.  If it was cancelled, nothing more can be sent to the client.
        self._is_sending = False
        # The statement that an interruption has ended, until its answer is queued.
        self._interrupted_id = 0
        self._nursery: trio.Nursery | None = None
        self._is_watching = False
        self._watcher_ended = trio.Event()
        self.is_reading_input = False
        """Whether the running statement reads the connection itself, so that no watcher may."""
        self._is_at_end = False
        self._fault: ProtocolError | SqlError | None = None

    # Each protocol implements these.

    @abc.abstractmethod
    async def _serve(self) -> None:
        """Read and answer messages until the client ends the session."""

    @abc.abstractmethod
    def _take(self, data: bytes) -> None:
        """Handle received messages for the running statement now, and put the others into the inbox.  Raises ProtocolError."""

    @abc.abstractmethod
    def _answer_interruption(self, running_id: int, error: SqlError) -> None:
        """Queue the answer to a statement that was interrupted."""

    @abc.abstractmethod
    def _queue_notification(self, notification: Notification) -> None:
        """Queue a notification for the client."""

    @abc.abstractmethod
    def _encode_last_error(self, error: SqlError) -> bytes:
        """Encode an error after which the connection ends, and no client sends its statement again."""

    # The connection's own task.

    async def run(self) -> SqlError | None:
        """Serve the session until either side ends it.  Return the error that ends it, if the client can still get that."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                # Each level of awaits costs time whenever a task continues, so statements run in a new task with a short stack.
                nursery.start_soon(self._serve_session, nursery)
        except Exception as error:
            # The root of a session: a bug ends the session, not the node.
            await self._answer_bug(error)
        finally:
            self._requests.close()
            self._answers.close()
            self.session.is_abandoned = self._is_at_end
            self._break_cycles()
            await self.session.end()
        if self._fault is not None:
            self.session.ending = self._fault if isinstance(self._fault, SqlError) else ProtocolViolationError(str(self._fault))
        return None if self._is_sending or self._is_at_end else self.session.ending

    async def _answer_bug(self, error: Exception) -> None:
        """Send the answers that are owed, and choose the error that ends the session."""
        session = self.session
        session.ending = shown = session.fail_statement(error)
        if (owed_id := session.running_id or self._interrupted_id) or self._outbox:
            session.ending = _unknown_outcome(shown)
        if owed_id:
            self._answer_interruption(owed_id, session.ending)
        if not self._is_sending:
            with trio.move_on_after(self._limits.linger_seconds), suppress(ClientGoneError):
                await self._flush()

    async def send_bug(self, error: SqlError) -> None:
        """Tell the client that `run` has failed, without the code that answers statements.  Within a message that is impossible."""
        if not self._is_sending:
            await send_last(self._link.stream, self._encode_last_error(_unknown_outcome(error)), self._limits)

    def _break_cycles(self) -> None:
        """Let reference counting free the session.  Clients that keep reconnecting would keep the garbage collector busy."""
        self.session.watch = lambda: False

    async def _serve_session(self, nursery: trio.Nursery) -> None:
        """Serve until the session ends, then cancel the watcher."""
        session = self.session
        try:
            while True:
                with session.new_scope():
                    await self._serve()
                if not (session.is_interrupted and await self._report_interruption()):
                    break
        except ClientGoneError, trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        finally:
            # The statement may count as running until its transaction has ended, but no watcher may start any more.
            self._nursery = None
        nursery.cancel_scope.cancel()

    async def _report_interruption(self) -> bool:
        """Answer the statement that was interrupted.  Return whether the session goes on."""
        reason, running_id = self.session.take_interruption()
        if running_id and reason is not None:
            self._interrupted_id = running_id
            self._answer_interruption(running_id, reason)
            self._interrupted_id = 0
        if reason is None or self._is_sending:
            return False
        await self._flush()
        return self.session.ending is None

    def _stop_serving(self) -> None:
        """Prepare the return from `_serve` of a session that is interrupted, or is to end."""
        if not self.session.is_interrupted:
            self.session.interrupt(self.session.ending)

    # Sending.

    async def _flush(self) -> None:
        """Send the queued frames.  Between statements, only the end of the session cancels this.  Raises ClientGoneError."""
        if self._outbox:
            parts, size = self._outbox, self._outbox_bytes
            self._outbox, self._outbox_bytes = [], 0
            self._is_sending = True
            try:
                if size > JOINED_BYTES_MAX:
                    await self._link.send_parts(parts)
                elif (sent := self._link.send_nowait(data := b"".join(parts))) < len(data):
                    await self._link.stream.send_all(memoryview(data)[sent:])
            except trio.BrokenResourceError, trio.ClosedResourceError:
                raise ClientGoneError from None
            except TypeError:
                # A part is no buffer, so nothing was sent.  They stay queued, because the client still waits for them.
                self._outbox, self._is_sending = parts, False
                raise
            self._is_sending = False
            if self._answers.size:
                self._answers.close()

    def queue_rows(self, data: bytes) -> None:
        """Queue encoded rows.  Raises OutOfMemoryError."""
        if (size := self._outbox_bytes + len(data)) > FREE_BYTES:
            self._answers.cover_or_fail(size, WAITING_ROWS)
        self._outbox.append(data)
        self._outbox_bytes = size

    async def _flush_whole(self) -> None:
        """Send the queued frames while a statement runs.  A cancellation must not split a frame, and a stuck client must not block
        forever."""
        with trio.CancelScope(shield=True, deadline=trio.current_time() + self._limits.send_seconds) as scope:
            self.session.send_scope = scope
            self.session.limit_last_send()
            with spending(Purpose.CLIENT_WRITE):
                await self._flush()
        if scope.cancelled_caught:
            raise ClientGoneError
        await trio.lowlevel.checkpoint_if_cancelled()

    # Notifications.

    async def _queue_due_notifications(self) -> None:
        """Between transactions, queue the notifications that were committed before the answer that follows.  Ignores a cancellation."""
        if self.session.state.transaction is None:
            await self._listener.catch_up()
            for notification in self._listener.take(NOTIFICATION_BYTES):
                self._queue_notification(notification)

    async def _read_while_notifying(self) -> Message | None:
        """Return the next message.  Another task sends notifications meanwhile, because a client may not read while it sends."""
        listener, is_read = self._listener, False

        async def send() -> None:
            with suppress(ClientGoneError):
                while not is_read:
                    listener.wake = trio.Event()
                    for notification in listener.take(NOTIFICATION_BYTES):
                        self._queue_notification(notification)
                    await self._flush()
                    if listener.queue:
                        listener.wake.set()
                    await listener.wake.wait()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(send)
            message = await self._read_message(may_notify=False)
            is_read = True
            if listener.wake is not None:
                listener.wake.set()
            if message is None:
                nursery.cancel_scope.cancel()
        return message

    # Reading.

    async def _read_message(self, may_notify: bool = True) -> Message | None:
        """Return the next message, None at the end of the session.  may_notify: between transactions, send notifications meanwhile."""
        if not self._inbox:
            self._inbox_bytes = 0
            if self._requests.size and not self._announced_bytes:
                self._requests.close()
            if self._listener.channels and may_notify and not self.session.running_id and self.session.state.transaction is None:
                return await self._read_while_notifying()
        while not self._inbox:
            if self._fault is not None or self._is_at_end:
                return None
            if self._is_watching:
                # The watcher is reading.  It puts its messages into the inbox and ends.
                await self._watcher_ended.wait()
            else:
                try:
                    self._is_at_end = not (data := await self._link.receive())
                    self._take(data)
                except _READ_ERRORS as error:
                    self._stop_reading(error)
                if (size := self._inbox_bytes + self._announced_bytes) > FREE_BYTES:
                    await self._make_room(size * REQUEST_TIMES)
                elif not self._inbox:
                    self._requests.close()
        return self._inbox.popleft()

    def _stop_reading(self, error: Exception) -> None:
        if isinstance(error, ProtocolError):
            self._fault = error
        else:
            self._is_at_end = True

    async def _make_room(self, size: int) -> None:
        """Wait until the node has memory for a large request.  If it does not get it in time, end the session with 53200."""
        deadline = trio.current_time() + self._limits.memory_seconds
        while not self._requests.cover(size):
            if trio.current_time() > deadline or not self._requests.may_cover(size):
                self._fault = self._requests.refusal(size, "a request needs")
                return
            await trio.sleep(self._limits.sweep_seconds)

    @property
    def _is_inbox_full(self) -> bool:
        """Whether nothing more should be read while a statement runs."""
        return len(self._inbox) >= self._limits.waiting_statements_max or self._inbox_bytes > self._limits.waiting_bytes_max

    def _note_end(self) -> None:
        """Act on the poller's report that the client has left, before the next sweep would."""
        will_notice = self.is_reading_input and self.session.state not in self.session.state.admission.waiting
        if not will_notice and self._nursery is not None and self.session.running_s >= self._limits.watch_seconds:
            self._is_at_end |= self._cancel_abandoned()

    def _watch(self, awaits_client: bool = False) -> bool:
        if self._is_watching or self.is_reading_input or self._fault is not None or self._nursery is None:
            return self._is_watching
        if self._is_at_end or (self._link.watch is not None and self._link.watch.has_ended):
            self._is_at_end |= self._cancel_abandoned()
        if self._is_at_end or (self._link.is_silent() and not awaits_client) or self._is_inbox_full:
            return self._link.watch is not None and self._link.is_silent()
        self._is_watching = True
        self._watcher_ended = trio.Event()
        self._nursery.start_soon(self._read_during_statement)
        return True

    def _cancel_abandoned(self) -> bool:
        """Cancel the running statement, whose client has left, unless a setting forbids that.  Return whether it is cancelled."""
        if not self.session.running_id or self.session.state.settings["cancel_on_disconnect"] != "on":
            return False
        self.session.interrupt(None)
        return True

    async def _read_during_statement(self) -> None:
        try:
            while True:
                try:
                    self._is_at_end = not (data := await self._link.receive())
                    self._take(data)
                except _READ_ERRORS as error:
                    self._stop_reading(error)
                if self._is_at_end or self._fault is not None:
                    self._cancel_abandoned()
                    return
                if not self.session.running_id or self.is_reading_input or self._is_inbox_full:
                    return
        finally:
            self._is_watching = False
            self._watcher_ended.set()


def _unknown_outcome(error: SqlError) -> UnknownOutcomeError:
    return UnknownOutcomeError(error.message, detail="The last statement may have taken effect.", hint=error.hint)
