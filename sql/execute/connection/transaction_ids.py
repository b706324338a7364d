"""The numbers that txid_current() gives to transactions.  Nothing else uses them, so a transaction gets one only if it asks.

    │ milliseconds of the oracle's time: 42 bits │ counter: 9 bits │ node: 12 bits │

Invariants:
- Those of a node grow, also after a restart, because the oracle's time never goes back.  They say nothing about the order of commits.
"""

from collections.abc import Callable

from dsdb.sql.execute.connection.session_state import SessionState
from dsdb.storage.timestamp import COUNTER_BITS, Timestamp

_SERIAL_BITS = 9
_NODE_BITS = 12


class TransactionIds:
    """Numbers the transactions of a node."""

    def __init__(self, node_id: int, latest_issued: Callable[[], Timestamp]) -> None:
        self._node_bits = node_id % (1 << _NODE_BITS)
        self._latest_issued = latest_issued
        self._last = 0

    def current(self, session: SessionState) -> int:
        """Return the number of a session's transaction, or of its statement outside a block."""
        holder = session.transaction or session
        if holder.transaction_id is None:
            self._last = max(self._last + 1, self._latest_issued() >> COUNTER_BITS << _SERIAL_BITS)
            holder.transaction_id = self._last << _NODE_BITS | self._node_bits
        return holder.transaction_id

    def if_assigned(self, session: SessionState) -> int | None:
        """Do the same, but return None if the transaction has neither written nor asked for its number."""
        if session.transaction is not None and session.transaction.has_written:
            return self.current(session)
        return (session.transaction or session).transaction_id
