"""The committer: tries a commit at rising timestamps, and settles its outcome after any failure.

    prepare ─▶ refresh ─▶ send ─▶ replies ─┬─ committed ─────────────────────────▶ committed
       ▲                                   ├─ bumped ─▶ fresh timestamp ─┐
       └───────────────────────────────────┼─────────────────────────────┘
                                           └─ an error, or no reply ─▶ `_settle` ─▶ committed, aborted or unknown

A `Route` builds the requests and reads their replies.  docs/internals/transactions.md has the routes, and timelines.

Invariants:
- A request that can commit at c leaves only after all conditions that it does not carry are refreshed up to c (rule 12),
  and the transaction's guard has passed after c was issued.
- The client hears that nothing was written only when no request of the attempt can commit it any more (rules 10, 17 and 51).
- From the first request on, a cancellation waits: a commit that may have taken effect is never reported as cancelled.

Not here: the choice of a route, and what follows an abort (`steps`).
"""

import enum
from collections.abc import Mapping, Sequence
from typing import ClassVar, TypeAlias

import msgspec
import trio

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import RecordReply, TxnMeta, TxnStatus
from dsdb.kv.requests import BumpReply, CommitReply, OutcomeReply, Reply, Request, Write
from dsdb.ranges import FirstTry, SentCopies
from dsdb.sql.ports.transactions import AmbiguousCommitError, CommitGuard, PortError, TransactionRetryError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.cleanup.after_commit import CleanupJob
from dsdb.txn.cleanup.conflict_resolution import ConflictResolver
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.validation import refresh
from dsdb.txn.locking.row_locks import TxnLocks
from dsdb.txn.port_errors import error_without_effect, lost_error, port_error, unknown_outcome
from dsdb.txn.sender import Sender, first_replies
from dsdb.txn.state import TxnServices


class CommitState(enum.Enum):
    """What may become of an attempt that has no outcome yet.  `Route.state` derives it from what was sent and answered."""

    CLEAN = enum.auto()
    """No request has had an effect, or can still have one.  The attempt may take another route."""
    UNSTAGED = enum.auto()
    """It may have intents, but only a further request could commit it."""
    IN_DOUBT = enum.auto()
    """It may commit without the gateway: a request that can commit it is unanswered, or its record is staged."""


CLEAN, UNSTAGED, IN_DOUBT = CommitState

Verdict: TypeAlias = CommitReply | BumpReply | RecordReply | None
"""The result of a try: committed; bumped; a record that is finished or gone; or None, to try again after a split."""
_NO_META = TxnMeta(AttemptId(b""), b"", MIN_TIMESTAMP, MIN_TIMESTAMP)


class RouteDeclined(Exception):
    """A route cannot commit the attempt, but another may."""


class CommitPlan(msgspec.Struct, frozen=True):
    """What an attempt commits, and with what."""

    services: TxnServices
    sender: Sender
    attempt: AttemptId
    start_ts: Timestamp | None
    """The age of the transaction, if it has one yet."""
    writes: Mapping[bytes, Write]
    """The buffered ones.  The first key is the anchor."""
    keys: Sequence[bytes]
    """Their keys, ascending."""
    locks: TxnLocks | None
    deadline: Timestamp | None
    """The commit timestamp must lie below it."""
    reads: ReadSet
    read_ts: Timestamp | None
    """A timestamp of the attempt, at or above all its reads.  Every route but `NodeRoute` needs all conditions to hold there."""
    read_at_s: float = 0.0
    """When it was taken, by this node's clock."""
    guard: CommitGuard | None = None
    """A condition that no request can carry."""

    def meta(self, first_ts: Timestamp) -> TxnMeta:
        """Return what the requests of the commit say of the attempt."""
        return TxnMeta(self.attempt, next(iter(self.writes)), first_ts, self.start_ts or MIN_TIMESTAMP)


class Route(msgspec.Struct, eq=False):
    """The requests of one kind of commit.  The methods are in the order of their calls, and may raise KvError, PortError, RouteDeclined."""

    tries_max: ClassVar[int] = 8
    """Tries before the transaction must run again.  Each bump costs one, and so does a split on the range route."""

    plan: CommitPlan
    ts: Timestamp | None = None
    """The timestamp of the present try; None if the leaseholder chooses it."""
    meta: TxnMeta = _NO_META
    """Set by `prepare`."""
    copies: SentCopies = msgspec.field(default_factory=SentCopies)
    """In doubt for good, once a request that can commit has lost its reply, or has staged the record."""
    may_have_intents: bool = False
    """Whether the gateway has sent a request that writes intents of the attempt."""

    @property
    def state(self) -> CommitState:
        """The state of the attempt before the first try, or after one that has not committed."""
        if self.copies.in_doubt:
            return IN_DOUBT
        return UNSTAGED if self.may_have_intents else CLEAN

    async def prepare(self) -> ReadSet | None:
        """Choose `ts` and `meta`.  Return the conditions that the requests will not carry."""
        raise NotImplementedError

    def send(self) -> Sequence[FirstTry | None]:
        """Send the requests to the cached leaseholders, without waiting.  None stands for one that needs a wait first."""
        raise NotImplementedError

    async def complete(self, firsts: Sequence[FirstTry | None]) -> Verdict:
        """Complete a try of which a request has failed, or was not sent."""
        raise NotImplementedError

    def verdict(self, replies: Sequence[Reply]) -> Verdict:
        """Judge the replies to all requests of a try."""
        raise NotImplementedError

    def note_bump(self, tries: int) -> None:
        """Get ready for a higher timestamp, after so many tries."""
        raise NotImplementedError

    def abort_request(self, desc: RangeDescriptor) -> Request:
        """Return the request to the anchor's range that aborts the attempt, unless it has an outcome."""
        raise NotImplementedError

    def end(self, ts: Timestamp | None, *, is_recorded: bool) -> CleanupJob | None:
        """Count a commit at `ts`, or an abort, and return its clean-up.  is_recorded: the anchor's range has reported this outcome."""
        raise NotImplementedError

    def abandon(self) -> None:
        """Leave an attempt with an unknown outcome to other nodes."""

    def release_locks(self, locks: TxnLocks, ts: Timestamp) -> None:
        """After a commit, release the locks that its commands do not."""
        locks.end(locks.keys_outside(self.plan.writes))


class Committer(msgspec.Struct, eq=False):
    """Commits one attempt by one route."""

    route: Route

    async def run(self) -> Timestamp | None:
        """Return the commit timestamp; None if the route has declined, and then the attempt is aborted unless it is CLEAN.

        Raises PortError, SqlError: nothing was written, except for AmbiguousCommitError.
        """
        try:
            # The first try nearly always commits.  It needs no cancel scope, which would cost more than the try does.
            verdict = await self._try()
            if type(verdict) is not CommitReply:
                with trio.CancelScope(shield=True):
                    verdict = await self._retry(verdict)
        except (KvError, PortError, RouteDeclined) as error:
            return await self._settle(error)
        if type(verdict) is CommitReply:
            return await self._end(verdict.ts, is_recorded=False)
        assert isinstance(verdict, RecordReply), verdict
        if verdict.status is TxnStatus.COMMITTED:
            return await self._end(verdict.ts, is_recorded=True)
        return await self._settle(lost_error(verdict.status), verdict)

    async def _try(self) -> Verdict:
        """Try the commit at one timestamp."""
        route = self.route
        if (reads := await route.prepare()) is not None:
            assert route.ts is not None, "the leaseholder may choose the timestamp only if it validates all conditions"
            if await refresh(route.plan.sender, route.plan.attempt, reads, route.ts):
                route.plan.services.counters.refreshes += 1
        if route.plan.guard is not None:
            assert route.ts is not None, "the guard must run after the timestamp was issued"
            await route.plan.guard()
        firsts = route.send()
        if all(firsts) and len(replies := await first_replies(firsts, is_shielded=True)) == len(firsts):
            verdict = route.verdict(replies)
        else:
            with trio.CancelScope(shield=True):
                verdict = await route.complete(firsts)
        return verdict

    async def _retry(self, verdict: Verdict) -> CommitReply | RecordReply:
        """Try again after bumps and splits.  A bump is only a lower bound: the oracle issues every commit timestamp (rule 6)."""
        route, tries = self.route, 1
        while verdict is None or isinstance(verdict, BumpReply):
            if tries == route.tries_max:
                raise TransactionRetryError("the commit timestamp was bumped too often")
            if verdict is not None:
                route.plan.services.counters.bumps += 1
                route.note_bump(tries)
                route.ts = await route.plan.sender.fresh(above=verdict.bound)
            verdict, tries = await self._try(), tries + 1
        return verdict

    async def _settle(self, why: KvError | PortError | RouteDeclined, record: RecordReply | None = None) -> Timestamp | None:
        """Abort the attempt and report `why`, or find that it has committed.  record: what the anchor's range has already answered."""
        state = self.route.state
        if state is not CLEAN:
            try:
                with trio.CancelScope(shield=True):
                    record = record or await self._abort_at_anchor()
            except KvError as error:
                if state is IN_DOUBT:
                    self.route.abandon()
                    raise AmbiguousCommitError(str(error)) from why
            if record is not None and record.status is TxnStatus.COMMITTED:
                assert state is IN_DOUBT, "only a request that can commit has this effect"
                return await self._end(record.ts, is_recorded=True)
            if record is not None and record.status is not TxnStatus.ABORTED and state is IN_DOUBT:
                # Recovery may have committed it, and the tombstone of its record may be lost with a lease (rule 18).
                self.route.abandon()
                raise unknown_outcome(record.status) from why
            await self._end(None, is_recorded=record is not None)
        if isinstance(why, RouteDeclined):
            return None
        if isinstance(why, KvError):
            raise (port_error(why) if state is CLEAN else error_without_effect(why)) from why
        raise why

    async def _abort_at_anchor(self) -> RecordReply:
        """Have the anchor's range abort the attempt unless it has an outcome, and return the result.  Raises KvError.

        The request names the anchor, so only the range that now holds that key answers.  It has the record and the outcome (rule 25).
        """
        route, sender, services = self.route, self.route.plan.sender, self.route.plan.services
        while True:
            reply = await sender.send(route.meta.anchor, route.abort_request)
            if isinstance(reply, OutcomeReply):
                return RecordReply(TxnStatus.ABORTED if reply.ts is None else TxnStatus.COMMITTED, reply.ts)
            assert isinstance(reply, RecordReply), reply
            if reply.status is not TxnStatus.STAGING:
                return reply
            # A leaseholder has staged it, and may have shown its writes to others.  So only recovery may decide (rule 51d).
            await ConflictResolver(sender.router, sender.oracle, services.counters, services.cleaner).recover(sender, route.meta, reply)

    async def _end(self, ts: Timestamp | None, *, is_recorded: bool) -> Timestamp | None:
        """Take an outcome, and start its clean-up (rule 20)."""
        if (job := self.route.end(ts, is_recorded=is_recorded)) is not None:
            await self.route.plan.services.cleaner.clean_up(job)
        return ts
