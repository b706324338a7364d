"""Finds the large values that a replica refers to, for garbage collection and for checks (rule 67).

A value is *live* while one of these refers to it: a version that a read at or above the threshold can see, an intent, an earlier write
that an intent keeps for a savepoint, or a row of a block intent.  A stored value that is not live is an *orphan*.

Invariants:
- All replicas find the same live values, whatever they have folded.  Older versions may refer to values that are gone.
"""

from collections.abc import Iterator, Sequence

import pyarrow as pa

from dsdb.storage import large_values
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.columnar.scans.version_filter import VersionFilter
from dsdb.storage.encoding.references import REFERENCES, References, decode_references, has_references
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import INTENT, decode_intent
from dsdb.store.state.provisional_blocks import ProvisionalBlock, ProvisionalBlocks
from dsdb.store.state.stored_state import ReplicaKeys

SLICE_ROWS = 512
"""Versions that are examined without a pause: a millisecond or two."""


def names_in_entries(stored: Sequence[bytes]) -> list[bytes]:
    """Return the names that stored versions and intents of tables refer to."""
    rows: list[bytes | None] = []
    for entry in stored:
        if entry[:1] == INTENT:
            intent = decode_intent(entry)
            rows += [intent.value, *[value for _, value in intent.older]]
        else:
            rows.append(entry[1:])
    return [name for row in rows if row and has_references(row) for name in decode_references(row).names]


def written_references(datums: pa.Array, actions: bytes) -> dict[int, References]:
    """Return the references of the rows that a block intent writes, by row.  actions: empty if it writes all."""
    return {
        row: decode_references(datum)
        for row, datum in enumerate(datums.to_pylist())
        if datum is not None and (not actions or actions[row] in (RowAction.PUT, RowAction.INSERT))
    }


def names_in_block_intent(blocks: Blocks, block: ProvisionalBlock) -> list[bytes]:
    """Return the names that a block intent refers to."""
    entry = block.entry()
    if all(zone.column != REFERENCES for zone in entry.zones):
        return []
    found = written_references(blocks.columns(entry, [REFERENCES], {})[0], block.actions)
    return [name for references in found.values() for name in references.names]


def live_names(blocks: Blocks, keys: ReplicaKeys, span: Span, threshold: Timestamp) -> Iterator[list[bytes]]:
    """Yield the names of the live values of a span, in slices.  Some may repeat, or lie outside.  Raises CorruptionError."""
    seen = VersionFilter(threshold)
    for engine_keys, stored in plain_entries(blocks, span, chunk_rows=SLICE_ROWS):
        yield names_in_entries(seen.visible(engine_keys, stored)[1])
    for block in ProvisionalBlocks(keys.provisional, blocks.reader).overlapping(span):
        yield names_in_block_intent(blocks, block)


def find_orphans(blocks: Blocks, keys: ReplicaKeys, span: Span, threshold: Timestamp, orphans: dict[bytes, int]) -> Iterator[None]:
    """Fill an empty dict with the names and sizes of a span's orphans, and yield between slices.  Raises CorruptionError."""
    for some in large_values.listed(blocks.reader, span):
        orphans |= some
        yield
    yield from keep_orphans(blocks, keys, threshold, orphans)


def keep_orphans(blocks: Blocks, keys: ReplicaKeys, threshold: Timestamp, orphans: dict[bytes, int]) -> Iterator[None]:
    """Remove the live values from a dict by name, and yield between slices.  Raises CorruptionError."""
    for names in live_names(blocks, keys, span_of_owners(orphans), threshold) if orphans else ():
        for name in names:
            orphans.pop(name, None)
        yield


def span_of_owners(names: dict[bytes, int]) -> Span:
    """Return the span of the rows of at least one value."""
    return Span(large_values.owner_of(min(names)), key_after(large_values.owner_of(max(names))))
