"""Lets a schema change wait for the sessions that use its tables now, outside the tables' queues, so that later writers do not wait.

    ask all nodes for their sessions' locks ▸ keep those that conflict ▸ ask again until each of these has ended

Invariants:
- The wait has no effect, so a timeout or a cancellation may end it at any moment.  The search for deadlocks sees it.
- No result depends on it: a node that does not answer counts as one without locks.
"""

from collections.abc import Callable, Sequence

import trio

from dsdb.sql.locks.keeper import Blocking
from dsdb.sql.locks.lock_rows import Lock, SessionLock, TargetKind
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.locks.waits import LockTimer, deadlock

POLL_S, POLL_MAX_S = 0.005, 0.1
"""First and longest pause between two rounds of questions."""


def session_locks(services: StatementServices, table_ids: Sequence[int] | None) -> list[SessionLock]:
    """Return the locks that this node's sessions hold on some tables; with None, those that they wait for here."""
    sessions = services.watches.sessions()
    if table_ids is None:
        return [SessionLock(locks.pid, lock, locks.transactions, is_granted=False) for locks in sessions for lock in locks.awaited]
    running = [each.session for each in services.movable if each.holds_catalog and not each.attempt.is_waiting]
    began, wanted = {session.locks.pid: session.statement_began for session in running}, set(table_ids)
    return [
        SessionLock(locks.pid, lock, locks.transactions, began.get(locks.pid, 0))
        for locks in sessions
        for lock in locks.of_transaction
        if lock.target.kind is TargetKind.TABLE and lock.target.number in wanted and not locks.is_queued(lock)
    ]


async def wait_for_holders(
    wanted: Sequence[Lock], execution: Execution, counts: Callable[[SessionLock], object], timer: LockTimer | None = None
) -> None:
    """Wait for the sessions that now hold locks which conflict with some table locks.  The statement must not hold the catalogue.

    counts: gives a false value for a lock that does not matter; the wait for another ends when its value changes.
    timer: has counted earlier waits for the same locks.  Raises LockNotAvailableError, DeadlockDetectedError.
    """
    locks, signals = execution.session.locks, execution.services.locks.signals
    conflicts: dict[int, int] = {}
    for lock in wanted:
        conflicts[lock.target.number] = conflicts.get(lock.target.number, 0) | lock.mode.conflicts
    if signals is None or not conflicts:
        return

    left: list[tuple[int, Lock, object]]

    async def holders() -> dict[tuple[int, Lock, object], None]:
        found = [each for each in await signals.session_locks(list(conflicts)) if each.pid != locks.pid and counts(each)]
        return {(each.pid, each.lock, counts(each)): None for each in found if each.lock.mode.is_among(conflicts[each.lock.target.number])}

    async def refresh() -> None:
        nonlocal left
        present = await holders()
        left = [each for each in left if each in present]

    def look() -> Blocking:
        return list(dict.fromkeys([pid for pid, _, _ in left])), False

    left, pause_s = list(await holders()), POLL_S
    if not left:
        return
    locks.release_unneeded()
    locks.awaited = [lock for lock in wanted if any(lock.target == held.target for _, held, _ in left)]
    first, victim = locks.awaited[0], trio.CancelScope()
    try:
        with (
            (timer or LockTimer(execution.session)).running(),
            victim,
            signals.waiting(locks.pid, "relation", look, victim.cancel, refresh),
        ):
            while left:
                await trio.sleep(pause_s)
                await refresh()
                pause_s = min(2 * pause_s, POLL_MAX_S)
    finally:
        locks.awaited = ()
    if left:
        raise deadlock(locks.pid, first, look()[0])
