"""Keeps the claims of a node's sessions in the stored queues, under one lease (rule 43).

    claim, release ─▶ the target is marked ─▶ round: lock and read the lease and the marked queues ▸ make this node's claims in them equal
    a wake-up or a poll ─┘                           to those in memory ▸ grant ▸ commit ▸ tell sessions, and wake other nodes

A round compares states, and does not apply changes.  So one round serves many sessions, and a failed one is simply repeated.

Invariants:
- Every round reads the lease, so none commits after the lease was revoked.
- After a round whose outcome is unknown, the next one writes the lease, so that no late copy of the former can commit.
- Sessions hold their locks for at most HOLD_S after a renewal began.  Then they are ended, before any other node revokes the lease.
- A node revokes a lease that it has lost, above the last deadline that it gave to a commit.  Others would wait for the lease's silence,
  which a late copy of a renewal starts anew.
- The only node of a cluster keeps its locks over any pause, because no node revokes the lease that it uses itself.
- A node without claims has no lease, and does nothing.
- A node that joins gets replicas only from one that knows it.  So a lone node's sessions end before the new one can revoke their lease.

Not here: the removal of a dead node's claims (`dsdb.jobs.abandoned_locks`).
"""

import itertools
import logging
import math
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence, Set
from contextlib import AbstractContextManager
from typing import Protocol, TypeAlias

import msgspec
import trio

from dsdb.sql.errors import OutOfMemoryError, SqlError
from dsdb.sql.locks.lock_rows import LeaseId, Lock, LockLease, Queue, SessionLock, Target, decode_lease, decode_queue, put_lease, put_queue
from dsdb.sql.locks.own_claims import Holder, OwnClaim, note_stored, reconciled
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    PortError,
    RangeUnavailableError,
    RowLockedError,
    Transaction,
    TransactionRetryError,
)
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds

log = logging.getLogger("dsdb.locks")

RENEW_S = 2.0
"""Time between two renewals of the lease."""
HOLD_S = 10.0
"""Time after the start of the last renewal at which sessions lose their locks.  It outlasts a fail-over of the system range."""
LEASE_MS = 12_000
"""Duration of the lease in timestamps.  With RENEW_S to spare, it covers a commit under a new lease of the catalogue."""
POLL_S = 0.5
"""Time between two reads of the queues in which claims wait, because wake-ups may be lost."""
SPARE_S = 0.5
"""Time after which the next poll releases a claim that was made ahead of its LOCK TABLE."""
CLAIMS_MAX = 20_000
"""Locks that the sessions of a node may hold or wait for."""
ROUND_TARGETS_MAX = 64
"""Queues that one transaction changes: some milliseconds of work here and at the leaseholder."""
ATTEMPTS_MAX = 20
"""Rounds in a row that may fail by conflicts before the caller gets an error."""
ROW_WAIT_S = 1.0
"""Longest wait for the row lock on a queue.  A node that has died with it must not keep this one from renewing its lease."""
_PAUSE_S = 0.005

Blocking: TypeAlias = tuple[Sequence[int], bool]
"""The process ids for which a session waits, and whether these only stand before it in a queue."""


class LockSignals(Protocol):
    """The keeper's messages to other nodes (implemented by `dsdb.node.node_locks`)."""

    def is_alone(self) -> bool:
        """Say whether the cluster has never had another node."""

    def wake(self, node_id: int, targets: Sequence[Target]) -> None:
        """Make another node call `look_at`.  The message may be lost."""

    async def busy_tables(self) -> Set[int]:
        """Ask all nodes for the ids of the tables that their sessions often write now.  Leave out nodes that do not answer."""

    async def session_locks(self, table_ids: Sequence[int] | None) -> list[SessionLock]:
        """Ask all nodes for the locks of their sessions on some tables; with None, for the waits.  Leave out nodes that do not answer."""

    def waiting(
        self, pid: int, event: str, look: Callable[[], Blocking], interrupt: Callable[[], None], refresh: Callable[[], Awaitable[None]]
    ) -> AbstractContextManager[None]:
        """Show a wait to the search for deadlocks.  interrupt: is called if it is a victim; refresh: brings `look` up to date."""


class _Lease(msgspec.Struct, eq=False):
    """This node's lease."""

    lease_id: LeaseId
    expiration: Timestamp = MIN_TIMESTAMP
    """As last stored; MIN_TIMESTAMP before the first commit."""
    renewed_at: float = math.inf
    """When the last successful renewal began, by this node's clock."""
    must_renew: bool = True


class LockKeeper:
    """The claims and the lease of one node.  clock: seconds, which also pass while the machine is suspended."""

    def __init__(self, node_id: int, begin: Callable[[], Transaction], clock: Callable[[], float]) -> None:
        self._node_id = node_id
        self._begin = begin
        self._clock = clock
        self.signals: LockSignals | None = None
        """None without a cluster."""
        self._lease: _Lease | None = None
        self._lost: list[_Lease] = []
        """Leases whose sessions it has ended, until they are revoked."""
        self._claims: dict[Target, list[OwnClaim]] = {}
        self._count = 0
        """Number of these claims."""
        self._numbers = itertools.count(1)
        self._marked: dict[Target, int] = {}
        """Targets for the next rounds, oldest first, each with a number from `_numbers`."""
        self._lingering: list[tuple[Timestamp, OwnClaim]] = []
        """Released claims that stay until a timestamp has passed."""
        self._passed = MIN_TIMESTAMP
        """The timestamp of the last round."""
        self._storing = trio.Lock()
        self._outage: tuple[int, str] = (0, "")
        """The last failure to reach the system range: a number from `_numbers`, taken at its end, and its message."""
        self._has_work = trio.Event()

    @property
    def has_lease(self) -> bool:
        """Whether this node has had claims lately."""
        return self._lease is not None

    def claim(self, lock: Lock, holder: Holder, *, may_wait: bool) -> OwnClaim:
        """Add a claim, for the next round.  Raises OutOfMemoryError."""
        if self._count >= CLAIMS_MAX:
            raise OutOfMemoryError(f"the sessions of this node have {CLAIMS_MAX} locks, its maximum", hint="Release some locks.")
        self.check()
        holder.number = holder.number or next(self._numbers)
        claim = OwnClaim(lock, holder, next(self._numbers), may_wait)
        self._claims.setdefault(lock.target, []).append(claim)
        self._count += 1
        self._mark(lock.target)
        return claim

    def release(self, claim: OwnClaim, *, after: Timestamp = MIN_TIMESTAMP) -> None:
        """Remove a claim, in the next round.  after: not before the oracle has issued a later timestamp."""
        if claim.is_granted and after >= self._passed:
            self._lingering.append((after, claim))
        elif self._forget(claim):
            self._mark(claim.lock.target)

    def keep_briefly(self, claim: OwnClaim) -> None:
        """Release a claim after SPARE_S, unless `keep` follows."""
        claim.spare_until = self._clock() + SPARE_S

    def keep(self, claim: OwnClaim) -> bool:
        """Undo `keep_briefly`.  Return whether the claim is granted, and has been neither released nor lost."""
        claim.spare_until = math.inf
        return claim.is_granted and claim in self._claims.get(claim.lock.target, ())

    def _forget(self, claim: OwnClaim) -> bool:
        claims = self._claims.get(claim.lock.target, [])
        if claim not in claims:
            return False
        claims.remove(claim)
        self._count -= 1
        if not claims:
            del self._claims[claim.lock.target]
        return True

    def look_at(self, targets: Iterable[Target]) -> None:
        """Read some queues soon, in which claims of this node may have been granted."""
        for target in targets:
            if not all(claim.is_granted for claim in self._claims.get(target, ())):
                self._mark(target)
                self._has_work.set()

    def _mark(self, target: Target) -> None:
        self._marked.setdefault(target, next(self._numbers))
        if self._lease is None:
            self._has_work.set()

    def store_soon(self) -> None:
        """Store the claims and releases so far in the background."""
        self._has_work.set()

    def own_claims(self) -> list[OwnClaim]:
        """Return the claims of this node."""
        return [claim for claims in self._claims.values() for claim in claims]

    async def refresh(self, target: Target) -> None:
        """Read a queue now.  Raises as `store` does."""
        self.look_at([target])
        await self.store()

    # The lease.

    def check(self) -> None:
        """End the sessions that have locks, if the last renewal is too long ago, and another node could revoke the lease."""
        is_late = self._lease is not None and self._clock() - self._lease.renewed_at >= HOLD_S
        if is_late and (self.signals is None or not self.signals.is_alone()):
            self._lose()

    def uses(self, lease_id: LeaseId) -> bool:
        """Say whether sessions of this node may still count on a lease."""
        return self._lease is not None and self._lease.lease_id == lease_id

    def _lose(self) -> None:
        claims = self.own_claims()
        if claims:
            log.warning("the lease on locks was not renewed in time: %d locks are lost, and their sessions end", len(claims))
        self._lost += [] if self._lease is None else [self._lease]
        self._lease, self._claims, self._count, self._marked, self._lingering = None, {}, 0, {}, []
        for claim in claims:
            claim.is_lost = True
            claim.decided.set()
            if claim.is_granted:
                claim.holder.lose()

    async def deadline(self, wanted: Timestamp) -> Timestamp:
        """Return a deadline for a commit, at most `wanted`, before which no lock is taken from this node.  Raises as `store` does."""
        if self._lease is not None and self._lease.expiration < wanted:
            self._lease.must_renew = True
            await self.store()
        self.check()
        return MIN_TIMESTAMP if self._lease is None else min(wanted, self._lease.expiration)

    def _is_renewal_due(self) -> bool:
        lease = self._lease
        return lease is not None and (lease.must_renew or self._clock() - lease.renewed_at >= RENEW_S)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Renew the lease, and store what no session waits for, until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                if self._lease is None:
                    await self._has_work.wait()
                # A round may hang, so another task ends the sessions in time.
                watching = trio.CancelScope()
                nursery.start_soon(self._check_often, watching)
                await self._keep_lease()
                watching.cancel()

    async def _check_often(self, scope: trio.CancelScope) -> None:
        with scope:
            while True:
                await trio.sleep(POLL_S)
                self.check()
                self.look_at(self._claims)
                now = self._clock()
                for claim in [claim for claim in self.own_claims() if claim.spare_until <= now]:
                    self.release(claim)
                    self.store_soon()

    async def _keep_lease(self) -> None:
        while True:
            self._has_work = trio.Event()
            try:
                await self.store()
                if self._lost and await self._revoke(self._lost[0]):
                    del self._lost[0]
            except (PortError, SqlError) as error:
                log.info("locks were not stored: %s", error)
            if self._lease is None and not self._marked and not self._lost:
                return
            with trio.move_on_after(POLL_S):
                await self._has_work.wait()

    async def _revoke(self, lease: _Lease) -> bool:
        """Revoke a lost lease.  Return False if its sessions may still commit.  Raises PortError, SqlError."""
        txn = self._begin()
        try:
            [(_, stored)] = await txn.get_locked([lease.lease_id.key], timeout_s=ROW_WAIT_S)
            if (row := decode_lease(stored)) is None or row.is_revoked:
                return True
            if await txn.read_timestamp() <= lease.expiration:
                return False
            put_lease(txn, msgspec.structs.replace(row, is_revoked=True))
            await txn.commit()
            return True
        finally:
            txn.give_up()

    # Rounds.

    async def store(self) -> None:
        """Store the claims and releases so far, and renew the lease if that is due.  Raises RangeUnavailableError, SqlError."""
        number, failures = next(self._numbers), 0
        async with self._storing:
            while next(iter(self._marked.values()), number) < number or self._is_renewal_due():
                # Callers that have queued behind a failed round share its error.  Each would otherwise wait as long again.
                if self._outage[0] > number:
                    raise RangeUnavailableError(self._outage[1])
                try:
                    await self._round(is_for_lease=failures > 0 and self._is_renewal_due())
                except RangeUnavailableError as error:
                    self._outage = next(self._numbers), str(error)
                    raise
                except (TransactionRetryError, RowLockedError, AmbiguousCommitError) as error:
                    failures += 1
                    if failures == ATTEMPTS_MAX:
                        self._outage = next(self._numbers), f"the locks could not be changed: {error}"
                        raise RangeUnavailableError(self._outage[1]) from error
                    await trio.sleep(_PAUSE_S * failures)

    async def _round(self, *, is_for_lease: bool) -> None:
        """Bring the oldest marked queues up to date.  is_for_lease: only renew the lease."""
        if self._lease is None:
            lease_id = LeaseId(self._node_id, await self._begin().read_timestamp())
            self._lease = _Lease(lease_id)
        lease, txn = self._lease, self._begin()
        taken = dict(itertools.islice(self._marked.items(), 0 if is_for_lease else ROUND_TARGETS_MAX))
        for target in taken:
            del self._marked[target]
        try:
            await self._write(txn, lease, list(taken))
        except BaseException as error:
            lease.must_renew |= not isinstance(error, TransactionRetryError | RowLockedError)
            if self._lease is lease:
                self._marked = taken | self._marked | taken
            raise
        finally:
            txn.give_up()

    async def _write(self, txn: Transaction, lease: _Lease, targets: Sequence[Target]) -> None:
        began, renews = self._clock(), self._is_renewal_due()
        found = await txn.get_locked([lease.lease_id.key, *[target.key for target in targets]], timeout_s=ROW_WAIT_S)
        now, row = await txn.read_timestamp(), decode_lease(found[0][1])
        if self._lease is not lease:
            return
        if _is_lost(lease, row):
            self._lose()
            return
        own = {target: list(self._claims.get(target, ())) for target in targets}
        olds = {target: decode_queue(value) for target, (_, value) in zip(targets, found[1:])}
        news = {target: reconciled(olds[target], own[target], lease.lease_id) for target in targets}
        has_changed = _put_changed_queues(txn, targets, olds, news)
        if renews and not targets and not self._claims and not self._marked:
            # Give it up first: if the outcome is unknown, the next claim must not count on it.
            self._lease = None
            txn.delete(lease.lease_id.key)
        elif renews:
            put_lease(txn, LockLease(lease.lease_id, expiration := Timestamp(now + from_milliseconds(LEASE_MS))))
        if has_changed or renews:
            await txn.commit()
        self.wake_granted(olds, news)
        if self._lease is lease and renews:
            lease.expiration, lease.renewed_at, lease.must_renew = expiration, began, False
        self.check()
        if self._lease is lease:
            for target in targets:
                note_stored(news[target], own[target], lease.lease_id)
            self._drop_ended([claim for claims in own.values() for claim in claims], now)

    def _drop_ended(self, claims: Sequence[OwnClaim], now: Timestamp) -> None:
        """Forget the claims that a round has refused, and release those that have lingered long enough."""
        for claim in claims:
            if not claim.is_granted and not claim.may_wait:
                self._forget(claim)
        lingering, self._lingering, self._passed = self._lingering, [], now
        for after, claim in lingering:
            self.release(claim, after=after)

    def wake_granted(self, olds: Mapping[Target, Queue], news: Mapping[Target, Queue]) -> None:
        """Wake the other nodes whose claims a committed transaction has granted."""
        by_node: dict[int, list[Target]] = {}
        for target, queue in news.items():
            for claim in queue:
                if claim.is_granted and claim.lease_id.node_id != self._node_id and claim not in olds[target]:
                    by_node.setdefault(claim.lease_id.node_id, []).append(target)
        for node_id, targets in sorted(by_node.items()):
            if self.signals is not None:
                self.signals.wake(node_id, targets)


def _is_lost(lease: _Lease, row: LockLease | None) -> bool:
    """Tell whether another node has revoked a lease, or has removed its row after it was stored."""
    if row is None:
        return lease.expiration > MIN_TIMESTAMP
    return row.is_revoked


def _put_changed_queues(txn: Transaction, targets: Sequence[Target], olds: Mapping[Target, Queue], news: Mapping[Target, Queue]) -> bool:
    """Write the queues that differ from the stored ones.  Return whether there are any."""
    changed = [target for target in targets if news[target] != olds[target]]
    for target in changed:
        put_queue(txn, target, news[target])
    return bool(changed)
