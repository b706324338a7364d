"""The step that leads each row of a partitioned table to its leaf, where it takes the remaining steps.

    INSERT     the leaf of the new row
    DELETE     the leaf of the old row
    UPDATE     the leaf of the old row: BEFORE triggers ─┬─ the new row belongs there     the other steps
                                                         └─ it does not                   DELETE there, and INSERT in its own leaf

The write to a leaf is bound and compiled when the first row comes to it (`late_writes`).
The column form keeps the batches in a spool, sorted by leaf, and writes one leaf after another when all have come.  So its memory does not
grow with the leaves, and each gets few and large blocks.  A row that moves is kept twice, for its DELETE and for its INSERT.

Invariants:
- Each leaf that a run writes has a `Writing` of its own, a *part* of the statement's.
- A stored row lies within the bounds of its leaf, whatever triggers have made of it.
- Rows come back in the order in which they were given.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import compress, groupby, islice
from typing import Any, Protocol

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.bound_write import Action, SequenceDefault, Write
from dsdb.sql.bind.writes.partition_keys import PartitionKeys
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import CheckViolationError, FeatureNotSupportedError, concerning
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.bulk_changes import batches_of
from dsdb.sql.execute.writes.step_forms import Batch, BatchStep, ColumnStep, Leeway, Phase, Rows, WriteStep, WriteSteps
from dsdb.sql.execute.writes.writing import LeafTurn, Writing
from dsdb.sql.locks.lock_rows import table_lock
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.column_changes import datum_rows, table_batch
from dsdb.sql.table.partitions.levels import Numbers
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.table_rows import Row, picker

with deferrable_imports():
    from dsdb.sql.bind.writes.leaf_writes import bind_leaf_write, row_id_of
    from dsdb.sql.execute.writes.column_values import ColumnValues
    from dsdb.sql.execute.writes.late_writes import LateWrites

ROUTED_ROWS = 8_192
"""Rows whose leaves are found between two checkpoints."""


class LeafSteps(Protocol):
    """The part of `CompiledWrite` that this module needs."""

    write: Write

    def beginning(self, *, reads_first: bool = False) -> Callable[[Run], Writing]:
        """See `CompiledWrite.beginning`."""

    def later_steps(self, action: Action, *, is_move: bool = False) -> WriteSteps:
        """See `CompiledWrite.later_steps`."""


class Leaf[CompiledT: LeafSteps]:
    """The write to one leaf."""

    def __init__(self, compiled: CompiledT, tree: PartitionTree, row_id: tuple[SequenceDefault, ...]) -> None:
        self.compiled, self.table, self._row_id = compiled, compiled.write.table, row_id
        self.places = tree.places(self.table)
        self.row_of = picker(self.places)
        """Returns the leaf's row for one of the partitioned table."""
        absent = tree.absent(self.table)
        own, self._absent = {place: at for at, place in enumerate([*self.places, *absent])}, tuple(absent.values())
        self._back = picker([own[place] for place in range(len(tree.table.columns))])
        self._steps: dict[tuple[int, str], tuple[WriteSteps, WriteSteps]] = {}

    def whole_row(self, row: Row) -> Row:
        """Return the partitioned table's row for one of the leaf."""
        return self._back((*row, *self._absent))

    def action(self, number: int, command: str) -> Action:
        """Return an action of the write for rows that have their values, with a command."""
        if command == DELETE:
            return Action(command=DELETE)
        numbered = self._row_id if command == INSERT else ()
        return msgspec.structs.replace(self.compiled.write.actions[number], command=command, numbered=numbered)

    def steps(self, number: int, command: str) -> tuple[WriteSteps, WriteSteps]:
        """Return the steps that complete the rows of an action, and the others.  command: another than the action's for rows that move."""
        if (number, command) not in self._steps:
            is_move = command == DELETE and self.compiled.write.actions[number].command == UPDATE
            self._steps[number, command] = self.compiled.later_steps(self.action(number, command), is_move=is_move).cut(Phase.CHECK)
        return self._steps[number, command]

    def part_of(self, whole: Writing) -> Writing:
        """Return the leaf's part of a run."""
        part = whole.parts.get(self.table.table_id)
        if part is None:
            part = self.compiled.beginning(reads_first=whole.reads_first)(whole.run)
            part.whole, part.is_counted, part.new_keys, part.touched = whole, whole.is_counted, whole.new_keys, whole.touched
            whole.parts[self.table.table_id] = part
            # The statement takes these locks at its end, so that a change of the leaf alone waits for it.
            whole.run.execution.session.locks.of_transaction[table_lock(self.table, LockMode.ROW_EXCLUSIVE, is_implicit=True)] = None
        return part


class Leaves[CompiledT: LeafSteps]:
    """The leaves of one write.  compile_: compiles the write to a leaf."""

    def __init__(self, write: Write, keys: PartitionKeys, compile_: Callable[[Write], CompiledT]) -> None:
        self.write, self.keys, self._compile = write, keys, compile_
        self._known = LateWrites[Leaf[CompiledT]]()

    def of(self, table: TableDescriptor, execution: Execution) -> Leaf[CompiledT]:
        """Return the write to a leaf.  Raises SqlErrors."""
        return self._known.get(table.table_id, execution, partial(self._bound, table))

    def _bound(self, table: TableDescriptor, binder: StatementBinder) -> Leaf[CompiledT]:
        tree = self.keys.tree
        return Leaf(self._compile(bind_leaf_write(self.write, tree, table, binder)), tree, row_id_of(table, binder))


def within_bounds(write: Write, row: Row) -> Row:
    """Check that a write's table admits a row if it is a partition, and return the row.  Raises CheckViolationError."""
    if write.bounds is not None and not write.bounds.admits(row):
        message = f'new row for relation "{write.table.name}" violates partition constraint'
        raise concerning(CheckViolationError(message, detail=write.rules.spelled(row)), write.table)
    return row


async def descended(tree: PartitionTree, operands: Sequence[pa.Array], goal: int = 0) -> Numbers:
    """Do what `PartitionTree.descend_all` does, and let other tasks run meanwhile."""
    found: list[Numbers] = []
    for begin in range(0, len(operands[0]), ROUTED_ROWS):
        found.append(tree.descend_all([array[begin : begin + ROUTED_ROWS] for array in operands], goal))
        await turn()
    return np.concatenate(found)


def check_stays(leaves: Leaves[Any], leaf: Leaf[Any], row: Row) -> None:
    """Check that the BEFORE INSERT triggers of a leaf have left a row within its bounds.  Raises FeatureNotSupportedError."""
    if not stays(leaves, leaf, row):
        raise FeatureNotSupportedError(
            "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported",
            detail=f'The row was to be in partition "{leaf.table.name}".',
        )


def stays(leaves: Leaves[Any], leaf: Leaf[Any], row: Row) -> bool:
    """Tell whether a changed row of a leaf still belongs there."""
    whole, bounds = leaf.whole_row(row), leaves.write.bounds
    return leaves.keys.tree.descend(leaves.keys.values(whole, ())).table_id == leaf.table.table_id and (
        bounds is None or bounds.admits(whole)
    )


def has_row_triggers(tree: PartitionTree) -> bool:
    """Tell whether any leaf has triggers for rows."""
    return any(trigger.is_row for leaf in tree.leaves for trigger in leaf.triggers)


def _has_generated(tree: PartitionTree) -> bool:
    return any(column.generated is not None for leaf in tree.leaves for column in leaf.columns)


class Route(ColumnStep):
    """The step for one action."""

    def __init__(self, leaves: Leaves[Any], action: Action, *, is_row_by_row: bool, shares_table: bool) -> None:
        write, keys = leaves.write, leaves.keys
        self._leaves, self._write, self._keys, self._command = leaves, write, keys, action.command
        self._number = next(at for at, each in enumerate(write.actions) if each is action)
        self.is_row_by_row = is_row_by_row or keys.tree.memo(has_row_triggers)
        # The column form gives rows back before their leaves have completed them, and its callers find rows by primary keys.
        needs_result = write.is_returning and (action.command == INSERT or keys.tree.memo(_has_generated))
        self.has_columns = not (self.is_row_by_row or shares_table or needs_result or write.may_repeat_rows)
        read = keys.positions | (frozenset() if write.bounds is None else write.bounds.positions)
        self._may_move = action.command == UPDATE and (self.is_row_by_row or not read.isdisjoint(action.assigned))

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Give rows to the row forms of their leaves."""
        made = await self._routed(olds, rows, writing)
        writing.count += len(made)
        return made

    async def _routed(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        made: dict[int, Row] = {}
        for leaf, places in self._by_leaf(olds or map(partial(within_bounds, self._write), rows), writing):
            own_olds, own = [leaf.row_of(olds[at]) for at in places] if olds else [], [leaf.row_of(rows[at]) for at in places]
            if self._may_move:
                made.update(zip(places, await self._updated(leaf, own_olds, own, writing)))
            else:
                made.update(zip(places, await self._in_leaf(leaf, self._command, own_olds, own, writing)))
        return [made[at] for at in sorted(made)]

    def _by_leaf(self, rows: Iterable[Row], writing: Writing) -> Iterator[tuple[Leaf[Any], list[int]]]:
        """Yield each leaf of some rows of the partitioned table, with the places of its rows."""
        groups: dict[int, list[int]] = {}
        for at, row in enumerate(rows):
            groups.setdefault(self._keys.leaf_of(row).table_id, []).append(at)
        for table_id, places in groups.items():
            yield self._leaves.of(self._keys.tree.by_id[table_id], writing.run.execution), places

    async def _in_leaf(self, leaf: Leaf[Any], command: str, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Run all steps of a command in a leaf.  Return rows of the partitioned table."""
        complete, rest = leaf.steps(self._number, command)
        rows = await complete.rows(olds, rows, part := leaf.part_of(writing))
        if command == INSERT and complete.is_row_by_row and rows:
            check_stays(self._leaves, leaf, rows[0])
        return await self._finished(leaf, rest, olds, rows, part)

    async def _finished(self, leaf: Leaf[Any], steps: WriteSteps, olds: Rows, rows: Rows, part: Writing) -> Rows:
        assert part.whole is not None, "a part"
        rows = await steps.rows(olds, rows, part) if rows else rows
        part.whole.waiting[part] = None
        return list(map(leaf.whole_row, rows))

    async def _updated(self, leaf: Leaf[Any], olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Update rows of a leaf, which they may leave."""
        complete, rest = leaf.steps(self._number, UPDATE)
        rows = await complete.rows(olds, rows, part := leaf.part_of(writing))
        staying = [stays(self._leaves, leaf, row) for row in rows]
        kept = iter(await self._finished(leaf, rest, list(compress(olds, staying)), list(compress(rows, staying)), part))
        if all(staying):
            return list(kept)
        leaving = [not is_staying for is_staying in staying]
        moved = iter(await self._moved(leaf, list(compress(olds, leaving)), list(compress(rows, leaving)), writing))
        # A trigger may skip a row, but then there is only one.
        return [row for is_staying in staying for row in islice(kept if is_staying else moved, 1)]

    async def _moved(self, leaf: Leaf[Any], olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Delete rows from a leaf, and insert their new versions in other leaves."""
        wholes = [within_bounds(self._write, leaf.whole_row(row)) for row in rows]
        if not await self._in_leaf(leaf, DELETE, olds, rows, writing):
            return ()
        made: dict[int, Row] = {}
        for other, places in self._by_leaf(wholes, writing):
            made.update(zip(places, await self._in_leaf(other, INSERT, (), [other.row_of(wholes[at]) for at in places], writing)))
        return [made[at] for at in sorted(made)]

    # ---- Columns ----

    async def columns(self, olds: Batch | None, rows: Batch, writing: Writing) -> Batch:
        """Find the leaves of a batch.  Within `Writing.by_columns`, keep it for them."""
        found = news = await self._descended(self._keys, rows if olds is None else olds, writing)
        if self._command == INSERT or self._may_move:
            news = found if olds is None else await self._descended(self._keys, rows, writing)
            is_lost, bounds = np.isin(news, list(self._keys.tree.levels)), self._write.bounds
            if bounds is not None:
                is_lost |= await self._descended(bounds, rows, writing) != self._write.table.table_id
            for row in datum_rows(self._write.target.rows.layout.columns, rows.filter(is_lost)[:1]):
                self._keys.leaf_of(within_bounds(self._write, row))
        if writing.spooled is not None:
            arrays, moves = [*(() if olds is None else olds.columns), *(() if self._command == DELETE else rows.columns)], found != news
            for write, own_turn, columns, leaf_ids, chosen in (
                (self._write_leaving, LeafTurn.LEAVING, arrays, found, moves),
                (self._write_staying, LeafTurn.STAYING, arrays, found, ~moves),
                (self._write_arriving, LeafTurn.ARRIVING, rows.columns, news, moves),
            ):
                if chosen.any():
                    own = columns if chosen.all() else [array.filter(pa.array(chosen)) for array in columns]
                    await writing.spooled.add(write, own_turn, own, leaf_ids[chosen])
            writing.count += rows.num_rows
        return rows

    async def _descended(self, keys: PartitionKeys, rows: Batch, writing: Writing) -> Numbers:
        columns = [ResultColumn(name, each.type) for name, each in zip(self._write.target.columns, self._write.table.columns)]
        values = ColumnValues([rule.bound for rule in keys.rules], columns, [rule.compiled for rule in keys.rules])
        return await descended(keys.tree, await values.of(rows, writing.run), self._write.table.table_id if keys is not self._keys else 0)

    async def _write_staying(self, table_id: int, rows: pa.Table, writing: Writing) -> None:
        await self._write_spooled(self._command, table_id, rows, writing)

    async def _write_leaving(self, table_id: int, rows: pa.Table, writing: Writing) -> None:
        await self._write_spooled(DELETE, table_id, rows, writing)

    async def _write_arriving(self, table_id: int, rows: pa.Table, writing: Writing) -> None:
        await self._write_spooled(INSERT, table_id, rows, writing)

    async def _write_spooled(self, command: str, table_id: int, rows: pa.Table, writing: Writing) -> None:
        """Write all rows of one leaf.  Those that an UPDATE changes or deletes have the old columns before the new ones."""
        width, has_olds = len(self._write.names), command != INSERT
        leaf = self._leaves.of(self._keys.tree.by_id[table_id], writing.run.execution)
        part, own, steps = leaf.part_of(writing), leaf.compiled.write.target.rows, leaf.steps(self._number, command)
        # Foreign keys see the new version of a row that leaves, with its generated columns.
        listed = (leaf.steps(self._number, UPDATE)[0], *steps) if (self._command, command) == (UPDATE, DELETE) else steps
        is_many = rows.num_rows > bulk_limits.ROWS_ONE_BY_ONE_MAX or rows.nbytes > bulk_limits.BLOCK_BYTES_MIN
        if is_many and all(each.has_columns for each in listed) and not part.is_disturbed:
            async with part.by_columns(deletes=command == DELETE):
                async for batch in batches_of(rows):
                    olds = table_batch(own, leaf.row_of(batch.columns)) if has_olds else None
                    made = table_batch(own, leaf.row_of(batch.columns[-width:]))
                    for each in listed:
                        made = await each.columns(olds, made, part)
            return
        layouts = self._write.target.rows.layout.columns * (rows.num_columns // width)
        async for batch in batches_of(rows):
            for some in slices(range(batch.num_rows), len(layouts)):
                both = list(datum_rows(layouts, batch[some.start : some.stop]))
                old_rows, new_rows = [leaf.row_of(row) for row in both] if has_olds else (), [leaf.row_of(row[-width:]) for row in both]
                for each in listed:
                    new_rows = list(await each.rows(old_rows, new_rows, part))
                await turn()
            await part.store()


class RouteWithTriggers(Route, BatchStep):
    """The step if leaves have triggers for rows.  A batch first completes all rows, leaf by leaf, and then writes them in their order."""

    def __init__(self, leaves: Leaves[Any], action: Action) -> None:
        super().__init__(leaves, action, is_row_by_row=True, shares_table=False)
        self.rest = _WriteCompleted(self)

    async def try_rows(self, olds: Rows, rows: Rows, writing: Writing, leeway: Leeway) -> tuple[Rows, Rows] | None:
        """Fire the BEFORE triggers.  They may only compute, because those of a later leaf may fail, and no row may leave its leaf."""
        made = list(rows)
        for leaf, places in self._by_leaf(olds or map(partial(within_bounds, self._write), rows), writing):
            own_olds, own = [leaf.row_of(olds[at]) for at in places] if olds else [], [leaf.row_of(rows[at]) for at in places]
            (complete, _), part = leaf.steps(self._number, self._command), leaf.part_of(writing)
            if part.is_disturbed or (completed := await _completed(complete, own_olds, own, part)) is None:
                return None
            may_leave = self._command == UPDATE or (self._command == INSERT and complete.is_row_by_row)
            for some in slices(list(zip(places, completed)), len(leaf.places)):
                for at, row in some:
                    if may_leave and not stays(self._leaves, leaf, row):
                        return None
                    made[at] = leaf.whole_row(row)
                await pause(some)
        return olds, made

    async def write_completed(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Give completed rows to the other steps of their leaves.  Only adjacent rows go together, because AFTER triggers see the order."""
        made, leaf_ids = list[Row](), [self._keys.leaf_of(row).table_id for row in olds or rows]
        for table_id, adjacent in groupby(range(len(rows)), leaf_ids.__getitem__):
            leaf, places = self._leaves.of(self._keys.tree.by_id[table_id], writing.run.execution), list(adjacent)
            own_olds, own = [leaf.row_of(olds[at]) for at in places] if olds else [], [leaf.row_of(rows[at]) for at in places]
            made += await self._finished(leaf, leaf.steps(self._number, self._command)[1], own_olds, own, leaf.part_of(writing))
        writing.count += len(made)
        return made


class _WriteCompleted(WriteStep):
    """Writes the rows of a batch after `RouteWithTriggers` has fired their BEFORE triggers."""

    def __init__(self, route: RouteWithTriggers) -> None:
        self._route = route

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        return await self._route.write_completed(olds, rows, writing)


async def _completed(steps: WriteSteps, olds: Rows, rows: Rows, part: Writing) -> Rows | None:
    """Complete the rows of a leaf on trial.  Return None if each must go alone."""
    if not steps.is_row_by_row:
        return await steps.all_rows(olds, rows, part)
    if steps.batched is None or (begun := await steps.batched.begin(olds, rows, part, Leeway(skips=False, writes=False))) is None:
        return None
    return await steps.batched.after.all_rows(*begun, part)
