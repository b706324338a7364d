"""Expands dictionary-encoded texts with few distinct values into plain texts, four rows at a time.

    places   2 0 1 1 │ 0 0 2 1 │ …        the dictionary indexes of four rows, combined into one index
    texts    "RANN"    "AARN"             the entry in a table of all combinations: one copy for four rows

Arrow's `take` copies the text of each row separately.  With it, four such columns cost more than the twelve other columns of a scan.

Invariants:
- A table depends only on the distinct values and their order, so blocks with the same dictionary share it.
"""

from functools import lru_cache
from itertools import pairwise, product
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

VALUES_MAX = 8
"""Distinct values at most.  With more, the table of combinations would be too large."""
DATA_BYTES_MAX = 512
"""Total length of the distinct values at most.  Longer texts are copied about as fast one by one."""
ROWS_MIN = 1_024
"""For fewer rows, building a table costs more than it saves."""
_TABLES_KEPT = 32
"""Cached tables.  A table takes up to half a megabyte, and mostly some kilobytes."""


class _Table(NamedTuple):
    """The texts of all combinations of four rows.  The first row is the least significant digit of the index."""

    texts: pa.Array
    """The four texts of each combination, concatenated."""
    ends: npt.NDArray[Any]
    """End offsets of the four texts within each combination: four 32-bit numbers, as one value."""


def expand_texts(data: bytes, ends: bytes, places: npt.NDArray[np.uint8]) -> tuple[npt.NDArray[np.int32], pa.Buffer]:
    """Return the offsets and the data of an Arrow array of texts.

    data, ends: the distinct values, concatenated, and their end offsets.  places: for each row, the index of its value.
    """
    rows, values = len(places), len(ends) // 4
    length = len(data) // values
    if length and ends == np.arange(length, len(data) + 1, length, dtype=np.uint32).tobytes():
        # All are of one length.
        texts = np.frombuffer(data, f"V{length}").take(places)
        return np.arange(0, rows * length + 1, length, dtype=np.int32), pa.py_buffer(texts)
    return _by_fours(_table(data, ends), values, places)


def _by_fours(table: "_Table", values: int, places: npt.NDArray[np.uint8]) -> tuple[npt.NDArray[np.int32], pa.Buffer]:
    rows = len(places)
    # This copy also aligns the places, which may begin at any address.
    places = np.concatenate([places, np.zeros(-rows % 4, np.uint8)])
    # One multiplication combines two neighbours: the upper half of the product is first + n · second.
    pairs = places.view("<u2") * np.uint16((1 << 8) + values) >> 8
    fours = pairs.view("<u4") * np.uint32((1 << 16) + values**2) >> 16
    texts = table.texts.take(pa.array(fours))
    begins = np.frombuffer(texts.buffers()[1], np.int32)[: len(fours)]
    offsets = np.zeros(len(places) + 1, np.int32)
    np.add(table.ends.take(fours).view(np.int32), np.repeat(begins, 4), out=offsets[1:])
    return offsets[: rows + 1], texts.buffers()[2]


@lru_cache(_TABLES_KEPT)
def _table(data: bytes, ends: bytes) -> _Table:
    bounds = [0, *np.frombuffer(ends, "<u4").tolist()]
    values = [data[begin:end] for begin, end in pairwise(bounds)]
    fours = [each[::-1] for each in product(values, repeat=4)]
    within = np.cumsum([[len(value) for value in each] for each in fours], axis=1, dtype=np.int32)
    return _Table(pa.array([b"".join(each) for each in fours], pa.binary()), np.ascontiguousarray(within).view("V16").reshape(-1))
