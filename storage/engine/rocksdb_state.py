"""Reads of RocksDB between two writes, for the engine and for its snapshots.

Invariants:
- `rocksdict.Snapshot` is never used: its iterators read the live state.  But an iterator keeps the state in which it was created.  So an
  engine snapshot is a `State`, and the next write first creates iterators for it if the snapshot is still open.

Not here: the steps of an iterator (`rocksdb_reads`).
"""

import threading
from bisect import bisect_left
from collections.abc import Callable, Container, Iterator, Sequence
from operator import itemgetter
from typing import Literal, TypeAlias, TypeVar

import msgspec
import rocksdict
from rocksdict import Rdict, ReadOptions

from dsdb.storage.engine.cache_misses import CacheMiss, MissGuard, ScanStart
from dsdb.storage.engine.port import SCAN_CHUNK_BYTES, SCAN_CHUNK_ROWS, Family, KeysAndValues
from dsdb.storage.engine.rocksdb_errors import classify
from dsdb.storage.engine.rocksdb_misses import seek_keys
from dsdb.storage.engine.rocksdb_options import DELTA_PREFIX_BYTES
from dsdb.storage.engine.rocksdb_reads import (
    GUARDED_ROWS,
    READING_AHEAD,
    SAME_PREFIX,
    SKIPPING_FEW,
    TOTAL_ORDER,
    LiveScan,
    bounded_by,
    has_skipped_too_many,
    read_timed,
    seek,
    seek_back,
    seek_onwards,
    skipping_few,
    values_at,
)

_DELTA, _INDEX, _BLOCK = Family.DELTA, Family.INDEX, Family.BLOCK

T = TypeVar("T")

EMPTY_SPANS_MAX = 256
BYTES_MAX = 4 << 20
"""Beyond that all gaps are forgotten.  It is enough for the directory entries of some 2,000 blocks."""
_GAP_BYTES = 200
"""Memory of a gap besides its keys and value."""

Found: TypeAlias = tuple[bytes, bytes] | None
"""The key at which a seek has ended, and its value; None at the end of the family."""

_BEYOND = b"\xff" * 32
"""Sorts the gap at the end of the family after the others."""
_end_of = itemgetter(0)
_Seek: TypeAlias = Callable[[rocksdict.RdictIter, bytes, T], Found]


class KnownGaps(msgspec.Struct, eq=False):
    """The gaps of one family.

        keys      ·····●···········●··●········        a seek from anywhere in a known gap ends at the same key
        gaps        └──┘    └──────┘     └─────▶

    A read of rows in blocks seeks twice: in the directory for its block, and in the delta to see that there is nothing newer.

    Invariants:
    - The gaps hold for one content of the family.  The engine closes them before it writes there; they then know and learn nothing.

    For any thread: each answer is checked against one immutable gap, so a race only loses knowledge.
    """

    _gaps: list[tuple[bytes, bytes, Found]] = []
    """End, start and result of each gap, ascending."""
    _size_bytes: int = 0
    _is_closed: bool = False
    needs_bound: tuple[bytes, bytes] = (_BEYOND, b"")
    """Covers the spans in which only a seek with an upper bound has succeeded.  It is a hint, and decides no result."""

    def get(self, start: bytes) -> Found | Literal[False]:
        """Return the result of a seek; False if it is not known."""
        gaps = self._gaps
        try:
            end, low, found = gaps[bisect_left(gaps, start, key=_end_of)]
        except IndexError:
            return False
        return found if low <= start <= end and not self._is_closed else False

    def add(self, start: bytes, found: Found) -> None:
        """Note the result of a seek."""
        if self._is_closed:
            return
        end = _BEYOND if found is None else found[0]
        if self._size_bytes > BYTES_MAX:
            self._gaps, self._size_bytes = [], 0
        gaps = self._gaps
        at = bisect_left(gaps, end, key=_end_of)
        is_known = at < len(gaps) and gaps[at][0] == end
        gaps[at : at + is_known] = [(end, start, found)]
        if not is_known:
            self._size_bytes += _GAP_BYTES + len(start) + len(end) + (0 if found is None else len(found[1]))

    def note_bounded(self, start: bytes, end: bytes) -> None:
        """Add a span to `needs_bound`."""
        self.needs_bound = min(self.needs_bound[0], start), max(self.needs_bound[1], end)

    def close(self) -> None:
        """Forget all gaps, for good."""
        self._is_closed, self._gaps = True, []


class State(msgspec.Struct, eq=False):
    """The database until a write changes rows, or meets an open snapshot.  After that only iterators created before can read it.

    write n ──▶ State: live, with pooled iterators ──▶ write n + 1: frozen if snapshots use it, otherwise dropped
    """

    _families: dict[Family, Rdict]
    _write_lock: threading.Lock
    """Held between the check that a state is live and the creation of its iterator, so that no write comes in between."""
    _guard: MissGuard
    _gaps: dict[Family, KnownGaps] = msgspec.field(default_factory=lambda: {_DELTA: KnownGaps(), _INDEX: KnownGaps()})
    """For `empty_until` in DELTA and `first` in INDEX.  States share those of a family until a write changes it."""
    _blocks_written: threading.Event = msgspec.field(default_factory=threading.Event)
    """Set before the next write to BLOCK.  States share it until then."""
    open_snapshots: int = 0
    """Number of open snapshots of this state."""
    _frozen: dict[Family, rocksdict.RdictIter] | None = None
    """One iterator for each family, created before the write that ended this state; None while the state is live."""
    _frozen_lock: threading.Lock = msgspec.field(default_factory=threading.Lock)
    """Held while a frozen iterator is used, because all readers share it."""
    _idle: list[rocksdict.RdictIter] = []
    """Pool of unused iterators for point reads in DELTA.  Creating an iterator costs more than a seek."""
    _idle_index: list[rocksdict.RdictIter] = []
    """The same for INDEX, where every read of a row in a block begins."""
    _idle_probes: list[rocksdict.RdictIter] = []
    """The same for `empty_until` in DELTA."""
    _empty_spans: set[tuple[bytes, bytes]] = set()
    """Where recent point reads have found nothing in DELTA, on a slow disk.  A read that then misses its page asks again."""

    def end(self, written: Container[Family]) -> "State":
        """Create the iterators of open snapshots before a write, and return the state after it.  The caller holds the write lock."""
        if self.open_snapshots:
            of_delta = READING_AHEAD if self._guard.is_on else TOTAL_ORDER
            self._frozen = {family: source.iter(of_delta if family is _DELTA else TOTAL_ORDER) for family, source in self._families.items()}
        gaps = self._gaps.copy()
        for family in self._gaps:
            if family in written:
                gaps[family].close()
                gaps[family] = KnownGaps()
        if _BLOCK in written:
            self._blocks_written.set()
            return State(self._families, self._write_lock, self._guard, gaps)
        return State(self._families, self._write_lock, self._guard, gaps, self._blocks_written)

    def drop_idle(self) -> None:
        """Close the pooled iterators, which keep old files on disk and the database open."""
        self._idle.clear()
        self._idle_index.clear()
        self._idle_probes.clear()

    def first(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the first row of [start, end)."""
        found: Found | Literal[False] = False
        if family is _INDEX:
            found = self._seek_onwards(self._idle_index, TOTAL_ORDER, family, start)
            found = None if found and found[0] >= end else found
        elif family is _DELTA and len(start) >= DELTA_PREFIX_BYTES and start[:DELTA_PREFIX_BYTES] == end[:DELTA_PREFIX_BYTES]:
            if self._empty_spans and (start, end) in self._empty_spans:
                return None
            found = self._pooled_seek(self._idle, SAME_PREFIX, family, seek, start, end)
            if found is None and self._guard.is_on:
                if len(self._empty_spans) >= EMPTY_SPANS_MAX:
                    self._empty_spans.clear()
                self._empty_spans.add((start, end))
        return self._first_below(family, start, end) if found is False else found

    def empty_until(self, family: Family, start: bytes, end: bytes) -> bytes:
        """Return the first key of [start, end), or `end`; `start` if many deleted entries come first, or a slow disk has them."""
        gaps = self._gaps[_DELTA]
        is_pooled = family is _DELTA and not gaps.needs_bound[0] <= start < gaps.needs_bound[1]
        found = self._seek_onwards(self._idle_probes, SKIPPING_FEW, family, start) if is_pooled else False
        if found is False:
            # A pooled iterator has no bound, so it also gives up among deleted entries that lie beyond `end`, as in the next table.
            found = self._pooled_seek([], skipping_few(end), family, seek_onwards, start, False)
            if is_pooled and found is None:
                gaps.note_bounded(start, end)
        return start if found is False else end if found is None else min(found[0], end)

    def _seek_onwards(self, idle: list[rocksdict.RdictIter], options: ReadOptions, family: Family, start: bytes) -> Found | Literal[False]:
        """Find the first key from `start` on, in the known gaps or by `_pooled_seek`.  Only INDEX gives values, as rows may be large."""
        gaps = self._gaps[family]
        if (found := gaps.get(start)) is False:
            found = self._pooled_seek(idle, options, family, seek_onwards, start, family is _INDEX)
            if found is not False:
                gaps.add(start, found)
        return found

    def _pooled_seek(
        self, idle: list[rocksdict.RdictIter], options: ReadOptions, family: Family, read: _Seek[T], start: bytes, argument: T
    ) -> Found | Literal[False]:
        """Read the first row with an iterator of a pool.  Return False if it has given up, as among deleted entries."""
        if (guard := self._guard).is_on:
            if _is_probe(options):
                if not all(guard.is_cached(family, key) for key in seek_keys(family, start)):
                    return False  # this seek would read a block of each level, only to save reads that the filters mostly answer
            elif options is not SAME_PREFIX or self._frozen is not None:
                guard.check(family, seek_keys(family, start))
            elif not guard.is_cached(family, start[:-1]):
                # A get of the key itself would end at a deleted intent, and the entry after that may lie in the next block.
                guard.check(family, (start[:-1], start + b"\x00"))
        iterator = None
        if idle:
            try:
                # A pop is atomic under the GIL, so no other thread uses this iterator meanwhile.
                iterator = idle.pop()
            except IndexError:
                pass
        try:
            if iterator is None:
                iterator = self._live_iterator(family, options)
            if iterator is None:
                if _is_probe(options):
                    return False  # a frozen iterator has no such limit
                with self._frozen_lock:
                    return read(self._frozen_iterator(family), start, argument)
            found = read(iterator, start, argument)
        except Exception as error:  # rocksdict raises bare Exception
            if has_skipped_too_many(error):
                return False
            raise classify(error) from None
        idle.append(iterator)
        return found

    def _first_below(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the first row with an iterator that stops at `end`, because many deleted entries may follow it."""
        if self._guard.is_on:
            self._guard.check(family, seek_keys(family, start))
        try:
            iterator = self._live_iterator(family, bounded_by(end))
            if iterator is not None:
                return seek(iterator, start, end)
            with self._frozen_lock:
                return seek(self._frozen_iterator(family), start, end)
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def last(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the last row of [start, end)."""
        if self._guard.is_on:
            self._guard.check(family, seek_keys(family, end))
        try:
            iterator = self._live_iterator(family, TOTAL_ORDER)
            if iterator is not None:
                return seek_back(iterator, start, end)
            with self._frozen_lock:
                return seek_back(self._frozen_iterator(family), start, end)
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def scan(self, family: Family, start: bytes, end: bytes, reverse: bool, chunk_rows: int) -> Iterator[KeysAndValues]:
        """Read a span in chunks."""
        guard = self._guard
        announced = ScanStart(start, end, chunk_rows, reverse) if guard.is_on and family in (_DELTA, _INDEX) else None
        if announced:
            self._announce(family, announced)
        try:
            began = guard.clock()
            with self._write_lock:
                live = None if self._frozen is not None else LiveScan(self._families[family], start, end, reverse, chunk_rows, guard)
            guard.waited_since(began)
            chunks = self._scan_frozen(family, start, end, reverse, chunk_rows) if live is None else live.chunks()
            yield from self._announcing(family, announced, chunks) if announced else chunks
        except CacheMiss:
            raise
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def _announce(self, family: Family, scan: ScanStart) -> None:
        self._guard.check(family, [scan if scan.reverse or scan.rows <= GUARDED_ROWS else scan._replace(rows=GUARDED_ROWS)])

    def _announcing(self, family: Family, scan: ScanStart, chunks: Iterator[KeysAndValues]) -> Iterator[KeysAndValues]:
        """Announce the further chunks of a scan before they are read: ever more at once, because after a miss it begins again."""
        read, announced = 0, scan.rows
        for keys, values in chunks:
            read, last, is_large = read + len(keys), keys[-1], sum(map(len, values)) >= SCAN_CHUNK_BYTES
            yield keys, values
            if (read >= announced or is_large) and (scan.reverse or read < GUARDED_ROWS):
                announced = read + (rows := min(2 * read, SCAN_CHUNK_ROWS))
                self._announce(family, scan._replace(end=last, rows=rows) if scan.reverse else scan._replace(start=last, rows=rows + 1))

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Read the value of a key."""
        if self._guard.is_on and family is _BLOCK:
            return self.multi_get(family, (key,))[0]
        found = self.first(family, key, key + b"\x00")
        return None if found is None else found[1]

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Read the values of keys with one iterator."""
        end = max(keys, default=b"") + b"\x00"
        if self._guard.is_on:
            self._guard.check(family, keys)
        try:
            # An iterator also reads neighbours of the keys, which nobody has loaded.  Gets do not, but they see the live state.
            if self._guard.is_on and family is _BLOCK and not self._blocks_written.is_set():
                values: list[bytes | None] = list(map(self._families[family].get, keys))
                if not self._blocks_written.is_set():
                    return values
            if (iterator := self._live_iterator(family, bounded_by(end))) is not None:
                return values_at(iterator, keys)
            with self._frozen_lock:
                return values_at(self._frozen_iterator(family), keys)
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def _scan_frozen(self, family: Family, start: bytes, end: bytes, reverse: bool, chunk_rows: int) -> Iterator[KeysAndValues]:
        """Read a span row by row.  Each chunk begins with a seek, because other readers may have moved the shared iterator."""
        iterator = self._frozen_iterator(family)
        is_over = False
        while not is_over:
            with self._frozen_lock:
                if reverse:
                    iterator.seek_for_prev(end)
                    if iterator.valid() and iterator.key() == end:
                        iterator.prev()
                else:
                    iterator.seek(start)
                keys, values, is_over = read_timed(iterator, start, end, reverse, chunk_rows, self._guard)
            if keys:
                start, end = (start, keys[-1]) if reverse else (keys[-1] + b"\x00", end)
                yield keys, values

    def _live_iterator(self, family: Family, options: ReadOptions) -> rocksdict.RdictIter | None:
        """Return a new iterator of this state, or None if it is frozen."""
        with self._write_lock:
            return self._families[family].iter(options) if self._frozen is None else None

    def _frozen_iterator(self, family: Family) -> rocksdict.RdictIter:
        assert self._frozen is not None, "not frozen"
        return self._frozen[family]


def _is_probe(options: ReadOptions) -> bool:
    """Tell whether some options are those of `empty_until`, which may give up."""
    return options is not TOTAL_ORDER and options is not SAME_PREFIX
