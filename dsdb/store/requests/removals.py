"""Serves the requests that remove data outside of transactions: the rows of a dropped table, and old versions."""

from contextlib import suppress
from functools import partial
from itertools import chain, islice

from dsdb.kv.errors import KvError
from dsdb.kv.requests import ClearSpanRequest, CollectGarbageReply, CollectGarbageRequest, Reply
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.storage.columnar.scans import measure
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.store.evaluation.operation import Latched
from dsdb.store.load.range_size import VERSION_SUFFIX_BYTES, count_bytes
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import ClearSpanCommand, CollectGarbageCommand
from dsdb.store.transactions.driver import Driver

with deferrable_imports():
    from dsdb.storage import large_values
    from dsdb.store.state.value_references import find_orphans, span_of_owners

GARBAGE_BYTES = 4 << 20
"""Approximate bytes of versions that one command of garbage collection examines."""
GARBAGE_VALUES = 1_024
"""The same for the number of large values."""
SLOW_DISK_PART = 8
"""On a slow disk a command examines only this part of the delta's versions, because each replica reads them in its event loop."""
COUNT_S = 2.0
"""Time limit for counting the bytes of a span.  After it, the request continues without the count."""


class Removals:
    """One for each store."""

    def __init__(self, context: StoreContext, driver: Driver) -> None:
        self._context, self._disk, self._driver = context, context.disk_reads, driver

    async def clear_span(self, replica: Replica, request: ClearSpanRequest) -> Reply:
        """Remove all data of a span.  Raises KvError."""

        async def decide() -> ClearSpanCommand:
            replica.require_authority(*request.span)
            # The latch keeps writes out while the bytes are counted.  Damaged data is cleared without a count.
            until, counted = self._context.clock.now() + COUNT_S, None
            with self._context.snapshot() as snapshot, suppress(CorruptionError):
                counted = await count_bytes(snapshot, request.span, is_over=lambda: self._context.clock.now() > until)
            replica.require_authority(*request.span)
            return ClearSpanCommand(replica.descriptor.generation, replica.lease_term, request.span, counted or 0)

        replica.require_authority(*request.span)
        return await self._driver.run(Latched(replica, decide, (), (request.span,), needs_low_water=False))

    async def collect_garbage(self, replica: Replica, request: CollectGarbageRequest) -> Reply:
        """Collect in steps: one command examines only as many versions as fit without a long pause."""
        removed = 0
        start: bytes | None = replica.descriptor.start_key
        while start is not None:
            replica.require_lease()
            descriptor = replica.descriptor
            if not descriptor.start_key <= start < descriptor.end_key:
                break
            end = await self._disk.call(partial(self._garbage_end, start, descriptor.end_key))
            span = Span(start, descriptor.end_key if end is None else end)
            reply = await self._collect_span(replica, span, request.threshold)
            assert isinstance(reply, CollectGarbageReply), reply
            removed += reply.removed
            if request.is_one_step:
                break
            start = end
            await turn(is_long=True)
        return CollectGarbageReply(replica.machine.state.threshold, removed)

    async def _collect_span(self, replica: Replica, span: Span, threshold: Timestamp) -> Reply:
        """Collect garbage of one span.  The latch waits for evaluated writes, which may lie at or below the threshold (rule 31)."""
        # Most spans have no orphans, which this search finds out without keeping writers waiting.
        orphans = await self._orphans(replica, span, threshold) if any(map(span.overlaps, replica.machine.state.large_indexes)) else {}

        async def decide() -> CollectGarbageCommand:
            # A write may have referred to one of them again.  Under the latch none can (rule 67).
            removed = orphans and await self._orphans(replica, span_of_owners(orphans), threshold)
            replica.require_authority(*span)
            return CollectGarbageCommand(replica.descriptor.generation, replica.lease_term, span, threshold, removed)

        return await self._driver.run(Latched(replica, decide, (), (span,), needs_low_water=False, passes_read_latches=True))

    async def _orphans(self, replica: Replica, span: Span, threshold: Timestamp) -> dict[bytes, int]:
        """Return the names and sizes of the large values of a span that nothing at or above a threshold refers to.  Raises KvError."""
        replica.require_lease()
        term, orphans = replica.lease_term, dict[bytes, int]()
        with self._context.snapshot() as snapshot:
            blocks = self._context.blocks_of(snapshot)
            find = partial(find_orphans, blocks, replica.keys, span, max(threshold, replica.machine.state.threshold))
            if self._disk.is_slow:
                await self._disk.call(lambda: list(find({})))  # a rehearsal, which loads the pages
            for _ in find(orphans):
                await turn(is_urgent=True)
        if replica.lease_term != term:
            # Another leaseholder may have written the keys in between.
            raise KvError(replica.lease_error())
        return orphans

    def _garbage_end(self, start: bytes, end: bytes) -> bytes | None:
        """Return the end of the part from `start` that one command may examine, or None for the whole rest."""
        part = SLOW_DISK_PART if self._disk.is_slow else 1
        rows_max = self._context.config.garbage_chunk_rows
        # Versions in blocks count as well, because other replicas may have them in the delta.
        behind = measure.key_after_rows(self._context.blocks, Span(start, end), rows_max)
        names = chain.from_iterable(large_values.listed(self._context.engine, Span(start, behind or end)))
        for name in islice(names, GARBAGE_VALUES, GARBAGE_VALUES + 1):
            behind = key_after(large_values.owner_of(name))
        rows, size, rows_max = 0, 0, -(-rows_max // part)
        for keys, values in self._context.engine.scan(Family.DELTA, start, behind or end, chunk_rows=rows_max):
            rows += len(keys)
            size += sum(map(len, values))
            last = keys[-1][:-VERSION_SUFFIX_BYTES]
            if (rows >= rows_max or size >= GARBAGE_BYTES // part) and last >= start:
                return key_after(last) if behind is None else min(key_after(last), behind)
        return behind
