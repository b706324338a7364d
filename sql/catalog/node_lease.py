"""A node's lease on the catalogue: the versions that its statements use, and its answers to the nodes that change the catalogue.

    lease row of a node:  system_key("catalog_lease", node id) = (version, expiration)
      the node may use `version` and later ones, for reads and commits up to the timestamp `expiration`

    statement         acquire() ▸ run, commit with deadline = expiration ▸ release()
    told of V+1       use it for new statements ▸ wait until none uses V ▸ answer; the row follows with the next renewal
    asked at V        use an edition of V with the barriers of a *promise* ▸ wait until none uses an earlier one ▸ answer

Invariants:
- Neither a lease row nor an answer names a later version than the oldest one that a statement of this node holds, until that version's
  lease has expired.  Only the newest edition's lease is extended, so a statement that stays behind delays a change no longer than a dead
  node does.
- A promise is not stored.  It lasts until the node has a later version of the catalogue, whoever has made that (rule 54).
- A lease has expired when the oracle has issued a later timestamp, and its node has stopped trusting it (`lease_trust`).
- An idle node lets its lease expire, and writes nothing.  A node that stops removes it, once no statement can use it.
- A node puts off its renewals for two seconds after a promise.  If that still stands then, the node commits an empty version.

Not here: changing the catalogue (`leases`), and how running statements move on to a version that does not concern them
(`session.context.catalog_moves`).
"""

import itertools
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Protocol

import msgspec
import trio

from dsdb.sql.catalog.catalog import EDITIONS, Catalog, SchemaBarrier
from dsdb.sql.catalog.catalog_rows import NewVersion, load_catalog, read_version
from dsdb.sql.catalog.lease_trust import LeaseTrust
from dsdb.sql.errors import CannotConnectNowError, SerializationError, SqlError, UnknownOutcomeError
from dsdb.sql.errors import DiskFullError as SqlDiskFullError
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    DeadlineExceededError,
    PortError,
    RangeUnavailableError,
    Transaction,
    TransactionRetryError,
)
from dsdb.storage.errors import DiskFullError
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.timeline import Purpose, spending

LEASE_DURATION_MS = 10_000
"""Duration of a lease, and so the time for which a dead node can delay a schema change."""
LEASES = prefix_span(system_key("catalog_lease"))
PROMISE_S = 2.0
"""How long a node waits for the change that it has made a promise to.  Then it renews its lease again, and ends the promise."""
CONFIRM_S = 1.0
"""How long a caller that can do with an old catalogue waits for the present one."""
ATTEMPTS_MAX = 20
"""Attempts at a transaction on the catalogue that conflicts with others."""
UNKNOWN_LEASE = "the catalogue cannot be reached: it is not known whether this node's lease was renewed"
_RETRY_PAUSE_S = 0.005
_BRIEF_PAUSES, _BRIEF_PAUSE_S = 25, 0.002
"""An answer waits so long for short statements.  After that the node also looks whether their leases have ended, or declines a promise."""


class LeaseUsers(Protocol):
    """The statements and transactions that use a node's lease."""

    async def adopt(self, newest: Catalog) -> None:
        """Prepare for the newest edition, before each renewal is stored and before each answer.  Never raises."""

    def has_writers(self) -> bool:
        """Tell whether open transactions have written.  The lease then stays, so that a schema change cannot overlook their locks."""

    def has_locks(self, modes: Mapping[int, int], pid: int) -> bool:
        """Tell whether a session has a lock that a `Promise` names."""


class LeaseRow(msgspec.Struct, frozen=True, array_like=True):
    """A stored lease: the oldest version that the node may use, and the timestamp at which the lease expires."""

    version: int
    expiration: Timestamp


class Promise(msgspec.Struct, frozen=True, array_like=True):
    """Asks a node to bar tables for the transaction `owner`.

    locked: lock modes as bits, by table id.  If it is not None, the node declines when a session other than `pid` has such a lock, or a
    statement keeps it waiting.
    """

    owner: bytes
    table_ids: tuple[int, ...]
    locked: dict[int, int] | None = None
    pid: int = 0


class VersionNotice(msgspec.Struct, frozen=True, array_like=True):
    """Tells a node to use no version before a committed one.  change: what that has changed; promise: what to promise at it."""

    version: int
    change: NewVersion | None = None
    promise: Promise | None = None


encode_lease = msgspec.msgpack.Encoder().encode
decode_lease = msgspec.msgpack.Decoder(LeaseRow).decode


def lease_key(node_id: int) -> bytes:
    """Return the key of a node's lease row."""
    return system_key("catalog_lease", node_id)


class _Promptly(msgspec.Struct):
    """Holds a lock, which it takes without a turn of the event loop if it is free.  Barred statements may be waiting."""

    lock: trio.Lock

    async def __aenter__(self) -> None:
        if self.lock.locked():
            await self.lock.acquire()
        else:
            self.lock.acquire_nowait()

    async def __aexit__(self, *_: object) -> None:
        self.lock.release()


class NodeLease:
    """This node's lease on the catalogue.

    transactions: begins a transaction; fresh_timestamp: returns a timestamp issued after the call; on_catalog: is called with each version
    before statements use it; trust: None if no node reads without a timestamp.
    """

    def __init__(
        self,
        node_id: int,
        transactions: Callable[..., Transaction],
        fresh_timestamp: Callable[[], Awaitable[Timestamp]],
        on_catalog: Callable[[Catalog], None],
        duration_ms: int,
        trust: LeaseTrust | None = None,
    ) -> None:
        self._trust = trust
        self.trusted_until = 0.0
        """Until then, by the clock of `trust`, the lease holds without a look at the oracle."""
        self.node_id = node_id
        self._begin = transactions
        self._fresh_timestamp = fresh_timestamp
        self._on_catalog = on_catalog
        self.users: LeaseUsers | None = None
        """The node sets it, because its statements need the leases first."""
        self._duration = from_milliseconds(duration_ms)
        self._duration_s = duration_ms / 1000
        self._stored: Catalog | None = None
        """The newest catalogue that this node knows; None before the first lease."""
        self._current: Catalog | None = None
        """The edition of it that new statements use.  It is another object only while there are promises."""
        self._promises: list[Promise] = []
        self._promised_at = -math.inf
        """When the node last answered one of them, on its clock."""
        self._switched = trio.Event()
        """Is set, and replaced, with each new edition."""
        self._users: list[int] = []
        """The edition of each running statement."""
        self.release: Callable[[int], None] = self._users.remove
        """Ends a statement's use of an edition."""
        self._expirations: dict[int, Timestamp] = {}
        """Edition → end of its lease, of the earlier editions that may be in use under an unexpired lease."""
        self._row: LeaseRow | None = None
        """The lease row as last written."""
        self.now: Callable[[], float] = trio.current_time if trust is None else trust.now
        """The node's clock."""
        self.old_at = -math.inf
        """Half a lease after the last successful renewal began, by that clock.  No change can have passed the node before."""
        self.unanswered_s = 0.0
        """The longest time limit at which `try_to_confirm` has given up since the cluster last answered."""
        self.doubted_version: int | None = None
        """The version that the node had then, unless a renewal has confirmed it.  Statements may still run with it after an answer."""
        self._renewing = trio.Lock()
        self._call_ended: trio.Event | None = None
        """Of the one call of `renew` that takes that lock.  The others wait here, as a lock lets only one go in a loop iteration."""
        self._waiting_calls = 0
        """Those others.  One of them goes on if that call is cancelled."""
        self._renewals = 0
        """Number of renewals begun."""
        self._has_renewed = False
        """Whether the latest renewal has succeeded."""
        self._failures = 0
        """Number of renewals that could not reach the cluster."""
        self._unreachable = ""
        """The error of the last such renewal."""
        self._is_used = False
        """Whether a statement has used the catalogue since the last renewal.  If not, the lease may expire."""
        self._barrier_owners: set[bytes] = set()
        """The transactions and jobs of this node that need their stored barriers.  The lease stays meanwhile, as their sign of life."""
        self._has_left = False
        """Whether the node has given up its lease for good."""

    @property
    def newest(self) -> Catalog | None:
        """The newest catalogue that this node has read, without a lease: for display, never for commits.  None before the first lease."""
        return self._stored

    def acquire_nowait(self) -> Catalog | None:
        """Take the current catalogue for a statement, until `release`; None before the first lease.

        The lease may have expired.  Then the commit fails at its deadline, and the statement runs again after `renew`.
        """
        catalog = self._current
        if catalog is not None:
            self._is_used = True
            self._users.append(catalog.edition)
        return catalog

    def present_nowait(self) -> Catalog | None:
        """Return the current catalogue without holding it, and keep the lease alive; None if the lease `is_old`."""
        self._is_used = True
        return None if self.is_old else self._current

    async def acquire(self) -> Catalog:
        """Take the current catalogue for a statement, until `release`; wait for the first lease if there is none."""
        while (catalog := self.acquire_nowait()) is None:
            await self.renew()
        return catalog

    def resume(self, catalog: Catalog) -> bool:
        """Take a given version, such as one that was released for a while.  Return False if it is outdated and must not be used."""
        self._users.append(catalog.edition)
        return self.is_current(catalog)

    def is_current(self, catalog: Catalog) -> bool:
        """Tell whether new statements use the same edition."""
        return self._current is not None and self._current.edition == catalog.edition and not self._has_left

    def is_trusted(self, catalog: Catalog) -> bool:
        """Tell without a timestamp that a catalogue's lease still holds (rule 64)."""
        # A statement that a change has left behind holds a copy of the current edition, with a lease that ended before it was known.
        has_ended = catalog.lease_expiration < catalog.known_from
        return self._trust is not None and self._trust.now() < self.trusted_until and self.is_current(catalog) and not has_ended

    def _expired_below(self, now: Timestamp) -> Timestamp:
        """Return the expiration below which no node uses a lease any more.  now: a fresh timestamp."""
        if self._trust is None:
            return now
        return min(now, Timestamp(self._trust.issued_before(self._duration_s / 2) + self._duration + 1))

    async def has_expired(self, catalog: Catalog) -> bool:
        """Whether a catalogue's lease has expired, so that its tables may have changed."""
        try:
            return await self._fresh_timestamp() > catalog.lease_expiration
        except RangeUnavailableError:
            return False  # unknown: the statement's own error is reported

    @property
    def is_old(self) -> bool:
        """Whether the lease may expire soon, after a quiet time."""
        return self.now() > self.old_at

    def covers_long_commit(self, latest: Timestamp) -> bool:
        """Tell whether two thirds of the lease are left, as they are between the renewals of a busy node.

        latest: the newest timestamp that this node knows.  A new oracle skips timestamps, so the clock alone does not tell.
        """
        left = 0 if self._current is None else self._current.lease_expiration - latest
        return left >= self._duration * 2 // 3 and self.now() <= self.old_at - self._duration_s / 6

    async def renew_if_old(self) -> None:
        """Renew the lease if it `is_old`.  Raises what `renew` raises."""
        if self.is_old:
            await self.renew()

    async def confirm(self) -> None:
        """Wait until the catalogue has all changes that were acknowledged before the call.  Raises what `renew` raises."""
        self._is_used = True
        if self.is_old and (self._renewing.locked() or self._waiting_calls) and self._row is not None:
            # On a busy node a renewal may be late.  A timestamp is quicker than the next one.
            expiration = self._row.expiration
            if await retried(self._fresh_timestamp) <= expiration:
                self.unanswered_s = 0.0
                return
        await self.renew_if_old()

    async def try_to_confirm(self, limit_s: float = CONFIRM_S) -> bool:
        """Do the same within a time limit, and return whether that has succeeded.  If not, the node keeps trying."""
        with trio.move_on_after(limit_s), suppress(PortError, SqlError):
            await self.confirm()
            return True
        self.unanswered_s = max(self.unanswered_s, limit_s) if self.is_old else 0.0
        if self.unanswered_s and self._stored is not None:
            self.doubted_version = self._stored.version
        return not self.unanswered_s

    async def renew_after(self, catalog: Catalog) -> None:
        """Get a newer catalogue or lease for a statement that has failed with one.  Raises what `renew` raises."""
        if self.is_current(catalog) or self.is_old:
            await self.renew()

    async def renew(self, spent_s: float = 0.0) -> None:
        """Read the newest catalogue and lease it.  Raises CannotConnectNowError, SerializationError.

        Calls share a renewal that began after them; a failed one fails for all calls that came before its end.
        spent_s: time that the caller's statement has taken already; it reduces the time budget of the renewal.
        """
        asked, failures, latest = self._renewals, self._failures, trio.current_time() + PROMISE_S
        while True:
            # A new lease row would fail the commit of a change that has a promise.
            await self.wait_for_promised()
            if self._call_ended is not None:
                self._waiting_calls += 1
                try:
                    await self._call_ended.wait()
                finally:
                    self._waiting_calls -= 1
                if self._has_renewed_since(asked, failures):
                    return
                continue
            ended = self._call_ended = trio.Event()
            try:
                async with self._renewing:
                    if not self._promises or trio.current_time() >= min(self._promised_at + PROMISE_S, latest):
                        await self._renew_once(asked, failures, spent_s)
                        return
            finally:
                self._call_ended = None
                ended.set()

    async def wait_for_promised(self) -> None:
        """Wait until the change has ended to which this node has made a promise, but at most PROMISE_S."""
        if self._promises:
            with spending(Purpose.LOCK):
                with trio.move_on_at(self._promised_at + PROMISE_S):
                    await self._switched.wait()

    async def _renew_now(self) -> None:
        """Do as `renew`, also during a promise."""
        asked, failures = self._renewals, self._failures
        async with self._renewing:
            await self._renew_once(asked, failures, 0.0)

    def _has_renewed_since(self, asked: int, failures: int) -> bool:
        """Tell whether a renewal has succeeded since the caller noted these counts.  Raises CannotConnectNowError if one has failed."""
        if self._has_left:
            raise CannotConnectNowError("the node is stopping")
        if self._renewals > asked and self._has_renewed:
            return True
        if self._failures > failures:
            raise CannotConnectNowError(self._unreachable)
        return False

    async def _renew_once(self, asked: int, failures: int, spent_s: float) -> None:
        """Renew the lease, unless a renewal has ended since the caller noted the counts of renewals and failures."""
        if self._has_renewed_since(asked, failures):
            return
        self._renewals += 1
        self._has_renewed = False
        try:
            await retried(lambda: self._renew(spent_s))
        except (CannotConnectNowError, UnknownOutcomeError) as error:
            # If the lease was written after all, it does no harm: no statement has used it.
            self._failures += 1
            self._unreachable = str(error) if isinstance(error, CannotConnectNowError) else UNKNOWN_LEASE
            raise CannotConnectNowError(self._unreachable) from error
        except DiskFullError as error:
            raise CannotConnectNowError("the node's disk is full, so it cannot record the new version of the cluster") from error
        self._has_renewed = True

    async def _renew(self, spent_s: float) -> None:
        if self._trust is None:
            self.now = trio.lowlevel.current_clock().current_time
        old_at = self.now() + self._duration_s / 2
        txn = self._begin(spent_s=spent_s)
        now = await txn.read_timestamp()
        # Reading the version makes this transaction conflict with a change of the catalogue: one of them commits first.
        if self._stored is None or await read_version(txn) != self._stored.version:
            self._use_version(await load_catalog(txn, self._stored), now)
        catalog = self._current
        assert catalog is not None, "as loaded"
        if self.users is not None:
            await self.users.adopt(catalog)
        self._forget_expired(now)
        row = LeaseRow(self._oldest_edition() // EDITIONS, Timestamp(now + self._duration))
        txn.put(lease_key(self.node_id), encode_lease(row))
        await txn.commit(deadline=row.expiration)
        self._row = row
        self.old_at, self.unanswered_s = old_at, 0.0
        if self.doubted_version == catalog.version:
            self.doubted_version = None
        self.trusted_until = 0.0 if self._trust is None else old_at
        catalog.lease_expiration = row.expiration
        self._is_used = False

    def _use_version(self, catalog: Catalog, now: Timestamp) -> None:
        catalog.known_from = now
        catalog.lease_expiration = MIN_TIMESTAMP if self._row is None else self._row.expiration
        self._on_catalog(catalog)
        self._stored, self._promises = catalog, []
        self._use_edition(catalog)

    def _use_edition(self, catalog: Catalog) -> None:
        """Give new statements another edition, under the present lease.  None may take the old one after its users were counted."""
        if self._current is not None:
            self._expirations[self._current.edition] = self._current.lease_expiration
        self._current = catalog
        self._switched.set()
        self._switched = trio.Event()

    def _forget_expired(self, now: Timestamp) -> None:
        # Statements can neither commit nor read after the end of their edition's lease, so changes need not wait for them any longer.
        self._expirations = {edition: end for edition, end in self._expirations.items() if end >= now and edition in self._users}

    def _oldest_edition(self) -> int:
        assert self._current is not None, "it has a lease"
        return min([edition for edition in self._users if edition in self._expirations], default=self._current.edition)

    async def _keep_lease(self) -> None:
        """Renew the lease while statements use it, until cancelled."""
        pause_s = self._duration_s / 3
        while True:
            if self._trust is not None:
                self._trust.issued_before(self._duration_s / 2)
            await trio.sleep(pause_s)
            lags = self._row is not None and self._current is not None and self._row.version < self._current.version
            is_needed = self._is_used or self._users or self._barrier_owners or lags or self.unanswered_s
            if not is_needed and not (self.users and self.users.has_writers()):
                continue
            try:
                await self.renew()
            except CannotConnectNowError, SerializationError, UnknownOutcomeError, SqlDiskFullError:
                # Try again in the next round.  Statements fail at their deadline meanwhile, and report it.
                continue

    async def give_up(self) -> None:
        """Wait until no statement runs, and remove the lease for good, so that no schema change waits for a node that has stopped.

        After a failure or a cancellation the lease expires as usual.
        """
        await self.wait_for_promised()
        while self._users or self._renewing.locked():  # noqa: ASYNC110 - an event would cost each statement
            await trio.sleep(_RETRY_PAUSE_S)
        self._has_left, row, self._row = True, self._row, None
        if row is None or self._current is None:
            return
        self._current.lease_expiration = MIN_TIMESTAMP
        with suppress(PortError, SqlError):
            # A commit cannot be cancelled.  So it gets the least time budget, and a read first shows that the range answers.
            txn = self._begin(spent_s=math.inf)
            await txn.get([lease_key(self.node_id)])
            txn.delete(lease_key(self.node_id))
            await txn.commit()

    # Requests of the nodes that change the catalogue.

    async def answer(self, notice: VersionNotice) -> LeaseRow | None:
        """Use no version before that of a notice, and make its promise.  Return the stored lease once no statement uses an earlier edition.

        Return None without a lease, and if the node declines the promise.  Raises PortError, SqlError.
        """
        if self._stored is None:
            return None
        await self._learn(notice)
        edition, promise = notice.version * EDITIONS, notice.promise
        if promise is not None:
            async with _Promptly(self._renewing):
                assert self._current is not None, "it has a version"
                if self._stored.version != notice.version or self._declines(promise) or self._current.edition + 1 == edition + EDITIONS:
                    return None
                if promise not in self._promises:
                    self._promises.append(promise)
                    self._use_edition(
                        self._current.with_barriers([SchemaBarrier(each, promise.owner, MAX_TIMESTAMP) for each in promise.table_ids])
                    )
                edition, self._promised_at = self._current.edition, trio.current_time()
        if not await self._wait_unused_before(edition, is_patient=promise is None or promise.locked is None):
            return None
        if promise is None:
            return self._row
        self._promised_at = trio.current_time()
        return None if self._declines(promise) else self._row

    def _declines(self, promise: Promise) -> bool:
        return promise.locked is not None and self.users is not None and self.users.has_locks(promise.locked, promise.pid)

    async def _learn(self, notice: VersionNotice) -> None:
        """Give new statements the version of a notice, or a later one.  Raises PortError, SqlError."""
        if self._lacks(notice) and notice.change is not None and not self.is_old:
            async with _Promptly(self._renewing):
                if self._stored is not None and self._stored.version + 1 == notice.version and self._row is not None:
                    catalog, now = await notice.change.applied_to(self._stored), await self._fresh_timestamp()
                    if self._row is not None and now < self._row.expiration:
                        self._use_version(catalog, now)
                        self._forget_expired(now)
        # After a promise the row must stay as it is for a while.  After a failed renewal the node does not know its row.
        if self._lacks(notice) or (notice.promise is not None and (self.is_old or not self._has_renewed)):
            await self._renew_now()

    def _lacks(self, notice: VersionNotice) -> bool:
        return self._stored is None or self._stored.version < notice.version

    async def _wait_unused_before(self, edition: int, *, is_patient: bool) -> bool:
        """Wait until no statement can read or commit under an earlier edition.  Unless is_patient, return False after a short time."""
        for pauses in itertools.count():
            if self.users is not None and self._current is not None:
                await self.users.adopt(self._current)
            if self._oldest_edition() >= edition:
                break
            if pauses < _BRIEF_PAUSES:
                await trio.sleep(_BRIEF_PAUSE_S)
            elif is_patient:
                # A renewal would fail the commit of another change, to which the node has made a promise.
                self._forget_expired(await self._fresh_timestamp())
                await trio.sleep(_RETRY_PAUSE_S)
            else:
                return False
        return True


async def retried[T](attempt: Callable[[], Awaitable[T]]) -> T:
    """Run a transaction on the catalogue, up to ATTEMPTS_MAX times while it conflicts with others."""
    for number in range(1, ATTEMPTS_MAX + 1):
        try:
            return await attempt()
        except TransactionRetryError, DeadlineExceededError:
            await trio.sleep(_RETRY_PAUSE_S * number)
        except RangeUnavailableError as error:
            raise CannotConnectNowError(f"the catalogue cannot be reached: {error}") from error
        except AmbiguousCommitError as error:
            raise UnknownOutcomeError(
                f"whether the change of the catalogue took effect is not known: {error}", hint="Look at the schema before you run it again."
            ) from error
    raise SerializationError("the catalogue was changed by others at the same time, too often", hint="Run the statement again.")
