"""Many vectors at once: as a node holds them, as NumPy computes with them, and as clients get and give them.

    node       binary: the items of all values, one after another
    NumPy      a matrix with a row for each value that is not NULL         a view of the same bytes
    clients    fixed_size_list of floats; list without declared dimensions  the same bytes too, unless there are NULLs

Not here: single values (`builtin.vectors`).
"""

from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.types.builtin.vectors import DIMENSIONS_MAX, VectorType, vector_type
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import INT32_MAX
from dsdb.storage.encoding.row_arrow import with_items

with deferrable_imports():
    import pyarrow.compute as pc

Matrix: TypeAlias = npt.NDArray[Any]
_HEADER_BYTES = 4
"""Of the binary form."""


def item_type(own: VectorType) -> np.dtype[Any]:
    """Return NumPy's type of the items."""
    return np.dtype(f"<{own.letter}")


def _parts(values: pa.Array, dtype: np.dtype[Any]) -> tuple[npt.NDArray[Any], Matrix]:
    """Return the offsets of binary values in bytes, and all their items."""
    _, offsets, data = values.buffers()
    if not len(values):
        return np.zeros(1, np.int32), np.zeros(0, dtype)
    bounds = np.frombuffer(offsets, np.int64 if values.type == pa.large_binary() else np.int32)[values.offset :][: len(values) + 1]
    items = np.frombuffer(data or b"", np.uint8)[bounds[0] : bounds[-1]].view(dtype)
    return bounds, items


def matrix_of(values: pa.Array, dtype: np.dtype[Any]) -> Matrix | None:
    """Return the vectors that are not NULL as a matrix, usually without a copy; None if their dimensions differ, or there are none."""
    count = len(values) - values.null_count
    if not count:
        return None
    bounds, items = _parts(values, dtype)
    sizes = np.diff(bounds)
    if values.null_count and sizes[values.is_null().to_numpy(zero_copy_only=False)].any():
        return matrix_of(values.drop_null(), dtype)
    return items.reshape(count, -1) if int(sizes.max()) * count == items.nbytes else None


def values_of(matrix: Matrix) -> pa.Array:
    """Return the rows of a matrix as vectors."""
    offsets = np.arange(len(matrix) + 1, dtype=np.int64) * (matrix.shape[1] * matrix.itemsize)
    buffers = [None, pa.py_buffer(offsets), pa.py_buffer(np.ascontiguousarray(matrix))]
    return pa.Array.from_buffers(pa.large_binary(), len(matrix), buffers).cast(pa.binary())


def with_nulls(results: pa.Array, values: pa.Array) -> pa.Array:
    """Spread the results for the values that are not NULL over all their rows."""
    if not values.null_count:
        return results
    valid = values.is_valid().to_numpy(zero_copy_only=False)
    return results.take(pa.array(np.cumsum(valid) - 1, mask=~valid))


def as_lists(values: pa.Array, type_: SqlType) -> pa.Array:
    """Convert a column of vectors, or of their arrays, to the Arrow type for clients."""
    if type_.element is not None:
        return with_items(values, as_lists(values.flatten(), type_.element))
    own = vector_type(type_)
    assert own is not None, type_
    bounds, items = _parts(values.drop_null(), item_type(own))
    if type_.length is not None:
        return with_nulls(pa.FixedSizeListArray.from_arrays(_floats(items), type_.length), values)
    return with_nulls(pa.ListArray.from_arrays(pa.array((bounds - bounds[0]) // own.item_bytes, pa.int32()), _floats(items)), values)


def _floats(items: Matrix) -> pa.Array:
    # Other Arrow libraries need aligned items.
    return pa.array(items if items.flags.aligned else items.copy())


def from_lists(lists: pa.Array, type_: SqlType) -> pa.Array | None:
    """Convert lists of floats or integers to vectors.  Returns None if not all fit, so that the caller finds the error one by one."""
    own, present = vector_type(type_), lists.drop_null()
    items = present.flatten()
    if own is None or not len(present) or items.null_count or not (pa.types.is_floating(items.type) or pa.types.is_integer(items.type)):
        return None
    counts = present.value_lengths().to_numpy()
    if not _have_dimensions(counts, type_) or len(items) * own.item_bytes > INT32_MAX:
        return None
    with np.errstate(over="ignore", under="ignore"):
        floats = items.to_numpy().astype(item_type(own), copy=False)
    if not np.isfinite(floats).all():
        return None
    offsets = np.concatenate([[0], np.cumsum(counts) * own.item_bytes]).astype(np.int32)
    return with_nulls(pa.Array.from_buffers(pa.binary(), len(present), [None, pa.py_buffer(offsets), pa.py_buffer(floats)]), lists)


def _have_dimensions(counts: npt.NDArray[Any], type_: SqlType) -> bool:
    return bool(((counts >= (type_.length or 1)) & (counts <= (type_.length or DIMENSIONS_MAX))).all())


def are_valid(values: pa.Array, type_: SqlType) -> bool:
    """Tell whether binary values are vectors of a type."""
    own = vector_type(type_)
    assert own is not None, type_
    present = values.drop_null()
    counts, rests = np.divmod(pc.binary_length(present).to_numpy(), own.item_bytes)
    return not rests.any() and _have_dimensions(counts, type_) and bool(np.isfinite(_parts(present, item_type(own))[1]).all())


def from_binary_forms(sent: pa.Array, own: VectorType) -> pa.Array | None:
    """Read vectors in PostgreSQL's binary form.  Returns None unless all are valid and have the same dimensions."""
    data = matrix_of(sent, np.dtype(np.uint8))
    count, rest = (0, 0) if data is None else divmod(data.shape[1] - _HEADER_BYTES, own.item_bytes)
    if data is None or rest or not 1 <= count <= DIMENSIONS_MAX or (data[:, :_HEADER_BYTES].view(">i2") != (count, 0)).any():
        return None
    items = data[:, _HEADER_BYTES:].view(f">{own.letter}").astype(item_type(own))
    return values_of(items) if np.isfinite(items).all() else None
