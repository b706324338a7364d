"""Cuts record batches into pieces that fit into a message."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pyarrow as pa

PIECE_BYTES = 1 << 20
"""Target size of a message with rows."""


def cut(batch: "pa.RecordBatch") -> "Iterator[pa.RecordBatch]":
    """Split a batch into batches of about PIECE_BYTES, with at least one row each."""
    if not batch.num_rows:
        return
    count = min(batch.num_rows, -(-batch.nbytes // PIECE_BYTES) or 1)
    if count == 1:
        yield batch
        return
    rows = -(-batch.num_rows // count)
    for start in range(0, batch.num_rows, rows):
        yield batch.slice(start, rows)
