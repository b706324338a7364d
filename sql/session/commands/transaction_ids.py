"""txid_current() and pg_current_snapshot().

A snapshot lists the ids that were open on any node at the read timestamp.

Not here: how a node gives out ids (`dsdb.sql.ports.transaction_ids`).
"""

from dsdb.sql.errors import CannotConnectNowError
from dsdb.sql.ports.transaction_ids import id_at
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.types.builtin.transaction_ids import Snapshot


def current_id(execution: Execution) -> int:
    """Return the id of a session's transaction, or of its statement outside a transaction block."""
    session, services = execution.session, execution.services
    return services.cluster.transaction_ids.assign(session.transaction or session, session.open_ids, services.latest_issued())


def id_if_assigned(execution: Execution) -> int | None:
    """Do the same, but return None if the transaction has neither written nor asked for its id."""
    session = execution.session
    if session.transaction is not None and session.transaction.has_written:
        return current_id(execution)
    return (session.transaction or session).transaction_id


async def current_snapshot(execution: Execution) -> str:
    """Return the snapshot of the statement's reads.  Raises CannotConnectNowError, PortError."""
    ts, session = await execution.txn.read_timestamp(), execution.session
    if session.id_snapshot is None or session.id_snapshot[0] != ts:
        ids, gaps = await execution.services.cluster.open_ids(ts, execution.services.latest_issued())
        if gaps:
            hint = "Try again in a new transaction, while all nodes run."
            raise CannotConnectNowError(f"the open transactions of this snapshot are not known: {'; '.join(gaps)}", hint=hint)
        # As in PostgreSQL, the own id counts only for xmin.
        xmax, others = id_at(ts) + 1, tuple(sorted({*ids} - {*session.open_ids}))
        session.id_snapshot = ts, str(Snapshot(min(ids, default=xmax), xmax, others))
    return session.id_snapshot[1]
