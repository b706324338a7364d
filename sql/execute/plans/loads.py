"""Arrow batches as the source of an INSERT: those of COPY, data frames and imports, of CREATE TABLE AS, and of a table's rewrite.

    batches in the columns' types ─▶ defaults and sequence values, vectorised ─▶ the other steps, vectorised if all can be

Invariants:
- Only one batch is held at a time.
- If a vectorised step refuses a row, the error names it, counted from 1 in the order of arrival.
"""

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import AsyncExitStack, aclosing, nullcontext
from typing import TypeAlias

import numpy as np
import pyarrow as pa

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.from_clause import base_source
from dsdb.sql.bind.queries.security_barriers import lift_policy_queries
from dsdb.sql.bind.queries.whole_query import query_state
from dsdb.sql.bind.writes.implied_writes import bind_load
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.duckdb_runs import row_parts
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.execute.writes.bulk_changes import batches_of, is_large, open_changes
from dsdb.sql.execute.writes.column_casts import BatchConverter, of_row
from dsdb.sql.execute.writes.column_values import ColumnValues
from dsdb.sql.execute.writes.step_forms import Phase, WriteSteps
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.ir.rewriting import with_queries
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.tree.queries import plan_query
from dsdb.sql.plan.tree.scalars import plan_scalar
from dsdb.sql.plan.tree.scope import Executor, Options, Planning
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, rows_of_batch
from dsdb.sql.rows.staged_import import NUMBER, staged_table
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.writer import TableWriter
from dsdb.sql.types.builtin.numeric import NanError
from dsdb.sql.types.sql_type import stored_type

Batches: TypeAlias = AsyncGenerator[pa.RecordBatch]


class _RowPolicy:
    """The condition of the policies for INSERT, for a table whose policies concern the user.  Raises SqlErrors."""

    def __init__(self, table: TableDescriptor, binder: StatementBinder) -> None:
        self._state = query_state(binder.catalog, binder.database.database_id, binder.context)
        source = base_source(self._state, table, is_only=True)
        with binder.formats():
            condition = self._state.row_policy(source, (INSERT,), of_new_rows=True)
        assert condition is not None, "the caller has checked that the policies concern the user"
        condition = with_queries(condition, lift_policy_queries(self._state))
        self._condition, self.columns = condition, list(source.positions)

    def planned(self, execution: Execution) -> Scalar:
        """Return the condition, with plans for its sub-queries."""
        options = Options(Executor.AUTO, execution.may_use_indexes(), False, execution.services.statistics.of, None)
        scope = Planning([self._condition], self._state.sources, options, Assumptions(None), plan_query).scope()
        return plan_scalar(self._condition, self.columns, scope)


class Load:
    """A bound load of the columns at some positions.  changed: as for `bind_load`; such rows meet no policy.  Raises SqlErrors."""

    def __init__(
        self, target: WriteTarget, binder: StatementBinder, positions: Sequence[int], changed: Collection[int] | None = None
    ) -> None:
        self._table_id, self._columns = target.table.table_id, [target.table.columns[at] for at in positions]
        self._policy = _RowPolicy(target.table, binder) if changed is None and binder.access.is_filtered(target.table) else None
        self._bound = bind_load(target, binder, positions, changed=changed, policy_names=self._policy.columns if self._policy else ())
        self._compiled: tuple[CompiledWrite, WriteSteps] | None = None
        self.condition: ColumnValues | None = None
        """Tells which rows to write, once they have their defaults."""

    def compiled(self, execution: Execution) -> tuple[CompiledWrite, WriteSteps]:
        """Return the write and its steps.  The sub-queries of a policy are planned for each run."""
        if self._compiled is None or self._policy is not None:
            write, scalars, given = self._bound
            compiled = CompiledWrite(
                write, [*scalars, self._policy.planned(execution)] if self._policy else scalars, compile_operator, keeps_order=True
            )
            self._compiled = compiled, compiled.steps(write.actions[0], given)
        return self._compiled

    async def fill(self, found: pa.Table, columns: Sequence[ResultColumn], execution: Execution, *, are_new: bool = True) -> int:
        """Write the result of a query into a table that this transaction has created or emptied.  Few rows stay in its buffer.

        are_new: the rows count as inserted, unlike those of a rewrite.
        """
        converter = BatchConverter([stored_type(each.type) for each in columns], self._columns)

        async def batches() -> Batches:
            row = 1
            async for batch in batches_of(found):
                try:
                    yield await converter.convert(batch, row, execution.session.now)
                except NanError as error:
                    error.table_id = self._table_id if are_new else 0
                    raise
                row += batch.num_rows

        return await Loading(self, execution, are_new=are_new).write(
            batches(), is_many=found.num_rows > bulk_limits.BLOCK_ROWS_MIN or is_large(found)
        )


class Loading:
    """One run of a load.  Its methods close their batches, return the number of written rows, and raise SqlErrors and PortError."""

    def __init__(self, load: Load, execution: Execution, *, are_new: bool = True) -> None:
        compiled, steps = load.compiled(execution)
        self._columns, self._execution = compiled.columns, execution
        self._writing = compiled.beginning()(begin_run(execution))
        self._writing.is_counted = are_new
        self._condition = load.condition
        self._is_row_by_row = compiled.write.is_ordered and steps.is_row_by_row
        """Whether a row gets its defaults only after the triggers of the row before it."""
        self._kept: pa.Array | None = None
        """Whether each row of the latest batch has met that condition."""
        self._propose, self._rest = steps.cut(Phase.COMPLETE)
        self._check, self._store = self._rest.cut(Phase.STORE)
        self.can_check_early = self._check.has_columns and compiled.leaves is None
        """Whether `stage` completes and checks the rows."""

    async def write(self, batches: Batches, *, is_many: bool = True) -> int:
        """Write rows into the table."""
        writing, batched = self._writing, self._rest.batched
        by_columns = is_many and (self._rest if batched is None else batched).has_columns
        if writing.triggers is not None:
            await writing.triggers.begin(self._execution)
        async with aclosing(self._proposed(batches)) as proposed, AsyncExitStack() as columns:
            await columns.enter_async_context(writing.by_columns() if by_columns else nullcontext())
            async for batch in proposed:
                if by_columns and batched is None:
                    await self._store.columns(None, await self._checked(batch), writing)
                    continue
                if by_columns and batched is not None and await batched.columns(None, batch, writing) is not None:
                    continue
                # A trigger that runs for each row must see all earlier ones.
                await columns.aclose()
                by_columns = False
                async with aclosing(row_parts(pa.table(batch), self._columns)) as parts:
                    async for rows in parts:
                        await self._rest.all_rows((), rows, writing)
                        await writing.store()
        await writing.finish()
        return writing.count

    async def stage(self, batches: Batches, job_id: int, after: int) -> int:
        """Stage complete rows of an import, after those that it has already.  FINISH runs all write steps on them."""
        writing, staged = self._writing, TableWriter(staged_table(self._writing.writer.table, job_id))
        writing.source_rows = after
        async with aclosing(self._proposed(batches)) as proposed, open_changes(staged, self._execution) as changes:
            async for batch in proposed:
                rows = await self._checked(batch) if self.can_check_early else batch
                numbers = pa.array(range(writing.source_rows + 1, writing.source_rows + 1 + rows.num_rows), pa.int64())
                await changes.write(None, rows.append_column(NUMBER, numbers))
        return changes.count

    async def defaults(self, position: int, count: int) -> pa.Array:
        """Return defaults of the only column that the load lacks."""
        schema = arrow_schema([each for at, each in enumerate(self._columns) if at != position])
        rows = pa.RecordBatch.from_arrays([pa.nulls(count, each.type) for each in schema], schema=schema)
        rows = rows if len(schema) else pa.record_batch({"": pa.nulls(count)}).select([])
        return (await self._propose.columns(None, rows, self._writing)).column(position)

    async def _proposed(self, batches: Batches) -> Batches:
        async with aclosing(batches):
            async for whole in batches:
                step = 1 if self._is_row_by_row else max(whole.num_rows, 1)
                for begin in range(0, whole.num_rows, step):
                    batch = whole.slice(begin, step)
                    rows = await self._propose.columns(None, batch, self._writing)
                    if self._condition is not None:
                        self._kept = (await self._condition.of(rows, self._writing.run))[0].fill_null(False)
                        rows = rows.filter(self._kept)
                    if rows.num_rows:
                        yield rows
                    self._writing.source_rows += batch.num_rows

    async def _checked(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        """Complete and check rows.  After an error, the row-by-row steps find the first bad one."""
        try:
            return await self._check.columns(None, batch, self._writing)
        except SqlError:
            if self._writing.changes is not None:
                await self._writing.changes.wait_for_blocks()
            for part in slices(range(batch.num_rows), len(self._columns)):
                for at, row in zip(part, rows_of_batch(batch[part.start : part.stop], self._columns)):
                    try:
                        await self._check.rows((), (row,), self._writing)
                    except SqlError as error:
                        place = at if self._kept is None else int(np.flatnonzero(np.asarray(self._kept))[at])
                        raise of_row(error, self._writing.source_rows + place + 1, error.column) from None
                await pause(part)
            raise
