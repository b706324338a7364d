"""The two forms of a write's steps and scalars, and how a list of steps runs.

A step gets the old rows, which an INSERT does not have, and the result of the step before it.  That is the rows of the source until
a step assigns values, and then the new rows.  A DELETE assigns none.

Not here: the steps themselves, and their order (`steps`).
"""

import enum
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.sql.execute.operators.expressions import Compile, positions_of
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.operators.steps import projecting
from dsdb.sql.execute.writes.column_values import ColumnValues, evaluating
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

Rows: TypeAlias = Sequence[Row]
Batch: TypeAlias = pa.RecordBatch


ROW_BY_ROW_COST = 50
"""Work of one row's triggers or functions, for `Meter`."""


class Phase(enum.IntEnum):
    """The places where a source can cut the list.  ON CONFLICT decides between two of them."""

    PROPOSE = enum.auto()
    COMPLETE = enum.auto()
    CHECK = enum.auto()
    CHECK_VIEW = enum.auto()
    STORE = enum.auto()


class WriteStep:
    """A step with only a row form.  It sets `compute`, or defines `rows`."""

    compute: Callable[[Row, Sequence[Datum]], Row] | None = None
    """The row form of a step that never waits, as a function of one row and the parameters."""
    is_row_by_row = False
    """Whether each row must take all steps before the next one begins, because users' code sees the order."""
    joins_runs = False
    """Whether `rows` may take the changes of many runs of an UPDATE or DELETE together, with the same outcome (`plans.point_runs`)."""

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Return a row for each of a slice.  A step that `is_row_by_row` may return none, which skips its row."""
        compute, values = self.compute, writing.run.values
        assert compute is not None, self
        return [compute(row, values) for row in rows]


class ColumnStep(WriteStep, ABC):
    """A step with both forms."""

    has_columns = True

    @abstractmethod
    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        """Do the same as `rows` for an Arrow batch."""


class WriteSteps:
    """The steps of one action, or some adjacent ones.  Its methods raise SqlErrors and PortError."""

    def __init__(self, listed: Sequence[tuple[Phase, WriteStep]]) -> None:
        self._listed = listed
        self.steps = [step for _, step in listed]
        self.has_columns = all(isinstance(step, ColumnStep) and step.has_columns for step in self.steps)
        self.is_row_by_row = any(step.is_row_by_row for step in self.steps)

    def cut(self, phase: Phase) -> "tuple[WriteSteps, WriteSteps]":
        """Return the steps before a phase, and the others."""
        count = sum(own < phase for own, _ in self._listed)
        return WriteSteps(self._listed[:count]), WriteSteps(self._listed[count:])

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Run the row forms for one slice, or for one row if `is_row_by_row`.  See `WriteStep.rows`."""
        for step in self.steps:
            if step.compute is not None and len(rows) == 1:
                rows = (step.compute(rows[0], writing.run.values),)
            elif not (rows := await step.rows(olds, rows, writing)):
                break
        return rows

    async def all_rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Do the same for any number of rows, and let other tasks run meanwhile."""
        made: list[Row] = []
        for part in slices(range(len(rows)), len(rows[0])) if rows else ():
            if not self.is_row_by_row:
                made += await self.rows(olds[part.start : part.stop], rows[part.start : part.stop], writing)
                await pause(part)
                continue
            for at in part:
                made += await self.rows(olds[at : at + 1], (rows[at],), writing)
                if writing.run.meter.spend(ROW_BY_ROW_COST):
                    await writing.run.pause()
        return made

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        """Run the column forms for a batch with at least one row.  Phase STORE needs `Writing.by_columns`."""
        for step in self.steps:
            assert isinstance(step, ColumnStep), step
            rows = await step.columns(olds, rows, writing)
        return rows


class Scalars:
    """Scalars of a statement over rows with some columns, in both forms.  compile_: None if none of them must wait."""

    def __init__(self, scalars: Sequence[Scalar], columns: Sequence[ResultColumn], compile_: Compile | None) -> None:
        self._scalars, self._columns, self._compile = scalars, columns, compile_
        positions = positions_of(names := [each.name for each in columns])
        self.functions = [compile_scalar(scalar, positions) for scalar in scalars] if compile_ is None else []
        self.of_rows = evaluating(self.functions) if compile_ is None else projecting(scalars, names, compile_)

    @cached_property
    def _values(self) -> ColumnValues:
        return ColumnValues(self._scalars, self._columns, self._compile or self.functions)

    async def of_batch(self, batch: Batch, writing: Writing) -> list[pa.Array]:
        """Return an array for each scalar."""
        if self._values.may_read and writing.changes is not None:
            await writing.changes.wait_for_blocks()
        return await self._values.of(batch, writing.run)


class Condition:
    """WHEN of MERGE, or WHERE of ON CONFLICT, in both forms.  truth: None if all rows satisfy it."""

    def __init__(self, truth: Scalars | None) -> None:
        self._truth = truth

    async def split(self, rows: Rows, run: Run) -> tuple[Rows, Rows]:
        """Return the rows that satisfy it, and the others."""
        if self._truth is None or not rows:
            return rows, ()
        truths = await self._truth.of_rows(rows, run)
        return [row for row, (truth,) in zip(rows, truths) if truth], [row for row, (truth,) in zip(rows, truths) if not truth]

    async def holds(self, batch: Batch, writing: Writing) -> npt.NDArray[np.bool_]:
        """Tell for each row of a batch whether it satisfies it."""
        if self._truth is None:
            return np.ones(batch.num_rows, np.bool_)
        [truths] = await self._truth.of_batch(batch, writing)
        return np.asarray(truths.fill_null(False))
