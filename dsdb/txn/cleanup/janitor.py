"""The janitor finishes transactions of dead gateways, in the ranges that this node leads.

    every INTERVAL_S: records older than AGE_S ─▶ STAGING: recover ─▶ resolve the keys and spans in the record ─▶ remove it
                                               └▶ PENDING, silent gateway: abort; the next pass cleans up

    intents three times as old ─▶ push and resolve: their attempts left no record
    row locks of silent gateways ─▶ release

A transaction that meets an old intent resolves it.  Intents that no transaction meets would stay forever, keep their records, and hold back
the resolved timestamp of their ranges (rule 23).

Invariants:
- A record is removed only after all intents that it may have listed are resolved (rule 22).
- Only the keys and spans of a *finished* record are resolved, because a PENDING one may still get more spans (rule 28).
- It may take a live gateway for dead, as any push may (`conflict_resolution`).
"""

import logging
from typing import NoReturn, Protocol

from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.errors import KvError
from dsdb.kv.intent_requests import Pusher, RecordReply, TxnMeta, TxnStatus
from dsdb.oracle import OracleClient
from dsdb.ranges import Router
from dsdb.storage.timestamp import COUNTER_BITS, MAX_TIMESTAMP, Timestamp
from dsdb.txn.cleanup.after_commit import CleanupJob, TxnCleaner
from dsdb.txn.cleanup.conflict_resolution import ConflictResolver
from dsdb.txn.counters import TxnCounters
from dsdb.txn.sender import Sender

log = logging.getLogger("dsdb.txn")

INTERVAL_S = 5.0
"""Time between two passes."""
AGE_S = 10.0
"""A record with an older first_ts belongs to a dead gateway.  A live one finishes in a fraction of this time."""
INTENT_AGES = 3
"""Multiple of this age at which an intent is pushed even without a record."""
RECORDS_MAX = 1_000
"""Records cleaned up in one pass."""


class RecordSource(Protocol):
    """This node's store, as the janitor uses it."""

    def release_silent_locks(self) -> None:
        """Release the row locks of dead gateways in the ranges led here."""

    def has_records(self) -> bool:
        """Tell whether any range led here has a record."""

    def has_intents(self) -> bool:
        """Tell whether any range led here may have unresolved intents."""

    async def resolve_oldest_intents(self, below: Timestamp) -> int:
        """Resolve intents below a timestamp in ranges led here, except those of running transactions; return their number."""

    def stale_records(self, below: Timestamp, count_max: int) -> list[tuple[TxnMeta, RecordReply]]:
        """Return records with first_ts below a timestamp in ranges led here, except for large transactions with live gateways."""


class Janitor:
    """One for each node."""

    def __init__(
        self,
        store: RecordSource,
        router: Router,
        oracle: OracleClient,
        resolver: ConflictResolver,
        cleaner: TxnCleaner,
        counters: TxnCounters,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        self._tasks = tasks or BackgroundTasks()
        self._store = store
        self._router = router
        self._oracle = oracle
        self._resolver = resolver
        self._cleaner = cleaner
        self._counters = counters

    async def run(self) -> NoReturn:
        """Clean up at intervals, until cancelled."""
        while True:
            await sleep_to_beat(INTERVAL_S)
            try:
                await self.clean_up()
            except KvError as error:
                log.info("records of dead gateways stay until the next pass: %s", error)

    async def clean_up(self, age_s: float = AGE_S) -> None:
        """Run one pass.  Raises KvError if there is no timestamp."""
        self._store.release_silent_locks()
        if not (self._store.has_records() or self._store.has_intents()):
            return
        now = await self._oracle.fresh()
        for meta, record in self._store.stale_records(Timestamp(now - (int(age_s * 1000) << COUNTER_BITS)), RECORDS_MAX):
            await self._tasks.attempt("records of dead gateways", meta.attempt.hex(), self._end, meta, record, expected=(KvError,))
        # Most intents were resolved with their records, wherever those are.  An intent that remains so long has no record.
        await self._store.resolve_oldest_intents(Timestamp(now - (int(INTENT_AGES * age_s * 1000) << COUNTER_BITS)))

    async def _end(self, meta: TxnMeta, record: RecordReply) -> None:
        if record.status is TxnStatus.PENDING:
            settled = await self._resolver.push(meta, MAX_TIMESTAMP, abort=True, pusher=Pusher(MAX_TIMESTAMP))
            self._counters.abandoned += settled.status is TxnStatus.ABORTED
            return
        outcome = await self._resolver.recover(Sender.of(self._router, self._oracle), meta, record)
        if outcome.status not in (TxnStatus.COMMITTED, TxnStatus.ABORTED):
            return
        commit_ts = outcome.ts if outcome.status is TxnStatus.COMMITTED else None
        job = CleanupJob(meta, tuple(sorted(record.keys)), commit_ts, is_recorded=True, spans=record.spans)
        if await self._cleaner.resolve_intents([job]):
            self._cleaner.remove_later(meta)
            self._counters.stale_records += 1
