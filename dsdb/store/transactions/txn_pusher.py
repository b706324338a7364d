"""The port through which a store learns the outcome of other transactions.  A store itself cannot locate the range of a key."""

from typing import Protocol

import msgspec

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Pusher, TxnMeta, TxnStatus
from dsdb.storage.timestamp import Timestamp


class PushResult(msgspec.Struct, frozen=True, array_like=True):
    """The state of an attempt after a push.

    PENDING means that it is still running.  GONE means that the caller must look at the intent again.
    """

    status: TxnStatus
    ts: Timestamp | None = None
    """The commit timestamp, if the attempt is COMMITTED."""


class TxnPusher(Protocol):
    """Finds or decides the outcome of an intent's transaction.  `dsdb.txn` implements it, because it can reach every range."""

    async def push(self, meta: TxnMeta, ts: Timestamp, *, abort: bool, pusher: Pusher) -> PushResult:
        """Push the transaction of an intent (rule 16), and recover it if it is STAGING (rule 19).

        ts: timestamp of the blocked request.  abort: the request is a write, so the transaction must end.  pusher: the blocked transaction.
        Raises KvError if the record cannot be reached in time.  Cancellation: safe at any time.
        """

    def hurry(self, attempt: AttemptId) -> None:
        """Ask an attempt's gateway not to wait with its clean-up."""

    def clean_up(self, meta: TxnMeta, keys: tuple[bytes, ...], ts: Timestamp) -> None:
        """Clean up in the background after a certain commit at `ts`, wherever its keys (ascending) are now."""
