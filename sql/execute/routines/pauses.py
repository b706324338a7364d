"""Keeps routines from delaying others: lets other tasks run, and releases the catalogue, for which schema changes wait.

Invariants:
- A statement releases the catalogue only when the lease covers its read timestamp.
- Outside a transaction block, a statement that writes or locks keeps the catalogue until its commit.  So it moves into a block instead.
"""

import trio

from dsdb.sql.execute.routines.nesting import Nesting
from dsdb.sql.execute.services import BlockNeededError, Execution


async def yield_now(nesting: Nesting) -> None:
    """Let other tasks run."""
    nesting.work = 0
    await trio.lowlevel.checkpoint()


def commits_with_catalog(root: Execution) -> bool:
    """Tell whether a statement outside a block needs its catalogue to the end, because it writes or locks."""
    return root.plan is not None and (root.plan.is_writing or getattr(root.plan, "is_locking", False))


async def leave_catalog(root: Execution, nesting: Nesting) -> None:
    """Release the catalogue of the outermost statement.  Raises BlockNeededError, DeadlineExceededError."""
    transaction = root.session.transaction
    if transaction is None and commits_with_catalog(root):
        raise BlockNeededError
    root.session.locks.is_newer_than_reads &= root.txn.read_ts is not None
    is_first = transaction is not None and (root.holds_catalog or transaction.catalog is None)
    await root.check_and_release_catalog()
    if transaction is not None and is_first:
        transaction.use_catalog(root.held)
    nesting.has_left_catalog = True
