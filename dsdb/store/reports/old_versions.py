"""Estimates which ranges led here have old versions, for garbage collection (`dsdb.jobs.garbage_collection`).

Counters of writes begin at zero after a restart, a split or a Raft snapshot.  The stored data then tells what was written before.

Invariants:
- An estimate reads the directory of a range's blocks, and the beginning of its delta: some milliseconds.
"""

from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from dsdb.kv.ids import RangeId
from dsdb.large_imports import deferrable_imports
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import EVERYTHING, Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import INTENT, SUFFIX_BYTES, suffix_ts
from dsdb.store.load.large_tables import sides_of
from dsdb.store.load.range_size import has_bytes
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

with deferrable_imports():
    from dsdb.storage import large_values

RANGE_BYTES_MIN = 256 << 10
"""Smaller ranges are not examined: they have little to give back."""
SAMPLE_ROWS = 16
"""Versions of the delta, and blocks, that tell the size of rows."""


class StoredVersions(NamedTuple):
    """Versions that may be garbage, or may have made garbage.  is_complete: the whole delta was seen."""

    versions: int = 0
    newest: Timestamp = MIN_TIMESTAMP
    is_complete: bool = True


class OldVersions:
    """One for each store."""

    def __init__(self, context: StoreContext, leaseholders: dict[RangeId, Replica]) -> None:
        self._context = context
        self._leaseholders = leaseholders

    def write_counts(self) -> dict[RangeId, int]:
        """Return the number of writes applied in each range led here, since this store opened or the range was created."""
        return {range_id: replica.machine.writes for range_id, replica in sorted(self._leaseholders.items()) if replica.is_leader}

    def take_orphans(self, range_id: RangeId) -> bool:
        """Tell whether a consistency check has found orphaned large values in a range since the last call."""
        if (replica := self._leaseholders.get(range_id)) is None or not replica.machine.has_orphans:
            return False
        replica.machine.has_orphans = False
        return True

    async def find(self, range_id: RangeId, *, has_merged: bool = False) -> StoredVersions:
        """Estimate the versions of a range that no collection has examined.  Raises KvError."""
        return await self._context.disk_reads.call(partial(self._find, range_id, has_merged))

    def _find(self, range_id: RangeId, has_merged: bool) -> StoredVersions:
        replica = self._large(range_id)
        if replica is None:
            return StoredVersions()
        # A merged range has the higher threshold of its parts, so the other part may have garbage below it.
        span, threshold = replica.descriptor.span, MIN_TIMESTAMP if has_merged else replica.machine.state.threshold
        try:
            entries = [entry for entry in self._context.blocks.entries(span) if entry.history_rows and entry.max_ts > threshold]
            chunks = self._context.engine.scan(Family.DELTA, *span)
            keys, values = next(chunks, ([], []))
            # Only a collection finds the large values that an aborted transaction has left.
            is_complete = next(chunks, None) is None and not replica.machine.state.large_indexes
        except CorruptionError as error:
            raise self._context.on_unreadable(range_id, error) from error
        stamps = [suffix_ts(key[-SUFFIX_BYTES:]) for key, value in zip(keys, values) if value[:1] != INTENT]
        stamps = [ts for ts in stamps if ts > threshold]
        newest = max([*stamps, *(entry.max_ts for entry in entries)], default=MIN_TIMESTAMP)
        return StoredVersions(len(stamps) + sum(entry.history_rows for entry in entries), newest, is_complete)

    def row_kilobytes(self, range_id: RangeId) -> int:
        """Estimate the size of a range's rows, at least 1.  Raises KvError."""
        replica = self._large(range_id)
        if replica is None:
            return 1
        span = replica.descriptor.span
        try:
            entries = list(islice(self._context.blocks.entries(span), SAMPLE_ROWS))
            _, values = next(self._context.engine.scan(Family.DELTA, *span, chunk_rows=SAMPLE_ROWS), ([], []))
            large = next(large_values.listed(self._context.engine, span), {})
        except CorruptionError as error:
            raise self._context.on_unreadable(range_id, error) from error
        sizes = [*map(len, values), *large.values(), *(entry.stored_bytes // (entry.rows + entry.history_rows) for entry in entries)]
        return max(max(sizes, default=0) >> 10, 1)

    def span_of(self, range_id: RangeId) -> Span:
        """Return the span of a range; all keys if it is not led here any more."""
        replica = self._leaseholders.get(range_id)
        return EVERYTHING if replica is None else replica.descriptor.span

    async def bounds_beside_data(self, range_id: RangeId, databases: Sequence[Span]) -> list[bytes]:
        """Return the bounds of some databases beyond which a range has data that are worth collecting.  Raises KvError."""
        if (replica := self._large(range_id)) is None:
            return []
        span = replica.descriptor.span
        sides = [side for database in databases if database.overlaps(span) for side in sides_of(database, span)]
        try:
            with self._context.snapshot() as snapshot:
                return [key for key, side in sides if await has_bytes(snapshot, side, RANGE_BYTES_MIN)]
        except CorruptionError as error:
            raise self._context.on_unreadable(range_id, error) from error

    def _large(self, range_id: RangeId) -> Replica | None:
        replica = self._leaseholders.get(range_id)
        return replica if replica is not None and replica.machine.applied.size_bytes >= RANGE_BYTES_MIN else None
