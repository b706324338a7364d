"""TLS connections between nodes, and the Network that opens them.

    data ─▶ channel ─▶ encrypted bytes ─▶ sent as far as the kernel takes them     send_nowait, as without TLS
                          └─────────────▶ the rest later                           send_all

Invariants:
- `send_nowait` counts bytes as sent when their whole TLS record is sent.  The caller then passes the uncounted bytes again, and
  `send_nowait` skips those that are encrypted already.  So the caller must pass the same bytes again; a send that was cancelled halfway
  breaks the stream.
- A stream from `connect` leads to a node whose certificate is signed by the cluster's authority and names the requested host.

Not here: the permissions of each role (`dsdb.node.connections`), and the time limit of a handshake, which the caller sets.
"""

import ssl
from collections.abc import Callable

import trio

from dsdb.env.network import Address, Network, NodeStream, TcpListener, TcpNetwork, TcpStream
from dsdb.env.poller import RECEIVE_BYTES_MORE, Watch
from dsdb.large_imports import deferrable_imports
from dsdb.tls.channel import TlsChannel
from dsdb.tls.errors import HandshakeError
from dsdb.tls.identity import Identity
from dsdb.tls.openssl_errors import CLOSED

with deferrable_imports():
    from dsdb.tls.credentials import NodeCredentials

ENCRYPT_BYTES = 256 * 1024
"""Maximum bytes encrypted before the next send to the kernel.  That takes 0.2 ms of the event loop."""
TCP_CONNECT_S = 1.0
"""Time limit for the TCP connection alone.  The caller limits the handshake."""
LINGER_S = 1.0
"""Time for the peer to read why it is refused."""


class UntrustedError(trio.BrokenResourceError):
    """The two ends of a connection do not trust each other, or one of them does not use TLS.  The message is a sentence."""


class TlsStream(NodeStream, trio.abc.HalfCloseableStream):
    """An encrypted connection after its handshake.  Its transport is encrypted too if it is a tunnel through another node."""

    def __init__(self, transport: "TcpStream | TlsStream", channel: TlsChannel, binding: bytes | None = None) -> None:
        self._transport = transport
        self._binding = binding
        self._channel = channel
        self.describe = channel.describe
        self._identity = channel.identity()
        self._waiting = b""  # encrypted bytes that the kernel has not taken yet
        self._uncounted = 0  # bytes of the caller that are in `_waiting` and not counted as sent
        self._is_broken = False  # a send was cancelled halfway, or the connection is closing
        self._may_have_more = not channel.is_drained

    @property
    def identity(self) -> Identity:
        """Return the holder of the peer's certificate."""
        return self._identity

    @property
    def binding(self) -> bytes | None:
        """Return the hash of the node's own certificate, to which a log-in can be bound; None if it cannot."""
        return self._binding

    @property
    def peer(self) -> str:
        """Return the peer's address, for log lines."""
        return self._transport.peer

    @property
    def ends(self) -> tuple[tuple[str, int], ...]:
        """Return the addresses of both sides, as its transport does."""
        return self._transport.ends

    @property
    def watch(self) -> Watch | None:
        """Return the poller's watch of the transport."""
        return self._transport.watch

    def is_silent(self) -> bool:
        """Say whether a receive is known to wait."""
        return not self._may_have_more and self._transport.is_silent()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive at least one byte, or b"" at the end of the stream."""
        while (data := self._decrypt(max_bytes or RECEIVE_BYTES_MORE)) is None:
            self._channel.feed(await self._transport.receive_some())
            self._may_have_more = True
        return data

    async def receive_each(self, take: Callable[[bytes], bool]) -> None:
        """Pass all received bytes to a function until it returns False."""

        def take_decrypted() -> bool:
            while (data := self._decrypt(RECEIVE_BYTES_MORE)) is not None:
                if not take(data):
                    return False
            return True

        def take_encrypted(data: bytes) -> bool:
            self._channel.feed(data)
            self._may_have_more = True
            return take_decrypted()

        if take_decrypted():
            await self._transport.receive_each(take_encrypted)

    def _decrypt(self, bytes_max: int) -> bytes | None:
        """Return bytes that the channel has already received; None if it needs more."""
        if not self._may_have_more:
            return None
        try:
            data = self._channel.read(bytes_max)
        except HandshakeError as error:
            raise UntrustedError(str(error)) from None
        self._may_have_more = not self._channel.is_drained
        return data

    def send_nowait(self, data: bytes | bytearray | memoryview) -> int:
        """Encrypt the bytes, and send as much as the kernel takes now.  Return the number of bytes sent."""
        if self._is_broken:
            raise trio.BrokenResourceError("an earlier send on this connection was cancelled halfway")
        if self._waiting and not self._flush():
            return 0
        done, self._uncounted = self._uncounted, 0
        with memoryview(data) as view:
            while done < len(view):
                piece = view[done : done + ENCRYPT_BYTES]
                try:
                    self._channel.write(piece)
                except HandshakeError as error:
                    raise UntrustedError(str(error)) from None
                self._waiting = self._channel.outgoing()
                if not self._flush():
                    self._uncounted = len(piece)
                    return done
                done += len(piece)
        return done

    def _flush(self) -> bool:
        """Send the encrypted bytes.  Return whether all of them were sent."""
        sent = self._transport.send_nowait(self._waiting)
        self._waiting = self._waiting[sent:]
        return not self._waiting

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send all bytes."""
        with memoryview(data) as view:
            sent = self.send_nowait(view)
            try:
                while sent < len(view):
                    await self._transport.wait_send_all_might_not_block()
                    sent += self.send_nowait(view[sent:])
            except BaseException:
                self._is_broken = True
                raise

    async def wait_send_all_might_not_block(self) -> None:
        """Wait until the kernel takes more bytes."""
        await self._transport.wait_send_all_might_not_block()

    async def send_eof(self) -> None:
        """Close the sending direction.  Bytes from the peer still arrive."""
        self._send_close()
        await self._transport.send_eof()

    async def aclose(self) -> None:
        """Close the connection, after a TLS close message if that can be sent at once."""
        try:
            self._send_close()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass  # the peer has disconnected already
        await self._transport.aclose()

    def _send_close(self) -> None:
        # While encrypted bytes wait, a close message cannot follow them at once.  Then only the end of the TCP connection tells the peer.
        if not self._waiting:
            self._is_broken = True
            self._channel.close()
            self._transport.send_nowait(self._channel.outgoing())


class TlsNetwork:
    """TCP with TLS.  Accepted connections are still plain; if their first bytes are TLS, `accept_tls` continues."""

    def __init__(self, credentials: NodeCredentials) -> None:
        self.credentials = credentials
        self.tcp = TcpNetwork()

    async def listen(self, address: Address) -> TcpListener:
        """Listen at an address."""
        return await self.tcp.listen(address)

    async def connect(self, address: Address) -> TlsStream:
        """Connect to the node at an address.  Raises OSError, TooSlowError, UntrustedError, BrokenResourceError."""
        with trio.fail_after(TCP_CONNECT_S):
            transport = await self.tcp.connect(address)
        return await self.secure(transport, address)

    async def secure(self, transport: NodeStream, address: Address) -> TlsStream:
        """Do the handshake on a connection that leads to the node at an address, or else close it.  Raises as `connect`."""
        assert isinstance(transport, TcpStream | TlsStream), transport
        try:
            channel = TlsChannel(self.credentials.client(), is_server=False, host=address.host)
            await _shake_hands(transport, channel)
            if not channel.identity().is_node:
                raise UntrustedError("the other side's certificate does not belong to a node")
        except BaseException:
            with trio.CancelScope(shield=True):
                await transport.aclose()
            raise
        return TlsStream(transport, channel)


async def accept_tls(transport: TcpStream, context: ssl.SSLContext, first_bytes: bytes, binding: bytes | None = None) -> TlsStream:
    """Do the handshake of an accepted connection whose first bytes were read.  The caller closes the transport.

    binding: hash of the context's certificate.  Raises UntrustedError, BrokenResourceError.
    """
    channel = TlsChannel(context, is_server=True)
    channel.feed(first_bytes)
    try:
        await _shake_hands(transport, channel)
    except UntrustedError:
        await linger(transport)
        raise
    return TlsStream(transport, channel, binding)


async def linger(stream: NodeStream) -> None:
    """Close the sending direction and wait briefly for the peer to disconnect.  Closing with unread input could discard the last message to
    it."""
    with trio.move_on_after(LINGER_S):
        try:
            if isinstance(stream, trio.abc.HalfCloseableStream):
                await stream.send_eof()
            while await stream.receive_some():
                pass
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass


async def _shake_hands(transport: NodeStream, channel: TlsChannel) -> None:
    while True:
        try:
            is_done = channel.shake_hands()
        except HandshakeError as error:
            try:
                transport.send_nowait(channel.outgoing())  # the alert that tells the peer why
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass  # the peer has disconnected
            raise UntrustedError(str(error)) from None
        if data := channel.outgoing():
            await transport.send_all(data)
        if is_done:
            return
        if not (received := await transport.receive_some()):
            # A peer that distrusts sends an alert first.  This one has stopped, or is a proxy whose node does not run yet.
            raise trio.BrokenResourceError(CLOSED)
        channel.feed(bytes(received))


__all__ = ["Network", "TlsNetwork", "TlsStream", "UntrustedError", "accept_tls", "linger"]
