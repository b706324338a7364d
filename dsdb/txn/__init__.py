"""Transactions at the gateway: reads at one timestamp, buffered writes, and the commit in one range or in many.

Start with `transaction`, which SQL execution uses.  `cleanup` finishes transactions, also those of other gateways.
"""

from dsdb.txn.buffer import Overlay
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.cleanup.conflict_resolution import ConflictResolver
from dsdb.txn.cleanup.janitor import Janitor
from dsdb.txn.counters import TxnCounters
from dsdb.txn.factory import TransactionFactory, attempt_ids
from dsdb.txn.locking.row_locks import LockHeartbeats
from dsdb.txn.transaction import KvTransaction, StageTransaction

__all__ = [
    "ConflictResolver",
    "Janitor",
    "KvTransaction",
    "LockHeartbeats",
    "Overlay",
    "StageTransaction",
    "TransactionFactory",
    "TxnCleaner",
    "TxnCounters",
    "attempt_ids",
]
