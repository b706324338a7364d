"""Estimates the number of distinct values of a column from portions of its rows.

    portion (a block) ─ hash its distinct values ─▶ keep the SIZE smallest hashes of all portions, and count the portions that have each

The smallest hashes give the number of distinct values that were read, also over several nodes [Bar-Yossef et al., "Counting distinct
elements in a data stream", 2002], and the share of them that was read in only one portion [Beyer et al., "On synopses for
distinct-value estimation under multiset operations", 2007].  The estimator D_uj1 of Haas and Stokes ["Estimating the number of classes in
a finite population", 1998] then gives the number in the whole table.  It counts portions instead of rows, so that a column whose equal
values are adjacent, as the order number of order lines, does not seem to repeat everywhere.

Invariants:
- Equal values have equal hashes on every node and in every portion.
- If all rows were read, the estimate is the number of distinct values, within 3 %.
"""

from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.encoding.array_encoding import lists_to_bytes

with deferrable_imports():
    import pyarrow.compute as pc

Hashes = npt.NDArray[np.uint64]

SIZE = 1_024
"""Hashes that are kept.  The relative error of an estimate is about 1 / √SIZE."""
TEXT_BYTES = 64
"""Texts of equal length with the same first bytes count as equal."""
_SPACE = 2.0**64


class DistinctValues:
    """Distinct values of a column in the portions read so far."""

    def __init__(self, hashes: Hashes | None = None, counts: npt.NDArray[np.uint32] | None = None) -> None:
        self.hashes = np.zeros(0, np.uint64) if hashes is None else hashes
        """The smallest hashes, ascending."""
        self.counts = np.zeros(0, np.uint32) if counts is None else counts
        """For each hash, the number of portions with its value."""

    @classmethod
    def of_rows(cls, values: pa.Array) -> "DistinctValues":
        """Count values, without NULLs, of rows that were read one by one: each is a portion."""
        hashes, counts = np.unique(hashes_of(values), return_counts=True)
        return cls(hashes[:SIZE], counts[:SIZE].astype(np.uint32))

    def add(self, portion: pa.Array) -> None:
        """Add the values of a portion, without NULLs."""
        values = portion.drop_null()
        # Hashing a text takes longer than finding its repetitions.
        hashes = hashes_of(values.unique() if pa.types.is_string(values.type) else values)
        found = np.unique(hashes if len(self.hashes) < SIZE else hashes[hashes <= self.hashes[-1]])[:SIZE]
        self._merge(found, np.ones(len(found), np.uint32))

    def merge(self, other: "DistinctValues") -> None:
        """Add the values of other portions."""
        self._merge(other.hashes, other.counts)

    def _merge(self, hashes: Hashes, counts: npt.NDArray[np.uint32]) -> None:
        merged, places = np.unique(np.concatenate([self.hashes, hashes]), return_inverse=True)
        summed = np.bincount(places, weights=np.concatenate([self.counts, counts]), minlength=len(merged)).astype(np.uint32)
        self.hashes, self.counts = merged[:SIZE], summed[:SIZE]

    @property
    def distinct_read(self) -> float:
        """Estimated number of distinct values that were read."""
        if len(self.hashes) < SIZE:
            return float(len(self.hashes))
        return (SIZE - 1) / (float(self.hashes[-1]) / _SPACE)

    def estimate(self, share: float) -> float:
        """Return the estimated number of distinct values in the table.  share: of its rows that was read, 0 … 1."""
        if not len(self.hashes):
            return 0.0
        share_read_once = int(np.count_nonzero(self.counts == 1)) / int(self.counts.sum())
        return self.distinct_read / max(1.0 - (1.0 - share) * share_read_once, 1e-9)


# ---- Hashing ------------------------------------------------------------------------------------------------------------------------


def hashes_of(array: pa.Array) -> Hashes:
    """Return a 64-bit hash for each value of an array without NULLs."""
    hashes: Hashes = np.full(len(array), 0x9E3779B97F4A7C15, np.uint64)
    if not len(array):
        return hashes
    for word in _words(array):
        hashes = _mixed(hashes ^ word)
    return hashes


def _words(array: pa.Array) -> Any:
    """Return the values as columns of 64-bit words."""
    if pa.types.is_list(array.type):
        array = lists_to_bytes(array).cast(pa.binary())
    kind = array.type
    if pa.types.is_string(kind) or pa.types.is_binary(kind):
        cut = pc.binary_slice(array.cast(pa.binary()), 0, TEXT_BYTES).view(pa.string())
        padded = pc.ascii_rpad(cut, TEXT_BYTES, "\0")
        return [pc.binary_length(array).to_numpy().astype(np.uint64), *_fixed(padded.buffers()[2], padded.buffers()[1], len(padded))]
    if pa.types.is_boolean(kind):
        return [array.cast(pa.uint8()).to_numpy().astype(np.uint64)]
    if pa.types.is_floating(kind):
        # −0.0 is 0.0.
        return [(array.to_numpy().astype(np.float64) + 0.0).view(np.uint64)]
    if kind.bit_width == 128:
        words = np.frombuffer(array.buffers()[1], np.uint64, 2 * len(array), 16 * array.offset).reshape(-1, 2)
        return [words[:, 0], words[:, 1]]
    integers = array.view(pa.int32() if kind.bit_width == 32 else pa.int16() if kind.bit_width == 16 else pa.int64())
    return [integers.to_numpy().astype(np.int64).view(np.uint64)]


def _fixed(data: pa.Buffer, offsets: pa.Buffer, rows: int) -> Hashes:
    start = int(np.frombuffer(offsets, np.int32, 1)[0])
    words = np.frombuffer(data, np.uint64, rows * TEXT_BYTES // 8, start)
    return words.reshape(rows, TEXT_BYTES // 8).T


def _mixed(words: Hashes) -> Hashes:
    """Mix the bits of each word (the finalizer of MurmurHash3, by Austin Appleby)."""
    words = (words ^ (words >> np.uint64(33))) * np.uint64(0xFF51AFD7ED558CCD)
    words = (words ^ (words >> np.uint64(33))) * np.uint64(0xC4CEB9FE1A85EC53)
    return words ^ (words >> np.uint64(33))
