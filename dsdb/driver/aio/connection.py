"""Connections for asyncio and trio.

    async with await dsdb.connect_async("dsdb://localhost") as connection:
        async for row in await connection.execute("SELECT …"): …

Invariants:
- Tasks may share a connection; their calls wait for each other.
- A cancelled call cancels its statement, which fails an open transaction.  The session stays.
"""

import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from enum import Enum
from string.templatelib import Template
from types import TracebackType
from typing import TYPE_CHECKING, Any

import anyio
import anyio.to_thread

from dsdb.driver.aio.cursor import AsyncCursor
from dsdb.driver.aio.greenlets import AsyncIo, in_greenlet
from dsdb.driver.connection import Connection
from dsdb.driver.embedded import EmbeddedNode, open_node
from dsdb.driver.failover.losses import Losses
from dsdb.driver.frames.change_stream import ChangeStream, check_name
from dsdb.driver.notifications.backlog import Notify
from dsdb.driver.notifications.waiting import Notifications, NotifyLimit
from dsdb.driver.parameters.names import NO_PARAMETERS, Parameters
from dsdb.driver.target import RowFactory, Target, parse_target
from dsdb.driver.tenants import Tenant, at_leaseholder
from dsdb.driver.transaction_blocks import RUN_ATTEMPTS_MAX, Retries
from dsdb.errors import OperationalError
from dsdb.sql.ports.transaction_status import TransactionStatus

if TYPE_CHECKING:
    import pyarrow as pa


END_S = 5.0
"""Time for a rollback or a Bye after the task was cancelled."""


class AsyncConnection:
    """A connection for event loops.  Its methods do what those of `dsdb.driver.connection.Connection` do."""

    def __init__(self, blocking: Connection, target: Target, node: EmbeddedNode | None) -> None:
        self._blocking = blocking
        self._target = target
        self._node = node
        self._lock = anyio.Lock()

    async def call[T](self, work: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call a blocking function of the driver while no other task uses the connection."""
        async with self._lock:
            return await in_greenlet(work, *arguments, **options)

    @property
    def transaction_status(self) -> TransactionStatus:
        """ACTIVE in a transaction, FAILED in one that must be rolled back after an error, otherwise NONE."""
        return self._blocking.transaction_status

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._blocking.closed

    @property
    def node_id(self) -> int:
        """Id of the node that the session is connected to."""
        return self._blocking.node_id

    @property
    def row_factory(self) -> RowFactory | None:
        """The row factory of new cursors; None for tuples."""
        return self._blocking.row_factory

    @row_factory.setter
    def row_factory(self, factory: RowFactory | None) -> None:
        self._blocking.row_factory = factory

    @property
    def autocommit(self) -> bool:
        """Whether each statement commits on its own."""
        return self._blocking.autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        self._blocking.autocommit = value

    async def set_autocommit(self, value: bool) -> None:
        """Set `autocommit`, after the calls of other tasks."""
        await self.call(setattr, self, "autocommit", value)

    @property
    def read_only(self) -> bool | None:
        """The value of `set_read_only`."""
        return self._blocking.read_only

    async def set_read_only(self, value: bool | None) -> None:
        """Set whether later transactions refuse writes."""
        await self.call(setattr, self._blocking, "read_only", value)

    @property
    def isolation_level(self) -> str | Enum | None:
        """The value of `set_isolation_level`."""
        return self._blocking.isolation_level

    async def set_isolation_level(self, value: str | Enum | None) -> None:
        """Set the isolation level of later transactions."""
        await self.call(setattr, self._blocking, "isolation_level", value)

    def cursor(self, *, row_factory: RowFactory | None = None) -> AsyncCursor:
        """Return a new cursor."""
        return AsyncCursor(self, self._blocking.cursor(row_factory=row_factory))

    async def execute(self, sql: str | Template, parameters: Parameters | None = NO_PARAMETERS) -> AsyncCursor:
        """Run a statement on a new cursor, and return the cursor."""
        return await self.cursor().execute(sql, parameters)

    def changes(self, table: str, *, since: int | None = None) -> "AsyncChangeStream":
        """Return an asynchronous iterator over the committed changes of a table.  `Connection.changes` describes it."""
        check_name(table)

        def begin() -> ChangeStream:
            node = None if self._node is None else self._node.share()
            return ChangeStream(Connection(self._target, node, AsyncIo()), table, since)

        return AsyncChangeStream(begin, since)

    def notifies(self, *, timeout: float | None = None, stop_after: int | None = None) -> "AsyncNotifies":
        """Return an asynchronous iterator over the notifications on the channels of LISTEN.  `Connection.notifies` describes it."""
        return AsyncNotifies(self._blocking, self.call, NotifyLimit(timeout, stop_after))

    async def create_function[F: Callable[..., Any]](
        self, function: F, name: str | None = None, *, replace: bool = False, side_effects: bool = False
    ) -> F:
        """Create a function in the database.  `Connection.create_function` describes it."""
        return await self.call(lambda: self._blocking.create_function(function, name, replace=replace, side_effects=side_effects))

    async def commit(self) -> None:
        """Commit the open transaction."""
        await self.call(self._blocking.commit)

    async def rollback(self) -> None:
        """Roll back the open transaction."""
        await self.call(self._blocking.rollback)

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Commit at the end of the block, and roll back on an exception.  A nested block is a savepoint."""
        block = self._blocking.transaction()
        await self.call(block.__enter__)
        try:
            yield
            # A cancellation during this wait must also end the block.
            await self._lock.acquire()
        except BaseException as error:
            with anyio.move_on_after(END_S, shield=True):
                await self.call(block.__exit__, type(error), error, error.__traceback__)
            raise
        try:
            await in_greenlet(block.__exit__, None, None, None)
        finally:
            self._lock.release()

    @property
    def losses(self) -> Losses:
        """The state that fail-overs have lost, for its pool."""
        return self._blocking.losses

    async def run[T](self, work: Callable[["AsyncConnection"], Awaitable[T]], *, attempts_max: int = RUN_ATTEMPTS_MAX) -> T:
        """Await `work(connection)` in a transaction, and again after SQLSTATE 40001 or 53000, so `work` may run several times."""
        retries = Retries(attempts_max)
        while True:
            try:
                async with self.transaction():
                    return await work(self)
            except OperationalError as error:
                if (pause_s := retries.pause_after(error)) is None:
                    raise
            await anyio.sleep(pause_s)

    async def close(self) -> None:
        """Close the session.  An open transaction is rolled back."""
        await self.call(self._blocking.close)
        if self._node is not None:
            node, self._node = self._node, None
            await anyio.to_thread.run_sync(node.close)

    async def __aenter__(self) -> "AsyncConnection":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        """Commit, or roll back on an exception.  Then close the connection."""
        try:
            if kind is None and not self.closed:
                await self.commit()
        finally:
            with anyio.move_on_after(END_S, shield=True):
                await self.close()


async def connect_async(
    target: str | os.PathLike[str] | None = None,
    *,
    autocommit: bool | None = None,
    password: str | None = None,
    tenant: Tenant | None = None,
    **options: Any,
) -> AsyncConnection:
    """Connect as `dsdb.connect` does, for use in asyncio or trio."""
    parsed, node = parse_target(target, autocommit=autocommit, password=password, **options), None
    if parsed.is_embedded:
        node, parsed = await anyio.to_thread.run_sync(open_node, parsed)
    try:
        blocking = await in_greenlet(Connection, parsed, None, AsyncIo())
        if tenant is not None:
            blocking = await in_greenlet(at_leaseholder, blocking, tenant, parsed, AsyncIo())
        return AsyncConnection(blocking, parsed, node)
    except BaseException:
        if node is not None:
            node.close()
        raise


class AsyncChangeStream:
    """An asynchronous iterator over Arrow record batches.  One task reads it; `aclose` ends it, also from another task.

    It runs a `ChangeStream` in greenlets, with a session of its own that opens with the first batch.  A cancelled task ends the stream
    and its session.  `resolved` stays what it was, so a later stream can continue there.
    """

    def __init__(self, begin: Callable[[], ChangeStream], since: int | None) -> None:
        self._begin = begin
        self._since = since
        self._stream: ChangeStream | None = None
        self._is_closed = False

    @property
    def resolved(self) -> int | None:
        """The timestamp up to which all changes were returned; None until the first round has ended."""
        return self._since if self._stream is None else self._stream.resolved

    def __aiter__(self) -> "AsyncChangeStream":
        return self

    async def __anext__(self) -> "pa.RecordBatch":
        """Return the next batch, and wait for it if nothing has changed.  Raises DatabaseError."""
        if self._is_closed:
            raise StopAsyncIteration
        if self._stream is None:
            self._stream = await in_greenlet(self._begin)
        batch: pa.RecordBatch | None = await in_greenlet(next, self._stream, None)
        if batch is None:
            raise StopAsyncIteration
        return batch

    async def aclose(self) -> None:
        """End the stream."""
        self._is_closed = True
        if self._stream is not None:
            await in_greenlet(self._stream.close)

    async def __aenter__(self) -> "AsyncChangeStream":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        with anyio.move_on_after(END_S, shield=True):
            await self.aclose()


class AsyncNotifies:
    """An asynchronous iterator over notifications.

    While a task waits for a notification, others may use the connection, and a cancellation leaves the session as it is.
    """

    def __init__(self, blocking: Notifications, call: Callable[..., Awaitable[Notify | None]], limit: NotifyLimit) -> None:
        """call: calls a function of the blocking driver."""
        self._blocking = blocking
        self._call = call
        self._limit = limit

    def __aiter__(self) -> "AsyncNotifies":
        return self

    async def __anext__(self) -> Notify:
        """Return the next notification, and wait for it if there is none.  Raises OperationalError."""
        limit = self._limit
        while not limit.is_reached:
            notify = await self._call(self._blocking.next_notify, reads=limit.may_read())
            if notify is not None:
                limit.count += 1
                return notify
            if (wait_s := limit.next_wait_s()) is not None:
                with self._blocking.watched_socket() as file, anyio.move_on_after(wait_s):
                    if file is not None:
                        await anyio.wait_readable(file)
        raise StopAsyncIteration
