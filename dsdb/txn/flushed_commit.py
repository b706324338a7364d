"""The commit of a transaction that has flushed intents: two rounds, without STAGING (rule 27).

    all intents acknowledged ─▶ refresh at c ─▶ the record becomes COMMITTED at c ─▶ answer the client
                                                 └─ bumped, by a reader's push or a lease's low water: fresh c, refresh, again

Invariants:
- The record becomes COMMITTED at c only after every intent is acknowledged at p ≤ c and all reads are refreshed up to c.
- The client gets the outcome in the record, or hears that the outcome is unknown.
"""

import msgspec

from dsdb.kv.errors import KvError
from dsdb.kv.intent_requests import RecordReply, StageRequest, TxnStatus
from dsdb.kv.requests import BumpReply
from dsdb.ranges import SentCopies
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import AmbiguousCommitError, PortError, TransactionRetryError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.commit_plan import CommitPlan, refresh
from dsdb.txn.counters import TxnCounters
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.port_errors import deadline_exceeded, error_without_effect, lost_error, unknown_outcome
from dsdb.txn.sender import Sender

ROUNDS_MAX = 20
"""Timestamps at which a commit is tried before the transaction must run again.  Readers may push it above each of them."""


class FlushedCommit:
    """The commit of one attempt.  `plan` has its reads, and no writes."""

    def __init__(self, flushed: FlushedWrites, counters: TxnCounters, plan: CommitPlan, sender: Sender) -> None:
        self._flushed = flushed
        self._counters = counters
        self._plan = plan
        self._sender = sender
        """One sender for the whole commit, so that the abort does not repeat the full wait of a refresh that got no answer."""
        self._may_be_committed = False
        """A request to commit the record got no answer."""

    async def run(self) -> Timestamp:
        """Commit, and return the timestamp.

        Raises PortError, SqlError: nothing was written, except for AmbiguousCommitError.
        """
        flushed = self._flushed
        try:
            flushed.check_alive()
            for _ in range(ROUNDS_MAX):
                ts = await self._next_c()
                if self._plan.deadline is not None and ts >= self._plan.deadline:
                    return await self._abort(deadline_exceeded())
                await refresh(self._sender, self._counters, self._plan, self._plan.reads, ts)
                # The next refresh may start at c.
                self._plan = msgspec.structs.replace(self._plan, read_ts=max(ts, self._plan.read_ts or MIN_TIMESTAMP))
                reply = await self._commit_record(ts)
                if isinstance(reply, BumpReply):
                    self._counters.bumps += 1
                    flushed.highest_ts = max(flushed.highest_ts, reply.bound)
                    continue
                if reply.status is TxnStatus.COMMITTED:
                    assert reply.ts is not None
                    return await self._committed(reply.ts)
                return await self._abort(lost_error(reply.status))
        except KvError as error:
            return await self._abort(error_without_effect(error))
        except PortError as error:
            return await self._abort(error)
        return await self._abort(TransactionRetryError("the commit timestamp was bumped too often"))

    async def _next_c(self) -> Timestamp:
        """Return a timestamp at or above all intents: read_ts if possible."""
        read_ts, highest = self._plan.read_ts, self._flushed.highest_ts
        if read_ts is not None and read_ts >= highest:
            return read_ts
        return await self._sender.fresh(above=highest)

    async def _commit_record(self, ts: Timestamp) -> RecordReply | BumpReply:
        meta, spans = self._flushed.meta, self._flushed.spans
        copies = SentCopies()
        try:
            reply = await self._sender.send(
                meta.anchor, lambda desc: StageRequest(desc.range_id, meta, ts, (), is_final=True, spans=spans), copies
            )
        finally:
            self._may_be_committed = self._may_be_committed or copies.in_doubt
        assert isinstance(reply, RecordReply | BumpReply)
        return reply

    async def _committed(self, ts: Timestamp) -> Timestamp:
        self._counters.flushed_commits += 1
        await self._flushed.finish(ts)
        return ts

    async def _abort(self, why: PortError | SqlError) -> Timestamp:
        """Abort through the record: raise `why` if nothing was written, or return the timestamp if it was committed after all."""
        try:
            reply = await self._flushed.abort(self._sender)
        except KvError as error:
            await self._flushed.abandon()
            if not self._may_be_committed:
                # Only the record can commit it, and no request to do so was sent.
                raise why from error
            raise AmbiguousCommitError(str(error)) from why
        if reply.status is TxnStatus.COMMITTED:
            assert reply.ts is not None
            return await self._committed(reply.ts)
        if reply.status is not TxnStatus.ABORTED and self._may_be_committed:
            await self._flushed.abandon()
            raise unknown_outcome(reply.status) from why
        await self._flushed.finish(None)
        raise why
