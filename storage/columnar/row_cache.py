"""The row cache of a store: the newest version and the intent of the keys that were lately read.

    read ──▶ recent ── not there ──▶ older ── not there ──▶ delta, blocks           each key that is read joins `recent`
    cache is full ──▶ drop entries of `older`; once that is empty, `recent` takes its place

    engine.write ──▶ note_write ─┬─ a version or an intent of a cached key ──▶ update its entry
                                 └─ a block, or a deleted span ──────────────▶ forget all entries, if some may lie there

The cache mirrors the engine, and knows nothing of ranges.  Commands, Raft snapshots, repairs and the removal of replicas all change rows by
`Engine.write`, so none of them can forget the cache, and it outlives splits and changes of lease (rule 60).

Invariants:
- An entry equals what `point_reads.newest` finds in the engine's current state.  Only a tombstone may stay that folding has collected.
- The entries take a fixed number of bytes at most.  The garbage collector tracks none of them.

Not here: block intents, which the engine does not show; the lease and the latches, which a read checks first.  For the event loop only.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain, repeat, starmap

from dsdb.storage.columnar import point_reads
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.format.directory_entry import first_key_of
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError, KeyFormatError
from dsdb.storage.keys import INDEX_PREFIX_BYTES, TABLE_PREFIX, decode_id, index_span_of
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import DELTA, INTENT, INTENT_SUFFIX, SUFFIX_BYTES, TOMBSTONE, VALUE, Intent, Newest, decode_intent

BUDGET_PART = 8
"""The rows take at most one in so many bytes of the column cache.  They must not push out their pages, which cost more to load."""
VALUE_BYTES_MAX = 64 << 10
"""Larger rows are not cached: a seek costs little beside decoding them."""
EVICTED_AT_ONCE = 16
STEP_KEYS = 1_000
"""Keys that a search examines between two pauses."""
_ENTRY_BYTES, _INTENT_BYTES = 220, 400
"""Memory of an entry, and of an intent, beside keys and values."""
_INDEX = Family.INDEX


class RowCache:
    """The cache of one store."""

    def __init__(self, blocks: Blocks, column_cache: ColumnCache) -> None:
        """blocks: of the live engine.  column_cache: lends a part of its budget."""
        self._blocks = blocks
        self._column_cache = column_cache
        self._bytes_max = column_cache.bytes_max // BUDGET_PART
        self.size_bytes = 0
        self._recent: dict[bytes, Newest] = {}
        self._older: dict[bytes, Newest] = {}
        """No key is in both."""
        self._prefixes: set[bytes] = set()
        """The first bytes of all cached keys.  So a load into one table leaves the rows of the others cached."""
        self._leaving: set[bytes] = set()
        """Prefixes that have left `_prefixes`, while `evict_tables` still removes their keys."""

    def __len__(self) -> int:
        return len(self._recent) + len(self._older)

    # ---- Reads ----

    def peek(self, keys: Sequence[bytes]) -> list[Newest | None]:
        """Return the states of keys, as far as they are cached."""
        return [self._recent.get(key) or self._older.get(key) for key in keys]

    def newest(self, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, *, has_blocks: bool = True) -> list[Newest]:
        """Return the states of keys, in the same order, and cache them.  since, has_blocks: as for `point_reads.newest`."""
        try:
            return [self._recent[key] for key in keys]
        except KeyError:
            pass
        recent, older, found, missing = self._recent, self._older, {}, []
        for key in keys:
            if key in older:
                recent[key] = older.pop(key)
            if key in recent:
                found[key] = recent[key]
            else:
                missing.append(key)
        if missing:
            loaded = point_reads.newest(self._blocks, sorted(set(missing)), since, has_blocks=has_blocks)
            self._keep(loaded)
            found |= loaded
        return [found[key] for key in keys]

    def _keep(self, states: Mapping[bytes, Newest]) -> None:
        """Add keys that are not cached, and drop others if the cache is full."""
        for key, state in states.items():
            size_bytes = len(state.value or b"")
            if size_bytes > VALUE_BYTES_MAX or state is point_reads.PERHAPS_DELETED:
                continue
            if state.intent is not None:
                if state.intent.sequence:
                    continue  # the intent of a flush has earlier writes too, and stays for long
                size_bytes += _intent_bytes(state.intent)
            self._recent[key] = state
            self._prefixes.add(key[:INDEX_PREFIX_BYTES])
            self.size_bytes += _ENTRY_BYTES + len(key) + size_bytes
        self._evict()

    def _evict(self) -> None:
        while self.size_bytes > self._bytes_max:
            if not self._older:
                self._recent, self._older = {}, self._recent
            self.size_bytes -= sum([_entry_bytes(*self._older.popitem()) for _ in range(min(len(self._older), EVICTED_AT_ONCE))])
        self._column_cache.lend(self.size_bytes)

    def evict_tables(self, is_dropped: Callable[[int], bool]) -> Iterator[None]:
        """Remove the rows of dropped tables, by id.  Yields between short steps, where reads and writes may run, but no second search."""
        for number, prefix in enumerate(sorted(self._prefixes), start=1):
            if (table_id := _table_of(prefix)) is not None and is_dropped(table_id):
                self._leaving.add(prefix)
                self._prefixes.discard(prefix)
            if not number % STEP_KEYS:
                yield
        keys = [*self._recent, *self._older] if self._leaving else []
        while keys:
            dropped = [key for key in keys[-STEP_KEYS:] if key[:INDEX_PREFIX_BYTES] in self._leaving]
            del keys[-STEP_KEYS:]
            for entries in (self._recent, self._older):
                self.size_bytes -= sum([_entry_bytes(key, entries.pop(key)) for key in dropped if key in entries])
            self._column_cache.lend(self.size_bytes)
            yield
        self._leaving = set()

    # ---- Writes ----

    def note_write(self, batch: RecordedBatch) -> None:
        """Follow a batch that the engine has just written."""
        if batch.only_moves or not self.size_bytes:
            return
        if (batch.spans or _INDEX in batch.puts) and any(starmap(self._may_have, _spans_of(batch))):
            self._clear()
            return
        size_bytes = self.size_bytes
        if DELTA in batch.deleted:
            self._follow(zip(batch.deleted[DELTA], repeat(b"")))
        if DELTA in batch.puts:
            self._follow(batch.puts[DELTA].items())
        if self.size_bytes != size_bytes:
            self._evict()

    def _follow(self, changes: Iterable[tuple[bytes, bytes]]) -> None:
        """Update the cached keys among changed entries of the delta, or drop them if only a read can tell.  Deleted entries are empty."""
        recent, older = self._recent, self._older
        for engine_key, stored in changes:
            key = engine_key[:-SUFFIX_BYTES]
            if key in older:
                entries = older
            elif key in recent:
                entries = recent
            else:
                continue
            state, suffix = entries[key], engine_key[-SUFFIX_BYTES:]
            if suffix == INTENT_SUFFIX:
                intent = _small_intent(stored) if stored else None
                if intent or not stored:
                    entries[key] = Newest(state.ts, state.value, intent)
                    self.size_bytes += (_intent_bytes(intent) if intent else 0) - (_intent_bytes(state.intent) if state.intent else 0)
                    continue
            elif (ts := Timestamp(MAX_TIMESTAMP - int.from_bytes(suffix))) < state.ts:
                continue
            elif (stored[:1] == VALUE and len(stored) <= VALUE_BYTES_MAX) or stored == TOMBSTONE:
                entries[key] = Newest(ts, None if stored == TOMBSTONE else stored[1:], state.intent)
                self.size_bytes += len(stored) - 1 - len(state.value or b"")
                continue
            self.size_bytes -= _entry_bytes(key, entries.pop(key))

    def _may_have(self, first: bytes, last: bytes) -> bool:
        """Tell whether a cached key may lie between two keys."""
        # A bound of the delta may end with a timestamp, and then lies above its key.
        return any(first[: len(prefix)] <= prefix <= last for prefix in chain(self._prefixes, self._leaving))

    def _clear(self) -> None:
        self._recent, self._older, self._prefixes, self.size_bytes = {}, {}, set(), 0
        self._column_cache.lend(0)


def _table_of(prefix: bytes) -> int | None:
    """Return the table id in the first bytes of a key; None for a system key, and for ids that are too long for these bytes."""
    try:
        return decode_id(prefix, decode_id(prefix, 1)[1])[0] if prefix.startswith(TABLE_PREFIX) else None
    except KeyFormatError:
        return None


def _spans_of(batch: RecordedBatch) -> list[tuple[bytes, bytes]]:
    """Return the bounds of the spans that a batch deletes, and of its new and deleted blocks."""
    return [
        *[(start, end) for family, start, end in batch.spans if family is DELTA or family is _INDEX],
        *[(index_span_of(key).start, key) for key in batch.deleted.get(_INDEX, ())],
        *[(first_key_of(entry), key) for key, entry in batch.puts.get(_INDEX, {}).items()],
    ]


def _small_intent(stored: bytes) -> Intent | None:
    """Decode an intent.  Return None if it is damaged, or that of a flush."""
    if stored[:1] != INTENT:
        return None
    try:
        intent = decode_intent(stored)
    except CorruptionError:
        return None
    return None if intent.sequence else intent


def _entry_bytes(key: bytes, state: Newest) -> int:
    return _ENTRY_BYTES + len(key) + len(state.value or b"") + (0 if state.intent is None else _intent_bytes(state.intent))


def _intent_bytes(intent: Intent) -> int:
    return _INTENT_BYTES + len(intent.anchor) + len(intent.value or b"")
