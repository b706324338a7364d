"""Reads the rows at many keys of a table or index, as Arrow batches.

    ascending keys ─┬─ many, and their span has not many more rows    scan the span, and keep the rows at the keys
                    └─ otherwise                                      look up each key

Invariants:
- The transaction records the read of each key, also if it has no row.  A scan records its whole span.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from itertools import repeat
from typing import NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import trio

from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.table.writer import CHECKED_KEYS_MAX
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.keys import Span, key_after

SCANNED_ROWS_PER_KEY = 16
"""A lookup costs about as much as scanning this many rows, and making their keys."""
MATCHED_ROWS_MAX = 16_384
"""Scanned rows whose keys are made between two checkpoints."""


class StoredRows(NamedTuple):
    """Some rows.  places: of their keys, among the wanted ones."""

    places: npt.NDArray[np.int64]
    rows: pa.RecordBatch


async def stored_rows(
    table: TableRows, keys: Sequence[bytes], runner: StageRunner, txn: Transaction, *, keys_only: bool = False
) -> AsyncGenerator[StoredRows, None]:
    """Yield the rows at some distinct, ascending keys, in any order.  keys_only: only the columns of the key.  Raises PortError."""
    if not keys:
        return
    span, positions = Span(keys[0], key_after(keys[-1])), table.key_positions if keys_only else range(len(table.layout.columns))
    if len(keys) <= bulk_limits.LOOKED_UP_KEYS_MAX or await _has_more_rows(table, span, SCANNED_ROWS_PER_KEY * len(keys), runner, txn):
        for begin in range(0, len(keys), CHECKED_KEYS_MAX):
            values = await txn.get(keys[begin : begin + CHECKED_KEYS_MAX])
            if found := {at: value for at, value in enumerate(values, begin) if value is not None}:
                yield StoredRows(np.array(list(found), np.int64), table.decode_batch(list(found.values())).select(positions))
        return
    schema = pa.schema([pa.field(f"c{at}", arrow_type(table.layout.columns[at])) for at in positions])
    place_of, stage = dict(zip(keys, range(len(keys)))), LeafStage(scan=table.scan(positions, schema.names, spans=(span,)))
    async with aclosing(runner.run(stage, txn)) as batches:  # type: ignore[type-var]
        async for batch in batches:
            for begin in range(0, batch.num_rows, MATCHED_ROWS_MAX):
                rows = batch.slice(begin, MATCHED_ROWS_MAX).cast(schema)
                scanned = table.keys_of([rows.column(f"c{at}") for at in table.key_positions])
                places = np.fromiter(map(place_of.get, scanned, repeat(-1)), np.int64, len(scanned))
                if (is_wanted := places >= 0).any():
                    yield StoredRows(places[is_wanted], rows.filter(is_wanted))
                await trio.lowlevel.checkpoint()


async def _has_more_rows(table: TableRows, span: Span, count: int, runner: StageRunner, txn: Transaction) -> bool:
    scan = table.scan(table.key_positions[:1], ("key",), spans=(span,), limit=count + 1)
    with txn.unrecorded():
        async with aclosing(runner.run(LeafStage(scan=scan), txn)) as batches:  # type: ignore[type-var]
            return sum([batch.num_rows async for batch in batches]) > count
