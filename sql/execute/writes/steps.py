"""The one list of steps that every written row takes, built once for a table and a statement.

    operators (`mutate`), batches (`point_runs`),   ┌─ row forms, as generated code ───────▶ `writing`
    COPY and new tables (`plans.loads`),          ──┤
    actions of foreign keys (`foreign_keys`)        └─ column forms, over Arrow batches ───▶ `bulk_changes`

A source only finds rows, and knows no step.  It may give many rows to the column forms if every step has one.

Invariants:
- Both forms leave the same rows and index entries.  If several rows are wrong, they may report different ones.

Not here: the interface of a step (`step_forms`), and the work that steps queue for the end of the statement (`statement_end`).
"""

from abc import abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial, reduce

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING, Action, ImpliedWrite, SequenceDefault, Write
from dsdb.sql.bind.writes.partition_keys import PartitionKeys
from dsdb.sql.bind.writes.target_table import CompiledExpression, RowConstraints, WriteTarget
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators.long_values import needs_thread
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.routing import Leaves, Route, RouteWithTriggers, descended, has_row_triggers, within_bounds
from dsdb.sql.execute.writes.step_forms import (
    Batch,
    BatchStep,
    ColumnBatchStep,
    ColumnStep,
    Condition,
    Leeway,
    Phase,
    RowCode,
    Rows,
    Scalars,
    WriteStep,
    WriteSteps,
)
from dsdb.sql.execute.writes.triggers import TableTriggers, compile_triggers
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.sequences import draw_values, take_values
from dsdb.sql.table.column_changes import datum_rows, differing, table_batch
from dsdb.sql.table.exclusion.entries import ExclusionEntries
from dsdb.sql.table.exclusion.rule import NewRows
from dsdb.sql.table.placeholders import PREFIX
from dsdb.sql.table.references import ChangedKeys, Reference, TableReferences
from dsdb.sql.table.table_rows import TableRows, picker
from dsdb.sql.table.writer import IndexEntries, TableWriter
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.python_source import Source, tuple_of

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.bind.writes.trigger_fields import changed_by_triggers
    from dsdb.sql.execute.operators.call_batches import Allowed, BusyTable
    from dsdb.sql.execute.writes.column_casts import ColumnConverter, assignment
    from dsdb.sql.execute.writes.column_values import ColumnValues
    from dsdb.sql.execute.writes.referring_rows import checking_lock
    from dsdb.sql.execute.writes.rules import ApplyRules
    from dsdb.sql.execute.writes.trigger_batches import ChangedRows, columns_of_arrays, columns_of_rows, fire_before, queue_columns

PENDING_BYTES_MAX = 2 << 20
"""Encoded rows that a write gathers, unless their unique keys must be checked together."""


class CompiledWrite:
    """The context that the actions of a write share.

    scalars: those that it refers to by number; shares_table, calls_volatile: as of `Mutate`; keeps_order: its source gives the column forms
    the rows in the same order as the row forms, which triggers can see; calls_only_in_values: only the values of its one
    action call volatile functions between its rows.
    """

    def __init__(
        self,
        write: Write,
        scalars: Sequence[Scalar],
        compile_: Compiler,
        *,
        shares_table: bool = False,
        calls_volatile: bool = False,
        calls_only_in_values: bool = False,
        keeps_order: bool = False,
    ) -> None:
        self.write, self._scalars, self._compile, self._keeps_order = write, scalars, compile_, keeps_order
        self._shares_table, self._calls_volatile = shares_table, calls_volatile
        self._calls_only_in_values = calls_only_in_values
        self.leaves = None if write.partitions is None else Leaves(write, write.partitions, self._of_leaf)
        self.triggers = compile_triggers(write.triggers)
        self.columns = [ResultColumn(name, column.type) for name, column in zip(write.names, write.table.columns)]
        """Of the table."""
        actions = (*write.actions, None if write.conflict is None else write.conflict.update)
        assigned = [position for action in actions if action is not None and action.command == UPDATE for position in action.assigned]
        self.positions = write.rules.with_generated(assigned) if assigned else frozenset()
        """Of the columns that its updates may change."""
        self._changeable = self.positions
        """The same with those that BEFORE triggers may change.  These see generated columns as NULL, so all are computed again."""
        if write.triggers is not None and self.triggers is not None and UPDATE in self.triggers.before_row:
            self._changeable = self.positions.union(changed_by_triggers(write.triggers), self.triggers.generated)

    def beginning(self, *, reads_first: bool = False) -> Callable[[Run], Writing]:
        """Return the function that begins a run.  An AFTER trigger must not fire for a duplicate that only the commit would find."""
        reads_first = reads_first or (self.triggers is not None and self.triggers.has_after)
        return partial(Writing, self.write.writer, self.triggers, self._changeable, reads_first)

    def steps(self, action: Action, given: Sequence[ResultColumn]) -> WriteSteps:
        """Compile an action over rows with some columns, which begin with the old row unless the action inserts."""
        return WriteSteps(() if action.command == NOTHING else list(self._listed(action, given)), has_olds=action.command != INSERT)

    def steps_after_values(self, action: Action, numbered: Collection[int]) -> WriteSteps:
        """Compile an INSERT over rows that have a value for each column, but numbers of sequences only at some positions."""
        listed = [(phase, step) for phase, step in self._listed(action, ()) if not isinstance(step, _Assign)]
        return WriteSteps([(phase, step) for phase, step in listed if not (isinstance(step, _Number) and step.position in numbered)])

    def later_steps(self, action: Action, *, is_move: bool = False) -> WriteSteps:
        """Compile an action over whole rows that have been led to this leaf.  is_move: it deletes them here, for another leaf."""
        numbered = [(Phase.PROPOSE, _Number(each, self.write.table)) for each in action.numbered if action.command == INSERT]
        return WriteSteps([*numbered, *self._later(action, is_move=is_move)], has_olds=action.command != INSERT)

    def _of_leaf(self, write: Write) -> "CompiledWrite":
        return CompiledWrite(write, self._scalars, self._compile, shares_table=self._shares_table, calls_volatile=self._calls_volatile)

    def _of_rule(self, insertion: ImpliedWrite) -> tuple[WriteSteps, Callable[[Run], Writing]]:
        compiled = CompiledWrite(insertion.write, insertion.scalars, self._compile)
        return compiled.steps(insertion.write.actions[0], insertion.given), compiled.beginning(reads_first=True)

    def _listed(self, action: Action, given: Sequence[ResultColumn]) -> Iterator[tuple[Phase, WriteStep]]:
        write, triggers, command = self.write, self.triggers, action.command
        # No expression of the user may see a row that the policies hide.
        for check in action.old_checks:
            yield Phase.PROPOSE, _Require(self.scalars([check.scalar], given), check.error)
        if command != DELETE:
            assign = _CallingAssign if self._calls_only_in_values else _Assign
            yield Phase.PROPOSE, assign(self.scalars(action.values, given), action, write.target.rows)
        rules = ApplyRules(write, action, self._of_rule) if write.table_rules else None
        if rules is not None and not rules.needs_numbers:
            yield Phase.PROPOSE, rules
        # A row whose values fail uses up no number.
        for numbered in action.numbered:
            yield Phase.PROPOSE, _Number(numbered, write.table)
        if rules is not None and rules.needs_numbers:
            yield Phase.PROPOSE, rules
        if self.leaves is None:
            yield from self._later(action)
            return
        # Each row takes the other steps in its leaf.  Only the transition tables belong to the partitioned table.
        yield Phase.CHECK, self._route(self.leaves, action)
        if triggers is not None and triggers.queues_rows:
            yield Phase.STORE, _AfterTriggers(triggers, command, is_row_by_row=False, keeps_order=False)

    def _route(self, leaves: "Leaves[CompiledWrite]", action: Action) -> Route:
        is_plain = not (self._calls_volatile or self._shares_table or self.write.command == MERGE)
        if is_plain and leaves.keys.tree.memo(has_row_triggers):
            return RouteWithTriggers(leaves, action)
        return Route(leaves, action, is_row_by_row=self._calls_volatile, shares_table=self._shares_table)

    def _later(self, action: Action, *, is_move: bool = False) -> Iterator[tuple[Phase, WriteStep]]:
        """Yield the steps that a row takes in the table that stores it."""
        yield from self._completing_steps(action)
        yield from self._checking_steps(action)
        if self.write.table.is_view:
            yield Phase.STORE, _Count()
            return
        command = action.command
        indexes = [index for index in self.write.writer.secondary if command != UPDATE or index.moved_by(self._changeable)]
        yield from self._storing_steps(command, indexes)
        yield from self._queueing_steps(command, indexes, is_move=is_move)

    def _completing_steps(self, action: Action) -> Iterator[tuple[Phase, WriteStep]]:
        """Yield the steps that give a row its final values."""
        write, triggers, command = self.write, self.triggers, action.command
        # Triggers see the defaults and numbers.  They may change any value, so all checks follow them.
        if triggers is not None and command in triggers.before_row:
            # Uses of sequences and rules would see the order of the rows.
            is_alone = write.is_ordered or write.table_rules
            yield Phase.COMPLETE, _BeforeTriggers(triggers, command) if is_alone else _BatchedTriggers(triggers, action, write.target.rows)
        # Generated columns depend on the final values, and checks may read them.
        if command != DELETE and write.rules.generators:
            generators = {at: rule for at, rule in write.rules.generators.items() if command == INSERT or at in self._changeable}
            if generators:
                yield Phase.COMPLETE, _Generate(write.rules, generators, write.target)

    def _checking_steps(self, action: Action) -> Iterator[tuple[Phase, WriteStep]]:
        """Yield the checks that need only the row itself."""
        write, command = self.write, action.command
        # Policies precede constraints, whose errors show values.
        for check in action.new_checks:
            yield Phase.CHECK, _Require(self.scalars([check.scalar], self.columns), check.error)
        if command != DELETE:
            yield Phase.CHECK, _Constraints(write.rules, write.target, range(len(write.names)) if command == INSERT else self._changeable)
            if write.bounds is not None:
                yield Phase.CHECK, _WithinBounds(write, write.bounds)
        # WITH CHECK OPTION follows the table's constraints, and does not concern a row that ON CONFLICT skips.
        for check in action.view_checks:
            yield Phase.CHECK_VIEW, _Require(self.scalars([check.scalar], self.columns), check.error)

    def _storing_steps(self, command: str, indexes: Sequence[IndexEntries]) -> Iterator[tuple[Phase, WriteStep]]:
        """Yield the steps that write a row and its entries in some secondary indexes."""
        yield Phase.STORE, _Store(self.write, command, self.positions, self._changeable)
        for index in indexes:
            yield Phase.STORE, _StoreEntries(self.write.writer, index, command, self.positions, self._changeable)
        if self._shares_table or (self._calls_volatile and not self._calls_only_in_values):
            yield Phase.STORE, _Show(command, to_writes=self._shares_table, to_functions=self._calls_volatile)

    def _queueing_steps(self, command: str, indexes: Sequence[IndexEntries], *, is_move: bool) -> Iterator[tuple[Phase, WriteStep]]:
        """Yield the steps that queue work for the end of the statement: constraints between rows, and AFTER triggers."""
        write, triggers = self.write, self.triggers
        if write.writer.references is not None and (command != INSERT or write.table.foreign_keys):
            yield Phase.STORE, _ForeignKeys(write.writer.references, command, self._changeable, is_move=is_move)
        if command != DELETE:
            for index in indexes:
                if index.is_deferrable:
                    yield Phase.STORE, _DeferrableKey(index, self.positions)
                elif isinstance(index, ExclusionEntries) and index.is_exclusive:
                    yield Phase.STORE, _Exclusion(index, self.positions)
        if triggers is not None and triggers.queues_rows:
            # The events of MERGE follow the order of its rows, and not that of its actions.
            yield Phase.STORE, _AfterTriggers(triggers, command, is_row_by_row=write.command == MERGE, keeps_order=self._keeps_order)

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
        self._values, self.may_be_heavy = values, values.may_be_heavy
        self._table, self._inserts, self.joins_runs = table, action.command == INSERT, values.are_immediate
        self.is_repeatable = not values.have_effects
        self._pick = picker([width + numbers[at] if at in numbers else at for at in range(width)])
        """Returns the new row, given the old one followed by the assigned values."""

    def emit(self, code: RowCode) -> None:
        values = code.values(self._values)
        code.replace_row(values if self._inserts else f"{code.source.bind(self._pick, 'pick')}(old + {values})")

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        arrays = await self._values.of_batch(rows, writing)
        return table_batch(self._table, arrays if olds is None else self._pick([*olds.columns, *arrays]))


class _CallingAssign(_Assign, BatchStep):
    """Does the same with volatile functions, which must see the earlier rows."""

    has_columns = False

    def __init__(self, values: Scalars, action: Action, table: TableRows) -> None:
        super().__init__(values, action, table)
        self._busy = _busy_table(table, action)

    async def try_rows(self, olds: Rows, rows: Rows, writing: Writing, leeway: Leeway) -> tuple[Rows, Rows] | None:
        calls = self._values.calls
        if calls is None or (found := await calls.apart_from(self._busy, rows, writing.run)) is None:
            return None
        return olds, found if self._inserts else [self._pick(old + values) for old, values in zip(olds, found)]


def _busy_table(table: TableRows, action: Action) -> "BusyTable":
    return BusyTable(table.table, {each.sequence.sequence_id for each in action.numbered})


class _Number(ColumnStep):
    """Sets a column to the next values of its sequence."""

    def __init__(self, numbered: SequenceDefault, table: TableDescriptor) -> None:
        self.position, self._sequence, self._chosen = numbered
        self._column = table.columns[numbered.position]
        self._convert = assignment(BIGINT, self._column)
        self.has_columns = self.is_repeatable = numbered.rows is None

    def _take(self, count: int, run: Run) -> Awaitable[Sequence[int]]:
        # Users can neither alter the sequence of row ids, nor see it by lastval().
        execution, sequence = run.execution, self._sequence
        return draw_values(execution, sequence, count) if self._column.hidden else take_values(sequence, count, execution)

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        position, made = self.position, list(rows)
        places = range(len(rows)) if self._chosen is None else [at for at in range(len(rows)) if writing.source_rows + at in self._chosen]
        for at, value in zip(places, await self._take(len(places), writing.run) if places else ()):
            made[at] = (*rows[at][:position], self._convert(value), *rows[at][position + 1 :])
        return made

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        values = await self._take(rows.num_rows, writing.run)
        numbers = pa.array(np.arange(len(values)) * values.step + values.start if isinstance(values, range) else values, pa.int64())
        converted = ColumnConverter(BIGINT, self._column).convert(numbers, writing.source_rows + 1)
        return rows.set_column(self.position, rows.schema.field(self.position), converted)


class _BeforeTriggers(WriteStep):
    """Fires the BEFORE or INSTEAD OF triggers for a row."""

    is_row_by_row = True
    joins_runs = True  # while they only compute

    def __init__(self, triggers: TableTriggers, command: str) -> None:
        self._triggers, self._command = triggers, command

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        [row], deletes = rows, self._command == DELETE
        kept = await writing.fire_before(self._triggers, self._command, olds[0] if olds else None, None if deletes else row)
        return () if kept is None else rows if deletes else (kept,)


class _BatchedTriggers(_BeforeTriggers, ColumnBatchStep):
    """Does the same, and can try many rows at once."""

    def __init__(self, triggers: TableTriggers, action: Action, table: TableRows) -> None:
        super().__init__(triggers, action.command)
        self._rows = table
        self._busy = _busy_table(table, action)

    def _fire(self, changed: "ChangedRows", writing: Writing, leeway: Leeway) -> "Awaitable[ChangedRows | None]":
        allowed = Allowed(writes=leeway.writes, notices=False, busy=self._busy)
        return fire_before(self._triggers, self._command, changed, writing.run.execution, allowed, may_skip=leeway.skips)

    async def try_rows(self, olds: Rows, rows: Rows, writing: Writing, leeway: Leeway) -> tuple[Rows, Rows] | None:
        table, deletes = self._triggers.table, self._command == DELETE
        changed = ChangedRows(np.arange(len(rows)), columns_of_rows(table, olds), () if deletes else columns_of_rows(table, rows))
        kept = await self._fire(changed, writing, leeway)
        if kept is None:
            return None
        places = kept.order.tolist()
        news = [rows[at] for at in places] if deletes else list(zip(*[each.items() for each in kept.news]))
        return [olds[at] for at in places] if olds else (), news

    async def try_columns(self, olds: Batch | None, rows: Batch, writing: Writing, leeway: Leeway) -> tuple[Batch | None, Batch] | None:
        table, deletes = self._triggers.table, self._command == DELETE
        if writing.changes is not None:
            await writing.changes.wait_for_blocks()
        old_columns, new_columns = [columns_of_arrays(table, () if each is None else each.columns) for each in (olds, rows)]
        changed = ChangedRows(np.arange(rows.num_rows), old_columns, () if deletes else new_columns)
        kept = await self._fire(changed, writing, leeway)
        if kept is None:
            return None
        if len(kept.order) < rows.num_rows:
            olds, rows = None if olds is None else olds.take(kept.order), rows.take(kept.order)
        return olds, rows if deletes else table_batch(self._rows, [each.array() for each in kept.news])


class _OfRules(ColumnStep):
    """A step that evaluates some stored expressions of the table."""

    joins_runs = True

    def __init__(self, rules: RowConstraints, evaluated: Collection[CompiledExpression], target: WriteTarget) -> None:
        self._rules, self._evaluated, self._target = rules, evaluated, target

    def emit(self, code: RowCode) -> None:
        if self._evaluated and needs_thread([rule.bound for rule in self._evaluated]):
            code.in_thread(self._emit)
        else:
            self._emit(code)

    @abstractmethod
    def _emit(self, code: RowCode) -> None:
        """Write statements that read only `row` and `parameters`, and do not wait."""

    @cached_property
    def _values(self) -> ColumnValues:
        columns = [ResultColumn(name, each.type) for name, each in zip(self._target.columns, self._target.table.columns)]
        return ColumnValues([rule.bound for rule in self._evaluated], columns, [rule.compiled for rule in self._evaluated])

    async def _raise_first(self, rows: Batch, failures: Iterable[int], writing: Writing) -> None:
        """Give some rows that have failed the column form to the row form, which raises their errors."""
        for at in failures:
            row = list(datum_rows(self._target.rows.layout.columns, rows.slice(at, 1)))
            await WriteSteps([(Phase.CHECK, self)]).rows((), row, writing)


class _Generate(_OfRules):
    """Computes the generated columns, also those that a schema change is filling."""

    def __init__(self, rules: RowConstraints, generators: Mapping[int, CompiledExpression], target: WriteTarget) -> None:
        super().__init__(rules, generators.values(), target)
        self._generators = generators

    def _emit(self, code: RowCode) -> None:
        generators, width = self._generators, len(self._target.columns)
        source, numbers = code.for_each_row(len(generators)), {at: width + number for number, at in enumerate(generators)}
        values = [f"{source.bind(rule.compiled, 'generate')}(row, parameters)" for rule in generators.values()]
        code.replace_row(f"{source.bind(picker([numbers.get(at, at) for at in range(width)]), 'pick')}(row + {tuple_of(values)})")

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        values = dict(zip(self._generators, await self._values.of(rows, writing.run)))
        return table_batch(self._target.rows, [values.get(at, array) for at, array in enumerate(rows.columns)])


# ---- Checking them ----


class _Require(ColumnStep):
    """Raises an error unless a condition of a policy or a view is true."""

    def __init__(self, truth: Scalars, error: Callable[[], SqlError]) -> None:
        self._values, self.may_be_heavy = truth, truth.may_be_heavy
        self._error, self.joins_runs = error, truth.are_immediate
        self.is_repeatable = not truth.have_effects

    def emit(self, code: RowCode) -> None:
        truths = code.values(self._values)
        code.source.line(f"if not {truths}[0]: raise {code.source.bind(self._error, 'error')}()")

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        [truths] = await self._values.of_batch(rows, writing)
        if truths.true_count < len(truths):
            raise self._error()
        return rows


class _Constraints(_OfRules):
    """Checks domains, NOT NULL and CHECK.  They are one step, so that the first wrong row raises its error."""

    def __init__(self, rules: RowConstraints, target: WriteTarget, changeable: Collection[int]) -> None:
        super().__init__(rules, rules.conditions, target)
        self._changeable = changeable

    def _emit(self, code: RowCode) -> None:
        self._rules.emit(code.for_each_row(1 + len(self._evaluated)), self._changeable)

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        failures = [rows.column(position).is_null() for position in self._rules.required if rows.column(position).null_count]
        failures += [pc.invert(truths.fill_null(True)) for truths in await self._values.of(rows, writing.run) if truths.false_count]
        await self._raise_first(rows, np.flatnonzero(reduce(pc.or_, failures)) if failures else (), writing)
        return rows


class _WithinBounds(_OfRules):
    """Checks that a partition which the statement names admits the rows."""

    def __init__(self, write: Write, bounds: PartitionKeys) -> None:
        super().__init__(write.rules, bounds.rules, write.target)
        self._bounds, self._check = bounds, partial(within_bounds, write)

    def _emit(self, code: RowCode) -> None:
        source = code.for_each_row(len(self._evaluated))
        source.line(f"{source.bind(self._check, 'within_bounds')}(row)")

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        table_id = self._target.table.table_id
        found = await descended(self._bounds.tree, await self._values.of(rows, writing.run), table_id)
        await self._raise_first(rows, np.flatnonzero(found != table_id)[:1], writing)
        return rows


# ---- Storing them ----


class _Count(WriteStep):
    """Counts the rows of a view, whose triggers have written in its place."""

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        writing.count += len(rows)
        return rows


class _StoreEntries(ColumnStep):
    """Makes the writes to one index, for `Writing.store`.  In the column form, `_Store` does that for all indexes."""

    def __init__(
        self, writer: TableWriter, index: IndexEntries, command: str, assigned: Collection[int], changeable: Collection[int]
    ) -> None:
        self._index, self._command, self._assigned, self._changeable = index, command, assigned, changeable
        self._moves_keys = writer.moves_keys(changeable)
        self.joins_runs = command == DELETE or not self._moves_keys

    def emit(self, code: RowCode) -> None:
        index = self._index
        source = code.for_each_row(len(index.rows.layout.columns) + index.extra_width)
        if self._command == INSERT:
            index.emit_insert(source)
        elif self._command == UPDATE:
            index.emit_update(source, self._assigned, self._changeable, moves_keys=self._moves_keys)
        else:
            index.emit_delete(source)

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        return rows


class _Store(_StoreEntries):
    """Writes and counts the rows.  Both forms gather them first, and then check the unique keys."""

    def __init__(self, write: Write, command: str, assigned: Collection[int], changeable: Collection[int]) -> None:
        super().__init__(write.writer, write.writer.primary, command, assigned, changeable)
        self._frees_keys = write.command != INSERT or (write.conflict is not None and self._moves_keys)
        """Whether a later row of the statement may free a unique key that an earlier one claims."""

    def emit(self, code: RowCode) -> None:
        source, may_store = code.for_each_row(), " and not writing.claimed" if self._frees_keys else ""
        source.line(f"if writing.size_bytes > {PENDING_BYTES_MAX}{may_store}: await writing.store()")
        super().emit(code)
        if self._command == UPDATE and (rows := self._index.rows).detachable:
            carry = f"writes[{source.bind(rows.key, 'key')}(row)] = value = {source.bind(rows.carrying_value, 'carrying_value')}(row)"
            source.line(f"if {source.bind(PREFIX, 'placeholder')} in value: {carry}")
        source.line("writing.count += 1")
        if self._command != DELETE:
            source.line("writing.size_bytes += len(value)")
        if self._command != UPDATE:
            source.line("writing.inserted_count += 1" if self._command == INSERT else "writing.deleted_count += 1")
        if self._command != INSERT:
            source.line("writing.olds.append(old)")

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        assert writing.changes is not None, "within `by_columns`"
        writing.count += rows.num_rows
        if self._command == INSERT:
            writing.inserted_count += rows.num_rows
        elif self._command == DELETE:
            writing.deleted_count += rows.num_rows
        await writing.changes.write(olds, None if self._command == DELETE else rows)
        return rows


class _Show(WriteStep):
    """Shows each row to the statement's other writes of the table, which must leave it alone, or to its volatile functions."""

    def __init__(self, command: str, *, to_writes: bool, to_functions: bool) -> None:
        self._notes_keys, self.is_row_by_row = to_writes and command != DELETE, to_functions

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        if self._notes_keys:
            writing.new_keys += map(writing.writer.rows.key, rows)
        return rows


class _ForeignKeys(ColumnStep):
    """Queues the keys that rows newly refer to, and the referenced ones that they lose (`foreign_keys`).

    is_move: the deleted rows leave their leaf.  It gets their new versions, so that foreign keys see an update.
    """

    def __init__(self, references: TableReferences, command: str, changeable: Collection[int], *, is_move: bool) -> None:
        self._references, self._command, self._changeable = references, command, changeable
        self._is_move = is_move
        # An update of a referenced key changes a unique key, which `_Store` tells.
        self.joins_runs = command != DELETE or not references.has_children

    def emit(self, code: RowCode) -> None:
        for reference in () if self._command == DELETE else self._references.parents:
            moving = [at for at in reference.child_positions if at in self._changeable]
            # MATCH FULL also checks an old row that has a NULL.
            is_always = self._command == INSERT or reference.foreign_key.is_full
            if is_always or moving:
                self._emit_reference(code.for_each_row(len(reference.child_positions)), reference, () if is_always else moving)
        is_deleting = self._command == DELETE and self._references.has_children
        if is_deleting or (self._command == UPDATE and self._references.may_lose_keys(self._changeable)):
            code.for_all_rows(self.rows)

    def _emit_reference(self, source: Source, reference: Reference, moving: Sequence[int]) -> None:
        differs = " or ".join([f"old[{at}] is not row[{at}]" for at in [source.bind(position, "at") for position in moving]])
        tests = [f"({differs})"] if moving else []
        tests.append(f"(key := {source.bind(reference.key_of_new, 'key')}(row)) is not None")
        if self._command == UPDATE:
            tests.append(f"key != {source.bind(reference.key_in_child, 'key')}(old)")
        with source.block(f"if {' and '.join(tests)}"):
            source.line(f"writing.referred.setdefault(({source.bind(reference, 'reference')}, key), row)")
            source.line(f"run.execution.session.locks.of_transaction[{source.bind(checking_lock(reference.parent), 'lock')}] = None")

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        news = None if self._command == DELETE and not self._is_move else rows
        self._references.note_removed(olds, news, writing.changed_keys, is_move=self._is_move)
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        news = None if self._command == DELETE and not self._is_move else rows
        positions, changed = writing.positions, writing.changed_keys
        for reference in () if self._command == DELETE else self._references.parents:
            may_differ = olds is None or not positions.isdisjoint(reference.child_positions)
            if may_differ and await self._references.note_referred(reference, olds, rows, changed):
                writing.run.execution.session.locks.of_transaction[checking_lock(reference.parent)] = None
        if olds is not None:
            self._references.note_removed_rows(olds, news, positions, changed, is_move=self._is_move)
        return rows


class _QueuedEntries(ColumnStep):
    """Queues the new entries of an index whose constraint is checked at the end of the statement."""

    def __init__(self, index: IndexEntries, positions: Collection[int]) -> None:
        self._index, self._moving = index, index.moved_by(positions)
        self.joins_runs = not self._moving

    @abstractmethod
    def _checks_all(self, changed: ChangedKeys) -> bool:
        """Tell whether so many entries are queued that the whole index will be checked."""

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        moved = rows if olds is None else rows.filter(differing(olds, rows, self._moving)) if self._moving else rows[:0]
        layouts = writing.writer.rows.layout.columns
        for part in slices(range(moved.num_rows), len(self._index.inputs)):
            if self._checks_all(writing.changed_keys):
                break
            await self.rows((), list(datum_rows(layouts, moved[part.start : part.stop], self._index.inputs)), writing)
            await pause(part)
        return rows


class _DeferrableKey(_QueuedEntries):
    """Queues the new values of a UNIQUE constraint that is DEFERRABLE (`unique_keys`)."""

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        index = self._index
        if moved := [new for old, new in zip(olds, rows) if index.row(old) != index.row(new)] if olds else rows:
            writing.changed_keys.note_unique(index.rows, index.spans_of_equals(moved))
        return rows

    def _checks_all(self, changed: ChangedKeys) -> bool:
        return changed.unique.get(self._index.rows, ()) is None


class _Exclusion(_QueuedEntries):
    """Queues the rows that an EXCLUDE constraint must check (`exclusions`)."""

    def __init__(self, index: ExclusionEntries, positions: Collection[int]) -> None:
        super().__init__(index, positions)
        self._rule, self._inputs = index.rule, picker(index.positions)

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        rule, inputs, noted = self._rule, self._inputs, writing.changed_keys.exclusive
        # Values that are equal in Python may differ for an expression, as 1.0 and 1.00 do.
        for row in [new for old, new in zip(olds, rows) if repr(inputs(old)) != repr(inputs(new))] if olds else rows:
            if (group := rule.group_of(row)) is not None:
                (noted.get(rule) or noted.setdefault(rule, NewRows())).add(group, rule.table_rows.key(row))
        return rows

    def _checks_all(self, changed: ChangedKeys) -> bool:
        return (new := changed.exclusive.get(self._rule)) is not None and new.groups is None


class _AfterTriggers(ColumnStep):
    """Queues the AFTER triggers for rows, and the rows of transition tables.  keeps_order: as of `CompiledWrite`."""

    def __init__(self, triggers: TableTriggers, command: str, *, is_row_by_row: bool, keeps_order: bool) -> None:
        self._triggers, self._command, self.is_row_by_row = triggers, command, is_row_by_row
        fired = triggers.after_row.get(command, ())
        is_plain = all(each.sees_only_its_row and not each.may_wait and not each.awaits_condition for each in fired)
        self.has_columns = keeps_order and is_plain and not is_row_by_row

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        await self._triggers.after(self._command, olds, () if self._command == DELETE else rows, writing.run.execution)
        return rows

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        await queue_columns(self._triggers, self._command, olds, None if self._command == DELETE else rows, writing.run.execution)
        return rows
