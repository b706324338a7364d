"""Caches the numbers of the plain DECIMALs that scans give (`dsdb.sql.duckdb.scaled_arrays`).

Scans return the same arrays as long as the column cache has them.  So an array is known by the addresses of its buffers.

Invariants:
- The cache keeps each array that it knows, so no other one can get its address.  Its memory counts in the cache's limit.
"""

from collections.abc import Hashable, Sequence
from typing import NamedTuple

import pyarrow as pa
import trio

from dsdb.sql.duckdb.scaled_arrays import Part, ScaledColumn, chosen_form, combined, needs_copies, part_of
from dsdb.sql.ports.stage_graph import ScaledForm
from dsdb.storage.columnar.caches.column_cache import LruCache

_ENTRY_BYTES = 1_000


class _Read(NamedTuple):
    """An array, and its numbers if it has such."""

    texts: pa.Array
    part: Part | None


class _Combined(NamedTuple):
    """A whole column.  After a write, only its changed arrays are read again."""

    texts: pa.ChunkedArray
    numbers: ScaledColumn


class ScaledColumns:
    """The cache of a node.  For the event loop."""

    def __init__(self, bytes_max: int) -> None:
        self._cache: LruCache[_Read | _Combined] = LruCache(bytes_max)

    async def of(self, column: pa.ChunkedArray, *, is_kept: bool, form: ScaledForm | None = None) -> ScaledColumn | None:
        """Return the numbers of a column in a form, by default its narrowest; None unless that holds them all.

        is_kept: its arrays may come again.
        """
        chunks = [chunk for chunk in column.chunks if len(chunk)]
        keys = tuple(map(_identity, chunks))
        if isinstance(known := self._cache.get((keys, form)), _Combined):
            return known.numbers
        parts = await self._parts_of(chunks, keys, is_kept=is_kept)
        if not parts or (chosen := chosen_form(parts, form)) is None:
            return None
        is_copy = needs_copies(parts, chosen)
        found = await trio.to_thread.run_sync(combined, parts, chosen) if is_copy else combined(parts, chosen)
        if is_kept and all(key in self._cache for key in keys):
            copies = [each.get_total_buffer_size() for each in (found.values, found.scales) if is_copy and each is not None]
            self._cache.put((keys, form), _Combined(column, found), _ENTRY_BYTES * len(keys) + sum(copies), made_of=keys)
        return found

    async def _parts_of(self, chunks: list[pa.Array], keys: Sequence[Hashable], *, is_kept: bool) -> list[Part] | None:
        known = {at: each.part for at, each in enumerate(map(self._cache.get, keys)) if isinstance(each, _Read)}
        if any(part is None for part in known.values()):
            return None
        missing = [at for at in range(len(chunks)) if at not in known]
        made = await trio.to_thread.run_sync(_read_all, [chunks[at] for at in missing]) if missing else []
        for at, part in zip(missing, made):
            known[at] = part
            if is_kept:
                arrays = [chunks[at], *[each for each in part or () if isinstance(each, pa.Array)]]
                self._cache.put(keys[at], _Read(chunks[at], part), _ENTRY_BYTES + sum([each.get_total_buffer_size() for each in arrays]))
        parts = [part for part in map(known.get, range(len(chunks))) if part is not None]
        return parts if len(parts) == len(chunks) else None


def _identity(texts: pa.Array) -> Hashable:
    own = (texts.offset, len(texts), *[None if buffer is None else buffer.address for buffer in texts.buffers()])
    return (own, _identity(texts.dictionary)) if pa.types.is_dictionary(texts.type) else own


def _read_all(chunks: list[pa.Array]) -> list[Part | None]:
    """Read arrays, up to the first that has other values."""
    parts: list[Part | None] = []
    for chunk in chunks:
        parts.append(part_of(chunk))
        if parts[-1] is None:
            break
    return parts
