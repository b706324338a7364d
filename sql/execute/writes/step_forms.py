"""The two forms of a write's steps and scalars, and how a list of steps runs.

A step gets the old rows, which an INSERT does not have, and the result of the step before it.  That is the rows of the source until
a step assigns values, and then the new rows.  A DELETE assigns none.

The row forms of a list become one generated function.  Adjacent steps share a loop, and a step that waits gets all rows between two loops:

    for row in rows:                            assign
    rows = await step(olds, rows, writing)      take the numbers of a sequence
    for row in rows:                            check ▸ encode the row ▸ encode its entries ▸ note the keys that it refers to

Not here: the steps themselves, and their order (`steps`).
"""

import enum
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from copy import copy
from functools import cached_property, partial
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.calls_ahead import SharedCalls, called_routines
from dsdb.sql.execute.operators.expressions import has_effects
from dsdb.sql.execute.operators.long_values import long_values_test
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.row_loops import Compute, positions_of
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.operators.steps import Step, calls_of, projecting
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.evaluate import ScalarWriter
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import slices
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.sequences import numbers_on_trial
from dsdb.sql.session.state.attempt import PAUSE_COST, BatchCounts, Nesting
from dsdb.sql.table.table_rows import Row
from dsdb.storage.python_source import Source

with deferrable_imports():
    from dsdb.sql.execute.writes.column_values import ColumnValues

Rows: TypeAlias = Sequence[Row]
Batch: TypeAlias = pa.RecordBatch
RowStep: TypeAlias = Callable[[Rows, Rows, Writing], Awaitable[Rows]]

ROW_BY_ROW_COST = 50
"""Work of one row's triggers or functions, for `Meter`."""
QUICK_NODES_MAX = 200
"""Scalars with more nodes are evaluated apart from the loop of the steps, so that a large batch can go to a thread."""


class Phase(enum.IntEnum):
    """The places where a source can cut the list.  ON CONFLICT decides between two of them."""

    PROPOSE = enum.auto()
    COMPLETE = enum.auto()
    CHECK = enum.auto()
    CHECK_VIEW = enum.auto()
    STORE = enum.auto()


class RowCode:
    """Writes the row forms of some steps into a function of `olds`, `rows` and `writing`.

    has_olds: the steps get old rows.  is_heavy: values are so large that scalars are evaluated in a thread.
    """

    def __init__(self, source: Source, *, has_olds: bool = True, is_heavy: bool = False) -> None:
        self.source, self._is_heavy = source, is_heavy
        self._header = "for old, row in zip(olds, rows)" if has_olds else "for row in rows"
        self._loop: ExitStack | None = None
        self._is_changed = False
        """Whether the open loop makes new rows."""
        self._cost = 0
        """Work of the open loop for a row, as `Pace` counts it."""

    def for_each_row(self, cost: int = 1) -> Source:
        """Return the source, for statements that read `old`, `row` and `parameters`.  cost: about the number of values that they use."""
        if self._loop is None:
            self.source.line("made = []")
            self._loop = ExitStack()
            self._loop.enter_context(self.source.block(self._header))
        self._cost += cost
        return self.source

    def replace_row(self, expression: str) -> None:
        """Give the next steps another row."""
        self.source.line(f"row = {expression}")
        self._is_changed = True

    def values(self, scalars: "Scalars") -> str:
        """Evaluate scalars for each row, and return the expression of their tuple."""
        source = self.source
        if scalars.are_quick and not (self._is_heavy and scalars.may_be_heavy):
            return ScalarWriter(self.for_each_row(len(scalars.nodes)), [("row", scalars.positions)]).row(scalars.nodes)
        self.end_loop()
        values = source.assign(f"iter(await {source.bind(scalars.of_rows, 'evaluate')}(rows, run))", "values")
        return self.for_each_row().assign(f"next({values})")

    def for_all_rows(self, step: RowStep) -> None:
        """Call a function for all rows together."""
        self.end_loop()
        self.source.line(f"if not (rows := await {self.source.bind(step, 'step')}(olds, rows, writing)): return rows")

    def in_thread(self, emit: "Callable[[RowCode], None]") -> None:
        """Write statements about `row` and `parameters` into a function, which a thread calls for each row."""
        inner = RowCode(Source("slow_step", "row, parameters"))
        inner._loop = ExitStack()
        emit(inner)
        inner.source.line("return row")
        function = inner.source.function()

        async def step(olds: Rows, rows: Rows, writing: Writing) -> Rows:
            return await evaluate_in_thread(lambda: [function(row, writing.run.values) for row in rows])

        self.for_all_rows(step)

    def end_loop(self) -> None:
        """End the open loop, if there is one."""
        if self._loop is None:
            return
        source = self.source
        if self._is_changed:
            source.line("made.append(row)")
        source.line(f"pace.work += {source.bind(self._cost, 'cost')}")
        source.line(f"if pace.work >= {PAUSE_COST}: await pace.pause()")
        self._loop.close()
        if self._is_changed:
            source.line("rows = made")
        self._loop, self._is_changed, self._cost = None, False, 0


class WriteStep:
    """A step with only a row form.  It defines `emit`, or `rows` if it must wait."""

    may_be_heavy = False
    """See `Scalars`."""
    is_row_by_row = False
    """Whether each row must take all steps before the next one begins, because users' code sees the order."""
    is_repeatable = False
    """Whether it has no effect but to take numbers from sequences, so that it can run on trial."""
    joins_runs = False
    """Whether the runs of an UPDATE or DELETE may be stored together after it, with the same outcome (`plans.point_runs`)."""

    def emit(self, code: RowCode) -> None:
        """Write the row form."""
        code.for_all_rows(self.rows)

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Return a row for each of a slice.  A step that `is_row_by_row` may return none, which skips its row."""
        raise AssertionError(self)


class ColumnStep(WriteStep, ABC):
    """A step with both forms."""

    has_columns = True

    @abstractmethod
    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        """Do what the row form does, for an Arrow batch."""


class Leeway(NamedTuple):
    """What the routines of a `BatchStep` may do.  skips: drop rows; writes: change other tables, or take numbers from sequences."""

    skips: bool = True
    writes: bool = True


class BatchStep(WriteStep, ABC):
    """A step that `is_row_by_row`, but can try a batch of rows."""

    is_row_by_row = True
    rest: WriteStep | None = None
    """Does the work that `try_rows` leaves, because it cannot be undone."""

    @abstractmethod
    async def try_rows(self, olds: Rows, rows: Rows, writing: Writing, leeway: Leeway) -> tuple[Rows, Rows] | None:
        """Return the old rows and the results of those that it does not skip; None, without any effect, if each must go alone."""


class ColumnBatchStep(BatchStep, ABC):
    """Such a step with a column form."""

    @abstractmethod
    async def try_columns(self, olds: Batch | None, rows: Batch, writing: Writing, leeway: Leeway) -> tuple[Batch | None, Batch] | None:
        """Do what `try_rows` does, for an Arrow batch."""


class BatchedSteps(NamedTuple):
    """Steps of which only `BatchStep`s are row by row.  tried: each of these, with the repeatable steps before it.

    Each method returns None, without any effect, if each row must take all steps alone.
    """

    tried: "Sequence[tuple[WriteSteps, BatchStep]]"
    after: "WriteSteps"

    @property
    def has_columns(self) -> bool:
        """Whether `columns` can run."""
        [(before, step), *others] = self.tried
        return not others and isinstance(step, ColumnBatchStep) and before.has_columns and self.after.has_columns

    async def rows(self, olds: Rows, rows: Rows, writing: Writing, *, may_skip: bool = True) -> Rows | None:
        """Run the row forms for any number of rows."""
        # The routines of one step might see what those of another write.
        begin = partial(self.begin, olds, rows, writing, Leeway(may_skip, writes=len(self.tried) == 1))
        found = await on_trial(begin, writing) if len(rows) >= bulk_limits.CALLS_MIN else None
        return None if found is None else await self.after.all_rows(*found, writing)

    async def begin(self, olds: Rows, rows: Rows, writing: Writing, leeway: Leeway) -> tuple[Rows, Rows] | None:
        """Run the steps that precede `after`.  The caller does that `on_trial`."""
        for before, step in self.tried:
            if (found := await step.try_rows(olds, await before.all_rows(olds, rows, writing), writing, leeway)) is None:
                return None
            olds, rows = found
        return olds, rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing, *, may_skip: bool = True) -> Batch | None:
        """Run the column forms."""
        [(before, step)] = self.tried
        assert isinstance(step, ColumnBatchStep), "see `has_columns`"

        async def begin() -> tuple[Batch | None, Batch] | None:
            return await step.try_columns(olds, await before.columns(olds, rows, writing), writing, Leeway(may_skip))

        if (found := await on_trial(begin, writing)) is None:
            return None
        return await self.after.columns(*found, writing) if found[1].num_rows else found[1]


async def on_trial[T](work: Callable[[], Awaitable[T | None]], writing: Writing) -> T | None:
    """Do work that has no effects if it returns None.  The same holds after an error, which an earlier row's trigger may precede."""
    if writing.is_disturbed:
        return None
    attempt = writing.run.execution.attempt
    count = len(notices := attempt.notices)
    nesting = attempt.nesting = attempt.nesting or Nesting()
    counted = {name: copy(each) for name, each in nesting.batches.items()}
    with numbers_on_trial(writing.run.execution) as give_back:
        try:
            found = await work()
        except SqlError as error:
            if not is_catchable(error):
                raise
            found = None
        if found is None:
            give_back()
            del notices[count:]
            for name, each in nesting.batches.items():
                each.take_back(counted.get(name) or BatchCounts(), "a row has failed, met another or left its partition")
    return found


class WriteSteps:
    """The steps of one action, or some adjacent ones.  Its methods raise SqlErrors and PortError."""

    def __init__(self, listed: Sequence[tuple[Phase, WriteStep]], *, has_olds: bool = False) -> None:
        self._listed, self._has_olds = listed, has_olds
        self.steps = [step for _, step in listed]
        self.has_columns = all(isinstance(step, ColumnStep) and step.has_columns for step in self.steps)
        self.is_row_by_row = any(step.is_row_by_row for step in self.steps)

    @cached_property
    def batched(self) -> BatchedSteps | None:
        """The same steps for batches of rows, if only `BatchStep`s keep the rows apart."""
        tried, begin = list[tuple[WriteSteps, BatchStep]](), 0
        for at in [at for at, step in enumerate(self.steps) if step.is_row_by_row]:
            before, step = WriteSteps(self._listed[begin:at], has_olds=self._has_olds), self.steps[at]
            if not isinstance(step, BatchStep) or not all(each.is_repeatable for each in before.steps):
                return None
            tried.append((before, step))
            begin = at + 1
        if not tried:
            return None
        left = [] if (rest := tried[-1][1].rest) is None else [(self._listed[begin - 1][0], rest)]
        return BatchedSteps(tried, WriteSteps([*left, *self._listed[begin:]], has_olds=self._has_olds))

    def followed_by(self, step: WriteStep) -> "WriteSteps":
        """Return these steps, and another after the rows are stored."""
        return WriteSteps([*self._listed, (Phase.STORE, step)], has_olds=self._has_olds)

    def cut(self, phase: Phase) -> "tuple[WriteSteps, WriteSteps]":
        """Return the steps before a phase, and the others."""
        count = sum(own < phase for own, _ in self._listed)
        return WriteSteps(self._listed[:count], has_olds=self._has_olds), WriteSteps(self._listed[count:], has_olds=self._has_olds)

    @cached_property
    def rows(self) -> RowStep:
        """Runs the row forms for one slice, or for one row if `is_row_by_row`.  See `WriteStep.rows`."""
        return self._compiled(self.steps, is_heavy=False)

    @cached_property
    def _heavy_rows(self) -> RowStep:
        return self._compiled(self.steps, is_heavy=True)

    def _compiled(self, steps: Sequence[WriteStep], *, is_heavy: bool) -> RowStep:
        source = Source("write_rows", "olds, rows, writing", is_async=True)
        code = RowCode(source, has_olds=self._has_olds, is_heavy=is_heavy)
        source.line("run = writing.run")
        if not is_heavy and steps is self.steps and any(step.may_be_heavy for step in steps):
            source.line(f"if run.meter.is_heavy: return await {source.bind(self, 'steps')}._heavy_rows(olds, rows, writing)")
        source.line("parameters = run.values; pace = run.meter.pace; writes = writing.writes")
        for number, step in enumerate(steps):
            if source.is_full:
                code.for_all_rows(self._compiled(steps[number:], is_heavy=is_heavy))
                break
            step.emit(code)
        code.end_loop()
        source.line("return rows")
        function: RowStep = source.function()
        return function

    async def all_rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Do what `rows` does for any number of rows."""
        if self.is_row_by_row and self.batched is not None and (found := await self.batched.rows(olds, rows, writing)) is not None:
            return found
        made: list[Row] = []
        for part in slices(range(len(rows)), len(rows[0])) if rows else ():
            if not self.is_row_by_row:
                made += await self.rows(olds[part.start : part.stop], rows[part.start : part.stop], writing)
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


def _only_call_stable_routines(scalars: Sequence[Scalar]) -> bool:
    return {each.volatility == "v" for each in called_routines(scalars)} == {False}


class Scalars:
    """Scalars of a statement over rows with some columns, in both forms."""

    def __init__(self, scalars: Sequence[Scalar], columns: Sequence[ResultColumn], compile_: Compiler) -> None:
        self.nodes, self._columns, self._compile = scalars, columns, compile_
        self.positions = positions_of([each.name for each in columns])
        self.are_immediate = all(map(is_immediate, scalars))
        self.have_effects = not self.are_immediate and has_effects(scalars) and not _only_call_stable_routines(scalars)
        """Whether they have other effects than notices."""
        computed = [node for node in own_nodes(*scalars) if node.operands]
        self.may_be_heavy = bool(computed)
        """Whether they need a thread if the statement has large values."""
        self.are_quick = self.are_immediate and len(computed) <= QUICK_NODES_MAX
        """Whether they need none otherwise."""
        if computed and self.are_quick:
            self.are_quick = long_values_test(scalars, self.positions) is None

    @cached_property
    def of_rows(self) -> Step:
        """Returns their values for each of some rows."""
        return projecting(self.nodes, [each.name for each in self._columns], self._compile)

    @cached_property
    def calls(self) -> SharedCalls | None:
        """Their calls of routines, if these can run as a batch."""
        return calls_of(Compute(self.nodes), [each.name for each in self._columns], self._compile)

    @cached_property
    def _values(self) -> ColumnValues:
        return ColumnValues(self.nodes, self._columns, self._compile)

    async def of_batch(self, batch: Batch, writing: Writing) -> list[pa.Array]:
        """Return an array for each scalar."""
        if self._values.may_read and writing.changes is not None:
            await writing.changes.wait_for_blocks()
        return await self._values.of(batch, writing.run)


class Condition:
    """WHEN of MERGE, or WHERE of ON CONFLICT, in both forms.  truth: None if all rows satisfy it."""

    def __init__(self, truth: Scalars | None) -> None:
        self._truth, self.is_true = truth, truth is None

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
