"""Takes many rows through a filter or a projection that calls routines, as one batch of calls.

Invariants:
- Stable functions have no effects, and all see the statement's snapshot.  So their calls may be batched wherever they stand.
- Volatile functions are batched only if the statement has no other effects (`SharedCalls.are_alone`), or if they have none themselves, and
  do not use the table that it writes.
- Calls write only if the statement is sure to make them all.  They send no notices, because an error in a later step may precede these.
"""

from collections.abc import Sequence
from operator import add

import numpy as np

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.execute.operators.call_batches import Allowed, BusyTable, try_batch
from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.execute.operators.calls_ahead import SharedCalls
from dsdb.sql.execute.operators.long_values import note_long_values
from dsdb.sql.execute.operators.row_loops import Keep
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.ir.relational import Select
from dsdb.sql.ir.rewriting import columns_in, find_relations
from dsdb.sql.ir.scalars import Scalar, conjunction
from dsdb.sql.routines.batches.batch import Batch
from dsdb.sql.routines.batches.formulas import Formulas
from dsdb.sql.table.table_rows import Row


async def call_together(
    calls: SharedCalls, rows: Sequence[Row], run: Run, *, is_each_wanted: bool, busy: BusyTable | None = None
) -> Sequence[Row] | None:
    """Return the rows that a step makes of some rows; None, without any effect, if it must take them in another way."""
    execution, step = run.execution, calls.step
    query = execution.query
    may_write = calls.is_volatile and is_each_wanted and query is not None and not may_stop_early(query)
    scalars: Sequence[Scalar] = [*filter(None, [conjunction(step.scalars)])] if isinstance(step, Keep) else step.scalars

    async def work(batch: Batch) -> list[CallValues]:
        formulas: Formulas = calls.set_form or Formulas(scalars)
        calls.set_form, columns = formulas, {}
        for name, node in columns_in(scalars).items():
            position = calls.positions[name]
            columns[name] = CallValues.of_items(node.type, [row[position] for row in rows])
        return await formulas.of(columns, batch, np.arange(len(rows)), lambda: run)

    names = list(dict.fromkeys([each.name for each in calls.routines]))
    if (found := await try_batch(execution, names, work, Allowed(writes=may_write, notices=False, busy=busy))) is None:
        return None
    if isinstance(step, Keep):
        return [rows[at] for at in np.flatnonzero(found[0].truths()).tolist()]
    values = list(zip(*[each.items() for each in found]))
    note_long_values(values, run)
    return list(map(add, rows, values)) if step.keeps_row else values


def may_stop_early(query: WholeQuery) -> bool:
    """Tell whether a query may leave some of its rows unread."""
    return any(each.counts for each in find_relations(query.tree, Select))
