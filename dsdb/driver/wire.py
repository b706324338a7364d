"""A socket to one node, which sends and receives messages.

Invariants:
- After an error a Wire is closed and stays closed.  After an interruption, such as Ctrl-C, `abandon` makes it usable again.
- If `send` raises an error, the node has not received the last frame, so it cannot have acted on it.
- On Linux, an operation on a failed node or network ends with an error after about SILENCE_MAX_S.
"""

import math
import os
import secrets
import select
import socket
import struct
import sys
import time
from typing import TYPE_CHECKING

from dsdb.driver.failover.unreported import UnreportedState
from dsdb.driver.io import Io
from dsdb.driver.notifications.backlog import Backlog
from dsdb.driver.passwords import password_for
from dsdb.driver.socket_buffers import ReceiveBuffer, SendBuffer
from dsdb.driver.target import Target
from dsdb.errors import DatabaseError, OperationalError, error_of
from dsdb.interrupt_safe_lock import InterruptSafeLock
from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.frames import SQL_MAGIC
from dsdb.protocol.messages import (
    SESSION_STREAM,
    Bye,
    Cancel,
    Challenge,
    Complete,
    ErrorMessage,
    Execute,
    Hello,
    Listening,
    Notice,
    Notification,
    Ping,
    Pong,
    Proof,
    Rows,
    ServerMessage,
    SessionReport,
    Welcome,
    decode_server_message,
    encode_message,
)
from dsdb.protocol.states import ClientSide
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.types.sql_type import TypeName

if TYPE_CHECKING:
    import ssl

    from dsdb.driver.encrypted import EncryptedSocket
    from dsdb.sql.passwords.scram import ClientExchange

ABANDON_S = 5.0
"""Time in which a node must end an interrupted statement.  Then the driver gives up the session."""
FAIL_TRANSACTION = 'ROLLBACK TO SAVEPOINT "of a lost transaction"'
"""No savepoint has this name, so the statement fails its transaction."""
_NOTICES_KEPT_MAX = 100
_ENDED = "the session has ended, for instance because the node stopped, an operator ended it, or the client took no rows for too long"
SILENCE_MAX_S = 15
"""A node counts as dead if its kernel sends nothing for this long.  The kernel also answers for a busy or stopped process."""
_PROBE_AFTER_S, _PROBE_EVERY_S = 5, 2
_JUST_NOW_S = 0.000_2
"""A connection that was read so recently counts as open.  A check costs a system call, and the connection could break after it anyway."""
# Plain integers, because combining enum members takes longer than the system call.
_DONT_WAIT = int(getattr(socket, "MSG_DONTWAIT", 0))
"""0 on Windows, which lacks the flag."""
_PEEK = int(socket.MSG_PEEK) | _DONT_WAIT
_NOTHING = Pong()
"""The sentinel for no message."""


class WireClosedError(Exception):
    """The connection broke or was closed.  final_error: the node's final error message, if it sent one."""

    def __init__(self, reason: str, final_error: ErrorMessage | None = None) -> None:
        super().__init__(reason)
        self.final_error = final_error


def enable_keepalive(sock: socket.socket) -> None:
    """Make the kernel close the connection if the other side does not respond.  Systems other than Linux take longer."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if hasattr(socket, "TCP_KEEPIDLE"):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _PROBE_AFTER_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _PROBE_EVERY_S)
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        # Probes are not enough: the kernel sends none while data is unacknowledged, and resends that for a quarter of an hour.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENCE_MAX_S * 1000)


def _let_signals_interrupt(sock: socket.socket) -> None:
    """Let Ctrl-C end a wait for the socket, although a library such as Polars has set SA_RESTART.

    Linux never restarts a call on a socket that has a timeout (signal(7)), so the socket gets one of 34 years.
    """
    if sys.platform == "linux":
        for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
            sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", 1 << 30, 0))


class NoticeText(str):
    """The text of a notice, with its SQLSTATE and its severity (such as NOTICE or WARNING), and perhaps a detail and a hint."""

    sqlstate: str
    severity: str
    detail: str | None = None
    hint: str | None = None


def _context_of(target: Target, *, has_password: bool) -> "ssl.SSLContext | None":
    """Call `encrypted.context_of`.  Without TLS its modules are not loaded."""
    if target.sslmode == "disable":
        return None
    from dsdb.driver.encrypted import context_of

    return context_of(target, has_password=has_password)


def _exchange_of(password: str) -> "ClientExchange | None":
    if not password:
        return None
    from dsdb.sql.passwords.scram import NONCE_BYTES, ClientExchange

    return ClientExchange(password, nonce=secrets.token_urlsafe(NONCE_BYTES))


_forks = 0
"""Number of fork() calls between the loading of the driver and this process."""


def _note_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_note_fork)


class Wire:
    """A socket that speaks the protocol."""

    def __init__(self, sock: socket.socket) -> None:
        self._forks = _forks
        self._socket = sock
        self._encrypted: EncryptedSocket | None = None
        self._received = ReceiveBuffer(sock)
        self._send_all = SendBuffer(sock).send
        self._send_lock = InterruptSafeLock()
        self._read_at = -math.inf
        self.side = ClientSide()
        self.notices: list[NoticeText] = []
        self.backlog = Backlog()
        self.is_closed = False
        # The state of the session's transaction, from the node's last answer.  If the socket breaks, this transaction is lost.
        self.transaction = TransactionStatus.NONE
        self.final_error: ErrorMessage | None = None
        self.welcome = Welcome(session_id=0, node_id=0, server_version="")
        self.report: SessionReport | None = None
        """The session's state.  None at a node that does not report it; `unreported` then stands in."""
        self.prepared: dict[str, str] = {}
        """The texts of its PREPARE statements by name, if the node reports them."""
        self.unreported = UnreportedState()

    @classmethod
    def open(cls, host: str, port: int, target: Target, io: Io) -> "Wire":
        """Connect to a node and open a session.  Raises OperationalError, InterfaceError, or the node's error."""
        # Nodes ask for a password only over TLS.
        password = ""
        if target.sslmode != "disable":
            password = target.password or password_for(host, port, target.database, target.user)
        try:
            return cls._open(host, port, target, io, password)
        except DatabaseError as error:
            if error.sqlstate != "28P01":
                raise
            from dsdb.sql.passwords.scram import earlier_spelling

            if (earlier := earlier_spelling(password)) is None:
                raise
        return cls._open(host, port, target, io, earlier)

    @classmethod
    def _open(cls, host: str, port: int, target: Target, io: Io, password: str) -> "Wire":
        context = _context_of(target, has_password=bool(password))
        try:
            sock = io.connect(host, port, target.connect_timeout)
        except OSError as error:
            hint = "Check the host and port, and that a node runs there: `dsdb start` prints its address."
            raise OperationalError(f"cannot connect to {host}:{port}: {error}", sqlstate="08001", hint=hint) from None
        wire = cls(sock)
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            enable_keepalive(sock)
            _let_signals_interrupt(sock)
            if context is not None:
                wire._encrypt(sock, context, host)
            wire._handshake(target, _exchange_of(password))
            sock.settimeout(None)
        except (OSError, WireClosedError) as error:
            wire.close()
            said = getattr(error, "final_error", None)
            if said is not None:
                raise error_of(said.sqlstate, said.message, detail=said.detail, hint=said.hint) from None
            raise OperationalError(f"cannot open a session at {host}:{port}: {error}", sqlstate="08001", hint=_hint_for(error)) from None
        except BaseException:
            wire.close()
            raise
        return wire

    def _encrypt(self, sock: socket.socket, context: "ssl.SSLContext", host: str) -> None:
        from dsdb.driver.encrypted import EncryptedSocket

        self._encrypted = EncryptedSocket(sock, context, host)
        self._send_all, self._received.decrypt_into = self._encrypted.send, self._encrypted.receive_into

    def _handshake(self, target: Target, exchange: "ClientExchange | None") -> None:
        first = "" if exchange is None else exchange.first()
        hello = Hello(
            user=target.user,
            database=target.database,
            options=dict(target.options),
            scram=first,
            takes_notifications=True,
            last_type=int(max(TypeName)),
            owner_token=str(target.owner_token),
            requires_quorum=target.requires_quorum,
            takes_reports=True,
        )
        self._send_all(SQL_MAGIC + encode_message(hello))
        message = self.receive()
        if isinstance(message, Challenge) and exchange is not None:
            from dsdb.sql.passwords.scram import ScramError, WrongProofError

            try:
                self._send_all(encode_message(Proof(scram=exchange.final(message.scram))))
                message = self.receive()
                exchange.check(message.scram if isinstance(message, Welcome) else "")
            except ScramError, WrongProofError:
                raise WireClosedError("the node does not know the user's password") from None
        if not isinstance(message, Welcome):
            raise WireClosedError(f"the node answered {type(message).__name__} to a Hello")
        self.welcome, self.report = message, message.report

    def send(self, data: bytes) -> None:
        """Send whole frames.  If this raises WireClosedError, the last frame did not arrive."""
        try:
            # Another thread may send a Cancel, which must not land within a frame.
            with self._send_lock:
                self._send_all(data)
        except OSError as error:
            self.close()
            raise WireClosedError(f"the connection broke while sending: {error}") from None

    def receive(self, may_wait: bool = True, *, is_checked: bool = True) -> ServerMessage:
        """Return the next message, but keep notices, notifications and reports in their attributes.  Raises WireClosedError.

        is_checked: the message must fit the state of its stream.
        """
        received = self._received
        try:
            while True:
                while (frame := received.peek()) is None:
                    if not (may_wait or self._has_input()):
                        return _NOTHING
                    if self.is_closed:
                        raise WireClosedError(_ENDED)
                    if not received.fill():
                        self.close()
                        raise WireClosedError("the node closed the connection")
                    self._read_at = time.monotonic()
                # A frame is dropped only after it has taken effect, so that an interruption cannot lose it.
                message = decode_server_message(frame)
                if type(message) is Rows or type(message) is Complete:
                    self.transaction, is_kept = message.transaction, False
                    received.drop(frame)
                else:
                    is_kept = self._handle(message, frame)
                if is_checked:
                    self.side.receive(message)
                if not is_kept:
                    return message
        except ProtocolError as error:
            self.close()
            raise WireClosedError(f"the peer does not speak dsdb's protocol: {error}") from None
        except OSError as error:
            self.close()
            has_ended = isinstance(error, ConnectionResetError) and self.side.unanswered
            raise WireClosedError(_ENDED if has_ended else f"the connection broke: {error}") from None

    def _handle(self, message: ServerMessage, frame: memoryview) -> bool:
        """Record what a message says about the session, and drop its frame.  Return whether the caller has no use for it."""
        if type(message) is Notification or type(message) is Listening:
            try:
                self.backlog.add(message)
                self._received.drop(frame)
            except BaseException:
                self.close()  # otherwise the notification might come twice
                raise
            return True
        if type(message) is Notice:
            self.keep_notice(message.message, message.sqlstate, message.severity, message.detail, message.hint)
        elif type(message) is SessionReport:
            self.report = message
            for name, text in message.prepared.items():
                if text is None:
                    self.prepared.pop(name, None)
                else:
                    self.prepared[name] = text
        elif type(message) is ErrorMessage:
            if message.stream == SESSION_STREAM:
                self.final_error = message
                self.close()
                raise WireClosedError(message.message, message)
            self.transaction = message.transaction
        self._received.drop(frame)
        return type(message) is Notice or type(message) is SessionReport

    def abandon(self) -> None:
        """After an interruption, cancel the unanswered statements, drop their answers and fail their transaction.

        If that takes too long, or is interrupted too, close the wire.
        """
        if self.is_closed:
            return
        try:
            self._socket.settimeout(ABANDON_S)
            if streams := self.side.abandon_streams():
                self.send(encode_message(Cancel(stream=streams[0], ends_tables=True)))
            # The statement may not have left, so wait for a Pong and not for its answer.
            token, deadline = secrets.randbits(62), time.monotonic() + ABANDON_S
            self.send(encode_message(Ping(token=token)))
            while self.receive(is_checked=False) != Pong(token=token):
                if time.monotonic() > deadline:
                    raise TimeoutError
            if streams and self.transaction is TransactionStatus.ACTIVE:
                # The Cancel came too late.  The program does not know that, and must not commit the statement.
                self.send(encode_message(Execute(stream=self.side.open_stream(), sql=FAIL_TRANSACTION)))
                self.receive()
            self._socket.settimeout(None)
        except BaseException as error:
            self.close()
            if not isinstance(error, WireClosedError | OSError):
                raise

    def keep_notice(self, message: str, sqlstate: str, severity: str, detail: str | None = None, hint: str | None = None) -> None:
        """Add a notice to `notices`.  The oldest one is dropped if there are too many."""
        text = NoticeText(message)
        text.sqlstate, text.severity, text.detail, text.hint = sqlstate, severity, detail, hint
        self.notices.append(text)
        if len(self.notices) > _NOTICES_KEPT_MAX:
            del self.notices[0]

    def is_usable(self) -> bool:
        """Return whether the connection is open, as far as the client can tell without a request.  Call this only between statements."""
        if self._received.chunks or time.monotonic() - self._read_at >= _JUST_NOW_S:
            self.poll()
        return not self.is_closed

    def poll(self) -> None:
        """Receive what has arrived between statements: notifications, or the end of the session."""
        try:
            if self.is_closed or (self.receive(False) is _NOTHING and not (self.backlog.is_full and not self.transaction)):
                return
        except WireClosedError:
            return
        self.close()

    def _has_input(self) -> bool:
        """Tell whether a read would find bytes, or the end of the connection.  Raises OSError."""
        if self.backlog.is_full:
            return False
        if self._encrypted is not None and self._encrypted.has_unread:
            return True
        if not _DONT_WAIT:
            return bool(select.select([self._socket], [], [], 0)[0])
        try:
            self._socket.recv(1, _PEEK)
        except BlockingIOError:
            return False
        return True

    def fileno(self) -> int:
        """Return the socket's descriptor, -1 if it is closed."""
        return self._socket.fileno()

    @property
    def is_forked(self) -> bool:
        """Whether a parent process opened the socket.  Two processes on one socket would receive each other's answers."""
        return self._forks != _forks

    def close(self, *, politely: bool = False) -> None:
        """Close the socket.  politely: send a Bye first."""
        if self.is_closed:
            return
        self.is_closed = True
        self.backlog.end_session("it broke" if self.final_error is None else self.final_error.message)
        # After a fork the parent process still uses the session.
        if politely and not self.is_forked and self._send_lock.acquire(blocking=False):
            try:
                self._socket.settimeout(1.0)
                self._send_all(encode_message(Bye()))
            except OSError:
                pass
            finally:
                self._send_lock.release()
        self._socket.close()


def _hint_for(error: Exception) -> str:
    """Return a hint for the error after a host accepted the connection, but opened no session."""
    if isinstance(error, TimeoutError) or "timed out" in str(error):
        return "Check that a node listens at this port.  If it is busy, try again, or raise connect_timeout in the URL."
    return "Check that this is the node's --listen port and that the URL's TLS options fit the node, or look into the node's log."
