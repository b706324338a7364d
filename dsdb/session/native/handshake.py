"""Opens a session over the native protocol: magic ▸ Hello ▸ [Challenge ▸ Proof] ▸ Welcome."""

from collections import deque

import msgspec
import trio

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.frames import MAGIC_BYTES, SQL_MAGIC, SQL_MAGIC_PREFIX, FrameReader
from dsdb.protocol.messages import Challenge, ClientMessage, Hello, Proof, Welcome, decode_client_message, encode_message
from dsdb.protocol.states import NodeSide
from dsdb.session.link import read_some
from dsdb.session.log_ins import Client
from dsdb.session.native.connection import NativeConnection
from dsdb.session.native.reports import Reporter
from dsdb.session.native.runs import RUNS_MAX
from dsdb.session.server import SessionServer
from dsdb.session.session import Session
from dsdb.sql.errors import InvalidPasswordError
from dsdb.sql.passwords.scram import ServerExchange


class NativeHandshake:
    """The messages before the first statement."""

    def __init__(self, stream: trio.abc.Stream, server: SessionServer) -> None:
        self._stream = stream
        self._server = server
        self._reader = FrameReader(frame_bytes_max=server.limits.request_bytes_max)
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
        server, client = self._server, msgspec.structs.replace(client, requires_quorum=hello.requires_quorum)
        session = await server.open(user=hello.user, database=hello.database, settings=hello.options, client=client, prove=self._prove)
        try:
            return await self._welcome(session, hello)
        except BaseException:
            server.remove(session)
            raise

    async def _welcome(self, session: Session, hello: Hello) -> NativeConnection:
        server = self._server
        session.state.is_of_owner = server.log_ins.is_owner(hello.owner_token)
        if hello.takes_notifications:
            session.allow_listening()
        reporter = Reporter(session.state) if hello.takes_reports else None
        welcome = Welcome(
            session_id=session.session_id,
            node_id=server.node_id,
            server_version=server.server_version,
            sessions=server.statistics().sessions,
            request_bytes_max=server.limits.request_bytes_max,
            scram=self._last,
            runs_max=RUNS_MAX,
            report=None if reporter is None else reporter.next_report(),
            hides_virtual=True,
        )
        await self._stream.send_all(encode_message(welcome))
        return NativeConnection(self._stream, session, self._reader, self._side, self._inbox, hello.last_type, reporter)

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
            self._decode(await read_some(self._stream, self._server.limits))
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
