"""Our clients behind one interface: the driver, its event loops and pools, SQLAlchemy and the shell.  All are in autocommit."""

import io
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

import anyio
import anyio.from_thread
import sqlalchemy

import dsdb
from dsdb.cli.shell.completion import CatalogNames
from dsdb.cli.shell.runner import Shell
from dsdb.driver.target import parse_target

SLEEP = "SELECT pg_sleep(60)"


class ShellError(Exception):
    """The shell has printed an error."""


ERRORS = (dsdb.Error, sqlalchemy.exc.DBAPIError, ShellError)


@contextmanager
def ctrl_c(wait: Callable[[], None]) -> Iterator[None]:
    """Send SIGINT to this thread when `wait` has returned in another one."""

    def press() -> None:
        wait()
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    before, thread = signal.signal(signal.SIGINT, signal.default_int_handler), threading.Thread(target=press)
    thread.start()
    try:
        with suppress(KeyboardInterrupt, ShellError):
            yield
    finally:
        thread.join()
        signal.signal(signal.SIGINT, before)


def rows_of(connection, sql: str) -> object:
    cursor = connection.execute(sql)
    return cursor.description and cursor.fetchall()


class Driver:
    keeps_transactions = True

    def __init__(self, url: str, stack: ExitStack) -> None:
        self.connection = dsdb.connect(url)
        stack.callback(self.connection.close)

    def run(self, sql: str) -> object:
        return rows_of(self.connection, sql)

    def ask(self, query: str) -> object:
        """Run a query that shows state."""
        return self.run(query)

    def interrupt(self, wait_asleep: Callable[[], None]) -> None:
        """Run SLEEP, and interrupt it."""
        with ctrl_c(wait_asleep):
            self.run(SLEEP)


class Retrying(Driver):
    keeps_transactions = False

    def ask(self, query: str) -> object:
        return self.connection.run(partial(rows_of, sql=query))


class Pooled(Driver):
    keeps_transactions = False

    def __init__(self, url: str, stack: ExitStack) -> None:
        self.pool = stack.enter_context(dsdb.Pool(url, size_max=1))

    def run(self, sql: str) -> object:
        with self.pool.connection() as connection:
            return rows_of(connection, sql)


class Async(Driver):
    def __init__(self, url: str, stack: ExitStack, backend: str) -> None:
        self.portal = stack.enter_context(anyio.from_thread.start_blocking_portal(backend))
        self.open(url, stack)

    def open(self, url: str, stack: ExitStack) -> None:
        self.connection = self.portal.call(dsdb.connect_async, url)
        stack.callback(self.portal.call, self.connection.close)

    async def rows(self, sql: str) -> object:
        cursor = await self.connection.execute(sql)
        return cursor.description and await cursor.fetchall()

    def run(self, sql: str) -> object:
        return self.portal.call(self.rows, sql)

    def interrupt(self, wait_asleep: Callable[[], None]) -> None:
        async def cancel() -> None:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self.rows, SLEEP)
                await anyio.to_thread.run_sync(wait_asleep)
                tasks.cancel_scope.cancel()

        self.portal.call(cancel)


class AsyncPooled(Async):
    keeps_transactions = False

    def open(self, url: str, stack: ExitStack) -> None:
        self.pool = stack.enter_context(self.portal.wrap_async_context_manager(dsdb.AsyncPool(url, size_max=1)))

    async def rows(self, sql: str) -> object:
        async with self.pool.connection() as self.connection:
            return await super().rows(sql)


class Alchemy(Driver):
    keeps_transactions = False

    def __init__(self, url: str, stack: ExitStack) -> None:
        engine = sqlalchemy.create_engine("dsdb://", creator=partial(dsdb.connect, url))
        stack.callback(engine.dispose)
        self.connection = stack.enter_context(engine.connect())

    def run(self, sql: str) -> object:
        try:
            result = self.connection.exec_driver_sql(sql)
            return result.returns_rows and result.all()
        finally:
            self.connection.rollback()


class Typed(Driver):
    def __init__(self, url: str, stack: ExitStack) -> None:
        self.shell = Shell(parse_target(url), output_format="csv", out=io.StringIO(), err=io.StringIO())
        stack.callback(self.shell.close)

    def run(self, sql: str) -> object:
        self.shell.out, self.shell.err = io.StringIO(), io.StringIO()
        if not self.shell.run_lines(io.StringIO(sql + "\n"), bool):
            raise ShellError(self.shell.err.getvalue())
        return self.shell.out.getvalue()


class Completing(Typed):
    """Presses Tab, whose errors the shell does not show."""

    keeps_transactions = False

    def ask(self, query: str) -> object:
        CatalogNames(self.shell).tables("shop")
        return self.run(query)


CLIENTS = {
    "driver": Driver,
    "run": Retrying,
    "pool": Pooled,
    "sqlalchemy": Alchemy,
    "shell": Typed,
    "completion": Completing,
    **{backend: partial(Async, backend=backend) for backend in ("asyncio", "trio")},
    **{f"{backend} pool": partial(AsyncPooled, backend=backend) for backend in ("asyncio", "trio")},
}
