"""The open cursors of a session, and the results that its client still reads.

Invariants:
- Before another statement runs, what is still to be read waits in a spool.
- Cursors end with their transaction, and with a rollback to a savepoint before them.  Those WITH HOLD stay after COMMIT.
"""

import weakref
from collections.abc import Callable

from dsdb.sql.errors import ProgramLimitError, SqlError
from dsdb.sql.session.state.cursor import Cursor
from dsdb.sql.session.state.waiting_batches import WaitingBatches

CURSORS_MAX = 1_000
"""Cursors of one session."""


class DuplicateCursorError(SqlError):
    """A cursor of this name is open."""

    sqlstate = "42P03"


class UndefinedCursorError(SqlError):
    """No cursor of this name is open."""

    sqlstate = "34000"


class OpenCursors:
    """The cursors of a session, by name."""

    def __init__(self) -> None:
        self._cursors: dict[str, Cursor] = {}
        # Results that are no cursors.  Their readers may drop them.
        self._results: list[weakref.ref[WaitingBatches]] = []
        self.opened = 0
        """Number of cursors that were ever opened."""

    def __bool__(self) -> bool:
        return bool(self._cursors or self._results)

    def __contains__(self, name: str) -> bool:
        return name in self._cursors

    def named(self) -> list[tuple[str, Cursor]]:
        """Return the cursors with their names, oldest first."""
        return list(self._cursors.items())

    def note_result(self, batches: WaitingBatches) -> None:
        """Remember a result, whose rest waits as soon as another statement runs."""
        self._results.append(weakref.ref(batches))

    async def hold(self, *, with_cursors: bool) -> None:
        """Read the rest of all results into spools.  with_cursors: also that of cursors."""
        results, self._results = self._results, []
        for result in results:
            if (waiting := result()) is not None:
                await waiting.hold()
        if with_cursors:
            for cursor in self._cursors.values():
                await cursor.batches.hold()

    def check_free(self, name: str) -> None:
        """Raise DuplicateCursorError if there is a cursor of this name, and ProgramLimitError if there are too many."""
        if name in self._cursors:
            raise DuplicateCursorError(f'cursor "{name}" already exists')
        if len(self._cursors) >= CURSORS_MAX:
            raise ProgramLimitError(f"a session has at most {CURSORS_MAX} cursors", hint="CLOSE some.")

    def add(self, name: str, cursor: Cursor) -> None:
        """Open a cursor.  Raises as `check_free`."""
        self.check_free(name)
        self.opened += 1
        cursor.number = self.opened
        self._cursors[name] = cursor

    def find(self, name: str) -> Cursor:
        """Return a cursor.  Raises UndefinedCursorError."""
        cursor = self._cursors.get(name)
        if cursor is None:
            raise UndefinedCursorError(f'cursor "{name}" does not exist')
        return cursor

    async def close(self, name: str) -> None:
        """Close a cursor.  Raises UndefinedCursorError."""
        cursor = self.find(name)
        del self._cursors[name]
        await cursor.close()

    async def close_all(self) -> None:
        """Close all cursors."""
        await self._close_where(lambda cursor: True)

    async def close_after(self, number: int) -> None:
        """Close the cursors that were opened after so many others."""
        await self._close_where(lambda cursor: cursor.number > number)

    async def persist(self) -> None:
        """Before COMMIT, read the rest of the cursors WITH HOLD, and close the others.  Raises the errors of their queries."""
        await self._close_where(lambda cursor: not cursor.is_held)
        for cursor in self._cursors.values():
            if not cursor.is_committed:
                await cursor.batches.hold()
                cursor.batches.check()

    async def end_transaction(self, *, is_committed: bool) -> None:
        """Close the cursors that end with their transaction."""
        self._results = []
        if not self._cursors:
            return
        await self._close_where(lambda cursor: not cursor.is_committed and not (is_committed and cursor.is_held))
        for cursor in self._cursors.values():
            cursor.is_committed = True

    async def _close_where(self, ends: Callable[[Cursor], bool]) -> None:
        for name, cursor in list(self._cursors.items()):
            if ends(cursor):
                del self._cursors[name]
                await cursor.close()
