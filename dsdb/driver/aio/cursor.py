"""A cursor for event loops.  Its methods do what those of `dsdb.driver.cursor.Cursor` do."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from dsdb.driver.cursor import Cursor
from dsdb.driver.parameters.names import Parameters
from dsdb.driver.values import Description

if TYPE_CHECKING:
    import pandas as pd
    import polars as pl
    import pyarrow as pa

T = TypeVar("T")


class Caller(Protocol):
    """The methods of a connection that its cursors use."""

    def call(self, work: Callable[..., T], *arguments: Any, **options: Any) -> Awaitable[T]:
        """Call a blocking function of the driver while no other task uses the connection."""


class AsyncCursor:
    """A cursor of an AsyncConnection."""

    def __init__(self, connection: Caller, blocking: Cursor) -> None:
        self._connection = connection
        self._blocking = blocking

    @property
    def description(self) -> Description | None:
        """A tuple of seven items for each column, with name and type first; None if the last statement returned no rows."""
        return self._blocking.description

    @property
    def rowcount(self) -> int:
        """Number of rows that the last statement returned or changed; −1 if it is not known, or not known yet."""
        return self._blocking.rowcount

    @property
    def statusmessage(self) -> str | None:
        """The command tag of the last statement, for example `INSERT 0 3`."""
        return self._blocking.statusmessage

    async def execute(self, sql: str, parameters: Parameters = ()) -> "AsyncCursor":
        """Run a statement, and return this cursor."""
        await self._connection.call(self._blocking.execute, sql, parameters)
        return self

    async def executemany(self, sql: str, parameters: Iterable[Parameters]) -> "AsyncCursor":
        """Run a statement once for each list or dictionary of parameters."""
        await self._connection.call(self._blocking.executemany, sql, parameters)
        return self

    async def fetchone(self) -> tuple[Any, ...] | None:
        """Return the next row, or None after the last one."""
        return await self._connection.call(self._blocking.fetchone)

    async def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        """Return up to `size` next rows."""
        return await self._connection.call(self._blocking.fetchmany, size)

    async def fetchall(self) -> list[tuple[Any, ...]]:
        """Return all remaining rows."""
        return await self._connection.call(self._blocking.fetchall)

    async def nextset(self) -> bool | None:
        """Switch to the result of the next statement, if `execute` ran several."""
        return await self._connection.call(self._blocking.nextset)

    async def fetch_arrow_table(self) -> "pa.Table":
        """Return the remaining rows as an Arrow table."""
        return await self._connection.call(self._blocking.fetch_arrow_table)

    async def fetch_df(self) -> "pd.DataFrame":
        """Return the remaining rows as a pandas data frame."""
        return await self._connection.call(self._blocking.fetch_df)

    async def fetch_polars(self) -> "pl.DataFrame":
        """Return the remaining rows as a Polars data frame."""
        return await self._connection.call(self._blocking.fetch_polars)

    async def adbc_ingest(
        self, table_name: str, data: Any, mode: str = "create", *, primary_key: Sequence[str] = (), index: bool | None = None
    ) -> int:
        """Insert many rows into a table, all or none.  Returns their number."""
        return await self._connection.call(self._blocking.adbc_ingest, table_name, data, mode, primary_key=primary_key, index=index)

    async def close(self) -> None:
        """Close the cursor."""
        await self._connection.call(self._blocking.close)

    async def __aiter__(self) -> AsyncIterator[tuple[Any, ...]]:
        while (row := await self.fetchone()) is not None:
            yield row

    async def __aenter__(self) -> "AsyncCursor":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        await self.close()
