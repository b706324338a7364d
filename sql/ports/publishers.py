"""The interface to the servers that subscriptions read (implemented by `dsdb.postgres_client`)."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol, TypeAlias

import msgspec

from dsdb.sql.errors import SqlConnectionError

SourceColumns: TypeAlias = tuple[tuple[str, int, int], ...]
"""The name of each column that the source sends, and the oid and the modifier of its type there."""


class SourceError(SqlConnectionError):
    """The source cannot be reached, or has refused something.  In that case `sqlstate` is its own."""


class PublishedTable(msgspec.Struct, frozen=True, kw_only=True):
    """A table of some publications.  row_filter: a condition in SQL."""

    oid: int
    schema: str
    name: str
    is_partitioned: bool = False
    columns: SourceColumns = ()
    row_filter: str | None = None
    generated: frozenset[str] = frozenset()
    """Those of its columns that the source computes from others."""


class Publisher(Protocol):
    """A connection to a source.  Its methods raise SourceError."""

    async def log_end(self) -> int:
        """Return the position up to which its log is durable."""

    async def publications(self) -> list[str]:
        """Return the names of its publications."""

    async def tables(self, publications: Sequence[str]) -> list[PublishedTable]:
        """Return the tables of some publications.  Raises FeatureNotSupportedError if these send different columns of one."""

    async def create_slot(self, name: str) -> int:
        """Create a slot, and return its position.  This waits for the source's open transactions."""

    async def drop_slot(self, name: str) -> bool:
        """Drop a slot as soon as nobody reads it.  Return whether it existed."""


class Publishers(Protocol):
    """Opens such connections.  Its methods raise SqlSyntaxError for a wrong string, and FeatureNotSupportedError without the library."""

    async def without_passwords(self, conninfo: str) -> str:
        """Check a connection string, and return it without its secrets."""

    def connect(self, conninfo: str, application: str) -> AbstractAsyncContextManager[Publisher]:
        """Connect.  application: the name that the source shows, unless the string has one.  Raises SourceError."""
