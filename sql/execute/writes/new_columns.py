"""Computes the rows that an action writes as Arrow columns, and checks them: the steps of `new_rows`, in the same order."""

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt
import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.writes.bound_write import Action, Check, Write
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.execute.catalog_views.pg_catalog.sequence_functions import take_values
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.column_rules import ColumnRules
from dsdb.sql.execute.writes.column_values import ColumnValues
from dsdb.sql.execute.writes.whole_rows import ColumnConverter
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.column_changes import table_batch
from dsdb.sql.types.sql_type import BIGINT


class ColumnAction:
    """An action over batches with some columns, which begin with the old row unless the action inserts.  scalars: of the write, planned."""

    def __init__(
        self, action: Action, write: Write, scalars: Sequence[exp.Expr], columns: Sequence[ResultColumn], compile_: Compile
    ) -> None:
        def checks(some: Sequence[Check], given: Sequence[ResultColumn]) -> list[tuple[ColumnValues, Check]]:
            return [(ColumnValues([scalars[check.scalar]], given, compile_), check) for check in some]

        self.action = action
        self._rows = write.target.rows
        self._rules = ColumnRules(write.rules, write.target)
        self._condition = None if action.condition is None else ColumnValues([scalars[action.condition]], columns, compile_)
        self._values = ColumnValues([scalars[number] for number in action.values], columns, compile_)
        own = [ResultColumn(name, column.type) for name, column in zip(write.names, write.table.columns)]
        self._old_checks = checks(action.old_checks, columns)
        self._new_checks, self._view_checks = checks(action.new_checks, own), checks(action.view_checks, own)

    async def holds(self, batch: pa.RecordBatch, run: Run) -> npt.NDArray[np.bool_]:
        """Tell for each row of a batch whether it satisfies the action's condition.  Raises SqlErrors."""
        if self._condition is None:
            return np.ones(batch.num_rows, np.bool_)
        [truths] = await self._condition.of(batch, run)
        return np.asarray(truths.fill_null(False))

    async def made(self, batch: pa.RecordBatch, run: Run) -> pa.RecordBatch:
        """Return the complete and checked new row for each row of a batch.  Raises SqlErrors."""
        await self.check_old(batch, run)
        rows = await self.proposed(batch, run)
        await self.check_new(rows, run)
        await self.check_view(rows, run)
        return rows

    async def check_old(self, batch: pa.RecordBatch, run: Run) -> None:
        """Check that the policies allow the action on some rows.  Raises InsufficientPrivilegeError."""
        await _check(self._old_checks, batch, run)

    async def proposed(self, batch: pa.RecordBatch, run: Run) -> pa.RecordBatch:
        """Return rows of the table with the assigned and generated values.  Raises SqlErrors."""
        columns = self._rows.table.columns
        arrays = {} if self.action.command == INSERT else dict(enumerate(batch.columns[: len(columns)]))
        arrays |= zip(self.action.positions, await self._values.of(batch, run))
        for position, sequence, _ in self.action.numbered if batch.num_rows else ():
            numbers = pa.array(await take_values(sequence, batch.num_rows, run.execution), pa.int64())
            arrays[position] = ColumnConverter(BIGINT, columns[position]).convert(numbers, 1)
        return await self._rules.with_generated_values(table_batch(self._rows, [arrays[at] for at in range(len(columns))]), run)

    async def check_new(self, rows: pa.RecordBatch, run: Run) -> None:
        """Check proposed rows against the policies and constraints.  Raises SqlErrors."""
        await _check(self._new_checks, rows, run)
        await self._rules.check(rows, run)

    async def check_view(self, rows: pa.RecordBatch, run: Run) -> None:
        """Check new rows against the CHECK OPTION of the views that they are written through.  Raises SqlError 44000."""
        await _check(self._view_checks, rows, run)


async def _check(checks: Sequence[tuple[ColumnValues, Check]], rows: pa.RecordBatch, run: Run) -> None:
    for values, check in checks:
        [truths] = await values.of(rows, run)
        if truths.true_count < len(truths):
            raise check.error()
