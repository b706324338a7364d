"""The rows of a cursor whose query has effects, which happen when the rows are fetched (`operators.on_demand`)."""

import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import pyarrow as pa

from dsdb.sql.parse.session.cursors import Way
from dsdb.sql.rows.result_columns import arrow_schema, batch_of_rows
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.cursor import Cursor, RowKeys
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.waiting_batches import WaitingBatches
from dsdb.sql.table.table_rows import Row

PART_ROWS = 2_048
"""Rows that are computed at a time, before they go to a spool."""


class FetchedRows(WaitingBatches):
    """Batches that end where the rows that were asked for do.

    first: the first part of the query's result.  keys: gets the keys that follow the columns of each row, at `places`.
    """

    def __init__(self, first: Result, services: Services, keys: RowKeys | None = None, places: Sequence[Sequence[int]] = ()) -> None:
        columns = first.columns[: len(first.columns) - sum(map(len, places))]
        super().__init__(None, arrow_schema(columns), services.engine.spool)
        self.rest = first.rest
        self._columns, self._keys, self._places = columns, keys, places
        self.count = 0
        """The rows that were computed."""
        self._kept.append(self._batch_of(first.rows or []))

    async def compute(self, total: int, execution: Execution) -> None:
        """Compute rows in a statement until there are so many, or no more.  Raises SqlErrors."""
        assert self.rest is not None, "as `lacking_rows` checks"
        if execution.session.transaction is not None:
            # A replay could not repeat the effects.
            execution.session.transaction.journal.close()
        with self._spool().part(self._schema) as part:
            while self.count < total and not self.rest.is_over:
                await part.add(self._batch_of(await self.rest.take(min(total - self.count, PART_ROWS), execution)))
            self._table = part.table()
        self._kept += self._table.to_batches()

    def _batch_of(self, rows: Sequence[Row]) -> pa.RecordBatch:
        self.count += len(rows)
        if self._keys is not None:
            self._keys.rows.extend([tuple([tuple([row[at] for at in of_table]) for of_table in self._places]) for row in rows])
        return batch_of_rows([row[: len(self._columns)] for row in rows], self._columns)

    async def aclose(self) -> None:
        """Forget the rest."""
        self.rest = None
        await super().aclose()


def lacking_rows(cursor: Cursor, way: Way, count: int) -> Callable[[Execution], Awaitable[None]] | None:
    """Return the function that computes the rows up to where a FETCH moves a cursor; None if it has them."""
    batches = cursor.batches
    total = (count if count >= 0 else sys.maxsize) if way is Way.ABSOLUTE else cursor.position + count
    if not isinstance(batches, FetchedRows) or batches.rest is None or batches.rest.is_over or batches.count >= total:
        return None
    return partial(batches.compute, total)
