"""Detaches the large values of rows that are about to be written (`dsdb.storage.encoding.references`).

Invariants:
- An entry of a secondary index is never changed.
"""

from collections.abc import Sequence

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.resources.limits import ROW_BYTES_MAX
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.table.placeholders import PREFIX, reference_of
from dsdb.sql.table.table_rows import TableRows
from dsdb.storage.encoding import references
from dsdb.storage.encoding.references import Reference, has_references

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.storage.encoding.reference_batches import detach_columns

STEP_BYTES = 512 * 1024
"""Bytes that are hashed and compressed without a pause, in about 2 ms."""


async def detach_writes(rows: TableRows, writes: dict[bytes, bytes | None]) -> None:
    """Detach the large values of a table's rows among some writes."""
    size, bytes_min = 0, references.ROW_BYTES_MIN
    for key, value in writes.items() if rows.detachable else ():
        if value is not None and len(value) > bytes_min and key.startswith(rows.prefix) and not has_references(value):
            writes[key] = await evaluate_in_thread(rows.detached, key, value) if len(value) > STEP_BYTES else rows.detached(key, value)
            if (size := size + len(value)) > STEP_BYTES:
                size = 0
                await turn()


def detached_columns(rows: TableRows, keys: Sequence[bytes], columns: Sequence[pa.Array]) -> Sequence[pa.Array]:
    """Return checked columns as `detach_columns` does, with references for their placeholders.  Raises ProgramLimitError."""
    if not rows.detachable:
        return columns
    arrays, kept = list(columns), dict[int, list[Reference]]()
    for at in sorted(rows.in_arrow(rows.detachable)):
        if (is_placeholder := pc.starts_with(arrays[at], PREFIX).fill_null(False)).true_count:
            for number, value in zip(np.flatnonzero(is_placeholder).tolist(), arrays[at].filter(is_placeholder).to_pylist()):
                kept.setdefault(number, []).append(reference_of(value, rows.layout.columns[at].column_id))
            arrays[at] = pc.if_else(is_placeholder, pa.scalar(None, arrays[at].type), arrays[at])
    by_row = [kept.get(number, []) for number in range(len(keys))] if kept else None
    if by_row is not None:
        sizes = np.array([sum([item.size for item in own]) for own in by_row])
        for at in rows.in_arrow(range(len(arrays))):
            sizes += pc.binary_length(arrays[at]).fill_null(0).to_numpy()
        if sizes.max() > ROW_BYTES_MAX:
            raise rows.too_large(int(sizes.max()))
    return detach_columns(rows.layout, keys, arrays, references.ROW_BYTES_MIN, by_row, inline=rows.inline_ids)
