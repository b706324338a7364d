"""Reads the texts of a scanned column of plain DECIMALs as numbers of one scale, and caches these.

    '1.5' '20.25' NULL   ─▶   values 1.50 20.25 NULL as DECIMAL(4,2),  and the scales 1 2 NULL

Scans return the same arrays as long as the column cache has them.  So an array is known by the addresses of its buffers.

Invariants:
- The cache keeps each array that it knows, so no other one can get its address.  Its memory counts in the cache's limit.

Not here: the query that reads the numbers (`dsdb.sql.plan.runs.scaled_decimals`).
"""

from collections.abc import Hashable
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.caches.column_cache import LruCache

with deferrable_imports():
    import pyarrow.compute as pc

DIGITS_MAX = 15
"""A double tells numbers with so many digits apart."""
_CHARS_MAX = DIGITS_MAX + len("-0.")
_ENTRY_BYTES = 1_000


class _Part(NamedTuple):
    """The numbers of one array.  units: of 10^-scale.  scales: those of the texts, unless all have `scale`."""

    units: pa.Array
    scale: int
    whole_digits: int
    scales: pa.Array | None


class ScaledColumn(NamedTuple):
    """The numbers of a column, as DECIMAL(precision, scale).  scales: those of its texts, unless all have `scale`."""

    values: pa.ChunkedArray
    precision: int
    scale: int
    scales: pa.ChunkedArray | None


class ScaledColumns:
    """The cache of a node.  For the event loop."""

    def __init__(self, bytes_max: int) -> None:
        self._parts: LruCache[tuple[pa.Array, _Part | None]] = LruCache(bytes_max)

    async def of(self, column: pa.ChunkedArray, *, is_kept: bool) -> ScaledColumn | None:
        """Return None unless all values are finite, and DIGITS_MAX suffice for them together.  is_kept: its arrays may come again."""
        chunks = [chunk for chunk in column.chunks if len(chunk)]
        keys = list(map(_identity, chunks))
        known = list(map(self._parts.get, keys))
        if any(each is not None and each[1] is None for each in known):
            return None
        missing = [at for at, each in enumerate(known) if each is None]
        made = await trio.to_thread.run_sync(_parts_of, [chunks[at] for at in missing]) if missing else []
        for at, part in zip(missing, made):
            known[at] = entry = chunks[at], part
            if is_kept:
                arrays = [chunks[at], *[each for each in part or () if isinstance(each, pa.Array)]]
                self._parts.put(keys[at], entry, _ENTRY_BYTES + sum([each.get_total_buffer_size() for each in arrays]))
        parts = [each[1] for each in known if each is not None and each[1] is not None]
        return await trio.to_thread.run_sync(_combined, parts) if parts and len(parts) == len(chunks) else None


def _identity(texts: pa.Array) -> Hashable:
    own = (texts.offset, len(texts), *[None if buffer is None else buffer.address for buffer in texts.buffers()])
    return (own, _identity(texts.dictionary)) if pa.types.is_dictionary(texts.type) else own


def _parts_of(chunks: list[pa.Array]) -> list[_Part | None]:
    """Read arrays, up to the first that has other values."""
    parts: list[_Part | None] = []
    for chunk in chunks:
        parts.append(_part_of(chunk))
        if parts[-1] is None:
            break
    return parts


def _part_of(texts: pa.Array) -> _Part | None:
    if pa.types.is_dictionary(texts.type):
        # A block's dictionary has an empty text in the place of its NULLs.
        found = _part_of(pc.if_else(pc.equal(texts.dictionary, ""), None, texts.dictionary))
        scales = None if found is None or found.scales is None else found.scales.take(texts.indices)
        return found and found._replace(units=found.units.take(texts.indices), scales=scales)
    lengths = pc.binary_length(texts)
    if (pc.max(lengths).as_py() or 0) > _CHARS_MAX:
        return None
    points = pc.find_substring(texts, ".")
    scales = pc.if_else(pc.less(points, 0), 0, pc.subtract(pc.subtract(lengths, points), 1)).cast(pa.int8())
    least, scale = [each.as_py() or 0 for each in pc.min_max(scales).values()]
    units = np.rint(texts.cast(pa.float64()).fill_null(0.0).to_numpy() * 10.0**scale)
    if not (largest := np.abs(units).max(initial=0)) < 10**DIGITS_MAX:  # nor for NaN
        return None
    numbers = pa.array(units.astype(np.int64), mask=texts.is_null().to_numpy(zero_copy_only=False) if texts.null_count else None)
    return _Part(numbers, scale, max(len(str(int(largest))) - scale, 0), None if least == scale else scales)


def _combined(parts: list[_Part]) -> ScaledColumn | None:
    scale = max([part.scale for part in parts])
    if (precision := max([part.whole_digits for part in parts]) + scale or 1) > DIGITS_MAX:
        return None
    units = [part.units if part.scale == scale else pc.multiply(part.units, 10 ** (scale - part.scale)) for part in parts]
    values = pa.chunked_array([each.view(pa.decimal64(precision, scale)) for each in units])
    if all(part.scales is None and part.scale == scale for part in parts):
        return ScaledColumn(values, precision, scale, None)
    scales = [pa.repeat(pa.scalar(part.scale, pa.int8()), len(part.units)) if part.scales is None else part.scales for part in parts]
    return ScaledColumn(values, precision, scale, pa.chunked_array(scales))
