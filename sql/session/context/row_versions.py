"""Finds the system column xmin, which is the commit timestamp of the version of a row that a statement reads."""

from dsdb.sql.bind.scalars.system_columns import VERSION_HINT
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import primary_key
from dsdb.storage.datum import Datum


async def row_version(execution: Execution, table_id: int, *values: Datum) -> int:
    """Return the version of the row with a primary key.  Raises FeatureNotSupportedError if the transaction may have written it."""
    table, txn = execution.catalog.table_by_id(table_id), execution.txn
    assert table is not None, "the statement reads it"
    key = primary_key(table, values)
    version = None if txn.has_flushed or key in txn.buffered_writes else await txn.version_of(key)
    if version is None:
        what = "in a transaction that has written many rows" if txn.has_flushed else "for a row that the transaction has written"
        raise FeatureNotSupportedError(f'system column "xmin" is not supported {what}', hint=VERSION_HINT)
    return version
