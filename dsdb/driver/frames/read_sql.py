"""Lets `pandas.read_sql` take `params` and `chunksize` on dsdb's ADBC connections.

pandas refuses both before it calls the driver.  So this wraps its method, runs the query, and hands it the result to convert.
It also wraps `to_sql`, which removes the old rows in one statement and sends the new ones in another.

Invariants:
- Calls on other connections, and reads without these options, reach pandas unchanged.
"""

import functools
import logging
from collections.abc import Callable, Iterator
from typing import Any

import pyarrow as pa

_HINTS = {
    "read_query": "Leave the option out, or use a connection of SQLAlchemy.",
    "to_sql": "Leave the option out: dsdb sends the rows in batches anyway.  A connection of SQLAlchemy takes all options.",
}
"""For the options that pandas still refuses, by its method."""


@functools.cache
def extend_read_sql(connection_class: type[Any]) -> None:
    """Wrap pandas' methods for the connections of a class, if pandas is installed and has them."""
    try:
        from pandas.io import sql as pandas_sql
    except ImportError:
        return
    ADBCDatabase: Any = getattr(pandas_sql, "ADBCDatabase", None)
    if not all(hasattr(ADBCDatabase, name) for name in _HINTS):
        message = "dsdb cannot extend this release of pandas: read_sql may refuse params and chunksize, and to_sql replaces in two steps"
        logging.getLogger("dsdb.driver").warning(message)
        return
    original = ADBCDatabase.read_query

    @functools.wraps(original)
    def read_query(database: Any, sql: str, *arguments: Any, **options: Any) -> Any:
        parameters, chunk_rows = options.get("params"), options.get("chunksize")
        if not isinstance(database.con, connection_class) or (parameters is None and chunk_rows is None):
            return original(database, sql, *arguments, **options)
        if chunk_rows is not None and chunk_rows < 1:
            raise ValueError(f"chunksize is {chunk_rows}, expected at least 1")

        def frame_of(table: pa.Table) -> Any:
            return original(ADBCDatabase(_Fetched(table)), sql, *arguments, **options | {"params": None, "chunksize": None})

        cursor = database.con.cursor()
        cursor.execute(sql, parameters)
        if chunk_rows is None:
            return frame_of(cursor.fetch_arrow_table())
        return map(frame_of, _chunks(cursor.fetch_record_batch(), chunk_rows))

    ADBCDatabase.read_query = read_query
    ADBCDatabase.to_sql = _replacing_atomically(ADBCDatabase.to_sql, connection_class)
    for name, hint in _HINTS.items():
        setattr(ADBCDatabase, name, _with_hint(getattr(ADBCDatabase, name), hint, connection_class))


def _replacing_atomically(method: Callable[..., Any], connection_class: type) -> Callable[..., Any]:
    @functools.wraps(method)
    def to_sql(database: Any, *arguments: Any, **options: Any) -> Any:
        write = functools.partial(method, database, *arguments, **options)
        replaces = isinstance(database.con, connection_class) and options.get("if_exists") in ("replace", "delete_rows")
        return database.con.atomically(write) if replaces else write()

    return to_sql


def _with_hint(method: Callable[..., Any], hint: str, connection_class: type) -> Callable[..., Any]:
    @functools.wraps(method)
    def hinting(database: Any, *arguments: Any, **options: Any) -> Any:
        try:
            return method(database, *arguments, **options)
        except NotImplementedError as error:
            if isinstance(database.con, connection_class):
                error.add_note(f"HINT: {hint}")
            raise

    return hinting


def _chunks(reader: pa.RecordBatchReader, rows: int) -> Iterator[pa.Table]:
    """Yield tables of so many rows, and then the rest.  As with other connections, an empty result is one empty table."""
    rest, has_yielded = pa.Table.from_batches([], reader.schema), False
    for batch in reader:
        rest = pa.concat_tables([rest, pa.Table.from_batches([batch])])
        while len(rest) >= rows:
            yield rest.slice(0, rows)
            rest, has_yielded = rest.slice(rows), True
    if len(rest) or not has_yielded:
        yield rest


class _Fetched:
    """A connection and its cursor, whose result has been fetched already."""

    def __init__(self, table: pa.Table) -> None:
        self._table = table

    def cursor(self) -> "_Fetched":
        return self

    def execute(self, sql: str) -> None:
        """Do nothing, because the query has run."""

    def fetch_arrow_table(self) -> pa.Table:
        return self._table

    def __enter__(self) -> "_Fetched":
        return self

    def __exit__(self, *error: object) -> None:
        """Do nothing, because nothing is open."""
