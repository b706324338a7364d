"""The commit of a transaction that writes in several ranges (rules 12 to 18).

    refresh at c ─▶ ┌ stage(c, keys), with the intents of the anchor's range ┐ ─▶ all laid at or below c: committed, answer the client
                    └ prewrite(c), in each other range                       ┘ ─▶ bumped: fresh c, refresh, stage again; intents stay

    more keys than a record may promise:  refresh at c ─▶ prewrite ─▶ final stage: committed

    abort ─▶ end(aborted) at the anchor's range; the record decides, because recovery may have committed the transaction

Invariants:
- All reads are refreshed up to c before the record is staged at c (rule 12).  The record is never staged lower (rule 14).
- A key that must be absent is either read before, or gets its intent from a prewrite that checks it.  A stage does not check that.
- Each request that lays an intent carries the low of its key, if the plan has one.
- The client gets the outcome in the record, or hears that the outcome is unknown.

Not here: clean-up after the answer (`after_commit`).
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from itertools import filterfalse
from typing import NamedTuple

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.intent_requests import (
    RECORD_SPANS_MAX,
    STAGED_KEYS_MAX,
    STAGED_VALUES_MAX,
    EndTxnRequest,
    PrewriteReply,
    PrewriteRequest,
    RecordReply,
    StageRequest,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.requests import BumpReply, Reply
from dsdb.ranges import FirstTry, SentCopies
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import AmbiguousCommitError, KeyExistsError, PortError, TransactionRetryError
from dsdb.storage.keys import joined_spans, point_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.cleanup.after_commit import CleanupJob, TxnCleaner
from dsdb.txn.commit_plan import CommitPlan, refresh
from dsdb.txn.counters import TxnCounters
from dsdb.txn.port_errors import deadline_exceeded, error_without_effect, lost_error, port_error, unknown_outcome
from dsdb.txn.range_reads import RangeReads
from dsdb.txn.read_spans import spans_of_keys
from dsdb.txn.sender import Groups, Sender

STAGES_MAX = 8
"""Timestamps at which a commit is tried before the transaction must run again."""
READ_AGE_MAX_S = 1.0
"""If the last read is older, the commit takes a fresh timestamp.  An old first_ts restarts the transaction if the lease has moved since."""
PREWRITE_KEYS_MAX = 100_000
"""Larger than any buffer, so each range gets one prewrite."""


class _Staging:
    """Builds the StageRequest of one try.  Of the keys `beside`, it lays the intents of those that lie in the record's range."""

    def __init__(
        self,
        meta: TxnMeta,
        ts: Timestamp,
        keys: tuple[bytes, ...],
        beside: tuple[bytes, ...],
        values: Mapping[bytes, bytes | None],
        lows: Mapping[bytes, Timestamp],
        *,
        is_final: bool = False,
    ) -> None:
        self._meta, self._ts, self.beside, self._values, self._lows, self._is_final = meta, ts, beside, values, lows, is_final
        self._promised = () if is_final else (meta.anchor, *[key for key in keys if key != meta.anchor])
        self._spans = spans_of_keys(keys, RECORD_SPANS_MAX) if is_final else ()
        self.laid = beside
        """The keys whose intents every copy so far lays.  They never grow, because a range answers a duplicate without laying any."""

    def request(self, desc: RangeDescriptor) -> StageRequest:
        self.laid = tuple([key for key in self.laid if desc.start_key <= key < desc.end_key])
        values, lows = tuple(map(self._values.__getitem__, self.laid)), tuple(map(self._lows.get, self.laid)) if self._lows else ()
        return StageRequest(desc.range_id, self._meta, self._ts, self._promised, self._is_final, self.laid, values, self._spans, lows)


class _Try(NamedTuple):
    """The requests at one timestamp, as far as they have begun."""

    staging: _Staging
    stage: FirstTry | None
    prewrites: tuple[Groups[bytes], Sequence[FirstTry | None]] | None


class ParallelCommit:
    """The commit of one attempt over many ranges."""

    def __init__(
        self, sender: Sender, counters: TxnCounters, cleaner: TxnCleaner, plan: CommitPlan, least_ts: Timestamp = MIN_TIMESTAMP
    ) -> None:
        """least_ts: was issued to this attempt; the commit is not tried below it."""
        self._least_ts = least_ts
        self._sender = sender
        self._counters = counters
        self._cleaner = cleaner
        self._plan = plan
        self._values = {write.key: write.value for write in plan.writes}
        self._keys = tuple(sorted(self._values))
        self._is_two_round = len(self._keys) > STAGED_KEYS_MAX
        self._meta = TxnMeta(plan.attempt, plan.writes[0].key, MIN_TIMESTAMP, plan.start_ts or MIN_TIMESTAMP)
        self._missing = set(self._keys)
        """Keys whose intents are not acknowledged yet."""
        self._unchecked = {write.key for write in plan.writes if write.must_be_absent}
        """Keys that must be absent, and were not read."""
        self._has_sent = False
        """Some message of the commit was sent."""
        self._has_staged = False
        """A StageRequest was sent."""
        self._may_be_staged = False
        """A StageRequest was acknowledged, or got no answer."""
        self._begun: _Try | None = None
        """The try of `begin`, until `run` continues it."""

    def begin(self) -> list[FirstTry | None]:
        """Make the first try of a small commit at its read timestamp, without waiting; that of the stage comes last in the list.

        Return an empty list, and send nothing, if the commit needs a wait first or its writes lie in one range.
        """
        plan, sender, ts = self._plan, self._sender, self._plan.read_ts
        if ts is None or plan.read_age_s > READ_AGE_MAX_S or (plan.deadline is not None and ts >= plan.deadline):
            return []
        groups = None if self._is_two_round or len(self._keys) > STAGED_VALUES_MAX else sender.router.cached_groups(self._keys)
        if groups is None or len(groups) < 2:
            return []
        entry, beside = groups.pop(sum([entry.end_key <= self._meta.anchor for entry, _ in groups]))
        if not self._unchecked.isdisjoint(beside):
            return []
        meta = self._meta = msgspec.structs.replace(self._meta, first_ts=ts)
        staging = _Staging(meta, ts, self._keys, beside, self._values, plan.lows)
        self._has_sent = self._has_staged = True
        first = sender.router.begin_at(entry, staging.request(entry.desc), sender.budget_s)
        firsts = sender.begin_by_range(groups, partial(self._prewrite_request, ts))
        self._begun = _Try(staging, first, (groups, firsts))
        return [*firsts, first]

    def conclude(self, replies: Sequence[Reply]) -> Timestamp | None:
        """Return the commit timestamp if the replies to `begin` show that the transaction is committed (rule 14).  Else call `run`."""
        *laid, staged = replies
        ts = self._meta.first_ts
        is_staged = type(staged) is RecordReply and staged.status is TxnStatus.STAGING and staged.ts == ts
        if not is_staged or _bound(ts, laid) or self._cleaner.is_full:
            return None
        self._counters.parallel_commits += 1
        self._cleaner.clean_up_later(CleanupJob(self._meta, self._keys, ts))
        return ts

    async def run(self) -> Timestamp:
        """Commit, or continue after `begin`, and return the timestamp.

        Raises PortError, SqlError: nothing was written, except for AmbiguousCommitError.
        """
        try:
            if self._unchecked and self._begun is None:
                await self._check_absent()
            ts = await self._first_c()
        except KvError as error:
            raise port_error(error) from error
        self._meta = msgspec.structs.replace(self._meta, first_ts=ts)
        for _ in range(STAGES_MAX):
            if self._plan.deadline is not None and ts >= self._plan.deadline:
                return await self._abort(deadline_exceeded())
            try:
                await refresh(self._sender, self._counters, self._plan, self._plan.reads, ts)
                self._has_sent = True
                reply = await (self._try_two_rounds(ts) if self._is_two_round else self._try_parallel(ts))
                if isinstance(reply, BumpReply):
                    self._counters.bumps += 1
                    ts = await self._sender.fresh(above=reply.bound)
                    continue
            except KvError as error:
                return await self._abort(error_without_effect(error))
            if reply.status is TxnStatus.COMMITTED:
                assert reply.ts is not None
                return await self._committed(reply.ts, is_recorded=self._is_two_round)
            return await self._abort(lost_error(reply.status), reply.status)
        return await self._abort(TransactionRetryError("the commit timestamp was bumped too often"))

    # ---- Before ----

    async def _check_absent(self) -> None:
        """Read the keys that must be absent, if the stage is to lay their intents.  Like other reads they are refreshed."""
        keys = [] if self._is_two_round else sorted(self._unchecked.intersection(await self._missing_in_record_range()))
        if not keys:
            return
        reads = RangeReads(self._sender, self._plan.attempt, self._plan.read_ts)
        values = await reads.get(keys)
        if self._plan.read_ts is None:
            self._plan = msgspec.structs.replace(self._plan, read_ts=reads.ts, read_age_s=0.0)
        for key in keys:
            if values[key] is not None:
                raise KeyExistsError(key)
        self._plan = msgspec.structs.replace(self._plan, reads=tuple(joined_spans([*self._plan.reads, *map(point_span, keys)])))
        self._unchecked.difference_update(keys)

    async def _first_c(self) -> Timestamp:
        if self._plan.read_ts is None or self._plan.read_age_s > READ_AGE_MAX_S:
            return await self._sender.fresh()
        return max(self._plan.read_ts, self._least_ts)

    # ---- One try at one timestamp ----

    async def _try_parallel(self, ts: Timestamp) -> RecordReply | BumpReply:
        """Stage and prewrite concurrently.  Return COMMITTED, ABORTED or GONE, or a lower bound for c.  Raises KvError."""
        (staging, first, prewrites), self._begun = self._begun or await self._begin_stage(ts), None
        others = tuple(sorted(self._missing.difference(staging.beside)))
        asks: list[Callable[[], Awaitable[RecordReply | BumpReply]]] = [lambda: self._prewrite(ts, others, prewrites)] if others else []
        asks.append(lambda: self._stage(staging, first))
        *laid, staged = await self._sender.round(asks, are_begun=first is not None)
        if isinstance(staged, KvError):
            raise staged
        if isinstance(staged, RecordReply) and staged.status is not TxnStatus.STAGING:
            self._counters.recovered_commits += staged.status is TxnStatus.COMMITTED
            return staged
        bound = staged.bound if isinstance(staged, BumpReply) else MIN_TIMESTAMP
        for reply in laid:
            if isinstance(reply, KvError):
                raise reply
            assert isinstance(reply, BumpReply)
            bound = max(bound, reply.bound)
        if self._missing and not bound:
            # The range of the record was just split.
            bound = (await self._prewrite(ts, tuple(sorted(self._missing)))).bound
        if bound:
            return BumpReply(bound)
        assert isinstance(staged, RecordReply)
        assert staged.ts == ts, (staged, ts)
        self._counters.parallel_commits += 1
        return RecordReply(TxnStatus.COMMITTED, ts)

    async def _begin_stage(self, ts: Timestamp) -> _Try:
        beside = tuple(filterfalse(self._unchecked.__contains__, await self._missing_in_record_range()))
        staging = _Staging(self._meta, ts, self._keys, beside, self._values, self._plan.lows)
        self._has_staged = True
        return _Try(staging, self._sender.begin(self._meta.anchor, staging.request), None)

    async def _try_two_rounds(self, ts: Timestamp) -> RecordReply | BumpReply:
        """Lay all intents, then create the record as COMMITTED.  Raises KvError."""
        if self._missing:
            laid = await self._prewrite(ts, self._keys)
            if laid.bound:
                return laid
        reply = await self._stage(_Staging(self._meta, ts, self._keys, (), {}, {}, is_final=True))
        assert isinstance(reply, BumpReply) or reply.status in (TxnStatus.COMMITTED, TxnStatus.ABORTED, TxnStatus.GONE), reply
        self._counters.two_round_commits += isinstance(reply, RecordReply) and reply.status is TxnStatus.COMMITTED
        return reply

    async def _missing_in_record_range(self) -> tuple[bytes, ...]:
        """Return the keys, ascending, whose intents the StageRequest can lay itself, which saves a command."""
        span = (await self._sender.lookup(self._meta.anchor)).desc.span
        beside = tuple(sorted([key for key in self._missing if span.contains(key)]))
        return beside if len(beside) <= STAGED_VALUES_MAX else ()

    async def _stage(self, staging: _Staging, first: FirstTry | None = None) -> RecordReply | BumpReply:
        """Stage the record.  Raises KvError."""
        copies = SentCopies()
        self._has_staged = True
        try:
            reply = await self._sender.send(self._meta.anchor, staging.request, copies, first)
        finally:
            self._may_be_staged = self._may_be_staged or copies.in_doubt
        assert isinstance(reply, RecordReply | BumpReply)
        if isinstance(reply, RecordReply) and reply.status in (TxnStatus.STAGING, TxnStatus.COMMITTED):
            self._may_be_staged = True
            self._missing.difference_update(staging.laid)
        return reply

    async def _prewrite(
        self, ts: Timestamp, keys: tuple[bytes, ...], begun: tuple[Groups[bytes], Sequence[FirstTry | None]] | None = None
    ) -> BumpReply:
        """Lay intents; return a lower bound for c, or 0 if `ts` is high enough.  Raises KvError."""
        cut, ask = self._sender.router.group_keys_by_range, partial(self._prewrite_request, ts)
        replies = await self._sender.send_by_range(keys, cut, ask, items_max=PREWRITE_KEYS_MAX, begun=begun)
        self._missing.difference_update(keys)
        return BumpReply(_bound(ts, [reply for _, reply in replies]))

    def _prewrite_request(self, ts: Timestamp, desc: RangeDescriptor, group: tuple[bytes, ...]) -> PrewriteRequest:
        values, absent = tuple(map(self._values.__getitem__, group)), bytes(map(self._unchecked.__contains__, group))
        read_ts, lows = self._plan.read_ts or ts, tuple(map(self._plan.lows.get, group)) if self._plan.lows else ()
        return PrewriteRequest(desc.range_id, self._meta, ts, group, values, 0, (), absent * any(absent), read_ts, lows=lows)

    # ---- After ----

    async def _committed(self, ts: Timestamp, *, is_recorded: bool) -> Timestamp:
        await self._cleaner.clean_up(CleanupJob(self._meta, self._keys, ts, is_recorded))
        return ts

    async def _abort(self, why: PortError | SqlError, known: TxnStatus | None = None) -> Timestamp:
        """Abort: raise `why` once the commit cannot take effect (rule 17), or return its timestamp if it did.

        known: a final state that the record, or its absence, has already shown.
        """
        if not self._has_sent:
            raise why
        meta, status = self._meta, known
        if self._has_staged and (known is None or (known is TxnStatus.GONE and self._may_be_staged)):
            try:
                reply = await self._sender.send(meta.anchor, lambda desc: EndTxnRequest(desc.range_id, meta, None))
            except KvError as error:
                raise AmbiguousCommitError(str(error)) from why
            assert isinstance(reply, RecordReply)
            status = reply.status
            if status is TxnStatus.COMMITTED:
                assert reply.ts is not None
                self._counters.recovered_commits += 1
                return await self._committed(reply.ts, is_recorded=True)
            if status is not TxnStatus.ABORTED and (status is not TxnStatus.GONE or self._may_be_staged):
                raise unknown_outcome(status) from why
        await self._cleaner.clean_up(CleanupJob(meta, self._keys, None, has_record=self._may_be_staged))
        raise why


def _bound(ts: Timestamp, replies: Sequence[Reply]) -> Timestamp:
    """Return the highest timestamp above `ts` at which prewrites have laid intents, or 0 if there is none."""
    highest = ts
    for reply in replies:
        assert isinstance(reply, PrewriteReply)
        highest = max(highest, reply.ts)
    return highest if highest > ts else MIN_TIMESTAMP
