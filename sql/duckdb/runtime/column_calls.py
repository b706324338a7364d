"""Calls that are computed on whole columns of a scan, before DuckDB reads it.

    c4: vectors ─▶ `<->`(c4, constant), on each Arrow array in place ─▶ a further column c4_1

DuckDB copies the arguments of a Python function, and repeats a constant for each row.  For vectors and local times that costs
several times as much as the function.

Invariants:
- The new column has the call's results.  Unless the call `is_certain`, it may have NULL for others, which the query then computes itself.

Not here: which calls are computed so (`dsdb.sql.plan.runs.hoisted_calls`).
"""

from collections.abc import Sequence

import outcome
import pyarrow as pa
import trio

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.functions.registry import OVERLOADS, type_of_code
from dsdb.sql.ports.stages import ColumnCall
from dsdb.sql.resources.memory_budget import tied
from dsdb.sql.rows.result_columns import arrow_type
from dsdb.storage.encoding.row_arrow import array_to_datums, datums_to_arrow


async def with_calls(table: pa.Table, calls: Sequence[ColumnCall], threads_max: int) -> pa.Table:
    """Return a table with a further column for each call.  The result keeps the table's place in the statement's memory."""
    extended = table
    for call in calls:
        extended = extended.append_column(call.name, await _computed(call, table.column(call.column).chunks, threads_max))
    return tied(extended, table) if calls else table


async def _computed(call: ColumnCall, chunks: Sequence[pa.Array], threads_max: int) -> pa.ChunkedArray:
    found: list[pa.Array | None] = [None] * len(chunks)
    places = iter(range(len(chunks)))
    ends: list[outcome.Outcome[None]] = []

    def work() -> None:
        for place in places:
            found[place] = _of_chunk(call, chunks[place])

    async def work_in_thread() -> None:
        # An error is raised below, without a group.
        ends.append(await trio.to_thread.run_sync(lambda: outcome.capture(work)))

    async with trio.open_nursery() as nursery:
        for _ in range(min(threads_max, len(chunks))):
            nursery.start_soon(work_in_thread)
    for end in ends:
        end.unwrap()
    return pa.chunked_array(found, arrow_type(type_of_code(OVERLOADS[call.function].result)))


def _of_chunk(call: ColumnCall, chunk: pa.Array) -> pa.Array:
    overload = OVERLOADS[call.function]
    on_columns, evaluate = overload.on_columns, overload.evaluate
    assert on_columns is not None, overload.key
    assert evaluate is not None, overload.key

    def arguments(value: object) -> list[object]:
        return [value if each is None else each for each in call.arguments]

    values = chunk.dictionary_decode() if pa.types.is_dictionary(chunk.type) else chunk
    if (made := on_columns(*arguments(values))) is not None:
        return made
    source, result = [layout_column(0, type_of_code(code)) for code in (overload.argument(call.arguments.index(None)), overload.result)]
    datums = array_to_datums(source, values) if call.is_certain else [None] * len(values)
    return datums_to_arrow(result, [None if each is None else evaluate(*arguments(each)) for each in datums])
