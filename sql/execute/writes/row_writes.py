"""The rows that one run of a write changes: passes them through the triggers, gathers them, and stores them together.

    `before` ▸ the caller completes and checks the row ▸ `add` ▸ … ▸ `store`

Rows are stored when a trigger's function is about to run a statement, which must see them, and else at the caller's pace.  So a trigger
that only computes values leaves a write its batches.

Invariants:
- A row is replaced or deleted only as it is stored, so its index entries are those of the old row.  If a nested statement has changed it
  since the source was read, the write fails with 27000.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from operator import is_not

from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import SqlError
from dsdb.sql.errors.triggers import TriggeredChangeError
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.writes.triggers import TableTriggers
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import CHECKED_KEYS_MAX, IndexEntries, TableWriter, WritingStatement
from dsdb.storage.datum import Datum


class _StoreError(Exception):
    """Carries the error of an earlier row through a trigger's function, whose handlers must not catch it."""


class RowWrites:
    """The changes of one run of a write.

    positions: of the columns that its updates set; reads_first: the commit cannot check that inserted keys are new, because the statement
    may have written them, or has decided by their absence.
    """

    def __init__(
        self,
        writer: TableWriter,
        triggers: TableTriggers | None,
        statement: WritingStatement,
        execution: Execution,
        positions: Collection[int] = (),
        *,
        reads_first: bool = False,
    ) -> None:
        self._writer, self._triggers, self._statement, self._execution = writer, triggers, statement, execution
        self._positions = positions
        # An AFTER trigger must not fire for a duplicate that only the commit would find.
        self._reads_first = reads_first or statement.is_in_block or (triggers is not None and triggers.has_after)
        self._inserted: list[Row] = []
        self._updated: list[tuple[Row, Row]] = []
        self._deleted: list[Row] = []
        self._added_keys: set[bytes] = set()
        """Unique keys of the rows that it has inserted without reading them."""
        self._is_watched = False
        """Whether a trigger has run statements.  Then each row is stored at once, so that its error comes before the next trigger."""
        self.count = 0
        """Number of the rows that were added."""

    async def before(self, command: str, old: Row | None, new: Row | None) -> Row | None:
        """Fire the BEFORE or INSTEAD OF triggers for a row, if there are any.  Return the row to write or delete; None to skip it."""
        triggers = self._triggers
        if triggers is None or command not in triggers.before_row:
            return old if new is None else new
        if self._is_watched:
            await self.store()
        if old is not None and self.is_disturbed:
            await self._check_unchanged([old], "updated")
        try:
            row = await triggers.before(command, old, new, self._execution, self._store_for_trigger)
        except _StoreError as carrier:
            raise carrier.args[0] from None
        if row is not None and old is not None and new is not None:
            self._positions = {*self._positions, *[at for at, differs in enumerate(map(is_not, row, new)) if differs]}
        return row

    @contextmanager
    def seen_by_functions(self) -> Iterator[None]:
        """Store the rows whenever a function that the write calls is about to run a statement."""
        execution = self._execution
        outside, execution.store_rows = execution.store_rows, self._store_for_trigger
        try:
            yield
        except _StoreError as carrier:
            raise carrier.args[0] from None
        finally:
            execution.store_rows = outside

    async def _store_for_trigger(self) -> None:
        self._is_watched = True
        try:
            await self.store()
        except SqlError as error:
            raise _StoreError(error) from None

    async def add(self, command: str, olds: Sequence[Row], news: Sequence[Row]) -> None:
        """Add checked rows, and queue their AFTER triggers.  olds, news: empty if the command has none."""
        self.count += len(olds or news)
        if self._writer.table.is_view:
            return
        if command == INSERT:
            self._inserted += news
        elif command == UPDATE:
            self._updated += zip(olds, news)
        else:
            self._deleted += olds
        if self._triggers is not None and self._triggers.queues_rows:
            await self._triggers.after(command, olds, news, self._execution)

    async def store(self, known: Collection[IndexEntries] = ()) -> None:
        """Write the added rows: first those that free keys, then those that take them.  known: as for `TableWriter.insert`."""
        writer, statement = self._writer, self._statement
        if deleted := self._deleted:
            self._deleted = []
            if self.is_disturbed:
                await self._check_unchanged(deleted, "deleted")
            await writer.delete(deleted, statement)
        if updated := self._updated:
            self._updated = []
            if self.is_disturbed:
                await self._check_unchanged([old for old, _ in updated], "updated")
            await writer.update(updated, self._positions, statement)
        if inserted := self._inserted:
            self._inserted = []
            seen, known = set[bytes]() if self._reads_first else self._added_keys, () if self.is_disturbed else known
            await writer.insert(inserted, statement, seen, reads_first=self._reads_first, known=known)

    async def change(self, old: Row, new: Row | None, complete: Callable[[Row, Sequence[Datum]], Row]) -> Row | None:
        """Do all steps but `store` for one row that is updated, or deleted without `new`.  Return the written or deleted row, if any."""
        row = await self.before(DELETE if new is None else UPDATE, old, new)
        if row is not None and new is None:
            await self.add(DELETE, (old,), ())
        elif row is not None:
            row = complete(row, self._execution.parameters)
            await self.add(UPDATE, (old,), (row,))
        return row

    async def finish(self) -> None:
        """Store the remaining rows, and queue the AFTER triggers for the statement."""
        await self.store()
        self._execution.note_changed(self._writer.table, self.count)
        if self._triggers is not None and self._triggers.has_after:
            await self._triggers.end(self._execution)

    @property
    def is_disturbed(self) -> bool:
        """Whether nested statements have changed rows of the table."""
        return self._writer.table.table_id in self._execution.written_by_nested and not self._writer.table.is_view

    async def _check_unchanged(self, olds: Sequence[Row], verb: str) -> None:
        rows = self._writer.rows
        for begin in range(0, len(olds), CHECKED_KEYS_MAX):
            some = olds[begin : begin + CHECKED_KEYS_MAX]
            for old, stored in zip(some, await self._statement.txn.get(list(map(rows.key, some)))):
                if stored is None or rows.value(rows.decode(stored)) != rows.value(old):
                    raise TriggeredChangeError(
                        f"tuple to be {verb} was already modified by an operation triggered by the current command",
                        hint="Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
                    )
