"""`Cursor.adbc_ingest`: inserts or upserts many rows, all or none, and creates the table if wanted.

    CREATE TABLE "t" (…) from the Arrow schema ▸ COPY "t" ("a", "b") FROM STDIN, followed by the rows          in one transaction

Invariants:
- A failed call leaves neither rows nor a table.  In a transaction that was open before, it rolls back to a savepoint.
- After a serialization failure the rows are sent again, if they can be read again and no transaction was open before.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.giving import Given
from dsdb.driver.results import Streamed
from dsdb.driver.tables import TableSource, check_zone, time_zones
from dsdb.driver.transaction_blocks import Retries
from dsdb.errors import DatabaseError, NotSupportedError, OperationalError, ProgrammingError
from dsdb.large_imports import deferrable_imports

with deferrable_imports():
    from dsdb.files import text_rows

if TYPE_CHECKING:
    from dsdb.driver.frames.kept_types import KeptTypes
    from dsdb.driver.results import Answer

MODES = ("create", "append", "replace", "create_append", "upsert")
_OF_EXISTING = ("append", "upsert")
"""The modes that create no table."""
ATTEMPTS_MAX = 5
_PAUSE_SECONDS = 0.1
_TEMPORARY = '"pg_temp".'


class IngestConnection(Protocol):
    """The methods of a connection that an ingest uses."""

    @property
    def autocommit(self) -> bool:
        """Whether each statement commits on its own."""

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""

    @property
    def database(self) -> str:
        """Name of the session's database."""

    def transaction(self) -> contextlib.AbstractContextManager[object]:
        """Return a context manager for a transaction, or for a savepoint in the open one."""

    def end_transaction(self, *, commit: bool) -> None:
        """Commit or roll back the open transaction."""

    def run_statement(self, sql: str, parameters: Sequence[Any], given: Sequence[Given] = ()) -> "Answer":
        """Run a statement."""

    def pause(self, seconds: float) -> None:
        """Wait before another attempt."""


def ingest(
    connection: IngestConnection,
    table_name: str,
    data: Any,
    mode: str,
    *,
    catalog_name: str | None = None,
    db_schema_name: str | None = None,
    temporary: bool = False,
    primary_key: Sequence[str] = (),
    index: bool | None = None,
    keep_types: bool = False,
    truncate_nanoseconds: bool = False,
    progress: Callable[[int], None] | None = None,
) -> int:
    """Insert rows into a table, as `Cursor.adbc_ingest` describes.  progress: called with the number of rows sent so far."""
    from dsdb.driver.frames.kept_types import KeptTypes

    if mode not in MODES:
        raise ProgrammingError(f"the mode of an ingest is {mode!r}", hint=f"It is one of {', '.join(MODES)}.")
    schema = _schema_of(connection, catalog_name, db_schema_name, temporary=temporary)
    if primary_key and mode in _OF_EXISTING:
        raise ProgrammingError("a table that is there has its primary key", hint="Leave primary_key out.")
    key = (primary_key,) if isinstance(primary_key, str) else tuple(primary_key)
    qualifier = "" if schema is None else f"{quoted(schema)}."
    table, source = qualifier + quoted(table_name), data
    if not isinstance(data, text_rows.GuessedSource):
        source = TableSource(data, what="what is ingested", index=index, keep_types=keep_types, truncate_nanoseconds=truncate_nanoseconds)
    makes_types = keep_types and mode not in _OF_EXISTING
    of_types = None if schema == "pg_temp" else qualifier
    kept = (lambda owner: KeptTypes(data, source.arrow_schema, source.table, of_types, owner)) if makes_types else None
    retries = Retries(ATTEMPTS_MAX, _PAUSE_SECONDS)
    while True:
        given = Given(source, progress=progress)
        is_own = not connection.in_transaction
        try:
            count = _attempt(connection, partial(_run, connection, table, source, mode, key, given, kept), is_one=mode in _OF_EXISTING)
            break
        except text_rows.TypesChangedError:
            # This happens at most once, because the source has now read all of its rows.
            continue
        except OperationalError as error:
            if not is_own or given.is_consumed or (pause_s := retries.pause_after(error)) is None:
                raise
            connection.pause(pause_s)
    if makes_types or mode == "replace":
        _drop_unused_types(connection)
    return count


def _schema_of(connection: IngestConnection, catalog_name: str | None, db_schema_name: str | None, *, temporary: bool) -> str | None:
    """Return the schema of the table, or None if the search path decides.  Raises NotSupportedError, ProgrammingError."""
    if catalog_name not in (None, connection.database):
        message = f'the session is in database "{connection.database}", not in "{catalog_name}"'
        raise NotSupportedError(message, sqlstate="0A000", hint="Connect to that one.")
    if temporary and db_schema_name is not None:
        raise ProgrammingError("a temporary table has no schema to choose", sqlstate="42P16")
    return "pg_temp" if temporary else db_schema_name


def _attempt(connection: IngestConnection, run: Callable[[], int], *, is_one: bool) -> int:
    """Run the statements in one transaction.  is_one: there is only one statement."""
    if connection.autocommit and not connection.in_transaction and is_one:
        return run()
    if connection.autocommit or connection.in_transaction:
        with connection.transaction():
            return run()
    # The first statement begins a transaction, which the user commits.  After a failure it is rolled back, as it holds nothing else.
    try:
        return run()
    except BaseException:
        with contextlib.suppress(DatabaseError):
            connection.end_transaction(commit=False)
        raise


def _run(
    connection: IngestConnection,
    table: str,
    source: "TableSource | text_rows.GuessedSource",
    mode: str,
    key: tuple[str, ...],
    given: Given,
    kept_types: "Callable[[str], KeptTypes] | None",
) -> int:
    names = [name for name, _ in source.columns]
    kept = kept_types(_rows(connection, "SELECT current_user")[0][0]) if kept_types else None
    for text in kept.statements if kept else ():
        _create_type(connection, text)
    for text in _create_statements(table, source, mode, key, kept):
        connection.run_statement(text, ())
    zones = time_zones(source.arrow_schema)
    for name, column_type, *_ in _rows(connection, f"SHOW COLUMNS FROM {table}") if zones else ():
        check_zone(name, zones.get(name), column_type)
    with explaining_old_nodes(is_upsert=mode == "upsert"):
        result = connection.run_statement(copy_text(table, names, is_upsert=mode == "upsert"), (), (given,)).next_result()
    assert result is not None, "a statement has a result"
    return result.row_count or 0


def _create_type(connection: IngestConnection, statement: str) -> None:
    """Create a type unless it exists."""
    connection.run_statement("SAVEPOINT _dsdb_type", ())
    try:
        connection.run_statement(statement, ())
    except DatabaseError as error:
        if error.sqlstate != "42710":
            raise
        connection.run_statement("ROLLBACK TO _dsdb_type", ())
    connection.run_statement("RELEASE _dsdb_type", ())


def _drop_unused_types(connection: IngestConnection) -> None:
    """Drop the user's kept types that nothing uses.  If another session is in the way, they stay until the next ingest."""
    from dsdb.driver.frames.kept_types import DROPPABLE_TYPES, UNUSED_TYPES

    is_committed = not connection.in_transaction
    try:
        with connection.transaction():
            # The first query is cheap, and spares most users the second.  A dropped type may leave others unused.
            while _rows(connection, DROPPABLE_TYPES) and (unused := _rows(connection, UNUSED_TYPES)):
                connection.run_statement(f"DROP TYPE {', '.join(f'{quoted(schema)}.{quoted(name)}' for schema, name in unused)}", ())
    except DatabaseError as error:
        if not is_committed and isinstance(error, OperationalError):
            raise


def _rows(connection: IngestConnection, query: str) -> list[tuple[Any, ...]]:
    result = connection.run_statement(query, ()).next_result()
    if isinstance(result, Streamed):
        rows: list[tuple[Any, ...]] = []
        while (batch := result.next_batch()) is not None:
            rows += zip(*(column.to_pylist() for column in batch.columns))
        return rows
    assert result is not None, "a query gives rows"
    return [tuple(row) for row in result.rows]


def _create_statements(
    table: str, source: "TableSource | text_rows.GuessedSource", mode: str, primary_key: tuple[str, ...], kept: "KeptTypes | None"
) -> list[str]:
    """Return the statements that create the table."""
    if mode in _OF_EXISTING:
        return []
    names = [name for name, _ in source.columns]
    for name in primary_key:
        if name not in names:
            known = ", ".join(names)
            raise ProgrammingError(f'there is no column "{name}" for the primary key', sqlstate="42703", hint=f"There are {known}.")
    required = {field.name for field in source.arrow_schema if not field.nullable} | set(primary_key)
    types = kept.columns if kept else ["text" if sql_type.is_unknown else str(sql_type) for _, sql_type in source.columns]
    columns = [f"{quoted(name)} {type_}{' NOT NULL' if name in required else ''}" for name, type_ in zip(names, types)]
    if primary_key:
        columns.append(f"PRIMARY KEY ({', '.join(map(quoted, primary_key))})")
    condition = " IF NOT EXISTS" if mode == "create_append" else ""
    kind = "TEMP TABLE" if table.startswith(_TEMPORARY) else "TABLE"
    create = f"CREATE {kind}{condition} {table} ({', '.join(columns)})"
    return [f"DROP TABLE IF EXISTS {table}", create] if mode == "replace" else [create]


def copy_text(table: str, columns: Sequence[str], *, is_upsert: bool = False) -> str:
    """Return the COPY statement that receives rows of these columns.  table: its name as written in SQL."""
    return f"COPY {table} ({', '.join(map(quoted, columns))}) FROM STDIN{' (UPSERT)' if is_upsert else ''}"


@contextlib.contextmanager
def explaining_old_nodes(*, is_upsert: bool) -> Iterator[None]:
    """Raise NotSupportedError if a node cannot parse the COPY of an upsert."""
    try:
        yield
    except ProgrammingError as error:
        if not is_upsert or error.sqlstate != "42601" or not error.message.startswith("syntax error"):
            raise
        hint = "Upgrade the node, or use INSERT … SELECT … ON CONFLICT with the data as a parameter."
        raise NotSupportedError("the node runs a version of dsdb that cannot upsert data", sqlstate="0A000", hint=hint) from None


def quoted(name: str) -> str:
    """Return a name as a quoted SQL identifier."""
    doubled = name.replace('"', '""')
    return f'"{doubled}"'
