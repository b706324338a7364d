"""dsdb: a distributed SQL database in Python.

    import dsdb
    connection = dsdb.connect("dsdb://root@localhost:7432/defaultdb")     # a cluster
    connection = dsdb.connect("path/")                                    # an embedded database in a directory
    connection = dsdb.connect()                                           # an embedded database in memory

The names here are those of PEP 249.  `dsdb.driver` contains the driver and `dsdb.node` the node; `connect` imports them when needed.

PYTEST_DONT_REWRITE: without this word, pytest warns if a program has imported dsdb before pytest loads its plugin.
"""

import contextlib
import importlib
import os
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from dsdb.driver.typeobjects import (
    BINARY,
    DATETIME,
    NUMBER,
    ROWID,
    STRING,
    Binary,
    Date,
    DateFromTicks,
    Time,
    TimeFromTicks,
    Timestamp,
    TimestampFromTicks,
)
from dsdb.errors import (
    DatabaseError,
    DataError,
    Error,
    IntegrityError,
    InterfaceError,
    InternalError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    SerializationFailure,
    SessionStateLost,
    UnknownOutcome,
    Warning,
)
from dsdb.large_imports import defer_imports

if TYPE_CHECKING:
    from dsdb.driver.aio.connection import AsyncConnection
    from dsdb.driver.aio.pool import AsyncPool
    from dsdb.driver.connection import Connection
    from dsdb.driver.pool import Pool
    from dsdb.driver.tenants import Tenant
    from dsdb.sql.types.ranges.values import Multirange, Range

__version__ = "0.7.0"

apilevel = "2.0"
threadsafety = 2
"""Threads may share the module and connections."""
paramstyle = "qmark"


def connect(
    target: str | os.PathLike[str] | None = None,
    *,
    autocommit: bool | None = None,
    password: str | None = None,
    tenant: "Tenant | None" = None,
    **options: Any,
) -> "Connection":
    """Connect to a cluster (a dsdb:// or postgresql:// URL), to an embedded database in a directory (a path), or to one in memory (None).

    Without `autocommit=True` the first statement begins a transaction, and `commit()` ends it.  Without `password`, it comes from the URL,
    from DSDB_PASSWORD or from ~/.pgpass.  tenant: a table's name, or a tuple of that and values of its first key columns; if possible,
    the connection goes to the node that serves these rows.

    options: host, port, user, dbname and any option of a URL, whose values they replace.  paramstyle="pyformat" takes psycopg's `%s`;
    row_factory is one of `dsdb.rows`; discover_nodes=True also uses the nodes that the URL does not name; dialect="duckdb" reads its SQL.
    """
    defer_imports()
    from dsdb.driver.connection import connect_to
    from dsdb.driver.io import BLOCKING
    from dsdb.driver.target import parse_target
    from dsdb.driver.tenants import at_leaseholder

    connection = connect_to(parsed := parse_target(target, autocommit=autocommit, password=password, **options))
    return connection if tenant is None else at_leaseholder(connection, tenant, parsed, BLOCKING)


async def connect_async(
    target: str | os.PathLike[str] | None = None,
    *,
    autocommit: bool | None = None,
    password: str | None = None,
    tenant: "Tenant | None" = None,
    **options: Any,
) -> "AsyncConnection":
    """Connect as `connect` does, for use in asyncio or trio."""
    defer_imports()
    with _needing_async_extra("connect_async()"):
        from dsdb.driver.aio.connection import connect_async as connect_driver
    return await connect_driver(target, autocommit=autocommit, password=password, tenant=tenant, **options)


@contextlib.contextmanager
def _needing_async_extra(what: str) -> Iterator[None]:
    try:
        yield
    except ModuleNotFoundError as error:
        if error.name not in ("anyio", "greenlet"):
            raise
        raise ModuleNotFoundError(f"{what} needs {error.name}: pip install 'dsdb[async]'", name=error.name) from None


def __getattr__(name: str) -> object:
    """Load the pools, the row factories and the classes of ranges at their first use."""
    if name == "rows":
        return importlib.import_module("dsdb.rows")
    if name in ("Range", "Multirange"):
        from dsdb.sql.types.ranges import values

        return getattr(values, name)
    if name == "Pool":
        from dsdb.driver.pool import Pool

        return Pool
    if name == "AsyncPool":
        with _needing_async_extra(name):
            from dsdb.driver.aio.pool import AsyncPool
        return AsyncPool
    raise AttributeError(f"module 'dsdb' has no attribute {name!r}")


__all__ = [
    "BINARY",
    "DATETIME",
    "NUMBER",
    "ROWID",
    "STRING",
    "Binary",
    "DataError",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "Error",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "NotSupportedError",
    "OperationalError",
    "Pool",
    "ProgrammingError",
    "SerializationFailure",
    "SessionStateLost",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "UnknownOutcome",
    "Warning",
    "apilevel",
    "connect",
    "connect_async",
    "paramstyle",
    "threadsafety",
]
if TYPE_CHECKING:
    # Only for type checkers: at run time, `from dsdb import *` would hide the `Range` of a released program, such as psycopg's.
    __all__ += ["AsyncPool", "Multirange", "Range"]
