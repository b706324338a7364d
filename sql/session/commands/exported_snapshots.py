"""pg_export_snapshot() and SET TRANSACTION SNAPSHOT, by which transactions on any nodes read the same rows, as `pg_dump --jobs` does.

    exporter   notes its read timestamp, and lists it with its open transaction; the name of the snapshot is that number
    importer   finds the timestamp among all open transactions ▸ reads the catalogue of that moment ▸ reads rows AS OF it

Invariants:
- Only a snapshot of an open transaction, or of a replication slot that has not advanced, is imported.  So its versions are still kept,
  and no name opens tables that were dropped long ago.
- An exporter is not replayed, and its reads do not move on after a lock, because others rely on what it has seen.
- An importer only reads.
"""

import re
from copy import copy

from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.jobs.replication_slots import all_slots
from dsdb.sql.errors import ActiveTransactionError, FeatureNotSupportedError, InvalidParameterError, ProgramLimitError
from dsdb.sql.ports.transactions import Isolation
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.timestamp import Timestamp

SNAPSHOTS_MAX = 1_000
"""Different snapshots of one transaction.  Under READ COMMITTED each statement has another."""
_NAME = re.compile(r"[0-9A-F]{8}-[0-9A-F]{8}-1")


async def export_snapshot(execution: Execution) -> str:
    """Return the name of the statement's snapshot.  Raises ActiveTransactionError, FeatureNotSupportedError, ProgramLimitError."""
    transaction = execution.session.transaction
    if transaction is not None and transaction.savepoints:
        raise ActiveTransactionError("cannot export a snapshot from a subtransaction")
    if execution.session.reads_past and not (transaction is not None and transaction.snapshots):
        hint = "Give the other transactions the same AS OF SYSTEM TIME."
        raise FeatureNotSupportedError("cannot export a snapshot AS OF SYSTEM TIME", hint=hint)
    ts = await execution.txn.read_timestamp()
    if transaction is not None and ts not in transaction.snapshots:
        if len(transaction.snapshots) == SNAPSHOTS_MAX:
            raise ProgramLimitError(f"a transaction can export {SNAPSHOTS_MAX} snapshots at most")
        transaction.snapshots += (ts,)
        transaction.journal.close()
    return snapshot_name(ts)


def snapshot_name(ts: Timestamp) -> str:
    """Return the name of the snapshot at a timestamp."""
    return f"{ts >> 32:08X}-{ts % 2**32:08X}-1"


async def import_snapshot(name: str, session: SessionState, transaction: OpenTransaction, services: Services) -> None:
    """Let a new transaction read the rows and tables of a snapshot.  Raises SqlErrors, PortError."""
    check_may_import("SET TRANSACTION SNAPSHOT", session, transaction)
    ts = Timestamp(int(name[:-2].replace("-", ""), 16)) if _NAME.fullmatch(name) else None
    others, gaps = await services.cluster.transactions()
    if ts is None or not (any(ts in other.snapshots for other in others) or await _is_of_slot(ts, services)):
        raise InvalidParameterError(f'invalid snapshot identifier: "{name}"', detail=" ".join(gaps) or None)
    await read_snapshot(ts, session, transaction, services)


async def _is_of_slot(ts: Timestamp, services: Services) -> bool:
    return any(slot.snapshot == ts and not slot.is_lost for slot in await all_slots(services.begin()))


def check_may_import(command: str, session: SessionState, transaction: OpenTransaction) -> None:
    """Check that a command may give a transaction a snapshot.  Raises ActiveTransactionError, FeatureNotSupportedError."""
    if transaction.has_queried or transaction.savepoints or transaction.is_historical:
        raise ActiveTransactionError(f"{command} must be called before any query")
    if session.settings.isolation_of(transaction.shown_level(session.settings)) is Isolation.READ_COMMITTED:
        raise FeatureNotSupportedError("a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ")


async def read_snapshot(ts: Timestamp, session: SessionState, transaction: OpenTransaction, services: Services) -> None:
    """Let such a transaction read at a timestamp whose versions are kept.  Raises PortError."""
    txn = services.begin(read_ts=ts)
    catalog = copy(await load_catalog(txn, services.catalogs.newest))
    # A barrier of that moment belongs to a transaction that had not committed yet.
    catalog.barriers, catalog.known_from = {}, ts
    transaction.read_past(txn)
    transaction.use_catalog(session.temporary.shown_in(catalog))
    transaction.snapshots, transaction.has_queried = (ts,), True
