"""The quicker way of the most frequent writes: an INSERT of one row, and an UPDATE or DELETE by primary key.

They do what `mutate` does in the same order, without a tree of operators.  A positive test allows them (`keyed_write`): the write has
one action and no step but these, and none of its scalars must wait.

    INSERT            assign ▸ sequences ▸ BEFORE triggers ▸ generated columns, NOT NULL, CHECK ▸ write ▸ queue ▸ RETURNING
    UPDATE, DELETE    lock and get the rows ▸ conditions ▸ assign ▸ the same steps

Not here: many runs of such a statement at once (`point_runs`).
"""

from collections.abc import Awaitable, Sequence
from functools import partial
from typing import Any

from sqlglot import exp

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.evaluate import compile_row, compile_scalar
from dsdb.sql.bind.scalars.inlining import column, constant, row_maker
from dsdb.sql.bind.writes.bound_write import Write
from dsdb.sql.bind.writes.statement import plain_write
from dsdb.sql.catalog.code.triggers import BEFORE
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.operators.expressions import positions_of
from dsdb.sql.execute.operators.matching_rows import lock_ahead, lock_matching, present
from dsdb.sql.execute.writes.new_rows import NumberedColumn
from dsdb.sql.execute.writes.row_writes import RowWrites
from dsdb.sql.execute.writes.triggers import compile_triggers
from dsdb.sql.plan.spans import KeyAccess, key_access
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum


class _KeyedWrite:
    """scalars: of the write node; outputs: of RETURNING."""

    def __init__(self, write: Write, scalars: Sequence[exp.Expr], outputs: Sequence[exp.Expr]) -> None:
        action, positions = write.actions[0], positions_of(write.names)
        self.write = write
        self.triggers = compile_triggers(write.triggers)
        assigned = {position: compile_scalar(scalars[number], positions) for position, number in zip(action.positions, action.values)}
        others = (lambda _: constant(None)) if write.command == INSERT else column
        self._new_row = row_maker([assigned.get(at) or others(at) for at in range(len(write.names))])
        """Returns the row with its assigned values, for the old row and the parameters."""
        self._returned = compile_row(outputs, positions) if outputs else None


class RowInsert(_KeyedWrite):
    """An INSERT of one row."""

    def __init__(self, write: Write, scalars: Sequence[exp.Expr], outputs: Sequence[exp.Expr]) -> None:
        super().__init__(write, scalars, outputs)
        self._numbered = [NumberedColumn(each, write) for each in write.actions[0].numbered]

    async def run(self, execution: Execution) -> tuple[int, list[Row]]:
        """Insert the row.  Return the number of rows, and those of RETURNING."""
        write, parameters = self.write, execution.parameters
        row: Sequence[Datum] = self._new_row((), parameters)
        for numbered in self._numbered:
            row = filled = list(row)
            await numbered.fill((filled,), 0, execution)
        triggers = self.triggers
        if triggers is not None and triggers.before_row:
            kept = await triggers.before(INSERT, None, tuple(row), execution)
            rows = () if kept is None else (write.rules.completed(kept, parameters),)
        else:
            rows = (write.rules.completed(row, parameters),)
        # An AFTER trigger must not fire for a duplicate that only the commit would find.
        has_after = triggers is not None and triggers.has_after
        await write.writer.insert(rows, execution, set(), reads_first=has_after)
        execution.note_changed(write.target.table, len(rows))
        if triggers is not None and has_after:
            await triggers.after(INSERT, (), rows, execution)
            await triggers.end(execution)
        return len(rows), [] if self._returned is None or not rows else [self._returned(rows[0], parameters)]


class KeyedChange(_KeyedWrite):
    """An UPDATE or DELETE of the rows at whole primary keys."""

    def __init__(self, write: Write, scalars: Sequence[exp.Expr], outputs: Sequence[exp.Expr], access: KeyAccess) -> None:
        super().__init__(write, scalars, outputs)
        self.keys = access.key_finder()
        """Returns the keys for some parameters."""
        self.filters = [compile_scalar(condition, positions_of(write.names)) for condition in access.residual]
        """The conditions that the keys do not decide."""
        self._positions = write.rules.with_generated(write.actions[0].positions)
        self.deletes = write.deletes
        table = write.table
        is_parent = bool(table.referenced_by) or any(key.parent_id == table.table_id for key in table.foreign_keys)
        moves_keys = write.writer.moves_keys(self._positions) or any(index.reads(self._positions) for index in write.writer.deferrable)
        self.is_independent = self.triggers is None and not (is_parent if write.command == DELETE else moves_keys)
        """Whether a run concerns only its own rows: it has no trigger, changes no unique key, and removes none that may be referred to."""

    def changed(self, old: Row, parameters: Sequence[Datum]) -> Row | None:
        """Return the new version of a row; None if it is deleted.  Raises SqlErrors."""
        if self.write.command == DELETE:
            return None
        return self.write.rules.completed(self._new_row(old, parameters), parameters)

    def store(self, changes: Sequence[tuple[Row, Any]], execution: Execution) -> Awaitable[None]:
        """Write pairs of an old row and what `changed` has made of it, in order."""
        if self.write.command == DELETE:
            return self.write.writer.delete([old for old, _ in changes], execution)
        return self.write.writer.update(changes, self._positions, execution)

    async def run(self, execution: Execution) -> tuple[int, list[Row]]:
        """Change the rows.  Return their number, and the rows of RETURNING."""
        if execution.next_parameters and not (execution.is_weak and self.filters):
            await lock_ahead(execution, self.keys, deletes=self.deletes)
        parameters, width = execution.parameters, len(self.write.names)
        keys, match = self.keys(parameters), partial(self._matching, parameters)
        if execution.is_weak:
            strength = execution.write_strength(deletes=self.deletes)
            found = await lock_matching(execution, keys, match, strength, has_conditions=bool(self.filters))
        else:
            found = await match(present(keys, await execution.get_for_update(keys, deletes=self.deletes)))
        if self.triggers is not None:
            return await self._run_triggers(list(found.values()), execution)
        changes: list[tuple[Row, Row | None]] = []
        for part in slices(list(found.values()), width):
            changes += [(row, self.changed(row, parameters)) for row in part]
            await pause(part)
        await self.store(changes, execution)
        execution.note_changed(self.write.target.table, len(changes))
        return len(changes), [] if self._returned is None else [self._returned(new or old, parameters) for old, new in changes]

    async def _matching(self, parameters: Sequence[Datum], stored: dict[bytes, bytes]) -> dict[bytes, Row]:
        """Return the rows that satisfy the conditions."""
        decode, filters, found = self.write.target.rows.decode, self.filters, dict[bytes, Row]()
        for part in slices(list(stored), len(self.write.names)):
            for key in part:
                row = decode(stored[key])
                if not filters or all(holds(row, parameters) is True for holds in filters):
                    found[key] = row
            await pause(part)
        return found

    async def _run_triggers(self, rows: Sequence[Row], execution: Execution) -> tuple[int, list[Row]]:
        write, parameters, made = self.write, execution.parameters, list[Row]()
        writes = RowWrites(write.writer, self.triggers, execution, execution, self._positions)
        for part in slices(rows, len(write.names)):
            for old in part:
                row = await writes.change(old, None if self.deletes else self._new_row(old, parameters), write.rules.completed)
                if row is not None and self._returned is not None:
                    made.append(self._returned(row, parameters))
            await pause(part)
        await writes.finish()
        return writes.count, made


def keyed_write(query: WholeQuery) -> RowInsert | KeyedChange | None:
    """Return the quicker way of a bound statement, if it has one."""
    plain = plain_write(query)
    if plain is None:
        return None
    write, scalars, outputs = plain
    action = write.actions[0]
    if write.conflict is not None or action.new_checks or action.view_checks or not all(map(is_immediate, [*scalars, *outputs])):
        return None
    if write.triggers is not None and any(
        each.descriptor.timing == BEFORE and not each.descriptor.is_row for each in write.triggers.triggers
    ):
        return None
    if write.command == INSERT:
        return RowInsert(write, scalars, outputs)
    if write.command not in (UPDATE, DELETE) or action.numbered or write.may_repeat_rows:
        return None
    conditions = query.sources[0].conditions()
    access = key_access(write.table, conditions, query.sources[0].positions) if all(map(is_immediate, conditions)) else None
    return KeyedChange(write, scalars, outputs, access) if access is not None and access.is_point else None
