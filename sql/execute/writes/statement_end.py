"""The end of a statement that has written rows, and of its transaction: processes their queues (`dsdb.sql.session.state.trigger_queue`).

Invariants:
- Foreign keys, with all their actions, EXCLUDE and deferrable unique keys come before the first AFTER trigger.  So the transition tables
  are complete, and the statements of triggers find the constraints satisfied.
- A statement outside a transaction block runs its deferred events last.
"""

from collections.abc import Awaitable, Callable, Iterable

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import NoActiveTransactionError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.triggers import AsRole, run_events
from dsdb.sql.parse.session.transactions import SetConstraints
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.trigger_queue import Constraint, DeferredQueue, Event

with deferrable_imports():
    from dsdb.sql.execute.writes.exclusions import check_deferred_exclusions, check_exclusions
    from dsdb.sql.execute.writes.foreign_keys import check_deferred_keys, enforce_foreign_keys
    from dsdb.sql.execute.writes.trigger_batches import run_in_batches
    from dsdb.sql.execute.writes.unique_keys import check_unique_keys

_TAG = "SET CONSTRAINTS"
_NOT_IN_TXN_BLOCK = Notice("SET CONSTRAINTS can only be used in transaction blocks", NoActiveTransactionError.sqlstate, "WARNING")


def _with_role(events: list[Event], execution: Execution) -> list[Event]:
    session = execution.session
    if not session.settings.postgres.defers_with_role or (role := execution.catalog.role(session.current_user)) is None:
        return events
    handlers = {event[0]: AsRole(event[0], role.role_id) for event in events}
    return [(handlers[event[0]], *event[1:]) for event in events]


async def run_queue(execution: Execution) -> None:
    """Work off the statement's queue.  Raises the errors of constraints and triggers."""
    queue, transaction = execution.queue, execution.session.transaction
    assert queue is not None, "the caller has checked that"
    deferred = DeferredQueue() if transaction is None else transaction.deferred
    if queue.keys:
        await enforce_foreign_keys(queue.keys, deferred.keys, execution)
    if queue.keys.exclusive:
        await check_exclusions(queue.keys, deferred.keys, execution)
    if queue.events or queue.ends or queue.keys.unique:
        deferred.add(await check_unique_keys(queue.keys, execution), execution.txn)
        events = queue.events or ()
        waiting = {handler for handler in {event[0] for event in events} if execution.session.defers(handler.constraint)}
        if waiting:
            deferred.add(_with_role([event for event in events if event[0] in waiting], execution), execution.txn)
        await _run((event for event in queue.in_order() if event[0] not in waiting), len(events), execution)
    execution.queue = None
    if transaction is None and deferred:
        await run_deferred(deferred, execution, is_commit=True)


async def run_deferred(deferred: DeferredQueue, execution: Execution, *, is_commit: bool) -> None:
    """Run all that is no longer deferred, and what that defers in turn.  Raises the errors of constraints and triggers."""
    waits: Callable[[Constraint], bool] = (lambda _: False) if is_commit else execution.session.defers
    while events := deferred.take(waits, execution.txn):
        await _run(events, len(events), execution)
        await turn()
    await check_deferred_exclusions(deferred.keys, execution, waits)
    await check_deferred_keys(deferred.keys, execution, waits)


def _run(events: Iterable[Event], count: int, execution: Execution) -> Awaitable[None]:
    return (run_events if count < bulk_limits.CALLS_MIN else run_in_batches)(events, execution)


class SetConstraintsPlan:
    """A planned SET CONSTRAINTS, which decides what waits for the end of the transaction.  COMMIT runs it for all constraints."""

    is_writing = False
    is_reading = True

    def __init__(self, statement: SetConstraints) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Set the constraints, and run those that are no longer deferred.  Raises their errors."""
        transaction, is_deferred = execution.session.transaction, self._statement.is_deferred
        if transaction is None:
            return Result(_TAG, notices=(_NOT_IN_TXN_BLOCK,))
        if self._statement.is_commit:
            await run_deferred(transaction.deferred, execution, is_commit=True)
            return Result(_TAG)
        names = [parts[-1] for parts in self._statement.names]
        for name in names:
            _check_name(name, execution, is_deferred=is_deferred)
        before = transaction.constraint_modes
        transaction.constraint_modes = {**before, **dict.fromkeys(names, is_deferred)} if names else {"": is_deferred}
        if not is_deferred:
            try:
                await run_deferred(transaction.deferred, execution, is_commit=False)
            except BaseException:
                transaction.constraint_modes = before
                raise
        return Result(_TAG)


def _check_name(name: str, execution: Execution, *, is_deferred: bool) -> None:
    """Raise an error unless a constraint of this name exists, and can be deferred if it is to be."""
    tables = execution.catalog.tables(current_database(execution.catalog, execution.session).database_id)
    found = [each for table in tables for each in _deferrable_kinds(table) if each.name == name]
    if not found and all(check.name != name for table in tables for check in table.checks):
        raise UndefinedObjectError(f'constraint "{name}" does not exist')
    if is_deferred and not any(each.is_deferrable for each in found):
        raise WrongObjectTypeError(f'constraint "{name}" is not deferrable')


def _deferrable_kinds(table: TableDescriptor) -> tuple[Constraint, ...]:
    return (table.primary, *table.indexes, *table.foreign_keys, *[trigger for trigger in table.triggers if trigger.is_constraint])
