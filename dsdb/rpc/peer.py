"""The calling side of node RPC: one control connection per peer, opened on first use, and a few connections for bulk data.

    call, begin_call ──▶ frame ──▶ … ──▶ reader ──▶ wakes the task that waits for the reply
    send (one-way) ──▶ frame, or nothing without a connection

Invariants:
- Every call ends exactly once: with its reply, NotSent (no effect), ReplyLost (effect unknown) or CallFailed.  One sweeper ends calls after
  their deadline, so calls need no timers of their own.
- After a connection breaks, the next call or message opens a new one, at most every RECONNECT_PAUSE_S.  While a peer is unreachable, calls
  fail at once.  A failure older than FAILURE_AGE_MAX_S does not count, because the peer may be back.
- A connection is used only once the intended node has answered on it.  An answer from another node at that address is no sign of life of
  the intended one.
- If a peer owes answers and stays silent for SILENCE_MAX_S, its control and bulk connections are closed, and their calls end.
"""

import logging
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from typing import Any

import msgspec
import trio

from dsdb.env import Address, Clock, Network, NodeStream, TlsNetwork, UntrustedError, beats
from dsdb.env.pending import Pending
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.ids import NodeId
from dsdb.rpc.errors import STOPPING, CallFailed, FrameError, NotSent, NotTrusted, Refused, ReplyLost, RpcError, UnknownMethod, node_instead
from dsdb.rpc.frames import ONEWAY, REPLY, REQUEST, RPC_MAGIC, Frame, FrameKind, FrameReader, encode_frame, encode_header
from dsdb.rpc.method import Method, ReplyT, RequestT
from dsdb.rpc.send_queue import SendQueue
from dsdb.rpc.server import NO_METHOD, UNTYPED_ERROR, ErrorReply, Hello, too_old
from dsdb.storage import formats

log = logging.getLogger("dsdb.rpc")
REFUSALS = logging.getLogger("dsdb.rpc.refusals")
"""For what an operator must mend.  `dsdb start` also shows it at the terminal."""

CONNECT_TIMEOUT_S = 1.0
"""Time after which a peer that does not answer counts as unreachable."""
GREETING_TIMEOUT_S = 2.0
"""Additional time for the greeting.  The peer's kernel accepts a connection at once, but its event loop must answer."""
RECONNECT_PAUSE_S = 0.1
"""Minimum time between two attempts to connect to a peer."""
REFUSED_PAUSE_S = 1.0
"""The same after a refusal, which usually needs an operator."""
FAILURE_AGE_MAX_S = 1.0
"""If no attempt to connect was due for this long, calls wait for the next one, …"""
RECHECK_S = 0.25
"""… but only so long, because the peer is probably still unreachable."""
SWEEP_INTERVAL_S = 0.25
"""Interval at which overdue calls are ended, and so the precision of deadlines."""
PING_AFTER_S = 0.5
"""A peer that owes answers is pinged after this much silence."""
SILENCE_MAX_S = 2.0
"""A peer that owes answers is given up after this much silence.  TCP would wait for minutes."""
CALL_TIMEOUT_S = 10.0
"""Default time limit of a call."""
SEND_QUEUE_BYTES_MAX = 32 * 1024 * 1024
"""One-way messages are dropped while more than this waits to be sent.  Raft sends them again."""
IDLE_BULK_CONNECTIONS_MAX = 4
"""Maximum number of idle bulk connections per peer."""

_DECODE_ERROR = msgspec.msgpack.Decoder(ErrorReply).decode
_ENCODE = msgspec.msgpack.Encoder().encode
_CONNECT_ERRORS = (OSError, trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError, NotSent, FrameError, msgspec.DecodeError)
"""Errors that can occur before a connection is ready."""


class _Call(Pending[ReplyT]):
    """A call that was sent.  Cancelling the task that waits for it notifies the other node."""

    __slots__ = ("call_id", "connection", "deadline", "method")

    def __init__(self, connection: "_Connection", call_id: int, method: Method[Any, ReplyT], deadline: float) -> None:
        Pending.__init__(self)
        self.connection, self.call_id, self.method, self.deadline = connection, call_id, method, deadline

    def _abort(self, raise_cancel: object) -> trio.lowlevel.Abort:
        self.connection.cancel(self)
        return super()._abort(raise_cancel)


class Peers:
    """Calls other nodes from this one."""

    def __init__(
        self, network: Network, clock: Clock, *, address_of: Callable[[NodeId], Address | None], tasks: BackgroundTasks | None = None
    ) -> None:
        self.tasks = tasks or BackgroundTasks(clock)
        self._network = network
        self._clock = clock
        self._address_of = address_of
        self._peers: dict[NodeId, _Peer] = {}
        self._nursery: trio.Nursery | None = None
        self._sweep_wanted: trio.Event | None = None
        """Wakes the sweeper, which sleeps while no call waits for an answer."""
        self.has_stopped = False
        """`run` has ended, because the node ends.  Callers that are shielded from its cancellation must not try again."""
        self.hello = Hello("", NodeId(0))
        """Identifies this node when it connects; set once its identity is known."""
        self.cluster_format: Callable[[], int] = lambda: 0
        """Returns the format that a node must know to be called."""
        self.on_refusal: Callable[[str], None] = lambda _: None
        """Called with the reason when another node refuses this one."""
        self.logs_refusals = True
        """False if the caller reports them itself."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the connections, and end calls whose deadline has passed."""
        self._peers.clear()  # connections of an earlier run that failed; they are closed
        async with trio.open_nursery() as nursery:
            self._nursery, self.has_stopped = nursery, False
            task_status.started()
            try:
                while True:
                    await beats.sleep(SWEEP_INTERVAL_S)
                    now = self._clock.now()
                    for peer in self._peers.values():
                        peer.sweep(now)
                    if not any(peer.needs_sweep for peer in self._peers.values()):
                        self._sweep_wanted = trio.Event()
                        await self._sweep_wanted.wait()
            finally:
                self._nursery, self.has_stopped = None, True
                with trio.CancelScope(shield=True):
                    for peer in self._peers.values():
                        await peer.close_idle()

    async def call(
        self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT, *, timeout_s: float = CALL_TIMEOUT_S
    ) -> ReplyT:
        """Call a method of a node.  Raises NotSent, ReplyLost, CallFailed, or the method's own exception.

        Cancellation notifies the other node but does not wait for it, so the effect of the call is then unknown.
        """
        connection = await self._peer(node_id).connected()
        self._wake_sweeper()
        return await connection.begin_call(method, request, self._clock.now() + timeout_s).wait()

    def begin_call(
        self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT, *, deadline: float
    ) -> Pending[ReplyT] | None:
        """Begin a call without waiting, and return its reply to come.  Return None, and send nothing, if there is no connection yet.

        deadline: by this node's clock.
        """
        peer = self._peers.get(node_id)
        connection = None if peer is None else peer.connection
        if connection is None:
            return None
        if self._sweep_wanted is not None:
            self._wake_sweeper()
        return connection.begin_call(method, request, deadline)

    def send(self, node_id: NodeId, method: Method[RequestT, None], message: RequestT) -> bool:
        """Send a one-way message if there is a connection, else start to connect.  Return whether it was sent."""
        peer = self._peers.get(node_id) or self._peer(node_id)
        if peer.connection is None:
            peer.start_connecting()
            return False
        return peer.connection.send_oneway(method, message)

    def connect_nowait(self, node_id: NodeId) -> None:
        """Start to connect to a node, unless there is a connection."""
        if self.is_running and not self.is_connected(node_id):
            self._peer(node_id).start_connecting()

    def is_unreachable(self, node_id: NodeId) -> bool:
        """Return whether the last attempt to connect has failed.  Call `connect_nowait` before, so that an old failure does not count."""
        peer = self._peers.get(node_id)
        return peer is not None and peer.has_failed_lately

    def is_connected(self, node_id: NodeId) -> bool:
        """Return whether there is a control connection."""
        peer = self._peers.get(node_id)
        return peer is not None and peer.connection is not None

    def refusal_by(self, node_id: NodeId) -> str | None:
        """Return why a node that runs refuses this one, or this one it; None if it does not."""
        peer = self._peers.get(node_id)
        return None if peer is None else peer.why_refused

    def reset_connection(self, node_id: NodeId) -> None:
        """Close the control connection to a node whose address has changed, so that the next call uses the new address at once."""
        if peer := self._peers.get(node_id):
            peer.reset_connection()

    async def download(self, node_id: NodeId, method: Method[RequestT, None], request: RequestT) -> AsyncGenerator[bytes, None]:
        """Call a DOWNLOAD and yield its chunks.  Closing the iterator early stops the other node.  Raises as `call`."""
        peer = self._peer(node_id)
        stream, frames = await peer.open_bulk()
        self._wake_sweeper()
        is_clean = False
        try:
            try:
                await stream.send_all(encode_frame(FrameKind.REQUEST, method.number, 1, method.encode(request)))
                while data := await stream.receive_some():
                    for frame in frames.feed(data):
                        if frame.kind == FrameKind.END:
                            is_clean = True
                            return
                        if frame.kind == FrameKind.ERROR:
                            is_clean = True
                            raise _error_of(method, frame)
                        yield frame.payload
            except (trio.BrokenResourceError, trio.ClosedResourceError, FrameError) as error:
                raise ReplyLost(f"the stream from node {node_id} broke: {error}") from error
            raise ReplyLost(f"the stream from node {node_id} ended early")
        finally:
            with trio.CancelScope(shield=True):
                await peer.return_bulk(stream, frames, is_clean=is_clean)

    async def upload(self, node_id: NodeId, method: Method[RequestT, ReplyT], request: RequestT, chunks: AsyncIterator[bytes]) -> ReplyT:
        """Call an UPLOAD with chunks and return its reply.  Raises as `call`."""
        peer = self._peer(node_id)
        stream, frames = await peer.open_bulk()
        self._wake_sweeper()
        try:
            await stream.send_all(encode_frame(FrameKind.REQUEST, method.number, 1, method.encode(request)))
            async for chunk in chunks:
                await stream.send_all(encode_header(FrameKind.CHUNK, method.number, 1, len(chunk)))
                await stream.send_all(chunk)
            await stream.send_all(encode_frame(FrameKind.END, method.number, 1, b""))
            while data := await stream.receive_some():
                for frame in frames.feed(data):
                    if frame.kind == FrameKind.ERROR:
                        raise _error_of(method, frame)
                    return method.decode_reply(frame.payload)
        except (trio.BrokenResourceError, trio.ClosedResourceError, FrameError) as error:
            raise ReplyLost(f"the stream to node {node_id} broke: {error}") from error
        finally:
            with trio.CancelScope(shield=True):
                await peer.return_bulk(stream, frames, is_clean=False)
        raise ReplyLost(f"node {node_id} closed the stream without a reply")

    def _wake_sweeper(self) -> None:
        if self._sweep_wanted is not None:
            self._sweep_wanted.set()
            self._sweep_wanted = None

    def _peer(self, node_id: NodeId) -> "_Peer":
        peer = self._peers.get(node_id)
        if peer is None:
            if self._nursery is None:
                raise NotSent("this node is not connected to others yet")
            peer = self._peers[node_id] = _Peer(self, node_id, self._network, self._clock, self._nursery)
        return peer

    @property
    def is_running(self) -> bool:
        """Return whether `run` keeps the connections."""
        return self._nursery is not None

    def resolve(self, node_id: NodeId) -> Address:
        """Return the address of a node.  Raises NotSent if it is unknown."""
        address = self._address_of(node_id)
        if address is None:
            raise NotSent(f"the address of node {node_id} is not known")
        return address


class _Peer:
    """One other node: its control connection, if there is one, and idle bulk ones."""

    def __init__(self, peers: Peers, node_id: NodeId, network: Network, clock: Clock, nursery: trio.Nursery) -> None:
        self._peers, self._node_id, self._network, self._clock, self._nursery = peers, node_id, network, clock, nursery
        self.connection: _Connection | None = None
        self._connecting: trio.Event | None = None
        self._error = "it does not answer"
        """Why there is no connection."""
        self._refused: NotSent | None = None
        """The last error, if the node at the address refused this one."""
        self.refusal = ""
        """The last logged refusal, by either side.  A refusal is logged again only if it changes."""
        self._is_unreachable = False
        """The last attempt to connect failed, so calls do not wait for the next one."""
        self._retry_at = 0.0
        self._recheck_until = 0.0
        """Calls wait until then for an attempt that follows an old failure."""
        self._idle_bulk: list[tuple[NodeStream, FrameReader]] = []
        self._busy_bulk: list[NodeStream] = []

    async def connected(self) -> "_Connection":
        if self.connection is not None:
            return self.connection
        self.start_connecting()
        if self._connecting is not None and not self._is_unreachable:
            await self._connecting.wait()
        elif self._connecting is not None and not self.has_failed_lately:
            with trio.move_on_after(max(self._recheck_until - self._clock.now(), 0.0)):
                await self._connecting.wait()
        connection: _Connection | None = self.connection  # the event may also mean that connecting failed
        if connection is None:
            raise self._unreachable()
        return connection

    @property
    def has_failed_lately(self) -> bool:
        """Whether calls fail at once."""
        return self._is_unreachable and self._clock.now() >= self._recheck_until

    @property
    def why_refused(self) -> str | None:
        """Why one of the two nodes refuses the other; None if neither does."""
        return self._error if self.connection is None and self._refused is not None else None

    def _unreachable(self) -> NotSent:
        """Return the error of a call that cannot be sent."""
        message = f"node {self._node_id} cannot be reached: {self._error}"
        if isinstance(self._refused, Refused):
            return Refused(message, self._refused.detail)
        return NotSent(message) if self._refused is None else NotTrusted(message)

    def _note_failure(self, error: Exception) -> None:
        """Record why there is no connection."""
        self._error = (error.strerror if isinstance(error, OSError) else str(error)) or "it does not answer"
        if isinstance(error, UntrustedError):
            error = NotTrusted(self._error)
        self._refused = error if isinstance(error, Refused | NotTrusted) else None
        if self._refused is not None:
            self.log_refusal(self._error)
            self._peers.on_refusal(self._error)

    def log_refusal(self, message: str) -> None:
        """Log that the two nodes refuse each other, or that another node has the address, once for each reason."""
        if message == self.refusal or not self._peers.logs_refusals:
            return
        self.refusal = message
        if (other := node_instead(message)) is not None:
            log.info(
                "node %(other)d now has the former address of node %(wanted)d, which does no harm. "
                "If node %(wanted)d is gone for good and not yet decommissioned: dsdb node decommission %(wanted)d",
                {"other": other, "wanted": self._node_id},
            )
        else:
            known = f"node {self._node_id}" if self._node_id > 0 else "another node"
            REFUSALS.error('%s runs, but it and this node refuse each other: "%s"', known, message)

    def reset_connection(self) -> None:
        self._is_unreachable, self._retry_at = False, 0.0
        self.drop()

    def drop(self) -> None:
        if self.connection is not None:
            self._peers.tasks.start_job(self._nursery, "connections to nodes", self.connection.stream.aclose)

    def sweep(self, now: float) -> None:
        if self.connection is not None:
            self.connection.sweep(now)
            if self.connection.is_silent(now, owes_bulk=bool(self._busy_bulk)):
                log.info("closing the connection to node %d, which does not answer", self._node_id)
                self.drop()

    @property
    def needs_sweep(self) -> bool:
        """Return whether the peer owes an answer, or was silent while it owed one."""
        return bool(self._busy_bulk) or (self.connection is not None and self.connection.needs_sweep)

    async def open_bulk(self) -> tuple[NodeStream, FrameReader]:
        if self.connection is None:
            self.start_connecting()  # only the control connection shows whether the peer is alive
        if self._idle_bulk:
            stream, frames = self._idle_bulk.pop()
        else:
            try:
                stream, frames = await self._open()
            except _CONNECT_ERRORS as error:
                self._note_failure(error)
                raise self._unreachable() from error
        self._busy_bulk.append(stream)
        return stream, frames

    async def return_bulk(self, stream: NodeStream, frames: FrameReader, *, is_clean: bool) -> None:
        self._busy_bulk.remove(stream)
        if is_clean and len(self._idle_bulk) < IDLE_BULK_CONNECTIONS_MAX:
            self._idle_bulk.append((stream, frames))
        else:
            await stream.aclose()

    def start_connecting(self) -> None:
        if self._connecting is None and self._clock.now() >= self._retry_at:
            if not self._peers.is_running:
                self._error = STOPPING
                return
            if self._is_unreachable and self._refused is None and self._clock.now() - self._retry_at > FAILURE_AGE_MAX_S:
                self._error, self._recheck_until = "it does not answer", self._clock.now() + RECHECK_S
            self._connecting = trio.Event()
            self._peers.tasks.start_job(self._nursery, "connections to nodes", self._run)

    async def _open(self) -> tuple[NodeStream, FrameReader]:
        """Connect, and wait until the intended node has answered.  Raises _CONNECT_ERRORS."""
        timeout_s = CONNECT_TIMEOUT_S + (GREETING_TIMEOUT_S if isinstance(self._network, TlsNetwork) else 0.0)
        with trio.fail_after(timeout_s):
            stream = await self._network.connect(self._peers.resolve(self._node_id))
        try:
            with trio.fail_after(GREETING_TIMEOUT_S):
                return stream, await self._greet(stream)
        except BaseException:
            with trio.CancelScope(shield=True):
                await stream.aclose()
            raise

    async def _greet(self, stream: NodeStream) -> FrameReader:
        """Send a Hello and wait for the answer.  Raises Refused, FrameError, BrokenResourceError."""
        # Ids that are not positive stand for addresses, such as those of --join, where any node may answer.
        hello = msgspec.structs.replace(self._peers.hello, wanted=max(self._node_id, NodeId(0)), format=formats.CLUSTER)
        await stream.send_all(RPC_MAGIC + encode_frame(FrameKind.HELLO, 0, 0, _ENCODE(hello)) + encode_frame(FrameKind.PING, 0, 0, b""))
        frames = FrameReader()
        while data := await stream.receive_some():
            for frame in frames.feed(data):
                if frame.kind == FrameKind.ERROR:
                    reason = _DECODE_ERROR(frame.payload).message
                    raise Refused(reason, reason)
                if frame.kind == FrameKind.PONG:
                    needed = self._peers.cluster_format()
                    if (frame.payload[0] if frame.payload else formats.CLUSTER_OF_LAST_RELEASE) < needed:
                        reason = too_old(self._node_id, needed)
                        raise Refused(reason, reason)
                    return frames
        raise trio.BrokenResourceError("it closed the connection")

    async def _run(self) -> None:
        """Connect, then read until the connection ends."""
        assert self._connecting is not None
        stream: NodeStream | None = None
        try:
            stream, frames = await self._open()
        except _CONNECT_ERRORS as error:
            self._note_failure(error)
            self._is_unreachable = True
            self._retry_at = self._clock.now() + (RECONNECT_PAUSE_S if self._refused is None else REFUSED_PAUSE_S)
            await self._close_bulk()
            return
        finally:
            # Also after a cancellation, so that waiting callers learn that there is no connection.
            if self.connection is None and stream is None:
                self._done_connecting()
        self.connection = connection = _Connection(self._node_id, stream)
        self._is_unreachable, self._refused, self.refusal = False, None, ""
        self._done_connecting()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(connection.send_queue.run)
                await connection.read(frames)
                nursery.cancel_scope.cancel()
        finally:
            self.connection, self._error, self._refused = None, "the connection to it has just ended", None
            self._retry_at = self._clock.now() + RECONNECT_PAUSE_S
            connection.fail_all()
            with trio.CancelScope(shield=True):
                await stream.aclose()
                await self._close_bulk()

    async def _close_bulk(self) -> None:
        """Close all bulk connections.  The calls that use them fail and return them."""
        for stream in list(self._busy_bulk):
            await stream.aclose()
        await self.close_idle()

    async def close_idle(self) -> None:
        idle, self._idle_bulk = self._idle_bulk, []
        for stream, _ in idle:
            await stream.aclose()

    def _done_connecting(self) -> None:
        if self._connecting is not None:
            self._connecting.set()
        self._connecting = None


class _Connection:
    """An open control connection."""

    def __init__(self, node_id: NodeId, stream: NodeStream) -> None:
        self._node_id = node_id
        self.stream = stream
        self.send_queue = SendQueue(stream, buffer_bytes_max=SEND_QUEUE_BYTES_MAX)
        self._calls: dict[int, _Call[Any]] = {}
        self._next_call_id = 1
        self._is_closed = False
        self._was_heard = True  # the peer sent something since the last sweep
        self._silent_since: float | None = None  # start of the silence by this node's clock, while the peer owes answers

    def begin_call(self, method: Method[RequestT, ReplyT], request: RequestT, deadline: float) -> _Call[ReplyT]:
        if self._is_closed:
            raise NotSent(f"the connection to node {self._node_id} has just closed")
        call_id = self._next_call_id
        self._next_call_id = (call_id + 1) & 0xFFFFFFFF or 1
        frame = encode_frame(REQUEST, method.number, call_id, method.encode(request))
        call = self._calls[call_id] = _Call(self, call_id, method, deadline)
        self.send_queue.send(frame)
        return call

    def cancel(self, call: _Call[Any]) -> None:
        del self._calls[call.call_id]
        self.send_queue.send(encode_frame(FrameKind.CANCEL, call.method.number, call.call_id, b""))

    def send_oneway(self, method: Method[Any, None], message: Any) -> bool:
        if self._is_closed or self.send_queue.is_full:
            return False
        self.send_queue.send(encode_frame(ONEWAY, method.number, 0, method.encode(message)))
        return True

    async def read(self, frames: FrameReader) -> None:
        """Process replies until the connection ends."""

        def take(data: bytes) -> bool:
            self._was_heard = True
            for frame in frames.feed(data):
                self._handle(frame)
            return bool(data)

        try:
            await self.stream.receive_each(take)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        except (FrameError, msgspec.DecodeError, msgspec.ValidationError) as error:
            log.warning("closing the connection to node %d: %s", self._node_id, error)

    def sweep(self, now: float) -> None:
        late = [call_id for call_id, call in self._calls.items() if call.deadline < now]
        for call_id in late:
            call = self._calls.pop(call_id)
            call.reject(ReplyLost(f"node {self._node_id} did not answer {call.method.name} in time"))
            self.send_queue.send(encode_frame(FrameKind.CANCEL, call.method.number, call_id, b""))

    @property
    def needs_sweep(self) -> bool:
        return bool(self._calls) or self._silent_since is not None

    def is_silent(self, now: float, *, owes_bulk: bool) -> bool:
        """Return whether the peer has been silent for too long, and ping it before that.  Called by each sweep."""
        if self._was_heard:
            self._was_heard, self._silent_since = False, None
        elif self._silent_since is None:
            self._silent_since = now if self._calls or owes_bulk else None
        elif now - self._silent_since >= SILENCE_MAX_S:
            return True
        elif now - self._silent_since >= PING_AFTER_S:
            self.send_queue.send(encode_frame(FrameKind.PING, 0, 0, b""))
        return False

    def fail_all(self) -> None:
        self._is_closed = True
        calls, self._calls = self._calls, {}
        for call in calls.values():
            call.reject(ReplyLost(f"the connection to node {self._node_id} broke before {call.method.name} was answered"))

    def _handle(self, frame: Frame) -> None:
        call = self._calls.pop(frame.call_id, None)
        if call is None:
            return  # cancelled or timed out before the reply arrived
        try:
            if frame.kind == REPLY:
                call.settle(call.method.decode_reply(frame.payload))
            else:
                call.reject(_error_of(call.method, frame))
        except (msgspec.DecodeError, RecursionError, ValueError) as error:
            call.reject(ReplyLost(f"the answer of node {self._node_id} to {call.method.name} cannot be read: {error}"))


def _error_of(method: Method[Any, Any], frame: Frame) -> Exception:
    if frame.method_id == UNTYPED_ERROR or method.decode_error is None:
        message = _DECODE_ERROR(frame.payload).message
        return (UnknownMethod if message.startswith(NO_METHOD) else CallFailed)(message)
    detail = method.decode_error(frame.payload)
    return CallFailed(detail) if method.error_exception is None else method.error_exception(detail)


__all__ = ["Peers", "RpcError"]
