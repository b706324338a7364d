"""The quicker way of the most frequent writes: an INSERT of one row, and an UPDATE or DELETE by primary key.

They do what `mutate` does in the same order, without a tree of operators.  A positive test allows them (`keyed_write`): the write has
one action and no step but these, and none of its scalars must wait.

    INSERT            assign ▸ sequences ▸ generated columns, NOT NULL, CHECK ▸ write ▸ RETURNING
    UPDATE, DELETE    lock and get the rows ▸ conditions ▸ assign ▸ generated columns, NOT NULL, CHECK ▸ write ▸ RETURNING

Not here: many runs of such a statement at once (`point_runs`).
"""

from collections.abc import Awaitable, Sequence
from typing import Any

from sqlglot import exp

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.evaluate import compile_row, compile_scalar
from dsdb.sql.bind.scalars.inlining import column, constant, row_maker
from dsdb.sql.bind.writes.bound_write import Write
from dsdb.sql.bind.writes.statement import plain_write
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.execute.dml.new_rows import NumberedColumn
from dsdb.sql.execute.operators.expressions import positions_of
from dsdb.sql.execute.services import Execution
from dsdb.sql.plan.spans import KeyAccess, key_access
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.slices import pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum


class _KeyedWrite:
    """scalars: of the write node; outputs: of RETURNING."""

    def __init__(self, write: Write, scalars: Sequence[exp.Expr], outputs: Sequence[exp.Expr]) -> None:
        action, positions = write.actions[0], positions_of(write.names)
        self.write = write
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
        rows = (write.rules.completed(row, parameters),)
        await write.writer.insert(rows, execution, set())
        execution.note_changed(write.target.table, 1)
        return 1, [] if self._returned is None else [self._returned(rows[0], parameters)]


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
        self.is_independent = not (is_parent if write.command == DELETE else write.writer.moves_keys(self._positions))
        """Whether a run concerns only its own rows: it changes no unique key, and removes no key that a foreign key may refer to."""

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
        if execution.next_parameters:
            await execution.lock_ahead(self.keys, deletes=self.deletes)
        parameters, target = execution.parameters, self.write.target
        stored = await execution.get_for_update(self.keys(parameters), deletes=self.deletes)
        changes: list[tuple[Row, Row | None]] = []
        for part in slices(stored, len(self.write.names)):
            for row in map(target.rows.decode, filter(None, part)):
                if not self.filters or all(holds(row, parameters) is True for holds in self.filters):
                    changes.append((row, self.changed(row, parameters)))
            await pause(part)
        await self.store(changes, execution)
        execution.note_changed(target.table, len(changes))
        return len(changes), [] if self._returned is None else [self._returned(new or old, parameters) for old, new in changes]


def keyed_write(query: WholeQuery) -> RowInsert | KeyedChange | None:
    """Return the quicker way of a bound statement, if it has one."""
    plain = plain_write(query)
    if plain is None:
        return None
    write, scalars, outputs = plain
    action = write.actions[0]
    if write.conflict is not None or action.new_checks or action.view_checks or not all(map(is_immediate, [*scalars, *outputs])):
        return None
    if write.command == INSERT:
        return RowInsert(write, scalars, outputs)
    if write.command not in (UPDATE, DELETE) or action.numbered or write.may_repeat_rows:
        return None
    conditions = query.sources[0].conditions()
    access = key_access(write.table, conditions, query.sources[0].positions) if all(map(is_immediate, conditions)) else None
    return KeyedChange(write, scalars, outputs, access) if access is not None and access.is_point else None
