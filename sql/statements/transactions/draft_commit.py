"""The COMMIT of a transaction that has changed the catalogue.

No replay repeats a schema change, so the client would get every failure of this commit.  But on a busy machine dsdb's own work causes
some: a node that renews its lease meets the commit half done and ends it (rule 19), or a promise or a lease runs out.  After such a
failure the commit is repeated, with the same draft and rows.  After a try that has outlasted a promise, it stores its barriers.

Invariants:
- Only a commit that certainly has failed is repeated.  Each try checks the draft, and all that the transaction has read, anew.
"""

from collections.abc import Callable
from functools import partial

import trio

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.draft import CatalogDraft, check_used
from dsdb.sql.catalog.node_lease import PROMISE_S
from dsdb.sql.ports.transactions import DeadlineExceededError, DeadlockError, Isolation, TransactionRetryError
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.locks.tables import take_implicit
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.keys import SYSTEM_PREFIX

TRIES_MAX = 8
PAUSE_S = 0.02
"""Back-off for each earlier try."""


async def commit_with_draft(
    session: SessionState, transaction: OpenTransaction, draft: CatalogDraft, services: Services, committed: Callable[[], None]
) -> None:
    """Commit a transaction's draft and rows, and call `committed`.  Raises as `CatalogLeases.commit_draft` does."""
    txn, base, timeout_s = transaction.txn, transaction.catalog, session.settings.lock_timeout_s
    assert base is not None, "a draft is one of something"

    def check(owner: bytes, present: Catalog) -> None:
        check_used(transaction.used, transaction.written, base, present, owner=owner)
        if transaction.exclusion is not None and present.version != base.version:
            draft.check_relatives(base, present)

    is_weak, is_slow = txn.isolation is not Isolation.SERIALIZABLE, False
    for tries in range(1, TRIES_MAX + 1):
        # Wait for locks now: behind a barrier their holders could not commit.  Weaker levels have locked their rows already.
        if txn.has_flushed:
            await txn.flush(timeout_s)
        elif (tries > 1 or not is_weak) and any(map(base.table_by_id, transaction.written)):
            await txn.lock_writes(timeout_s)
        if services.watches.by_table and transaction.exclusion is None:
            await take_implicit(session, services)
        if is_weak:
            # The commit writes the newest version of the catalogue, which a snapshot may not have.
            txn.set_isolation(Isolation.READ_COMMITTED)
            txn.begin_statement()
        mark = txn.savepoint(is_kept=False)
        for sequence in filter(None, map(draft.catalog.sequence_by_id, draft.own_sequences)):
            transaction.own_sequences.store(sequence, txn)
        began = trio.current_time()
        try:
            await services.catalogs.commit_draft(
                txn,
                draft,
                partial(check, txn.describe().attempt),
                is_alone=not transaction.has_rows,
                is_slow=is_slow,
                exclusion=transaction.exclusion,
                committed=committed,
                deadline=partial(session.locks.deadline_of_draft, txn),
            )
            if (warnings := services.catalogs.format_warnings(base)) and session.shows("WARNING"):
                transaction.last_notices += warnings
            return
        except (TransactionRetryError, DeadlineExceededError) as error:
            if tries == TRIES_MAX or session.transaction is not transaction or not _may_repeat(error, transaction):
                raise
        is_slow |= trio.current_time() - began >= PROMISE_S
        txn.repeat_commit(mark)
        await trio.sleep(PAUSE_S * tries)
        if not is_weak:
            await txn.advance()


def _may_repeat(error: TransactionRetryError | DeadlineExceededError, transaction: OpenTransaction) -> bool:
    """Tell whether another try may succeed.  The caller of a transaction that `is_alone` repeats all of it."""
    txn = transaction.txn
    if transaction.is_alone or txn.has_flushed or txn.channel_commands is not None or isinstance(error, DeadlockError):
        return False
    if isinstance(error, DeadlineExceededError) or error.key is None:
        return True
    # A serializable transaction cannot take back its reads of the catalogue.
    return error.key.startswith(SYSTEM_PREFIX) and txn.isolation is not Isolation.SERIALIZABLE
