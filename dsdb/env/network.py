"""The network: addresses, listeners and connections, as Protocols and over TCP.

Streams are trio's, with two additions, because a task switch costs more than a small message.  `send_nowait` writes as much as the kernel
takes at once, without a writer task.  `receive_each` hands the bytes to a function, which the poller calls without waking the reader task.
"""

import abc
import errno
import os
import socket
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

import trio

from dsdb.env.poller import RECEIVE_BYTES, RECEIVE_BYTES_MORE, Watch, current_poller, stream_error
from dsdb.tls.host import split_host_port
from dsdb.tls.identity import Identity

PARTS_MAX = 1_000
"""Maximum number of buffers per system call.  Linux allows 1,024."""
BACKLOG = 4096
"""Connections that wait in the kernel to be accepted."""
PROBE_AFTER_S, PROBE_EVERY_S, PROBES = 10, 5, 3
"""TCP keep-alive: seconds of silence before the first probe, seconds between probes, and unanswered probes after which the connection
breaks."""


class Address(NamedTuple):
    """The host and port of a node."""

    host: str
    port: int

    def __str__(self) -> str:
        """Return host:port, with an IPv6 host in brackets."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str, *, default_port: int) -> Address:
    """Parse an address as `split_host_port` does.  Without a host it is one on this machine.  Raises ValueError with a sentence."""
    host, port = split_host_port(text)
    return Address(host or "127.0.0.1", default_port if port is None else port)


class NodeStream(trio.abc.Stream):
    """A byte stream to a peer: trio's Stream, plus a send that does not wait, and a receive that calls a function."""

    @property
    def identity(self) -> Identity | None:
        """Return the holder of the peer's certificate, None without TLS."""
        return None

    @property
    def binding(self) -> bytes | None:
        """Return the hash of the node's own certificate, to which a log-in can be bound; None if it cannot."""
        return None

    @property
    def watch(self) -> Watch | None:
        """Return the poller's watch of the socket, which tells without a read that the peer has left; None without a poller."""
        return None

    def is_silent(self) -> bool:
        """Say whether a receive is known to wait."""
        return False

    @abc.abstractmethod
    def send_nowait(self, data: bytes | bytearray | memoryview) -> int:
        """Send as much as possible without waiting.  Return the number of bytes sent, maybe 0.  Raises trio.BrokenResourceError."""

    async def receive_each(self, take: Callable[[bytes], bool]) -> None:
        """Pass all received bytes to a function until it returns False, as it must for b"", the end of the stream.

        The function may run outside any task.  Raises its errors, and those of `receive_some`.
        """
        while take(bytes(await self.receive_some())):
            pass


class NodeListener(Protocol):
    """Accepts streams."""

    @property
    def address(self) -> Address:
        """Return the address, with the port in use."""

    async def accept(self) -> NodeStream:
        """Wait for the next stream.  Raises OSError, trio.ClosedResourceError."""

    async def aclose(self) -> None:
        """Stop listening."""


class Network(Protocol):
    """Streams between nodes."""

    async def listen(self, address: Address) -> NodeListener:
        """Listen at an address; port 0 means any free port.  Raises OSError."""

    async def connect(self, address: Address) -> NodeStream:
        """Connect to an address.  Raises OSError."""


class TcpStream(NodeStream, trio.abc.HalfCloseableStream):
    """A TCP connection without Nagle's algorithm, which would delay a small round trip by 45 ms.

    Keep-alive probes detect a dead peer.  Otherwise the session of a client that lost power would keep its locks forever.
    """

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        if sock.family in (socket.AF_INET, socket.AF_INET6):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            if hasattr(socket, "TCP_KEEPIDLE"):
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, PROBE_AFTER_S)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, PROBE_EVERY_S)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, PROBES)
        self._sock = sock
        self._is_drained = True  # the last receive emptied the kernel's buffer, so wait before the next one
        poller = current_poller()
        self._watch = None if poller is None else Watch(poller, sock)
        self.receive: Callable[[int], Awaitable[bytes]] = self._receive_by_trio if self._watch is None else self._watch.receive
        """Acts as `receive_some`, but lets other tasks run even if bytes are waiting."""

    @property
    def sock(self) -> socket.socket:
        """Return the socket, for its addresses."""
        return self._sock

    @property
    def peer(self) -> str:
        """Return the peer's address, for log lines."""
        try:
            name = self._sock.getpeername()
        except OSError:
            return "a closed connection"
        return str(Address(name[0], name[1])) if isinstance(name, tuple) else "local socket"

    @property
    def ends(self) -> tuple[tuple[str, int], ...]:
        """Return the IP address and the port of the peer, and those of this side; nothing for a local or closed socket."""
        try:
            names = (self._sock.getpeername(), self._sock.getsockname())
        except OSError:
            return ()
        return tuple([(name[0], name[1]) for name in names if isinstance(name, tuple)])

    @property
    def watch(self) -> Watch | None:
        """Return the poller's watch of the socket."""
        return self._watch

    def is_silent(self) -> bool:
        """Say whether the poller knows that nothing has arrived since the last read."""
        return self._watch is not None and self._watch.is_silent()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive at least one byte, or b"" at the end of the stream."""
        bytes_max = max_bytes or (RECEIVE_BYTES if self._is_drained else RECEIVE_BYTES_MORE)
        if self._is_drained or (data := self.receive_nowait(bytes_max)) is None:
            data = await self.receive(bytes_max)
        self._is_drained = len(data) < bytes_max
        return data

    async def receive_each(self, take: Callable[[bytes], bool]) -> None:
        """Pass all received bytes to a function until it returns False."""
        await (super().receive_each(take) if self._watch is None else self._watch.receive(RECEIVE_BYTES, take))

    async def _receive_by_trio(self, bytes_max: int) -> bytes:
        while (file := self._sock.fileno()) != -1:
            await trio.lowlevel.wait_readable(file)
            if (data := self.receive_nowait(bytes_max)) is not None:
                return data
        raise trio.ClosedResourceError("this connection was already closed")

    def receive_nowait(self, bytes_max: int) -> bytes | None:
        """Return the bytes that have arrived, b"" at the end of the stream, or None."""
        try:
            return self._sock.recv(bytes_max)
        except BlockingIOError:
            return None
        except OSError as error:
            raise stream_error(error) from error

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send all bytes."""
        with memoryview(data) as view:
            sent = self.send_nowait(view)
            while sent < len(view):
                await self.wait_send_all_might_not_block()
                sent += self.send_nowait(view[sent:])

    async def send_parts(self, parts: Sequence[bytes | memoryview]) -> None:
        """Send several buffers in order, without copying them together."""
        rest = [memoryview(part).cast("B") for part in parts if len(part)]
        while rest:
            try:
                sent = self._sock.sendmsg(rest[:PARTS_MAX])
            except BlockingIOError, InterruptedError:
                await self.wait_send_all_might_not_block()
                continue
            except OSError as error:
                raise stream_error(error) from error
            whole = 0
            while whole < len(rest) and sent >= len(rest[whole]):
                sent -= len(rest[whole])
                whole += 1
            del rest[:whole]
            if sent:
                rest[0] = rest[0][sent:]

    def send_nowait(self, data: bytes | bytearray | memoryview) -> int:
        """Send as much as the kernel takes now.  Return the number of bytes."""
        try:
            return self._sock.send(data)
        except BlockingIOError, InterruptedError:
            return 0
        except OSError as error:
            raise stream_error(error) from error

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until the kernel takes more bytes."""
        if self._sock.fileno() == -1:
            raise trio.ClosedResourceError("this connection was already closed")
        if self._watch is None:
            await trio.lowlevel.wait_writable(self._sock)
        else:
            await self._watch.wait_writable()

    async def send_eof(self) -> None:
        """Close the sending direction.  Bytes from the peer still arrive."""
        try:
            self._sock.shutdown(socket.SHUT_WR)
        except OSError as error:
            raise stream_error(error) from error
        await trio.lowlevel.checkpoint()

    async def aclose(self) -> None:
        """Close the connection.  Tasks that wait on it get ClosedResourceError."""
        self.close()
        await trio.lowlevel.checkpoint()

    def close(self) -> None:
        """Close the connection without a checkpoint."""
        if self._watch is not None:
            self._watch.close()
            self._watch = None
        elif self._sock.fileno() != -1:
            trio.lowlevel.notify_closing(self._sock)
        self._sock.close()


class TcpListener:
    """A listening TCP socket."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock

    @property
    def address(self) -> Address:
        """Return the address in use."""
        host, port = self._sock.getsockname()[:2]
        return Address(host, port)

    async def accept(self) -> TcpStream:
        """Wait for the next connection.  Raises OSError if too many files are open."""
        while True:
            try:
                sock = self._sock.accept()[0]
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                await trio.lowlevel.wait_readable(self._sock)
                continue
            return TcpStream(sock)

    async def aclose(self) -> None:
        """Stop listening."""
        if self._sock.fileno() != -1:
            trio.lowlevel.notify_closing(self._sock)
            self._sock.close()
        await trio.lowlevel.checkpoint()


class TcpNetwork:
    """TCP between machines, or over the loopback."""

    async def listen(self, address: Address) -> TcpListener:
        """Listen at an address."""
        found = await trio.socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
        family, _, _, _, name = found[0]
        sock = socket.socket(family, socket.SOCK_STREAM)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind(name)
            sock.listen(BACKLOG)
            sock.setblocking(False)
        except OSError:
            sock.close()
            raise
        return TcpListener(sock)

    async def connect(self, address: Address) -> TcpStream:
        """Connect to an address.  Try each IP address of the host in turn."""
        error: OSError = ConnectionRefusedError(f"no address for {address}")
        for family, _, _, _, name in await trio.socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM):
            sock = socket.socket(family, socket.SOCK_STREAM)
            sock.setblocking(False)
            try:
                await _connect(sock, name)
            except BaseException as caught:
                sock.close()
                if not isinstance(caught, OSError):
                    raise
                error = caught
            else:
                return TcpStream(sock)
        raise error


async def _connect(sock: socket.socket, name: tuple[str, int] | tuple[str, int, int, int] | tuple[int, bytes]) -> None:
    code = sock.connect_ex(name)
    if code in (errno.EINPROGRESS, errno.EWOULDBLOCK):
        await trio.lowlevel.wait_writable(sock)
        code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if code:
        raise OSError(code, os.strerror(code))
