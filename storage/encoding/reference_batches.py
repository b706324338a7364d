"""Detaches the large values of rows that come as Arrow arrays, and puts them back (`references`).

*Detached columns* are the arrays of a layout's columns.  If any row has references, a further array has the column REFERENCES.

Invariants:
- The results are those of `references.detach` and `references.expand` for each row.
- Only rows with large values cost work in Python.
"""

from collections.abc import Container, Mapping, Sequence

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.array_encoding import bytes_to_lists, lists_to_bytes
from dsdb.storage.encoding.references import (
    Reference,
    carried,
    decode_references,
    encode_references,
    may_detach,
    placed,
    reference_to,
    value_limits,
    with_references,
    without_payloads,
)
from dsdb.storage.encoding.row_arrow import batch_of, field_name
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.errors import CorruptionError

with deferrable_imports():
    import pyarrow.compute as pc


def detach_columns(
    layout: RowLayout,
    keys: Sequence[bytes],
    arrays: Sequence[pa.Array],
    bytes_min: int,
    kept: Sequence[Sequence[Reference]] | None = None,
    *,
    inline: Container[int],
) -> list[pa.Array]:
    """Return the detached columns of rows.  The arrays must have passed `row_batches.checked`.

    kept, for each row, and inline: as for `references.detach`.
    """
    shape, columns, found = codec_for(layout).shape, layout.columns, list(arrays)
    items = {row: list(own) for row, own in enumerate(kept or ()) if own}
    tails = {at: lists_to_bytes(arrays[at]) if columns[at].kind is Kind.ARRAY else arrays[at] for at in shape.variable}
    lengths = {at: pc.binary_length(tail).fill_null(0).to_numpy() for at, tail in tails.items()}
    sizes = sum(lengths.values(), np.full(len(keys), shape.head_bytes, np.int64))
    large, medium, rest_max = value_limits(bytes_min)
    least = np.full(len(keys), large)
    if int(sizes.max(initial=0)) > rest_max:
        least[sizes - sum([each * (each >= large) for each in lengths.values()]) > rest_max] = medium
    for row, own in items.items():
        sizes[row] += sum([item.size for item in own])
    for at in shape.variable if (sizes > bytes_min).any() else ():
        is_large = (sizes > bytes_min) & (lengths[at] >= least)
        if may_detach(columns[at]) and columns[at].column_id not in inline and is_large.any():
            for row in np.flatnonzero(is_large).tolist():
                items.setdefault(row, []).append(reference_to(columns[at].column_id, tails[at][row].as_buffer().to_pybytes()))
            found[at] = arrays[at].take(pa.array(np.arange(len(keys)), mask=is_large))
    if kept:
        _check_value_or_reference(layout, found, items)
    datums = {row: encode_references(references) for row, own in items.items() if (references := placed(shape, keys[row], own)).items}
    return [*found, pa.array(map(datums.get, range(len(keys))), pa.binary())] if datums else found


def _check_value_or_reference(layout: RowLayout, arrays: Sequence[pa.Array], references: Mapping[int, Sequence[Reference]]) -> None:
    """Assert that a column is NULL in each row that has a reference for it.  references: by row."""
    for at, column in enumerate(layout.columns):
        if may_detach(column):
            rows = [row for row, own in references.items() for item in own if item.column_id == column.column_id]
            assert not rows or arrays[at].take(rows).null_count == len(rows), f"column {column.column_id} has a value and a reference"


def encode_detached(layout: RowLayout, arrays: Sequence[pa.Array]) -> list[bytes]:
    """Return the rows of detached columns.  Raises ValueRangeError."""
    names = [field_name(column.column_id) for column in layout.columns]
    rows = codec_for(layout).encode_batch(batch_of(arrays[: len(names)], names, len(arrays[0])))
    if len(arrays) == len(names):
        return rows
    return [row if datum is None else with_references(row, decode_references(datum)) for row, datum in zip(rows, arrays[-1].to_pylist())]


def take_payloads(layout: RowLayout, arrays: Sequence[pa.Array]) -> tuple[Sequence[pa.Array], dict[bytes, bytes]]:
    """Return detached columns as a block stores them, and the payloads that they carried, by name."""
    if len(arrays) <= len(layout.columns):
        return arrays, {}
    found = [datum and decode_references(datum) for datum in arrays[-1].to_pylist()]
    payloads = {name: payload for references in filter(None, found) for name, payload in carried(references).items()}
    datums = [references and encode_references(without_payloads(references)) for references in found]
    return [*arrays[:-1], pa.array(datums, pa.binary())], payloads


def with_values(array: pa.Array, values: Mapping[int, bytes]) -> pa.Array:
    """Return a column with its large values, which are given by row, in ascending order.  Raises CorruptionError."""
    try:
        if not pa.types.is_list(array.type):
            return _spliced(array.cast(pa.binary()), values).cast(array.type)
        large = bytes_to_lists(pa.array(values.values(), pa.binary()), array.type)
    except pa.ArrowInvalid as error:
        raise CorruptionError(f"a large value does not fit its column: {error}") from error
    if len(large) == len(array):
        return large
    chosen = np.arange(len(array))
    chosen[list(values)] = len(array) + np.arange(len(values))
    return pa.concat_arrays([array, large]).take(pa.array(chosen))


def _spliced(array: pa.Array, values: Mapping[int, bytes]) -> pa.Array:
    """Replace some values of a binary array, with one copy of their bytes."""
    _, offsets, data = array.buffers()
    bounds, old = np.frombuffer(offsets, np.int32, len(array) + 1, 4 * array.offset), memoryview(data or b"")
    lengths, is_valid = np.diff(bounds), np.array(array.is_valid())
    parts, done = list[bytes | memoryview](), 0
    for row, value in values.items():
        parts += old[bounds[done] : bounds[row]], value
        lengths[row], is_valid[row], done = len(value), True, row + 1
    buffers = np.packbits(is_valid, bitorder="little"), np.append(0, lengths.cumsum()), b"".join([*parts, old[bounds[done] : bounds[-1]]])
    return pa.Array.from_buffers(pa.large_binary(), len(array), [*map(pa.py_buffer, buffers)])
