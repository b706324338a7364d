"""READ COMMITTED: each statement of a transaction gets the newest rows and catalogue, and runs again if a row changes under it.

    savepoint ▸ present catalogue ▸ new snapshot ▸ run ─┬─▶ result
        ▲                                               │ a locked row is newer than what the statement read; the catalogue has changed
        └──────── roll back its writes, keep its locks ─┘

The locks stay, so each run can lose only to rows that no earlier one has met.

Invariants:
- A run that is repeated has sent nothing to the client, and leaves no write, notice, setting, cursor or advisory lock.
- A transaction moves to a later catalogue only if the tables that it has written or locked allow it (`check_used`).

Not here: which rows a statement locks (`dsdb.sql.execute`), and what the commit checks (`dsdb.txn`).
"""

from collections.abc import Awaitable, Callable
from typing import TypeVar

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.draft import check_used
from dsdb.sql.ports.transactions import DeadlineExceededError, StatementRetryError
from dsdb.sql.session.context.catalog_source import CatalogSource
from dsdb.sql.session.context.port_failures import FencedTableError, check_unfenced
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState

T = TypeVar("T")

RUNS_MAX = 100
"""Runs of one statement; then the client gets 40001."""


async def run_at_new_snapshot(
    session: SessionState,
    transaction: OpenTransaction,
    catalogs: CatalogSource,
    held: Catalog | None,
    run: Callable[[Catalog], Awaitable[T]],
) -> T:
    """Run a statement until it succeeds, and raise what its last run raises.

    held: the present catalogue, if the caller holds it; run: runs the statement once, and releases the catalogue that it is given.
    """
    txn, settings, runs = transaction.txn, session.settings, 0
    cursors, sequences = session.cursors.opened, (session.sequence_values.copy(), session.last_sequence)
    # A kept savepoint can also undo writes that were flushed.
    mark = transaction.statement_mark = txn.savepoint()
    try:
        while True:
            runs += 1
            catalog, held = held or session.temporary.shown_in(catalogs.acquire_nowait() or await catalogs.acquire()), None
            try:
                _use_catalog(transaction, catalog, catalogs)
                txn.begin_statement()
                return await run(catalog)
            except (StatementRetryError, DeadlineExceededError, FencedTableError) as error:
                if runs == RUNS_MAX or session.inputs.is_spent or transaction.statement_mark is None:
                    raise
                txn.rollback_to(mark)
                session.restore_settings(settings)
                session.sequence_values, session.last_sequence = sequences[0].copy(), sequences[1]
                await session.cursors.close_after(cursors)
                session.locks.undo_attempt()
                if isinstance(error, FencedTableError):
                    await catalogs.wait_unfenced(error.table_id)
                elif isinstance(error, DeadlineExceededError):
                    await catalogs.renew_after(catalog)
    finally:
        txn.release(mark)
        transaction.statement_mark = None


def _use_catalog(transaction: OpenTransaction, catalog: Catalog, catalogs: CatalogSource) -> None:
    """Move a transaction to a held catalogue, or release that and raise FencedTableError, SerializationError."""
    base = transaction.catalog
    if base is None or transaction.edition == catalog.edition:
        return
    try:
        check_unfenced(transaction.used, catalog, transaction.txn)
        check_used(transaction.used, transaction.written, base, catalog, owner=transaction.txn.describe().attempt)
        transaction.draft = None if transaction.draft is None else transaction.draft.onto(catalog)
    except BaseException:
        catalogs.release(catalog)
        raise
    transaction.use_catalog(catalog)
