"""Lets a long routine release the catalogue, so that it delays no schema change, and follow its later versions.

Invariants:
- A statement releases the catalogue only when the lease covers its read timestamp.
- Outside a transaction block, a statement that writes or locks keeps the catalogue until its commit.  So it moves into a block instead.
"""

from dsdb.sql.catalog.draft import check_used
from dsdb.sql.catalog.temporary import shared_tables
from dsdb.sql.errors import SerializationError
from dsdb.sql.ports.transactions import DeadlineExceededError
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError
from dsdb.sql.session.locks.tables import present_catalog
from dsdb.sql.session.state.attempt import Nesting


def commits_with_catalog(root: Execution) -> bool:
    """Tell whether a statement outside a transaction block needs its catalogue to the end, because it writes or locks."""
    return root.plan is not None and (root.plan.is_writing or getattr(root.plan, "is_locking", False))


async def leave_catalog(root: Execution, nesting: Nesting) -> None:
    """Release the catalogue of the outermost statement.  Raises TxnBlockNeededError, DeadlineExceededError."""
    transaction = root.session.transaction
    if transaction is None and commits_with_catalog(root):
        raise TxnBlockNeededError
    root.session.locks.is_newer_than_reads &= root.txn.read_ts is not None
    is_first = transaction is not None and (root.holds_catalog or transaction.catalog is None)
    await root.check_and_release_catalog()
    if transaction is not None and is_first:
        transaction.use_catalog(root.attempt.held)
    nesting.has_left_catalog = True


async def follow_catalog(caller: Execution, locks: int) -> None:
    """Under READ COMMITTED: give the next statements of a routine the present catalogue.

    locks: the number of the transaction's locks that its statements so far have used.
    Raises DeadlineExceededError if the outermost statement must start again instead.
    """
    root, present = caller.root, await present_catalog(caller)
    transaction, base = root.session.transaction, root.attempt.held
    is_same = all(base.family(each) == present.family(each) for outer in caller.outwards() for each in outer.tables)
    if transaction is None or not is_same:
        raise DeadlineExceededError("a table was changed while a statement used it")
    try:
        used = shared_tables(transaction.used | root.session.locks.locked_tables(locks), root.catalog)
        check_used(used, transaction.written | root.attempt.written, base, present)
        draft = None if root.draft is None else root.draft.onto(present)
    except SerializationError as error:
        raise DeadlineExceededError(error.message) from error
    transaction.use_catalog(present)
    transaction.draft = None if transaction.draft is None else transaction.draft.onto(present)
    root.attempt.rebase(present)
    caller.use_draft(draft, present if draft is None else draft.catalog)
