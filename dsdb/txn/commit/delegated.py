"""The routes on which a leaseholder runs the whole commit, for one request (`dsdb.store.requests.commits`).

                  request              carries                                   after a lost reply
    RangeRoute    CommitRequest        one range: any number of writes, and      the router sends it again, because the range
                                       reads at one timestamp (rules 8 to 11)    records its outcome with its writes
    NodeRoute     NodeCommitRequest    one node's ranges: a few writes, and      never sent again, because only some of its
                                       any conditions (rules 51 and 65)          commands may be applied

Invariants:
- A request that is answered with a bump, or with any error but AmbiguousResult, has had no effect.
- The leaseholder may choose the timestamp only if the request carries all conditions.
"""

from collections.abc import Sequence
from typing import ClassVar, Protocol, TypeAlias

from msgspec import field
from msgspec.structs import replace

from dsdb.env.pending import Pending
from dsdb.kv import errors
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import AmbiguousResult, KvError, RangeKeyMismatch
from dsdb.kv.ids import AttemptId, StoreId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import (
    NODE_COMMIT_ITEMS_MAX,
    BumpReply,
    CommitPart,
    CommitReply,
    CommitRequest,
    NodeCommitRequest,
    ReadDigests,
    RefuseRequest,
    Reply,
    digest_of,
)
from dsdb.ranges import CachedRange, FirstTry
from dsdb.sql.ports.transactions import CommitDisturbedError, TransactionRetryError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.txn.cleanup.after_commit import CleanupJob
from dsdb.txn.commit.committer import CommitPlan, Route, RouteDeclined, Verdict
from dsdb.txn.isolation.read_set import ReadSet, Since
from dsdb.txn.locking.row_locks import TxnLocks
from dsdb.txn.read_spans import spans_outside
from dsdb.txn.sender import Groups

TRIES_WITHOUT_INTENTS = 2
"""Then a bumped commit writes intents, which make readers wait.  Otherwise a key that is read all the time could never be written."""
BUMPED_S_MAX = 10.0
"""Time for which a range commit is tried again after its first bump.  A cancellation waits for all these tries."""
SPLITS_MAX = 3
"""Times that a CommitRequest follows its keys to another range."""
FIRST_TS_AGE_MAX = from_milliseconds(20_000)
"""Greatest age of a known timestamp that may serve as `first_ts`.  Ranges keep outcomes for much longer."""
FIRST_TS_AGE_MAX_S = 20.0
"""The same limit by this node's clock, for a node that has not heard from the oracle since."""

_OF_TRANSACTION = (
    errors.BelowThreshold | errors.Conflict | errors.DeadlinePassed | errors.IntentInTheWay | errors.KeyExists | errors.LockNotAvailable
)
"""Errors that any other route would give too."""
_MODES = tuple(sorted(LockMode))
_Groups: TypeAlias = Sequence[tuple[CachedRange | None, Sequence[bytes]]]


class FollowerLogs(Protocol):
    """The replicas of this node, as far as they can tell of a commit."""

    def watcher(self, key: bytes) -> StoreId | None:
        """Return this store if it would learn of a key's commit from its log well before the reply comes (rule 66)."""

    def watch(self, attempt: AttemptId, ranges: int, answer: Pending[Reply]) -> None:
        """Settle the answer to a commit at one node, once its commands in so many ranges are applied here."""

    def unwatch(self, attempt: AttemptId) -> None:
        """End that."""


class DelegatedRoute(Route, kw_only=True):
    """What both routes share."""

    home: CachedRange
    """The range of the anchor."""
    _remote: ReadSet | None = None
    """The conditions that the request does not carry."""

    def verdict(self, replies: Sequence[Reply]) -> Verdict:
        """Return the leaseholder's."""
        (reply,) = replies
        assert isinstance(reply, (CommitReply, BumpReply)), reply
        return reply

    def note_bump(self, tries: int) -> None:
        """Decline, unless that would need a new attempt (rule 26)."""
        if tries >= TRIES_WITHOUT_INTENTS and not self.copies.in_doubt:
            raise RouteDeclined

    def abort_request(self, desc: RangeDescriptor) -> RefuseRequest:
        """Ask for a refusal in the log, which stops late copies (rule 10)."""
        return RefuseRequest(desc.range_id, self.meta.attempt, self.meta.first_ts, self.meta.anchor)


class RangeRoute(DelegatedRoute, kw_only=True):
    """All writes lie in one range."""

    tries_max: ClassVar[int] = 20
    """After a lost reply it cannot decline, and so has no intents with which to stop readers."""

    spans: tuple[Span, ...]
    """Of all reads, disjoint and ascending."""
    _splits: int = 0
    """Requests that did not fit their range."""
    _bumped_at_s: float | None = None
    """The time of the first bump, by this node's clock."""

    @classmethod
    def of(cls, plan: CommitPlan, home: CachedRange | None) -> "RangeRoute | None":
        """Return the route if the range of the least written key has them all."""
        if plan.guard is not None and plan.read_ts is None:
            return None
        return None if home is None or plan.keys[-1] >= home.end_key else cls(plan, home=home, spans=plan.reads.all_spans())

    def carries_all(self) -> bool:
        """Tell whether the request can carry all conditions."""
        spans, home = self.spans, self.home
        if self.plan.reads.present or self.plan.guard is not None:
            return False
        return not spans or (home.start_key <= spans[0].start and spans[-1].end <= home.end_key)

    async def prepare(self) -> ReadSet | None:
        """Divide the reads at the present bounds of the range."""
        plan, sender = self.plan, self.plan.sender
        if self.meta.first_ts:
            await self._follow_keys()
        else:
            self.ts = sender.oracle.fresh_nowait() if plan.read_ts is None else None
            self.meta = plan.meta(self.ts or self._recent_ts() or await sender.fresh())
        # Only the gateway can ask the oracle for room (rule 58).
        if sender.room or not self.carries_all():
            assert plan.read_ts is not None
            outside = dict.fromkeys(spans_outside(self.spans, self.home.desc.span), Since(plan.read_ts))
            self.ts, self._remote = self.ts or plan.read_ts, replace(plan.reads, keys={}, spans=outside)
        return self._remote

    async def _follow_keys(self) -> None:
        plan = self.plan
        self.home, self._remote = await plan.sender.lookup(plan.keys[0]), None
        if plan.keys[-1] >= self.home.end_key or self._splits == SPLITS_MAX:
            if self.copies.in_doubt:
                raise CommitDisturbedError("the range was split during the commit")
            plan.services.counters.became_many += 1
            raise RouteDeclined

    def _recent_ts(self) -> Timestamp | None:
        """Return a known timestamp that is recent enough for `first_ts` (rule 11), or None."""
        plan, oracle = self.plan, self.plan.sender.oracle
        latest = oracle.latest
        known, age_s = (latest, oracle.silence_s) if plan.read_ts is None else (plan.read_ts, plan.sender.now() - plan.read_at_s)
        return None if known == MIN_TIMESTAMP or latest - known > FIRST_TS_AGE_MAX or age_s > FIRST_TS_AGE_MAX_S else known

    def _request(self) -> CommitRequest:
        plan, home, reads = self.plan, self.home, self.spans
        if self._remote is not None:
            whole = home.desc.span
            reads = tuple([span.clipped(whole) for span in reads if span.overlaps(whole)])
        locked = () if plan.locks is None else plan.locks.keys_besides(plan.writes)
        return CommitRequest(
            home.desc.range_id,
            plan.attempt,
            self.meta.first_ts,
            self.ts,
            tuple(plan.writes.values()),
            plan.read_ts,
            reads,
            has_other_reads=self._remote is not None,
            deadline=plan.deadline,
            start_ts=plan.start_ts,
            holds_locks=plan.locks is not None and plan.locks.holds_any,
            last_locked=max(home.keys_among(locked), default=b"") if locked else b"",
        )

    def send(self) -> Sequence[FirstTry | None]:
        """Send the request."""
        sender = self.plan.sender
        return (sender.router.begin_at(self.home, self._request(), sender.budget_s),)

    async def complete(self, firsts: Sequence[FirstTry | None]) -> Verdict:
        """Let the router repeat the request unchanged.  Return None if it no longer fits its range."""
        request = self._request() if firsts[0] is None else firsts[0].request
        try:
            return self.verdict([await self.plan.sender.send(self.plan.keys[0], lambda _: request, self.copies, firsts[0])])
        except KvError as error:
            if not isinstance(error.detail, RangeKeyMismatch):
                raise
        self._splits += 1
        return None

    def note_bump(self, tries: int) -> None:
        """Give up also if the tries are slow."""
        super().note_bump(tries)
        if self._bumped_at_s is None:
            self._bumped_at_s = self.plan.sender.now()
        elif self.plan.sender.now() - self._bumped_at_s > BUMPED_S_MAX:
            raise TransactionRetryError("the commit timestamp was bumped too often")

    def end(self, ts: Timestamp | None, *, is_recorded: bool) -> None:
        """Count a commit.  There are no intents."""
        self.plan.services.counters.one_range_commits += ts is not None


class NodeRoute(DelegatedRoute, kw_only=True):
    """One node leads all written ranges."""

    written_ranges: int
    replicas: FollowerLogs | None
    """Set for a speculative attempt, which may learn of its commit from them (rule 66)."""
    _parts: dict[CachedRange, CommitPart] = field(default_factory=dict)
    _unreleased: list[bytes] = field(default_factory=list)
    """Locked keys, ascending, in ranges without a part."""

    @classmethod
    def of(cls, plan: CommitPlan, size_bytes: int, replicas: FollowerLogs | None = None) -> "NodeRoute | None":
        """Return the route; None if the transaction is too large or too widely spread, or has a guard."""
        if plan.guard is not None:
            return None
        reads = plan.reads
        items = max(len(plan.keys), len(reads.keys) + len(reads.spans) + len(reads.present))
        if items > NODE_COMMIT_ITEMS_MAX or size_bytes > plan.services.limits.node_commit_bytes_max or reads.packed or plan.sender.room:
            return None
        if not (groups := plan.sender.router.cached_groups(plan.keys)) or (home := groups[0][0]).leaseholder is None:
            return None
        for entry, _ in groups[1:]:
            if entry.leaseholder != home.leaseholder:
                return None
            if entry.start_key <= next(iter(plan.writes)):
                home = entry
        route = cls(plan, plan.read_ts, home=home, written_ranges=len(groups), replicas=replicas)
        route._divide(groups)
        return route if replicas is None or route._add_speculative_reads() else None

    def _divide(self, written: Groups[bytes]) -> None:
        """Divide writes, conditions and locks among the parts of the request, and the gateway."""
        plan, parts = self.plan, self._parts
        writes, unchanged = plan.writes, plan.reads.keys
        parts[self.home] = CommitPart(self.home.desc.range_id)
        present = dict(plan.reads.needed_present()) if plan.reads.present else {}
        groups: _Groups = written
        if others := {*unchanged, *present}.difference(writes):
            groups = [*groups, *self._grouped(sorted(others))]
        for entry, keys in groups:
            if (part := self._part_at(entry)) is None:
                self._remote = remote = self._remote or ReadSet()
                remote.keys |= {key: unchanged[key] for key in keys if key in unchanged}
                remote.present |= {key: present[key] for key in keys if key in present}
                continue
            for key in keys:
                if key in writes:
                    part.writes.append(writes[key])
                if key in unchanged:
                    part.unchanged.append((key, unchanged[key].low))
            if present:
                part.present.extend([(key, present[key].low) for key in keys if key in present])
        if plan.reads.spans:
            self._divide_spans()
        if plan.locks is not None and (locked := plan.locks.keys_besides(writes)):
            self._divide_locks(locked)

    def _divide_spans(self) -> None:
        """Give each span that was read to the part of its range, or else to the gateway."""
        for span, since in self.plan.reads.spans.items():
            if (part := self._part_at(self._range_around(span))) is None:
                self._remote = remote = self._remote or ReadSet()
                remote.spans[span] = since
            else:
                part.spans.append((span, since.low))

    def _divide_locks(self, locked: Sequence[bytes]) -> None:
        """Let the parts release the locks of their ranges on keys that are not written.  The gateway releases the others."""
        parts = self._parts
        for entry, keys in self._grouped(locked):
            if entry is not None and entry in parts:
                parts[entry] = replace(parts[entry], last_locked=keys[-1])
            else:
                self._unreleased += keys

    def _add_speculative_reads(self) -> bool:
        """Add them to the parts (rule 65).  Return False if another node would have to validate some."""
        values, locks, found = self.plan.reads.values, self.plan.reads.locks, dict[CachedRange | None, ReadDigests]()
        for entry, keys in self._grouped(sorted(values.keys() | locks.keys())) if values or locks else ():
            read, modes = tuple([key for key in keys if key in values]), [(key, _MODES[locks[key]]) for key in keys if key in locks]
            found[entry] = ReadDigests(read, digest_of([values[key] for key in read]), modes, [])
        for scan in self.plan.reads.scans:
            found.setdefault(self._range_around(scan.span), ReadDigests((), b"", [], [])).scans.append(scan)
        for entry, digests in found.items():
            if entry is None or (part := self._part_at(entry)) is None:
                return False
            self._parts[entry] = replace(part, digests=digests)
        return self._remote is None

    def _grouped(self, keys: Sequence[bytes]) -> _Groups:
        """Group keys by their ranges.  If one of these is not cached, all keys form one group without a range."""
        groups: _Groups | None = self.plan.sender.router.cached_groups(keys)
        return groups or [(None, keys)]

    def _range_around(self, span: Span) -> CachedRange | None:
        entry = self.plan.sender.router.cache.lookup(span.start)
        return entry if entry is not None and span.end <= entry.end_key else None

    def _part_at(self, entry: CachedRange | None) -> CommitPart | None:
        """Return the part of the request for a range; None if another node leads it."""
        if entry is None or entry.leaseholder != self.home.leaseholder:
            return None
        return self._parts.get(entry) or self._parts.setdefault(entry, CommitPart(entry.desc.range_id))

    async def prepare(self) -> ReadSet | None:
        """Choose the timestamps.  Each try has its own first_ts, because all earlier ones were answered and had no effect."""
        oracle = self.plan.sender.oracle
        if self.replicas is not None:
            self.ts = oracle.fresh_nowait()
        # An old first_ts would lie below the floor of outcomes.  That of a record must also lie above the low water of its lease.
        first_ts = (oracle.fresh_nowait() if self.written_ranges > 1 else None) or oracle.recent()
        needs_ts = self.ts is None and self.replicas is None
        if needs_ts and self._remote is None:
            # The leaseholder asks a distant oracle itself, under its latches, so that no read can bump the commit.
            needs_ts = self.home.leaseholder != (store := oracle.store_id) and not oracle.is_far(store)
        if first_ts is None or needs_ts:
            first_ts = await self.plan.sender.fresh()
            self.ts = self.ts or first_ts
        self.meta = self.plan.meta(first_ts)
        return self._remote

    def _request(self) -> NodeCommitRequest:
        # Only an attempt without locks may be answered early, because the leaseholder releases these later (rule 41).
        parts, watcher = tuple(self._parts.values()), None if self.replicas is None else self.replicas.watcher(self.meta.anchor)
        return NodeCommitRequest(self.home.desc.range_id, self.meta, self.ts, parts, self._remote is not None, self.plan.deadline, watcher)

    def send(self) -> Sequence[FirstTry | None]:
        """Send the request."""
        sender, request = self.plan.sender, self._request()
        first = sender.router.begin_at(self.home, request, sender.budget_s)
        if request.watcher is not None and self.replicas is not None and first is not None and isinstance(first.answer, Pending):
            self.replicas.watch(self.plan.attempt, self.written_ranges, first.answer)
        return (first,)

    async def complete(self, firsts: Sequence[FirstTry | None]) -> Verdict:
        """Wait for the only copy of the request.  Decline after an error of the node or its ranges."""
        sender, first = self.plan.sender, firsts[0]
        began = sender.now() if first is None else first.began
        try:
            return self.verdict([await sender.router.send_once(self.home, self._request(), first, sender.budget_s)])
        except KvError as error:
            sender.count_wait(began)
            if isinstance(error.detail, _OF_TRANSACTION):
                raise
            if isinstance(error.detail, AmbiguousResult):
                self.copies.in_doubt = True
                self.plan.services.counters.node_commits_unanswered += 1
            elif isinstance(error.detail, RangeKeyMismatch) and any(part.last_locked for part in self._parts.values()):
                # A commit with intents would not notice a split that has taken only locks away.
                for desc in error.detail.descriptors:
                    sender.router.cache.update(desc)
            raise RouteDeclined from error

    def note_bump(self, tries: int) -> None:
        """Decline also if the leaseholder has tried fresh timestamps itself."""
        super().note_bump(TRIES_WITHOUT_INTENTS if self._remote is None else tries)

    def end(self, ts: Timestamp | None, *, is_recorded: bool) -> CleanupJob | None:
        """Count a commit.  The node cleans up after one that it has answered."""
        if ts is not None:
            self.plan.services.counters.note_node_commit(self.written_ranges)
        return CleanupJob(self.meta, tuple(self.plan.keys), ts, is_recorded) if is_recorded and self.written_ranges > 1 else None

    def release_locks(self, locks: TxnLocks, ts: Timestamp) -> None:
        """Release the locks outside of the parts; all, if the node has not answered."""
        locks.end(None if self.copies.in_doubt else self._unreleased)
