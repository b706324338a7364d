"""Performs a MERGE of many rows on Arrow columns.

    the joined rows ─▶ the action of each row ─▶ no row of the table twice ─▶ batches for each action ─▶ `ColumnAction` ─▶ `bulk_changes`

It has the steps of `mutate` that `many_changes` has.

Invariants:
- The condition of a WHEN is evaluated only for the rows that no earlier one has taken, and its values only for its own rows.
- RETURNING gives the rows of a batch action by action.
"""

from collections.abc import Callable, Sequence
from contextlib import aclosing, closing

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.sql.bind.writes.bound_write import NOTHING
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.engine_runs import row_parts
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.bulk_changes import batches_of, open_changes
from dsdb.sql.execute.writes.key_groups import KeySorter, keys_in_pieces
from dsdb.sql.execute.writes.new_columns import ColumnAction
from dsdb.sql.execute.writes.statement_writes import writes_of
from dsdb.sql.plan.operators import Mutate
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.column_changes import table_batch
from dsdb.sql.table.table_rows import Row

_NO_ACTION = -1


def merged_twice() -> CardinalityViolationError:
    """Return the error for a row of the table that several rows of the source change."""
    hint = "Ensure that not more than one source row matches any one target row."
    return CardinalityViolationError("MERGE command cannot affect row a second time", hint=hint)


class ManyMerges:
    """A compiled MERGE.  columns: of its source; positions: of the table's columns that it may change."""

    def __init__(self, mutate: Mutate, columns: Sequence[ResultColumn], positions: frozenset[int], compile_: Compile) -> None:
        write, scalars = mutate.write, mutate.scalars
        self._write, self._columns, self._positions = write, columns, positions
        self._actions = [ColumnAction(action, write, scalars, columns, compile_) for action in write.actions]
        self._may_read = not all(map(is_immediate, scalars))
        """Whether sub-queries or functions may read tables between the batches."""

    async def write(self, found: pa.Table, run: Run, give: Callable[[Sequence[Row]], object]) -> int:
        """Act on the joined rows, and return the number of changed ones.  give: takes the rows for RETURNING.

        Raises SqlErrors, PortError.
        """
        write, width = self._write, len(self._write.names)
        choices = await self._choose_all(found, run)
        async with open_changes(write.writer, run.execution, self._positions, deletes=write.deletes, statement=writes_of(run)) as changes:
            for batch, chosen in zip(batches_of(found), choices):
                for number, action in enumerate(self._actions):
                    rows, command = batch.filter(chosen == number), action.action.command
                    if command == NOTHING or not rows.num_rows:
                        continue
                    if self._may_read:
                        await changes.wait_for_blocks()
                    if command == DELETE:
                        await action.check_old(rows, run)
                    olds = table_batch(write.target.rows, rows.columns[:width])
                    news = None if command == DELETE else await action.made(rows, run)
                    await changes.write(None if command == INSERT else olds, news)
                    if write.is_returning:
                        arrays = [*(olds if news is None else news).columns, *rows.columns[width:]]
                        async for part in row_parts(pa.table(arrays, names=rows.schema.names), self._columns):
                            give(part)
            return await changes.finish()

    async def _choose_all(self, found: pa.Table, run: Run) -> list[npt.NDArray[np.int32]]:
        """Return the numbers of the actions for the rows of each batch.  Raises CardinalityViolationError."""
        table, choices = self._write.target.rows, []
        changing = [number for number, action in enumerate(self._write.actions) if action.command in (UPDATE, DELETE)]
        with closing(KeySorter(run.execution.services.engine.spill_directory)) as sorter:
            for batch in batches_of(found):
                choices.append(chosen := await self._choose(batch, run))
                await sorter.add(await keys_in_pieces(table, batch.select(table.key_positions).filter(np.isin(chosen, changing))), ())
            async with aclosing(sorter.groups(bulk_limits.GATHER_ROWS)) as parts:
                async for groups in parts:
                    if (groups.sizes > 1).any():
                        raise merged_twice()
        return choices

    async def _choose(self, batch: pa.RecordBatch, run: Run) -> npt.NDArray[np.int32]:
        chosen, left = np.full(batch.num_rows, _NO_ACTION, np.int32), np.arange(batch.num_rows)
        for number, action in enumerate(self._actions):
            holds = await action.holds(batch, run)
            chosen[left[holds]] = number
            left, batch = left[~holds], batch.filter(~holds)
        return chosen
