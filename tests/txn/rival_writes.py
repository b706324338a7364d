"""A few rows of `three_ranges`, and other transactions that change them or take their locks."""

import contextlib
from collections.abc import AsyncIterator, Iterable

from dsdb.sql.ports.transactions import Isolation, TransactionRetryError
from dsdb.txn import KvTransaction
from tests.txn.three_ranges import ROWS, Cluster

SERIALIZABLE, REPEATABLE_READ, READ_COMMITTED = Isolation
A, NEAR_A, B, C = ROWS[0], ROWS[1], ROWS[len(ROWS) // 2], ROWS[-1]
"""A, B and C lie in three ranges."""
UNUSED, ABSENT = ROWS[2:4]


async def change(cluster: Cluster, keys: Iterable[bytes], value: bytes | None = b"other") -> None:
    txn = cluster.begin(1)
    for key in keys:
        txn.delete(key) if value is None else txn.put(key, value)
    await txn.commit()


async def lose_locks(txn: KvTransaction) -> None:
    """Release the locks behind the transaction's back, as a failed node does."""
    txn.own_locks().end()


@contextlib.asynccontextmanager
async def fresh(cluster: Cluster, level: Isolation) -> AsyncIterator[KvTransaction]:
    """Reset the rows, and begin a transaction."""
    await change(cluster, [A, NEAR_A, B, C], b"old")
    await change(cluster, [ABSENT], None)
    txn = cluster.begin()
    txn.set_isolation(level)
    yield txn
    await txn.rollback()


async def commits(cluster: Cluster, txn: KvTransaction) -> bool:
    """Commit after a read of others, so that the transaction cannot take its place before their earlier writes."""
    await cluster.begin(2).get([A, NEAR_A, B, C])
    try:
        await txn.commit()
    except TransactionRetryError:
        return False
    return True
