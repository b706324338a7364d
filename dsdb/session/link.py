"""A session's connection: a TCP stream is read and written without a turn of trio's scheduler, and any other by trio's methods.

Invariants:
- `receive` lets other tasks run.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

import pyarrow as pa
import trio

from dsdb.env.network import NodeStream, TcpStream
from dsdb.session.limits import SessionLimits

_LINGER_STEPS = 10


class Link:
    """Sends and receives the bytes of one connection."""

    def __init__(self, stream: trio.abc.Stream, *, read_bytes: int) -> None:
        self.stream = stream
        self._read_bytes = read_bytes
        self.receive: Callable[[], Awaitable[bytes]] = self._receive
        """Returns the bytes that have arrived, b"" at the end.  Raises BrokenResourceError, ClosedResourceError, OSError."""
        self.send_nowait: Callable[[bytes], int] = lambda _: 0
        """Sends what the stream takes without waiting, and returns the number of bytes.  Raises BrokenResourceError."""
        self.is_silent: Callable[[], bool] = stream.is_silent if isinstance(stream, NodeStream) else lambda: False
        """Returns True if `receive` is known to wait."""
        self.watch = stream.watch if isinstance(stream, NodeStream) else None
        if isinstance(stream, TcpStream):
            self.receive, self.send_nowait = partial(stream.receive, read_bytes), stream.send_nowait

    async def _receive(self) -> bytes:
        return bytes(await self.stream.receive_some(self._read_bytes))

    async def send_parts(self, parts: Sequence[bytes | pa.Buffer]) -> None:
        """Send several buffers in order, without copying them together if the stream supports that.  Raises BrokenResourceError."""
        if isinstance(self.stream, TcpStream):
            await self.stream.send_parts([memoryview(part) for part in parts])
        else:
            await self.stream.send_all(b"".join(parts))


async def send_last(stream: trio.abc.Stream, data: bytes, limits: SessionLimits) -> None:
    """Send the last message, and wait briefly for the client to disconnect.  Closing with unread input could discard the message."""

    async def send() -> None:
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            await stream.send_all(data)
            if isinstance(stream, trio.abc.HalfCloseableStream):
                await stream.send_eof()
            while await stream.receive_some(limits.read_bytes):
                pass
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        # A pause of the node uses up only one step.  With one deadline, it could cancel the send before that has begun.
        for _ in range(_LINGER_STEPS):
            await trio.sleep(limits.linger_seconds / _LINGER_STEPS)
        nursery.cancel_scope.cancel()


async def read_some(stream: trio.abc.Stream, limits: SessionLimits) -> bytes:
    """Return bytes of a handshake.  Raises BrokenResourceError, also if the client has left, and ClosedResourceError."""
    if not (data := await stream.receive_some(limits.read_bytes)):
        raise trio.BrokenResourceError("the client has left")
    return bytes(data)
