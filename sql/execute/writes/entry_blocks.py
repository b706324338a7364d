"""Writes the many index entries that the row form of a write has made as columnar blocks.

    keys and stored values ─▶ those of each index that is not unique ─▶ sorted, and decoded to columns ─▶ `BlockIngest`

Few rows can have very many entries, above all in inverted indexes.  Entries that do not fit into one commit would become single intents,
each of which every replica writes, reads and writes again.

Invariants:
- An entry is either written here, or stays among the given writes.
"""

from bisect import bisect_left
from collections.abc import Sequence

import numpy as np
import pyarrow as pa

from dsdb.scheduler import turn
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.block_ingest import BlockIngest
from dsdb.sql.execute.writes.bulk_changes import write_keys
from dsdb.sql.execute.writes.ordered_rows import Ordered, key_order
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.table.writer import TableWriter
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.encoding.row_codec import decode_batches


async def write_entries(writer: TableWriter, writes: dict[bytes, bytes | None], execution: Execution) -> None:
    """Write the entries that are worth blocks, and remove them from `writes`.  Raises SqlErrors, PortError."""
    indexes = [each.rows for each in writer.secondary if not (each.index.unique or each.rows.detachable)]
    keys = await evaluate_in_thread(_sorted, list(writes)) if indexes else []
    for rows in indexes:
        own = keys[bisect_left(keys, rows.span.start) : bisect_left(keys, rows.span.end)]
        deleted = [key for key in own if writes[key] is None]
        for some in (deleted, [key for key in own if writes[key] is not None] if deleted else own):
            if len(some) >= bulk_limits.BLOCK_ROWS_MIN:
                await turn()
                await _write_blocks(rows, some, writes, execution)


def _sorted(keys: list[bytes]) -> list[bytes]:
    return list(map(keys.__getitem__, key_order(keys).to_pylist()))


async def _write_blocks(rows: TableRows, keys: Sequence[bytes], writes: dict[bytes, bytes | None], execution: Execution) -> None:
    """Write entries (ascending) that are all deleted, or all new."""
    values = dict(zip(keys, map(writes.pop, keys)))

    async def write_singly(left_out: Ordered) -> None:
        await write_keys(((key, values[key]) for key in left_out.keys), (), execution)

    ordered = await evaluate_in_thread(_ordered, rows, keys, list(filter(None, values.values())))
    ingest = BlockIngest(
        rows, execution.txn.block_writer(rows.layout), write_singly, execution.flush, execution.services.duckdb.spill_directory
    )
    async with ingest.opened():
        await execution.flush()
        await ingest.write_ordered(ordered)
        await ingest.finish()


def _ordered(rows: TableRows, keys: Sequence[bytes], values: Sequence[bytes]) -> Ordered:
    layout, action = rows.layout, RowAction.INSERT if values else RowAction.DELETE
    columns = decode_batches(values, {layout.layout_id: layout}, layout.columns).columns if values else [pa.nulls(len(keys))]
    return Ordered(PackedKeys.of(keys), columns, np.full(len(keys), action, np.uint8), was_ordered=True)
