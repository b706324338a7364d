"""Opens a session over the native protocol: magic ▸ Hello ▸ [Challenge ▸ Proof] ▸ Welcome."""

from collections import deque

import msgspec
import trio

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.frames import MAGIC_BYTES, SQL_MAGIC, SQL_MAGIC_PREFIX, FrameReader
from dsdb.protocol.messages import Challenge, ClientMessage, Hello, Proof, Welcome, decode_client_message, encode_message
from dsdb.protocol.states import NodeSide
from dsdb.session.link import read_some, send_last
from dsdb.session.log_ins import Client
from dsdb.session.native.answer import final_error
from dsdb.session.native.connection import NativeConnection
from dsdb.session.native.runs import RUNS_MAX
from dsdb.session.session import Admission
from dsdb.sql.errors import InvalidPasswordError, ProtocolViolationError, SqlError
from dsdb.sql.passwords.scram import ServerExchange


async def accept_native(
    stream: trio.abc.Stream, data: bytes, admission: Admission, *, client: Client, deadline: float
) -> NativeConnection | None:
    """Do the handshake.  Return None if the client is refused, disconnects, or sends no Hello in time.

    data: the bytes that have been read; deadline: for the whole handshake, in trio's time.
    """
    try:
        with trio.move_on_at(deadline):
            return await _Handshake(stream, admission).open(data, client)
    except ProtocolError as error:
        await send_last(stream, final_error(ProtocolViolationError(str(error))), admission.limits)
    except SqlError as error:
        await send_last(stream, final_error(error), admission.limits)
    except (trio.BrokenResourceError, trio.ClosedResourceError):
        pass
    return None


class _Handshake:
    """The messages before the first statement."""

    def __init__(self, stream: trio.abc.Stream, admission: Admission) -> None:
        self._stream = stream
        self._admission = admission
        self._reader = FrameReader(frame_bytes_max=admission.limits.request_bytes_max)
        self._side = NodeSide()
        self._inbox: deque[ClientMessage] = deque()
        # The client's first message of SCRAM-SHA-256, and the node's last.
        self._first = self._last = ""

    async def open(self, data: bytes, client: Client) -> NativeConnection:
        """Log the client in.  Raises SqlError, ProtocolError, BrokenResourceError."""
        _check_magic(data)
        self._decode(data[MAGIC_BYTES:])
        hello = await self._next()
        assert type(hello) is Hello, hello
        self._first = hello.scram
        admission, client = self._admission, msgspec.structs.replace(client, requires_quorum=hello.requires_quorum)
        session = await admission.open(user=hello.user, database=hello.database, settings=hello.options, client=client, prove=self._prove)
        session.state.is_of_owner = admission.log_ins.is_owner(hello.owner_token)
        if hello.takes_notifications:
            session.allow_listening()
        welcome = Welcome(
            session_id=session.session_id,
            node_id=admission.node_id,
            server_version=admission.server_version,
            sessions=admission.statistics().sessions,
            request_bytes_max=admission.limits.request_bytes_max,
            scram=self._last,
            runs_max=RUNS_MAX,
        )
        try:
            await self._stream.send_all(encode_message(welcome))
        except BaseException:
            admission.remove(session)
            raise
        return NativeConnection(
            self._stream, session, admission.limits, reader=self._reader, side=self._side, inbox=self._inbox, last_type=hello.last_type
        )

    async def _prove(self, exchange: ServerExchange) -> None:
        if not self._first:
            raise InvalidPasswordError(
                "a password or a user's certificate is needed",
                hint="Write dsdb://USER:PASSWORD@host, or set DSDB_PASSWORD. `dsdb cert create-client USER` makes a certificate.",
            )
        if self._inbox:
            raise ProtocolError("a message arrived instead of the proof of a password")
        challenge = Challenge(scram=exchange.first(self._first))
        self._side.challenge()
        await self._stream.send_all(encode_message(challenge))
        proof = await self._next()
        assert type(proof) is Proof, proof
        self._last = exchange.final(proof.scram)

    async def _next(self) -> ClientMessage:
        """Return the client's next message.  Raises BrokenResourceError if it leaves."""
        while not self._inbox:
            data = await read_some(self._stream, self._admission.limits)
            if not data:
                raise trio.BrokenResourceError("the client has left")
            self._decode(data)
        return self._inbox.popleft()

    def _decode(self, data: bytes) -> None:
        for frame in self._reader.receive(data):
            message = decode_client_message(frame)
            self._side.receive(message)
            self._inbox.append(message)


def _check_magic(data: bytes) -> None:
    if not data.startswith(SQL_MAGIC_PREFIX):
        raise ProtocolError("the client does not speak dsdb's protocol: its first bytes are wrong")
    if not data.startswith(SQL_MAGIC):
        raise ProtocolError(f"the client speaks version {data[MAGIC_BYTES - 1]} of the protocol, the node version {SQL_MAGIC[-1]}")
