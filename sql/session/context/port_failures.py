"""Translates failures of the layers below into SQL errors that name the row or the table.

Invariants:
- An error shows no value of a column that the user may not read.
"""

from collections.abc import AsyncIterator, Sequence, Set
from contextlib import aclosing

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.effects import table_names
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA
from dsdb.sql.errors import (
    CannotConnectNowError,
    DataCorruptedError,
    LockNotAvailableError,
    SerializationError,
    SqlError,
    UniqueViolationError,
    UnknownOutcomeError,
)
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    CommitDisturbedError,
    ConcurrentUpdateError,
    DeadlineExceededError,
    DeadlockError,
    KeyExistsError,
    PortError,
    RangeUnavailableError,
    RowLockedError,
    Transaction,
    TransactionRetryError,
)
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import TableRows, rows_of
from dsdb.sql.table.violations import unique_violation
from dsdb.sql.types.key_forms import key_text
from dsdb.storage.datum import Datum
from dsdb.storage.errors import CorruptionError, KeyFormatError
from dsdb.storage.keys import decode_index_prefix

with deferrable_imports():
    from dsdb.sql.bind.definitions.deparse.display import display_for_dumps

CATALOG_ERROR_CLASSES = frozenset({"22", "23", "3D", "3F", "42", "XX"})
"""SQLSTATE classes of errors that may be due to an outdated catalogue, such as a table that now exists, or a row of a later layout."""
RETRY_HINT = "Run the transaction again."


class DeadlockDetectedError(SqlError):
    """The statement waited in a cycle, and was ended so that the others can go on."""

    sqlstate = "40P01"


class BarredTableError(Exception):
    """Another transaction is about to change the table, and briefly keeps others from it.  Wait, and try again."""

    def __init__(self, table_id: int) -> None:
        super().__init__(f"table {table_id} is barred")
        self.table_id = table_id


def barred_table(tables: Set[int], catalog: Catalog, txn: Transaction, *, only_reads: bool = False) -> int | None:
    """Return one of these tables that another transaction has barred; None if there is none.  only_reads: it is for a plain query."""
    if not catalog.barriers:
        return None
    owner = txn.describe().attempt
    barriers = [
        barrier for barrier in catalog.barriers_of(tables) if barrier.owner != owner and not (only_reads and barrier.admits_readers)
    ]
    return barriers[0].table_id if barriers else None


def check_unbarred(tables: Set[int], catalog: Catalog, txn: Transaction, *, only_reads: bool = False) -> None:
    """Raise BarredTableError if another transaction has barred one of these tables."""
    barred = barred_table(tables, catalog, txn, only_reads=only_reads)
    if barred is not None:
        raise BarredTableError(barred)


def finish_error(error: SqlError, catalog: Catalog, access: Access) -> None:
    """Add the name of its table's schema to an error, and remove values that the user may not read."""
    if error.shown_values is not None:
        table_id, column_ids, otherwise = error.shown_values
        table = catalog.table_by_id(table_id)
        if table is not None and not access.may_read(table, column_ids):
            error.detail = otherwise
        elif table is not None and error.detail is not None:
            error.detail = with_names_for_ids(error.detail, table, catalog)
    if error.table is not None and error.schema is None:
        schema = catalog.schema_by_id(error.schema_id)
        error.schema = PUBLIC_SCHEMA if schema is None else schema.name


def with_names_for_ids(detail: str, table: TableDescriptor, catalog: Catalog) -> str:
    """Return the detail of a key whose expressions name functions and types as users do.  Their stored texts have ids."""
    key, separator, values = detail.partition(")=(")
    for text in sorted({part.text for index in table.indexes for part in index.expressions if "pg_" in part.text}, key=len, reverse=True):
        if text in key:
            key = key.replace(text, display_for_dumps(catalog, table).expression(text, table))
    return key + separator + values


async def translate_errors(batches: AsyncIterator[pa.RecordBatch], catalog: Catalog, access: Access) -> AsyncIterator[pa.RecordBatch]:
    """Yield the batches, and translate the errors that the stream raises."""
    try:
        async with aclosing(batches) as stream:  # type: ignore[type-var]
            async for batch in stream:
                yield batch
    except (PortError, CorruptionError) as error:
        raise to_sql_error(error, catalog, access) from error


def to_sql_error(
    error: PortError | CorruptionError, catalog: Catalog, access: Access, statements: Sequence[ParsedStatement] = ()
) -> SqlError:
    """Return the SQL error for a failure.

    access: of the user who gets it; statements: their tables are named if the failure names no row.
    """
    match error:
        case KeyExistsError():
            found = _key_exists(error.key, catalog)
            finish_error(found, catalog, access)
            return found
        case AmbiguousCommitError():
            return UnknownOutcomeError(
                f"whether the statement took effect is not known: {error}",
                hint="Look at the rows before you run it again.",
            )
        case RangeUnavailableError():
            return CannotConnectNowError(f"the rows cannot be reached now: {error}")
        case CommitDisturbedError() | DeadlineExceededError():
            return SerializationError(f"could not serialize access: {error}", hint=RETRY_HINT)
        case TransactionRetryError():
            return _changed_by_others(error, catalog, access, statements)
        case RowLockedError():
            return _locked(error, catalog, access)
        case CorruptionError():
            return DataCorruptedError(f"stored data is damaged: {error}")
    return CannotConnectNowError(str(error))


def _key_exists(key: bytes, catalog: Catalog) -> SqlError:
    row = _row_of(key, catalog)
    if row is None:
        return UniqueViolationError("duplicate key value violates unique constraint", detail=f"Key {key.hex()} already exists.")
    return unique_violation(*row, key_text)


def _changed_by_others(
    error: TransactionRetryError, catalog: Catalog, access: Access, statements: Sequence[ParsedStatement]
) -> SerializationError:
    named = None if error.key is None else _named_row(error.key, catalog, access)
    if isinstance(error, DeadlockError):
        detail = f"This transaction waited for {named or 'a row'}, whose holder waited for this transaction, directly or through others."
        return SerializationError("could not serialize access: deadlock detected", detail=detail, hint=RETRY_HINT)
    what = tables_in(statements) if named is None else f"{named} was"
    if isinstance(error, ConcurrentUpdateError):
        detail = f"{what[0].upper()}{what[1:]} changed by another transaction."
        return SerializationError("could not serialize access due to concurrent update", detail=detail, hint=RETRY_HINT)
    return SerializationError(f"could not serialize access: {what} changed by another transaction", detail=f"{error}.", hint=RETRY_HINT)


def _locked(error: RowLockedError, catalog: Catalog, access: Access) -> LockNotAvailableError:
    named = _named_row(error.key, catalog, access) or "a row"
    if error.is_late:
        return LockNotAvailableError("canceling statement due to lock timeout", detail=f"Another transaction has locked {named}.")
    row = _row_of(error.key, catalog)
    relation = f'row in relation "{row[0].table.name}"' if row is not None else "a row"
    return LockNotAvailableError(f"could not obtain lock on {relation}", detail=f"Another transaction has locked {named}.")


def _named_row(key: bytes, catalog: Catalog, access: Access) -> str | None:
    """Describe a row by its key if the user may read that, as in `row (42) of "t"`; None if the catalogue has no table for it."""
    row = _row_of(key, catalog)
    if row is None:
        return None
    rows, values = row
    table = catalog.table_by_id(rows.table.table_id) or rows.table
    may_read = access.may_read(table, [column.column_id for column in rows.key_columns()])
    if not may_read or any(column.hidden for column in rows.key_columns()):
        return f'a row of "{rows.table.name}"'
    shown = ", ".join("null" if v is None else key_text(v, c.type) for v, c in zip(values, rows.key_columns()))
    return f'row ({shown}) of "{rows.table.name}"'


def _row_of(key: bytes, catalog: Catalog) -> tuple[TableRows, Sequence[Datum]] | None:
    """Return the index, as a table, and the values of a key; None if the catalogue has no index for it."""
    try:
        _, table_id, index_id, offset = decode_index_prefix(key)
        table = catalog.table_by_id(table_id)
        if table is None:
            return None
        secondary = next((index for index in table.indexes if index.index_id == index_id), None)
        # Of a truncated table, the key may be one of the old primary index.
        rows = rows_of(table if secondary is None else index_table(table, secondary))
        return rows, rows.key_codec.decode_from(key, offset + (rows.buckets is not None))[0]
    except KeyFormatError:
        return None


def tables_in(statements: Sequence[ParsedStatement]) -> str:
    """Name the tables of some statements with a verb, as in `rows of "t" were`."""
    names = sorted({name for statement in statements for name in table_names(statement)})
    if not names:
        return "the catalogue was"
    return "rows of " + ", ".join(f'"{name}"' for name in names) + " were"
