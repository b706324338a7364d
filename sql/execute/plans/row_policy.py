"""Checks the rows that COPY and imports write against the table's policies for INSERT."""

from collections.abc import Sequence

from dsdb.sql.bind.queries.barriers import lift_policy_queries
from dsdb.sql.bind.queries.from_clause import base_source
from dsdb.sql.bind.queries.whole_query import query_state
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.operators.run import Run, begin_run
from dsdb.sql.execute.operators.steps import Step, projecting
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.plan.tree.queries import plan_query
from dsdb.sql.plan.tree.scalars import plan_scalar
from dsdb.sql.plan.tree.scope import Executor, Options, Planning
from dsdb.sql.table.table_rows import Row


class RowPolicy:
    """The condition on the new rows of a table whose policies concern the user.  Raises SqlErrors."""

    def __init__(self, table: TableDescriptor, binder: StatementBinder) -> None:
        self._state = query_state(binder.catalog, binder.database.database_id, binder.context)
        source = base_source(self._state, table)
        with binder.formats():
            condition = self._state.row_policy(source, (INSERT,), of_new_rows=True)
        assert condition is not None, "the caller has checked that the policies concern the user"
        lift_policy_queries(self._state, condition)
        self._condition, self._columns = condition, list(source.positions)
        self._running: tuple[Step, Run] | None = None
        """Of the last statement.  Its run keeps the results of the sub-queries."""

    async def allows(self, rows: Sequence[Row], execution: Execution) -> list[bool]:
        """Tell for each of some rows whether it may be written."""
        if self._running is None or self._running[1].execution is not execution:
            options = Options(Executor.AUTO, execution.may_use_indexes(), False, execution.services.statistics.of, ())
            scope = Planning([self._condition], self._state.sources, options, plan_query).scope()
            planned = plan_scalar(self._condition, self._columns, scope)
            self._running = projecting([planned], self._columns, compile_operator), begin_run(execution)
        step, run = self._running
        return [value is True for (value,) in await step(rows, run)]
