"""Computes the rows that an action writes, and checks them.

    policies for the old row ▸ assign ▸ sequences ▸ (BEFORE triggers) ▸ generated columns ▸ policies ▸ NOT NULL, CHECK ▸ WITH CHECK OPTION

Each step works on a slice of rows, so that their sub-queries share requests and their sequence values are taken together.
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.writes.bound_write import Action, Check, Numbered, Write
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.execute.catalog_views.pg_catalog.sequence_functions import take_values
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.operators.steps import Step, projecting
from dsdb.sql.execute.writes.whole_rows import assignment
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.datum import Datum


class NumberedColumn:
    """A column whose values a write takes from a sequence."""

    def __init__(self, numbered: Numbered, write: Write) -> None:
        self._position, self._sequence, self._rows = numbered
        self._convert = assignment(BIGINT, write.table.columns[numbered.position])

    async def fill(self, rows: Sequence[list[Datum]], first: int, execution: Execution) -> None:
        """Set the column of some rows to the next values.  first: the number of the first of them in the source."""
        if self._rows is not None:
            rows = [row for number, row in enumerate(rows, first) if number in self._rows]
        if rows:
            for row, value in zip(rows, await take_values(self._sequence, len(rows), execution)):
                row[self._position] = self._convert(value)


class CompiledAction:
    """An action over rows with some columns, which begin with the old row unless the action inserts.  scalars: of the write, planned."""

    def __init__(self, action: Action, write: Write, scalars: Sequence[exp.Expr], columns: Sequence[str], compile_: Compile) -> None:
        def checks(some: Sequence[Check], names: Sequence[str]) -> list[tuple[Step, Check]]:
            return [(projecting([scalars[check.scalar]], names, compile_), check) for check in some]

        self.action = action
        self._rules = write.rules
        self._width = len(write.names)
        self._condition = None if action.condition is None else projecting([scalars[action.condition]], columns, compile_)
        values = [scalars[number] for number in action.values]
        self._is_whole = action.command == INSERT or all(map(is_immediate, values))
        """Whether `_values` gives whole rows, and not only the assigned columns."""
        if self._is_whole and action.command != INSERT:
            assigned = dict(zip(action.positions, values))
            values = [assigned.get(at) or exp.column(name) for at, name in enumerate(columns[: self._width])]
        self._values = projecting(values, columns, compile_)
        self._numbered = [NumberedColumn(each, write) for each in action.numbered]
        self._old_checks = checks(action.old_checks, columns)
        self._new_checks, self._view_checks = checks(action.new_checks, write.names), checks(action.view_checks, write.names)
        self._only_proposes = action.command == INSERT and write.conflict is not None
        """Whether ON CONFLICT decides which of the new rows are inserted.  It then calls `check_inserted` for those."""
        self._checks_late = self._only_proposes and write.conflict is not None and write.conflict.checks_inserted_only

    async def split(self, rows: Sequence[Row], run: Run) -> tuple[Sequence[Row], Sequence[Row]]:
        """Return the rows that satisfy the action's condition, and the others."""
        if self._condition is None or not rows:
            return rows, ()
        truths = await self._condition(rows, run)
        return [row for row, (truth,) in zip(rows, truths) if truth], [row for row, (truth,) in zip(rows, truths) if not truth]

    async def check_old(self, rows: Sequence[Row], run: Run) -> None:
        """Check that the policies allow the action on some rows.  Raises InsufficientPrivilegeError."""
        await _check(self._old_checks, rows, run)

    async def proposed(self, rows: Sequence[Row], run: Run, first: int = 0) -> Sequence[Row]:
        """Return a row with the assigned values for each of some rows.  first: the number of the first in the source.  Raises SqlErrors."""
        made = await self._values(rows, run)
        if not self._is_whole or self._numbered:
            changed = list(map(list, made)) if self._is_whole else self._assigned(rows, made)
            for numbered in self._numbered:
                await numbered.fill(changed, first, run.execution)
            made = list(map(tuple, changed))
        return made

    async def completed(self, made: Sequence[Row], run: Run) -> Sequence[Row]:
        """Compute the generated columns of proposed rows, and check them.  Raises SqlErrors."""
        made = self._rules.with_generated_values(made, run.values)
        if self._checks_late:
            return made
        if self._new_checks:
            await _check(self._new_checks, made, run)
        self._rules.check_rows(made, run.values)
        if self._view_checks and not self._only_proposes:
            await _check(self._view_checks, made, run)
        return made

    async def check_inserted(self, rows: Sequence[Row], run: Run) -> None:
        """Do the checks that `completed` has left out for the rows that ON CONFLICT inserts.  Raises SqlErrors."""
        if self._checks_late:
            await _check(self._new_checks, rows, run)
            self._rules.check_rows(rows, run.values)
        await _check(self._view_checks, rows, run)

    def _assigned(self, rows: Sequence[Row], values: Sequence[Row]) -> list[list[Datum]]:
        positions, changed = self.action.positions, [list(row[: self._width]) for row in rows]
        for row, own in zip(changed, values):
            for position, value in zip(positions, own):
                row[position] = value
        return changed


async def _check(checks: Sequence[tuple[Step, Check]], rows: Sequence[Row], run: Run) -> None:
    for truths, check in checks:
        if not all(truth for (truth,) in await truths(rows, run)):
            raise check.error()
