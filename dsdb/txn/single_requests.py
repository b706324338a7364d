"""Transactions that usually need one request: the read of one key, and a commit without reads.

    begin ─▶ first try, sent or served without waiting ─┬─ it succeeds: `peek` has the result, and no task is needed
                                                        └─ it fails, or cannot be made: `finish` goes on as a `KvTransaction` would

They send the same requests as a `KvTransaction`, but have no write buffer, read spans, locks or savepoints.

Invariants:
- `finish` continues the first try.  It never begins a second attempt, so a commit takes effect at most once.
"""

from collections.abc import Callable

from dsdb.env.pending import Pending
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import CommitReply, ReadReply, ReadRequest, Reply, Write
from dsdb.oracle import OracleClient
from dsdb.ranges import FirstTry, Router
from dsdb.sql.ports import TransactionState
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.after_commit import TxnCleaner
from dsdb.txn.commit_plan import CommitPlan
from dsdb.txn.counters import TxnCounters
from dsdb.txn.finishing import commit_buffered, finish_commit
from dsdb.txn.one_range_commit import OneRangeCommit
from dsdb.txn.port_errors import port_error
from dsdb.txn.sender import PATIENCE_S, Sender


class _SingleRequest:
    """What a read and a commit have in common."""

    __slots__ = ("_first",)

    _first: FirstTry | None

    def when_answered(self, callback: Callable[[object], None]) -> bool:
        """Call a function when the first try ends.  Return False, and never call it, if no try is under way."""
        answer = None if self._first is None else self._first.answer
        if not isinstance(answer, Pending) or answer.is_settled:
            return False
        answer.when_settled(callback)
        return True

    def _reply(self) -> Reply | None:
        answer = None if self._first is None else self._first.answer
        return answer.peek() if isinstance(answer, Pending) else answer


class SingleRead(_SingleRequest):
    """Reads one key at a fresh timestamp; implements `dsdb.sql.ports.SingleRequest`."""

    __slots__ = ("_key", "_oracle", "_router", "_ts")

    def __init__(self, router: Router, oracle: OracleClient, key: bytes) -> None:
        self._router, self._oracle, self._key = router, oracle, key
        self._ts = oracle.fresh_nowait()
        """None leaves the choice of the timestamp to the leaseholder."""
        self._first = router.begin(key, self._request, PATIENCE_S)

    def _request(self, desc: RangeDescriptor) -> ReadRequest:
        # No write follows this read, so it needs no owner in the timestamp cache.
        return ReadRequest(desc.range_id, (self._key,), self._ts)

    def peek(self) -> tuple[Timestamp, bytes | None] | None:
        """Return the read timestamp and the value, if the first try has succeeded."""
        reply = self._reply()
        return None if reply is None else self._found(reply)

    async def finish(self) -> tuple[Timestamp, bytes | None]:
        """Return the read timestamp and the value.  Raises PortError, SqlError."""
        try:
            return self._found(await Sender(self._router, self._oracle).send(self._key, self._request, None, self._first))
        except KvError as error:
            raise port_error(error) from error

    def _found(self, reply: Reply) -> tuple[Timestamp, bytes | None]:
        assert isinstance(reply, ReadReply)
        self._oracle.observe(reply.ts)
        return reply.ts, reply.values[0]

    def describe(self) -> None:
        """Return None, because the read has no attempt."""


class SingleCommit(_SingleRequest):
    """Commits a few writes of different keys; implements `dsdb.sql.ports.SingleRequest` and `BlindWrites`."""

    __slots__ = ("_attempt", "_cleaner", "_commit", "_counters", "_sender", "_writes", "size_bytes")

    def __init__(self, sender: Sender, attempt: AttemptId, counters: TxnCounters, cleaner: TxnCleaner) -> None:
        self._sender, self._attempt, self._counters, self._cleaner = sender, attempt, counters, cleaner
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
        self._commit = OneRangeCommit(self._sender, self._counters, plan)
        self._first = self._commit.begin()
        return self

    def peek(self) -> Timestamp | None:
        """Return the commit timestamp, if the first try has succeeded.  Do not call `finish` after that."""
        reply = self._reply()
        if type(reply) is not CommitReply:
            return None
        self._counters.one_range_commits += 1
        self._sender.oracle.observe(reply.ts)
        return reply.ts

    async def finish(self) -> Timestamp:
        """Return the commit timestamp.  Raises and handles a cancellation as `KvTransaction.commit` does."""
        ts = await self._commit.wait_first()
        if ts is None:
            ts = await finish_commit(commit_buffered(self._commit, self._sender, self._counters, self._cleaner), self._counters)
        self._sender.oracle.observe(ts)
        return ts

    def describe(self) -> TransactionState:
        """Return the state of the transaction, for system tables and logs."""
        writes = len(self._writes)
        return TransactionState(attempt=self._attempt, read_timestamp=None, writes=writes, bytes=self.size_bytes, is_committing=True)
