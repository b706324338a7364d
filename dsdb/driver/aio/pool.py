"""A pool of connections for the tasks of one event loop.

    async with dsdb.AsyncPool("dsdb://h1,h2/shop") as pool, pool.connection(tenant=("orders", 42)) as connection:
        await connection.execute("UPDATE …")

Not here: which connection a task gets (`dsdb.driver.lending`).
"""

import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any

import anyio
import anyio.to_thread

from dsdb.driver.aio.connection import END_S, AsyncConnection
from dsdb.driver.aio.greenlets import AsyncIo, in_greenlet
from dsdb.driver.connection import Connection
from dsdb.driver.embedded import EmbeddedNode, open_node
from dsdb.driver.lending import SIZE_MAX, WAIT_S, Lender, check_size, exhausted
from dsdb.driver.target import parse_target
from dsdb.driver.tenants import Tenant
from dsdb.errors import InterfaceError


class AsyncPool:
    """Does what `dsdb.Pool` does, within `async with`."""

    def __init__(
        self,
        target: str | os.PathLike[str] | None = None,
        *,
        size_max: int = SIZE_MAX,
        wait_s: float = WAIT_S,
        autocommit: bool | None = None,
        password: str | None = None,
        **options: Any,
    ) -> None:
        check_size(size_max)
        self._target = parse_target(target, autocommit=autocommit, password=password, **options)
        self._size_max, self._wait_s = size_max, wait_s
        self._node: EmbeddedNode | None = None
        self._lender: Lender | None = None

    async def __aenter__(self) -> "AsyncPool":
        """Open the first connection, so that a wrong target is noticed at once."""
        if self._lender is not None:
            raise InterfaceError("the pool was opened before", hint="Create another one.")
        if self._target.is_embedded:
            self._node, self._target = await anyio.to_thread.run_sync(open_node, self._target)
        self._slots = anyio.Semaphore(self._size_max)
        self._lender = Lender(partial(Connection, self._target, None, AsyncIo()), self._target, AsyncIo(), self._size_max)
        try:
            async with self.connection():
                return self
        except BaseException:
            await self.__aexit__()
            raise

    async def __aexit__(self, *_: object) -> None:
        assert self._lender is not None, "the pool was not opened"
        with anyio.move_on_after(END_S, shield=True):
            await in_greenlet(self._lender.close)
            self._slots.release()  # each waiting task fails, and wakes the next
            if self._node is not None:
                await anyio.to_thread.run_sync(self._node.close)

    @contextlib.asynccontextmanager
    async def connection(self, *, tenant: Tenant | None = None) -> AsyncIterator[AsyncConnection]:
        """Lend a connection for a block.  `Pool.connection` describes it."""
        if (lender := self._lender) is None:
            raise InterfaceError("the pool is not open", hint="Write: async with dsdb.AsyncPool(url) as pool.")
        await self._wait_slot()
        try:
            blocking = await in_greenlet(lender.take, tenant)
            try:
                yield (connection := AsyncConnection(blocking, self._target, None))
                if not connection.closed:
                    await connection.commit()
            finally:
                with anyio.move_on_after(END_S, shield=True):
                    await in_greenlet(lender.give_back, blocking)
        finally:
            self._slots.release()

    async def _wait_slot(self) -> None:
        with contextlib.suppress(anyio.WouldBlock):
            return self._slots.acquire_nowait()
        with anyio.move_on_after(self._wait_s):
            return await self._slots.acquire()
        raise exhausted(self._size_max, self._wait_s)

    async def run[T](self, work: Callable[[AsyncConnection], Awaitable[T]], *, tenant: Tenant | None = None) -> T:
        """Call `AsyncConnection.run` with a connection of the pool."""
        async with self.connection(tenant=tenant) as connection:
            with connection.losses.muted(forgets=True):
                return await connection.run(work)
