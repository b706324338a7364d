"""Block intents: columnar blocks that a transaction has written before its commit, in place of an intent for each row (rules 33 and 48).

    command ─▶ chunks in BLOCK, not visible; the intent in META and here ─┬─ committed at c ─▶ all its rows become versions at c
                                                                          └─ aborted, or above c ─▶ chunks removed

An *exclusive* block intent lies in an empty span, and counts as an intent on every key of it.  Its commit only enters it into the
directory.  Any other one lies among other rows, and counts as an intent on the keys of its live rows.  Its commit merges them into the
replica's data (`block_merging`).  Requests that meet either kind push, and resolve, "the intent at its first key".

Invariants:
- A key has at most one intent, single or in a block.  Only an aborted transaction of dsdb 0.1 may have left both.
- The span of an exclusive block intent has no version, tombstone, block, foreign intent or row of another block intent.  The leaseholder
  checks this under a latch over the span, and later writes there meet it.  Later writes of its own attempt end its exclusiveness.
- All block intents of a loaded replica are in memory.  The keys of large ones are only cached, once the engine has their chunks.

Sans-I/O.
"""

import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import TypeAlias

import msgspec
import numpy as np

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import TxnMeta
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import remove_chunks
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction, keys_among, move_chunks, put_chunks, put_entry
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.cut_blocks import BlockCutter
from dsdb.storage.columnar.folding.merge_changes import VERSION_BYTES
from dsdb.storage.columnar.format.directory_entry import BlockEntry, decode_entry
from dsdb.storage.columnar.format.key_run import KeyRun
from dsdb.storage.engine.port import Family, Reader, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after, prefix_end
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import View, is_conflicting
from dsdb.store.state.commands import BlockRows, LayBlockCommand

META = Family.META
BLOCKS_MET_MAX = 64
"""Block intents reported to one request.  It meets the rest when it is evaluated again."""
OWN_KEYS_BYTES_MAX = 4 << 10
"""Larger keys of a block intent go to the store's cache, so that a large transaction takes bounded memory."""
_NAME_MARK = b"\xff\xff"
"""Follows the last key in a longer name.  No slot of a chunk has this number."""

_Identity: TypeAlias = tuple[bytes, bytes, int]
_last_key_of, _identity_of = attrgetter("last_key"), attrgetter("identity")


class _Stored(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """Exclusive block intents are stored as nodes of dsdb 0.1 store them, because replicas compare checksums."""

    meta: TxnMeta
    ts: Timestamp
    sequence: int
    entry: bytes
    actions: bytes = b""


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
    actions: bytes = b""
    """A `RowAction` for each row; empty if it is exclusive."""

    @property
    def is_exclusive(self) -> bool:
        """Whether it holds all keys of its span."""
        return not self.actions

    @property
    def identity(self) -> _Identity:
        """Its unique id among the block intents of the range."""
        return self.last_key, self.meta.attempt, self.sequence

    @property
    def name(self) -> bytes:
        """The key under which it and its chunks are stored."""
        return self.last_key if self.is_exclusive else self.last_key + _name_suffix(self.meta, self.sequence)

    @property
    def span(self) -> Span:
        """The span from its first row to its last."""
        return Span(self.first_key, key_after(self.last_key))

    def entry(self) -> BlockEntry:
        """Decode its entry, without timestamps, and with its name as last key.  Raises CorruptionError."""
        # Without timestamps, the chunks may equal those of an aborted block with other types.  Caches must not confuse the two.
        rows_crc = zlib.crc32(self.stored_entry)
        return msgspec.structs.replace(decode_entry(self.last_key, self.stored_entry), last_key=self.name, rows_crc=rows_crc)

    def intent(self) -> Intent:
        """Return the intent that other requests meet at its first key."""
        meta = self.meta
        return Intent(meta.attempt, meta.anchor, meta.first_ts, self.ts, self.sequence, b"", meta.start_ts)

    def commits_at(self, commit_ts: Timestamp | None) -> bool:
        """Return whether it is part of its attempt's commit (rule 21)."""
        return commit_ts is not None and self.ts <= commit_ts


def _name_suffix(meta: TxnMeta, sequence: int) -> bytes:
    return _NAME_MARK + meta.attempt + sequence.to_bytes(8, "big")


class ProvisionalBlocks:
    """The block intents of one range."""

    def __init__(self, prefix: bytes, engine: Reader, cache: ColumnCache | None = None) -> None:
        """Load the block intents.  prefix: of their keys (`ReplicaKeys.provisional`).  Raises CorruptionError."""
        self._prefix = prefix
        self._engine = engine
        self.blocks = sorted(_stored(engine, prefix), key=_identity_of)
        self._rows: dict[_Identity, IntentRows] = {}
        """The rows of those that were needed, unless the cache has taken them."""
        self._cache, self._token = cache, object()
        """The token keeps the cached rows apart from those of an earlier state of the replica."""
        self._unwritten: list[_Identity] = []
        """Those that the current write batch adds."""
        self._is_in_batch = False
        """Whether that batch has added or cut blocks."""
        self.committed = 0
        """Block intents committed since the replica was loaded."""
        self.cuts = 0
        """Times that existing blocks were cut or moved for a new one.  A fold that began before such a cut is invalid."""
        self._cutter: BlockCutter | None = None
        """The cuts of the current write batch, if any."""

    def __len__(self) -> int:
        return len(self.blocks)

    def overlapping(self, span: Span) -> list[ProvisionalBlock]:
        """Return the block intents whose spans overlap a span, in the order of their last keys."""
        return [block for block in self.blocks[bisect_left(self.blocks, span.start, key=_last_key_of) :] if block.first_key < span.end]

    def cut_by(self, bound: bytes) -> list[ProvisionalBlock]:
        """Return the block intents that a split at a key would cut."""
        return [block for block in self.blocks if block.first_key < bound < prefix_end(block.last_key)]

    def named(self, keys: Collection[bytes], attempt: AttemptId) -> list[ProvisionalBlock]:
        """Return the block intents of an attempt that begin at one of some keys."""
        own = [block for block in self.blocks if block.meta.attempt == attempt]
        names = set(keys) if own else set()
        return [block for block in own if block.first_key in names]

    def find(self, last_key: bytes, attempt: AttemptId, sequence: int) -> ProvisionalBlock | None:
        """Return a block intent by its identity, or None."""
        place = bisect_left(self.blocks, (last_key, attempt, sequence), key=_identity_of)
        return next((block for block in self.blocks[place : place + 1] if block.identity == (last_key, attempt, sequence)), None)

    def own_in(self, span: Span, attempt: bytes | None) -> list[ProvisionalBlock]:
        """Return an attempt's own block intents that overlap a span."""
        return [block for block in self.overlapping(span) if block.meta.attempt == attempt]

    def oldest(self) -> ProvisionalBlock | None:
        """Return the block intent with the lowest timestamp, or None."""
        return min(self.blocks, key=attrgetter("ts"), default=None)

    def oldest_ts(self) -> Timestamp:
        """Return the lowest timestamp of a block intent, or MAX_TIMESTAMP if there is none."""
        oldest = self.oldest() if self.blocks else None
        return MAX_TIMESTAMP if oldest is None else oldest.ts

    def merge_bytes(self) -> int:
        """Return about how much the commit of all block intents writes, if it rewrites no block of wide rows."""
        return sum(block.size_bytes + VERSION_BYTES * len(block.actions) for block in self.blocks if block.actions)

    # ---- Rows ----

    def rows_of(self, block: ProvisionalBlock) -> IntentRows:
        """Return the rows of a block intent.  Raises CorruptionError."""
        rows = self._rows.get(block.identity)
        if rows is None and self._cache is not None:
            rows = self._cache.intent_rows((self._token, block.identity))
        if rows is None:
            rows = self._keep_rows(block, Blocks(self._engine, checks_sums=True).keys(block.entry()))
            self._move_to_cache(block.identity)
        return rows

    def _move_to_cache(self, identity: _Identity) -> None:
        rows = self._rows.get(identity)
        if self._cache is not None and rows is not None and rows.keys.size_bytes > OWN_KEYS_BYTES_MAX:
            self._cache.keep_intent_rows((self._token, identity), self._rows.pop(identity), rows.keys.size_bytes + len(rows.actions))

    def _keep_rows(self, block: ProvisionalBlock, keys: KeyRun) -> IntentRows:
        actions = block.actions or bytes([RowAction.INSERT]) * keys.rows
        rows = self._rows[block.identity] = IntentRows(block.entry(), block.last_key, keys, actions, block.intent())
        return rows

    def around(self, keys: Sequence[bytes]) -> Iterator[tuple[ProvisionalBlock, int, int]]:
        """Yield the block intents whose spans have some of the keys (ascending), with the bounds of these in `keys`."""
        for block in self.overlapping(Span(keys[0], key_after(keys[-1]))) if keys and self.blocks else ():
            begin, end = bisect_left(keys, block.first_key), bisect_right(keys, block.last_key)
            if begin < end:
                yield block, begin, end

    def held(self, block: ProvisionalBlock, keys: Sequence[bytes], *, passes_changes: bool = False) -> Sequence[bytes]:
        """Return the keys, of some in its span, on which a block intent counts as an intent.

        passes_changes: leave out rows that it neither creates nor deletes.
        """
        if block.is_exclusive:
            return keys
        places, rows = (intent := self.rows_of(block)).find(keys)
        return [keys[place] for place in (places[intent.actions_of(rows) != RowAction.PUT] if passes_changes else places).tolist()]

    def _holds_in(self, block: ProvisionalBlock, span: Span) -> bool:
        if block.is_exclusive:
            return True
        keys = self.rows_of(block).keys
        begin, end = keys.lower(span.start), keys.lower(span.end)
        return block.actions.count(RowAction.NOTHING, begin, end) < end - begin

    def seen_by(self, view: View, span: Span) -> list[IntentRows]:
        """Return the rows of the block intents in a span that a read must see: its own, and those that it knows to be committed."""
        return [self.rows_of(block) for block in self.overlapping(span) if _is_seen(block, view)]

    # ---- Conflicts ----

    def foreign_at(self, keys: Sequence[bytes], attempt: bytes | None, *, passes_changes: bool = False) -> list[tuple[bytes, Intent]]:
        """Return other attempts' block intents that hold some of the keys (ascending), as intents at their first keys."""
        if not self.blocks:
            return []
        return [
            (block.first_key, block.intent())
            for block, begin, end in self.around(keys)
            if block.meta.attempt != attempt and self.held(block, keys[begin:end], passes_changes=passes_changes)
        ]

    def check_keys_read(self, keys: Sequence[bytes], view: View) -> None:
        """Check that no block intent stops a read of keys (in any order).  Raises IntentsFoundError."""
        if self.blocks:
            ordered = sorted(keys)
            found = self.around(ordered)
            _stop_at([block for block, begin, end in found if _stops(block, view) and self.held(block, ordered[begin:end])])

    def check_span_read(self, span: Span, view: View) -> None:
        """Check that no block intent stops a read of a span.  Raises IntentsFoundError."""
        if self.blocks:
            self._check_span(span, view)

    def check_refresh(self, span: Span, high: Timestamp, attempt: bytes | None, passable: Mapping[bytes, Timestamp]) -> None:
        """Check that no block intent stops a search for changes up to `high`, which sees none of their rows.  Raises IntentsFoundError."""
        if self.blocks:
            self._check_span(span, View(high, attempt, passable))

    def _check_span(self, span: Span, view: View) -> None:
        _stop_at([block for block in self.overlapping(span) if _stops(block, view) and self._holds_in(block, span)])

    # ---- Commands ----

    def begin_batch(self) -> None:
        """Begin a write batch; all earlier ones are written."""
        if self._is_in_batch:
            for identity in self._unwritten:
                self._move_to_cache(identity)
            self._cutter, self._unwritten, self._is_in_batch = None, [], False

    def put(self, batch: WriteBatch, command: LayBlockCommand, actions: bytes = b"") -> int:
        """Write a block intent, an exclusive one if it has no actions; return by how many bytes the range has grown.

        Raises CorruptionError.
        """
        size = sum(map(len, command.chunks))
        block = ProvisionalBlock(
            command.meta, command.ts, command.sequence, command.first_key, command.last_key, size, command.entry, actions
        )
        if block.is_exclusive:
            # Where the leaseholder has nothing, this replica may still have versions that it has not collected, even chunks under the same
            # keys.
            self.cuts += self._block_cutter().make_room(Blocks(self._engine), batch, block.first_key, block.last_key)
        entry = block.entry()
        put_chunks(batch, entry, command.chunks)
        self._add(batch, block, None if block.is_exclusive else keys_among(entry, command.chunks))
        return size

    def take_back(self, batch: WriteBatch, attempt: AttemptId, taken: Sequence[BlockRows]) -> None:
        """Let rows of an attempt's block intents do nothing.  These blocks are not exclusive afterwards.  Raises CorruptionError."""
        for last_key, sequence, positions in map(msgspec.structs.astuple, taken):
            block = self.find(last_key, attempt, sequence)
            if block is None:
                continue
            rows = self.rows_of(block)
            actions = np.frombuffer(rows.actions, np.uint8).copy()
            actions[np.frombuffer(positions, "<u4")] = RowAction.NOTHING
            changed = msgspec.structs.replace(block, actions=actions.tobytes())
            if block.is_exclusive:
                move_chunks(Blocks(self._engine), batch, rows.entry, changed.entry())
            self._remove(batch, block)
            self._add(batch, changed, rows.keys)

    def end(self, batch: WriteBatch, block: ProvisionalBlock, commit_ts: Timestamp | None) -> int:
        """Resolve a block intent; return by how many bytes the range has grown.  Raises CorruptionError.

        If it commits and is not exclusive, its rows must have been merged.
        """
        self._remove(batch, block)
        entry = block.entry()
        if commit_ts is None or not (block.is_exclusive and block.commits_at(commit_ts)):
            remove_chunks(batch, entry)
            return -block.size_bytes
        # This replica may have folded rows from both sides into one block around the span.  Cut that block here.
        self.cuts += self._block_cutter().cut_at(Blocks(self._engine), batch, block.first_key)
        put_entry(batch, entry, commit_ts)
        self.committed += 1
        return len(block.last_key) + len(block.stored_entry)

    def _add(self, batch: WriteBatch, block: ProvisionalBlock, keys: KeyRun | None) -> None:
        self.blocks.insert(bisect_left(self.blocks, block.identity, key=_identity_of), block)
        put_all(batch, self._prefix, (block,))
        if keys is not None:
            self._keep_rows(block, keys)
            self._unwritten.append(block.identity)
            self._is_in_batch = True

    def _remove(self, batch: WriteBatch, block: ProvisionalBlock) -> None:
        del self.blocks[bisect_left(self.blocks, block.identity, key=_identity_of)]
        self._rows.pop(block.identity, None)
        if self._cache is not None:
            self._cache.drop_intent_rows((self._token, block.identity))
        batch.delete(META, self._prefix + block.name)

    def _block_cutter(self) -> BlockCutter:
        if self._cutter is None:
            self._cutter, self._is_in_batch = BlockCutter(), True
        return self._cutter

    # ---- Spans ----

    def clear(self, batch: WriteBatch, span: Span) -> None:
        """Remove the block intents of a span whose data is cleared."""
        for block in self.overlapping(span):
            self._remove(batch, block)

    def hand_over(self, batch: WriteBatch, start: bytes) -> list[ProvisionalBlock]:
        """Remove and return the block intents at or above a key, for the right side of a split."""
        moved = self.blocks[bisect_left(self.blocks, start, key=_last_key_of) :]
        for block in moved:
            assert block.first_key >= start, "a split within a block intent"
            self._remove(batch, block)
        return moved


def _is_seen(block: ProvisionalBlock, view: View) -> bool:
    """Return whether a read treats the rows of a block intent as single intents.  An exclusive one is quicker to resolve."""
    return block.meta.attempt == view.own or (block.meta.attempt in view.committed and not block.is_exclusive)


def _stops(block: ProvisionalBlock, view: View) -> bool:
    """Return whether a read must stop at the keys that a block intent holds."""
    return not _is_seen(block, view) and is_conflicting(block.intent(), view.ts, view.passable)


def _stop_at(blocks: Sequence[ProvisionalBlock]) -> None:
    if blocks:
        raise IntentsFoundError([(block.first_key, block.intent()) for block in blocks[:BLOCKS_MET_MAX]])


# ---- In META ----

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(_Stored)


def put_all(batch: WriteBatch, prefix: bytes, blocks: Sequence[ProvisionalBlock]) -> None:
    """Write block intents under the prefix of a replica."""
    for block in blocks:
        batch.put(META, prefix + block.name, _encode(_Stored(block.meta, block.ts, block.sequence, block.stored_entry, block.actions)))


def _stored(reader: Reader, prefix: bytes) -> Iterator[ProvisionalBlock]:
    for keys, values in reader.scan(META, prefix, prefix_end(prefix)):
        for key, value in zip(keys, values):
            try:
                meta, ts, sequence, stored_entry, actions = msgspec.structs.astuple(_decoder.decode(value))
            except msgspec.DecodeError as error:
                raise CorruptionError(f"a stored block intent cannot be read: {error}") from None
            entry = decode_entry(key[len(prefix) :].removesuffix(_name_suffix(meta, sequence)), stored_entry)
            yield ProvisionalBlock(meta, ts, sequence, entry.first_key, entry.last_key, entry.stored_bytes, stored_entry, actions)
