"""Caches the numbers of the plain DECIMALs that scans give (`dsdb.sql.duckdb.scaled_arrays`).

Scans return the same arrays as long as the column cache has them.  So an array is known by the addresses of its buffers.

Invariants:
- The cache keeps each array that it knows, so no other one can get its address.  Its memory counts in the cache's limit.
"""

from collections.abc import Hashable

import pyarrow as pa
import trio

from dsdb.sql.duckdb.scaled_arrays import Part, ScaledColumn, chosen_form, combined, needs_copies, part_of
from dsdb.sql.ports.stage_graph import ScaledForm
from dsdb.storage.columnar.caches.column_cache import LruCache

_ENTRY_BYTES = 1_000


class ScaledColumns:
    """The cache of a node.  For the event loop."""

    def __init__(self, bytes_max: int) -> None:
        self._parts: LruCache[tuple[pa.Array, Part | None]] = LruCache(bytes_max)

    async def of(self, column: pa.ChunkedArray, *, is_kept: bool, form: ScaledForm | None = None) -> ScaledColumn | None:
        """Return the numbers of a column in a form, by default its narrowest; None unless that holds them all.

        is_kept: its arrays may come again.
        """
        parts = await self._parts_of([chunk for chunk in column.chunks if len(chunk)], is_kept=is_kept)
        if not parts or (form := chosen_form(parts, form)) is None:
            return None
        return await trio.to_thread.run_sync(combined, parts, form) if needs_copies(parts, form) else combined(parts, form)

    async def _parts_of(self, chunks: list[pa.Array], *, is_kept: bool) -> list[Part] | None:
        keys = list(map(_identity, chunks))
        known = list(map(self._parts.get, keys))
        if any(each is not None and each[1] is None for each in known):
            return None
        missing = [at for at, each in enumerate(known) if each is None]
        made = await trio.to_thread.run_sync(_read_all, [chunks[at] for at in missing]) if missing else []
        for at, part in zip(missing, made):
            known[at] = entry = chunks[at], part
            if is_kept:
                arrays = [chunks[at], *[each for each in part or () if isinstance(each, pa.Array)]]
                self._parts.put(keys[at], entry, _ENTRY_BYTES + sum([each.get_total_buffer_size() for each in arrays]))
        parts = [each[1] for each in known if each is not None and each[1] is not None]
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
