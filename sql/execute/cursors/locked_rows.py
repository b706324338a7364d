"""The rows of a cursor FOR UPDATE.

DECLARE locks all of them.  As in PostgreSQL, FETCH leaves out a row that the transaction has changed or deleted since.
"""

from collections.abc import AsyncIterator

import pyarrow as pa

from dsdb.sql.execute.cursors.cursor import RowKeys
from dsdb.sql.execute.cursors.waiting_batches import WaitingBatches
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.services import Execution
from dsdb.sql.plan.tree.effects import with_locked_keys
from dsdb.sql.rows.result_columns import batch_of_rows
from dsdb.sql.table.table_rows import Row, rows_of


class _InMemory(WaitingBatches):
    """Batches that need no spool, and must not be read before they are fetched."""

    async def hold(self) -> None:
        """Do nothing."""


async def locked_rows(plan: QueryPlan, execution: Execution) -> tuple[list[Row], RowKeys]:
    """Run a query that locks its rows.  Return them, and their keys."""
    query, tables = with_locked_keys(plan.query)
    found = await QueryPlan(query).rows(execution)
    places = [[query.engine_names.index(name) for name in each.key] for each in tables]
    keys = [tuple([tuple([row[place] for place in of_table]) for of_table in places]) for row in found]
    return [row[: len(plan.columns)] for row in found], RowKeys(tuple([each.table for each in tables]), keys)


async def locked_batches(plan: QueryPlan, execution: Execution) -> tuple[WaitingBatches, RowKeys]:
    """Do as `locked_rows`, but return the rows one in a batch, so that each is checked when it is fetched."""
    rows, found = await locked_rows(plan, execution)
    encoders = [rows_of(table).key_of for table in found.tables]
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
