"""The HTTP server: Hypercorn in a thread with an event loop of its own, so that it answers while the node's loop hangs.

    accept ─▶ TLS, if the node has certificates ─┬─▶ Hypercorn's HTTP ─▶ `application`
                                                 └─▶ a driver or a node learns in its own protocol that this is the wrong port

A node with certificates serves HTTPS.  It asks clients for a certificate, which only the console needs: scrapers and probes have none.
"""

import logging
import socket
import threading
from contextlib import suppress
from functools import partial
from typing import Any, Protocol, cast

import trio

from dsdb.env import Address, NodeStream
from dsdb.env.network import TcpListener, TcpStream
from dsdb.env.open_files import is_reserved
from dsdb.env.tls import accept_tls, linger
from dsdb.node.connections import read_opening, refuse_client
from dsdb.node.http.application import HttpApplication
from dsdb.protocol import SQL_MAGIC_PREFIX
from dsdb.protocol.postgres.messages import is_postgres
from dsdb.rpc import RpcServer
from dsdb.rpc.frames import RPC_MAGIC
from dsdb.sql.errors import ProtocolViolationError
from dsdb.tls.credentials import NodeCredentials

log = logging.getLogger("dsdb.http")

PAUSE_S = 0.1
"""Pause after failing to accept a connection."""
REQUEST_S = 10.0
"""Time limit for a client's handshake, and for the next request on its connection."""
BACKLOG = 128
_TLS_HANDSHAKE = b"\x16"
_BAD_REQUEST = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
_PLAIN = _BAD_REQUEST + b"This port speaks HTTPS.\n"
_NO_TLS = _BAD_REQUEST + b"This port speaks HTTP without TLS.\n"

_WRONG_PORT = "this is the node's port for the console and metrics (--http)"
_NO_SESSIONS = ProtocolViolationError(_WRONG_PORT, hint="Connect to the port of --listen, usually 7432.")
_NO_CALLS = f"{_WRONG_PORT}: name the port of --listen, usually 7432"


class HttpListener(Protocol):
    """Brings the connections of the HTTP port.  Only the server's thread accepts and closes."""

    @property
    def address(self) -> Address:
        """Return the address, with the port in use."""

    async def accept(self) -> TcpStream:
        """Wait for the next connection.  Raises OSError."""

    async def aclose(self) -> None:
        """Take no more connections."""


class HttpServer:
    """Serves an application until closed."""

    def __init__(self, port: Address | HttpListener, application: HttpApplication, credentials: NodeCredentials | None = None) -> None:
        """Start the thread.  port: where to listen, or the connections of a port that another process holds.  Raises OSError."""
        self._application = application
        self._credentials = credentials
        self._listener = _listen(port) if isinstance(port, Address) else port
        self.address = self._listener.address
        """The address that the server listens on."""
        self._scope = trio.CancelScope()
        self._token: trio.lowlevel.TrioToken | None = None
        self._started = threading.Event()
        self._thread = threading.Thread(target=self._run, name="dsdb-http", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop serving, and close all connections."""
        self._started.wait()
        if self._token is not None:
            try:
                self._token.run_sync_soon(self._scope.cancel)
            except trio.RunFinishedError:
                pass  # it has ended by an error, which is in the log
        self._thread.join()

    def _run(self) -> None:
        try:
            trio.run(self._serve)
        except Exception:  # the root of a thread
            log.exception("the HTTP port has failed")
        finally:
            self._started.set()

    async def _serve(self) -> None:
        try:
            with self._scope:
                connections = HttpConnections(self._application, self._credentials)
                self._token = trio.lowlevel.current_trio_token()
                self._started.set()
                async with trio.open_nursery() as nursery:
                    while True:
                        try:
                            stream = await self._listener.accept()
                        except OSError:
                            await trio.sleep(PAUSE_S)  # out of file descriptors; open connections go on
                            continue
                        if is_reserved(stream.sock):
                            await _refuse_for_files(stream)
                        else:
                            nursery.start_soon(connections.serve, stream)
        finally:
            await self._listener.aclose()


async def _refuse_for_files(stream: TcpStream) -> None:
    async with stream:
        with trio.move_on_after(PAUSE_S), suppress(trio.BrokenResourceError):
            await stream.send_all(b"HTTP/1.1 503 Too Many Open Files\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
            await linger(stream)


def _listen(address: Address) -> TcpListener:
    family, kind, _, _, place = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)[0]
    sock = socket.socket(family, kind)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(place)
        sock.listen(BACKLOG)
        sock.setblocking(False)
    except OSError:
        sock.close()
        raise
    return TcpListener(sock)


class HttpConnections:
    """Serves an application on accepted connections."""

    def __init__(self, application: HttpApplication, credentials: NodeCredentials | None, *, keeps_alive: bool = True) -> None:
        """keeps_alive: whether a connection may have more than one request."""
        # Only now, beside the start of the node, because this import takes long.
        from hypercorn.config import Config

        self._application = application
        self._credentials = credentials
        self._config = Config()
        self._config.errorlog = log
        self._config.keep_alive_timeout = REQUEST_S
        self._config.include_server_header = False
        if not keeps_alive:
            self._config.keep_alive_max_requests = 1

    async def serve(self, stream: TcpStream) -> None:
        """Serve a connection until it ends, and close it."""
        from hypercorn.trio.tcp_server import TCPServer
        from hypercorn.trio.worker_context import WorkerContext
        from hypercorn.typing import ConnectionState
        from hypercorn.utils import wrap_app

        try:
            opened = await self._open(stream)
            if opened is not None:
                application = wrap_app(partial(self._application, opened.identity), 0, "asgi")
                await TCPServer(application, self._config, WorkerContext(None), ConnectionState({}), cast(Any, opened))
        except trio.BrokenResourceError, trio.ClosedResourceError, OSError:
            pass  # the client does not trust this node, or has left
        except Exception:  # the root of a task
            log.exception("a connection of the HTTP port has failed")
        finally:
            with trio.CancelScope(shield=True):
                await stream.aclose()

    async def _open(self, raw: TcpStream) -> "_HttpStream | None":
        """Return the stream to serve, encrypted if the node has certificates; None if the client is refused, or too slow."""
        stream: NodeStream = raw
        with trio.move_on_after(REQUEST_S):
            data = await read_opening(raw, has_tls=self._credentials is not None)
            if self._credentials is not None and data.startswith(_TLS_HANDSHAKE):
                stream = await accept_tls(raw, self._credentials.http(), data)
                data = await read_opening(stream, has_tls=False)
            if data.startswith(SQL_MAGIC_PREFIX) or is_postgres(data):
                await refuse_client(stream, _NO_SESSIONS, data)
                return None
            if data == RPC_MAGIC:
                await RpcServer.refuse(stream, _NO_CALLS)
            elif self._credentials is None and data.startswith(_TLS_HANDSHAKE):
                await stream.send_all(_NO_TLS)
            elif self._credentials is None or stream is not raw:
                return _HttpStream(stream, raw.sock, data)
            elif data:
                await stream.send_all(_PLAIN)
            await linger(stream)
        return None


class _HttpStream:
    """A stream as Hypercorn needs it: with the socket, whose addresses it reads, and from its first bytes on."""

    def __init__(self, stream: NodeStream, sock: socket.socket, first_bytes: bytes) -> None:
        self.socket = sock
        self.identity = stream.identity
        self.send_all = stream.send_all
        self.aclose = stream.aclose
        self._stream = stream
        self._unread = first_bytes

    async def receive_some(self, bytes_max: int | None = None) -> bytes:
        """Receive at least one byte; nothing at the end."""
        data, self._unread = self._unread, b""
        return data or bytes(await self._stream.receive_some(bytes_max))
