"""The advisory locks and table locks of one session: which it needs, and the claims that it has for them.

    counts (session locks) ─┬─▶ needed ─▶ claims, at the node's keeper
    of_transaction ─────────┘

Invariants:
- A claim is released only when a statement has ended, and so after its commit, or before the session waits for another lock.
- A statement that runs again counts its calls once.
- After a commit whose outcome is unknown, claims stay until the commit's deadline has passed.
- A session that may have lost a lock runs no further statement, and commits nothing.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from itertools import islice

import trio

from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog, TableWatch
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.errors import SqlError
from dsdb.sql.locks.keeper import LockKeeper
from dsdb.sql.locks.lock_rows import Lock, TargetKind
from dsdb.sql.locks.own_claims import OwnClaim
from dsdb.sql.ports.transactions import PortError, Transaction, TransactionRetryError
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, from_milliseconds

RELEASE_S = 2.0
"""How long the end of a statement waits until its releases are stored.  After that they are stored in the background."""
DRAFT_MS = 9_000
"""Time limit of a small commit of schema changes.  The lease on locks lasts as long between its regular renewals."""
RELEASES_MAX = 128
"""Claims that the end of a statement releases before it lets other tasks run."""
_NO_TABLES = 0, frozenset[int]()
_AT_LEAST = {mode: [other for other in LockMode if not mode.conflicts & ~other.conflicts] for mode in LockMode}


class LockLostError(SqlError):
    """The session ends, because another one may soon get its locks."""

    sqlstate = "57P01"


def _end_nothing(reason: SqlError) -> None:
    """Stand in for a session without a client."""


class SessionLocks:
    """The locks of one session."""

    def __init__(self) -> None:
        self.number = 0
        """Identifies the session in its claims; 0 before the first."""
        self.pid = 0
        self.end_session: Callable[[SqlError], None] = _end_nothing
        """Stops the running statement, and disconnects the client."""
        self.of_transaction: dict[Lock, None] = {}
        """Locks until the end of the transaction, in the order in which it took them.  Implicit ones have claims only if watched."""
        self.transactions = 0
        """How often it has released all of these."""
        self.awaited: Sequence[Lock] = ()
        """Locks whose holders it waits for outside their queues (`writers`)."""
        self.claims: dict[Lock, OwnClaim] = {}
        self.spare: dict[Lock, OwnClaim] = {}
        """Claims ahead of their LOCK TABLE, on which nothing relies yet.  The keeper may have refused or released them."""
        self.is_unsettled = False
        """Whether the running statement must `settle`."""
        self.is_newer_than_reads = False
        """Whether a lock was granted since the open transaction's read timestamp was last moved for one."""
        self.changes = 0
        """How often session locks were taken or released."""
        self._counts: dict[Lock, int] = {}
        """How often each session lock was taken and not released."""
        self._counts_before: dict[Lock, int] = {}
        """The counts that the running statement has changed, as they were before."""
        self._pinned = Counter[Lock]()
        """Locks that the session has for dsdb itself.  No statement of the user releases them."""
        self._doubtful: dict[Lock, None] = {}
        """Locks whose claims may no longer be needed."""
        self._keeper: LockKeeper | None = None
        self._deadline = MIN_TIMESTAMP
        """Deadline of the last commit with locks."""
        self._unknown_until = MIN_TIMESTAMP
        """Deadline of the last such commit whose outcome is unknown."""
        self._is_lost = False
        self._locked_tables: tuple[int, Set[int]] = _NO_TABLES
        """The result of `locked_tables` for so many of the transaction's first locks."""
        self._satisfied: tuple[Mapping[int, TableWatch], int] | None = None
        """Watches, and the number of the transaction's first locks of which none is `missing` under them."""

    # Taking and releasing.

    def claim(self, lock: Lock, keeper: LockKeeper, *, may_wait: bool = True) -> OwnClaim:
        """Return the claim for a lock, a new one if there is none.  Unless `hold` follows, it ends with the statement.

        Raises OutOfMemoryError.
        """
        claim = self.claims.get(lock)
        if claim is None or (claim.decided.is_set() and not claim.is_granted):
            claim = self.claims[lock] = keeper.claim(lock, self, may_wait=may_wait)
            self._keeper = keeper
            self._doubt(lock)
        return claim

    def hold_spare(self, lock: Lock) -> bool:
        """Keep a spare claim until the transaction ends.  Return False if no granted one is left for the lock."""
        if lock in self.claims or (claim := self.spare.pop(lock, None)) is None or self._keeper is None or not self._keeper.keep(claim):
            return False
        self.claims[lock], self.of_transaction[lock] = claim, None
        return True

    def release_spare(self) -> None:
        """Release the spare claims, in the background."""
        while self.spare and self._keeper is not None:
            self._keeper.release(self.spare.popitem()[1])
            self._keeper.store_soon()

    def missing(self, watches: Mapping[int, TableWatch]) -> list[Lock]:
        """Return the transaction's implicit locks that watches ask for, and that it has not been granted.

        Sessions without a client take none: they work for a statement or a job that has its own.
        """
        if not watches or not self.pid:
            return []
        known = self._satisfied[1] if self._satisfied is not None and self._satisfied[0] is watches else 0
        found = [(lock, watches.get(lock.target.number)) for lock in islice(self.of_transaction, known, None) if lock.is_implicit]
        missing = [lock for lock, watch in found if watch is not None and lock.mode.is_among(watch.modes) and not self._has(lock)]
        self._satisfied = watches, known if missing else len(self.of_transaction)
        return missing

    def lacks_any(self, locks: Iterable[Lock], watches: Mapping[int, TableWatch]) -> bool:
        """Tell whether a statement with some implicit locks would have to ask for one."""
        found = [(lock, watches.get(lock.target.number)) for lock in locks]
        return bool(self.missing(watches)) or any(
            watch and lock.mode.is_among(watch.modes) and not self._has(lock) for lock, watch in found
        )

    def _has(self, lock: Lock) -> bool:
        """Tell whether an implicit lock is granted, or an explicit one that keeps out all that it would."""
        if (claim := self.claims.get(lock)) is not None and claim.is_granted:
            return True
        return any(each in self.claims and self.claims[each].is_granted for each in _at_least(lock))

    def is_queued(self, lock: Lock) -> bool:
        """Tell whether a lock has a claim that is not granted."""
        return lock in self.claims and not self.claims[lock].is_granted

    def lacking(self, locks: Iterable[Lock]) -> list[Lock]:
        """Return the explicit locks that the transaction has neither in their own modes nor in stronger ones."""
        return [lock for lock in dict.fromkeys(locks) if not any(each in self.of_transaction for each in _at_least(lock))]

    def locked_tables(self, count: int | None = None) -> Set[int]:
        """Return the ids of the tables on which the transaction has more than a reader's lock.  count: only by its first locks."""
        count = len(self.of_transaction) if count is None else min(count, len(self.of_transaction))
        known, tables = self._locked_tables if self._locked_tables[0] <= count else _NO_TABLES
        if known < count:
            further, reading, table = islice(self.of_transaction, known, count), LockMode.ACCESS_SHARE, TargetKind.TABLE
            tables = tables | {target.number for target, mode, _ in further if mode is not reading and target.kind is table}
            self._locked_tables = count, tables
        return tables

    def give_back(self, locks: Iterable[Lock]) -> None:
        """Release locks of the transaction, in the background.  It must have taken them after its last savepoint."""
        self._locked_tables = _NO_TABLES
        for lock in locks:
            self.of_transaction.pop(lock, None)
            self.withdraw(lock)
        if self._keeper is not None:
            self._keeper.store_soon()

    def withdraw(self, lock: Lock) -> None:
        """Give up a claim for which the session no longer waits."""
        self._satisfied = None
        if (claim := self.claims.pop(lock, None)) is not None and self._keeper is not None:
            self._keeper.release(claim)

    def hold(self, lock: Lock, *, is_of_session: bool) -> None:
        """Keep a granted lock: until it is unlocked as often as it was taken, or else until the transaction ends."""
        if is_of_session:
            self._count(lock, self._counts.get(lock, 0) + 1)
        else:
            self.of_transaction[lock] = None

    def pin(self, lock: Lock) -> None:
        """Keep a granted lock until `unpin` was called as often, or the session ends."""
        self._pinned[lock] += 1

    def unpin(self, lock: Lock) -> None:
        """Undo one `pin`."""
        self._pinned -= Counter([lock])
        self._doubt(lock)

    def is_pinned(self, lock: Lock) -> bool:
        """Tell whether a lock is pinned."""
        return lock in self._pinned

    @property
    def has_session_locks(self) -> bool:
        """Whether it has an advisory lock that outlasts transactions."""
        return bool(self._counts)

    def unlock(self, lock: Lock) -> bool:
        """Release a session lock once.  Return whether the session had it."""
        if lock not in self._counts:
            return False
        self._count(lock, self._counts[lock] - 1)
        return True

    def unlock_all(self) -> None:
        """Release all session locks."""
        for lock in list(self._counts):
            self._count(lock, 0)

    def _count(self, lock: Lock, count: int) -> None:
        self.changes += 1
        self._counts_before.setdefault(lock, self._counts.pop(lock, 0))
        if count:
            self._counts[lock] = count
        self._doubt(lock)

    def keep_first(self, count: int) -> None:
        """Release the transaction's locks except the first ones, at its end or at a rollback to a savepoint."""
        self.transactions += not count
        self._locked_tables, self._satisfied = _NO_TABLES, None
        if not count and not self.claims:
            self.of_transaction.clear()
            return
        self.release_spare()
        while len(self.of_transaction) > count:
            lock, _ = self.of_transaction.popitem()
            if lock in self.claims:
                self._doubt(lock)

    def _doubt(self, lock: Lock) -> None:
        self._doubtful[lock], self.is_unsettled = None, True

    def release_unneeded(self, *, besides: Collection[Lock] = ()) -> None:
        """Release the claims that the session no longer needs, in the background.  Spare ones must not cause a deadlock."""
        self.release_spare()
        self._release([lock for lock in self._doubtful if lock not in besides])

    def _release(self, doubtful: Sequence[Lock]) -> None:
        for lock in doubtful:
            del self._doubtful[lock]
            if lock in self.claims and lock not in self._counts and lock not in self.of_transaction and lock not in self._pinned:
                assert self._keeper is not None, "it has made the claim"
                self._keeper.release(self.claims.pop(lock), after=self._unknown_until)
                self._keeper.store_soon()
                self._satisfied = None
                self._counts_before.pop(lock, None)

    # Statements.

    def undo_attempt(self) -> None:
        """Undo the counting of a failed attempt at a statement.  Its claims stay for the next one, which need not wait again."""
        for lock, count in list(self._counts_before.items()):
            self._count(lock, count)
        self._counts_before.clear()

    async def settle(self) -> None:
        """End a statement: release what is no longer needed, and wait until other sessions can take it.  Never raises."""
        self._counts_before.clear()
        while len(self._doubtful) > RELEASES_MAX:
            self._release(list(islice(self._doubtful, RELEASES_MAX)))
            with trio.CancelScope(shield=True):
                await turn(is_urgent=True)
        self._release(list(self._doubtful))
        self.is_unsettled = False
        if self._keeper is not None:
            with trio.move_on_after(RELEASE_S, shield=True), suppress(PortError, SqlError):
                await self._keeper.store()

    async def end(self) -> None:
        """Release all locks.  Never raises."""
        for lock in list(self._pinned.elements()):
            self.unpin(lock)
        self.unlock_all()
        self.keep_first(0)
        await self.settle()

    # Losing them.

    def check(self) -> None:
        """Raise LockLostError if the session may have lost a lock."""
        if self._keeper is not None:
            self._keeper.check()
        if self._is_lost:
            raise _lost()

    def lose(self) -> None:
        """End the session if it still counts on a lock that has ended with the node's lease."""
        if not self._is_lost and any(claim.is_granted for claim in self.claims.values()):
            self._is_lost = True
            self.end_session(_lost())

    async def deadline_under(self, catalog: Catalog, wanted: Timestamp = MAX_TIMESTAMP) -> Timestamp:
        """Return a deadline for a commit, at most `wanted`, before which no other session gets these locks.

        catalog: that of the commit.  Raises LockLostError, RangeUnavailableError; TransactionRetryError if it has a watch that this node
        had not heard of.
        """
        if catalog.watches and self.missing(catalog.watches):
            raise TransactionRetryError("another transaction has begun to lock a table")
        return await self.deadline(wanted)

    async def deadline_of_draft(self, txn: Transaction, catalog: Catalog) -> Timestamp:
        """Do as `deadline_under` for the commit of schema changes.  A small one needs no renewal of the node's lease on its locks."""
        recent = None if txn.has_flushed or not self.claims else txn.recent_timestamp()
        return await self.deadline_under(catalog, MAX_TIMESTAMP if recent is None else Timestamp(recent + from_milliseconds(DRAFT_MS)))

    async def deadline(self, wanted: Timestamp = MAX_TIMESTAMP) -> Timestamp:
        """Do as `deadline_under` for a commit that writes to no table."""
        if self._keeper is None or not any(claim.is_granted for claim in self.claims.values()):
            return wanted
        self._deadline = await self._keeper.deadline(wanted)
        self.check()
        return self._deadline

    def note_unknown_outcome(self) -> None:
        """Record that the last commit may still take effect."""
        self._unknown_until = self._deadline


def _at_least(lock: Lock) -> list[Lock]:
    """Return the explicit locks that keep out all that a lock would."""
    return [Lock(lock.target, mode) for mode in _AT_LEAST[lock.mode]]


def _lost() -> LockLostError:
    return LockLostError(
        "terminating connection because it may have lost its locks",
        detail="Its node could not renew the lease on them in time. The open transaction was rolled back.",
        hint="Connect again, and take the locks again.",
    )
