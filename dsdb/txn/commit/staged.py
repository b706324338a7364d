"""The routes on which the gateway writes the intents and the record itself (rules 12 to 18, and 27).

    parallel commit    ┌ stage(c, keys), with the intents of the anchor's range ┐ ─▶ all at or below c: committed
                       └ prewrite(c), in each other range                       ┘ ─▶ bumped: stage again; the intents stay

    two rounds         prewrite(c), or earlier flushes ─▶ all at or below c ─▶ final stage: the record says COMMITTED

Invariants:
- first_ts never changes, and the record is never staged lower (rule 14).
- A key that must be absent is either read before, or gets its intent from a prewrite that checks it.  A stage does not check that.
- Each request that writes an intent carries the low of its key, if `lows` has one.

Not here: clean-up after the answer (`dsdb.txn.cleanup.after_commit`).
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import ClassVar

from msgspec import field
from msgspec.structs import replace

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
    TxnStatus,
)
from dsdb.kv.requests import BumpReply, CommitReply, Reply
from dsdb.ranges import FirstTry
from dsdb.sql.ports.transactions import KeyExistsError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.cleanup.after_commit import CleanupJob
from dsdb.txn.commit.committer import Route, Verdict
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.isolation.read_set import ReadSet, Since
from dsdb.txn.locking.row_locks import TxnLocks
from dsdb.txn.port_errors import deadline_exceeded
from dsdb.txn.range_reads import RangeReads
from dsdb.txn.read_spans import spans_of_keys
from dsdb.txn.sender import FEW_ITEMS, Groups

READ_AGE_MAX_S = 1.0
"""If the last read is older, a record gets a fresh first_ts.  An old one restarts the transaction if the lease has moved since."""
PREWRITE_KEYS_MAX = 100_000
"""Larger than any buffer, so each range gets one prewrite."""


class StagedRoute(Route):
    """The writes are still buffered.  `ts` may begin with a timestamp that another route has tried."""

    ts: Timestamp = MIN_TIMESTAMP
    lows: Mapping[bytes, Timestamp] = {}
    """Written keys that are known to be unchanged only up to these timestamps (rule 36)."""
    is_two_round: bool = False
    """The record cannot list all keys, …"""
    _spans: tuple[Span, ...] = ()
    """… and names these spans."""
    _missing: set[bytes] = field(default_factory=set)
    """Keys whose intents are not acknowledged yet."""
    _unchecked: set[bytes] = field(default_factory=set)
    """Keys that must be absent, and were not read."""
    _beside: Sequence[bytes] = ()
    """The missing keys, ascending, whose intents the stage writes itself, which saves a command."""
    _others: Sequence[bytes] = ()
    """Those that the prewrites of this try write, …"""
    _groups: Groups[bytes] | None = None
    """… by range, if `send` has sent them."""

    async def prepare(self) -> ReadSet | None:
        """Choose the intents that the stage writes."""
        if self.meta.first_ts:
            await self._find_beside()
        else:
            await self._begin()
        if self.plan.deadline is not None and self.ts >= self.plan.deadline:
            raise deadline_exceeded()
        if self._unchecked:
            self._beside = [key for key in self._beside if key not in self._unchecked]
        return None if self.ts == self.plan.read_ts else self.plan.reads

    async def _begin(self) -> None:
        """Choose the first timestamp, which is also first_ts."""
        plan = self.plan
        self._missing, self._unchecked = set(plan.keys), {write.key for write in plan.writes.values() if write.must_be_absent}
        if len(plan.keys) > STAGED_KEYS_MAX:
            self.is_two_round, self._spans = True, spans_of_keys(plan.keys, RECORD_SPANS_MAX)
        await self._find_beside()
        if keys := sorted(self._unchecked.intersection(self._beside)):
            await self._check_absent(keys)
            self._unchecked.difference_update(keys)
            plan = self.plan
        if plan.read_ts is None or plan.sender.now() - plan.read_at_s > READ_AGE_MAX_S:
            self.ts = await plan.sender.fresh()
        else:
            self.ts = max(self.ts, plan.read_ts)
        self.meta = plan.meta(self.ts)

    async def _find_beside(self) -> None:
        if not self.is_two_round:
            beside = (await self.plan.sender.lookup(next(iter(self.plan.writes)))).keys_among(sorted(self._missing))
            self._beside = beside if len(beside) <= STAGED_VALUES_MAX else ()

    async def _check_absent(self, keys: list[bytes]) -> None:
        """Read keys that must be absent, and add them to the conditions."""
        plan = self.plan
        reads = RangeReads(plan.sender, plan.attempt, plan.read_ts)
        values = await reads.get(keys)
        for key in keys:
            if values[key] is not None:
                raise KeyExistsError(key)
        assert reads.ts is not None
        plan.reads.add_keys(keys, Since(reads.ts))
        if plan.read_ts is None:
            self.plan = replace(plan, read_ts=reads.ts, read_at_s=plan.sender.now())

    def _stage_request(self, desc: RangeDescriptor) -> StageRequest:
        meta, writes = self.meta, self.plan.writes
        # These keys only shrink.  If an earlier copy has staged the record, this one is acknowledged without writing any intent.
        self._beside = beside = tuple([key for key in self._beside if desc.start_key <= key < desc.end_key])
        in_flight = () if self.is_two_round else (meta.anchor, *[key for key in self.plan.keys if key != meta.anchor])
        values, lows = tuple([writes[key].value for key in beside]), tuple(map(self.lows.get, beside)) if self.lows else ()
        return StageRequest(desc.range_id, meta, self.ts, in_flight, self.is_two_round, beside, values, self._spans, lows)

    def _prewrite_request(self, desc: RangeDescriptor, keys: tuple[bytes, ...]) -> PrewriteRequest:
        writes, unchecked = self.plan.writes, self._unchecked
        values, lows = tuple([writes[key].value for key in keys]), tuple(map(self.lows.get, keys)) if self.lows else ()
        absent = b"" if unchecked.isdisjoint(keys) else bytes([key in unchecked for key in keys])
        return PrewriteRequest(desc.range_id, self.meta, self.ts, keys, values, 0, (), absent, self.plan.read_ts or self.ts, lows=lows)

    def send(self) -> Sequence[FirstTry | None]:
        """Send the stage of a parallel commit, and its prewrites if they are small.  The stage comes last in the list."""
        self.may_have_intents = True
        if self.is_two_round:
            return (None,)
        sender = self.plan.sender
        stage = sender.begin(self.meta.anchor, self._stage_request)
        # After the stage, which may have lost keys to a split since `prepare`.
        self._others = sorted(self._missing.difference(self._beside))
        self._groups = sender.router.cached_groups(self._others) if len(self._others) <= FEW_ITEMS else None
        return (None, stage) if self._groups is None else (*sender.begin_by_range(self._groups, self._prewrite_request), stage)

    async def complete(self, firsts: Sequence[FirstTry | None]) -> Verdict:
        """Let the router repeat the requests, which are all idempotent."""
        if self.is_two_round:
            written = await self._prewrite(self.plan.keys) if self._missing else []
            return self._bump(written) or self.verdict(await self._stage(None))
        sender, (*prewrites, stage) = self.plan.sender, firsts
        # The wait for the first tries costs no budget.  That leaves the abort time for a fail-over, and so avoids an unknown outcome.
        asks: list[Callable[[], Awaitable[list[Reply]]]] = [partial(self._prewrite, self._others, prewrites), partial(self._stage, stage)]
        replies, staged = await sender.round(asks, are_begun=stage is not None or not self._others)
        if isinstance(staged, KvError):
            raise staged
        # A finished record decides, whatever has become of the prewrites.
        if isinstance(verdict := self._judge_stage(staged[0]), RecordReply):
            return verdict
        if isinstance(replies, KvError):
            raise replies
        if self._missing and verdict is None and not self._bump(replies):
            replies = await self._prewrite(sorted(self._missing))  # a split has taken them from the stage
        return self.verdict([*replies, *staged])

    async def _stage(self, first: FirstTry | None) -> list[Reply]:
        return [await self.plan.sender.send(self.meta.anchor, self._stage_request, self.copies, first)]

    async def _prewrite(self, keys: Sequence[bytes], firsts: Sequence[FirstTry | None] = ()) -> list[Reply]:
        sender, begun = self.plan.sender, (self._groups, firsts) if self._groups and firsts else None
        cut = sender.router.group_keys_by_range
        replies = await sender.send_by_range(keys, cut, self._prewrite_request, items_max=PREWRITE_KEYS_MAX, begun=begun)
        self._missing.difference_update(keys)
        return [reply for _, reply in replies]

    def verdict(self, replies: Sequence[Reply]) -> Verdict:
        """The attempt is committed if its record is staged at c, and all intents lie at or below c (rule 14)."""
        self._missing.difference_update(self._others)
        if isinstance(staged := self._judge_stage(replies[-1]), RecordReply):
            return staged
        if (bump := self._bump(replies[:-1], staged)) is not None:
            return bump
        assert not self._missing, self._missing
        return CommitReply(self.ts)

    def _judge_stage(self, reply: Reply) -> RecordReply | BumpReply | None:
        """Note the reply to the stage, and return it, unless the record is now STAGING."""
        assert isinstance(reply, (RecordReply, BumpReply)), reply
        if isinstance(reply, RecordReply) and reply.status in (TxnStatus.STAGING, TxnStatus.COMMITTED):
            # Recovery can commit a staged record.
            self.copies.in_doubt = True
            self._missing.difference_update(self._beside)
            if reply.status is TxnStatus.STAGING:
                assert reply.ts == self.ts, (reply, self.ts)
                return None
        return reply

    def _bump(self, prewrites: Sequence[Reply], bump: BumpReply | None = None) -> BumpReply | None:
        """Return the highest of a bump, and of the intents that lie above the timestamp."""
        for reply in prewrites:
            assert isinstance(reply, PrewriteReply), reply
            if reply.ts > (self.ts if bump is None else bump.bound):
                bump = BumpReply(reply.ts)
        return bump

    def note_bump(self, tries: int) -> None:
        """Let the next refresh begin where the last one has ended."""
        if self.ts != self.plan.read_ts:
            self.plan = replace(self.plan, reads=self.plan.reads.since(self.ts, keeps_filters=True))

    def abort_request(self, desc: RangeDescriptor) -> EndTxnRequest:
        """Abort through the record, also a STAGING one: nobody has seen its writes (rule 17)."""
        return EndTxnRequest(desc.range_id, self.meta, None)

    def end(self, ts: Timestamp | None, *, is_recorded: bool) -> CleanupJob | None:
        """Count a commit, and resolve the intents by their keys."""
        if ts is not None:
            counters = self.plan.services.counters
            if self.is_two_round:
                counters.two_round_commits += 1
            elif is_recorded:
                counters.recovered_commits += 1
            else:
                counters.parallel_commits += 1
        return CleanupJob(self.meta, tuple(self.plan.keys), ts, is_recorded, has_record=self.copies.in_doubt)

    def release_locks(self, locks: TxnLocks, ts: Timestamp) -> None:
        """Let the written ranges pass their locks on before the clean-up (rule 52)."""
        locks.announce_commit(self.plan.writes, ts)
        super().release_locks(locks, ts)


class FlushedRoute(StagedRoute, kw_only=True):
    """Flushes have written all intents, under a PENDING record.  Only the second round is left."""

    tries_max: ClassVar[int] = 20
    """Readers may push it above each timestamp, and it would cost much to run again."""

    flushed: FlushedWrites
    may_have_intents: bool = True

    async def _begin(self) -> None:
        """Choose a timestamp at or above all intents: that of the reads, if possible."""
        flushed, read_ts = self.flushed, self.plan.read_ts
        self.meta, self.is_two_round, self._spans = flushed.meta, True, flushed.spans
        flushed.check_alive()
        self.ts = read_ts if read_ts is not None and read_ts >= flushed.highest_ts else await self.plan.sender.fresh(flushed.highest_ts)

    def end(self, ts: Timestamp | None, *, is_recorded: bool) -> CleanupJob | None:
        """Count a commit.  Only the spans of a finished record are resolved (rule 28)."""
        self.plan.services.counters.flushed_commits += ts is not None
        if not is_recorded:
            self.flushed.abandon()
        return self.flushed.cleanup_job(ts)

    def abandon(self) -> None:
        """Stop the heartbeats of the record, so that others may end it."""
        self.flushed.abandon()

    def release_locks(self, locks: TxnLocks, ts: Timestamp) -> None:
        """Release all locks."""
        locks.end()
