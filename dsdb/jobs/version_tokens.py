"""Removes the version tokens (`dsdb.sql.session.commands.row_versions`) of rows that no longer exist.

Invariants:
- The transaction that deletes a token has read that its row is absent.  So it conflicts with one that inserts the row again.
"""

from collections.abc import Callable

from dsdb.large_imports import deferrable_imports
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import token_key
from dsdb.storage.wanted_columns import NO_LARGE_VALUES

with deferrable_imports():
    from dsdb.sql.history.table_changes import stored_pages

SWEEP_INTERVAL_S = 6 * 3_600.0
"""Time between two sweeps of all tables.  Each costs a request for a table without tokens."""


async def sweep_tokens(begin: Callable[[], Transaction], rows_prefix: bytes) -> None:
    """Sweep the tokens for the rows of a primary index.  Raises PortError."""
    prefix = token_key(rows_prefix)
    async for page in stored_pages(prefix, begin):
        txn = begin()
        for (key, _), row in zip(page, await txn.get([rows_prefix + key for key, _ in page], NO_LARGE_VALUES)):
            if row is None:
                txn.delete(prefix + key)
        await txn.commit()
