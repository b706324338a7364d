"""The operator of INSERT, UPDATE, DELETE and MERGE: gives each row of its source to the steps of an action.

    source ─▶ choose each row's action ─▶ its steps, with ON CONFLICT between two of them ─▶ RETURNING
    (`source_rows`)                       (`steps`, `on_conflict`, `many_upserts`)

All that follows from the statement is decided when it is compiled.  The code for an UPDATE of one row is:

    writing = begin(run)
    rows = …                                       the code of the source
    if rows: await write_rows(rows, rows, writing)
    await writing.finish()

Invariants:
- A write reads all rows of its source before it writes the first, unless it `is_streamed`.  It writes all whatever its consumer wants.
- A statement changes no row twice.  UPDATE and DELETE skip a row that comes again, also from another part of WITH; MERGE raises 21000.
- The condition of a WHEN is evaluated only for the rows that no earlier one has taken, and its values only for its own rows.
- New unique keys are checked against the rows that remain, so a write that changes such keys writes all its rows together, unless
  the statements of a trigger or a volatile function must see them earlier.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing, closing, nullcontext
from functools import cached_property, partial
from operator import itemgetter
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.duckdb_runs import row_parts, table_of
from dsdb.sql.execute.operators.expressions import has_effects
from dsdb.sql.execute.operators.long_values import may_widen
from dsdb.sql.execute.operators.pipeline import Batch, Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.run import ALL, Run, with_counted
from dsdb.sql.execute.operators.steps import projecting
from dsdb.sql.execute.writes.bulk_changes import batches_of, is_large
from dsdb.sql.execute.writes.key_groups import KeySorter, keys_in_pieces
from dsdb.sql.execute.writes.source_rows import SourceRows, is_in_memory
from dsdb.sql.execute.writes.step_forms import ROW_BY_ROW_COST, BatchedSteps, Condition, WriteSteps
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.touched_keys import TouchedKeys
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.scalars import ColumnRef, Scalar
from dsdb.sql.plan.operators import Mutate, Values
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import SLICE_VALUES, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.column_changes import table_batch
from dsdb.sql.table.table_rows import Row
from dsdb.storage.batch_sizes import PROBE_ROWS, BatchRows
from dsdb.storage.datum import Kind
from dsdb.storage.python_source import Source

with deferrable_imports():
    from dsdb.sql.bind.writes.trigger_fields import is_followed_by_writes
    from dsdb.sql.execute.writes import many_upserts
    from dsdb.sql.execute.writes.on_conflict import OnConflict, RoutedConflict

ROW_COUNT = object()
"""In `Run.shared`: the number of rows that the statement itself has changed, without those of its WITH."""
_TOUCHED = object()
"""There too: `Writing.touched`, if the statement has several writes."""
BATCH_ROWS = 2_048
"""Tuples whose BEFORE triggers are tried as one batch."""
RESTARTED_ROWS_MAX = 100
"""To write so many rows twice costs little."""
_NO_ACTION = -1

_WriteSlice: TypeAlias = Callable[[Sequence[Row], Run, Writing], Awaitable[None]]


class _Action(NamedTuple):
    command: str
    condition: Condition
    steps: WriteSteps


def write_mutate(mutate: Mutate, pipeline: Pipeline, flow: Flow) -> None:
    """Write the code of a write, and the code that gives its rows if it has RETURNING."""
    writing = _Mutation(mutate, pipeline.compile).emit(pipeline)
    rows = Batch(f"{writing}.returned", mutate.columns)
    pipeline.give(rows, flow, is_short=not mutate.write.is_returning or mutate.source.estimate.is_single)


def _has_one_row(mutate: Mutate) -> bool:
    """Tell whether the source gives at most one row, and needs no search."""
    source = mutate.source
    return is_in_memory(mutate) and (source.estimate.is_single or (isinstance(source, Values) and len(source.rows) == 1))


def _leaves_rows_alone(mutate: Mutate) -> bool:
    """Tell whether a MERGE may leave matched rows unchanged, by conditions that can be evaluated twice."""
    conditions = [mutate.scalars[action.condition] for action in mutate.write.actions if action.condition is not None]
    return mutate.write.command == MERGE and all(map(is_immediate, conditions))


def calls_only_in_values(mutate: Mutate) -> bool:
    """Tell whether a plain write calls volatile functions in its values, and has no other effects between its rows."""
    write = mutate.write
    if not mutate.calls_volatile or mutate.is_streamed or write.is_ordered or write.command not in (INSERT, UPDATE):
        return False
    if write.conflict is not None or write.partitions is not None or write.table_rules or write.table.is_view or mutate.has_siblings:
        return False
    values = write.actions[0].values
    others = [scalar for number, scalar in enumerate(mutate.scalars) if number not in values]
    return has_effects([mutate.scalars[number] for number in values]) and not has_effects(others)


class _Mutation:
    def __init__(self, mutate: Mutate, compile_: Compiler) -> None:
        self._mutate, self._write = mutate, (write := mutate.write)
        compiled = CompiledWrite(
            write,
            mutate.scalars,
            compile_,
            shares_table=mutate.shares_table,
            calls_volatile=mutate.calls_volatile,
            calls_only_in_values=calls_only_in_values(mutate),
            keeps_order=write.conflict is None,
        )
        self._compiled, self._given = compiled, (given := tuple(map(ResultColumn, mutate.source.columns, mutate.source_types)))
        self._actions = [_Action(each.command, compiled.condition(each, given), compiled.steps(each, given)) for each in write.actions]
        parts: list[WriteSteps | OnConflict | RoutedConflict] = [action.steps for action in self._actions]
        self._conflict: OnConflict | RoutedConflict | None = None
        if write.conflict is not None:
            insert = self._actions[0].steps
            self._conflict = OnConflict(mutate, compiled, insert) if compiled.leaves is None else RoutedConflict(compiled.leaves, insert)
            parts.append(self._conflict)
        self._is_row_by_row = write.is_ordered or any(part.is_row_by_row for part in parts)
        outputs = [mutate.scalars[number] for number in write.row_outputs]
        self._row_outputs = projecting(outputs, mutate.columns[: -len(outputs)], compile_) if outputs else None
        self._is_at_once = any(action.command == UPDATE for action in write.actions) and write.writer.moves_keys(compiled.positions)
        self._only_inserts = write.command == INSERT and write.conflict is None
        self._width = len(write.names)
        self._batched = self._batched_steps() if self._is_row_by_row else None
        """Its steps for batches of rows, if it has BEFORE triggers or calls volatile functions."""
        self._tries_upserts = self._is_row_by_row and self._can_batch_upserts()
        self._may_skip = not (write.may_repeat_rows or write.is_returning)
        """Whether the triggers of a batch may skip rows."""
        self._has_columns = self._has_column_form(parts)

    def _batched_steps(self) -> BatchedSteps | None:
        """Return the steps that try many rows at once, unless the write must take each row through all steps in turn."""
        write = self._write
        if write.command == MERGE or write.conflict is not None or write.is_ordered or self._mutate.shares_table:
            return None
        return self._actions[0].steps.batched

    def _can_batch_upserts(self) -> bool:
        """Tell whether ON CONFLICT may try many rows at once, because nothing else in the statement can see their order."""
        mutate, write = self._mutate, self._write
        if not isinstance(self._conflict, OnConflict) or not self._conflict.has_batches:
            return False
        is_in_order = write.is_ordered or write.table_rules or mutate.shares_table or mutate.is_streamed
        return not is_in_order and not has_effects(mutate.scalars)

    def _has_column_form(self, parts: "Sequence[WriteSteps | OnConflict | RoutedConflict]") -> bool:
        """Tell whether the write can take its source as Arrow columns.  parts: the steps of its actions, and its ON CONFLICT."""
        if not self._given or self._write.returns_versions:
            return False
        if self._batched is not None and self._batched.has_columns and not self._is_at_once:
            return not is_in_memory(self._mutate)
        return all(part.has_columns for part in parts)

    @cached_property
    def _unbounded(self) -> list[Scalar]:
        """The computed values that may have any length."""
        kinds = (Kind.TEXT, Kind.BYTES, Kind.ARRAY, Kind.ROW)
        return [node for node in self._mutate.scalars if node.type.kind in kinds and not isinstance(node, ColumnRef)]

    def emit(self, pipeline: Pipeline) -> str:
        """Write the code that performs the write.  Return the variable with its `Writing`."""
        mutate, source, triggers, conflict = self._mutate, pipeline.source, self._compiled.triggers, self._conflict
        begin = self._compiled.beginning(reads_first=mutate.has_siblings or not self._only_inserts)
        writing = source.assign(f"{source.bind(begin, 'begin')}(run)", "writing")
        if mutate.has_siblings:
            source.line(f"{writing}.touched = run.shared.setdefault({source.bind(_TOUCHED, 'touched')}, {writing}.touched)")
        if triggers is not None and triggers.before_statement:
            source.line(f"await {source.bind(triggers.begin, 'fire')}(run.execution)")
        if isinstance(conflict, OnConflict):
            source.line(f"if run.execution.next_parameters: await {source.bind(conflict.lock_ahead, 'lock_ahead')}(run.execution)")
        if _has_one_row(mutate) and not mutate.calls_volatile:
            # One row needs no slices, and nothing reads after it is written.
            pipeline.write(mutate.source, Flow(lambda batch: self._emit_actions(source, pipeline.rows(batch), writing), source.bind(ALL)))
        else:
            rows = SourceRows(mutate, pipeline.compile, self._changing if _leaves_rows_alone(mutate) else None)
            # Functions in the steps may rely on the lock of their row, which a streamed write takes when it stores the row.
            is_lazy = mutate.is_streamed and self._write.command != INSERT and not has_effects(mutate.scalars)
            with source.block(f"with {writing}.seen_by_functions(is_lazy={is_lazy})") if mutate.calls_volatile else nullcontext():
                source.line(f"await {source.bind(partial(self._take_source, rows, self._slice_writer()), 'write_all')}({writing})")
        if mutate.shares_table or conflict is not None:
            source.line(f"await {source.bind(self._store, 'store')}({writing})")
        source.line(f"await {writing}.finish()")
        if self._write.is_statement:
            source.line(f"run.shared[{source.bind(ROW_COUNT, 'row_count')}] = {writing}.count")
        return writing

    def _emit_actions(self, source: Source, rows: str, writing: str) -> None:
        """Write the code that gives a slice of the source to the steps."""
        write, left = self._write, source.assign(rows, "left")
        if self._conflict is not None:
            source.line(f"{writing}.proposed += await {source.bind(self._conflict.propose.rows, 'propose')}((), {left}, {writing})")
            return
        may_meet = (write.may_repeat_rows or self._mutate.shares_table) and not write.table.is_view
        is_joined = len(self._given) > self._width and write.command != INSERT
        for command, condition, steps in self._actions:
            taken, is_noted = left, may_meet and command != INSERT
            if not condition.is_true:
                source.line(f"{(taken := source.local('taken'))}, {left} = await {source.bind(condition.split, 'split')}({left}, run)")
            if command != NOTHING:
                if is_noted:
                    taken = source.assign(f"{source.bind(self._untouched, 'untouched')}({taken}, {writing}.touched)", "taken")
                olds = f"[*map({source.bind(itemgetter(slice(self._width)), 'cut')}, {taken})]" if is_joined else taken
                call = f"{source.bind(steps.rows, 'write_rows')}({'()' if command == INSERT else olds}, {taken}, {writing})"
                with source.block(f"if {taken}"):
                    made = source.assign(f"await {call}", "made")
                    if is_noted:
                        source.line(f"if not {made}: {writing}.touched.discard({source.bind(write.key_of, 'key')}({taken}[0]))")
                    if write.is_returning and (is_joined or write.returns_versions):
                        made = f"{source.bind(partial(self._returned, command), 'returned')}({made}, {taken})"
                    if write.is_returning:
                        source.line(f"{writing}.give_back({made})")
            if condition.is_true:
                break

    def _returned(self, command: str, made: Sequence[Row], rows: Sequence[Row]) -> list[Row]:
        """Add the other columns of the source to written rows, and their versions."""
        write, width = self._write, self._width
        found = made if write.command == INSERT else [new[:width] + row[width:] for new, row in zip(made, rows)]
        return [new + write.versions(command, row, new) for new, row in zip(found, rows)]

    # ---- Sources with many rows ----

    def _slice_writer(self) -> _WriteSlice:
        source = Source("write_slice", "rows, run, writing", is_async=True)
        self._emit_actions(source, "rows", "writing")
        function: _WriteSlice = source.function()
        return function

    async def _take_source(self, source: SourceRows, write: _WriteSlice, writing: Writing) -> None:
        """Give all rows of the source to one form of the steps."""
        if self._mutate.is_streamed:
            await self._take_stream(source, write, writing)
            return
        found, columns = await source.read(writing.run), self._given
        self._restart_early(len(found), writing.run.execution)
        # New rows that are tuples already can go with the commit, where blocks would need requests of their own.
        is_many = len(found) > bulk_limits.ROWS_ONE_BY_ONE_MAX and (isinstance(found, pa.Table) or not self._only_inserts)
        is_many = is_many or (isinstance(found, pa.Table) and is_large(found))
        if is_many and self._has_columns and not writing.is_disturbed:
            if not isinstance(found, pa.Table):
                found = await table_of(Result("", columns=columns, rows=list(found)), writing.run.execution)
            conflict = self._conflict
            if isinstance(conflict, OnConflict):
                await self._upsert_columns(found, conflict, writing)
                return
            if not len(found := await self._by_columns(found, writing)):
                return
        if not isinstance(found, pa.Table):
            await self._by_rows(write, found, writing)
        else:
            parts, found = row_parts(found, columns), ()
            async with aclosing(parts):
                async for part in parts:
                    await writing.touched.limit()
                    await self._by_rows(write, part, writing)
                    if not self._is_at_once:
                        await self._store(writing)

    async def _take_stream(self, source: SourceRows, write: _WriteSlice, writing: Writing) -> None:
        """Give each row to the steps before the source makes the next one."""

        async def take(rows: Sequence[Row]) -> int:
            before, stored_together = writing.source_rows, bulk_limits.ROWS_ONE_BY_ONE_MAX or 1
            await self._by_rows(write, rows, writing)
            if writing.source_rows // stored_together > before // stored_together:
                if not self._is_at_once:
                    await self._store(writing)
                await writing.touched.limit()
            return ALL

        await source.stream(take, writing)

    def _restart_early(self, count: int, execution: Execution) -> None:
        """Raise TxnBlockNeededError before many rows are written, if the first write of a trigger would raise it afterwards."""
        session, triggers = execution.session, self._write.triggers
        may_restart = session.transaction is None and not session.inputs.is_spent
        if may_restart and count > RESTARTED_ROWS_MAX and triggers is not None and is_followed_by_writes(triggers):
            raise TxnBlockNeededError

    async def _by_rows(self, write: _WriteSlice, rows: Sequence[Row], writing: Writing) -> None:
        if self._is_at_once and (len(rows) > 1 or self._mutate.is_streamed):
            writing.held = with_counted(writing.held, rows, "the rows to change need")
        if (self._batched is None and not self._tries_upserts) or len(rows) < bulk_limits.CALLS_MIN:
            await self._in_slices(write, rows, writing)
            return
        for begin in range(0, len(rows), BATCH_ROWS):
            part = rows[begin : begin + BATCH_ROWS]
            if not await (self._try_upserts(part, writing) if self._batched is None else self._try_batch(self._batched, part, writing)):
                await self._in_slices(write, part, writing)

    async def _try_upserts(self, rows: Sequence[Row], writing: Writing) -> bool:
        """Do what `_try_batch` does, with ON CONFLICT."""
        assert isinstance(self._conflict, OnConflict), "see `_tries_upserts`"
        if (written := await self._conflict.try_batch(rows, writing)) is None:
            return False
        writing.source_rows += len(rows)
        if self._write.is_returning:
            writing.give_back(written)
        return True

    async def _try_batch(self, steps: BatchedSteps, rows: Sequence[Row], writing: Writing) -> bool:
        """Write rows whose BEFORE triggers run as one batch.  Return False, without any effect, if each row must go alone."""
        write, taken, firsts = self._write, rows, dict[bytes, Row]()
        if write.may_repeat_rows and not write.table.is_view:
            for row in rows:
                if (key := write.key_of(row)) not in writing.touched and key not in writing.touched.spilled:
                    firsts.setdefault(key, row)
            taken = list(firsts.values())
        olds = () if write.command == INSERT else [row[: self._width] for row in taken]
        if (made := await steps.rows(olds, taken, writing, may_skip=self._may_skip)) is None:
            return False
        writing.touched.update(firsts)
        writing.source_rows += len(rows)
        if write.is_returning:
            writing.give_back(self._returned(write.command, made, taken))
        return True

    async def _in_slices(self, write: _WriteSlice, rows: Sequence[Row], writing: Writing) -> None:
        part: Sequence[Row]
        is_widened = len(rows) > PROBE_ROWS and self._unbounded and may_widen(self._unbounded, writing.run.values)
        width = max(self._width, SLICE_VALUES // PROBE_ROWS) if is_widened else self._width
        for part in zip(rows) if self._is_row_by_row or len(rows) < 2 else slices(rows, width):
            returned_count = len(writing.returned)
            await write(part, writing.run, writing)
            writing.source_rows += len(part)
            if self._is_row_by_row:
                if writing.proposed:
                    await self._store(writing)
                if self._row_outputs is not None and len(writing.returned) > returned_count:
                    writing.returned[-1] += (await self._row_outputs(writing.returned[-1:], writing.run))[0]
                if writing.run.meter.spend(ROW_BY_ROW_COST):
                    await writing.run.pause()

    async def _changing(self, rows: Sequence[Row], run: Run) -> Sequence[Row]:
        """Return the rows that get an UPDATE or a DELETE."""
        found: list[Row] = []
        for action in self._actions:
            taken, rows = await action.condition.split(rows, run)
            found += taken if action.command in (UPDATE, DELETE) else ()
        return found

    def _untouched(self, rows: Sequence[Row], touched: TouchedKeys) -> list[Row]:
        """Return the rows that the statement has not changed yet, and note them.  Raises CardinalityViolationError."""
        key_of, found = self._write.key_of, []
        for row in rows:
            key = key_of(row)
            if key not in touched and key not in touched.spilled:
                touched.add(key)
                found.append(row)
            elif self._write.command == MERGE:
                raise _merged_twice()
        return found

    async def _store(self, writing: Writing) -> None:
        """Write the gathered changes."""
        if self._conflict is not None and writing.proposed:
            proposed, writing.proposed = writing.proposed, []
            written = await self._conflict.write(proposed, writing)
            if self._write.is_returning:
                writing.give_back(written)
        else:
            await writing.store()
        if writing.new_keys:
            writing.touched.update(writing.new_keys)
            writing.new_keys.clear()

    # ---- Columns ----

    async def _by_columns(self, found: pa.Table, writing: Writing) -> pa.Table:
        """Return the rows that are left, because their triggers cannot run as a batch."""
        write, execution = self._write, writing.run.execution
        choices = await (self._merge_choices if write.command == MERGE else self._first_of_each_row)(found, writing)
        if self._only_inserts and write.is_statement and execution.txn is execution.txn.unmarked:
            # Like COPY, a long load delays no schema change.
            await execution.check_and_release_catalog()
        # The new rows may be far wider than those of the source.
        is_widened = may_widen(self._unbounded, writing.run.values)
        sizes = BatchRows(PROBE_ROWS, ALL) if is_widened else BatchRows(ALL, ALL, 2 * bulk_limits.GATHER_BYTES)
        async with writing.by_columns(deletes=write.deletes):
            async for whole in batches_of(found):
                for part in sizes.of(len(whole)):
                    if not await self._act_on_batch(whole[part], choices, sizes, writing):
                        begin = writing.source_rows
                        return found[begin:] if choices is None or not begin else found[begin:].filter(choices[begin:] == 0)
        return found[:0]

    async def _act_on_batch(self, batch: pa.RecordBatch, choices: npt.NDArray[np.int32] | None, sizes: BatchRows, writing: Writing) -> bool:
        """Run the actions on the next rows of the source.  Return False if their triggers cannot run as a batch."""
        begin = writing.source_rows
        for number, action in enumerate(self._actions):
            rows = batch if choices is None else batch.filter(choices[begin : begin + batch.num_rows] == number)
            if rows.num_rows and action.command != NOTHING:
                if (made := await self._act_on_columns(action, rows, writing)) is None:
                    return False
                sizes.note(len(rows), made.nbytes)
        writing.source_rows += batch.num_rows
        return True

    async def _act_on_columns(self, action: _Action, rows: pa.RecordBatch, writing: Writing) -> pa.RecordBatch | None:
        write, width = self._write, self._width
        olds = None if action.command == INSERT else table_batch(write.target.rows, rows.columns[:width])
        if self._batched is None:
            made: pa.RecordBatch | None = await action.steps.columns(olds, rows, writing)
        else:
            made = await self._batched.columns(olds, rows, writing, may_skip=self._may_skip)
        if made is not None and write.is_returning:
            columns = self._compiled.columns if write.command == INSERT else self._given
            arrays = [*made.columns[:width], *rows.columns[width : len(columns)]]
            async with aclosing(row_parts(pa.table(arrays, names=[each.name for each in columns]), columns)) as parts:
                async for part in parts:
                    writing.give_back(part)
        return made

    async def _first_of_each_row(self, found: pa.Table, writing: Writing) -> npt.NDArray[np.int32] | None:
        """Return action 0 for the rows of a join that have a row of the table for the first time; None if all do."""
        if not self._write.may_repeat_rows:
            return None
        key = found.select(self._write.target.rows.key_positions)
        names = [f"key_{number}" for number in range(key.num_columns)]
        numbered = key.rename_columns(names).append_column("place", pa.array(np.arange(found.num_rows)))
        sql = f"SELECT min(place) FROM given GROUP BY {', '.join(names)}"
        firsts = await writing.run.execution.services.duckdb.run(sql, {"given": numbered}, is_bounded=True)
        if firsts.num_rows == found.num_rows:
            return None
        choices = np.full(found.num_rows, _NO_ACTION, np.int32)
        choices[firsts.column(0).to_numpy()] = 0
        return choices

    async def _merge_choices(self, found: pa.Table, writing: Writing) -> npt.NDArray[np.int32] | None:
        """Return the number of each row's action.  Raises CardinalityViolationError."""
        table, choices, begin = self._write.target.rows, np.full(found.num_rows, _NO_ACTION, np.int32), 0
        changing = [number for number, action in enumerate(self._actions) if action.command in (UPDATE, DELETE)]
        with closing(KeySorter(writing.run.execution.services.duckdb.spill_directory)) as sorter:
            async for batch in batches_of(found):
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

    async def _upsert_columns(self, found: pa.Table, conflict: OnConflict, writing: Writing) -> None:
        try:
            await many_upserts.ManyUpserts(conflict, writing).write(found)
        except many_upserts.MovedKeyError as moved:
            async with aclosing(moved.parts) as parts:
                async for writing.proposed in parts:
                    await writing.touched.limit()
                    await self._store(writing)


def _merged_twice() -> CardinalityViolationError:
    hint = "Ensure that not more than one source row matches any one target row."
    return CardinalityViolationError("MERGE command cannot affect row a second time", hint=hint)
