"""Runs an inner plan only once for equal arguments, as PostgreSQL's Memoize does.

Many outer rows often refer to the same row, such as their tenant.  A sub-query or a LATERAL then gives the same rows for all of them.

Invariants:
- Only plans that the planner has marked are memoised: their rows depend on nothing but their parameters and the statement's snapshot.
- Of several runs in lockstep with equal arguments, the first computes the rows, and the others wait for it.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.sql.execute.operators.batching import Lockstep
from dsdb.sql.execute.operators.pipeline import RowsOf
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.resources.memory_budget import size_of_rows
from dsdb.sql.table.table_rows import Row

START_COST = 10
"""What starting a run counts against a budget.  A run in lockstep takes some 30 µs beside its reads."""
MEMO_BYTES_MAX = 1 << 20
"""A larger memo is emptied.  Equal arguments often come together, so the new entries are the more useful ones."""
MISSES_FOR_HIT = 8
"""A hit saves as much as keeping so many results costs."""
ROWS_MAX = 32
"""Longer results are not kept, so callers need not count the work of copying one."""
_PLAIN = frozenset({int, str, bool, type(None)})
"""Types of datums that are the same if they are equal."""

InnerRows: TypeAlias = Callable[[Row, Run, int], Awaitable[Sequence[Row]]]
"""Returns the rows of an inner plan for some arguments: all, or at least as many as are wanted."""


class _Memo(msgspec.Struct):
    """rows: by the arguments and the number of wanted rows; None if they are too many.  pending: the keys that a run is computing."""

    rows: dict[tuple[Row, int], Sequence[Row] | None] = {}
    pending: set[tuple[Row, int]] = set()
    size_bytes: int = 0
    hits: int = 0
    """Since it was last emptied."""
    is_useful: bool = True
    """False once it has filled up with hardly any hits."""

    def keep(self, key: tuple[Row, int], rows: Sequence[Row] | None) -> None:
        self.rows[key] = rows
        self.size_bytes += size_of_rows([key[0], *(rows or ())])
        if self.size_bytes > MEMO_BYTES_MAX:
            self.is_useful = self.hits * MISSES_FOR_HIT >= len(self.rows)
            self.rows, self.size_bytes, self.hits = {}, 0, 0


def inner_rows_of(rows_of: RowsOf, after: int, *, is_memoised: bool, is_closed: bool = False) -> InnerRows:
    """Return the function that runs an inner plan, or recalls its rows.  It counts the cost of starting the plan.

    after: as in `Arguments`.  is_closed: the plan has no other outer columns, so one memo serves the whole statement.
    """

    async def inner_rows(given: Row, run: Run, wanted: int) -> Sequence[Row]:
        if run.meter.spend(START_COST):
            await run.pause()
        return await rows_of(run.with_arguments(given, after), wanted)

    return _memoised(rows_of, after, is_closed=is_closed) if is_memoised else inner_rows


def _memoised(rows_of: RowsOf, after: int, *, is_closed: bool) -> InnerRows:
    async def inner_rows(given: Row, run: Run, wanted: int) -> Sequence[Row]:
        cache, key = run.shared if is_closed else run.local, (given, min(wanted, ROWS_MAX + 1))
        memo: _Memo = cache.get(rows_of) or cache.setdefault(rows_of, _Memo())
        if is_new := memo.is_useful and _PLAIN.issuperset(map(type, given)) and not run.meter.is_heavy:
            while key in memo.pending and type(run.reader) is Lockstep:
                await run.reader.get(())  # the first run may belong to an outer lockstep, which a read reaches too
            if (known := memo.rows.get(key)) is not None:
                memo.hits += 1
                if run.meter.spend(1):
                    await run.pause()
                return known
            if is_new := key not in memo.rows:
                memo.pending.add(key)
        try:
            if run.meter.spend(START_COST):
                await run.pause()
            rows = await rows_of(run.with_arguments(given, after), wanted)
        finally:
            if is_new:
                memo.pending.discard(key)
        if is_new:
            memo.keep(key, rows if len(rows) <= ROWS_MAX and not run.meter.is_heavy else None)
        return rows

    return inner_rows
