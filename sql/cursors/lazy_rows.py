"""The rows of a cursor whose query has effects: it locks rows, or calls volatile functions.

If possible, FETCH causes the effects of its own rows (`dsdb.sql.execute.operators.on_demand`).  Otherwise opening the cursor locks all
rows.  As in PostgreSQL, FETCH leaves out a row that the transaction has changed or deleted since.
"""

import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial

import pyarrow as pa

from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.session.cursors import Way
from dsdb.sql.plan.operators import LockedTable
from dsdb.sql.plan.tree.effects import with_locked_keys
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.rows.result_columns import arrow_schema, batch_of_rows, rows_of_batch
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.cursors import Cursor, RowKeys
from dsdb.sql.session.state.holdable_batches import HoldableBatches
from dsdb.sql.session.state.result import Result, as_batches
from dsdb.sql.table.table_rows import Row

PART_ROWS = 2_048
"""Rows that are computed at a time, before they go to a spool."""


class FetchedRows(HoldableBatches):
    """Batches that end where the rows that were asked for do.

    first: the first part of the query's result.  keys: gets the keys that follow the columns of each row, at `places`.
    """

    def __init__(self, first: Result, services: Services, keys: RowKeys | None = None, places: Sequence[Sequence[int]] = ()) -> None:
        columns = first.columns[: len(first.columns) - sum(map(len, places))]
        super().__init__(None, arrow_schema(columns), services.duckdb.spool)
        self.rest = first.rest
        self._columns, self._keys, self._places = columns, keys, places
        self.count = 0
        """The rows that were computed."""
        self._kept.append(self._batch_of(first.rows or []))

    async def compute(self, total: int, execution: Execution) -> None:
        """Compute rows in a statement until there are so many, or no more.  Raises SqlErrors."""
        assert self.rest is not None, "as `pending_fetch` checks"
        if execution.session.transaction is not None:
            # A replay could not repeat the effects.
            execution.session.transaction.journal.close()
        with self._spool().part(self._schema) as part:
            while self.count < total and not self.rest.is_over:
                await part.add(self._batch_of(await self.rest.take(min(total - self.count, PART_ROWS), execution)))
            self._table = await part.finish()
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


def pending_fetch(cursor: Cursor, way: Way, count: int) -> Callable[[Execution], Awaitable[None]] | None:
    """Return the function that computes the rows up to where a FETCH moves a cursor; None if it has them."""
    batches = cursor.batches
    total = (count if count >= 0 else sys.maxsize) if way is Way.ABSOLUTE else cursor.position + count
    if not isinstance(batches, FetchedRows) or batches.rest is None or batches.rest.is_over or batches.count >= total:
        return None
    return partial(batches.compute, total)


class _InMemory(HoldableBatches):
    """Batches that need no spool, and must not be read before they are fetched."""

    async def hold(self) -> None:
        """Do nothing."""


async def open_with_effects(plan: QueryPlan, execution: Execution, *, with_keys: bool) -> tuple[HoldableBatches, RowKeys | None]:
    """Return the rows of a query.  with_keys: it locks them, and the cursor needs their keys."""
    services = execution.services
    if not with_keys:
        first = await plan.first_part(execution, 0)
        return FetchedRows(first, services) if first.rest else services.holdable(as_batches(first), first.columns), None
    query, tables = with_locked_keys(plan.query)
    first = await QueryPlan(query).first_part(execution, 0)
    places = [[query.tree.columns.index(name) for name in each.key] for each in tables]
    keys = RowKeys(tuple([each.table for each in tables]), [])
    if first.rest and first.rest.locks_rows:
        return FetchedRows(first, services, keys, places), keys
    rows: HeldRows[Row] = HeldRows("the rows that the statement reads need")
    if first.rest:
        rows.take(await first.rest.take(ALL, execution))
    async for batch in as_batches(first):
        rows.take(rows_of_batch(batch, first.columns))
    keys.rows.extend([tuple([tuple([row[place] for place in of_table]) for of_table in places]) for row in rows])
    return await _unchanged_rows([row[: len(plan.columns)] for row in rows], keys, tables, plan, execution)


async def _unchanged_rows(
    rows: list[Row], found: RowKeys, tables: Sequence[LockedTable], plan: QueryPlan, execution: Execution
) -> tuple[HoldableBatches, RowKeys]:
    """Return locked rows one in a batch, so that each is checked when it is fetched."""
    encoders = [table.key_of for table in tables]
    keys = [[key_of(values) for key_of, values in zip(encoders, of_row)] for of_row in found.rows]
    every = list(dict.fromkeys(key for of_row in keys for key in of_row))
    stored, txn = dict(zip(every, await execution.txn.get(every))), execution.txn
    batch, fetched = batch_of_rows(rows, plan.columns), RowKeys(found.tables, [])

    async def unchanged() -> AsyncIterator[pa.RecordBatch]:
        for at, of_row in enumerate(keys):
            if await txn.get(of_row) == [stored[key] for key in of_row]:
                fetched.rows.append(found.rows[at])
                yield batch.slice(at, 1)

    return _InMemory(unchanged(), batch.schema, execution.services.duckdb.spool), fetched
