"""Finds the records, intents and row locks that dead gateways left in the ranges led here, for the janitor (`dsdb.txn.cleanup.janitor`).

    applied command ─▶ context.to_clean_up ─ janitor's pass ─┬─ records or intents: kept for the next pass
                                                             └─ neither: dropped until another command is applied there

Invariants:
- On every store with a replica of it, a range with a transaction record or an intent is in `to_clean_up`.
- Idle ranges cost nothing, however many there are, unless they have had row locks.
"""

import logging
from collections.abc import Iterator

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import Pusher, RecordReply, TxnMeta
from dsdb.storage.mvcc import Intent, get_intent
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.store.evaluation.obstacles import IntentConflict
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.transactions.conflicts import IntentClearer
from dsdb.store.transactions.driver import Driver

log = logging.getLogger("dsdb.store")

RESOLVED_MAX = 1_000
"""Intents of dead gateways that one pass resolves."""


class AbandonedTxns:
    """One for each store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], driver: Driver) -> None:
        self._context = context
        self._replicas = replicas
        self._clearer = IntentClearer(context, driver.propose)
        """Its own, because the janitor's pushes are more patient, and must not answer those of requests."""

    def _to_clean_up(self) -> Iterator[Replica]:
        """Yield the replicas led here that may have records or intents; drop ranges without any."""
        context = self._context
        now = context.clock.now()
        for range_id in sorted(context.to_clean_up):
            replica = self._replicas.get(range_id)
            if replica is None or not (replica.machine.records or _may_have_intents(replica)):
                context.to_clean_up.discard(range_id)
            elif replica.holds_lease(now):
                yield replica

    def release_silent_locks(self) -> None:
        """Release the row locks of dead gateways, also those that no other transaction wants."""
        context, now = self._context, self._context.clock.now()
        for range_id in sorted(context.with_lock_tables):
            if (replica := self._replicas.get(range_id)) is None:
                context.with_lock_tables.discard(range_id)
            elif replica.holds_lease(now):
                replica.locks.expire_all(now)

    def has_records(self) -> bool:
        """Tell whether any range led here has a transaction record."""
        return any(replica.machine.records for replica in self._to_clean_up())

    def stale_records(self, below: Timestamp, count_max: int) -> list[tuple[TxnMeta, RecordReply]]:
        """Return transaction records with first_ts below a timestamp, in ranges led here.

        Large transactions with live gateways are left out, because they and their clean-up may take long.
        """
        now = self._context.clock.now()
        silence_s = self._context.config.lock_silence_s
        return [
            (
                TxnMeta(attempt, record.anchor, record.first_ts, record.start_ts),
                RecordReply(record.status, record.ts, record.keys, record.spans),
            )
            for replica in self._to_clean_up()
            for attempt, record in replica.machine.records.items()
            if record.first_ts < below and not (record.spans and not replica.txn_state.is_silent(attempt, now, silence_s))
        ][:count_max]

    def has_intents(self) -> bool:
        """Tell whether any range led here may have unresolved intents."""
        return any(map(_may_have_intents, self._to_clean_up()))

    async def resolve_oldest_intents(self, below: Timestamp) -> int:
        """Resolve intents below a timestamp in ranges led here, the oldest first; return their number.

        They hold back the resolved timestamp (rule 23), and perhaps no transaction ever meets them.  Intents of running transactions stay.
        """
        settled = 0
        for replica in list(filter(_may_have_intents, self._to_clean_up())):
            replica.resolved_ts()  # starts a search if the intents of the range are not known
            settled += await self._resolve_oldest_blocks(replica, below)
            tried: tuple[Timestamp, bytes] | None = None
            while settled < RESOLVED_MAX and replica.holds_lease(self._context.clock.now()):
                oldest = replica.machine.intents.oldest()
                intent = None if oldest is None or oldest[0] >= below else self._intent_at(oldest[1])
                if oldest is None or intent is None or oldest == tried:
                    break
                tried = oldest
                met = IntentConflict([(oldest[1], intent)], oldest[0], is_write=True)
                try:
                    await self._clearer.clear(replica, met, Pusher(MAX_TIMESTAMP), self._clearer.deadline())
                except KvError as error:
                    log.info("range %d: an old intent stays until the next pass: %s", replica.range_id, error)
                    break
                settled += oldest != replica.machine.intents.oldest()
        return settled

    def _intent_at(self, key: bytes) -> Intent | None:
        return get_intent(self._context.engine, key)

    async def _resolve_oldest_blocks(self, replica: Replica, below: Timestamp) -> int:
        """Do the same for the block intents of a range."""
        blocks, settled = replica.machine.provisional, 0
        while (block := blocks.oldest()) is not None and block.ts < below and replica.holds_lease(self._context.clock.now()):
            met = IntentConflict([(block.first_key, block.intent())], block.ts, is_write=True)
            try:
                await self._clearer.clear(replica, met, Pusher(MAX_TIMESTAMP), self._clearer.deadline(), is_paced=True)
            except KvError as error:
                log.info("range %d: an old block intent stays until the next pass: %s", replica.range_id, error)
                break
            if blocks.oldest() is block:
                break
            settled += 1
            if self._context.traffic.is_steady:
                break  # a slow clean-up may be at work, and the next pass goes on
        return settled


def _may_have_intents(replica: Replica) -> bool:
    return bool(replica.machine.intents.count or replica.machine.provisional)
