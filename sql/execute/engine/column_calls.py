"""Calls that are computed on whole columns of a scan, before the engine reads it.

    c4: vectors ─▶ `<->`(c4, constant), on each Arrow array in place ─▶ a further column c4_1

The engine copies the arguments of a Python function, and repeats a constant for each row.  For vectors that costs eight times as much as
the function.

Invariants:
- The new column has the call's result, or NULL.  The query computes the call itself where it finds NULL, and raises its errors.

Not here: which calls are computed so (`dsdb.sql.plan.hoisted_calls`).
"""

from collections.abc import Sequence

import outcome
import pyarrow as pa
import trio

from dsdb.sql.functions.python_udfs import ColumnCall
from dsdb.sql.functions.registry import OVERLOADS, type_of_code
from dsdb.sql.memory_budget import tied
from dsdb.sql.rows.result_columns import arrow_type


async def with_calls(table: pa.Table, calls: Sequence[ColumnCall], threads_max: int) -> pa.Table:
    """Return a table with a further column for each call.  The result keeps the table's place in the statement's memory."""
    extended = table
    for call in calls:
        extended = extended.append_column(call.name, await _computed(call, table.column(call.column).chunks, threads_max))
    return tied(extended, table) if calls else table


async def _computed(call: ColumnCall, chunks: Sequence[pa.Array], threads_max: int) -> pa.ChunkedArray:
    overload = OVERLOADS[call.function]
    result = arrow_type(type_of_code(overload.result))
    found: list[pa.Array | None] = [None] * len(chunks)
    places = iter(range(len(chunks)))
    ends: list[outcome.Outcome[None]] = []

    def work() -> None:
        assert overload.on_columns is not None, overload.key
        for place in places:
            chunk = chunks[place]
            is_coded = pa.types.is_dictionary(chunk.type)
            values = chunk.dictionary if is_coded else chunk
            made = overload.on_columns(*[values if each is None else each for each in call.arguments])
            found[place] = pa.nulls(len(chunk), result) if made is None else made.take(chunk.indices) if is_coded else made

    async def work_in_thread() -> None:
        # An error is raised below, without a group.
        ends.append(await trio.to_thread.run_sync(outcome.capture, work))

    async with trio.open_nursery() as nursery:
        for _ in range(min(threads_max, len(chunks))):
            nursery.start_soon(work_in_thread)
    for end in ends:
        end.unwrap()
    return pa.chunked_array(found, result)
