"""The duties of a statement, also of a nested one, towards its tables: locks and barriers before its plan, and checks after it."""

from contextlib import AbstractContextManager, nullcontext

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.effects import is_always_serializable, only_validates
from dsdb.sql.catalog.catalog_rows import read_table
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.ddl.core.locks import exclude, lock_named
from dsdb.sql.execute.writes.statement_end import run_queue
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transactions import Isolation
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.port_failures import check_unbarred
from dsdb.sql.session.locks.tables import take_implicit
from dsdb.sql.statements.plan_cache import CachedPlan

with deferrable_imports():
    from dsdb.sql.history.as_of import check_rows_stayed


async def enter_tables(cached: CachedPlan, execution: Execution) -> None:
    """Take the table locks of a statement, and check that it may use its tables."""
    if execution.catalog.barriers:
        await _check_open(cached, execution)
    locks = execution.session.locks
    if not execution.session.reads_past:
        if cached.changed:
            await lock_named(cached.changed, execution)
        if execution.exclusion is not None:
            exclude(cached.locks, execution.exclusion)
            return
        count = len(locks.of_transaction)
        locks.of_transaction.update(cached.locks)
        await take_implicit(execution.session, execution.services, execution, unused_from=count)
    elif cached.tables:
        await check_rows_stayed(cached.tables, execution, cached.dependencies.read_columns)


async def _check_open(cached: CachedPlan, execution: Execution) -> None:
    """Raise BarredTableError if a statement must wait for a barrier.  A query need not if its timestamp precedes the change."""
    catalog, read_ts = execution.catalog, execution.txn.read_ts
    only_reads = not cached.plan.is_writing and all(lock.mode is LockMode.ACCESS_SHARE for lock in cached.locks)
    for table_id in [barrier.table_id for barrier in catalog.barriers_of(cached.tables)]:
        if only_reads and read_ts is not None and catalog.barriers[table_id].owner:
            known, stored = catalog.table_by_id(table_id), await read_table(execution.services.begin(read_ts=read_ts), table_id)
            if known is not None and stored is not None and stored.version <= known.version:
                continue
        check_unbarred({table_id}, catalog, execution.txn, only_reads=only_reads)


def checked_reads(statement: ParsedStatement, execution: Execution) -> AbstractContextManager[None]:
    """Return the context for a statement in a transaction block, in which the commit checks its reads if it is a schema change.

    Under READ COMMITTED, VALIDATE CONSTRAINT needs no check: it reads the newest rows, and all later writes obey the constraint.
    """
    if not execution.is_weak or not is_always_serializable(statement):
        return nullcontext()
    txn = execution.txn
    return nullcontext() if txn.isolation is Isolation.READ_COMMITTED and only_validates(statement.tree) else txn.checked()


async def finish_statement(execution: Execution) -> None:
    """Do the work that follows the plan of a statement."""
    if execution.queue is not None:
        await run_queue(execution)
    if execution.is_in_txn_block and execution.txn.is_full:
        await execution.flush()
    if execution.attempt.held.barriers or execution.session.locks.claims or execution.services.watches.by_table:
        # Foreign keys may have led a write to further tables.
        if execution.plan is not None and execution.plan.is_writing:
            check_unbarred(execution.tables, execution.attempt.held, execution.txn)
            await take_implicit(execution.session, execution.services, execution)
        # A schema change that has committed by itself must not be reported as rolled back.
        if execution.is_in_txn_block or not execution.session.has_committed:
            execution.session.locks.check()
