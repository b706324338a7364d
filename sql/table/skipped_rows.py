"""Keeps a serializable transaction from reporting a violation by a row that was too new for its SKIP LOCKED.

    search at t1, unrecorded ─▶ another transaction adds a row ─▶ a lock moves the reads to t2 ─▶ a constraint meets the row

No refresh covers that search, so the transaction may have acted on the absence of the row.  That is a conflict, not a violation.

Not here: the wait of a foreign key for a row that was skipped because of its lock (`dsdb.sql.execute.writes.foreign_keys`).
"""

from collections.abc import Iterable
from contextlib import suppress

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.ports.transactions import Transaction, TransactionRetryError
from dsdb.storage.keys import point_span


async def check_not_missed(keys: Iterable[bytes], txn: Transaction) -> None:
    """Raise TransactionRetryError if one of a few rows that violate a constraint is newer than the transaction's first SKIP LOCKED.

    If the versions cannot be read, after a flush or their garbage collection, the violation stands.  It is true at the read timestamp.
    """
    since, until = txn.skipping_ts, txn.read_ts
    if since is None or until is None or since == until or txn.has_flushed:
        return
    with suppress(InvalidParameterError):
        for key in [key for key in keys if key not in txn.buffered_writes]:
            if written := [ts async for batch in txn.changes(point_span(key), since, until) for ts in batch.timestamps]:
                raise TransactionRetryError("another transaction wrote a row after this one had searched with SKIP LOCKED", key, written[0])
