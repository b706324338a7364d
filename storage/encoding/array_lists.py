"""Finds the headers (`array_header`) in a column of Arrow lists, and turns them into nested lists for clients.

    [header of 2 x 2, 1, 2, 3, 4]    ─▶ without_headers ─▶   [1, 2, 3, 4]    ─▶ as_nested ─▶   [[1, 2], [3, 4]]

A column of flat arrays without NULL items costs nothing here.
"""

from collections.abc import Mapping

import numpy as np
import pyarrow as pa

from dsdb.storage.encoding.array_header import HEADER_ITEMS_MAX, MARK, Header, header_of_bits
from dsdb.storage.encoding.row_arrow import Counts, lengths_of_lists, lists_of


def headers_in(lists: pa.Array) -> dict[int, Header]:
    """Return the headers by the place of their lists."""
    items = lists.flatten()
    if not items.null_count:
        return {}
    lengths = lengths_of_lists(lists)
    starts, valid = np.cumsum(lengths) - lengths, items.is_valid().to_numpy(zero_copy_only=False)
    rows = np.flatnonzero(lengths > len(MARK))
    for place, bit in enumerate(MARK):
        rows = rows[valid[starts[rows] + place] == (bit == "1")]
    bits = (valid + np.uint8(ord("0"))).tobytes().decode() if len(rows) else ""
    found = {
        row: header_of_bits(bits[start : start + min(length, HEADER_ITEMS_MAX)], length)
        for row, start, length in zip(rows.tolist(), starts[rows].tolist(), lengths[rows].tolist())
    }
    return {row: header for row, header in found.items() if header is not None}


def without_headers(lists: pa.Array, headers: Mapping[int, Header]) -> pa.Array:
    """Return the lists of the items alone."""
    if not headers:
        return lists
    lengths, sizes = lengths_of_lists(lists), np.zeros(len(lists), np.int64)
    sizes[list(headers)] = [header.size for header in headers.values()]
    is_item = np.repeat(np.tile([False, True], len(lists)), np.stack([sizes, lengths - sizes], axis=1).reshape(-1))
    return lists_of(lengths - sizes, lists.flatten().filter(is_item), lists.is_null())


def as_nested(lists: pa.Array, headers: Mapping[int, Header], dimensions: int) -> pa.Array:
    """Nest lists without headers.  Each that is not empty must have had a header of so many dimensions, unless that is 1."""
    if dimensions == 1:
        return lists
    shapes: Counts = np.zeros((len(lists), dimensions), np.int64)
    for row, header in headers.items():
        shapes[row] = header.lengths
    nested = lists.flatten()
    for level in reversed(range(1, dimensions)):
        nested = lists_of(np.repeat(shapes[:, level], shapes[:, :level].prod(axis=1)), nested)
    return lists_of(shapes[:, 0], nested, lists.is_null())
