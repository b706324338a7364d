"""The commit of writes that were not flushed: in one range if they fit (`one_range_commit`), else in several (`parallel_commit`).

Invariants:
- First tries need no task or cancel scope, and nearly always succeed.  If one fails, the same attempt goes on, so a commit takes effect at
  most once.
"""

from collections.abc import Awaitable

import msgspec
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.requests import CommitReply
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.commit_plan import CommitPlan
from dsdb.txn.counters import TxnCounters
from dsdb.txn.one_range_commit import OneRangeCommit
from dsdb.txn.parallel_commit import ParallelCommit
from dsdb.txn.port_errors import port_error
from dsdb.txn.sender import FEW_ITEMS, Sender, first_replies


class BufferedCommit(msgspec.Struct, eq=False):
    """The commit of one attempt."""

    _sender: Sender
    _counters: TxnCounters
    _cleaner: TxnCleaner
    many: ParallelCommit | None = None
    """Set if it is a commit in many ranges."""

    async def run(self, plan: CommitPlan) -> Timestamp:
        """Return the commit timestamp.  Raises and handles a cancellation as `KvTransaction.commit` does."""
        one, ts = OneRangeCommit(self._sender, self._counters, plan), None
        if not plan.lows and (first := one.begin()) is not None:
            replies = await first_replies((first,), is_shielded=True)
            if replies and type(reply := replies[0]) is CommitReply:
                self._counters.one_range_commits += 1
                ts = reply.ts
        elif plan.read_ts is not None and 1 < len(plan.writes) <= FEW_ITEMS:
            many = ParallelCommit(self._sender, self._counters, self._cleaner, plan)
            if firsts := many.begin():
                self.many, replies = many, await first_replies(firsts, is_shielded=True)
                ts = many.conclude(replies) if len(replies) == len(firsts) else None
        return ts or await finish_commit(self._go_on(one), self._counters)

    async def _go_on(self, one: OneRangeCommit) -> Timestamp:
        if self.many is None:
            if not one.plan.lows and (ts := await one.run()) is not None:
                return ts
            # The same attempt id is safe, because no copy of the first request can take effect any more.
            self.many = ParallelCommit(self._sender, self._counters, self._cleaner, one.plan, one.bumped_ts)
        return await self.many.run()


async def finish_commit(commit: Awaitable[Timestamp], counters: TxnCounters) -> Timestamp:
    """Wait for the outcome of a commit, and count a failure.  Raises PortError, SqlError.

    Cancellation: is delayed, because a commit that may have taken effect must not be reported as cancelled.
    """
    try:
        with trio.CancelScope(shield=True):
            return await commit
    except KvError as error:
        found = port_error(error)
        counters.note_end(found)
        raise found from error
    except PortError as error:
        counters.note_end(error)
        raise
    raise AssertionError("nothing cancels the scope")
