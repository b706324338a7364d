"""A cursor for event loops.  Its methods do what those of `dsdb.driver.cursor.Cursor` do."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from string.templatelib import Template
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.cursor import Cursor
from dsdb.driver.parameters.names import NO_PARAMETERS, Parameters
from dsdb.driver.target import RowFactory
from dsdb.driver.values import Description
from dsdb.errors import InterfaceError

if TYPE_CHECKING:
    import pandas as pd
    import polars
    import pyarrow as pa


class Caller(Protocol):
    """The methods of a connection that its cursors use."""

    def call[T](self, work: Callable[..., T], *arguments: Any, **options: Any) -> Awaitable[T]:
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

    @property
    def row_factory(self) -> RowFactory | None:
        """Makes the rows that fetches return; None for tuples."""
        return self._blocking.row_factory

    @row_factory.setter
    def row_factory(self, factory: RowFactory | None) -> None:
        self._blocking.row_factory = factory

    async def execute(self, sql: str | Template, parameters: Parameters | None = NO_PARAMETERS) -> "AsyncCursor":
        """Run a statement, and return this cursor."""
        await self._connection.call(self._blocking.execute, sql, parameters)
        return self

    async def executemany(self, sql: str, parameters: Iterable[Parameters]) -> "AsyncCursor":
        """Run a statement once for each list or dictionary of parameters."""
        await self._connection.call(self._blocking.executemany, sql, parameters)
        return self

    async def fetchone(self) -> Any:
        """Return the next row, or None after the last one."""
        return await self._connection.call(self._blocking.fetchone)

    async def fetchmany(self, size: int | None = None) -> list[Any]:
        """Return up to `size` next rows."""
        return await self._connection.call(self._blocking.fetchmany, size)

    async def fetchall(self) -> list[Any]:
        """Return all remaining rows."""
        return await self._connection.call(self._blocking.fetchall)

    async def nextset(self) -> bool | None:
        """Switch to the result of the next statement, if `execute` ran several."""
        return await self._connection.call(self._blocking.nextset)

    async def df(self, *, exact: bool = False) -> "pd.DataFrame":
        """Return the remaining rows as a pandas frame with types that compute."""
        return await self._connection.call(self._blocking.df, exact=exact)

    async def pl(self, *, exact: bool = False) -> "polars.DataFrame":
        """Return the remaining rows as a Polars frame with types that compute."""
        return await self._connection.call(self._blocking.pl, exact=exact)

    async def arrow(self, *, exact: bool = False) -> "pa.Table":
        """Return the remaining rows as an Arrow table with types that compute."""
        return await self._connection.call(self._blocking.arrow, exact=exact)

    async def arrow_batches(self, *, exact: bool = False) -> "AsyncIterator[pa.RecordBatch]":
        """Receive the remaining rows in batches, with the types of `arrow`."""
        batches = self._blocking.arrow_batches(exact=exact)
        while (batch := await self._connection.call(lambda: next(batches, None))) is not None:
            yield batch

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Give a result that has arrived to another library.  Raises InterfaceError for a larger one, because this cannot await."""
        if self._blocking.is_streaming:
            hint = "Pass `await cursor.arrow()` instead, or use `async for batch in cursor.arrow_batches()`."
            raise InterfaceError("an Arrow stream cannot await the rows of a large result", hint=hint)
        return self._blocking.__arrow_c_stream__(requested_schema)

    def _repr_html_(self) -> str:
        """Return the next rows as an HTML table for a notebook, if they have arrived."""
        if self._blocking.is_streaming:
            return "<p>A large result: <code>await cursor.df()</code> shows it.</p>"
        return self._blocking._repr_html_()

    async def fetch_arrow_table(self) -> "pa.Table":
        """Return the remaining rows as an Arrow table."""
        return await self._connection.call(self._blocking.fetch_arrow_table)

    async def fetch_df(self) -> "pd.DataFrame":
        """Return the remaining rows as a pandas data frame."""
        return await self._connection.call(self._blocking.fetch_df)

    async def fetch_polars(self) -> "polars.DataFrame":
        """Return the remaining rows as a Polars data frame."""
        return await self._connection.call(self._blocking.fetch_polars)

    async def adbc_ingest(
        self,
        table_name: str,
        data: Any,
        mode: str = "create",
        *,
        primary_key: Sequence[str] = (),
        index: bool | None = None,
        **options: Any,
    ) -> int:
        """Insert many rows into a table, all or none.  Returns their number.  options: the others of the blocking cursor."""
        return await self._connection.call(
            self._blocking.adbc_ingest, table_name, data, mode, primary_key=primary_key, index=index, **options
        )

    async def adbc_execute_partitions(
        self, operation: str | Template, parameters: Parameters | None = None, *, partitions: int | None = None
    ) -> "tuple[list[bytes], pa.Schema]":
        """Divide a query's result into partitions of one snapshot.  Returns their descriptors, and the schema."""
        return await self._connection.call(self._blocking.adbc_execute_partitions, operation, parameters, partitions=partitions)

    async def adbc_read_partition(self, partition: bytes) -> "AsyncCursor":
        """Make a partition the result of this cursor, and return the cursor."""
        await self._connection.call(self._blocking.adbc_read_partition, partition)
        return self

    async def close(self) -> None:
        """Close the cursor."""
        await self._connection.call(self._blocking.close)

    async def __aiter__(self) -> AsyncIterator[Any]:
        while rows := await self.fetchmany(1):
            yield rows[0]

    async def __aenter__(self) -> "AsyncCursor":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        await self.close()
