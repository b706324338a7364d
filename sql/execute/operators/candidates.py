"""Locks the rows of a query one candidate after another, as far as they are wanted: for SKIP LOCKED, and for cursors FOR UPDATE.

    search for keys, unrecorded ─▶ lock those that are free ─▶ run the query for each of these ─▶ until there are enough

SKIP LOCKED cannot be serializable in what it leaves out: only the rows that it gives count as read.  But a search that locks
or writes rows is recorded.

Invariants:
- Every row of the answer is locked, and the query gives it after the lock was granted.
- It locks no more rows than its consumer, LIMIT and OFFSET ask for, but for those that had changed.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import nullcontext

from dsdb.sql.execute.operators.groups import sorting
from dsdb.sql.execute.operators.locks import check_count, key_finder, key_finders, locker, unrecorded_run
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, give
from dsdb.sql.execute.operators.steps import compile_counts
from dsdb.sql.plan.operators import SkipLocked
from dsdb.sql.ports.transactions import RowWait
from dsdb.sql.table.table_rows import Row

CANDIDATES_MIN = 32
"""Keys that a search looks for first, when fewer rows are wanted: most of the time some of them are free."""
GROWTH = 8
"""Each further search looks for more keys, by this factor."""


class CompiledCandidates:
    """The functions of a `SkipLocked`."""

    def __init__(self, skip: SkipLocked, compile_: Compiler) -> None:
        self.after, self.has_effects = skip.after, skip.has_effects
        self.search, self._source = compile_.rows(skip.candidates), compile_.rows(skip.source)
        self.counts = compile_counts(skip.limit, skip.offset, compile_)
        columns = skip.candidates.columns
        self.all_keys = key_finder(skip.tables, columns)
        self._skipping_keys = key_finder([each for each in skip.tables if each.wait is RowWait.SKIP], columns)
        self._finders, self._lock_others = key_finders(skip.tables, RowWait.SKIP, columns), locker(skip.tables, columns)
        self.sort = sorting(skip.order, skip.source.columns, compile_) if skip.order else None
        """Sorts rows as the query does.  They may have changed since the search."""

    async def free_rows(self, candidates: Sequence[Row], run: Run) -> dict[Row, list[Row]]:
        """Lock the candidates that are free, and return the rows that the query still gives for each."""
        skipped: set[bytes] = set()
        for strength, finder in self._finders.items() if candidates else ():
            keys = list(dict.fromkeys(key for row in candidates for key in finder(row)))
            skipped |= {key for key, (is_locked, _) in zip(keys, await run.execution.lock(keys, RowWait.SKIP, strength)) if not is_locked}
            run.execution.txn.rely_on_locks([key for key in keys if key not in skipped], strength)
        free = [row for row in candidates if skipped.isdisjoint(self._skipping_keys(row))]
        await self._lock_others(free, run)
        return {row: await self._source(run.with_arguments(row, self.after), ALL) for row in free}


class Candidates:
    """The progress of one run.  is_left_out: tells by its keys whether a candidate must not be given."""

    def __init__(self, compiled: CompiledCandidates, is_left_out: Callable[[Sequence[bytes], Run], bool] | None = None) -> None:
        self._compiled, self._is_left_out = compiled, is_left_out
        self._missing = 0
        """Rows that LIMIT and OFFSET still ask for."""
        self._searched = 0
        """The most candidates that the last search could give; 0 if it has given all."""
        self._waiting: deque[Row] = deque()
        self._has_rows: dict[Row, bool] = {}
        """The candidates that were tried."""
        self._locked: list[Row] = []
        """Rows that were not given yet.  A row of one table is a candidate once for each row that it joins with."""

    @property
    def is_over(self) -> bool:
        """Whether there certainly are no more rows."""
        return self._is_searched_through and not self._locked

    @property
    def _is_searched_through(self) -> bool:
        return self._missing <= 0 or not (self._waiting or self._searched)

    async def begin(self, run: Run, wanted: int) -> None:
        """Search for the first candidates."""
        limit, offset = await self._compiled.counts(run)
        self._missing = min(limit + offset, ALL) if limit else 0
        if self._missing:
            await self._search(run, max(min(self._missing, wanted), CANDIDATES_MIN))

    async def _search(self, run: Run, count: int) -> None:
        compiled = self._compiled
        count = ALL if compiled.has_effects else min(count, ALL)
        with nullcontext() if compiled.has_effects else run.execution.txn.unrecorded():
            searching = run if compiled.has_effects else unrecorded_run(run)
            found = await compiled.search(searching.with_arguments((count,), compiled.after), ALL)
        run.execution.txn.note_skipping()
        self._waiting, self._searched = deque([row for row in found if row not in self._has_rows]), count if len(found) >= count else 0

    async def take(self, run: Run, wanted: int) -> list[Row]:
        """Lock and return the next rows: as many as are wanted, unless they end before."""
        count, compiled = 0, self._compiled
        while count < wanted and not self._is_searched_through:
            if not self._waiting:
                await self._search(run, self._searched * GROWTH)
            part = [self._waiting.popleft() for _ in range(min(wanted - count, self._missing, len(self._waiting)))]
            new = [row for row in dict.fromkeys(part) if row not in self._has_rows]
            self._has_rows |= dict.fromkeys(new, False)
            if self._is_left_out is None:
                check_count(len(self._has_rows))
            else:
                new = [row for row in new if not self._is_left_out(compiled.all_keys(row), run)]
            for candidate, rows in (await compiled.free_rows(new, run)).items():
                self._has_rows[candidate] = bool(rows)
                self._locked += rows
            found = sum([self._has_rows[candidate] for candidate in part])
            count, self._missing = count + found, self._missing - found
        rows = list(await compiled.sort(self._locked, run)) if compiled.sort and len(self._locked) > 1 else self._locked
        self._locked = rows[wanted:]
        return rows[:wanted]


def compile_skip_locked(skip: SkipLocked, compile_: Compiler) -> Producer:
    """Compile FOR UPDATE SKIP LOCKED."""
    compiled = CompiledCandidates(skip, compile_)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        candidates = Candidates(compiled)
        await candidates.begin(run, wanted)
        while wanted > 0 and not candidates.is_over:
            wanted = await give(await candidates.take(run, wanted), run, consume, wanted)
        return wanted

    return produce
