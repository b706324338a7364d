"""Rows that the client sends with a statement: whole tables for its queries, or a stream of rows for COPY.

Invariants:
- A stream is read once.  A statement that has begun to read it is not retried.
"""

from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Protocol

import msgspec
import pyarrow as pa

from dsdb.sql.rows.client_tables import Columns, GivenTable


class InputStream(Protocol):
    """Rows that arrive from the client.

    columns: their names and types; is_begun: whether a statement has begun to read them.
    """

    columns: Columns
    is_begun: bool

    def batches(self) -> AsyncIterator[pa.RecordBatch]:
        """Stream the rows, in batches of the Arrow types of the columns.  The client waits while nobody reads.

        Raises SqlError if the client fails, or sends an invalid batch.
        """


class ResumedStream:
    """A stream whose first batch was read, and given back.  It must be read or closed."""

    def __init__(self, columns: Columns, first: pa.RecordBatch, rest: AsyncIterator[pa.RecordBatch]) -> None:
        self.columns, self.is_begun = columns, False
        self._first, self._rest = first, rest

    async def batches(self) -> AsyncIterator[pa.RecordBatch]:
        """Stream all rows."""
        self.is_begun = True
        async with aclosing(self):
            yield self._first
            async for batch in self._rest:
                yield batch

    async def aclose(self) -> None:
        """Give up the rest."""
        await self._rest.aclose()  # type: ignore[attr-defined]


class StatementInputs(msgspec.Struct, frozen=True, kw_only=True):
    """The tables and the stream of one statement.

    shape: names and types of their columns; a cached plan serves all inputs of one shape.
    """

    tables: tuple[GivenTable, ...] = ()
    stream: InputStream | None = None
    shape: tuple[object, ...] = ()

    @property
    def is_spent(self) -> bool:
        """Whether rows of the stream have been read, so that the statement cannot be retried."""
        return self.stream is not None and self.stream.is_begun


NO_INPUTS = StatementInputs()


def inputs_of(tables: tuple[GivenTable, ...], stream: InputStream | None) -> StatementInputs:
    """Return the inputs of a statement, with their shape."""
    shape = tuple((table.key, table.columns) for table in tables)
    return StatementInputs(tables=tables, stream=stream, shape=shape if stream is None else (*shape, stream.columns))
