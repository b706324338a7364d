"""Runs the effects of a query only for the rows that are fetched: by a cursor, a portal with a row limit, or a loop.

    SELECT nextval('s'), id FROM t ORDER BY id          opening    reads all of  SELECT id FROM t ORDER BY id
                                                        a fetch    calls nextval() for its rows

The plan is split below the operators at its top that take one row at a time.  The lower part runs when the query is opened, so later
statements do not change its rows.  The upper part runs within the statements that fetch.

Invariants:
- The upper part reads no table, except through volatile functions and for the rows that it locks.
- After a failure, no more rows can be fetched.
"""

from collections.abc import Sequence

import msgspec
import pyarrow as pa

from dsdb.sql.errors import ObjectNotInStateError
from dsdb.sql.execute.operators.candidates import Candidates, CompiledCandidates
from dsdb.sql.execute.operators.duckdb_runs import gathered
from dsdb.sql.execute.operators.expressions import has_effects
from dsdb.sql.execute.operators.next_values import numbering
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.row_loops import Keep, project_step
from dsdb.sql.execute.operators.run import ALL, BATCH_ROWS_MAX, Meter, Run, collect
from dsdb.sql.execute.operators.steps import Step, compile_counts, compile_step
from dsdb.sql.ir.properties import is_effect, is_volatile
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.operators import Adaptive, DuckdbQuery, Filter, Limit, NextValues, Operator, Project, SkipLocked, Snapshot, subplans_in
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row

_Upper = Project | Filter | NextValues | Limit


def cut_plan(root: Operator, compile_: Compiler) -> "CutPlan | None":
    """Compile a plan in two parts.  Return None if it has no effects that can wait."""
    upper: list[_Upper] = []
    below = root.source if isinstance(root, Snapshot) else root
    while isinstance(below, _Upper) and not _reads_tables(_scalars(below)):
        upper.append(below)
        below = below.source
    if not isinstance(below, SkipLocked):
        while upper and not _has_effects(upper[-1]):
            below = upper.pop()
        if not upper:
            return None
    return CutPlan(upper[::-1], below, root if isinstance(root, Snapshot) else None, compile_)


def _scalars(operator: _Upper) -> Sequence[Scalar]:
    return operator.values if isinstance(operator, Project) else operator.conditions if isinstance(operator, Filter) else ()


def _has_effects(operator: _Upper) -> bool:
    return isinstance(operator, NextValues) or has_effects(_scalars(operator))


def _reads_tables(scalars: Sequence[Scalar]) -> bool:
    """Tell whether some scalars have sub-queries or users' stable functions, which must read at the query's snapshot."""
    return any(subplans_in(node) or any(is_effect(part) and not is_volatile(part) for part in nodes_in(node)) for node in scalars)


class CutPlan:
    """The two parts of a plan.  upper: from the lowest operator on."""

    def __init__(self, upper: Sequence[_Upper], below: Operator, snapshot: Snapshot | None, compile_: Compiler) -> None:
        self.steps = [None if isinstance(each, Limit) else _step(each, compile_) for each in upper]
        """None for a Limit."""
        self.counts = {at: compile_counts(each.limit, each.offset, compile_) for at, each in enumerate(upper) if isinstance(each, Limit)}
        self.gives_skipped = {at for at, each in enumerate(upper) if isinstance(each, Limit) and each.gives_skipped}
        self.rows_max = BATCH_ROWS_MAX if sum(map(_has_effects, upper)) <= 1 else 1
        """Rows that may take the steps together without changing the order of their effects."""
        self.candidates = CompiledCandidates(below, compile_) if isinstance(below, SkipLocked) else None
        self.lower = compile_(below if snapshot is None else msgspec.structs.replace(snapshot, source=below))
        in_duckdb = below.in_duckdb if isinstance(below, Adaptive) else below if isinstance(below, DuckdbQuery) else None
        self.columns = in_duckdb.results if in_duckdb is not None and len(in_duckdb.results) == len(below.columns) else ()
        """Of the lower part, if their types are known, so that its rows can wait in a file."""


def _step(operator: Project | Filter | NextValues, compile_: Compiler) -> Step:
    if isinstance(operator, NextValues):
        return numbering(operator)
    step = Keep(operator.conditions) if isinstance(operator, Filter) else project_step(operator)
    return compile_step(step, operator.source.columns, compile_)


class RowsOnDemand:
    """The rows of an open query."""

    def __init__(self, plan: CutPlan, run: Run) -> None:
        self._plan, self._values, self._is_heavy = plan, run.values, run.meter.is_heavy
        self._candidates = None if plan.candidates is None else Candidates(plan.candidates, self._is_changed)
        self._writes = {} if plan.candidates is None else dict(run.execution.whole_txn.buffered_writes)
        """Those of the transaction when the query was opened."""
        self._lower: Sequence[Row] | pa.Table = ()
        self._position = 0
        self._limits: dict[int, tuple[int, int]] = {}
        """For each Limit, the rows that it has yet to give and to skip."""
        self._is_broken = False

    @classmethod
    async def open(cls, plan: CutPlan, run: Run) -> "RowsOnDemand":
        """Run the lower part.  Raises SqlErrors."""
        rows = cls(plan, run)
        for at, counts in plan.counts.items():
            left, skipped = await counts(run)
            rows._limits[at] = (min(left + skipped, ALL), 0) if at in plan.gives_skipped and left else (left, skipped)
        if rows._candidates is not None:
            await rows._candidates.begin(run, ALL)
        else:
            rows._lower = await (gathered(plan.lower, run, plan.columns) if plan.columns else collect(plan.lower, run))
        return rows

    @property
    def locks_rows(self) -> bool:
        """Whether it locks each row when that is fetched."""
        return self._candidates is not None

    @property
    def is_over(self) -> bool:
        """Whether there certainly are no more rows."""
        is_read = self._position >= len(self._lower) if self._candidates is None else self._candidates.is_over
        return not self._is_broken and (is_read or any(left <= 0 for left, _ in self._limits.values()))

    async def take(self, count: int, execution: Execution) -> list[Row]:
        """Compute `count` rows in a statement, unless they end before.  Raises SqlErrors."""
        if self._is_broken:
            raise ObjectNotInStateError("the rest of the rows is lost: the query was stopped, or has failed")
        run = Run(execution.with_parameters(self._values), self._values, execution.txn, Meter(ALL, self._is_heavy, execution.attempt))
        found: HeldRows[Row] = HeldRows("the fetched rows need")
        while len(found) < count and not self.is_over:
            self._is_broken = True
            size = min(count - len(found), self._plan.rows_max, *[left + skipped for left, skipped in self._limits.values()])
            try:
                rows = await self._lower_rows(size, run)
                for at, step in enumerate(self._plan.steps):
                    rows = self._limited(at, rows) if step is None else rows and await step(rows, run)
            finally:
                execution.has_locked |= run.execution.has_locked
            found.take(rows)
            if run.meter.spend(size):
                await run.pause()
            self._is_broken = False
        return found

    async def _lower_rows(self, count: int, run: Run) -> Sequence[Row]:
        if self._candidates is not None:
            # Under READ COMMITTED a row that has changed is given as it is now.
            with run.execution.txn.nested_statement():
                return await self._candidates.take(run, count)
        start, self._position = self._position, self._position + count
        if isinstance(self._lower, pa.Table):
            return [row for batch in self._lower.slice(start, count).to_batches() for row in rows_of_batch(batch, self._plan.columns)]
        return self._lower[start : start + count]

    def _limited(self, at: int, rows: Sequence[Row]) -> Sequence[Row]:
        left, skipped = self._limits[at]
        given = rows[skipped : skipped + left]
        self._limits[at] = (left - len(given), max(skipped - len(rows), 0))
        return given

    def _is_changed(self, keys: Sequence[bytes], run: Run) -> bool:
        """Tell whether the transaction has written a row since the query was opened.  PostgreSQL leaves those out."""
        writes = run.execution.whole_txn.buffered_writes
        return any(key in writes and writes[key] is not self._writes.get(key) for key in keys)
