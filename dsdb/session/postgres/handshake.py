"""Opens a session over PostgreSQL's protocol: Startup ▸ [proof of a password] ▸ AuthenticationOk, ParameterStatus, BackendKeyData,
ReadyForQuery.

Invariants:
- A CancelRequest needs the secret of the session.  It gets no answer.
- As in PostgreSQL, AuthenticationOk precedes the errors about a role, a database or a setting.  HAProxy's check names no database, and
  takes this message for health.  57P03 and 53300 come first, because they say that the node takes no session.
"""

import re
import secrets
from collections.abc import Mapping

import msgspec
import trio

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.postgres.frames import STARTUP_BYTES_MAX, MessageReader, decode_text
from dsdb.protocol.postgres.messages import (
    AUTHENTICATION_OK,
    DROPPABLE,
    PASSWORD_MESSAGE,
    REFUSES_ENCRYPTION,
    CancelRequest,
    EncryptionRequest,
    FirstMessage,
    backend_key,
    challenge,
    decode_first,
    decode_mechanism,
    negotiate_version,
    offer_mechanisms,
)
from dsdb.protocol.postgres.replication_commands import physical_replication
from dsdb.session.link import read_some
from dsdb.session.log_ins import Client
from dsdb.session.postgres.connection import PostgresConnection
from dsdb.session.postgres.replication import ReplicationConnection
from dsdb.session.server import SessionServer
from dsdb.session.session import Session
from dsdb.sql.errors import FeatureNotSupportedError, InvalidAuthorizationError, InvalidParameterError, SqlError, SqlSyntaxError
from dsdb.sql.passwords.scram import BOUND, PLAIN, ServerExchange
from dsdb.sql.types.builtin.boolean import BOOLEANS

_LENGTH_BYTES = 4
_NO_SETTINGS = frozenset({"user", "database", "options", "replication"})
_REQUIRE_QUORUM = "dsdb.require_quorum"
"""The setting by which an operator gets a session at a node that is cut off."""
_NO_SESSIONS = frozenset({"57P03", "53300"})
"""SQLSTATEs by which a node says that it takes no session now."""
_OPTION_WORD = re.compile(r"(?:\\.?|[^\s\\])+", re.ASCII | re.DOTALL)
"""A word of `options`: blanks end it unless a backslash precedes them.  Quotes have no meaning."""
_ESCAPED = re.compile(r"\\(.?)", re.DOTALL)


async def accept_postgres(stream: trio.abc.Stream, data: bytes, server: SessionServer, client: Client) -> PostgresConnection | None:
    """Log a client in; None if it only cancels.  data: its first bytes.  Raises SqlError, ProtocolError, BrokenResourceError."""
    while True:
        first, data = await _read_first(stream, data, server)
        if not isinstance(first, EncryptionRequest):
            break
        # The node's port has offered TLS already, if the node has certificates.
        await stream.send_all(REFUSES_ENCRYPTION)
    if isinstance(first, CancelRequest):
        await server.cancel_by_key(first.pid, first.secret)
        return None
    unknown = [name for name in first.parameters if name.startswith("_pq_.")]
    # Version 3.2 only allows longer keys for cancelling, and 3.1 was never used.
    minor = 2 if first.minor >= 2 else 0
    if first.minor != minor or unknown:
        await stream.send_all(negotiate_version(minor, unknown))
    name = first.parameters.get("user", "")
    if not name:
        raise InvalidAuthorizationError("no PostgreSQL user name specified in startup packet")
    client = msgspec.structs.replace(client, is_replication=_is_replication(first.parameters.get("replication", "false"), server))
    database = first.parameters.get("database") or name
    session = await _log_in(stream, data, server, client, user=name, database=database, settings=_settings(first.parameters))
    try:
        return _connection_of(session, stream, data, server, client)
    except BaseException:
        server.remove(session)
        raise


def _connection_of(session: Session, stream: trio.abc.Stream, data: bytes, server: SessionServer, client: Client) -> PostgresConnection:
    session.cancel_secret = secrets.randbits(32)
    reader = MessageReader(message_bytes_max=server.limits.request_bytes_max, droppable=bytes(DROPPABLE.keys()))
    if client.is_replication and server.publisher is not None:
        connection: PostgresConnection = ReplicationConnection(stream, session, reader, server.publisher)
    else:
        connection = PostgresConnection(stream, session, reader)
    connection.begin(backend_key(session.state.pid, session.cancel_secret), b"" if client.needs_password else data)
    return connection


def _is_replication(value: str, server: SessionServer) -> bool:
    """Tell whether the parameter `replication` asks for logical replication.  Raises SqlErrors for what the node does not offer."""
    if value == "database" and server.publisher is None:
        raise FeatureNotSupportedError("replication connections are not supported")
    if value != "database" and value.lower() not in BOOLEANS:
        raise InvalidParameterError(f'invalid value for parameter "replication": "{value}"', hint="Write database.")
    if BOOLEANS.get(value.lower()):
        raise physical_replication()
    return value == "database"


async def _log_in(
    stream: trio.abc.Stream, data: bytes, server: SessionServer, client: Client, *, user: str, database: str, settings: dict[str, str]
) -> Session:
    """Open the session.  data: bytes after the Startup.  Raises as `SessionServer.open` does."""
    requires_quorum = BOOLEANS.get(settings.pop(_REQUIRE_QUORUM, "on").lower())
    if requires_quorum is None:
        raise InvalidParameterError(f'parameter "{_REQUIRE_QUORUM}" requires a Boolean value')
    client = msgspec.structs.replace(client, requires_quorum=requires_quorum)
    is_authenticated = not client.needs_password and client.user in (None, user)

    async def prove(exchange: ServerExchange) -> None:
        nonlocal is_authenticated
        await _prove(stream, data, server, exchange)
        is_authenticated = True

    try:
        return await server.open(user=user, database=database, settings=settings, client=client, prove=prove)
    except SqlError as error:
        if is_authenticated and error.sqlstate not in _NO_SESSIONS:
            await stream.send_all(AUTHENTICATION_OK)
        raise


async def _prove(stream: trio.abc.Stream, data: bytes, server: SessionServer, exchange: ServerExchange) -> None:
    """Let a client prove its password.  data: bytes after the Startup."""
    reader = MessageReader(message_bytes_max=STARTUP_BYTES_MAX)

    async def answer() -> bytes:
        found = reader.receive(data)
        while not found:
            found = reader.receive(await read_some(stream, server.limits))
        if len(found) > 1 or found[0][0] != PASSWORD_MESSAGE:
            raise ProtocolError("expected SASL response")
        return found[0][1]

    await stream.send_all(offer_mechanisms([BOUND, PLAIN] if exchange.can_bind else [PLAIN]))
    mechanism, first = decode_mechanism(await answer())
    data = b""
    await stream.send_all(challenge(exchange.first(first, mechanism), is_final=False))
    await stream.send_all(challenge(exchange.final(decode_text(await answer())), is_final=True))


async def _read_first(stream: trio.abc.Stream, data: bytes, server: SessionServer) -> tuple[FirstMessage, bytes]:
    """Return the client's first message, and the bytes after it."""
    while True:
        if len(data) >= _LENGTH_BYTES:
            length = int.from_bytes(data[:_LENGTH_BYTES], "big")
            if not 2 * _LENGTH_BYTES <= length <= STARTUP_BYTES_MAX:
                raise ProtocolError("invalid length of startup packet")
            if len(data) >= length:
                return decode_first(data[_LENGTH_BYTES:length]), data[length:]
        data += await read_some(stream, server.limits)


def _settings(parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that a client gives when it connects.  Those in `options` yield to the others.  Raises SqlSyntaxError."""
    found = {}
    words = [_ESCAPED.sub(r"\1", word) for word in _OPTION_WORD.findall(parameters.get("options", ""))]
    while words:
        word = words.pop(0)
        if word == "-c" and words:
            word = words.pop(0)
        elif word.startswith(("-c", "--")):
            word = word[2:]
        else:
            raise SqlSyntaxError(f"invalid command-line argument for server process: {word}", hint="Write -c name=value.")
        name, equals, value = word.partition("=")
        if not equals:
            raise SqlSyntaxError(f"-c {name} requires a value")
        found[name.replace("-", "_").lower()] = value
    found |= {name.lower(): value for name, value in parameters.items() if name not in _NO_SETTINGS and not name.startswith("_pq_.")}
    return found
