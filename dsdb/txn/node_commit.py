"""The commit of a small transaction whose written ranges have one leaseholder node: one request, with all checks there (rule 51).

    refresh the checks at other nodes ─▶ NodeCommitRequest ─┬─ CommitReply: committed; that node cleans up
                                                            ├─ a failed check: the transaction ends
                                                            ├─ no effect: the same attempt goes on with `buffered_commit`
                                                            └─ no answer ─▶ record a refusal, or find the outcome, or recover the record

Invariants:
- The request is never sent again after a lost reply.
- The gateway never aborts the record without recovery, because that node may already have shown the writes to others.
"""

from collections.abc import Sequence
from typing import Any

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
from dsdb.kv.requests import BumpReply, CommitPart, CommitReply, NodeCommitRequest, OutcomeReply, RefuseRequest, Reply, Write
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.txn.cleanup.after_commit import CleanupJob, TxnCleaner
from dsdb.txn.cleanup.conflict_resolution import ConflictResolver
from dsdb.txn.counters import TxnCounters
from dsdb.txn.isolation.checks import Checks
from dsdb.txn.sender import Groups, Sender

TRIES_MAX = 2
"""Timestamps that the gateway tries.  Then it lays intents, which make readers wait."""
_OF_TRANSACTION = BelowThreshold | Conflict | DeadlinePassed | IntentInTheWay | KeyExists | LockNotAvailable
"""Errors that any other way to commit would give too."""


class NodeCommit:
    """The commit of one attempt at one node."""

    __slots__ = ("_anchor", "_cleaner", "_counters", "_far", "_groups", "_home", "_parts", "_sender", "is_refused", "released")

    def __init__(
        self,
        sender: Sender,
        counters: TxnCounters,
        cleaner: TxnCleaner,
        writes: tuple[Write, ...],
        groups: Groups[bytes],
        checks: Checks,
        locked: Sequence[bytes],
    ) -> None:
        """groups: the written keys, whose ranges all have the same leaseholder.  locked: as in `CommitPlan`."""
        self._sender, self._counters, self._cleaner, self._groups = sender, counters, cleaner, groups
        self._anchor = anchor = writes[0].key
        self._home = home = next(entry for entry, _ in groups if anchor < entry.end_key)
        self._far = Checks()
        """The checks that the gateway refreshes."""
        by_key, lookup = {write.key: write for write in writes}, sender.router.cache.lookup
        parts = {home: CommitPart(home.desc.range_id)}
        for entry, keys in groups:
            parts[entry] = CommitPart(entry.desc.range_id, [by_key[key] for key in keys])

        def part_of(start: bytes, end: bytes) -> CommitPart | None:
            entry = lookup(start)
            if entry is None or entry.leaseholder != home.leaseholder or end > entry.end_key:
                return None
            return parts.get(entry) or parts.setdefault(entry, CommitPart(entry.desc.range_id))

        for key, check in checks.keys.items():
            if part := part_of(key, key):
                part.unchanged.append((key, check.low))
            else:
                self._far.keys[key] = check
        for key, check in checks.needed_present():
            if part := part_of(key, key):
                part.present.append((key, check.low))
            else:
                self._far.present[key] = check
        for span, check in checks.spans.items():
            if part := part_of(*span):
                part.spans.append((span, check.low))
            else:
                self._far.spans[span] = check
        for entry in parts if locked else ():
            parts[entry] = replace(parts[entry], last_locked=max(entry.keys_among(locked), default=b""))
        self._parts = tuple(parts.values())
        self.released = [entry.start_key for entry in parts]
        """A key of each range in which the commit itself releases the attempt's locks."""
        self.is_refused = False
        """The attempt has ended without effect, so the transaction needs a new one."""

    async def run(
        self, attempt: AttemptId, start_ts: Timestamp | None, ts: Timestamp | None, deadline: Timestamp | None
    ) -> Timestamp | None:
        """Commit, and return the timestamp; None if nothing was written, and another way to commit may succeed.

        ts: the attempt's own timestamp to try first, at or above all its reads.
        Raises KvError: nothing was written, except for AmbiguousResult.  Cancellation: is delayed while the outcome is unknown.
        """
        sender, has_far = self._sender, bool(self._far)
        for _ in range(TRIES_MAX if has_far else 1):
            # An old first_ts would lie below the low water of a lease, or below the floor of outcomes.
            first_ts = sender.oracle.recent()
            if first_ts is None or (ts is None and (has_far or self._home.leaseholder != sender.oracle.store_id)):
                first_ts = await sender.fresh()
                ts = ts or first_ts
            if ts is not None and has_far and await self._far.refresh(sender, attempt, ts):
                self._counters.refreshes += 1
            meta = TxnMeta(attempt, self._anchor, first_ts, start_ts or MIN_TIMESTAMP)
            reply = await self._send(NodeCommitRequest(self._home.desc.range_id, meta, ts, self._parts, has_far, deadline))
            if type(reply) is CommitReply:
                self._counters.note_node_commit(len(self._groups))
                return reply.ts
            if type(reply) is not BumpReply:
                break
            self._counters.bumps += 1
            ts = None
        self._counters.node_commits_declined += 1
        return None

    async def _send(self, request: NodeCommitRequest) -> Reply | None:
        sender, began = self._sender, self._sender.now()
        first = sender.router.begin_at(self._home, request, sender.budget_s)
        answer: Any = None if first is None else first.answer
        if isinstance(answer, Pending):
            # This wait ignores a cancellation without a cancel scope, which would cost more than it does.
            await answer.wait_settled(is_shielded=True)
            answer = answer.peek()
        reply: Reply | None = answer
        if reply is None:
            with trio.CancelScope(shield=True):
                try:
                    reply = await sender.router.send_once(self._home, request, first, sender.budget_s)
                except KvError as error:
                    sender.count_wait(began)
                    if isinstance(error.detail, _OF_TRANSACTION):
                        raise
                    if isinstance(error.detail, AmbiguousResult):
                        reply = await self._learn_outcome(request.meta)
                    elif isinstance(error.detail, RangeKeyMismatch) and any(part.last_locked for part in self._parts):
                        # A commit with intents would not notice a split that has taken only locks away.
                        for desc in error.detail.descriptors:
                            sender.router.cache.update(desc)
        return reply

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
        self.is_refused, self.released = reply.ts is None, []
        return None if reply.ts is None else CommitReply(reply.ts)
