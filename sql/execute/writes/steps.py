"""The one list of steps that every written row takes, built once for a table and a statement.

    operators (`mutate`), keys (`keyed_writes`),    ┌─ row forms, over tuples ─────────────▶ `TableWriter`
    COPY and new tables (`plans.loads`),          ──┤
    actions of foreign keys (`foreign_keys`)        └─ column forms, over Arrow batches ───▶ `bulk_changes`

A source only finds rows, and knows no step.  It may give many rows to the column forms if every step has one.

Invariants:
- Both forms leave the same rows and index entries.  If several rows are wrong, they may report different ones.

Not here: the interface of a step (`step_forms`), and the work that steps queue for the end of the statement (`statement_end`).
"""

from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import cached_property, reduce
from operator import add

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING, Action, SequenceDefault, Write
from dsdb.sql.bind.writes.partition_keys import PartitionKeys
from dsdb.sql.bind.writes.target_table import CompiledExpression, RowConstraints, WriteTarget
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.column_casts import ColumnConverter, assignment
from dsdb.sql.execute.writes.column_values import ColumnValues
from dsdb.sql.execute.writes.leaves import Leaves
from dsdb.sql.execute.writes.routing import Route, descended, within_bounds
from dsdb.sql.execute.writes.step_forms import Batch, ColumnStep, Condition, Phase, Rows, Scalars, WriteStep, WriteSteps
from dsdb.sql.execute.writes.triggers import TableTriggers, compile_triggers
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.evaluate import row_maker
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.sequences import draw_values, take_values
from dsdb.sql.table.column_changes import datum_rows, differing, table_batch
from dsdb.sql.table.exclusion.entries import ExclusionEntries
from dsdb.sql.table.exclusion.rule import NewRows
from dsdb.sql.table.references import TableReferences
from dsdb.sql.table.table_rows import TableRows, picker
from dsdb.sql.table.writer import IndexEntries, TableWriter
from dsdb.sql.types.sql_type import BIGINT


class CompiledWrite:
    """The context that the actions of a write share.

    scalars: those that it refers to by number; compile_: None if none of them must wait; shares_table, calls_volatile: as of `Mutate`.
    """

    def __init__(
        self, write: Write, scalars: Sequence[Scalar], compile_: Compile | None, *, shares_table: bool = False, calls_volatile: bool = False
    ) -> None:
        self.write, self._scalars, self._compile = write, scalars, compile_
        self._shares_table, self._calls_volatile = shares_table, calls_volatile
        self.leaves = None if write.partitions is None else Leaves(write, write.partitions, self._of_leaf)
        self.triggers = compile_triggers(write.triggers)
        self.columns = [ResultColumn(name, column.type) for name, column in zip(write.names, write.table.columns)]
        """Of the table."""
        actions = (*write.actions, None if write.conflict is None else write.conflict.update)
        assigned = [position for action in actions if action is not None and action.command == UPDATE for position in action.assigned]
        self.positions = write.rules.with_generated(assigned) if assigned else frozenset()
        """Of the columns that its updates may change."""

    def steps(self, action: Action, given: Sequence[ResultColumn]) -> WriteSteps:
        """Compile an action over rows with some columns, which begin with the old row unless the action inserts."""
        return WriteSteps(() if action.command == NOTHING else list(self._listed(action, given)))

    def later_steps(self, action: Action, *, is_move: bool = False) -> WriteSteps:
        """Compile an action over whole rows that have been led to this leaf.  is_move: it deletes them here, for another leaf."""
        numbered = [(Phase.PROPOSE, _Number(each, self.write.table)) for each in action.numbered if action.command == INSERT]
        return WriteSteps([*numbered, *self._later(action, is_move=is_move)])

    def _of_leaf(self, write: Write) -> "CompiledWrite":
        return CompiledWrite(write, self._scalars, self._compile, shares_table=self._shares_table, calls_volatile=self._calls_volatile)

    def _listed(self, action: Action, given: Sequence[ResultColumn]) -> Iterator[tuple[Phase, WriteStep]]:
        write, triggers, command = self.write, self.triggers, action.command
        # No expression of the user may see a row that the policies hide.
        for check in action.old_checks:
            yield Phase.PROPOSE, _Require(self.scalars([check.scalar], given), check.error)
        if command != DELETE:
            yield Phase.PROPOSE, _Assign(self.scalars(action.values, given), action, write.target.rows)
        # A row whose values fail uses up no number.
        for numbered in action.numbered:
            yield Phase.PROPOSE, _Number(numbered, write.table)
        if self.leaves is None:
            yield from self._later(action)
            return
        # Each row takes the other steps in its leaf.  Only the transition tables belong to the partitioned table.
        yield Phase.CHECK, Route(self.leaves, action, is_row_by_row=self._calls_volatile, shares_table=self._shares_table)
        if triggers is not None and triggers.queues_rows:
            yield Phase.STORE, _AfterTriggers(triggers, command, is_row_by_row=False)

    def _later(self, action: Action, *, is_move: bool = False) -> Iterator[tuple[Phase, WriteStep]]:
        write, triggers, command = self.write, self.triggers, action.command
        # Triggers see the defaults and numbers.  They may change any value, so all checks follow them.
        if triggers is not None and command in triggers.before_row:
            yield Phase.COMPLETE, _BeforeTriggers(triggers, command)
        # Generated columns depend on the final values, and checks may read them.
        if command != DELETE and write.rules.generators:
            yield Phase.COMPLETE, _Generate(write.rules, write.target)
        # Policies precede constraints, whose errors show values.
        for check in action.new_checks:
            yield Phase.CHECK, _Require(self.scalars([check.scalar], self.columns), check.error)
        if command != DELETE:
            yield Phase.CHECK, _Constraints(write.rules, write.target)
        if command != DELETE and write.bounds is not None:
            yield Phase.CHECK, _WithinBounds(write, write.bounds)
        # WITH CHECK OPTION follows the table's constraints, and does not concern a row that ON CONFLICT skips.
        for check in action.view_checks:
            yield Phase.CHECK_VIEW, _Require(self.scalars([check.scalar], self.columns), check.error)
        if write.table.is_view:
            yield Phase.STORE, _Count()
            return
        yield Phase.STORE, _Store(write.writer, command, self.positions)
        if self._shares_table or self._calls_volatile:
            yield Phase.STORE, _Show(command, to_writes=self._shares_table, to_functions=self._calls_volatile)
        # Constraints between rows hold at the end of the statement, so their steps only queue keys.
        if write.writer.references is not None and (command != INSERT or write.table.foreign_keys):
            yield Phase.STORE, _Moved(write.writer.references) if is_move else _ForeignKeys(write.writer.references, command)
        for index in write.writer.secondary:
            if index.is_deferrable and command != DELETE:
                yield Phase.STORE, _DeferrableKey(index, self.positions)
            elif isinstance(index, ExclusionEntries) and index.is_exclusive and command != DELETE:
                yield Phase.STORE, _Exclusion(index, self.positions)
        if triggers is not None and triggers.queues_rows:
            # The events of MERGE follow the order of its rows, and not that of its actions.
            yield Phase.STORE, _AfterTriggers(triggers, command, is_row_by_row=write.command == MERGE)

    def scalars(self, numbers: Sequence[int], columns: Sequence[ResultColumn]) -> Scalars:
        """Compile some of the write's scalars over rows with some columns."""
        return Scalars([self._scalars[number] for number in numbers], columns, self._compile)

    def condition(self, action: Action, given: Sequence[ResultColumn]) -> Condition:
        """Compile the condition that chooses the rows of an action."""
        return Condition(None if action.condition is None else self.scalars([action.condition], given))


# ---- Making the new rows ----


class _Assign(ColumnStep):
    """Makes rows of the table from the values of SET and the old rows, or from those of INSERT, which has one for each column."""

    def __init__(self, values: Scalars, action: Action, table: TableRows) -> None:
        width, numbers = len(table.table.columns), {position: number for number, position in enumerate(action.positions)}
        self._values, self._table = values, table
        self._pick = picker([width + numbers[at] if at in numbers else at for at in range(width)])
        """Returns the new row, given the old one followed by the assigned values."""
        if values.functions:
            self.compute = row_maker([values.functions[numbers[at]] if at in numbers else at for at in range(width)])

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        if self.compute is not None:
            return await super().rows(olds, rows, writing)
        values = await self._values.of_rows(rows, writing.run)
        return list(map(self._pick, map(add, olds, values))) if olds else values

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        arrays = await self._values.of_batch(rows, writing)
        return table_batch(self._table, arrays if olds is None else self._pick([*olds.columns, *arrays]))


class _Number(ColumnStep):
    """Sets a column to the next values of its sequence."""

    def __init__(self, numbered: SequenceDefault, table: TableDescriptor) -> None:
        self._position, self._sequence, self._chosen = numbered
        self._column = table.columns[numbered.position]
        self._convert = assignment(BIGINT, self._column)
        self.has_columns = numbered.rows is None

    def _take(self, count: int, run: Run) -> Awaitable[list[int]]:
        # Users can neither alter the sequence of row ids, nor see it by lastval().
        execution, sequence = run.execution, self._sequence
        return draw_values(execution, sequence, count) if self._column.hidden else take_values(sequence, count, execution)

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        position, made = self._position, list(rows)
        places = range(len(rows)) if self._chosen is None else [at for at in range(len(rows)) if writing.source_rows + at in self._chosen]
        for at, value in zip(places, await self._take(len(places), writing.run) if places else ()):
            made[at] = (*rows[at][:position], self._convert(value), *rows[at][position + 1 :])
        return made

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        numbers = pa.array(await self._take(rows.num_rows, writing.run), pa.int64())
        converted = ColumnConverter(BIGINT, self._column).convert(numbers, writing.source_rows + 1)
        return rows.set_column(self._position, rows.schema.field(self._position), converted)


class _BeforeTriggers(WriteStep):
    """Fires the BEFORE or INSTEAD OF triggers for a row."""

    is_row_by_row = True

    def __init__(self, triggers: TableTriggers, command: str) -> None:
        self._triggers, self._command = triggers, command

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        [row], deletes = rows, self._command == DELETE
        kept = await writing.fire_before(self._triggers, self._command, olds[0] if olds else None, None if deletes else row)
        return () if kept is None else rows if deletes else (kept,)


class _OfRules(ColumnStep):
    """A step that evaluates some stored expressions of the table."""

    def __init__(self, rules: RowConstraints, evaluated: Collection[CompiledExpression], target: WriteTarget) -> None:
        self._rules, self._evaluated, self._target = rules, evaluated, target

    @cached_property
    def _values(self) -> ColumnValues:
        columns = [ResultColumn(name, each.type) for name, each in zip(self._target.columns, self._target.table.columns)]
        return ColumnValues([rule.bound for rule in self._evaluated], columns, [rule.compiled for rule in self._evaluated])


class _Generate(_OfRules):
    """Computes the generated columns, also those that a schema change is filling."""

    def __init__(self, rules: RowConstraints, target: WriteTarget) -> None:
        generators = rules.generators
        super().__init__(rules, generators.values(), target)
        self.compute = row_maker([generators[at].compiled if at in generators else at for at in range(len(target.columns))])

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        values = dict(zip(self._rules.generators, await self._values.of(rows, writing.run)))
        return table_batch(self._target.rows, [values.get(at, array) for at, array in enumerate(rows.columns)])


# ---- Checking them ----


class _Require(ColumnStep):
    """Raises an error unless a condition of a policy or a view is true."""

    def __init__(self, truth: Scalars, error: Callable[[], SqlError]) -> None:
        self._truth, self._error = truth, error

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        if not all(truth for (truth,) in await self._truth.of_rows(rows, writing.run)):
            raise self._error()
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        [truths] = await self._truth.of_batch(rows, writing)
        if truths.true_count < len(truths):
            raise self._error()
        return rows


class _Constraints(_OfRules):
    """Checks domains, NOT NULL and CHECK.  They are one step, so that the first wrong row raises its error."""

    def __init__(self, rules: RowConstraints, target: WriteTarget) -> None:
        super().__init__(rules, rules.conditions, target)
        self.compute = rules.checked

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        failures = [rows.column(position).is_null() for position in self._rules.required if rows.column(position).null_count]
        failures += [pc.invert(truths.fill_null(True)) for truths in await self._values.of(rows, writing.run) if truths.false_count]
        for at in np.flatnonzero(reduce(pc.or_, failures)) if failures else ():
            await self.rows((), list(datum_rows(self._target.rows.layout.columns, rows.slice(at, 1))), writing)
        return rows


class _WithinBounds(_OfRules):
    """Checks that a partition which the statement names admits the rows."""

    def __init__(self, write: Write, bounds: PartitionKeys) -> None:
        super().__init__(write.rules, bounds.rules, write.target)
        self._bounds, self.compute = bounds, lambda row, _: within_bounds(write, row)

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        table_id = self._target.table.table_id
        found = await descended(self._bounds.tree, await self._values.of(rows, writing.run), table_id)
        for at in np.flatnonzero(found != table_id)[:1]:
            await self.rows((), list(datum_rows(self._target.rows.layout.columns, rows.slice(at, 1))), writing)
        return rows


# ---- Storing them ----


class _Count(WriteStep):
    """Counts the rows of a view, whose triggers have written in its place."""

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        writing.count += len(rows)
        return rows


class _Store(ColumnStep):
    """Writes the rows and their index entries, which checks the unique keys.  Both forms gather rows first."""

    def __init__(self, writer: TableWriter, command: str, positions: Collection[int]) -> None:
        self._command = command
        self.joins_runs = command == DELETE or not writer.moves_keys(positions)

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        self._count(len(rows), writing)
        if self._command == INSERT:
            writing.inserted += rows
        elif self._command == UPDATE:
            writing.updated += zip(olds, rows)
        else:
            writing.deleted += olds
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        assert writing.changes is not None, "within `by_columns`"
        self._count(rows.num_rows, writing)
        await writing.changes.write(olds, None if self._command == DELETE else rows)
        return rows

    def _count(self, rows: int, writing: Writing) -> None:
        writing.count += rows
        if self._command == INSERT:
            writing.inserted_count += rows
        elif self._command == DELETE:
            writing.deleted_count += rows


class _Show(WriteStep):
    """Shows each row to the statement's other writes of the table, which must leave it alone, or to its volatile functions."""

    def __init__(self, command: str, *, to_writes: bool, to_functions: bool) -> None:
        self._notes_keys, self.is_row_by_row = to_writes and command != DELETE, to_functions

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        if self._notes_keys:
            writing.new_keys += map(writing.writer.rows.key, rows)
        return rows


class _ForeignKeys(ColumnStep):
    """Queues the keys that rows newly refer to, and the referenced ones that they lose (`foreign_keys`)."""

    def __init__(self, references: TableReferences, command: str) -> None:
        self._references, self._command = references, command
        # An update of a referenced key changes a unique key, which `_Store` tells.
        self.joins_runs = command != DELETE or not references.has_children

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        if self._command == INSERT:
            self._references.note_inserted(rows, writing.statement.changed_keys)
        elif self._command == UPDATE:
            self._references.note_updated(list(zip(olds, rows)), writing.statement.changed_keys)
        else:
            self._references.note_deleted(olds, writing.statement.changed_keys)
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        news = None if self._command == DELETE else rows
        await self._references.note_columns(olds, news, writing.positions, writing.statement.changed_keys)
        return rows


class _Moved(WriteStep):
    """Queues the referenced keys of rows that leave their leaf.  It gets the new rows, so that foreign keys see an update."""

    def __init__(self, references: TableReferences) -> None:
        self._references = references

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        self._references.note_moved(list(zip(olds, rows)), writing.statement.changed_keys)
        return rows


class _DeferrableKey(ColumnStep):
    """Queues the new values of a UNIQUE constraint that is DEFERRABLE (`unique_keys`)."""

    def __init__(self, index: IndexEntries, positions: Collection[int]) -> None:
        self._index, self._moving = index, index.moved_by(positions)
        self.joins_runs = not self._moving

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        index = self._index
        if moved := [new for old, new in zip(olds, rows) if index.row(old) != index.row(new)] if olds else rows:
            writing.statement.changed_keys.note_unique(index.rows, index.spans_of_equals(moved))
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        moved = rows if olds is None else rows.filter(differing(olds, rows, self._moving)) if self._moving else rows[:0]
        layouts = writing.writer.rows.layout.columns
        for part in slices(range(moved.num_rows), len(self._index.inputs)):
            if writing.statement.changed_keys.unique.get(self._index.rows, ()) is None:
                break  # the whole index will be checked
            await self.rows((), list(datum_rows(layouts, moved[part.start : part.stop], self._index.inputs)), writing)
            await pause(part)
        return rows


class _Exclusion(ColumnStep):
    """Queues the rows that an EXCLUDE constraint must check (`exclusions`)."""

    def __init__(self, index: ExclusionEntries, positions: Collection[int]) -> None:
        self._index, self._moving, self._inputs = index, index.moved_by(positions), picker(index.positions)
        self.joins_runs = not self._moving

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        rule, inputs, noted = self._index.rule, self._inputs, writing.statement.changed_keys.exclusive
        # Values that are equal in Python may differ for an expression, as 1.0 and 1.00 do.
        for row in [new for old, new in zip(olds, rows) if repr(inputs(old)) != repr(inputs(new))] if olds else rows:
            if (group := rule.group_of(row)) is not None:
                (noted.get(rule) or noted.setdefault(rule, NewRows())).add(group, rule.table_rows.key(row))
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        moved = rows if olds is None else rows.filter(differing(olds, rows, self._moving)) if self._moving else rows[:0]
        layouts = writing.writer.rows.layout.columns
        for part in slices(range(moved.num_rows), len(self._index.inputs)):
            if (new := writing.statement.changed_keys.exclusive.get(self._index.rule)) is not None and new.groups is None:
                break  # the whole index will be checked
            await self.rows((), list(datum_rows(layouts, moved[part.start : part.stop], self._index.inputs)), writing)
            await pause(part)
        return rows


class _AfterTriggers(WriteStep):
    """Queues the AFTER triggers for rows, and the rows of transition tables."""

    def __init__(self, triggers: TableTriggers, command: str, *, is_row_by_row: bool) -> None:
        self._triggers, self._command, self.is_row_by_row = triggers, command, is_row_by_row

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        await self._triggers.after(self._command, olds, () if self._command == DELETE else rows, writing.run.execution)
        return rows
