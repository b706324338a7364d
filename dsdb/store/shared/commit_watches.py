"""Answers this node's commits from the logs of its followers, a round trip before the leaseholder's reply would come (rule 66).

Invariants:
- A commit is answered only after all its commands were applied here with success, at one timestamp (rules 9 and 14).
- A watch never reports a failure.  That is left to the reply.
"""

import msgspec

from dsdb.env.pending import Pending
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.intent_requests import PrewriteReply, RecordReply, TxnStatus
from dsdb.kv.requests import CommitReply, Reply
from dsdb.storage.timestamp import Timestamp
from dsdb.store.state.commands import Command, CommitCommand, PrewriteCommand, StageCommand


class CommitWatch(msgspec.Struct):
    """One commit at another node.  ranges: the number of those that it writes."""

    ranges: int
    answer: Pending[Reply]
    applied: dict[RangeId, Timestamp] = {}


class CommitWatches(dict[AttemptId, CommitWatch]):
    """One for each store."""

    def note_applied(self, range_id: RangeId, command: Command, result: object) -> None:
        """Count a command that a follower has applied."""
        if isinstance(command, CommitCommand):
            watch = self.get(command.attempt)
        elif isinstance(command, StageCommand | PrewriteCommand):
            watch = self.get(command.meta.attempt)
        else:
            return
        ts = command.ts
        if watch is not None and result in (CommitReply(ts), PrewriteReply(ts), RecordReply(TxnStatus.STAGING, ts)):
            watch.applied[range_id] = ts
            if list(watch.applied.values()).count(ts) == watch.ranges:
                watch.answer.settle(CommitReply(ts))
