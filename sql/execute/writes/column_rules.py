"""The generated columns and the constraints of a table, for many rows at once.

Invariants:
- A row that violates a constraint raises the same error as on its own.
"""

from functools import reduce

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.bind.writes.target_table import RowRules, Target
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.column_values import ColumnValues
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.column_changes import datum_rows, table_batch


class ColumnRules:
    """`RowRules` for batches with all columns of a table."""

    def __init__(self, rules: RowRules, target: Target) -> None:
        self._rules, self._rows = rules, target.rows
        columns = [ResultColumn(name, column.type) for name, column in zip(target.columns, target.table.columns)]
        self._generated, self._conditions = (
            ColumnValues([each.bound for each in some], columns, [each.compiled for each in some])
            for some in (rules.generators, rules.conditions)
        )

    async def with_generated_values(self, rows: pa.RecordBatch, run: Run) -> pa.RecordBatch:
        """Compute the generated columns.  Raises the errors of the expressions."""
        values = dict(zip([position for position, _ in self._rules.generated], await self._generated.of(rows, run)))
        return table_batch(self._rows, [values.get(position, column) for position, column in enumerate(rows.columns)])

    async def check(self, rows: pa.RecordBatch, run: Run) -> None:
        """Check NOT NULL, CHECK and domains.  Raises NotNullViolationError, CheckViolationError, and the errors of the expressions."""
        failures = [rows.column(position).is_null() for position in self._rules.required if rows.column(position).null_count]
        failures += [pc.invert(truths.fill_null(True)) for truths in await self._conditions.of(rows, run) if truths.false_count]
        if failures:
            failed = rows.filter(reduce(pc.or_, failures))
            for at in range(failed.num_rows):
                [row] = datum_rows(self._rows.layout.columns, failed.slice(at, 1))
                self._rules.check(row, run.values)
