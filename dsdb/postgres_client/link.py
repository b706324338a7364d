"""A connection to a PostgreSQL that never blocks the event loop: simple queries, and the copy modes of COPY and of replication.

libpq frames the messages and does TLS.  Only connecting and cancelling use a thread.

Invariants:
- At most one task reads, and one writes.  After an error or a cancellation the link must be closed.
- Methods raise SourceError.
"""

from __future__ import annotations

import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, Any

import trio

from dsdb.postgres_client.connections import check_library, connect
from dsdb.sql.ports.publishers import SourceError

if TYPE_CHECKING:
    import psycopg
    from psycopg.pq.abc import PGresult

PART_BYTES = 128 << 10
"""Data that is read between two checkpoints: a millisecond or two of work."""
CANCEL_S = 2.0
"""Time limit for cancelling a query when the link is closed."""
_LOOK_S = 1.0
"""libpq may read while it writes, so a reader looks into its buffer at least this often."""
_COPY_OUT, _FATAL_ERROR, _COPY_BOTH = 3, 7, 8
"""States of libpq's results."""


@asynccontextmanager
async def open_link(conninfo: str, **parameters: str) -> AsyncIterator[Link]:
    """Connect, as `connections.connect` does."""
    check_library()
    opened: list[psycopg.Connection[Any]] = []
    is_abandoned = threading.Event()

    def close_all() -> None:
        with suppress(IndexError):
            opened.pop().close()

    def open_one() -> None:
        with _failing_as("could not connect to the publisher"):
            opened.append(connect(conninfo, **parameters))
        if is_abandoned.is_set():
            close_all()

    try:
        await trio.to_thread.run_sync(open_one, abandon_on_cancel=True)
        link = Link(opened[0])
        try:
            yield link
        finally:
            await link.cancel()
    finally:
        is_abandoned.set()
        close_all()


@contextmanager
def _failing_as(what: str) -> Iterator[None]:
    import psycopg

    try:
        yield
    except psycopg.Error as error:
        raise SourceError(f"{what}: {' '.join(str(error).split())}") from None


class Link:
    """An open connection."""

    def __init__(self, connection: psycopg.Connection[Any]) -> None:
        self._connection, self._raw = connection, connection.pgconn
        self.server_version: int = self._raw.server_version
        """As 150004 for 15.4."""
        self._is_querying = self._is_copying = False
        self._writing = trio.Lock()

    async def query(self, sql: str) -> list[list[str | None]]:
        """Run statements, and return the rows of the last one.  If that begins a copy mode, `read` gives its data."""
        self._is_querying = True
        with _failing_as("the connection to the publisher was lost"):
            self._raw.send_query(sql.encode())
            await self._flush()
            result = await self._last_result()
        if result is None:
            return []
        self._is_copying = result.status in (_COPY_OUT, _COPY_BOTH)
        values = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
        return [[None if value is None else value.decode() for value in row] for row in values]

    async def read(self, wait_s: float = _LOOK_S) -> list[bytes] | None:
        """Return the next messages of a copy mode; none if nothing comes for some time, and None at its end."""
        raw, messages, size, deadline = self._raw, list[bytes](), 0, trio.current_time() + min(wait_s, _LOOK_S)
        next_message, has_read = raw.get_copy_data, False
        await trio.lowlevel.checkpoint()
        if not self._is_copying:
            return None
        with _failing_as("the connection to the publisher was lost"):
            while size < PART_BYTES:
                length, data = next_message(1)
                if length > 0:
                    messages.append(bytes(data))
                    size, has_read = size + length, False
                elif length < 0:
                    self._is_copying = False
                    await self._last_result()
                    break
                elif has_read and (messages or trio.current_time() >= deadline):
                    break
                else:
                    if has_read:
                        with trio.move_on_at(deadline):
                            await trio.lowlevel.wait_readable(raw.socket)
                    raw.consume_input()
                    has_read = True
        return messages

    async def write(self, message: bytes) -> None:
        """Send a message of the copy mode of replication."""
        async with self._writing:
            with _failing_as("the connection to the publisher was lost"):
                while not self._raw.put_copy_data(message):
                    await trio.lowlevel.wait_writable(self._raw.socket)
                await self._flush()

    async def cancel(self) -> None:
        """Cancel the running query.  The server would not notice a closed connection while it waits, and might still create a slot."""
        import psycopg

        if self._is_querying:
            with trio.CancelScope(shield=True), suppress(psycopg.Error):
                await trio.to_thread.run_sync(lambda: self._connection.cancel_safe(timeout=CANCEL_S))

    async def _flush(self) -> None:
        while self._raw.flush():
            await trio.lowlevel.wait_writable(self._raw.socket)

    async def _last_result(self) -> PGresult | None:
        """Read results until the server is ready, or begins a copy mode."""
        import psycopg

        last, failure = None, None
        try:
            while last is None or last.status not in (_COPY_OUT, _COPY_BOTH):
                while self._raw.is_busy():
                    await trio.lowlevel.wait_readable(self._raw.socket)
                    self._raw.consume_input()
                if (result := self._raw.get_result()) is None:
                    break
                last, failure = result, failure or (_error_of(result) if result.status == _FATAL_ERROR else None)
            self._is_querying = False
        except psycopg.Error:
            # A server that ends the connection says why before it does.
            if failure is None:
                raise
        if failure is not None:
            raise failure
        return last


def _error_of(result: PGresult) -> SourceError:
    sqlstate, message, detail, hint = [(result.error_field(ord(code)) or b"").decode(errors="replace") for code in "CMDH"]
    message = message or " ".join(result.error_message.decode(errors="replace").split())
    error = SourceError(f"the publisher reports: {message}", detail=detail or None, hint=hint or None)
    error.sqlstate = sqlstate or error.sqlstate
    return error
