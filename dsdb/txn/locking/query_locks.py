"""The row locks that a transaction's queries have taken, on which its client may rely until the commit (rule 59).

    COMMIT ─ the locks are old enough to be lost ─▶ ask the leaseholders ─ one is gone ─┬─ a row has changed: RowTakenError
                                                                                        ├─ READ COMMITTED: replay, under new locks
                                                                                        └─ else commit

The checks of a commit do not cover this.  A transaction without writes makes none, another may commit at a timestamp before the change,
and under READ COMMITTED none covers the plain reads that a lock has guarded.
"""

from collections.abc import Iterable
from itertools import islice

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LOCKED_KEYS_MAX, KeepLocksReply, KeepLocksRequest
from dsdb.sql.ports.transactions import LockStrength, RowTakenError, TransactionRetryError
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.levels import Level
from dsdb.txn.sender import Sender

TRUSTED_S = 0.5
"""Younger locks are not confirmed.  A lease needs longer to run out, and a gateway to be taken for dead."""
KEYS_MAX = LOCKED_KEYS_MAX
"""Only a transaction's first locks are noted."""


class QueryLocks:
    """The locks of one transaction's queries, from the first one on."""

    __slots__ = ("_attempt", "_keys", "_sender", "_since")

    def __init__(self, sender: Sender, attempt: AttemptId) -> None:
        self._sender = sender
        self._attempt = attempt
        """Has taken the locks.  A later one has lost them."""
        self._since = sender.now()
        self._keys: dict[bytes, tuple[int, LockStrength]] = {}
        """Key → the sequence of the transaction's writes at its first lock, and that lock's strength.  In the order of these locks."""

    def add(self, keys: Iterable[bytes], strength: LockStrength, sequence: int) -> None:
        """Note locks on rows."""
        for key in islice(keys, KEYS_MAX - len(self._keys)):
            if key not in self._keys:
                self._keys[key] = sequence, strength

    def rollback_to(self, savepoint: int) -> None:
        """Forget the locks after a savepoint."""
        while self._keys and next(reversed(self._keys.values()))[0] > savepoint:
            self._keys.popitem()

    def may_be_lost(self, attempt: AttemptId) -> bool:
        """Tell whether the commit of an attempt must `confirm` the locks."""
        return attempt != self._attempt or self._sender.now() - self._since >= TRUSTED_S

    async def confirm(self, attempt: AttemptId, read_ts: Timestamp | None, level: Level, *, is_large: bool) -> None:
        """Return if the attempt has its locks, or their loss has done no harm.  Raises TransactionRetryError, KvError.

        is_large: it has more locks than ranges keep, so that a replay would lose some again.
        """
        sender, keys = self._sender, sorted(self._keys)
        replies = await sender.send_by_range(
            keys,
            sender.router.group_keys_by_range,
            lambda desc, some: KeepLocksRequest(desc.range_id, (attempt,), some[-1], some),
            items_max=LOCKED_KEYS_MAX,
        )
        if all(reply.are_held for _, reply in replies if isinstance(reply, KeepLocksReply)):
            return
        checks = level.checks_of_locks({key: strength for key, (_, strength) in self._keys.items()}, read_ts)
        try:
            await validation.refresh(sender, attempt, checks, await sender.fresh())
        except KvError as error:
            if isinstance(error.detail, Conflict):
                message = "this transaction lost its lock on the row, and another one changed the row"
                raise RowTakenError(message, error.detail.key, error.detail.ts) from error
            raise
        if level.has_statement_snapshots and not is_large:
            raise TransactionRetryError("this transaction lost a lock, and another one may have had it meanwhile")
