"""The operator that performs every INSERT, UPDATE, DELETE and MERGE.

    source ─▶ choose each row's action ─▶ assign ▸ BEFORE triggers ▸ check ─▶ write rows and indexes │ ON CONFLICT ─▶ give them to RETURNING
    (`source_rows`)                       (`new_rows`, `row_writes`)          (`TableWriter`)         (`on_conflict`)

Foreign keys and AFTER triggers wait in the statement's queue until its end (`statement_end`).  Many rows are written as Arrow columns if
the write has no step that this way lacks: inserted as by COPY (`Write.bulk_binder`), or by `many_changes`, `many_merges` or `many_upserts`.

Invariants:
- A write reads all rows of its source before it writes the first, unless it `is_streamed`.  It writes all whatever its consumer wants.
- A statement changes no row twice.  UPDATE and DELETE skip a row that comes again, also from another part of WITH; MERGE raises 21000.
- New unique keys are checked against the rows that remain, so a write that changes such keys writes all its rows together, unless
  a trigger's statements must see them earlier.
"""

from collections.abc import Callable, Sequence
from contextlib import aclosing
from functools import cache
from typing import TypeAlias

import pyarrow as pa

from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING, Action
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.execute.connection.result import Result
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.engine_runs import row_parts, table_of
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, give
from dsdb.sql.execute.writes.bulk_changes import may_write_columns
from dsdb.sql.execute.writes.ingest import write_many
from dsdb.sql.execute.writes.many_changes import ManyChanges
from dsdb.sql.execute.writes.many_merges import ManyMerges, merged_twice
from dsdb.sql.execute.writes.many_upserts import ManyUpserts, MovedKeyError
from dsdb.sql.execute.writes.new_rows import CompiledAction
from dsdb.sql.execute.writes.on_conflict import OnConflict
from dsdb.sql.execute.writes.row_writes import RowWrites
from dsdb.sql.execute.writes.source_rows import SourceRows
from dsdb.sql.execute.writes.statement_writes import StatementWrites, writes_of
from dsdb.sql.execute.writes.triggers import compile_triggers
from dsdb.sql.execute.writes.whole_rows import WholeRows
from dsdb.sql.plan.operators import Mutate
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import stored_type

TRIGGER_COST = 50
"""Work of one row's triggers, for `Meter`."""

_Many: TypeAlias = ManyChanges | ManyMerges | ManyUpserts


class _Changes:
    """The state of one run of a write."""

    def __init__(self, statement: StatementWrites, rows: RowWrites) -> None:
        self.statement, self.rows = statement, rows
        self.proposed: list[Row] = []
        """Rows that ON CONFLICT has yet to decide on."""
        self.returned: HeldRows[Row] = HeldRows("the written rows need")
        self.held: HeldRows[Row] = HeldRows("the rows to change need")
        """Of a write that stores all its changes together: the rows of its source."""
        self.new_keys: list[bytes] = []
        """Of a write with siblings: the primary keys of the rows that it is about to store."""
        self.source_rows = 0


def compile_mutate(mutate: Mutate, compile_: Compile) -> Producer:
    """Compile a write."""
    return _Mutation(mutate, compile_).produce


def _leaves_rows_alone(mutate: Mutate) -> bool:
    """Tell whether a MERGE may leave matched rows unchanged, by conditions that can be evaluated twice."""
    conditions = [mutate.scalars[action.condition] for action in mutate.write.actions if action.condition is not None]
    return mutate.write.command == MERGE and all(map(is_immediate, conditions))


class _Mutation:
    def __init__(self, mutate: Mutate, compile_: Compile) -> None:
        self._write = write = mutate.write
        self._source = SourceRows(mutate, compile_, self._changing if _leaves_rows_alone(mutate) else None)
        self._actions = [CompiledAction(action, write, mutate.scalars, mutate.source.columns, compile_) for action in write.actions]
        self._conflict = None if write.conflict is None else OnConflict(mutate, self._actions[0], compile_)
        updates = [action for action in write.actions if action.command == UPDATE]
        self._is_at_once = bool(updates) and write.writer.moves_keys(write.rules.with_generated(_assigned(updates)))
        of_conflict = [] if write.conflict is None or write.conflict.update is None else [write.conflict.update]
        self._positions = write.rules.with_generated(_assigned([*updates, *of_conflict]))
        """Positions of the columns that updates may change."""
        self._triggers = triggers = compile_triggers(write.triggers)
        self._is_row_by_row = triggers is not None and bool(triggers.before_row or (triggers.queues_rows and write.command == MERGE))
        self._is_row_by_row |= mutate.calls_volatile
        """Whether each row takes all steps before the next, because triggers or volatile functions show the order."""
        self._calls_volatile = mutate.calls_volatile
        self._stream = compile_(mutate.source) if mutate.is_streamed else None
        self._width = len(write.names)
        self._has_siblings = mutate.has_siblings
        self._is_bulk = not (mutate.shares_table or mutate.calls_volatile or write.table.is_view or (triggers and triggers.needs_rows))
        """Whether many rows may be written as Arrow columns."""
        many = ManyMerges if write.command == MERGE else ManyChanges if write.command != INSERT else None
        of_many = ManyUpserts if self._conflict is not None and ManyUpserts.can_run(mutate) else many
        self._many = None if of_many is None else _compiled_once(of_many, mutate, self._source.columns, self._positions, compile_)
        """Compiles the write for Arrow columns, once its rows turn out to be many."""

    async def produce(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Perform the write, and give the written rows if it has RETURNING."""
        write, execution, statement = self._write, run.execution, writes_of(run)
        reads_first = self._has_siblings or write.command == MERGE or self._conflict is not None
        rows = RowWrites(write.writer, self._triggers, statement, execution, self._positions, reads_first=reads_first)
        changes = _Changes(statement, rows)
        if self._triggers is not None:
            await self._triggers.begin(execution)
        if self._conflict is not None and execution.next_parameters:
            await self._conflict.lock_ahead(execution)
        if self._calls_volatile:
            with rows.seen_by_functions():
                await self._take_source(changes, run)
        else:
            await self._take_source(changes, run)
        await self._store(changes, run)
        await rows.finish()
        if write.is_statement:
            statement.row_count = rows.count
        return await give(changes.returned, run, consume, wanted) if changes.returned else wanted

    async def _take_source(self, changes: _Changes, run: Run) -> None:
        """Add the changes for all rows of the source."""

        async def take(rows: Sequence[Row]) -> int:
            before = changes.source_rows
            await self._compute(rows, changes, run)
            if changes.source_rows // bulk_limits.ROWS_ONE_BY_ONE_MAX > before // bulk_limits.ROWS_ONE_BY_ONE_MAX:
                await self._store(changes, run)
            return ALL

        if self._stream is not None:
            await self._stream(run, take, ALL)
            return
        write, execution, found = self._write, run.execution, await self._source.read(run)
        is_bulk = len(found) > bulk_limits.ROWS_ONE_BY_ONE_MAX and self._is_bulk and not changes.rows.is_disturbed
        if is_bulk and self._many is not None and may_write_columns(write.writer, execution, changes.statement):
            if not isinstance(found, pa.Table):
                found = await table_of(Result("", columns=self._source.columns, rows=list(found)), execution)
            try:
                changes.rows.count = await self._many().write(found, run, changes.returned.take)
            except MovedKeyError as moved:
                async with aclosing(moved.parts) as parts:
                    async for changes.proposed in parts:
                        await self._store(changes, run)
        elif not isinstance(found, pa.Table):
            await self._compute(found, changes, run)
        elif is_bulk and write.bulk_binder is not None and write.is_statement and execution.txn is changes.statement.txn:
            changes.rows.count = await self._insert_many(found, run)
        else:
            parts, found = row_parts(found, self._source.columns), ()
            async with aclosing(parts):
                async for part in parts:
                    await self._compute(part, changes, run)
                    if not self._is_at_once:
                        await self._store(changes, run)

    async def _compute(self, rows: Sequence[Row], changes: _Changes, run: Run) -> None:
        """Add the changes for some rows of the source."""
        for part in slices(rows, self._width) if rows else ():
            if self._is_at_once:
                changes.held.take(part)
            if not self._is_row_by_row:
                await self._choose(part, changes, run)
                await pause(part)
                continue
            for row in part:
                await self._choose((row,), changes, run)
                if changes.proposed:
                    await self._store(changes, run)
                if run.meter.spend(TRIGGER_COST):
                    await run.pause()

    async def _choose(self, rows: Sequence[Row], changes: _Changes, run: Run) -> None:
        left = rows
        for action in self._actions:
            taken, left = await action.split(left, run)
            if taken and action.action.command != NOTHING:
                await self._act(action, taken, changes, run)
        changes.source_rows += len(rows)

    async def _changing(self, rows: Sequence[Row], run: Run) -> Sequence[Row]:
        """Return the rows that get an UPDATE or a DELETE."""
        found: list[Row] = []
        for action in self._actions:
            taken, rows = await action.split(rows, run)
            found += taken if action.action.command in (UPDATE, DELETE) else ()
        return found

    async def _act(self, action: CompiledAction, rows: Sequence[Row], changes: _Changes, run: Run) -> None:
        write, command, width = self._write, action.action.command, self._width
        is_noted = command != INSERT and (write.may_repeat_rows or self._has_siblings) and not write.table.is_view
        if is_noted and not (rows := self._untouched(rows, changes.statement.touched)):
            return
        if action.action.old_checks:
            await action.check_old(rows, run)
        olds: Sequence[Row] = () if command == INSERT else [row[:width] for row in rows]
        news: Sequence[Row] = () if command == DELETE else await action.proposed(rows, run, changes.source_rows)
        if self._is_row_by_row:
            kept = await changes.rows.before(command, olds[0] if olds else None, news[0] if news else None)
            if kept is None:
                if is_noted:
                    changes.statement.touched.discard(write.target.rows.key(olds[0]))
                return
            news = news and (kept,)
        if news:
            news = await action.completed(news, run)
        if self._conflict is not None:
            changes.proposed += news
            return
        await changes.rows.add(command, olds, news)
        self._note_written(news, changes)
        if write.is_returning:
            changes.returned.take(news if write.command == INSERT else [made + row[width:] for made, row in zip(news or olds, rows)])

    def _note_written(self, news: Sequence[Row], changes: _Changes) -> None:
        if self._has_siblings and not self._write.table.is_view:
            changes.new_keys += map(self._write.target.rows.key, news)

    def _untouched(self, rows: Sequence[Row], touched: set[bytes]) -> list[Row]:
        """Return the rows that the statement has not changed yet, and note them.  Raises CardinalityViolationError."""
        key_of, found = self._write.target.rows.key, []
        for row in rows:
            key = key_of(row)
            if key not in touched:
                touched.add(key)
                found.append(row)
            elif self._write.command == MERGE:
                raise merged_twice()
        return found

    async def _store(self, changes: _Changes, run: Run) -> None:
        """Write the computed changes."""
        if self._conflict is not None and changes.proposed:
            proposed, changes.proposed = changes.proposed, []
            written = await self._conflict.write(proposed, changes.rows, changes.statement, run)
            self._note_written(written, changes)
            if self._write.is_returning:
                changes.returned.take(written)
        else:
            await changes.rows.store()
        if changes.new_keys:
            changes.statement.touched.update(changes.new_keys)
            changes.new_keys.clear()

    async def _insert_many(self, found: pa.Table, run: Run) -> int:
        write, execution = self._write, run.execution
        assert write.bulk_binder is not None, "checked by the caller"
        sequences = {each.sequence.sequence_id: each.sequence for each in write.actions[0].numbered}
        types = [stored_type(column.type) for column in self._source.columns]
        whole = WholeRows(write.target, write.given, types, write.bulk_binder, sequences.__getitem__)
        await execution.check_and_release_catalog()
        return await write_many(found, whole, write.writer, execution)


def _compiled_once(kind: Callable[..., _Many], *arguments: object) -> Callable[[], _Many]:
    return cache(lambda: kind(*arguments))


def _assigned(actions: Sequence[Action]) -> list[int]:
    return [position for action in actions for position in action.assigned]
