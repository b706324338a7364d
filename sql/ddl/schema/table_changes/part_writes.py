"""Writes one part of a schema change's work among rows that statements change at the same time, and chooses the size of the parts.

Invariants:
- An online part never waits for a lock while its block holds up other writers.  It is tried again with fewer rows instead.
"""

from collections.abc import Callable
from typing import TypeVar

from dsdb.sql.ddl.schema.table_changes.work_parts import WorkParts
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.ordered_rows import Ordered, values_of
from dsdb.sql.ports.transactions import Transaction, TransactionRetryError
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.table.table_rows import TableRows
from dsdb.storage.columnar.blocks.provisional import RowAction

PART_ROWS_MIN = 64

T = TypeVar("T")


class PartSize:
    """The number of rows in a part.  It grows while parts commit, and shrinks when they conflict with statements."""

    def __init__(self, rows: int, rows_max: int) -> None:
        self.rows = min(rows, rows_max)
        self._rows_max = rows_max
        self._is_tried = False
        """Whether an attempt has begun since the last commit."""

    def begin_attempt(self) -> int:
        """Return the size for an attempt at a part."""
        if self._is_tried:
            self.rows = max(min(PART_ROWS_MIN, self.rows), self.rows // 2)
        self._is_tried = True
        return self.rows

    def note_commit(self) -> None:
        """Let the next part be larger."""
        self.rows, self._is_tried = min(self.rows + self.rows // 4, self._rows_max), False


async def in_thread(txn: Transaction, rows: TableRows, work: Callable[[], T]) -> T:
    """Call a function in the worker thread of bulk writes, if there is one."""
    writer = txn.block_writer(rows.layout)
    return work() if writer is None else await writer.run_in_thread(work)


async def write_part(txn: Transaction, rows: TableRows, ordered: Ordered, parts: WorkParts) -> None:
    """Put or delete about as many rows as a block takes.  Raises PortError, SqlErrors about values."""
    keys = ordered.keys
    if len(keys) >= bulk_limits.PART_BLOCK_ROWS_MIN and (writer := txn.block_writer(rows.layout)) is not None:
        await writer.begin(keys[0], keys[-1])
        ordered = ordered.take(await writer.change(keys, ordered.columns, ordered.actions))
        if ordered.keys and not parts.is_block:
            raise TransactionRetryError("another transaction has locked a row of the table", ordered.keys[0])
    await write_singly(txn, rows, ordered)


async def write_singly(txn: Transaction, rows: TableRows, ordered: Ordered) -> None:
    """Write rows through the transaction's buffer, whether or not their keys exist."""
    for places in slices(range(len(ordered.keys)), 1) if ordered.keys else ():
        part = ordered.part(places.start, places.stop)
        for key, value, action in zip(part.keys, values_of(rows, part.batch()), part.actions.tolist()):
            if action == RowAction.DELETE:
                txn.delete(key)
            else:
                txn.put(key, value)
        if txn.is_full:
            await txn.flush()
        await pause(places)
