"""The system column xmin: the commit timestamp of a row's version, or a token that its writer has chosen.

A transaction does not know its commit timestamp.  If it asks for the xmin of a row that it has written, it also writes a token:

    row 7            version at 90     version at 120     version at 150
    token of row 7                     113, at 120
    xmin             90                113                150

Invariants:
- A token counts only for the version with its own commit timestamp.  So writers that do not ask for xmin need not know of tokens.
- A transaction has one token for all its rows, and writes it only beside a row that it has written.

Not here: removing the tokens of deleted rows (`dsdb.jobs.cleanup`).
"""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.session.commands.transaction_ids import current_id
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import primary_key
from dsdb.sql.types.builtin.transaction_ids import token_of
from dsdb.storage.datum import INT32_MAX, Datum
from dsdb.storage.keys import token_key
from dsdb.storage.timestamp import from_milliseconds

FINE_AGE_MS = 10**9
"""An age counts milliseconds for so long, about 11 days, and then seconds, so that 36 years fit an integer."""


async def row_version(execution: Execution, table_id: int, *values: Datum) -> int:
    """Return the xmin of the row with a primary key, which a statement has read.  Raises FeatureNotSupportedError."""
    _check_not_rewritten(execution, table_id)
    key = _key(execution, table_id, values)
    return await (_own_version if execution.whole_txn.has_written_row(key) else _stored_version)(execution, key)


async def new_row_version(execution: Execution, table_id: int, *values: Datum) -> int:
    """Do the same for a row that the statement writes."""
    return await _own_version(execution, _key(execution, table_id, values))


async def old_row_version(execution: Execution, table_id: int, *values: Datum) -> int:
    """Do the same for a row that the statement replaces or deletes."""
    return await _stored_version(execution, _key(execution, table_id, values))


async def version_age(execution: Execution, version: int) -> int:
    """Return age(xmin): 0 for the transaction's own rows, and more the older a version is."""
    own = (execution.session.transaction or execution.session).transaction_id
    if own is not None and version == token_of(own):
        return 0
    age_ms = max(await execution.txn.read_timestamp() - version, 0) // from_milliseconds(1) + 1
    return min(age_ms, FINE_AGE_MS + max(age_ms - FINE_AGE_MS, 0) // 1000, INT32_MAX)


def _check_not_rewritten(execution: Execution, table_id: int) -> None:
    """Refuse xmin after a rewrite that the client has not asked for: a comparison with an earlier xmin would silently miss its row."""
    transaction = execution.session.transaction
    if transaction is None or table_id not in transaction.nan_rewrites:
        return
    (index_id, column), table = transaction.nan_rewrites[table_id], execution.catalog.table_by_id(table_id)
    # ROLLBACK TO may have undone the rewrite.
    if table is not None and table.primary.index_id != index_id:
        raise FeatureNotSupportedError(
            f'cannot read xmin in the transaction that writes the first NaN to column "{column}" of table "{table.name}"',
            detail="That NaN rewrites the table, which changes the xmin of all rows.",
            hint="First run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN, and then read xmin again.",
        )


def _key(execution: Execution, table_id: int, values: tuple[Datum, ...]) -> bytes:
    table = execution.catalog.table_by_id(table_id)
    assert table is not None, "the statement uses it"
    return primary_key(table, values)


async def _own_version(execution: Execution, key: bytes) -> int:
    token, txn = token_of(current_id(execution)), execution.whole_txn
    if (place := token_key(key)) not in txn.buffered_writes:
        txn.put(place, token.to_bytes(8))
    return token


async def _stored_version(execution: Execution, key: bytes) -> int:
    txn, place = execution.txn, token_key(key)
    if txn.has_flushed:
        hint = "Use RETURNING xmin, or read it after the commit."
        raise FeatureNotSupportedError('system column "xmin" is not supported in a transaction that has written many rows', hint=hint)
    if (row := await txn.version_of(key)) is None:
        return token_of(current_id(execution))
    token = await txn.version_of(place)
    return int.from_bytes(token[1]) if token is not None and token[0] == row[0] else row[0]
