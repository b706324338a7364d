"""Creates the transactions of a node."""

from collections.abc import Callable, Iterator
from itertools import count, repeat

import msgspec

from dsdb.env.disk import Offload
from dsdb.kv.ids import AttemptId, NodeId
from dsdb.kv.shortcuts import Shortcuts
from dsdb.oracle import OracleClient
from dsdb.ranges import Router
from dsdb.sql.ports.speculation import PAUSE_RUNS_MAX, SpeculationRecord
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.counters import TxnCounters
from dsdb.txn.limits import TxnLimits
from dsdb.txn.locking.row_locks import LockHeartbeats
from dsdb.txn.notifications.sending import Announcement, NotificationSender
from dsdb.txn.range_reads import LocalRanges, PrefetchTrials
from dsdb.txn.sampling import TxnSampler
from dsdb.txn.sender import BUDGET_S, RETRY_BUDGET_MIN_S, Sender
from dsdb.txn.speculation.attempt import SpeculationReplicas, SpeculativeTransaction
from dsdb.txn.state import TxnServices
from dsdb.txn.transaction import KvTransaction


def attempt_ids(node_id: NodeId, started_ms: int) -> Iterator[AttemptId]:
    """Return ids that no other start of any node creates: node id (3 bytes), start time in milliseconds (7), counter (6)."""
    return map(AttemptId, map(int.to_bytes, count((node_id << 104 | started_ms << 48) + 1), repeat(16)))


class TransactionFactory:
    """Creates transactions that share the node's services."""

    def __init__(
        self,
        *,
        router: Router,
        oracle: OracleClient,
        attempts: Iterator[AttemptId],
        cleaner: TxnCleaner,
        heartbeats: LockHeartbeats,
        counters: TxnCounters,
        local: LocalRanges,
        replicas: SpeculationReplicas | None = None,
        limits: TxnLimits | None = None,
        shortcuts: Shortcuts | None = None,
        worker: Offload | None = None,
        has_publications: Callable[[], bool] = lambda: False,
        announce: Callable[[Announcement], None] = lambda _: None,
    ) -> None:
        """worker: a thread for long computations; without one they run on the event loop.  announce: tells all nodes of notifications."""
        self._router = router
        self._oracle = oracle
        self._attempts = attempts
        self._replicas = replicas
        self.counters = counters
        self.sampler = TxnSampler()
        self.notifier = NotificationSender(lambda: oracle.latest, announce)
        self._services = TxnServices(
            local=local,
            prefetch_trials=PrefetchTrials(local),
            counters=counters,
            cleaner=cleaner,
            heartbeats=heartbeats,
            limits=limits or TxnLimits(),
            shortcuts=shortcuts or Shortcuts(),
            worker=worker,
            has_publications=has_publications,
            notifier=self.notifier,
            new_attempt=attempts.__next__,
        )

    @property
    def limits(self) -> TxnLimits:
        """The limits of transactions that begin from now on."""
        return self._services.limits

    @limits.setter
    def limits(self, limits: TxnLimits) -> None:
        self._services = msgspec.structs.replace(self._services, limits=limits)

    def begin(self, *, read_ts: Timestamp | None = None, start_ts: Timestamp | None = None, spent_s: float = 0.0) -> KvTransaction:
        """Begin a transaction.  It costs nothing until it reads or commits.

        read_ts: read the past at this timestamp, and write nothing.  start_ts: age of the transaction, if this repeats an earlier attempt.
        spent_s: time that earlier attempts took; it reduces the budget of this one.
        """
        budget_s, now = max(BUDGET_S - spent_s, RETRY_BUDGET_MIN_S) if spent_s else BUDGET_S, self._router.clock.now
        sender = Sender(self._router, self._oracle, now, budget_s, budget_s, now())
        sampler = self.sampler
        sampler.countdown -= 1
        sample = None if sampler.countdown else sampler.begin(is_retry=start_ts is not None, is_past=read_ts is not None)
        return KvTransaction(self._services, sender, next(self._attempts), read_ts, start_ts, sample)

    def speculative(self, unused: object, record: SpeculationRecord, is_bound: bool) -> SpeculativeTransaction | None:
        """Return a speculative attempt in place of one that has done nothing yet; None if this node has no follower to read at."""
        if not self._services.shortcuts.speculative_reads:
            return None
        if (replicas := self._replicas) is None or not replicas.follows(None) or not isinstance(unused, KvTransaction):
            record.pause = PAUSE_RUNS_MAX
            return None
        if unused.guard is not None:
            return None  # the leaseholder chooses the timestamp of a speculative commit
        fields = self._services, unused.sender, unused.attempt, None, unused.earlier_start_ts, unused.sample
        return SpeculativeTransaction(*fields, is_speculative=True, replicas=replicas, record=record, is_bound=is_bound)

    async def fresh_timestamp(self) -> Timestamp:
        """Take a timestamp from the oracle.  Raises RangeUnavailableError."""
        return await self.begin().read_timestamp()
