"""Opens the query of a cursor that has effects: it locks rows, or makes calls.

If possible these happen when the rows are fetched (`fetched_rows`).  Otherwise opening locks all rows.  As in PostgreSQL, FETCH leaves out
a row that the transaction has changed or deleted since.
"""

from collections.abc import AsyncIterator, Sequence

import pyarrow as pa

from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.execute.plans.fetched_rows import FetchedRows
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.plan.operators import LockedTable
from dsdb.sql.plan.tree.effects import with_locked_keys
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.rows.result_columns import batch_of_rows, rows_of_batch
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.cursor import RowKeys
from dsdb.sql.session.state.result import as_batches
from dsdb.sql.session.state.waiting_batches import WaitingBatches
from dsdb.sql.table.table_rows import Row


class _InMemory(WaitingBatches):
    """Batches that need no spool, and must not be read before they are fetched."""

    async def hold(self) -> None:
        """Do nothing."""


async def open_with_effects(plan: QueryPlan, execution: Execution, *, with_keys: bool) -> tuple[WaitingBatches, RowKeys | None]:
    """Return the rows of a query.  with_keys: it locks them, and the cursor needs their keys."""
    services = execution.services
    if not with_keys:
        first = await plan.first_part(execution, 0)
        return FetchedRows(first, services) if first.rest else services.waiting(as_batches(first), first.columns), None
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
) -> tuple[WaitingBatches, RowKeys]:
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

    return _InMemory(unchanged(), batch.schema, execution.services.engine.spool), fetched
