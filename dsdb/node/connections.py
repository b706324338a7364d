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
- A client that is closed for a limit or a bug gets an error too: PostgreSQL's if its protocol is unknown, and an alert in a TLS handshake.
- Clients wait in a `LogInQueue` before their handshake, and those that cause an overload in one of their own.  Nodes never wait,
  nor do requests to cancel in plain text.
"""

import itertools
import logging
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from typing import Protocol

import msgspec
import trio

from dsdb.env import NodeListener, NodeStream, open_files
from dsdb.env.network import TcpStream
from dsdb.env.pending import Pending
from dsdb.env.poller import RECEIVE_BYTES, Poller, current_poller
from dsdb.env.tasks import BackgroundTasks
from dsdb.env.tls import TlsStream, UntrustedError, accept_tls, linger
from dsdb.large_imports import deferrable_imports
from dsdb.protocol.frames import SQL_MAGIC_PREFIX
from dsdb.protocol.postgres.messages import ACCEPTS_TLS, POSTGRES_GSS, POSTGRES_TLS, REFUSES_ENCRYPTION, is_cancel_request, is_postgres
from dsdb.rpc import RpcServer
from dsdb.rpc.frames import RPC_MAGIC
from dsdb.session.accept import claimed_tenant, final_error, internal_error, send_final_error
from dsdb.session.admission import Admission
from dsdb.session.limits import SessionLimits
from dsdb.session.log_ins import Client
from dsdb.sql.errors import InvalidAuthorizationError, SqlConnectionError, SqlError, TooManyConnectionsError
from dsdb.sql.ports.cluster import Encryption
from dsdb.tls.identity import NODE_PROTOCOL, Identity

with deferrable_imports():
    from dsdb.tls.credentials import NodeCredentials

log = logging.getLogger("dsdb.node")

OPENING_S = 10.0
"""Time limit for the first bytes of a connection, including the TLS handshake."""
OPENINGS_MAX = 2048
"""Connections that still owe their first bytes, if the open files allow.  A pool may open all its sockets before it writes to any."""
QUEUED_MAX = 8192
"""Clients that wait for their turn, if the open files allow."""
ACCEPTS_MAX = 16
"""Connections accepted in one loop iteration."""
PAUSE_S = 0.1
"""Pause of accepting while there is no room for a connection."""
LOG_IN_GAP_S, TLS_GAP_S = 0.005, 0.010
"""Time from one log-in to the next while the loop is never idle: some four times what opening and closing a session costs."""
OVERLOAD_GAPS = 4
"""Factor of these times in an overload, when further sessions would only wait for admission."""
PATIENT_S = 3.0
"""In an overload the newest waiter goes first, unless the oldest has waited so long.  Others would leave within their transactions."""
STARVED_EVERY = 16
"""A starved node gives the newest only one of so many turns, because a client costs less here than with a session that is refused."""
BURST_S = 0.1
"""Unused time counts for later log-ins up to this."""
REFUSAL_LOG_S, REFUSAL_LINES_MAX = 60.0, 100
"""Within so many seconds, the log gets no refusal twice, and at most so many different ones.  The metric counts all."""
_MAGIC_BYTES = len(RPC_MAGIC)
_TLS_HANDSHAKE = 0x16
_TLS_INTERNAL_ERROR = b"\x15\x03\x03\x00\x02\x02\x50"
"""A fatal alert (RFC 8446, section 6)."""
_NODE_PROTOCOL = NODE_PROTOCOL.encode()
_TRY_AGAIN = "Try again later, or at another node."
_PLAIN_TO_TLS = "this node speaks TLS only"
_TLS_TO_PLAIN = "this node has no certificates and does not speak TLS\n"
_UNKNOWN_PROTOCOL = (
    "this port speaks dsdb's and PostgreSQL's protocols: use `dsdb sql`, psql or a driver; metrics and health are on the HTTP port\n"
)


class ServeClient(Protocol):
    """Takes the connections of clients."""

    async def __call__(self, stream: NodeStream, first_bytes: bytes, *, client: Client) -> None:
        """Serve one connection until it ends."""


class LogInQueue:
    """Gives log-ins all the time that the event loop has to spare, and a fixed rate if it has none, or the node is overloaded.

    The oldest and the newest waiter alternate.  In order of arrival, clients with a time limit would all get in just before they give up.
    """

    def __init__(self, is_overloaded: Callable[[], bool] = lambda: False, is_starved: Callable[[], bool] = lambda: False) -> None:
        self.waiters: OrderedDict[Pending[None], tuple[float, float]] = OrderedDict()
        """The oldest first, each with the time of its arrival and the gap that follows it."""
        self.is_overloaded, self.is_starved = is_overloaded, is_starved
        """Asks admission control.  An idle loop then waits for other nodes, which log-ins need too."""
        self._due_at = float("-inf")
        self._is_running = False
        self._turns = itertools.count()

    async def wait_turn(self, stream: NodeStream, gap_s: float, nursery: trio.Nursery) -> None:
        """Wait until a client may log in.  Raises BrokenResourceError if it has to wait, and leaves."""
        if (poller := current_poller()) is None or (watch := stream.watch) is None:
            return
        if not self.waiters and trio.current_time() >= self._due_at:
            self._charge(gap_s)
            return
        if not watch.has_ended:
            turn: Pending[None] = Pending()
            self.waiters[turn], watch.on_end = (trio.current_time(), gap_s), lambda: turn.settle(None)
            if not self._is_running:
                self._is_running = True
                nursery.start_soon(self._run, poller)
            try:
                await turn.wait()
            finally:
                self.waiters.pop(turn, None)
        if watch.has_ended:
            raise trio.BrokenResourceError("the client has left")

    async def _run(self, poller: Poller) -> None:
        while self.waiters:
            with trio.move_on_at(self._due_at):
                while self.waiters:
                    if self.is_overloaded():
                        await trio.sleep_forever()
                    if await poller.wait_idle() and self.waiters:
                        self._release()
            while self.waiters and trio.current_time() >= self._due_at:
                self._charge(self._release())
        self._is_running = False

    def _release(self) -> float:
        number, (since, gap_s) = next(self._turns), next(iter(self.waiters.values()))
        is_shedding = self.is_overloaded() and trio.current_time() - since < PATIENT_S
        if is_shedding and self.is_starved() and number % STARVED_EVERY:
            return gap_s
        turn, (_, gap_s) = self.waiters.popitem(last=is_shedding or number % 2 > 0)
        turn.settle(None)
        return gap_s

    def _charge(self, gap_s: float) -> None:
        now = trio.current_time()
        # An overloaded node does not catch up.  Otherwise the slower it is, the more of its time would go to log-ins.
        self._due_at = now + OVERLOAD_GAPS * gap_s if self.is_overloaded() else max(self._due_at, now - BURST_S) + gap_s


class _Opening(msgspec.Struct):
    """A connection before it is handed on."""

    stream: NodeStream
    """The TLS stream, once there is one."""
    scope: trio.CancelScope
    """Limits the time for its first bytes."""
    data: bytes = b""
    """The first bytes of `stream`."""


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
        self._openings_max = min(OPENINGS_MAX, open_files.limit() // 4)
        self._queued_max = min(QUEUED_MAX, open_files.limit() // 4)
        self.admission = Admission()
        """The node replaces it with its own."""
        self.log_ins, self.shed_log_ins = LogInQueue(), LogInQueue(lambda: self.admission.is_overloaded, lambda: self.admission.is_starved)
        self._hurries_until = float("-inf")
        """Until then, a refusal for lack of files does not wait for the client's first bytes."""
        self.refused = 0
        """Connections refused because of a wrong or missing certificate."""
        self._logged_at: dict[tuple[str, str], float] = {}
        """When the recent refusals were logged, by host and reason."""

    async def accept(self, listener: NodeListener, nursery: trio.Nursery) -> None:
        """Accept connections until cancelled."""
        for number in itertools.count(1):
            try:
                stream = await listener.accept()
            except OSError as error:
                log.warning("a connection was not accepted: %s", error)  # out of file descriptors; open connections go on
                await trio.sleep(PAUSE_S)
                continue
            if isinstance(stream, TcpStream) and open_files.is_reserved(stream.sock):
                await self._refuse_for_files(stream)
            else:
                self._tasks.start_job(nursery, "connections served", self._greet, stream, nursery)
            # Let these connections start.  Otherwise the oldest could be closed for a newer one although it has sent its first bytes.
            if not number % ACCEPTS_MAX:
                await trio.lowlevel.checkpoint()

    async def _refuse_for_files(self, stream: TcpStream) -> None:
        reason = f"the node has too many open files: its limit is {open_files.limit()}"
        self._log_once(stream, reason)
        opening = _Opening(stream, trio.move_on_after(PAUSE_S if trio.current_time() >= self._hurries_until else 0))
        async with stream:
            with suppress(trio.BrokenResourceError):
                with opening.scope:
                    await self._open(opening, None)
                if opening.scope.cancelled_caught and trio.current_time() >= self._hurries_until:
                    self._hurries_until = trio.current_time() + 10 * PAUSE_S
                _dismiss(opening, TooManyConnectionsError(reason, hint=_TRY_AGAIN))

    async def _greet(self, stream: NodeStream, nursery: trio.Nursery) -> None:
        """Serve a connection until it ends."""
        opening, connected_at = _Opening(stream, trio.move_on_after(OPENING_S)), trio.current_time()
        try:
            with opening.scope as scope:
                await self._open(opening, nursery)
            if not scope.cancelled_caught:
                await self._dispatch(opening.stream, opening.data, connected_at)
            elif trio.current_time() < scope.deadline:
                _dismiss(opening, TooManyConnectionsError("too many connections have not begun their log-in", hint=_TRY_AGAIN))
            else:
                _dismiss(opening, SqlConnectionError(f"the log-in did not begin within {OPENING_S:g} seconds"))
        except UntrustedError as error:
            self._log_refusal(stream, str(error))
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass  # the client has left
        except Exception:
            # The task's root logs it.  A session has closed its connection by now, so only a client without one gets this error.
            with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                _dismiss(opening, internal_error())
            raise
        finally:
            if isinstance(opening.stream, TcpStream):
                opening.stream.close()
            elif not isinstance(stream, TcpStream) or stream.sock.fileno() != -1:  # a session has closed its own
                with trio.CancelScope(shield=True):
                    await opening.stream.aclose()

    async def _open(self, opening: _Opening, nursery: trio.Nursery | None) -> None:
        """Read the first bytes, after a TLS handshake if the client begins one.  nursery: for the queue; None to bypass that."""
        stream, credentials = opening.stream, self._credentials
        self._add_opening(opening.scope)
        try:
            opening.data = data = await read_opening(stream, has_tls=credentials is not None)
            if credentials is not None and data[:1] == bytes([_TLS_HANDSHAKE]):
                assert isinstance(stream, TcpStream), stream
                # A node names its protocol in its ClientHello.  That proves nothing, and only spares it the queue.
                opening.data += await stream.receive_some()
                if nursery is not None and _NODE_PROTOCOL not in opening.data:
                    await self._wait_turn(opening, TLS_GAP_S, nursery)
                opening.stream, opening.data = await accept_tls(stream, credentials.server(), opening.data, credentials.binding), b""
                opening.data = await read_magic(opening.stream)
            elif nursery is not None and (data.startswith(SQL_MAGIC_PREFIX) or (is_postgres(data) and not is_cancel_request(data))):
                await self._wait_turn(opening, LOG_IN_GAP_S, nursery)
        finally:
            self._openings.pop(opening.scope, None)

    def _add_opening(self, scope: trio.CancelScope) -> None:
        if len(self._openings) >= self._openings_max:
            oldest = next(iter(self._openings))
            del self._openings[oldest]
            oldest.cancel()
        self._openings[scope] = None

    async def _wait_turn(self, opening: _Opening, gap_s: float, nursery: trio.Nursery) -> None:
        """Wait in a queue, without a time limit.  If the queues are full, cancel the opening."""
        queue = self.shed_log_ins if self.admission.is_overloaded and self._is_shed(opening) else self.log_ins
        if queue.waiters and len(self.log_ins.waiters) + len(self.shed_log_ins.waiters) >= self._queued_max:
            opening.scope.cancel()
            await trio.lowlevel.checkpoint()
        self._openings.pop(opening.scope, None)
        opening.scope.deadline = float("inf")
        try:
            await queue.wait_turn(opening.stream, gap_s, nursery)
        except trio.BrokenResourceError:
            if queue is self.shed_log_ins:
                self.admission.note_lost_log_in()
            raise
        opening.scope.deadline = trio.current_time() + OPENING_S
        self._add_opening(opening.scope)

    def _is_shed(self, opening: _Opening) -> bool:
        tenant = None
        if self._credentials is None and isinstance(opening.stream, TcpStream):
            opening.data += opening.stream.receive_nowait(RECEIVE_BYTES) or b""
            tenant = claimed_tenant(opening.data)
        return self.admission.sheds(_peer_of(opening.stream).rpartition(":")[0], tenant)

    async def _dispatch(self, stream: NodeStream, data: bytes, connected_at: float) -> None:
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
                    connected_at=connected_at,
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
        self._log_once(stream, reason)

    def _log_once(self, stream: NodeStream, reason: str) -> None:
        peer, now = _peer_of(stream), trio.current_time()
        self._logged_at = {refusal: at for refusal, at in self._logged_at.items() if now - at < REFUSAL_LOG_S}
        refusal = peer.rpartition(":")[0], reason
        if refusal not in self._logged_at and len(self._logged_at) < REFUSAL_LINES_MAX:
            self._logged_at[refusal] = now
            log.warning("a connection from %s is refused: %s", peer, reason)


def _dismiss(opening: _Opening, error: SqlError) -> None:
    """Tell a client without waiting why its connection is about to be closed.  A node just connects again.  Raises BrokenResourceError."""
    stream, data = opening.stream, opening.data
    if isinstance(stream, TcpStream):
        # Closing with unread input could discard the message.
        data += stream.receive_nowait(RECEIVE_BYTES) or b""
    if data[:1] == bytes([_TLS_HANDSHAKE]):
        if _NODE_PROTOCOL not in data:
            stream.send_nowait(_TLS_INTERNAL_ERROR)
    elif not data.startswith(RPC_MAGIC):
        stream.send_nowait(final_error(error, is_native=data.startswith(SQL_MAGIC_PREFIX)))


async def refuse_client(stream: NodeStream, error: SqlError, first_bytes: bytes) -> None:
    """Send a client that gets no session an error in its protocol."""
    await send_final_error(stream, error, first_bytes, SessionLimits())


async def read_opening(stream: NodeStream, *, has_tls: bool) -> bytes:
    """Answer the requests for encryption with which PostgreSQL's clients begin, and return the magic that follows.

    These clients show no error that answers such a request.
    """
    data = await read_magic(stream)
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
