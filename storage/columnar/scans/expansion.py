"""Scans of an index whose rows may refer to large values: they read the column REFERENCES too, and then put the wanted values in.

    blocks, delta, caches ─▶ batch with NULL for large values, and REFERENCES ─▶ slices of bounded size ─▶ payloads ─▶ batches

Invariants:
- No cache of columns holds a large value, and a scan reads only those of its own columns.
- A batch gets at most EXPANDED_BYTES_MAX bytes of large values, and those of one more row.
"""

from collections.abc import Callable, Iterator, Sequence

import numpy as np
import pyarrow as pa

from dsdb.storage import large_values
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import Bounds
from dsdb.storage.columnar.scans.merge import Columns, Step
from dsdb.storage.columnar.scans.regions import Request
from dsdb.storage.encoding import references
from dsdb.storage.encoding.reference_batches import with_values
from dsdb.storage.encoding.references import REFERENCES, Reference
from dsdb.storage.engine.port import KeysAndValues, Reader
from dsdb.storage.keys import key_after

EXPANDED_BYTES_MAX = 2 << 20
"""Some milliseconds to read and to decompress."""


def expanded_chunks(reader: Reader, chunks: Iterator[KeysAndValues]) -> Iterator[KeysAndValues]:
    """Put all large values into the chunks of a scan of rows."""
    for keys, rows in chunks:
        done = 0
        while whole := large_values.expand_rows(reader, rows[done:], None, EXPANDED_BYTES_MAX):
            yield keys[done : done + len(whole)], whole
            done += len(whole)


def expanded_positions(columns: Columns) -> dict[int, int]:
    """Return the positions of the columns that a scan may have to expand, with their ids."""
    return {
        at: each.column_id
        for at, each in enumerate(columns.target)
        if references.may_detach(each) and each.column_id not in columns.unexpanded
    }


def expanding(
    scan: Callable[[Blocks, Request, Columns], Iterator[Step]], blocks: Blocks, request: Request, columns: Columns, *, in_order: bool
) -> Iterator[Step]:
    """Run a scan, which must return record batches if there are `expanded_positions`.  Only batches in key order are divided."""
    positions, width = expanded_positions(columns), len(columns.target)
    target = [*columns.target, REFERENCES] if positions and REFERENCES not in columns.target else columns.target
    request = request._replace(bounds=list(filter(_excludes_large_values, request.bounds)), has_references=True)
    for step in scan(blocks, request, columns._replace(target=target, layouts=references.with_referring(columns.layouts))):
        if step.batch is None or not positions:
            yield step
            continue
        batch, datums = step.batch.select(range(width)), step.batch.column(target.index(REFERENCES))
        found: list[tuple[int, bytes, Reference]] = []
        begin = size = 0
        for row in _rows_to_expand(batch, datums, positions):
            own = references.decode_references(datums[row].as_py())
            items = [item for item in own.items if item.column_id in positions.values()]
            found += [(row - begin, own.key + item.digest, item) for item in items]
            size += sum([item.size for item in items])
            if size >= EXPANDED_BYTES_MAX and in_order and row + 1 < batch.num_rows:
                yield _expanded(blocks.reader, batch.slice(begin, row + 1 - begin), positions, found, key_after(own.key))
                found, begin, size = [], row + 1, 0
        yield _expanded(blocks.reader, batch.slice(begin), positions, found, step.end)


def _excludes_large_values(bounds: Bounds) -> bool:
    """Tell whether no large value lies within bounds.  Others must not be used, because zones take such values for NULL."""
    if isinstance(bounds.low, str | bytes) and bounds.low == bounds.high:
        return len(bounds.low.encode() if isinstance(bounds.low, str) else bounds.low) < references.VALUE_BYTES_MIN
    sides = [side for side in (bounds.low, bounds.high) if side is not None]
    return bool(sides) and not isinstance(sides[0], str | bytes | tuple)


def _rows_to_expand(batch: pa.RecordBatch, datums: pa.Array, positions: dict[int, int]) -> list[int]:
    """Return the rows that have references, and NULL in one of some columns."""
    nulls = [np.asarray(batch.column(at).is_null()) for at in positions if batch.column(at).null_count]
    rows: list[int] = np.flatnonzero(np.any(nulls, axis=0) & np.asarray(datums.is_valid())).tolist() if nulls else []
    return rows


def _expanded(
    reader: Reader, batch: pa.RecordBatch, positions: dict[int, int], found: Sequence[tuple[int, bytes, Reference]], end: bytes
) -> Step:
    """Put values into a batch.  found: the row, the name and the reference of each."""
    payloads, arrays = large_values.read(reader, [name for _, name, item in found if item.payload is None]), batch.columns
    for at, column_id in positions.items():
        if values := {row: references.unpacked(item.payload or payloads[name]) for row, name, item in found if item.column_id == column_id}:
            arrays[at] = with_values(arrays[at].dictionary_decode() if pa.types.is_dictionary(arrays[at].type) else arrays[at], values)
    whole = pa.record_batch(arrays, names=batch.schema.names)
    return Step(whole, end, whole.nbytes)
