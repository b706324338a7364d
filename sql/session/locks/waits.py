"""Takes a lock for a statement, and waits for it: until it is granted, lock_timeout ends, or it is the victim of a deadlock."""

import math
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial

import trio

from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.errors import CannotConnectNowError, LockNotAvailableError
from dsdb.sql.locks.keeper import Blocking, LockKeeper
from dsdb.sql.locks.lock_rows import OBJECTS, Lock, TargetKind
from dsdb.sql.locks.own_claims import OwnClaim
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.port_failures import DeadlockDetectedError
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.session_state import SessionState
from dsdb.timeline import Purpose, spending


class LockTimer:
    """Applies lock_timeout to the waits for one lock.  It runs only while another session is in the way, not while dsdb stores the lock."""

    def __init__(self, session: SessionState) -> None:
        self._left_s = session.settings.lock_timeout_s or math.inf

    @contextmanager
    def running(self) -> Iterator[None]:
        """Count the time of a wait, and cancel it when lock_timeout is used up.  Raises LockNotAvailableError then."""
        began = trio.current_time()
        try:
            with trio.move_on_after(max(self._left_s, 0)) as scope:
                yield
        finally:
            self._left_s -= trio.current_time() - began
        if scope.cancelled_caught:
            raise _timed_out()


async def ask_for(wanted: Sequence[Lock], session: SessionState, services: Services, *, may_wait: bool = True) -> list[OwnClaim]:
    """Return the session's claims for some locks, once each is granted, refused, or in its queue.

    Raises OutOfMemoryError, LockLostError, CannotConnectNowError, PortError.
    """
    locks, keeper = session.locks, services.locks
    locks.check()
    claims = [locks.claim(lock, keeper, may_wait=may_wait) for lock in wanted]
    if new := [claim.lock for claim in claims if not claim.is_granted]:
        # ACCESS SHARE is what a read takes anyway, so it keeps the snapshot.  pg_dump relies on that.
        locks.is_newer_than_reads |= any(not lock.is_implicit and lock.mode is not LockMode.ACCESS_SHARE for lock in new)
        try:
            with spending(Purpose.COMMIT):
                await keeper.store()
        except BaseException:
            for lock in new:
                locks.withdraw(lock)
            raise
    _check(claims, session)
    return claims


async def wait_granted(claims: Sequence[OwnClaim], session: SessionState, services: Services, timer: LockTimer | None = None) -> None:
    """Wait for some claims.  If the wait fails, withdraw those that are not granted.

    Raises LockNotAvailableError, DeadlockDetectedError, LockLostError, CannotConnectNowError, PortError.
    """
    session.locks.release_unneeded(besides={claim.lock for claim in claims})
    try:
        with (timer or LockTimer(session)).running():
            for claim in claims:
                while not claim.decided.is_set():
                    await _wait_in_graph(claim, services.locks)
    finally:
        for claim in claims:
            if not claim.is_granted:
                session.locks.withdraw(claim.lock)
    _check(claims, session)
    if not all(claim.is_granted for claim in claims):
        raise _timed_out()


async def _wait_in_graph(claim: OwnClaim, keeper: LockKeeper) -> None:
    """Wait until a claim is decided, or until it has passed the claims before it to end a deadlock."""
    refresh, passes, pid = partial(keeper.refresh, claim.lock.target), False, claim.holder.pid

    def look() -> Blocking:
        return claim.blockers, claim.only_queues

    def interrupt() -> None:
        nonlocal passes
        passes = claim.only_queues
        scope.cancel()

    signals, event = keeper.signals, claim.lock.target.shown_kind
    with trio.CancelScope() as scope, nullcontext() if signals is None else signals.waiting(pid, event, look, interrupt, refresh):
        await claim.decided.wait()
    if claim.decided.is_set():
        return
    if not passes:
        raise deadlock(pid, claim.lock, claim.blockers)
    claim.may_pass = True
    await refresh()


def deadlock(pid: int, lock: Lock, blockers: Sequence[int]) -> DeadlockDetectedError:
    """Return the error for a session whose wait for a lock has closed a cycle."""
    database_id, kind, number = lock.target
    if kind is TargetKind.TABLE:
        target = f"relation {object_oid(number)} of database {object_oid(database_id)}"
    elif database_id == OBJECTS:
        target = f"object {object_oid(number)}" if kind is TargetKind.ONE_KEY else "a name that another transaction has taken"
    else:
        target = f"advisory lock [{object_oid(database_id)},{number >> 32},{number % 2**32},{kind.value}]"
    detail = f"Process {pid} waits for {lock.mode.shown} on {target}; blocked by process {', '.join(map(str, blockers))}."
    return DeadlockDetectedError("deadlock detected", detail=detail)


def _timed_out() -> LockNotAvailableError:
    return LockNotAvailableError("canceling statement due to lock timeout")


def _check(claims: Sequence[OwnClaim], session: SessionState) -> None:
    session.locks.check()
    if any(claim.is_lost for claim in claims):
        raise CannotConnectNowError("the lock cannot be taken now: this node has not reached the system range for too long")


async def wait_for_claim(execution: Execution, waiting: Awaitable[None]) -> None:
    """Wait for an advisory lock or a table lock.  Migrations hold these, so any change meanwhile raises DeadlineExceededError."""
    movable = execution.services.movable
    dependencies = movable.pop(execution.root, None)
    try:
        await execution.wait_without_catalog(waiting)
    finally:
        if dependencies is not None:
            movable[execution.root] = dependencies
