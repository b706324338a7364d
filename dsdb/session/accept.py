"""Takes a client's connection from its first bytes to its end, in either protocol: handshake ▸ `SessionServer.open` ▸ connection.run."""

import logging
from contextlib import suppress

import trio
from msgspec.structs import replace

from dsdb.large_imports import deferrable_imports
from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.frames import MAGIC_BYTES, FrameReader
from dsdb.protocol.messages import SESSION_STREAM, Hello, decode_client_message, encode_message
from dsdb.protocol.postgres.messages import Startup, decode_first, error_response, is_postgres
from dsdb.session.limits import SessionLimits
from dsdb.session.link import read_some, send_last
from dsdb.session.log_ins import ANYBODY, Client
from dsdb.session.native.answer import error_message
from dsdb.session.native.connection import NativeConnection
from dsdb.session.native.handshake import NativeHandshake
from dsdb.session.overload import Tenant
from dsdb.session.server import SessionServer
from dsdb.sql.errors import InternalError, ProtocolViolationError, SqlConnectionError, SqlError, TooManyConnectionsError

with deferrable_imports():
    from dsdb.session.postgres.connection import PostgresConnection
    from dsdb.session.postgres.handshake import accept_postgres

_LOG = logging.getLogger(__name__)

CROWDED_LINGER_S = 0.1
"""Replaces `linger_seconds` while there are twice as many connections as sessions are allowed."""


async def serve_client(server: SessionServer, stream: trio.abc.Stream, first_bytes: bytes = b"", *, client: Client = ANYBODY) -> None:
    """Serve one connection until it ends, and close it.  first_bytes: bytes that were already read, part of the magic or more."""
    async with stream:
        if server.connections >= 2 * server.limits.sessions_max:
            error = TooManyConnectionsError(f"the node has {server.connections} connections, its maximum", hint="Try again later.")
            await send_final_error(stream, error, first_bytes, replace(server.limits, linger_seconds=CROWDED_LINGER_S))
            return
        server.connections += 1
        try:
            await _serve_admitted(server, stream, first_bytes, client)
        finally:
            server.connections -= 1


async def send_final_error(stream: trio.abc.Stream, error: ProtocolError | SqlError, data: bytes, limits: SessionLimits) -> None:
    """Tell a client why it gets no session, or loses it.  data: its first bytes.  The caller closes the connection."""
    await send_last(stream, final_error(error, is_native=not is_postgres(data)), limits)


def final_error(error: ProtocolError | SqlError, *, is_native: bool) -> bytes:
    """Encode the error that ends a connection."""
    shown = error if isinstance(error, SqlError) else ProtocolViolationError(str(error))
    return encode_message(error_message(SESSION_STREAM, shown)) if is_native else error_response(shown, is_fatal=True)


def internal_error() -> InternalError:
    """Return the error for a bug that no session can report."""
    return InternalError("internal error", hint="The log of the node has more; please report it.")


def claimed_tenant(data: bytes) -> Tenant | None:
    """Return the names in a client's first message, unchecked; None if that is incomplete or wrong."""
    with suppress(ProtocolError, SqlError):
        if not is_postgres(data):
            frames = FrameReader(frame_bytes_max=len(data)).receive(data[MAGIC_BYTES:])
            if frames and type(hello := decode_client_message(frames[0])) is Hello:
                return Tenant(hello.database, hello.user, hello.options.get("application_name", ""))
        elif type(first := decode_first(data[4 : int.from_bytes(data[:4], "big")])) is Startup:
            user = first.parameters.get("user", "")
            return Tenant(first.parameters.get("database") or user, user, first.parameters.get("application_name", ""))
    return None


async def _serve_admitted(server: SessionServer, stream: trio.abc.Stream, data: bytes, client: Client) -> None:
    connection: PostgresConnection | NativeConnection | None = None
    try:
        with trio.move_on_after(server.limits.handshake_seconds) as scope:
            while len(data) < MAGIC_BYTES:
                data += await read_some(stream, server.limits)
            if is_postgres(data):
                connection = await accept_postgres(stream, data, server, client)
            else:
                connection = await NativeHandshake(stream, server).open(data, client)
        if scope.cancelled_caught:
            raise SqlConnectionError(f"the log-in did not finish within {server.limits.handshake_seconds:g} seconds")
    except (ProtocolError, SqlError) as error:
        await send_final_error(stream, error, data, server.limits)
    except trio.BrokenResourceError, trio.ClosedResourceError:
        pass
    except Exception:  # the root of a log-in
        _LOG.exception("a log-in ended by an internal error")
        await send_final_error(stream, internal_error(), data, server.limits)
    if connection is None:
        return
    try:
        if (ending := await connection.run()) is not None:
            await send_final_error(stream, ending, data, server.limits)
    except Exception:
        # The root of the task: even the answer to a bug has failed.
        _LOG.exception("session %d ended by an internal error", connection.session.session_id)
        await connection.send_bug(internal_error())
    finally:
        server.remove(connection.session)
