"""Exact distances from one vector to those in an Arrow array, on a scale that keeps their order.

    L2, COSINE       half the square of the Euclidean distance; for COSINE between unit vectors
    INNER_PRODUCT    the negative product
    L1               the sum of the differences
    HAMMING          half the number of differing bits, which is L2 between vectors of 0 and 1

Invariants:
- Each row gets a finite number.  Rows come in SQL's order: infinite distances, then NaN, then rows without a vector of the query's length.
"""

from collections.abc import Iterator, Sequence
from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.storage.columnar.nearest.request import Metric, Nearest

Floats: TypeAlias = npt.NDArray[np.float32]
Distances: TypeAlias = npt.NDArray[np.float64]
Positions: TypeAlias = npt.NDArray[np.intp]

INFINITE, UNDEFINED, MISSING = 1e300, 2e300, 3e300
SLICE_ITEMS = 1 << 18
"""Numbers that are copied at once.  They stay in the processor's cache."""


def slices(rows: int, dimensions: int) -> Iterator[slice]:
    """Divide so many rows into the parts that are copied at once."""
    step = max(SLICE_ITEMS // max(dimensions, 1), 1)
    return (slice(at, min(at + step, rows)) for at in range(0, rows, step))


class Vectors:
    """The values of an array of bytes, or of lists, that have a given number of items."""

    def __init__(self, array: pa.Array, item_type: str, dimensions: int) -> None:
        self.dimensions = dimensions
        self._item = np.dtype(item_type)
        buffers = array.buffers()
        self._offsets = np.frombuffer(buffers[1], np.int32, len(array) + 1, 4 * array.offset)
        if len(buffers) > 3:
            self._offsets = (self._offsets.astype(np.int64) + array.values.offset) * self._item.itemsize
        self._data = buffers[-1]

    def __len__(self) -> int:
        return len(self._offsets) - 1

    def at(self, rows: Positions) -> tuple[Floats, npt.NDArray[np.bool_]]:
        """Return a new matrix of those rows that have such a value, and which these are."""
        starts, width = self._offsets[rows], self.dimensions * self._item.itemsize
        has_value = self._offsets[1:][rows] - starts == (width or -1)
        return self._items(starts[has_value], width), has_value

    def _items(self, starts: npt.NDArray[np.integer], width: int) -> Floats:
        """Return a new matrix of the items in `width` bytes from each of some offsets."""
        if not len(starts):
            return np.zeros((0, self.dimensions), np.float32)
        # A row for each byte at which a value could begin.  So NULLs and values of other lengths may lie in between.
        windows = np.ndarray((self._data.size - width + 1, width), np.uint8, self._data, strides=(1, 1))
        items: Floats = windows[starts].view(self._item).astype(np.float32, copy=False)
        return items


class _Bits(Vectors):
    """Bit strings, or the signs of vectors, as 0 and 1.  Values of other lengths are cut or padded, as by a cast to `bit(n)`."""

    def at(self, rows: Positions) -> tuple[Floats, npt.NDArray[np.bool_]]:
        starts, item_bytes = self._offsets[rows], self._item.itemsize
        counts = np.minimum((self._offsets[1:][rows] - starts) // item_bytes, self.dimensions)
        has_value = counts > 0
        starts, counts = starts[has_value], counts[has_value]
        bits, zero = np.zeros((len(starts), self.dimensions), np.float32), 0 if self._item.kind == "f" else ord("0")
        for count in sorted(set(counts.tolist())):
            bits[counts == count, :count] = self._items(starts[counts == count], count * item_bytes) > zero
        return bits, has_value


def normalised(matrix: Floats) -> Floats:
    """Return vectors of length 1; NaN for those of length 0."""
    unit: Floats = matrix / np.sqrt(np.vecdot(matrix, matrix))[..., None]
    return unit


class Query:
    """The vector that a search is about."""

    @np.errstate(all="ignore")
    def __init__(self, nearest: Nearest) -> None:
        self.metric = nearest.metric
        self._item_type = nearest.item_type
        given = np.frombuffer(nearest.query, "<f4")
        self.vector = normalised(given) if self.metric is Metric.COSINE else given

    def vectors(self, array: pa.Array) -> Vectors:
        """Return the vectors of a column."""
        return (_Bits if self.metric is Metric.HAMMING else Vectors)(array, self._item_type, len(self.vector))

    @np.errstate(all="ignore")
    def distances(self, parts: Sequence[tuple[Vectors, Positions]]) -> Distances:
        """Return the distances to some rows of some arrays, which together should be one of the `slices`."""
        matrices, have_values = zip(*[vectors.at(rows) for vectors, rows in parts])
        has_value = np.concatenate(have_values)
        found = np.full(len(has_value), MISSING)
        known = self._to(np.concatenate(matrices) if len(matrices) > 1 else matrices[0])
        found[has_value] = np.fmin(np.maximum(np.minimum(known, INFINITE), -INFINITE), UNDEFINED)
        return found

    def _to(self, matrix: Floats) -> Distances:
        """Compute the distances to a matrix, which this may overwrite."""
        found: Floats
        if self.metric is Metric.INNER_PRODUCT:
            found = -np.vecdot(matrix, self.vector)
        elif self.metric is Metric.COSINE:
            found = 1 - np.vecdot(matrix, self.vector) / np.sqrt(np.vecdot(matrix, matrix))
        else:
            matrix -= self.vector
            found = np.abs(matrix, out=matrix).sum(axis=1) if self.metric is Metric.L1 else np.vecdot(matrix, matrix) / 2
        return np.asarray(found, np.float64)
