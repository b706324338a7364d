"""Compiles operators for EXPLAIN ANALYZE: as usual, but each with a wrapper that counts its rows and time.

Invariants:
- Other runs use none of this, and pay nothing for it.
- The time of an operator includes that of its sources, but not that of its consumer.  Runs that are in step (`batching`) count once.
"""

import time
from collections.abc import Sequence

import msgspec

from dsdb.sql.execute.operators.run import Consumer, Producer, Run
from dsdb.sql.execute.operators.scans import FILTERED_ROWS_MIN, compile_scan
from dsdb.sql.execute.operators.steps import filtering, through
from dsdb.sql.execute.plans.compiler import COMPILERS
from dsdb.sql.plan.explain.formats import Counts
from dsdb.sql.plan.operators import EngineQuery, Operator, Scan
from dsdb.sql.table.table_rows import Row


class _Stopwatch:
    """Adds up the time during which any run of an operator works."""

    def __init__(self, counts: Counts) -> None:
        self._counts = counts
        self._working = 0
        self._since = 0.0

    def change(self, runs: int) -> float:
        """Note that runs begin or stop to work.  Return the time so far."""
        now = time.perf_counter()
        self._counts.total_s += now - self._since if self._working else 0.0
        self._working, self._since = self._working + runs, now
        return self._counts.total_s


class CountingCompiler:
    """Compiles the operators of one run."""

    def __init__(self) -> None:
        self.counts: dict[Operator, Counts] = {}

    def compile(self, operator: Operator) -> Producer:
        """Compile an operator and those below it."""
        counts = self.counts.setdefault(operator, Counts())
        if isinstance(operator, EngineQuery):
            return COMPILERS[EngineQuery](operator, self.compile)
        if isinstance(operator, Scan):
            return _counted(self._scan(operator, counts), counts)
        return _counted(COMPILERS[type(operator)](operator, self.compile), counts)

    def count_run(self, query: EngineQuery, rows: int, seconds: float) -> None:
        """Count a run in the engine.  It has no wrapper, because some operators start it themselves, to keep its rows in Arrow form."""
        counts = self.counts.setdefault(query, Counts())
        counts.loops, counts.rows = counts.loops + 1, counts.rows + rows
        counts.first_s = counts.total_s = counts.total_s + seconds

    def _scan(self, scan: Scan, counts: Counts) -> Producer:
        """Test a scan's conditions apart from it, to count the rows that they remove."""

        def count_read(rows: int) -> None:
            counts.rows_in_spans += rows

        read = compile_scan(msgspec.structs.replace(scan, conditions=()), self.compile, count_read)
        passing = filtering(scan.conditions, scan.columns, self.compile) if scan.conditions else None

        async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
            counts.rows_read += len(rows)
            return rows if passing is None else await passing(rows, run)

        least = FILTERED_ROWS_MIN if scan.conditions else 0
        return through(lambda run, consume, wanted: read(run, consume, max(wanted, least) if wanted else 0), step, is_lazy=False)


def _counted(source: Producer, counts: Counts) -> Producer:
    watch = _Stopwatch(counts)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        begun: float | None = watch.change(+1)

        def pause() -> None:
            nonlocal begun
            now = watch.change(-1)
            counts.first_s, begun = counts.first_s + (0.0 if begun is None else now - begun), None

        async def take(rows: Sequence[Row]) -> int:
            counts.rows += len(rows)
            pause()
            try:
                return await consume(rows)
            finally:
                watch.change(+1)

        counts.loops += 1
        try:
            return await source(run, take, wanted)
        finally:
            pause()

    return produce
