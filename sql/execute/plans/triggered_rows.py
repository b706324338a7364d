"""Writes the rows of COPY or an import one by one, because the table's triggers need them.

batch ─▶ for each row: BEFORE or INSTEAD OF triggers ▸ generated columns, policies, NOT NULL, CHECK ─▶ `RowWrites`
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pyarrow as pa
import trio

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import RowRules, Target, bind_writer
from dsdb.sql.bind.writes.triggers import bind_triggers
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.plans.row_policy import RowPolicy
from dsdb.sql.execute.writes.ingest import Ingest, open_ingest
from dsdb.sql.execute.writes.row_writes import RowWrites
from dsdb.sql.execute.writes.triggers import compile_triggers
from dsdb.sql.table.writer import CHECKED_KEYS_MAX
from dsdb.storage.encoding.row_arrow import array_to_datums

PAUSE_ROWS = 64
"""Other tasks run after so many rows."""


class CopyTarget:
    """The table or view into which rows are copied, with its triggers and policies.  Raises SqlErrors."""

    def __init__(self, target: Target, binder: StatementBinder) -> None:
        table = target.table
        self.writer = bind_writer(target, binder)
        self.allows = RowPolicy(table, binder).allows if binder.access.is_filtered(table) else None
        self.triggers = compile_triggers(bind_triggers(table, binder, (INSERT,)))
        self.checks_rows = table.is_view or (self.triggers is not None and self.triggers.needs_rows)
        """Whether its ingest computes generated columns and checks the rows, so that the caller need not."""
        self._rules = RowRules(target, binder)

    @asynccontextmanager
    async def open(self, execution: Execution, *, is_unchecked: bool = False) -> AsyncIterator[Ingest]:
        """Begin an ingest, between the triggers for the statement.  is_unchecked: the rows need their checks in any case."""
        if self.triggers is not None:
            await self.triggers.begin(execution)
        if self.checks_rows or is_unchecked:
            yield _TriggeredIngest(self, self._rules, execution)
        else:
            async with open_ingest(self.writer, execution) as ingest:
                yield ingest
        if self.triggers is not None:
            await self.triggers.end(execution)


class _TriggeredIngest:
    """Implements `Ingest`."""

    def __init__(self, target: CopyTarget, rules: RowRules, execution: Execution) -> None:
        self._target, self._rules, self._execution = target, rules, execution
        self._writes = RowWrites(target.writer, target.triggers, execution, execution)

    async def write(self, rows: pa.RecordBatch) -> None:
        """Pass rows through the triggers, and write those that remain."""
        writes, rules, execution, table = self._writes, self._rules, self._execution, self._target.writer.rows
        for begin in range(0, rows.num_rows, PAUSE_ROWS):
            for given in zip(*map(array_to_datums, table.layout.columns, rows.slice(begin, PAUSE_ROWS).columns)):
                kept = await writes.before(INSERT, None, given)
                if kept is None:
                    continue
                made = rules.with_generated_values((kept,), execution.parameters)
                if self._target.allows is not None and not all(await self._target.allows(made, execution)):
                    raise InsufficientPrivilegeError(f'new row violates row-level security policy for table "{table.table.name}"')
                rules.check_rows(made, execution.parameters)
                await writes.add(INSERT, (), made)
            if (begin + PAUSE_ROWS) % CHECKED_KEYS_MAX == 0:
                await writes.store()
            await trio.lowlevel.checkpoint()
        await writes.store()

    async def finish(self) -> int:
        """Return the number of written rows."""
        return self._writes.count
