"""Finishes a commit that its first request has not decided."""

from collections.abc import Awaitable

import trio

from dsdb.kv.errors import KvError
from dsdb.sql.ports import PortError
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.after_commit import TxnCleaner
from dsdb.txn.counters import TxnCounters
from dsdb.txn.one_range_commit import OneRangeCommit
from dsdb.txn.parallel_commit import ParallelCommit
from dsdb.txn.port_errors import port_error
from dsdb.txn.sender import Sender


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


async def commit_buffered(one_range: OneRangeCommit, sender: Sender, counters: TxnCounters, cleaner: TxnCleaner) -> Timestamp:
    """Commit writes that were not flushed: in one range if they fit, else in parallel.  Raises KvError, PortError, SqlError."""
    ts = await one_range.run()
    # The same attempt id is safe, because no copy of the first request can take effect any more.
    return await ParallelCommit(sender, counters, cleaner, one_range.plan).run() if ts is None else ts
