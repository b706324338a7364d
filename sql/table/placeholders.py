"""Placeholders: the datums that stand for the large values which a write carries from the old row to the new one, unread.

    reference in the old row ─▶ placeholder ─▶ operators, DuckDB, the steps of the write ─▶ reference in the new row

A placeholder is a prefix, followed by the value's size and digest in hexadecimal.  So it fits Arrow's texts and binaries.  It fits columns
of other kinds only while their rows are tuples.

Invariants:
- No user's value has the prefix, because it is random, and no client ever gets a placeholder.
- No placeholder is stored, and no expression reads one (`dsdb.sql.bind.writes.carried_columns`).
"""

import os
from collections.abc import Collection, Sequence

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.references import DIGEST_BYTES, Reference, decode_references, unpacked
from dsdb.storage.encoding.row_arrow import LayoutColumn

with deferrable_imports():
    from dsdb.storage.encoding.reference_batches import with_values

PREFIX = os.urandom(16).hex().encode()
"""Of this process.  A scan on another node is told it."""
_TEXT_PREFIX = PREFIX.decode()
ARROW_KINDS = (Kind.TEXT, Kind.BYTES)
"""The kinds of columns whose Arrow arrays can hold placeholders."""


def placeholder(reference: Reference, prefix: bytes = PREFIX) -> bytes:
    """Return the placeholder of a stored value."""
    return b"%s%x%s" % (prefix, reference.size, reference.digest.hex().encode())


def is_placeholder(value: Datum) -> bool:
    """Tell whether a datum is a placeholder."""
    return value.startswith(_TEXT_PREFIX) if type(value) is str else type(value) is bytes and value.startswith(PREFIX)


def reference_of(value: Datum, column_id: int) -> Reference:
    """Return the reference for a placeholder."""
    text = value.decode() if isinstance(value, bytes) else str(value)
    return Reference(column_id, int(text[len(PREFIX) : -2 * DIGEST_BYTES], 16), bytes.fromhex(text[-2 * DIGEST_BYTES :]))


def with_placeholders(
    rows: pa.RecordBatch | pa.Table, columns: Sequence[LayoutColumn], carried: Collection[int], prefix: bytes
) -> pa.RecordBatch | pa.Table:
    """Replace the column REFERENCES, which follows some columns, by placeholders in those with some ids.  Raises CorruptionError."""
    references, rows = rows.column(len(columns)), rows.remove_column(len(columns))
    found: dict[int, dict[int, bytes]] = {column_id: {} for column_id in carried}
    for number, datum in enumerate(references.to_pylist() if references.null_count < len(references) else ()):
        for item in decode_references(datum).items if datum else ():
            if item.column_id in found:
                # The range does not have the values of buffered writes yet.
                found[item.column_id][number] = placeholder(item, prefix) if item.payload is None else unpacked(item.payload)
    for at, column in enumerate(columns):
        if values := found.get(column.column_id):
            array = rows.column(at).cast(pa.string() if column.kind is Kind.TEXT else pa.binary())
            array = array.combine_chunks() if isinstance(array, pa.ChunkedArray) else array
            rows = rows.set_column(at, rows.schema.names[at], with_values(array, values))
    return rows
