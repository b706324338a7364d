"""Writes the rows of COPY … TO as text or csv, one column at a time.

    each column ─▶ texts ─▶ escaped or quoted ─▶ joined to lines ─▶ a CopyData for each line

Invariants:
- The messages are those of `RowWriter.line` for each row.  The encoding is UTF-8.
"""

from collections.abc import Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.protocol.postgres.copy_rows import RowWriter
from dsdb.protocol.postgres.frames import HEAD_BYTES
from dsdb.protocol.postgres.values import encoder
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.types.bulk_printing import print_in_bulk
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.encoding.row_arrow import array_to_datums, parts_of


def copy_messages(batch: pa.RecordBatch, types: Sequence[SqlType], formats: Formats, writer: RowWriter) -> bytes:
    """Encode at least one row of at least one column."""
    lines = writer.lines([_texts(array, type_, formats) for array, type_ in zip(batch.columns, types)]).cast(pa.large_binary())
    heads = np.zeros(len(lines), [("kind", "u1"), ("length", ">i4")])
    heads["kind"], heads["length"] = ord("d"), pc.binary_length(lines).to_numpy() + HEAD_BYTES - 1
    before = pa.Array.from_buffers(pa.binary(HEAD_BYTES), len(lines), [None, pa.py_buffer(heads.tobytes())]).cast(lines.type)
    bounds, data = parts_of(pc.binary_join_element_wise(before, lines, pa.scalar(b"", lines.type)))
    return data[bounds[0] : bounds[-1]].tobytes()


def _texts(values: pa.Array, type_: SqlType, formats: Formats) -> pa.Array:
    usual = None if type_.definition.writer_in(type_, formats) else print_in_bulk(values, type_)
    if usual is not None and usual.null_count == values.null_count:
        return usual
    encode, others = encoder(type_, formats, is_binary=False), values if usual is None else values.filter(usual.is_null())
    texts = pa.array([None if value is None else encode(value) for value in array_to_datums(layout_column(0, type_), others)], pa.string())
    return texts if usual is None else pc.replace_with_mask(usual, usual.is_null(), texts)
