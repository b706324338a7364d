"""Gives a transaction block its catalogue, and notes which tables its statements have used, for the checks of its commit.

Invariants:
- A statement that holds the catalogue leaves it to the transaction only if its lease covers the read timestamp.
"""

from collections.abc import Awaitable

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import read_version
from dsdb.sql.catalog.draft import check_used
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.temporary import shared_tables
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ports.transactions import DeadlineExceededError, Isolation, PortError
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.context.port_failures import to_sql_error
from dsdb.sql.session.state.conflicts import shortened
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.timestamp import from_milliseconds

LEASE_MARGIN = from_milliseconds(3_000)
"""A lease that lasts so much longer than a recent timestamp counts as valid without a fresh one."""
_READ_COMMITTED = Isolation.READ_COMMITTED


async def keep_catalog(execution: Execution, transaction: OpenTransaction, plan: Plan) -> None:
    """Give a transaction the catalogue of its first statement that needs one."""
    attempt = execution.attempt
    if (attempt.nesting is None or not attempt.nesting.has_left_catalog) and (
        plan.is_reading or plan.is_writing or execution.draft is not None
    ):
        # This version is still held, so it was valid at the read timestamp of the whole transaction.
        read_ts = execution.txn.read_ts
        if not _needs_no_timestamp(transaction, execution, plan) if read_ts is None else read_ts > attempt.leased.lease_expiration:
            await execution.check_lease()
        if (attempt.held.barriers or attempt.left) and transaction.read_only and not transaction.is_historical:
            await _check_is_newest(execution)
        if transaction.catalog is not attempt.held:
            transaction.use_catalog(attempt.held)
    if attempt.left:
        follow_moves(transaction, execution)


def _needs_no_timestamp(transaction: OpenTransaction, execution: Execution, plan: Plan) -> bool:
    """Tell whether a statement has read only locked rows and own writes, under a lease that lasts well beyond the present (rule 53).

    A commit of writes or of schema changes checks the catalogue exactly.  A latched query has done so itself.
    """
    if execution.attempt.is_latched:
        return True
    txn, has_edited = execution.txn, execution.draft is not transaction.draft
    if txn.isolation is not _READ_COMMITTED or (execution.draft is not None and not has_edited):
        return False
    # A cursor or a portal may read later, and needs its snapshot now.
    has_all_rows = isinstance(plan, QueryPlan) and not execution.session.portal_rows_max
    is_checked = plan.is_writing or (has_edited and not plan.is_reading)
    recent = txn.recent_timestamp() if is_checked or (has_all_rows and (execution.has_locked or transaction.has_written)) else None
    return recent is not None and recent + LEASE_MARGIN < execution.attempt.leased.lease_expiration


async def _check_is_newest(execution: Execution) -> None:
    """Raise DeadlineExceededError if a change behind a barrier has committed below the read timestamp.

    A dump would describe the old version of that table, and could not read it.
    """
    txn = execution.txn
    if txn.isolation is not _READ_COMMITTED:
        read_ts = await txn.read_timestamp()
        # The statement may have moved behind a barrier, or past the change, while it waited for the timestamp.
        kept = execution.attempt.version_at(read_ts)
        if kept.barriers and await read_version(execution.services.begin(read_ts=read_ts)) != kept.version:
            raise DeadlineExceededError("the catalogue was changed just before the transaction began")


def follow_moves(transaction: OpenTransaction, execution: Execution) -> None:
    """Give a transaction the version that its first statement held at the read timestamp.  Raises DeadlineExceededError, SqlErrors."""
    attempt, txn = execution.attempt, transaction.txn
    # Under READ COMMITTED the next statement takes the present version anyway.
    if attempt.left and transaction.catalog is not None and txn.read_ts is not None and txn.isolation is not _READ_COMMITTED:
        catalog = attempt.version_at(txn.read_ts)
        execution.draft = None if execution.draft is None else execution.draft.onto(catalog)
        transaction.use_catalog(catalog)


def note_use(execution: Execution, transaction: OpenTransaction, plan: Plan, is_held: bool) -> Awaitable[None] | None:
    """Add to a transaction what a statement and its nested ones have used.  Raises SerializationError.

    is_held: the statement has begun with the present catalogue.
    """
    attempt = execution.attempt
    nesting, has_newer_reads = attempt.nesting, execution.has_locked and not is_held
    # The commit of a speculative attempt reads all its tables again, at every level.
    if transaction.txn.isolation is not _READ_COMMITTED or transaction.txn.is_speculative:
        if nesting is not None or not transaction.used.issuperset(execution.tables):
            transaction.used |= shared_tables(execution.used_tables, execution.catalog)
    elif plan.is_writing or execution.has_locked or execution.draft is not transaction.draft or nesting is not None:
        # The commit checks no plain read.
        locked = execution.session.locks.locked_tables()
        if not (locked <= transaction.used and attempt.written <= transaction.used):
            transaction.used |= shared_tables(locked | attempt.written, execution.catalog)
    if nesting is not None:
        transaction.has_written |= nesting.is_writing
        has_newer_reads |= nesting.has_left_catalog and (execution.has_locked or nesting.has_newer_reads)
    if attempt.written:
        transaction.written |= attempt.written
        transaction.writers |= dict.fromkeys(attempt.written, shortened(execution.text))
    transaction.draft = execution.draft
    if plan.is_writing:
        transaction.has_rows = transaction.has_written = True
    elif plan.is_reading:
        transaction.has_rows = True
    # A speculative attempt reads at its end, and checks the catalogue then.
    if not has_newer_reads or transaction.catalog is None or transaction.txn.is_speculative:
        return None
    return check_catalog_after_locks(execution.session, transaction, transaction.catalog, execution.services.catalogs)


async def check_catalog_after_locks(session: SessionState, transaction: OpenTransaction, catalog: Catalog, catalogs: CatalogLeases) -> None:
    """Check the catalogue again after locks have moved the read timestamp forward.  Raises SerializationError."""
    present = await newest_catalog(catalogs)
    # This node no longer holds an older version, so its lease no longer counts.
    if present.edition == transaction.edition and await transaction.txn.read_timestamp() <= present.lease_expiration:
        return
    await catalogs.renew()
    newer = session.temporary.shown_in(await newest_catalog(catalogs))
    if newer.version != catalog.version or newer.edition != catalog.edition:
        check_used(transaction.used, transaction.written, catalog, newer)
        transaction.draft = None if transaction.draft is None else await transaction.draft.onto_in_slices(newer)
    transaction.use_catalog(newer)


async def newest_catalog(catalogs: CatalogLeases) -> Catalog:
    """Return the newest catalogue of this node, without holding it."""
    catalog = catalogs.acquire_nowait() or await catalogs.acquire()
    catalogs.release(catalog.edition)
    return catalog


async def client_error(error: PortError, session: SessionState, catalogs: CatalogLeases) -> SqlError:
    """Return the client's error for a failure outside any plan."""
    catalog = await newest_catalog(catalogs)
    return to_sql_error(error, catalog, Access(catalog, session.current_user))
