"""The serving side of node RPC: one reader per connection, which answers simple calls without starting a task.

    reader ── try_fast ──▶ reply in the same turn, or as soon as the Pending that it returned is settled
           └─ else: one of the connection's workers ──▶ reply when the handler returns; CANCEL stops it, and ends the worker

Invariants:
- One-way messages of a connection are received in the order in which they were sent.
- A connection from another cluster, with another version, or for another node receives an error frame and is closed.
- Invalid input ends only its own connection.  Only members of the cluster may send one-way messages and uploads, and open tunnels.
- When a caller says that it has given up a route, the connections on it end with their calls.  A broken link hides that they were closed.
"""

import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any

import msgspec
import trio

from dsdb.env import NodeStream
from dsdb.env.pending import Pending
from dsdb.kv.ids import NodeId
from dsdb.rpc.errors import Declined, FrameError
from dsdb.rpc.frames import ANSWERS, ONEWAY, REPLY, REQUEST, FrameHandler, FrameKind, FrameReader, encode_frame, encode_header
from dsdb.rpc.lock_notes import CallTimeline
from dsdb.rpc.method import Handler, MethodKind, Registry
from dsdb.rpc.send_queue import TOKEN_BYTES, SendQueue
from dsdb.storage import formats
from dsdb.timeline import NO_MARKS, TIMELINE

log = logging.getLogger("dsdb.rpc")

SEND_QUEUE_BYTES_MAX = 64 * 1024 * 1024
"""Maximum bytes of unread replies.  Above it the connection is closed, because such a peer has stopped reading."""

IDLE_WORKERS_MAX = 16
"""Tasks of a connection that wait for calls.  Starting a task and a cancel scope for each call would cost more than most calls."""
CHUNKS_IN_FLIGHT_MAX = 8
"""Chunks of an upload that are read ahead of its consumer."""


GIVEN_UP = "was given up for lost, and its ranges went on without it"
"""Part of the message that refuses a node which must not come back.  Nodes recognise it by this text."""


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """First frame of a connection: the node that connects, and the node that it wants.

    cluster_id: empty until the node has joined a cluster; wanted: the node expected at this address, 0 for any.
    format: the newest format of the cluster that the node knows.  A PONG has the same of the other side.
    via: the relay, 0 for none.  route: the same number on a control connection and its bulk connections; ended: the last routes to this
    node that the caller has closed.
    """

    cluster_id: str
    node_id: NodeId
    wanted: NodeId = NodeId(0)
    format: int = formats.CLUSTER_OF_SILENT_NODES
    via: NodeId = NodeId(0)
    route: int = 0
    ended: tuple[int, ...] = ()


class ErrorReply(msgspec.Struct, frozen=True, array_like=True):
    """An ERROR frame without the method's own error type: a refusal or a bug, as a sentence."""

    message: str


_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE_HELLO = msgspec.msgpack.Decoder(Hello).decode
# Besides its own errors, the decoder raises RecursionError for deeply nested arrays, and subclasses of ValueError for invalid UTF-8.
_DECODE_ERRORS = (msgspec.DecodeError, RecursionError, ValueError)
_OF_MEMBERS = (MethodKind.ONEWAY, MethodKind.UPLOAD, MethodKind.TUNNEL)
_OWN_FORMAT = bytes([formats.CLUSTER])
NO_METHOD = "this node has no method"
"""How the refusal of an unknown method begins, in all versions."""
TOO_OLD = "runs an older version of dsdb"
"""Part of the reason why a node neither accepts nor calls one that does not know the format of the cluster."""
UNTYPED_ERROR = 1
"""Value of an ERROR frame's method field if the payload is an ErrorReply.  With 0 the payload has the method's error type."""


def too_old(node_id: NodeId, cluster_format: int) -> str:
    """Return the reason to refuse a node that does not know the format of the cluster."""
    return f"node {node_id} {TOO_OLD}, and the cluster has version {cluster_format}: start that node with the new version"


class RpcServer:
    """Serves the registry's methods on accepted connections."""

    def __init__(self, registry: Registry) -> None:
        self.registry = registry
        self.cluster_id = ""
        """This node's cluster, empty until known.  From then on a Hello must name it, or be empty, as from a joining node."""
        self.node_id = NodeId(0)
        """This node's id, 0 until known.  From then on a Hello that wants another node is refused."""
        self.is_given_up: Callable[[NodeId], bool] = lambda _: False
        """Returns whether a node must not come back, because an operator has declared it lost."""
        self.cluster_format: Callable[[], int] = lambda: 0
        """Returns the format that members must know."""
        self.on_misplaced: Callable[[str], None] = lambda _: None
        """Called with a sentence when a node of another cluster expects a member of its own at this address, with this node's id."""
        self.on_token: Callable[[NodeId], None] = lambda _: None
        """Called when a member has named its control connection by a token (`AnswerCarrier`)."""
        self.owner_of: Callable[[NodeId, bytes], FrameHandler | None] = lambda *_: None
        """Returns the function that takes the answers for this node's connection to a member, if that has the token."""
        self.tunnels = 0
        """Connections that this node relays for others."""
        self._connections: dict[_Connection, None] = {}
        self._last_refusal = ""

    async def serve(self, stream: NodeStream) -> None:
        """Serve one connection until it ends.  The caller has read its magic."""
        connection = _Connection(self, self.registry, stream)
        self._connections[connection] = None
        try:
            await connection.run()
        finally:
            del self._connections[connection]
            with trio.CancelScope(shield=True):
                await stream.aclose()

    def end_routes(self, hello: Hello) -> None:
        """End the connections that a node has closed on its side."""
        for connection in self._connections if hello.ended else ():
            if connection.sender == hello.node_id and connection.route in hello.ended:
                connection.scope.cancel()

    def answers_for(self, node_id: NodeId) -> tuple[bytes, SendQueue] | None:
        """Return the token and the queue of a member's newest connection that has a token."""
        named = (each for each in reversed(self._connections) if each.sender == node_id and each.token)
        return next(((each.token, each._send_queue) for each in named), None)

    def refusal_of(self, hello: Hello) -> str | None:
        """Return the reason to refuse a node, None to accept it."""
        own = self.cluster_id
        if hello.cluster_id and own and hello.cluster_id != own:
            if hello.wanted and hello.wanted == self.node_id:
                self.on_misplaced(f"this address is that of node {hello.wanted} of cluster {hello.cluster_id}")
            return f"node {hello.node_id} belongs to cluster {hello.cluster_id}, this node to {own}"
        if hello.cluster_id and self.is_given_up(hello.node_id):
            return f"node {hello.node_id} {GIVEN_UP}: to use its machine again, start it with --join and an empty directory"
        if hello.cluster_id and hello.format < self.cluster_format():
            return too_old(hello.node_id, self.cluster_format())
        if hello.wanted and self.node_id and hello.wanted != self.node_id:
            return f"node {self.node_id} is at this address, not node {hello.wanted}"
        return None

    def log_refusal(self, refusal: str) -> None:
        """Log a refusal, unless it repeats the last one, because a refused node keeps trying."""
        if refusal != self._last_refusal:
            self._last_refusal = refusal
            log.warning("a connection between nodes is refused: %s", refusal)

    @staticmethod
    async def refuse(stream: NodeStream, message: str) -> None:
        """Send the reason why a connection is refused.  The caller has read its magic, and closes it.  Raises BrokenResourceError."""
        await stream.send_all(encode_frame(FrameKind.ERROR, UNTYPED_ERROR, 0, _ENCODE(ErrorReply(message))))


class _RefusedHello(Exception):
    """The connecting node was refused and received the reason."""


class _Worker(msgspec.Struct, eq=False):
    """A task that serves calls, one after the other."""

    scope: trio.CancelScope = msgspec.field(default_factory=trio.CancelScope)
    call: Pending[tuple[Handler, Any, int]] = msgspec.field(default_factory=Pending)
    """The handler, request and id of its next call."""


class _Connection:
    _nursery: trio.Nursery

    def __init__(self, server: RpcServer, registry: Registry, stream: NodeStream) -> None:
        self._server = server
        self._handlers = registry.handlers
        self._stream = stream
        self._send_queue = SendQueue(stream, buffer_bytes_max=SEND_QUEUE_BYTES_MAX)
        self._calls: dict[int, _Worker] = {}
        self._idle: list[_Worker] = []
        self._upload: trio.MemorySendChannel[bytes] | None = None
        self._frames = FrameReader()
        self._frames.route(FrameKind, self._handle_control)
        self._frames.route((REQUEST, ONEWAY), self._handle)
        self._frames.on_oneway_part = self._pong
        self._chunks: deque[tuple[trio.MemorySendChannel[bytes], bytes | None]] = deque()
        """Received chunks of uploads, and None for an end.  Reading stops until their consumers have them."""
        self._tunnel: tuple[Handler, Any, int] | None = None
        """The handler, request and call id of a tunnel that was asked for."""
        self.scope = trio.CancelScope()
        self.sender = NodeId(0)
        self.route = 0
        self.token = b""
        self._is_member = False
        """Whether the peer's Hello named this cluster."""

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self._nursery, self.scope = nursery, nursery.cancel_scope
            nursery.start_soon(self._send_queue.run)
            try:
                await self._read()
            except _RefusedHello as error:
                self._server.log_refusal(str(error))
            except (FrameError, msgspec.DecodeError) as error:
                log.warning("closing a connection between nodes: %s", error)
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass  # the peer that waits for the replies is gone
            nursery.cancel_scope.cancel()

    async def _read(self) -> None:
        while True:
            await self._stream.receive_each(self._frames.take)
            if self._tunnel is not None:
                await self._serve_tunnel(*self._tunnel)
                return
            if self._frames.keeps_reading:
                return
            while self._chunks:
                upload, chunk = self._chunks.popleft()
                with suppress(trio.BrokenResourceError):  # the consumer failed, and its error is on the way to the caller
                    await (upload.aclose() if chunk is None else upload.send(chunk))
            self._frames.keeps_reading = True

    def _handle(self, kind: int, method_id: int, call_id: int, payload: bytes) -> None:
        """Handle a request or a message, and answer it if that needs no wait."""
        if self._send_queue.is_backed_up:
            self._require_room()
        if (handler := self._handlers.get(method_id)) is None:
            self._refuse(call_id, f"{NO_METHOD} {method_id}: is it of an older version?")
            return
        try:
            request = handler.method.decode_request(payload)
        except _DECODE_ERRORS as error:
            raise FrameError(f"not a request of {handler.method.name}: {error}") from None
        if handler.try_fast is None or call_id in self._calls:
            self._start(kind, handler, request, call_id)
            return
        try:
            reply = handler.try_fast(request)
        except Exception as error:  # the root of a task: every error is returned to the caller, and logged if it is a bug
            self._answer_error(handler, error, call_id)
            return
        if reply is None:
            self._start(kind, handler, request, call_id)
        elif isinstance(reply, Pending):
            # It has a time limit of its own, and a CANCEL could not undo it.
            reply.when_settled(partial(self._answer_settled, handler, call_id))
        elif kind == REQUEST:
            self._send_queue.send(encode_frame(REPLY, 0, call_id, handler.method.encode(reply)))

    def _require_room(self) -> None:
        if self._send_queue.is_backed_up and self._send_queue.is_full:
            raise FrameError("the peer does not read its replies")

    def _start(self, kind: int, handler: Handler, request: Any, call_id: int) -> None:
        """Give a message to its receiver, or a request to the task that serves it."""
        if not self._is_member and handler.method.kind in _OF_MEMBERS:
            raise FrameError(f"{handler.method.name} from a node that is not a member of this cluster")
        if handler.oneway is not None and kind == ONEWAY:
            handler.oneway(self.sender, request)
        elif handler.handle is not None:
            if call_id in self._calls:
                raise FrameError(f"call {call_id} is used again while it runs")
            if not self._idle:
                self._idle.append(_Worker())
                self._nursery.start_soon(self._work, self._idle[-1])
            worker = self._calls[call_id] = self._idle.pop()
            worker.call.settle((handler, request, call_id))
        elif handler.method.kind is MethodKind.DOWNLOAD:
            self._nursery.start_soon(self._serve_download, handler, request, call_id)
        elif handler.method.kind is MethodKind.UPLOAD:
            self._upload, chunks = trio.open_memory_channel[bytes](CHUNKS_IN_FLIGHT_MAX)
            self._nursery.start_soon(self._serve_upload, handler, request, chunks, call_id)
        elif handler.method.kind is MethodKind.TUNNEL:
            self._tunnel, self._frames.keeps_reading = (handler, request, call_id), False
        else:
            raise FrameError(f"method {handler.method.name} does not take a frame of kind {kind}")

    def _handle_control(self, kind: int, _: int, call_id: int, payload: bytes) -> None:
        self._require_room()
        if kind == FrameKind.HELLO:
            self._handle_hello(payload)
        elif kind == FrameKind.PING:
            self._pong(call_id)
            if payload and self._is_member and not self.token:
                self.token = payload[:TOKEN_BYTES]
                self._server.on_token(self.sender)
        elif kind == FrameKind.CARRY:
            take_answer = self._server.owner_of(self.sender, payload)
            self._frames.route(ANSWERS, take_answer or self._handle_control)
            if take_answer is not None:
                self._send_queue.send_pinned(encode_frame(FrameKind.CARRY, 0, 0, payload))
        elif kind == FrameKind.CANCEL:
            if worker := self._calls.get(call_id):
                worker.scope.cancel()
        elif kind not in (FrameKind.CHUNK, FrameKind.END):
            raise FrameError(f"a frame of kind {kind} is an answer, but nothing was asked")
        elif self._upload is not None:
            self._chunks.append((self._upload, payload if kind == FrameKind.CHUNK else None))
            self._frames.keeps_reading = False
            if kind == FrameKind.END:
                self._upload = None

    def _pong(self, call_id: int = 0) -> None:
        """Answer a ping, or a part of a long message: on a slow link the sender's ping waits behind it, and silence would end the link."""
        self._send_queue.send_pinned(encode_frame(FrameKind.PONG, 0, call_id, _OWN_FORMAT))

    def _handle_hello(self, payload: bytes) -> None:
        try:
            hello = _DECODE_HELLO(payload)
        except _DECODE_ERRORS as error:
            raise FrameError(f"not a Hello: {error}") from None
        if (refusal := self._server.refusal_of(hello)) is not None:
            self._refuse(0, refusal)
            raise _RefusedHello(refusal)
        self._is_member = bool(hello.cluster_id)
        if self._is_member:
            self._server.end_routes(hello)
        self.sender, self.route = hello.node_id, hello.route

    def _answer_settled(self, handler: Handler, call_id: int, pending: Pending[Any]) -> None:
        try:
            self._reply(handler, pending.result(), call_id)
        except Exception as error:  # a task's root, as above
            self._answer_error(handler, error, call_id)

    async def _work(self, worker: _Worker) -> None:
        TIMELINE.set(timeline := CallTimeline(trio.lowlevel.current_clock().current_time, 0.0, NO_MARKS, send=self._send_queue.send_pinned))
        task, context = trio.lowlevel.current_task(), copy_context()
        with worker.scope:
            while True:
                await self._serve_call(timeline, *await worker.call.wait())
                if worker.scope.cancel_called or len(self._idle) >= IDLE_WORKERS_MAX:
                    return
                # The next call must not see the context variables that this one has set.
                worker.call, task.context = Pending(), context.copy()
                self._idle.append(worker)

    async def _serve_call(self, timeline: CallTimeline, handler: Handler, request: Any, call_id: int) -> None:
        assert handler.handle is not None
        timeline.call_id = call_id
        try:
            try:
                reply = await handler.handle(request)
            finally:
                if timeline.untold_s:
                    timeline.tell_brief_waits()
        except Exception as error:  # a task's root, as above
            self._answer_error(handler, error, call_id)
        else:
            self._reply(handler, reply, call_id)
        finally:
            del self._calls[call_id]

    async def _serve_download(self, handler: Handler, request: Any, call_id: int) -> None:
        assert handler.download is not None
        chunks = handler.download(request)
        try:
            async for chunk in chunks:
                await self._stream.send_all(encode_header(FrameKind.CHUNK, 0, call_id, len(chunk)))
                await self._stream.send_all(chunk)
            await self._stream.send_all(encode_frame(FrameKind.END, 0, call_id, b""))
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass  # the caller disconnected; the reader ends the connection
        except Exception as error:  # a task's root, as above
            self._answer_error(handler, error, call_id)
        finally:
            with trio.CancelScope(shield=True):
                await chunks.aclose()  # type: ignore[attr-defined]  # an async generator, always

    async def _serve_upload(self, handler: Handler, request: Any, chunks: trio.MemoryReceiveChannel[bytes], call_id: int) -> None:
        assert handler.upload is not None
        try:
            # The caller reads an error only after it has sent all chunks, so the rest must be discarded.
            with chunks:
                reply = await handler.upload(request, chunks)
        except Exception as error:  # a task's root, as above
            self._answer_error(handler, error, call_id)
        else:
            self._reply(handler, reply, call_id)

    async def _serve_tunnel(self, handler: Handler, request: Any, call_id: int) -> None:
        """Copy bytes both ways until either side ends."""
        assert handler.tunnel is not None
        try:
            far_end = await handler.tunnel(request)
        except Declined as error:
            await self._server.refuse(self._stream, str(error))
            return
        self._server.tunnels += 1
        try:
            await self._stream.send_all(encode_frame(REPLY, 0, call_id, b""))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_copy, self._stream, far_end, nursery.cancel_scope)
                nursery.start_soon(_copy, far_end, self._stream, nursery.cancel_scope)
        finally:
            self._server.tunnels -= 1
            with trio.CancelScope(shield=True):
                await far_end.aclose()

    def _reply(self, handler: Handler, reply: Any, call_id: int) -> None:
        self._send_queue.send(encode_frame(REPLY, 0, call_id, handler.method.encode(reply)))

    def _answer_error(self, handler: Handler, error: Exception, call_id: int) -> None:
        detail = getattr(error, "detail", None)
        if handler.method.decode_error is not None and isinstance(detail, msgspec.Struct):
            self._send_queue.send(encode_frame(FrameKind.ERROR, 0, call_id, handler.method.encode(detail)))
            return
        if isinstance(error, Declined):
            log.info("declined a request: %s", error)
        else:
            log.error("method %s failed", handler.method.name, exc_info=error)
        self._refuse(call_id, f"{handler.method.name} failed: {error}")

    def _refuse(self, call_id: int, message: str) -> None:
        self._send_queue.send(encode_frame(FrameKind.ERROR, UNTYPED_ERROR, call_id, _ENCODE(ErrorReply(message))))


async def _copy(source: NodeStream, sink: NodeStream, tunnel: trio.CancelScope) -> None:
    """Copy one direction of a tunnel, as fast as the sink takes the bytes.  Then end the tunnel."""
    try:
        while data := await source.receive_some():
            await sink.send_all(data)
            await trio.lowlevel.checkpoint()  # neither call waits while bytes keep coming
    except trio.BrokenResourceError, trio.ClosedResourceError:
        pass  # the other side learns it when its connection is closed
    tunnel.cancel()
