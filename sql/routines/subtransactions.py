"""Savepoints within a statement, for the exception handlers of routines.

Invariants:
- A rollback undoes what ROLLBACK TO does: writes, schema changes, settings, cursors, notifications, and locks of the transaction.
- They are not steps of the journal: a replay runs the whole statement, and so sets them again.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from dsdb.sql.errors import SqlError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import Nesting


class InnerSavepoint:
    """The state of a running statement and its session at one moment."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        root, session = execution.root, execution.session
        self._txn = root.whole_txn
        self._draft, self._catalog, self._settings = root.draft, root.catalog, session.settings
        self._held = root.attempt.held
        self._cursors, self._locks = session.cursors.opened, len(session.locks.of_transaction)
        transaction = session.transaction
        self._savepoint = (
            None if transaction is None else transaction.new_savepoint("", session.settings, cursors=self._cursors, locks=self._locks)
        )
        self._mark = self._txn.savepoint() if self._savepoint is None else self._savepoint.mark

    async def roll_back(self, *, keeps_locks: bool = False) -> None:
        """Return to that moment.  keeps_locks: for a retry."""
        execution, session = self._execution, self._execution.session
        await session.cursors.hold(with_cursors=True)
        if session.transaction is not None and self._savepoint is not None:
            session.transaction.undo(self._savepoint, keeps_locks=keeps_locks)
        else:
            self._txn.rollback_to(self._mark)
        if (held := execution.attempt.held) is not self._held:
            # The routine has followed the catalogue since.
            self._held, self._draft = held, None if self._draft is None else self._draft.onto(held)
            self._catalog = held if self._draft is None else self._draft.catalog
        execution.use_draft(self._draft, self._catalog)
        if keeps_locks:
            session.restore_settings(self._settings)
        else:
            session.undo_settings(self._settings)
            session.locks.keep_first(self._locks)
        await session.cursors.close_after(self._cursors)

    def release(self) -> None:
        """Forget it."""
        self._txn.release(self._mark)


@asynccontextmanager
async def subtransaction(
    execution: Execution,
    nesting: Nesting,
    first: Callable[[], Awaitable[None]] | None,
    *,
    undone_by: tuple[type[Exception], ...] = (SqlError,),
) -> AsyncIterator[None]:
    """See `Frame.subtransaction`.  first: work of the calling statement that a rollback must not undo."""
    if first is not None:
        await first()
    savepoint = InnerSavepoint(execution)
    nesting.subtransactions += 1
    try:
        yield
    except undone_by:
        await savepoint.roll_back()
        raise
    finally:
        nesting.subtransactions -= 1
        savepoint.release()
