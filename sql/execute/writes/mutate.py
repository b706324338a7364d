"""The operator of INSERT, UPDATE, DELETE and MERGE: gives each row of its source to the steps of an action.

    source ─▶ choose each row's action ─▶ its steps, with ON CONFLICT between two of them ─▶ RETURNING
    (`source_rows`)                       (`steps`, `on_conflict`, `many_upserts`)

Invariants:
- A write reads all rows of its source before it writes the first, unless it `is_streamed`.  It writes all whatever its consumer wants.
- A statement changes no row twice.  UPDATE and DELETE skip a row that comes again, also from another part of WITH; MERGE raises 21000.
- The condition of a WHEN is evaluated only for the rows that no earlier one has taken, and its values only for its own rows.
- New unique keys are checked against the rows that remain, so a write that changes such keys writes all its rows together, unless
  a trigger's statements must see them earlier.
"""

from collections.abc import Sequence
from contextlib import aclosing, closing
from typing import NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.engine_runs import row_parts, table_of
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.run import ALL, Run, with_counted
from dsdb.sql.execute.writes.bulk_changes import batches_of
from dsdb.sql.execute.writes.key_groups import KeySorter, keys_in_pieces
from dsdb.sql.execute.writes.many_upserts import ManyUpserts, MovedKeyError
from dsdb.sql.execute.writes.on_conflict import OnConflict
from dsdb.sql.execute.writes.routed_conflicts import RoutedConflict
from dsdb.sql.execute.writes.source_rows import SourceRows
from dsdb.sql.execute.writes.step_forms import ROW_BY_ROW_COST, Condition, WriteSteps
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.writing import Writing, writes_of
from dsdb.sql.plan.operators import Mutate
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import slices
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.column_changes import table_batch
from dsdb.sql.table.table_rows import Row

_NO_ACTION = -1


class _Action(NamedTuple):
    command: str
    condition: Condition
    steps: WriteSteps
    is_noted: bool
    """Whether the statement may meet its rows again."""


class _Mutating(Writing, eq=False):
    """One run of the operator."""

    returned: list[Row] = msgspec.field(default_factory=list)
    held: list[Row] = msgspec.field(default_factory=list)
    """Of a write that stores all its changes together: the rows of its source."""
    proposed: list[Row] = msgspec.field(default_factory=list)
    """Rows that ON CONFLICT has yet to decide on."""

    def give_back(self, rows: Sequence[Row]) -> None:
        """Keep rows for RETURNING.  Raises OutOfMemoryError."""
        if len(rows) == 1 and not self.returned:
            self.returned += rows
        else:
            self.returned = with_counted(self.returned, rows, "the written rows need")


def write_mutate(mutate: Mutate, pipeline: Pipeline, flow: Flow) -> None:
    """Write the call of a write, and the code that gives its rows if it has RETURNING."""
    rows = pipeline.source.assign(f"await {pipeline.bind(_Mutation(mutate, pipeline.compile).run, 'mutate')}(run)", "rows")
    pipeline.give(Batch(rows, mutate.columns), flow, is_short=not mutate.write.is_returning or mutate.source.estimate.is_single)


def _leaves_rows_alone(mutate: Mutate) -> bool:
    """Tell whether a MERGE may leave matched rows unchanged, by conditions that can be evaluated twice."""
    conditions = [mutate.scalars[action.condition] for action in mutate.write.actions if action.condition is not None]
    return mutate.write.command == MERGE and all(map(is_immediate, conditions))


class _Mutation:
    def __init__(self, mutate: Mutate, compile_: Compiler) -> None:
        self._mutate, self._write = mutate, (write := mutate.write)
        self._source = SourceRows(mutate, compile_, self._changing if _leaves_rows_alone(mutate) else None)
        self._stream = compile_(mutate.source) if mutate.is_streamed else None
        compiled = CompiledWrite(write, mutate.scalars, compile_, shares_table=mutate.shares_table, calls_volatile=mutate.calls_volatile)
        self._triggers, self._positions, self._columns = compiled.triggers, compiled.positions, compiled.columns
        given = self._source.columns
        may_meet = (write.may_repeat_rows or mutate.shares_table) and not write.table.is_view
        self._actions = [
            _Action(each.command, compiled.condition(each, given), compiled.steps(each, given), may_meet and each.command != INSERT)
            for each in write.actions
        ]
        self._conflict: OnConflict | RoutedConflict | None = None
        if write.conflict is not None:
            insert = self._actions[0].steps
            self._conflict = OnConflict(mutate, compiled, insert) if compiled.leaves is None else RoutedConflict(compiled.leaves, insert)
        parts: list[WriteSteps | OnConflict | RoutedConflict] = [action.steps for action in self._actions]
        parts += [] if self._conflict is None else [self._conflict]
        for steps in [action.steps for action in self._actions] if self._conflict is None else self._conflict.row_steps:
            steps.compile()
        self._has_columns = bool(given) and not write.returns_versions and all(part.has_columns for part in parts)
        self._is_row_by_row = any(part.is_row_by_row for part in parts)
        self._is_at_once = any(action.command == UPDATE for action in write.actions) and write.writer.moves_keys(self._positions)
        self._only_inserts = write.command == INSERT and write.conflict is None
        self._width = len(write.names)
        self._reads_first = mutate.has_siblings or not self._only_inserts

    async def run(self, run: Run) -> list[Row]:
        """Perform the write, and return the written rows if it has RETURNING."""
        write, execution, statement = self._write, run.execution, writes_of(run)
        writing = _Mutating(write.writer, self._triggers, run, statement, self._positions, self._reads_first)
        if self._triggers is not None and self._triggers.before_statement:
            await self._triggers.begin(execution)
        if self._conflict is not None and execution.next_parameters:
            await self._conflict.lock_ahead(execution)
        if self._mutate.calls_volatile:
            with writing.seen_by_functions():
                await self._take_source(writing)
        elif self._source.tuples is not None:
            await self._by_rows(await self._source.tuples(run, ALL), writing)
        else:
            await self._take_source(writing)
        if writing.proposed or writing.new_keys:
            await self._store(writing)
        await writing.finish()
        if write.is_statement:
            statement.row_count = writing.count
        return writing.returned

    async def _take_source(self, writing: _Mutating) -> None:
        """Give all rows of the source to one form of the steps."""

        async def take(rows: Sequence[Row]) -> int:
            before, stored_together = writing.source_rows, bulk_limits.ROWS_ONE_BY_ONE_MAX or 1
            await self._by_rows(rows, writing)
            if writing.source_rows // stored_together > before // stored_together:
                await self._store(writing)
            return ALL

        if self._stream is not None:
            await self._stream(writing.run, take, ALL)
            return
        found, columns = await self._source.read(writing.run), self._source.columns
        # New rows that are tuples already can go with the commit, where blocks would need requests of their own.
        is_many = len(found) > bulk_limits.ROWS_ONE_BY_ONE_MAX and (isinstance(found, pa.Table) or not self._only_inserts)
        if is_many and self._has_columns and not writing.is_disturbed:
            if not isinstance(found, pa.Table):
                found = await table_of(Result("", columns=columns, rows=list(found)), writing.run.execution)
            conflict = self._conflict
            await (self._upsert_columns(found, conflict, writing) if isinstance(conflict, OnConflict) else self._by_columns(found, writing))
        elif not isinstance(found, pa.Table):
            await self._by_rows(found, writing)
        else:
            parts, found = row_parts(found, columns), ()
            async with aclosing(parts):
                async for part in parts:
                    await self._by_rows(part, writing)
                    if not self._is_at_once:
                        await self._store(writing)

    # ---- Rows ----

    async def _by_rows(self, rows: Sequence[Row], writing: _Mutating) -> None:
        if self._is_at_once and len(rows) > 1:
            writing.held = with_counted(writing.held, rows, "the rows to change need")
        part: Sequence[Row]
        for part in zip(rows) if self._is_row_by_row or len(rows) < 2 else slices(rows, self._width):
            if self._conflict is not None:
                writing.proposed += await self._conflict.propose.rows((), part, writing)
            left = part
            for action in self._actions if self._conflict is None else ():
                taken, left = (left, ()) if action.condition.is_true else await action.condition.split(left, writing.run)
                if taken and action.command != NOTHING:
                    await self._act(action, taken, writing)
            writing.source_rows += len(part)
            if self._is_row_by_row:
                if writing.proposed:
                    await self._store(writing)
                if writing.run.meter.spend(ROW_BY_ROW_COST):
                    await writing.run.pause()

    async def _changing(self, rows: Sequence[Row], run: Run) -> Sequence[Row]:
        """Return the rows that get an UPDATE or a DELETE."""
        found: list[Row] = []
        for action in self._actions:
            taken, rows = await action.condition.split(rows, run)
            found += taken if action.command in (UPDATE, DELETE) else ()
        return found

    async def _act(self, action: _Action, rows: Sequence[Row], writing: _Mutating) -> None:
        write, width = self._write, self._width
        if action.is_noted and not (rows := self._untouched(rows, writes_of(writing.run).touched)):
            return
        is_joined = len(rows[0]) > width and write.command != INSERT
        olds = () if action.command == INSERT else [row[:width] for row in rows] if is_joined else rows
        made = await action.steps.rows(olds, rows, writing)
        if action.is_noted and not made:
            writes_of(writing.run).touched.discard(write.key_of(rows[0]))
        if write.is_returning:
            found = [new[:width] + row[width:] for new, row in zip(made, rows)] if is_joined else made
            if write.returns_versions:
                found = [new + write.versions(action.command, row, new) for new, row in zip(found, rows)]
            writing.give_back(found)

    def _untouched(self, rows: Sequence[Row], touched: set[bytes]) -> list[Row]:
        """Return the rows that the statement has not changed yet, and note them.  Raises CardinalityViolationError."""
        key_of, found = self._write.key_of, []
        for row in rows:
            key = key_of(row)
            if key not in touched:
                touched.add(key)
                found.append(row)
            elif self._write.command == MERGE:
                raise _merged_twice()
        return found

    async def _store(self, writing: _Mutating) -> None:
        """Write the gathered changes."""
        if self._conflict is not None and writing.proposed:
            proposed, writing.proposed = writing.proposed, []
            written = await self._conflict.write(proposed, writing)
            if self._write.is_returning:
                writing.give_back(written)
        else:
            await writing.store()
        if writing.new_keys:
            writes_of(writing.run).touched.update(writing.new_keys)
            writing.new_keys.clear()

    # ---- Columns ----

    async def _by_columns(self, found: pa.Table, writing: _Mutating) -> None:
        write, execution = self._write, writing.run.execution
        choices = await (self._merge_choices if write.command == MERGE else self._first_of_each_row)(found, writing)
        if self._only_inserts and write.is_statement and execution.txn is writing.statement.txn:
            # Like COPY, a long load delays no schema change.
            await execution.check_and_release_catalog()
        async with writing.by_columns(deletes=write.deletes):
            for batch in batches_of(found):
                begin = writing.source_rows
                for number, action in enumerate(self._actions):
                    rows = batch if choices is None else batch.filter(choices[begin : begin + batch.num_rows] == number)
                    if rows.num_rows and action.command != NOTHING:
                        await self._act_on_columns(action, rows, writing)
                writing.source_rows += batch.num_rows

    async def _act_on_columns(self, action: _Action, rows: pa.RecordBatch, writing: _Mutating) -> None:
        write, width = self._write, self._width
        olds = None if action.command == INSERT else table_batch(write.target.rows, rows.columns[:width])
        made = await action.steps.columns(olds, rows, writing)
        if write.is_returning:
            columns = self._columns if write.command == INSERT else self._source.columns
            arrays = [*made.columns[:width], *rows.columns[width : len(columns)]]
            async with aclosing(row_parts(pa.table(arrays, names=[each.name for each in columns]), columns)) as parts:
                async for part in parts:
                    writing.give_back(part)

    async def _first_of_each_row(self, found: pa.Table, writing: Writing) -> npt.NDArray[np.int32] | None:
        """Return action 0 for the rows of a join that have a row of the table for the first time; None if all do."""
        if not self._write.may_repeat_rows:
            return None
        key = found.select(self._write.target.rows.key_positions)
        names = [f"key_{number}" for number in range(key.num_columns)]
        numbered = key.rename_columns(names).append_column("place", pa.array(np.arange(found.num_rows)))
        sql = f"SELECT min(place) FROM given GROUP BY {', '.join(names)}"
        firsts = await writing.run.execution.services.engine.run(sql, {"given": numbered}, is_bounded=True)
        if firsts.num_rows == found.num_rows:
            return None
        choices = np.full(found.num_rows, _NO_ACTION, np.int32)
        choices[firsts.column(0).to_numpy()] = 0
        return choices

    async def _merge_choices(self, found: pa.Table, writing: Writing) -> npt.NDArray[np.int32] | None:
        """Return the number of each row's action.  Raises CardinalityViolationError."""
        table, choices, begin = self._write.target.rows, np.full(found.num_rows, _NO_ACTION, np.int32), 0
        changing = [number for number, action in enumerate(self._actions) if action.command in (UPDATE, DELETE)]
        with closing(KeySorter(writing.run.execution.services.engine.spill_directory)) as sorter:
            for batch in batches_of(found):
                chosen, places, left = choices[begin : begin + batch.num_rows], np.arange(batch.num_rows), batch
                for number, action in enumerate(self._actions):
                    holds = await action.condition.holds(left, writing)
                    chosen[places[holds]] = number
                    places, left = places[~holds], left.filter(~holds)
                await sorter.add(await keys_in_pieces(table, batch.select(table.key_positions).filter(np.isin(chosen, changing))), ())
                begin += batch.num_rows
            async with aclosing(sorter.groups(bulk_limits.GATHER_ROWS)) as parts:
                async for groups in parts:
                    if (groups.sizes > 1).any():
                        raise _merged_twice()
        return choices

    async def _upsert_columns(self, found: pa.Table, conflict: OnConflict, writing: _Mutating) -> None:
        try:
            await ManyUpserts(conflict, writing).write(found, writing.give_back)
        except MovedKeyError as moved:
            async with aclosing(moved.parts) as parts:
                async for writing.proposed in parts:
                    await self._store(writing)


def _merged_twice() -> CardinalityViolationError:
    hint = "Ensure that not more than one source row matches any one target row."
    return CardinalityViolationError("MERGE command cannot affect row a second time", hint=hint)
