"""The methods of node RPC, each with its number, types and handler.

Invariants:
- A method has the same number and types on all nodes of a version.  Numbers are never reused.
- `try_fast` runs in the connection's reader, so it must not wait and must take less than a millisecond.
"""

import enum
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, TypeVar

import msgspec

from dsdb.env import NodeStream
from dsdb.env.pending import Pending
from dsdb.kv.ids import NodeId

RequestT = TypeVar("RequestT")
ReplyT = TypeVar("ReplyT")


class MethodKind(enum.Enum):
    """The message pattern and connection of a method."""

    CALL = 1
    """One request, one reply, on the control connection."""
    ONEWAY = 2
    """One message, no reply, in order, on the control connection."""
    DOWNLOAD = 3
    """One request, then chunks of bytes in reply, on a bulk connection."""
    UPLOAD = 4
    """One request and chunks of bytes, then one reply, on a bulk connection."""
    TUNNEL = 5
    """One request and an empty reply, on a new connection.  From then on its bytes are copied to and from another connection."""


class Method[RequestT, ReplyT]:
    """A method's number, name and types.

    error_type: the type of the details that its handler may return by raising `error_exception(detail)`, or None.
    """

    def __init__(
        self,
        number: int,
        name: str,
        kind: MethodKind,
        request_type: Any,
        reply_type: Any,
        *,
        error_type: Any = None,
        error_exception: Callable[[Any], Exception] | None = None,
    ) -> None:
        self.number = number
        self.name = name
        self.kind = kind
        self.encode = msgspec.msgpack.Encoder().encode
        self.decode_request: Callable[[bytes], RequestT] = msgspec.msgpack.Decoder(request_type).decode
        self.decode_reply: Callable[[bytes], ReplyT] = msgspec.msgpack.Decoder(reply_type).decode
        self.decode_error: Callable[[bytes], Any] | None = None if error_type is None else msgspec.msgpack.Decoder(error_type).decode
        self.error_exception = error_exception


class Handler:
    """The functions that serve a method.  The method's kind decides which fields are set."""

    __slots__ = ("download", "handle", "method", "oneway", "try_fast", "tunnel", "upload")

    def __init__(self, method: Method[Any, Any]) -> None:
        self.method = method
        self.try_fast: Callable[[Any], Any] | None = None
        self.handle: Callable[[Any], Awaitable[Any]] | None = None
        self.oneway: Callable[[NodeId, Any], None] | None = None
        self.download: Callable[[Any], AsyncIterator[Any]] | None = None
        self.upload: Callable[[Any, AsyncIterator[bytes]], Awaitable[Any]] | None = None
        self.tunnel: Callable[[Any], Awaitable[NodeStream]] | None = None


class Registry:
    """The methods that this node serves."""

    def __init__(self) -> None:
        self.handlers: dict[int, Handler] = {}

    def serve_calls[RequestT, ReplyT](
        self,
        method: Method[RequestT, ReplyT],
        handle: Callable[[RequestT], Awaitable[ReplyT]],
        try_fast: Callable[[RequestT], ReplyT | Pending[ReplyT] | None] | None = None,
    ) -> None:
        """Serve a CALL.  If `try_fast` is missing or returns None, `handle` runs in a task.

        `try_fast` may also return a Pending, which must be settled within a time limit.
        """
        handler = self._add(method, MethodKind.CALL)
        handler.handle, handler.try_fast = handle, try_fast

    def serve_oneway[RequestT](self, method: Method[RequestT, None], receive: Callable[[NodeId, RequestT], None]) -> None:
        """Serve a ONEWAY with `receive(sender, message)`, in the order of sending."""
        self._add(method, MethodKind.ONEWAY).oneway = receive

    def serve_downloads[RequestT](self, method: Method[RequestT, None], produce: Callable[[RequestT], AsyncIterator[Any]]) -> None:
        """Serve a DOWNLOAD.  `produce` yields chunks (bytes-like), and is closed when the caller disconnects."""
        self._add(method, MethodKind.DOWNLOAD).download = produce

    def serve_uploads[RequestT, ReplyT](
        self, method: Method[RequestT, ReplyT], consume: Callable[[RequestT, AsyncIterator[bytes]], Awaitable[ReplyT]]
    ) -> None:
        """Serve an UPLOAD.  `consume(request, chunks)` returns the reply."""
        self._add(method, MethodKind.UPLOAD).upload = consume

    def serve_tunnels[RequestT](self, method: Method[RequestT, None], open_far_end: Callable[[RequestT], Awaitable[NodeStream]]) -> None:
        """Serve a TUNNEL.  `open_far_end` returns the other connection."""
        self._add(method, MethodKind.TUNNEL).tunnel = open_far_end

    def _add(self, method: Method[Any, Any], kind: MethodKind) -> Handler:
        if method.kind is not kind or method.number in self.handlers:
            raise ValueError(f"method {method.name} ({method.number}) is of kind {method.kind} or served already")
        handler = self.handlers[method.number] = Handler(method)
        return handler
