"""Copies what is readable of a stopped, damaged store into a new engine (`dsdb debug salvage`).

    each family: copy the readable rows ─▶ each range: drop damaged blocks, and rows with lost values ─▶ read it through ─▶ set its mark

The engine cannot rewrite a file with a bad checksum, so damage cannot be cut out in place.

Invariants:
- The damaged engine is only read.
- A replica that has lost data serves again only if it is the only voter of its range, or if the operator accepts it.  Otherwise it stays
  out of service, so that the range replaces it by a complete one.
- A damaged Raft log is truncated up to its applied index, which loses nothing.
- Damage in the state of replicas, or in later entries of a range that has other replicas, is not salvaged, because the store might then
  break its promises to others.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage import large_values, mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.folding.row_copies import drop_row_pages
from dsdb.storage.columnar.format.directory_entry import BlockEntry, decode_entry
from dsdb.storage.engine.port import Engine, Family, Reader, WriteBatch
from dsdb.storage.engine.readable_rows import END, Gap, readable_rows
from dsdb.storage.errors import CorruptionError, DamagedFileError, StoreFormatError, WriteStallError
from dsdb.storage.keys import KEY_MAX, KEY_MIN, Span, key_after, prefix_end, prefix_span
from dsdb.storage.versions import SUFFIX_BYTES
from dsdb.store.identity import read_identity
from dsdb.store.maintenance.range_checksum import read_through
from dsdb.store.snapshots.receiver import finish_installations
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.stored_state import (
    META,
    RAFT,
    LogStart,
    ReplicaKeys,
    encode,
    log_prefix,
    range_ids,
    read_applied,
    read_quarantined,
    read_replicated,
)
from dsdb.store.state.value_references import live_names, names_in_block_intent

INCOMPLETE = "it has lost data, which `dsdb debug salvage` could not read"
"""The mark of a replica that waits for its replacement."""


class SalvagedRange(NamedTuple):
    """A replica that was damaged, or was marked so."""

    range_id: RangeId
    lost: list[Span]
    """Spans in which rows may be missing or out of date."""
    serves: bool
    """False if it waits for its replacement."""


class Salvaged(NamedTuple):
    """The result of a copy."""

    ranges: list[SalvagedRange]
    gaps: int
    """Unreadable parts of files.  Some may have held nothing that a replica needs."""


def salvage(damaged: Reader, new: Engine, accepted: Collection[int]) -> Salvaged:
    """Fill an empty engine from a damaged one, and sync it.  accepted: ranges whose replicas are to serve although others exist.

    Raises CorruptionError if the store cannot be salvaged, and the other StorageErrors.
    """
    gaps = {family: list(_copy(damaged, new, family)) for family in Family}
    identity = read_identity(new)
    if identity is None:
        raise StoreFormatError("the directory holds no store")
    finish_installations(new, range_ids(new))
    lost = [_span_of(gap, SUFFIX_BYTES) for gap in gaps[Family.DELTA]] + [_span_of(gap, 0) for gap in gaps[Family.INDEX]]
    ranges = []
    for range_id in range_ids(new):
        state = read_replicated(new, ReplicaKeys(range_id))
        if state is None:
            raise CorruptionError(f"range {range_id} has a replica without a descriptor")
        desc = state.descriptor
        lost_writes = [] if _salvage_log(damaged, new, desc, gaps[RAFT], identity.store_id) else [desc.span]
        found = _salvage_range(new, desc, lost_writes or lost, identity.store_id, is_accepted=range_id in accepted)
        if found is not None:
            ranges.append(found)
    new.sync()
    return Salvaged(ranges, sum(map(len, gaps.values())))


def _copy(damaged: Reader, new: Engine, family: Family) -> Iterator[Gap]:
    for found in readable_rows(damaged, family):
        if not isinstance(found, Gap):
            batch = new.new_batch()
            for key, value in zip(*found):
                batch.put(family, key, value)
            _write(new, batch)
        elif family is META:
            raise DamagedFileError("the state of its replicas is damaged")
        else:
            yield found


def _salvage_log(damaged: Reader, new: Engine, desc: RangeDescriptor, gaps: list[Gap], store_id: StoreId) -> bool:
    """Cut the gaps out of a range's Raft log, and return whether it still has all entries that are not applied yet.

    Raises DamagedFileError if it has not, and other replicas may count on them.
    """
    keys, prefix = ReplicaKeys(desc.range_id), log_prefix(desc.range_id)
    end = prefix_end(prefix)
    if not any((gap.after is None or gap.after < end) and (gap.before is None or gap.before > prefix) for gap in gaps):
        return True
    applied = read_applied(new, keys)
    # A gap does not tell which entries it hides, so read the needed ones again.
    try:
        chunks = list(damaged.scan(RAFT, prefix + (applied.index + 1).to_bytes(8, "big"), end))
    except CorruptionError:
        if [replica.store_id for replica in desc.replicas] != [store_id]:
            raise DamagedFileError(f"the end of the Raft log of range {desc.range_id} is damaged") from None
        chunks = None
    batch = new.new_batch()
    batch.delete_range(RAFT, prefix, end)
    batch.put(META, keys.log_start, encode(LogStart(applied.index, applied.term)))
    for chunk in chunks or ():
        for key, entry in zip(*chunk):
            batch.put(RAFT, key, entry)
    _write(new, batch)
    return chunks is not None


def _span_of(gap: Gap, suffix_bytes: int) -> Span:
    """Return the user keys of a gap, with those at its ends, whose other versions may lie in it."""
    start = KEY_MIN if gap.after is None else gap.after[: len(gap.after) - suffix_bytes]
    return Span(start, KEY_MAX if gap.before is None else key_after(gap.before[: len(gap.before) - suffix_bytes]))


def _salvage_range(
    engine: Engine, desc: RangeDescriptor, gaps: list[Span], store_id: StoreId, *, is_accepted: bool
) -> SalvagedRange | None:
    keys = ReplicaKeys(desc.range_id)
    batch = engine.new_batch()
    lost = [part for gap in gaps if not (part := gap.clipped(desc.span)).is_empty]
    lost += [*_drop_damaged_blocks(engine, batch, desc.span), *_drop_damaged_block_intents(engine, batch, keys, desc.span)]
    _write(engine, batch)
    lost += _drop_rows_with_lost_values(engine, keys)
    batch = engine.new_batch()
    serves = is_accepted or [voter.store_id for voter in desc.voters] == [store_id]
    if not lost and not (serves and read_quarantined(engine, keys) is not None):
        return None
    if serves:
        batch.delete(META, keys.quarantined)
    else:
        batch.put(META, keys.quarantined, INCOMPLETE.encode())
    _write(engine, batch)
    snapshot = engine.snapshot()
    try:
        for _ in read_through(snapshot, keys):
            pass
    finally:
        snapshot.release()
    return SalvagedRange(desc.range_id, sorted(lost), serves)


def _drop_damaged_blocks(engine: Engine, batch: WriteBatch, span: Span) -> Iterator[Span]:
    """Remove the blocks that cannot be read, and yield their spans.  Their chunks stay; nothing names them any more."""
    start = span.start
    for last_keys, entries in engine.scan(Family.INDEX, span.start, span.end):
        for last_key, stored in zip(last_keys, entries):
            try:
                entry = decode_entry(last_key, stored)
                start = entry.first_key
                _check_block(engine, entry)
            except CorruptionError:
                batch.delete(Family.INDEX, last_key)
                yield Span(start, key_after(last_key))
            start = key_after(last_key)


def _check_block(engine: Engine, entry: BlockEntry) -> None:
    """Raise CorruptionError if a block has lost rows.  Damaged row pages are only dropped, because the columns have their rows."""
    try:
        Blocks(engine).check_chunks(entry)
    except CorruptionError:
        batch = engine.new_batch()
        Blocks(engine).check_chunks(drop_row_pages(batch, entry))
        _write(engine, batch)


def _drop_damaged_block_intents(reader: Reader, batch: WriteBatch, keys: ReplicaKeys, span: Span) -> Iterator[Span]:
    provisional = ProvisionalBlocks(keys.provisional, reader)
    for block in provisional.overlapping(span):
        try:
            Blocks(reader).check_chunks(block.entry())
        except CorruptionError:
            provisional.end(batch, block, None)
            yield block.span


def _drop_rows_with_lost_values(engine: Engine, keys: ReplicaKeys) -> Iterator[Span]:
    """Remove the block intents and the keys that refer to a lost large value, and yield their spans."""
    state = read_replicated(engine, keys)
    if state is None or not state.large_indexes:
        return
    span, provisional = state.descriptor.span, ProvisionalBlocks(keys.provisional, engine)
    intact = large_values.rebuild_directory(engine, batch := engine.new_batch(), span)
    for block in provisional.overlapping(span):
        if not intact.issuperset(names_in_block_intent(Blocks(engine), block)):
            provisional.end(batch, block, None)
            yield block.span
    _write(engine, batch)
    live = live_names(Blocks(engine, ColumnCache()), keys, span, state.threshold)
    for row in sorted({prefix_span(large_values.owner_of(name)) for names in live for name in names if name not in intact}):
        maintenance.clear(Blocks(engine), batch := engine.new_batch(), row)
        mvcc.clear(batch, row)
        _write(engine, batch)
        yield row


def _write(engine: Engine, batch: WriteBatch) -> None:
    """Write a batch.  If the engine is behind with its files, let it catch up first."""
    while True:
        try:
            return engine.write(batch)
        except WriteStallError:
            for family in Family:
                engine.compact(family, KEY_MIN, END)
