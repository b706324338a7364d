"""Learns the outcome of another transaction whose intent is in the way, and decides it if its gateway does not (rules 16 and 19).

    push ─▶ its record, or none ─┬─ COMMITTED, ABORTED, PUSHED, GONE: the result; PENDING: it is still running
                                 └─ STAGING at c, and its gateway does not finish it ─▶ recover:
         query every in-flight key at c, concurrently ─▶ all found? end(COMMITTED at c) : end(ABORTED)
         each only if the record is still STAGING at c; otherwise start again with its new state

Invariants:
- A query that does not find an in-flight write prevents it: the write can never be written at or below c later.
- Recovery may take a live gateway for dead.  That gateway learns the outcome from the record.

Not here: what a leaseholder does with the intent afterwards (`dsdb.store.transactions.conflicts`).
"""

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import (
    EndTxnRequest,
    Pusher,
    PushRequest,
    QueryIntentsReply,
    QueryIntentsRequest,
    RecordReply,
    TxnMeta,
    TxnStatus,
)
from dsdb.oracle import OracleClient
from dsdb.ranges import Router
from dsdb.storage.timestamp import Timestamp
from dsdb.store.shared.messages import PushResult
from dsdb.txn.cleanup.after_commit import CleanupJob, TxnCleaner
from dsdb.txn.counters import TxnCounters
from dsdb.txn.sender import Sender

PUSH_S = 3.5
"""Time limit of a push with its recovery.  The store that pushes has a request waiting, which its gateway repeats after some seconds."""
RECOVERIES_MAX = 10
"""Times that a record is examined again because it was staged higher meanwhile."""
QUERY_KEYS_MAX = 1_024
"""Keys of one QueryIntentsRequest."""


class ConflictResolver:
    """Pushes and recovers transactions; implements `dsdb.store.shared.messages.TxnPusher`.  One for each node."""

    def __init__(self, router: Router, oracle: OracleClient, counters: TxnCounters, cleaner: TxnCleaner) -> None:
        self._cleaner = cleaner
        self._router = router
        self._oracle = oracle
        self._counters = counters

    async def push(self, meta: TxnMeta, ts: Timestamp, *, abort: bool, pusher: Pusher) -> PushResult:
        """Push the transaction of an intent, and recover it if it is STAGING; see `TxnPusher.push`."""
        self._counters.pushes += 1
        self.hurry(meta.attempt)
        sender = Sender.of(self._router, self._oracle, budget_s=PUSH_S)
        reply = await sender.send(meta.anchor, lambda desc: PushRequest(desc.range_id, meta, ts, abort, pusher))
        assert isinstance(reply, RecordReply)
        if reply.status is TxnStatus.STAGING:
            reply = await self.recover(sender, meta, reply)
        return PushResult(reply.status, reply.ts)

    def hurry(self, attempt: AttemptId) -> None:
        """Ask an attempt's gateway not to wait with its clean-up."""
        self._cleaner.hurry(attempt)

    def clean_up(self, meta: TxnMeta, keys: tuple[bytes, ...], ts: Timestamp) -> None:
        """Take over a clean-up from the store.  If too many run, it is left to the janitor."""
        if not self._cleaner.is_full:
            self._cleaner.clean_up_later(CleanupJob(meta, keys, ts))

    async def recover(self, sender: Sender, meta: TxnMeta, reply: RecordReply) -> RecordReply:
        """Decide a STAGING transaction (rule 19).  Returns COMMITTED, ABORTED, or GONE (look again).  Raises KvError."""
        for _ in range(RECOVERIES_MAX):
            if reply.status is not TxnStatus.STAGING:
                return reply
            ts = reply.ts
            assert ts is not None
            is_complete = await self._query(sender, meta, reply.keys, ts)
            commit_ts = ts if is_complete else None
            ended = await sender.send(meta.anchor, lambda desc: EndTxnRequest(desc.range_id, meta, commit_ts, ts))  # noqa: B023 (done before the next)
            assert isinstance(ended, RecordReply)
            reply = ended
            if reply.status is TxnStatus.COMMITTED:
                self._counters.recoveries_committed += 1
            elif reply.status is TxnStatus.ABORTED:
                self._counters.recoveries_aborted += 1
        raise KvError(Unavailable("a record was staged again too often during its recovery"))

    async def _query(self, sender: Sender, meta: TxnMeta, keys: tuple[bytes, ...], ts: Timestamp) -> bool:
        """Return whether all in-flight writes were found."""
        replies = await sender.send_by_range(
            sorted(keys),
            self._router.group_keys_by_range,
            lambda desc, group: QueryIntentsRequest(desc.range_id, meta.attempt, group, ts),
            items_max=QUERY_KEYS_MAX,
        )
        found = []
        for _, reply in replies:
            assert isinstance(reply, QueryIntentsReply)
            found.append(reply.found)
        return all(found)
