"""The functions of advisory locks, such as pg_advisory_lock and pg_try_advisory_xact_lock_shared.  Each database has its own keys."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.locks.lock_rows import Lock, Target, TargetKind
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.locks.waits import ask_for, wait_for_claim, wait_granted
from dsdb.sql.session.state.result import Notice

_WARNING = "01000"


def _lock_of(execution: Execution, keys: tuple[int, ...], mode: LockMode) -> Lock:
    database_id = current_database(execution.catalog, execution.session).database_id
    if len(keys) == 1:
        return Lock(Target(database_id, TargetKind.ONE_KEY, keys[0] % 2**64), mode)
    return Lock(Target(database_id, TargetKind.TWO_KEYS, keys[0] % 2**32 << 32 | keys[1] % 2**32), mode)


async def _lock(execution: Execution, *keys: int, mode: LockMode, is_of_session: bool) -> str:
    lock, session = _lock_of(execution, keys, mode), execution.session
    [claim] = await ask_for([lock], session, execution.services)
    if not claim.is_granted:
        await wait_for_claim(execution, wait_granted([claim], session, execution.services))
    session.locks.hold(lock, is_of_session=is_of_session)
    return ""


async def _try_lock(execution: Execution, *keys: int, mode: LockMode, is_of_session: bool) -> bool:
    lock, locks = _lock_of(execution, keys, mode), execution.session.locks
    was_newer = locks.is_newer_than_reads
    [claim] = await ask_for([lock], execution.session, execution.services, may_wait=False)
    if claim.is_granted:
        locks.hold(lock, is_of_session=is_of_session)
    else:
        locks.withdraw(lock)
        locks.is_newer_than_reads = was_newer
    return claim.is_granted


async def _unlock(execution: Execution, *keys: int, mode: LockMode) -> bool:
    was_held = execution.session.locks.unlock(_lock_of(execution, keys, mode))
    if not was_held:
        execution.attempt.notices.append(Notice(f"you don't own a lock of type {mode.shown}", _WARNING, "WARNING"))
    return was_held


async def _unlock_all(execution: Execution) -> str:
    execution.session.locks.unlock_all()
    return ""


def _functions() -> dict[str, Callable[..., Awaitable[Any]]]:
    found: dict[str, Callable[..., Awaitable[Any]]] = {"pg_advisory_unlock_all": _unlock_all}
    for suffix, mode in (("", LockMode.EXCLUSIVE), ("_shared", LockMode.SHARE)):
        found[f"pg_advisory_unlock{suffix}"] = partial(_unlock, mode=mode)
        for scope in ("", "_xact"):
            found[f"pg_advisory{scope}_lock{suffix}"] = partial(_lock, mode=mode, is_of_session=not scope)
            found[f"pg_try_advisory{scope}_lock{suffix}"] = partial(_try_lock, mode=mode, is_of_session=not scope)
    return found


ADVISORY_FUNCTIONS = _functions()
"""By name.  Each takes the execution and its keys."""
