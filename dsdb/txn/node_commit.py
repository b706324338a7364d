"""The commit of a small transaction whose written ranges have one leaseholder node: one request, with all checks there (rule 51).

    refresh the checks at other nodes ─▶ NodeCommitRequest ─┬─ CommitReply: committed; that node cleans up
                                                            ├─ a failed check: the transaction ends
                                                            ├─ no effect: the same attempt goes on with `buffered_commit`
                                                            └─ no answer ─▶ record a refusal, or find the outcome, or recover the record

Invariants:
- The request is never sent again after a lost reply.
- The gateway never aborts the record without recovery, because that node may already have shown the writes to others.
"""

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import TypeAlias

import msgspec
import trio
from msgspec.structs import replace

from dsdb.env.pending import Pending
from dsdb.kv.errors import (
    AmbiguousResult,
    BelowThreshold,
    Conflict,
    DeadlinePassed,
    IntentInTheWay,
    KeyExists,
    KvError,
    LockNotAvailable,
    RangeKeyMismatch,
)
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import RecordReply, TxnMeta, TxnStatus
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import (
    BumpReply,
    CommitPart,
    CommitReply,
    Guessed,
    NodeCommitRequest,
    OutcomeReply,
    RefuseRequest,
    Reply,
    Write,
    digest_of,
)
from dsdb.ranges import CachedRange, FirstTry
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.cleanup.after_commit import CleanupJob, TxnCleaner
from dsdb.txn.cleanup.conflict_resolution import ConflictResolver
from dsdb.txn.counters import TxnCounters
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.read_set import ReadSet, Since
from dsdb.txn.optimistic.guesses import LocalReplicas
from dsdb.txn.sender import Groups, Sender

TRIES_MAX = 2
"""Timestamps that the gateway tries.  Then it lays intents, which make readers wait."""
_OF_TRANSACTION = BelowThreshold | Conflict | DeadlinePassed | IntentInTheWay | KeyExists | LockNotAvailable
"""Errors that any other way to commit would give too."""

_MODES = tuple(sorted(LockMode))
_low_of = attrgetter("low")
_Groups: TypeAlias = Sequence[tuple[CachedRange | None, Sequence[bytes]]]


class NodeCommit(msgspec.Struct, eq=False):
    """The commit of one attempt at one node."""

    _sender: Sender
    _counters: TxnCounters
    _cleaner: TxnCleaner
    _groups: Groups[bytes]
    """The written keys, whose ranges all have the same leaseholder."""
    _anchor: bytes
    _home: CachedRange
    """The range of the anchor."""
    _parts: dict[CachedRange, CommitPart] = {}
    _far: ReadSet | None = None
    """The checks that the gateway refreshes."""
    unreleased: list[bytes] = []
    """Locked keys, ascending, whose locks the commit itself does not release."""
    is_recovered: bool = False
    """The request went unanswered, so the commit may have released no lock."""
    is_refused: bool = False
    """The attempt has ended without effect, so the transaction needs a new one."""
    _replicas: LocalReplicas | None = None
    """Set if the request carries guesses."""

    def divide(self, writes: Mapping[bytes, Write], checks: ReadSet, locked: Sequence[bytes]) -> None:
        """Divide writes and checks among the ranges of the node, and the gateway.  locked: as in `CommitPlan`."""
        parts, router, unchanged = self._parts, self._sender.router, checks.keys
        parts[self._home] = CommitPart(self._home.desc.range_id)
        present = dict(checks.needed_present()) if checks.present else {}
        groups: _Groups = self._groups
        if others := sorted((unchanged.keys() | present.keys()).difference(writes)):
            groups = [*groups, *self._grouped(others)]
        for entry, keys in groups:
            if (part := self._part_at(entry)) is None:
                self._far = far = self._far or ReadSet()
                far.keys |= {key: unchanged[key] for key in keys if key in unchanged}
                far.present |= {key: present[key] for key in keys if key in present}
                continue
            part.writes.extend(filter(None, map(writes.get, keys)))
            part.unchanged.extend(_lows(unchanged, keys))
            if present:
                part.present.extend(_lows(present, keys))
        for span, check in checks.spans.items():
            entry = router.cache.lookup(span.start)
            if entry is not None and span.end <= entry.end_key and (part := self._part_at(entry)) is not None:
                part.spans.append((span, check.low))
            else:
                self._far = far = self._far or ReadSet()
                far.spans[span] = check
        for entry, keys in self._grouped(locked) if locked else ():
            if entry is not None and entry in parts:
                parts[entry] = replace(parts[entry], last_locked=keys[-1])
            else:
                self.unreleased += keys

    def carry(self, guesses: ReadSet, replicas: LocalReplicas) -> bool:
        """Add the guesses of an optimistic attempt (rule 65).  Return False if another node would have to check some."""
        values, locks, found = guesses.values, guesses.locks, dict[CachedRange | None, Guessed]()
        for entry, keys in self._grouped(sorted(values.keys() | locks.keys())) if values or locks else ():
            read, modes = tuple(filter(values.__contains__, keys)), [(key, _MODES[locks[key]]) for key in keys if key in locks]
            found[entry] = Guessed(read, digest_of(list(map(values.__getitem__, read))), modes, [])
        for scan in guesses.scans:
            entry = self._sender.router.cache.lookup(scan.span.start)
            if entry is None or entry.end_key < scan.span.end:
                return False
            found.setdefault(entry, Guessed((), b"", [], [])).scans.append(scan)
        for entry, guessed in found.items():
            if entry is None or (part := self._part_at(entry)) is None:
                return False
            self._parts[entry] = replace(part, guessed=guessed)
        self._replicas = replicas
        return self._far is None

    def _grouped(self, keys: Sequence[bytes]) -> _Groups:
        """Group keys by their ranges.  If one of these is not cached, all keys form one group without a range."""
        groups: _Groups | None = self._sender.router.cached_groups(keys)
        return groups or [(None, keys)]

    def _part_at(self, entry: CachedRange | None) -> CommitPart | None:
        """Return the part of the request for a range; None if another node leads it."""
        if entry is None or entry.leaseholder != self._home.leaseholder:
            return None
        return self._parts.get(entry) or self._parts.setdefault(entry, CommitPart(entry.desc.range_id))

    async def run(
        self, attempt: AttemptId, start_ts: Timestamp | None, ts: Timestamp | None, deadline: Timestamp | None
    ) -> Timestamp | None:
        """Commit, and return the timestamp; None if nothing was written, and another way to commit may succeed.

        ts: the attempt's own timestamp to try first, at or above all its reads.
        Raises KvError: nothing was written, except for AmbiguousResult.  Cancellation: is delayed while the outcome is unknown.
        """
        sender, home, far, replicas = self._sender, self._home, self._far, self._replicas
        # Only an attempt without locks may be answered early, because the leaseholder releases these later (rule 41).
        watcher = None if replicas is None else replicas.watcher(self._anchor)
        for _ in range(1 if far is None else TRIES_MAX):
            # An old first_ts would lie below the floor of outcomes.  That of a record must also lie above the low water of its lease.
            first_ts = (sender.oracle.fresh_nowait() if len(self._groups) > 1 else None) or sender.oracle.recent()
            needs_ts = ts is None and replicas is None
            if needs_ts and far is None:
                # The leaseholder asks a distant oracle itself, under its latches, so that no read can bump the commit.
                needs_ts = home.leaseholder != (store := sender.oracle.store_id) and not sender.oracle.is_far(store)
            if first_ts is None or needs_ts:
                first_ts = await sender.fresh()
                ts = ts or first_ts
            if ts is not None and far is not None and await validation.refresh(sender, attempt, far, ts):
                self._counters.refreshes += 1
            meta = TxnMeta(attempt, self._anchor, first_ts, start_ts or MIN_TIMESTAMP)
            request = NodeCommitRequest(home.desc.range_id, meta, ts, tuple(self._parts.values()), far is not None, deadline, watcher)
            first = sender.router.begin_at(home, request, sender.budget_s)
            reply: object = None if first is None else first.answer
            if isinstance(reply, Pending):
                if watcher is not None and replicas is not None:
                    replicas.watch(attempt, len(self._groups), reply)
                # This wait ignores a cancellation without a cancel scope, which would cost more than it does.
                await reply.wait_settled(is_shielded=True)
                if watcher is not None and replicas is not None:
                    replicas.unwatch(attempt)
                reply = reply.peek()
            reply = reply or await self._finish(request, first)
            if type(reply) is CommitReply:
                self._counters.note_node_commit(len(self._groups))
                return reply.ts
            if type(reply) is not BumpReply:
                break
            self._counters.bumps += 1
            ts = None
        self._counters.node_commits_declined += 1
        return None

    async def _finish(self, request: NodeCommitRequest, first: FirstTry | None) -> Reply | None:
        """Go on with a request whose first try has failed, or could not be made without waiting."""
        sender = self._sender
        began = sender.now() if first is None else first.began
        with trio.CancelScope(shield=True):
            try:
                return await sender.router.send_once(self._home, request, first, sender.budget_s)
            except KvError as error:
                sender.count_wait(began)
                if isinstance(error.detail, _OF_TRANSACTION):
                    raise
                if isinstance(error.detail, AmbiguousResult):
                    return await self._learn_outcome(request.meta)
                if isinstance(error.detail, RangeKeyMismatch) and any(part.last_locked for part in request.parts):
                    # A commit with intents would not notice a split that has taken only locks away.
                    for desc in error.detail.descriptors:
                        sender.router.cache.update(desc)
        return None

    async def _learn_outcome(self, meta: TxnMeta) -> CommitReply | None:
        """Find the outcome of an unanswered request, or make sure that it has no effect.  Raises KvError AmbiguousResult."""
        sender = self._sender
        self._counters.node_commits_unanswered += 1
        try:
            while True:
                reply = await sender.send(meta.anchor, lambda desc: RefuseRequest(desc.range_id, meta.attempt, meta.first_ts, meta.anchor))
                if not (isinstance(reply, RecordReply) and reply.status is TxnStatus.STAGING):
                    break
                await ConflictResolver(sender.router, sender.oracle, self._counters, self._cleaner).recover(sender, meta, reply)
        except KvError as error:
            raise KvError(AmbiguousResult(str(error))) from error
        assert isinstance(reply, RecordReply | OutcomeReply), reply
        if len(self._groups) > 1:
            keys = tuple([key for _, some in self._groups for key in some])
            await self._cleaner.clean_up(CleanupJob(meta, keys, reply.ts, is_recorded=True))
        self.is_refused, self.is_recovered = reply.ts is None, True
        return None if reply.ts is None else CommitReply(reply.ts)


def _lows(checks: Mapping[bytes, Since], keys: Sequence[bytes]) -> Iterator[tuple[bytes, Timestamp]]:
    """Pair those keys that have a check with its low."""
    return zip(filter(checks.__contains__, keys), map(_low_of, filter(None, map(checks.get, keys))))
