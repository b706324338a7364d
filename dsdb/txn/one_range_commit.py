"""The commit of a transaction whose writes all lie in one range: one request, one command (rules 8 to 11).

    CommitRequest ─┬─ CommitReply: committed at ts
                   ├─ BumpReply: take a fresh c, refresh the spans read in other ranges up to c, send again (rule 6)
                   │             bumped again ──▶ commit as over many ranges, with intents that make readers wait
                   ├─ Conflict ──▶ TransactionRetryError: run the transaction again, as another attempt
                   ├─ RangeKeyMismatch: the range was split ──▶ commit over many ranges, if no copy may still take effect
                   └─ no answer, AmbiguousResult ──▶ send the same attempt again, until the outcome is known or the time is over

Invariants:
- The client hears that nothing was written only after no copy of the request can take effect.  If one could, a refusal of the attempt is
  first recorded in the log (rule 10).
"""

from dsdb.kv.errors import AmbiguousResult, Gone, KvError, RangeKeyMismatch, Refused
from dsdb.kv.requests import BumpReply, CommitReply, CommitRequest, OutcomeReply, RefuseRequest, key_of
from dsdb.ranges import CachedRange, FirstTry, SentCopies
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import CommitDisturbedError, PortError, TransactionRetryError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.commit_plan import CommitPlan, refresh
from dsdb.txn.counters import TxnCounters
from dsdb.txn.port_errors import error_without_effect
from dsdb.txn.read_spans import spans_outside
from dsdb.txn.sender import Sender

BUMPS_WITHOUT_INTENTS = 2
"""After so many bumps the commit lays intents.  Without them, a key that is read more often than a try takes could never be written."""
BUMPS_MAX = 20
"""Timestamps at which a commit is tried before the transaction must run again."""
BUMPS_S_MAX = 10.0
"""Time limit for these tries.  If each takes a second, twenty are too many."""
SPLITS_MAX = 3
"""Times that a commit is divided by range again, because its range was split."""
FIRST_TS_AGE_MAX = 20_000 << 18
"""Greatest age of a known timestamp that may serve as `first_ts`, in timestamps.  Ranges keep outcomes for much longer."""
FIRST_TS_AGE_MAX_S = 20.0
"""The same limit by this node's clock, for a node that has not heard from the oracle since."""

_FINAL = Gone | Refused
"""Errors after which no copy of the attempt can commit, or after which the outcome stays unknown.  A conflict is not one of them, because
a late copy may get a lower timestamp."""


class OneRangeCommit:
    """The commit of one attempt in one range."""

    def __init__(self, sender: Sender, counters: TxnCounters, plan: CommitPlan) -> None:
        self._sender = sender
        self._counters = counters
        self.plan = plan
        self._first_ts = MIN_TIMESTAMP
        keys = list(map(key_of, plan.writes))
        self._least, self._greatest = min(keys), max(keys)
        self._copies = SentCopies()
        self._has_sent = False
        self._first: FirstTry | None = None
        """The try of `begin`, until `run` continues it."""
        self.bumped_ts = MIN_TIMESTAMP
        """The last timestamp that the gateway has chosen in vain."""

    def begin(self) -> FirstTry | None:
        """Send the commit to the cached leaseholder, which is enough for most transactions.  Return None if that would need a wait."""
        plan, sender = self.plan, self._sender
        entry = sender.router.cache.lookup(self._least)
        if entry is None or self._greatest >= entry.end_key or sender.room:
            return None
        if plan.present or (plan.reads and (plan.reads[0].start < entry.start_key or plan.reads[-1].end > entry.end_key)):
            return None
        ts = sender.oracle.fresh_nowait() if plan.read_ts is None else None
        first_ts = ts or self._recent_ts()
        if first_ts is None:
            return None
        self._first_ts = first_ts
        request = self._request(entry, ts, plan.reads, has_other_reads=False)
        self._first = sender.router.begin_at(entry, request, sender.budget_s)
        return self._first

    async def run(self) -> Timestamp | None:
        """Commit, and return the timestamp.  None: it needs a `ParallelCommit`, and no copy of this commit can take effect.

        Raises KvError (nothing was written, except for AmbiguousResult and Gone), PortError, SqlError (nothing was written).
        """
        ts = None
        if self._first is None:
            entry = await self._sender.lookup(self._least)
            if self._greatest >= entry.end_key:
                return None
            ts = self._sender.oracle.fresh_nowait() if self.plan.read_ts is None else None
            self._first_ts = ts or self._recent_ts() or await self._sender.fresh()
        began = self._sender.now()
        try:
            for tries in range(1, BUMPS_MAX + 1):
                if self._sender.now() - began > BUMPS_S_MAX:
                    break
                reply = await self._send(ts)
                if reply is None:
                    if not self._copies.in_doubt:
                        self._counters.became_many += self._has_sent
                        return None
                    return await self._give_up(CommitDisturbedError("the range was split during the commit"))
                if isinstance(reply, CommitReply):
                    self._counters.one_range_commits += 1
                    return reply.ts
                self._counters.bumps += 1
                if ts is not None and tries >= BUMPS_WITHOUT_INTENTS and not self._copies.in_doubt:
                    self.bumped_ts = ts
                    return None
                ts = await self._sender.fresh(above=reply.bound)
        except KvError as error:
            if not self._copies.in_doubt or isinstance(error.detail, _FINAL):
                raise
            return await self._give_up(error_without_effect(error.__cause__ if isinstance(error.__cause__, KvError) else error))
        return await self._give_up(TransactionRetryError("the commit timestamp was bumped too often"))

    def _recent_ts(self) -> Timestamp | None:
        """Return a known timestamp that is recent enough for `first_ts` (rule 11), or None."""
        latest = self._sender.oracle.latest
        known, age_s = self.plan.read_ts, self.plan.read_age_s
        if known is None:
            known, age_s = latest, self._sender.oracle.silence_s
        is_old = known == MIN_TIMESTAMP or latest - known > FIRST_TS_AGE_MAX or age_s > FIRST_TS_AGE_MAX_S
        return None if is_old else known

    async def _send(self, ts: Timestamp | None) -> CommitReply | BumpReply | None:
        """Send the commit to the range that holds all writes; return None if several ranges hold them."""
        for _ in range(SPLITS_MAX):
            first, self._first = self._first, None
            request = await self._prepare(ts) if first is None else first.request
            if request is None:
                return None
            self._has_sent = True
            try:
                # The request fits this descriptor only.  If the range is split meanwhile, it returns a mismatch, and the loop starts again.
                reply = await self._sender.send(self._least, lambda _, request=request: request, self._copies, first)  # type: ignore[misc]
            except KvError as error:
                if isinstance(error.detail, RangeKeyMismatch):
                    continue
                raise
            assert isinstance(reply, CommitReply | BumpReply)
            return reply
        return None

    async def _prepare(self, ts: Timestamp | None) -> CommitRequest | None:
        """Refresh the reads in other ranges, and return the request; None if several ranges hold the writes."""
        plan = self.plan
        entry = await self._sender.lookup(self._least)
        whole = Span(entry.start_key, entry.end_key)
        if self._greatest >= whole.end:
            return None
        is_chosen_here = bool(plan.present or self._sender.room)
        if not is_chosen_here and (not plan.reads or (whole.start <= plan.reads[0].start and plan.reads[-1].end <= whole.end)):
            # The fast path, in which thousands of spans need not be cut one by one.
            return self._request(entry, ts, plan.reads, has_other_reads=False)
        elsewhere = spans_outside(plan.reads, whole)
        has_other_reads = is_chosen_here or bool(elsewhere)
        if has_other_reads:
            # The gateway chooses the timestamp, because only it asks for room, and refreshes present keys and the reads in other ranges.
            # It refreshes before each send, because a split may have moved some reads to another range.
            ts = plan.read_ts if ts is None else ts
            assert ts is not None
            try:
                await refresh(self._sender, self._counters, plan, elsewhere, ts)
            except KvError as error:
                if self._copies.in_doubt:
                    # The range of the writes does not know of this conflict, so a copy may still take effect.
                    raise KvError(AmbiguousResult(str(error))) from error
                raise
        local = tuple([span.clipped(whole) for span in plan.reads if span.overlaps(whole)])
        return self._request(entry, ts, local, has_other_reads=has_other_reads)

    def _request(self, entry: CachedRange, ts: Timestamp | None, reads: tuple[Span, ...], *, has_other_reads: bool) -> CommitRequest:
        plan = self.plan
        return CommitRequest(
            entry.desc.range_id,
            plan.attempt,
            self._first_ts,
            ts,
            plan.writes,
            plan.read_ts,
            reads,
            has_other_reads,
            plan.deadline,
            plan.start_ts,
            plan.holds_locks,
            last_locked=max(entry.keys_among(plan.locked), default=b"") if plan.locked else b"",
        )

    async def _give_up(self, why: PortError | SqlError) -> Timestamp:
        """End the attempt: raise `why` once no copy can take effect, or return the commit timestamp if one did (rule 10).

        A split copies recorded outcomes to both sides, and a range refuses copies that name keys outside of it.  The refusal names a
        key too, because the cache may have gone back to a range that lost the keys before the commit.
        """
        if self._copies.in_doubt:
            plan = self.plan
            try:
                reply = await self._sender.send(
                    self._least, lambda desc: RefuseRequest(desc.range_id, plan.attempt, self._first_ts, self._least), SentCopies()
                )
            except KvError as error:
                raise KvError(AmbiguousResult(str(error))) from why
            if not isinstance(reply, OutcomeReply):
                raise KvError(AmbiguousResult("the range recorded no refusal, because the attempt has a txn record")) from why
            if reply.ts is not None:
                self._counters.one_range_commits += 1
                return reply.ts
        raise why
