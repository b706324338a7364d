"""Accepts connections on the node's port, and hands each to node RPC or to sessions by its first bytes.

    8 bytes ─┬─ TLS ─▶ handshake ─▶ 8 bytes ─┬─ node RPC, by a node's certificate ──▶ rpc
             │                               └─ a session, by a user's certificate or password ─▶ sessions
             └─ plain text, if the node has no certificates ─▶ rpc, sessions

Invariants:
- A node with certificates requires TLS.  A session runs as the user whom the certificate names, or who gives a password.  Only nodes may
  call node RPC.
- PostgreSQL's clients ask for TLS in plain text first.  The node answers, and then expects a TLS handshake as from others.
- A refused client gets the reason in its own protocol.  The node logs it once in REFUSAL_LOG_S for each host and reason, because a refused
  node keeps trying.
- At most OPENINGS_MAX connections may still owe their first bytes.  One more closes the oldest, so silent clients never block others.
"""

import logging
from typing import Protocol

import trio

from dsdb.env import NodeListener, NodeStream
from dsdb.env.network import TcpStream
from dsdb.env.tasks import BackgroundTasks
from dsdb.env.tls import TlsStream, UntrustedError, accept_tls, linger
from dsdb.large_imports import deferrable_imports
from dsdb.protocol.frames import SQL_MAGIC_PREFIX
from dsdb.protocol.postgres.messages import ACCEPTS_TLS, POSTGRES_GSS, POSTGRES_TLS, REFUSES_ENCRYPTION, is_cancel_request, is_postgres
from dsdb.rpc import RpcServer
from dsdb.rpc.frames import RPC_MAGIC
from dsdb.session.accept import send_final_error
from dsdb.session.limits import SessionLimits
from dsdb.session.log_ins import Client
from dsdb.sql.errors import InvalidAuthorizationError, SqlError
from dsdb.sql.ports.cluster import Encryption
from dsdb.tls.identity import Identity

with deferrable_imports():
    from dsdb.tls.credentials import NodeCredentials

log = logging.getLogger("dsdb.node")

OPENING_S = 10.0
"""Time limit for the first bytes of a connection, including the TLS handshake."""
OPENINGS_MAX = 256
"""Connections that still owe their first bytes.  A handshake takes some milliseconds, so only stalled clients reach this number."""
REFUSAL_LOG_S, REFUSAL_LINES_MAX = 60.0, 100
"""Within so many seconds, the log gets no refusal twice, and at most so many different ones.  The metric counts all."""
_MAGIC_BYTES = len(RPC_MAGIC)
_TLS_HANDSHAKE = 0x16
_PLAIN_TO_TLS = "this node speaks TLS only"
_TLS_TO_PLAIN = "this node has no certificates and does not speak TLS\n"
_UNKNOWN_PROTOCOL = (
    "this port speaks dsdb's and PostgreSQL's protocols: use `dsdb sql`, psql or a driver; metrics and health are on the HTTP port\n"
)


class ServeClient(Protocol):
    """Takes the connections of clients."""

    async def __call__(self, stream: NodeStream, first_bytes: bytes, *, client: Client) -> None:
        """Serve one connection until it ends."""


class ConnectionDispatcher:
    """Accepts connections and hands each to its protocol."""

    def __init__(
        self, rpc: RpcServer, serve_client: ServeClient, credentials: NodeCredentials | None, tasks: BackgroundTasks | None = None
    ) -> None:
        self._tasks = tasks or BackgroundTasks()
        self._rpc = rpc
        self._serve_client = serve_client
        self._credentials = credentials
        # Connections that still owe their first bytes, oldest first.
        self._openings: dict[trio.CancelScope, None] = {}
        self.refused = 0
        """Connections refused because of a wrong or missing certificate."""
        self._logged_at: dict[tuple[str, str], float] = {}
        """When the recent refusals were logged, by host and reason."""

    async def accept(self, listener: NodeListener, nursery: trio.Nursery) -> None:
        """Accept connections until cancelled."""
        while True:
            try:
                stream = await listener.accept()
            except OSError as error:
                log.warning("a connection was not accepted: %s", error)  # out of file descriptors; open connections go on
                await trio.sleep(0.1)
                continue
            self._tasks.start_job(nursery, "connections served", self.greet, stream)
            # Let each connection start before the next.  Trio starts tasks in random order, and a busy node may find many connections
            # waiting.  Otherwise the oldest could be closed for a newer one although it has already sent its first bytes.
            await trio.lowlevel.checkpoint()

    async def greet(self, stream: NodeStream) -> None:
        """Serve a connection until it ends."""
        raw = stream
        try:
            with trio.move_on_after(OPENING_S) as scope:
                data, stream = await self._open(raw, scope)
            if scope.cancelled_caught:
                return
            await self._dispatch(stream, data)
        except UntrustedError as error:
            self._log_refusal(raw, str(error))
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass  # the client left before it sent anything
        finally:
            with trio.CancelScope(shield=True):
                await stream.aclose()

    async def _open(self, stream: NodeStream, scope: trio.CancelScope) -> tuple[bytes, NodeStream]:
        """Return the first bytes, and the stream to continue with: the TLS stream if the client speaks TLS."""
        if len(self._openings) >= OPENINGS_MAX:
            oldest = next(iter(self._openings))
            del self._openings[oldest]
            oldest.cancel()
        self._openings[scope] = None
        try:
            # Without certificates, the session answers a request for encryption.
            data = await (read_magic(stream) if self._credentials is None else read_opening(stream, has_tls=True))
            if self._credentials is not None and data[:1] == bytes([_TLS_HANDSHAKE]):
                assert isinstance(stream, TcpStream), stream
                context = self._credentials.server()
                stream = await accept_tls(stream, context, data, self._credentials.binding)
                data = await read_magic(stream)
            return data, stream
        finally:
            self._openings.pop(scope, None)

    async def _dispatch(self, stream: NodeStream, data: bytes) -> None:
        identity = stream.identity
        if data == RPC_MAGIC:
            refusal = self._refusal_of_node(identity)
            if refusal is None:
                await self._rpc.serve(stream)
            else:
                self._log_refusal(stream, refusal)
                await self._rpc.refuse(stream, refusal)
                await linger(stream)
        elif data.startswith(SQL_MAGIC_PREFIX) or is_postgres(data):
            refused = self._refusal_of_client(identity)
            # A request to cancel comes without TLS also from clients whose sessions use it.  Its secret protects it.
            if refused is None or is_cancel_request(data):
                client = Client(
                    user=None if identity is None else identity.user,
                    needs_password=identity is not None and not identity.has_certificate,
                    binding=stream.binding,
                    host=_peer_of(stream).rpartition(":")[0],
                    ends=getattr(stream, "ends", ()),
                    encryption=Encryption(*stream.describe()) if isinstance(stream, TlsStream) else None,
                )
                await self._serve_client(stream, data, client=client)
            else:
                self._log_refusal(stream, refused.message)
                await refuse_client(stream, refused, data)
        else:
            await self._refuse_unknown_protocol(stream, data)

    def _refusal_of_node(self, identity: Identity | None) -> str | None:
        if self._credentials is None or (identity is not None and identity.is_node):
            return None
        if identity is None:
            return f"{_PLAIN_TO_TLS}: start yours with --certs-dir"
        if not identity.has_certificate:
            return "calls between nodes need a node's certificate, and there is none"
        return f"calls between nodes need a node's certificate, and this one is of {identity}"

    def _refusal_of_client(self, identity: Identity | None) -> InvalidAuthorizationError | None:
        if self._credentials is None or (identity is not None and (identity.user is not None or not identity.has_certificate)):
            return None
        if identity is None:
            return InvalidAuthorizationError(
                _PLAIN_TO_TLS,
                hint="Name a directory of certificates (--certs-dir, DSDB_CERTS_DIR), or sslrootcert=ca.crt in the URL with a password. "
                "psql also takes sslmode=verify-full.",
            )
        return InvalidAuthorizationError(
            f"a session needs a user's certificate, and this one is of {identity}", hint="`dsdb cert create-client USER` makes one."
        )

    async def _refuse_unknown_protocol(self, stream: NodeStream, data: bytes) -> None:
        text = _UNKNOWN_PROTOCOL
        if data[:1] == bytes([_TLS_HANDSHAKE]):
            self._log_refusal(stream, "it speaks TLS, and this node was started without certificates")
            text = _TLS_TO_PLAIN
        elif data[:4] in (b"GET ", b"POST", b"HEAD", b"PUT "):
            text = f"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {len(text)}\r\nConnection: close\r\n\r\n{text}"
        if data:
            await stream.send_all(text.encode())
            await linger(stream)

    def _log_refusal(self, stream: NodeStream, reason: str) -> None:
        self.refused += 1
        peer, now = _peer_of(stream), trio.current_time()
        self._logged_at = {refusal: at for refusal, at in self._logged_at.items() if now - at < REFUSAL_LOG_S}
        refusal = peer.rpartition(":")[0], reason
        if refusal not in self._logged_at and len(self._logged_at) < REFUSAL_LINES_MAX:
            self._logged_at[refusal] = now
            log.warning("a connection from %s is refused: %s", peer, reason)


async def refuse_client(stream: NodeStream, error: SqlError, first_bytes: bytes) -> None:
    """Send a client that gets no session an error in its protocol."""
    await send_final_error(stream, error, first_bytes, SessionLimits())


async def read_opening(stream: NodeStream, first_bytes: bytes = b"", *, has_tls: bool) -> bytes:
    """Answer the requests for encryption with which PostgreSQL's clients begin, and return the magic that follows.

    These clients show no error that answers such a request.  first_bytes: a magic that the caller has read.
    """
    data = first_bytes or await read_magic(stream)
    while data in (POSTGRES_TLS, POSTGRES_GSS):
        # Nothing after these 8 bytes has been read, so TLS protects all that follows.
        await stream.send_all(ACCEPTS_TLS if has_tls and data == POSTGRES_TLS else REFUSES_ENCRYPTION)
        data = await read_magic(stream)
    return data


async def read_magic(stream: NodeStream) -> bytes:
    """Return the bytes that tell the protocols apart; fewer if the connection ends."""
    data = b""
    while len(data) < _MAGIC_BYTES:
        more = await stream.receive_some(_MAGIC_BYTES - len(data))
        if not more:
            break
        data += bytes(more)
    return data


def _peer_of(stream: NodeStream) -> str:
    return str(getattr(stream, "peer", "somebody"))
