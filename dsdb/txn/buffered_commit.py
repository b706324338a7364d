"""The commit of writes that were not flushed: in one range if they fit (`one_range_commit`), else in several (`parallel_commit`).

Invariants:
- `finish` continues the first tries.  It never begins a second attempt, so a commit takes effect at most once.
"""

from collections.abc import Awaitable

import trio

from dsdb.kv.errors import KvError
from dsdb.kv.requests import CommitReply
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.commit_plan import CommitPlan
from dsdb.txn.counters import TxnCounters
from dsdb.txn.first_tries import FirstTries
from dsdb.txn.one_range_commit import OneRangeCommit
from dsdb.txn.parallel_commit import ParallelCommit
from dsdb.txn.port_errors import port_error
from dsdb.txn.sender import FEW_ITEMS, Sender


class BufferedCommit(FirstTries):
    """The commit of one attempt."""

    __slots__ = ("_cleaner", "_counters", "_many", "_one", "_sender")

    def __init__(self, sender: Sender, counters: TxnCounters, cleaner: TxnCleaner) -> None:
        self._sender, self._counters, self._cleaner = sender, counters, cleaner
        self._many: ParallelCommit | None = None

    def begin(self, plan: CommitPlan) -> None:
        """Make the first tries, if they need no wait."""
        self._one = OneRangeCommit(self._sender, self._counters, plan)
        first = self._one.begin()
        self._firsts = (first,)
        if first is None and plan.read_ts is not None and 1 < len(plan.writes) <= FEW_ITEMS:
            many = ParallelCommit(self._sender, self._counters, self._cleaner, plan)
            if firsts := many.begin():
                self._many, self._firsts = many, firsts

    @property
    def has_intents(self) -> bool:
        """Whether it is a commit in many ranges."""
        return self._many is not None

    def peek(self) -> Timestamp | None:
        """Return the commit timestamp, if the first tries have committed.  Do not call `peek` or `finish` after that."""
        replies = self._replies()
        if replies is None:
            return None
        if self._many is not None:
            ts = self._many.conclude(replies)
            return None if ts is None else self._committed(ts)
        if type(reply := replies[0]) is not CommitReply:
            return None
        self._counters.one_range_commits += 1
        return self._committed(reply.ts)

    async def finish(self) -> Timestamp:
        """Return the commit timestamp.  Raises and handles a cancellation as `KvTransaction.commit` does."""
        # These waits ignore a cancellation without a cancel scope, which would cost more than they do.
        while (answer := self._awaited()) is not None:
            await answer.wait_settled(is_shielded=True)
        if (ts := self.peek()) is not None:
            return ts
        return self._committed(await finish_commit(self._run(), self._counters))

    async def _run(self) -> Timestamp:
        if self._many is not None:
            return await self._many.run()
        if (ts := await self._one.run()) is not None:
            return ts
        # The same attempt id is safe, because no copy of the first request can take effect any more.
        self._many = ParallelCommit(self._sender, self._counters, self._cleaner, self._one.plan, self._one.bumped_ts)
        return await self._many.run()

    def _committed(self, ts: Timestamp) -> Timestamp:
        self._sender.oracle.observe(ts)
        return ts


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
