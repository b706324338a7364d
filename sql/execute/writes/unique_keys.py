"""Checks UNIQUE constraints that are DEFERRABLE.

Their index is stored as one that is not unique: the key of an entry ends with the row's primary key.  So it can hold duplicates for a
while, and the planner does not rely on it.  A value is unique if the span of its entries has at most one.

    the statement's end    scan the span of each new value ─ two entries ─┬─ immediate    23505
                                                                          └─ deferred     an event, which scans it again at COMMIT

Invariants:
- The commit checks these scans at every level.  Two transactions that add one value each write into the span that the other has read, so
  they cannot both commit.
- Below SERIALIZABLE the start of the span is locked first, so that the second waits for the first, and then sees its entry.
"""

import math
from collections.abc import Sequence
from itertools import compress
from operator import eq
from typing import NoReturn

from dsdb.scheduler import turn
from dsdb.sql.errors import UniqueViolationError
from dsdb.sql.ports.transactions import SpanScan, Transaction
from dsdb.sql.resources.memory_budget import QueuedRows
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.trigger_queue import Event
from dsdb.sql.table.references import ChangedKeys
from dsdb.sql.table.skipped_rows import check_not_missed
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.sql.table.violations import unique_violation
from dsdb.storage.keys import Span, key_after

SPANS_READ_MAX = 256
"""Spans that are read together."""
ENTRIES_READ_MAX = 2_048
"""Entries that are read together by a check of the whole index."""


class _Recheck:
    """Checks a value that had duplicates at the end of its statement.  Implements `queue.Handler`."""

    def __init__(self, index: TableRows) -> None:
        self._index = index
        self.constraint, self.table_id = index.table.primary, index.table.table_id

    async def handle(self, values: Row, execution: Execution) -> None:
        """Raise UniqueViolationError if the value of an entry still has duplicates."""
        span = self._index.span_of_equals(values)
        assert span is not None, "it had duplicates"
        if await _duplicates(self._index, [span], execution):
            await _refuse(self._index, values, execution.txn)


async def check_unique_keys(keys: ChangedKeys, execution: Execution) -> list[Event]:
    """Check the values that a statement has added.  Return the events for deferred duplicates.  Raises UniqueViolationError."""
    events: list[Event] = []
    for index, spans in keys.unique.items():
        if spans is None:
            with execution.txn.checked():
                found = await all_duplicates(index, execution.txn, limit=math.inf if execution.session.defers(index.table.primary) else 1)
        else:
            found = await _duplicates(index, list(spans), execution)
        if found and not execution.session.defers(index.table.primary):
            await _refuse(index, found[0], execution.txn)
        recheck = _Recheck(index)
        events += [(recheck, *entry) for entry in found]
    return events


async def _refuse(index: TableRows, entry: Row, txn: Transaction) -> NoReturn:
    """Raise UniqueViolationError for an entry with duplicates, or TransactionRetryError if SKIP LOCKED has missed one."""
    if txn.skipping_ts is not None and (span := index.span_of_equals(entry)) is not None:
        await check_not_missed([key for key, _ in await txn.scan(span, limit=2)], txn)
    raise duplicate_entry(index, entry)


async def _duplicates(index: TableRows, spans: Sequence[Span], execution: Execution) -> list[Row]:
    """Return an entry of each span that has several."""
    found: list[Row] = []
    for begin in range(0, len(spans), SPANS_READ_MAX):
        some = spans[begin : begin + SPANS_READ_MAX]
        if execution.is_weak:
            await execution.get_unique(sorted([span.start for span in some]))
        with execution.txn.checked():
            scanned = await execution.txn.scan_many([SpanScan(span, 2) for span in some])
        found += [index.decode(entries[0][1]) for entries in scanned if len(entries) > 1]
    return found


async def all_duplicates(index: TableRows, txn: Transaction, *, limit: float = math.inf) -> list[Row]:
    """Return an entry for each value that has several in an index.  limit: stop after so many.  Raises OutOfMemoryError."""
    found = QueuedRows[Row]("the duplicates of a deferred key need")
    last_span: Span | None = None
    rest, last = index.span, b""
    while len(found) < limit and (scanned := await txn.scan(rest, limit=ENTRIES_READ_MAX)):
        values = [value for _, value in scanned]
        starts = index.starts_of_equals(index.decode_batch(values).columns)
        for value in compress(values, map(eq, starts, [last, *starts])):
            if (span := index.span_of_equals(entry := index.decode(value))) not in (None, last_span):
                found.take([entry])
                last_span = span
                if len(found) >= limit:
                    break
        last = starts[-1]
        rest = Span(key_after(scanned[-1][0]), rest.end)
        await turn()
    return list(found)


def duplicate_entry(index: TableRows, entry: Row) -> UniqueViolationError:
    """Return the error for an entry whose value another one has."""
    return unique_violation(index, [entry[position] for position in index.key_positions[: index.table.primary.hashed]])
