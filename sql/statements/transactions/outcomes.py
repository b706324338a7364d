"""Compares the result of a replayed statement with the one that the client has got.

Rows are equal if they have the same values in the same order, whichever executor made them, and however they are cut into batches.
"""

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import aclosing
from itertools import islice

import pyarrow as pa
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows, rows_of_batch
from dsdb.sql.session.state.journal import Outcome, failure_of
from dsdb.sql.session.state.result import Result, as_batches
from dsdb.sql.table.table_rows import Row


async def is_same(result: Result, outcome: Outcome) -> bool:
    """Tell whether a result shows the client what it has got before.  Reads and closes its batches."""
    if tuple(result.notices) != tuple(outcome.notices):
        return False
    if not result.has_rows:
        return outcome.failure is None and not outcome.columns and result.row_count == outcome.row_count
    if result.rows is not None and not outcome.batches and outcome.is_whole:
        return outcome.failure is None and result.columns == outcome.columns and _are_equal(result.rows, outcome.rows)
    async with aclosing(as_batches(result)) as batches:  # type: ignore[type-var]
        if not outcome.is_whole and outcome.row_count not in (None, result.row_count):
            return False
        return result.columns == outcome.columns and await _has_same_rows(batches, outcome)


async def _has_same_rows(batches: AsyncIterator[pa.RecordBatch], outcome: Outcome) -> bool:
    # Both sides pass through Arrow, which may change the form of a value.
    kept = [batch_of_rows(outcome.rows, outcome.columns)] if outcome.rows else outcome.batches
    expected, left = _rows_of(kept, outcome.columns), sum([batch.num_rows for batch in kept])
    try:
        while (left or outcome.is_whole) and (batch := await anext(batches, None)) is not None:
            if batch.num_rows > left and outcome.is_whole:
                return False
            count = min(batch.num_rows, left)
            found, left = _rows_of([batch.slice(0, count)], outcome.columns), left - count
            while part := list(islice(found, SLICE_ROWS_MAX)):
                if not _are_equal(part, list(islice(expected, len(part)))):
                    return False
                await trio.lowlevel.checkpoint()
    except SqlError as error:
        return not left and failure_of(error) == outcome.failure
    return not left and outcome.failure is None


def _rows_of(batches: Sequence[pa.RecordBatch], columns: Sequence[ResultColumn]) -> Iterator[Row]:
    for batch in batches:
        for at in range(0, batch.num_rows, SLICE_ROWS_MAX):
            yield from rows_of_batch(batch.slice(at, SLICE_ROWS_MAX), columns)


def _are_equal(rows: Sequence[Row], others: Sequence[Row]) -> bool:
    # Not by ==, for which 1.0 is 1.00, 0.0 is -0.0, and NaN differs from itself.
    return len(rows) == len(others) and all(repr(tuple(row)) == repr(tuple(other)) for row, other in zip(rows, others))
