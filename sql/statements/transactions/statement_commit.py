"""Commits the transaction of a statement outside a transaction block, within the lease of its catalogue."""

from collections.abc import Awaitable

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.draft import OutdatedTableError, check_used
from dsdb.sql.ports.transactions import DeadlineExceededError, WriteBlockedError
from dsdb.sql.session.context.counts import report_committed
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.conflicts import shortened
from dsdb.timeline import BEGINS, COMMIT, ENDS, TIMELINE

with deferrable_imports():
    from dsdb.sql.statements.transactions.notifications import changing_channels, notify_alone


def commit_statement(execution: Execution, plan: Plan) -> Awaitable[None] | None:
    """End a statement's transaction.  Raises DeadlineExceededError, PortError, SqlErrors."""
    if execution.txn.channel_commands is not None:
        return _commit_with_channels(execution, plan)
    return _commit_writes(execution) if plan.is_writing else execution.check_lease() if plan.is_reading else None


async def _commit_with_channels(execution: Execution, plan: Plan) -> None:
    async with changing_channels(execution.session, execution.services, execution.txn):
        if plan.is_writing:
            await _commit_writes(execution)
            return
        if plan.is_reading:
            await execution.check_and_release_catalog()
        await notify_alone(execution.session, execution.services, execution.txn)


async def _commit_writes(execution: Execution) -> None:
    await execution.txn.wait_for_large()
    if execution.txn.has_flushed and not execution.services.catalogs.covers_long_commit(execution.services.latest_issued()):
        # The commit must end within the lease.  A renewal takes four round trips, during which others wait for the locked rows.
        await execution.services.catalogs.renew(execution.services.clock() - execution.attempt.began)
    if not execution.holds_catalog and execution.attempt.written:
        await _hold_catalog_again(execution)
    locks, execution.attempt.is_committing = execution.session.locks, True
    while True:
        if execution.txn.relies_on_locks:
            await execution.txn.confirm_locks()
        catalog = execution.attempt.leased
        deadline = await locks.deadline_under(catalog, catalog.lease_expiration) if locks.claims else catalog.lease_expiration
        (timeline := TIMELINE.get()).marks.append((timeline.now(), COMMIT, BEGINS))
        try:
            ts = await execution.txn.commit(deadline=deadline, may_wait=False)
            break
        except WriteBlockedError:
            execution.has_locked = True
        finally:
            timeline.marks.append((timeline.now(), COMMIT, ENDS))
        await execution.wait_without_catalog(execution.txn.lock_writes(execution.session.settings.lock_timeout_s))
    session, execution.has_locked = execution.session, False
    execution.services.commits.add(
        (ts, session.login_user, session.pid, dict.fromkeys(execution.attempt.written, shortened(execution.text)))
    )
    report_committed(session, execution.services)
    session.note_commit()


async def _hold_catalog_again(execution: Execution) -> None:
    """Hold the present catalogue for the commit of a long write, which has released its own.  Raises DeadlineExceededError.

    Schema changes have not waited for the write meanwhile, so its rows may lack a new index, constraint or trigger.
    """
    catalogs, used = execution.services.catalogs, execution.attempt.held
    present = execution.session.temporary.shown_in(catalogs.acquire_nowait() or await catalogs.acquire())
    execution.holds_catalog = True
    execution.attempt.rebase(present)
    if present.edition != used.edition:
        try:
            check_used(execution.used_tables, execution.attempt.written, used, present)
        except OutdatedTableError as error:
            raise DeadlineExceededError("a table was changed while the statement wrote many rows") from error
