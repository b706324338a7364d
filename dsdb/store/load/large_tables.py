"""Finds the bound at which a large table should be split from the busy tables in its range.

    ┃ small ┊ small, busy ┃ large, with its indexes ┊ small ┊ small ┃        ┃ a bound of a range, ┊ of a table

A range applies its commands in order, so a small commit waits for each block that a large change writes or merges.  But a commit in two
ranges costs more than in one.  So tables that small transactions use together stay together until a large change begins.

Invariants:
- Without small writes beside a large table, nothing is read or split.
- A table is read only until it has proved large.  A range is read again only after its size has changed by much.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdb.scheduler import turn
from dsdb.storage.engine.port import EngineSnapshot
from dsdb.storage.keys import Span
from dsdb.store.load.key_sample import SampledRequest
from dsdb.store.load.range_settings import table_of
from dsdb.store.load.range_size import has_bytes, stored_key_from
from dsdb.store.state.provisional_blocks import ProvisionalBlocks

WRITES_MIN = 8
"""Small writes among the sampled requests that make tables busy."""
ACROSS_PART = 0.25
"""Most writes that may use both sides of a bound, as a part of those that gain from a split there."""
RESIZED_PART = 0.25
"""Least change of a range's size, as a part, before its tables are measured again."""


class LargeTables(NamedTuple):
    """The large tables of a range, and its span and size when they were measured."""

    tables: list[Span]
    span: Span
    size_bytes: int

    def is_current(self, span: Span, size_bytes: int) -> bool:
        """Return whether the range is still about the same."""
        return span == self.span and abs(size_bytes - self.size_bytes) <= RESIZED_PART * self.size_bytes

    def split_keys(self, writes: Sequence[SampledRequest], provisional: ProvisionalBlocks) -> Iterator[bytes]:
        """Yield the bounds of large tables at which a split would protect some sampled small writes."""
        apart = [write.span for write in writes if not any(map(write.span.overlaps, self.tables))]
        written = [write.written or write.span for write in writes]
        for table in self.tables:
            is_changing = bool(provisional.overlapping(table))
            gaining = [span for span in written if not any(map(table.contains, span))] if is_changing else apart
            for key, side in sides_of(table, self.span):
                count = sum(map(side.overlaps, gaining))
                across = 0 if is_changing else sum(write.span.start < key < write.span.end for write in writes)
                if count >= WRITES_MIN and across <= ACROSS_PART * count:
                    yield key


def sides_of(inner: Span, outer: Span) -> list[tuple[bytes, Span]]:
    """Return each bound of a span that lies within an overlapping one, with the keys of that one beyond it."""
    sides = (inner.end, Span(inner.end, outer.end)), (inner.start, Span(outer.start, inner.start))
    return [(key, side) for key, side in sides if not side.is_empty]


def is_of_one_table(span: Span) -> bool:
    """Return whether all keys of a span belong to the same table."""
    return (table := table_of(span.start)) is not None and table.covers(span)


async def find_large(snapshot: EngineSnapshot, span: Span, intents: Sequence[tuple[Span, int]], bytes_min: int) -> list[Span]:
    """Return the tables that have at least so many bytes in a span.  intents: its block intents, with their sizes.  Raises StorageError."""
    missing_bytes: dict[Span, int] = {}
    rest = span
    while not rest.is_empty and (table := table_of(stored_key_from(snapshot, rest) or b"")) is not None:
        missing_bytes[table], rest = bytes_min, Span(table.end, span.end)
        await turn()
    for block, size_bytes in intents:
        if (table := table_of(block.start)) is not None:
            missing_bytes[table] = missing_bytes.get(table, bytes_min) - size_bytes
    return [table for table, missing in sorted(missing_bytes.items()) if await has_bytes(snapshot, table.clipped(span), missing)]
