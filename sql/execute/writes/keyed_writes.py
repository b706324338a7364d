"""The sources of the most frequent writes, which need no tree of operators: one row of VALUES, and the rows at whole primary keys.

They serve a write with one action whose scalars need no plan, and give their rows to the same steps as `mutate`.

Not here: batches of runs of such a statement (`point_runs`).
"""

from collections.abc import Sequence
from functools import partial

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.writes.bound_write import Write
from dsdb.sql.bind.writes.statement import plain_write
from dsdb.sql.catalog.code.triggers import BEFORE
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.execute.operators.expressions import positions_of
from dsdb.sql.execute.operators.matching_rows import lock_ahead, lock_matching, present
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.evaluate import compile_row, compile_scalar
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.access.spans import KeyAccess, key_access
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.counts import ScanCounter
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum


class _KeyedWrite:
    """scalars: of the write node; outputs: of RETURNING."""

    def __init__(self, write: Write, scalars: Sequence[Scalar], outputs: Sequence[Scalar]) -> None:
        compiled = CompiledWrite(write, scalars, None)
        self.write, self.triggers, self.positions = write, compiled.triggers, compiled.positions
        self.steps = compiled.steps(write.actions[0], compiled.columns)
        self._returned = compile_row(outputs, positions_of(write.names)) if outputs else None


class RowInsert(_KeyedWrite):
    """An INSERT of one row."""

    async def run(self, execution: Execution) -> tuple[int, list[Row]]:
        """Insert the row.  Return the number of rows, and those of RETURNING."""
        writing = Writing(self.write.writer, self.triggers, begin_run(execution), execution)
        rows = await self.steps.rows((), ((),), writing)
        await writing.finish()
        return writing.count, [] if self._returned is None or not rows else [self._returned(rows[0], execution.parameters)]


class KeyedChange(_KeyedWrite):
    """An UPDATE or DELETE of the rows at whole primary keys."""

    def __init__(self, write: Write, scalars: Sequence[Scalar], outputs: Sequence[Scalar], access: KeyAccess) -> None:
        super().__init__(write, scalars, outputs)
        self.keys = access.key_finder()
        """Returns the keys for some parameters."""
        self.filters = [compile_scalar(condition, positions_of(write.names)) for condition in access.residual]
        """The conditions that the keys do not decide."""
        self.deletes = write.deletes
        self.counter = ScanCounter(write.table, [write.table.primary])

    async def run(self, execution: Execution) -> tuple[int, list[Row]]:
        """Change the rows.  Return their number, and the rows of RETURNING."""
        is_weak, parameters = execution.is_weak, execution.parameters
        if execution.next_parameters and not (is_weak and self.filters):
            await lock_ahead(execution, self.keys, deletes=self.deletes)
        keys = self.keys(parameters)
        if is_weak:
            strength, match = execution.write_strength(deletes=self.deletes), partial(self._matching, parameters)
            found = await lock_matching(execution, keys, match, strength, has_conditions=bool(self.filters))
        else:
            found = await self._matching(parameters, present(keys, await execution.get_for_update(keys, deletes=self.deletes)))
        self.counter.note(execution, 1, len(found))
        olds, writing = list(found.values()), Writing(self.write.writer, self.triggers, begin_run(execution), execution, self.positions)
        rows = await (self.steps.rows if len(olds) == 1 else self.steps.all_rows)(olds, olds, writing)
        await writing.finish()
        return writing.count, [] if self._returned is None else [self._returned(row, parameters) for row in rows]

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


def keyed_write(query: WholeQuery) -> RowInsert | KeyedChange | None:
    """Compile a bound statement, if it needs no operators."""
    plain = plain_write(query)
    if plain is None:
        return None
    write, scalars, outputs = plain
    if write.conflict is not None or not all(map(is_immediate, [*scalars, *outputs])):
        return None
    # The source must not see what a trigger for the statement writes, which takes a `Snapshot`.
    if write.triggers is not None and any(
        each.descriptor.timing == BEFORE and not each.descriptor.is_row for each in write.triggers.triggers
    ):
        return None
    if write.command == INSERT:
        return RowInsert(write, scalars, outputs)
    if write.command not in (UPDATE, DELETE) or write.may_repeat_rows:
        return None
    conditions = query.sources[0].conditions()
    access = key_access(write.table, conditions, query.sources[0].positions) if all(map(is_immediate, conditions)) else None
    return KeyedChange(write, scalars, outputs, access) if access is not None and access.is_point else None
