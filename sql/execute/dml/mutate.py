"""The operator that performs every INSERT, UPDATE, DELETE and MERGE.

    source ─▶ choose each row's action ─▶ compute and check new rows ─▶ write rows and indexes │ ON CONFLICT ─▶ give them to RETURNING
    (`source_rows`)                       (`new_rows`)                  (`TableWriter`)         (`on_conflict`)

The writer notes changed keys, and the statement checks its foreign keys at its end (`foreign_keys`).  Many rows of a query are inserted
as Arrow columns, by the same way as COPY, if the write has no step that this way lacks (`Write.bulk_binder`).

Invariants:
- A write reads all rows of its source before it writes the first, and writes all whatever its consumer wants.
- A statement changes no row twice.  UPDATE and DELETE skip a row that comes again, also from another part of WITH; MERGE raises 21000.
- New unique keys are checked against the rows that remain, so a write that changes such keys writes all its rows together.
"""

from collections.abc import Sequence
from contextlib import aclosing

import pyarrow as pa

from dsdb.sql.bind.writes.bound_write import MERGE, NOTHING
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import CardinalityViolationError
from dsdb.sql.execute.copy.ingest import write_many
from dsdb.sql.execute.dml.new_rows import CompiledAction
from dsdb.sql.execute.dml.on_conflict import OnConflict
from dsdb.sql.execute.dml.source_rows import SourceRows
from dsdb.sql.execute.dml.statement_writes import StatementWrites, writes_of
from dsdb.sql.execute.dml.whole_rows import WholeRows
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Consumer, Producer, Run, give
from dsdb.sql.execute.query.engine_runs import row_parts
from dsdb.sql.memory_budget import HeldRows
from dsdb.sql.plan.operators import Mutate
from dsdb.sql.slices import pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import stored_type

ROWS_ONE_BY_ONE_MAX = 2_048
"""More rows of a query are inserted as Arrow columns."""


class _Changes:
    """The changes of one run of a write that are computed but not yet written."""

    def __init__(self, statement: StatementWrites) -> None:
        self.statement = statement
        self.inserted: list[Row] = []
        self.updated: list[tuple[Row, Row]] = []
        self.deleted: list[Row] = []
        self.returned: HeldRows[Row] = HeldRows("the written rows need")
        self.held: HeldRows[Row] = HeldRows("the rows to change need")
        """Of a write that stores all its changes together: the rows of its source."""
        self.added_keys: set[bytes] = set()
        """Unique keys of the rows that it has inserted."""
        self.source_rows = self.written_rows = 0


def compile_mutate(mutate: Mutate, compile_: Compile) -> Producer:
    """Compile a write."""
    return _Mutation(mutate, compile_).produce


class _Mutation:
    def __init__(self, mutate: Mutate, compile_: Compile) -> None:
        self._write = write = mutate.write
        self._source = SourceRows(mutate, compile_)
        self._actions = [CompiledAction(action, write, mutate.scalars, mutate.source.columns, compile_) for action in write.actions]
        self._conflict = None if write.conflict is None else OnConflict(mutate, self._actions[0], compile_)
        updates = [action for action in write.actions if action.command == UPDATE]
        self._positions = write.rules.with_generated([position for action in updates for position in action.assigned])
        """Positions of the columns that updates may change."""
        self._is_at_once = bool(updates) and write.writer.moves_keys(self._positions)
        self._width = len(write.names)
        self._has_siblings = mutate.has_siblings
        self._is_bulk = write.bulk_binder is not None and write.is_statement and not mutate.has_siblings
        """Whether many rows may be inserted as Arrow columns, unless a `Snapshot` hides the newest rows."""

    async def produce(self, run: Run, consume: Consumer, wanted: int) -> int:
        """Perform the write, and give the written rows if it has RETURNING."""
        write, execution, changes = self._write, run.execution, _Changes(writes_of(run))
        if self._conflict is not None and execution.next_parameters:
            await self._conflict.lock_ahead(execution)
        found = await self._source.read(run)
        if not isinstance(found, pa.Table):
            await self._compute(found, changes, run)
        elif len(found) > ROWS_ONE_BY_ONE_MAX and self._is_bulk and execution.txn is changes.statement.txn:
            changes.written_rows = await self._insert_many(found, run)
        else:
            parts, found = row_parts(found, self._source.columns), ()
            async with aclosing(parts):
                async for part in parts:
                    await self._compute(part, changes, run)
                    if not self._is_at_once:
                        await self._store(changes, run)
        await self._store(changes, run)
        execution.note_changed(write.table, changes.written_rows)
        if write.is_statement:
            changes.statement.row_count = changes.written_rows
        return await give(changes.returned, run, consume, wanted) if changes.returned else wanted

    async def _compute(self, rows: Sequence[Row], changes: _Changes, run: Run) -> None:
        """Add the changes for some rows of the source."""
        for part in slices(rows, self._width) if rows else ():
            left = part
            if self._is_at_once:
                changes.held.take(part)
            for action in self._actions:
                taken, left = await action.split(left, run)
                if taken and action.action.command != NOTHING:
                    await self._act(action, taken, changes, run)
            changes.source_rows += len(part)
            await pause(part)

    async def _act(self, action: CompiledAction, rows: Sequence[Row], changes: _Changes, run: Run) -> None:
        write, command, width = self._write, action.action.command, self._width
        if command != INSERT and (write.may_repeat_rows or self._has_siblings):
            rows = self._untouched(rows, changes.statement.touched)
        if action.action.old_checks:
            await action.check_old(rows, run)
        if command == DELETE:
            made: Sequence[Row] = [row[:width] for row in rows]
            changes.deleted += made
        else:
            made = await action.new_rows(rows, run, changes.source_rows)
            if command == INSERT:
                changes.inserted += made
            else:
                changes.updated += zip([row[:width] for row in rows], made)
        if write.is_returning and self._conflict is None:
            changes.returned.take(made if write.command == INSERT else [new + row[width:] for new, row in zip(made, rows)])

    def _untouched(self, rows: Sequence[Row], touched: set[bytes]) -> list[Row]:
        """Return the rows that the statement has not changed yet, and note them.  Raises CardinalityViolationError."""
        key_of, found = self._write.target.rows.key, []
        for row in rows:
            key = key_of(row)
            if key not in touched:
                touched.add(key)
                found.append(row)
            elif self._write.command == MERGE:
                hint = "Ensure that not more than one source row matches any one target row."
                raise CardinalityViolationError("MERGE command cannot affect row a second time", hint=hint)
        return found

    async def _store(self, changes: _Changes, run: Run) -> None:
        """Write the computed changes: first those that free keys, then those that take them."""
        write, statement = self._write, changes.statement
        deleted, updated, inserted = changes.deleted, changes.updated, changes.inserted
        changes.deleted, changes.updated, changes.inserted = [], [], []
        if deleted:
            await write.writer.delete(deleted, statement)
        if updated:
            await write.writer.update(updated, self._positions, statement)
        if inserted and self._conflict is not None:
            inserted = await self._conflict.write(inserted, statement, run)
            if write.is_returning:
                changes.returned.take(inserted)
        elif inserted:
            # The commit can check that keys are new only if the statement has not written them, and has not decided by their absence.
            reads_first = self._has_siblings or write.command == MERGE
            await write.writer.insert(inserted, statement, changes.added_keys, reads_first=reads_first)
        if self._has_siblings:
            statement.touched.update(map(write.target.rows.key, [*inserted, *(new for _, new in updated)]))
        changes.written_rows += len(deleted) + len(updated) + len(inserted)

    async def _insert_many(self, found: pa.Table, run: Run) -> int:
        write, execution = self._write, run.execution
        assert write.bulk_binder is not None, "checked by the caller"
        sequences = {each.sequence.sequence_id: each.sequence for each in write.actions[0].numbered}
        types = [stored_type(column.type) for column in self._source.columns]
        whole = WholeRows(write.target, write.given, types, write.bulk_binder, sequences.__getitem__)
        await execution.check_and_release_catalog()
        return await write_many(found, whole, write.writer, execution)
