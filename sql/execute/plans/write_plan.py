"""A statement that changes rows: runs its tree of operators to its end, and makes its result."""

from functools import cached_property

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.writes.bound_write import write_of
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.execute.operators.run import ALL, begin_run, collect
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.writes.mutate import ROW_COUNT
from dsdb.sql.execute.writes.source_rows import SENT_ROWS
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result

with deferrable_imports():
    from dsdb.sql.execute.plans.point_runs import PointRuns, point_runs


class WritePlan(QueryPlan):
    """INSERT, UPDATE, DELETE or MERGE, or a query with such statements in its WITH."""

    is_writing = True

    def __init__(self, query: WholeQuery) -> None:
        super().__init__(query)
        self.is_reading = True
        self.write = None if query.modify is None else write_of(query.modify)
        """The command of the statement itself; None for a query."""
        self.command = "SELECT" if self.write is None else "INSERT 0" if self.write.command == INSERT else self.write.command.upper()
        """The command tag without its number."""
        self._is_returning = self.write is None or self.write.is_returning

    @cached_property
    def point_runs(self) -> PointRuns | None:
        """Runs the statement for a batch of parameter lists, if it allows that."""
        return point_runs(self.query)

    async def run(self, execution: Execution) -> Result:
        """Perform all writes."""
        if self._needs_values:
            await self.fetch_values(execution)
        tree, run = self._known_tree(execution) or await self.tree(execution), begin_run(execution)
        rows = await (collect(tree.whole, run) if tree.short is None else tree.short(run, ALL))
        count = len(rows) if self.write is None else run.shared.get(ROW_COUNT, 0)
        if not self._is_returning:
            return Result(f"{self.command} {count}", row_count=count)
        return Result(f"{self.command} {count}", columns=self.columns, rows=rows if self.columns else [()] * count, row_count=count)

    async def insert(self, rows: pa.Table, execution: Execution) -> int:
        """Run an INSERT of VALUES with other rows, which have the types of their columns.  Return the number of written rows."""
        if self._needs_values:
            await self.fetch_values(execution)
        tree, run = await self.tree(execution), begin_run(execution)
        run.shared[SENT_ROWS] = rows
        await (collect(tree.whole, run) if tree.short is None else tree.short(run, ALL))
        count: int = run.shared.get(ROW_COUNT, 0)
        return count
