"""Transactions that usually need one request: the read of one key, and a commit without reads.

They send the same requests as a `KvTransaction`, but have no write buffer, read spans, locks or savepoints.
"""

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import ReadReply, ReadRequest, Reply, Write
from dsdb.oracle import OracleClient
from dsdb.ranges import Router
from dsdb.sql.ports import TransactionState
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.after_commit import TxnCleaner
from dsdb.txn.buffered_commit import BufferedCommit
from dsdb.txn.commit_plan import CommitPlan
from dsdb.txn.counters import TxnCounters
from dsdb.txn.first_tries import FirstTries
from dsdb.txn.port_errors import port_error
from dsdb.txn.sender import PATIENCE_S, Sender


class SingleRead(FirstTries):
    """Reads one key at a fresh timestamp; implements `dsdb.sql.ports.SingleRequest`."""

    __slots__ = ("_key", "_oracle", "_router", "_ts")

    def __init__(self, router: Router, oracle: OracleClient, key: bytes) -> None:
        self._router, self._oracle, self._key = router, oracle, key
        self._ts = oracle.fresh_nowait()
        """None leaves the choice of the timestamp to the leaseholder."""
        self._firsts = (router.begin(key, self._request, PATIENCE_S),)

    def _request(self, desc: RangeDescriptor) -> ReadRequest:
        # No write follows this read, so it needs no owner in the timestamp cache.
        return ReadRequest(desc.range_id, (self._key,), self._ts)

    def peek(self) -> tuple[Timestamp, bytes | None] | None:
        """Return the read timestamp and the value, if the first try has succeeded."""
        replies = self._replies()
        return None if replies is None else self._found(replies[0])

    async def finish(self) -> tuple[Timestamp, bytes | None]:
        """Return the read timestamp and the value.  Raises PortError, SqlError."""
        try:
            return self._found(await Sender(self._router, self._oracle).send(self._key, self._request, None, self._firsts[0]))
        except KvError as error:
            raise port_error(error) from error

    def _found(self, reply: Reply) -> tuple[Timestamp, bytes | None]:
        assert isinstance(reply, ReadReply)
        self._oracle.observe(reply.ts)
        return reply.ts, reply.values[0]

    def describe(self) -> None:
        """Return None, because the read has no attempt."""


class SingleCommit(BufferedCommit):
    """Commits a few writes of different keys; implements `dsdb.sql.ports.SingleRequest` and `BlindWrites`."""

    __slots__ = ("_attempt", "_writes", "size_bytes")

    def __init__(self, sender: Sender, attempt: AttemptId, counters: TxnCounters, cleaner: TxnCleaner) -> None:
        BufferedCommit.__init__(self, sender, counters, cleaner)
        self._attempt = attempt
        self._writes: list[Write] = []
        self.size_bytes = 0
        """Of all keys and values."""

    def put(self, key: bytes, value: bytes) -> None:
        """Add a write."""
        self._writes.append(Write(key, value))
        self.size_bytes += len(key) + len(value)

    def insert(self, key: bytes, value: bytes) -> None:
        """Add a write of a key that must not exist."""
        self._writes.append(Write(key, value, True))
        self.size_bytes += len(key) + len(value)

    def begin_commit(self, deadline: Timestamp) -> "SingleCommit":
        """Make the first try, if it needs no wait."""
        plan = CommitPlan(attempt=self._attempt, writes=tuple(self._writes), read_ts=None, read_age_s=0.0, reads=(), deadline=deadline)
        self.begin(plan)
        return self

    def describe(self) -> TransactionState:
        """Return the state of the transaction, for system tables and logs."""
        writes = len(self._writes)
        return TransactionState(attempt=self._attempt, read_timestamp=None, writes=writes, bytes=self.size_bytes, is_committing=True)
