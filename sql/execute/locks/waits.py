"""Takes a lock for a statement, and waits for it: until it is granted, lock_timeout ends, or it is the victim of a deadlock."""

import math
from contextlib import nullcontext
from functools import partial

import trio

from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.errors import CannotConnectNowError, LockNotAvailableError
from dsdb.sql.execute.locks.keeper import LockKeeper
from dsdb.sql.execute.locks.lock_rows import Lock, TargetKind
from dsdb.sql.execute.locks.own_claims import OwnClaim
from dsdb.sql.execute.port_failures import DeadlockDetectedError
from dsdb.sql.execute.services import Services
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.lock_modes import LockMode


async def ask_for(lock: Lock, session: SessionState, services: Services, *, may_wait: bool = True) -> OwnClaim:
    """Return the session's claim for a lock, once it is granted, refused, or in its queue.

    Raises FeatureNotSupportedError beside older nodes, OutOfMemoryError, LockLostError, CannotConnectNowError, PortError.
    """
    locks, keeper = session.locks, services.locks
    locks.check()
    if not keeper.has_lease:
        # An older leader of the system range would never remove the locks of a dead node.
        await services.catalogs.check_versions("advisory locks and LOCK TABLE are", format=3)
    claim = locks.claim(lock, keeper, may_wait=may_wait)
    if not claim.is_granted:
        # ACCESS SHARE is what a read takes anyway, so it keeps the snapshot.  pg_dump relies on that.
        locks.is_newer_than_reads |= not lock.is_implicit and lock.mode is not LockMode.ACCESS_SHARE
        try:
            await keeper.store()
        except BaseException:
            locks.withdraw(lock)
            raise
    _check(claim, session)
    return claim


async def wait_granted(claim: OwnClaim, session: SessionState, services: Services) -> None:
    """Wait for a claim, and withdraw it if the wait fails.

    Raises LockNotAvailableError, DeadlockDetectedError, LockLostError, CannotConnectNowError, PortError.
    """
    session.locks.release_unneeded(besides=claim.lock)
    try:
        with trio.move_on_after(lock_timeout_s(session)):
            while not claim.decided.is_set():
                await _wait_in_graph(claim, services.locks)
    finally:
        if not claim.is_granted:
            session.locks.withdraw(claim.lock)
    _check(claim, session)
    if not claim.is_granted:
        raise timed_out()


async def _wait_in_graph(claim: OwnClaim, keeper: LockKeeper) -> None:
    """Wait until a claim is decided, or until it has passed the claims before it to end a deadlock."""
    refresh, passes = partial(keeper.refresh, claim.lock.target), False

    def interrupt() -> None:
        nonlocal passes
        passes = claim.only_queues
        scope.cancel()

    with trio.CancelScope() as scope, nullcontext() if keeper.signals is None else keeper.signals.waiting(claim, interrupt, refresh):
        await claim.decided.wait()
    if claim.decided.is_set():
        return
    if not passes:
        raise _deadlock(claim)
    claim.may_pass = True
    await refresh()


def _deadlock(claim: OwnClaim) -> DeadlockDetectedError:
    (database_id, kind, number), mode = claim.lock.target, claim.lock.mode.shown
    if kind is TargetKind.TABLE:
        target = f"relation {object_oid(number)} of database {object_oid(database_id)}"
    else:
        target = f"advisory lock [{object_oid(database_id)},{number >> 32},{number % 2**32},{kind.value}]"
    blockers = ", ".join(map(str, claim.blockers))
    detail = f"Process {claim.holder.pid} waits for {mode} on {target}; blocked by process {blockers}."
    return DeadlockDetectedError("deadlock detected", detail=detail)


def lock_timeout_s(session: SessionState) -> float:
    """Return the time limit of a wait for a lock."""
    return session.lock_timeout_ms / 1000 or math.inf


def timed_out() -> LockNotAvailableError:
    """Return the error for a wait that has exceeded lock_timeout."""
    return LockNotAvailableError("canceling statement due to lock timeout")


def _check(claim: OwnClaim, session: SessionState) -> None:
    session.locks.check()
    if claim.is_lost:
        raise CannotConnectNowError("the lock cannot be taken now: this node has not reached the system range for too long")
