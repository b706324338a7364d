"""The end of a statement that has written rows, and of its transaction: works off their queues (`triggers.queue`).

Invariants:
- Foreign keys, with all their actions, and deferrable unique keys come before the first AFTER trigger.  So the transition tables are
  complete, and the statements of triggers find the constraints satisfied.
- A statement outside a transaction block runs its deferred events last.
"""

from collections.abc import Callable, Iterable

import trio

from dsdb.sql.execute.connection.trigger_queue import Constraint, DeferredQueue, Event
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.writes.foreign_keys import check_deferred_keys, enforce_foreign_keys
from dsdb.sql.execute.writes.unique_keys import check_unique_keys

PAUSE_EVENTS = 32
"""Other tasks run after so many events."""


async def run_queue(execution: Execution) -> None:
    """Work off the statement's queue.  Raises the errors of constraints and triggers."""
    queue, transaction = execution.queue, execution.session.transaction
    assert queue is not None, "the caller has checked that"
    deferred = DeferredQueue() if transaction is None else transaction.deferred
    if queue.keys:
        await enforce_foreign_keys(queue, deferred.keys, execution)
    if queue.events or queue.ends or queue.keys.unique:
        deferred.add(await check_unique_keys(queue.keys, execution), execution.txn)
        events = queue.events or ()
        waiting = {handler for handler in {event[0] for event in events} if execution.session.defers(handler.constraint)}
        if waiting:
            deferred.add([event for event in events if event[0] in waiting], execution.txn)
        await _run((event for event in queue.in_order() if event[0] not in waiting), execution)
    execution.queue = None
    if transaction is None and deferred:
        await run_deferred(deferred, execution, is_commit=True)


async def run_deferred(deferred: DeferredQueue, execution: Execution, *, is_commit: bool) -> None:
    """Run all that is no longer deferred, and what that defers in turn.  Raises the errors of constraints and triggers."""
    waits: Callable[[Constraint], bool] = (lambda _: False) if is_commit else execution.session.defers
    while events := deferred.take(waits, execution.txn):
        await _run(events, execution)
        await trio.lowlevel.checkpoint()
    await check_deferred_keys(deferred.keys, execution, waits)


async def _run(events: Iterable[Event], execution: Execution) -> None:
    for number, event in enumerate(events, start=1):
        await event[0].handle(event[1:], execution)
        if not number % PAUSE_EVENTS:
            await trio.lowlevel.checkpoint()
