"""Block intents: columnar blocks that a transaction has laid before its commit, each of which covers a span of keys (rule 33).

    LayBlockCommand ─▶ chunks in BLOCK, not visible; the intent in META and here ─┬─ committed at c ─▶ an entry in INDEX: all rows at c
                                                                                  └─ aborted, or above c ─▶ chunks removed

A block intent counts as an intent on every key of [first key, last key], also where it has no row.  Its first key names it: requests that
meet one push, and resolve, "the intent at that key".

Invariants:
- Block intents of a range never overlap, and their spans have no version, tombstone, block or foreign intent.  The leaseholder checks this
  under a latch over the span, and later writes there meet the block intent.
- All block intents of a loaded replica are in memory.

Sans-I/O.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from dsdb.kv.errors import InvalidRequest, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import TxnMeta
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.directory_entry import BlockEntry, decode_entry
from dsdb.storage.columnar.blocks.provisional import put_chunks, put_entry, remove_chunks
from dsdb.storage.columnar.folding.cut_blocks import BlockCutter
from dsdb.storage.engine.port import Family, Reader, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after, prefix_end
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import is_conflicting
from dsdb.store.replica.commands import LayBlockCommand

META = Family.META
OWN_BLOCK = "a transaction must unpack its own blocks before it reads them"
BLOCKS_MET_MAX = 64
"""Block intents reported to one request.  It meets the rest when it is evaluated again."""


class _Stored(msgspec.Struct, frozen=True, array_like=True):
    meta: TxnMeta
    ts: Timestamp
    sequence: int
    entry: bytes


class ProvisionalBlock(msgspec.Struct, frozen=True):
    """One block intent.  Its entry stays encoded, because many may exist for long."""

    meta: TxnMeta
    ts: Timestamp
    sequence: int
    first_key: bytes
    last_key: bytes
    size_bytes: int
    """Size of its chunks."""
    stored_entry: bytes
    """The encoded entry, without timestamps."""

    @property
    def span(self) -> Span:
        """The keys that it covers."""
        return Span(self.first_key, key_after(self.last_key))

    def entry(self) -> BlockEntry:
        """Decode its entry, without timestamps.  Raises CorruptionError."""
        return decode_entry(self.last_key, self.stored_entry)

    def intent(self) -> Intent:
        """Return the intent that other requests meet at its first key."""
        meta = self.meta
        return Intent(meta.attempt, meta.anchor, meta.first_ts, self.ts, self.sequence, b"", meta.start_ts)


def block_of(meta: TxnMeta, ts: Timestamp, sequence: int, entry: BlockEntry, stored_entry: bytes) -> ProvisionalBlock:
    """Create a block intent from its entry."""
    return ProvisionalBlock(meta, ts, sequence, entry.first_key, entry.last_key, entry.stored_bytes, stored_entry)


class ProvisionalBlocks:
    """The block intents of one range."""

    def __init__(self, prefix: bytes, engine: Reader | None = None) -> None:
        """Load the block intents, if an engine is given.  prefix: of their keys (`ReplicaKeys.provisional`).  Raises CorruptionError."""
        self._prefix = prefix
        self._engine = engine
        self._last_keys: list[bytes] = []
        """Ascending."""
        self._blocks: dict[bytes, ProvisionalBlock] = {}
        """By last key."""
        self._oldest: ProvisionalBlock | None = None
        """The block intent with the lowest timestamp; None if it must be searched for."""
        self.committed = 0
        """Block intents committed since the replica was loaded."""
        self.cuts = 0
        """Times that existing blocks were cut or moved for a new one.  A fold that began before such a cut is invalid."""
        self._cutter: BlockCutter | None = None
        """The cuts of the current write batch, if any."""
        for block in [] if engine is None else _stored(engine, prefix):
            self.lay(block)

    def __len__(self) -> int:
        return len(self._blocks)

    def lay(self, block: ProvisionalBlock) -> None:
        """Add a block intent."""
        last_key = block.last_key
        if last_key not in self._blocks:
            self._last_keys.insert(bisect_left(self._last_keys, last_key), last_key)
        elif self._blocks[last_key] is self._oldest:
            self._oldest = None
        self._blocks[last_key] = block
        if len(self._blocks) == 1 or (self._oldest is not None and block.ts < self._oldest.ts):
            self._oldest = block

    def drop(self, block: ProvisionalBlock) -> None:
        """Remove a resolved block intent."""
        del self._blocks[block.last_key]
        del self._last_keys[bisect_left(self._last_keys, block.last_key)]
        if self._oldest is block:
            self._oldest = None

    def at(self, key: bytes) -> ProvisionalBlock | None:
        """Return the block intent that covers a key, or None."""
        place = bisect_left(self._last_keys, key)
        if place == len(self._last_keys):
            return None
        block = self._blocks[self._last_keys[place]]
        return block if block.first_key <= key else None

    def overlapping(self, span: Span) -> list[ProvisionalBlock]:
        """Return the block intents that overlap a span, in order."""
        found: list[ProvisionalBlock] = []
        for place in range(bisect_left(self._last_keys, span.start), len(self._last_keys)):
            block = self._blocks[self._last_keys[place]]
            if block.first_key >= span.end:
                break
            found.append(block)
        return found

    def named(self, first_key: bytes, attempt: AttemptId) -> ProvisionalBlock | None:
        """Return the block intent of an attempt that begins at a key, or None."""
        block = self.at(first_key)
        return block if block is not None and block.first_key == first_key and block.meta.attempt == attempt else None

    def oldest(self) -> ProvisionalBlock | None:
        """Return the block intent with the lowest timestamp, or None."""
        if self._oldest is None and self._blocks:
            self._oldest = min(self._blocks.values(), key=lambda block: (block.ts, block.last_key))
        return self._oldest

    def oldest_ts(self) -> Timestamp:
        """Return the lowest timestamp of a block intent, or MAX_TIMESTAMP if there is none."""
        oldest = self.oldest()
        return MAX_TIMESTAMP if oldest is None else oldest.ts

    # ---- Conflicts ----

    def foreign_at(self, keys: Sequence[bytes], attempt: bytes | None) -> list[tuple[bytes, Intent]]:
        """Return other attempts' block intents that cover some of the keys (ascending), each once, as intents at their first keys."""
        if not self._blocks:
            return []
        found: dict[bytes, ProvisionalBlock] = {}
        for key in keys:
            block = self.at(key)
            if block is not None and block.meta.attempt != attempt:
                found[block.first_key] = block
        return [(key, block.intent()) for key, block in found.items()]

    def foreign_in(self, span: Span, attempt: bytes | None) -> list[tuple[bytes, Intent]]:
        """Return other attempts' block intents that overlap a span, as intents at their first keys."""
        return [(block.first_key, block.intent()) for block in self.overlapping(span) if block.meta.attempt != attempt]

    def own_in(self, span: Span, attempt: bytes | None) -> list[ProvisionalBlock]:
        """Return an attempt's own block intents that overlap a span."""
        return [block for block in self.overlapping(span) if block.meta.attempt == attempt]

    def check_keys_read(self, keys: Sequence[bytes], ts: Timestamp, attempt: bytes | None, passable: Mapping[bytes, Timestamp]) -> None:
        """Check that no block intent blocks a read of keys (in any order) at `ts`.  Raises IntentsFoundError, KvError."""
        if self._blocks:
            _check(self.foreign_at(keys, attempt), ts, passable)
            if attempt is not None and any((block := self.at(key)) is not None and block.meta.attempt == attempt for key in keys):
                raise KvError(InvalidRequest(OWN_BLOCK))

    def check_span_read(self, span: Span, ts: Timestamp, attempt: bytes | None, passable: Mapping[bytes, Timestamp]) -> None:
        """Check that no block intent blocks a read of a span at `ts`.  Raises IntentsFoundError, KvError."""
        if self._blocks:
            self.check_refresh(span, ts, attempt, passable)
            if attempt is not None and self.own_in(span, attempt):
                raise KvError(InvalidRequest(OWN_BLOCK))

    def check_refresh(self, span: Span, high: Timestamp, attempt: bytes | None, passable: Mapping[bytes, Timestamp]) -> None:
        """Check that no block intent blocks a refresh of a span up to `high`.  Raises IntentsFoundError."""
        if self._blocks:
            _check(self.foreign_in(span, attempt), high, passable)

    # ---- Commands ----

    def begin_batch(self) -> None:
        """Begin a write batch; all earlier ones are written."""
        self._cutter = None

    def put(self, batch: WriteBatch, command: LayBlockCommand) -> int:
        """Lay a block intent; return by how many bytes the range has grown.  Raises CorruptionError."""
        entry = decode_entry(command.last_key, command.entry)
        # Where the leaseholder has nothing, this replica may still have versions that it has not collected, even chunks under the same
        # keys.
        self.cuts += self._block_cutter().make_room(self._blocks_there(), batch, entry.first_key, entry.last_key)
        block = block_of(command.meta, command.ts, command.sequence, entry, command.entry)
        put_chunks(batch, entry, command.chunks)
        _put_stored(batch, self._prefix, block)
        self.lay(block)
        return block.size_bytes

    def end(self, batch: WriteBatch, first_key: bytes, attempt: AttemptId, commit_ts: Timestamp | None) -> int:
        """Resolve the block intent that an attempt has at a key, if any; return by how many bytes the range has grown.

        Raises CorruptionError.
        """
        block = self.named(first_key, attempt)
        if block is None:
            return 0
        self.drop(block)
        _remove_stored(batch, self._prefix, block)
        entry = block.entry()
        if commit_ts is None or block.ts > commit_ts:
            remove_chunks(batch, entry)
            return -block.size_bytes
        # This replica may have folded rows from both sides into one block around the span.  Cut that block here.
        self.cuts += self._block_cutter().cut_at(self._blocks_there(), batch, first_key)
        put_entry(batch, entry, commit_ts)
        self.committed += 1
        return len(block.last_key) + len(block.stored_entry)

    def _block_cutter(self) -> BlockCutter:
        if self._cutter is None:
            self._cutter = BlockCutter()
        return self._cutter

    def _blocks_there(self) -> Blocks:
        assert self._engine is not None, "block intents from a split are loaded again with an engine"
        return Blocks(self._engine)

    # ---- Spans ----

    def clear(self, batch: WriteBatch, span: Span) -> None:
        """Remove the block intents of a span whose data is cleared."""
        for block in self.overlapping(span):
            self.drop(block)
            _remove_stored(batch, self._prefix, block)

    def hand_over(self, batch: WriteBatch, start: bytes) -> list[ProvisionalBlock]:
        """Remove and return the block intents at or above a key, for the right side of a split."""
        moved = [self._blocks[last_key] for last_key in self._last_keys[bisect_left(self._last_keys, start) :]]
        for block in moved:
            assert block.first_key >= start, "a split within a block intent"
            _remove_stored(batch, self._prefix, block)
            self.drop(block)
        return moved


def put_all(batch: WriteBatch, prefix: bytes, blocks: Sequence[ProvisionalBlock]) -> None:
    """Write block intents from a split under the prefix of another replica."""
    for block in blocks:
        _put_stored(batch, prefix, block)


def _check(found: list[tuple[bytes, Intent]], ts: Timestamp, passable: Mapping[bytes, Timestamp]) -> None:
    met = [(key, intent) for key, intent in found if is_conflicting(intent, ts, passable)]
    if met:
        raise IntentsFoundError(met[:BLOCKS_MET_MAX])


# ---- In META ----

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(_Stored)


def _put_stored(batch: WriteBatch, prefix: bytes, block: ProvisionalBlock) -> None:
    batch.put(META, prefix + block.last_key, _encode(_Stored(block.meta, block.ts, block.sequence, block.stored_entry)))


def _remove_stored(batch: WriteBatch, prefix: bytes, block: ProvisionalBlock) -> None:
    batch.delete(META, prefix + block.last_key)


def _stored(reader: Reader, prefix: bytes) -> Iterator[ProvisionalBlock]:
    for keys, values in reader.scan(META, prefix, prefix_end(prefix)):
        for key, value in zip(keys, values):
            try:
                stored = _decoder.decode(value)
            except msgspec.DecodeError as error:
                raise CorruptionError(f"a stored block intent cannot be read: {error}") from None
            entry = decode_entry(key[len(prefix) :], stored.entry)
            yield block_of(stored.meta, stored.ts, stored.sequence, entry, stored.entry)
