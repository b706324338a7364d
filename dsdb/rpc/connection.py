"""An open control connection to a node, with its calls, and the bulk connections that take the same route.

    call, begin_call ──▶ frame ──▶ … ──▶ reader ──▶ wakes the task that waits for the reply

Invariants:
- Every call ends exactly once, on the connection that has sent it.  No call is sent again or moved to another connection.
- A silent connection is pinged, also if it is idle, and is given up if it stays silent.  Silence is counted in sweeps, so a pause of this
  node does not count against the peer.
- Bulk connections end with their control connection, because only that one shows whether the route works.
"""

import itertools
import logging
import secrets
from typing import Any

import msgspec
import trio

from dsdb.env import NodeStream
from dsdb.env.pending import Pending
from dsdb.rpc.errors import CallFailed, FrameError, NotSent, ReplyLost, UnknownMethod
from dsdb.rpc.frames import ANSWERS, ONEWAY, REPLY, REQUEST, Frame, FrameKind, FrameReader, encode_frame
from dsdb.rpc.lock_notes import LockNote, decode_note
from dsdb.rpc.method import Method, ReplyT, RequestT
from dsdb.rpc.routes import Dialer, Route
from dsdb.rpc.send_queue import TOKEN_BYTES, AnswerCarrier, SendQueue
from dsdb.rpc.server import NO_METHOD, UNTYPED_ERROR, ErrorReply
from dsdb.timeline import REMOTE, TIMELINE, LockWatch, Timeline

log = logging.getLogger("dsdb.rpc")

SWEEP_INTERVAL_S = 0.25
"""Interval at which overdue calls are ended, and so the precision of deadlines."""
PING_SWEEPS, IDLE_PING_SWEEPS = 2, 3
"""Silent sweeps after which a peer is pinged if it owes answers, and if it owes none."""
SPARED_MAX = 20
"""Calls of `spare_ping` in a row that count.  They show that the link works, but not that answers pass on this very connection."""
PONG_SWEEPS = 7
"""Further silent sweeps after which the connection is given up.  TCP would wait for minutes."""
SEND_QUEUE_BYTES_MAX = 32 * 1024 * 1024
"""One-way messages are dropped while more than this waits to be sent.  Raft sends them again."""
IDLE_BULK_CONNECTIONS_MAX = 4
"""Maximum number of idle bulk connections per peer."""

_DECODE_ERROR = msgspec.msgpack.Decoder(ErrorReply).decode
_PING = encode_frame(FrameKind.PING, 0, 0, b"")


class _Call(Pending[ReplyT]):
    """A call that was sent.  Cancelling the task that waits for it notifies the other node."""

    purpose = REMOTE
    connection: "Connection"
    call_id: int
    method: Method[Any, ReplyT]
    deadline: float
    timeline: Timeline
    lock_wait: LockWatch | None = None
    """Its wait for a lock at the other node, if that has told of one."""

    def hear(self, note: LockNote) -> None:
        """Count a wait for a lock at the other node."""
        self.lock_wait = self.lock_wait or self.timeline.begin_lock_wait(note.waited_s)
        if note.blocker is None:
            self.end_lock_wait()
        elif self.lock_wait is not None:
            self.lock_wait.blame(note.blocker)

    def end_lock_wait(self) -> None:
        """Stop counting it."""
        if self.lock_wait is not None:
            self.lock_wait.end()
            self.lock_wait = None

    def reject(self, error: Exception) -> None:
        """End the call with an error."""
        self.end_lock_wait()
        super().reject(error)

    def _cancelled(self) -> None:
        self.end_lock_wait()
        self.connection.cancel(self)


class Connection:
    """The connections on one route."""

    def __init__(self, route: Route, stream: NodeStream, dialer: Dialer) -> None:
        self.route = route
        self._node_id = route.node_id
        self._stream = stream
        self._dialer = dialer
        self._send_queue = SendQueue(stream, buffer_bytes_max=SEND_QUEUE_BYTES_MAX)
        self.carrier = AnswerCarrier(self._send_queue)
        self.token: bytes | None = None
        """Names this connection to the peer's `AnswerCarrier`."""
        self._calls: dict[int, _Call[Any]] = {}
        self._call_ids = itertools.chain.from_iterable(itertools.repeat(range(1, 1 << 32)))
        self._scope = trio.CancelScope()
        self._is_closed = False
        self._frames = FrameReader()
        self._silent_sweeps = self._spared = 0
        self._pinged_at: int | None = None
        """The number of silent sweeps at the ping that is not answered yet."""
        self._idle_bulk: list[tuple[NodeStream, FrameReader]] = []
        self._busy_bulk: list[NodeStream] = []
        self._opening_bulk = 0

    async def run(self, frames: FrameReader) -> None:
        """Process replies until the connection ends.  The caller then calls `end`."""
        self._frames = frames
        frames.route(FrameKind, self._handle_control)
        frames.route(ANSWERS, self.take_answer)
        with self._scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_queue.run)
                await self._read()
                nursery.cancel_scope.cancel()

    @property
    def unanswered(self) -> int:
        """The number of calls that wait for their replies."""
        return len(self._calls)

    def offer_token(self) -> None:
        """Let the peer send answers on its own connection to this node."""
        self.token = secrets.token_bytes(TOKEN_BYTES)
        self._send_queue.send(encode_frame(FrameKind.PING, 0, 0, self.token))

    def close(self) -> None:
        """Let `run` return."""
        self._scope.cancel()

    async def end(self) -> None:
        """Fail all calls, and close all connections.  The streams that use bulk connections fail and return them."""
        self._is_closed = True
        self.carrier.end()
        calls, self._calls = self._calls, {}
        for call in calls.values():
            call.reject(ReplyLost(f"the connection to node {self._node_id} broke before {call.method.name} was answered"))
        idle, self._idle_bulk = self._idle_bulk, []
        with trio.CancelScope(shield=True):
            for stream in [self._stream, *self._busy_bulk, *[stream for stream, _ in idle]]:
                await stream.aclose()

    # ---- Calls and messages ----

    def begin_call(self, method: Method[RequestT, ReplyT], request: RequestT, deadline: float) -> Pending[ReplyT]:
        """Send a request, and return its reply to come.  Raises NotSent."""
        if self._is_closed:
            raise self._just_closed()
        call_id = next(self._call_ids)
        self._send_queue.send(encode_frame(REQUEST, method.number, call_id, method.encode(request)))
        call = self._calls[call_id] = _Call(self, call_id, method, deadline, TIMELINE.get())
        call.timeline.round_trips += 1
        return call

    def tell(self, method: Method[RequestT, Any], request: RequestT) -> None:
        """Send a request whose reply nobody wants.  It has a call id, because a peer that needs a task for it answers all the same."""
        if not (self._is_closed or self._send_queue.is_full):
            self._send_queue.send(encode_frame(ONEWAY, method.number, next(self._call_ids), method.encode(request)))

    def cancel(self, call: _Call[Any]) -> None:
        """Tell the peer that nobody waits for a call any more."""
        if self._calls.pop(call.call_id, None) is not None:
            self._send_queue.send(encode_frame(FrameKind.CANCEL, call.method.number, call.call_id, b""))

    def send_oneway(self, method: Method[Any, None], message: Any) -> bool:
        """Send a message unless too much waits.  Return whether it was sent."""
        if self._is_closed or self._send_queue.is_full:
            return False
        self._send_queue.send(encode_frame(ONEWAY, method.number, 0, method.encode(message)))
        return True

    async def _read(self) -> None:
        try:
            await self._stream.receive_each(self._frames.take)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        except (FrameError, msgspec.DecodeError, msgspec.ValidationError) as error:
            log.warning("closing the connection to node %d: %s", self._node_id, error)

    def _handle_control(self, kind: int, _: int, call_id: int, payload: bytes) -> None:
        if kind == FrameKind.CARRY:
            self.carrier.begin(payload)
        elif kind == FrameKind.PONG:
            self.carrier.take_pong(call_id)

    def take_answer(self, kind: int, method_id: int, call_id: int, payload: bytes) -> None:
        """Handle a frame that answers a call of this connection, whichever connection has brought it."""
        call = self._calls.pop(call_id, None)
        if call is None:
            if kind == FrameKind.CHUNK and (note := decode_note(payload)).call_id in self._calls:
                self._calls[note.call_id].hear(note)
            return  # else the call has ended before: it was cancelled, was late, or has got a copy of this answer
        if call.lock_wait is not None:
            call.end_lock_wait()  # the answer has passed the last note
        try:
            if kind == REPLY:
                call.settle(call.method.decode_reply(payload))
            else:
                call.reject(error_of(call.method, Frame(kind, method_id, call_id, payload)))
        except (msgspec.DecodeError, RecursionError, ValueError) as error:
            call.reject(ReplyLost(f"the answer of node {self._node_id} to {call.method.name} cannot be read: {error}"))

    def _just_closed(self) -> NotSent:
        return NotSent(f"the connection to node {self._node_id} has just closed")

    # ---- Bulk connections ----

    async def open_bulk(self) -> tuple[NodeStream, FrameReader]:
        """Return a connection for one stream, which goes to `return_bulk` afterwards.  Raises CONNECT_ERRORS."""
        self._opening_bulk += 1
        try:
            stream, frames = self._idle_bulk.pop() if self._idle_bulk else await self._dialer.open(self.route)
        finally:
            self._opening_bulk -= 1
        if self._is_closed:
            await stream.aclose()
            raise self._just_closed()
        self._busy_bulk.append(stream)
        return stream, frames

    async def return_bulk(self, stream: NodeStream, frames: FrameReader, *, is_clean: bool) -> None:
        """Keep or close a bulk connection.  is_clean: its stream was read to the end."""
        self._busy_bulk.remove(stream)
        if is_clean and not self._is_closed and len(self._idle_bulk) < IDLE_BULK_CONNECTIONS_MAX:
            self._idle_bulk.append((stream, frames))
        else:
            with trio.CancelScope(shield=True):
                await stream.aclose()

    # ---- Time ----

    def spare_ping(self) -> None:
        """Put off the ping of an idle connection, because the peer has answered a one-way message on its own connection."""
        if self._pinged_at is None and not self._calls and self._spared < SPARED_MAX:
            self._silent_sweeps, self._spared = 0, self._spared + 1

    def sweep(self, now: float, *, is_replaced: bool) -> None:
        """End overdue calls, and ping or close a silent connection.  is_replaced: new calls use another one, so close this when idle."""
        if self._calls:
            self._end_late_calls(now)
        if self._frames.was_heard:
            self._frames.was_heard, self._silent_sweeps, self._spared, self._pinged_at = False, 0, 0, None
            return
        self._silent_sweeps += 1
        is_used = self._calls or self._busy_bulk or self._opening_bulk
        if self._pinged_at is not None:
            if self._silent_sweeps >= self._pinged_at + PONG_SWEEPS:
                log.info("closing the connection to node %d, which does not answer", self._node_id)
                self.close()
        elif self._silent_sweeps >= (PING_SWEEPS if is_used else IDLE_PING_SWEEPS):
            if is_replaced and not is_used:
                self.close()
            else:
                self._pinged_at = self._silent_sweeps
                self._send_queue.send(_PING)

    def _end_late_calls(self, now: float) -> None:
        for call_id in [call_id for call_id, call in self._calls.items() if call.deadline < now]:
            call = self._calls.pop(call_id)
            call.reject(ReplyLost(f"node {self._node_id} did not answer {call.method.name} in time"))
            self._send_queue.send(encode_frame(FrameKind.CANCEL, call.method.number, call_id, b""))


def error_of(method: Method[Any, Any], frame: Frame) -> Exception:
    """Return the exception that an ERROR frame stands for."""
    if frame.method_id == UNTYPED_ERROR or method.decode_error is None:
        message = _DECODE_ERROR(frame.payload).message
        return (UnknownMethod if message.startswith(NO_METHOD) else CallFailed)(message)
    detail = method.decode_error(frame.payload)
    return CallFailed(detail) if method.error_exception is None else method.error_exception(detail)
