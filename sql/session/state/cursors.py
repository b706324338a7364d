"""The cursors of a session, and the results that its client still reads.  A cursor has the rows of a query, and a position among them.

    position   0            1 … n    n + 1
               before all   a row    after the last

Rows are read from the query when they are needed.  With NO SCROLL, those before the position are forgotten; without SCROLL, only if there
are many, or memory is short.  With SCROLL, all rows are read first, into a spool.

Invariants:
- The rows are those at DECLARE, whatever the session changes meanwhile, except under FOR UPDATE.
- Before another statement runs, the unread rows go to a spool.
- Cursors end with their transaction, and with a rollback to a savepoint before them.  Those WITH HOLD stay after COMMIT.

Not here: which rows FETCH and MOVE name (`dsdb.sql.cursors`).
"""

import sys
import weakref
from bisect import bisect_left
from collections.abc import AsyncIterator, Callable
from typing import NamedTuple

import pyarrow as pa

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import FeatureNotSupportedError, ObjectNotInStateError, ProgramLimitError, SqlError
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.state.holdable_batches import HoldableBatches
from dsdb.sql.table.table_rows import Row

KEPT_BYTES_MAX = 16 << 20
"""Rows behind the position that a cursor keeps if DECLARE says neither SCROLL nor NO SCROLL."""
CURSORS_MAX = 1_000
"""Cursors of one session."""


class InvalidCursorStateError(SqlError):
    """A cursor is on no row of the table that a statement changes."""

    sqlstate = "24000"


class RowKeys(NamedTuple):
    """The primary keys in a cursor FOR UPDATE.  tables: those that it locks; rows: the key in each, for the rows read so far."""

    tables: tuple[TableDescriptor, ...]
    rows: list[tuple[Row, ...]]


class Cursor:
    """An open cursor.  is_scrollable: None if DECLARE does not say."""

    def __init__(
        self,
        columns: tuple[ResultColumn, ...],
        batches: HoldableBatches,
        *,
        is_scrollable: bool | None = False,
        is_binary: bool = False,
        is_held: bool = False,
        statement: str = "",
        keys: RowKeys | None = None,
    ) -> None:
        self._keys = keys
        self.statement = statement
        """The text of its query."""
        self.columns = columns
        self.batches = batches
        self.is_binary = is_binary
        self.is_held = is_held
        """Whether it outlives its transaction."""
        self.is_committed = False
        """Whether its transaction has committed."""
        self.number = 0
        """How many cursors the session had opened with it."""
        self.position = 0
        self.is_scrollable = is_scrollable
        # Batches that were read, and for each the number of its last row.
        self._read: list[pa.RecordBatch] = []
        self._ends: list[int] = []
        self._read_bytes = 0
        self._holding = Holding()
        # Number of rows before the first batch that is kept.
        self._forgotten = 0

    @property
    def _last(self) -> int:
        return self._ends[-1] if self._ends else self._forgotten

    async def find(self, row: int) -> bool:
        """Return whether there is a row of this number, from 1.  Raises the errors of the query."""
        assert row >= 1, row
        if row <= self._forgotten:
            raise _only_forward()
        if self.is_scrollable and self.batches.is_streaming:
            await self.batches.hold()
        while self._last < row:
            batch = await anext(self.batches, None)
            if batch is None:
                return False
            if batch.num_rows:
                self._ends.append(self._last + batch.num_rows)
                self._read.append(batch)
                self._read_bytes += batch.nbytes
                self._forget(row)
        return True

    def _forget(self, row: int) -> None:
        """Forget batches before a row, unless the cursor may go back to them."""
        kept_bytes_max = {True: sys.maxsize, None: KEPT_BYTES_MAX, False: 0}[self.is_scrollable]
        count = 0
        if kept_bytes_max == KEPT_BYTES_MAX and not self._holding.cover(self._read_bytes):
            kept_bytes_max = self._holding.size
        while self._read_bytes > kept_bytes_max and self._ends[count] < min(row, self._last):
            self._read_bytes -= self._read[count].nbytes
            count += 1
        if count:
            self._forgotten = self._ends[count - 1]
            del self._read[:count], self._ends[:count]

    async def count(self) -> int:
        """Return the number of rows."""
        await self.find(sys.maxsize)
        return self._last

    async def forward(self, rows_max: int) -> AsyncIterator[pa.RecordBatch]:
        """Yield the next rows, and move to the last of them, or behind the last row if there are fewer."""
        while rows_max:
            first = self.position + 1
            if not await self.find(first):
                self.position = self._last + 1
                return
            at = bisect_left(self._ends, first)
            batch = self._read[at]
            part = batch.slice(first - 1 - (self._ends[at] - batch.num_rows), rows_max)
            self.position += part.num_rows
            rows_max -= part.num_rows
            yield part

    async def backward(self, rows_max: int) -> AsyncIterator[pa.RecordBatch]:
        """Yield the rows before the position, the nearest first, and move to the last of them, or before the first row."""
        while rows_max:
            last = self.position - 1
            if last < 1:
                self.position = 0
                return
            self.check_back(last)
            await self.find(last)
            at = bisect_left(self._ends, last)
            batch = self._read[at]
            end = last - (self._ends[at] - batch.num_rows)
            begin = max(end - rows_max, 0)
            self.position -= end - begin
            rows_max -= end - begin
            yield batch.take(pa.array(range(end - 1, begin - 1, -1), pa.int64()))

    def current_key(self, name: str, table_id: int, table: str) -> Row:
        """Return the primary key that the current row has in a table.  Raises InvalidCursorStateError, FeatureNotSupportedError."""
        keys = self._keys
        if keys is None:
            raise FeatureNotSupportedError(f'WHERE CURRENT OF needs a cursor FOR UPDATE, which "{name}" is not', hint="Add FOR UPDATE.")
        ids = [each.table_id for each in keys.tables]
        if ids.count(table_id) != 1:
            problem = "has multiple FOR UPDATE/SHARE references" if table_id in ids else "does not have a FOR UPDATE/SHARE reference"
            raise InvalidCursorStateError(f'cursor "{name}" {problem} to table "{table}"')
        if not 1 <= self.position <= self._last:
            raise InvalidCursorStateError(f'cursor "{name}" is not positioned on a row')
        return keys.rows[self.position - 1][ids.index(table_id)]

    def check_back(self, row: int) -> None:
        """Raise ObjectNotInStateError if the cursor cannot go back to a row."""
        if (self.is_scrollable is False and row <= self.position) or 1 <= row <= self._forgotten:
            raise _only_forward()

    async def close(self) -> None:
        """Stop the query, and forget the rows."""
        self._read, self._ends = [], []
        self._holding.close()
        await self.batches.aclose()


def _only_forward() -> ObjectNotInStateError:
    return ObjectNotInStateError("cursor can only scan forward", hint="Declare it with SCROLL option to enable backward scan.")


class DuplicateCursorError(SqlError):
    """A cursor of this name is open."""

    sqlstate = "42P03"


class UndefinedCursorError(SqlError):
    """No cursor of this name is open."""

    sqlstate = "34000"


class OpenCursors:
    """The cursors of a session, by name."""

    def __init__(self) -> None:
        self.by_name: dict[str, Cursor] = {}
        self.results: list[weakref.ref[HoldableBatches]] = []
        """Results that are no cursors.  Their rest waits as soon as another statement runs, unless their readers have dropped them."""
        self.opened = 0
        """Number of cursors that were ever opened."""
        self.lookups = 0
        """Number of calls of `find`, after each of which a cursor may have moved."""

    def __bool__(self) -> bool:
        return bool(self.by_name or self.results)

    def __contains__(self, name: str) -> bool:
        return name in self.by_name

    async def hold(self, *, with_cursors: bool) -> None:
        """Read the rest of all results into spools.  with_cursors: also that of cursors."""
        results, self.results = self.results, []
        for result in results:
            if (waiting := result()) is not None:
                await waiting.hold()
        if with_cursors:
            for cursor in self.by_name.values():
                await cursor.batches.hold()

    def check_free(self, name: str) -> None:
        """Raise DuplicateCursorError if there is a cursor of this name, and ProgramLimitError if there are too many."""
        if name in self.by_name:
            raise DuplicateCursorError(f'cursor "{name}" already exists')
        if len(self.by_name) >= CURSORS_MAX:
            raise ProgramLimitError(f"a session has at most {CURSORS_MAX} cursors", hint="CLOSE some.")

    def add(self, name: str, cursor: Cursor) -> None:
        """Open a cursor.  Raises as `check_free`."""
        self.check_free(name)
        self.opened += 1
        cursor.number = self.opened
        self.by_name[name] = cursor

    def find(self, name: str) -> Cursor:
        """Return a cursor.  Raises UndefinedCursorError."""
        self.lookups += 1
        cursor = self.by_name.get(name)
        if cursor is None:
            raise UndefinedCursorError(f'cursor "{name}" does not exist')
        return cursor

    async def close(self, name: str) -> None:
        """Close a cursor.  Raises UndefinedCursorError."""
        cursor = self.find(name)
        del self.by_name[name]
        await cursor.close()

    async def close_all(self) -> None:
        """Close all cursors."""
        await self._close_where(lambda cursor: True)

    async def close_after(self, number: int) -> None:
        """Close the cursors that were opened after the first `number` ones."""
        await self._close_where(lambda cursor: cursor.number > number)

    async def persist(self) -> None:
        """Before COMMIT, read the rest of the cursors WITH HOLD, and close the others.  Raises the errors of their queries."""
        await self._close_where(lambda cursor: not cursor.is_held)
        for cursor in self.by_name.values():
            if not cursor.is_committed:
                await cursor.batches.hold()
                cursor.batches.check()

    async def end_transaction(self, *, is_committed: bool) -> None:
        """Close the cursors that end with their transaction."""
        self.results = []
        if not self.by_name:
            return
        await self._close_where(lambda cursor: not cursor.is_committed and not (is_committed and cursor.is_held))
        for cursor in self.by_name.values():
            cursor.is_committed = True

    async def _close_where(self, ends: Callable[[Cursor], bool]) -> None:
        for name, cursor in list(self.by_name.items()):
            if ends(cursor):
                del self.by_name[name]
                await cursor.close()
