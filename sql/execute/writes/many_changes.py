"""Performs an UPDATE or DELETE of many rows on Arrow columns.

    the source's rows ─▶ each row of the table once ─▶ batches ─▶ `ColumnAction` ─▶ `bulk_changes` ─▶ RETURNING

It has all steps of `mutate` except triggers for rows, volatile functions of users, and other writes of the statement to the same table.
"""

from collections.abc import Callable, Sequence

import numpy as np
import pyarrow as pa

from dsdb.sql.catalog.policies import DELETE
from dsdb.sql.execute.operators.engine_runs import row_parts
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.bulk_changes import batches_of, open_changes
from dsdb.sql.execute.writes.new_columns import ColumnAction
from dsdb.sql.execute.writes.statement_writes import writes_of
from dsdb.sql.plan.operators import Mutate
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.column_changes import table_batch
from dsdb.sql.table.table_rows import Row


class ManyChanges:
    """A compiled UPDATE or DELETE.  columns: of its source; positions: of the table's columns that it may change."""

    def __init__(self, mutate: Mutate, columns: Sequence[ResultColumn], positions: frozenset[int], compile_: Compile) -> None:
        self._write, self._columns, self._positions = mutate.write, columns, positions
        [action] = mutate.write.actions
        self._action = ColumnAction(action, mutate.write, mutate.scalars, columns, compile_)
        self._may_read = not all(map(is_immediate, mutate.scalars))
        """Whether sub-queries or functions may read tables between the batches."""

    async def write(self, found: pa.Table, run: Run, give: Callable[[Sequence[Row]], object]) -> int:
        """Change the rows that the source has found, and return their number.  give: takes the rows for RETURNING.

        Raises SqlErrors, PortError.
        """
        write, width, deletes = self._write, len(self._write.names), self._write.command == DELETE
        is_first = await self._first_of_each_row(found, run) if write.may_repeat_rows else None
        begin = 0
        async with open_changes(write.writer, run.execution, self._positions, deletes=deletes, statement=writes_of(run)) as changes:
            for batch in batches_of(found):
                begin += batch.num_rows
                if is_first is not None:
                    batch = batch.filter(is_first[begin - batch.num_rows : begin])
                if self._may_read:
                    await changes.wait_for_blocks()
                if deletes:
                    await self._action.check_old(batch, run)
                olds = table_batch(write.target.rows, batch.columns[:width])
                news = None if deletes else await self._action.made(batch, run)
                await changes.write(olds, news)
                if write.is_returning:
                    arrays = [*(olds if news is None else news).columns, *batch.columns[width:]]
                    async for rows in row_parts(pa.table(arrays, names=batch.schema.names), self._columns):
                        give(rows)
            return await changes.finish()

    async def _first_of_each_row(self, found: pa.Table, run: Run) -> pa.Array | None:
        """Tell which rows of a join have a row of the table for the first time; None if all do."""
        key = found.select(self._write.target.rows.key_positions)
        names = [f"key_{number}" for number in range(key.num_columns)]
        numbered = key.rename_columns(names).append_column("place", pa.array(np.arange(found.num_rows)))
        sql = f"SELECT min(place) FROM given GROUP BY {', '.join(names)}"
        firsts = await run.execution.services.engine.run(sql, {"given": numbered}, is_bounded=True)
        if firsts.num_rows == found.num_rows:
            return None
        is_first = np.zeros(found.num_rows, np.bool_)
        is_first[firsts.column(0).to_numpy()] = True
        return pa.array(is_first)
