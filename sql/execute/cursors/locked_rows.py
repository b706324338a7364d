"""The rows of a cursor FOR UPDATE.

DECLARE locks all of them.  As in PostgreSQL, FETCH leaves out a row that the transaction has changed or deleted since.
"""

from collections.abc import AsyncIterator, Mapping, Sequence

import pyarrow as pa

from dsdb.sql.execute.cursors.waiting_batches import WaitingBatches
from dsdb.sql.execute.operators.locks import key_finder
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.services import Execution
from dsdb.sql.plan.tree.effects import with_locked_keys
from dsdb.sql.ports import Transaction
from dsdb.sql.rows.result_columns import batch_of_rows


class _InMemory(WaitingBatches):
    """Batches that need no spool, and must not be read before they are fetched."""

    async def hold(self) -> None:
        """Do nothing."""


async def locked_batches(plan: QueryPlan, execution: Execution) -> WaitingBatches:
    """Run a query that locks its rows.  Return them one in a batch, so that each is checked when it is fetched."""
    query, tables = with_locked_keys(plan.query)
    found = await QueryPlan(query).rows(execution)
    keys = list(map(key_finder(tables, query.engine_names), found))
    every = list(dict.fromkeys(key for of_row in keys for key in of_row))
    stored = dict(zip(every, await execution.txn.get(every)))
    batch = batch_of_rows([row[: len(plan.columns)] for row in found], plan.columns)
    return _InMemory(_unchanged(batch, keys, stored, execution.txn), batch.schema, execution.services.engine.spool)


async def _unchanged(
    batch: pa.RecordBatch, keys: Sequence[list[bytes]], stored: Mapping[bytes, bytes | None], txn: Transaction
) -> AsyncIterator[pa.RecordBatch]:
    for at, of_row in enumerate(keys):
        if await txn.get(of_row) == [stored[key] for key in of_row]:
            yield batch.slice(at, 1)
